//! What the current layout means for one node: the keys that it stores, and its log lines.

use replica::layout::Layout;
use replica::{Config, NodeId, Placement};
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

/// Logs each change of this node's membership from layout `since` on, until the node stops.
pub(super) async fn log_membership(node: NodeId, control: Control, since: u32) {
    let mut logged = Membership::Member;
    while let Ok(layout) = control
        .layout_when(|it| it.version() >= since && Membership::of(node, it) != logged)
        .await
    {
        logged = Membership::of(node, &layout);
        tracing::info!(%node, version = layout.version(), "{}", logged.explanation());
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
