//! Timeouts, aborts and new epochs, which affect all requests in flight.
//!
//! Replies count within one epoch only. In a new epoch, a request therefore drops its replies and
//! asks the new replicas, with the same event or ballot. Until this node has entered the epoch, its
//! own state counts for nothing either, so the requests can only time out.

use bytes::Bytes;
use crdt::causal::Dot;
use crdt::store::Listing;

use super::limits::replicas_needed;
use super::sessions;
use super::sloppy;
use super::state::{Coordinator, Hedge, Jobs, PendingRead, PendingReads, Purpose, SloppyRead};
use super::verdicts::confirms;
use super::write::judge_write;
use crate::api::{Level, NodeId, Policy, RequestError};
use crate::protocol::message::Message;
use crate::protocol::partition::context::Context;

/// The reads whose timers have fired.
#[derive(Default)]
struct DueReads<C> {
    /// The rounds whose ballots a replica has refused.
    refused: Vec<u64>,
    expired: Vec<u64>,
    /// The queries and the write-backs to retransmit, each with the time when it was first sent.
    queries: Vec<(u64, NodeId, Message<C>)>,
    write_backs: Vec<(u64, u64)>,
    hint_queries: Vec<(NodeId, Message<C>)>,
}

impl<P: Policy> Coordinator<P> {
    /// Fails the requests that are past their deadline, and retransmits for the others if due.
    pub(crate) fn handle_timeout(&mut self, cx: &mut Context<P>) {
        let now_ms = cx.now.elapsed_ms;
        if cx.now.has_reached(self.writes.pending.due_ms) {
            self.writes.expire(cx);
        }
        if cx.now.has_reached(self.reads.due_ms) {
            self.expire_reads(cx);
        }
        if cx.now.has_reached(self.jobs.due_ms) {
            self.expire_jobs(cx);
        }
        if cx.now.has_reached(self.sweep.due_ms) {
            self.sweep(cx);
        }
        self.writes
            .catch_ups
            .retain(|_, sent| sent.until_ms > now_ms);
        self.jobs.yielding.forget_old(now_ms);
    }

    /// Removes one batch of expired values and one of remains. The node must be serving.
    pub(crate) fn sweep(&mut self, cx: &mut Context<P>) {
        self.sweep.run(cx, &self.writes);
    }

    fn expire_reads(&mut self, cx: &mut Context<P>) {
        let due = self.reads.run_timers(cx);
        for read in due.refused {
            self.restart_round(cx, read);
        }
        for read in due.expired {
            self.fail_read(cx, read, timed_out);
        }
        for (sent_ms, peer, query) in due.queries {
            cx.retransmit(sent_ms, |cx| cx.send(peer, query));
        }
        for (node, query) in due.hint_queries {
            cx.send(node, query);
        }
        for (sent_ms, read) in due.write_backs {
            cx.retransmit(sent_ms, |cx| self.send_write_back(cx, read));
        }
    }

    /// Fails the operations that are past their deadline, and resumes the queues.
    fn expire_jobs(&mut self, cx: &mut Context<P>) {
        self.jobs.due_ms = None;
        for key in self.jobs.keys() {
            self.jobs.fail_expired(cx, &key);
            self.review_writes(cx, &key, cx.local.id());
            self.start_waiting_jobs(cx, &key);
        }
    }

    /// Fails the requests that are past their deadline, and advances no other request. Returns the
    /// next deadline.
    pub(crate) fn fail_expired(&mut self, cx: &mut Context<P>) -> Option<u64> {
        let now = cx.now;
        let mut deadlines = Vec::new();
        for key in self.writes.pending.keys() {
            self.writes.fail_expired(cx, &key);
            let writes = self.writes.pending.requests(&key);
            deadlines.extend(writes.map(|write| write.timer.deadline_ms));
        }
        for read in self.reads.select(|read| read.timer.has_expired(now)) {
            self.fail_read(cx, read, timed_out);
        }
        deadlines.extend(self.reads.iter_mut().map(|(_, r)| r.timer.deadline_ms));
        for key in self.jobs.keys() {
            self.jobs.fail_expired(cx, &key);
            let jobs = self.jobs.get(&key).into_iter().flat_map(|q| q.jobs());
            deadlines.extend(jobs.map(|job| job.timer.deadline_ms));
        }
        deadlines.into_iter().min()
    }

