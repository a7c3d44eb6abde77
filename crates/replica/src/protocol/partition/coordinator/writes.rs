//! Coordinating writes: issuing events, collecting acknowledgements, and reissuing.

use bytes::Bytes;
use crdt::{CausalContext, Dot, DotStore, ReplicaId, Timestamp};
use std::sync::Arc;

use super::attempt::{Attempt, EventStatus};
use super::expiry::removes_expired;
use super::jobs::Job;
use super::pending_reads::Purpose;
use super::pending_writes::{Completed, PendingWrite};
use super::sending::{broadcast, send_to_all};
use super::write_backs::confirms_cell;
use super::{Context, Coordinator, Timer, check_reachable, replicas_needed, sessions, sloppy};
use crate::protocol::partition::clock_skew;
use crate::protocol::partition::local_state::{LocalWrite, Update};
use crate::protocol::partition::membership::Role;
use crate::{
    Config, Floor, Level, Met, Mode, Operation, OperationId, Outcome, Policy, RequestError,
    RequestId, Verdict,
};

/// A write that has not been issued yet, or that may have to be reissued.
#[derive(Debug, Clone)]
pub(super) struct NewWrite<W> {
    pub(super) request: RequestId,
    /// The idempotency key, combined with the key as the replicas store it.
    pub(super) operation: Option<Operation>,
    /// Whether every replica has reported the operation as not executed.
    pub(super) is_cleared: bool,
    pub(super) key: Bytes,
    pub(super) write: W,
    pub(super) context: Option<CausalContext>,
    pub(super) level: Level,
    /// The mode, if the request is an execution.
    pub(super) mode: Option<Mode>,
    /// Whether the operation has read the key, and is complete if it changes nothing. A causal
    /// value must be at a write quorum for that, because it may already hold the operation's effect.
    pub(super) is_stored: bool,
    /// The guarantees to report to the client.
    pub(super) met: Met,
    /// The timestamp of the event must be above this one.
    pub(super) above: Timestamp,
    /// The counter of this node's last event when the query phase started, if there was one.
    pub(super) queried_after: Option<u64>,
    pub(super) timer: Timer,
}

impl<W> NewWrite<W> {
    /// Creates a write at level `One` that no client waits for.
    pub(super) fn unawaited(key: Bytes, write: W, timer: Timer) -> Self {
        Self {
            request: RequestId(0),
            operation: None,
            is_cleared: false,
            key,
            write,
            context: None,
            level: Level::One,
            mode: None,
            is_stored: false,
            met: Met::default(),
            above: Timestamp::default(),
            queried_after: None,
            timer,
        }
    }

    pub(super) fn operation_id(&self) -> Option<OperationId> {
        self.operation.map(|operation| operation.id)
    }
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

impl<P: Policy> Coordinator<P> {
    /// Starts a client's write, after a query phase if the local state does not suffice.
    ///
    /// The query phase either [orders](Self::needs_query_phase) the write, or fetches events that
    /// the client has seen. Without those events, the write would become their sibling.
    pub(super) fn prepare_write(
        &mut self,
        cx: &mut Context<P>,
        mut write: NewWrite<P::Write>,
        mut floor: Floor,
    ) {
        // A context replaces only events that are here. At level `One`, a write waits for other
        // replicas only if its session requires that.
        if let Some(read) = &write.context
            && !P::BY_TIME
            && write.level != Level::One
        {
            crdt::Lattice::join(&mut floor.context, read);
        }
        let queries = Self::needs_query_phase(&write)
            || (write.level != Level::One && removes_expired(cx, &write.key));
        let waits = !P::BY_TIME
            && !floor.context.is_empty()
            && !sessions::is_satisfied(cx, &write.key, &floor);
        if !queries && !waits {
            return self.start_write(cx, &write);
        }
        if let Err(error) = sessions::check_nothing_lost(cx, &floor) {
            return cx.reply(write.request, Err(error));
        }
        cx.counters.session_waits += u64::from(waits);
        let needed = match queries {
            true => cx.config.read_quorum as usize,
            false => 1,
        };
        let (key, met, timer) = (write.key.clone(), write.met, write.timer);
        write.queried_after = Some(cx.local.replica().own_counter());
        let purpose = Purpose::Write(Box::new(write));
        self.query(cx, purpose, key, needed, (floor, met), timer);
    }

