//! `PersistentSet` and `PersistentMap`, compared with `SetUnion` and `MapOf`.

use crate::application::register::formats::assert_round_trips;
use crate::growth::{Counted, work_of};
use crdt::encoding::{decode, encode};
use crdt::lattice::persistent::{OrdMap, PersistentMap, PersistentSet};
use crdt::lattice::{Difference, MapOf, Max, SetUnion};
use crdt::laws::{Choice, History, Script, Subject, check_script};
use crdt::{Lattice, ReplicaId};
use proptest::prelude::*;
use std::collections::BTreeSet;

type Tags = PersistentMap<u16, PersistentSet<u16>>;
type PlainTags = MapOf<u16, SetUnion<u16>>;

struct Tagging(Tags);

impl Subject for Tagging {
    type State = Tags;
    type Op = (u16, u16);
    type Value = BTreeSet<(u16, u16)>;

    fn new(_: ReplicaId) -> Self {
        Self(Tags::default())
    }

    fn state(&self) -> &Tags {
        &self.0
    }

    fn join(&mut self, other: &Tags) -> bool {
        self.0.join(other)
    }

    fn op(choice: Choice) -> Self::Op {
        (u16::from(choice.what % 12), u16::from(choice.which % 3))
    }

    fn apply(&mut self, &(key, tag): &Self::Op) -> Tags {
        self.0.update(key, |tags| tags.insert(tag))
    }

    fn value(state: &Tags) -> Self::Value {
        let pairs = state
            .iter()
            .flat_map(|(key, tags)| tags.iter().map(|tag| (*key, *tag)));
        pairs.collect()
    }

    fn expected(history: &History<'_, Self::Op>) -> Self::Value {
        history.events().map(|event| event.op).collect()
    }
}

/// Runs `steps` on three relatives and on their plain twins, and compares every result.
fn compare<P: Difference, M: Difference>(
    start: (P, M),
    steps: &[(usize, usize, u8, u16)],
    insert: impl Fn(&mut (P, M), u16) -> (P, M),
    is_same: impl Fn(&P, &M) -> bool,
) {
    let mut states = [start.clone(), start.clone(), start];
    for &(to, from, what, n) in steps {
        let mut other = states[from].clone();
        let state = &mut states[to];
        match what {
            0 => *state = Default::default(),
            1 => *state = other.clone(),
            // A run of keys splits leaves and branches.
            2..=4 => (n..n + 40).for_each(|n| drop(insert(state, n))),
            5..=7 => drop(insert(state, n)),
            8 | 9 => other = insert(&mut other, n),
            _ => {}
        }
        assert_eq!(state.0 == other.0, state.1 == other.1);
        assert_eq!(state.0.partial_cmp(&other.0), state.1.partial_cmp(&other.1));
        for (a, b) in [(&*state, &other), (&other, &*state)] {
            assert!(is_same(&a.0.difference(&b.0), &a.1.difference(&b.1)));
        }
        if what >= 8 {
            assert_eq!(state.0.join(&other.0), state.1.join(&other.1));
        }
        assert!(is_same(&state.0, &state.1));
    }
}

fn steps() -> impl Strategy<Value = Vec<(usize, usize, u8, u16)>> {
    prop::collection::vec((0..3_usize, 0..3_usize, 0..14_u8, 0..1_500_u16), 30)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]

    #[test]
    fn map_of_sets_obeys_the_laws_under_proptest(script: Script) {
        check_script::<Tagging>(&script)?;
    }

    #[test]
    fn related_sets_agree_with_plain_sets(steps in steps()) {
        let start = (0..1_500).step_by(3);
        compare::<PersistentSet<u16>, SetUnion<u16>>(
            (start.clone().collect(), start.collect()),
            &steps,
            |(set, plain), n| (set.insert(n), plain.insert(n)),
            |set, plain| set.iter().eq(plain),
        );
    }

    #[test]
    fn related_maps_agree_with_plain_maps(steps in steps()) {
        let insert = |(map, plain): &mut (Tags, PlainTags), n: u16| {
            (map.update(n / 3, |set| set.insert(n)), plain.update(n / 3, |set| set.insert(n)))
        };
        let mut start = Default::default();
        (0..1_500).step_by(5).for_each(|n| drop(insert(&mut start, n)));
        compare(start, &steps, insert, |map, plain| {
            let mut pairs = map.iter().zip(plain);
            map.len() == plain.len() && pairs.all(|(a, b)| a.0 == b.0 && a.1.iter().eq(b.1))
        });
    }
}

#[test]
fn map_of_sets_obeys_the_laws_under_quickcheck() {
    let holds: fn(Script) -> bool = |script| check_script::<Tagging>(&script).is_ok();
    quickcheck::QuickCheck::new().tests(16).quickcheck(holds);
}

/// Changes two relatives and syncs them, many times. Each round must cost far less than a pass.
fn assert_rounds_are_cheap<L: Difference>(mut a: L, change: impl Fn(&mut L, u32) -> L) {
    assert_eq!(work_of(|| drop(a.clone())), 0, "a snapshot copies nothing");
    let mut b = a.clone();
    for round in 0..50 {
        let of_a = change(&mut a, round * 794 + 1);
        let of_b = change(&mut b, 39_999 - round * 612);
        let work = work_of(|| {
            assert_eq!(a.partial_cmp(&b), None);
            assert_eq!(a.difference(&b), of_a);
            assert!(!b.join(&of_b));
            assert!(a.join(&b) && b.join(&a) && a == b);
        });
        assert!(work < 500, "round {round}: {work}");
    }
}

#[test]
fn syncing_relatives_of_20_000_entries_costs_only_the_latest_changes() {
    let keys = || (0..20_000).map(|n| Counted(n * 2));
    assert_rounds_are_cheap(keys().collect::<PersistentSet<_>>(), |set, n| {
        set.insert(Counted(n))
    });
    let entries = keys().map(|key| (key, Max::default().raise(0)));
    assert_rounds_are_cheap(entries.collect::<PersistentMap<_, _>>(), |map, n| {
        map.update(Counted(n - 1), |max: &mut Max<u32>| max.raise(n))
    });
}

#[test]
fn persistent_and_plain_types_have_the_same_envelopes() {
    let map: Tags = (0..40).map(|key| (key, (0..key).collect())).collect();
    let plain: PlainTags = (0..40).map(|key| (key, (0..key).collect())).collect();
    let bytes = encode(&plain).unwrap();
    assert_eq!(encode(&map).unwrap(), bytes);
    assert_eq!(decode(&bytes, bytes.len()).as_ref(), Ok(&map));
    assert_eq!(encode(map.get(&9).unwrap()), encode(plain.get(&9).unwrap()));
    assert_eq!(map.to_string(), plain.to_string());
    assert_round_trips(&map);
}

#[test]
fn repeated_or_empty_entries_are_refused() {
    for text in ["[[2,[1]],[1,[1]],[2,[1]]]", "[[1,[2,2]]]", "[[1,[]]]"] {
        assert!(serde_json::from_str::<Tags>(text).is_err(), "{text}");
    }
}

#[test]
fn conversion_from_an_ord_map_drops_bottom_values() {
    let entries = (0..3_u16).map(|key| (key, (0..key).collect::<PersistentSet<u16>>()));
    let map = Tags::from(entries.collect::<OrdMap<u16, PersistentSet<u16>>>());
    assert!(map.keys().eq(&[1, 2]));
    assert!(map.range(2..).map(|entry| entry.0).eq(&[2]));
    assert!(!map.clone().join(&map));
}
