//! A quorum write, from the request to the reply.
//!
//! ```text
//! client          coordinator                       each other replica
//!   | -- write -->  1. prepare_write
//!   |               2. Writes::start  -- Write -->    3. handle_write
//!   |               4. handle_acknowledged  <-- Acknowledged --
//!   | <- Written -  5. reply_completed
//! ```
//!
//! The coordinator applies the write to its own map first. That gives the write an *event*: a dot
//! that names it, and a timestamp. The other replicas join a listing of the key. Once `W` replicas
//! have the event, including the coordinator, the client gets its reply. Every step only queues
//! outputs. The driver sends them after it has made the changes durable.
//!
//! This file has the plain case, in that order. The exceptions are in their own modules:
//!
//! | If | Then |
//! |---|---|
//! | the write must first learn of other writes | a query phase precedes it: [`ordering`] |
//! | the write has an idempotency key | it may have been executed already: [`retries`] |
//! | a replica holds a write that wins | the coordinator may reissue the write: [`contested`] |
//! | an atomic operation runs on the key | a replica may withhold its reply: [`verdicts`] |
//! | a replica is silent | the write is sent again until its deadline: [`resending`] |
//! | replicas are down, at level `Sloppy` | other nodes stand in for them: [`sloppy`] |
//!
//! [`ordering`]: super::ordering
//! [`retries`]: super::retries
//! [`contested`]: super::contested
//! [`verdicts`]: super::verdicts
//! [`resending`]: super::resending

use bytes::Bytes;
use crdt::causal::{Dot, DotStore as _};
use crdt::store::{KeyListing, Listing};
use crdt::{ReplicaId, Timestamp};
use std::sync::Arc;

use super::limits::{check_reachable, replicas_needed};
use super::ordering::{Precondition, needed_for_order};
use super::sending::{broadcast, send_to_all};
use super::sessions;
use super::sloppy;
use super::state::{Completed, Coordinator, EventStatus, Issued, NewWrite, PendingWrite, Writes};
use super::verdicts::{judge_beside_fence, reply_by_verdict};
use crate::api::{Floor, NodeId, OperationId, Outcome, Policy, Verdict};
use crate::protocol::message::{Message, StoreListing};
use crate::protocol::partition::Partition;
use crate::protocol::partition::context::Context;
use crate::protocol::partition::local_state::Update;

impl<P: Policy> Coordinator<P> {
    /// Step 1: starts a client's write, at once unless it needs a query phase.
    ///
    /// `floor` holds the writes that the client's session has seen.
    pub(super) fn prepare_write(
        &mut self,
        cx: &mut Context<P>,
        write: NewWrite<P::Write>,
        floor: Floor,
    ) {
        match Precondition::of(cx, &write, floor) {
            // A plain put has no precondition.
            None => self.start_write(cx, &write),
            Some(precondition) => self.query_before_write(cx, write, precondition),
        }
    }

    /// Starts a write, unless its idempotency key shows that it may have been executed.
    pub(super) fn start_write(&mut self, cx: &mut Context<P>, write: &NewWrite<P::Write>) {
        if !self.intercept_retry(cx, write) {
            self.writes.start(cx, write);
        }
    }
}

impl<P: Policy> Writes<P> {
    /// Step 2: applies a write locally, and sends its event to the other replicas.
    fn start(&mut self, cx: &mut Context<P>, write: &NewWrite<P::Write>) {
        let needed = replicas_needed(&cx.config, write.level, cx.config.write_quorum);
        let stand_ins = sloppy::stand_ins_for(cx, write.level);
        // A write that cannot reach its quorum fails before it has any effect.
        let issued = check_reachable(cx, needed.saturating_sub(stand_ins))
            .and_then(|()| self.issue(cx, write, needed));
        let issued = match issued {
            Ok(issued) => issued,
            Err(error) => return cx.reply(write.request, Err(error)),
        };
        let request = Self::request_for(cx, write, &issued, needed);
        // Only an operation that has read the key knows that a quorum already stores its state.
        let has_nothing_to_store = issued.update.is_none() && write.is_stored;
        if needed == 1 || has_nothing_to_store {
            return complete_at_once(cx, &write.key, &request, &issued);
        }

        // A write that has changed nothing waits for the event that the key already holds.
        let existing = || Update::whole(cx.local.replica().list_key(write.key.clone()));
        let update = issued.update.unwrap_or_else(existing);
        let dot = issued.attempt.dot;
        self.pending.insert(&write.key, request, issued.attempt);
        sloppy::replace_unreachable(cx, write.level, needed, dot, &update.listing);
        self.send_pending(cx, dot, &update);
    }
}

impl<P: Policy> Partition<P> {
    /// Step 3, at another replica: joins the event `dot`, and replies whether the key holds it.
    ///
    /// `operations` are the idempotency keys of the writes that the event completes.
    pub(in crate::protocol::partition) fn handle_write(
        &mut self,
        from: NodeId,
        dot: Dot,
        listing: &StoreListing<P::Cell>,
        operations: &[(OperationId, Dot)],
    ) {
        let mut verdict = None;
        self.join_and_visit(listing, |joined| {
            verdict = Some(P::verdict((!joined.is_bottom()).then_some(joined), dot));
        });
        for (id, event) in operations {
            let remembered = &mut self.coordinator.writes.operations;
            remembered.record_event(&self.cx, *id, *event);
        }
        // A replica that does not serve yet counts in no quorum.
        if !self.lifecycle.is_ready() {
            return sloppy::report_not_counted(&mut self.cx, from, dot);
        }
        if let (Listing::Key(listing), Some(verdict)) = (listing, verdict)
            && let Some(reply) = judge_write(&mut self.cx, from, dot, listing, verdict)
        {
            let jobs = &mut self.coordinator.jobs;
            jobs.send_verdict(&mut self.cx, listing.key(), from, reply);
        }
    }
}

