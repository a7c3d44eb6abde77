//! The largest and the smallest value seen.

use core::cmp::Reverse;
use core::fmt;

use crate::lattice::shared::{apply_delta, debug_optional, extremes_from, greatest_wins};
use crate::lattice::{Difference, Lattice};

/// A register that keeps the largest value written to it.
///
/// | concurrent operations | outcome |
/// |---|---|
/// | two calls to `raise` | the larger value wins |
///
/// **Order and join.** States are ordered by value, and the join keeps the larger value. Bottom is
/// the empty register. It is not `T::default()`, because that is not the smallest value of a signed
/// type.
///
/// **Invariants.** None: every value is a valid state.
///
/// **Cost.** A join takes one comparison. The state is one value, with no metadata.
///
/// ```
/// use crdt::lattice::Max;
/// use crdt::Lattice;
///
/// let mut left = Max::of(3);
/// let mut right = Max::of(5);
/// let delta = right.raise(9);
/// left.join(&delta);
/// assert_eq!((left.get(), left == right), (Some(&9), true));
/// assert_eq!(left.raise(4), Max::default(), "a smaller value gives an empty delta");
/// ```
///
/// **Not for** values that must be able to decrease. Use [`LwwRegister`](crate::LwwRegister)
/// instead.
///
/// Source: Shapiro et al., *Conflict-free Replicated Data Types*, 2011, section 2.2 (a totally
/// ordered set is a join-semilattice).
#[doc(alias = "max register")]
#[derive(Clone, PartialEq, Eq, PartialOrd, Hash)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(transparent),
    serde(bound(
        serialize = "T: serde::Serialize",
        deserialize = "T: serde::Deserialize<'de>"
    ))
)]
pub struct Max<T> {
    #[cfg_attr(feature = "serde", serde(with = "crate::codec::wire::option"))]
    value: Option<T>,
}

impl<T: Ord + Clone + fmt::Debug> Max<T> {
    /// Creates a register that holds `value`.
    pub const fn of(value: T) -> Self {
        Self { value: Some(value) }
    }

    /// Returns the largest value written, or `None` if the register is empty.
    pub const fn get(&self) -> Option<&T> {
        self.value.as_ref()
    }

    /// Raises the register to at least `value` and returns the delta.
    ///
    /// The delta is empty if the register already holds an equal or larger value.
    #[must_use = "the delta is what other replicas join"]
    pub fn raise(&mut self, value: T) -> Self {
        apply_delta(self, Self::of(value))
    }
}

impl<T> Default for Max<T> {
    fn default() -> Self {
        Self { value: None }
    }
}

greatest_wins!(Max<T>, value);

impl<T: fmt::Debug> fmt::Debug for Max<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        debug_optional(f, "Max", self.value.as_ref())
    }
}

impl<T: fmt::Display> fmt::Display for Max<T> {
    /// Formats the register as `max(7)`, or as `max()` if it is empty.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.value {
            Some(value) => write!(f, "max({value})"),
            None => f.write_str("max()"),
        }
    }
}

/// A register that keeps the smallest value written to it.
///
/// | concurrent operations | outcome |
/// |---|---|
/// | two calls to `lower` | the smaller value wins |
///
/// **Order and join.** The lattice order is the reverse of the value order: a smaller value is a
/// greater state. The join keeps the smaller value. Bottom is the empty register.
///
/// **Invariants.** None: every value is a valid state.
///
/// **Cost.** A join takes one comparison. The state is one value, with no metadata.
///
/// ```
/// use crdt::lattice::Min;
/// use crdt::Lattice;
///
/// let mut earliest = Min::of(30);
/// assert!(earliest.join(&Min::of(20)));
/// assert!(!earliest.join(&Min::of(25)));
/// assert_eq!(earliest.get(), Some(&20));
/// assert!(earliest > Min::of(25), "a smaller value is a greater state");
/// ```
///
/// **Not for** values that must be able to increase. Use [`LwwRegister`](crate::LwwRegister)
/// instead.
///
/// Source: see [`Max`]; this type uses the reversed order.
#[doc(alias = "min register")]
#[derive(Clone, PartialEq, Eq, PartialOrd, Hash)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(transparent),
    serde(bound(
        serialize = "T: serde::Serialize",
        deserialize = "T: serde::Deserialize<'de>"
    ))
)]
pub struct Min<T> {
    #[cfg_attr(feature = "serde", serde(with = "crate::codec::wire::option"))]
    value: Option<Reverse<T>>,
}

impl<T: Ord + Clone + fmt::Debug> Min<T> {
    /// Creates a register that holds `value`.
    pub const fn of(value: T) -> Self {
        Self {
            value: Some(Reverse(value)),
        }
    }

    /// Returns the smallest value written, or `None` if the register is empty.
    pub fn get(&self) -> Option<&T> {
        self.value.as_ref().map(|value| &value.0)
    }

    /// Lowers the register to at most `value` and returns the delta.
    ///
    /// The delta is empty if the register already holds an equal or smaller value.
    #[must_use = "the delta is what other replicas join"]
    pub fn lower(&mut self, value: T) -> Self {
        apply_delta(self, Self::of(value))
    }
}

impl<T> Default for Min<T> {
    fn default() -> Self {
        Self { value: None }
    }
}

greatest_wins!(Min<T>, value);

impl<T: fmt::Debug> fmt::Debug for Min<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        debug_optional(f, "Min", self.value.as_ref().map(|value| &value.0))
    }
}

impl<T: fmt::Display> fmt::Display for Min<T> {
    /// Formats the register as `min(7)`, or as `min()` if it is empty.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.value {
            Some(value) => write!(f, "min({})", value.0),
            None => f.write_str("min()"),
        }
    }
}

extremes_from!(u8, u16, u32, u64, u128, usize);
extremes_from!(i8, i16, i32, i64, i128, isize);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn negative_numbers_lie_above_bottom() {
        assert!(Max::default() < Max::of(-1));
        assert!(Min::default() < Min::of(1));
        assert_eq!(Max::default().joined(&Max::of(-1)).get(), Some(&-1));
    }

    #[test]
    fn extremes_read_well() {
        assert_eq!(
            format!("{} {} {}", Max::of(7), Min::of(3), Max::<u8>::default()),
            "max(7) min(3) max()"
        );
    }
}
