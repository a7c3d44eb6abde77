//! Carrying the requests in flight into a new epoch.
//!
//! Replies count within one epoch only. A request therefore drops its replies and asks the new
//! replicas, with the same event or ballot. Until this node has entered the epoch, its own state
//! counts for nothing either, so the requests can only time out.

use bytes::Bytes;
use crdt::{Dot, Listing};

use super::pending_reads::{PendingRead, Purpose};
use super::responder::judge_write;
use super::{Context, Coordinator, replicas_needed};
use crate::protocol::message::Message;
use crate::{Level, Policy, RequestError};

impl<P: Policy> Coordinator<P> {
    /// Returns whether a request for `key` has no reply yet.
    pub(crate) fn is_busy_with(&self, key: &Bytes) -> bool {
        let is_open = |read: &PendingRead<P>| read.purpose.is_some() && read.key == key;
        self.writes.requests(key).next().is_some()
            || self.jobs.get(key).is_some_and(|queue| !queue.is_idle())
            || !self.reads.select(is_open).is_empty()
    }

    /// Fails the requests that are past their deadline, and advances no other request. Returns the
    /// next deadline.
    pub(crate) fn fail_expired(&mut self, cx: &mut Context<P>) -> Option<u64> {
        let (now, mut deadlines) = (cx.now, Vec::new());
        for key in self.writes.keys() {
            self.fail_expired_writes(cx, &key);
            deadlines.extend(self.writes.requests(&key).map(|r| r.timer.deadline_ms()));
        }
        for read in self.reads.select(|read| read.timer.has_expired(now)) {
            self.fail_read(cx, read, |answered, needed| RequestError::Deadline {
                answered,
                needed,
                may_take_effect: false,
            });
        }
        deadlines.extend(self.reads.iter_mut().map(|(_, r)| r.timer.deadline_ms()));
        for key in self.jobs.keys() {
            self.fail_expired_jobs(cx, &key);
            let jobs = self.jobs.get(&key).into_iter().flat_map(|q| q.jobs());
            deadlines.extend(jobs.map(|job| job.timer.deadline_ms()));
        }
        deadlines.into_iter().min()
    }

    /// Starts the current phase of every request again, with the replicas of the new epoch.
    pub(crate) fn resume(&mut self, cx: &mut Context<P>) {
        // The message that ends a reservation may have been dropped with the old epoch.
        cx.fences
            .limit_reservations(cx.now.elapsed_ms + cx.config.resend_ms);
        let config = &cx.config;
        self.writes
            .forget_replies(|level| replicas_needed(config, level, config.write_quorum));
        for read in self.reads.select(|read| read.purpose.is_none()) {
            self.reads.remove(read);
        }
        let reads = self.reads.select(|_| true);
        // A request that completes can start others, so no old reply may be left by then.
        let reads: Vec<_> = reads
            .into_iter()
            .map(|r| (r, self.reset_read(cx, r)))
            .collect();
        for key in self.writes.keys() {
            self.resend_writes(cx, &key);
            let events: Vec<Dot> = self.writes.newest_attempts(&key).map(|a| a.dot).collect();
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
        let original = self
            .writes
            .attempt_mut(dot)
            .and_then(|(_, it)| it.original.clone());
        let listing = original.unwrap_or_else(|| cx.local.replica().list_key(key.clone()).into());
        let Listing::Key(listing) = &*listing else {
            return;
        };
        let (own, verdict) = (cx.local.id(), P::verdict(cx.local.cell(key), dot));
        let Some(reply) = judge_write(cx, cx.config.node, dot, listing, verdict) else {
            return;
        };
        match reply {
            Message::Acknowledged { dot, held } => self.handle_acknowledged(cx, own, dot, held),
            Message::Superseded { dot, time } => self.handle_superseded(cx, own, dot, time),
            Message::Fenced { dot, fence, time } => self.handle_fenced(cx, own, dot, (fence, time)),
            _ => {}
        }
    }

    /// Drops the replies to a read. Returns `false` if it is a write-back that this node may no
    /// longer confirm.
    fn reset_read(&mut self, cx: &Context<P>, read: u64) -> bool {
        let Some(pending) = self.reads.get_mut(read) else {
            return false;
        };
        pending.replies.clear();
        pending.refusals.clear();
        pending.hedge = None;
        let config = &cx.config;
        let round = pending
            .purpose
            .as_ref()
            .filter(|purpose| purpose.is_round());
        let first = round.and_then(|_| self.jobs.get(&pending.key)?.jobs().front());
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
            Some(Purpose::Round {
                ballot: Some(_), ..
            }) => writers,
            Some(Purpose::Write(_)) if level != Level::One => config.read_quorum as usize,
            _ => replicas_needed(config, level, config.read_quorum),
        };
        is_confirmed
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
                for peer in cx.peers().all() {
                    cx.send(peer, pending.query(read));
                }
                self.finish_read(cx, read);
            }
        }
    }
}
