//! The counter of a key: a [`crdt::counter::RunningTotalCounter`] as a bare dot store, with a 64-bit value.

use crdt::causal::DotFun;

pub use crdt::counter::Count;

/// The counter of a key: one [`Count`] for each writer.
pub type Counter = DotFun<Count>;

/// Returns the sum of the increments that were not removed, clamped to 64 bits, or `None` if there
/// are no such increments.
pub(crate) fn value(counter: &Counter) -> Option<i64> {
    let clamp = |sum| i64::try_from(sum).unwrap_or(if sum < 0 { i64::MIN } else { i64::MAX });
    Count::total(counter).map(clamp)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crdt::{CausalReplica, ObjectId, ReplicaId};

    #[test]
    fn sum_beyond_64_bits_is_clamped() {
        for limit in [i64::MIN, i64::MAX] {
            let mut replica = CausalReplica::<Counter>::new(ObjectId(1), ReplicaId(1));
            let _deltas =
                [limit; 2].map(|by| replica.change(|counter| Count::add_restarting(counter, by)));
            assert_eq!(value(replica.state().store()), Some(limit));
        }
    }
}
