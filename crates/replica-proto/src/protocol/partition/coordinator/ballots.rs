//! Atomic operations without a leader, following CASPaxos.
//!
//! The coordinator takes a timestamp as its *ballot*, and collects promises and states from a write
//! quorum. It then executes the operations, issues one event at the ballot, and writes that event
//! back. The event is issued even if nothing has changed: the state that the operations have seen
//! may be at too few replicas.
//!
//! A ballot that interrupts a write-back leaves its outcome unknown. A replica therefore refuses
//! other ballots after a promise, until the coordinator writes back or withdraws its ballot.
//! Refusing is always safe.
//!
//! This *reservation* also ends when the coordinator is unreachable. Withdrawals prevent deadlocks:
//! the highest ballot succeeds, and the others retry at its write-back or after a random backoff.
//!
//! A failed condition thus takes two round trips, and leaves a tombstone on an absent key.

use bytes::Bytes;
use crdt::causal::{CausalContext, Cell, Dot, DotStore};
use crdt::store::{Claim, KeyListing, Listing};
use crdt::{Edit, ReplicaId, Timestamp};
use std::sync::Arc;

use super::issuing::before_own_slot;
use super::read::{Query, send_state};
use super::sessions;
use super::state::{Attempted, Executed, Job, Jobs};
use super::verdicts::judge_below_fence;
use super::write::reply_written;
use crate::api::{Execution, Mode, NodeId, Outcome, Policy, RequestError, Verdict, node_of};
use crate::protocol::message::{Message, StoreListing};
use crate::protocol::partition::ballot_log::Waiter;
use crate::protocol::partition::clock_skew;
use crate::protocol::partition::context::Context;
use crate::protocol::partition::fences::Fence;
use crate::protocol::partition::membership::Role;

/// A replica waits for the event of a promised ballot for this part of the request timeout.
pub(super) const PATIENCE_DIVISOR: u64 = 4;

/// Up to this many refusals in a row, a pause is at most the retransmission timeout.
const FEW_REFUSALS: u32 = 3;

impl<P: Policy> Jobs<P> {
    /// Takes a ballot above `above` for `key`, and promises it. Returns `None` if the queue has to
    /// wait, or if its first operation has failed.
    pub(super) fn open_ballot(
        &mut self,
        cx: &mut Context<P>,
        key: &Bytes,
        above: Timestamp,
    ) -> Option<Timestamp> {
        let owner = cx.local.id();
        let now_ms = cx.now.elapsed_ms;
        let queue = self.get(key)?;
        let paused_until_ms = queue.paused_until_ms.max(queue.turns.waits_until_ms());
        let reported = queue.fence;
        if paused_until_ms > now_ms {
            self.wake_at(paused_until_ms);
            return None;
        }
        if is_reserved(cx, key, owner) {
            self.pause(cx, key);
            return None;
        }
        let held = cx.local.time_of(key);
        let above = above.max(held).max(reported).max(cx.fences.bound(key));
        match cx.local.tick(before_own_slot(cx, above, 0), cx.now) {
            Ok(ballot) => {
                cx.fences.promise(key, Fence::unreserved(ballot, owner));
                cx.fences.open(ballot);
                cx.fences
                    .log
                    .open((key.clone(), ballot, owner), held, u64::MAX);
                Some(ballot)
            }
            Err(error) => {
                self.fail(cx, key, 0, error);
                self.wake_at(now_ms);
                None
            }
        }
    }

