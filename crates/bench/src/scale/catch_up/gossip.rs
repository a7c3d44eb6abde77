//! Catching up in a gossip store: six `replica-runtime` nodes with disks, connected by TCP.

use replica_runtime::Node;
use replica_runtime::stores::Gossip;
use std::thread;
use tokio::runtime::Runtime;
use tokio::task::JoinSet;

use super::{Case, Outcome, REQUEST_PERIOD, Requests, under_load, until};
use crate::Fallible;
use crate::data::mix;
use crate::scale::link::Link;
use crate::scale::value;
use crate::server::systems::ports;
use crate::server::wire::key;

const NODES: u32 = 6;
/// The number of writes in flight while the store is filled.
const PRELOAD_WRITES: usize = 256;

pub fn measure(link: &Link, case: Case) -> Fallible<Outcome> {
    let runtime = Runtime::new()?;
    let directory = tempfile::tempdir()?;
    let addresses = ports(NODES as usize)?;
    let data = |id: u32| directory.path().join(id.to_string());
    let start = |id: u32| -> Fallible<Node<Gossip>> {
        let builder = Node::builder(id).peers((1..).zip(&addresses));
        Ok(runtime.block_on(builder.data_dir(data(id)).start())?)
    };

    let mut nodes = (1..=NODES).map(start).collect::<Fallible<Vec<_>>>()?;
    runtime.block_on(preload(&nodes, case))?;
    for node in &nodes {
        until_complete(node, case)?;
    }
    let lost = nodes.pop().expect("the store has nodes");
    runtime.block_on(lost.shutdown())?;
    drop(lost);
    std::fs::remove_dir_all(data(NODES))?;

    let load = |requests: &mut Requests| {
        runtime.block_on(request(&nodes, case, requests));
        thread::sleep(REQUEST_PERIOD);
        Ok(())
    };
    let mut restarted = None;
    let outcome = under_load(link, case, load, || {
        until_complete(restarted.insert(start(NODES)?), case)
    })?;

    let restarted = restarted.expect("the node has caught up");
    let status = restarted.status();
    for node in nodes.iter().chain([&restarted]) {
        let _may_be_the_last = runtime.block_on(node.shutdown());
    }
    Ok(Outcome {
        fetched_new_bytes: status.fetched_new_bytes,
        fetched_duplicate_bytes: status.fetched_duplicate_bytes,
        ..outcome
    })
}

/// Writes the keys through all nodes in turn.
async fn preload(nodes: &[Node<Gossip>], case: Case) -> Fallible<()> {
    let mut writes = JoinSet::new();
    for (number, node) in (0..case.keys).zip(nodes.iter().cloned().cycle()) {
        let value = value(number, case.value_bytes);
        writes.spawn(async move { node.put(key(number), value).await });
        if writes.len() == PRELOAD_WRITES {
            writes.join_next().await.expect("writes are in flight")??;
        }
    }
    for result in writes.join_all().await {
        result?;
    }
    Ok(())
}

/// Makes the next request of the light load, and adds its result to `requests`.
async fn request(nodes: &[Node<Gossip>], case: Case, requests: &mut Requests) {
    let index = requests.succeeded + requests.failed;
    let node = &nodes[index as usize % nodes.len()];
    let key = key(mix(index) % case.keys);
    let error = if index.is_multiple_of(2) {
        node.put(key, value(index, case.value_bytes)).await.err()
    } else {
        node.get(key).await.err()
    };

    if let Some(error) = error {
        eprintln!("a request failed: {error}");
        requests.failed += 1;
    } else {
        requests.succeeded += 1;
    }
}

fn until_complete(node: &Node<Gossip>, case: Case) -> Fallible<()> {
    until(|| node.status(), |status| status.keys as u64 == case.keys)
}
