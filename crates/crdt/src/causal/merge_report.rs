//! The keys that a join changed in a map.

use alloc::vec::Vec;

/// How a join changed the visible value of a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Change {
    /// The key had no value and now has one.
    Added,
    /// The key had at least one value and now has none.
    Removed,
    /// The key had at least one value and now has exactly one. The new value may equal the old one.
    Overwritten,
    /// The key now has several concurrent values, regardless of how many it had before.
    Conflicting,
    /// The key has no value before or after the join, but its cell changed: a tombstone was added,
    /// replaced or removed.
    Hidden,
}

impl Change {
    /// Classifies a change by the number of visible values before and after it.
    pub(crate) const fn between(before: usize, after: usize) -> Self {
        match (before, after) {
            (0, 0) => Self::Hidden,
            (0, 1) => Self::Added,
            (_, 0) => Self::Removed,
            (_, 1) => Self::Overwritten,
            (_, _) => Self::Conflicting,
        }
    }
}

/// The keys that a join added, removed or changed in a map.
///
/// Use the report to update a secondary index without comparing whole maps. Each key appears in at
/// most one list, and each list is sorted in ascending order.
///
/// The `join_report` methods of [`CausalReplica`], [`Causal`] and [`LwwMap`](crate::LwwMap) return
/// this type. The joins of a [`MapReplica`](crate::store::MapReplica) return a
/// [`Joined`](crate::store::Joined) instead.
///
/// [`Causal`]: super::Causal
/// [`CausalReplica`]: super::CausalReplica
///
/// ```
/// use crdt::{AddWinsSet, CausalReplica, ObjectId, OrMap, ReplicaId};
///
/// let mut a = CausalReplica::<OrMap<&str, AddWinsSet<u8>>>::new(ObjectId(1), ReplicaId(1));
/// let mut b = CausalReplica::<OrMap<&str, AddWinsSet<u8>>>::new(ObjectId(1), ReplicaId(2));
/// b.join(&a.change(|map| map.update("x", |set| set.add(1))))?;
/// // A removes x and adds y, while B adds to x.
/// let both = a.change(|map| {
///     map.remove("x");
///     map.update("y", |set| set.add(2));
/// });
/// let more = b.change(|map| map.update("x", |set| set.add(3)));
/// let report = b.join_report(&both)?;
/// assert_eq!((report.added, report.overwritten), (vec!["y"], vec!["x"]));
/// assert_eq!(a.join_report(&more)?.added, ["x"]);
/// # Ok::<(), crdt::causal::IdentityReused>(())
/// ```
///
/// A key with several concurrent values is reported as conflicting. A write that has observed all
/// of the values resolves the conflict:
///
/// ```
/// use crdt::{CausalReplica, MvCell, ObjectId, OrMap, ReplicaId};
///
/// let mut a = CausalReplica::<OrMap<&str, MvCell<&str>>>::new(ObjectId(1), ReplicaId(1));
/// let mut b = CausalReplica::<OrMap<&str, MvCell<&str>>>::new(ObjectId(1), ReplicaId(2));
/// let tea = a.change(|map| map.update("drink", |cell| cell.set("tea")));
/// let coffee = b.change(|map| map.update("drink", |cell| cell.set("coffee")));
/// assert_eq!(a.join_report(&coffee)?.conflicting, ["drink"]);
/// b.join(&tea)?;
/// let water = a.change(|map| map.update("drink", |cell| cell.set("water")));
/// assert_eq!(b.join_report(&water)?.overwritten, ["drink"]);
/// # Ok::<(), crdt::causal::IdentityReused>(())
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct MergeReport<K> {
    /// Keys that were absent before the join and now have one value.
    pub added: Vec<K>,
    /// Keys that were present before the join and are now absent.
    pub removed: Vec<K>,
    /// Keys that were present before the join and now have one new value. The new value can equal
    /// the old one if it was written again.
    pub overwritten: Vec<K>,
    /// Keys that changed and now have several concurrent values, whether or not they were present
    /// before the join.
    ///
    /// [`sibling_count`](super::Cell::sibling_count) gives the number of values. A nested map or
    /// set counts as one value.
    pub conflicting: Vec<K>,
    /// Whether the join changed the state, including its metadata.
    ///
    /// This can be `true` while all four lists are empty. For example, the join may only have
    /// recorded that some events are obsolete, or that an absent key was removed.
    pub grew: bool,
}

impl<K> MergeReport<K> {
    /// Returns `true` if the report lists no keys, which means that readers see no change.
    pub fn is_empty(&self) -> bool {
        self.lists().into_iter().all(Vec::is_empty)
    }

    const fn lists(&self) -> [&Vec<K>; 4] {
        [
            &self.added,
            &self.removed,
            &self.overwritten,
            &self.conflicting,
        ]
    }

    pub(crate) fn note(&mut self, key: K, change: Change) {
        match change {
            Change::Added => self.added.push(key),
            Change::Removed => self.removed.push(key),
            Change::Overwritten => self.overwritten.push(key),
            Change::Conflicting => self.conflicting.push(key),
            Change::Hidden => {}
        }
    }
}

#[cfg(feature = "serde")]
mod wire {
    use super::MergeReport;
    use crate::codec::InvalidBytes;
    use alloc::collections::BTreeSet;
    use alloc::vec::Vec;
    use serde::de::Error as _;
    use serde::{Deserialize, Deserializer};

    impl<'de, K: Ord + Deserialize<'de>> Deserialize<'de> for MergeReport<K> {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            #[derive(Deserialize)]
            #[serde(rename = "MergeReport", bound = "K: Ord + Deserialize<'de>")]
            struct Wire<K> {
                #[serde(deserialize_with = "keys")]
                added: Vec<K>,
                #[serde(deserialize_with = "keys")]
                removed: Vec<K>,
                #[serde(deserialize_with = "keys")]
                overwritten: Vec<K>,
                #[serde(deserialize_with = "keys")]
                conflicting: Vec<K>,
                grew: bool,
            }
            let wire = Wire::deserialize(deserializer)?;
            let report = Self {
                added: wire.added,
                removed: wire.removed,
                overwritten: wire.overwritten,
                conflicting: wire.conflicting,
                grew: wire.grew,
            };
            let lists = report.lists();
            let distinct: BTreeSet<&K> = lists.iter().copied().flatten().collect();
            if distinct.len() < lists.iter().map(|list| list.len()).sum() {
                return Err(D::Error::custom(InvalidBytes::Twice("a key of a report")));
            }
            if !report.grew && !distinct.is_empty() {
                return Err(D::Error::custom(InvalidBytes::NoGrowth));
            }
            Ok(report)
        }
    }

    fn keys<'de, D, K>(deserializer: D) -> Result<Vec<K>, D::Error>
    where
        D: Deserializer<'de>,
        K: Ord + Deserialize<'de>,
    {
        crate::codec::wire::ascending(deserializer, "the keys of a report")
    }
}

impl<K> Default for MergeReport<K> {
    fn default() -> Self {
        Self {
            added: Vec::new(),
            removed: Vec::new(),
            overwritten: Vec::new(),
            conflicting: Vec::new(),
            grew: false,
        }
    }
}
