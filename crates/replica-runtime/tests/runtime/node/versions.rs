//! Nodes with an older version of the value type.

use replica_runtime::crdt::{Lattice, Max};
use replica_runtime::testing::Cluster;
use replica_runtime::{Edits, Error, LastWriterWins, Level, Node, Siblings, Value};
use serde::{Deserialize, Serialize};
use std::time::Duration;

use crate::node::visits::{UNREADABLE, Visit};
use crate::node::{TestResult, patient, until};

#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Serialize, Deserialize)]
struct Score<X> {
    best: Max<u32>,
    #[serde(flatten)]
    more: X,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Old {}

#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct New {
    stars: Option<u32>,
}

impl<X: Clone + Default + Ord + std::fmt::Debug> Lattice for Score<X> {
    fn join(&mut self, other: &Self) -> bool {
        let has_more = other.more > self.more;
        self.more = self.more.clone().max(other.more.clone());
        self.best.join(&other.best) | has_more
    }
}

/// Starts nodes 1 and 2 with the type `N`, and node 3 with the type `O`.
async fn mixed<N: Value, O: Value>() -> (Cluster<N>, Node<O>) {
    let named = |id, builder| patient(id, builder).value_name("score");
    let mut cluster = Cluster::start_with(3, named).await;
    cluster.stop(3).await;
    let old = cluster.builder(3).start().await.expect("it starts");
    (cluster, old)
}

fn assert_asks_for_upgrade<V: Value, T: std::fmt::Debug>(node: &Node<V>, result: Result<T, Error>) {
    let error = result.expect_err("the node is too old").to_string();
    for text in [error, format!("{:?}", node.status())] {
        assert!(
            text.contains("upgrade this node") && !text.contains("delete"),
            "{text}"
        );
    }
}

#[tokio::test]
async fn older_node_refuses_to_drop_a_field_of_a_lattice() -> TestResult {
    let (cluster, old) = mixed::<Score<New>, Score<Old>>().await;
    let new = cluster.node(1);
    new.update("k", |score| score.best = Max::of(1)).await?;
    old.update("k", |score| score.best = Max::of(2)).await?;
    new.update("k", |score| score.more.stars = Some(5)).await?;
    assert_asks_for_upgrade(&old, old.update("k", |score| score.best = Max::of(3)).await);
    assert_eq!(old.get("k").await?.map(|it| it.best), Some(Max::of(2)));
    assert_eq!(new.get("k").await?.and_then(|it| it.more.stars), Some(5));
    assert!(format!("{:?}", old.status()).contains("drop_unknown_fields"));

    old.shutdown().await.ok();
    let old: Node<Score<Old>> = cluster.builder(3).drop_unknown_fields().start().await?;
    old.update("k", |score| score.best = Max::of(3)).await?;
    assert_eq!(new.get("k").await?.map(|it| it.more.stars), Some(None));
    Ok(())
}

#[tokio::test]
async fn older_node_refuses_to_drop_a_field_atomically_but_can_delete() -> TestResult {
    let (cluster, old) = mixed::<LastWriterWins<Score<New>>, LastWriterWins<Score<Old>>>().await;
    let mut starred = Score::<New>::default();
    let mut raised = Score::default();
    starred.more.stars = Some(0);
    raised.best = Max::of(1);
    cluster.node(1).put("k", &starred).await?;
    let update = old.update("k", |score| *score = Some(raised.clone()));
    assert_asks_for_upgrade(&old, update.await);
    assert_eq!(cluster.node(1).get("k").await?.as_ref(), Some(&starred));

    old.update("k", |_| ()).await?;
    let swap = old.compare_and_set("k", &Score::default(), &raised, None);
    assert_asks_for_upgrade(&old, swap.await);
    assert!(old.compare_and_delete("k", &Score::default()).await?);
    cluster.node(1).put("k", &starred).await?;
    assert!(old.update("k", Option::take).await?.is_some());

    cluster.node(1).put("k", &starred).await?;
    old.shutdown().await.ok();
    let builder = cluster.builder(3).drop_unknown_fields();
    let old: Node<LastWriterWins<Score<Old>>> = builder.start().await?;
    old.update("k", |score| *score = Some(raised.clone()))
        .await?;
    Ok(())
}

#[tokio::test]
async fn node_that_cannot_decode_a_value_asks_for_an_upgrade() -> TestResult {
    let (cluster, old) = mixed::<Max<String>, Max<u32>>().await;
    let update = cluster.node(1).update("k", |it| *it = Max::of("a".into()));
    update.await?;
    assert_asks_for_upgrade(&old, old.get("k").await);
    Ok(())
}

#[tokio::test]
async fn node_that_cannot_decode_its_peers_edits_asks_for_an_upgrade() -> TestResult {
    let mut cluster = Cluster::<Edits<Visit>>::start_with(2, patient).await;
    let write = cluster.node(1).apply("k", Visit::By(UNREADABLE));
    write.level(Level::One).await?;
    let old = cluster.node(2);
    until(async || format!("{:?}", old.status()).contains("upgrade this node")).await;
    assert_asks_for_upgrade(old, old.get("k").timeout(Duration::from_secs(1)).await);

    cluster.restart(2).await;
    assert_asks_for_upgrade(cluster.node(2), cluster.node(2).ready().await);
    Ok(())
}

#[tokio::test]
async fn node_stops_asking_for_an_upgrade_once_the_peer_is_gone() -> TestResult {
    let mut cluster = Cluster::<Edits<Visit>>::start(2).await;
    let write = cluster.node(1).apply("k", Visit::By(UNREADABLE));
    write.level(Level::One).await?;
    until(async || cluster.node(2).status().outdated.is_some()).await;
    cluster.stop(1).await;
    until(async || cluster.node(2).status().outdated.is_none()).await;
    let read = cluster.node(2).get("k").timeout(Duration::from_millis(50));
    assert!(matches!(read.await, Err(Error::Request(_))));
    Ok(())
}

#[tokio::test]
async fn older_node_refuses_to_replace_a_sibling_with_a_field_that_it_lacks() -> TestResult {
    let (cluster, old) = mixed::<Siblings<Score<New>>, Siblings<Score<Old>>>().await;
    let mut starred = Score::<New>::default();
    starred.more.stars = Some(5);
    let raised = Score::default();
    old.put("k", &raised).await?;
    let before = old.get("k").await?;
    cluster.node(1).put("k", &starred).level(Level::All).await?;
    old.replace(&before, &raised).await?;

    // An application may send the versions to its client, and get them back.
    let read = serde_json::from_value(serde_json::json!(old.get("k").await?))?;
    assert_asks_for_upgrade(&old, old.replace(&read, &raised).await);
    assert!(cluster.node(1).get("k").await?.values.contains(&starred));

    old.shutdown().await.ok();
    let builder = cluster.builder(3).drop_unknown_fields();
    let old: Node<Siblings<Score<Old>>> = builder.start().await?;
    old.replace(&read, &raised).await?;
    assert_eq!(old.get("k").await?.values, [raised]);
    Ok(())
}
