//! Gossip nodes that learn peers from each other.

use replica_runtime::Node;
use std::net::TcpListener;

use crate::node::{TestResult, Text, text, until};

#[tokio::test]
async fn gossip_nodes_replicate_after_their_only_listed_peer_stops() -> TestResult {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let seed = [(1, listener.local_addr()?)];
    let first = Node::builder(1).listener(listener).gossip(2);
    let first = first.start::<Text>().await?;
    let start = |id| {
        let builder = Node::builder(id).listen("127.0.0.1:0").peers(seed);
        builder.gossip(2).start::<Text>()
    };
    let mut nodes = Vec::new();
    for id in 2..=11 {
        nodes.push(start(id).await?);
    }
    // Each of the ten nodes could learn nine others.
    until(async || nodes.iter().all(|it| it.status().learned_peers.len() == 8)).await;
    first.shutdown().await;
    for node in &nodes {
        node.put(node.id().to_string(), &text("v")).await?;
    }
    until(async || nodes.iter().all(|node| node.status().keys == 10)).await;
    assert!(nodes.iter().all(|it| it.status().learned_peers.len() <= 8));
    Ok(())
}
