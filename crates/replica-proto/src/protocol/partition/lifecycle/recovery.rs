//! Recovery: what a node must know before it serves.
//!
//! A node that has lost its data ([`Partition::recover`]) serves nothing and counts in no quorum
//! until it has taken these steps. `Lifecycle::advance` repeats the open requests in each interval.
//!
//! ```text
//! recovering node                                                each peer
//! 1. broadcast_hello   -- Hello -->
//! 2. note_hello        <-- HelloAnswer, with the peer's view --
//!    Lifecycle::advance takes a replica ID above all in those views, which fences the old one
//! 3. request_missing   -- SyncRequest, without entries -->
//! 4. note_source       <-- SyncAnswer: the peer's knowledge, now a *target* --
//! 5. Sources           a full state transfer from one source, then the missing entries of each
//! 6. has_caught_up     the node's knowledge includes enough targets, so it serves
//! ```
//!
//! A *source* is a peer that serves. Steps 2 and 6 need [`Config::sources_needed`] of them, usually
//! `K - W + 1`. Every write quorum then includes a source, unless `W` is 1, so the targets include
//! each write that a quorum has acknowledged. A write that a source acknowledges only after step 3
//! cannot complete on an acknowledgement from the lost data. Its coordinator learns of the new
//! replica ID from that source, and discards the older acknowledgement.
//!
//! Step 5 is in [`Sources`], and uses [`catch_up`](crate::protocol::partition::catch_up). A node
//! that has kept its data starts at step 3: [`Returning`] has the rules after a restart, and
//! [`Entering`] those for a new epoch.
//!
//! [`Partition::recover`]: crate::protocol::Partition::recover
//! [`Config::sources_needed`]: crate::api::Config::sources_needed

use bytes::Bytes;
use crdt::store::Knowledge;
use crdt::{ReplicaId, Timestamp};
use litemap::LiteMap;
use std::collections::BTreeSet;
use std::sync::Arc;

use super::entering::Entering;
use super::returning::Returning;
use super::sources::Sources;
use crate::api::{NodeId, Policy, incarnation_number, node_of};
use crate::protocol::Now;
use crate::protocol::message::{Extent, Message, SyncAnswer};
use crate::protocol::partition::context::Context;
use crate::protocol::partition::membership::{Membership, Role};

/// The progress of a node that does not serve yet.
#[derive(Debug, Default)]
pub(crate) struct Recovery {
    /// The peers that have replied to the hello, and whether each is reconciled.
    hellos: LiteMap<NodeId, bool>,
    pub(crate) sources: Sources,
    /// Whether an operator has allowed the node to finish with fewer sources.
    is_loss_accepted: bool,
    /// Whether the node has data from a previous replica ID.
    has_old_data: bool,
    /// Whether the node has not served since it started without stored state.
    pub(super) is_blank: bool,
    goal: Goal,
}

/// Why the node does not serve, which decides when it has caught up.
#[derive(Debug, Default)]
enum Goal {
    /// The node has lost its data.
    #[default]
    Rebuild,
    Return(Returning),
    Enter(Entering),
}

impl Recovery {
    /// Creates the recovery of a node that has lost its data.
    pub(super) fn after_loss() -> Self {
        let mut recovery = Self {
            is_blank: true,
            ..Self::default()
        };
        recovery.sources.starts_with_transfer = true;
        recovery
    }

    /// Creates the recovery of a node that has its data.
    pub(super) fn after_restart() -> Self {
        Self {
            goal: Goal::Return(Returning {
                until_ms: u64::MAX,
                without_data: BTreeSet::new(),
            }),
            ..Self::default()
        }
    }

    /// Creates the recovery of a whole replica that has to enter a new epoch.
    pub(super) fn into_epoch(is_newcomer: bool) -> Self {
        Self {
            goal: Goal::Enter(Entering::new(is_newcomer)),
            ..Self::default()
        }
    }

