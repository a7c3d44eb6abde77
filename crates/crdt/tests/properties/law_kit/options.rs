//! Bugs that only an option of the harness finds, each beside its correction.

use crdt::ReplicaId;
use crdt::causal::Dot;
use crdt::laws::{Action, Delivery, Event, Harness, LawViolation, Sample, Script};
use proptest::prelude::any;
use proptest::test_runner::{Config, TestRunner};
use serde::de::DeserializeOwned;
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

type Counts = BTreeMap<ReplicaId, u64>;

fn unite(counts: &mut Counts, other: &Counts) {
    for (replica, count) in other {
        let held = counts.entry(*replica).or_default();
        *held = *count.max(held);
    }
}

fn increment<Op>(counts: &mut Counts, event: &Event<Op>) {
    *counts.entry(event.replica()).or_default() += 1;
}

/// Requires that `cases` of 256 random scripts pass.
#[track_caller]
fn passes<T: Debug + PartialEq, Op: Debug + Sample>(harness: &Harness<T, Op>, cases: u32) {
    let config = Config {
        failure_persistence: None,
        ..Config::with_cases(crate::cases(cases))
    };
    let check = |script| Ok(harness.check_script(&script)?);
    let result = TestRunner::new(config).run(&any::<Script>(), check);
    result.unwrap_or_else(|error| panic!("{error}"));
}

/// Requires a violation, and that its script and its printed test both fail in the same way.
#[track_caller]
fn fails<T, Op>(harness: &Harness<T, Op>) -> LawViolation
where
    T: Debug + PartialEq,
    Op: Debug + Sample + DeserializeOwned,
{
    let violation = harness.check().unwrap_err();
    let again = harness.check_script(violation.script.as_ref().unwrap());
    assert_eq!(again.as_ref(), Err(&violation));
    let (_, test) = violation.states.split_once(".replay(").unwrap();
    let (replicas, actions) = test.split_once(',').unwrap();
    let actions = actions.split("Action::").skip(1).map(parse);
    let replayed = harness.replay(replicas.parse().unwrap(), actions);
    assert_eq!(replayed.unwrap_err().law, violation.law);
    violation
}

fn parse<Op: DeserializeOwned>(action: &str) -> Action<Op> {
    let (action, _) = action.split_once(" }").unwrap();
    let (head, op) = action.split_once("op: ").unwrap_or((action, ""));
    let words = head.split(|c: char| !c.is_alphanumeric());
    let numbers: Vec<u8> = words.clone().filter_map(|it| it.parse().ok()).collect();
    match (words.clone().next().unwrap(), &numbers[..]) {
        ("Change", &[at]) => {
            let op = serde_json::from_str(&op.replace("()", "null")).unwrap();
            Action::Change { at, op }
        }
        ("Join", &[from, to]) => Action::Join { from, to },
        ("Take", &[at]) => Action::Take { at },
        ("Deliver", &[author, number, to]) => {
            let change = (author, number);
            Action::Deliver { change, to }
        }
        _ => panic!("{action} is no action"),
    }
}

#[derive(Debug, Clone, Default, PartialEq)]
struct Buffered {
    counts: Counts,
    unsent: Counts,
}

fn buffered(merge_discards: bool, delivery: Delivery) -> Harness<Buffered, ()> {
    Harness::with_pending(
        |_| Buffered::default(),
        |it, event| {
            increment(&mut it.counts, event);
            it.unsent
                .insert(event.replica(), it.counts[&event.replica()]);
        },
        |it| Vec::from_iter(std::mem::take(&mut it.unsent)),
        |it, delta| unite(&mut it.counts, &delta.iter().copied().collect()),
        delivery,
    )
    .merge(move |it, other| {
        unite(&mut it.counts, &other.counts);
        if merge_discards {
            it.unsent.clear();
        }
    })
    .equality(|a, b| a.counts == b.counts)
    .specification(
        |it| it.counts.values().sum(),
        |history| history.events().count() as u64,
    )
}

#[test]
fn merge_that_discards_the_pending_delta_is_found() {
    for delivery in [Delivery::Causal, Delivery::Arbitrary] {
        let violation = fails(&buffered(true, delivery));
        assert_eq!(violation.script.unwrap().steps.len(), 2);
        passes(&buffered(false, delivery), 128);
    }
}

#[test]
fn pending_delta_that_is_taken_before_the_merge_survives() {
    let change = Action::Change { at: 1, op: () };
    let take = Action::Take { at: 1 };
    let merge = Action::Join { from: 2, to: 1 };
    let harness = buffered(true, Delivery::Arbitrary);
    harness.replay(2, [change, take, merge]).unwrap();
    let deliver = Action::Deliver {
        change: (1, 1),
        to: 2,
    };
    let result = harness.replay(2, [change, deliver, change, merge]);
    let report = result.unwrap_err().states;
    let delivery = "pending delta\n  replica 2 receives [(ReplicaId(1), 1)]";
    assert!(report.contains(delivery), "{report}");
    let report = harness.replay(2, [change, merge, take]).unwrap_err().states;
    assert!(
        report.contains("replica 1 takes its pending delta"),
        "{report}"
    );
}

