//! Reverts the writes to one place: a register, a flag or an element of a set.

use alloc::vec::Vec;
use core::fmt::Debug;
use core::hash::Hash;

use super::containers::{inverse_of, touched_entries};
use super::{Inverse, Undo, is_untouched};
use crate::causal::{CausalContext, DotFun, DotSet, DotStore as _, Edit, Events, RemoveWins};
use crate::document::Crdt;
use crate::flag::{DisableWinsFlag, EnableWinsFlag};
use crate::register::{Register, Siblings};
use crate::set::RemoveWinsSet;
use crate::store::MvCell;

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
        let ([old, new], local) = (&self.0, events.next_dot().replica);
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
        let stands = match added.is_empty() {
            true => others.is_empty(),
            false => added.iter().any(Option::is_some),
        };
        if stands {
            now.retain(|dot, _| !(added.contains(&Some(dot)) && events.make_obsolete(dot)));
            for (_, value) in old.iter().filter(|(dot, _)| !new.is_live(*dot)) {
                now.insert(events.mint(), value.clone());
            }
        }
    }
}

/// Returns the writes that the change in progress has made.
fn written<V: Clone>(writes: &DotFun<V>, events: &Events) -> DotFun<V> {
    let own = writes.iter().filter(|(dot, _)| events.is_own(*dot));
    own.map(|(dot, value)| (dot, value.clone())).collect()
}

impl<V: Clone + Ord + Debug + Hash + Send + Sync + 'static> Undo for DotFun<V> {
    fn inverse(&self, old: &Self, dots: &CausalContext) -> Inverse<Self> {
        inverse_of_writes([old, self], dots, |_| false)
    }
}

impl<V: Clone + Ord + Debug + Hash + Send + Sync + 'static> Undo for Register<V> {
    fn inverse(&self, old: &Self, dots: &CausalContext) -> Inverse<Self> {
        // Every first write has the time 0, also that of a user who creates the register again.
        inverse_of_writes([&old.writes, &self.writes], dots, |(time, _)| time.0 > 0)
            .in_field(|register: &mut Self| &mut register.writes)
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
            let (mut all, mut new) = (store.to_writes(), delta.to_writes());
            inverse.apply(&mut Edit::new(&mut all, &mut new, events));
            (*store, *delta) = (Self::from_writes(&all), Self::from_writes(&new));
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
