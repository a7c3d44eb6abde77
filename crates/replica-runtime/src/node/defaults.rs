//! The default settings that yield to those of an existing cluster.
//!
//! A default may differ from what a cluster was created with. A node then takes the cluster's value
//! from its stored data, or from the first member that it hears from if it has lost that data.

use crate::cluster::StoreTerms;

/// The cluster-wide settings that the application has left at their defaults.
#[derive(Debug, Clone, Copy)]
pub(super) struct Defaults {
    pub(super) partitions: bool,
    /// The quorums of the timestamped store.
    pub(super) quorums: bool,
}

impl Defaults {
    /// The defaults to assume for a peer, which does not report which settings it has left
    /// unchanged.
    pub(super) const ALL: Self = Self {
        partitions: true,
        quorums: true,
    };

    /// Returns the settings `own`, in which each default is replaced by the value in `cluster`.
    pub(super) fn yield_to(self, mut own: StoreTerms, cluster: &StoreTerms) -> StoreTerms {
        if self.partitions {
            own.partitions = cluster.partitions;
        }
        // Only the former default quorums are adopted. Any other quorums were chosen on purpose, so
        // a node that is not configured with them must be refused.
        let replicas = own.replication_factor;
        let half = replicas.div_ceil(2);
        let stored_default = (half, (replicas + 1).saturating_sub(half));
        if self.quorums
            && own.write_quorum == replicas / 2 + 1
            && (cluster.write_quorum, cluster.read_quorum) == stored_default
        {
            (own.write_quorum, own.read_quorum) = stored_default;
        }
        own
    }
}

/// Returns the default read quorum of a timestamped store with these replicas and this write
/// quorum.
pub(super) fn timestamped_read_quorum(replicas: u32, write: u32) -> u32 {
    // A read quorum of one among several replicas selects the read-optimised mode.
    (replicas.saturating_sub(write) + 1).max(replicas.min(2))
}
