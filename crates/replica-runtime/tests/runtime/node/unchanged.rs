//! Updates that leave the value as it is.

use replica_runtime::crdt::{self, Causal, Max};
use replica_runtime::testing::Cluster;
use replica_runtime::{Edits, Level, Subscription, Value};
use std::time::Duration;

use crate::node::visits::Visit;
use crate::node::{TestResult, Text, patient, text, until_reaches};

fn subscribe<V: Value>(cluster: &Cluster<V>) -> Vec<Subscription> {
    cluster.nodes().map(|node| node.subscribe("")).collect()
}

async fn assert_first_change_is(key: &'static str, subscriptions: Vec<Subscription>) {
    for mut changes in subscriptions {
        assert_eq!(changes.recv().await, Some(Ok(key.into())));
    }
}

#[tokio::test]
async fn refused_edit_notifies_nobody_and_creates_no_key() -> TestResult {
    let cluster = Cluster::<Causal<crdt::Text>>::start_with(3, patient).await;
    let write = |key| cluster.node(1).edit(key, |text| text.push_str("a"));
    write("k").level(Level::All).await?;
    let subscriptions = subscribe(&cluster);
    for key in ["k", "absent"] {
        let edit = cluster.node(2).edit(key, |text| text.insert(9, "b"));
        assert!(edit.level(Level::All).await?.is_err());
    }
    write("z").level(Level::All).await?;
    assert_first_change_is("z", subscriptions).await;
    assert_eq!(cluster.node(2).local_keys("").await?, ["k", "z"]);
    Ok(())
}

#[tokio::test]
async fn update_without_a_change_still_needs_a_write_quorum() -> TestResult {
    let mut cluster = Cluster::<Max<u32>>::start_with(3, |id, builder| {
        patient(id, builder).configure(|config| (config.write_quorum, config.read_quorum) = (3, 1))
    })
    .await;
    cluster.stop(3).await;
    until_reaches(cluster.node(1), 1).await;
    let raise = || cluster.node(1).update("k", |best| *best = Max::of(5));
    raise().level(Level::One).await?;
    assert!(raise().timeout(Duration::from_secs(1)).await.is_err());
    Ok(())
}

#[tokio::test]
async fn operation_without_a_change_notifies_nobody() -> TestResult {
    let cluster = Cluster::<Edits<Visit>>::start_with(3, patient).await;
    let apply = |key, visit| cluster.node(1).apply(key, visit).level(Level::All);
    for visitor in 0..60 {
        apply("large", Visit::By(visitor)).await?;
    }
    apply("small", Visit::By(0)).await?;
    let subscriptions = subscribe(&cluster);
    for key in ["absent", "large", "small"] {
        apply(key, Visit::Forget(100)).await?;
    }
    apply("z", Visit::By(0)).await?;
    assert_first_change_is("z", subscriptions).await;
    Ok(())
}

#[tokio::test]
async fn atomic_update_without_a_change_notifies_nobody() -> TestResult {
    let cluster = Cluster::<Text>::start_with(3, patient).await;
    let write = |key| {
        cluster
            .node(1)
            .update(key, |value| *value = Some(text("v")))
    };
    write("k").level(Level::All).await?;
    let subscriptions = subscribe(&cluster);
    write("k").await?;
    for key in ["k", "absent"] {
        cluster.node(2).update(key, |_| ()).await?;
    }
    write("z").await?;
    assert_first_change_is("z", subscriptions).await;
    Ok(())
}
