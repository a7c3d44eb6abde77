//! Compares the tree with `BTreeMap`, with nodes so small that few entries make a deep tree.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::ops::{Bound, RangeBounds as _};
use proptest::prelude::*;

use super::{Node, SharedTree};

type Tiny = SharedTree<u8, u8, 4>;
type Twin = BTreeMap<u8, u8>;

fn put((tree, twin): &mut (Tiny, Twin), key: u8, value: u8) {
    twin.insert(key, value);
    match tree.get_mut(&key) {
        Some(held) => *held = value,
        None => tree.insert_new(key, value),
    }
}

fn leaf_count<K, V>(node: &Node<K, V>) -> usize {
    match node {
        Node::Leaf(_) => 1,
        Node::Branch(children) => children.iter().map(|it| leaf_count(&it.node)).sum(),
    }
}

proptest! {
    #[test]
    fn clones_change_independently_and_find_their_differences(
        start: Twin,
        steps in prop::collection::vec((0..3_usize, 0..3_usize, 0..8_u8, any::<(u8, u8)>()), 0..40),
    ) {
        let first = (Tiny::from_ascending(start.clone().into_iter().collect()), start);
        let mut states = [first.clone(), first.clone(), first];
        for (to, from, what, (key, value)) in steps {
            match what {
                0 => states[to] = (Tiny::new(), Twin::new()),
                1 => states[to] = states[from].clone(),
                2 => (key..key.saturating_add(30)).for_each(|key| put(&mut states[to], key, value)),
                _ => put(&mut states[to], key, value),
            }
            let (tree, twin) = &states[to];
            for (other, other_twin) in &states {
                prop_assert!(other.iter().eq(other_twin));
                let mut found = Vec::new();
                tree.all_beside(other, |key, own, theirs| {
                    assert_eq!(theirs, other_twin.get(key));
                    found.extend((theirs != Some(own)).then_some(*key));
                    true
                });
                let differing = twin.keys().filter(|key| twin.get(key) != other_twin.get(key));
                prop_assert!(found.iter().eq(differing));
            }
        }
        for (tree, twin) in states {
            prop_assert!((0..=u8::MAX).all(|key| tree.get(&key) == twin.get(&key)));
            prop_assert_eq!(tree.keys().max(), twin.keys().max());
            prop_assert_eq!(tree.iter().min(), twin.iter().min());
            prop_assert_eq!(tree.values().last(), twin.values().next_back());
            prop_assert!(tree.into_vec().into_iter().eq(twin));
        }
    }

    #[test]
    fn range_yields_its_entries_from_either_end(
        keys: Vec<u8>,
        bounds: (Bound<u8>, Bound<u8>),
        ends in prop::collection::vec(any::<bool>(), 110),
    ) {
        let mut state = (Tiny::new(), Twin::new());
        keys.into_iter().for_each(|key| put(&mut state, key, key));
        let expected: Vec<_> = state.1.iter().filter(|(key, _)| bounds.contains(*key)).collect();
        let mut expected = expected.into_iter();
        let mut found = state.0.range(&bounds);
        for is_back in ends {
            prop_assert_eq!(found.len(), expected.len());
            if is_back {
                prop_assert_eq!(found.next_back(), expected.next_back());
            } else {
                prop_assert_eq!(found.next(), expected.next());
            }
        }
    }
}

#[test]
fn no_order_of_insertion_leaves_the_leaves_under_half_full() {
    let into_a_gap = (0..32).chain((32..3_200).rev());
    let orders: [(Vec<u32>, usize); 3] = [
        ((0..3_200).collect(), 100),
        ((0..3_200).rev().collect(), 200),
        (into_a_gap.collect(), 201),
    ];
    for (keys, most_leaves) in orders {
        let mut tree = SharedTree::<u32, ()>::new();
        keys.into_iter().for_each(|key| tree.insert_new(key, ()));
        assert!(leaf_count(&tree.root) <= most_leaves);
    }
}
