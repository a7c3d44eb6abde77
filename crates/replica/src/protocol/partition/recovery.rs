//! Coming back: what a node must know before it counts, and from whom it fetches that.

mod names;
mod returning;

use bytes::Bytes;
use crdt::{Cut, Knowledge, OwnerView, ReplicaId, Timestamp};
use std::collections::BTreeMap;
use std::sync::Arc;

use super::asked::Asked;
use super::{Partition, Phase};
use crate::protocol::message::{Extent, Message, SyncAnswer};
use crate::{NodeId, Policy};
use returning::Returning;

/// A node that has lost its data, on its way back.
///
/// First it asks the others which incarnations they have seen at its position, and takes a higher
/// number. Then it is reconciled once it knows all that each of `K - W + 1` other owners, themselves
/// reconciled, showed in answer to a request of this incarnation: every write quorum has at least one
/// of them in it. Until then it joins what it is sent, and counts in no quorum.
#[derive(Debug)]
pub(super) struct Recovery {
    /// Who has answered the hello, and whether it is reconciled itself.
    hellos: BTreeMap<NodeId, bool>,
    /// What each reconciled source knew when it was first asked.
    targets: BTreeMap<NodeId, (ReplicaId, Arc<Knowledge<Bytes>>)>,
    /// Where the next chunk of the full transfer starts; `None` once the end was reached.
    transfer: Option<Cut<Bytes>>,
    /// When the chunk was asked for.
    asked_chunk: Asked,
    /// An operator has decided to go on with fewer sources.
    loss_accepted: bool,
    /// Whether the node has brought along what it held under an earlier name.
    has_old_data: bool,
    /// Of a node that has come back with its data.
    returning: Option<Returning>,
}

impl Recovery {
    /// Whether chunks of a full transfer are still to come.
    pub(super) const fn is_transferring(&self) -> bool {
        self.transfer.is_some()
    }

    /// A recovery that starts from nothing, without an identity.
    pub(super) fn nameless() -> Self {
        Self {
            hellos: BTreeMap::new(),
            targets: BTreeMap::new(),
            transfer: Some(Cut::BelowAll),
            asked_chunk: Asked::new(),
            loss_accepted: false,
            has_old_data: false,
            returning: None,
        }
    }

    /// The same, of a node that knows this from under an earlier name.
    pub(super) fn bringing(mut self, known: &Knowledge<Bytes>) -> Self {
        self.has_old_data = *known != Knowledge::default();
        self
    }

    /// An operator accepts loss: what the others said of themselves so far is asked again.
    pub(super) fn accept_loss(&mut self) {
        self.loss_accepted = true;
        self.hellos.clear();
    }

    /// Drops what sources showed that have lost their data since: two recoveries that rely on each other's
    /// former lives could both miss a write.
    pub(super) fn forget_dead(&mut self, view: &OwnerView) {
        self.targets
            .retain(|node, (id, _)| !view.is_fenced(node.0, *id));
    }

    /// Sources whose knowledge is covered.
    pub(super) fn covered(&self, own: &Knowledge<Bytes>) -> usize {
        self.targets
            .values()
            .filter(|(_, target)| own.includes(target))
            .count()
    }

    /// What was asked for while a peer could not be reached is lost: it is asked for again.
    pub(super) const fn ask_at_once(&mut self) {
        self.asked_chunk = Asked::new();
    }

    /// Takes note of a chunk; true if it is the one that was asked for.
    pub(super) fn note_chunk(&mut self, from: &Cut<Bytes>, next: Option<Cut<Bytes>>) -> bool {
        let is_asked = self.transfer.as_ref() == Some(from);
        if is_asked {
            self.transfer = next;
            self.asked_chunk = Asked::new();
        }
        is_asked
    }
}

impl<P: Policy> Partition<P> {
    /// Sources that this recovery needs: [`Config::sources_needed`](crate::Config::sources_needed), or less where an
    /// operator has accepted that. A node that has come back with its data needs
    /// [`Config::confirmations_needed`](crate::Config::confirmations_needed), or as many as have data of their own.
    pub(super) fn sources_needed(&self) -> usize {
        let Phase::Recovering(recovery) = &self.phase else {
            return self.config.sources_needed();
        };
        if let Some(returning) = &recovery.returning {
            let with_data = self.peers.all().count() - returning.without_data.len();
            return self.config.confirmations_needed().min(with_data);
        }
        let needed = self.config.sources_needed();
        match recovery.loss_accepted {
            true => needed.min(recovery.hellos.values().filter(|r| **r).count()),
            false => needed,
        }
    }

