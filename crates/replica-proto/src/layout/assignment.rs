//! The replicas of one partition, and the stage of their change.

use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

use super::{MAX_VERSION, Quorums};
use crate::api::NodeId;
use crate::api::identity::position;

/// How far the change of one partition has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Stage {
    /// No change is running.
    Settled,
    /// New replicas fetch the data. The change can still be cancelled.
    Copying,
    /// The new replicas count in quorums. The previous replicas still keep their data.
    Switched,
}

/// One tenure of a node as a replica of a partition. A node that returns gets a new seat.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seat {
    /// The node that has the seat.
    pub node: NodeId,
    /// The layout version that created the seat.
    pub since: u32,
    /// The IDs of the copies that the node had at the switch, one per keyspace. A replica with any
    /// other copy may have lost writes that this seat acknowledged.
    pub(crate) copies: Vec<u64>,
}

/// Replicas in order of preference, and their quorums.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaSet {
    /// The replicas, most preferred first.
    pub seats: Vec<Seat>,
    pub(crate) write_quorum: u32,
    pub(crate) read_quorum: u32,
}

/// What a layout says about one partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Assignment {
    /// The layout version in which `set` took over.
    pub epoch: u32,
    /// The replicas that count in quorums.
    pub set: ReplicaSet,
    pub(crate) phase: Phase,
    /// The latest epoch that settled without a dead replica's confirmation. That replica may still
    /// serve an earlier epoch, so session tokens carry this one.
    pub session_epoch: u32,
}

/// A [`Stage`] with its data.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Phase {
    Settled,
    Copying {
        next: ReplicaSet,
    },
    Switched {
        former: ReplicaSet,
        /// How many former replicas must have sealed their epoch before a replica serves.
        seals: u32,
    },
}

impl Seat {
    pub(crate) const fn new(node: NodeId, since: u32) -> Self {
        Self {
            node,
            since,
            copies: Vec::new(),
        }
    }

    /// Returns the upper half of the replica IDs at this seat, which is its position in the view.
    pub const fn position(&self) -> u32 {
        position(self.node, self.since)
    }
}

impl ReplicaSet {
    /// Iterates over the replicas, most preferred first.
    pub fn nodes(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.seats.iter().map(|seat| seat.node)
    }

    /// Returns the seat of `node` in this set.
    pub fn seat_of(&self, node: NodeId) -> Option<&Seat> {
        self.seats.iter().find(|seat| seat.node == node)
    }

    /// Returns whether `node` is one of the replicas.
    pub fn contains(&self, node: NodeId) -> bool {
        self.seat_of(node).is_some()
    }

    /// Returns the replication factor and the quorum sizes.
    pub const fn quorums(&self) -> Quorums {
        Quorums {
            replication_factor: self.seats.len() as u32,
            write: self.write_quorum,
            read: self.read_quorum,
        }
    }

    fn is_valid(&self, version: u32) -> bool {
        let sizes = 1..=self.seats.len() as u32;
        let latest = version.min(MAX_VERSION);
        sizes.contains(&self.write_quorum)
            && sizes.contains(&self.read_quorum)
            && self.nodes().collect::<BTreeSet<_>>().len() == self.seats.len()
            && self.seats.iter().all(|seat| seat.since <= latest)
    }
}

impl Assignment {
    /// Creates an assignment of layout 0.
    pub(crate) fn first(nodes: Vec<NodeId>, quorums: Quorums) -> Self {
        Self {
            epoch: 0,
            set: ReplicaSet {
                seats: nodes.into_iter().map(|node| Seat::new(node, 0)).collect(),
                write_quorum: quorums.write,
                read_quorum: quorums.read,
            },
            phase: Phase::Settled,
            session_epoch: 0,
        }
    }

    /// Returns how far the partition's change has come.
    pub const fn stage(&self) -> Stage {
        match self.phase {
            Phase::Settled => Stage::Settled,
            Phase::Copying { .. } => Stage::Copying,
            Phase::Switched { .. } => Stage::Switched,
        }
    }

    /// Returns whether no change of the partition is running.
    pub const fn is_settled(&self) -> bool {
        matches!(self.phase, Phase::Settled)
    }

    /// Returns the next or the former replica set, if a change is running.
    pub const fn other_set(&self) -> Option<&ReplicaSet> {
        match &self.phase {
            Phase::Settled => None,
            Phase::Copying { next: set } | Phase::Switched { former: set, .. } => Some(set),
        }
    }

    /// Iterates over the seats that count in no quorum: those that copy, or those that leave.
    pub(crate) fn other_seats(&self) -> impl Iterator<Item = &Seat> {
        let seats = self.other_set().into_iter().flat_map(|set| &set.seats);
        seats.filter(|seat| !self.set.contains(seat.node))
    }

    /// Iterates over all seats. A node has at most one.
    pub fn seats(&self) -> impl Iterator<Item = &Seat> {
        self.set.seats.iter().chain(self.other_seats())
    }

    /// Returns the seat of `node` in either replica set.
    pub fn seat_of(&self, node: NodeId) -> Option<&Seat> {
        self.seats().find(|seat| seat.node == node)
    }

    /// Returns whether this assignment can be part of a layout with this version.
    pub(crate) fn is_valid(&self, version: u32) -> bool {
        let is_consistent = |other: &ReplicaSet| {
            let keeps_seat = |a: &Seat| other.seat_of(a.node).is_none_or(|b| a.since == b.since);
            other.is_valid(version) && self.set.seats.iter().all(keeps_seat)
        };
        self.session_epoch <= self.epoch
            && self.epoch <= version
            && self.set.is_valid(self.epoch)
            && self.other_set().is_none_or(is_consistent)
    }
}
