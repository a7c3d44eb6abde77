//! The gossip store: many nodes answer from their own copies, and sync with random peers.

use replica::{GossipStore, NodeId};

use crate::support::{
    Model, Result, Size, check_replicas, counting, fetched, key, say, settle, value,
};

pub(crate) fn run(size: Size) -> Result {
    let nodes = size.choose(30, 1_000);
    say!("Gossip store: {nodes} nodes that all write, fanout 5, 10 % of the messages lost")?;
    let store = GossipStore::new(nodes, 5)?;
    let cluster = store.cluster();
    let mut model = Model::new();

    // Neither write has seen the other, so the timestamps are equal and the smaller value wins.
    cluster.set_loss(1.0)?;
    store.node(1).put("drink", "tea")?;
    store.node(2).put("drink", "coffee")?;
    model.insert("drink".into(), "coffee".into());
    cluster.set_loss(0.1)?;
    settle(cluster)?;
    let winner = store.node(nodes).get_string("drink")?.unwrap_or_default();
    say!("  conflict  \"tea\" and \"coffee\" are written at once; node {nodes} reads {winner:?}")?;

    for number in counting("keys written", nodes) {
        store.node(1 + number).put(&key(number), value(number))?;
        model.insert(key(number), value(number));
    }
    settle(cluster)?;
    cluster.fail(NodeId(3));
    store.node(1).delete(&key(0))?;
    model.remove(&key(0));
    say!("  failure   node 3 loses its data, and misses a delete")?;

    cluster.recover(NodeId(3))?;
    settle(cluster)?;
    say!("  recovery  node 3 fetches {}", fetched(cluster, NodeId(3)))?;
    check_replicas(cluster, &model)
}
