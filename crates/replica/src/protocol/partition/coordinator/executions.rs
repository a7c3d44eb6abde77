//! Executing the operations of a key in order, with one query for all that wait together.

use bytes::Bytes;
use crdt::Timestamp;
use std::collections::VecDeque;

use super::expiry::removes_expired;
use super::jobs::{Executed, Job, Round};
use super::pending_reads::{Purpose, Reader};
use super::{Context, Coordinator, NewWrite, ballots, check_reachable, replicas_needed, sessions};
use crate::{Level, Mode, Policy, RequestError, Verdict};

/// What the first operation of a queue does next.
enum Next {
    /// It needs no query of its queue.
    Start,
    /// It needs a query of this many replicas.
    Query(usize),
    Wait,
    Fail(RequestError),
}

impl<P: Policy> Coordinator<P> {
    /// Adds an operation to the queue of `key`, and starts it if it is the first.
    pub(super) fn enqueue(&mut self, cx: &mut Context<P>, key: &Bytes, job: Job<P::Write>) {
        self.jobs.push_back(key, job);
        self.advance(cx, key);
    }

    /// Starts the operations of `key` in order, until one of them has to wait.
    pub(super) fn advance(&mut self, cx: &mut Context<P>, key: &Bytes) {
        while let Some(queue) = self.jobs.get_mut(key) {
            if queue.round.is_some() {
                return;
            }
            if queue
                .jobs()
                .front()
                .is_some_and(|job| meets_fence(cx, key, job))
            {
                queue.escalate();
            }
            let Some(job) = self.jobs.get(key).and_then(|queue| queue.jobs().front()) else {
                return self.jobs.remove_if_idle(key, cx.now.elapsed_ms);
            };
            match self.next(cx, key, job) {
                Next::Start => self.start_job(cx, key, 0, P::BY_TIME),
                Next::Fail(error) => self.fail_job(cx, key, 0, error),
                Next::Query(needed) => return self.start_round(cx, key, needed),
                // A write that completes wakes the queue. A write that fails does not.
                Next::Wait => return self.jobs.wake_at(cx.now.elapsed_ms + cx.config.resend_ms),
            }
        }
    }

    /// Returns the position of the first waiting operation on `key` that is like a plain
    /// last-writer-wins write. Such an operation is never part of a round.
    pub(crate) fn queued_overwrite(&self, key: &Bytes) -> Option<usize> {
        let mut jobs = self.jobs.get(key).filter(|_| P::BY_TIME)?.jobs().iter();
        jobs.position(|job| job.mode == Mode::Blind && !job.is_atomic)
    }

    /// Starts all [queued overwrites](Self::queued_overwrite) of `key`, ahead of its other
    /// operations.
    pub(crate) fn start_queued_overwrites(&mut self, cx: &mut Context<P>, key: &Bytes) {
        while let Some((index, queue)) = self.queued_overwrite(key).zip(self.jobs.get(key)) {
            match sessions::check_nothing_lost(cx, &queue.jobs()[index].floor) {
                Ok(()) => self.start_job(cx, key, index, false),
                Err(error) => self.fail_job(cx, key, index, error),
            }
        }
    }

    /// Executes the operations of a round without a ballot, whose query has completed. See
    /// [`NewWrite::is_stored`].
    pub(super) fn execute_after_read(&mut self, cx: &mut Context<P>, key: &Bytes, is_stored: bool) {
        let round = self.jobs.get_mut(key).and_then(|queue| queue.round.take());
        for _ in 0..round.map_or(0, |round| round.size) {
            let first = self.jobs.get(key).and_then(|queue| queue.jobs().front());
            if first.is_none_or(|job| meets_fence(cx, key, job)) || self.has_losing_write(cx, key) {
                break;
            }
            // An earlier operation of the round may have changed the state that was read.
            let is_unchanged = P::BY_TIME || self.writes.requests(key).next().is_none();
            self.start_job(cx, key, 0, is_stored && is_unchanged);
        }
        self.advance(cx, key);
    }

    /// Fails the operations of the current round of `key`. Its plain reads go on by themselves.
    pub(super) fn fail_round(&mut self, cx: &mut Context<P>, key: &Bytes, error: &RequestError) {
        let round = self.jobs.get(key).and_then(|queue| queue.round.as_ref());
        let mut kept = 0;
        for _ in 0..round.map_or(0, |round| round.size) {
            let job = self.jobs.get(key).and_then(|queue| queue.jobs().get(kept));
            match job.is_some_and(Job::is_plain_read) {
                true => kept += 1,
                false => self.fail_job(cx, key, kept, error.clone()),
            }
        }
        self.end_round(cx, key);
        // The caller may be aborting all requests, so the next round starts from the timer.
        self.jobs.wake_at(cx.now.elapsed_ms);
    }

