//! The [`Lattice`] and [`Difference`] traits, and small lattices from which to compose larger ones.
//!
//! Compose your own lattice with `#[derive(Lattice)]`, [`Pair`], [`LexicographicPair`], [`MapOf`],
//! [`Max`], [`Min`] and [`SetUnion`]. Each composition is again a lattice.

mod extremes;
mod lexicographic;
mod map_of;
mod option;
mod pair;
#[cfg(feature = "im")]
pub mod persistent;
mod set_union;
pub(crate) mod shared;

pub use extremes::{Max, Min};
pub use lexicographic::LexicographicPair;
pub use map_of::MapOf;
pub use pair::Pair;
pub use set_union::SetUnion;

use core::cmp::Ordering;
use core::fmt::Debug;

/// A join-semilattice: a state that can be merged with any other state of the same type.
///
/// `join` computes the least upper bound of two states. It is total, commutative, associative and
/// idempotent. `PartialOrd` must be the lattice order: `a <= b` if and only if joining `a` into `b`
/// leaves `b` unchanged. `Default` must return *bottom*, the empty state that is below every other
/// state.
///
/// Use the functions in [`laws`](crate::laws) to test an implementation.
///
/// ```
/// use crdt::causal::VersionVector;
/// use crdt::{Lattice, ReplicaId};
///
/// let a = ReplicaId(1);
/// let b = ReplicaId(2);
/// let mut left: VersionVector = [(a, 2)].into_iter().collect();
/// let right: VersionVector = [(a, 1), (b, 1)].into_iter().collect();
/// assert!(left.join(&right), "left grew");
/// assert_eq!(left.to_string(), "<1:2, 2:1>");
/// assert!(!left.join(&right), "joining again changes nothing");
/// ```
#[doc(alias("CvRDT", "semilattice", "state-based CRDT"))]
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a lattice",
    label = "two values of this type cannot be joined",
    note = "for a plain value use `Max<T>`, `Min<T>` or `LwwRegister<T>`; for a collection use `GSet<T>`, `MapOf<K, L>` or `LwwMap<K, V>`",
    note = "a causal type such as `AddWinsSet` or `OrMap` is a lattice only as `Causal<T>`",
    note = "for your own struct, add `#[derive(Lattice)]`"
)]
pub trait Lattice: Clone + Debug + Default + Eq + PartialOrd {
    /// Merges `other` into `self`. Returns `true` if `self` changed.
    #[doc(alias = "merge")]
    fn join(&mut self, other: &Self) -> bool;

    /// Merges `other` into `self` like [`join`](Self::join), but takes `other` by value. Returns
    /// `true` if `self` changed.
    ///
    /// Override this method if your type can move its contents instead of cloning them. The
    /// [lattice law check](crate::laws::check_lattice) detects a faulty override, as here:
    ///
    /// ```
    /// use crdt::{Lattice, laws};
    ///
    /// #[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd)]
    /// struct Highest(String);
    ///
    /// impl Lattice for Highest {
    ///     fn join(&mut self, other: &Self) -> bool {
    ///         *self < *other && self.join_owned(other.clone())
    ///     }
    ///
    ///     fn join_owned(&mut self, other: Self) -> bool {
    ///         *self = other; // Wrong: `other` may be lower.
    ///         true
    ///     }
    /// }
    ///
    /// let [a, b, c] = ["a", "b", "c"].map(|it| Highest(it.into()));
    /// let violation = laws::check_lattice(&a, &b, &c).unwrap_err();
    /// assert!(violation.to_string().contains("join_owned agrees with join"));
    /// ```
    fn join_owned(&mut self, other: Self) -> bool {
        self.join(&other)
    }

    /// Consumes `self` and returns the join of `self` and `other`.
    #[must_use]
    fn joined(mut self, other: &Self) -> Self {
        self.join(other);
        self
    }
}

/// A lattice that can compute optimal deltas: the minimal part of one state that another state
/// lacks.
///
/// Every state is the join of a unique set of irreducible parts, called its join decomposition. The
/// difference is the join of the parts of `self` that `other` lacks. Two kinds of type discard data
/// that such a decomposition would need, so their guarantee is weaker:
///
/// - For an [`LwwCell`](crate::store::LwwCell), alone or in any map, the difference is minimal
///   (nothing can be left out of it), but there may be no unique smallest difference.
/// - For an [`LwwMap`](crate::LwwMap) or [`LwwSet`](crate::set::LwwSet) that has purged tombstones,
///   the difference contains every entry with a timestamp in the purged range if `other` has not
///   purged as far, even the entries that `other` already has.
///
/// ```
/// use crdt::causal::VersionVector;
/// use crdt::lattice::Difference;
/// use crdt::{Lattice, ReplicaId};
///
/// let a: VersionVector = [(ReplicaId(1), 4), (ReplicaId(2), 2)].into_iter().collect();
/// let mut b: VersionVector = [(ReplicaId(1), 4), (ReplicaId(3), 1)].into_iter().collect();
/// let news = b.join_news(&a);
/// assert_eq!(news.to_string(), "<2:2>", "the part of `a` that `b` lacked");
/// assert_eq!(b.join_news(&a), VersionVector::default(), "`b` now includes `a`");
/// ```
///
/// Source: Enes, Almeida, Baquero, Leitão, *Efficient Synchronization of State-based CRDTs*,
/// ICDE 2019.
#[doc(alias("delta", "delta CRDT", "optimal delta"))]
pub trait Difference: Lattice {
    /// Returns the delta that `other` needs in order to include `self`.
    ///
    /// The result is the smallest state `c` with `other ⊔ c = other ⊔ self`, and is bottom if
    /// `self <= other`. [`Difference`] lists the types for which the result may not be the
    /// smallest.
    #[doc(alias = "diff")]
    #[must_use = "the difference is what the other side lacks"]
    fn difference(&self, other: &Self) -> Self;

    /// Joins `other` into `self` and returns the effective delta: the part of `other` that `self`
    /// lacked.
    ///
    /// The result is bottom if `self` did not change. A replica that relays updates only needs to
    /// forward this result.
    #[doc(alias = "effective delta")]
    #[must_use = "the news are what is worth forwarding"]
    fn join_news(&mut self, other: &Self) -> Self {
        let news = other.difference(self);
        self.join(&news);
        news
    }
}

/// Returns the order of two states, given whether each is included in the other.
pub(crate) const fn order_of_inclusion(a_below_b: bool, b_below_a: bool) -> Option<Ordering> {
    match (a_below_b, b_below_a) {
        (true, true) => Some(Ordering::Equal),
        (true, false) => Some(Ordering::Less),
        (false, true) => Some(Ordering::Greater),
        (false, false) => None,
    }
}

/// Returns the order of two pairs, given the orders of their first and second parts.
pub(crate) fn product_order(first: Ordering, second: Ordering) -> Option<Ordering> {
    match (first, second) {
        (Ordering::Equal, order) | (order, Ordering::Equal) => Some(order),
        (first, second) => (first == second).then_some(first),
    }
}
