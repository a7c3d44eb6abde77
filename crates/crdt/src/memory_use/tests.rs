use super::*;
use crate::causal::DotStore;
use crate::delta::{DeltaBuffer, Received};
use crate::register::Siblings;
use crate::set::{LwwSet, TwoPhaseSet};
use crate::store::{LwwCell, LwwEntry, MapReplica};
use crate::{
    AddWinsSet, Causal, CausalReplica, DisableWinsFlag, Edit, EnableWinsFlag, Lattice as _, LwwMap,
    MvCell, ObjectId, OrMap, RemoveWinsSet, ReplicaId, ResettableCounter, Timestamp,
};

fn edited<S: DotStore>(change: impl FnOnce(&mut Edit<'_, S>)) -> Causal<S> {
    let mut replica = CausalReplica::<S>::new(ObjectId(1), ReplicaId(1));
    replica.change(change)
}

/// Live, tombstones.
fn counts(used: MemoryUse) -> (usize, usize) {
    (used.live, used.tombstones)
}

#[test]
fn memory_use_of_a_map_replica_counts_its_contents() {
    let mut replica = MapReplica::<u8, LwwCell<u8>>::new(ReplicaId(1));
    let empty = replica.memory_use(|_, _| 9);
    assert_eq!(empty, MemoryUse::default());
    for (key, value) in [(1, Some(7)), (2, None), (1, Some(8))] {
        let _written = replica.write(key, |cell: &mut LwwCell<u8>, dot| {
            let timestamp = Timestamp(dot.counter);
            cell.write(LwwEntry {
                dot,
                timestamp,
                value,
            });
        });
    }
    let used = replica.memory_use(|_, _| 0);
    assert_eq!((counts(used), used.ranges, used.log), ((1, 1), 1, 3));
    assert_eq!(replica.memory_use(|_, _| 500).bytes, used.bytes + 1_000);
    let map = replica.map().memory_use(|_, _| 0);
    assert_eq!((counts(map), map.ranges, map.log), ((1, 1), 1, 0));
    assert!(
        map.bytes < used.bytes,
        "the log and the tombstones are beside the map"
    );
}

/// A key whose value was disabled stays, like one with a tombstone; but no horizon frees it.
#[test]
fn removes_within_the_values_of_a_map_are_counted() {
    let mut replica = MapReplica::<u8, DisableWinsFlag>::new(ReplicaId(1));
    for key in 0..3 {
        let _written = replica.edit(key, None, |flag| {
            match key {
                0 => flag.enable(),
                _ => flag.disable(),
            }
            true
        });
    }
    assert_eq!(counts(replica.memory_use(|_, _| 0)), (1, 2));
    assert_eq!(replica.tombstone_count(), 0);
}

#[test]
fn marks_are_no_live_events() {
    let set = edited::<RemoveWinsSet<u8>>(|set| {
        set.extend(0..7);
        (5..105).for_each(|e| set.remove(e));
    });
    assert_eq!(counts(set.memory_use(|_| 0)), (5, 100));
    // An add that a remove beats goes with it.
    let mut a = CausalReplica::<RemoveWinsSet<u8>>::new(ObjectId(1), ReplicaId(1));
    let mut b = CausalReplica::<RemoveWinsSet<u8>>::new(ObjectId(1), ReplicaId(2));
    let _removed = a.change(|set| set.remove(1));
    let added = b.change(|set| set.add(1));
    a.join(&added).expect("identities are unique");
    assert_eq!(counts(a.state().memory_use(|_| 0)), (0, 2));
    let flag = edited::<DisableWinsFlag>(|flag| flag.disable());
    assert_eq!(counts(flag.memory_use(|_| 0)), (0, 1));
    type Nested = OrMap<u8, (LwwCell<u8>, AddWinsSet<u8>)>;
    let nested = edited::<Nested>(|map| {
        map.update(1, |pair| assert!(pair.first().write(Timestamp(1), None)));
        map.update(2, |pair| pair.second().add(1));
        map.update(3, |pair| assert!(pair.first().write(Timestamp(1), Some(1))));
    });
    assert_eq!(counts(nested.memory_use(|_| 0)), (2, 1));
}

#[test]
fn bytes_are_those_of_elements_values_and_indices() {
    let bytes = |set: &Causal<AddWinsSet<[u64; 4]>>| set.memory_use(|_| 0).bytes;
    let set = edited::<AddWinsSet<[u64; 4]>>(|set| set.extend((0..1_000).map(|n| [n; 4])));
    let received = edited::<AddWinsSet<[u64; 4]>>(|_| {}).joined(&set);
    assert!(
        bytes(&received) >= 32_000,
        "the elements: {}",
        bytes(&received)
    );
    assert!(
        bytes(&received) < 48_000,
        "little else: {}",
        bytes(&received)
    );
    let plain = bytes(&received);
    assert!(received.contains(&[1; 4]));
    assert_eq!(received.store().len(), 1_000);
    let indexed = bytes(&received);
    assert!(indexed >= 32_000 + 8_000, "and the index: {indexed}");
    assert!(indexed < plain + 24_000, "of narrow entries: {indexed}");
    assert_eq!(
        received.memory_use(|set| 100 * set.len()).bytes,
        indexed + 100_000
    );

    let map = edited::<OrMap<u64, MvCell<[u64; 4]>>>(|map| {
        map.extend((0..1_000).map(|n| (n, [n; 4])), |cell, value| {
            cell.set(value);
        });
    });
    let whole = map.memory_use(|_| 0).bytes;
    assert!(
        whole >= 1_000 * (8 + 32 + 16),
        "key, value and dot: {whole}"
    );

    let mut keys = CausalReplica::<OrMap<u64, MvCell<[u64; 4]>>>::new(ObjectId(1), ReplicaId(2));
    keys.join(&map).expect("identities are unique");
    let before = keys.state().memory_use(|_| 0).bytes;
    let mut other: CausalReplica<OrMap<u64, MvCell<[u64; 4]>>> =
        CausalReplica::new(ObjectId(1), ReplicaId(3));
    other.join(&map).expect("identities are unique");
    let removed = other.change(|map| map.remove(&7));
    keys.join(&removed).expect("identities are unique");
    let after = keys.state().memory_use(|_| 0).bytes;
    assert!(
        after >= before + 1_000 * 24,
        "dots to keys: {before} {after}"
    );
    // However far a counter counts, it takes what its runs take.
    let counted = |by: u64| {
        let counter = edited::<ResettableCounter>(|counter| (0..by).for_each(|_| counter.add(1)));
        counter.memory_use(|_| 0)
    };
    assert_eq!(counted(1).bytes, counted(1_000).bytes);
    assert_eq!(counted(1_000).live, 1_000);
}

#[test]
fn plain_maps_and_sets_count_what_they_remember_of_the_removed() {
    let mut map = LwwMap::default();
    let mut set = LwwSet::default();
    let mut phases = TwoPhaseSet::default();
    for n in 0..100_u64 {
        let _delta = map.insert(n, n, Timestamp(1));
        let _delta = set.insert(n, Timestamp(1));
        let _delta = phases.insert(n);
    }
    for n in 90..120_u64 {
        let _delta = map.remove(n, Timestamp(2));
        let _delta = set.remove(n, Timestamp(2));
        let _delta = phases.remove(n);
    }
    let of_map = |heap: usize| map.memory_use(|_, value| heap + 10 * usize::from(value.is_some()));
    assert_eq!(of_map(1).bytes, of_map(0).bytes + 120);
    assert!(of_map(0).bytes >= 900 + 120 * 32);
    let grown: crate::GSet<u64> = (0..90).collect();
    assert_eq!(counts(grown.memory_use(|_| 0)), (90, 0));
    assert!(grown.memory_use(|_| 3).bytes >= 90 * (8 + 3));
    for used in [of_map(0), set.memory_use(|_| 0), phases.memory_use(|_| 0)] {
        assert_eq!(counts(used), (90, 30));
        assert!(used.bytes >= 120 * 8, "{used:?}");
    }
    assert_eq!(
        set.memory_use(|_| 3).bytes,
        set.memory_use(|_| 0).bytes + 360
    );
    assert_eq!(
        phases.memory_use(|_| 3).bytes,
        phases.memory_use(|_| 0).bytes + 360
    );
}

#[test]
fn a_buffer_counts_its_deltas() {
    let mut buffer = DeltaBuffer::new(&crate::GSet::<u64>::default(), 10);
    assert_eq!(buffer.memory_use(|_| 1), MemoryUse::default());
    for n in 0..5 {
        buffer.push([n].into_iter().collect());
    }
    buffer.add_peer(ReplicaId(7));
    let used = buffer.memory_use(|_| 0);
    assert_eq!((used.log, counts(used)), (5, (0, 0)));
    assert_eq!(buffer.memory_use(|delta| delta.len()).bytes, used.bytes + 5);
    let delta = size_of::<(u64, Option<ReplicaId>, crate::GSet<u64>)>();
    assert!(used.bytes >= 5 * delta, "{used:?}");
    buffer.forget_peer(ReplicaId(7));
    assert!(buffer.memory_use(|_| 0).bytes < used.bytes);
    let mut receiver = DeltaBuffer::new(&crate::GSet::<u64>::default(), 10);
    let packet = buffer.packet_for(ReplicaId(8), &(0..5).collect());
    let packet = packet.expect("nothing was acknowledged");
    if let Ok(Received::News(news)) = receiver.receive(ReplicaId(9), packet) {
        let _acknowledge = news.joined();
    }
    assert!(receiver.memory_use(|_| 0).bytes >= 16, "whom it has heard");
}

/// What 50 replicas have changed without hearing of each other.
fn concurrent<S: DotStore>(change: impl Fn(&mut Edit<'_, S>, u64)) -> S {
    let mut all = Causal::<S>::default();
    for id in 1..=50 {
        let mut replica = CausalReplica::<S>::new(ObjectId(1), ReplicaId(id));
        all.join(&replica.change(|edit| change(edit, id)));
    }
    all.store().clone()
}

#[test]
fn heap_bytes_of_stores_with_many_writers_are_counted() {
    let dots = concurrent::<EnableWinsFlag>(|flag, _| flag.enable()).heap_bytes();
    assert!(dots >= 50 * 8, "{dots}");
    let both = concurrent::<DisableWinsFlag>(|flag, id| match id % 2 {
        0 => flag.enable(),
        _ => flag.disable(),
    });
    assert!((dots / 2..=2 * dots).contains(&both.heap_bytes()));
    let pair = concurrent::<(EnableWinsFlag, EnableWinsFlag)>(|pair, _| {
        pair.first().enable();
        pair.second().enable();
    });
    assert!((2 * dots..=4 * dots).contains(&pair.heap_bytes()));
    let values = concurrent::<MvCell<u64>>(|cell, id| cell.set(id));
    assert!(values.heap_bytes() >= 50 * 16);
    let counts = concurrent::<ResettableCounter>(|counter, _| counter.add(1));
    assert!(counts.heap_bytes() >= 50 * 16);
    let siblings = concurrent::<Siblings<u64>>(|siblings, id| {
        assert_eq!(siblings.put(id, 1), Ok(()));
    });
    assert_eq!(siblings.heap_bytes(), values.heap_bytes());
    let nested = concurrent::<OrMap<u8, MvCell<u64>>>(|map, id| map.update(7, |cell| cell.set(id)));
    assert!(nested.heap_bytes() >= values.heap_bytes());
    let last = concurrent::<LwwCell<u64>>(|cell, id| assert!(cell.write(Timestamp(id), Some(id))));
    assert_eq!(last.heap_bytes(), 0, "only one is kept");
}
