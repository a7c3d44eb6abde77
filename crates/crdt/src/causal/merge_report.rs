//! The keys that a join changed in a map.

use alloc::vec::Vec;
use core::fmt::Debug;
use core::hash::Hash;

use crate::causal::{Causal, CausalReplica, IdentityReused};
use crate::lattice::Lattice;
use crate::map::DotMap;
use crate::store::{Cell, Change};

/// The keys that a join added, removed or changed in a map.
///
/// Use the report to update a secondary index without comparing whole maps. Each key appears in at
/// most one list, and each list is sorted in ascending order.
///
/// The `join_report` methods of [`CausalReplica`], [`Causal`] and [`LwwMap`](crate::LwwMap) return
/// this type. The joins of a [`MapReplica`](crate::MapReplica) return a [`Joined`](crate::Joined)
/// instead.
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
/// # Ok::<(), crdt::IdentityReused>(())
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
/// # Ok::<(), crdt::IdentityReused>(())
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
    /// [`sibling_count`](Cell::sibling_count) gives the number of values. A nested map or set
    /// counts as one value.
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
    use crate::encoding::InvalidBytes;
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
        crate::encoding::wire::ascending(deserializer, "the keys of a report")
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

impl<K: Ord + Clone + Debug + Hash, S: Cell> Causal<DotMap<K, S>> {
    /// Joins `other` like [`join`](Lattice::join), at the same cost, and reports which keys
    /// changed.
    ///
    /// As in [`contains_key`](DotMap::contains_key), a key counts as present while it has any live
    /// event, even a tombstone that is invisible to readers.
    pub fn join_report(&mut self, other: &Self) -> MergeReport<K> {
        let mut report = MergeReport::default();
        if self.is_known_equal(other) {
            return report;
        }
        self.store.join_telling(
            &self.context,
            &other.store,
            &other.context,
            |key, was, is| {
                let values = is.map_or(0, |value| value.sibling_count().max(1));
                report.note(key.clone(), Change::between(usize::from(was), values));
            },
        );
        report.grew = self.context.join(&other.context) || !report.is_empty();
        report
    }
}

impl<K: Ord + Clone + Debug + Hash, S: Cell> CausalReplica<DotMap<K, S>> {
    /// Joins a state or a delta, and reports which keys changed.
    ///
    /// # Errors
    /// [`IdentityReused`] if `other` refers to a dot that has this replica's ID but that this
    /// replica did not generate.
    pub fn join_report(
        &mut self,
        other: &Causal<DotMap<K, S>>,
    ) -> Result<MergeReport<K>, IdentityReused> {
        self.check_identity(other)?;
        Ok(self.state_mut().join_report(other))
    }
}
