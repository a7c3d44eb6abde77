//! What an operator wants to change in a layout.

use serde::{Deserialize, Serialize};

use crate::api::NodeId;

/// The differences between the current layout and the next one.
///
/// The order of the calls does not matter. [`Layout::plan`](super::Layout::plan) checks the change.
///
/// ```
/// use replica::layout::{Change, Layout};
/// use replica::{Config, NodeId};
///
/// let mut config = Config::new(NodeId(1), 3);
/// config.partitions = 16;
/// let change = Change::new().add(4).address(4, "db4:7400");
/// let plan = Layout::first(&config).plan(&change)?;
/// assert_eq!((plan.moves().len(), plan.copies()), (12, 48));
/// # Ok::<(), replica::layout::PlanError>(())
/// ```
///
/// A change that consists only of [`dead`](Self::dead), [`address`](Self::address),
/// [`copy_bytes_per_second`](Self::copy_bytes_per_second) and [`cancel`](Self::cancel) is an
/// *amendment*. Only an amendment can be applied while another change runs.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[must_use]
pub struct Change {
    pub(super) added: Vec<NodeId>,
    pub(super) removed: Vec<NodeId>,
    /// Pairs of the old and the new node.
    pub(super) replaced: Vec<(NodeId, NodeId)>,
    pub(super) dead: Vec<NodeId>,
    pub(super) addresses: Vec<(NodeId, String)>,
    pub(super) zones: Vec<(NodeId, String)>,
    pub(super) weights: Vec<(NodeId, u32)>,
    pub(super) replication_factor: Option<u32>,
    pub(super) write_quorum: Option<u32>,
    pub(super) read_quorum: Option<u32>,
    pub(super) copy_bytes_per_second: Option<u64>,
    pub(super) accepts_loss: bool,
    pub(super) cancels: bool,
}

impl Change {
    /// Creates an empty change. If you add nothing to it, its plan rebalances the partitions among
    /// all nodes.
    ///
    /// A change that is not empty does not rebalance the whole cluster, so nodes that held uneven
    /// shares of the partitions may still do so afterwards.
    #[doc(alias = "rebalance")]
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates a change that cancels the running layout change in every partition whose new
    /// replicas are still copying data.
    ///
    /// Partitions that have already switched to their new replicas keep them. Added nodes stay
    /// members. A leaving or dead node that is still a replica of a partition becomes an ordinary
    /// member again.
    pub fn cancel() -> Self {
        Self {
            cancels: true,
            ..Self::default()
        }
    }

    /// Adds `node`, which takes its share of the partitions. The ID must never have been used.
    #[expect(clippy::should_implement_trait, reason = "this is not arithmetic")]
    pub fn add(mut self, node: impl Into<NodeId>) -> Self {
        self.added.push(node.into());
        self
    }

    /// Removes `node`. It must keep running until it has handed over its partitions.
    ///
    /// The nodes with the fewest partitions for their weight take over its partitions.
    #[doc(alias = "decommission")]
    pub fn remove(mut self, node: impl Into<NodeId>) -> Self {
        self.removed.push(node.into());
        self
    }

    /// Removes `old`, and adds `new` with the partitions, the zone and the weight of `old`.
    pub fn replace(mut self, old: impl Into<NodeId>, new: impl Into<NodeId>) -> Self {
        self.replaced.push((old.into(), new.into()));
        self
    }

    /// Declares that `node` is gone for good, and removes it without waiting for it.
    ///
    /// Writes that only `node` has are lost. While a running layout change is still copying data to
    /// new replicas, you can declare a node dead only if that change already removes the node. For
    /// any other node, [cancel](Self::cancel) the running change first.
    pub fn dead(mut self, node: impl Into<NodeId>) -> Self {
        self.dead.push(node.into());
        self
    }

    /// Sets the address at which the other nodes reach `node`.
    ///
    /// The in-process cluster ignores addresses.
    pub fn address(mut self, node: impl Into<NodeId>, address: impl Into<String>) -> Self {
        self.addresses.push((node.into(), address.into()));
        self
    }

    /// Sets the failure domain of `node`. A node without a zone counts as a zone of its own.
    ///
    /// With a replication factor of `K`, no zone gets more than `ceil(K / zones)` replicas of a
    /// partition, unless the other zones have too few nodes.
    #[doc(alias = "rack")]
    pub fn zone(mut self, node: impl Into<NodeId>, zone: impl Into<String>) -> Self {
        self.zones.push((node.into(), zone.into()));
        self
    }

    /// Sets the share of the data that `node` stores, relative to the default of 100.
    pub fn weight(mut self, node: impl Into<NodeId>, weight: u32) -> Self {
        self.weights.push((node.into(), weight));
        self
    }

    /// Sets the number of replicas of each partition. If the number changes, the quorums that this
    /// change does not set become [majority quorums](super::Quorums::majority).
    ///
    /// Without this call, a number that equals that of the nodes rises with them, up to three,
    /// unless the change sets a quorum. Any other number stays.
    pub const fn replication_factor(mut self, replicas: u32) -> Self {
        self.replication_factor = Some(replicas);
        self
    }

    /// Sets the number of replicas that must store a write at level `Quorum`.
    pub const fn write_quorum(mut self, replicas: u32) -> Self {
        self.write_quorum = Some(replicas);
        self
    }

    /// Sets the number of replicas that a read at level `Quorum` merges.
    pub const fn read_quorum(mut self, replicas: u32) -> Self {
        self.read_quorum = Some(replicas);
        self
    }

    /// Limits the rate at which each node copies data, in this change and in later ones.
    ///
    /// The default is 16 MiB per second.
    pub const fn copy_bytes_per_second(mut self, bytes: u64) -> Self {
        self.copy_bytes_per_second = Some(bytes);
        self
    }

    /// Allows the change even if [dead](Self::dead) nodes leave a partition with too few replicas
    /// to rule out the loss of acknowledged writes.
    pub const fn accept_loss(mut self) -> Self {
        self.accepts_loss = true;
        self
    }

    /// Returns whether the change may be applied while another one runs.
    #[doc(hidden)]
    pub fn is_amendment(&self) -> bool {
        !self.reshapes() && self.amends()
    }

    /// Returns whether the change asks for nothing but an even placement.
    pub(super) fn evens_out(&self) -> bool {
        !self.reshapes() && !self.amends()
    }

    fn amends(&self) -> bool {
        self.cancels
            || !self.dead.is_empty()
            || !self.addresses.is_empty()
            || self.copy_bytes_per_second.is_some()
    }

    fn reshapes(&self) -> bool {
        !(self.added.is_empty()
            && self.removed.is_empty()
            && self.replaced.is_empty()
            && self.zones.is_empty()
            && self.weights.is_empty()
            && self.replication_factor.is_none()
            && self.write_quorum.is_none()
            && self.read_quorum.is_none())
    }
}

impl From<u32> for NodeId {
    fn from(id: u32) -> Self {
        Self(id)
    }
}
