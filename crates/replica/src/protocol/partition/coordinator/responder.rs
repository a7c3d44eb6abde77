//! A serving replica's replies to the reads and writes of other coordinators.

use bytes::Bytes;
use crdt::{CausalContext, Dot, DotStore as _, KeyListing, Timestamp};
use std::sync::Arc;

use super::write_backs::confirms_cell;
use super::{Context, Coordinator};
use crate::protocol::message::Message;
use crate::{NodeId, OperationId, Policy, Verdict};

/// The fields of a [`Message::Read`].
pub(crate) struct Query {
    pub(crate) read: u64,
    pub(crate) key: Bytes,
    /// The digest of the key's live events at the coordinator.
    pub(crate) held: u128,
    pub(crate) with_knowledge: bool,
    pub(crate) operation: Option<OperationId>,
    /// The key's causal context at the coordinator, if it accepts a delta.
    pub(crate) known: Option<Arc<CausalContext>>,
}

impl<P: Policy> Coordinator<P> {
    /// Replies with the local state of a key. Omits the state if the coordinator has the same.
    pub(crate) fn answer_read(&mut self, cx: &mut Context<P>, from: NodeId, query: Query) {
        let Query { read, key, .. } = query;
        let mut operation = None;
        if let Some(id) = query.operation {
            operation = self.report_operation(cx, from, id);
            if operation.is_none() {
                return;
            }
        }
        let known = query.known.filter(|_| cx.local.track(&key));
        let with_knowledge = query.with_knowledge;
        let listing = (with_knowledge || cx.local.live_digest(&key) != query.held).then(|| {
            let delta =
                known.and_then(|known| cx.local.changes_since(&key, &known, with_knowledge));
            delta.unwrap_or_else(|| match with_knowledge {
                true => cx.local.replica().list_known(key),
                false => cx.local.replica().list_key(key),
            })
        });
        let answer = Message::ReadAnswer {
            read,
            listing: listing.map(Arc::new),
            operation,
        };
        cx.send(from, answer);
    }
}

/// Tells the coordinator `from` whether its event `dot` took effect here or lost to another.
///
/// If a later event of the same writer has replaced `dot`, the acknowledgement names that event. An
/// event that has lost stays superseded even after the winner has been purged. An event that may be
/// below a fence is not confirmed at all.
pub(crate) fn answer_write<P: Policy>(
    cx: &mut Context<P>,
    from: NodeId,
    dot: Dot,
    listing: &KeyListing<Bytes, P::Cell>,
    verdict: Verdict,
) {
    let answer = judge_write(cx, dot, listing, verdict);
    cx.send(from, answer);
}

/// Returns this replica's reply to the event `dot`, which it has joined with `listing`.
pub(super) fn judge_write<P: Policy>(
    cx: &mut Context<P>,
    dot: Dot,
    listing: &KeyListing<Bytes, P::Cell>,
    verdict: Verdict,
) -> Message<P::Cell> {
    let (key, cell) = (listing.key(), listing.cell());
    let fence = cx.fences.bound(key);
    // A retransmission may carry a later entry, which does not show the timestamp of `dot`.
    if fence > Timestamp::default() && !(cell.is_live(dot) && confirms_cell(cx, key, cell)) {
        cx.counters.fenced_writes += 1;
        let held = cx.local.cell(key).and_then(P::time_of).unwrap_or_default();
        let time = held.max(fence).max(cx.local.clock().last());
        return Message::Fenced { dot, fence, time };
    }
    match verdict {
        Verdict::Holds(held) => Message::Acknowledged { dot, held },
        Verdict::Lost(winner) => {
            cx.counters.superseded_answers += 1;
            let time = winner.unwrap_or_default().max(cx.local.clock().last());
            Message::Superseded { dot, time }
        }
    }
}
