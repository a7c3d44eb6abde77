//! A register that keeps concurrent writes and detects them with vector clocks.

mod index;

use alloc::format;
use alloc::vec::{self, Vec};
use core::cmp::Ordering;
use core::{fmt, slice};
use smallvec::SmallVec;

use crate::causal::{CounterOverflow, ReplicaId, VersionVector};
use crate::collections::iterator::iterator;
use crate::lattice::{Difference, Lattice};
use index::Index;

/// One version in an [`MvRegister`]: a value and the vector clock of the write that produced it.
///
/// A version replaces every version with a smaller clock.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Version<V> {
    clock: VersionVector,
    value: V,
}

impl<V> Version<V> {
    /// Returns the vector clock, which covers this write and all writes that it observed.
    pub const fn clock(&self) -> &VersionVector {
        &self.clock
    }

    /// Returns the value that was written.
    pub const fn value(&self) -> &V {
        &self.value
    }
}

impl<V: Ord> Version<V> {
    /// Returns `true` if `other` replaces or equals this version.
    fn is_covered_by(&self, other: &Self) -> bool {
        match self.clock.partial_cmp(&other.clock) {
            Some(Ordering::Less) => true,
            Some(Ordering::Equal) => self.value == other.value,
            _ => false,
        }
    }

    /// Compares by clock and then by value, in the arbitrary total order in which versions are
    /// stored.
    fn canonical_order(&self, other: &Self) -> Ordering {
        let clocks = self.clock.canonical_order(&other.clock);
        clocks.then_with(|| self.value.cmp(&other.value))
    }
}

/// A multi-value register (MV-Register), which uses vector clocks to keep the values of all
/// concurrent writes.
///
/// A write replaces the versions that it has observed. The register has no delete operation. To
/// model deletion, use `MvRegister<Option<V>>` and write `None`, which replaces the observed
/// versions and coexists with concurrent ones.
///
/// | Concurrent operations | Outcome |
/// |---|---|
/// | two writes | both values are kept |
/// | two writes with the same clock (a faulty writer) | equal values are merged; different values are both kept and reported by [`conflicting_clocks`](Self::conflicting_clocks) |
///
/// **Order and join.** `a <= b` if `b` contains or replaces every version of `a`. The join keeps
/// exactly the versions with maximal clocks, which no other version replaces.
///
/// **Invariants.** No stored version has a clock smaller than that of another stored version.
/// Versions are sorted by clock and value, so equal registers encode to equal bytes.
///
/// **Cost.** Joining and decoding take O(n log n) for clocks with n counters in all. That needs each
/// clock to have a counter that few concurrent ones have reached, as `write` ensures. Other clocks
/// from `write_at` are compared in pairs, and decoding fails if that takes over 2^22 comparisons of
/// counters. 900 such clocks of five replicas always decode.
/// Each version has its own clock, which takes 16 bytes per replica that has written. If
/// your writes already have dots, [`MvCell`](crate::MvCell) avoids the per-version clocks.
///
/// ```
/// use crdt::register::MvRegister;
/// use crdt::{Lattice, ReplicaId};
///
/// let mut left = MvRegister::default();
/// let mut right = MvRegister::default();
/// let tea = left.write(ReplicaId(1), "tea")?;
/// let coffee = right.write(ReplicaId(2), "coffee")?;
/// left.join(&coffee);
/// right.join(&tea);
/// assert_eq!(left.to_string(), "{tea <1:1>, coffee <2:1>}");
/// let both_seen = left.write(ReplicaId(1), "milk")?;
/// right.join(&both_seen);
/// assert_eq!(right.to_string(), "{milk <1:2, 2:1>}");
/// # Ok::<(), crdt::counter::CounterOverflow>(())
/// ```
///
/// **When not to use it.** If clients read, and later write through a server, use
/// [`Siblings`](crate::register::Siblings): a write to this register also replaces the values that
/// have arrived since the client's read. If readers cannot handle more than one value, use
/// [`LwwRegister`](crate::LwwRegister).
///
/// Source: Shapiro et al., *A comprehensive study of Convergent and Commutative Replicated Data
/// Types*, 2011, section 3.2.2; DeCandia et al., *Dynamo*, 2007, section 4.4.
#[doc(alias("MVRegister", "MV-Register", "multi-value register"))]
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize), serde(transparent))]
pub struct MvRegister<V> {
    versions: SmallVec<[Version<V>; 1]>,
}

impl<V> MvRegister<V> {
    /// Creates a register that has never been written.
    pub fn new() -> Self {
        Self::default()
    }

    /// Iterates over the current versions: those that no other write has replaced.
    ///
    /// Equal registers yield their versions in the same order.
    pub fn versions(&self) -> impl ExactSizeIterator<Item = &Version<V>> {
        self.versions.iter()
    }

