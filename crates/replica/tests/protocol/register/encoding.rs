//! Compatibility with `Lww`, and the decoding of bad input.

use bytes::Bytes;
use crdt::causal::{Cell, Dot, DotStore};
use crdt::store::{LwwCell, MapReplica};
use crdt::{ReplicaId, Timestamp};
use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;
use replica::api::LwwWrite;
use replica::policies::register::{
    Condition, Expiry, Register, RegisterCell, RegisterWrite, Step, StepResult,
};
use replica::{Lww, Policy};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::register::{Site, value};

fn encode(value: &impl Serialize) -> Vec<u8> {
    postcard::to_stdvec(value).unwrap()
}

fn convert<T: DeserializeOwned>(value: &impl Serialize) -> postcard::Result<T> {
    postcard::from_bytes(&encode(value))
}

fn lww_write() -> impl Strategy<Value = LwwWrite> {
    let time = prop_oneof![4 => 0..3_u64, 1 => Just(u64::MAX), 1 => any::<u64>()];
    (option::of(value()), option::of(time.prop_map(Timestamp)))
        .prop_map(|(value, timestamp)| LwwWrite { value, timestamp })
}

fn check_same_cell(old: &LwwCell<Bytes>, new: &RegisterCell) {
    assert_eq!(encode(old), encode(new));
    assert_eq!(convert(old).as_ref(), Ok(new));
    assert_eq!(&RegisterCell::from(old.clone()), new);
    assert_eq!(new.to_plain().as_ref(), Some(old));
    assert_eq!(Register::weight(new), Lww::weight(old));
    assert_eq!(Register::time_of(new), Lww::time_of(old));
    assert_eq!(Register::write_of(new), Lww::write_of(old).map(Into::into));
    assert_eq!(new.tombstone(), old.tombstone());
    assert_eq!(new.mark_count(), old.mark_count());
    for (replica, counter) in [(1, 1), (1, 3), (2, 1), (2, 2), (3, 2)] {
        let dot = Dot::new(ReplicaId(replica), counter);
        let verdict = Lww::verdict(Some(old), dot);
        assert_eq!(Register::verdict(Some(new), dot), verdict);
    }
    let cut = &mut |value: Bytes| value.slice(..value.len() / 2);
    let mapped = Lww::map_values(old.clone(), cut);
    assert_eq!(Register::map_values(new.clone(), cut), mapped.into());
}

/// A value with a deadline, its amendment, and its expiry tombstone.
fn extended_cells() -> [RegisterCell; 3] {
    let mut site = Site::new(1);
    let _put = site.write(Step::put("v", Expiry::At(9)), 5);
    let put = site.cell();
    let _amendment = site.write(Step::expire(Expiry::At(10)), 6);
    let amended = site.cell();
    let _expiry = site.expire(20, 10).unwrap();
    [put, amended, site.cell()]
}

proptest! {
    #[test]
    fn plain_write_has_the_bytes_and_properties_of_lww(old in lww_write()) {
        let new = RegisterWrite::from(old.clone());
        prop_assert_eq!(encode(&old), encode(&new));
        prop_assert_eq!(convert(&old), Ok(new.clone()));
        prop_assert_eq!(LwwWrite::try_from(new.clone()), Ok(old.clone()));
        prop_assert_eq!(Register::size(&new), Lww::size(&old));
        prop_assert_eq!(Register::is_removal(&new), Lww::is_removal(&old));
        prop_assert_eq!(Register::timestamp_of(&new), Lww::timestamp_of(&old));
        let cut = &mut |value: Bytes| value.slice(..value.len() / 2);
        prop_assert_eq!(Register::map_written(new, cut), Lww::map_written(old, cut).into());
    }

    #[test]
    fn plain_history_gives_the_cells_and_deltas_of_lww(
        history in vec((0..3_usize, lww_write(), 0..3_usize), 0..12),
    ) {
        let mut old = [1, 2, 3].map(|id| MapReplica::<u8, LwwCell<Bytes>>::new(ReplicaId(id)));
        let mut new = [1, 2, 3].map(Site::new);
        check_same_cell(&LwwCell::default(), &RegisterCell::default());
        for (at, write, to) in history {
            let time = write.timestamp.unwrap_or(Timestamp(1));
            let expected = old[at].edit(0, None, |edit| Lww::apply(edit, &write, time));
            let (event, results) = new[at].execute(&write.into(), time.0, 0);
            prop_assert_eq!((encode(&event), results), (encode(&expected), vec![]));
            let theirs = old[at].list_key(0);
            let mine = new[at].0.list_key(0);
            old[to].join(&convert(&mine).unwrap()).unwrap();
            new[to].0.join(&convert(&theirs).unwrap()).unwrap();
            let cell = |at: usize| old[at].map().get(&0).cloned().unwrap_or_default();
            check_same_cell(&cell(to), &new[to].cell());
            let losers = new[0].cell().losers_in(&new[1].cell());
            prop_assert_eq!(losers, cell(0).losers_in(&cell(1)));
        }
    }

    #[test]
    fn steps_survive_encoding_and_are_not_an_lww_write(write in crate::register::steps()) {
        prop_assert!(convert::<LwwWrite>(&write).is_err());
        prop_assert!(LwwWrite::try_from(write.clone()).is_err());
        prop_assert_eq!(convert(&write), Ok(write));
    }

    #[test]
    fn corrupt_cell_is_rejected_or_usable(
        kind in 0..3_usize,
        damage in vec((any::<prop::sample::Index>(), prop_oneof![0..4_u8, any::<u8>()]), 1..3),
        write in crate::register::steps(),
    ) {
        let mut bytes = encode(&extended_cells()[kind]);
        for (at, byte) in damage {
            *at.get_mut(&mut bytes) = byte;
        }
        if let Ok(cell) = postcard::from_bytes::<RegisterCell>(&bytes) {
            prop_assert_eq!(cell.validate(), Ok(()));
            prop_assert!(cell.is_visible() || cell.deadline_ms().is_none());
            let results = StepResult::decode(&Register::query(&cell, &write, 9)).unwrap();
            prop_assert_eq!(results.len(), write.steps().len());
        }
    }
}

