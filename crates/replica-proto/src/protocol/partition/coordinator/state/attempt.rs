//! One event of a pending write, and the replies to it.

use bytes::Bytes;
use crdt::causal::Dot;
use crdt::{ReplicaId, Timestamp};
use smallvec::SmallVec;
use std::sync::Arc;

use crate::api::{NodeId, node_of};
use crate::protocol::message::StoreListing;
use crate::protocol::partition::local_state::Update;

/// An event that may complete requests, and the replies to it.
#[derive(Debug, Clone)]
pub(crate) struct Attempt<C> {
    pub(crate) dot: Dot,
    /// The timestamp of the event. Zero if it is unknown.
    pub(crate) time: Timestamp,
    /// The delta of the event, if the policy has fences. A fence must judge the event itself, so a
    /// retransmission cannot carry a later state of the key.
    pub(crate) original: Option<Arc<StoreListing<C>>>,
    /// If set, the event is ordered after every write that was complete when this node issued its
    /// event with this counter. A query phase before the event proves that. So do enough replicas
    /// that hold the event, or that have reported earlier times in their replies to another.
    ///
    /// A write that wins over the event was then not complete when the requests up to this counter
    /// arrived.
    pub(crate) ordered_after: Option<u64>,
    /// Whether so many replicas hold the event that no atomic operation can skip it.
    pub(crate) is_effective: bool,
    /// The highest timestamp that a replica has reported instead of acknowledging the event.
    pub(crate) lost_to: Option<Timestamp>,
    /// Nodes that keep the write as a hint. They count only at level `Sloppy`.
    pub(crate) stand_ins: Vec<NodeId>,
    /// The replies that can count towards a quorum.
    replies: SmallVec<[(ReplicaId, EventStatus); 4]>,
    /// The replicas at which the event is no longer live or is below a fence.
    objections: SmallVec<[(ReplicaId, Objection); 2]>,
}

/// The event that represents a write: a new one, or an existing one if the write changed nothing.
pub(crate) struct Issued<C> {
    pub(crate) attempt: Attempt<C>,
    pub(crate) timestamp: Timestamp,
    /// The change, or `None` if an existing event represents the write.
    pub(crate) update: Option<Update<C>>,
    /// The latest timestamp of the key, which is at least `timestamp`.
    pub(crate) latest: Timestamp,
    pub(crate) took_effect: bool,
    pub(crate) reply: Bytes,
}

impl<C> Issued<C> {
    /// Returns the counter of the event if it is a new one.
    pub(crate) fn new_counter(&self) -> Option<u64> {
        self.update.as_ref().map(|_| self.attempt.dot.counter)
    }
}

/// The status of an event at a replica that has joined it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum EventStatus {
    /// The event is live, or was live until an atomic operation saw it.
    Held,
    /// A later event of the same writer has replaced it.
    Replaced,
    /// Another write has won over it.
    Lost,
}

/// Why a replica does not hold an event. A greater objection replaces a lesser one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Objection {
    /// The replica cannot tell whether an atomic operation has seen the event.
    Doubt,
    /// An atomic operation may have skipped the event.
    Skipped,
    /// As `Skipped`, and the replica has never confirmed the event.
    Excluded,
    /// The event is replaced or lost.
    Gone,
}

impl<C> Attempt<C> {
    /// Creates an attempt with the status of the event at this node.
    pub(crate) fn new(dot: Dot, own: (ReplicaId, EventStatus), ordered_after: Option<u64>) -> Self {
        Self {
            dot,
            time: Timestamp::default(),
            original: None,
            ordered_after,
            is_effective: false,
            lost_to: None,
            stand_ins: Vec::new(),
            replies: SmallVec::from_slice(&[own]),
            objections: SmallVec::new(),
        }
    }

    /// Creates the attempt of a write that has changed nothing in an empty key. No event has its
    /// dot, whose counter is zero.
    pub(crate) fn without_event(own: ReplicaId) -> Self {
        Self::new(Dot::new(own, 0), (own, EventStatus::Held), None)
    }

    /// Returns the number of replicas whose replies can count towards a quorum. Once the event is
    /// effective, that includes those with a fence: they have joined it too.
    pub(crate) fn reply_count(&self) -> usize {
        if self.is_effective {
            self.heard_count()
        } else {
            self.replies.len()
        }
    }

    /// Returns the number of replicas that have replied in any way.
    pub(crate) fn heard_count(&self) -> usize {
        let objectors = self.objections.iter();
        let fenced = objectors.filter(|(id, _)| !self.has_reply_from(node_of(*id)));
        self.replies.len() + fenced.count()
    }

    pub(crate) fn with_status(&self, status: EventStatus) -> usize {
        self.replies.iter().filter(|(_, s)| *s == status).count()
    }

    pub(crate) fn has_reply_from(&self, node: NodeId) -> bool {
        let mut replies = self.replies.iter();
        replies.any(|(id, _)| node_of(*id) == node)
    }

    /// Returns whether `node` has replied in any way.
    pub(crate) fn has_heard_from(&self, node: NodeId) -> bool {
        let mut objections = self.objections.iter();
        self.has_reply_from(node) || objections.any(|(id, _)| node_of(*id) == node)
    }

    /// Returns the number of replicas that do not count because of a fence.
    pub(crate) fn skipped_count(&self) -> usize {
        if self.is_effective {
            return 0;
        }
        let is_skipped = |(id, objection): &&(ReplicaId, Objection)| {
            matches!(objection, Objection::Skipped | Objection::Excluded)
                && !self.has_reply_from(node_of(*id))
        };
        self.objections.iter().filter(is_skipped).count()
    }

    pub(crate) fn with_objection(&self, objection: Objection) -> usize {
        self.objections
            .iter()
            .filter(|(_, it)| *it == objection)
            .count()
    }

    /// Iterates over the replicas with whose promises no ballot has seen the event or will see it.
    pub(crate) fn witnesses(&self) -> impl Iterator<Item = ReplicaId> {
        let objections = self.objections.iter();
        objections.filter_map(|(id, it)| (*it != Objection::Doubt).then_some(*id))
    }

    /// Records a reply. The first reply of a replica counts. Under a policy with fences, a later
    /// one that holds the event replaces it.
    pub(crate) fn note_status(&mut self, from: ReplicaId, status: EventStatus) {
        match self.replies.iter_mut().find(|(id, _)| *id == from) {
            None => self.replies.push((from, status)),
            Some(reply) if status == EventStatus::Held && self.original.is_some() => {
                reply.1 = status;
            }
            Some(_) => {}
        }
        if status != EventStatus::Held {
            self.object(from, Objection::Gone);
        }
    }

    /// Discards what some replicas have replied, and returns how many of them had counted.
    pub(crate) fn forget(&mut self, is_void: impl Fn(ReplicaId) -> bool) -> usize {
        let before = self.replies.len();
        self.replies.retain(|(id, _)| !is_void(*id));
        self.objections.retain(|(id, _)| !is_void(*id));
        self.is_effective &= before == self.replies.len();
        if self.objections.is_empty() {
            self.lost_to = None;
        }
        before - self.replies.len()
    }

    pub(crate) fn object(&mut self, from: ReplicaId, objection: Objection) {
        match self.objections.iter_mut().find(|(id, _)| *id == from) {
            Some((_, earlier)) => *earlier = objection.max(*earlier),
            None => self.objections.push((from, objection)),
        }
    }
}
