//! Coordinating reads, with read repair.
//!
//! A read queries the replicas and merges their replies into the local map. It can also be the
//! first phase of a linearizable read, a write or a retry: see [`Purpose`].

use bytes::Bytes;
use crdt::{Cell, Listing};
use std::collections::BTreeMap;
use std::sync::Arc;

use super::pending_reads::{PendingRead, Purpose, Reader};
use super::{Context, Coordinator, Timer, check_reachable, replicas_needed, sessions};
use crate::api::panics::caught;
use crate::protocol::message::{Message, StoreListing};
use crate::{Floor, Level, Met, NodeId, OperationAnswer, Outcome, Policy, RequestError};

impl<P: Policy> Coordinator<P> {
    /// Starts a client's read. Replies at once if the local state suffices.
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
            Level::Sloppy => cx.reachable_replicas(),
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

    /// Sends a query for `key` to other replicas, and waits for `needed` replicas in total.
    pub(super) fn query(
        &mut self,
        cx: &mut Context<P>,
        purpose: Purpose<P>,
        key: Bytes,
        needed: usize,
        (floor, met): (Floor, Met),
        timer: Timer,
    ) {
        let must_reach = match purpose {
            Purpose::Linearize(_) => needed.max(cx.config.write_quorum as usize),
            _ => needed,
        };
        if let Err(error) = check_reachable(cx, must_reach) {
            return cx.reply(purpose.request(), Err(error));
        }
        let is_plain = matches!(purpose, Purpose::Reply(_) | Purpose::Round { .. });
        let is_large = !matches!(purpose, Purpose::Retry(_)) && cx.local.track(&key);
        let mut pending = PendingRead {
            with_knowledge: !floor.is_bottom() || !is_plain,
            queried_digest: cx.local.live_digest(&key),
            known: is_large.then(|| Arc::new(cx.local.replica().events_of_key(&key))),
            floor,
            met,
            ..PendingRead::new(purpose, key, needed, timer)
        };
        pending.hedge = self.hedging.choose(cx, &pending, self.response_time);
        let first = pending.hedge.as_ref().map(|hedge| hedge.queried.clone());
        let (read, query) = self.reads.insert(pending);
        let is_first = |peer: &NodeId| first.as_ref().is_none_or(|first| first.contains(peer));
        for peer in cx.peers().all().filter(is_first) {
            cx.send(peer, query.clone());
        }
        if met.level == Level::Sloppy && needed < cx.config.replication_factor as usize {
            self.query_stand_ins(cx, read);
        }
        self.finish_read(cx, read);
    }

    /// Records a replica's reply to a read, and returns whether the reply counts.
    ///
    /// If it does, the caller must join `listing` and then call
    /// [`continue_read`](Self::continue_read). `operation` is the replica's report for a retry, and
    /// whether the replica's view equalled this node's.
    #[must_use]
    pub(crate) fn note_read_reply(
        &mut self,
        cx: &mut Context<P>,
        from: NodeId,
        read: u64,
        listing: Option<&StoreListing<P::Cell>>,
        operation: Option<(OperationAnswer, bool)>,
    ) -> bool {
        let Some(pending) = self.reads.get_mut(read) else {
            return false;
        };
        let digest = match listing {
            Some(Listing::Key(l)) if *l.key() == pending.key => crdt::live_digest(l.cell()),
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
            self.response_time.record(pending.timer.elapsed_ms(cx.now));
            self.hedging.note_quorum(cx, pending);
        }
        true
    }

    /// Continues a read after a reply has been merged into the local map.
    pub(crate) fn continue_read(&mut self, cx: &mut Context<P>, read: u64) {
        self.requery_digest_replies(cx, read);
        self.finish_read(cx, read);
    }

    /// Queries the replicas again whose digest matched ours, if our value has changed since.
    ///
    /// Such a replica may know that the value we now hold was overwritten, and a digest-only reply
    /// does not say so. An entry with totally ordered writes ([`Cell::PROVES_ITSELF`]) needs no
    /// second round: every write that the replica has seen lost to that entry, and so also to our
    /// newer one.
    fn requery_digest_replies(&mut self, cx: &mut Context<P>, read: u64) {
        let Some(pending) = self.reads.get_mut(read) else {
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

    /// Carries out the purpose of a read if enough replicas have replied, and repairs those that
    /// differ. Forgets the read once all queried and reachable replicas have replied.
    pub(super) fn finish_read(&mut self, cx: &mut Context<P>, read: u64) {
        let Some(pending) = self.reads.get_mut(read) else {
            return;
        };
        let replicas = pending.replies.len() + 1;
        if replicas < pending.needed || pending.sloppy.is_waiting() {
            return;
        }
        let (key, met) = (pending.key.clone(), pending.met);
        if pending.purpose.is_some() && !sessions::is_satisfied(cx, &key, &pending.floor) {
            return;
        }
        match pending.purpose {
            Some(Purpose::Linearize(_)) => return self.start_write_back(cx, read),
            Some(Purpose::Round {
                ballot: Some(_), ..
            }) => return self.execute_atomically(cx, read),
            Some(Purpose::Retry(_)) => return self.finish_retry(cx, read),
            Some(Purpose::WriteBack(_)) => return,
            Some(Purpose::Reply(_) | Purpose::Write(_) | Purpose::Round { .. }) | None => {}
        }
        let is_round = matches!(pending.purpose, Some(Purpose::Round { .. }));
        let is_stored = is_round && (P::BY_TIME || is_at_write_quorum(cx, pending));
        repair(cx, pending);
        let is_silent = |peer| !pending.replies.contains_key(&peer) && pending.has_queried(peer);
        let awaits_replies = cx.peers().reachable().any(is_silent);
        let limit = cx.config.max_pending;
        match self.reads.complete(read, awaits_replies, limit) {
            Some(Purpose::Reply(reader)) => {
                cx.reply(reader.request, reader.outcome(cx, &key, replicas, met));
            }
            Some(Purpose::Round { .. }) => self.execute_after_read(cx, &key, is_stored),
            Some(Purpose::Write(write)) => self.start_write(cx, &write),
            _ => {}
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
    let live = cx.local.live_digest(&pending.key);
    let holders = pending.replies.values().filter(|it| **it == live).count() + 1;
    holders >= replicas_needed(&cx.config, pending.met.level, cx.config.write_quorum)
}

/// Sends the local state of the key to each replica whose reply differs from it. Large values are
/// left to anti-entropy, which sends only their changes.
fn repair<P: Policy>(cx: &mut Context<P>, pending: &mut PendingRead<P>) {
    if pending.known.is_some() {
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
