//! A quorum read, from the request to the reply.
//!
//! ```text
//! client         coordinator                        other replicas
//!   | -- get -->   1. start_read
//!   |              2. open               -- Read -->   3. answer_read
//!   |              4. handle_read_answer  <-- ReadAnswer --
//!   | <- Read --   5. end_query          -- Repair -->  (those that differ)
//! ```
//!
//! The coordinator sends a digest of its own value. A replica with the same value normally replies
//! without data, and any other sends its state. The coordinator joins each reply into its own map.
//! Once it has merged `R` states, including its own, the result is simply its own value. It then
//! sends that value to the replicas that had another (read repair).
//!
//! This file has the plain case, in that order. Steps 2 to 4 are the *query phase*, with which
//! other requests begin too. A read's [`Purpose`] says what follows:
//!
//! | If | Then |
//! |---|---|
//! | the level is `Linearizable` | the result is written back first: [`linearizable`] |
//! | the level is `Sloppy` | the read also asks stand-ins: [`sloppy`] |
//! | the client has a session | all replicas send their states, and the read waits for the session's writes: [`sessions`] |
//! | a reply changes a value with concurrent writes | replicas that sent no data are asked again: `requery_digest_replies` |
//! | a value with concurrent writes is large | replies carry only changes, and anti-entropy does the repair |
//! | a replica is silent | the query is sent again until its deadline: [`interruptions`] |
//! | the query precedes a write | [`ordering`] or [`retries`] goes on |
//! | it precedes a *round*: the operations that wait for one key | [`atomic`] executes them |
//!
//! [`linearizable`]: super::linearizable
//! [`sloppy`]: super::sloppy
//! [`interruptions`]: super::interruptions
//! [`ordering`]: super::ordering
//! [`retries`]: super::retries
//! [`atomic`]: super::atomic

use bytes::Bytes;
use crdt::causal::{CausalContext, Cell as _};
use crdt::store::Listing;
use std::sync::Arc;

use super::limits::{check_reachable, replicas_needed};
use super::sessions;
use super::state::{Coordinator, PendingRead, PendingReads, Purpose, Reader, Timer};
use crate::api::panics::caught;
use crate::api::{
    Floor, Level, Met, NodeId, OperationAnswer, OperationId, Outcome, Policy, RequestError,
};
use crate::protocol::message::{Message, StoreListing};
use crate::protocol::partition::Partition;
use crate::protocol::partition::clock_skew;
use crate::protocol::partition::context::Context;

/// The digest of a key without live events.
const EMPTY_DIGEST: u128 = 0;

/// The fields of a [`Message::Read`].
pub(crate) struct Query {
    /// The number of the read at its coordinator.
    pub(crate) read: u64,
    pub(crate) key: Bytes,
    /// The digest of the key's live events at the coordinator.
    pub(crate) held: u128,
    /// Whether to send the state and the causal context even if the digest is the same.
    pub(crate) with_knowledge: bool,
    /// The idempotency key that a retried write asks about.
    pub(crate) operation: Option<OperationId>,
    /// The key's causal context at the coordinator, if it accepts a delta.
    pub(crate) known: Option<Arc<CausalContext>>,
}

impl<P: Policy> Coordinator<P> {
    /// Step 1: starts a client's read. Replies at once if the local state suffices.
    ///
    /// `floor` holds the writes that the client's session has seen, which the result must include.
    pub(super) fn start_read(
        &mut self,
        cx: &mut Context<P>,
        reader: Reader<P::Write>,
        key: Bytes,
        level: Level,
        floor: Floor,
        timer: Timer,
    ) {
        let request = reader.request;
        if let Err(error) = sessions::check_nothing_lost(cx, &floor) {
            return cx.reply(request, Err(error));
        }
        let needed = match level {
            // `missing_sloppy_replies` has the rule for the other nodes.
            Level::Sloppy => 1,
            _ => replicas_needed(&cx.config, level, cx.config.read_quorum),
        };
        let met = Met::asked(level, &floor);
        let is_satisfied = floor.context.is_empty() || sessions::is_satisfied(cx, &key, &floor);
        if needed == 1 && !matches!(level, Level::Linearizable | Level::Sloppy) && is_satisfied {
            return cx.reply(request, reader.outcome(cx, &key, 1, met));
        }
        cx.counters.session_waits += u64::from(!is_satisfied);
        let purpose = match level {
            Level::Linearizable => Purpose::Linearize(reader),
            _ => Purpose::Reply(reader),
        };
        self.query(cx, purpose, key, needed, (floor, met), timer);
    }

