//! `#[derive(Lattice)]`.

use crdt::lattice::{Difference, MapOf, Max, Min, Pair};
use crdt::{GSet, Lattice, laws};
use proptest::prelude::*;

use super::implements;

#[derive(Debug, Clone, Default, PartialEq, Eq, Lattice)]
struct Bounds<T: Ord>(Min<T>, Max<T>);

#[derive(Debug, Clone, Default, PartialEq, Eq, Lattice)]
struct Readings<L> {
    bounds: Bounds<u8>,
    extra: L,
}

type Derived = Readings<GSet<u8>>;

fn pairs(readings: &Derived) -> Pair<Pair<Min<u8>, Max<u8>>, GSet<u8>> {
    let Readings { bounds, extra } = readings.clone();
    let Bounds(first, second) = bounds;
    let first = Pair { first, second };
    let second = extra;
    Pair { first, second }
}

fn readings() -> impl Strategy<Value = Derived> {
    let parts = (0..3_u8, 0..3_u8, prop::collection::vec(0..3_u8, 0..3));
    parts.prop_map(|(low, high, extra)| Readings {
        bounds: Bounds(Min::of(low), Max::of(high)),
        extra: extra.into_iter().collect(),
    })
}

proptest! {
    #[test]
    fn product_obeys_the_laws_and_agrees_with_pairs(
        a in readings(), b in readings(), c in readings(),
    ) {
        laws::check_lattice(&a, &b, &c)?;
        laws::check_difference(&a, &b)?;
        prop_assert_eq!(a.partial_cmp(&b), pairs(&a).partial_cmp(&pairs(&b)));
        prop_assert_eq!(pairs(&a.difference(&b)), pairs(&a).difference(&pairs(&b)));
        prop_assert_eq!(pairs(&a.clone().joined(&b)), pairs(&a).joined(&pairs(&b)));
    }
}

#[test]
fn product_lacks_difference_if_a_field_lacks_it() {
    #[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd)]
    struct Flag(bool);
    impl Lattice for Flag {
        fn join(&mut self, other: &Self) -> bool {
            other.0 && !std::mem::replace(&mut self.0, true)
        }
    }
    #[derive(Debug, Clone, Default, PartialEq, Eq, Lattice)]
    struct Flagged(Flag, Max<u8>);
    assert!(implements!(Flagged: Lattice) && !implements!(Flagged: Difference));
    assert!(implements!(Readings<Flag>: Lattice) && !implements!(Readings<Flag>: Difference));
}

#[test]
fn unit_and_recursive_structs_are_lattices() {
    #[derive(Debug, Clone, Default, PartialEq, Eq, Lattice)]
    struct Unit;
    #[derive(Debug, Clone, Default, PartialEq, Eq, Lattice)]
    struct Trie {
        best: Max<u8>,
        children: MapOf<u8, Trie>,
    }
    assert_eq!(laws::check_lattice(&Unit, &Unit, &Unit), Ok(()));
    let [a, b, c] = [(1, 1), (1, 2), (2, 1)].map(|(key, best)| {
        let best = Max::of(best);
        let children = MapOf::default();
        let children = MapOf::from_iter([(key, Trie { best, children })]);
        Trie {
            children,
            ..Trie::default()
        }
    });
    assert!(a < b && a.partial_cmp(&c).is_none());
    assert_eq!(laws::check_lattice(&a, &b, &c), Ok(()));
    assert_eq!(laws::check_difference(&b, &a), Ok(()));
}
