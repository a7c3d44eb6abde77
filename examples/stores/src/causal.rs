//! The causal store: keys are spread over many nodes, and a session never reads older data.

use replica::{CausalStore, NodeId};
use std::sync::RwLock;
use std::thread;

use crate::support::{
    Model, Result, Size, check, check_replicas, fetched, key, say, settle, value,
};

pub(crate) fn run(size: Size) -> Result {
    let nodes = size.choose(10, 100);
    let clients = size.choose(50, 1_000);
    let value_kib = size.choose(16, 1_024);
    say!("Causal store: {nodes} nodes, {clients} threads, values of {value_kib} KiB")?;
    let store = CausalStore::new(nodes, 3)?;
    let cluster = store.cluster();
    let placement = cluster.placement();
    let replicas = placement.owners(placement.partition_of(b"drink"));

    // Ben continues Ada's session, so his write is ordered after hers whatever the clocks say.
    let mut ada = store.session();
    ada.put(&cluster.node(replicas[0]), "drink", "coffee")?;
    let mut ben = store.resume(ada.token().clone());
    ben.put(&cluster.node(replicas[1]), "drink", "tea")?;
    let winner = ben
        .get(&cluster.node(replicas[2]), "drink")?
        .unwrap_or_default();
    let winner = String::from_utf8_lossy(&winner);
    say!(
        "  conflict  a session that has seen \"coffee\" writes \"tea\" elsewhere, and reads {winner:?}"
    )?;

    let failed = replicas[0];
    cluster.fail(failed);
    let running: Vec<NodeId> = (1..=nodes)
        .map(NodeId)
        .filter(|node| *node != failed)
        .collect();
    let entry = |number| (key(number), value(number).repeat(value_kib * 1_024 / 64));
    let mut model: Model = (0..clients).map(entry).collect();
    write_concurrently(&store, &running, &model)?;
    model.insert("drink".into(), "tea".into());
    say!("  failure   {failed} loses its data; each thread reads its write through another node")?;

    cluster.recover(failed)?;
    settle(cluster)?;
    say!("  recovery  {failed} fetches {}", fetched(cluster, failed))?;
    check_replicas(cluster, &model)
}

/// Writes each entry on its own thread through one of `nodes`, and reads it through the next.
fn write_concurrently(store: &CausalStore, nodes: &[NodeId], entries: &Model) -> Result {
    let node = |index: usize| store.cluster().node(nodes[index % nodes.len()]);
    // Holds the threads back until all exist. A barrier would hang if one could not be started.
    let gate = &RwLock::new(());
    thread::scope(|scope| {
        let closed = gate.write();
        let mut threads = Vec::new();
        for (index, (key, value)) in entries.iter().enumerate() {
            threads.push(thread::Builder::new().spawn_scoped(scope, move || {
                let _open = gate.read();
                let mut session = store.session();
                session.put(&node(index), key, value.clone())?;
                let found = session.get(&node(index + 1), key)?;
                check(key, &found.as_deref(), &Some(value.as_bytes()))
            })?);
        }
        drop(closed);
        threads
            .into_iter()
            .try_for_each(|thread| thread.join().map_err(|_| "a thread panicked")?)
    })
}