    /// Records that the node has the causal context `known` from a previous replica ID.
    pub(super) fn with_old_data(mut self, known: &Knowledge<Bytes>) -> Self {
        self.has_old_data = *known != Knowledge::default();
        self
    }

    pub(super) const fn is_returning(&self) -> bool {
        matches!(self.goal, Goal::Return(_))
    }

    pub(super) const fn is_entering(&self) -> bool {
        matches!(self.goal, Goal::Enter(_))
    }

    /// Returns whether the node has started empty, and has finished its full state transfer.
    pub(crate) const fn has_only_fetched_data<P: Policy>(&self, cx: &Context<P>) -> bool {
        matches!(self.goal, Goal::Rebuild) && !self.has_old_data && !self.sources.needs_chunks(cx)
    }

    /// Returns whether the node has old data and some of its sources have not replied yet.
    ///
    /// If an operator has accepted loss, the old data may be the last copy. The node then keeps the
    /// data and sends it to peers.
    pub(super) fn is_quarantined<P: Policy>(&self, cx: &Context<P>) -> bool {
        self.has_old_data
            && !self.is_loss_accepted
            && self.sources.targets.len() < self.sources_needed(cx)
    }

    /// Returns the number of sources that the node has caught up with, and the number required.
    pub(crate) fn progress<P: Policy>(&self, cx: &Context<P>) -> (usize, usize) {
        let covered = self.sources.covered(cx);
        if let Goal::Enter(entering) = &self.goal {
            return entering.progress(cx, &covered);
        }
        let owners = covered.iter().filter(|node| cx.peers().contains(**node));
        (owners.count(), self.sources_needed(cx))
    }

    pub(super) fn has_caught_up<P: Policy>(&self, cx: &Context<P>) -> bool {
        let (count, needed) = self.progress(cx);
        let covered = || self.sources.covered(cx);
        match &self.goal {
            // After an operator has accepted loss, the hellos determine how many sources are
            // needed.
            Goal::Rebuild => {
                count >= needed && (!self.is_loss_accepted || self.has_enough_hellos(cx))
            }
            Goal::Return(returning) => {
                count >= needed && returning.is_confirmed_by_former(cx, &covered())
            }
            Goal::Enter(entering) => {
                let gives_up = self.is_loss_accepted && entering.has_waited();
                count >= needed || (gives_up && covered().len() == self.sources.targets.len())
            }
        }
    }

    /// Returns whether a newcomer must discard its copy before it enters the epoch.
    pub(super) fn has_stale_copy<P: Policy>(&self, cx: &Context<P>) -> bool {
        !self.is_loss_accepted && self.entering().is_some_and(|it| it.has_stale_copy(cx))
    }

    /// Lets a newcomer take over the retirements of the sources whose events it has. A node with an
    /// old disk may ask only newcomers whether its events are lost.
    pub(super) fn inherit_retired<P: Policy>(&self, cx: &mut Context<P>) {
        if let Goal::Enter(entering) = &self.goal {
            entering.inherit_retired(cx, &self.sources.covered(cx));
        }
    }

    pub(super) fn has_timed_out(&self, now: Now) -> bool {
        matches!(&self.goal, Goal::Return(returning) if now.elapsed_ms >= returning.until_ms)
    }

    /// Returns whether enough peers have reported the incarnations that they have seen.
    ///
    /// If an operator has accepted loss, all reachable peers must have replied.
    pub(super) fn has_enough_hellos<P: Policy>(&self, cx: &Context<P>) -> bool {
        if self.is_loss_accepted {
            cx.peers().reachable().all(|n| self.hellos.contains_key(&n))
        } else {
            self.reconciled_peers() >= self.sources_needed(cx)
        }
    }

    pub(crate) fn broadcast_hello<P: Policy>(&self, cx: &mut Context<P>) {
        for peer in cx.peers().all() {
            self.send_hello(cx, peer);
        }
    }

