//! Subjects: the replicated map, and what replicas show of themselves: digests and reports.

use crdt::causal::{Cell, Digest, Stability};
use crdt::lattice::Difference;
use crdt::laws::{Choice, Event, History, Subject};
use crdt::store::{CausalMap, Listing, MapReplica};
use crdt::{AddWinsSet, CausalReplica, Lattice as _, MvCell, ObjectId, ReplicaId};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::hash::Hash;

/// A cell, and what can be done to it.
pub trait Written: Cell {
    /// A change that a user can make.
    type Op: Clone + Debug;
    /// What a reader sees.
    type Value: PartialEq + Debug;

    /// As [`Subject::op`].
    fn op(choice: Choice) -> Self::Op;
    /// Makes a change under a key, and lists it for others; `None` if it was given up.
    fn write(
        replica: &mut MapReplica<u8, Self>,
        key: u8,
        op: &Self::Op,
    ) -> Option<Listing<u8, Self>>;
    /// What a reader sees now.
    fn shown(&self) -> Self::Value;
    /// What the operations on one key leave there; `None` if nothing.
    fn left(history: &History<'_, (u8, Self::Op)>, key: u8) -> Option<Self::Value>;
}

/// One replica of a map. Other maps are joined whole, as a small map each.
#[derive(Debug)]
pub struct Map<C> {
    id: ReplicaId,
    map: CausalMap<u8, C>,
}

impl<C: Written> Subject for Map<C> {
    type State = CausalMap<u8, C>;
    type Op = (u8, C::Op);
    type Value = BTreeMap<u8, C::Value>;

    fn new(id: ReplicaId) -> Self {
        let map = CausalMap::default();
        Self { id, map }
    }

    fn state(&self) -> &Self::State {
        &self.map
    }

    fn join(&mut self, other: &Self::State) -> bool {
        self.map.join(other)
    }

    fn op(choice: Choice) -> Self::Op {
        (choice.which / 4 % 2, C::op(choice))
    }

    fn apply(&mut self, (key, op): &Self::Op) -> Self::State {
        let entries = self.map.entries().map(|(key, cell)| (*key, cell.clone()));
        let knowledge = self.map.knowledge().clone();
        let restored = MapReplica::restore(self.id, entries, knowledge, []);
        let mut replica = restored.expect("a state that was reached");
        let listing = C::write(&mut replica, *key, op);
        self.map = replica.map().clone();
        let mut delta = CausalMap::default();
        if let Some(listing) = listing {
            delta.join_listing(&listing);
        }
        delta
    }

    fn value(state: &Self::State) -> Self::Value {
        // A reset counter can keep events that no reader sees. An empty cell is shown, because the
        // map must not store one.
        let entries = state
            .entries()
            .filter(|(_, cell)| cell.is_visible() || cell.is_bottom());
        entries.map(|(key, cell)| (*key, cell.shown())).collect()
    }

    fn expected(history: &History<'_, Self::Op>) -> Self::Value {
        let left = |key| Some((key, C::left(history, key)?));
        (0..2).filter_map(left).collect()
    }
}

/// A value, or a removal.
impl Written for MvCell<u8> {
    type Op = Option<u8>;
    type Value = Vec<u8>;

    fn op(Choice { what, which, .. }: Choice) -> Option<u8> {
        (what % 3 != 1).then_some(which % 4)
    }

    fn write(
        replica: &mut MapReplica<u8, Self>,
        key: u8,
        op: &Option<u8>,
    ) -> Option<Listing<u8, Self>> {
        let written = replica.write(key, |cell, dot| match op {
            Some(value) => cell.write(dot, *value),
            None => cell.clear(),
        });
        Some(written.listing)
    }

    fn shown(&self) -> Vec<u8> {
        let mut values: Vec<u8> = self.values().copied().collect();
        values.sort_unstable();
        values
    }

