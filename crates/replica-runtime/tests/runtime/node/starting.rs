//! Starting a node: bad settings, other value types, and lost data.

use replica_runtime::cluster::{ConflictPolicy, StoreTerms};
use replica_runtime::crdt::PnCounter;
use replica_runtime::disk::{NodeDir, NodeDirError};
use replica_runtime::testing::Cluster;
use replica_runtime::{Error, Mismatch, Node, NodeId, NodeState, StartError};
use std::time::Duration;

use crate::node::{Text, on_disk, patient, text, until};

fn other_type() -> Mismatch {
    Mismatch::ValueType {
        ours: text("lattice PnCounter"),
        theirs: text("last-writer-wins String"),
    }
}

#[tokio::test]
async fn bad_settings_are_named() {
    let start = |ids: &[u32]| {
        Node::builder(1)
            .in_memory()
            .peers(ids.iter().map(|id| (*id, "127.0.0.1:1")))
            .start::<Text>()
    };
    assert!(matches!(start(&[2, 4]).await, Err(StartError::NodeIds { ids }) if ids == [1, 2, 4]));
    assert!(matches!(
        start(&[2, 2]).await,
        Err(StartError::NodeIds { .. })
    ));
    let too_many_replicas = Node::builder(1)
        .in_memory()
        .replication_factor(2)
        .start::<Text>();
    assert!(matches!(
        too_many_replicas.await,
        Err(StartError::Config(_))
    ));
    assert!(matches!(
        start(&[2, 3]).await,
        Err(StartError::NoAddress(NodeId(1)))
    ));
}

#[tokio::test]
async fn new_cluster_waits_for_all_nodes_and_says_which_are_missing() {
    let mut cluster = Cluster::<Text>::start_with(3, patient).await;
    for id in 1..=3 {
        cluster.stop(id).await;
    }
    cluster.restart(2).await;
    let error = cluster
        .node(2)
        .get("k")
        .timeout(Duration::from_millis(50))
        .await;
    assert_eq!(
        error,
        Err(Error::NoCluster {
            unreachable: vec![NodeId(1), NodeId(3)]
        })
    );
    let waiting = tokio::spawn(cluster.node(2).put("k", &text("v")).into_future());
    cluster.restart(3).await;
    cluster.restart(1).await;
    assert_eq!(waiting.await.expect("no panic"), Ok(()));
}

#[tokio::test]
async fn directory_of_another_value_type_is_refused_and_left_intact() -> Result<(), Error> {
    let directory = tempfile::tempdir().expect("a directory");
    let mut cluster = Cluster::<Text>::start_with(3, on_disk(directory.path())).await;
    cluster.node(1).put("k", &text("v")).await?;
    let in_use = cluster
        .builder(1)
        .start::<Text>()
        .await
        .expect_err("the node runs");
    assert!(in_use.to_string().contains("in use"), "{in_use}");
    cluster.stop(1).await;

    let refused = cluster.builder(1).start::<PnCounter>().await;
    assert!(
        matches!(&refused, Err(StartError::Mismatch(cause)) if *cause == other_type()),
        "{refused:?}"
    );
    let sharded = cluster
        .builder(1)
        .replication_factor(2)
        .start::<Text>()
        .await;
    assert!(
        matches!(sharded, Err(StartError::Mismatch(Mismatch::Setting(_)))),
        "{sharded:?}"
    );
    let terms = StoreTerms::new(ConflictPolicy::Hybrid, &replica::Config::new(NodeId(1), 3));
    let as_server = NodeDir::open(&directory.path().join("1"), NodeId(1))
        .and_then(|mut dir| dir.keep_terms(terms));
    assert!(
        matches!(as_server, Err(NodeDirError::ValueType { .. })),
        "{as_server:?}"
    );

    cluster.restart(1).await;
    assert_eq!(cluster.node(1).status().keys, 1);
    cluster.shutdown().await;
    Ok(())
}

#[tokio::test]
async fn node_of_another_value_type_is_refused_by_its_peers() {
    for is_gossip in [false, true] {
        let configure = move |id, builder| {
            if is_gossip {
                patient(id, builder).gossip(2)
            } else {
                patient(id, builder)
            }
        };
        let mut cluster = Cluster::<Text>::start_with(3, configure).await;
        cluster.stop(3).await;
        let stranger = cluster
            .builder(3)
            .start::<PnCounter>()
            .await
            .expect("it has no data");
        let is_refused =
            |error| matches!(error, Error::Mismatch { cause, .. } if cause == other_type());
        until(async || stranger.ready().await.is_err_and(is_refused)).await;
        assert!(stranger.get("k").await.is_err_and(is_refused));
        let trouble = || {
            cluster.node(1).status().peers[1]
                .trouble
                .clone()
                .unwrap_or_default()
        };
        until(async || trouble().contains("PnCounter")).await;
        assert_eq!(cluster.node(1).put("k", &text("v")).await, Ok(()));

        stranger.shutdown().await.ok();
        cluster.restart(3).await;
        until(async || cluster.node(3).get("k").await == Ok(Some(text("v")))).await;
        until(async || cluster.node(1).status().peers[1].trouble.is_none()).await;
    }
}

#[tokio::test]
async fn after_a_majority_loses_its_data_the_nodes_wait_for_an_operator() -> Result<(), Error> {
    let mut cluster = Cluster::<Text>::start_with(3, patient).await;
    cluster.node(3).put("k", &text("v")).await?;
    cluster.stop(2).await;
    cluster.restart(1).await;
    cluster.restart(2).await;
    until(async || [1, 2].map(|id| cluster.node(id).status().state) == [NodeState::Recovering; 2])
        .await;
    assert!(
        cluster
            .node(1)
            .get("k")
            .timeout(Duration::from_millis(200))
            .await
            .is_err()
    );
    for id in [1, 2] {
        cluster.node(id).accept_data_loss().await?;
    }
    assert_eq!(cluster.node(2).get("k").await?, Some(text("v")));
    Ok(())
}

#[tokio::test]
async fn dropping_the_last_handle_releases_the_directory() {
    let directory = tempfile::tempdir().expect("a directory");
    let start = || {
        on_disk(directory.path())(1, Node::builder(1))
            .listen("127.0.0.1:0")
            .gossip(1)
            .start::<Text>()
    };
    let node = start().await.expect("it starts");
    node.put("k", &text("v")).await.expect("written");
    drop(node);
    until(async || start().await.is_ok_and(|node| node.status().keys == 1)).await;
}