    /// Iterates over the current values, in the same order as [`versions`](Self::versions).
    pub fn values(&self) -> impl ExactSizeIterator<Item = &V> {
        self.versions.iter().map(Version::value)
    }

    /// Returns the number of current versions. It is above 1 after concurrent writes.
    pub fn len(&self) -> usize {
        self.versions.len()
    }

    /// Returns `true` if the register has never been written.
    pub fn is_empty(&self) -> bool {
        self.versions.is_empty()
    }

    /// Returns the join of the vector clocks of all current versions.
    ///
    /// This is the causal history that a new write to this register observes.
    pub fn clock(&self) -> VersionVector {
        let mut clock = VersionVector::default();
        for version in &self.versions {
            clock.join(&version.clock);
        }
        clock
    }

    /// Iterates over the vector clocks that several different values share.
    ///
    /// A shared clock indicates a fault: either a writer lost its data and kept its replica ID, or
    /// two writers use the same replica ID.
    pub fn conflicting_clocks(&self) -> impl Iterator<Item = &VersionVector> {
        let same_clock = |a: &Version<V>, b: &Version<V>| a.clock == b.clock;
        let runs = self.versions.chunk_by(same_clock);
        runs.filter(|run| run.len() > 1).map(|run| &run[0].clock)
    }
}

impl<V: Ord + Clone + fmt::Debug> MvRegister<V> {
    /// Replaces all current versions with `value` and returns the delta.
    ///
    /// `replica` must be the caller's own replica ID. The clock of the new version is the join of
    /// the current clocks, with the entry for `replica` incremented.
    ///
    /// # Errors
    /// [`CounterOverflow`] if the clock entry for `replica` is already `u64::MAX`. The register is
    /// unchanged.
    #[must_use = "send this delta to the other replicas"]
    pub fn write(&mut self, replica: ReplicaId, value: V) -> Result<Self, CounterOverflow> {
        let mut clock = self.clock();
        clock.try_increment(replica)?;
        Ok(self.write_at(clock, value))
    }

    /// Writes `value` with a vector clock that the caller supplies, and returns the delta.
    ///
    /// Use this method if each replica has one counter for its writes to all keys, or to add
    /// versions that arrive individually. `clock` must be greater than the clocks of the versions
    /// that the write observed, and must not be greater than the clock of any other version.
    ///
    /// If the register already contains this version or a version that replaces it, the register is
    /// unchanged and the delta is empty.
    #[must_use = "send this delta to the other replicas"]
    pub fn write_at(&mut self, clock: VersionVector, value: V) -> Self {
        let version = Version { clock, value };
        if self.admit(&version) {
            Self {
                versions: [version].into_iter().collect(),
            }
        } else {
            Self::default()
        }
    }

    /// Adds `new` and drops the versions that it replaces. Returns `false`, and changes nothing, if
    /// a stored version replaces or equals `new`.
    fn admit(&mut self, new: &Version<V>) -> bool {
        if self.covers(new) {
            return false;
        }
        self.versions.retain(|held| !held.is_covered_by(new));
        let at = self
            .versions
            .partition_point(|held| held.canonical_order(new).is_lt());
        self.versions.insert(at, new.clone());
        true
    }
}

impl<V: Ord> MvRegister<V> {
    fn covers(&self, version: &Version<V>) -> bool {
        self.versions.iter().any(|held| version.is_covered_by(held))
    }

    /// Iterates over the versions that `other` neither contains nor replaces.
    fn lacked_by<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a Version<V>> {
        let index = Index::new(&other.versions);
        self.versions.iter().filter(move |version| {
            let place = (other.versions).binary_search_by(|held| held.canonical_order(version));
            place.is_err() && !index.replaces(&version.clock)
        })
    }

    fn is_covered_by(&self, other: &Self) -> bool {
        self.lacked_by(other).next().is_none()
    }
}

impl<V> Default for MvRegister<V> {
    fn default() -> Self {
        Self {
            versions: SmallVec::new(),
        }
    }
}

impl<V: Ord + Clone + fmt::Debug> Lattice for MvRegister<V> {
    fn join(&mut self, other: &Self) -> bool {
        if let [version] = &other.versions[..] {
            return self.admit(version);
        }
        let news = other.difference(self);
        if news.is_empty() {
            return false;
        }
        let index = Index::new(&news.versions);
        self.versions.retain(|held| !index.replaces(&held.clock));
        self.versions.extend(news.versions);
        self.versions.sort_by(Version::canonical_order);
        true
    }
}

impl<V: Ord + Clone + fmt::Debug> Difference for MvRegister<V> {
    fn difference(&self, other: &Self) -> Self {
        Self {
            versions: self.lacked_by(other).cloned().collect(),
        }
    }
}

