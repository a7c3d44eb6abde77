//! Reverts the writes to one place: a register, a flag or an element of a set.
//!
//! A restored write has a new dot, and does not name its origin. While a step's own write is live,
//! the undo reverts only that write. Afterwards it reverts any value that reads as the step left
//! it, even another user's.

use core::fmt::Debug;
use core::hash::Hash;

use crate::causal::{CausalContext, Crdt, DotFun, DotSet, DotStore as _, Edit, RemoveWins};
use crate::flag::{DisableWinsFlag, EnableWinsFlag};
use crate::map::undo::{restore_records, touched_entries};
use crate::register::{MvCell, Register, Siblings};
use crate::set::RemoveWinsSet;
use crate::traits::undo::{Inverse, Overwrite, Undo, inverse_of, is_untouched};
use crate::traits::undo::{or_rewrite, restore_by_inverse, restore_field, revive};

impl<V: Clone + Ord + Debug + Hash + Send + Sync + 'static> Undo for DotFun<V> {
    fn inverse(&self, old: &Self, dots: &CausalContext) -> Inverse<Self> {
        inverse_of_writes([old, self], dots, V::eq, add_all)
    }

    fn restore_into(&self, edit: &mut Edit<'_, Self>) {
        if !self.values().eq(edit.values()) {
            edit.clear();
            add_all(edit, self);
        }
    }
}

impl<V: Clone + Ord + Debug + Hash + Send + Sync + 'static> Undo for Register<V> {
    fn inverse(&self, old: &Self, dots: &CausalContext) -> Inverse<Self> {
        inverse_of_writes(
            [&old.writes, &self.writes],
            dots,
            |(_, a), (_, b)| a == b,
            add_all,
        )
        .in_field(|register: &mut Self| &mut register.writes)
    }

    fn inverse_of_removal(&self, old: &Self, dots: &CausalContext) -> Inverse<Self> {
        or_rewrite(self.inverse(old, dots))
    }

    fn restore_into(&self, edit: &mut Edit<'_, Self>) {
        if self.get() != edit.get() || !self.unordered().eq(edit.unordered()) {
            restore_field(&self.writes, edit, |register| &mut register.writes);
        }
    }
}

/// A reader of these cells sees every write, so a value that two users bring back must be one
/// event.
macro_rules! undo_of_siblings {
    ($($name:ident: $field:ident),*) => {
        $(impl<V: Clone + Ord + Debug + Hash + Send + Sync + 'static> Undo for $name<V> {
            fn inverse(&self, old: &Self, dots: &CausalContext) -> Inverse<Self> {
                inverse_of_writes([&old.$field, &self.$field], dots, V::eq, revive)
                    .in_field(|cell: &mut Self| &mut cell.$field)
            }

            fn inverse_of_removal(&self, old: &Self, dots: &CausalContext) -> Inverse<Self> {
                or_rewrite(self.inverse(old, dots))
            }

            fn restore_into(&self, edit: &mut Edit<'_, Self>) {
                if !self.values().eq(edit.values()) {
                    let mut values = edit.project(|cell| &mut cell.$field);
                    values.clear();
                    revive(&mut values, &self.$field);
                }
            }
        })*
    };
}

undo_of_siblings!(MvCell: siblings, Siblings: values);

fn inverse_of_writes<V: Clone + Ord + Debug + Hash + Send + Sync + 'static>(
    writes: [&DotFun<V>; 2],
    dots: &CausalContext,
    reads_alike: fn(&V, &V) -> bool,
    bring_back: fn(&mut Edit<'_, DotFun<V>>, &DotFun<V>),
) -> Inverse<DotFun<V>> {
    if writes[0].dots().eq(writes[1].dots()) || is_untouched(writes, dots) {
        return Inverse::default();
    }
    let change = Overwrite(writes.map(DotFun::clone));
    Inverse::new(move |edit: &mut Edit<'_, DotFun<V>>| {
        let (store, delta, events) = edit.parts();
        let old = change.take_back(store, events, reads_alike);
        delta.retain(|dot, _| store.is_live(dot));
        bring_back(edit, &old);
    })
}

