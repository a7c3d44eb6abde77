//! A serving replica's replies to the reads and writes of other coordinators.

use bytes::Bytes;
use crdt::Timestamp;
use crdt::causal::{CausalContext, Dot, DotStore as _};
use crdt::store::{KeyListing, Listing};
use std::sync::Arc;

use crate::api::{NodeId, OperationAnswer, OperationId, Policy, Verdict, node_of};
use crate::protocol::message::{Message, StoreListing};
use crate::protocol::partition::ballot_log::{Fate, Waiter};
use crate::protocol::partition::context::Context;

/// The fence that a replica reports if it cannot tell whether a ballot has seen a write.
pub(super) const ANY_FENCE: Timestamp = Timestamp(u64::MAX);

/// The fence that a replica reports for a write that it has [never confirmed](Fate::Excluded).
pub(super) const EARLIER_FENCE: Timestamp = Timestamp(u64::MAX - 1);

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

/// Replies with the local state of a key. Omits the state if the coordinator has the same.
pub(super) fn send_state<P: Policy>(
    cx: &mut Context<P>,
    from: NodeId,
    query: Query,
    operation: Option<OperationAnswer>,
) {
    let Query { read, key, .. } = query;
    let mut known = query.known;
    if known.is_some() && !cx.local.track(&key) {
        known = None;
    }
    let with_knowledge = query.with_knowledge;
    let listing = (with_knowledge || cx.local.live_digest(&key) != query.held).then(|| {
        let delta = known.and_then(|known| cx.local.changes_since(&key, &known, with_knowledge));
        delta.unwrap_or_else(|| {
            if with_knowledge {
                cx.local.replica().list_known(key)
            } else {
                cx.local.replica().list_key(key)
            }
        })
    });
    let answer = Message::ReadAnswer {
        read,
        listing: listing.map(Arc::new),
        operation,
    };
    cx.send(from, answer);
}

/// Returns this replica's reply to the event `dot`, which it has joined with `listing`. Returns
/// `None` if the reply waits for the outcome of a ballot.
///
/// If a later event of the same writer has replaced `dot`, the acknowledgement names that event. An
/// event that has lost stays superseded even after the winner has been purged.
pub(crate) fn judge_write<P: Policy>(
    cx: &mut Context<P>,
    from: NodeId,
    dot: Dot,
    listing: &KeyListing<Bytes, P::Cell>,
    verdict: Verdict,
) -> Option<Message<P::Cell>> {
    let key = listing.key();
    let cell = listing.cell();
    let fence = cx.fences.bound(key);
    if fence > Timestamp::default() {
        // A later entry does not show the timestamp of `dot`.
        if !cell.is_live(dot) {
            return Some(fenced(cx, key, dot, fence));
        }
        if !confirms_cell(cx, key, cell) {
            let time = P::time_of(cell).unwrap_or_default();
            return judge_below_fence(cx, key, Waiter { from, dot, time });
        }
    }
    Some(match verdict {
        Verdict::Holds(held) => Message::Acknowledged { dot, held },
        Verdict::Lost(winner) => superseded(cx, dot, winner),
    })
}

/// Returns the reply to a write below the fence of `key`, or makes the write wait for a ballot.
pub(super) fn judge_below_fence<P: Policy>(
    cx: &mut Context<P>,
    key: &Bytes,
    write: Waiter,
) -> Option<Message<P::Cell>> {
    let dot = write.dot;
    Some(match fate(cx, key, (dot, write.time)) {
        Fate::Untouched if !is_live(cx, key, dot) => {
            superseded(cx, dot, cx.local.cell(key).and_then(P::time_of))
        }
        Fate::Untouched | Fate::Seen => Message::Acknowledged { dot, held: dot },
        Fate::Skipped => fenced(cx, key, dot, cx.fences.bound(key)),
        Fate::Excluded => fenced(cx, key, dot, EARLIER_FENCE),
        Fate::Open(ballot, _) if write.from != cx.config.node => {
            cx.fences.log.wait_for(&ballot, write);
            return None;
        }
        Fate::Open(..) | Fate::Unknown => fenced(cx, key, dot, ANY_FENCE),
    })
}

/// Returns the fate of an event here. It is unknown if a ballot's outcome is overdue.
pub(super) fn fate<P: Policy>(cx: &Context<P>, key: &Bytes, event: (Dot, Timestamp)) -> Fate {
    let is_reachable = |node| node == cx.config.node || cx.peers().is_reachable(node);
    match cx.fences.log.fate(key, event, is_live(cx, key, event.0)) {
        Fate::Open((.., owner), until_ms)
            if until_ms <= cx.now.elapsed_ms || !is_reachable(node_of(owner)) =>
        {
            Fate::Unknown
        }
        fate => fate,
    }
}

/// Returns whether `key` holds the event `dot`, or an amendment of it.
pub(super) fn is_live<P: Policy>(cx: &Context<P>, key: &Bytes, dot: Dot) -> bool {
    P::verdict(cx.local.cell(key), dot) == Verdict::Holds(dot)
}

fn superseded<P: Policy>(
    cx: &mut Context<P>,
    dot: Dot,
    winner: Option<Timestamp>,
) -> Message<P::Cell> {
    cx.counters.superseded_answers += 1;
    let time = winner.unwrap_or_default().max(cx.local.clock().last());
    Message::Superseded { dot, time }
}

fn fenced<P: Policy>(
    cx: &mut Context<P>,
    key: &Bytes,
    dot: Dot,
    fence: Timestamp,
) -> Message<P::Cell> {
    cx.counters.fenced_writes += 1;
    let held = cx.local.time_of(key);
    let time = held.max(cx.fences.bound(key)).max(cx.local.clock().last());
    Message::Fenced { dot, fence, time }
}

/// Confirms a write-back that this replica has joined, unless a fence forbids that.
pub(crate) fn answer_write_back<P: Policy>(
    cx: &mut Context<P>,
    from: NodeId,
    read: u64,
    listing: &StoreListing<P::Cell>,
) {
    // Another node's write-back of the event does not spare its coordinator this confirmation.
    if let Listing::Key(written) = listing
        && let Some(fence) = cx.fences.of_key(written.key())
        && node_of(fence.owner) == from
        && let Some(time) = P::time_of(written.cell())
    {
        cx.fences.release(written.key(), time, fence.owner);
    }
    let answer = match listing {
        Listing::Key(written) if !confirms(cx, listing) => {
            cx.counters.fenced_writes += 1;
            let fence = cx.fences.bound(written.key());
            Message::Refused { read, fence }
        }
        _ => Message::WrittenBack { read },
    };
    cx.send(from, answer);
}

/// Returns whether this replica may confirm the entry in a listing that it has joined.
pub(super) fn confirms<P: Policy>(cx: &Context<P>, listing: &StoreListing<P::Cell>) -> bool {
    match listing {
        Listing::Key(listing) => confirms_cell(cx, listing.key(), listing.cell()),
        Listing::Interval(_) => true,
    }
}

/// Returns whether this replica may confirm `cell` as the state of `key`.
pub(super) fn confirms_cell<P: Policy>(cx: &Context<P>, key: &Bytes, cell: &P::Cell) -> bool {
    if cx.fences.highest() == Timestamp::default() {
        return true;
    }
    let writer = cell.dots().next().map(|dot| dot.replica);
    let is_live = cx.local.live_digest(key) == crdt::causal::live_digest(cell);
    let time = P::time_of(cell).unwrap_or_default();
    cx.fences.confirms(key, (time, writer), is_live)
}
