//! Reverts the changes to maps and optional values.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::fmt::{Debug, Display};
use core::hash::Hash;
use core::mem::replace;

use crate::causal::{CausalContext, Dot, DotFun, DotStore, Edit, remove_observed};
use crate::map::{DotMap, Optional, RecordMap};
use crate::traits::undo::{Inverse, Undo, inverse_of, live, may_remove};

impl<K, T: Undo> Undo for DotMap<K, T>
where
    K: Clone + Ord + Debug + Display + Hash + Send + Sync + 'static,
{
    fn inverse(&self, old: &Self, dots: &CausalContext) -> Inverse<Self> {
        // A new entry with only `Merged` fields is an edit of them, which is not undone.
        let is_kept = |values: [Option<&T>; 2]| match values {
            [None, Some(new)] => new.is_visible() && new.inverse(&Box::default(), dots).is_empty(),
            _ => false,
        };
        touched_entries([old, self], dots)
            .filter(|(_, values)| !is_kept(*values))
            .map(|(key, values)| inverse_of_entry(values, dots).in_entry(key))
            .collect()
    }

    fn inverse_of_creation(&self, old: &Self, dots: &CausalContext) -> Inverse<Self> {
        touched_entries([old, self], dots)
            .map(|(key, values)| inverse_of_entry(values, dots).in_entry(key))
            .collect()
    }

    fn restore_into(&self, edit: &mut Edit<'_, Self>) {
        for key in differing_keys(self, edit) {
            match self.get(&key) {
                Some(version) => edit.update(key, |value| version.restore_into(value)),
                None => edit.remove(&key),
            }
        }
    }
}

impl<K, T: Undo> Undo for RecordMap<K, T>
where
    K: Clone + Ord + Debug + Display + Hash + Send + Sync + 'static,
{
    fn inverse(&self, old: &Self, dots: &CausalContext) -> Inverse<Self> {
        let entries = touched_entries([&old.entries, &self.entries], dots);
        let inverses = entries.map(|(key, values)| inverse_of(values, dots).in_entry(key));
        Inverse::from_iter(inverses).in_field(|map: &mut Self| &mut map.entries)
    }

    fn restore_into(&self, edit: &mut Edit<'_, Self>) {
        restore_records(&self.entries, &mut edit.entries());
    }
}

impl<T: Undo> Undo for Optional<T> {
    fn inverse(&self, old: &Self, dots: &CausalContext) -> Inverse<Self> {
        let [before, after] = [old, self].map(Self::generation);
        let mut entries = touched_entries([&old.store, &self.store], dots);
        let is_marked = entries.any(|(_, entries)| {
            let mut markers = entries.into_iter().flatten().map(|(markers, _)| markers);
            // A hidden update can be all that kept the enclosing entry present.
            self.is_bottom() || markers.any(|it| !it.live_of(dots).is_empty())
        });
        if !is_marked && before != after {
            // The value was replaced as a whole, outside the scope of the history.
            return Inverse::default();
        }
        if !is_marked || before.is_some() && before == after {
            let edits = after.map_or_else(Inverse::default, |generation| {
                let entries = [old, self].map(|optional| optional.store.get(&generation));
                inverse_of(entries, dots).in_entry(generation)
            });
            return edits.nested(move |edits, edit: &mut Edit<'_, Self>| {
                if edit.generation() == after {
                    edits.apply(&mut edit.generations());
                }
            });
        }

        let restoration = old.restoration(self, dots);
        if after.is_some_and(|generation| !old.is_created(generation)) {
            // The undo of a removal also creates the hidden generations. The last one is visible.
            let created = self.created_beyond(old, [old, self], dots);
            let is_restored = old.store.keys().next_back().copied() >= after;
            let restored = is_restored.then(|| dots.clone());
            let left = live(self);
            return Inverse::new(move |edit: &mut Edit<'_, Self>| {
                let mut is_removed = false;
                for (generation, creators, content) in created {
                    is_removed = edit.revert_creation(
                        generation,
                        creators,
                        (&left, content),
                        restored.as_ref(),
                    );
                }
                if is_removed {
                    restoration.apply(edit);
                }
            });
        }
        Inverse::new(move |edit: &mut Edit<'_, Self>| {
            if edit.generation() == after {
                restoration.apply(edit);
            } else {
                edit.parts().2.undo.is_used_up |= before.is_some() && edit.generation() == before;
            }
        })
    }

    fn restore_into(&self, edit: &mut Edit<'_, Self>) {
        let is_replaced = edit.generation() != self.generation();
        if is_replaced {
            edit.remove();
        }
        if let Some((generation, version)) = self.current() {
            edit.generations().update(generation, |entry| {
                if is_replaced {
                    entry.first().replace(true);
                }
                version.restore_into(&mut entry.second());
            });
        }
        let last = self.last_generation();
        if edit.last_generation() < last {
            edit.generations().update(last, |it| it.first().add(false));
        }
    }
}