    /// Opens a read, and carries out its purpose at once if no reply is needed.
    pub(super) fn query(
        &mut self,
        cx: &mut Context<P>,
        purpose: Purpose<P>,
        key: Bytes,
        needed: usize,
        session: (Floor, Met),
        timer: Timer,
    ) {
        if let Some(read) = self.reads.open(cx, purpose, key, needed, session, timer) {
            self.finish_read(cx, read);
        }
    }
}

impl<P: Policy> PendingReads<P> {
    /// Step 2: sends a query for `key` to other replicas, and waits for `needed` replicas in total.
    /// Returns the number of the read, or `None` if its request has failed.
    fn open(
        &mut self,
        cx: &mut Context<P>,
        purpose: Purpose<P>,
        key: Bytes,
        needed: usize,
        (floor, met): (Floor, Met),
        timer: Timer,
    ) -> Option<u64> {
        let must_reach = match purpose {
            Purpose::Linearize(_) => needed.max(cx.config.write_quorum as usize),
            _ => needed,
        };
        if let Err(error) = check_reachable(cx, must_reach) {
            cx.reply(purpose.request(), Err(error));
            return None;
        }
        // A digest does not show which events a replica has seen, which other purposes need.
        let digest_suffices = matches!(purpose, Purpose::Reply(_)) || purpose.is_round();
        // `track` starts to record the changes of a large value with concurrent writes, and returns
        // whether the key has one.
        let is_large = !matches!(purpose, Purpose::Retry(_)) && cx.local.track(&key);
        let mut pending = PendingRead {
            with_knowledge: !floor.is_bottom() || !digest_suffices,
            queried_digest: cx.local.live_digest(&key),
            known: is_large.then(|| Arc::new(cx.local.replica().events_of_key(&key))),
            floor,
            met,
            ..PendingRead::new(purpose, key, needed, timer)
        };
        // A hedged read first queries only as many replicas as it needs.
        if self.hedging.is_on && pending.may_hedge(cx) {
            pending.hedge = self.hedging.choose(cx, needed);
        }
        let first = pending.hedge.as_ref().map(|hedge| hedge.queried.clone());
        let (read, query) = self.insert(pending);
        let is_first = |peer: &NodeId| first.as_ref().is_none_or(|first| first.contains(peer));
        for peer in cx.peers().all().filter(is_first) {
            cx.send(peer, query.clone());
        }
        self.query_stand_ins_if_needed(cx, read);
        Some(read)
    }
}

impl<P: Policy> Coordinator<P> {
    /// Step 3, at another replica: replies to a query. The replica must be serving.
    pub(crate) fn answer_read(&mut self, cx: &mut Context<P>, from: NodeId, query: Query) {
        let Some(id) = query.operation else {
            return send_state(cx, from, query, None);
        };
        if let Some(report) = self.report_operation(cx, from, id) {
            send_state(cx, from, query, Some(report));
        }
    }
}

/// Replies with the local state of a key. Omits the state if the coordinator has the same.
pub(super) fn send_state<P: Policy>(
    cx: &mut Context<P>,
    to: NodeId,
    query: Query,
    operation: Option<OperationAnswer>,
) {
    let Query {
        read,
        key,
        with_knowledge,
        ..
    } = query;
    let mut known = query.known;
    if known.is_some() && !cx.local.track(&key) {
        // Only a large value travels as a delta.
        known = None;
    }
    let is_same = !with_knowledge && cx.local.live_digest(&key) == query.held;
    let listing = (!is_same).then(|| {
        match known.and_then(|known| cx.local.changes_since(&key, &known, with_knowledge)) {
            Some(delta) => delta,
            None if with_knowledge => cx.local.replica().list_known(key),
            None => cx.local.replica().list_key(key),
        }
    });
    let answer = Message::ReadAnswer {
        read,
        listing: listing.map(Arc::new),
        operation,
    };
    cx.send(to, answer);
}

