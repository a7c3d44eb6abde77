//! Samples of the lattices of a key-value store.

use alloc::vec::Vec;
use core::fmt::Debug;
use core::hash::Hash;

use super::first_changes;
use crate::causal::{CausalContext, Cell, Dot, ReplicaId};
use crate::store::{CausalMap, Closed, Knowledge, LwwCell, MapReplica};
use crate::traits::{Choices, Generate, Sample};

lattices! {
    [;] Closed, |it, (writer, left): (ReplicaId, CausalContext)| it.record(writer, &left);
    [K;] Knowledge<K>, |it, dot: Dot| it.insert(dot);
}

impl<K: Sample + Ord + Clone + Debug + Hash, C: Cell + Generate> Sample for CausalMap<K, C> {
    fn sample(choices: &mut Choices) -> Self {
        let (writer, changes) = first_changes(choices);
        let mut replica = MapReplica::<K, C>::new(writer);
        for mut choices in changes {
            let _written = replica.edit(K::sample(&mut choices), None, |edit| {
                C::generate(edit, &mut choices);
                true
            });
        }
        replica.map().clone()
    }
}

impl<K, V> Sample for CausalMap<K, LwwCell<V>>
where
    K: Sample + Ord + Clone + Debug + Hash,
    V: Sample + Ord + Clone + Debug + Hash,
{
    fn sample(choices: &mut Choices) -> Self {
        let (writer, changes) = first_changes(choices);
        let mut replica = MapReplica::<K, LwwCell<V>>::new(writer);
        for mut choices in changes {
            let (key, time, value) = Sample::sample(&mut choices);
            let _written = replica.edit(key, None, |edit| edit.write(time, value));
        }
        replica.map().clone()
    }
}
