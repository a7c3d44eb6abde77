//! Restores a counter to the value of a version.
//!
//! Removing a writer's total would bring all of it back with that writer's concurrent addition. A
//! restore therefore adds a *correction*. All corrections have one writer ID, and a counter reads
//! only the last total of each writer, so one of several concurrent restores counts.

use twox_hash::XxHash3_64;

use super::{Counter, Total};
use crate::causal::{Dot, DotStore as _, Edit, ReplicaId};
use crate::traits::undo::restore_by_inverse;

/// The writer of all corrections. All versions must agree on it.
const CORRECTOR: ReplicaId = ReplicaId(0x636f_7272_6563_746f);

/// The low bits of a correction's counter, which keep different corrections apart.
const HASH_BITS: u32 = 40;

/// The limit of the high bits, by which the correction that has seen more additions wins.
const MAX_PROGRESS: u64 = 1 << 22;

pub(super) fn restore(version: &Counter, edit: &mut Edit<'_, Counter>) {
    if edit.is_bottom() || edit.parts().2.known.is_none() {
        return restore_by_inverse(version, edit);
    }
    if edit.value() == version.value() {
        return;
    }
    let (counter, delta, events) = edit.parts();
    let mut hash = XxHash3_64::oneshot(&version.value().to_le_bytes());
    let mut progress = 1_u64;
    for dot in counter.dots() {
        let bytes = [dot.replica.0, dot.counter].map(u64::to_le_bytes);
        hash = XxHash3_64::oneshot_with_seed(hash, bytes.as_flattened());
        if dot.replica != CORRECTOR {
            progress = progress.saturating_add(dot.counter).min(MAX_PROGRESS);
        }
    }
    let mut dot = Dot::new(CORRECTOR, progress << HASH_BITS | hash >> (64 - HASH_BITS));
    // Only a forged context has taken all of these dots.
    let last = dot.counter + (1 << 20);
    while events.claim(dot, true) == Some(false) {
        dot.counter += 1;
        if dot.counter == last {
            return restore_by_inverse(version, edit);
        }
    }
    for earlier in counter.dots().filter(|it| it.replica == CORRECTOR) {
        events.supersede(earlier);
    }
    counter.totals.retain(|it, _| it.replica != CORRECTOR);
    delta.totals.retain(|it, _| it.replica != CORRECTOR);
    let correction = Total::new(version.value().saturating_sub(counter.value()));
    counter.totals.insert(dot, correction);
    delta.totals.insert(dot, correction);
}
