//! Changing the nodes, the replication factor and the quorums of a cluster while it serves.
//!
//! A [`Layout`] lists the nodes and assigns each partition to its replicas. To change it, describe
//! a [`Change`], review its [`Plan`], and apply the plan through any node. The nodes then carry out
//! the change on their own, and report a [`LayoutStatus`].
//!
//! Each affected partition passes through three [stages](Stage):
//!
//! 1. **Copy.** New replicas fetch the data at a limited rate, and count in no quorum.
//! 2. **Switch.** The new replica set takes over. Requests wait for a few round trips.
//! 3. **Settle.** The replicas that left hand over their last writes, and delete their data.

pub(crate) mod assignment;
mod change;
mod plan;
mod planner;
mod status;
pub(crate) mod steps;

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

use crate::api::{Config, MAX_NODES, MAX_PARTITIONS, NodeId, PartitionId};

pub use assignment::Stage;
pub(crate) use assignment::{Assignment, Phase, ReplicaSet, Seat};
pub use change::Change;
pub use plan::{ApplyError, Move, Plan, PlanError, Warning};
pub use status::{LayoutStatus, Wait, WaitReason};

/// The default limit on the rate at which a node copies data for its new partitions.
pub const COPY_BYTES_PER_SECOND: u64 = 16 << 20;

/// The most replicas of the partition that stores the layout.
pub(crate) const MAX_LAYOUT_REPLICAS: usize = 5;

/// The highest version in which a change can start. A replica ID has 22 bits for it.
pub(crate) const MAX_VERSION: u32 = (1 << 22) - 1;

/// The nodes of a cluster, and the replicas and quorums of each partition.
///
/// The first layout, version 0, is computed from the [`Config`] with which the cluster was created.
/// The nodes agree on every later version by compare-and-set.
#[doc(alias = "membership", alias = "topology", alias = "ring")]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Layout {
    version: u32,
    /// Identifies the latest plan that was applied.
    plan: u64,
    /// The version that the latest plan created.
    plan_version: u32,
    /// The nodes that may hold data, including those in `leaving`.
    members: BTreeMap<NodeId, Member>,
    /// The members that are removed as soon as they have no seat.
    leaving: BTreeSet<NodeId>,
    /// The leaving members that nothing waits for.
    dead: BTreeSet<NodeId>,
    /// The former members. Their IDs are not used again.
    removed: BTreeSet<NodeId>,
    /// The quorums that the latest plan aims for.
    quorums: Quorums,
    copy_bytes_per_second: u64,
    /// Whether the running change may switch a partition that has too few live replicas.
    accepts_loss: bool,
    /// The number of partitions that the running change affects, including the layout's own.
    affected: u32,
    /// The assignments by partition ID.
    partitions: Vec<Assignment>,
    /// The assignment of [`PartitionId::LAYOUT`].
    own: Assignment,
}

/// A node in a [`Layout`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Member {
    /// Where the other nodes reach this node. Only the driver interprets the address.
    pub address: Option<String>,
    /// The failure domain, such as a rack. The replicas of a partition are spread over the zones.
    pub zone: Option<String>,
    /// The node's share of the data, relative to the other nodes. The default is 100.
    pub weight: u32,
}

/// The replication factor and the quorum sizes of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Quorums {
    /// The number of replicas, `K`.
    pub replication_factor: u32,
    /// The number of replicas that must store a write at level `Quorum`, `W`.
    pub write: u32,
    /// The number of replicas that a read at level `Quorum` merges, `R`.
    pub read: u32,
}

impl Default for Member {
    fn default() -> Self {
        Self {
            address: None,
            zone: None,
            weight: 100,
        }
    }
}

impl Quorums {
    /// Returns a majority write quorum, and the smallest read quorum that intersects it.
    pub const fn majority(replication_factor: u32) -> Self {
        let write = replication_factor / 2 + 1;
        Self {
            replication_factor,
            write,
            read: replication_factor.saturating_sub(write) + 1,
        }
    }

    /// Returns the quorums of layout 0.
    pub(crate) const fn of(config: &Config) -> Self {
        Self {
            replication_factor: config.replication_factor,
            write: config.write_quorum,
            read: config.read_quorum,
        }
    }

