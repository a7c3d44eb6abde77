//! Typed views of the keys with a prefix.

use replica_runtime::replica::Command;
use replica_runtime::replica::policies::register::RegisterWrite;
use replica_runtime::testing::Cluster;
use replica_runtime::{Error, Siblings, Table};

use crate::node::{HOUR, TestResult, Text, patient, text, until};

#[tokio::test]
async fn watch_follows_puts_deletes_and_deadlines_until_the_node_stops() -> TestResult {
    for mut cluster in [
        Cluster::<Text>::gossip_with(2, patient).await,
        Cluster::start_with(2, patient).await,
    ] {
        let writer = cluster.node(1).clone();
        cluster.node(2).put("flags/old", &text("on")).await?;
        let mut flags = cluster.node(2).watch("flags/").await?;
        assert_eq!(flags.get("flags/old")?, Some(text("on")));

        writer.put("other", &text("on")).await?;
        writer.put_with_ttl("flags/new", &text("on"), HOUR).await?;
        while flags.get("flags/new")?.is_none() {
            flags.changed().await?;
        }
        cluster.node(2).delete("flags/old").await?;
        until(async || flags.get("flags/old") == Ok(None)).await;
        assert_eq!(flags.entries()?.values, [("flags/new".into(), text("on"))]);

        flags.changed().await?;
        cluster.advance_clocks(HOUR).await;
        assert_eq!(flags.entries()?.values, []);
        flags.changed().await?;

        cluster.stop(2).await;
        while flags.changed().await.is_ok() {}
        assert_eq!(flags.get("flags/new"), Err(Error::Stopped));
    }
    Ok(())
}

#[tokio::test]
async fn watch_misses_no_key_of_a_burst_that_overflows_a_subscription() -> TestResult {
    let mut cluster = Cluster::<Text>::gossip_with(2, patient).await;
    let view = cluster.node(2).watch("").await?;
    cluster.partition([2]);
    for number in 0..5_000 {
        cluster.node(1).put(number.to_string(), &text("v")).await?;
    }
    cluster.heal();
    until(async || {
        view.get("999").is_ok_and(|it| it.is_some())
            && view.entries().is_ok_and(|it| it.values.len() == 5_000)
    })
    .await;
    Ok(())
}

#[tokio::test]
async fn value_that_cannot_be_decoded_is_reported_and_hides_no_other() -> TestResult {
    let cluster = Cluster::<Text>::gossip(1).await;
    let node = cluster.node(1);
    let mut view = node.watch("").await?;
    node.put("good", &text("v")).await?;
    node.to_raw()
        .execute(Command::write("bad".into(), RegisterWrite::put(vec![0xff])))
        .await?;
    while view.get("bad").is_ok() {
        view.changed().await?;
    }
    for entries in [view.entries()?, node.local_entries("").await?] {
        assert_eq!(entries.values, [("good".into(), text("v"))]);
        assert!(matches!(&entries.errors[..], [(key, Error::Decode(_))] if key == "bad"));
    }
    Ok(())
}

#[tokio::test]
async fn siblings_and_tables_show_all_values_of_a_key() -> TestResult {
    let cluster = Cluster::<Siblings<u32>>::gossip(1).await;
    let table = cluster
        .node(1)
        .collection::<Table<String, u32>>("table")
        .await?;
    for number in [1, 2] {
        cluster.node(1).put("key", &number).await?;
        table.put("key", number.to_string(), &number).await?;
    }
    assert_eq!(
        cluster.node(1).watch("").await?.get("key")?,
        Some(vec![1, 2])
    );
    assert_eq!(
        table.watch("").await?.get("key")?,
        Some(vec![(text("1"), 1), (text("2"), 2)])
    );
    Ok(())
}

#[tokio::test]
async fn watch_outlives_its_collection_handle_and_a_wrong_clock() -> TestResult {
    let cluster = Cluster::<Text>::gossip(1).await;
    let open = async || cluster.node(1).collection::<Text>("texts").await;
    let view = open().await?.watch("").await?;
    open().await?.put_with_ttl("key", &text("v"), HOUR).await?;
    until(async || view.get("key").is_ok_and(|it| it.is_some())).await;

    let mut changes = view.clone();
    changes.changed().await?;
    cluster.skew_clock(1, 7_200).await;
    changes.changed().await?;
    cluster.skew_clock(1, 0).await;
    until(async || view.get("key").is_ok_and(|it| it.is_some())).await;
    Ok(())
}

#[tokio::test]
async fn node_with_only_some_keys_refuses_a_watch() {
    let cluster = Cluster::<Text>::start_with(3, |_, it| it.replication_factor(1)).await;
    assert_eq!(cluster.node(1).watch("").await.err(), Some(Error::Sharded));
}
