//! A partition under a layout: taking a seat, following its assignment, and giving the seat up.

use bytes::Bytes;
use std::collections::BTreeSet;
use std::sync::Arc;

use super::lifecycle::Transition;
use super::membership::{Admission, Role};
use super::switch::Early;
use super::{Output, Partition, Ready, State};
use crate::api::{Config, NodeId, Policy};
use crate::layout::steps::{SeatReport, SeatState};
use crate::layout::{Assignment, Seat};
use crate::protocol::message::{Envelope, Message};
use crate::protocol::{Now, Start};
use crate::storage::{Storage, StorageError};

/// What a node tells a partition about the current layout.
#[derive(Debug, Clone, Copy)]
pub struct Placing<'l> {
    pub(crate) version: u32,
    pub(crate) assignment: &'l Assignment,
    /// Whether `assignment` follows from the partition's configuration. The partition then stores
    /// no assignment.
    pub(crate) is_configured: bool,
    /// The members of the layout, or none while it is layout 0.
    pub(crate) members: &'l Arc<[NodeId]>,
    pub(crate) unreachable: &'l BTreeSet<NodeId>,
    /// Whether the node has lost its layout, and has yet to hear from all members of this one.
    pub(crate) is_doubted: bool,
}

impl<P: Policy> Partition<P> {
    /// Starts a replica without data, or returns `None` if the node has no seat.
    ///
    /// `is_new` says that the partition has never held data. The caller must have checked `config`.
    #[doc(hidden)]
    #[inline(never)]
    pub fn take_seat(
        config: Config,
        placing: Placing<'_>,
        is_new: bool,
        random: u64,
        now: Now,
    ) -> Option<Self> {
        placing.assignment.seat_of(config.node)?;
        let mut partition = Self::unchecked(config, random, now);
        if !placing.is_configured {
            partition
                .cx
                .assign(placing.version, placing.assignment.clone());
        }
        partition.note_surroundings(placing);
        let cx = &mut partition.cx;
        let lifecycle = &mut partition.lifecycle;
        match cx.members.role_of(cx.config.node)? {
            Role::Learner => lifecycle.start_copying(cx),
            Role::Owner if is_new => lifecycle.bootstrap(cx),
            // A leaver without data only tells rejoining replicas not to wait for it.
            Role::Owner | Role::Leaver => {
                lifecycle.note_unsaved();
                lifecycle.recovery()?.broadcast_hello(cx);
            }
        }
        Some(partition)
    }

    /// Reads a replica from `storage`, or returns `None` if that holds no state.
    ///
    /// The stored assignment may be newer or older than the node's layout. The caller must have
    /// checked `config`, and under a layout must call [`follow`](Self::follow) next.
    #[inline(never)]
    pub(crate) fn open(
        config: Config,
        (start, storage): (Start, &dyn Storage),
        is_doubted: bool,
        random: u64,
        now: Now,
    ) -> Result<Option<Self>, StorageError> {
        let mut partition = Self::unchecked(config, random, now);
        partition.cx.doubts_layout = is_doubted;
        let keeps_id = matches!(start, Start::Restore | Start::Copied | Start::KnownCopy);
        if !partition.restore_from(storage, keeps_id)? {
            return Ok(None);
        }
        partition.lifecycle.copied_id.note_start(start);
        if keeps_id {
            partition.request_confirmation();
        } else {
            partition.start_over();
        }
        Ok(Some(partition))
    }

    /// Returns the layout version in which the replicas or quorums last changed.
    #[doc(hidden)]
    pub fn epoch(&self) -> u32 {
        self.cx.members.epoch()
    }

    /// Returns whether a message that `from` sent in `epoch` fits this node's assignment.
    pub(crate) fn agrees_with(&self, from: NodeId, epoch: u32) -> bool {
        epoch == self.epoch() && self.cx.members.role_of(from).is_some()
    }

    /// Returns the replicas that count in quorums, if a layout has assigned them.
    pub(crate) fn assigned_owners(&self) -> Option<Vec<NodeId>> {
        Some(self.cx.members.assignment()?.set.nodes().collect())
    }

    /// Returns whether this node is one of the replicas that count in quorums.
    #[doc(hidden)]
    pub fn is_owner(&self) -> bool {
        self.cx.members.has_role(Role::Owner)
    }

    /// Returns whether this node is a replica, or was one before a layout change that has not
    /// settled.
    pub(crate) fn may_have_written(&self) -> bool {
        self.is_owner() || self.cx.members.has_role(Role::Leaver)
    }

    /// Returns whether this node has all that its seat acknowledged.
    pub(crate) const fn is_whole(&self) -> bool {
        self.lifecycle.is_whole()
    }

    /// Returns whether this node is an owner that will serve as soon as it has entered the epoch.
    #[doc(hidden)]
    pub fn awaits_entry(&self) -> bool {
        self.lifecycle.tenure().awaits_entry && self.is_whole() && self.is_owner()
    }

    /// Returns whether this node coordinates a request for `key`.
    pub(crate) fn is_busy_with(&self, key: &Bytes) -> bool {
        self.coordinator.is_busy_with(key)
    }

    /// Returns what the nodes that take the steps of a change need to know about this seat.
    #[doc(hidden)]
    pub fn seat_report(&self) -> SeatReport {
        let members = &self.cx.members;
        let replica = self.replica();
        let state = match (self.state(), self.lifecycle.tenure().copy) {
            (State::Up, _) => SeatState::Serving,
            (State::Copying, Some(copy)) => SeatState::Copying {
                copies: vec![copy],
                is_complete: self.lifecycle.copying().is_some_and(|c| c.is_complete()),
            },
            (State::Leaving, None) => SeatState::Leaving {
                handed_to: match self.coordinator.pending() {
                    0 => self.switch.handed_to(replica.own_counter()),
                    _ => Vec::new(),
                },
            },
            (State::Leaving | State::Recovering, _) if members.has_role(Role::Leaver) => {
                SeatState::Empty
            }
            _ => SeatState::NotServing,
        };
        SeatReport {
            epoch: self.epoch(),
            position: members.position(self.cx.config.node),
            state,
            entries: replica.map().entry_count() as u64,
        }
    }

