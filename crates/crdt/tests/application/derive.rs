//! Tests of `#[derive(Crdt)]` and `#[derive(Lattice)]`.

use crdt::{AddWinsSet, Crdt, MvCell, OrMap, laws};

#[derive(Crdt)]
struct Card {
    title: MvCell<String>,
    tags: AddWinsSet<String>,
}

#[derive(Crdt)]
struct Tree<K, V> {
    value: MvCell<V>,
    children: OrMap<K, Self>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, crdt::Lattice)]
struct Range<T: Ord>(crdt::Min<T>, crdt::Max<T>);

#[test]
fn derived_structs_obey_the_laws() {
    assert_eq!(laws::check::<Card>(), Ok(()));
    assert_eq!(laws::check::<Tree<u8, u8>>(), Ok(()));
    let bottom = Range::<u8>::default();
    assert_eq!(laws::check_difference(&bottom, &bottom), Ok(()));
}
