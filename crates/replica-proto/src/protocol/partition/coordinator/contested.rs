//! Writes that a replica has not confirmed: reissuing, repeating or failing them.
//!
//! A coordinator whose clock is behind can give a new write a timestamp that loses to a completed
//! one:
//!
//! 1. B and C complete `x` with timestamp 10, which A misses.
//! 2. A issues `y` with timestamp 7. B replies `Superseded`, with its own time, 10.
//! 3. A cannot tell whether `x` was complete before `y` arrived, so that reply does not count. A
//!    *reissues* `y` as a new event with timestamp 11, and waits for a quorum of that event.
//! 4. A and B include a member of every write quorum, so the new event wins over all writes that
//!    were complete when `y` arrived. If B holds a later write by now, its reply therefore counts.
//!
//! A write that an atomic operation has seen must not take effect again. The coordinator therefore
//! repeats a write only once `K - W + 1` replicas rule that out. Every ballot needs the promise of
//! one of them. `docs/internals/design/requests.md` has the reasons for these rules.

use bytes::Bytes;
use crdt::causal::Dot;
use crdt::{ReplicaId, Timestamp};

use super::ballots::PATIENCE_DIVISOR;
use super::issuing::before_own_slot;
use super::ordering::needed_for_order;
use super::state::{Attempt, Coordinator, EventStatus, Job, Objection, Writes};
use super::verdicts::{fate, is_live};
use crate::api::{Policy, RequestError, Verdict};
use crate::protocol::FenceReport;
use crate::protocol::partition::ballot_log::Fate;
use crate::protocol::partition::context::Context;
use crate::protocol::partition::local_state::Update;
use crate::protocol::partition::membership::Role;

impl<P: Policy> Coordinator<P> {
    /// Handles a replica's report that `dot` has lost to a write with a timestamp up to `time`.
    ///
    /// The report counts for the writes that may lose. Of the others, the latest is reissued with a
    /// timestamp above `time`.
    pub(crate) fn handle_superseded(
        &mut self,
        cx: &mut Context<P>,
        from: ReplicaId,
        dot: Dot,
        time: Timestamp,
    ) {
        if let Some((_, attempt)) = self.writes.pending.attempt_mut(dot) {
            attempt.lost_to = attempt.lost_to.max(Some(time));
        }
        self.note_status(cx, from, dot, EventStatus::Lost);
    }

    /// Handles a replica's report that `dot` may be below its `fence`.
    pub(crate) fn handle_fenced(
        &mut self,
        cx: &mut Context<P>,
        from: ReplicaId,
        dot: Dot,
        report: FenceReport,
        time: Timestamp,
    ) {
        let Some((key, attempt)) = self.writes.pending.attempt_mut(dot) else {
            return;
        };
        let objection = match report {
            FenceReport::Skipped(fence) if attempt.time > fence => {
                return self.handle_superseded(cx, from, dot, time);
            }
            FenceReport::Skipped(_) => Objection::Skipped,
            FenceReport::Excluded => Objection::Excluded,
            FenceReport::Unknown => Objection::Doubt,
        };
        attempt.lost_to = attempt.lost_to.max(Some(time));
        attempt.object(from, objection);
        if let Some(completed) = self.writes.pending.take_completed(key.clone(), dot) {
            self.reply_completed(cx, completed);
        }
        self.review_event(cx, &key, dot);
    }

    /// Decides on the writes of a contested key, after a reply to its event `dot`.
    pub(super) fn review_event(&mut self, cx: &mut Context<P>, key: &Bytes, dot: Dot) {
        if dot.replica == cx.local.id() {
            self.writes.pending.update_survey(dot, needed_for_order(cx));
        }
        self.review_writes(cx, key, dot.replica);
    }

    /// Decides on the writes that wait for the newest event of `writer`, if a replica has not
    /// confirmed that event.
    ///
    /// A write that has to win is reissued, and an operation that has read the key is repeated
    /// atomically. Any other write fails once too few replicas remain.
    pub(super) fn review_writes(&mut self, cx: &mut Context<P>, key: &Bytes, writer: ReplicaId) {
        let newest = self.writes.pending.newest_of(key, writer);
        let Some(dot) = newest.filter(|it| it.lost_to.is_some()).map(|it| it.dot) else {
            return;
        };
        if P::OFFERS_ATOMIC {
            // A replica remembers a ballot only for as long as a write can be pending.
            self.writes.fail_expired(cx, key);
        }
        if self.writes.reissue(cx, dot) {
            return self.start_waiting_jobs(cx, key);
        }
        let may_repeat = |attempt: &_| is_unseen(cx, key, attempt, false);
        let stopped = self
            .writes
            .pending
            .take_skipped(dot, cx.reachable_replicas(), may_repeat);
        for request in stopped.into_iter().rev() {
            match request.fallback {
                Some(job) => self.jobs.push_front(key, *job),
                None => cx.reply(request.id, Err(RequestError::Preempted)),
            }
        }
        if self.writes.is_in_doubt(cx, key) {
            self.look_up_atomically(cx, key);
        }
        self.start_waiting_jobs(cx, key);
    }

