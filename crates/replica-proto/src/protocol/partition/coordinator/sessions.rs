//! Session guarantees: checking a session's causal dependencies (its *floor*) against local state.

use bytes::Bytes;
use crdt::Timestamp;
use crdt::causal::CausalContext;
use std::sync::Arc;

use crate::api::session::epochs;
use crate::api::{Floor, Met, Mode, Outcome, Policy, RequestError};
use crate::protocol::partition::context::Context;

/// Rejects a session that depends on permanently lost events. Waiting cannot bring those back.
pub(crate) fn check_nothing_lost<P: Policy>(
    cx: &Context<P>,
    floor: &Floor,
) -> Result<(), RequestError> {
    match lost(cx, &floor.context) {
        None => Ok(()),
        Some(lost) => Err(RequestError::SessionLost {
            partition: cx.config.partition,
            lost: Box::new(lost),
        }),
    }
}

/// Returns the permanently lost events of `context`, if it has any.
pub(crate) fn lost<P: Policy>(cx: &Context<P>, context: &CausalContext) -> Option<CausalContext> {
    let had_no_loss = cx.members.retired().is_empty() && cx.local.replica().closed().is_empty();
    if had_no_loss || context.is_empty() {
        return None;
    }
    Some(cx.lost_of(context)).filter(|lost| !lost.is_empty())
}

/// Returns whether the local state of `key` includes all dependencies of the session.
///
/// A permanently lost event is in the causal context, but does not satisfy a dependency.
pub(crate) fn is_satisfied<P: Policy>(cx: &Context<P>, key: &Bytes, floor: &Floor) -> bool {
    let known = cx.local.knowledge().of_key(key);
    let events = epochs::without(&floor.context, cx.members.epoch());
    known.includes(events.as_ref().unwrap_or(&floor.context))
        && check_nothing_lost(cx, floor).is_ok()
}

/// Returns the result of a read of `key` at the time `unix_ms`: the local state, or the reply to
/// `query`. The read has merged the states of `replicas` replicas.
pub(crate) fn read_outcome<P: Policy>(
    cx: &Context<P>,
    key: &Bytes,
    query: Option<&P::Write>,
    (replicas, met): (usize, Met),
    unix_ms: u64,
) -> Outcome<P::Cell> {
    let empty = P::Cell::default();
    let cell = cx.local.cell(key).unwrap_or(&empty);
    let seen = observed(cx, key, P::time_of(cell).unwrap_or_default());
    let stable = Arc::clone(cx.members.stable());
    match query {
        None => Outcome::Read {
            cell: visible::<P>(cell, unix_ms),
            seen,
            stable,
            owners: replicas,
            met,
        },
        Some(query) => Outcome::Executed {
            reply: P::query(cell, query, unix_ms),
            mode: Mode::Read,
            took_effect: false,
            seen,
            stable,
            met,
        },
    }
}

/// Returns what a read finds in `cell` at the time `unix_ms`.
pub(super) fn visible<P: Policy>(cell: &P::Cell, unix_ms: u64) -> P::Cell {
    match P::deadline(cell) {
        Some(deadline) if deadline <= unix_ms => P::as_of(cell, unix_ms),
        _ => cell.clone(),
    }
}

/// Returns the dependencies that an operation on `key` adds to its session. No event of the key
/// may be later than `time`.
pub(super) fn observed<P: Policy>(cx: &Context<P>, key: &Bytes, time: Timestamp) -> Floor {
    let mut context = cx.local.replica().events_of_key(key);
    if let Some(assignment) = cx.members.assignment() {
        crdt::Lattice::join(&mut context, &epochs::up_to(assignment.session_epoch));
    }
    Floor { context, time }
}