    /// Fails the requests that can no longer reach enough nodes.
    pub(crate) fn abort_unreachable(&mut self, cx: &mut Context<P>) {
        let reachable = cx.reachable_replicas();
        let stand_ins = sloppy::stand_ins_for(cx, Level::Sloppy);
        self.writes.abort(cx, |request| match request.met.level {
            Level::Sloppy => request.needed > reachable + stand_ins,
            _ => request.needed > reachable,
        });
        for read in self.reads.select(PendingRead::is_sloppy) {
            self.redirect_sloppy_read(cx, read);
        }
        let reads = self.reads.select(|r| r.needed > reachable);
        self.abort_reads(cx, &reads);
    }

    /// Fails the reads whose session depends on permanently lost events.
    pub(crate) fn abort_lost_sessions(&mut self, cx: &mut Context<P>) {
        let is_lost = |floor: &_| sessions::check_nothing_lost(cx, floor).is_err();
        let reads = self.reads.select(|read| is_lost(&read.floor));
        self.abort_reads(cx, &reads);
    }

    /// Fails all pending requests, because this node stops coordinating.
    pub(crate) fn abort_all(&mut self, cx: &mut Context<P>) {
        cx.fences.lose_outcomes();
        self.writes.abort(cx, |_| true);
        self.abort_reads(cx, &self.reads.select(|_| true));
        self.jobs.abort(cx);
        self.sweep.due_ms = None;
    }

    pub(super) fn abort_reads(&mut self, cx: &mut Context<P>, reads: &[u64]) {
        for read in reads {
            self.fail_read(cx, *read, |acknowledged, needed| RequestError::NoMajority {
                acknowledged,
                needed,
                may_take_effect: false,
            });
        }
    }

    /// Fails a read with the most specific error that applies.
    ///
    /// `too_few` builds the fallback error from the number of replies and the number required.
    fn fail_read(
        &mut self,
        cx: &mut Context<P>,
        read: u64,
        too_few: impl Fn(usize, usize) -> RequestError,
    ) {
        let Some(pending) = self.reads.remove(read) else {
            return;
        };
        let Some(purpose) = &pending.purpose else {
            return;
        };
        let error = pending.failure(cx, too_few);
        if purpose.is_round() {
            self.jobs.fail_round(cx, &pending.key, &error);
        } else {
            cx.reply(purpose.request(), Err(error));
        }
    }

    /// Returns whether a request for `key` has no reply yet.
    pub(crate) fn is_busy_with(&self, key: &Bytes) -> bool {
        let is_open = |read: &PendingRead<P>| read.purpose.is_some() && read.key == key;
        self.writes.pending.requests(key).next().is_some()
            || self.jobs.get(key).is_some_and(|queue| !queue.is_idle())
            || !self.reads.select(is_open).is_empty()
    }

    /// Starts the current phase of every request again, with the replicas of the new epoch.
    pub(crate) fn resume(&mut self, cx: &mut Context<P>) {
        // The message that ends a reservation may have been dropped with the old epoch.
        cx.fences
            .limit_reservations(cx.now.elapsed_ms + cx.config.resend_ms);
        let config = &cx.config;
        self.writes
            .pending
            .forget_replies(|level| replicas_needed(config, level, config.write_quorum));
        for read in self.reads.select(|read| read.purpose.is_none()) {
            self.reads.remove(read);
        }
        let reads = self.reads.select(|_| true);
        // A request that completes can start others, so no old reply may be left by then.
        let reads: Vec<_> = reads
            .into_iter()
            .map(|r| (r, self.reads.reset(cx, r, &self.jobs)))
            .collect();
        for key in self.writes.pending.keys() {
            self.writes.resend(cx, &key);
            let attempts = self.writes.pending.newest_attempts(&key);
            let events: Vec<Dot> = attempts.map(|attempt| attempt.dot).collect();
            for dot in events {
                self.reply_to_own_write(cx, &key, dot);
            }
        }
        for (read, is_confirmed) in reads {
            self.repeat_read(cx, read, is_confirmed);
        }
        self.jobs.wake_at(cx.now.elapsed_ms);
    }

