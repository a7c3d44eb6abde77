//! A resettable counter whose size does not depend on the number of increments.

mod count;

pub use count::Count;

use core::fmt;

use crate::causal::{Cell, Dot, DotFun, DotStore, Edit, forward_store};

/// An observed-reset counter that stores one running total per writer, so that its size does not
/// depend on the number of increments.
///
/// An increment raises its writer's total. A reset changes no total; it records the totals that it
/// has observed as cancelled. The value is the sum of all totals minus the cancelled totals.
///
/// | Concurrent operations | Outcome |
/// |---|---|
/// | two increments | both are counted |
/// | increment and reset | only the concurrent increment is counted |
/// | two resets that observed the same increments | those increments are cancelled once |
/// | two resets that observed different increments | only increments that neither observed are counted |
///
/// Totals are cumulative, so a reset that cancels a writer's total cancels all of that writer's
/// increments up to that total. A reset with a [read context](crate::CausalReplica::change_seen)
/// cancels nothing for a writer that has changed the counter since the read, because the total that
/// was read is no longer stored.
///
/// **Order and join.** The counter is a [`DotFun`] from dots to [`Count`]s, and is ordered and
/// joined like one. Each change replaces its writer's count. If two resets cancel different totals
/// of one writer, the later total applies.
///
/// **Invariants.** Each writer has one live [`Count`], which includes all of that writer's earlier
/// changes. While a delta is missing, an earlier count can stay live too; the value ignores it.
/// Only its writer may replace a count, so removing a key that holds this counter from an
/// [`OrMap`](crate::OrMap) does not compile. Reset the counter instead.
///
/// **Cost.** With `w` writers, of which `r` have reset the counter, the state holds `w` totals and
/// at most `r * w` cancelled totals, of a few dozen bytes each. A reset frees none of them. Reads,
/// changes and joins visit the whole state. A delta holds one count.
///
/// ```
/// use crdt::counter::RunningTotalCounter;
/// use crdt::{CausalReplica, ObjectId, ReplicaId};
///
/// let mut a = CausalReplica::<RunningTotalCounter>::new(ObjectId(1), ReplicaId(1));
/// let mut b = CausalReplica::<RunningTotalCounter>::new(ObjectId(1), ReplicaId(2));
/// b.join(&a.change(|visits| visits.add(4)))?;
/// // B resets the counter while A concurrently increments it.
/// let reset = b.change(|visits| visits.reset());
/// let more = a.change(|visits| visits.add(1));
/// a.join(&reset)?;
/// b.join(&more)?;
/// assert_eq!(a.state(), b.state());
/// assert_eq!(a.value(), 1, "the reset cancelled only the 4 that it had observed");
/// # Ok::<(), crdt::causal::IdentityReused>(())
/// ```
///
/// ```compile_fail
/// use crdt::counter::RunningTotalCounter;
/// use crdt::{CausalReplica, ObjectId, OrMap, ReplicaId};
///
/// let mut map = CausalReplica::<OrMap<u8, RunningTotalCounter>>::new(ObjectId(1), ReplicaId(1));
/// let delta = map.change(|map| map.remove(&7));
/// ```
///
/// **When not to use it.** If the counter is never reset, use [`PnCounter`](crate::PnCounter),
/// which needs no causal context. If a reset must free memory, if keys must be removed, or if there
/// are many writers, use [`ResettableCounter`](crate::ResettableCounter). `ResettableCounter` grows
/// whenever a writer changes the amount of its increments or alternates between keys, so prefer
/// `RunningTotalCounter` for the long-lived counters of a busy key-value store.
///
/// **Serialisation.** A total is a plain `i128` in every format. JavaScript rounds totals above
/// 2^53, and serde cannot decode the counter under `#[serde(tag)]`, `#[serde(untagged)]` or
/// `#[serde(flatten)]`.
///
/// Source: Weidner, Almeida, *An Oblivious Observed-Reset Embeddable Replicated Counter*, PaPoC
/// 2022.
#[doc(alias = "observed-reset counter")]
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(transparent)
)]
pub struct RunningTotalCounter {
    counts: DotFun<Count>,
}

