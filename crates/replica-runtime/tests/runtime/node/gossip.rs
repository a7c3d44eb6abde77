//! Gossip nodes with numbers.

mod collections;
mod member_state;
mod members;
mod network;
mod status;
mod watch;

use replica_runtime::Node;
use replica_runtime::stores::Gossip;
use std::net::TcpListener;
use std::time::Duration;

use crate::node::{TestResult, Text, text, until};
use network::Network;

async fn start_on(network: &Network, id: u32) -> Node<Gossip> {
    let network = network.clone();
    let attach = move |handler| Ok(network.attach(id, &[1], handler));
    let started = Node::builder(id).transport([1], attach).start().await;
    started.expect("the node starts")
}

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
    until(async || nodes.iter().all(|it| it.status().learned_peers.len() > 1)).await;
    first.shutdown().await.ok();
    for node in &nodes {
        node.put(node.id().to_string(), &text("v")).await?;
    }
    until(async || nodes.iter().all(|node| node.status().keys == 10)).await;
    Ok(())
}

/// E3.
#[tokio::test]
async fn halves_that_were_apart_converge_without_their_seed() -> TestResult {
    let network = Network::default();
    let seed = start_on(&network, 1).await;
    let mut nodes = Vec::new();
    for id in 2..=25 {
        nodes.push(start_on(&network, id).await);
    }
    until(async || nodes.iter().all(|it| it.status().learned_peers.len() > 3)).await;
    seed.shutdown().await.ok();

    network.split(true);
    nodes[0].put("even", "v").await?;
    nodes[1].put("odd", "v").await?;
    // Each half has by then given up on the other.
    tokio::time::sleep(Duration::from_secs(20)).await;
    assert!(nodes.iter().all(|node| node.status().keys == 1));
    network.split(false);
    until(async || nodes.iter().all(|node| node.status().keys == 2)).await;
    Ok(())
}

#[tokio::test]
async fn first_write_after_a_restart_without_data_wins_even_if_the_node_is_cut_off() -> TestResult {
    for earlier_writes in [1, 2, 300] {
        let network = Network::default();
        let other = start_on(&network, 1).await;
        let node = start_on(&network, 2).await;
        // Of two values with the same timestamp, the smaller one wins.
        for _ in 0..earlier_writes {
            node.put("key", "1: old").await?;
        }
        until(async || other.status().keys == 1).await;
        node.shutdown().await.ok();

        network.split(true);
        let node = start_on(&network, 2).await;
        node.ready().await?;
        node.put("key", "2: new").await?;
        node.put("last", "v").await?;
        network.split(false);
        until(async || other.status().keys == 2).await;
        assert_eq!(other.get("key").await?.as_deref(), Some(&b"2: new"[..]));
    }
    Ok(())
}