    /// Fails the operations that are past their deadline, and resumes the queues.
    pub(super) fn expire_jobs(&mut self, cx: &mut Context<P>) {
        self.jobs.due_ms = None;
        for key in self.jobs.keys() {
            self.fail_expired_jobs(cx, &key);
            self.review_writes(cx, &key, cx.local.id());
            self.advance(cx, &key);
        }
    }

    /// Fails the operations of `key` that are past their deadline, and schedules the others.
    pub(super) fn fail_expired_jobs(&mut self, cx: &mut Context<P>, key: &Bytes) {
        let mut index = 0;
        while let Some(job) = self.jobs.get(key).and_then(|q| q.jobs().get(index)) {
            if !job.timer.has_expired(cx.now) {
                self.jobs.wake_at(job.timer.deadline_ms());
                index += 1;
                continue;
            }
            let error = RequestError::Deadline {
                answered: 1,
                needed: replicas_needed(&cx.config, job.met.level, cx.config.write_quorum),
                may_take_effect: false,
            };
            self.fail_job(cx, key, index, error);
        }
    }

    /// Fails all operations, because this node stops coordinating. No round may be in progress.
    pub(super) fn abort_jobs(&mut self, cx: &mut Context<P>) {
        let error = RequestError::NoMajority {
            acknowledged: 1,
            needed: cx.config.write_quorum as usize,
            may_take_effect: false,
        };
        for key in self.jobs.keys() {
            while self.jobs.get(&key).is_some_and(|q| !q.jobs().is_empty()) {
                self.fail_job(cx, &key, 0, error.clone());
            }
            self.jobs.remove_if_idle(&key, u64::MAX);
        }
    }

    /// Ends the current round of `key`. Its remaining operations wait again.
    pub(super) fn end_round(&mut self, cx: &mut Context<P>, key: &Bytes) {
        let round = self.jobs.get_mut(key).and_then(|queue| queue.round.take());
        if let Some(ballot) = round.and_then(|round| round.ballot) {
            ballots::withdraw(cx, key, ballot);
            self.yield_if_overtaken(cx, key, ballot);
            // The caller may be aborting all requests, so its own writes go on from the timer.
            self.jobs.wake_at(cx.now.elapsed_ms);
        }
    }

    /// Fails one operation. The error says whether the operation has already changed the key.
    pub(super) fn fail_job(
        &mut self,
        cx: &mut Context<P>,
        key: &Bytes,
        index: usize,
        error: RequestError,
    ) {
        let Some((job, result)) = self.jobs.remove(key, index) else {
            return;
        };
        let has_changed = matches!(
            result,
            Some(Executed::Reply {
                took_effect: true,
                ..
            })
        );
        let error = match has_changed || job.first_reply.is_some() {
            true => error.of_a_write_made_before(),
            false => error,
        };
        cx.reply(job.request, Err(error));
    }

    fn next(&self, cx: &Context<P>, key: &Bytes, job: &Job<P::Write>) -> Next {
        if let Err(error) = sessions::check_nothing_lost(cx, &job.floor) {
            return Next::Fail(error);
        }
        let (config, level) = (&cx.config, job.met.level);
        if job.is_plain_read() {
            return Next::Start;
        }
        // An earlier write that is reissued or repeated would overtake this operation.
        let is_blind = job.mode == Mode::Blind && !job.is_atomic && !removes_expired(cx, key);
        let mut pending = self.writes.requests(key).filter(|_| P::BY_TIME);
        let may_be_overtaken = pending.any(|write| {
            let is_earlier = write.timer.started_ms() <= job.timer.started_ms();
            write.fallback.is_some() || (write.reissue.is_some() && is_earlier && !is_blind)
        });
        if may_be_overtaken || (!is_blind && self.has_losing_write(cx, key)) {
            return Next::Wait;
        }
        let writers = replicas_needed(config, level, config.write_quorum);
        let needed = match (job.is_atomic, is_blind) {
            (true, _) => writers.max(config.write_quorum as usize),
            (false, true) => 1,
            (false, false) => replicas_needed(config, level, config.read_quorum),
        };
        let has_floor = (P::BY_TIME && is_blind) || sessions::is_satisfied(cx, key, &job.floor);
        match check_reachable(cx, needed.max(writers)) {
            Err(error) => Next::Fail(error),
            Ok(()) if needed == 1 && has_floor && !job.is_atomic => Next::Start,
            Ok(()) => Next::Query(needed),
        }
    }

