use bytes::Bytes;
use rand::rngs::ChaCha8Rng;
use rand::{RngExt as _, SeedableRng as _};

use crate::check::linearizability::{Violation, check, check_within};
use crate::check::{Call, History, Operation, SessionId};

/// A call with its invocation and completion.
type Timed = (Call, u64, Option<u64>);

/// Zero stands for an absent key.
fn text(number: i64) -> Option<Bytes> {
    (number != 0).then(|| number.to_string().into())
}

fn write(number: i64) -> Call {
    let value = text(number);
    let version = None;
    Call::Write { value, version }
}

fn read(number: i64) -> Call {
    let value = text(number);
    let version = None;
    Call::Read { value, version }
}

fn swap(from: i64, to: i64, applied: bool) -> Call {
    Call::CompareAndSet {
        expected: text(from),
        value: text(to),
        applied,
    }
}

const fn increment(sum: i64) -> Call {
    Call::Increment { by: 1, sum }
}

fn history(calls: &[Timed]) -> History {
    let mut history = History::default();
    for (session, (call, invoked, completed)) in (0..).zip(calls.iter().cloned()) {
        history.push(Operation {
            session: SessionId(session),
            node: None,
            key: "k".into(),
            invoked,
            completed,
            call,
        });
    }
    history
}

fn is_linearizable(calls: &[Timed]) -> bool {
    check(&history(calls)).is_ok()
}

#[test]
fn two_winners_of_one_comparison_are_rejected() {
    let race = |second| [(swap(0, 1, true), 1, Some(4)), (second, 2, Some(3))];
    assert!(is_linearizable(&race(swap(0, 2, false))));
    let error = check(&history(&race(swap(0, 2, true)))).expect_err("both have won");
    let expected = r#"session 0 changed k from absent to "1" at 1..4"#;
    assert!(error.to_string().contains(expected), "{error}");
}

#[test]
fn lost_updates_are_rejected() {
    let race = |second| [(increment(1), 1, Some(4)), (second, 2, Some(3))];
    assert!(is_linearizable(&race(increment(2))));
    assert!(!is_linearizable(&race(increment(1))));
    let overwritten = |last| {
        let swap = (swap(0, 1, true), 1, Some(4));
        let put = (write(7), 2, Some(3));
        is_linearizable(&[swap, put, (read(last), 5, Some(6))])
    };
    assert!(overwritten(7) && !overwritten(1));
}

#[test]
fn failed_comparison_needs_another_value() {
    let mut calls = vec![(write(1), 1, Some(2)), (swap(1, 2, false), 4, Some(5))];
    assert!(!is_linearizable(&calls));
    calls.push((write(3), 3, None));
    assert!(is_linearizable(&calls), "the unread write explains it");
    calls.push((read(1), 6, Some(7)));
    assert!(!is_linearizable(&calls));
}

#[test]
fn operation_with_unknown_outcome_takes_effect_at_most_once() {
    let counted = |sum| is_linearizable(&[(increment(0), 1, None), (read(sum), 2, Some(3))]);
    assert_eq!([0, 1, 2].map(counted), [true, true, false]);
    let swapped = |from| is_linearizable(&[(swap(from, 2, false), 1, None), (read(2), 2, Some(3))]);
    assert_eq!([0, 1].map(swapped), [true, false]);
}

#[test]
fn many_unknown_outcomes_are_decided_within_a_small_limit() {
    let unknown = (1..=40).flat_map(|n| [(write(100 * n), 1, None), (increment(0), 1, None)]);
    let calls: Vec<_> = unknown.chain([(read(99), 2, Some(3))]).collect();
    let verdict = |limit| check_within(&history(&calls), limit).expect_err("99 is unreachable");
    assert!(matches!(
        verdict(2_000).0[..],
        [Violation::NotLinearizable { .. }]
    ));
    assert!(matches!(verdict(10).0[..], [Violation::TooHard { .. }]));
}

#[test]
fn conditional_calls_survive_json_lines() {
    let history = history(&[(swap(0, 1, true), 1, Some(2)), (increment(2), 3, None)]);
    let mut lines = Vec::new();
    history.write_json_lines(&mut lines).expect("memory");
    let read = History::read_json_lines(&lines[..]).expect("the lines are valid");
    assert_eq!(read, history);
}

/// Tries every order of every subset that contains the completed calls.
fn has_order(calls: &[Timed], held: i64) -> bool {
    let number = |value: &Option<Bytes>| (0..20).find(|n| text(*n) == *value).expect("small");
    let Some(first_end) = calls.iter().filter_map(|(_, _, end)| *end).min() else {
        return true;
    };
    (0..calls.len()).any(|i| {
        let mut rest = calls.to_vec();
        let (call, invoked, end) = rest.remove(i);
        let (fits, after) = match &call {
            Call::Write { value, .. } => (true, number(value)),
            Call::Read { value, .. } => (number(value) == held, held),
            Call::Increment { sum, .. } => (*sum == held + 1, held + 1),
            Call::CompareAndSet {
                expected,
                value,
                applied,
            } if number(expected) == held => (*applied, number(value)),
            Call::CompareAndSet { applied, .. } => (!applied, held),
            other => unreachable!("{other:?} is never drawn"),
        };
        invoked <= first_end && (fits || end.is_none()) && has_order(&rest, after)
    })
}

#[test]
fn search_agrees_with_brute_force_on_small_histories() {
    let mut verdicts = [0, 0];
    for seed in 0..4_000 {
        let rng = &mut ChaCha8Rng::seed_from_u64(seed);
        let calls: Vec<Timed> = (0..rng.random_range(2..=7))
            .map(|_| {
                let a = rng.random_range(0..3);
                let b = rng.random_range(0..3);
                let calls = [
                    write(a),
                    read(a),
                    swap(a, b, rng.random()),
                    increment(a + 1),
                ];
                let invoked = rng.random_range(0..10);
                let end = rng
                    .random_bool(0.7)
                    .then(|| invoked + rng.random_range(0..5));
                (calls[rng.random_range(0..4)].clone(), invoked, end)
            })
            .collect();
        let expected = has_order(&calls, 0);
        assert_eq!(is_linearizable(&calls), expected, "seed {seed}: {calls:?}");
        verdicts[usize::from(expected)] += 1;
    }
    assert!(verdicts.iter().all(|count| *count > 1_000), "{verdicts:?}");
}
