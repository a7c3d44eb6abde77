//! Replaces the many fragments of an [unknown field](crate::causal::Unknown) with one.
//!
//! An older app cannot join two fragments. A newer one encodes a field as one fragment, so the older
//! app takes over that fragment when it gets the same events again.

use crate::causal::inspect::{Inspection, found_dots};
use crate::causal::unknown::Field;
use crate::causal::{Causal, CausalContext, Crdt};

/// Returns the events whose fragments `state` should take from `other`, which it has joined.
pub(super) fn replaceable<T: Crdt>(state: &T, other: &Causal<T>) -> CausalContext {
    let offered = found_dots(other.store(), other.context(), Inspection::Unknown(fullest));
    if offered.is_empty() {
        return offered;
    }
    found_dots(state, &offered, Inspection::Unknown(covered))
}

/// Returns the events of the fields that have one of `dots`, and that a node should send again.
#[cfg(feature = "cluster")]
pub(crate) fn fragmented(state: &impl Crdt, dots: &CausalContext) -> CausalContext {
    const SLACK_BYTES: usize = 1 << 10;
    let select = |field: &Field, _: &CausalContext| {
        let sizes = field.fragments.iter().map(|it| it.bytes.len());
        let largest = sizes.clone().max().unwrap_or(0);
        if sizes.sum::<usize>() > 2 * largest + SLACK_BYTES {
            return field.live.clone();
        }
        CausalContext::default()
    };
    found_dots(state, dots, Inspection::Unknown(select))
}

fn fullest(field: &Field, _: &CausalContext) -> CausalContext {
    let all = field.fragments.iter().map(|it| &it.live);
    all.max_by_key(|it| it.event_count())
        .cloned()
        .unwrap_or_default()
}

/// Returns the events of the fragments that lie within `dots`, if replacing them saves bytes.
fn covered(field: &Field, dots: &CausalContext) -> CausalContext {
    let covered = field.fragments.iter().filter(|it| dots.includes(&it.live));
    if covered.clone().count() < 2 && covered.clone().all(|it| it.unlisted.is_empty()) {
        return CausalContext::default();
    }
    covered.flat_map(|it| it.live.ranges()).collect()
}
