//! Copies of removed events, under dots that every replica derives alike.

use super::live;
use crate::causal::dot_store::digest_of_range;
use crate::causal::{CausalContext, DotRange, DotStore, Edit};
use crate::lattice::Lattice as _;

/// The distance between the ID of a writer and that of its reissued events. It is small, so the
/// writers almost always keep their order. All versions must agree on it.
pub(crate) const REISSUE_OFFSET: u64 = 0x9_e377_9b97;

/// Writes removed events again under derived writer IDs, so that they exist once if several
/// replicas do this concurrently.
pub(crate) fn reissue<S: DotStore>(edit: &mut Edit<'_, S>, mut removed: S) {
    let (store, delta, events) = edit.parts();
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
        let unique = events.mint();
        events.supersede(unique);
        offset = digest_of_range(unique.into()) as u64;
    }
    removed = removed.reissued(offset);
    let dots = live(&removed);
    // Another replica may use a skipped offset, and its copies must not count too.
    events.claim_unused(&skipped.difference(&dots), false);
    events.claim_unused(&dots, true);
    store.join(&CausalContext::default(), &removed, &dots);
    delta.join(&CausalContext::default(), &removed, &dots);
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
