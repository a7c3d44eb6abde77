//! Nodes that start from a copied directory or from a snapshot.

use replica_runtime::crdt::{AddWinsSet, Causal, Lattice as _};
use replica_runtime::disk::restore_snapshot;
use replica_runtime::testing::Cluster;
use replica_runtime::{Change, Level, NodeState, Siblings, SnapshotError, StartError, Value};
use std::fs;
use std::ops::RangeInclusive;
use std::path::Path;
use std::time::Duration;

use crate::node::{TestResult, Text, on_disk, text, until};

/// Stops the nodes, copies their directories from `from` over those in `to`, and starts them.
async fn copy<V: Value>(
    cluster: &mut Cluster<V>,
    nodes: RangeInclusive<u32>,
    from: impl AsRef<Path>,
    to: impl AsRef<Path>,
) -> TestResult {
    for id in nodes.clone() {
        cluster.stop(id).await;
        let to = to.as_ref().join(id.to_string());
        fs::create_dir_all(&to)?;
        for file in fs::read_dir(from.as_ref().join(id.to_string()))? {
            let file = file?;
            fs::copy(file.path(), to.join(file.file_name()))?;
        }
    }
    for id in nodes {
        cluster.restart(id).await;
    }
    Ok(())
}

async fn until_all_have(cluster: &Cluster<Text>, keys: &[&str]) {
    for node in cluster.nodes() {
        until(async || node.local_keys("").await.is_ok_and(|found| found == keys)).await;
    }
}

#[tokio::test]
async fn restored_node_that_writes_before_it_meets_its_peer_loses_no_write() -> TestResult {
    for is_gossip in [true, false] {
        let data = tempfile::tempdir()?;
        let backup = tempfile::tempdir()?;
        let on_disk = on_disk(data.path());
        let configure = move |id, builder| {
            if is_gossip {
                on_disk(id, builder).gossip(1)
            } else {
                on_disk(id, builder)
                    .partitions(1)
                    .configure(|it| it.restart_patience_ms = 200)
            }
        };
        let mut cluster = Cluster::<Text>::start_with(2, configure).await;
        let value = text("v");
        cluster.node(1).put("a", &value).await?;
        copy(&mut cluster, 1..=1, &data, &backup).await?;
        cluster.node(1).put("b", &value).await?;
        until_all_have(&cluster, &["a", "b"]).await;
        cluster.stop(2).await;
        copy(&mut cluster, 1..=1, &backup, &data).await?;
        cluster.node(1).accept_data_loss().await?;
        cluster.node(1).put("c", &value).level(Level::One).await?;
        cluster.restart(2).await;
        until_all_have(&cluster, &["a", "b", "c"]).await;
        cluster.shutdown().await;
    }
    Ok(())
}

#[tokio::test]
async fn copy_serves_only_once_it_has_the_writes_that_it_lacks() -> TestResult {
    let data = tempfile::tempdir()?;
    let backup = tempfile::tempdir()?;
    let on_disk = on_disk(data.path());
    let configure = move |id, builder| {
        let builder = on_disk(id, builder).partitions(1);
        builder.configure(|it| it.restart_patience_ms = 1)
    };
    let mut cluster = Cluster::<Text>::start_with(3, configure).await;
    copy(&mut cluster, 1..=1, &data, &backup).await?;
    cluster.stop(3).await;
    cluster.node(1).put("k", &text("v")).await?;
    cluster.stop(2).await;
    copy(&mut cluster, 1..=1, &backup, &data).await?;
    cluster.restart(3).await;
    // A restart does not make the node forget that it is a copy.
    for _ in 0..2 {
        let read = cluster.node(1).get("k").timeout(Duration::from_secs(1));
        assert!(read.await.is_err(), "only node 2 has the write");
        cluster.restart(1).await;
    }
    cluster.restart(2).await;
    cluster.node(1).ready().await?;
    assert_eq!(cluster.node(1).get("k").await?, Some(text("v")));
    cluster.shutdown().await;
    Ok(())
}

