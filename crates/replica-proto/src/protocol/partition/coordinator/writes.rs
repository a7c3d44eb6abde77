//! Coordinating writes: issuing their events, and replying to their clients.

use bytes::Bytes;
use crdt::Timestamp;
use crdt::causal::{Dot, DotStore};
use std::sync::Arc;

use super::attempt::{Attempt, EventStatus};
use super::limits::{check_reachable, replicas_needed};
use super::operations::Operations;
use super::pending_writes::PendingWrites;
use super::requests::{Job, NewWrite, PendingWrite};
use super::responder::confirms_cell;
use super::sending::{CatchUps, broadcast, send_to_all};
use super::sessions;
use super::sloppy;
use super::timer::Timer;
use crate::api::{Config, Level, Mode, Outcome, Policy, RequestError, Verdict};
use crate::protocol::message::StoreListing;
use crate::protocol::partition::clock_skew;
use crate::protocol::partition::context::Context;
use crate::protocol::partition::local_state::{LocalWrite, Update};

/// The writes that this node coordinates.
#[derive(Debug)]
pub(crate) struct Writes<P: Policy> {
    pub(super) pending: PendingWrites<P::Write, P::Cell>,
    pub(super) catch_ups: CatchUps,
    pub(crate) operations: Operations,
}

/// The event that represents a write: a new one, or an existing one if the write changed nothing.
pub(super) struct Issued<C> {
    pub(super) attempt: Attempt<C>,
    pub(super) timestamp: Timestamp,
    /// The change, or `None` if an existing event represents the write.
    pub(super) update: Option<Update<C>>,
    /// The latest timestamp of the key, which is at least `timestamp`.
    held: Timestamp,
    took_effect: bool,
    reply: Bytes,
}

impl<P: Policy> Writes<P> {
    /// Issues a write and sends it to the other replicas.
    pub(super) fn start(&mut self, cx: &mut Context<P>, write: &NewWrite<P::Write>) {
        let needed = replicas_needed(&cx.config, write.level, cx.config.write_quorum);
        let stand_ins = sloppy::stand_ins_for(cx, write.level);
        let issued = check_reachable(cx, needed.saturating_sub(stand_ins))
            .and_then(|()| self.issue(cx, write, needed));
        let issued = match issued {
            Ok(issued) => issued,
            Err(error) => return cx.reply(write.request, Err(error)),
        };
        let dot = issued.attempt.dot;
        let is_after_read = write.mode == Some(Mode::AfterRead);
        let fallback = (is_after_read && P::OFFERS_ATOMIC && needed > 1)
            .then(|| Box::new(Job::of_fallback(write, issued.reply.clone())));
        let mut timer = write.timer;
        timer.resending.sent_ms = cx.now.elapsed_ms;
        let request = PendingWrite {
            id: write.request,
            dot,
            timestamp: issued.timestamp,
            needed,
            took_effect: issued.took_effect,
            reissue: Self::may_reissue(write).then(|| write.clone()),
            has_no_effect_if_lost: Self::may_lose_to_completed(&cx.config, write),
            operation: write.operation_id(),
            executed: write.mode.map(|mode| (mode, issued.reply)),
            fallback,
            met: write.met,
            timer,
        };
        if needed > 1 && (issued.update.is_some() || !write.is_stored) {
            let existing = || Update::whole(cx.local.replica().list_key(write.key.clone()));
            let update = issued.update.unwrap_or_else(existing);
            self.pending.insert(&write.key, request, issued.attempt);
            let missing = needed.saturating_sub(cx.reachable_replicas());
            sloppy::send_hints(cx, dot, &update.listing, missing.min(stand_ins));
            return self.send_pending(cx, dot, &update);
        }
        match (request.operation, &issued.update) {
            (Some(id), Some(update)) => send_to_all(cx, dot, update, &[(id, dot)]),
            (None, Some(update)) => broadcast(cx, dot, update),
            (_, None) => {}
        }
        reply_written(cx, &write.key, &request, issued.held, 1);
    }

