//! A document and its places as dot stores.

use alloc::boxed::Box;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::OrJson;
use super::node::Node;
use crate::causal::search::live_ranges;
use crate::causal::{CausalContext, Cell, Clear, Crdt, Dot, DotRange, DotStore};
use crate::causal::{Edit, Knows, NewJoin, Paths, Search, Stable, forward_store, live_digest};
use crate::traits::undo::{Inverse, Undo, inverse_of};

/// A store that takes one word while it is empty, and that may contain its own type.
///
/// Invariant: a box never holds bottom.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub(super) struct Boxed<S>(Option<Box<S>>);

impl<S: DotStore> Boxed<S> {
    pub(super) fn new(store: S) -> Self {
        Self((!store.is_bottom()).then(|| Box::new(store)))
    }

    pub(super) fn get(&self) -> Option<&S> {
        self.0.as_deref()
    }

    pub(super) fn edit(edit: &mut Edit<'_, Self>, change: impl FnOnce(&mut Edit<'_, S>)) {
        let (store, delta, events) = edit.parts();
        store.modify(|store| delta.modify(|delta| change(&mut Edit::nested(store, delta, events))));
    }

    fn modify<R>(&mut self, change: impl FnOnce(&mut S) -> R) -> R {
        let store = self.0.get_or_insert_default();
        let result = change(store);
        if store.is_bottom() {
            self.0 = None;
        }
        result
    }
}

impl<S: DotStore> DotStore for Boxed<S> {
    fn is_bottom(&self) -> bool {
        self.0.is_none()
    }

    fn dots(&self) -> impl Iterator<Item = Dot> + '_ {
        self.dot_ranges()
            .flat_map(|run| (run.first..=run.last).map(move |n| Dot::new(run.replica, n)))
    }

    fn dot_ranges(&self) -> impl Iterator<Item = DotRange> + '_ {
        // The type of a lazy iterator would contain itself.
        live_ranges(self, None)
    }

    fn is_live(&self, dot: Dot) -> bool {
        self.get().is_some_and(|store| store.is_live(dot))
    }

    fn live_of(&self, events: &CausalContext) -> CausalContext {
        let live = self.get().map(|store| store.live_of(events));
        live.unwrap_or_default()
    }

    #[inline]
    fn search_dots(&self, among: Option<&CausalContext>, search: &mut Search) {
        if let Some(store) = self.get() {
            store.search_dots(among, search);
        }
    }

    fn join(&mut self, mine: &impl Knows, other: &Self, theirs: &impl Knows) -> bool {
        match other.get() {
            Some(other) => self.modify(|store| store.join(mine, other, theirs)),
            None if self.is_bottom() => false,
            None => self.modify(|store| store.join(mine, &S::default(), theirs)),
        }
    }

    fn join_new(&mut self, other: &Self, join: &NewJoin<'_>, removed: &mut Search) {
        if let Some(other) = other.get() {
            self.modify(|store| store.join_new(other, join, removed));
        }
    }

    fn unknown_to(&self, known: &impl Knows) -> Self {
        let unknown = self.get().map(|store| Self::new(store.unknown_to(known)));
        unknown.unwrap_or_default()
    }

    fn reissued(&self, offset: u64) -> Self {
        self.get()
            .map_or_else(Self::default, |store| Self::new(store.reissued(offset)))
    }

    fn conflict(&self, other: &Self) -> Option<Dot> {
        self.get()?.conflict(other.get()?)
    }

    fn purge(&mut self, stable: &Stable) -> CausalContext {
        if self.is_bottom() {
            CausalContext::default()
        } else {
            self.modify(|store| store.purge(stable))
        }
    }

    fn mark_count(&self) -> usize {
        self.get().map_or(0, S::mark_count)
    }

    fn heap_bytes(&self) -> usize {
        let bytes = |store: &S| size_of::<S>() + store.heap_bytes();
        self.get().map_or(0, bytes)
    }

    fn live_digest(&self) -> Option<u128> {
        Some(self.get().map_or(0, live_digest))
    }
}

impl<S: Crdt> Cell for Boxed<S> {
    forward_store!(decoded cell);

    fn is_visible(&self) -> bool {
        self.get().is_some_and(S::is_visible)
    }
}

impl<S: Crdt> Crdt for Boxed<S> {
    fn locate(&self, dots: &CausalContext, paths: &mut Paths) {
        if let Some(store) = self.get() {
            store.locate(dots, paths);
        }
    }
}

impl<S: Undo> Undo for Boxed<S> {
    fn inverse(&self, old: &Self, dots: &CausalContext) -> Inverse<Self> {
        let inverse = inverse_of([old.get(), self.get()], dots);
        inverse.nested(|inverse, boxed| Self::edit(boxed, |it| inverse.apply(it)))
    }

    fn restore_into(&self, edit: &mut Edit<'_, Self>) {
        match self.get() {
            Some(version) => Self::edit(edit, |it| version.restore_into(it)),
            None if edit.is_bottom() => {}
            None => Self::edit(edit, |it| Box::<S>::default().restore_into(it)),
        }
    }
}

/// The serialised form is that of the store.
impl<S: DotStore + Serialize> Serialize for Boxed<S> {
    fn serialize<To: Serializer>(&self, serializer: To) -> Result<To::Ok, To::Error> {
        match self.get() {
            Some(store) => store.serialize(serializer),
            None => S::default().serialize(serializer),
        }
    }
}

impl<'de, S: DotStore + Deserialize<'de>> Deserialize<'de> for Boxed<S> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        S::deserialize(deserializer).map(Self::new)
    }
}

forward_store!([] OrJson, root, |this| !this.is_bottom());
forward_store!([] Node, parts);

impl Cell for Node {
    forward_store!(decoded cell);

    fn is_visible(&self) -> bool {
        !self.is_bottom()
    }
}

impl Clear for OrJson {}

impl Crdt for Node {
    fn locate(&self, dots: &CausalContext, paths: &mut Paths) {
        self.parts.0.locate(dots, paths);
        if let Some(object) = self.object() {
            object.locate(dots, paths);
        }
        if let Some(array) = self.array() {
            array.locate(dots, paths);
        }
        if let Some(text) = self.text() {
            text.locate(dots, paths);
        }
    }
}

impl Crdt for OrJson {
    forward_store!(locate to root);
}
