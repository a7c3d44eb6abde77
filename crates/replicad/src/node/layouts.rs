//! What the current layout means for one node: the keys that it stores, and its log lines.

use replica::api::Placement;
use replica::layout::Layout;
use replica::{Config, NodeId};
use replica_runtime::host::{Control, LayoutError};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use crate::backend::{AdminError, Membership};

/// The partitions of which a node is a replica. Every command reads them, so they take no lock.
#[derive(Debug)]
pub(super) struct Owned {
    node: NodeId,
    placement: Placement,
    partitions: Vec<AtomicBool>,
    is_all: AtomicBool,
}

impl Owned {
    /// Starts with the partitions of layout 0.
    pub(super) fn new(config: &Config) -> Self {
        let placement = config.placement();
        let owned = Self {
            node: config.node,
            placement,
            partitions: placement.partitions().map(|_| false.into()).collect(),
            is_all: false.into(),
        };
        owned.update(&Layout::first(config));
        owned
    }

    pub(super) fn is_all(&self) -> bool {
        self.is_all.load(Relaxed)
    }

    pub(super) fn contains(&self, key: &[u8]) -> bool {
        self.is_all() || self.partitions[self.placement.partition_of(key).0 as usize].load(Relaxed)
    }

    pub(super) fn update(&self, layout: &Layout) {
        for (partition, is_owned) in layout.partitions().zip(&self.partitions) {
            is_owned.store(layout.owners(partition).contains(&self.node), Relaxed);
        }
        let is_all = self.partitions.iter().all(|is| is.load(Relaxed));
        self.is_all.store(is_all, Relaxed);
    }
}

/// Logs each change of this node's membership and of the quorums from layout `since` on, until the
/// node stops.
pub(super) async fn log_changes(config: Config, control: Control, since: u32) {
    let node = config.node;
    let summary = |layout: &Layout| (Membership::of(node, layout), layout.quorums());
    let mut logged = (Membership::Member, Layout::first(&config).quorums());
    while let Ok(layout) = control
        .layout_when(|it| it.version() >= since && summary(it) != logged)
        .await
    {
        let version = layout.version();
        let (membership, quorums) = summary(&layout);
        if membership != logged.0 {
            tracing::info!(node = node.0, version, "{}", membership.explanation());
        }
        if quorums != logged.1 {
            tracing::info!(
                node = node.0,
                version,
                replication_factor = quorums.replication_factor,
                write_quorum = quorums.write,
                read_quorum = quorums.read,
                "the layout overrides the configured replication factor and quorums"
            );
        }
        logged = (membership, quorums);
    }
}

/// Converts the error of a layout operation.
pub(super) fn admin_error(error: LayoutError) -> AdminError {
    match error {
        LayoutError::Plan(error) => error.into(),
        LayoutError::Apply(error) => error.into(),
        LayoutError::NoAddress(node) => AdminError::NoAddress { node },
        other => AdminError::Other(other.to_string()),
    }
}