#[test]
fn extended_cells_survive_encoding_and_are_not_an_lww_cell() {
    let golden: [&[u8]; 3] = [
        &[2, 1, 1, 5, 1, 1, b'v', 0, 9],
        &[2, 1, 2, 5, 1, 1, b'v', 1, 1, 1, 1, 1, 10],
        &[2, 1, 3, 6, 0, 2, 1, 1, 20],
    ];
    for (cell, bytes) in extended_cells().into_iter().zip(golden) {
        assert_eq!(encode(&cell), bytes);
        assert_eq!(convert(&cell), Ok(cell.clone()));
        let json = serde_json::to_string(&cell).unwrap();
        assert_eq!(serde_json::from_str::<RegisterCell>(&json).unwrap(), cell);
        assert!(convert::<LwwCell<Bytes>>(&cell).is_err());
        assert_eq!((cell.to_plain(), Register::write_of(&cell)), (None, None));
        assert_eq!(cell.heap_bytes(), 40);
    }
    assert!(size_of::<RegisterCell>() <= size_of::<LwwCell<Bytes>>());
}

#[test]
fn cell_that_no_replica_can_write_is_rejected() {
    let invalid: [(&str, &[u8]); 8] = [
        ("counter zero", &[1, 1, 0, 5, 0]),
        ("origin counter zero", &[2, 1, 3, 6, 0, 2, 1, 0, 20]),
        ("tombstone with a deadline", &[2, 1, 1, 5, 0, 0, 9]),
        ("amended tombstone", &[2, 1, 2, 5, 0, 1, 1, 1, 1, 0]),
        ("revision zero", &[2, 1, 2, 5, 1, 0, 1, 1, 1, 0, 0]),
        ("expired with a value", &[2, 1, 3, 6, 1, 0, 2, 1, 1, 20]),
        ("created too early", &[2, 1, 3, 6, 0, 2, 1, 1, 5]),
        ("unknown variant", &[3, 1, 1, 5, 0]),
    ];
    for (name, bytes) in invalid {
        let decoded = postcard::from_bytes::<RegisterCell>(bytes);
        assert!(decoded.is_err(), "{name}: {decoded:?}");
    }
}

#[test]
fn malformed_reply_is_rejected_with_the_index_of_the_result() {
    let [cell, ..] = extended_cells();
    let reply = Register::query(&cell, &[Step::Get, Step::Get].into_iter().collect(), 0);
    let first = Register::query(&cell, &Step::Get.into(), 0).len();
    let index = |reply: Bytes| StepResult::decode(&reply).map_err(|error| error.index);
    for length in (1..reply.len()).filter(|length| *length != first) {
        let expected = usize::from(length > first);
        assert_eq!(index(reply.slice(..length)), Err(expected));
    }
    assert_eq!(index(reply.slice(first..)), Err(0), "repeats no value");
}

#[test]
fn reply_to_many_reads_contains_the_value_once() {
    let mut site = Site::new(1);
    let value = Bytes::from(vec![7; 100_000]);
    let _put = site.write(RegisterWrite::put(value.clone()), 1);
    let reply = Register::query(&site.cell(), &RegisterWrite::Steps(vec![Step::Get; 100]), 0);
    assert!(reply.len() < value.len() + 1_000, "{}", reply.len());
    let results = StepResult::decode(&reply).unwrap();
    let values: Vec<_> = results.into_iter().map(|result| result.value).collect();
    assert!(values == vec![Some(value); 100]);
}

#[test]
fn size_and_mapping_cover_every_value_of_the_steps() {
    let write: RegisterWrite = [
        Step::put_if(Condition::Equals("bb".into()), "a", Expiry::Never),
        Step::Get,
        Step::delete_if(Condition::NotEquals("cccc".into())),
    ]
    .into_iter()
    .collect();
    assert_eq!(Register::size(&write), 7);
    let mut visited = Vec::new();
    let emptied = Register::map_written(write, &mut |value| {
        visited.push(value);
        Bytes::new()
    });
    assert_eq!(visited, ["a", "bb", "cccc"]);
    assert_eq!(Register::size(&emptied), 0);
    let reads = |count| Register::size(&RegisterWrite::Steps(vec![Step::Get; count]));
    assert_eq!([reads(16), reads(18)], [0, 64]);
}
