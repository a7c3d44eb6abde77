//! The majority store: every node has every key, and a write needs most of the nodes.

use replica::{MajorityStore, NodeId};

use crate::support::{
    Model, Result, Size, check, check_replicas, counting, fetched, key, say, settle, value,
};

pub(crate) fn run(size: Size) -> Result {
    let keys = size.choose(1_000, 300_000);
    say!("Majority store: 3 nodes, {keys} keys")?;
    let store = MajorityStore::new(3)?;
    let mut model = Model::new();

    // A write that starts after another was acknowledged wins, even through a node that missed it.
    store.partition(&[1, 2], &[3]);
    store.node(1).insert("drink", "coffee")?;
    store.heal();
    store.node(3).insert("drink", "tea")?;
    model.insert("drink".into(), "tea".into());
    let winner = store.node(2).get("drink")?.unwrap_or_default();
    say!("  conflict  node 3 misses \"coffee\" and then writes \"tea\"; node 2 reads {winner:?}")?;

    for number in counting("keys written", keys) {
        if number == keys / 2 {
            store.fail(3);
        }
        store
            .node(1 + number % 2)
            .insert(&key(number), &value(number))?;
        model.insert(key(number), value(number));
    }
    store.node(1).delete(&key(0))?;
    model.remove(&key(0));
    check(
        "a failed node's refusal",
        &store.node(3).get("drink").is_err(),
        &true,
    )?;
    say!("  failure   node 3 loses its data halfway; the other two accept every write")?;

    store.recover(3)?;
    settle(store.cluster())?;
    say!(
        "  recovery  node 3 fetches {}",
        fetched(store.cluster(), NodeId(3))
    )?;
    check_replicas(store.cluster(), &model)
}