/// An observed-remove set without tombstones, which is correct only under causal delivery.
fn operation_based(removes_all: bool, delivery: Delivery) -> Harness<BTreeSet<Dot>, bool> {
    let receive = move |set: &mut BTreeSet<Dot>, (added, seen): &(Option<Dot>, BTreeSet<Dot>)| {
        set.retain(|dot| !seen.contains(dot) && !removes_all);
        set.extend(added);
    };
    let apply = move |set: &mut BTreeSet<Dot>, event: &Event<bool>| {
        let message = (event.op.then_some(event.dot), set.clone());
        receive(set, &message);
        message
    };
    Harness::with_messages(|_| BTreeSet::new(), apply, receive, delivery)
}

#[test]
fn operation_based_set_passes_under_causal_delivery_only() {
    let correct = operation_based(false, Delivery::Causal).specification(
        |set| !set.is_empty(),
        |history| history.survivors(|_, _| true).any(|it| it.op),
    );
    passes(&correct, 256);
    let violation = fails(&operation_based(false, Delivery::Arbitrary));
    assert_eq!(violation.law, "replicas that have seen the same are equal");
}

#[test]
fn concurrent_operations_that_do_not_commute_are_found() {
    let violation = fails(&operation_based(true, Delivery::Causal));
    let order = "replica 2 receives the messages of 1.1";
    assert!(violation.states.contains(order), "{violation}");
    assert_eq!(violation.script.unwrap().steps.len(), 2);
}

#[test]
fn causal_delivery_brings_each_batch_once_and_after_all_that_its_author_had() {
    /// The changes that a replica has, and its own that it has not sent.
    type Log = (BTreeSet<Dot>, Vec<Dot>);
    let harness = Harness::<Log, ()>::with_pending(
        |_| Log::default(),
        |log, event| {
            log.0.insert(event.dot);
            log.1.push(event.dot);
        },
        |log| (log.0.clone(), std::mem::take(&mut log.1)),
        |log, (seen, new)| {
            assert!(new.iter().all(|dot| log.0.insert(*dot)), "a duplicate");
            assert!(log.0.is_superset(seen), "a gap");
        },
        Delivery::Causal,
    );
    passes(&harness, 256);
    let merging = harness.merge(|log, other| log.0.extend(&other.0));
    passes(&merging.equality(|a, b| a.0 == b.0).replicas(8), 64);
}

/// A clock that only the operation 0, which is not the most frequent, advances.
fn clock(most_entries: usize) -> Harness<Counts, u8> {
    let merge = move |clock: &mut Counts, other: &Counts| {
        unite(clock, other);
        while clock.len() > most_entries {
            clock.pop_first();
        }
    };
    let tick = |clock: &mut Counts, event: &Event<u8>| {
        if event.op == 0 {
            increment(clock, event);
        }
    };
    Harness::new(|_| Counts::new(), merge, tick)
}

#[test]
fn clock_that_is_cut_to_20_entries_is_found_among_many_replicas() {
    passes(&clock(20), 32);
    let violation = fails(&clock(20).replicas(64));
    assert!(violation.states.contains("replay(64, ["), "{violation}");
    passes(&clock(usize::MAX).replicas(24), 16);
}

/// A list that only appends. An ID is a counter of `digits` digits and a replica, as text.
fn list(digits: usize) -> Harness<BTreeMap<String, u8>, u8> {
    Harness::new(
        |_| BTreeMap::new(),
        |list, other| list.extend(other.clone()),
        move |list, event| {
            let id = format!("{:0digits$}@{}", event.time().0, event.replica().0);
            list.insert(id, event.op);
        },
    )
}

#[test]
fn id_10_that_sorts_before_9_is_found_by_a_sequential_model() {
    let as_vector = |harness: Harness<BTreeMap<String, u8>, u8>| {
        let values = |list: &BTreeMap<String, u8>| Vec::from_iter(list.values().copied());
        harness.sequential(values, |model, event| model.push(event.op))
    };
    passes(&list(1), 16);
    let violation = fails(&as_vector(list(1)));
    assert_eq!(
        violation.law,
        "an operation acts as in the sequential model"
    );
    passes(&as_vector(list(3)), 16);
}

#[test]
fn lexicographic_order_of_a_clock_is_found_by_the_order_check() {
    let violation = fails(&clock(9).order(Counts::partial_cmp));
    assert_eq!(violation.law, "order agrees with join");
    let inclusion = |a: &Counts, b: &Counts| {
        let is_below = |a: &Counts, b: &Counts| a.iter().all(|(id, n)| b.get(id) >= Some(n));
        match (is_below(a, b), is_below(b, a)) {
            (true, true) => Some(Ordering::Equal),
            (true, false) => Some(Ordering::Less),
            (false, true) => Some(Ordering::Greater),
            (false, false) => None,
        }
    };
    passes(&clock(9).order(inclusion), 64);
}
