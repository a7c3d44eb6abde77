//! Coordinating reads, with read repair.
//!
//! A read queries the replicas and merges their replies into the local map. It can also be the
//! first phase of a linearizable read, a write or a retry: see [`Purpose`].

use bytes::Bytes;
use crdt::causal::{Cell, Dot};
use crdt::store::Listing;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::hedging::Hedge;
use super::jobs::Jobs;
use super::limits::{check_reachable, replicas_needed};
use super::pending_reads::{PendingRead, PendingReads, Purpose};
use super::requests::{NewWrite, Reader};
use super::responder::confirms;
use super::sessions;
use super::timer::Timer;
use super::write_backs::WriteBack;
use crate::api::panics::caught;
use crate::api::{Floor, Level, Met, NodeId, OperationAnswer, Outcome, Policy, RequestError};
use crate::protocol::message::{Message, StoreListing};
use crate::protocol::partition::context::Context;

/// What follows the query phase of a read that does more than reply to a client.
pub(super) enum NextPhase<P: Policy> {
    WriteBack,
    /// A quorum has promised a round's ballot.
    Ballot,
    Retry,
    /// Execute the round of `key`, which has no ballot.
    Execute {
        key: Bytes,
        is_stored: bool,
    },
    Write(Box<NewWrite<P::Write>>),
}

/// The reads whose timers have fired.
#[derive(Default)]
pub(super) struct DueReads<C> {
    pub(super) sloppy: Vec<u64>,
    /// The rounds whose ballots a replica has refused.
    pub(super) refused: Vec<u64>,
    pub(super) expired: Vec<u64>,
    /// The queries and the write-backs to retransmit, each with the time when it was first sent.
    pub(super) queries: Vec<(u64, NodeId, Message<C>)>,
    pub(super) write_backs: Vec<(u64, u64)>,
}

impl<P: Policy> PendingReads<P> {
    /// Sends a query for `key` to other replicas, and waits for `needed` replicas in total.
    /// Returns the number of the read, or `None` if its request has failed.
    pub(super) fn open(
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
        let is_plain = matches!(purpose, Purpose::Reply(_)) || purpose.is_round();
        let is_large = !matches!(purpose, Purpose::Retry(_)) && cx.local.track(&key);
        let mut pending = PendingRead {
            with_knowledge: !floor.is_bottom() || !is_plain,
            queried_digest: cx.local.live_digest(&key),
            known: is_large.then(|| Arc::new(cx.local.replica().events_of_key(&key))),
            floor,
            met,
            ..PendingRead::new(purpose, key, needed, timer)
        };
        if self.hedging.is_on && pending.may_hedge(cx) {
            pending.hedge = self.hedging.choose(cx, needed);
        }
        let first = pending.hedge.as_ref().map(|hedge| hedge.queried.clone());
        let (read, query) = self.insert(pending);
        let is_first = |peer: &NodeId| first.as_ref().is_none_or(|first| first.contains(peer));
        for peer in cx.peers().all().filter(is_first) {
            cx.send(peer, query.clone());
        }
        if met.level == Level::Sloppy && needed < cx.config.replication_factor as usize {
            self.query_stand_ins(cx, read);
        }
        Some(read)
    }

    /// Records a replica's reply to a read, and returns whether the reply counts.
    ///
    /// If it does, the caller must join `listing` and then call `Coordinator::continue_read`.
    /// `operation` is the replica's report for a retry, and whether its view equalled this node's.
    #[must_use]
    pub(crate) fn note_reply(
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
            Some(Listing::Key(l)) if *l.key() == pending.key => crdt::causal::live_digest(l.cell()),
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
        if is_first && pending.replies.len() + 1 == pending.needed {
            pending.timer.record_completion(cx);
            if is_hedging && pending.hedge.is_none() && pending.may_hedge(cx) {
                self.hedging.fastest = pending.replies.keys().copied().collect();
            }
        }
        true
    }

    /// Queries the replicas again whose digest matched ours, if our value has changed since.
    ///
    /// Such a replica may know that the value we now hold was overwritten, and a digest-only reply
    /// does not say so. An entry with totally ordered writes ([`Cell::PROVES_ITSELF`]) needs no
    /// second round: every write that the replica has seen lost to that entry, and so also to our
    /// newer one.
    pub(super) fn requery_digest_replies(&mut self, cx: &mut Context<P>, read: u64) {
        let Some(pending) = self.get_mut(read) else {
            return;
        };
        let queried = pending.queried_digest;
        let is_ordered = P::Cell::PROVES_ITSELF && queried != 0;
        let replies_suffice = pending.with_knowledge || pending.purpose.is_none() || is_ordered;
        if replies_suffice || cx.local.live_digest(&pending.key) == queried {
            return;
        }
        pending.with_knowledge = true;
        let (digest_only, full): (BTreeMap<_, _>, _) = std::mem::take(&mut pending.replies)
            .into_iter()
            .partition(|(_, digest)| *digest == queried);
        pending.replies = full;
        for replica in digest_only.into_keys() {
            cx.send(replica, pending.query(read));
        }
    }

