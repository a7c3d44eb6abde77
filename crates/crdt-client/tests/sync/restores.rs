//! Devices that hold edits which a restored cluster has lost.

use crdt::document::cluster::internal::{
    Action, CONNECTION, Device, Job, Outcome, Synced, ToDevice,
};
use replica_runtime::disk::restore_snapshot;
use std::fs;

use crate::support::*;

/// Starts a device without documents on a storage with `record`, and lets a node report these
/// incarnations. Returns whether the device concludes that the cluster was restored.
fn report(record: &mut Vec<u8>, incarnations: &[u64]) -> bool {
    let mut device = Device::<Shared>::new(1, true);
    assert_eq!(device.poll(0), Some(Action::Run(Job::List)));
    let listed = Outcome::Listed {
        unconfirmed: Vec::new(),
        replicas: record.clone(),
    };
    device.handle_outcome(listed, 0);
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
