//! Devices that hold edits which a restored cluster has lost.

use crdt::document::cluster::internal::{
    Action, CONNECTION, Decoder, Device, Job, Marks, Name, Outcome, SavedCopy, Synced, ToDevice,
    ToNode,
};
use crdt_client::SyncError;
use replica_runtime::disk::restore_snapshot;
use std::fs;

use crate::support::*;

/// Starts a device, and lets it list its storage.
fn listed(replicas: Vec<u8>, unconfirmed: Vec<Name>) -> Device<Shared> {
    let mut device = Device::new(1, true);
    assert_eq!(device.poll(0), Some(Action::Run(Job::List)));
    let listed = Outcome::Listed {
        unconfirmed,
        replicas,
    };
    device.handle_outcome(listed, 0);
    device
}

/// Starts a device without documents on a storage with `record`, and lets a node report these
/// incarnations. Returns whether the device concludes that the cluster was restored.
fn report(record: &mut Vec<u8>, incarnations: &[u64]) -> bool {
    let mut device = listed(record.clone(), Vec::new());
    if record.is_empty() {
        assert_eq!(device.poll(0), None);
        let note = Synced::new(NAME, blank::<Note>(1), None);
        device.insert(NAME, Shared::new(note.unwrap()));
    }
    assert_matches!(device.poll(0), Some(Action::Connect(_)));
    let replicas = ToDevice::Replicas((1..).zip(incarnations.iter().copied()).collect());
    device.handle_frame(&frame(CONNECTION, &replicas), 0);
    match device.poll(0) {
        Some(Action::Run(Job::Record {
            replicas,
            is_restored,
        })) => {
            *record = replicas;
            is_restored
        }
        None => false,
        other => panic!("the device asks for {other:?}"),
    }
}

#[test]
fn device_sees_a_restore_once_most_replicas_that_it_knows_are_new() {
    let mut record = Vec::new();
    for (incarnations, is_restored) in [
        (&[1, 1][..], false),
        (&[1, 1, 1], false),
        (&[2, 1, 1], false),
        (&[2, 1], false),
        (&[2, 2, 1], true),
        (&[2, 2, 2], false),
        (&[3, 3, 3], true),
        (&[3, 3, 3], false),
    ] {
        assert_eq!(
            report(&mut record, incarnations),
            is_restored,
            "{incarnations:?}"
        );
    }
}

#[test]
fn device_without_documents_checks_again_an_hour_after_the_node_has_left() {
    let mut record = Vec::new();
    report(&mut record, &[1]);
    let mut device = listed(record, Vec::new());
    assert_matches!(device.poll(0), Some(Action::Connect(_)));
    let unused = SyncError::unavailable("the connection had no open document");
    for message in [ToDevice::Replicas(vec![(1, 1)]), ToDevice::Closed(unused)] {
        device.handle_frame(&frame(CONNECTION, &message), 0);
    }
    assert_eq!(device.poll(0), Some(Action::Disconnect));
    assert_eq!(device.poll(0), None);
    assert_eq!(device.deadline(), Some(3_600_000));
    assert_matches!(device.poll(3_600_000), Some(Action::Connect(_)));
}

#[test]
fn confirmed_uploads_whose_saves_fail_do_not_hold_up_further_uploads() -> TestResult {
    let names = (0..9).map(|number| number.to_string().into());
    let mut device = listed(Vec::new(), names.collect());
    let file = blank::<Note>(1).save()?;
    let marks = Marks {
        is_unconfirmed: true,
        ..Marks::default()
    };
    let mut decoder = Decoder::default();
    let mut confirmed = 0;
    while let Some(action) = device.poll(0) {
        match action {
            Action::Run(Job::Read(name)) => {
                let copy = Synced::new(&name, SavedCopy::new(file.clone())?, Some(marks))?;
                device.handle_outcome(Outcome::Read(Shared::new(copy)), 0);
            }
            Action::Run(_) => device.handle_outcome(Outcome::Failed, 0),
            Action::Connect(_) => device.handle_frame(&frame(CONNECTION, &PING), 0),
            Action::FetchToken => device.handle_token("token"),
            Action::Send(frame) => decoder.push(&frame),
            Action::Disconnect => panic!("the connection should last"),
        }
        while let Some((channel, message)) = decoder.take(usize::MAX)? {
            let reply = match message {
                ToNode::Open(_) => opened(),
                ToNode::Change(number, _) => ToDevice::Stored(number),
                _ => continue,
            };
            confirmed += usize::from(matches!(reply, ToDevice::Stored(_)));
            device.handle_frame(&frame(channel, &reply), 0);
        }
    }
    assert_eq!(confirmed, 9);
    Ok(())
}

#[tokio::test]
async fn closed_copies_of_writers_return_to_a_restored_cluster() -> TestResult {
    let data = tempfile::tempdir()?;
    let backup = tempfile::tempdir()?;
    let mut cluster = durable_cluster(data.path()).await;
    let paths = |id: u32| [&backup, &data].map(|root| root.path().join(id.to_string()));
    for id in 1..=3 {
        cluster.node(id).snapshot(&paths(id)[0]).await?;
    }
    let laptops = [Laptop::new(), Laptop::new()];
    let mut clients = Vec::new();
    for (laptop, name) in laptops.iter().zip(["running", "restarted"]) {
        laptop.network.lead_to(&serve(cluster.node(1)));
        let client = laptop.start().await?;
        store(&client.document(name).await?, "tea").await?;
        until(|| laptop.directory.path().join("replicas").exists()).await;
        until(|| laptop.file(name, "crdt").exists() && !laptop.file(name, "unsent").exists()).await;
        clients.push(client);
        laptop.network.cut();
    }
    clients.pop().unwrap().close().await?;

    for id in 1..=3 {
        cluster.stop(id).await;
        let [from, to] = paths(id);
        fs::remove_dir_all(&to)?;
        restore_snapshot(&from, &to, None)?;
    }
    for id in 1..=3 {
        cluster.restart(id).await;
    }
    for node in cluster.nodes() {
        node.accept_data_loss().bounded().await?;
    }
    assert_eq!(read(cluster.node(1), "running").await?, "");

    let endpoint = serve(cluster.node(2));
    laptops.iter().for_each(|it| it.network.lead_to(&endpoint));
    clients.push(laptops[1].start().await?);
    for name in ["running", "restarted"] {
        let watcher = open(&client(&endpoint.url, "read").await, name).await?;
        until(|| body(&watcher) == "tea").await;
    }
    cluster.shutdown().await;
    Ok(())
}