impl<P: Policy> Partition<P> {
    /// Step 4: merges a replica's reply. Without a `listing`, the replica has the queried digest.
    ///
    /// `operation` is the replica's report for a retry, and whether its view equalled this node's.
    pub(in crate::protocol::partition) fn handle_read_answer(
        &mut self,
        from: NodeId,
        read: u64,
        listing: Option<&StoreListing<P::Cell>>,
        operation: Option<(OperationAnswer, bool)>,
    ) {
        let reads = &mut self.coordinator.reads;
        if !reads.note_reply(&mut self.cx, from, read, listing, operation) {
            return;
        }
        if let Some(listing) = listing {
            self.join(listing);
        }
        let cx = &mut self.cx;
        self.coordinator.reads.requery_digest_replies(cx, read);
        self.coordinator.finish_read(cx, read);
    }
}

impl<P: Policy> Coordinator<P> {
    /// Carries out the purpose of a read if enough replicas have replied.
    pub(super) fn finish_read(&mut self, cx: &mut Context<P>, read: u64) {
        let Some(pending) = self.reads.get(read).filter(|it| it.has_enough_replies(cx)) else {
            return;
        };
        match pending.purpose {
            // A read without a purpose has completed, and stays to repair late replicas.
            Some(Purpose::Reply(_) | Purpose::Write(_) | Purpose::Round(_)) | None => {
                self.end_query(cx, read);
            }
            Some(Purpose::Linearize(_)) => self.linearize(cx, read),
            Some(Purpose::Ballot(..)) => self.execute_atomically(cx, read),
            Some(Purpose::Retry(_)) => self.finish_retry(cx, read),
            // The query phase is over, so this reply is late.
            Some(Purpose::WriteBack(_)) => {}
        }
    }

    /// Step 5: repairs the replicas that differ, and replies to the client or starts its write.
    fn end_query(&mut self, cx: &mut Context<P>, read: u64) {
        let Some(pending) = self.reads.get_mut(read) else {
            return;
        };
        let key = pending.key.clone();
        let met = pending.met;
        let replicas = pending.merged();
        debug_assert!(replicas >= pending.needed, "a result needs its quorum");
        // This must precede the repair, after which every replica counts as having the local state.
        let is_round = matches!(pending.purpose, Some(Purpose::Round(_)));
        let is_stored = is_round && (P::BY_TIME || is_at_write_quorum(cx, pending));
        repair(cx, pending);

        let is_silent = |peer| !pending.replies.contains_key(&peer) && pending.has_queried(peer);
        let awaits_replies = cx.peers().reachable().any(is_silent);
        match self
            .reads
            .complete(read, awaits_replies, cx.config.max_pending)
        {
            Some(Purpose::Reply(reader)) => {
                cx.reply(reader.request, reader.outcome(cx, &key, replicas, met));
            }
            Some(Purpose::Write(write)) => self.start_write(cx, &write),
            Some(Purpose::Round(_)) => self.execute_after_read(cx, &key, is_stored),
            _ => {}
        }
    }
}

/// Sends the local state of the key to each replica whose reply differs from it. Large values are
/// left to anti-entropy, which sends only their changes.
fn repair<P: Policy>(cx: &mut Context<P>, pending: &mut PendingRead<P>) {
    let is_large = pending.known.is_some();
    if is_large {
        return;
    }
    // A late reply that equals the others lacks only later writes, which are on their way.
    let mut digests = pending.replies.values();
    let is_late = pending.is_completed() && digests.len() > 1;
    let first = digests.next();
    if is_late && digests.all(|digest| Some(digest) == first) {
        return;
    }
    let live = cx.local.live_digest(&pending.key);
    for (node, digest) in &mut pending.replies {
        // For the rest of this read, a repaired replica counts as having the local state.
        if std::mem::replace(digest, live) != live {
            cx.counters.read_repairs += 1;
            let listing = Arc::new(cx.local.replica().list_key(pending.key.clone()));
            cx.send(*node, Message::Repair { listing });
        }
    }
}