    /// Promises another coordinator's ballot and replies with the key's state, or refuses.
    pub(crate) fn answer_prepare(
        &mut self,
        cx: &mut Context<P>,
        owner: ReplicaId,
        ballot: Timestamp,
        query: Query,
    ) {
        let from = node_of(owner);
        let key = &query.key;
        if cx.fences.is_withdrawn(ballot, owner) {
            return;
        }
        if let Some(queue) = self.get_mut(key) {
            queue.turns.note_rival(from);
        }
        // The clock has not adopted a ballot beyond the drift bound. Its fence would stop writes.
        let is_acceptable = P::OFFERS_ATOMIC && ballot <= cx.local.clock().last();
        let shown = cx.local.time_of(key);
        let patience_ms = cx.config.request_timeout_ms / PATIENCE_DIVISOR;
        let until_ms = cx.now.elapsed_ms.saturating_add(patience_ms);
        let fence = Fence {
            ballot,
            owner,
            // The write-back may have overtaken this message.
            reserved_until_ms: (shown < ballot).then_some(until_ms),
        };
        let is_new = ballot > cx.fences.bound(key);
        if is_acceptable && !is_reserved(cx, key, owner) && cx.fences.promise(key, fence) {
            if is_new {
                cx.fences
                    .log
                    .open((key.clone(), ballot, owner), shown, until_ms);
            }
            return send_state(cx, from, query, None);
        }
        if is_acceptable {
            self.note_refusal(
                key,
                (from, Attempted::Ballot),
                &cx.config,
                cx.now.elapsed_ms,
            );
        }
        let refusal = Message::Refused {
            read: query.read,
            fence: cx.fences.bound(key),
        };
        cx.send(from, refusal);
    }

    /// Executes the round of `key` as one event at `ballot`, and returns the delta to write back.
    /// Returns `None` if the round has failed.
    pub(super) fn issue_event(
        &mut self,
        cx: &mut Context<P>,
        key: &Bytes,
        ballot: Timestamp,
    ) -> Option<Arc<StoreListing<P::Cell>>> {
        if let Err(error) = clock_skew::check_deadline(cx, key) {
            self.fail_round(cx, key, &error);
            return None;
        }
        let queue = self.get_mut(key)?;
        let unix_ms = cx.now.unix_ms;
        let mut results = Vec::new();
        let seen = live_writes(cx, key);
        let written = cx.local.change(key, None, |edit| {
            for job in queue.in_round() {
                results.push(execute::<P>(edit, job, Execution::new(ballot, unix_ms)));
            }
            if P::time_of(edit) != Some(ballot) {
                P::rewrite(edit, ballot);
            }
            true
        });
        let written = match written {
            Ok(written) => written,
            Err(error) => {
                self.fail_round(cx, key, &error);
                return None;
            }
        };
        cx.fences.close(ballot);
        let (round, (_, update)) = queue.round.as_mut().zip(written)?;
        round.ballot = None;
        round.results = results.into();
        let listing = covering(update.listing, seen);
        notify_leavers(cx, queue.turns.rivals(), &listing);
        Some(listing)
    }

    /// Replies to the operations of a round whose event a quorum has confirmed.
    pub(super) fn complete_round(&mut self, cx: &mut Context<P>, key: &Bytes) {
        cx.counters.atomic_rounds += 1;
        let time = cx.local.time_of(key);
        for _ in 0..self.round(key).map_or(0, |round| round.size) {
            let Some((job, Some(result))) = self.remove(key, 0) else {
                break;
            };
            if let (Some(write), Executed::Cell(cell)) = (&job.doubted, &result) {
                // A later event of this node proves nothing: an earlier round may have rewritten
                // the value to which the write had lost.
                if P::verdict(Some(cell), write.dot) == Verdict::Holds(write.dot) {
                    reply_written(cx, key, write, time, write.needed);
                } else {
                    cx.reply(job.request, Err(RequestError::Preempted));
                }
                continue;
            }
            let seen = sessions::observed(cx, key, time);
            let stable = Arc::clone(cx.members.stable());
            let outcome = match result {
                Executed::Cell(cell) => Outcome::Read {
                    cell,
                    seen,
                    stable,
                    owners: cx.config.write_quorum as usize,
                    met: job.met,
                },
                Executed::Reply { reply, took_effect } => Outcome::Executed {
                    took_effect: took_effect || job.first_reply.is_some(),
                    reply: job.first_reply.unwrap_or(reply),
                    mode: job.mode,
                    seen,
                    stable,
                    met: job.met,
                },
            };
            cx.reply(job.request, Ok(outcome));
        }
        self.end_round(cx, key);
        if let Some(queue) = self.get_mut(key) {
            queue.refusals = 0;
            let turn_ms = cx.response_time.turn_ms(&cx.config);
            queue.turns.end_own(cx.now.elapsed_ms, turn_ms);
        }
    }