    /// Returns the configuration of a single replica set with these quorums.
    #[doc(hidden)]
    pub fn config(self) -> Config {
        Config {
            write_quorum: self.write,
            read_quorum: self.read,
            ..Config::new(NodeId(1), self.replication_factor)
        }
    }

    /// Returns `K - W + 1`: the number of replicas that include a member of every write quorum.
    pub(crate) const fn meeting_writes(self) -> usize {
        (self.replication_factor - self.write + 1) as usize
    }

    /// Returns how many replicas must seal an epoch before the next one serves.
    ///
    /// The sealed replicas have every acknowledged write. The others are too few to acknowledge a
    /// write, to answer a read that must see one, or to be the sources of a recovery.
    #[doc(hidden)]
    pub fn sealing(self) -> usize {
        self.meeting_writes().max(self.write as usize)
    }

    /// Returns how many replicas must serve a new epoch before the previous replicas may leave.
    #[doc(hidden)]
    pub fn settling(self) -> usize {
        self.write.max(self.replication_factor / 2 + 1) as usize
    }

    /// Returns how many replicas must seal an epoch if only `live` of them are not declared dead.
    ///
    /// If the live replicas are too few for a write quorum, all of them suffice, provided that they
    /// are a majority. They then have every acknowledged write, and the dead replicas are too few
    /// to acknowledge a write or to be the sources of a recovery.
    #[doc(hidden)]
    pub fn sealing_among(self, live: usize) -> usize {
        let majority = self.replication_factor as usize / 2 + 1;
        let sufficient = live.max(majority).max(self.meeting_writes());
        self.sealing().min(sufficient)
    }
}

impl Layout {
    /// Returns the initial layout of a cluster. It has version 0, and places the partitions as
    /// [`Config::placement`] does.
    ///
    /// # Panics
    /// Panics if [`Config::partitions`] is 0.
    pub fn first(config: &Config) -> Self {
        let placement = config.placement();
        let quorums = Quorums::of(config);
        let assign = |partition| Assignment::first(placement.owners(partition), quorums);
        let partitions: Vec<Assignment> = placement.partitions().map(assign).collect();
        // Only a node that stores data can tell at its start whether it has lost its disk.
        let storing: BTreeSet<NodeId> = partitions.iter().flat_map(|a| a.set.nodes()).collect();
        let own: Vec<NodeId> = storing.into_iter().take(MAX_LAYOUT_REPLICAS).collect();
        let own_quorums = Quorums::majority(own.len() as u32);
        let members = (1..=config.nodes).map(|id| (NodeId(id), Member::default()));
        Self {
            version: 0,
            plan: 0,
            plan_version: 0,
            members: members.collect(),
            leaving: BTreeSet::new(),
            dead: BTreeSet::new(),
            removed: BTreeSet::new(),
            quorums,
            copy_bytes_per_second: COPY_BYTES_PER_SECOND,
            accepts_loss: false,
            affected: 0,
            partitions,
            own: Assignment::first(own, own_quorums),
        }
    }

    /// Returns the layout's version number. Applying a [`Plan`] raises it by one. The nodes raise
    /// it again each time they move partitions to the next [`Stage`] of that layout change.
    pub const fn version(&self) -> u32 {
        self.version
    }

    /// Iterates over the nodes in ascending order of ID, including those that are leaving.
    pub fn members(&self) -> impl Iterator<Item = (NodeId, &Member)> {
        self.members.iter().map(|(node, member)| (*node, member))
    }

    /// Returns the member with this ID.
    pub fn member(&self, node: NodeId) -> Option<&Member> {
        self.members.get(&node)
    }

    /// Returns whether the running change removes `node`. A leaving node must keep running until it
    /// has handed over its data.
    pub fn is_leaving(&self, node: NodeId) -> bool {
        self.leaving.contains(&node)
    }

    /// Returns whether `node` is leaving and was [declared dead](Change::dead).
    pub fn is_dead(&self, node: NodeId) -> bool {
        self.dead.contains(&node)
    }

    /// Iterates over the nodes that have been removed from the cluster. They hold no data and may
    /// be switched off.
    pub fn removed(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.removed.iter().copied()
    }