    /// Replaces the pending writes of `key` with atomic operations that look for their events. A
    /// write succeeds if its event is still the latest. Otherwise its outcome is unknown.
    fn look_up_atomically(&mut self, cx: &mut Context<P>, key: &Bytes) {
        for (request, _) in self.writes.pending.remove(key, |_| true).into_iter().rev() {
            match request.operation {
                // A round would not tell the replicas of the idempotency key.
                Some(_) => cx.reply(request.id, Err(RequestError::Preempted)),
                None => self.jobs.push_front(key, Job::of_doubted(request)),
            }
        }
    }
}

impl<P: Policy> Writes<P> {
    /// Reissues the latest write that `dot` would have completed, above the times that the replicas
    /// have reported. Returns `false` if no write can be reissued now.
    fn reissue(&mut self, cx: &mut Context<P>, dot: Dot) -> bool {
        let intersecting = cx.config.owners_that_meet_writes();
        let Some((lost, write, above)) = self.pending.to_reissue(dot, intersecting) else {
            return false;
        };
        if !is_unseen(cx, &write.key, lost, true) {
            return false;
        }
        let lost = lost.dot;
        let mut write = write.clone();
        write.above = write.above.max(above);
        if cx.fences.of_key(&write.key).is_some() {
            // A ballot may have begun since the replies.
            write.above = before_own_slot(cx, write.above, 1);
        }
        match self.issue(cx, &write, 2) {
            Ok(issued) => {
                cx.counters.writes_minted_again += 1;
                let dot = issued.attempt.dot;
                self.pending.move_requests(&write.key, lost, &issued);
                let existing = || Update::whole(cx.local.replica().list_key(write.key.clone()));
                let update = issued.update.unwrap_or_else(existing);
                self.send_pending(cx, dot, &update);
            }
            Err(error) => {
                let error = error.of_a_write_made_before();
                for (request, _) in self.pending.remove(&write.key, |r| r.reissue.is_some()) {
                    cx.reply(request.id, Err(error.clone()));
                }
            }
        }
        true
    }

    /// Returns whether a replica cannot tell if a pending event of `key` was seen, and the others
    /// have had their time to settle that.
    pub(super) fn is_in_doubt(&self, cx: &Context<P>, key: &Bytes) -> bool {
        let first = self.pending.requests(key).next();
        let is_overdue = first.map(|request| request.timer).is_some_and(|timer| {
            timer.elapsed_ms(cx.now)
                >= (timer.deadline_ms - timer.resending.started_ms) / PATIENCE_DIVISOR
        });
        let is_doubted = |attempt: &Attempt<P::Cell>| {
            let has_waited =
                is_overdue || cx.peers().reachable().all(|it| attempt.has_heard_from(it));
            let is_unknown = || fate(cx, key, (attempt.dot, attempt.time)) == Fate::Unknown;
            let has_doubt = attempt.with_objection(Objection::Doubt) > 0
                || attempt.original.is_some() && is_unknown();
            !attempt.is_effective && has_waited && has_doubt
        };
        P::OFFERS_ATOMIC && self.pending.decisive_attempts(key).any(is_doubted)
    }

    /// Returns whether a pending write of `key` has lost here and is about to be reissued.
    ///
    /// A later event of this node completes that write. It must therefore not amend the winner.
    pub(super) fn has_losing_write(&self, cx: &Context<P>, key: &Bytes) -> bool {
        let pending = self.pending.requests(key).filter(|_| P::BY_TIME);
        let latest = pending.filter(|write| write.reissue.is_some()).last();
        latest.is_some_and(|w| matches!(P::verdict(cx.local.cell(key), w.dot), Verdict::Lost(_)))
    }

    /// Returns whether a pending write would overtake `job` if it were reissued or repeated.
    pub(super) fn may_overtake(&self, key: &Bytes, job: &Job<P::Write>, is_blind: bool) -> bool {
        let mut pending = self.pending.requests(key).filter(|_| P::BY_TIME);
        pending.any(|write| {
            let is_earlier = write.timer.resending.started_ms <= job.timer.resending.started_ms;
            write.fallback.is_some() || (write.reissue.is_some() && is_earlier && !is_blind)
        })
    }
}

/// Returns whether no atomic operation has seen an event, and none can any more. `replaces` says
/// whether this node would replace the event before it promises another ballot.
fn is_unseen<P: Policy>(
    cx: &Context<P>,
    key: &Bytes,
    attempt: &Attempt<P::Cell>,
    replaces: bool,
) -> bool {
    let config = &cx.config;
    if !P::OFFERS_ATOMIC || 2 * config.write_quorum <= config.replication_factor {
        return true;
    }
    let own_fate = fate(cx, key, (attempt.dot, attempt.time));
    let is_witness = matches!(own_fate, Fate::Untouched | Fate::Skipped | Fate::Excluded)
        && (replaces || !is_live(cx, key, attempt.dot))
        && !cx.members.has_role(Role::Leaver);
    let others = attempt.witnesses().filter(|id| *id != cx.local.id());
    others.count() + usize::from(is_witness) >= config.owners_that_meet_writes()
}
