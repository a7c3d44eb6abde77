//! Executing the operations of a key in order, with one query for all that wait together.

use bytes::Bytes;
use crdt::Timestamp;
use std::collections::VecDeque;

use super::expiry::removes_expired;
use super::limits::{check_reachable, replicas_needed};
use super::sessions;
use super::state::{Executed, Job, Jobs, Purpose, Round, Timer, Writes};
use crate::api::{Floor, Level, Met, Mode, NodeId, Policy, RequestError};
use crate::protocol::partition::context::Context;

/// What the first operation of a queue does next.
pub(super) enum Next {
    /// It needs no query of its queue.
    Start,
    /// It needs a query of this many replicas.
    Query(usize),
    Wait,
    Fail(RequestError),
}

impl<P: Policy> Jobs<P> {
    /// Returns the position of the first waiting operation on `key` that is like a plain
    /// last-writer-wins write. Such an operation is never part of a round.
    pub(crate) fn queued_overwrite(&self, key: &Bytes) -> Option<usize> {
        let mut jobs = self.get(key).filter(|_| P::BY_TIME)?.jobs().iter();
        jobs.position(|job| job.mode == Mode::Blind && !job.is_atomic)
    }

    /// Starts a round for the first operation and all like it that follow directly. Returns the
    /// arguments of its query, or `None` if it has no ballot yet.
    pub(super) fn open_round(
        &mut self,
        cx: &mut Context<P>,
        key: &Bytes,
    ) -> Option<(Purpose<P>, (Floor, Met), Timer)> {
        let jobs = self.get(key)?.jobs();
        let first = jobs.front()?;
        let size = round_size(cx, key, jobs);
        let in_round = || jobs.iter().take(size);
        let deadline_ms = in_round().map(|job| job.timer.deadline_ms).max();
        let above = in_round().map(|job| job.floor.time).max();
        let timeout_ms = deadline_ms.map(|ms| ms.saturating_sub(cx.now.elapsed_ms));
        let request = first.request;
        let floor = first.floor.clone();
        let met = first.met;
        let ballot = if first.is_atomic {
            Some(self.open_ballot(cx, key, above.unwrap_or_default())?)
        } else {
            None
        };
        if let Some(queue) = self.get_mut(key) {
            queue.round = Some(Round {
                size,
                ballot,
                results: VecDeque::new(),
            });
        }
        let purpose = ballot.map_or(Purpose::Round(request), |it| Purpose::Ballot(request, it));
        Some((purpose, (floor, met), Timer::new(cx, timeout_ms)))
    }

    /// Fails the operations of the current round of `key`. Its plain reads go on by themselves.
    pub(super) fn fail_round(&mut self, cx: &mut Context<P>, key: &Bytes, error: &RequestError) {
        let mut kept = 0;
        for _ in 0..self.round(key).map_or(0, |round| round.size) {
            if self.job(key, kept).is_some_and(Job::is_plain_read) {
                kept += 1;
            } else {
                self.fail(cx, key, kept, error.clone());
            }
        }
        self.end_round(cx, key);
        // The caller may be aborting all requests, so the next round starts from the timer.
        self.wake_at(cx.now.elapsed_ms);
    }

    /// Fails the operations of `key` that are past their deadline, and schedules the others.
    pub(super) fn fail_expired(&mut self, cx: &mut Context<P>, key: &Bytes) {
        let mut index = 0;
        while let Some(job) = self.job(key, index) {
            if !job.timer.has_expired(cx.now) {
                self.wake_at(job.timer.deadline_ms);
                index += 1;
                continue;
            }
            let error = RequestError::Deadline {
                answered: 1,
                needed: replicas_needed(&cx.config, job.met.level, cx.config.write_quorum),
                may_take_effect: false,
            };
            self.fail(cx, key, index, error);
        }
    }