    /// Completes a write that was already executed as `dot`, once enough replicas know that event.
    ///
    /// Nothing is issued, even if another write has won over the event since. A client that retries
    /// cannot tell whether the other write came before or after its own.
    pub(super) fn complete_executed(
        &mut self,
        cx: &mut Context<P>,
        write: &NewWrite<P::Write>,
        dot: Dot,
    ) {
        cx.counters.operations_found += 1;
        let needed = replicas_needed(&cx.config, write.level, cx.config.write_quorum);
        if let Err(error) = check_reachable(cx, needed) {
            return cx.reply(write.request, Err(error));
        }
        if let Some(id) = write.operation_id() {
            self.operations.record_event(cx, id, dot);
        }
        let cell = cx.local.cell(&write.key);
        let is_confirmed =
            |cell: &P::Cell| cell.is_live(dot) && confirms_cell(cx, &write.key, cell);
        let has_fence = needed > 1 && cx.fences.bound(&write.key) > Timestamp::default();
        if has_fence && !cell.is_some_and(is_confirmed) {
            return cx.reply(write.request, Err(RequestError::Preempted));
        }
        let status = match P::verdict(cell, dot) {
            // This includes a later event of the same writer. Nothing is reissued, so both count.
            Verdict::Holds(_) => EventStatus::Held,
            Verdict::Lost(_) => EventStatus::Lost,
        };
        let is_ordered = Self::is_ordered(&cx.config, write);
        let request = PendingWrite {
            id: write.request,
            dot,
            timestamp: cell.and_then(P::time_of).unwrap_or_default(),
            needed,
            took_effect: is_ordered || status != EventStatus::Lost,
            reissue: None,
            has_no_effect_if_lost: P::BY_TIME && !is_ordered,
            operation: write.operation_id(),
            executed: None,
            fallback: None,
            met: write.met,
            timer: write.timer,
        };
        if needed == 1 {
            return reply_written(cx, &write.key, &request, request.timestamp, 1);
        }
        let attempt = Attempt::new(dot, (cx.local.id(), status), None);
        self.pending.insert(&write.key, request, attempt);
        let update = Update::whole(cx.local.replica().list_known(write.key.clone()));
        self.send_pending(cx, dot, &update);
    }

    /// Applies a hinted write and returns its key, unless it is not a write to this partition.
    pub(super) fn apply_hint(
        &mut self,
        cx: &mut Context<P>,
        listing: &StoreListing<P::Cell>,
    ) -> Option<Bytes> {
        let (key, write) = sloppy::hinted_write::<P>(listing)?;
        if cx.config.placement().partition_of(key) != cx.config.partition {
            return None;
        }
        let held = cx.local.cell(key).and_then(P::write_of);
        if held.as_ref() != Some(&write) {
            let write = NewWrite::unawaited(key.clone(), write, Timer::new(cx, None));
            // A write at or below the horizon is dropped.
            if let Ok(issued) = self.issue(cx, &write, 1)
                && let Some(update) = &issued.update
            {
                broadcast(cx, issued.attempt.dot, update);
            }
        }
        Some(key.clone())
    }

    pub(super) fn abort(
        &mut self,
        cx: &mut Context<P>,
        is_aborted: impl Fn(&PendingWrite<P::Write>) -> bool,
    ) {
        for key in self.pending.keys() {
            for (request, acknowledged) in self.pending.remove(&key, &is_aborted) {
                let error = RequestError::NoMajority {
                    acknowledged,
                    needed: request.needed,
                    may_take_effect: true,
                };
                cx.reply(request.id, Err(error));
            }
        }
    }

    pub(super) fn fail_expired(&mut self, cx: &mut Context<P>, key: &Bytes) {
        let now = cx.now;
        for (request, answered) in self.pending.remove(key, |r| r.timer.has_expired(now)) {
            let error = RequestError::Deadline {
                answered,
                needed: request.needed,
                may_take_effect: true,
            };
            cx.reply(request.id, Err(error));
        }
    }

