//! Giving up an identity, with or without the data, and taking the next.

use crdt::{Interval, MapReplica, ReplicaId};
use std::sync::Arc;

use super::Recovery;
use crate::Policy;
use crate::protocol::partition::audit::Audits;
use crate::protocol::partition::starting::prepared;
use crate::protocol::partition::{Partition, Phase};

/// Sync intervals for which a node keeps a name that it has taken because of what others said. Whoever lies about it
/// could use up its names, and leave one in the view for each message.
const INTERVALS_NAMED: u64 = 10;

impl<P: Policy> Partition<P> {
    /// A message names events of this node that it has not minted, or a later life of it. Then the node has lost
    /// something, or another has taken its place, or the message is wrong.
    ///
    /// Who may have lost something [starts over](Self::start_over). Who surely has all that it acknowledged gives up its
    /// name and nothing else: it comes back as if it had been restarted with its disk, and needs no operator
    /// for that. Where a node does not wait for others after a restart it does not here.
    pub(in crate::protocol::partition) fn give_up_identity(&mut self) {
        let serves = self.is_ready() || self.is_returning();
        let waits = self.config.restart_patience_ms > 0 && self.config.gossip.is_none();
        if !self.is_confirmed || !serves || !waits {
            return self.start_over();
        }
        self.forget_identity();
        self.counters.names_given_up += 1;
        self.phase = Phase::Recovering(Recovery::returning().bringing(self.replica.knowledge()));
        self.journal.note_meta();
        self.ask_for_confirmation();
    }

    /// Gives up the identity, because it has lost events or another has taken the position: the node
    /// goes on as a new incarnation, with what it still holds as a head start.
    pub(in crate::protocol::partition) fn start_over(&mut self) {
        self.forget_identity();
        self.is_confirmed = false;
        if self.config.gossip.is_some() {
            return self.join_gossip();
        }
        let mut recovery = Recovery::nameless().bringing(self.replica.knowledge());
        if self.replica.map().entry_count() > 0 {
            recovery.transfer = None;
        }
        self.phase = Phase::Recovering(recovery);
        self.journal.note_meta();
        self.say_hello();
    }

    /// Goes on as a node that has lost its data.
    pub(in crate::protocol::partition) fn give_up_everything(&mut self) {
        for (key, _) in self.replica.map().within(&Interval::all()) {
            self.journal.note_key(key);
            self.changes.note(key);
        }
        let logged = self.replica.log().iter().map(|(dot, _)| dot).collect();
        self.journal.note_trimmed(logged);
        let closed = Arc::clone(self.replica.closed());
        self.replica = prepared(MapReplica::new(ReplicaId(0)), self.random);
        self.replica.note_closed(&closed);
        self.digest = None;
        self.asked_chunk = None;
        self.audits = Audits::default();
        self.start_over();
    }

    /// This node no longer writes under the name that it had.
    fn forget_identity(&mut self) {
        self.abandon_writes();
        self.abandon_reads();
        self.replica.set_id(ReplicaId(0));
        // What was concluded from complete answers does not hold for what is left of the state.
        self.retired.clear();
        self.peers.forget_complete();
        self.forget_stable();
    }

    /// Takes an identity and records it in the own view.
    pub(in crate::protocol::partition) fn adopt_identity(&mut self, id: ReplicaId) {
        self.is_confirmed = true;
        self.replica.set_id(id);
        Arc::make_mut(&mut self.view).record(self.config.node.0, id);
        self.counters.incarnations += 1;
        self.journal.note_meta();
    }

    /// One above the highest number that anyone has recorded at this position.
    pub(super) fn take_identity(&mut self) {
        let highest = self
            .view
            .current(self.config.node.0)
            .map_or(0, crate::incarnation_number);
        // After 65,535 losses of data the random bits alone tell incarnations apart.
        let number = highest.saturating_add(1);
        let id = self.unused_identity(number);
        match self.is_returning() {
            true => self.named_ms = Some(self.now.elapsed_ms),
            false => self.operations.begin_anew(),
        }
        self.adopt_identity(id);
    }

    /// An identity of this node, of the given incarnation number, that nobody here has heard an event of. Of one
    /// that is not used yet only a liar can speak, and could have spent all its events: then it is the next.
    pub(in crate::protocol::partition) fn unused_identity(&mut self, number: u16) -> ReplicaId {
        let (node, random) = (self.config.node, self.random_bits());
        let identities = (number..=u16::MAX).flat_map(|number| {
            let bits = (0..=u16::MAX).map(move |step| random.wrapping_add(step));
            bits.map(move |bits| crate::incarnation(node, number, bits))
        });
        let knowledge = self.replica.knowledge();
        let mut unused = identities.filter(|id| knowledge.last_counter(*id) == 0);
        let first = crate::incarnation(node, number, random);
        unused.next().unwrap_or(first)
    }

    /// Whether it is long enough since this node took a name because of what others said.
    pub(super) fn may_take_a_name(&self) -> bool {
        let kept_ms = INTERVALS_NAMED * self.config.sync_interval_ms;
        (self.named_ms).is_none_or(|at| self.now.elapsed_ms >= at + kept_ms)
    }
}
