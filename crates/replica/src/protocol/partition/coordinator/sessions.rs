//! Session guarantees: checking a session's causal dependencies (its *floor*) against local state.

use bytes::Bytes;
use crdt::Timestamp;
use std::sync::Arc;

use super::Context;
use crate::{Floor, Met, Outcome, Policy, RequestError};

/// Rejects a session that depends on permanently lost events. Waiting cannot bring those back.
pub(crate) fn check_nothing_lost<P: Policy>(
    cx: &Context<P>,
    floor: &Floor,
) -> Result<(), RequestError> {
    let had_no_loss = cx.members.retired().is_empty() && cx.local.replica().closed().is_empty();
    if had_no_loss || floor.context.is_empty() {
        return Ok(());
    }
    let lost = cx.lost_of(&floor.context);
    match lost.is_empty() {
        true => Ok(()),
        false => Err(RequestError::SessionLost {
            partition: cx.config.partition,
            lost: Box::new(lost),
        }),
    }
}

/// Returns whether the local state of `key` includes all dependencies of the session.
///
/// A permanently lost event is in the causal context, but does not satisfy a dependency.
pub(crate) fn is_satisfied<P: Policy>(cx: &Context<P>, key: &Bytes, floor: &Floor) -> bool {
    let known = cx.local.knowledge().of_key(key);
    known.includes(&floor.context) && check_nothing_lost(cx, floor).is_ok()
}

/// Returns the local state of `key` as the result of a read that has merged `replicas` replicas.
pub(crate) fn read_outcome<P: Policy>(
    cx: &Context<P>,
    key: &Bytes,
    replicas: usize,
    met: Met,
) -> Outcome<P::Cell> {
    let cell = cx.local.cell(key);
    Outcome::Read {
        seen: observed(cx, key, cell.and_then(P::time_of).unwrap_or_default()),
        cell: cell.cloned().unwrap_or_default(),
        stable: Arc::clone(cx.members.stable()),
        owners: replicas,
        met,
    }
}

/// Returns the dependencies that an operation on `key` adds to its session. No event of the key
/// may be later than `time`.
pub(super) fn observed<P: Policy>(cx: &Context<P>, key: &Bytes, time: Timestamp) -> Floor {
    let context = cx.local.replica().events_of_key(key);
    Floor { context, time }
}