    /// Adopts the assignment in `placing`, unless the partition has a later one. Returns `false` if
    /// the node has lost its seat, and must [give it up](Self::give_up_seat).
    #[must_use]
    #[doc(hidden)]
    #[inline(never)]
    pub fn follow(&mut self, placing: Placing<'_>, now: Now) -> bool {
        self.cx.now = now;
        let members = &self.cx.members;
        let node = self.cx.config.node;
        let has_later = members
            .seating()
            .is_some_and(|s| s.version > placing.version);
        if self.lifecycle.has_failed() {
            return true;
        }
        let assignment = members.assignment().filter(|_| has_later);
        let seat = assignment.unwrap_or(placing.assignment).seat_of(node);
        let had_seat = members.role_of(node).is_some();
        if !had_seat || seat.map(Seat::position) != Some(members.position(node)) {
            return false;
        }
        let own = members.assignment();
        let is_same = own.map_or(placing.is_configured, |own| own == placing.assignment);
        let epoch = self.epoch();
        if !has_later && !is_same {
            self.cx.assign(placing.version, placing.assignment.clone());
            self.lifecycle.note_unsaved();
        }
        self.note_surroundings(placing);
        let transition = if self.epoch() == epoch {
            None
        } else {
            self.cx.fences.lose_outcomes();
            self.lifecycle.seal(&mut self.cx)
        };
        if self.cx.members.end_unlisted_seats() {
            self.apply_admission(Admission::ViewChanged);
        }
        match transition {
            Some(transition) => self.follow_transition(transition),
            None if self.epoch() == epoch => self.check_reconciled(),
            None => self.follow_transition(Transition::Sealed),
        }
        true
    }

    /// Fails the requests in flight, and returns their replies and the batch that removes all rows.
    #[doc(hidden)]
    #[inline(never)]
    pub fn give_up_seat(mut self) -> Ready<P::Cell> {
        self.coordinator.abort_all(&mut self.cx);
        let mut outputs = self.cx.take_outputs();
        outputs.retain(|output| matches!(output, Output::Reply { .. }));
        let persist = self.take_removal();
        Ready { persist, outputs }
    }

    /// Processes a message that `from` sent in `epoch`. Messages count within one epoch only.
    #[doc(hidden)]
    pub fn handle_message_in(
        &mut self,
        epoch: u32,
        from: NodeId,
        envelope: Envelope<P::Cell>,
        now: Now,
    ) {
        let own = self.epoch();
        let message = &envelope.message;
        if matches!(message, Message::Hint(_)) {
            self.handle_message(from, envelope, now);
        } else if epoch > own || (epoch == own && self.awaits_entry() && needs_service(message)) {
            self.switch.keep(Early {
                epoch,
                from,
                envelope,
                arrived_ms: now.elapsed_ms,
            });
        } else if epoch == own {
            self.handle_message(from, envelope, now);
        }
    }

    pub(crate) const fn set_max_cell_bytes(&mut self, bytes: usize) {
        self.cx.config.max_cell_bytes = bytes;
    }

    /// Lets a learner request its next chunk, and returns whether it did.
    #[doc(hidden)]
    pub fn request_chunk(&mut self, now: Now) -> bool {
        self.cx.now = now;
        let copying = self.lifecycle.copying_mut();
        copying.is_some_and(|copying| copying.request_chunk(&mut self.cx))
    }

    /// Returns the size of the chunks that a learner has received since the previous call.
    #[doc(hidden)]
    pub fn take_copied_bytes(&mut self) -> Option<usize> {
        self.lifecycle.copying_mut()?.take_received_bytes()
    }

    /// Lets the other parts follow a change of phase.
    pub(super) fn follow_transition(&mut self, transition: Transition) {
        match transition {
            Transition::Sealed if self.state() == State::Leaving => {
                self.coordinator.resume(&mut self.cx);
            }
            Transition::Sealed => {
                self.switch.deadline_ms = self.coordinator.fail_expired(&mut self.cx);
                self.anti_entropy.hurry(&self.cx.config, self.cx.now, 0);
                self.advance_recovery();
                self.check_reconciled();
            }
            Transition::Entered => {
                // A write may have reached the new replicas without its idempotency key.
                self.coordinator.writes.operations.note_data_loss();
                self.coordinator.resume(&mut self.cx);
            }
            Transition::StaleCopy => {
                self.cx.counters.old_disks_given_up += 1;
                self.give_up_everything();
                self.advance_recovery();
            }
            Transition::Unnamed => self.start_over(),
        }
        for early in self.switch.take_early() {
            self.handle_message_in(early.epoch, early.from, early.envelope, self.cx.now);
        }
    }

    fn note_surroundings(&mut self, placing: Placing<'_>) {
        let cx = &mut self.cx;
        cx.doubts_layout = placing.is_doubted;
        cx.members.set_cluster(Arc::clone(placing.members));
        for node in placing.unreachable {
            cx.members.set_reachable(&cx.config, *node, false);
        }
    }
}

/// Returns whether only a serving replica replies to `message`.
const fn needs_service<C>(message: &Message<C>) -> bool {
    matches!(
        message,
        Message::Write { .. }
            | Message::Writes { .. }
            | Message::Delta { .. }
            | Message::Read { .. }
            | Message::ReadSince { .. }
            | Message::Prepare { .. }
            | Message::WriteBack { .. }
    )
}