    /// Whether the node has data from under an earlier name, and not all its sources have answered yet. That may be an
    /// [old disk](super::old_disks), so nobody is shown an entry. Where an operator has accepted loss it may be the last copy, and is kept
    /// and shown.
    pub(super) fn is_in_quarantine(&self) -> bool {
        let Phase::Recovering(recovery) = &self.phase else {
            return false;
        };
        recovery.has_old_data
            && !recovery.loss_accepted
            && recovery.targets.len() < self.sources_needed()
    }

    /// From now on this node counts.
    fn serve(&mut self) {
        self.phase = Phase::Ready;
        self.journal.note_meta();
        for peer in self.peers.all() {
            self.ask(peer, true);
        }
    }

    pub(super) fn say_hello(&mut self) {
        for peer in self.peers.all() {
            self.send_hello(peer);
        }
    }

    fn send_hello(&mut self, peer: NodeId) {
        let hello = Message::Hello {
            life: self.life,
            returning: self.is_returning(),
        };
        self.send(peer, hello);
    }

    /// Who says hello without its data had lost it then, which may be long ago. A node that waits to be confirmed asks
    /// in turn whether that still holds: it needs fewer others if it does.
    pub(super) fn answer_hello(&mut self, from: NodeId, life: u64, returning: bool) {
        let answer = Message::HelloAnswer {
            life,
            reconciled: self.is_ready(),
            returning: self.is_returning(),
        };
        self.send(from, answer);
        if self.is_returning() && !returning {
            self.send_hello(from);
        }
    }

    /// Takes note of an answer to the hello. Only news that suffices moves the recovery on: if every
    /// answer called for more hellos, two answers would become four, and so on without end. Who has not
    /// answered is asked again in the next interval.
    pub(super) fn note_hello(&mut self, from: NodeId, reconciled: bool, returning: bool) {
        self.note_standing(from, reconciled || returning);
        let Phase::Recovering(recovery) = &mut self.phase else {
            return;
        };
        let is_news = recovery.hellos.insert(from, reconciled) != Some(reconciled);
        if is_news && self.has_heard_enough() {
            self.recover_step();
        }
    }

    /// Does what comes next in a recovery.
    pub(super) fn recover_step(&mut self) {
        if !matches!(self.phase, Phase::Recovering(_)) {
            return;
        }
        if self.incarnation().is_none() {
            if self.is_returning() {
                if !self.may_take_a_name() {
                    return;
                }
            } else if !self.has_heard_enough() {
                return self.say_hello();
            }
            self.take_identity();
        }
        let repeats_hello = !self.is_returning() && !self.has_heard_enough();
        let Phase::Recovering(recovery) = &self.phase else {
            return;
        };
        let (sources, silent): (Vec<NodeId>, Vec<NodeId>) = self
            .peers
            .all()
            .partition(|peer| recovery.targets.contains_key(peer));
        for peer in silent {
            self.ask(peer, false);
            if repeats_hello {
                self.send_hello(peer);
            }
        }
        self.ask_chunk(&sources);
        let Phase::Recovering(recovery) = &self.phase else {
            return;
        };
        if recovery.transfer.is_none() {
            let own = self.replica.knowledge();
            let behind: Vec<NodeId> = recovery
                .targets
                .iter()
                .filter(|(_, (_, target))| !own.includes(target))
                .map(|(node, _)| *node)
                .collect();
            for node in behind {
                self.ask_unless_asked(node);
            }
        }
    }

    /// Whether enough nodes have said which incarnations they have seen: the sources, or, where loss is
    /// accepted, all that can be reached.
    fn has_heard_enough(&self) -> bool {
        let Phase::Recovering(recovery) = &self.phase else {
            return false;
        };
        if recovery.loss_accepted {
            return self
                .peers
                .reachable()
                .all(|node| recovery.hellos.contains_key(&node));
        }
        recovery
            .hellos
            .values()
            .filter(|reconciled| **reconciled)
            .count()
            >= self.sources_needed()
    }

