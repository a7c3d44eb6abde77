//! Catching up: what a node must know before it serves, and where it fetches that.

use bytes::Bytes;
use crdt::{Cut, Knowledge, ReplicaId, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::entering::Entering;
use super::old_disks;
use crate::protocol::message::{Extent, Message, SyncAnswer};
use crate::protocol::partition::backoff::Backoff;
use crate::protocol::partition::context::Context;
use crate::protocol::partition::membership::{Membership, Role};
use crate::{NodeId, Now, Policy};

/// The progress of a node that does not serve yet.
///
/// A node that has lost its data first asks its peers which of its incarnations they have seen, and
/// takes a higher number. It then requests the causal context of `K - W + 1` *sources*: other
/// replicas that are themselves reconciled. Every write quorum contains at least one of them. The
/// node is *reconciled* (caught up) once it has everything that these sources reported to its new
/// incarnation.
#[derive(Debug, Default)]
pub(crate) struct Recovery {
    /// The peers that have replied to the hello, and whether each is reconciled.
    hellos: BTreeMap<NodeId, bool>,
    /// The incarnation of each source, and its causal context in its first reply.
    targets: BTreeMap<NodeId, (ReplicaId, Arc<Knowledge<Bytes>>)>,
    /// Where the next chunk of the full state transfer starts. `None` if no transfer is running.
    transfer: Option<Cut<Bytes>>,
    chunk_requests: Backoff,
    /// The source whose reply has made the transfer necessary, until a request to it times out. Its
    /// causal context applies to all keys only once it has sent every chunk.
    transfer_source: Option<NodeId>,
    /// Whether an operator has allowed the node to finish with fewer sources.
    is_loss_accepted: bool,
    /// Whether the node has data from a previous replica ID.
    has_old_data: bool,
    returning: Option<Returning>,
    entering: Option<Entering>,
}

/// The additional state of a node that rejoins with its data.
///
/// The node has every write that it acknowledged, unless its disk was rolled back. `W` replicas
/// hold each such write, so any `K - W + 1` other replicas include one of them. Once the node has
/// all that these report, it has all such writes. If they report an event of its own that it lacks,
/// it starts over.
#[derive(Debug)]
struct Returning {
    /// When the node stops waiting for confirmation.
    until_ms: u64,
    /// The replicas that have lost their data and have not recovered yet. They can confirm nothing.
    /// The node does not wait for them, because they are waiting for it.
    without_data: BTreeSet<NodeId>,
}

impl Recovery {
    /// Creates the recovery of a node that has lost its data.
    pub(super) fn after_loss() -> Self {
        Self {
            transfer: Some(Cut::BelowAll),
            ..Self::default()
        }
    }

    /// Creates the recovery of a node that has its data.
    pub(super) fn after_restart() -> Self {
        Self {
            returning: Some(Returning {
                until_ms: u64::MAX,
                without_data: BTreeSet::new(),
            }),
            ..Self::default()
        }
    }

    /// Creates the recovery of a whole replica that has to enter a new epoch.
    pub(super) fn into_epoch(is_newcomer: bool) -> Self {
        Self {
            entering: Some(Entering::new(is_newcomer)),
            ..Self::default()
        }
    }

    /// Records that the node has the causal context `known` from a previous replica ID.
    pub(super) fn with_old_data(mut self, known: &Knowledge<Bytes>) -> Self {
        self.has_old_data = *known != Knowledge::default();
        self
    }

    pub(super) const fn is_returning(&self) -> bool {
        self.returning.is_some()
    }

    pub(super) const fn is_entering(&self) -> bool {
        self.entering.is_some()
    }

    pub(crate) const fn is_transferring(&self) -> bool {
        self.transfer.is_some()
    }

    /// Returns whether the node has old data and some of its sources have not replied yet.
    ///
    /// If an operator has accepted loss, the old data may be the last copy. The node then keeps the
    /// data and sends it to peers.
    pub(super) fn is_quarantined<P: Policy>(&self, cx: &Context<P>) -> bool {
        self.has_old_data && !self.is_loss_accepted && self.targets.len() < self.sources_needed(cx)
    }

    /// Returns the number of sources that the node has caught up with, and the number required.
    pub(crate) fn progress<P: Policy>(&self, cx: &Context<P>) -> (usize, usize) {
        let covered = self.covered(cx);
        if let Some(entering) = &self.entering {
            return entering.progress(cx, &covered);
        }
        let owners = covered.iter().filter(|node| cx.peers().contains(**node));
        (owners.count(), self.sources_needed(cx))
    }

    pub(super) fn has_caught_up<P: Policy>(&self, cx: &Context<P>) -> bool {
        let (covered, needed) = self.progress(cx);
        if let Some(entering) = &self.entering {
            let gives_up = self.is_loss_accepted && entering.has_waited();
            return covered >= needed || (gives_up && self.covered(cx).len() == self.targets.len());
        }
        if self.is_returning() {
            return covered >= needed && self.is_confirmed_by_former(cx);
        }
        // After an operator has accepted loss, the hellos determine how many sources are needed.
        covered >= needed && (!self.is_loss_accepted || self.has_enough_hellos(cx))
    }

    /// Returns whether a newcomer must discard its copy before it enters the epoch.
    pub(super) fn has_stale_copy<P: Policy>(&self, cx: &Context<P>) -> bool {
        let checked = self
            .entering
            .as_ref()
            .filter(|entering| entering.is_newcomer);
        let checked = checked.filter(|_| !self.is_loss_accepted && !self.targets.is_empty());
        checked.is_some_and(|entering| old_disks::is_stale_copy(cx, &entering.reported))
    }

    /// Lets a newcomer take over the retirements of the sources whose events it has. A node with an
    /// old disk may ask only newcomers whether its events are lost.
    pub(super) fn inherit_retired<P: Policy>(&self, cx: &mut Context<P>) {
        if let Some(entering) = self.entering.as_ref().filter(|e| e.is_newcomer) {
            let covered = self.covered(cx).into_iter();
            for retired in covered.filter_map(|source| entering.retired_by(source)) {
                cx.members.inherit_retired(retired);
            }
        }
    }

    pub(super) fn has_timed_out(&self, now: Now) -> bool {
        let returning = self.returning.as_ref();
        returning.is_some_and(|returning| now.elapsed_ms >= returning.until_ms)
    }

    /// Returns whether enough peers have reported the incarnations that they have seen.
    ///
    /// If an operator has accepted loss, all reachable peers must have replied.
    pub(super) fn has_enough_hellos<P: Policy>(&self, cx: &Context<P>) -> bool {
        match self.is_loss_accepted {
            true => cx.peers().reachable().all(|n| self.hellos.contains_key(&n)),
            false => self.reconciled_peers() >= self.sources_needed(cx),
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

    /// Starts with a full state transfer.
    pub(super) fn start_transfer(&mut self) {
        self.transfer = Some(Cut::BelowAll);
    }

    /// Relies on the peers' event logs instead of a full state transfer, unless they fall short.
    pub(super) fn skip_transfer(&mut self) {
        self.transfer = None;
    }

    pub(super) const fn wait_until(&mut self, until_ms: u64) {
        if let Some(returning) = &mut self.returning {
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
        self.targets.retain(|_, (id, _)| !members.is_fenced(*id));
        if let Some(entering) = &mut self.entering {
            entering.retain(|source| self.targets.contains_key(source));
            entering.empty.clear();
        }
    }

    /// Drops all replies, because they count only within the epoch that has just ended.
    pub(super) fn forget_replies(&mut self) {
        self.targets.clear();
        self.hellos.clear();
        self.reset_backoff();
        if let Some(returning) = &mut self.returning {
            returning.without_data.clear();
        }
    }

    /// Counts one tick of a node that enters an epoch, and returns the number of ticks so far.
    pub(crate) fn tick_entering(&mut self) -> Option<u32> {
        self.entering.as_mut().map(Entering::tick)
    }

    /// Allows the next chunk to be requested at once, because the last request may have been lost.
    pub(crate) fn reset_backoff(&mut self) {
        self.chunk_requests = Backoff::default();
    }

    /// Records whether a peer has its data.
    pub(crate) fn note_peer_state(&mut self, from: NodeId, has_data: bool) {
        if let Some(returning) = &mut self.returning {
            match has_data {
                true => returning.without_data.remove(&from),
                false => returning.without_data.insert(from),
            };
        }
    }

    /// Records that a peer with this node's epoch and view has no data.
    pub(crate) fn note_empty(&mut self, from: NodeId) {
        if let Some(entering) = &mut self.entering {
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
        let from = crate::node_of(sender);
        if self.is_entering() {
            return self.note_source_of_epoch(cx, sender, answer, (clock, is_sealed));
        }
        let is_source = answer.reconciled || (answer.returning && self.is_returning());
        if !is_source {
            return false;
        }
        // A node that keeps its replica ID keeps its clock. A node that has taken a new ID and has
        // not written under it counts as new, even if it has restarted since.
        let is_renamed = crate::incarnation_number(cx.local.id()) > 0;
        if !self.is_returning() || (is_renamed && cx.local.replica().own_counter() == 0) {
            cx.local.resume_clock(clock);
        }
        // The node needs the idempotency keys of its sources as well as their events. Only a reply
        // without entries carries those keys.
        if self.targets.contains_key(&from) || answer.extent != Extent::KnowledgeOnly {
            return false;
        }
        let target = Arc::clone(&answer.knowledge);
        self.targets.insert(from, (sender, target));
        let sources: Vec<NodeId> = self.targets.keys().copied().collect();
        self.request_chunk(cx, &sources);
        true
    }

    /// Records a reply to a node that enters an epoch. Returns whether the sender is a new source,
    /// or has entered the epoch since its last reply.
    fn note_source_of_epoch<P: Policy>(
        &mut self,
        cx: &mut Context<P>,
        sender: ReplicaId,
        answer: &SyncAnswer<P::Cell>,
        (clock, is_sealed): (Timestamp, bool),
    ) -> bool {
        let (Some(entering), from) = (&mut self.entering, crate::node_of(sender)) else {
            return false;
        };
        let is_known = self.targets.contains_key(&from);
        let is_former = cx
            .members
            .former()
            .is_some_and(|(set, _)| set.contains(from));
        let is_new = answer.extent == Extent::KnowledgeOnly
            && match answer.reconciled {
                true => !entering.has_entered(from),
                false => is_sealed && is_former && !is_known,
            };
        if is_new || is_known {
            entering.note_events(answer.knowledge.base());
        }
        if is_new {
            entering.note_source(from, answer);
            if entering.is_newcomer {
                cx.local.resume_clock(clock);
            }
            self.targets
                .insert(from, (sender, Arc::clone(&answer.knowledge)));
        }
        is_new
    }

    /// Records a chunk of the full state transfer, and returns whether it is the requested one.
    #[must_use]
    pub(crate) fn note_chunk(&mut self, from: &Cut<Bytes>, next: Option<Cut<Bytes>>) -> bool {
        let is_requested = self.transfer.as_ref() == Some(from);
        if is_requested {
            self.transfer = next;
            self.reset_backoff();
        }
        is_requested
    }

    /// Requests whatever is still missing: sources, the next chunk, or entries.
    pub(super) fn request_missing<P: Policy>(&mut self, cx: &mut Context<P>) {
        let is_whole = self.is_returning() || self.is_entering();
        let repeats_hello = !is_whole && !self.has_enough_hellos(cx);
        let leavers = cx.members.leavers().into_iter().filter(|_| is_whole);
        let mut sources = Vec::new();
        for peer in cx.peers().all().chain(leavers) {
            let is_source = self.targets.contains_key(&peer);
            sources.extend(is_source.then_some(peer));
            // A sealed replica may have entered the epoch by now, and then suffices alone.
            let may_enter = self.entering.as_ref().is_some_and(|e| !e.has_entered(peer));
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
        if self.is_transferring() {
            return self.request_chunk(cx, &sources);
        }
        for (node, (_, target)) in &self.targets {
            if !cx.local.knowledge().includes(target) {
                cx.request_entries_unless_pending(*node);
            }
        }
    }

    /// Sends the request that follows an anti-entropy reply, unless a transfer is running.
    pub(crate) fn follow_up<P: Policy>(
        &mut self,
        cx: &mut Context<P>,
        from: NodeId,
        extent: Extent,
    ) {
        if self.is_transferring() {
            return;
        }
        let target = self.targets.get(&from).map(|(_, target)| target);
        let unmet = target.filter(|target| !cx.local.knowledge().includes(target));
        let needs_transfer = match (extent, unmet) {
            // The source's log does not reach back to the local data.
            (Extent::Truncated, _) => true,
            // No event is missing, yet the target is not met. The source has closed a writer, and
            // only a transfer conveys that.
            (Extent::Complete, Some(target)) => {
                cx.local.replica().lacking(target.base()).is_empty()
            }
            (Extent::KnowledgeOnly, Some(_)) => return cx.request_entries(from),
            _ => false,
        };
        if needs_transfer && self.entering.as_ref().is_none_or(Entering::has_waited) {
            self.transfer = Some(Cut::BelowAll);
            self.transfer_source = Some(from);
            self.reset_backoff();
            self.request_chunk(cx, &[from]);
        }
    }

    /// Requests the next chunk of the full state transfer, unless one is in flight.
    ///
    /// Prefers a source that knows something that this node lacks. All sources may have the same
    /// entries while only one of them has closed a writer.
    fn request_chunk<P: Policy>(&mut self, cx: &mut Context<P>, sources: &[NodeId]) {
        let (now_ms, timeout_ms) = (cx.now.elapsed_ms, 2 * cx.config.sync_interval_ms);
        let Some(cut) = self.transfer.clone() else {
            return;
        };
        if self.chunk_requests.is_pending(now_ms, timeout_ms) || sources.is_empty() {
            return;
        }
        if self.chunk_requests.lacks_reply() {
            self.transfer_source = None;
        }
        self.chunk_requests.note_request(now_ms);
        let knows_more = |peer: &NodeId| {
            let target = self.targets.get(peer);
            target.is_none_or(|(_, target)| !cx.local.knowledge().includes(target))
        };
        let helpful: Vec<NodeId> = sources.iter().copied().filter(knows_more).collect();
        let sources = match helpful.is_empty() {
            true => sources,
            false => &helpful,
        };
        let next = cx.members.peers_mut().next_round_robin();
        let mut choices = self.transfer_source.into_iter().chain(next);
        let source = choices.find(|n| sources.contains(n)).unwrap_or(sources[0]);
        cx.send(source, Message::TransferRequest { from: cut });
    }

    /// Returns the configured number of sources or confirmations.
    ///
    /// The number is lower if an operator has accepted loss, or if a rejoining node has too few
    /// peers with data.
    fn sources_needed<P: Policy>(&self, cx: &Context<P>) -> usize {
        if let Some(returning) = &self.returning {
            if cx.members.has_role(Role::Leaver) {
                return 0;
            }
            let has_data = |peer: &NodeId| !returning.without_data.contains(peer);
            let with_data = cx.peers().all().filter(has_data).count();
            return cx.config.confirmations_needed().min(with_data);
        }
        let needed = cx.config.sources_needed();
        match self.is_loss_accepted {
            true => needed.min(self.reconciled_peers()),
            // A sole replica waits until it is sure that the partition has not gained others.
            false => needed.max(usize::from(cx.doubts_layout)),
        }
    }

    /// Returns the sources whose reported events this node has.
    fn covered<P: Policy>(&self, cx: &Context<P>) -> Vec<NodeId> {
        let (own, targets) = (cx.local.knowledge(), self.targets.iter());
        let covered = targets.filter(|(_, (_, target))| own.includes(target));
        covered.map(|(node, _)| *node).collect()
    }

    /// Returns whether enough replicas of the previous epoch have confirmed the data of a rejoining
    /// node, if it was one of them. The new replicas rely on it for what it acknowledged then.
    fn is_confirmed_by_former<P: Policy>(&self, cx: &Context<P>) -> bool {
        let (Some((former, _)), Some(returning)) = (cx.members.former(), &self.returning) else {
            return true;
        };
        let own = cx.config.node;
        let has_data = |node: &NodeId| *node != own && !returning.without_data.contains(node);
        let with_data = former.nodes().filter(has_data).count();
        let covered = self.covered(cx).into_iter().filter(|n| former.contains(*n));
        !former.contains(own) || covered.count() >= former.quorums().meeting_writes().min(with_data)
    }

    fn reconciled_peers(&self) -> usize {
        self.hellos.values().filter(|is| **is).count()
    }
}