    /// Ends the query phase of a read if enough replicas have replied, and repairs those that
    /// differ. Forgets the read once all queried and reachable replicas have replied.
    pub(super) fn poll(&mut self, cx: &mut Context<P>, read: u64) -> Option<NextPhase<P>> {
        let pending = self.get_mut(read)?;
        let replicas = pending.replies.len() + 1;
        if replicas < pending.needed || pending.sloppy.is_waiting() {
            return None;
        }
        let key = pending.key.clone();
        let met = pending.met;
        if pending.purpose.is_some() && !sessions::is_satisfied(cx, &key, &pending.floor) {
            return None;
        }
        match pending.purpose {
            Some(Purpose::Linearize(_)) => return Some(NextPhase::WriteBack),
            Some(Purpose::Ballot(..)) => return Some(NextPhase::Ballot),
            Some(Purpose::Retry(_)) => return Some(NextPhase::Retry),
            Some(Purpose::WriteBack(_)) => return None,
            Some(Purpose::Reply(_) | Purpose::Write(_) | Purpose::Round(_)) | None => {}
        }
        let is_round = matches!(pending.purpose, Some(Purpose::Round(_)));
        let is_stored = is_round && (P::BY_TIME || is_at_write_quorum(cx, pending));
        repair(cx, pending);
        let is_silent = |peer| !pending.replies.contains_key(&peer) && pending.has_queried(peer);
        let awaits_replies = cx.peers().reachable().any(is_silent);
        match self.complete(read, awaits_replies, cx.config.max_pending) {
            Some(Purpose::Reply(reader)) => {
                cx.reply(reader.request, reader.outcome(cx, &key, replicas, met));
                None
            }
            Some(Purpose::Round(_)) => Some(NextPhase::Execute { key, is_stored }),
            Some(Purpose::Write(write)) => Some(NextPhase::Write(write)),
            _ => None,
        }
    }

    /// Collects the promises for a ballot again, now that the key has the digest `live`.
    pub(super) fn prepare_again(&mut self, cx: &mut Context<P>, read: u64, live: u128) {
        if let Some(mut pending) = self.remove(read) {
            pending.replies.clear();
            pending.refusals.clear();
            pending.queried_digest = live;
            let (_, query) = self.insert(pending);
            cx.send_to_peers(&query);
        }
    }

    /// Advances all timers, and sends the queries of overdue hedged reads.
    pub(super) fn run_timers(&mut self, cx: &mut Context<P>) -> DueReads<P::Cell> {
        let mut due = DueReads::default();
        let mut due_ms = None;
        due.sloppy =
            self.select(|read| read.is_sloppy() && cx.now.elapsed_ms >= read.timer.next_ms());
        for (read, pending) in self.iter_mut() {
            if pending.timer.has_expired(cx.now) {
                due.expired.push(read);
                continue;
            }
            let resending = &mut pending.timer.resending;
            if cx.fetcher.is_busy(cx.now.elapsed_ms) {
                resending.await_reply(&cx.config, cx.now.elapsed_ms);
            }
            let resends = resending.take_due(cx.now.elapsed_ms);
            let sent_ms = resending.sent_ms;
            let is_open = pending.purpose.is_some();
            let is_due = |hedge: &mut Hedge| is_open && hedge.due_ms <= cx.now.elapsed_ms;
            if let Some(hedge) = pending.hedge.take_if(is_due)
                && !resends
            {
                for peer in cx.peers().all().filter(|it| !hedge.queried.contains(it)) {
                    cx.send(peer, pending.query(read));
                }
            }
            pending.schedule(&mut due_ms);
            match &pending.purpose {
                Some(Purpose::WriteBack(_)) if resends => due.write_backs.push((sent_ms, read)),
                Some(_) if resends && !pending.refusals.is_empty() => due.refused.push(read),
                Some(purpose) if resends => {
                    // A replica that has replied may know more by now. A session or a retry may be
                    // waiting for that.
                    let to_all = !pending.floor.is_bottom() || matches!(purpose, Purpose::Retry(_));
                    let is_queried = |peer: &NodeId| to_all || !pending.replies.contains_key(peer);
                    let peers = cx.peers().all().filter(is_queried);
                    due.queries
                        .extend(peers.map(|peer| (sent_ms, peer, pending.query(read))));
                }
                _ => {}
            }
        }
        self.due_ms = due_ms;
        due
    }