    /// Asks for the next chunk of the full transfer, if none is on its way: from a source that knows what
    /// is missing here, if there is one. All may have the same entries, and one alone know who is closed.
    fn ask_chunk(&mut self, sources: &[NodeId]) {
        let (now_ms, patience_ms) = (self.now.elapsed_ms, 2 * self.config.sync_interval_ms);
        let Phase::Recovering(recovery) = &mut self.phase else {
            return;
        };
        let Some(cut) = recovery.transfer.clone() else {
            return;
        };
        let waits = recovery.asked_chunk.is_under_way(now_ms, patience_ms);
        if waits || sources.is_empty() {
            return;
        }
        recovery.asked_chunk.note_question(now_ms);
        let own = self.replica.knowledge();
        let knows_more = |peer: &NodeId| {
            let target = recovery.targets.get(peer);
            target.is_none_or(|(_, target)| !own.includes(target))
        };
        let helpful: Vec<NodeId> = sources.iter().copied().filter(knows_more).collect();
        let sources = if helpful.is_empty() {
            sources
        } else {
            &helpful
        };
        let turn = self
            .peers
            .next_in_turn()
            .filter(|peer| sources.contains(peer));
        let source = turn.unwrap_or(sources[0]);
        self.send(source, Message::TransferRequest { from: cut });
    }

    /// A reconciled owner has answered a request of this incarnation: what it knew then is a target,
    /// and this node's clock goes on above its clock. The clock is taken over even from beyond the
    /// drift bound: what others have forgotten on the strength of their promises must stay below what
    /// this node writes.
    pub(super) fn note_source(
        &mut self,
        (from, id): (NodeId, ReplicaId),
        answer: &SyncAnswer<P::Cell>,
        clock: Timestamp,
    ) {
        let Phase::Recovering(recovery) = &mut self.phase else {
            return;
        };
        // Who keeps its identity keeps its clock. One that took another and has written nothing under it is new, also
        // if it has been restarted since.
        let is_renamed = crate::incarnation_number(self.replica.id()) > 0;
        if recovery.returning.is_none() || (is_renamed && self.replica.own_counter() == 0) {
            self.clock.resume(clock);
            self.journal.note_meta();
        }
        // Who counts again must remember what its sources remember, as it must know what they know.
        let is_new = !recovery.targets.contains_key(&from);
        if is_new && answer.extent != Extent::KnowledgeOnly {
            return;
        }
        recovery
            .targets
            .entry(from)
            .or_insert_with(|| (id, Arc::clone(&answer.knowledge)));
        if is_new {
            let sources: Vec<NodeId> = recovery.targets.keys().copied().collect();
            self.take_operations(&answer.operations);
            self.ask_chunk(&sources);
        }
    }

    /// What follows an answer during a recovery.
    pub(super) fn recover_step_after(&mut self, from: NodeId, extent: Extent) {
        let Phase::Recovering(recovery) = &mut self.phase else {
            return;
        };
        match extent {
            // The head start was not enough for the log to bridge the rest.
            Extent::Truncated if recovery.transfer.is_none() => {
                recovery.transfer = Some(Cut::BelowAll);
                recovery.asked_chunk = Asked::new();
                self.ask_chunk(&[from]);
            }
            // No event is missing, and still not all is known: a writer is closed there, which only a
            // transfer can tell.
            Extent::Complete if recovery.transfer.is_none() => {
                let own = self.replica.knowledge();
                let lacks_closing = recovery.targets.get(&from).is_some_and(|(_, target)| {
                    !own.includes(target) && self.replica.lacking(target.base()).is_empty()
                });
                if lacks_closing {
                    recovery.transfer = Some(Cut::BelowAll);
                    recovery.asked_chunk = Asked::new();
                    self.ask_chunk(&[from]);
                }
            }
            Extent::KnowledgeOnly if recovery.transfer.is_none() => {
                let own = self.replica.knowledge();
                if recovery
                    .targets
                    .get(&from)
                    .is_some_and(|(_, target)| !own.includes(target))
                {
                    self.ask(from, true);
                }
            }
            _ => {}
        }
    }

    /// Ends the recovery once enough sources are covered.
    pub(super) fn check_reconciled(&mut self) {
        let Phase::Recovering(recovery) = &self.phase else {
            return;
        };
        if self.incarnation().is_none() {
            return;
        }
        if recovery.is_returning() {
            return self.check_returned();
        }
        if recovery.loss_accepted && !self.has_heard_enough() {
            return;
        }
        if recovery.covered(self.replica.knowledge()) >= self.sources_needed() {
            self.serve();
        }
    }
}
