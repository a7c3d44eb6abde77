//! The seats of a partition whose replicas a layout assigns.
//!
//! A seat that the layout no longer lists has *ended*. The view records that as a last incarnation
//! that never writes. It fences all others at the seat, so they are retired and closed as after a
//! loss of data.

use crdt::ReplicaId;
use crdt::causal::CausalContext;
use litemap::LiteMap;
use std::sync::Arc;

use super::{Membership, Peers};
use crate::api::identity::{incarnation_at, node_at, position_of, since_at};
use crate::api::{NodeId, node_of};
use crate::layout::{Assignment, Phase, ReplicaSet, Seat};

/// What a node does at its seat.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    /// It counts in quorums once it has caught up.
    Owner,
    /// It copies the data, and will be an owner in the next epoch.
    Learner,
    /// It was an owner in the previous epoch, and keeps its data until the partition has settled.
    Leaver,
}

/// The assignment that a partition follows.
#[derive(Debug)]
pub(crate) struct Seating {
    /// The version of the layout that the assignment was taken from.
    pub(crate) version: u32,
    pub(crate) assignment: Assignment,
    /// The causal context that each learner reported last.
    learners: LiteMap<NodeId, CausalContext>,
}

/// Returns the incarnation that marks the seat at `position` as ended.
pub(super) fn last_incarnation(position: u32) -> ReplicaId {
    incarnation_at(position, u16::MAX, u16::MAX)
}

impl Membership {
    /// Returns the assignment, or `None` if the configuration determines the replicas.
    pub(crate) const fn seating(&self) -> Option<&Seating> {
        self.seating.as_ref()
    }

    pub(crate) fn assignment(&self) -> Option<&Assignment> {
        self.seating().map(|seating| &seating.assignment)
    }

    pub(crate) fn epoch(&self) -> u32 {
        self.assignment().map_or(0, |assignment| assignment.epoch)
    }

    /// Returns the replicas of the previous epoch until the partition has settled, and how many of
    /// them must have sealed that epoch.
    pub(crate) fn former(&self) -> Option<(&ReplicaSet, usize)> {
        match &self.assignment()?.phase {
            Phase::Switched { former, seals } => Some((former, *seals as usize)),
            _ => None,
        }
    }

    /// Returns the role of `node`, or `None` if it has no seat.
    pub(crate) fn role_of(&self, node: NodeId) -> Option<Role> {
        let Some(assignment) = self.assignment() else {
            return self.is_replica(node).then_some(Role::Owner);
        };
        assignment.seat_of(node)?;
        Some(match assignment.phase {
            _ if assignment.set.contains(node) => Role::Owner,
            Phase::Copying { .. } => Role::Learner,
            _ => Role::Leaver,
        })
    }

    pub(crate) fn has_role(&self, role: Role) -> bool {
        self.role_of(self.node) == Some(role)
    }

    /// Returns the position of the seat of `node` in the view.
    pub(crate) fn position(&self, node: NodeId) -> u32 {
        let seat = self.assignment().and_then(|a| a.seat_of(node));
        seat.map_or(node.0, Seat::position)
    }

    /// Returns the other nodes that are leavers.
    pub(crate) fn leavers(&self) -> Vec<NodeId> {
        let former = self.former().into_iter().flat_map(|(set, _)| set.nodes());
        former.filter(|node| !self.is_replica(*node)).collect()
    }

    /// Returns whether the seat at `position` is or was an owner's.
    pub(super) fn may_have_written(&self, position: u32) -> bool {
        match self.epoch() {
            0 => self.is_replica(NodeId(position)),
            epoch => since_at(position) <= epoch && node_at(position).0 > 0,
        }
    }

    /// Returns whether the assignment lists the seat at `position`.
    fn is_held(&self, position: u32) -> bool {
        let node = node_at(position);
        self.role_of(node).is_some() && self.position(node) == position
    }

    /// Returns whether `id` marks the end of a seat that may have ended. Another replica can learn
    /// before this node that the leavers are gone.
    pub(crate) fn is_end_of_seat(&self, id: ReplicaId) -> bool {
        let position = position_of(id);
        let is_in_use = self.is_held(position) && self.is_replica(node_of(id));
        id == last_incarnation(position) && self.epoch() > 0 && !is_in_use
    }

    /// Returns whether a node that has left may have writes that this node lacks and could still
    /// receive.
    pub(crate) fn may_hear_of_leavers(&self) -> bool {
        let is_open = |(position, id): (u32, ReplicaId)| {
            self.is_end_of_seat(id) && self.retired.get(&position) != Some(&id)
        };
        self.former().is_some() || (self.epoch() > 0 && self.view.currents().any(is_open))
    }

    /// Returns the events of `events` that every learner has too.
    pub(crate) fn known_to_learners(&self, events: CausalContext) -> CausalContext {
        let seating = self.seating().into_iter();
        let bases = seating.flat_map(|seating| seating.learners.values());
        bases.fold(events, |all, base| all.intersection(base))
    }

    pub(crate) fn note_learner(&mut self, node: NodeId, base: &CausalContext) {
        let seating = self.seating.as_mut();
        if let Some(known) = seating.and_then(|seating| seating.learners.get_mut(&node)) {
            known.clone_from(base);
        }
    }

    /// Follows `assignment`. In a new epoch, nothing that the peers have reported holds any more.
    pub(crate) fn assign(&mut self, version: u32, assignment: Assignment) {
        if self.seating.is_none() || self.epoch() != assignment.epoch {
            let others = assignment.set.nodes().filter(|node| *node != self.node);
            self.peers = Peers::new(others);
        } else if self.former().is_some() {
            // The peers may have received writes from the leavers since they replied.
            self.peers.forget_complete();
        }
        let is_teaching =
            matches!(assignment.phase, Phase::Copying { .. }) && assignment.set.contains(self.node);
        let learners = assignment.other_seats().filter(|_| is_teaching);
        self.seating = Some(Seating {
            version,
            learners: learners
                .map(|s| (s.node, CausalContext::default()))
                .collect(),
            assignment,
        });
        self.is_unsaved = true;
    }

    /// Ends the seats in the view that the assignment does not list. Returns whether there were
    /// any.
    pub(crate) fn end_unlisted_seats(&mut self) -> bool {
        if self.epoch() == 0 {
            return false;
        }
        let currents = self.view.currents();
        let open = currents.filter(|(position, id)| *id != last_incarnation(*position));
        let ended: Vec<u32> = open.map(|(p, _)| p).filter(|p| !self.is_held(*p)).collect();
        for position in &ended {
            Arc::make_mut(&mut self.view).record(*position, last_incarnation(*position));
        }
        if !ended.is_empty() {
            let _ = self.view_changed();
        }
        !ended.is_empty()
    }
}