impl RunningTotalCounter {
    /// Returns the sum of the increments that have not been reset.
    ///
    /// Only a forged state can exceed the range of `i128`, in which case the result saturates. To
    /// tell a sum of zero from a counter without increments, call [`Cell::is_visible`].
    pub fn value(&self) -> i128 {
        Count::total(&self.counts).unwrap_or(0)
    }
}

impl Edit<'_, RunningTotalCounter> {
    /// Adds `amount`, which may be negative. Adding zero does nothing.
    pub fn add(&mut self, amount: i64) {
        Count::add(&mut self.counts(), amount);
    }

    /// Cancels the increments that this change has observed. Concurrent increments survive.
    pub fn reset(&mut self) {
        Count::reset(&mut self.counts());
    }

    fn counts(&mut self) -> Edit<'_, DotFun<Count>> {
        let (store, delta, events) = self.parts();
        Edit::new(&mut store.counts, &mut delta.counts, events)
    }
}

impl DotStore for RunningTotalCounter {
    /// Forbids removing the counter from a map. After a removal, a writer would restart its total
    /// below the total that a reset has cancelled, and its new increments would not count.
    const FORGETS_LOSERS: bool = true;

    forward_store!(lookups to counts);
    forward_store!(joins to counts);

    fn conflict(&self, other: &Self) -> Option<Dot> {
        self.counts.conflict(&other.counts)
    }

    fn heap_bytes(&self) -> usize {
        let cancelled: usize = self.counts.values().map(Count::heap_bytes).sum();
        self.counts.heap_bytes() + cancelled
    }
}

impl Cell for RunningTotalCounter {
    forward_store!(cell to counts);

    fn is_visible(&self) -> bool {
        Count::total(&self.counts).is_some()
    }
}

impl fmt::Display for RunningTotalCounter {
    /// Formats the counter's value as a plain number.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.value().fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{CausalReplica, ObjectId, ReplicaId};

    fn replicas() -> [CausalReplica<RunningTotalCounter>; 2] {
        [1, 2].map(|id| CausalReplica::new(ObjectId(1), ReplicaId(id)))
    }

    #[test]
    fn many_changes_leave_one_count_per_writer() {
        let [mut a, mut b] = replicas();
        for amount in 1..100 {
            b.join(&a.change(|n| n.add(amount))).expect("distinct IDs");
            a.join(&b.change(|n| n.reset())).expect("distinct IDs");
        }
        assert_eq!((a.value(), a.dots().count()), (0, 2));
    }

    #[test]
    fn missing_delta_does_not_count_earlier_increments_twice() {
        let [mut a, mut b] = replicas();
        let [first, _missing, third] = [1, 10, 100].map(|amount| a.change(|n| n.add(amount)));
        b.join(&first).expect("distinct IDs");
        b.join(&third).expect("distinct IDs");
        assert_eq!((b.value(), b.dots().count()), (111, 2));
    }

    #[test]
    fn sum_of_zero_is_visible_until_a_reset() {
        let [mut a, _] = replicas();
        let _deltas = [3, -3].map(|amount| a.change(|n| n.add(amount)));
        assert!(a.is_visible() && a.state().store().to_string() == "0");
        let _reset = a.change(|n| n.reset());
        assert!(!a.is_visible());
        assert!(a.change(|n| n.reset()).store().is_bottom());
    }

    #[test]
    fn reset_after_a_read_spares_a_writer_that_has_counted_since() {
        let [mut a, mut b] = replicas();
        let _own = b.change(|n| n.add(10));
        b.join(&a.change(|n| n.add(4))).expect("distinct IDs");
        let read = b.read_context();
        b.join(&a.change(|n| n.add(1))).expect("distinct IDs");
        let _reset = b.change_seen(&read, |n| n.reset()).expect("a recent read");
        assert_eq!(b.value(), 5);
    }
}
