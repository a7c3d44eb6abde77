//! Joins that report which keys changed.

use core::fmt::Debug;
use core::hash::Hash;

use super::DotMap;
use crate::causal::{Causal, CausalReplica, Cell, Change, IdentityReused, MergeReport};

impl<K: Ord + Clone + Debug + Hash, S: Cell> Causal<DotMap<K, S>> {
    /// Joins `other` like [`join`](crate::Lattice::join), at the same cost, and reports which keys
    /// changed.
    ///
    /// As in [`contains_key`](DotMap::contains_key), a key counts as present while it has any live
    /// event, even a tombstone that is invisible to readers.
    pub fn join_report(&mut self, other: &Self) -> MergeReport<K> {
        let mut report = MergeReport::default();
        let learned = self.join_by(other, |map, mine| {
            map.join_telling(mine, other.store(), other.context(), |key, was, is| {
                let values = is.map_or(0, |value| value.sibling_count().max(1));
                report.note(key.clone(), Change::between(usize::from(was), values));
            });
        });
        report.grew = learned || !report.is_empty();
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