    /// Returns whether a pending write of `key` has lost here and is about to be reissued.
    ///
    /// A later event of this node completes that write. It must therefore not amend the winner.
    fn has_losing_write(&self, cx: &Context<P>, key: &Bytes) -> bool {
        let pending = self.writes.requests(key).filter(|_| P::BY_TIME);
        let latest = pending.filter(|write| write.reissue.is_some()).last();
        latest.is_some_and(|w| matches!(P::verdict(cx.local.cell(key), w.dot), Verdict::Lost(_)))
    }

    /// Takes the operation at `index` out of its queue, and starts it as a read or a write.
    fn start_job(&mut self, cx: &mut Context<P>, key: &Bytes, index: usize, is_stored: bool) {
        let Some((job, _)) = self.jobs.remove(key, index) else {
            return;
        };
        let (request, level) = (job.request, job.met.level);
        match job.write {
            Some(write) if job.mode != Mode::Read => {
                let write = NewWrite {
                    request,
                    level,
                    mode: Some(job.mode),
                    is_stored: is_stored && job.mode == Mode::AfterRead,
                    met: job.met,
                    above: job.floor.time,
                    ..NewWrite::unawaited(key.clone(), write, job.timer)
                };
                self.start_write(cx, &write);
            }
            query => {
                let query = query.map(Box::new);
                let reader = Reader { request, query };
                self.start_read(cx, reader, key.clone(), level, job.floor, job.timer);
            }
        }
    }

    /// Queries `needed` replicas for the first operation and all like it that follow directly.
    fn start_round(&mut self, cx: &mut Context<P>, key: &Bytes, needed: usize) {
        let Some(jobs) = self.jobs.get(key).map(|queue| queue.jobs()) else {
            return;
        };
        let Some(first) = jobs.front() else { return };
        let size = round_size(cx, key, jobs);
        let in_round = || jobs.iter().take(size);
        let deadline_ms = in_round().map(|job| job.timer.deadline_ms()).max();
        let above = in_round().map(|job| job.floor.time).max();
        let timeout_ms = deadline_ms.map(|ms| ms.saturating_sub(cx.now.elapsed_ms));
        let (request, floor, met) = (first.request, first.floor.clone(), first.met);
        let mut ballot = None;
        if first.is_atomic {
            ballot = self.open_ballot(cx, key, above.unwrap_or_default());
            if ballot.is_none() {
                return;
            }
        }
        if let Some(queue) = self.jobs.get_mut(key) {
            let results = VecDeque::new();
            queue.round = Some(Round {
                size,
                ballot,
                results,
            });
        }
        let (purpose, timer) = (
            Purpose::Round {
                first: request,
                ballot,
            },
            self.start_timer(cx, timeout_ms),
        );
        self.query(cx, purpose, key.clone(), needed, (floor, met), timer);
    }
}

/// Returns how many operations share the round of the first one.
///
/// A read between two atomic operations takes part, so that it does not split their round.
fn round_size<P: Policy>(cx: &Context<P>, key: &Bytes, jobs: &VecDeque<Job<P::Write>>) -> usize {
    let first = &jobs[0];
    let joins = |job: &&Job<P::Write>| {
        let is_alike = match first.is_atomic {
            true => {
                (job.is_atomic || job.is_plain_read())
                    && (job.met.level == Level::All) == (first.met.level == Level::All)
            }
            false => !job.is_atomic && job.mode == first.mode && job.met.level == first.met.level,
        };
        // A session's dependencies may never arrive, so no other request waits for them.
        is_alike && (job.floor.context.is_empty() || sessions::is_satisfied(cx, key, &job.floor))
    };
    let alike = jobs.iter().take_while(joins).count();
    let last = jobs.range(..alike).rposition(|job| !job.is_plain_read());
    last.map_or(1, |last| last + 1)
}

/// Returns whether an operation that is not atomic could amend an entry below this node's fence.
/// This node could not confirm the amendment.
fn meets_fence<P: Policy>(cx: &Context<P>, key: &Bytes, job: &Job<P::Write>) -> bool {
    let may_amend = job.mode == Mode::AfterRead && !job.is_atomic && job.met.level != Level::One;
    if !P::OFFERS_ATOMIC || !may_amend || cx.fences.highest() == Timestamp::default() {
        return false;
    }
    let time = cx.local.cell(key).and_then(P::time_of);
    time.is_some_and(|time| !cx.fences.confirms(key, (time, Some(cx.local.id())), true))
}
