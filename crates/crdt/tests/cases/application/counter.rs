//! `TotalWinsCounter`.

use crate::application::register::formats::assert_round_trips;
use crdt::causal::DotStore;
use crdt::laws::{Choice, Event, Generated, History, Script, Subject, check_script};
use crdt::{Causal, CausalReplica, ObjectId, OrMap, ReplicaId, TotalWinsCounter};
use proptest::prelude::*;

use crate::samples::sample;

type Votes = OrMap<u8, TotalWinsCounter>;

fn replicas<S: DotStore>() -> [CausalReplica<S>; 2] {
    [1, 2].map(|id| CausalReplica::new(ObjectId(1), ReplicaId(id)))
}

/// Adds a non-zero amount, or resets.
struct Counting(CausalReplica<TotalWinsCounter>);

impl Subject for Counting {
    type State = Causal<TotalWinsCounter>;
    type Op = Option<i64>;
    type Value = i128;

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
        (!choice.what.is_multiple_of(4)).then_some(i64::from(choice.which) * 2 - 99)
    }

    fn apply(&mut self, op: &Self::Op) -> Self::State {
        self.0.change(|counter| match *op {
            Some(amount) => counter.add(amount),
            None => counter.reset(),
        })
    }

    fn value(state: &Self::State) -> i128 {
        state.value()
    }

    /// An increment counts unless a reset observed it, or a later increment of its writer, and
    /// the writer's next increment after that one was not concurrent with the reset.
    fn expected(history: &History<'_, Self::Op>) -> i128 {
        let increments = || history.events().filter(|event| event.op.is_some());
        let is_cut_after = |last: &Event<Self::Op>| {
            let next = increments().find(|e| e.replica() == last.replica() && e.dot > last.dot);
            // A reset that has seen the removal of the total removes nothing, so its delta is empty.
            let mut removals: Vec<&Event<Self::Op>> = Vec::new();
            for reset in history.events().filter(|event| event.op.is_none()) {
                let is_removed = removals.iter().any(|earlier| history.sees(reset, earlier));
                if history.sees(reset, last) && !is_removed {
                    removals.push(reset);
                }
            }
            (removals.iter()).any(|reset| next.is_none_or(|next| history.sees(next, reset)))
        };
        let counted = increments().filter(|event| {
            let mut since =
                increments().filter(|e| e.replica() == event.replica() && e.dot >= event.dot);
            !since.any(is_cut_after)
        });
        counted.filter_map(|event| event.op).map(i128::from).sum()
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn counter_sums_the_totals_that_no_reset_discarded(script: Script) {
        check_script::<Counting>(&script)?;
    }

    #[test]
    fn removable_counters_obey_the_laws_under_proptest(script: Script) {
        check_script::<Generated<Votes>>(&script)?;
    }
}

#[test]
fn removable_counters_obey_the_laws_under_quickcheck() {
    let holds: fn(Script) -> bool = |script| check_script::<Generated<Votes>>(&script).is_ok();
    quickcheck::QuickCheck::new()
        .tests(sample(4, 16))
        .quickcheck(holds);
}

#[test]
fn two_counters_incremented_in_turns_by_two_writers_stay_small() {
    let [mut a, mut b] = replicas::<Votes>();
    for i in 0..5_000 {
        let vote = |votes: &mut crdt::Edit<'_, Votes>| votes.update(i as u8 % 2, |n| n.add(i + 1));
        b.join(&a.change(vote)).unwrap();
        a.join(&b.change(vote)).unwrap();
    }
    assert_eq!(a.state(), b.state());
    assert_eq!(
        a.values().map(TotalWinsCounter::value).sum::<i128>(),
        5_000 * 5_001
    );
    let size = crdt::encoding::encode(a.state()).unwrap().len();
    assert!(size < 80, "{size} bytes");
}

#[test]
fn increment_concurrent_with_a_removal_keeps_only_its_writers_total() {
    let [mut a, mut b] = replicas::<Votes>();
    let add = |replica: &mut CausalReplica<Votes>, amount| {
        replica.change(|votes| votes.update(7, |n| n.add(amount)))
    };
    b.join(&add(&mut a, 4)).unwrap();
    a.join(&add(&mut b, 10)).unwrap();
    let removed = b.change(|votes| votes.remove(&7));
    b.join(&add(&mut a, 1)).unwrap();
    a.join(&removed).unwrap();
    assert_eq!(a.state(), b.state());
    assert_eq!(a.get(&7).map(TotalWinsCounter::value), Some(5));
    a.join(&b.change(|votes| votes.remove(&7))).unwrap();
    let _ = add(&mut a, 2);
    assert_eq!(a.get(&7).map(TotalWinsCounter::value), Some(2));
}

#[test]
fn missing_delta_does_not_count_an_increment_twice() {
    let [mut a, mut b] = replicas::<TotalWinsCounter>();
    let [first, second, third] = [1, 10, 100].map(|amount| a.change(|n| n.add(amount)));
    for delta in [&third, &first, &third, &second] {
        b.join(delta).unwrap();
        assert_eq!(b.value(), 111);
    }
    assert_eq!(a.state(), b.state());
}

#[test]
fn change_after_a_read_neither_repeats_nor_resets_the_unobserved_own_total() {
    let [mut a, mut b] = replicas::<TotalWinsCounter>();
    a.join(&b.change(|n| n.add(100))).unwrap();
    let read = a.read_context();
    b.join(&a.change(|n| n.add(4))).unwrap();
    let delta = a.change_seen(&read, |n| {
        n.reset();
        n.add(1);
        n.add(2);
    });
    b.join(&delta.unwrap()).unwrap();
    assert_eq!((a.value(), a.dots().count()), (7, 1));
    assert_eq!(a.state(), b.state());
}

#[test]
fn totals_beyond_64_bits_are_exact_and_round_trip() {
    let [mut a, _] = replicas::<TotalWinsCounter>();
    let mut expected = 0;
    for amount in [i64::MAX; 3].into_iter().chain([i64::MIN; 7]) {
        let _ = a.change(|n| n.add(amount));
        expected += i128::from(amount);
        assert_eq!(a.value(), expected);
        assert_round_trips(a.state());
    }
}

#[test]
fn forged_totals_saturate() {
    let total = |replica| serde_json::json!([{"replica": replica, "counter": 1}, [0, i64::MAX]]);
    let counter: TotalWinsCounter = serde_json::from_value([total(1), total(2)].into()).unwrap();
    assert_eq!(counter.value(), i128::MAX);
}
