//! Input that programs in other languages write, and input with very many concurrent values.

use crdt::causal::VersionVector;
use crdt::lattice::{Difference as _, MapOf, Max, SetUnion};
use crdt::set::RemoveWinsSet;
use crdt::{
    Causal, CausalReplica, Float, Lattice as _, LwwMap, MvRegister, ObjectId, ReplicaId, Timestamp,
};
use proptest::prelude::*;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::fmt::Debug;

/// Checks that `state` decodes with the list at `pointer` in any rotation, but not with a duplicate.
#[track_caller]
fn check_order<T: Serialize + DeserializeOwned + PartialEq + Debug>(state: &T, pointer: &str) {
    let mut encoded = json!(state);
    let change = |encoded: &mut Value, change: fn(&mut Vec<Value>)| {
        let list = encoded.pointer_mut(pointer).and_then(Value::as_array_mut);
        change(list.filter(|it| it.len() == 3).expect("a list of three"));
        T::deserialize(&*encoded).ok()
    };
    for _ in 0..3 {
        let decoded = change(&mut encoded, |list| list.rotate_left(1));
        assert_eq!(decoded.as_ref(), Some(state), "{encoded}");
    }
    assert_eq!(change(&mut encoded, |it| it.push(it[0].clone())), None);
}

fn clock(counters: impl IntoIterator<Item = (u64, u64)>) -> VersionVector {
    let entries = counters.into_iter().filter(|(_, counter)| *counter > 0);
    entries.map(|(id, count)| (ReplicaId(id), count)).collect()
}

/// Decodes a register, which is much faster than writing its versions one by one.
fn register(clocks: impl Iterator<Item = VersionVector>) -> serde_json::Result<MvRegister<u8>> {
    let versions = clocks.map(|clock| json!({"clock": clock, "value": 0}));
    serde_json::from_value(versions.collect())
}

#[test]
fn json_may_list_keys_and_elements_in_any_order() {
    // JavaScript sorts these by their UTF-16 code units, which puts the emoji in the middle.
    let keys = || ["a", "\u{ff5e}", "\u{1f600}"].map(String::from);
    let map = LwwMap::from_entries(keys().map(|key| (key, Some(1), Timestamp(1))));
    check_order(&map, "/entries");
    check_order(&SetUnion::from_iter(keys()), "");
    check_order(
        &MapOf::from_iter(keys().map(|key| (key, Max::of(1_u8)))),
        "",
    );
    check_order(&clock([(2, 1), (9, 1), (10, 1)]), "");
    let concurrent = register((1..=3).map(|id| clock([(id, 1)])));
    check_order(&concurrent.expect("it is valid"), "");

    let mut set = CausalReplica::<RemoveWinsSet<String>>::new(ObjectId(1), ReplicaId(1));
    let _deltas = keys().map(|key| set.change(|set| set.add(key)));
    let state: &Causal<_> = set.state();
    check_order(state, "/store");
}

#[test]
fn text_that_a_float_would_not_write_stays_text() -> serde_json::Result<()> {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(untagged)]
    enum Cell {
        Number(Float),
        Text(String),
    }
    let texts = [
        "01234", "1234", "+49", "1.50", "1e3", "0x1f", "nan", "Infinity",
    ];
    let numbers = [1234.0, -0.0, 1e300, 0.1, f64::NEG_INFINITY, -f64::NAN];
    let texts = texts.map(|it| Cell::Text(it.into()));
    for cell in (texts.into_iter()).chain(numbers.map(|it| Cell::Number(Float(it)))) {
        assert_eq!(serde_json::from_value::<Cell>(json!(cell))?, cell);
    }
    Ok(())
}

/// Comparing each pair of versions would take hours.
#[test]
fn register_with_very_many_concurrent_writers_decodes_and_joins() -> serde_json::Result<()> {
    for writers in [10, 4_000, 100_000] {
        let round = |count| register((1..=writers).map(|id| clock([(0, 1), (id, count)])));
        let (mut older, newer) = (round(1)?, round(2)?);
        assert!(older < newer && older.difference(&newer).is_empty());
        assert!(older.join(&newer));
        assert!(older == newer && older.len() == writers as usize);
    }
    Ok(())
}

#[test]
fn register_whose_clocks_no_writers_can_have_made_is_refused_above_a_limit() {
    let crossing = |count| register((1..count).map(|at| clock([(1, at), (2, count - at)])));
    assert_eq!(crossing(1_000).ok().map(|it| it.len()), Some(999));
    let error = crossing(9_000).map(|it| it.len()).expect_err("too many");
    assert!(error.to_string().contains("4194304"), "{error}");
}

#[test]
fn register_with_very_many_values_of_one_clock_decodes() -> serde_json::Result<()> {
    for clock in [clock([]), clock([(1, 1)])] {
        let versions = (0..100_000).map(|value| json!({"clock": clock, "value": value}));
        let register: MvRegister<u32> = serde_json::from_value(versions.collect())?;
        assert_eq!(register.len(), 100_000);
    }
    Ok(())
}

proptest! {
    #[test]
    fn registers_of_any_size_keep_exactly_the_writes_that_no_other_has_seen(
        writes in prop::collection::vec((prop::array::uniform6(0..4_u64), 0..2_u8), 0..120),
    ) {
        let mut halves = [MvRegister::new(), MvRegister::new()];
        for (at, (counters, value)) in writes.iter().enumerate() {
            let _delta = halves[at % 2].write_at(clock((0..).zip(*counters)), *value);
        }
        let [mut joined, other] = halves;
        joined.join(&other);
        let has_seen = |a: &[u64; 6], b: &[u64; 6]| a != b && a.iter().zip(b).all(|(a, b)| a >= b);
        for (counters, value) in &writes {
            let version = (&clock((0..).zip(*counters)), value);
            let kept = joined.versions().filter(|it| (it.clock(), it.value()) == version);
            let is_latest = !writes.iter().any(|(other, _)| has_seen(other, counters));
            prop_assert_eq!(kept.count(), usize::from(is_latest));
        }
        prop_assert_eq!(serde_json::from_value(json!(joined)).ok(), Some(joined));
    }
}

#[test]
fn rows_agree_with_a_map_that_has_joined_a_purged_export() -> serde_json::Result<()> {
    for purged_up_to in 0..12 {
        let mut rows = Vec::from_iter((1..=10).map(|key| (key, Some(key), Timestamp(key))));
        let mut map = LwwMap::from_entries(rows.clone());
        let mut export = json!(LwwMap::from_entries(rows[4..6].to_vec()));
        export["purged_up_to"] = json!(Timestamp(purged_up_to));
        let news = map.join_news(&serde_json::from_value(export)?);
        rows.extend(
            news.entries()
                .map(|(key, value, time)| (*key, value.copied(), time)),
        );

        let mut reloaded = LwwMap::from_entries(rows);
        assert!(reloaded.iter().eq(map.iter()), "{reloaded} and {map}");
        let _delta = reloaded.insert(1, 0, Timestamp(purged_up_to.max(1) + 1));
        assert_eq!(reloaded.get(&1), Some(&0), "any later write wins");
    }
    Ok(())
}
