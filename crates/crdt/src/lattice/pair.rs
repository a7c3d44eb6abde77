//! Two lattices side by side.

use core::cmp::Ordering;
use core::fmt;

use crate::lattice::{Difference, Lattice, product_order};

/// The product of two lattices: two states that are joined independently.
///
/// | concurrent operations | outcome |
/// |---|---|
/// | updates of different components | both take effect |
/// | two updates of one component | that component's join decides |
///
/// **Order and join.** Both are componentwise: `(a, b) <= (c, d)` if `a <= c` and `b <= d`.
///
/// **Invariants.** None: any two states form a valid pair.
///
/// **Cost.** The sum of the costs of the components. The pair adds no metadata.
///
/// ```
/// use crdt::lattice::{Max, Min, Pair};
/// use crdt::Lattice;
///
/// let mut left = Pair { first: Min::of(3), second: Max::of(3) };
/// let mut right = Pair { first: Min::of(5), second: Max::of(5) };
/// let delta = right.update_second(|longest| longest.raise(9));
/// left.join(&delta);
/// assert_eq!(left.to_string(), "(min(3), max(9))");
/// ```
///
/// **Not for** a component that must be reset when the other component changes. Use
/// [`LexicographicPair`](crate::lattice::LexicographicPair) instead.
///
/// Source: Baquero, Almeida, Cunha, Ferreira, *Composition in State-based Replicated Data Types*,
/// 2017, section 4 (products).
#[doc(alias = "product lattice")]
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Pair<A, B> {
    /// The first component.
    pub first: A,
    /// The second component.
    pub second: B,
}

impl<A: Lattice, B: Lattice> Pair<A, B> {
    /// Applies `mutate` to the first component, and returns the delta of the pair.
    ///
    /// `mutate` must change the component and return the delta of that change.
    #[must_use = "the delta is what other replicas join"]
    pub fn update_first(&mut self, mutate: impl FnOnce(&mut A) -> A) -> Self {
        Self {
            first: mutate(&mut self.first),
            second: B::default(),
        }
    }

    /// Applies `mutate` to the second component, and returns the delta of the pair.
    ///
    /// `mutate` must change the component and return the delta of that change.
    #[must_use = "the delta is what other replicas join"]
    pub fn update_second(&mut self, mutate: impl FnOnce(&mut B) -> B) -> Self {
        Self {
            first: A::default(),
            second: mutate(&mut self.second),
        }
    }
}

impl<A: Lattice, B: Lattice> Lattice for Pair<A, B> {
    fn join(&mut self, other: &Self) -> bool {
        self.first.join(&other.first) | self.second.join(&other.second)
    }
}

impl<A: Difference, B: Difference> Difference for Pair<A, B> {
    fn difference(&self, other: &Self) -> Self {
        Self {
            first: self.first.difference(&other.first),
            second: self.second.difference(&other.second),
        }
    }
}

impl<A: PartialOrd, B: PartialOrd> PartialOrd for Pair<A, B> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        let first = self.first.partial_cmp(&other.first)?;
        product_order(first, self.second.partial_cmp(&other.second)?)
    }
}

impl<A: fmt::Display, B: fmt::Display> fmt::Display for Pair<A, B> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "({}, {})", self.first, self.second)
    }
}