impl<T: Undo> Optional<T> {
    fn generation(&self) -> Option<u64> {
        self.current().map(|(generation, _)| generation)
    }

    /// Returns whether `generation` exists, even if a later, concurrent one hides it.
    pub(crate) fn is_created(&self, generation: u64) -> bool {
        self.creator_count(generation) > 0
    }

    /// Returns the value of `generation` if it has events, even if it is hidden.
    fn value_of(&self, generation: u64) -> Option<&T> {
        let (_, value) = self.store.get(&generation)?;
        (!value.is_bottom()).then_some(value)
    }

    fn creator_count(&self, generation: u64) -> usize {
        self.store
            .get(&generation)
            .map_or(0, |(markers, _)| creators(markers).count())
    }

    /// Returns the generations that `other` lacks, each with its number of creators and the inverse
    /// of its value's change from `old` to `new`.
    fn created_beyond(
        &self,
        other: &Self,
        [old, new]: [&Self; 2],
        dots: &CausalContext,
    ) -> Vec<(u64, usize, Inverse<T>)> {
        let mut found = Vec::new();
        for &generation in self.store.keys() {
            if self.is_created(generation) && !other.is_created(generation) {
                // The undo of a shared creation can hide the value without clearing it.
                let values = [old.value_of(generation), new.value_of(generation)];
                found.push((
                    generation,
                    self.creator_count(generation),
                    inverse_of(values, dots),
                ));
            }
        }
        found
    }

    /// Returns the edit that restores this value after its removal. The value keeps its generation,
    /// so the updates that were concurrent with the removal appear in it. The concurrent values
    /// that it hid return too, because an earlier step's undo can uncover them.
    fn restoration(&self, new: &Self, dots: &CausalContext) -> Inverse<Self> {
        let removed = self.created_beyond(new, [self, new], dots);
        // After a removal of the enclosing entry, another value can have the same generation.
        let mut reused = Vec::new();
        for (generation, entries) in touched_entries([&self.store, &new.store], dots) {
            let is_replaced =
                |(markers, _): &(DotFun<bool>, T)| creators(markers).all(|dot| dots.contains(dot));
            if self.is_created(generation)
                && new.is_created(generation)
                && entries.into_iter().flatten().all(is_replaced)
            {
                reused.push((generation, inverse_of(entries, dots).in_entry(generation)));
            }
        }

        let last = self.last_generation();
        Inverse::new(move |edit: &mut Edit<'_, Self>| {
            for (generation, edits) in reused {
                if edit.is_created(generation) {
                    edits.apply(&mut edit.generations());
                }
            }
            for (generation, creators, value) in removed {
                if edit.is_created(generation) {
                    continue;
                }
                edit.generations().update(generation, |entry| {
                    entry.first().clear();
                    (0..creators).for_each(|_| entry.first().add(true));
                    let was_restoring = replace(&mut entry.parts().2.undo.restores_record, true);
                    value.apply(&mut entry.second());
                    entry.parts().2.undo.restores_record = was_restoring;
                });
            }
            if edit.last_generation() < last {
                edit.generations().update(last, |it| it.first().add(false));
            }
        })
    }
}

