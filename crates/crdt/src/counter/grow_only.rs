//! A counter that only grows.

use core::cmp::Ordering;
use core::fmt;

use crate::causal::version_vector::VersionVectorIter;
use crate::causal::{CounterOverflow, Dot, ReplicaId, VersionVector};
use crate::lattice::{Difference, Lattice};

/// A grow-only counter (G-Counter), which every replica can increment.
///
/// | Concurrent operations | Outcome |
/// |---|---|
/// | increments by two replicas | both are counted |
///
/// **Order and join.** The state is one count per replica, ordered like a [`VersionVector`]. The
/// join takes the maximum of each replica's count.
///
/// **Invariants.** A replica increments only its own count. No two writers share a [`ReplicaId`].
///
/// **Cost.** Let r be the number of replicas that have ever incremented the counter. An increment
/// and the join of its delta take O(log r) time; reading takes O(r). Each of these replicas
/// permanently takes 16 to 32 bytes. The counter does not allocate for up to four replicas.
///
/// ```
/// use crdt::counter::GCounter;
/// use crdt::{Lattice, ReplicaId};
///
/// let mut left = GCounter::default();
/// let mut right = GCounter::default();
/// let three = left.increment(ReplicaId(1), 3)?;
/// let four = right.increment(ReplicaId(2), 4)?;
/// left.join(&four);
/// right.join(&three);
/// right.join(&three);
/// assert_eq!((left.value(), left == right), (7, true));
/// # Ok::<(), crdt::counter::CounterOverflow>(())
/// ```
///
/// **When not to use it.** If the value must also decrease, use [`PnCounter`](crate::PnCounter).
///
/// Source: Shapiro et al., *A comprehensive study of Convergent and Commutative Replicated Data
/// Types*, 2011, section 3.1.1.
#[doc(alias("G-Counter", "grow-only counter"))]
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(transparent)
)]
pub struct GCounter {
    counts: VersionVector,
}

impl GCounter {
    /// Creates a counter at zero.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the sum of all increments. Takes O(r) time for r replicas.
    pub fn value(&self) -> u128 {
        self.counts.iter().map(|(_, count)| u128::from(count)).sum()
    }

    /// Returns the sum of the increments made by `replica`.
    pub fn count_of(&self, replica: ReplicaId) -> u64 {
        self.counts.counter(replica)
    }

    /// Iterates over the replicas that have incremented the counter and their counts, in ascending
    /// order of replica ID.
    pub fn iter(&self) -> impl Iterator<Item = (ReplicaId, u64)> + '_ {
        self.counts.iter()
    }

    /// Increases the counter by `by` and returns the delta.
    ///
    /// `replica` must be the caller's own replica ID. If `by` is zero, the delta is empty.
    ///
    /// # Errors
    /// [`CounterOverflow`] if the count of `replica` would exceed `u64::MAX`. The counter is
    /// unchanged.
    #[must_use = "send this delta to the other replicas"]
    pub fn increment(&mut self, replica: ReplicaId, by: u64) -> Result<Self, CounterOverflow> {
        if by == 0 {
            return Ok(Self::default());
        }
        let count = self.count_of(replica).checked_add(by);
        let count = count.ok_or(CounterOverflow { replica })?;
        self.counts.raise(Dot::new(replica, count));
        Ok(Self {
            counts: [(replica, count)].into_iter().collect(),
        })
    }
}

impl Lattice for GCounter {
    fn join(&mut self, other: &Self) -> bool {
        self.counts.join(&other.counts)
    }
}

impl Difference for GCounter {
    fn difference(&self, other: &Self) -> Self {
        Self {
            counts: self.counts.difference(&other.counts),
        }
    }
}

impl PartialOrd for GCounter {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        self.counts.partial_cmp(&other.counts)
    }
}

impl<'a> IntoIterator for &'a GCounter {
    type Item = (ReplicaId, u64);
    type IntoIter = VersionVectorIter<'a>;

    fn into_iter(self) -> Self::IntoIter {
        (&self.counts).into_iter()
    }
}

impl fmt::Display for GCounter {
    /// Formats the value and then each replica's count, for example `7 <1:3, 2:4>`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.value(), self.counts)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_overflow_is_an_error_and_changes_nothing() {
        let a = ReplicaId(1);
        let b = ReplicaId(2);
        let mut counter = GCounter::default();
        let _delta = counter.increment(a, u64::MAX).expect("the first increment");
        let before = counter.clone();
        assert_eq!(counter.increment(a, 1), Err(CounterOverflow { replica: a }));
        assert_eq!(counter, before);
        let _delta = counter.increment(b, u64::MAX).expect("another replica");
        assert_eq!(counter.value(), 2 * u128::from(u64::MAX));
    }

    #[test]
    fn an_increment_by_zero_is_no_news() {
        let mut counter = GCounter::default();
        assert_eq!(counter.increment(ReplicaId(1), 0), Ok(GCounter::default()));
        assert_eq!(counter, GCounter::default());
    }
}
