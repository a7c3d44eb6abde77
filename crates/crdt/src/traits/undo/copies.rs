//! Copies of removed events, under dots that every replica derives alike.
//!
//! A copy keeps its event's counter, and adds a multiple of [`REISSUE_OFFSET`] to the writer's ID.
//!
//! **Invariant.** The writer of a copy has seen or cancelled all copies with a smaller offset. At
//! most one copy of an event is therefore live, however many replicas restore it.

use super::live;
use crate::causal::dot_store::digest_of_range;
use crate::causal::{CausalContext, DotRange, DotStore, Edit};
use crate::lattice::Lattice as _;

/// The distance between the ID of a writer and that of its reissued events. It is small, so the
/// writers almost always keep their order. All versions must agree on it.
pub(crate) const REISSUE_OFFSET: u64 = 0x9_e377_9b97;

/// Writes a copy of each event of `removed`, unless that event or a copy of it is live.
pub(crate) fn revive<S: DotStore>(edit: &mut Edit<'_, S>, removed: &S) {
    let mut missing = missing_from(&**edit, removed);
    while !missing.is_bottom() {
        let Some(known) = &edit.parts().2.known else {
            return reissue(edit, missing);
        };
        missing = missing.reissued(REISSUE_OFFSET);
        let copies = missing.unknown_to(&**known);
        missing = missing.unknown_to(&live(&copies));
        add_claimed(edit, &copies);
    }
}

/// Returns the events of `removed` of which `store` has no copy.
pub(crate) fn missing_from<S: DotStore>(store: &S, removed: &S) -> S {
    let all = live(removed);
    removed.unknown_to(&all.difference(&without_copies(&all, &live(store))))
}

/// Writes copies of all events of `removed` with one offset, which keeps the order of their
/// writers.
pub(crate) fn reissue<S: DotStore>(edit: &mut Edit<'_, S>, mut removed: S) {
    let (store, _, events) = edit.parts();
    let original = live(&removed);
    let mut offset = 0_u64;
    let mut skipped = CausalContext::default();
    if let Some(known) = &events.known {
        // A counter would read only one of two totals that get the same writer.
        let writers = live(store);
        let is_taken = |dots: &CausalContext| {
            known.intersects(dots) || dots.replicas().any(|it| writers.last_counter(it) > 0)
        };
        while is_taken(&original.reissued(offset)) {
            skipped.join(&original.reissued(offset).difference(known));
            offset = offset.wrapping_add(REISSUE_OFFSET);
        }
    } else {
        // Without the context, only a random offset avoids the dots that are taken.
        offset = digest_of_range(events.skip_dot().into()) as u64;
    }
    removed = removed.reissued(offset);
    // Another replica may use a skipped offset, and its copies must not count too.
    events.claim(&skipped.difference(&live(&removed)), false);
    add_claimed(edit, &removed);
}

fn add_claimed<S: DotStore>(edit: &mut Edit<'_, S>, copies: &S) {
    let (store, delta, events) = edit.parts();
    let dots = live(copies);
    events.claim(&dots, true);
    store.join(&CausalContext::default(), copies, &dots);
    delta.join(&CausalContext::default(), copies, &dots);
}

/// Returns `dots` without the events of `others`, however often either was reissued.
pub(crate) fn without_copies(dots: &CausalContext, others: &CausalContext) -> CausalContext {
    let copies = dots.replicas().flat_map(|replica| {
        let related = others.ranges().filter(move |range| {
            let distance = range.replica.0.wrapping_sub(replica.0).cast_signed();
            distance.unsigned_abs().is_multiple_of(REISSUE_OFFSET)
        });
        related.map(move |range| DotRange { replica, ..range })
    });
    dots.difference(&copies.collect())
}