    /// Returns the replication factor and the quorum sizes that the latest applied [`Plan`] sets
    /// for all partitions.
    ///
    /// A partition may still [use other values](Self::quorums_of) while the layout change runs, or
    /// if the change was cancelled before the partition switched to the new values.
    pub const fn quorums(&self) -> Quorums {
        self.quorums
    }

    /// Returns the limit on the rate at which each node copies data for its new partitions.
    pub const fn copy_bytes_per_second(&self) -> u64 {
        self.copy_bytes_per_second
    }

    /// Iterates over the IDs of the partitions that hold keys, in ascending order.
    pub fn partitions(&self) -> impl Iterator<Item = PartitionId> + use<> {
        (0..self.partitions.len() as u32).map(PartitionId)
    }

    /// Returns the replicas that count in the quorums of `partition`, in the order in which a node
    /// tries them when it forwards a request. The list is empty if the partition does not exist.
    #[doc(alias = "replicas")]
    pub fn owners(&self, partition: PartitionId) -> Vec<NodeId> {
        let assignment = self.assignment(partition).into_iter();
        assignment.flat_map(|a| a.set.nodes()).collect()
    }

    /// Returns the quorums with which `partition` serves, or `None` if it does not exist.
    pub fn quorums_of(&self, partition: PartitionId) -> Option<Quorums> {
        Some(self.assignment(partition)?.set.quorums())
    }

    /// Returns the stage that `partition` has reached in a layout change, or `None` if the
    /// partition does not exist.
    pub fn stage(&self, partition: PartitionId) -> Option<Stage> {
        self.assignment(partition).map(Assignment::stage)
    }

    /// Returns whether a layout change is still running in any partition.
    pub fn is_changing(&self) -> bool {
        self.assignments().any(|(_, a)| !a.is_settled())
    }

    /// Iterates over the IDs of the members, in ascending order.
    #[doc(hidden)]
    pub fn member_ids(&self) -> impl Iterator<Item = NodeId> {
        self.members.keys().copied()
    }

    /// Iterates over the assignments that are copying or have switched.
    #[doc(hidden)]
    pub fn unsettled(&self) -> impl Iterator<Item = (PartitionId, &Assignment)> {
        self.assignments().filter(|(_, a)| !a.is_settled())
    }

    pub(crate) const fn plan_id(&self) -> u64 {
        self.plan
    }

    pub(crate) const fn plan_version(&self) -> u32 {
        self.plan_version
    }

    #[doc(hidden)]
    pub fn assignment(&self, partition: PartitionId) -> Option<&Assignment> {
        match partition {
            PartitionId::LAYOUT => Some(&self.own),
            PartitionId(index) => self.partitions.get(index as usize),
        }
    }

    /// Iterates over all assignments. The layout's own is the last.
    #[doc(hidden)]
    pub fn assignments(&self) -> impl Iterator<Item = (PartitionId, &Assignment)> {
        let of_keys = self.partitions().zip(&self.partitions);
        of_keys.chain([(PartitionId::LAYOUT, &self.own)])
    }

    /// Returns whether a layout from a peer or from storage is consistent in itself.
    #[doc(hidden)]
    pub fn is_valid(&self) -> bool {
        let is_valid = |a: &Assignment| {
            a.is_valid(self.version) && a.seats().all(|seat| self.members.contains_key(&seat.node))
        };
        (1..=MAX_PARTITIONS as usize).contains(&self.partitions.len())
            && self.version < u32::MAX
            && self.copy_bytes_per_second > 0
            && self.members.keys().all(|n| (1..=MAX_NODES).contains(&n.0))
            && self
                .assignments()
                .all(|(_, assignment)| is_valid(assignment))
    }

    fn assignments_mut(&mut self) -> impl Iterator<Item = (PartitionId, &mut Assignment)> {
        let of_keys = self.partitions().zip(&mut self.partitions);
        of_keys.chain([(PartitionId::LAYOUT, &mut self.own)])
    }

    /// Removes the leaving members that have no seat any more.
    fn remove_vacated(&mut self) {
        let seats = self.assignments().flat_map(|(_, a)| a.seats());
        let seated: BTreeSet<NodeId> = seats.map(|seat| seat.node).collect();
        for node in &self.leaving - &seated {
            self.members.remove(&node);
            self.leaving.remove(&node);
            self.dead.remove(&node);
            self.removed.insert(node);
        }
    }
}