    /// Abandons a round, and starts another after a pause. The operations that have changed the key
    /// fail, because another round may or may not have seen their event.
    pub(super) fn abandon_round(&mut self, cx: &mut Context<P>, key: &Bytes) {
        cx.counters.ballots_refused += 1;
        let results = self.round(key).into_iter().flat_map(|round| &round.results);
        let changed = results.enumerate().filter(|(_, it)| it.took_effect());
        let changed: Vec<usize> = changed.map(|(index, _)| index).collect();
        for index in changed.into_iter().rev() {
            self.fail(cx, key, index, RequestError::Preempted);
        }
        // Plain writes that have overtaken a ballot now wait for the next one, so that ballot must
        // start soon.
        let ballot = self.round(key).and_then(|round| round.ballot);
        let is_overtaken = ballot.is_some_and(|it| cx.local.time_of(key) >= it);
        self.end_round(cx, key);
        if let Some(queue) = self.get_mut(key) {
            queue.refusals += u32::from(!is_overtaken);
        }
        self.pause(cx, key);
    }

    /// Sends the reply to a write of `key`. If a fence keeps stopping the writer, this replica
    /// delays its own ballots for it.
    pub(super) fn send_verdict(
        &mut self,
        cx: &mut Context<P>,
        key: &Bytes,
        writer: NodeId,
        verdict: Message<P::Cell>,
    ) {
        let now_ms = cx.now.elapsed_ms;
        let is_fenced = matches!(verdict, Message::Fenced { .. });
        if !is_fenced
            && self
                .get_mut(key)
                .is_some_and(|it| it.turns.note_success(writer))
        {
            self.wake_at(now_ms);
        }
        // On a key with a fence, a write that has lost to another write also counts as refused.
        if is_fenced
            || matches!(verdict, Message::Superseded { .. }) && cx.fences.of_key(key).is_some()
        {
            self.note_refusal(key, (writer, Attempted::Write), &cx.config, now_ms);
        }
        cx.send(writer, verdict);
    }

    /// Replies to the writes that have waited for the outcome of a ballot.
    pub(super) fn answer_waiting(
        &mut self,
        cx: &mut Context<P>,
        key: &Bytes,
        waiting: Vec<Waiter>,
    ) {
        for write in waiting {
            if let Some(verdict) = judge_below_fence(cx, key, write) {
                self.send_verdict(cx, key, write.from, verdict);
            }
        }
    }

    /// Abandons a ballot that has no event, so that the replicas accept other ballots again.
    pub(super) fn withdraw(&mut self, cx: &mut Context<P>, key: &Bytes, ballot: Timestamp) {
        cx.fences.close(ballot);
        let waiting = cx
            .fences
            .log
            .withdraw(&(key.clone(), ballot, cx.local.id()));
        self.answer_waiting(cx, key, waiting);
        let message = Message::Prepare {
            read: 0,
            key: key.clone(),
            held: 0,
            with_knowledge: false,
            ballot,
            is_withdrawn: true,
        };
        cx.send_to_peers(&message);
    }

    /// Delays the next round of `key` by a random time of about one round trip, or longer after
    /// several refusals.
    ///
    /// A refused ballot can keep its reservations while it waits for a slow replica. The pauses
    /// must be able to outgrow that wait, or three coordinators can block each other in turn.
    fn pause(&mut self, cx: &mut Context<P>, key: &Bytes) {
        let Some(queue) = self.get_mut(key) else {
            return;
        };
        let limit_ms = if queue.refusals <= FEW_REFUSALS {
            cx.config.resend_ms
        } else {
            cx.config.request_timeout_ms / PATIENCE_DIVISOR
        };
        let factor = 2_u64.saturating_pow(queue.refusals);
        let longest_ms = (cx.response_time.average_ms() + 2).saturating_mul(factor);
        let pause_ms = 1 + cx.random_number() % longest_ms.min(limit_ms).max(1);
        let until_ms = cx.now.elapsed_ms + pause_ms;
        queue.paused_until_ms = until_ms;
        self.wake_at(until_ms);
    }
}

