//! Nodes that shut down hand their writes to nodes that stay.

use futures_util::future::join_all;
use replica_runtime::testing::Cluster;
use replica_runtime::{Node, NodeId, ShutdownError};
use std::net::TcpListener;

use crate::node::{TestResult, Text, on_disk, patient, text, until};

async fn gossip_cluster(count: usize) -> Result<Vec<Node<Text>>, Box<dyn std::error::Error>> {
    let listeners: Vec<_> = (0..count)
        .map(|_| TcpListener::bind("127.0.0.1:0"))
        .collect::<Result<_, _>>()?;
    let seed = listeners[0].local_addr()?;
    let mut nodes = Vec::new();
    for listener in listeners {
        nodes.push(
            patient(0, Node::gossip([seed]))
                .listener(listener)
                .start()
                .await?,
        );
    }
    until(async || nodes.iter().all(|it| it.members().len() == count)).await;
    Ok(nodes)
}

/// Among 20 nodes, some leavers have no link to either of the two that stay.
#[tokio::test(flavor = "multi_thread")]
async fn writes_survive_when_most_gossip_nodes_stop_at_once() -> TestResult {
    for (count, staying) in [(2, 1), (5, 1), (20, 2)] {
        let nodes = gossip_cluster(count).await?;
        let (leavers, stayers) = nodes.split_at(count - staying);
        let leave = async |node: &Node<Text>| {
            node.put(node.id().to_string(), &text("last words"))
                .await
                .expect("a write");
            node.shutdown().await
        };
        assert_eq!(
            join_all(leavers.iter().map(leave)).await,
            vec![Ok(()); leavers.len()]
        );
        for leaver in leavers {
            let key = leaver.id().to_string();
            let found = join_all(stayers.iter().map(|it| it.get(&key).into_future())).await;
            assert!(
                found.contains(&Ok(Some(text("last words")))),
                "{key} of {count}"
            );
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn all_gossip_nodes_can_stop_at_once_and_one_reports_the_loss() -> TestResult {
    let nodes = gossip_cluster(12).await?;
    nodes[0].put("key", &text("value")).await?;
    let results = join_all(nodes.iter().map(Node::shutdown)).await;
    let is_last = |it: &Result<_, _>| matches!(it, Err(ShutdownError::NobodyStays(_)));
    assert!(
        results.iter().all(|it| it.is_ok() || is_last(it)),
        "{results:?}"
    );
    assert!(results.iter().any(is_last));
    Ok(())
}

#[tokio::test]
async fn last_node_fails_only_without_a_disk_and_after_it_had_a_peer() -> TestResult {
    let directory = tempfile::tempdir()?;
    let durable = Cluster::<Text>::start_with(2, on_disk(directory.path())).await;
    let in_memory = Cluster::<Text>::start_with(2, patient).await;
    for (cluster, last) in [
        (durable, Ok(())),
        (in_memory, Err(ShutdownError::NobodyStays(NodeId(2)))),
    ] {
        cluster.node(1).put("key", &text("value")).await?;
        cluster.node(1).shutdown().await?;
        assert_eq!(cluster.node(2).shutdown().await, last);
    }
    let alone = Cluster::<Text>::start(1).await;
    alone.node(1).put("key", &text("value")).await?;
    Ok(alone.node(1).shutdown().await?)
}

#[tokio::test]
async fn gossip_node_that_stops_before_its_first_link_hands_its_write_over() -> TestResult {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let seed = listener.local_addr()?;
    let builder = || patient(0, Node::gossip([seed]));
    let stayer: Node<Text> = builder().listener(listener).start().await?;
    let brief: Node<Text> = builder().listen("127.0.0.1:0").start().await?;
    brief.put("key", &text("value")).await?;
    brief.shutdown().await?;
    assert_eq!(stayer.get("key").await?, Some(text("value")));

    stayer.shutdown().await.ok();
    let late: Node<Text> = builder().listen("127.0.0.1:0").start().await?;
    late.put("key", &text("value")).await?;
    let lost = ShutdownError::NobodyStays(late.id());
    assert_eq!(late.shutdown().await, Err(lost));
    Ok(())
}

#[tokio::test]
async fn gossip_node_without_another_seed_stops_without_an_error() -> TestResult {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let own_seed = Node::gossip([listener.local_addr()?]).listener(listener);
    for builder in [own_seed, Node::gossip([""; 0]).listen("127.0.0.1:0")] {
        let node: Node<Text> = builder.start().await?;
        node.put("key", &text("value")).await?;
        node.shutdown().await?;
    }
    Ok(())
}