    /// Drops the replies to a read. Returns `false` if it is a write-back that this node may no
    /// longer confirm.
    pub(super) fn reset(&mut self, cx: &Context<P>, read: u64, jobs: &Jobs<P>) -> bool {
        let Some(pending) = self.get_mut(read) else {
            return false;
        };
        pending.replies.clear();
        pending.refusals.clear();
        pending.hedge = None;
        let config = &cx.config;
        let round = pending.purpose.as_ref().filter(|it| it.is_round());
        let first = round.and_then(|_| jobs.job(&pending.key, 0));
        let level = first.map_or(pending.met.level, |job| job.met.level);
        let writers = replicas_needed(config, level, config.write_quorum);
        let writers = writers.max(config.write_quorum as usize);
        let mut is_confirmed = true;
        pending.needed = match &mut pending.purpose {
            Some(Purpose::Retry(retry)) => {
                retry.forget_reports();
                1
            }
            Some(Purpose::WriteBack(back)) => {
                is_confirmed = back.start_again(cx);
                writers
            }
            Some(Purpose::Ballot(..)) => writers,
            Some(Purpose::Write(_)) if level != Level::One => config.read_quorum as usize,
            _ => replicas_needed(config, level, config.read_quorum),
        };
        is_confirmed
    }

    /// Fixes the result of a linearizable read, and returns whether this node confirms it.
    pub(super) fn start_write_back(
        &mut self,
        cx: &Context<P>,
        read: u64,
        jobs: &Jobs<P>,
    ) -> Option<bool> {
        let pending = self.get_mut(read)?;
        let Some(Purpose::Linearize(reader)) = pending.purpose.take() else {
            return None;
        };
        let outcome = reader.outcome(cx, &pending.key, pending.replies.len() + 1, pending.met);
        // The causal context lets the listing say that the key is absent.
        let listing = Arc::new(cx.local.replica().list_known(pending.key.clone()));
        // This write-back must not overtake that of a round, because it would end the reservations.
        let round = jobs.round(&pending.key);
        let is_confirmed = confirms(cx, &listing) && round.is_none_or(|r| r.results.is_empty());
        let mut back = WriteBack::new(reader.request, listing);
        back.read = Some((reader, outcome));
        pending.purpose = Some(Purpose::WriteBack(Box::new(back)));
        pending.needed = cx.config.write_quorum as usize;
        pending.timer.resending.sent_ms = cx.now.elapsed_ms;
        Some(is_confirmed)
    }
}

impl<P: Policy> PendingRead<P> {
    /// Returns the most specific error that applies to a read that cannot complete.
    pub(super) fn failure(
        &self,
        cx: &Context<P>,
        too_few: impl Fn(usize, usize) -> RequestError,
    ) -> RequestError {
        if let Some(Purpose::Retry(retry)) = &self.purpose {
            return retry.failure(cx.config.replication_factor);
        }
        let answered = self.answered();
        let known = cx.local.replica().events_of_key(&self.key);
        let missing = self.floor.context.difference(&known);
        let lost = sessions::check_nothing_lost(cx, &self.floor);
        match (lost, missing.ranges().next()) {
            (Err(lost), _) => lost,
            (Ok(()), Some(first)) if answered >= self.needed => RequestError::SessionUnmet {
                partition: cx.config.partition,
                missing: missing.event_count(),
                first: Dot::new(first.replica, first.first).to_string(),
                answered,
            },
            _ => too_few(answered, self.needed),
        }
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
        caught::<P, _>(|| sessions::read_outcome(cx, key, query, (replicas, met), cx.now.unix_ms))
    }
}

/// Returns whether as many replicas as a write needs have replied with the local state of the key.
fn is_at_write_quorum<P: Policy>(cx: &Context<P>, pending: &PendingRead<P>) -> bool {
    let holders = pending.holders_of(cx.local.live_digest(&pending.key));
    holders >= replicas_needed(&cx.config, pending.met.level, cx.config.write_quorum)
}

/// Sends the local state of the key to each replica whose reply differs from it. Large values are
/// left to anti-entropy, which sends only their changes.
fn repair<P: Policy>(cx: &mut Context<P>, pending: &mut PendingRead<P>) {
    // A late reply that equals the others lacks only later writes, which are on their way.
    let mut digests = pending.replies.values();
    let is_late = pending.purpose.is_none() && digests.len() > 1;
    let first = digests.next();
    if pending.known.is_some() || (is_late && digests.all(|digest| Some(digest) == first)) {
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
