//! A counter that goes up and down.

use core::cmp::Ordering;
use core::fmt;

use crate::causal::{CounterOverflow, ReplicaId};
use crate::counter::GCounter;
use crate::lattice::{Difference, Lattice, product_order};

/// A positive-negative counter (PN-Counter), which every replica can increment and decrement.
///
/// | Concurrent operations | Outcome |
/// |---|---|
/// | increments or decrements by two replicas | both are counted |
///
/// **Order and join.** The state is a pair of [`GCounter`]s, one for increments and one for
/// decrements, which are compared and joined separately. States are not ordered by their value: a
/// join can raise or lower the value.
///
/// **Invariants.** A replica changes only its own counts. No two writers share a [`ReplicaId`].
///
/// **Cost.** Twice the time and memory of a [`GCounter`].
///
/// ```
/// use crdt::{Lattice, PnCounter, ReplicaId};
///
/// let mut left = PnCounter::default();
/// let mut right = PnCounter::default();
/// let up = left.increment(ReplicaId(1), 2)?;
/// let down = right.decrement(ReplicaId(2), 5)?;
/// left.join(&down);
/// right.join(&up);
/// assert_eq!((left.value(), left == right), (-3, true));
/// # Ok::<(), crdt::counter::CounterOverflow>(())
/// ```
///
/// **When not to use it.** The counter cannot enforce a lower bound, such as a stock level that
/// must not fall below zero, because all concurrent decrements are counted. If the counter must be
/// reset, use [`ResettableCounter`](crate::ResettableCounter).
///
/// Source: Shapiro et al., *A comprehensive study of Convergent and Commutative Replicated Data
/// Types*, 2011, section 3.1.3.
#[doc(alias("PNCounter", "PN-Counter", "positive-negative counter"))]
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct PnCounter {
    increments: GCounter,
    decrements: GCounter,
}

impl PnCounter {
    /// Creates a counter at zero.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the sum of all increments minus the sum of all decrements. Takes O(r) time for r
    /// replicas.
    pub fn value(&self) -> i128 {
        let sum = |counter: &GCounter| -> i128 {
            counter.iter().map(|(_, count)| i128::from(count)).sum()
        };
        sum(&self.increments) - sum(&self.decrements)
    }

    /// Increases the counter by `by` and returns the delta.
    ///
    /// `replica` must be the caller's own replica ID. If `by` is zero, the delta is empty.
    ///
    /// # Errors
    /// [`CounterOverflow`] if the sum of the increments by `replica` would exceed `u64::MAX`. The
    /// counter is unchanged.
    #[must_use = "send this delta to the other replicas"]
    pub fn increment(&mut self, replica: ReplicaId, by: u64) -> Result<Self, CounterOverflow> {
        Ok(Self {
            increments: self.increments.increment(replica, by)?,
            decrements: GCounter::default(),
        })
    }

    /// Decreases the counter by `by` and returns the delta.
    ///
    /// `replica` must be the caller's own replica ID. If `by` is zero, the delta is empty.
    ///
    /// # Errors
    /// [`CounterOverflow`] if the sum of the decrements by `replica` would exceed `u64::MAX`. The
    /// counter is unchanged.
    #[must_use = "send this delta to the other replicas"]
    pub fn decrement(&mut self, replica: ReplicaId, by: u64) -> Result<Self, CounterOverflow> {
        Ok(Self {
            increments: GCounter::default(),
            decrements: self.decrements.increment(replica, by)?,
        })
    }
}

impl Lattice for PnCounter {
    fn join(&mut self, other: &Self) -> bool {
        self.increments.join(&other.increments) | self.decrements.join(&other.decrements)
    }
}

impl Difference for PnCounter {
    fn difference(&self, other: &Self) -> Self {
        Self {
            increments: self.increments.difference(&other.increments),
            decrements: self.decrements.difference(&other.decrements),
        }
    }
}

impl PartialOrd for PnCounter {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        let increments = self.increments.partial_cmp(&other.increments)?;
        product_order(increments, self.decrements.partial_cmp(&other.decrements)?)
    }
}

impl fmt::Display for PnCounter {
    /// Formats the value and then the increments and decrements of each replica, for example
    /// `-1 (+1 <3:1>, -2 <1:1, 2:1>)`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} (+{}, -{})",
            self.value(),
            self.increments,
            self.decrements
        )
    }
}
