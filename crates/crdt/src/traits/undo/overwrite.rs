//! Reverts the writes to one place.

use alloc::vec::Vec;
use core::fmt::Debug;
use core::hash::Hash;

use crate::causal::{DotFun, DotStore as _, Events};

/// The writes that a place had before and after a change.
pub(crate) struct Overwrite<V>(pub(crate) [DotFun<V>; 2]);

impl<V: Clone + Ord + Debug + Hash> Overwrite<V> {
    /// Reverts the change in `now`, unless another replica has replaced its result.
    ///
    /// Old writes are reissued in the order of their dots, so a register keeps its winner. A write
    /// that another replica has reissued counts only if its payload `is_distinctive`.
    pub(crate) fn revert(
        &self,
        now: &mut DotFun<V>,
        events: &mut Events,
        is_distinctive: fn(&V) -> bool,
    ) {
        let [old, new] = &self.0;
        let local = events.next_dot().replica;
        let mut others = now.clone();
        let mut added = Vec::new();
        for (dot, value) in new.iter() {
            let equal = others
                .iter()
                .filter(|it| !new.is_live(it.0) && it.1 == value);
            let reissued = equal
                .map(|(dot, _)| dot)
                .filter(|dot| dot.replica == local || is_distinctive(value))
                .min_by_key(|dot| dot.replica != local);
            let live = others.is_live(dot).then_some(dot).or(reissued);
            others.retain(|dot, _| Some(dot) != live);
            added.extend((!old.is_live(dot)).then_some(live));
        }
        let stands = if added.is_empty() {
            others.is_empty()
        } else {
            added.iter().any(Option::is_some)
        };
        if stands {
            now.retain(|dot, _| !(added.contains(&Some(dot)) && events.make_obsolete(dot)));
            for (_, value) in old.iter().filter(|(dot, _)| !new.is_live(*dot)) {
                now.insert(events.mint(), value.clone());
            }
        }
    }
}
