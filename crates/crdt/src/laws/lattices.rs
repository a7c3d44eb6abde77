//! Samples of the plain lattices, so that the law kit can edit them in `Merged` fields.

use alloc::vec::Vec;
use core::fmt::Debug;

use super::{Choices, Sample};
use crate::causal::{ReplicaId, VersionVector};
use crate::clock::Timestamp;
use crate::counter::{GCounter, PnCounter};
use crate::lattice::{Lattice, LexicographicPair, MapOf, Max, Min, Pair, SetUnion};
use crate::map::LwwMap;
use crate::register::LwwRegister;
use crate::set::{LwwSet, TwoPhaseSet};

/// Takes the parameters for elements and for lattices, the lattice, and one operation on it.
macro_rules! lattices {
    ($([$($E:ident),*; $($L:ident),*] $type:ty, |$state:ident, $op:tt: $Op:ty| $apply:expr;)*) => {
        $(impl<$($E: Sample + Ord + Clone + Debug,)* $($L: Sample + Lattice,)*> Sample for $type {
            fn sample(choices: &mut Choices) -> Self {
                let mut $state = Self::default();
                for $op in Vec::<$Op>::sample(choices) {
                    let _delta = $apply;
                }
                $state
            }
        })*
    };
}

lattices! {
    [;] GCounter, |it, (id, by): (ReplicaId, u32)| it.increment(id, by.into());
    [;] PnCounter, |it, (id, up, down): (ReplicaId, u32, u32)|
        (it.increment(id, up.into()), it.decrement(id, down.into()));
    [;] VersionVector, |it, entry: (ReplicaId, u64)| it.join(&Self::from_iter([entry]));
    [T;] Max<T>, |it, value: T| it.raise(value);
    [T;] Min<T>, |it, value: T| it.lower(value);
    [T;] SetUnion<T>, |it, element: T| it.insert(element);
    [T;] TwoPhaseSet<T>, |it, (added, removed): (T, T)|
        (it.insert(added), it.remove(removed));
    [T;] LwwRegister<T>, |it, (time, value): (Timestamp, T)| it.write(time, value);
    [T;] LwwSet<T>, |it, (added, removed, time): (T, T, Timestamp)|
        (it.insert(added, time), it.remove(removed, time));
    [K, V;] LwwMap<K, V>, |it, (key, value, removed, time): (K, V, K, Timestamp)|
        (it.insert(key, value, time), it.remove(removed, time));
    [K; L] MapOf<K, L>, |it, entry: (K, L)|
        it.join(&Self::from_iter([entry]));
    [; A, B] Pair<A, B>, |it, (first, second): (A, B)|
        it.join(&Self { first, second });
    [A; B] LexicographicPair<A, B>, |it, (first, second): (A, B)|
        it.join(&Self::of(first, second));
}