    /// Judges a pending event as any other replica would. This node may have learnt of a later
    /// write or of a fence while it entered the epoch.
    fn reply_to_own_write(&mut self, cx: &mut Context<P>, key: &Bytes, dot: Dot) {
        let attempt = self.writes.pending.attempt_mut(dot);
        let original = attempt.and_then(|(_, it)| it.original.clone());
        let listing = original.unwrap_or_else(|| cx.local.replica().list_key(key.clone()).into());
        let Listing::Key(listing) = &*listing else {
            return;
        };
        let own = cx.local.id();
        let verdict = P::verdict(cx.local.cell(key), dot);
        let Some(reply) = judge_write(cx, cx.config.node, dot, listing, verdict) else {
            return;
        };
        match reply {
            Message::Acknowledged { dot, held } => self.handle_acknowledged(cx, own, dot, held),
            Message::Superseded { dot, time } => self.handle_superseded(cx, own, dot, time),
            Message::Fenced { dot, report, time } => self.handle_fenced(cx, own, dot, report, time),
            _ => {}
        }
    }

    fn repeat_read(&mut self, cx: &mut Context<P>, read: u64, is_confirmed: bool) {
        let Some(pending) = self.reads.get(read) else {
            return;
        };
        match &pending.purpose {
            Some(Purpose::WriteBack(_)) if is_confirmed => self.send_write_back(cx, read),
            Some(Purpose::WriteBack(back)) if back.read.is_some() => {
                self.repeat_read_atomically(cx, read);
            }
            Some(Purpose::WriteBack(_)) => self.restart_round(cx, read),
            _ => {
                cx.send_to_peers(&pending.query(read));
                self.finish_read(cx, read);
            }
        }
    }
}

const fn timed_out(answered: usize, needed: usize) -> RequestError {
    RequestError::Deadline {
        answered,
        needed,
        may_take_effect: false,
    }
}

impl<P: Policy> PendingReads<P> {
    /// Advances all timers, and sends the queries of overdue hedged reads.
    fn run_timers(&mut self, cx: &mut Context<P>) -> DueReads<P::Cell> {
        let mut due = DueReads::default();
        let mut due_ms = None;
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
                    // The stand-ins' replies can make up for a late replica.
                    let queries = pending.queries_to_stand_ins(cx, read).into_iter();
                    due.hint_queries.extend(queries);
                }
                _ => {}
            }
        }
        self.due_ms = due_ms;
        due
    }

    /// Drops the replies to a read. Returns `false` if it is a write-back that this node may no
    /// longer confirm.
    fn reset(&mut self, cx: &Context<P>, read: u64, jobs: &Jobs<P>) -> bool {
        let Some(pending) = self.get_mut(read) else {
            return false;
        };
        pending.replies.clear();
        pending.refusals.clear();
        pending.sloppy = SloppyRead::default();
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
                is_confirmed = confirms(cx, back.start_again());
                writers
            }
            Some(Purpose::Ballot(..)) => writers,
            Some(Purpose::Write(_)) if level != Level::One => config.read_quorum as usize,
            _ if level == Level::Sloppy => 1,
            _ => replicas_needed(config, level, config.read_quorum),
        };
        is_confirmed
    }
}

impl<P: Policy> PendingRead<P> {
    /// Returns the most specific error that applies to a read that cannot complete.
    fn failure(
        &self,
        cx: &Context<P>,
        too_few: impl Fn(usize, usize) -> RequestError,
    ) -> RequestError {
        if let Some(Purpose::Retry(retry)) = &self.purpose {
            return retry.failure(cx.config.replication_factor);
        }
        let answered = self.answered() + self.sloppy.stand_ins.len();
        let needed = match self.missing_sloppy_replies(cx) {
            0 => self.needed,
            missing => answered + missing,
        };
        let known = cx.local.replica().events_of_key(&self.key);
        let missing = self.floor.context.difference(&known);
        let lost = sessions::check_nothing_lost(cx, &self.floor);
        match (lost, missing.ranges().next()) {
            (Err(lost), _) => lost,
            (Ok(()), Some(first)) if answered >= needed => RequestError::SessionUnmet {
                partition: cx.config.partition,
                missing: missing.event_count(),
                first: Dot::new(first.replica, first.first).to_string(),
                answered,
            },
            _ => too_few(answered, needed),
        }
    }
}
