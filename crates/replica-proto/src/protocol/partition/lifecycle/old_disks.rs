//! Detecting a disk or machine that returns after another has replaced it.
//!
//! The cluster may have declared the writes that only this disk holds as lost, and purged the
//! tombstones above them. These writes must not spread. So a node with data from a previous replica
//! ID sends no entries until its sources have reported which incarnations they have retired. A node
//! that holds a lost write discards all its data.

use crdt::ReplicaId;
use crdt::causal::{CausalContext, Dot, DotStore as _};
use crdt::store::Closed;
use std::collections::BTreeSet;

use crate::api::Policy;
use crate::protocol::message::SyncAnswer;
use crate::protocol::partition::context::Context;
use crate::protocol::partition::membership::is_retired;

/// Returns the writers that the sender of `answer` has retired, as if they were closed with the
/// events that the sender has.
///
/// Another replica may have closed these writers on the strength of the sender's report. A writer
/// that no replica has heard of is never closed explicitly. If the sender has not retired a writer,
/// it has made no such report, and will not make one before it has all the data of this node.
pub(crate) fn possibly_closed<P: Policy>(cx: &Context<P>, answer: &SyncAnswer<P::Cell>) -> Closed {
    as_closed(
        cx,
        |id| is_retired(&answer.retired, *id),
        answer.knowledge.base(),
    )
}

/// Returns the selected writers, as if they were closed with the events in `surviving`.
fn as_closed<P: Policy>(
    cx: &Context<P>,
    is_selected: impl Fn(&ReplicaId) -> bool,
    surviving: &CausalContext,
) -> Closed {
    let writers = cx.members.writers(cx.local.knowledge());
    let mut closed = Closed::default();
    for writer in writers.filter(is_selected).collect::<BTreeSet<_>>() {
        closed.record(writer, surviving);
    }
    closed
}

/// Returns whether a learner's copy has an event of a fenced writer that is not in `reported`.
///
/// The replica that supplied the event may have lost its data since. The others may then have
/// purged a tombstone above the event.
pub(super) fn is_stale_copy<P: Policy>(cx: &Context<P>, reported: &CausalContext) -> bool {
    let closed = as_closed(cx, |id| cx.members.is_fenced(*id), reported);
    holds_lost_events(cx, &closed)
}

/// Returns whether this node has seen an event that `closed` declares lost.
///
/// The disk then predates the closing of the event's writer, and its node has lost its data since.
/// The event may have changed the local entries. Nothing else would reveal that, because all events
/// of a closed writer count as known.
///
/// A node that has retired the writer has no more of its events than any other replica.
pub(crate) fn holds_lost_events<P: Policy>(cx: &Context<P>, closed: &Closed) -> bool {
    let replica = cx.local.replica();
    let newly_closed = closed.writers().filter(|writer| {
        !replica.closed().contains(*writer) && !is_retired(cx.members.retired(), *writer)
    });
    let writers: BTreeSet<ReplicaId> = newly_closed.collect();
    if writers.is_empty() {
        return false;
    }
    let knowledge = replica.knowledge();
    let base = knowledge.base().ranges();
    let known = base.filter(|r| writers.contains(&r.replica)).collect();
    // The context of a key range may contain an event of another key, which this node need not have
    // held. So only the cells in the range are checked.
    let is_lost = |dot: Dot| writers.contains(&dot.replica) && !closed.left().contains(dot);
    !closed.lost_of(&known).is_empty()
        || knowledge.exceptions().any(|(keys, _)| {
            let mut cells = replica.map().within(&keys);
            cells.any(|(_, cell)| cell.dots().any(is_lost))
        })
}
