//! The work of joining a one-event delta does not grow with the number of writers.

use crdt::causal::{CausalContext, Dot, DotRange, DotStore, Knows};
use crdt::counter::ResettableCounter;
use crdt::lattice::Difference;
use crdt::{
    AddWinsSet, Causal, CausalReplica, Edit, Lattice, ObjectId, OrMap, PnCounter, ReplicaId,
};
use std::cell::Cell;

const WRITERS: [u64; 2] = [600, 6_000];

/// Returns a replica ID that falls between those of earlier writers.
fn id(writer: u64) -> ReplicaId {
    ReplicaId(writer.wrapping_mul(0x9e37_79b9_7f4a_7c15))
}

/// A context that counts how often a store asks it about a writer or an event.
struct Counting<'a>(&'a CausalContext, Cell<usize>);

impl Counting<'_> {
    fn asked(&self) -> &CausalContext {
        self.1.set(self.1.get() + 1);
        self.0
    }
}

impl Knows for Counting<'_> {
    fn knows(&self, dot: Dot) -> bool {
        self.asked().knows(dot)
    }

    fn as_context(&self) -> Option<&CausalContext> {
        Some(self.asked())
    }

    fn knows_any(&self, range: DotRange) -> bool {
        self.asked().knows_any(range)
    }

    fn mask(&self, replica: ReplicaId, first: u64) -> u64 {
        self.asked().mask(replica, first)
    }
}

/// Returns the heap bytes that joining `delta` allocates.
fn allocated<L: Difference>(state: &mut L, delta: &L) -> u64 {
    allocation_counter::measure(|| drop(state.join_news(delta))).bytes_total
}

/// Joins one `write` of each writer, and then a `write` and an `undo` of one more writer.
fn check<S: DotStore>(write: fn(&mut Edit<'_, S>, u64), undo: fn(&mut Edit<'_, S>, u64)) {
    let replica = |writer| CausalReplica::<S>::new(ObjectId(1), id(writer));
    let mut state = Causal::<S>::default();
    let mut written = 0;
    let mut bytes = 0;
    let [few, many] = WRITERS.map(|writers| {
        for writer in written..writers {
            let delta = replica(writer).change(|store| write(store, writer));
            bytes += allocated(&mut state, &delta);
        }
        written = writers + 1;
        let mut last = replica(writers);
        let before = state.store().clone();
        let deltas = [write, undo].map(|change| last.change(|store| change(store, writers)));
        let questions = deltas.map(|delta| {
            let theirs = Counting(delta.context(), Cell::new(0));
            let mut store = state.store().clone();
            assert!(store.join(state.context(), delta.store(), &theirs));
            state.join(&delta);
            theirs.1.get()
        });
        assert!(*state.store() == before, "the write was undone");
        (questions, bytes)
    });
    assert_eq!(few.0, many.0, "questions to the delta's context");
    assert!(many.1 <= 15 * few.1, "{} and {} bytes", few.1, many.1);
}

#[test]
fn set_joins_a_delta_without_visiting_other_writers() {
    check::<AddWinsSet<u64>>(|set, n| set.add(n), |set, n| set.remove(&n));
}

#[test]
fn map_of_a_few_large_sets_joins_a_delta_without_visiting_other_writers() {
    check::<OrMap<u64, AddWinsSet<u64>>>(
        |map, n| map.update(n % 3, |set| set.add(n)),
        |map, n| map.update(n % 3, |set| set.remove(&n)),
    );
}

#[test]
fn resettable_counter_joins_a_delta_without_copying_other_writers() {
    check::<ResettableCounter>(|counter, _| counter.add(1), |counter, _| counter.reset());
}

#[test]
fn counter_joins_a_delta_without_copying_other_writers() {
    let [few, many] = WRITERS.map(|writers| {
        let mut counter = PnCounter::default();
        let mut bytes = 0;
        for writer in 0..writers {
            let delta = PnCounter::default().increment(id(writer), 1);
            bytes += allocated(&mut counter, &delta.expect("a small count"));
        }
        assert_eq!(counter.value(), i128::from(writers));
        bytes
    });
    assert!(many <= 15 * few, "{few} and {many} bytes");
}