    /// Applies a write to the local map, and returns the event that represents it.
    ///
    /// If the write changes nothing or loses, a live event of the key represents it, if any exists.
    pub(super) fn issue(
        &mut self,
        cx: &mut Context<P>,
        write: &NewWrite<P::Write>,
        needed: usize,
    ) -> Result<Issued<P::Cell>, RequestError> {
        let key = &write.key;
        if P::EXPIRES && !P::BY_TIME {
            clock_skew::check_deadline(cx, key)?;
        }
        let local = LocalWrite {
            key,
            write: &write.write,
            context: write.context.clone(),
            // This node confirms its own event, so the event must be above its own fence.
            above: write.above.max(cx.fences.bound(key)),
            needs_event: write.operation.is_some() || (needed > 1 && !write.is_stored),
        };
        let applied = cx.local.write(local, &cx.config, cx.now)?;
        let own = (cx.local.id(), EventStatus::Held);
        let Some((dot, update)) = applied.written else {
            let live = cx.local.cell(key).and_then(|cell| cell.dots().next());
            if let (Some(id), Some(live)) = (write.operation_id(), live) {
                self.operations.record_event(cx, id, live);
            }
            let timestamp = applied.held.unwrap_or(applied.timestamp);
            return Ok(Issued {
                attempt: Attempt::new(live.unwrap_or(Dot::new(cx.local.id(), 0)), own, None),
                timestamp,
                update: None,
                held: timestamp,
                took_effect: false,
                reply: applied.reply,
            });
        };
        let is_ordered = Self::is_ordered(&cx.config, write);
        let ordered_after = write.queried_after.filter(|_| is_ordered);
        let mut attempt = Attempt::new(dot, own, ordered_after);
        attempt.time = applied.held.unwrap_or_default();
        attempt.original = P::OFFERS_ATOMIC.then(|| Arc::clone(&update.listing));
        // No request waits for a write at level `One`, but its event may complete an earlier write.
        self.pending.note_attempt(key, &attempt);
        if let Some(id) = write.operation_id() {
            self.operations.record_event(cx, id, dot);
        }
        Ok(Issued {
            attempt,
            timestamp: applied.timestamp,
            update: Some(update),
            held: applied.held.unwrap_or_default().max(applied.timestamp),
            took_effect: applied.took_effect,
            reply: applied.reply,
        })
    }

    /// Returns whether a query phase precedes the write, which then need not win.
    ///
    /// A write with an idempotency key needs one instead of reissuing. A reissued event would
    /// execute the write a second time, and a retry that finds the first event would not know.
    pub(super) fn needs_query_phase(write: &NewWrite<P::Write>) -> bool {
        match write.level {
            Level::Linearizable => true,
            Level::Quorum | Level::All => {
                let has_read = write.mode == Some(Mode::AfterRead);
                Self::takes_timestamp(write) && (write.operation.is_some() || has_read)
            }
            Level::One | Level::Sloppy => false,
        }
    }

    /// Returns whether the query phase orders the write after all completed writes of its key.
    fn is_ordered(config: &Config, write: &NewWrite<P::Write>) -> bool {
        Self::needs_query_phase(write) && config.reads_meet_writes()
    }

    /// Returns whether a write that was complete before this one arrived may win over it. This
    /// node may lack that write, so only the replies show whether this one has had an effect.
    fn may_lose_to_completed(config: &Config, write: &NewWrite<P::Write>) -> bool {
        let has_own_timestamp = P::timestamp_of(&write.write).is_some();
        has_own_timestamp || (Self::needs_query_phase(write) && !Self::is_ordered(config, write))
    }

    /// Returns whether the write may be reissued: until it wins over all writes that were complete
    /// when it arrived, or until no atomic operation skips it. At level `One` the client has its
    /// reply before that could happen.
    fn may_reissue(write: &NewWrite<P::Write>) -> bool {
        Self::takes_timestamp(write)
            && match write.level {
                Level::One => false,
                Level::Linearizable => P::OFFERS_ATOMIC && write.operation.is_none(),
                _ => !Self::needs_query_phase(write),
            }
    }

    /// Returns whether a timestamp from this node's clock decides if the write wins.
    fn takes_timestamp(write: &NewWrite<P::Write>) -> bool {
        P::BY_TIME && P::timestamp_of(&write.write).is_none()
    }

    /// Sends a pending event to all peers, with the idempotency keys of the writes it can complete.
    pub(super) fn send_pending(&self, cx: &mut Context<P>, dot: Dot, update: &Update<P::Cell>) {
        send_to_all(cx, dot, update, &self.pending.operations_completed_by(dot));
    }
}

/// Replies to a completed write. `held` is the latest timestamp of `key`.
pub(super) fn reply_written<P: Policy>(
    cx: &mut Context<P>,
    key: &Bytes,
    request: &PendingWrite<P::Write>,
    held: Timestamp,
    acknowledged: usize,
) {
    let seen = sessions::observed(cx, key, held);
    let stable = Arc::clone(cx.members.stable());
    let took_effect = request.took_effect;
    let met = request.met;
    let outcome = match request.executed.clone() {
        Some((mode, reply)) => Outcome::Executed {
            reply,
            mode,
            took_effect,
            seen,
            stable,
            met,
        },
        None => Outcome::Written {
            timestamp: request.timestamp,
            event: (request.dot.counter > 0).then_some(request.dot),
            seen,
            stable,
            took_effect,
            acknowledged,
            met,
        },
    };
    cx.reply(request.id, Ok(outcome));
}