/// Writes the values again in their order, so that a register keeps its winner.
fn add_all<V: Clone + Ord + Debug + Hash>(edit: &mut Edit<'_, DotFun<V>>, writes: &DotFun<V>) {
    for value in writes.values() {
        edit.add(value.clone());
    }
}

impl Undo for DotSet {
    fn inverse(&self, old: &Self, dots: &CausalContext) -> Inverse<Self> {
        let inverse = self.dots.inverse(&old.dots, dots);
        inverse.in_field(|set: &mut Self| &mut set.dots)
    }

    fn restore_into(&self, edit: &mut Edit<'_, Self>) {
        if self.is_empty() != edit.is_empty() {
            restore_field(&self.dots, edit, |set| &mut set.dots);
        }
    }
}

impl Crdt for RemoveWins {}

impl Undo for RemoveWins {
    fn inverse(&self, old: &Self, dots: &CausalContext) -> Inverse<Self> {
        let is_removal = old.is_present() && !self.is_present();
        let inverse = self.to_writes().inverse(&old.to_writes(), dots);
        inverse.nested(move |inverse, edit: &mut Edit<'_, Self>| {
            let (store, delta, events) = edit.parts();
            events.undo.is_used_up |= is_removal && store.is_present();
            let mut all = store.to_writes();
            let mut new = delta.to_writes();
            let is_reverted = inverse.takes_effect(&mut Edit::new(&mut all, &mut new, events));
            *store = Self::from_writes(&all);
            *delta = Self::from_writes(&new);

            // An absent element reads the same with and without a tombstone.
            if is_removal && !is_reverted && !edit.is_present() {
                edit.add();
            }
        })
    }

    fn restore_into(&self, edit: &mut Edit<'_, Self>) {
        if self.is_present() != edit.is_present() || edit.is_bottom() {
            restore_by_inverse(self, edit);
        }
    }
}

impl RemoveWins {
    /// Returns the adds as `true`, and the removes as `false`.
    fn to_writes(&self) -> DotFun<bool> {
        (self.dots().map(|dot| (dot, self.adds.is_live(dot)))).collect()
    }

    fn from_writes(writes: &DotFun<bool>) -> Self {
        let [adds, removes] = [true, false].map(|is_add| {
            let kind = writes.iter().filter(|(_, value)| **value == is_add);
            kind.map(|(dot, _)| dot).collect()
        });
        Self { adds, removes }
    }
}

impl<E: Clone + Ord + Debug + Hash + Send + Sync + 'static> Undo for RemoveWinsSet<E> {
    fn inverse(&self, old: &Self, dots: &CausalContext) -> Inverse<Self> {
        let entries = touched_entries([&old.elements, &self.elements], dots);
        let inverses = entries.map(|(key, marks)| inverse_of(marks, dots).in_entry(key));
        Inverse::from_iter(inverses).in_field(|set: &mut Self| &mut set.elements)
    }

    fn restore_into(&self, edit: &mut Edit<'_, Self>) {
        restore_records(&self.elements, &mut edit.project(|set| &mut set.elements));
    }
}

macro_rules! forward_undo {
    ($($name:ident: $field:ident,)*) => {
        $(impl Undo for $name {
            fn inverse(&self, old: &Self, dots: &CausalContext) -> Inverse<Self> {
                let inverse = self.$field.inverse(&old.$field, dots);
                inverse.in_field(|it: &mut Self| &mut it.$field)
            }

            fn restore_into(&self, edit: &mut Edit<'_, Self>) {
                restore_field(&self.$field, edit, |it| &mut it.$field);
            }
        })*
    };
}

forward_undo! {
    DisableWinsFlag: marks,
    EnableWinsFlag: enables,
}
