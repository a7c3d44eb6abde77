//! The epochs that a session depends on.
//!
//! A token drops the writes that every replica has. A replica that was declared dead may lack those
//! writes and still serve its old epoch, so the token names the epoch that began without it. Tokens
//! have no field for that, and store epoch `n` as the events 1 to `n` of a reserved writer.
//!
//! A client that prunes its own token with `Status::stable` does not get the epoch.

use crdt::ReplicaId;
use crdt::causal::{CausalContext, DotRange};

/// No node has this ID.
const WRITER: ReplicaId = ReplicaId(1);

/// Returns the dependency on all epochs up to `last`.
pub(crate) fn up_to(last: u32) -> CausalContext {
    let range = (last > 0).then_some(DotRange {
        replica: WRITER,
        first: 1,
        last: last.into(),
    });
    range.into_iter().collect()
}

/// Returns whether `context` has all epochs up to `last`.
pub(super) fn are_in(context: &CausalContext, last: u32) -> bool {
    context.includes_prefix(WRITER, last.into())
}

/// Returns only the epochs of `context`.
pub(super) fn only(context: &CausalContext) -> CausalContext {
    context.ranges().filter(|it| it.replica == WRITER).collect()
}

/// Returns `context` without the epochs up to `last`, or `None` if that changes nothing.
pub(crate) fn without(context: &CausalContext, last: u32) -> Option<CausalContext> {
    let names_epoch = last > 0 && context.last_counter(WRITER) > 0;
    names_epoch.then(|| context.difference(&up_to(last)))
}
