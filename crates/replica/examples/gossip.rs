//! Replicates state by gossip across many nodes, which need not all know each other.
//!
//! Every node has a full copy of the data and serves requests from that copy. Each node
//! periodically runs anti-entropy with a few random peers.
//!
//! ```text
//! cargo run -p replica --example gossip
//! ```

use replica::{GossipStore, MultiValue, NodeId};
use std::error::Error;
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(60);

fn main() -> Result<(), Box<dyn Error>> {
    // Start 60 nodes that each gossip with five peers per round. A write completes as soon as the
    // node that received it has stored it.
    let store = GossipStore::new(60, 5)?;
    store.node(1).put("leader", "node one")?;
    store.node(60).put("weather", "rain")?;
    store.cluster().wait_until_settled(PATIENCE)?;
    for node in 1..=60 {
        let leader = store.node(node).get("leader")?;
        assert_eq!(leader.as_deref(), Some(&b"node one"[..]));
    }

    // During a network partition, each half keeps serving from its own data. After the partition
    // heals, the highest Lamport timestamp wins everywhere, and the smaller value wins a tie. Node
    // 1 makes one more write than node 60, so its last write wins.
    let (left, right): (Vec<NodeId>, Vec<NodeId>) =
        (1..=60).map(NodeId).partition(|node| node.0 <= 30);
    store.cluster().partition(&left, &right);
    store.node(60).put("weather", "snow")?;
    store.node(1).put("weather", "fog")?;
    store.node(1).put("weather", "sun")?;
    let there = store.node(60).get("weather")?;
    assert_eq!(there.as_deref(), Some(&b"snow"[..]));
    store.cluster().heal();
    store.cluster().wait_until_settled(PATIENCE)?;
    for node in [1, 17, 44, 60] {
        let weather = store.node(node).get("weather")?;
        assert_eq!(weather.as_deref(), Some(&b"sun"[..]));
    }

    // A node that lost its data rejoins under a new replica ID and gets the data back by gossip.
    store.cluster().fail(NodeId(9));
    store.node(1).delete("leader")?;
    store.cluster().recover(NodeId(9))?;
    store.cluster().wait_until_settled(PATIENCE)?;
    assert_eq!(store.node(9).get("leader")?, None);
    assert_eq!(store.node(9).get("weather")?.as_deref(), Some(&b"sun"[..]));

    // To lose no concurrent write, use the `MultiValue` policy. It keeps concurrent values as
    // siblings until a write that has seen them replaces them.
    let store = GossipStore::<MultiValue>::with_policy(20, 3)?;
    let (one, other): (Vec<NodeId>, Vec<NodeId>) =
        (1..=20).map(NodeId).partition(|node| node.0 % 2 == 0);
    store.cluster().partition(&one, &other);
    store.node(1).put("colour", "red")?;
    store.node(2).put("colour", "blue")?;
    store.cluster().heal();
    store.cluster().wait_until_settled(PATIENCE)?;
    assert_eq!(store.node(13).get("colour")?.len(), 2);
    store.node(13).put("colour", "purple")?;
    store.cluster().wait_until_settled(PATIENCE)?;
    assert_eq!(store.node(20).get("colour")?, ["purple"]);
    Ok(())
}