/// Sends a round's event to the rivals that are leaving the partition. They get no write-back, and
/// would miss their turn.
fn notify_leavers<P: Policy>(
    cx: &mut Context<P>,
    rivals: impl Iterator<Item = NodeId>,
    event: &Arc<StoreListing<P::Cell>>,
) {
    for rival in rivals {
        if cx.members.role_of(rival) == Some(Role::Leaver) {
            let listing = Arc::clone(event);
            cx.send(rival, Message::Repair { listing });
        }
    }
}

/// Executes one operation of a round.
fn execute<P: Policy>(
    edit: &mut Edit<'_, P::Cell>,
    job: &Job<P::Write>,
    mut execution: Execution,
) -> Executed<P::Cell> {
    match &job.write {
        None => Executed::Cell(sessions::visible::<P>(edit, execution.unix_ms)),
        Some(query) if job.mode == Mode::Read => Executed::Reply {
            reply: P::query(edit, query, execution.unix_ms),
            took_effect: false,
        },
        Some(write) => {
            let before = Edit::modification_count(edit);
            let took_effect = P::execute(edit, write, &mut execution);
            // The operations share one event, so only a failure of the round can undo the change.
            assert!(
                P::IS_TRUSTED || took_effect || Edit::modification_count(edit) == before,
                "an atomic operation has modified the value and returned false"
            );
            Executed::Reply {
                reply: execution.reply,
                took_effect,
            }
        }
    }
}

/// Returns the events that an operation on `key` sees and that their writers may still repeat: the
/// live event, and the write that it amends. Also returns the ballots' events that lost a tie to
/// it.
fn live_writes<P: Policy>(cx: &Context<P>, key: &Bytes) -> Vec<Dot> {
    let cell = cx.local.cell(key);
    let mut dots = Vec::new();
    let time = cell.and_then(P::time_of).unwrap_or_default();
    for (_, writer) in cx.members.view().currents() {
        let live = cell.into_iter().flat_map(DotStore::dots);
        let live = live.chain(cx.fences.log.events_at(key, time));
        dots.extend(live.filter(|dot| dot.replica == writer));
        match P::verdict(cell, Dot::new(writer, 0)) {
            Verdict::Holds(amended) if amended.counter > 0 => dots.push(amended),
            _ => {}
        }
    }
    dots
}

/// Makes the delta of a ballot's event cover the events that the ballot has `seen`.
fn covering<C: Cell>(listing: Arc<StoreListing<C>>, mut seen: Vec<Dot>) -> Arc<StoreListing<C>> {
    let Listing::Key(delta) = &*listing else {
        return listing;
    };
    seen.extend(delta.covered());
    seen.sort_unstable();
    seen.dedup();
    let mut known: CausalContext = seen.iter().copied().collect();
    if let Claim::Context(claimed) = delta.claim() {
        known.extend(claimed.ranges());
    }
    let key = delta.key().clone();
    let cell = delta.cell().clone();
    let claim = Claim::Context(known.into());
    KeyListing::new(key, cell, claim, seen).map_or(listing, |it| Arc::new(Listing::Key(it)))
}

/// Returns whether this replica waits for the event of a ballot that it has promised to a
/// coordinator other than `owner`.
///
/// This node's own ballot reserves nothing: the node notices a higher promise before it issues its
/// event. Of several coordinators that start together, the highest ballot therefore succeeds.
fn is_reserved<P: Policy>(cx: &Context<P>, key: &Bytes, owner: ReplicaId) -> bool {
    let Some(fence) = cx.fences.of_key(key) else {
        return false;
    };
    let holder = node_of(fence.owner);
    holder != node_of(owner)
        && cx.peers().is_reachable(holder)
        && (fence.reserved_until_ms).is_some_and(|ms| cx.now.elapsed_ms < ms)
}