    pub(super) fn send_hello<P: Policy>(&self, cx: &mut Context<P>, peer: NodeId) {
        let hello = Message::Hello {
            life: cx.boot_id(),
            returning: self.is_returning(),
        };
        cx.send(peer, hello);
    }

    pub(super) const fn wait_until(&mut self, until_ms: u64) {
        if let Goal::Return(returning) = &mut self.goal {
            returning.until_ms = until_ms;
        }
    }

    /// Lets the node finish with the sources that remain, and asks the peers for their state again.
    ///
    /// A rejoining node stops waiting for confirmation.
    pub(crate) fn accept_loss<P: Policy>(&mut self, cx: &mut Context<P>) {
        self.wait_until(0);
        self.is_loss_accepted = true;
        self.hellos.clear();
        self.broadcast_hello(cx);
    }

    /// Drops the sources that have lost their data since they replied.
    ///
    /// Two recoveries that rely on each other's previous incarnations could both miss a write.
    pub(crate) fn forget_fenced(&mut self, members: &Membership) {
        self.sources
            .targets
            .retain(|_, (id, _)| !members.is_fenced(*id));
        if let Goal::Enter(entering) = &mut self.goal {
            entering.retain(|source| self.sources.targets.contains_key(source));
            entering.empty.clear();
        }
    }

    /// Drops all replies, because they count only within the epoch that has just ended.
    pub(super) fn forget_replies(&mut self) {
        self.sources.targets.clear();
        self.hellos.clear();
        if let Goal::Return(returning) = &mut self.goal {
            returning.without_data.clear();
        }
    }

    /// Counts one tick of a node that enters an epoch, and returns the number of ticks so far.
    pub(crate) fn tick_entering(&mut self) -> Option<u32> {
        match &mut self.goal {
            Goal::Enter(entering) => Some(entering.tick()),
            _ => None,
        }
    }

    /// Records whether a peer has its data.
    pub(crate) fn note_peer_state(&mut self, from: NodeId, has_data: bool) {
        if let Goal::Return(returning) = &mut self.goal {
            if has_data {
                returning.without_data.remove(&from);
            } else {
                returning.without_data.insert(from);
            }
        }
    }

    /// Records that a peer with this node's epoch and view has no data.
    pub(crate) fn note_empty(&mut self, from: NodeId) {
        if let Goal::Enter(entering) = &mut self.goal {
            entering.empty.insert(from);
        }
    }

    /// Records a reply to the hello, and returns whether the recovery should advance now.
    ///
    /// Only a new reply advances the recovery, and only if the replies suffice. If every reply
    /// caused more hellos, their number would double without end. Silent peers are asked again in
    /// the next interval.
    #[must_use]
    pub(crate) fn note_hello<P: Policy>(
        &mut self,
        cx: &Context<P>,
        from: NodeId,
        reconciled: bool,
        returning: bool,
    ) -> bool {
        self.note_peer_state(from, reconciled || returning);
        let is_new = self.hellos.insert(from, reconciled) != Some(reconciled);
        is_new && self.has_enough_hellos(cx)
    }

