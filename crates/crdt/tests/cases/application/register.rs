//! `Register` and `Float`.

pub(crate) mod formats;

use crdt::laws::{Choice, Generated, History, Script, Subject, check_script};
use crdt::{Causal, CausalReplica, Float, ObjectId, OrMap, Register, ReplicaId, Timestamp};
use formats::assert_round_trips;
use proptest::prelude::*;

type Record = OrMap<u8, Register<Float>>;

fn replicas() -> [CausalReplica<Register<u64>>; 3] {
    [1, 2, 3].map(|id| CausalReplica::new(ObjectId(1), ReplicaId(id)))
}

/// Writes at distinct, increasing times, or clears.
struct Timed(CausalReplica<Register<u8>>);

impl Subject for Timed {
    type State = Causal<Register<u8>>;
    type Op = Option<(Timestamp, u8)>;
    type Value = Vec<u8>;

    fn new(replica: ReplicaId) -> Self {
        Self(CausalReplica::new(ObjectId(1), replica))
    }

    fn state(&self) -> &Self::State {
        self.0.state()
    }

    fn join(&mut self, other: &Self::State) -> bool {
        self.0.join(other).unwrap()
    }

    fn op(choice: Choice) -> Self::Op {
        (!choice.what.is_multiple_of(4)).then_some((choice.time, choice.which))
    }

    fn apply(&mut self, op: &Self::Op) -> Self::State {
        self.0.change(|register| match *op {
            Some((time, value)) => register.set_at(time, value),
            None => register.clear(),
        })
    }

    fn value(state: &Self::State) -> Vec<u8> {
        assert_eq!(state.get(), state.values().next());
        state.values().copied().collect()
    }

    fn expected(history: &History<'_, Self::Op>) -> Vec<u8> {
        let survivors = history.survivors(|_, _| true);
        let mut writes: Vec<_> = survivors
            .filter_map(|event| event.op.map(|(time, value)| (time, event.dot, value)))
            .collect();
        writes.sort();
        writes.iter().rev().map(|write| write.2).collect()
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn register_shows_the_unreplaced_writes_latest_first(script: Script) {
        check_script::<Timed>(&script)?;
    }

    #[test]
    fn removable_registers_obey_the_laws_under_proptest(script: Script) {
        check_script::<Generated<Record>>(&script)?;
    }

    #[test]
    fn any_float_round_trips_bit_for_bit(bits: [u64; 16]) {
        for bits in bits {
            assert_round_trips(&Float(f64::from_bits(bits)));
        }
    }
}

#[test]
fn removable_registers_obey_the_laws_under_quickcheck() {
    let holds: fn(Script) -> bool = |script| check_script::<Generated<Record>>(&script).is_ok();
    quickcheck::QuickCheck::new().tests(16).quickcheck(holds);
}

#[test]
fn longer_chain_of_writes_wins_without_a_clock() {
    let [mut a, mut b, _] = replicas();
    let _ = [1, 2].map(|value| a.change(|register| register.set(value)));
    a.join(&b.change(|register| register.set(9))).unwrap();
    assert!(a.values().eq(&[2, 9]));
}

#[test]
fn write_with_a_slow_clock_replaces_what_it_observed_and_keeps_its_rank() {
    let [mut a, mut b, _] = replicas();
    let _ = a.change(|register| register.set_at(Timestamp(100), 1));
    let _ = a.change(|register| register.set_at(Timestamp(5), 2));
    a.join(&b.change(|register| register.set_at(Timestamp(50), 3)))
        .unwrap();
    assert_eq!((a.get(), a.timestamp()), (Some(&2), Some(Timestamp(101))));
}

#[test]
fn write_after_the_greatest_time_still_replaces() {
    let [mut a, ..] = replicas();
    let _ = a.change(|register| register.set_at(Timestamp(u64::MAX), 1));
    let _ = a.change(|register| register.set(2));
    assert!(a.values().eq(&[2]));
}

#[test]
fn write_after_a_read_is_concurrent_with_later_writes() {
    let [mut a, mut b, _] = replicas();
    let read = a.read_context();
    a.join(&b.change(|register| register.set_at(Timestamp(7), 1)))
        .unwrap();
    let _ = a.change_seen(&read, |register| register.set(2)).unwrap();
    assert!(a.values().eq(&[1, 2]));
}

#[test]
fn clearing_only_the_winner_reveals_the_loser_in_either_order() {
    let [mut a, mut b, mut c] = replicas();
    let loser = a.change(|register| register.set(1));
    let winner = b.change(|register| register.set(2));
    let cleared = b.change(|register| register.clear());
    for delta in [&winner, &cleared] {
        a.join(delta).unwrap();
    }
    for delta in [&cleared, &winner, &loser] {
        c.join(delta).unwrap();
    }
    assert_eq!((a.get(), a.state()), (Some(&1), c.state()));
}

#[test]
fn register_with_large_numbers_round_trips() {
    let mut a = CausalReplica::<Register<Float>>::new(ObjectId(1), ReplicaId(u64::MAX));
    let mut b = CausalReplica::<Register<Float>>::new(ObjectId(1), ReplicaId(3));
    let _ = a.change(|register| register.set_at(Timestamp(u64::MAX - 1), -0.0));
    a.join(&b.change(|register| register.set(f64::NAN)))
        .unwrap();
    assert_round_trips(a.state());
    let bytes = crdt::encoding::encode(a.state()).unwrap();
    assert_eq!(crdt::encoding::decode(&bytes, 100).as_ref(), Ok(a.state()));
}

#[test]
fn special_floats_round_trip_bit_for_bit_and_are_distinct() {
    let nans = [0x7ff8 << 48, 0xfff8 << 48, 0x7ff4 << 48, (0x7ff0 << 48) + 1];
    let numbers = [0.0, -0.0, 5e-324, f64::MAX, f64::INFINITY, -f64::INFINITY];
    let floats = nans.map(f64::from_bits).into_iter().chain(numbers);
    let floats: std::collections::BTreeSet<_> = floats.map(Float).collect();
    assert_eq!(floats.len(), 10);
    floats.iter().for_each(assert_round_trips);
}

#[test]
fn float_in_json_is_a_string_and_may_be_read_from_a_number() {
    let floats = [2.5, -0.0, 1e300, f64::from_bits(0x7ff8 << 48)].map(Float);
    let text = serde_json::to_string(&floats).unwrap();
    assert_eq!(text, r#"["2.5","-0.0","1e300","NaN"]"#);
    let read: [Float; 3] = serde_json::from_str("[2.5, 3, -4]").unwrap();
    assert_eq!(read, [2.5, 3.0, -4.0].map(Float));
    assert!(serde_json::from_str::<Float>(r#""two""#).is_err());
}
