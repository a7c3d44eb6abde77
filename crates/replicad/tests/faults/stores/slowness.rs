//! The ways in which one node can be slow.

use super::cluster::Cluster;
use super::messages::Command;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Slowness {
    /// Each commit takes 3 s. The node needs an adjustable disk.
    Disk,
    /// The node receives 1 Mbit/s.
    Link,
    Pause,
}

impl Slowness {
    /// Runs `body` while a node is slow. `mbit` is the usual rate of the node's link.
    pub(super) fn during<T>(
        self,
        cluster: &Cluster,
        node: u32,
        mbit: Option<u32>,
        body: impl FnOnce() -> T,
    ) -> T {
        match self {
            Self::Disk => drop(cluster.ask(node, Command::DelayCommits { ms: 3_000 })),
            Self::Link => cluster.network.limit(node, Some(1)),
            Self::Pause => cluster.signal(node, "STOP"),
        }
        let result = body();
        match self {
            Self::Disk => drop(cluster.ask(node, Command::DelayCommits { ms: 0 })),
            Self::Link => cluster.network.limit(node, mbit),
            Self::Pause => cluster.signal(node, "CONT"),
        }
        result
    }
}
