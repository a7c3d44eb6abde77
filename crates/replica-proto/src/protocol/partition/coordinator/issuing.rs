//! Applying a write to the local map, which gives the write its event.

use crdt::Timestamp;
use crdt::causal::DotStore as _;
use std::sync::Arc;

use super::state::{Attempt, EventStatus, Issued, NewWrite, Writes};
use crate::api::{ClockKind, Level, Policy, RequestError};
use crate::protocol::partition::clock_skew;
use crate::protocol::partition::context::Context;
use crate::protocol::partition::local_state::LocalWrite;

impl<P: Policy> Writes<P> {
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
            clock_skew::check_removal(cx, key)?;
        }
        // This node confirms its own event, so the event must be above its own fence.
        let mut above = write.above.max(cx.fences.bound(key));
        if P::OFFERS_ATOMIC
            && (write.level == Level::Linearizable || cx.fences.of_key(key).is_some())
        {
            above = before_own_slot(cx, above, 0);
        }
        let local = LocalWrite {
            key,
            write: &write.write,
            context: write.context.clone(),
            above,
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
                attempt: match live {
                    Some(live) => Attempt::new(live, own, None),
                    None => Attempt::without_event(cx.local.id()),
                },
                timestamp,
                update: None,
                latest: timestamp,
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
        self.pending.note_attempt(key, &mut attempt);
        if let Some(id) = write.operation_id() {
            self.operations.record_event(cx, id, dot);
        }
        Ok(Issued {
            attempt,
            timestamp: applied.timestamp,
            update: Some(update),
            latest: applied.held.unwrap_or_default().max(applied.timestamp),
            took_effect: applied.took_effect,
            reply: applied.reply,
        })
    }
}

/// Raises `above` until the next Lamport timestamp is one that no other replica takes, and then by
/// `skipped` such timestamps. A hybrid clock has a slot of its own.
///
/// A replica cannot tell whether a ballot has skipped a write whose timestamp ties with another.
pub(super) fn before_own_slot<P: Policy>(
    cx: &Context<P>,
    above: Timestamp,
    skipped: u64,
) -> Timestamp {
    if cx.config.clock != ClockKind::Lamport {
        return above;
    }
    let slots = cx.peers().all().count() as u64 + 1;
    let own = cx.peers().all().filter(|it| *it < cx.config.node).count() as u64;
    let last = above.max(cx.local.clock().last()).0;
    Timestamp(last.saturating_add((own + slots - last % slots) % slots + skipped * slots))
}
