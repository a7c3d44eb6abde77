//! A small change costs about as much in a large cell as in a small one.
//!
//! The tests count work: each use of an element, of a map's value and of a causal context.

use bytes::Bytes;
use crdt::causal::{CausalContext, Cell, Clear, Dot, DotSet, DotStore, Knows, live_digest};
use crdt::encoding::InvalidBytes;
use crdt::{
    AddWinsSet, CausalReplica, Edit, Lattice as _, ObjectId, OrMap, ReplicaId, Timestamp,
    TotalWinsCounter,
};
use replica::policies::expiring::{Condition, Expiring};
use replica::policies::table::FieldMap;
use std::cmp::Ordering;
use std::hash::{Hash, Hasher};

thread_local! {
    static WORK: std::cell::Cell<u64> = const { std::cell::Cell::new(0) };
}

fn counted<T>(result: T) -> T {
    WORK.set(WORK.get() + 1);
    result
}

/// An element or key that counts its uses.
#[derive(Debug, Eq)]
struct Item(u32);

impl Clone for Item {
    fn clone(&self) -> Self {
        counted(Self(self.0))
    }
}

impl PartialEq for Item {
    fn eq(&self, other: &Self) -> bool {
        counted(self.0 == other.0)
    }
}

impl Ord for Item {
    fn cmp(&self, other: &Self) -> Ordering {
        counted(self.0.cmp(&other.0))
    }
}

impl PartialOrd for Item {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Hash for Item {
    fn hash<H: Hasher>(&self, state: &mut H) {
        counted(self.0).hash(state);
    }
}

/// A store that counts its uses, and each dot that a scan visits.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
struct Probe<S>(S);

impl<S: DotStore> DotStore for Probe<S> {
    fn is_bottom(&self) -> bool {
        counted(self.0.is_bottom())
    }

    fn dots(&self) -> impl Iterator<Item = Dot> + '_ {
        self.0.dots().map(counted)
    }

    fn is_live(&self, dot: Dot) -> bool {
        counted(self.0.is_live(dot))
    }

    fn live_of(&self, events: &CausalContext) -> CausalContext {
        counted(self.0.live_of(events))
    }

    fn join(&mut self, mine: &impl Knows, other: &Self, theirs: &impl Knows) -> bool {
        counted(self.0.join(mine, &other.0, theirs))
    }

    fn unknown_to(&self, known: &impl Knows) -> Self {
        counted(Self(self.0.unknown_to(known)))
    }

    fn conflict(&self, other: &Self) -> Option<Dot> {
        self.0.conflict(&other.0)
    }

    fn live_digest(&self) -> Option<u128> {
        counted(self.0.live_digest())
    }
}

impl<S: Cell> Cell for Probe<S> {
    const PROVES_ITSELF: bool = false;

    fn is_visible(&self) -> bool {
        counted(self.0.is_visible())
    }

    fn tombstone(&self) -> Option<Timestamp> {
        None
    }

    fn validate(&self) -> Result<(), InvalidBytes> {
        self.0.validate()
    }
}

impl<S: Cell> Clear for Probe<S> {}

fn inner<'e, S: DotStore>(edit: &'e mut Edit<'_, Probe<S>>) -> Edit<'e, S> {
    let (store, delta, events) = edit.parts();
    Edit::new(&mut store.0, &mut delta.0, events)
}

/// A causal context that counts queries. Like a map's context for a key, the receiver's does not
/// expose itself as a whole.
struct Asked<'a> {
    context: &'a CausalContext,
    is_exposed: bool,
}

impl Knows for Asked<'_> {
    fn knows(&self, dot: Dot) -> bool {
        counted(self.context.contains(dot))
    }

    fn as_context(&self) -> Option<&CausalContext> {
        self.is_exposed.then_some(self.context)
    }

    fn mask(&self, replica: ReplicaId, first: u64) -> u64 {
        counted(self.context.mask(replica, first))
    }

    fn unknown_of(&self, events: &CausalContext) -> CausalContext {
        counted(events.difference(self.context))
    }
}