    /// Issues a write and sends it to the other replicas.
    pub(super) fn start_write(&mut self, cx: &mut Context<P>, write: &NewWrite<P::Write>) {
        if self.intercept_retry(cx, write) {
            return;
        }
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
        let request = PendingWrite {
            id: write.request,
            dot,
            timestamp: issued.timestamp,
            needed,
            took_effect: issued.took_effect,
            reissue: Self::may_reissue(write).then(|| write.clone()),
            has_no_effect_if_lost: Self::needs_query_phase(write)
                && !Self::is_ordered(&cx.config, write),
            operation: write.operation_id(),
            executed: write.mode.map(|mode| (mode, issued.reply)),
            fallback,
            met: write.met,
            timer: write.timer,
        };
        if needed > 1 && (issued.update.is_some() || !write.is_stored) {
            let existing = || Update::whole(cx.local.replica().list_key(write.key.clone()));
            let update = issued.update.unwrap_or_else(existing);
            self.writes.insert(&write.key, request, issued.attempt);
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
            self.record_operation(cx, id, dot);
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
        self.writes.insert(&write.key, request, attempt);
        let update = Update::whole(cx.local.replica().list_known(write.key.clone()));
        self.send_pending(cx, dot, &update);
    }

    /// Applies a write that no client waits for. A write at or below the horizon is dropped.
    pub(super) fn write_unawaited(&mut self, cx: &mut Context<P>, key: Bytes, write: P::Write) {
        let write = NewWrite::unawaited(key, write, self.start_timer(cx, None));
        if let Ok(issued) = self.issue(cx, &write, 1)
            && let Some(update) = &issued.update
        {
            broadcast(cx, issued.attempt.dot, update);
        }
    }

    /// Handles a replica's acknowledgement of `dot`. `held` is `dot` or a later event of its
    /// writer.
    ///
    /// The replica may have received the later event from other peers, who do not pass on
    /// idempotency keys. A write with such a key therefore waits for its own acknowledgement.
    pub(crate) fn handle_acknowledged(
        &mut self,
        cx: &mut Context<P>,
        from: ReplicaId,
        dot: Dot,
        held: Dot,
    ) {
        if held == dot || !self.writes.has_operation_between(dot, held) {
            self.note_status(cx, from, held, EventStatus::Held);
        }
        if held != dot {
            self.note_status(cx, from, dot, EventStatus::Replaced);
        }
    }

    pub(super) fn reply_completed(
        &mut self,
        cx: &mut Context<P>,
        completed: Option<Completed<P::Write>>,
    ) {
        let Some(mut completed) = completed else {
            return;
        };
        for (request, acknowledged) in completed.requests.iter_mut().zip(completed.counts) {
            request.took_effect &= !(request.has_no_effect_if_lost && completed.has_lost);
            self.response_time.record(request.timer.elapsed_ms(cx.now));
            let held = cx.local.cell(&completed.key).and_then(P::time_of);
            let held = held.unwrap_or_default().max(request.timestamp);
            reply_written(cx, &completed.key, request, held, acknowledged);
        }
        self.advance(cx, &completed.key);
    }

    pub(super) fn note_status(
        &mut self,
        cx: &mut Context<P>,
        from: ReplicaId,
        dot: Dot,
        status: EventStatus,
    ) {
        // A leaver counts itself, but is in no write quorum.
        let is_leaver = cx.members.has_role(Role::Leaver);
        let intersecting = cx.config.owners_that_meet_writes() + usize::from(is_leaver);
        let completed = self.writes.note_status((from, status), dot, intersecting);
        let contested = completed.as_ref().filter(|it| it.is_contested);
        let contested = contested.map(|it| it.key.clone());
        self.reply_completed(cx, completed);
        if let Some(key) = contested {
            self.review_writes(cx, &key, dot.replica);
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
                self.record_operation(cx, id, live);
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
        self.writes.note_attempt(key, &attempt);
        if let Some(id) = write.operation_id() {
            self.record_operation(cx, id, dot);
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

    /// Sends a pending event to all peers, with the idempotency keys of the writes it can complete.
    pub(super) fn send_pending(&self, cx: &mut Context<P>, dot: Dot, update: &Update<P::Cell>) {
        send_to_all(cx, dot, update, &self.writes.operations_completed_by(dot));
    }

    /// Returns whether a query phase precedes the write, which then need not win.
    ///
    /// A write with an idempotency key needs one instead of reissuing. A reissued event would
    /// execute the write a second time, and a retry that finds the first event would not know.
    fn needs_query_phase(write: &NewWrite<P::Write>) -> bool {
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
}

/// Replies to a completed write. `held` is the latest timestamp of `key`.
pub(super) fn reply_written<P: Policy>(
    cx: &mut Context<P>,
    key: &Bytes,
    request: &PendingWrite<P::Write>,
    held: Timestamp,
    acknowledged: usize,
) {
    let (seen, stable) = (
        sessions::observed(cx, key, held),
        Arc::clone(cx.members.stable()),
    );
    let (took_effect, met) = (request.took_effect, request.met);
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
