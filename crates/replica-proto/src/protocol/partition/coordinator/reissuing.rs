//! Writes that a replica has not confirmed: reissuing, repeating or failing them.
//!
//! A write that an atomic operation has seen must not take effect again. The coordinator therefore
//! repeats a write only once `K - W + 1` replicas rule that out. Every ballot needs the promise of
//! one of them.

use bytes::Bytes;
use crdt::Timestamp;
use crdt::causal::Dot;

use super::attempt::{Attempt, Objection};
use super::ballots::PATIENCE_DIVISOR;
use super::requests::Job;
use super::responder::{fate, is_live};
use super::writes::Writes;
use crate::api::{Policy, Verdict};
use crate::protocol::partition::ballot_log::Fate;
use crate::protocol::partition::context::Context;
use crate::protocol::partition::local_state::Update;
use crate::protocol::partition::membership::Role;

impl<P: Policy> Writes<P> {
    /// Reissues the latest write that `dot` would have completed, with a timestamp above `time`.
    /// Returns `false` if no write can be reissued now.
    pub(super) fn reissue(&mut self, cx: &mut Context<P>, dot: Dot, time: Timestamp) -> bool {
        let candidate = self
            .pending
            .to_reissue(dot, cx.config.owners_that_meet_writes());
        let candidate = candidate.filter(|(lost, write)| is_unseen(cx, &write.key, lost, true));
        let Some((lost, mut write)) = candidate.map(|(lost, write)| (lost.dot, write.clone()))
        else {
            return false;
        };
        write.above = write.above.max(time);
        match self.issue(cx, &write, 2) {
            Ok(issued) => {
                cx.counters.writes_minted_again += 1;
                let dot = issued.attempt.dot;
                self.pending
                    .move_requests(&write.key, lost, dot, issued.timestamp);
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
            let is_fenced = attempt.with_objection(Objection::Skipped) > 0;
            // Version 0.1.1 reports a fence even if no event will ever replace the write.
            let is_stuck = is_overdue && is_fenced && is_live(cx, key, attempt.dot);
            let has_doubt = attempt.with_objection(Objection::Doubt) > 0
                || attempt.original.is_some() && (is_unknown() || is_stuck);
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
pub(super) fn is_unseen<P: Policy>(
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
