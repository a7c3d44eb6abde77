//! Reverts the writes to one place: a register, a flag or an element of a set.

use core::fmt::Debug;
use core::hash::Hash;

use crate::causal::{CausalContext, Crdt, DotFun, DotSet, DotStore as _, Edit, Events, RemoveWins};
use crate::flag::{DisableWinsFlag, EnableWinsFlag};
use crate::map::undo::touched_entries;
use crate::register::{MvCell, Register, Siblings};
use crate::set::RemoveWinsSet;
use crate::traits::undo::{Inverse, Overwrite, Undo, inverse_of, is_untouched, restore_field};

/// Returns the writes that the change in progress has made.
fn written<V: Clone>(writes: &DotFun<V>, events: &Events) -> DotFun<V> {
    let own = writes.iter().filter(|(dot, _)| events.is_own(*dot));
    own.map(|(dot, value)| (dot, value.clone())).collect()
}

impl<V: Clone + Ord + Debug + Hash + Send + Sync + 'static> Undo for DotFun<V> {
    fn inverse(&self, old: &Self, dots: &CausalContext) -> Inverse<Self> {
        inverse_of_writes([old, self], dots, |_| false)
    }

    /// The writes keep their order, so a register keeps its winner.
    fn restore_into(&self, edit: &mut Edit<'_, Self>) {
        if !self.values().eq(edit.values()) {
            edit.clear();
            for value in self.values() {
                edit.add(value.clone());
            }
        }
    }
}

impl<V: Clone + Ord + Debug + Hash + Send + Sync + 'static> Undo for Register<V> {
    fn inverse(&self, old: &Self, dots: &CausalContext) -> Inverse<Self> {
        // Every first write has the time 0, also that of a user who creates the register again.
        inverse_of_writes([&old.writes, &self.writes], dots, |(time, _)| time.0 > 0)
            .in_field(|register: &mut Self| &mut register.writes)
    }

    fn restore_into(&self, edit: &mut Edit<'_, Self>) {
        restore_field(&self.writes, edit, |it| &mut it.writes);
    }
}

fn inverse_of_writes<V: Clone + Ord + Debug + Hash + Send + Sync + 'static>(
    writes: [&DotFun<V>; 2],
    dots: &CausalContext,
    is_distinctive: fn(&V) -> bool,
) -> Inverse<DotFun<V>> {
    if is_untouched(writes, dots) {
        return Inverse::default();
    }
    let change = Overwrite(writes.map(DotFun::clone));
    Inverse::new(move |edit: &mut Edit<'_, DotFun<V>>| {
        let (store, delta, events) = edit.parts();
        change.revert(store, events, is_distinctive);
        *delta = written(store, events);
    })
}

impl Crdt for RemoveWins {}

impl Undo for RemoveWins {
    fn inverse(&self, old: &Self, dots: &CausalContext) -> Inverse<Self> {
        let inverse = self.to_writes().inverse(&old.to_writes(), dots);
        inverse.nested(|inverse, edit: &mut Edit<'_, Self>| {
            let (store, delta, events) = edit.parts();
            let mut all = store.to_writes();
            let mut new = delta.to_writes();
            inverse.apply(&mut Edit::new(&mut all, &mut new, events));
            *store = Self::from_writes(&all);
            *delta = Self::from_writes(&new);
        })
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
}

macro_rules! forward_undo {
    ($($name:ident $(<$V:ident>)?: $field:ident,)*) => {
        $(impl $(<$V: Clone + Ord + Debug + Hash + Send + Sync + 'static>)? Undo for $name $(<$V>)? {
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
    DotSet: dots,
    EnableWinsFlag: enables,
    MvCell<V>: siblings,
    Siblings<V>: values,
}