    /// Records a reply to a request of this incarnation. Returns whether the sender is a new
    /// source.
    ///
    /// The local clock advances to the source's `clock`, even beyond the drift bound. Peers have
    /// purged tombstones on the strength of promises, and this node must write above those.
    #[must_use]
    pub(crate) fn note_source<P: Policy>(
        &mut self,
        cx: &mut Context<P>,
        sender: ReplicaId,
        answer: &SyncAnswer<P::Cell>,
        (clock, is_sealed): (Timestamp, bool),
    ) -> bool {
        let from = node_of(sender);
        let target = (sender, Arc::clone(&answer.knowledge));
        if let Goal::Enter(entering) = &mut self.goal {
            let is_new = entering.note_source(cx, from, answer, (clock, is_sealed));
            if is_new {
                self.sources.targets.insert(from, target);
            }
            return is_new;
        }
        let is_source = answer.reconciled || (answer.returning && self.is_returning());
        if !is_source {
            return false;
        }
        // A node that keeps its replica ID keeps its clock. A node that has taken a new ID and has
        // not written under it counts as new, even if it has restarted since.
        let is_renamed = incarnation_number(cx.local.id()) > 0;
        if !self.is_returning() || (is_renamed && cx.local.replica().own_counter() == 0) {
            cx.local.resume_clock(clock);
        }
        // The node needs the idempotency keys of its sources as well as their events. Only a reply
        // without entries carries those keys.
        if self.sources.targets.contains_key(&from) || answer.extent != Extent::KnowledgeOnly {
            return false;
        }
        self.sources.targets.insert(from, target);
        self.sources.continue_transfer(cx);
        true
    }

    /// Requests whatever is still missing: sources, the next chunk, or entries.
    pub(super) fn request_missing<P: Policy>(&mut self, cx: &mut Context<P>) {
        // A node without data asks the peers that are no sources yet, and then fetches data. A node
        // with its data (`is_whole`) may also depend on the replicas of a former epoch.
        let is_whole = self.is_returning() || self.is_entering();
        let repeats_hello = !is_whole && !self.has_enough_hellos(cx);
        let leavers = cx.members.leavers().into_iter().filter(|_| is_whole);
        for peer in cx.peers().all().chain(leavers) {
            let is_source = self.sources.targets.contains_key(&peer);
            // A sealed replica may have entered the epoch by now, and then suffices alone.
            let may_enter = self.entering().is_some_and(|e| !e.has_entered(peer));
            if !is_source || (may_enter && cx.peers().contains(peer)) {
                cx.request_knowledge(peer);
            }
            // A replica without data greets only the owners, so it must be asked for its state.
            let is_awaited = cx.members.former().is_some_and(|(set, seals)| {
                let counts_empty = self.is_entering() && seals > set.quorums().meeting_writes();
                set.contains(peer) && (self.is_returning() || counts_empty)
            });
            if !is_source && (repeats_hello || is_awaited) {
                self.send_hello(cx, peer);
            }
        }
        self.sources.request_data(cx);
    }

    /// Sends the request that follows an anti-entropy reply, unless a transfer is running.
    pub(crate) fn follow_up<P: Policy>(&self, cx: &mut Context<P>, from: NodeId, extent: Extent) {
        let may_transfer = self.entering().is_none_or(Entering::has_waited);
        self.sources.follow_up(cx, from, extent, may_transfer);
    }

    /// Returns the configured number of sources or confirmations.
    ///
    /// The number is lower if an operator has accepted loss, or if a rejoining node has too few
    /// peers with data.
    fn sources_needed<P: Policy>(&self, cx: &Context<P>) -> usize {
        if let Goal::Return(returning) = &self.goal {
            return returning.sources_needed(cx);
        }
        let needed = cx.config.sources_needed();
        if self.is_loss_accepted {
            needed.min(self.reconciled_peers())
        } else {
            // A sole replica waits until it is sure that the partition has not gained others.
            needed.max(usize::from(cx.doubts_layout || self.awaits_operator(cx)))
        }
    }

    /// Returns whether the node has lost its disk, so that it may not serve without a source.
    fn awaits_operator<P: Policy>(&self, cx: &Context<P>) -> bool {
        self.is_blank
            && !self.has_old_data
            && cx.config.durable
            && cx.members.has_role(Role::Owner)
            && cx.members.former().is_none()
    }

    const fn entering(&self) -> Option<&Entering> {
        match &self.goal {
            Goal::Enter(entering) => Some(entering),
            _ => None,
        }
    }

    fn reconciled_peers(&self) -> usize {
        self.hellos.values().filter(|is| **is).count()
    }
}
