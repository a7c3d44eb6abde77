//! Documents during restarts, compaction, layout changes, backups and the loss of a disk.

use crdt::view::View as _;
use crdt_client::{SharedDocument, SyncError};
use replica_runtime::disk::{NodeDir, restore_snapshot};
use replica_runtime::testing::Cluster;
use replica_runtime::{Change, Documents, NodeId};
use std::cell::Cell;
use std::fs;

use crate::support::*;

#[tokio::test]
async fn every_kind_of_content_survives_a_restart_before_and_after_compaction() -> TestResult {
    let directory = tempfile::tempdir()?;
    let mut cluster = durable_cluster(directory.path()).await;
    let note = rich_device(&cluster).await?;
    for edit in RICH_EDITS {
        note.update(edit)?;
        note.stored().bounded().await?;
    }
    let mut expected = note.read(|it| RichNote::clone(it));
    drop(note);
    restart_and_compare(&mut cluster, &expected).await?;

    let first_chunks = read_key(cluster.node(1), "rich").await?.chunks;
    let note = rich_device(&cluster).await?;
    for count in 0..210 {
        note.change(|it| it.tags().add(letters(count)));
        note.stored().bounded().await?;
    }
    let chunks = read_key(cluster.node(1), "rich").await?.chunks;
    assert!(chunks.len() < 100 && first_chunks.iter().all(|it| !chunks.contains(it)));
    expected = note.read(|it| RichNote::clone(it));
    restart_and_compare(&mut cluster, &expected).await?;
    cluster.shutdown().await;
    Ok(())
}

#[tokio::test]
async fn devices_that_type_during_a_layout_change_lose_nothing() -> TestResult {
    let mut cluster = cluster(3).await;
    let new = cluster.join().await;
    let first = device(&serve(cluster.node(1)).url, "write").await?;
    let second = device(&serve(cluster.node(new)).url, "write").await?;
    let is_settled = Cell::new(false);
    let typing = async |note, mark| {
        let mut count = 0;
        while !is_settled.get() {
            store(note, mark).await.unwrap();
            count += 1;
        }
        count
    };
    let changing = async {
        let change = Change::new().replace(3, new);
        cluster.change(change).bounded().await.unwrap();
        is_settled.set(true);
    };
    let (ones, twos, ()) = tokio::join!(typing(&first, "1"), typing(&second, "2"), changing);
    cluster.stop(3).await;
    let text = read(cluster.node(2), NAME).await?;
    assert_eq!(["1", "2"].map(|it| text.matches(it).count()), [ones, twos]);
    until(|| body(&first) == text && body(&second) == text).await;
    Ok(())
}

#[tokio::test]
async fn restored_cluster_has_the_snapshot_and_gets_later_edits_from_a_device() -> TestResult {
    let data = tempfile::tempdir()?;
    let backup = tempfile::tempdir()?;
    let mut cluster = durable_cluster(data.path()).await;
    let proxy = Proxy::to(&serve(cluster.node(1)));
    let note = device(&proxy.url, "write").await?;
    store(&note, "1").await?;
    let paths = |id: u32| [&backup, &data].map(|root| root.path().join(id.to_string()));
    for id in 1..=3 {
        cluster.node(id).snapshot(&paths(id)[0]).await?;
    }
    write(cluster.node(1), NAME, "2").await?;
    store(&note, "3").await?;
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
    assert_eq!(read(cluster.node(1), NAME).await?, page("1"));
    // This edit must not take the dot of the lost edit of server code.
    write(cluster.node(1), NAME, "4").await?;
    proxy.lead_to(&serve(cluster.node(2)));
    until(|| body(&note).contains('4') && note.status().is_stored).await;
    assert_eq!(body(&note).len(), page("1234").len());
    assert_eq!(read(cluster.node(3), NAME).await?, body(&note));
    cluster.shutdown().await;
    Ok(())
}

#[tokio::test]
async fn documents_and_deletions_survive_wiping_each_node_in_turn() -> TestResult {
    // These nodes have no directory, so a restart wipes them.
    let mut cluster = cluster(3).await;
    cluster.node(1).delete("deleted").await?;
    for id in 1..=3 {
        cluster.restart(id).await;
        cluster.node(id).ready().bounded().await?;
        let note = device(&serve(cluster.node(id)).url, "write").await?;
        store(&note, &id.to_string()).await?;
    }
    assert_eq!(read(cluster.node(1), NAME).await?, page("123"));
    assert_eq!(
        read(cluster.node(1), "deleted").await,
        Err(SyncError::Deleted.into())
    );
    Ok(())
}

#[tokio::test]
async fn dropping_the_last_node_handle_frees_the_directory_despite_an_open_document() -> TestResult
{
    let directory = tempfile::tempdir()?;
    let path = directory.path().to_owned();
    let cluster = cluster_with(1, move |_, builder| builder.data_dir(&path)).await;
    assert_eq!(cluster.node(1).open_documents(), 1);
    let is_free = || NodeDir::open(directory.path(), NodeId(1)).is_ok();
    assert!(!is_free());
    drop(cluster);
    until(is_free).await;
    Ok(())
}

/// Opens a note on a new device, which fills in the template before it goes online.
async fn rich_device(cluster: &Cluster<Documents>) -> TestResult<SharedDocument<RichNote>> {
    let url = Endpoint::start(server(cluster.node(1)).documents::<RichNote>("")).url;
    let note = client(&url, "write").await.document("rich").await?;
    note.update(fill_template)?;
    note.stored().bounded().await?;
    Ok(note)
}

async fn restart_and_compare(cluster: &mut Cluster<Documents>, expected: &RichNote) -> TestResult {
    for id in 1..=3 {
        cluster.stop(id).await;
    }
    for id in 1..=3 {
        cluster.restart(id).await;
    }
    for node in cluster.nodes() {
        node.ready().bounded().await?;
        let stored = node.document::<RichNote>("rich").read(Clone::clone).await?;
        assert_eq!(stored, *expected);
        assert_eq!(stored.to_json()?, expected.to_json()?);
    }
    rich_device(cluster)
        .await?
        .read(|it| assert_eq!(**it, *expected));
    assert_eq!(expected.body.to_string(), page(""));
    Ok(())
}
