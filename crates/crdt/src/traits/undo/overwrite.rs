//! Reverts the writes to one place.

use core::fmt::Debug;
use core::hash::Hash;

use crate::causal::{DotFun, DotStore as _, Events};

/// The writes that a place had before and after a change.
pub(crate) struct Overwrite<V>(pub(crate) [DotFun<V>; 2]);

impl<V: Clone + Ord + Debug + Hash> Overwrite<V> {
    /// Removes the change's writes from `now`, and returns the old writes that must replace them.
    /// Returns none if another user has replaced the change's result.
    ///
    /// A write that is still live stands only for itself, so an equal concurrent write stays. Once
    /// it is gone, every write that `reads_alike` stands for it, regardless of its writer.
    pub(crate) fn take_back(
        &self,
        now: &mut DotFun<V>,
        events: &mut Events,
        reads_alike: fn(&V, &V) -> bool,
    ) -> DotFun<V> {
        let [old, new] = &self.0;
        let added = without(new, old);
        let gone = without(&added, now);

        let mut later = without(now, new);
        for kept in without(&without(new, &added), now).values() {
            let alike = later.iter().filter(|(_, value)| reads_alike(value, kept));
            let copy = alike
                .min_by_key(|(_, value)| *value != kept)
                .map(|(dot, _)| dot);
            later.retain(|dot, _| Some(dot) != copy);
        }

        let len = now.len();
        now.retain(|dot, value| {
            let is_copy = later.is_live(dot) && gone.values().any(|own| reads_alike(own, value));
            !((added.is_live(dot) || is_copy) && events.make_obsolete(dot))
        });
        if now.len() < len || (added.is_empty() && later.is_empty()) {
            return without(old, new);
        }
        let is_old = |value: &V| old.values().any(|old| reads_alike(old, value));
        events.undo.is_used_up |= added.is_empty() && later.values().any(is_old);
        DotFun::default()
    }
}

fn without<V: Clone + Ord + Debug + Hash>(writes: &DotFun<V>, others: &DotFun<V>) -> DotFun<V> {
    let mut rest = writes.clone();
    rest.retain(|dot, _| !others.is_live(dot));
    rest
}
