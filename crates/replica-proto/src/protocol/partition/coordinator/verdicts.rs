//! A replica's verdict on a write: acknowledged, superseded, or stopped by a fence.
//!
//! A promise to a ballot sets a *fence*, because that atomic operation may skip the writes below
//! it. A key that has seen no atomic operation has no fence, and needs only [`reply_by_verdict`].

use bytes::Bytes;
use crdt::Timestamp;
use crdt::causal::{Dot, DotStore as _};
use crdt::store::{KeyListing, Listing};

use crate::api::{NodeId, Policy, Verdict, node_of};
use crate::protocol::message::{FenceReport, Message, StoreListing};
use crate::protocol::partition::ballot_log::{Fate, Waiter};
use crate::protocol::partition::context::Context;

/// Returns the reply to the event `dot` if no fence matters.
///
/// If a later event of the same writer has replaced `dot`, the acknowledgement names that event. An
/// event that has lost stays superseded even after the winner has been purged.
pub(super) fn reply_by_verdict<P: Policy>(
    cx: &mut Context<P>,
    dot: Dot,
    verdict: Verdict,
) -> Message<P::Cell> {
    match verdict {
        Verdict::Holds(held) => Message::Acknowledged { dot, held },
        Verdict::Lost(winner) => superseded(cx, dot, winner),
    }
}

/// Returns the reply to the event `dot` of `from`, which this replica has joined with `listing`.
/// Returns `None` if the reply waits for the outcome of a ballot.
pub(super) fn judge_beside_fence<P: Policy>(
    cx: &mut Context<P>,
    from: NodeId,
    dot: Dot,
    listing: &KeyListing<Bytes, P::Cell>,
    verdict: Verdict,
) -> Option<Message<P::Cell>> {
    let key = listing.key();
    let cell = listing.cell();
    if !cell.is_live(dot) {
        // A later entry does not show the timestamp of `dot`.
        let report = FenceReport::Skipped(cx.fences.bound(key));
        Some(fenced(cx, key, dot, report))
    } else if confirms_cell(cx, key, cell) {
        Some(reply_by_verdict(cx, dot, verdict))
    } else {
        let time = P::time_of(cell).unwrap_or_default();
        judge_below_fence(cx, key, Waiter { from, dot, time })
    }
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
        Fate::Skipped => fenced(cx, key, dot, FenceReport::Skipped(cx.fences.bound(key))),
        Fate::Excluded => fenced(cx, key, dot, FenceReport::Excluded),
        Fate::Open(ballot, _) if write.from != cx.config.node => {
            cx.fences.log.wait_for(&ballot, write);
            return None;
        }
        Fate::Open(..) | Fate::Unknown => fenced(cx, key, dot, FenceReport::Unknown),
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
    report: FenceReport,
) -> Message<P::Cell> {
    cx.counters.fenced_writes += 1;
    let held = cx.local.time_of(key);
    let time = held.max(cx.fences.bound(key)).max(cx.local.clock().last());
    Message::Fenced { dot, report, time }
}