/// Returns a replica's reply to the event `dot`: `Acknowledged`, or `Superseded` if another write
/// wins there. Returns `None` if the reply waits for the outcome of an atomic operation.
pub(super) fn judge_write<P: Policy>(
    cx: &mut Context<P>,
    from: NodeId,
    dot: Dot,
    listing: &KeyListing<Bytes, P::Cell>,
    verdict: Verdict,
) -> Option<Message<P::Cell>> {
    let has_fence = cx.fences.bound(listing.key()) > Timestamp::default();
    if has_fence {
        judge_beside_fence(cx, from, dot, listing, verdict)
    } else {
        Some(reply_by_verdict(cx, dot, verdict))
    }
}

impl<P: Policy> Coordinator<P> {
    /// Step 4: counts a replica's acknowledgement of `dot`. The replica holds the event `held`.
    pub(crate) fn handle_acknowledged(
        &mut self,
        cx: &mut Context<P>,
        from: ReplicaId,
        dot: Dot,
        held: Dot,
    ) {
        if held == dot {
            return self.note_status(cx, from, dot, EventStatus::Held);
        }
        // A later write of this coordinator has replaced `dot` there, so the reply also
        // acknowledges that write. But it may have arrived through other peers, who do not pass on
        // idempotency keys. A write that has one therefore waits for its own acknowledgement.
        if !self.writes.pending.has_operation_between(dot, held) {
            self.note_status(cx, from, held, EventStatus::Held);
        }
        self.note_status(cx, from, dot, EventStatus::Replaced);
    }

    /// Records the status of `dot` at a replica, and replies to the writes that this completes.
    ///
    /// A write is complete once `W` replicas count for it. Every reply counts, unless the
    /// coordinator's clock gave the write its timestamp without a query, as for a plain put:
    ///
    /// | The event at the replica | Counts |
    /// |---|---|
    /// | `Held` | always |
    /// | `Replaced` or `Lost` | if it is *ordered*, as it is once `K - W + 1` replicas have held it |
    ///
    /// Every write that was complete earlier is on one of those replicas, and has not won there. So
    /// whatever wins over an ordered event is concurrent, and may come after it. Until then, the
    /// winner may be an earlier write, and [`contested`](super::contested) decides.
    pub(super) fn note_status(
        &mut self,
        cx: &mut Context<P>,
        from: ReplicaId,
        dot: Dot,
        status: EventStatus,
    ) {
        let pending = &mut self.writes.pending;
        let Some(completed) = pending.note_status((from, status), dot, needed_for_order(cx)) else {
            return;
        };
        let contested_key = completed.is_contested.then(|| completed.key.clone());
        self.reply_completed(cx, completed);
        if let Some(key) = contested_key {
            self.review_event(cx, &key, dot);
        }
    }

    /// Step 5: replies to the writes that enough replicas have. There may be none yet.
    pub(super) fn reply_completed(
        &mut self,
        cx: &mut Context<P>,
        mut completed: Completed<P::Write>,
    ) {
        for (request, acknowledged) in completed.requests.iter_mut().zip(completed.counts) {
            debug_assert!(acknowledged >= request.needed, "a reply needs its quorum");
            // A later event that completes a write has won over it too.
            let has_lost = completed.has_lost || completed.dot != request.dot;
            request.took_effect &= !(request.has_no_effect_if_lost && has_lost);
            request.timer.record_completion(cx);
            let latest = cx.local.time_of(&completed.key).max(request.timestamp);
            reply_written(cx, &completed.key, request, latest, acknowledged);
        }
        // Operations on the key may have waited for these writes.
        self.start_waiting_jobs(cx, &completed.key);
    }
}

/// Replies to a write that waits for no other replica, and sends its event without awaiting
/// replies.
fn complete_at_once<P: Policy>(
    cx: &mut Context<P>,
    key: &Bytes,
    request: &PendingWrite<P::Write>,
    issued: &Issued<P::Cell>,
) {
    let dot = request.dot;
    match (&issued.update, request.operation) {
        (Some(update), None) => broadcast(cx, dot, update),
        (Some(update), Some(id)) => send_to_all(cx, dot, update, &[(id, dot)]),
        (None, _) => {}
    }
    reply_written(cx, key, request, issued.latest, 1);
}

/// Replies to a completed write. `latest` is the latest timestamp of `key`.
pub(super) fn reply_written<P: Policy>(
    cx: &mut Context<P>,
    key: &Bytes,
    request: &PendingWrite<P::Write>,
    latest: Timestamp,
    acknowledged: usize,
) {
    let seen = sessions::observed(cx, key, latest);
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
            event: request.event(),
            seen,
            stable,
            took_effect,
            acknowledged,
            met,
        },
    };
    cx.reply(request.id, Ok(outcome));
}
