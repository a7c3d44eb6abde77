//! Our types.

use crdt::causal::{DotStore, VersionVector};
use crdt::map::LwwMap;
use crdt::{
    AddWinsSet, Causal, CausalReplica, Edit, Lattice, MvCell, ObjectId, OrMap, ReplicaId, Timestamp,
};
use std::collections::BTreeMap;

use crate::data::{Add, Element, Written, fingerprint, fingerprint_pairs, mix};

pub type Set<E = u64> = AddWinsSet<E>;
pub type MvMap<K = u64> = OrMap<K, MvCell<u64>>;

pub const OBJECT: ObjectId = ObjectId(1);

/// The state after each writer wrote its part and all met; then writer 1 removed some.
fn causal<S: DotStore>(
    adds: &[Add],
    mut write: impl FnMut(&mut Edit<'_, S>, &[u64]),
    remove: impl FnOnce(&mut Edit<'_, S>),
) -> Causal<S> {
    let mut by_writer: BTreeMap<u64, Vec<u64>> = BTreeMap::new();
    for &(writer, element) in adds {
        by_writer.entry(writer).or_default().push(element);
    }
    let mut all: Causal<S> = Causal::default();
    for (writer, elements) in by_writer {
        let mut replica = CausalReplica::<S>::new(OBJECT, ReplicaId(writer));
        let _ = replica.change(|edit| write(edit, &elements));
        all.join(replica.state());
    }
    let mut replica = writer(1, all);
    let _ = replica.change(remove);
    replica.state().clone()
}

/// A handle on a copy of a state.
pub fn writer<S: DotStore>(id: u64, state: Causal<S>) -> CausalReplica<S> {
    CausalReplica::resume(
        OBJECT,
        ReplicaId(id),
        state,
        crdt::causal::Frontier::default(),
    )
    .expect("few events")
}

pub fn set<E: Element>(adds: &[Add], removed: &[u64]) -> Causal<Set<E>> {
    let write = |set: &mut Edit<'_, Set<E>>, elements: &[u64]| {
        set.extend(elements.iter().copied().map(E::of));
    };
    causal(adds, write, |set| {
        removed.iter().for_each(|e| set.remove(&E::of(*e)));
    })
}

/// Builds a set and its index of elements. Clones keep the index.
pub fn set_in_use<E: Element>(adds: &[Add]) -> Causal<Set<E>> {
    let set = set(adds, &[]);
    assert!(adds.iter().all(|add| set.contains(&E::of(add.1))));
    set
}

pub fn set_fingerprint<E: Element>(set: &Causal<Set<E>>) -> u64 {
    fingerprint(set.iter().map(E::number))
}

pub fn mv_map<K: Element>(adds: &[Add], removed: &[u64]) -> Causal<MvMap<K>> {
    let write = |map: &mut Edit<'_, MvMap<K>>, keys: &[u64]| {
        for key in keys {
            map.update(K::of(*key), |cell| cell.set(mix(*key)));
        }
    };
    causal(adds, write, |map| {
        removed.iter().for_each(|key| map.remove(&K::of(*key)));
    })
}

pub fn map_fingerprint<K: Element>(map: &Causal<MvMap<K>>) -> u64 {
    let pairs = map
        .iter()
        .flat_map(|(key, cell)| cell.values().map(|value| (key.number(), *value)));
    fingerprint_pairs(pairs)
}

pub fn vector(counters: &[(u64, u64)]) -> VersionVector {
    counters
        .iter()
        .map(|&(replica, counter)| (ReplicaId(replica), counter))
        .collect()
}

pub fn lww_map<K: Element>(entries: &[Written]) -> LwwMap<K, u64> {
    let write = |e: &Written| (K::of(e.key), e.value(), Timestamp(e.timestamp));
    entries.iter().map(write).collect()
}

pub fn lww_fingerprint<K: Element>(map: &LwwMap<K, u64>) -> u64 {
    fingerprint_pairs(map.iter().map(|(key, value)| (key.number(), *value)))
}
