//! Reverts the changes to the elements of a set.

use alloc::vec::Vec;
use core::fmt::Debug;
use core::hash::Hash;

use super::AddWinsSet;
use crate::causal::dot_store::digest_of_range;
use crate::causal::{CausalContext, DotFun, DotStore as _, Edit};
use crate::lattice::Lattice as _;
use crate::traits::undo::{Inverse, Overwrite, Undo};

impl<E: Clone + Eq + Debug + Hash + Send + Sync + 'static> Undo for AddWinsSet<E> {
    fn inverse(&self, old: &Self, dots: &CausalContext) -> Inverse<Self> {
        let touched = old.live_of(dots).joined(&self.live_of(dots));
        let inverses = touched.dots().filter_map(|dot| {
            let element = old.adds.get(dot).or_else(|| self.adds.get(dot))?.clone();
            let adds = [old, self].map(|set| set.adds_of(&element));
            // An element can have several touched adds, and needs one inverse.
            let first = (adds.iter().flat_map(DotFun::dots)).find(|it| touched.contains(*it));
            let revert = move |set: &mut Edit<'_, Self>| revert(set, &element, &Overwrite(adds));
            (first == Some(dot)).then(|| Inverse::new(revert))
        });
        inverses.collect()
    }

    fn restore_into(&self, edit: &mut Edit<'_, Self>) {
        let later = edit.iter().filter(|element| !self.contains(element));
        for element in Vec::from_iter(later.cloned()) {
            edit.remove(&element);
        }
        for element in self {
            if !edit.contains(element) {
                edit.add(element.clone());
            }
        }
    }
}

fn revert<E: Clone + Eq + Debug + Hash>(
    edit: &mut Edit<'_, AddWinsSet<E>>,
    element: &E,
    change: &Overwrite<()>,
) {
    let (set, delta, events) = edit.parts();
    let before = set.adds_of(element);
    let mut after = before.clone();
    for _ in change.take_back(&mut after, events, <()>::eq).dots() {
        after.insert(events.mint(), ());
    }
    for set in [set, delta] {
        for dot in before.dots().filter(|dot| !after.is_live(*dot)) {
            set.drop_add(dot);
        }
        for dot in after.dots().filter(|dot| !before.is_live(*dot)) {
            set.insert_with(dot, element.clone(), digest_of_range(dot.into()));
        }
    }
}

impl<E: Eq + Hash> AddWinsSet<E> {
    fn adds_of(&self, element: &E) -> DotFun<()> {
        let lookup = self.lookup();
        let places = lookup.places(&self.adds, &lookup.wanted(element));
        (places.into_iter().map(|at| (self.adds.dot(at), ()))).collect()
    }
}
