//! Sets and maps as collections: loops, both ends of iterators, `collect` and `extend`.

use crdt::causal::DotStore;
use crdt::lattice::{MapOf, Max};
use crdt::map::LwwMap;
use crdt::set::{LwwSet, TwoPhaseSet};
use crdt::store::{LwwCell, LwwEntry, MapReplica};
use crdt::{
    AddWinsSet, CausalReplica, Edit, GSet, ObjectId, OrMap, RemoveWinsSet, ReplicaId, Timestamp,
};

fn replica<S: DotStore>(change: impl FnOnce(&mut Edit<'_, S>)) -> CausalReplica<S> {
    let mut replica = CausalReplica::<S>::new(ObjectId(1), ReplicaId(1));
    let _delta = replica.change(change);
    replica
}

/// A loop shows what `iter` does, from both ends.
macro_rules! assert_loops {
    ($collection:expr, $expected:expr) => {
        let mut seen = Vec::new();
        let collection = &$collection;
        for item in collection {
            seen.push(item);
        }
        assert_eq!(seen, $expected);
        assert!(collection.iter().eq(seen.iter().copied()));
        assert!(collection.iter().rev().eq(seen.iter().copied().rev()));
        let count = collection.iter().fold(0, |count, _| count + 1);
        assert_eq!(count, seen.len());
    };
}

#[test]
fn a_loop_takes_every_set_and_map_by_reference() {
    assert_loops!(GSet::from_iter([2, 1]), [&1, &2]);
    let mut two_phase = TwoPhaseSet::from_iter([3, 2, 1]);
    let _delta = two_phase.remove(2);
    assert_loops!(two_phase, [&1, &3]);
    let of_lattices = MapOf::from_iter([("b", Max::of(1)), ("a", Max::of(2))]);
    assert_loops!(of_lattices, [(&"a", &Max::of(2)), (&"b", &Max::of(1))]);
    assert!(of_lattices.keys().eq([&"a", &"b"]));
    assert!(of_lattices.values().eq([&Max::of(2), &Max::of(1)]));

    let mut set = LwwSet::from_iter([1, 2, 3].map(|element| (element, Timestamp(1))));
    let _delta = set.remove(2, Timestamp(2));
    assert_loops!(set, [&1, &3]);
    let mut map = LwwMap::from_iter([1, 2, 3].map(|key| (key, 'a', Timestamp(1))));
    let _delta = map.remove(2, Timestamp(2));
    assert_loops!(map, [(&1, &'a'), (&3, &'a')]);
    assert!(map.keys().eq([&1, &3]) && map.values().eq([&'a', &'a']));

    let guests = replica::<RemoveWinsSet<u8>>(|set| {
        set.extend([1, 2, 3]);
        set.remove(2);
    });
    assert_loops!(*guests, [&1, &3]);
    let tags = replica::<OrMap<u8, AddWinsSet<char>>>(|map| {
        map.extend([(2, 'b'), (1, 'a')], |tags, tag| tags.add(tag));
    });
    let keys: Vec<&u8> = (&*tags).into_iter().map(|(key, _)| key).collect();
    assert_eq!(keys, [&1, &2]);
    assert!(tags.iter().rev().map(|(key, _)| key).eq([&2, &1]));
}

#[test]
fn a_loop_over_an_add_wins_set_shows_each_element_once() {
    let mut one = replica::<AddWinsSet<u32>>(|set| set.extend(0..200));
    let mut other = CausalReplica::<AddWinsSet<u32>>::new(ObjectId(1), ReplicaId(2));
    let _delta = other.change(|set| set.extend(100..300));
    let _delta = other.change(|set| (110..290).for_each(|element| set.remove(&element)));
    one.join(other.state())
        .expect("the identities are different");
    let mut seen = Vec::new();
    for element in &*one {
        seen.push(*element);
    }
    assert!(seen.iter().copied().eq((0..200).chain(290..300)));
}

#[test]
fn a_loop_over_a_causal_map_shows_no_tombstones() {
    let mut replica = MapReplica::<u8, LwwCell<char>>::new(ReplicaId(1));
    let values = [Some('a'), None, Some('c')];
    let _written = replica.extend((1..).zip(values), |cell, dot, value| {
        cell.write(LwwEntry {
            dot,
            timestamp: Timestamp(1),
            value,
        });
    });
    let mut keys = Vec::new();
    let map = replica.map();
    for (key, _) in map {
        keys.push(key);
    }
    assert_eq!((&keys[..], map.len()), (&[&1, &3][..], 2));
    assert!(map.keys().rev().eq([&3, &1]));
    assert!(map.entries().rev().map(|(key, _)| key).eq([&3, &2, &1]));
    assert!(map.range(2..).rev().map(|(key, _)| key).eq([&3]));
}

#[test]
fn sets_and_maps_that_need_no_event_are_extended_and_taken_apart() {
    let mut grown = GSet::from_iter([1]);
    grown.extend([3, 2]);
    assert_eq!(Vec::from_iter(grown), [1, 2, 3]);

    let mut jobs = TwoPhaseSet::from_iter([1]);
    let _delta = jobs.remove(2);
    jobs.extend([2, 3]);
    assert!(jobs.iter().eq([&1, &3]), "what was removed stays away");

    let mut heights = MapOf::from_iter([("a", Max::of(2))]);
    heights.extend([("a", Max::of(1)), ("b", Max::of(3)), ("c", Max::default())]);
    let all = Vec::from_iter(heights);
    assert_eq!(all, [("a", Max::of(2)), ("b", Max::of(3))]);
}
