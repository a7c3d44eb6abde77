//! Finding the entries in which two versions of a map differ.

use alloc::vec::Vec;
use core::fmt::Debug;
use core::hash::Hash;

use super::DotMap;
use crate::causal::search::has_any;
use crate::causal::{CausalContext, DotStore, live_digest};
use crate::collections::sort::sort_by;

/// A key with its old and its new value.
type Changed<'a, K, S> = (&'a K, [Option<&'a S>; 2]);

impl<K: Ord + Clone + Debug + Hash, S: DotStore> DotMap<K, S> {
    /// Returns the entries that may have gained or lost one of `dots` since `old`, in key order.
    ///
    /// Most changes are to one entry or none. The digests prove that, so no map needs an index.
    pub(crate) fn changed_since<'a>(
        &'a self,
        old: &'a Self,
        dots: &CausalContext,
    ) -> Vec<Changed<'a, K, S>> {
        let mut changed = Vec::new();
        if self.live_digest == old.live_digest {
            return changed;
        }
        if let Some(entry @ (_, [before, after])) = self.only_change(old) {
            let is_touched = |value: &S| has_any(value, dots);
            if after.is_some_and(is_touched) || before.is_some_and(is_touched) {
                changed.push(entry);
            }
            return changed;
        }

        let mut keys = Vec::new();
        for map in [old, self] {
            for (key, _) in map.touched(dots) {
                keys.push(key);
            }
        }
        sort_by(&mut keys, Ord::cmp);
        keys.dedup();
        for key in keys {
            changed.push((key, [old.get(key), self.get(key)]));
        }
        changed
    }

    /// Returns the latest entry, if all others have the same live events as in `old`.
    fn only_change<'a>(&'a self, old: &'a Self) -> Option<Changed<'a, K, S>> {
        let place = self.latest_place();
        let larger = if self.len() < old.len() { old } else { self };
        let (key, _) = larger.entries.get_at(place)?;
        let split = |map: &'a Self| {
            let value = match map.entries.get_at(place) {
                Some((found, value)) if found == key => Some(value),
                _ => map.get(key),
            };
            (
                value,
                map.live_digest.wrapping_sub(value.map_or(0, live_digest)),
            )
        };

        let (before, others_before) = split(old);
        let (after, others_after) = split(self);
        (others_before == others_after).then_some((key, [before, after]))
    }
}