impl<T: Undo> Edit<'_, Optional<T>> {
    /// Reverts a step that created `generation` with `creator_count` markers, and wrote `content`.
    /// Returns `false` if the generation stays, or was gone already.
    ///
    /// If the step was a restore, `restored` holds its events. Users who have each restored the
    /// same value share its characters and items, so deleting those would empty the value for the
    /// other users too.
    fn revert_creation(
        &mut self,
        generation: u64,
        creator_count: usize,
        (left, content): (&CausalContext, Inverse<T>),
        restored: Option<&CausalContext>,
    ) -> bool {
        if !self.is_created(generation) {
            return false;
        }
        self.generations().update(generation, |entry| {
            let ((markers, value), _, events) = entry.parts();
            // Generations start again after a removal of the enclosing entry.
            let own = creators(markers).filter(|dot| dot.replica == events.next_dot().replica);
            let own: CausalContext = own.take(creator_count).collect();

            if !own.is_empty() && creators(markers).count() > creator_count {
                let others = live(markers).difference(&own);
                remove_observed(&mut entry.first(), &others);
                let Some(restored) = restored else {
                    content.apply(&mut entry.second());
                    return false;
                };
                let writer = entry.parts().2.next_dot().replica;
                let copies = restored.ranges().filter(|range| range.replica == writer);
                let spared = live(&entry.1).difference(&copies.collect());
                remove_observed(&mut entry.second(), &spared);
                return false;
            }

            let is_removed = may_remove(value, left, || content, !own.is_empty(), events);
            if is_removed {
                remove_observed(entry, &CausalContext::default());
                entry.first().add(false);
            }
            is_removed
        })
    }
}

/// Iterates over the events that created a generation. There are several if they were concurrent.
fn creators(markers: &DotFun<bool>) -> impl Iterator<Item = Dot> {
    markers
        .iter()
        .filter_map(|(dot, is_created)| is_created.then_some(dot))
}

impl<T: DotStore + 'static> Inverse<T> {
    /// Turns the inverse of a value into an inverse of the map that has it under `key`.
    pub(crate) fn in_entry<K>(self, key: K) -> Inverse<DotMap<K, T>>
    where
        K: Clone + Ord + Debug + Hash + Send + Sync + 'static,
    {
        self.nested(|inverse, map: &mut Edit<'_, DotMap<K, T>>| {
            map.update(key, |value| inverse.apply(value));
        })
    }
}

/// Iterates over the keys that may have gained or lost one of `dots`, with both their values.
pub(crate) fn touched_entries<'a, K: Clone + Ord + Debug + Hash, T: DotStore>(
    maps: [&'a DotMap<K, T>; 2],
    dots: &CausalContext,
) -> impl Iterator<Item = (K, [Option<&'a T>; 2])> {
    let changed = maps[1].changed_since(maps[0], dots);
    changed
        .into_iter()
        .map(|(key, values)| (key.clone(), values))
}

/// Returns the inverse for an entry that is present as long as its value has an event.
pub(crate) fn inverse_of_entry<T: Undo>(
    values: [Option<&T>; 2],
    dots: &CausalContext,
) -> Inverse<T> {
    let inverse = inverse_of(values, dots);
    match values {
        [_, None] => inverse,
        [Some(_), Some(_)] => inverse.nested(|inverse, value: &mut Edit<'_, T>| {
            if !value.is_bottom() {
                inverse.apply(value);
            }
        }),
        [None, Some(_)] => Inverse::new(|value| {
            inverse.apply(value);
            // Tombstones would keep the entry present.
            if !value.is_visible() {
                remove_observed(value, &CausalContext::default());
            }
        }),
    }
}

/// Restores a map whose values stay after their removal, as tombstones.
pub(crate) fn restore_records<K: Clone + Ord + Debug + Hash, T: Undo>(
    version: &DotMap<K, T>,
    edit: &mut Edit<'_, DotMap<K, T>>,
) {
    let empty = Box::default();
    for key in differing_keys(version, edit) {
        let version = version.get(&key).unwrap_or(&empty);
        edit.update(key, |value| version.restore_into(value));
    }
}

pub(crate) fn differing_keys<K: Clone + Ord, T: Eq>(a: &DotMap<K, T>, b: &DotMap<K, T>) -> Vec<K> {
    let keys = a.keys().chain(b.keys().filter(|key| !a.contains_key(key)));
    keys.filter(|key| a.get(key) != b.get(key))
        .cloned()
        .collect()
}
