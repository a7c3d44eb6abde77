//! The core types as their users expect them from `std`, and an `LwwMap` as rows.

use crdt::counter::GCounter;
use crdt::lattice::{MapOf, Max, Min};
use crdt::{
    GSet, LamportClock, Lattice, LwwMap, LwwRegister, MvRegister, ReplicaId, Timestamp,
    VersionVector,
};
use std::error::Error;

#[test]
fn insert_after_observing_the_latest_timestamp_wins_over_a_tombstone() -> Result<(), Box<dyn Error>>
{
    let mut ada = LwwMap::new();
    assert_eq!(ada.latest_timestamp(), Timestamp(0));
    let _delta = ada.insert("k", 1, Timestamp(1_000));
    let _delta = ada.remove("k", Timestamp(1_001));

    let rows = ada
        .entries()
        .map(|(key, value, time)| (*key, value.copied(), time));
    let mut ben = LwwMap::from_entries(rows);
    assert_eq!(ben, ada);
    let mut clock = LamportClock::new();
    clock.observe(ben.latest_timestamp());
    ada.join(&ben.insert("k", 2, clock.tick()?));
    assert_eq!(ada.get("k"), Some(&2));
    Ok(())
}

#[test]
fn retain_removes_with_tombstones_and_returns_those_that_win() {
    let mut map: LwwMap<u64, u64> = (1..=6).map(|key| (key, key, key.into())).collect();
    let mut other = map.clone();
    let delta = map.retain(Timestamp(5), |key, _| key % 2 == 0);
    assert_eq!(format!("{delta:?}"), "{1: deleted@5, 3: deleted@5}");
    other.join(&delta);
    assert_eq!(other, map);
    assert!(map.into_pairs().eq([(2, 2), (4, 4), (5, 5), (6, 6)]));
}

#[test]
fn vectors_counters_and_registers_work_in_loops() -> Result<(), Box<dyn Error>> {
    for count in [0, 3, 600] {
        let entries = (1..=count).map(|id| (ReplicaId::from(id), id));
        let mut vector = VersionVector::new();
        vector.extend(entries.clone().rev());
        vector.extend(entries.clone().map(|(id, counter)| (id, counter - 1)));
        assert_eq!((&vector).into_iter().len() as u64, count);
        assert!(entries.clone().eq(&vector) && entries.eq(vector));
    }

    let mut counter = GCounter::new();
    counter.increment(ReplicaId(1), 4)?;
    assert_eq!(Vec::from_iter(&counter), [(ReplicaId(1), 4)]);

    let mut register = MvRegister::new();
    register.write(ReplicaId(1), "tea")?;
    register.join(&MvRegister::new().write(ReplicaId(2), "coffee")?);
    assert_eq!(register.len(), 2);
    assert_eq!(Vec::from_iter(&register), [&"tea", &"coffee"]);
    assert_eq!(Vec::from_iter(register), ["tea", "coffee"]);
    Ok(())
}

#[test]
fn debug_shows_the_contents_without_private_fields() {
    let mut register = LwwRegister::new();
    let _delta = register.write(Timestamp(5), "tea");
    let map = MapOf::from_iter([("a", GSet::from_iter([1, 2]))]);
    let all = (Min::from(1), Max::<u8>::default(), register, map);
    assert_eq!(
        format!("{all:?}"),
        r#"(Min(1), Max(), LwwRegister("tea"@5), {"a": {1, 2}})"#
    );
}

#[test]
fn change_returns_only_what_grew_and_a_failed_one_changes_nothing() {
    let mut map = MapOf::<&str, GSet<u8>>::new();
    let _delta = map.change("a", |set| set.extend([1, 2]));
    let delta = map.change("a", |set| *set = GSet::from_iter([2, 3]));
    assert_eq!(delta.to_string(), "{a: {3}}");
    assert!(map.change("b", |_| ()).is_empty());

    let result = map.try_change("a", |set| {
        set.extend([4]);
        Err("refused")
    });
    assert_eq!(result, Err("refused"));
    assert_eq!(map.to_string(), "{a: {1, 2, 3}}");
}