    fn left(history: &History<'_, (u8, Option<u8>)>, key: u8) -> Option<Vec<u8>> {
        let live = history.survivors(|later, event| later.0 == event.op.0);
        let mut values: Vec<u8> = live
            .filter(|event| event.op.0 == key)
            .filter_map(|event| event.op.1)
            .collect();
        values.sort_unstable();
        (!values.is_empty()).then_some(values)
    }
}

/// A replica that has objects of its own, and a lattice made of what they show.
pub trait Witness: Difference + Hash {
    /// What a reader sees.
    type Value: PartialEq + Debug;

    /// What is said after a change: first of the change, then of the whole object.
    fn said(change: &Digest, replica: &mut CausalReplica<AddWinsSet<u8>>) -> Self;
    /// What a reader sees now.
    fn shown(&self) -> Self::Value;
    /// As [`Subject::expected`].
    fn expected(history: &History<'_, SetOp>) -> Self::Value;
}

/// An element goes in or out, at the own object alone.
pub type SetOp = (bool, u8);

/// One replica of such a lattice.
#[derive(Debug)]
pub struct Watched<L> {
    object: CausalReplica<AddWinsSet<u8>>,
    known: L,
}

impl<L: Witness> Subject for Watched<L> {
    type State = L;
    type Op = SetOp;
    type Value = L::Value;

    fn new(replica: ReplicaId) -> Self {
        Self {
            object: CausalReplica::new(ObjectId(1), replica),
            known: L::default(),
        }
    }

    fn state(&self) -> &L {
        &self.known
    }

    fn join(&mut self, other: &L) -> bool {
        self.known.join(other)
    }

    fn op(Choice { what, which, .. }: Choice) -> SetOp {
        (what % 3 != 1, which % 3)
    }

    fn apply(&mut self, &(adds, element): &SetOp) -> L {
        let change = self.object.change(|set| {
            if adds {
                set.add(element);
            } else {
                set.remove(&element);
            }
        });
        let said = L::said(&change.digest(), &mut self.object);
        self.known.join(&said);
        said
    }

    fn value(state: &L) -> L::Value {
        state.shown()
    }

    fn expected(history: &History<'_, SetOp>) -> L::Value {
        L::expected(history)
    }
}

/// The own adds that are not undone: an object hears of nobody else's.
fn live_adds<'a>(history: &History<'a, SetOp>) -> impl Iterator<Item = &'a Event<SetOp>> {
    let live = history.events().filter(|event| {
        let mut own = history
            .events()
            .filter(|later| later.replica() == event.replica());
        let undoes = |later: &Event<SetOp>| later.op.1 == event.op.1 && history.sees(later, event);
        !own.any(undoes)
    });
    let live: Vec<_> = live.filter(|event| event.op.0).collect();
    live.into_iter()
}

/// Said piece by piece: of each change what it minted and made obsolete.
impl Witness for Digest {
    /// Numbers of events that are live, and of all.
    type Value = (u64, u64);

    fn said(change: &Digest, _: &mut CausalReplica<AddWinsSet<u8>>) -> Self {
        change.clone()
    }

    fn shown(&self) -> Self::Value {
        (self.live().event_count(), self.context().event_count())
    }

    fn expected(history: &History<'_, SetOp>) -> Self::Value {
        let adds = history.events().filter(|event| event.op.0);
        (live_adds(history).count() as u64, adds.count() as u64)
    }
}

/// Said whole, as a report.
impl Witness for Stability {
    /// Who has reported; what it had then is a [`Digest`], of which a row of its own tells.
    type Value = BTreeSet<ReplicaId>;

    fn said(_: &Digest, replica: &mut CausalReplica<AddWinsSet<u8>>) -> Self {
        let mut said = Self::default();
        said.report(&replica.report());
        said
    }

    fn shown(&self) -> Self::Value {
        self.members(ObjectId(1)).collect()
    }

    fn expected(history: &History<'_, SetOp>) -> Self::Value {
        history.events().map(Event::replica).collect()
    }
}
