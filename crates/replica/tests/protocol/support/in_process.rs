//! An in-process cluster of three nodes, on the real clock.

use replica::{Cluster, NodeId, Policy};
use std::time::Duration;

pub(crate) fn cluster<P: Policy>() -> Cluster<P> {
    Cluster::builder(3).build_for().expect("a valid cluster")
}

#[expect(clippy::disallowed_methods, reason = "the cluster uses the real clock")]
pub(crate) fn eventually(holds: impl Fn() -> bool) -> bool {
    (0..6_000).any(|_| {
        std::thread::sleep(Duration::from_millis(10));
        holds()
    })
}

pub(crate) fn is_empty<P: Policy>(cluster: &Cluster<P>) -> bool {
    (1..=3).all(|node| cluster.status(NodeId(node)).is_some_and(|s| s.entries == 0))
}
