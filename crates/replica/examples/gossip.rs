//! Spreads writes by gossip through message loss, a network partition and a node failure.
//!
//! Every node has a full copy of the data and serves requests from that copy. In each round, a node
//! synchronises with a few random peers.
//!
//! ```text
//! cargo run -p replica --example gossip
//! ```

use replica::{GossipStore, MultiValue, NodeId};
use std::error::Error;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(60);

fn main() -> Result<(), Box<dyn Error>> {
    last_writer_wins()?;
    concurrent_values()
}

fn last_writer_wins() -> Result<(), Box<dyn Error>> {
    // Each of 50 nodes contacts five peers per round, and 10 % of all messages are lost.
    let store = GossipStore::new(50, 5)?.with_loss(0.1)?;
    let cluster = store.cluster();

    // A write completes on one node, and gossip carries it to all others.
    store.node(1).put("sky", "grey")?;
    cluster.wait_until_settled(TIMEOUT)?;
    for node in 1..=50 {
        assert_eq!(store.node(node).get_string("sky")?, Some("grey".into()));
    }

    // During a network partition, each half keeps serving its own data.
    let nodes: Vec<NodeId> = (1..=50).map(NodeId).collect();
    cluster.partition(&nodes[..25], &nodes[25..]);
    store.node(1).put("sky", "blue")?;
    store.node(50).put("sky", "red")?;
    assert_eq!(store.node(50).get_string("sky")?, Some("red".into()));

    // The network heals, and a node fails and restarts empty.
    cluster.heal();
    cluster.fail(NodeId(9));
    cluster.recover(NodeId(9))?;

    // All nodes converge. The two writes have the same timestamp, so the smaller value wins.
    cluster.wait_until_settled(TIMEOUT)?;
    for node in 1..=50 {
        assert_eq!(store.node(node).get_string("sky")?, Some("blue".into()));
    }
    Ok(())
}

/// The `MultiValue` policy keeps concurrent values instead of picking a winner.
fn concurrent_values() -> Result<(), Box<dyn Error>> {
    let store = GossipStore::<MultiValue>::with_policy(10, 5)?;
    let cluster = store.cluster();

    // All messages are lost at first, so neither write sees the other.
    cluster.set_loss(1.0)?;
    store.node(1).put("sky", "blue")?;
    store.node(2).put("sky", "red")?;
    cluster.set_loss(0.1)?;
    cluster.wait_until_settled(TIMEOUT)?;

    let mut values = store.node(10).get_strings("sky")?;
    values.sort();
    assert_eq!(values, ["blue", "red"]);
    Ok(())
}
