//! Lattices over the persistent B-trees of the [`imbl`](im) crate, for states with many snapshots.
//!
//! | Type | Behaves and encodes like | Wraps |
//! |---|---|---|
//! | [`PersistentSet`] | [`SetUnion`](crate::lattice::SetUnion) | [`OrdSet`] |
//! | [`PersistentMap`] | [`MapOf`](crate::lattice::MapOf) | [`OrdMap`] |
//!
//! A clone takes constant time and shares all of its tree with the original. A later change copies
//! only the path to the changed entry. Joins, differences and comparisons skip the subtrees that
//! two states share. Two states are *relatives* if both descend from clones of one state. On
//! relatives, these operations cost O(d log n) for d changed entries out of n. States that were
//! built or decoded separately share nothing, so these operations take one pass over both states.
//!
//! When a state joins a greater or equal state, it adopts the other state's tree. Two relatives
//! that have joined each other therefore share their whole tree again, and the cost of their next
//! join depends only on later changes.
//!
//! The wrappers exist because `imbl` orders its collections lexicographically, whereas a
//! [`Lattice`](crate::Lattice) must be ordered by inclusion. They convert from and to the `imbl`
//! types with `From`.
//!
//! # Why the other types do not use `imbl`
//!
//! The other types of this crate are designed to join deltas and states from other processes. Such
//! states share no subtrees with the local state.
//!
//! - [`SetUnion`](crate::lattice::SetUnion) and [`MapOf`](crate::lattice::MapOf) only grow, so a much
//!   smaller B-tree lets their clones share nodes.
//! - [`OrMap`](crate::OrMap) and [`LwwMap`](crate::LwwMap) store sorted chunks and join two maps in
//!   place in one ordered pass, which is faster than inserting into a B-tree entry by entry. Their
//!   clones share unchanged chunks.
//! - [`CausalMap`](crate::store::CausalMap) needs hash lookups as well as ordered iteration and
//!   constant-time snapshots. A persistent B-tree provides only the last two. A quorum put takes
//!   about 14,500 instructions with the container that `CausalMap` uses, and about 18,800 with the
//!   B-tree.
//! - A [`CausalContext`](crate::CausalContext) usually has a few entries, which it stores inline.
//!   It keeps up to 128 in a sorted list and more in a `BTreeMap`, so joining a small delta stays
//!   logarithmic in the number of writers.
//! - `imbl` needs `std`, and the rest of this crate does not.

mod map;
mod set;

#[doc(no_inline)]
pub use im::{OrdMap, OrdSet};
pub use map::PersistentMap;
pub use set::PersistentSet;

/// Returns `true` if looking up `few` entries in a tree of `many` is faster than a pass over both.
///
/// Relatives of such different sizes differ in most entries, so sharing would not shorten the pass.
const fn is_much_smaller(few: usize, many: usize) -> bool {
    few < many.div_ceil(8)
}