#[tokio::test]
async fn value_from_before_a_restore_of_all_nodes_merges_with_later_edits() -> TestResult {
    let data = tempfile::tempdir()?;
    let backup = tempfile::tempdir()?;
    let mut cluster = Cluster::<Causal<AddWinsSet<u32>>>::start_with(3, on_disk(data.path())).await;
    cluster.node(1).edit("k", |set| set.add(1)).await?;
    copy(&mut cluster, 1..=3, &data, &backup).await?;
    cluster.node(1).edit("k", |set| set.add(2)).await?;
    let kept = cluster.node(1).get("k").await?.expect("a value");
    copy(&mut cluster, 1..=3, &backup, &data).await?;
    cluster.node(1).edit("k", |set| set.add(3)).await?;
    cluster.node(1).update("k", |set| set.join(&kept)).await?;
    let merged = cluster.node(2).get("k").await?.expect("a value");
    assert_eq!(merged.len(), 3, "{merged:?}");
    cluster.shutdown().await;
    Ok(())
}

#[tokio::test]
async fn read_from_before_a_restore_of_all_nodes_replaces_no_later_sibling() -> TestResult {
    for nodes in [1, 3] {
        let data = tempfile::tempdir()?;
        let backup = tempfile::tempdir()?;
        let mut cluster = Cluster::<Siblings<u32>>::start_with(nodes, on_disk(data.path())).await;
        copy(&mut cluster, 1..=nodes, &data, &backup).await?;
        cluster.node(1).put("k", &1).await?;
        let kept = cluster.node(1).get("k").await?;
        for id in 2..=nodes {
            cluster.stop(id).await;
        }
        // Node 1 first starts alone, and restarts before any peer has confirmed its data.
        copy(&mut cluster, 1..=1, &backup, &data).await?;
        cluster.restart(1).await;
        copy(&mut cluster, 2..=nodes, &backup, &data).await?;
        cluster.node(1).put("k", &2).await?;
        let replaced = cluster.node(1).replace(&kept, &3).await;
        assert!(replaced.is_err(), "the read has seen a lost write");
        assert_eq!(cluster.node(1).get("k").await?.values, [2]);
        cluster.shutdown().await;
    }
    Ok(())
}

#[tokio::test]
async fn copied_directory_costs_one_incarnation_and_a_restart_costs_none() -> TestResult {
    let data = tempfile::tempdir()?;
    let backup = tempfile::tempdir()?;
    let mut cluster = Cluster::<Text>::start_with(1, on_disk(data.path())).await;
    for (from, to, expected) in [
        (&data, &backup, 0),
        (&backup, &data, 1),
        (&data, &backup, 1),
    ] {
        copy(&mut cluster, 1..=1, from, to).await?;
        let mut session = cluster.node(1).session();
        let put = cluster.node(1).put("k", &text("v"));
        put.session(&mut session).await?;
        let written = session.floor_of_reads(b"k").context;
        let writer = written.ranges().map(|range| range.replica).max();
        assert_eq!(writer.map(replica::api::incarnation_number), Some(expected));
    }
    cluster.shutdown().await;
    Ok(())
}

#[tokio::test]
async fn cluster_serves_from_snapshots_that_were_taken_in_turn_between_writes() -> TestResult {
    for nodes in [1, 3, 4] {
        let data = tempfile::tempdir()?;
        let backup = tempfile::tempdir()?;
        let mut cluster = Cluster::<Text>::start_with(nodes.min(3), on_disk(data.path())).await;
        if nodes == 4 {
            let fourth = cluster.join().await;
            cluster.change(Change::new().add(fourth)).await?;
        }
        for round in 1..=nodes {
            for (id, node) in cluster.nodes().enumerate() {
                node.put(format!("{round}/{id}"), &text("v")).await?;
            }
            let path = backup.path().join(round.to_string());
            cluster.node(round).snapshot(path).await?;
        }
        cluster.node(1).put("late", &text("v")).await?;
        for id in 1..=nodes {
            cluster.stop(id).await;
            let [from, to] = [&backup, &data].map(|root| root.path().join(id.to_string()));
            fs::remove_dir_all(&to)?;
            restore_snapshot(&from, &to, None)?;
        }
        let other_type = cluster.builder(1).start::<Siblings<u32>>().await;
        assert!(matches!(other_type, Err(StartError::Mismatch(_))));
        for id in 1..=nodes {
            cluster.restart(id).await;
        }
        for node in cluster.nodes() {
            node.accept_data_loss().await?;
        }
        assert_eq!(cluster.node(1).get("late").await?, None);
        for (id, node) in cluster.nodes().enumerate() {
            node.ready().await?;
            assert_eq!(node.get(format!("1/{id}")).await?, Some(text("v")));
            node.put("late", &text("w")).level(Level::All).await?;
        }
        cluster.change(Change::new().zone(1, "a")).await?;
        let exists = cluster.node(1).snapshot(backup.path()).await;
        assert!(matches!(exists, Err(SnapshotError::Storage(_))));
        cluster.shutdown().await;
    }
    Ok(())
}