    /// Fails all operations, because this node stops coordinating. No round may be in progress.
    pub(super) fn abort(&mut self, cx: &mut Context<P>) {
        let error = RequestError::NoMajority {
            acknowledged: 1,
            needed: cx.config.write_quorum as usize,
            may_take_effect: false,
        };
        for key in self.keys() {
            while self.job(&key, 0).is_some() {
                self.fail(cx, &key, 0, error.clone());
            }
            self.remove_if_idle(&key, u64::MAX);
        }
    }

    /// Ends the current round of `key`. Its remaining operations wait again.
    pub(super) fn end_round(&mut self, cx: &mut Context<P>, key: &Bytes) {
        let round = self.get_mut(key).and_then(|queue| queue.round.take());
        if let Some(ballot) = round.and_then(|round| round.ballot) {
            self.withdraw(cx, key, ballot);
            self.yield_if_overtaken(cx, key, (ballot, cx.config.node));
            // The caller may be aborting all requests, so its own writes go on from the timer.
            self.wake_at(cx.now.elapsed_ms);
        }
    }

    /// Fails one operation. The error says whether the operation has already changed the key.
    pub(super) fn fail(
        &mut self,
        cx: &mut Context<P>,
        key: &Bytes,
        index: usize,
        error: RequestError,
    ) {
        let Some((job, result)) = self.remove(key, index) else {
            return;
        };
        let has_changed = result.as_ref().is_some_and(Executed::took_effect);
        let error = if has_changed || job.first_reply.is_some() {
            error.of_a_write_made_before()
        } else {
            error
        };
        cx.reply(job.request, Err(error));
    }

    /// Makes plain writes wait for the next ballot of the coordinator `owner`, if such a write has
    /// overtaken its withdrawn `ballot`.
    pub(super) fn yield_if_overtaken(
        &mut self,
        cx: &Context<P>,
        key: &Bytes,
        (ballot, owner): (Timestamp, NodeId),
    ) {
        if cx.local.time_of(key) >= ballot {
            let least_ms = cx.response_time.resend_after_ms(&cx.config);
            self.yielding
                .begin((key, owner), least_ms, &cx.config, cx.now.elapsed_ms);
        }
    }
}

/// Decides what `job`, the first operation on `key`, does next.
pub(super) fn next_step<P: Policy>(
    cx: &Context<P>,
    writes: &Writes<P>,
    key: &Bytes,
    job: &Job<P::Write>,
) -> Next {
    if let Err(error) = sessions::check_nothing_lost(cx, &job.floor) {
        return Next::Fail(error);
    }
    let config = &cx.config;
    let level = job.met.level;
    if job.is_plain_read() {
        return Next::Start;
    }
    let is_blind = job.mode == Mode::Blind && !job.is_atomic && !removes_expired(cx, key);
    if writes.may_overtake(key, job, is_blind) || (!is_blind && writes.has_losing_write(cx, key)) {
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

/// Returns how many operations share the round of the first one.
///
/// A read between two atomic operations takes part, so that it does not split their round.
fn round_size<P: Policy>(cx: &Context<P>, key: &Bytes, jobs: &VecDeque<Job<P::Write>>) -> usize {
    let first = &jobs[0];
    let joins = |job: &&Job<P::Write>| {
        let is_alike = if first.is_atomic {
            (job.is_atomic || job.is_plain_read())
                && (job.met.level == Level::All) == (first.met.level == Level::All)
        } else {
            !job.is_atomic && job.mode == first.mode && job.met.level == first.met.level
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
pub(super) fn meets_fence<P: Policy>(cx: &Context<P>, key: &Bytes, job: &Job<P::Write>) -> bool {
    let may_amend = job.mode == Mode::AfterRead && !job.is_atomic && job.met.level != Level::One;
    if !P::OFFERS_ATOMIC || !may_amend || cx.fences.highest() == Timestamp::default() {
        return false;
    }
    let time = cx.local.cell(key).and_then(P::time_of);
    time.is_some_and(|time| !cx.fences.confirms(key, (time, Some(cx.local.id())), true))
}
