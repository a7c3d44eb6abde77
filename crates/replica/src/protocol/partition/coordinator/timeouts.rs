//! Requests that do not complete: retransmissions, timeouts and aborts.

use bytes::Bytes;
use crdt::Dot;

use super::hedging::Hedge;
use super::pending_reads::Purpose;
use super::pending_writes::PendingWrite;
use super::{Context, Coordinator, sessions, sloppy};
use crate::{Level, NodeId, Policy, RequestError};

impl<P: Policy> Coordinator<P> {
    /// Fails the requests that are past their deadline, and retransmits for the others if due.
    pub(crate) fn handle_timeout(&mut self, cx: &mut Context<P>) {
        let now_ms = cx.now.elapsed_ms;
        if self.writes.due_ms.is_some_and(|due| due <= now_ms) {
            self.expire_writes(cx);
        }
        if self.reads.due_ms.is_some_and(|due| due <= now_ms) {
            self.expire_reads(cx);
        }
        if self.jobs.due_ms.is_some_and(|due| due <= now_ms) {
            self.expire_jobs(cx);
        }
        if self.sweep.due_ms.is_some_and(|due| due <= now_ms) {
            self.sweep(cx);
        }
        self.catch_ups.forget_old(now_ms);
        self.yielding.forget_old(now_ms);
    }

    /// Fails the requests that can no longer reach enough nodes.
    pub(crate) fn abort_unreachable(&mut self, cx: &mut Context<P>) {
        let reachable = cx.reachable_replicas();
        let stand_ins = sloppy::stand_ins_for(cx, Level::Sloppy);
        self.abort_writes(cx, |request| match request.met.level {
            Level::Sloppy => request.needed > reachable + stand_ins,
            _ => request.needed > reachable,
        });
        self.redirect_sloppy_reads(cx);
        let reads = self.reads.select(|r| r.progress().1 > reachable);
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
        self.abort_writes(cx, |_| true);
        self.abort_reads(cx, &self.reads.select(|_| true));
        self.abort_jobs(cx);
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

    fn abort_writes(
        &mut self,
        cx: &mut Context<P>,
        is_aborted: impl Fn(&PendingWrite<P::Write>) -> bool,
    ) {
        for key in self.writes.keys() {
            for (request, acknowledged) in self.writes.remove(&key, &is_aborted) {
                let error = RequestError::NoMajority {
                    acknowledged,
                    needed: request.needed,
                    may_take_effect: true,
                };
                cx.reply(request.id, Err(error));
            }
        }
    }

    fn expire_writes(&mut self, cx: &mut Context<P>) {
        let (expired, resend) = self.writes.run_timers(cx.now);
        for key in expired {
            self.fail_expired_writes(cx, &key);
        }
        cx.retransmit(|cx| resend.iter().for_each(|key| self.resend_writes(cx, key)));
    }

    pub(super) fn fail_expired_writes(&mut self, cx: &mut Context<P>, key: &Bytes) {
        let now = cx.now;
        for (request, answered) in self.writes.remove(key, |r| r.timer.has_expired(now)) {
            let error = RequestError::Deadline {
                answered,
                needed: request.needed,
                may_take_effect: true,
            };
            cx.reply(request.id, Err(error));
        }
    }

    fn expire_reads(&mut self, cx: &mut Context<P>) {
        let sloppy = self.overdue_sloppy_reads(cx);
        let (mut expired, mut queries, mut write_backs) = (Vec::new(), Vec::new(), Vec::new());
        let (mut refused, mut due_ms) = (Vec::new(), None);
        for (read, pending) in self.reads.iter_mut() {
            if pending.timer.has_expired(cx.now) {
                expired.push(read);
                continue;
            }
            let resends = pending.timer.take_resend(cx.now);
            let is_open = pending.purpose.is_some();
            let is_due = |hedge: &mut Hedge| is_open && hedge.due_ms <= cx.now.elapsed_ms;
            if let Some(hedge) = pending.hedge.take_if(is_due).filter(|_| !resends) {
                let others = cx.peers().all().filter(|it| !hedge.queried.contains(it));
                others.for_each(|peer| cx.send(peer, pending.query(read)));
            }
            pending.schedule(&mut due_ms);
            match &pending.purpose {
                Some(Purpose::WriteBack(_)) if resends => write_backs.push(read),
                Some(_) if resends && !pending.refusals.is_empty() => refused.push(read),
                Some(purpose) if resends => {
                    // A replica that has replied may know more by now. A session or a retry may be
                    // waiting for that.
                    let to_all = !pending.floor.is_bottom() || matches!(purpose, Purpose::Retry(_));
                    let is_queried = |peer: &NodeId| to_all || !pending.replies.contains_key(peer);
                    let peers = cx.peers().all().filter(is_queried);
                    queries.extend(peers.map(|peer| (peer, pending.query(read))));
                }
                _ => {}
            }
        }
        self.reads.due_ms = due_ms;
        for read in sloppy {
            self.relax_read(cx, read);
        }
        for read in refused {
            self.restart_round(cx, read);
        }
        for read in expired {
            self.fail_read(cx, read, |answered, needed| RequestError::Deadline {
                answered,
                needed,
                may_take_effect: false,
            });
        }
        cx.retransmit(|cx| {
            for (peer, query) in queries {
                cx.send(peer, query);
            }
            for read in write_backs {
                self.send_write_back(cx, read);
            }
        });
    }

    /// Fails a read with the most specific error that applies.
    ///
    /// `too_few` builds the fallback error from the number of replies and the number required.
    pub(super) fn fail_read(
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
        if let Purpose::Retry(retry) = purpose {
            let error = retry.failure(cx.config.replication_factor);
            return cx.reply(purpose.request(), Err(error));
        }
        let (answered, needed) = pending.progress();
        let known = cx.local.replica().events_of_key(&pending.key);
        let missing = pending.floor.context.difference(&known);
        let lost = sessions::check_nothing_lost(cx, &pending.floor);
        let error = match (lost, missing.ranges().next()) {
            (Err(lost), _) => lost,
            (Ok(()), Some(first)) if answered >= needed => RequestError::SessionUnmet {
                partition: cx.config.partition,
                missing: missing.event_count(),
                first: Dot::new(first.replica, first.first).to_string(),
                answered,
            },
            _ => too_few(answered, needed),
        };
        match purpose.is_round() {
            true => self.fail_round(cx, &pending.key, &error),
            false => cx.reply(purpose.request(), Err(error)),
        }
    }
}