#[tokio::test]
async fn copies_taken_in_turn_serve_if_loss_is_accepted_before_the_nodes_meet() -> TestResult {
    let data = tempfile::tempdir()?;
    let backup = tempfile::tempdir()?;
    let on_disk = on_disk(data.path());
    let mut cluster =
        Cluster::<Text>::start_with(3, move |id, it| on_disk(id, it).partitions(1)).await;
    for id in 1..=3 {
        for node in cluster.nodes() {
            node.put(id.to_string(), &text("v"))
                .level(Level::All)
                .await?;
        }
        copy(&mut cluster, id..=id, &data, &backup).await?;
        cluster.node(id).ready().await?;
    }
    for id in 1..=3 {
        cluster.stop(id).await;
    }
    for id in 1..=3 {
        copy(&mut cluster, id..=id, &backup, &data).await?;
        cluster.node(id).accept_data_loss().await?;
    }
    until_all_have(&cluster, &["1", "2", "3"]).await;
    cluster.node(3).put("k", &text("v")).await?;
    cluster.shutdown().await;
    Ok(())
}

#[tokio::test]
async fn shutdown_waits_for_a_running_snapshot() -> TestResult {
    let data = tempfile::tempdir()?;
    let backup = tempfile::tempdir()?;
    let mut cluster = Cluster::<Text>::start_with(1, on_disk(data.path())).await;
    let node = cluster.node(1).clone();
    let path = backup.path().join("1");
    for key in 0..32 {
        node.put(key.to_string(), &"v".repeat(1 << 18)).await?;
    }
    let restart = async {
        until(async || fs::read_dir(&backup).is_ok_and(|it| it.count() > 0)).await;
        cluster.stop(1).await;
        assert!(path.join("snapshot.json").exists());
        cluster.restart(1).await;
    };
    tokio::join!(node.snapshot(&path), restart).0?;
    cluster.shutdown().await;
    Ok(())
}

#[tokio::test]
async fn node_without_a_directory_refuses_a_snapshot() -> TestResult {
    let cluster = Cluster::<Text>::start(1).await;
    let backup = tempfile::tempdir()?;
    let refused = cluster.node(1).snapshot(backup.path().join("1")).await;
    assert!(matches!(refused, Err(SnapshotError::NoDirectory)));
    Ok(())
}

#[tokio::test]
async fn sole_replica_that_has_lost_its_disk_serves_only_once_loss_is_accepted() -> TestResult {
    for founders in [1, 3] {
        let data = tempfile::tempdir()?;
        let on_disk = on_disk(data.path());
        let configure = move |id, builder| on_disk(id, builder).replication_factor(1);
        let mut cluster = Cluster::<Text>::start_with(founders, configure).await;
        for _ in founders..3 {
            let id = cluster.join().await;
            cluster
                .change(Change::new().add(id).replication_factor(1))
                .await?;
        }
        let keys = Vec::from_iter((0..30).map(|key| key.to_string()));
        for key in &keys {
            cluster.node(1).put(key, &text("v")).await?;
        }
        let lost = cluster.node(3).local_keys("").await?.remove(0);
        cluster.stop(3).await;
        fs::remove_dir_all(data.path().join("3"))?;
        // A second restart must not end the wait.
        for _ in 0..2 {
            cluster.restart(3).await;
            let read = cluster
                .node(1)
                .get(&lost)
                .timeout(Duration::from_secs(2))
                .await;
            assert!(read.is_err(), "{founders} founders: {read:?}");
            cluster.stop(3).await;
        }
        cluster.restart(3).await;
        until(async || cluster.node(3).status().state == NodeState::Recovering).await;
        cluster.node(3).accept_data_loss().await?;
        assert_eq!(cluster.node(1).get(&lost).await?, None);
        cluster.shutdown().await;
    }
    Ok(())
}
