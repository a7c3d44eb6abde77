//! Samples of the lattices, so that the law kit can edit them in `Merged` fields.

use alloc::vec::Vec;
use core::fmt::Debug;

use super::{Choices, Generate, Sample};
use crate::causal::{Causal, CausalContext, CausalReplica, Digest, Dot, ObjectId};
use crate::causal::{OwnerView, Promise, Promises, ReplicaId, Report, Stability, VersionVector};
use crate::clock::Timestamp;
use crate::counter::{GCounter, PnCounter};
use crate::lattice::{Lattice, LexicographicPair, MapOf, Max, Min, Pair, SetUnion};
use crate::map::LwwMap;
use crate::register::{LwwRegister, MvRegister};
use crate::set::{LwwSet, TwoPhaseSet};

const OBJECT: ObjectId = ObjectId(1);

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
    [T;] MvRegister<T>, |it, (clock, value): (VersionVector, T)| it.write_at(clock, value);
    [;] CausalContext, |it, dot: Dot| it.insert(dot);
    [;] Digest, |it, (live, removed): (CausalContext, CausalContext)|
        it.join(&Self::new(live.clone(), live.joined(&removed)));
    [;] Stability, |it, (member, digest): (ReplicaId, Digest)|
        (it.join(&Self::new(OBJECT, [member])), it.report(&Report::new(OBJECT, member, digest)));
    [;] OwnerView, |it, (position, replica): (u32, ReplicaId)| it.record(position, replica);
    [;] Promises, |it, (replica, time, counter): (ReplicaId, Timestamp, u64)|
        it.record(replica, Promise { time, counter });
}

#[cfg(feature = "store")]
mod store;

#[cfg(feature = "im")]
lattices! {
    [T;] crate::lattice::persistent::PersistentSet<T>, |it, element: T| it.insert(element);
    [K; L] crate::lattice::persistent::PersistentMap<K, L>, |it, entry: (K, L)|
        it.join(&Self::from_iter([entry]));
}

/// Returns a writer, and the choices for its first few changes. They depend only on the writer, so
/// that all samples agree on the event of a dot.
fn first_changes(choices: &mut Choices) -> (ReplicaId, impl Iterator<Item = Choices> + use<>) {
    let writer = choices.pick(16) as u64 + 1;
    let changes = 0..choices.pick(5) as u64;
    (
        ReplicaId(writer),
        changes.map(move |change| Choices::new(writer << 8 | change)),
    )
}

impl<S: Generate> Sample for Causal<S> {
    fn sample(choices: &mut Choices) -> Self {
        let (writer, changes) = first_changes(choices);
        let mut replica = CausalReplica::<S>::new(OBJECT, writer);
        for mut choices in changes {
            let _delta = replica.change(|edit| S::generate(edit, &mut choices));
        }
        replica.state().clone()
    }
}
