//! The timestamped store: the caller gives each write a timestamp, and the highest one wins.

use replica::{NodeId, TimestampedStore};

use crate::support::{Model, Result, Size, check_replicas, counting, key, say, settle, value};

pub(crate) fn run(size: Size) -> Result {
    let keys = size.choose(1_000, 300_000);
    say!("Timestamped store: 5 nodes, 3 replicas of each of {keys} keys")?;
    let store = TimestampedStore::new(5, None)?;
    let cluster = store.cluster();
    let mut model = Model::new();

    store.node(1).try_put("drink", "tea", 20)?;
    store.node(2).try_put("drink", "coffee", 10)?;
    model.insert("drink".into(), "tea".into());
    let winner = store.node(3).get("drink")?.unwrap_or_default();
    say!(
        "  conflict  \"coffee\" of time 10 arrives after \"tea\" of time 20; node 3 reads {winner:?}"
    )?;

    let stopped = [4, 5].map(NodeId);
    for number in counting("keys written", keys) {
        if number == keys / 2 {
            stopped.into_iter().for_each(|node| cluster.stop(node));
        }
        store
            .node(1 + number % 3)
            .try_put(&key(number), &value(number), 30)?;
        model.insert(key(number), value(number));
    }
    store.node(1).try_delete(&key(0), 40)?;
    model.remove(&key(0));
    say!("  failure   nodes 4 and 5 stop halfway; the others keep writes for them")?;

    for node in stopped {
        cluster.recover(node)?;
    }
    settle(cluster)?;
    say!("  recovery  both return with their data, and receive the writes that they missed")?;
    check_replicas(cluster, &model)
}