impl<V: Ord> PartialOrd for MvRegister<V> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        crate::lattice::order_of_inclusion(self.is_covered_by(other), other.is_covered_by(self))
    }
}

iterator! {
    /// An iterator over the current values of an [`MvRegister`].
    MvRegisterIter<V>(slice::Iter<'a, Version<V>>) -> &'a V, |version| Some(&version.value)
}

impl<'a, V> IntoIterator for &'a MvRegister<V> {
    type Item = &'a V;
    type IntoIter = MvRegisterIter<'a, V>;

    fn into_iter(self) -> Self::IntoIter {
        let stored = self.versions.iter();
        MvRegisterIter { stored }
    }
}

impl<V> IntoIterator for MvRegister<V> {
    type Item = V;
    type IntoIter = vec::IntoIter<V>;

    fn into_iter(self) -> Self::IntoIter {
        let versions = self.versions.into_iter();
        Vec::from_iter(versions.map(|version| version.value)).into_iter()
    }
}

impl<V: fmt::Display> fmt::Display for MvRegister<V> {
    /// Formats each value with its vector clock, for example `{tea <1:1>, coffee <2:1>}`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let versions = self.versions.iter();
        crate::collections::text::list(
            f,
            "{",
            versions.map(|v| format!("{} {}", v.value, v.clock)),
            "}",
        )
    }
}

#[cfg(feature = "serde")]
mod wire {
    use super::{Index, MvRegister, Version};
    use crate::codec::InvalidBytes;
    use crate::codec::wire::put_in_order;
    use alloc::vec::Vec;
    use serde::{Deserialize, Deserializer, de::Error as _};

    /// Bounds the comparisons between different clocks, so that no input takes quadratic time.
    const MOST_COMPARISONS: usize = 1 << 22;

    impl<'de, V: Ord + Deserialize<'de>> Deserialize<'de> for MvRegister<V> {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            let is_text = deserializer.is_human_readable();
            // Decode into a `Vec`, because a `SmallVec` reserves any length that the input claims.
            let mut versions: Vec<Version<V>> = Deserialize::deserialize(deserializer)?;
            put_in_order(&mut versions, is_text, "versions", Version::canonical_order)
                .map_err(D::Error::custom)?;
            let index = Index::new(&versions);
            let mut comparisons = 0_usize;
            for Version { clock, .. } in &versions {
                let others = index.candidates(clock).len().saturating_sub(1);
                comparisons =
                    comparisons.saturating_add(others.saturating_mul(clock.replica_count()));
                if comparisons > MOST_COMPARISONS {
                    return Err(D::Error::custom(format_args!(
                        "the clocks of a register need over {MOST_COMPARISONS} comparisons; give \
                         each clock a counter that no concurrent one has reached"
                    )));
                }
                if index.replaces(clock) {
                    return Err(D::Error::custom(InvalidBytes::Obsolete("a version")));
                }
            }
            Ok(Self {
                versions: versions.into_iter().collect(),
            })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: ReplicaId = ReplicaId(1);

    #[test]
    fn a_write_without_a_counter_left_is_an_error_and_changes_nothing() {
        let mut register = MvRegister::default();
        let full: VersionVector = [(A, u64::MAX)].into_iter().collect();
        let _delta = register.write_at(full, 'x');
        let before = register.clone();
        assert_eq!(register.write(A, 'y'), Err(CounterOverflow { replica: A }));
        assert_eq!(register, before);
        assert!(register.write(ReplicaId(2), 'y').is_ok());
        assert_eq!(register.values().collect::<String>(), "y");
    }

    #[test]
    fn one_clock_for_two_values_is_reported() {
        let one: VersionVector = [(A, 1)].into_iter().collect();
        let mut register = MvRegister::default();
        let _delta = register.write_at(one.clone(), 'y');
        assert!(
            register.write_at(one.clone(), 'y').is_empty(),
            "a duplicate"
        );
        assert_eq!(register.conflicting_clocks().count(), 0);
        let _delta = register.write_at(one.clone(), 'x');
        assert_eq!(register.values().collect::<String>(), "xy");
        assert_eq!(register.conflicting_clocks().collect::<Vec<_>>(), [&one]);
    }

    #[test]
    fn a_register_is_shown_as_its_values_with_their_clocks() {
        let mut register = MvRegister::default();
        assert!(register.is_empty());
        let _delta = register.write_at([(A, 1)].into_iter().collect(), 'y');
        let _delta = register.write_at([(ReplicaId(2), 1)].into_iter().collect(), 'x');
        assert!(!register.is_empty());
        assert_eq!(register.to_string(), "{y <1:1>, x <2:1>}");
    }
}