/// Adds or removes one numbered element.
type Change<S> = fn(&mut Edit<'_, S>, u32, bool);

/// Returns the work of 8 writes at a writer and at a receiver, for a cell of `size` elements.
fn work<S: Clear>(size: u32, batch: u32, change: Change<S>) -> u64 {
    let mut writer = CausalReplica::<Expiring<S>>::new(ObjectId(1), ReplicaId(1));
    let full = writer.change(|cell| {
        Expiring::write(cell, 1, |store| {
            (0..size).for_each(|n| change(store, n, true));
            true
        });
        Expiring::set_deadline(cell, 1, 100, Condition::Always)
    });
    let mut receiver = full.store().clone();
    let mut known = full.context().clone();
    drop(full);
    // The first round builds the indexes.
    for round in 0..=8 {
        if round == 1 {
            WORK.set(0);
        }
        let delta = writer.change(|cell| {
            Expiring::write(cell, 2, |store| {
                for n in round * batch..(round + 1) * batch {
                    change(store, size + n, true);
                    change(store, n * (size / 100), false);
                }
                true
            })
        });
        let (delta, context) = (delta.store(), delta.context());
        assert_eq!(writer.live_of(context), delta.dots().collect());
        let [mine, theirs] =
            [(&known, false), (context, true)].map(|(context, is_exposed)| Asked {
                context,
                is_exposed,
            });
        assert!(receiver.join(&mine, delta, &theirs));
        known.join(context);
        assert_eq!(
            receiver.live_digest(),
            Some(live_digest(writer.state().store()))
        );
        assert!(receiver.is_visible() && !receiver.is_bottom() && !receiver.has_remains());
        assert_eq!((receiver.sibling_count(), receiver.tombstone()), (1, None));
        assert_eq!(receiver.deadline(), Some(100));
        assert!(receiver.as_of(100).is_bottom() && !receiver.as_of(99).is_bottom());
    }
    WORK.get()
}

/// A search takes 2.5 times as many comparisons in 100,000 keys as in 100; a scan takes 1,000 times
/// as many.
fn check<S: Clear>(batch: u32, change: Change<S>) {
    let small = work(100, batch, change);
    let large = work(100_000, batch, change);
    assert!(small > 0 && large <= 3 * small, "{small} and {large}");
}

type Set = Probe<AddWinsSet<Item>>;

fn change_set(set: &mut Edit<'_, Set>, n: u32, adds: bool) {
    if adds {
        inner(set).add(Item(n));
    } else {
        inner(set).remove(&Item(n));
    }
}

#[test]
fn change_of_a_set_in_a_tuple_does_not_depend_on_its_size() {
    check::<(TotalWinsCounter, Set)>(1, |record, n, adds| {
        if !adds {
            record.first().add(1);
        }
        change_set(&mut record.second(), n, adds);
    });
}

#[test]
fn change_of_a_map_does_not_depend_on_its_size() {
    check::<OrMap<Item, Probe<DotSet>>>(1, |map, n, adds| {
        if adds {
            map.update(Item(n), |dots| {
                let (store, delta, events) = dots.parts();
                let dot = events.mint();
                store.0 = DotSet::from_iter([dot]);
                delta.0 = DotSet::from_iter([dot]);
            });
        } else {
            map.remove(&Item(n));
        }
    });
}

#[test]
fn batch_in_a_map_of_large_sets_does_not_depend_on_their_size() {
    // The changes leave most of the 40 sets alone, and have too many events for the map's index.
    check::<OrMap<u32, Set>>(10, |map, n, adds| {
        map.update(n % 40, |set| change_set(set, n, adds));
    });
}

#[test]
fn change_of_a_field_map_does_not_depend_on_its_size() {
    check::<Probe<FieldMap>>(1, |map, n, adds| {
        let key = Bytes::copy_from_slice(&n.to_be_bytes());
        if adds {
            FieldMap::put(&mut inner(map), key, Bytes::new(), Timestamp(1))
        } else {
            FieldMap::remove(&mut inner(map), &key)
        };
    });
}
