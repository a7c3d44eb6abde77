//! `crdts`: `Orswot` and `Map` of `MVReg`.

use crdts::{CmRDT, Dot, MVReg, Map, Orswot};

use crate::data::{Add, Element, fingerprint, fingerprint_pairs, mix};

pub type Set<E> = Orswot<E, u64>;
pub type MvMap<K> = Map<K, MVReg<u64, u64>, u64>;

pub fn set<E: Element>(adds: &[Add], removed: &[u64]) -> Set<E> {
    let mut set = Set::new();
    for &(writer, element) in adds {
        add(&mut set, writer, E::of(element));
    }
    for element in removed {
        remove(&mut set, E::of(*element));
    }
    set
}

/// Adds an element in the way that the documentation of `crdts` shows.
pub fn add<E: Element>(set: &mut Set<E>, writer: u64, element: E) {
    let context = set.read_ctx().derive_add_ctx(writer);
    let operation = set.add(element, context);
    set.apply(operation);
}

pub fn remove<E: Element>(set: &mut Set<E>, element: E) {
    let context = set.contains(&element).derive_rm_ctx();
    let operation = set.rm(element, context);
    set.apply(operation);
}

pub fn set_fingerprint<E: Element>(set: &Set<E>) -> u64 {
    fingerprint(set.read().val.iter().map(E::number))
}

pub fn mv_map<K: Element>(adds: &[Add], removed: &[u64]) -> MvMap<K> {
    let mut map = MvMap::new();
    for &(writer, key) in adds {
        put(&mut map, writer, K::of(key), mix(key));
    }
    for key in removed.iter().copied().map(K::of) {
        let context = map.get(&key).derive_rm_ctx();
        let operation = map.rm(key, context);
        map.apply(operation);
    }
    map
}

pub fn put<K: Element>(map: &mut MvMap<K>, writer: u64, key: K, value: u64) {
    let context = map.read_ctx().derive_add_ctx(writer);
    let operation = map.update(key, context, |register, context| {
        register.write(value, context)
    });
    map.apply(operation);
}

/// Returns the first sibling.
pub fn get<K: Element>(map: &MvMap<K>, key: &K) -> Option<u64> {
    map.get(key).val?.read().val.first().copied()
}

pub fn map_fingerprint<K: Element>(map: &MvMap<K>) -> u64 {
    let pairs = map.iter().flat_map(|read| {
        let (key, register) = read.val;
        let values = register.read().val.into_iter();
        values.map(|value| (key.number(), value))
    });
    fingerprint_pairs(pairs)
}

/// Builds a version vector.
pub fn clock(counters: &[(u64, u64)]) -> crdts::VClock<u64> {
    counters
        .iter()
        .map(|&(replica, counter)| Dot::new(replica, counter))
        .collect()
}