impl<P: Policy> PendingReads<P> {
    /// Records the digest of a reply. Returns whether the reply counts, and must be joined.
    #[must_use]
    fn note_reply(
        &mut self,
        cx: &mut Context<P>,
        from: NodeId,
        read: u64,
        listing: Option<&StoreListing<P::Cell>>,
        operation: Option<(OperationAnswer, bool)>,
    ) -> bool {
        let is_hedging = self.hedging.is_on;
        let Some(pending) = self.get_mut(read) else {
            return false;
        };
        let digest = match listing {
            Some(Listing::Key(state)) if *state.key() == pending.key => {
                crdt::causal::live_digest(state.cell())
            }
            Some(_) => return false,
            // The replica was queried before the read needed its full state.
            None if pending.with_knowledge && pending.purpose.is_some() => {
                cx.send(from, pending.query(read));
                return false;
            }
            None => pending.queried_digest,
        };
        let is_first = pending.replies.insert(from, digest).is_none();
        if let (Some(Purpose::Retry(retry)), Some((answer, is_current))) =
            (&mut pending.purpose, operation)
        {
            retry.note(from, answer, is_current);
        }
        // Only the reply that completes the quorum is a sample. Any longer wait has another cause.
        let awaited = if pending.is_sloppy() {
            cx.reachable_replicas()
        } else {
            pending.needed
        };
        if is_first && pending.merged() == awaited {
            pending.timer.record_completion(cx);
            if is_hedging && pending.hedge.is_none() && pending.may_hedge(cx) {
                self.hedging.fastest = pending.replies.keys().copied().collect();
            }
        }
        true
    }

    /// Queries the replicas again whose digest matched ours, if our value has changed since.
    ///
    /// For example, A and B hold only `x`. B has also seen the concurrent `y` and its removal, and
    /// C still holds `y`. B's reply without data hides the removal, so A would return C's `y`.
    ///
    /// A last-writer-wins entry (`PROVES_ITSELF`) needs no second query. Every write that the
    /// replica has seen lost to the entry that matched, and so also to our newer one. An empty key
    /// has no such entry.
    fn requery_digest_replies(&mut self, cx: &mut Context<P>, read: u64) {
        let Some(pending) = self.get_mut(read) else {
            return;
        };
        let queried = pending.queried_digest;
        let is_ordered = P::Cell::PROVES_ITSELF && queried != EMPTY_DIGEST;
        let replies_suffice = pending.with_knowledge || pending.is_completed() || is_ordered;
        if replies_suffice || cx.local.live_digest(&pending.key) == queried {
            return;
        }
        pending.with_knowledge = true;
        let replies = pending.replies.iter();
        let digest_only: Vec<NodeId> = replies
            .filter_map(|(replica, digest)| (*digest == queried).then_some(*replica))
            .collect();
        for replica in digest_only {
            pending.replies.remove(&replica);
            cx.send(replica, pending.query(read));
        }
    }
}

impl<P: Policy> PendingRead<P> {
    /// Returns whether the query phase can end: a quorum has replied, and the session's writes are
    /// here.
    fn has_enough_replies(&self, cx: &Context<P>) -> bool {
        self.merged() >= self.needed
            && self.missing_sloppy_replies(cx) == 0
            && (self.is_completed() || sessions::is_satisfied(cx, &self.key, &self.floor))
    }
}

impl<W> Reader<W> {
    /// Returns the result of the read, which has merged the states of `replicas` replicas.
    pub(super) fn outcome<P: Policy<Write = W>>(
        &self,
        cx: &Context<P>,
        key: &Bytes,
        replicas: usize,
        met: Met,
    ) -> Result<Outcome<P::Cell>, RequestError> {
        let query = self.query.as_deref();
        clock_skew::check_deadline(cx, key)?;
        caught::<P, _>(|| sessions::read_outcome(cx, key, query, (replicas, met), cx.now.unix_ms))
    }
}

/// Returns whether as many replicas as a write needs have replied with the local state of the key.
fn is_at_write_quorum<P: Policy>(cx: &Context<P>, pending: &PendingRead<P>) -> bool {
    let holders = pending.holders_of(cx.local.live_digest(&pending.key));
    holders >= replicas_needed(&cx.config, pending.met.level, cx.config.write_quorum)
}
