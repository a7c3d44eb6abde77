//! The checks accept right histories, and reject wrong ones.

use replica::{Level, NodeId};

use super::check::{Rule, broken_rule};
use super::history::{Call, Failure, Pattern, Round};
use super::model::Command::{self, *};
use super::model::Reply::{self, List, Null, Number};
use super::model::{STRING_UNIT, Span, State, Value};

const OLD: i64 = STRING_UNIT;
const NEW: i64 = 2 * STRING_UNIT;

type Line<'a> = (Span, &'a [(Command, Reply)]);

/// Builds a round whose inspection finds `after`.
fn round(pattern: Pattern, before: Value, lines: &[Line<'_>], after: Value) -> Round {
    let state = |value| State {
        value,
        deadline: None,
    };
    let mut after = state(after);
    let inspection = [Get, Members, Fields].map(|read| (read, after.execute(read, (0, 0))));
    let lines = lines
        .iter()
        .copied()
        .chain([((5_000, 5_010), &inspection[..])]);
    let calls = lines
        .enumerate()
        .map(|(client, ((start, end), steps))| Call {
            client,
            node: NodeId(1),
            commands: steps.iter().map(|step| step.0).collect(),
            span: (start, end),
            response: Ok(steps.iter().map(|step| step.1.clone()).collect()),
        });
    Round {
        key: "k".into(),
        level: Level::Quorum,
        has_types: true,
        pattern,
        before: state(before),
        calls: calls.collect(),
    }
}

fn race(before: Value, calls: [&[(Command, Reply)]; 2], after: Value) -> Round {
    round(
        Pattern::Race,
        before,
        &calls.map(|steps| ((0, 10), steps)),
        after,
    )
}

fn hash(value: i64) -> Value {
    Value::Hash([(1, value)].into())
}

#[test]
fn increment_after_a_delete_starts_at_zero() {
    let check = |start, sum| {
        let lines: [Line<'_>; 2] = [
            ((0, 10), &[(Del, Number(1))]),
            ((start, start + 10), &[(IncrBy(1), Number(sum))]),
        ];
        broken_rule(&round(
            Pattern::Sequence,
            Value::Number(100),
            &lines,
            Value::Number(1),
        ))
    };
    assert_eq!(check(11, 1), None);
    assert_eq!(check(11, 101), Some(Rule::OneServer));
    assert_eq!(check(900, 101), Some(Rule::OneServer));
}

#[test]
fn value_must_expire_at_its_deadline_and_not_before() {
    let check = |ttl_ms, after| {
        let set: Line<'_> = ((0, 10), &[(SetPx(NEW, ttl_ms), Reply::Ok)]);
        broken_rule(&round(Pattern::Sequence, Value::Absent, &[set], after))
    };
    assert_eq!(check(4_000, Value::Absent), None);
    assert_eq!(check(4_000, Value::Number(NEW)), Some(Rule::OneServer));
    assert_eq!(check(6_000, Value::Number(NEW)), None);
    assert_eq!(check(6_000, Value::Absent), Some(Rule::OneServer));
}

#[test]
fn failed_write_may_take_effect_only_if_its_outcome_is_unknown() {
    let check = |may_take_effect, after| {
        let set: Line<'_> = ((0, 10), &[(Set(NEW), Reply::Ok)]);
        let mut round = round(Pattern::Sequence, Value::Absent, &[set], after);
        let message = String::new();
        round.calls[0].response = Err(Failure {
            message,
            may_take_effect,
        });
        broken_rule(&round)
    };
    assert_eq!(check(true, Value::Absent), None);
    assert_eq!(check(true, Value::Number(NEW)), None);
    assert_eq!(check(false, Value::Number(NEW)), Some(Rule::OneServer));
}

#[test]
fn lock_has_one_holder() {
    let mut round = race(
        Value::Absent,
        [&[(SetNx(OLD), Reply::Ok)], &[(SetNx(NEW), Reply::Ok)]],
        Value::Number(NEW),
    );
    round.pattern = Pattern::Lock;
    assert_eq!(broken_rule(&round), Some(Rule::OneHolder));
    round.calls[0].response = Ok(vec![Null]);
    assert_eq!(broken_rule(&round), None);
}

#[test]
fn string_is_taken_once() {
    let check = |second| {
        broken_rule(&race(
            Value::Number(OLD),
            [&[(GetDel, Number(OLD))], &[(GetDel, second)]],
            Value::Absent,
        ))
    };
    assert_eq!(check(Null), None);
    assert_eq!(check(Number(OLD)), Some(Rule::TakenOnce));
}

#[test]
fn write_must_not_return_after_it_was_taken() {
    let check = |after| {
        broken_rule(&race(
            Value::Absent,
            [&[(Set(NEW), Reply::Ok)], &[(GetDel, Number(NEW))]],
            after,
        ))
    };
    assert_eq!(check(Value::Absent), None);
    assert_eq!(check(Value::Number(NEW)), Some(Rule::OneOrder));
    assert_eq!(check(Value::Number(OLD)), Some(Rule::OneOrder));
}

#[test]
fn concurrent_deletes_may_both_count_a_key_except_at_linearizable() {
    let mut round = race(Value::Number(OLD), [&[(Del, Number(1))]; 2], Value::Absent);
    assert_eq!(broken_rule(&round), None);
    round.level = Level::Linearizable;
    assert_eq!(broken_rule(&round), Some(Rule::OneOrder));
}

#[test]
fn delete_removes_the_earlier_increments_of_a_field() {
    let check = |after| {
        broken_rule(&race(
            hash(100),
            [&[(HIncrBy(1, 1), Number(101))], &[(Del, Number(1))]],
            after,
        ))
    };
    assert_eq!(check(hash(1)), None);
    assert_eq!(check(hash(0)), Some(Rule::Merge));
    assert_eq!(check(Value::Absent), None);
    assert_eq!(check(hash(101)), Some(Rule::Merge));
}

#[test]
fn deadline_change_keeps_the_hash_that_replaces_a_string() {
    let replace = [(Del, Number(1)), (HSet(1, NEW), Number(1))];
    let check = |after| {
        broken_rule(&race(
            Value::Number(OLD),
            [&replace, &[(Expire(60_000), Number(1))]],
            after,
        ))
    };
    assert_eq!(check(hash(NEW)), None);
    assert_eq!(check(hash(OLD)), Some(Rule::Merge));
    assert_eq!(check(Value::Absent), Some(Rule::Merge));
}

#[test]
fn deadline_survives_only_a_delete_that_may_have_missed_it() {
    let check = |delete, deadline| {
        let lines: [Line<'_>; 4] = [
            (delete, &[(Del, Number(1))]),
            ((10, 20), &[(Expire(60_000), Number(1))]),
            ((40, 50), &[(HSet(1, NEW), Number(0))]),
            ((200, 210), &[(Deadline, Number(deadline))]),
        ];
        broken_rule(&round(Pattern::Race, hash(OLD), &lines, hash(NEW)))
    };
    assert_eq!(check((0, 100), 60_015), None);
    assert_eq!(check((0, 100), 60_090), Some(Rule::Merge));
    assert_eq!(check((30, 100), 60_015), Some(Rule::Merge));
}

#[test]
fn concurrent_delete_does_not_excuse_a_deadline_that_survives_a_later_one() {
    let lines: [Line<'_>; 5] = [
        ((0, 100), &[(Del, Number(1))]),
        ((10, 20), &[(Expire(60_000), Number(1))]),
        ((25, 35), &[(Del, Number(1))]),
        ((40, 50), &[(HSet(1, NEW), Number(1))]),
        ((200, 210), &[(Deadline, Number(60_015))]),
    ];
    let round = round(Pattern::Race, hash(OLD), &lines, hash(NEW));
    assert_eq!(broken_rule(&round), Some(Rule::Merge));
}

#[test]
fn increment_loses_only_to_a_concurrent_write_of_its_field_that_it_has_not_seen() {
    let check = |field, sum| {
        let lines: [Line<'_>; 4] = [
            (
                (0, 100),
                &[(HSet(field, NEW), Number(0)), (Expire(30_000), Number(1))],
            ),
            ((10, 20), &[(Expire(60_000), Number(1))]),
            ((40, 50), &[(HIncrBy(1, 1), Number(sum))]),
            ((200, 210), &[(Deadline, Number(60_015))]),
        ];
        let before = Value::Hash([(1, 100), (2, 100)].into());
        let after = Value::Hash([(1, 100), (2, 100), (field, NEW)].into_iter().collect());
        broken_rule(&round(Pattern::Race, before, &lines, after))
    };
    assert_eq!(check(1, 101), None);
    assert_eq!(check(1, NEW + 1), Some(Rule::Merge));
    assert_eq!(check(2, 101), Some(Rule::Merge));
}

#[test]
fn write_of_a_field_that_has_lost_does_not_excuse_a_lost_increment() {
    let check = |after| {
        let lines: [Line<'_>; 3] = [
            ((0, 100), &[(HSet(1, OLD), Number(0))]),
            ((10, 20), &[(HSet(1, NEW), Number(0))]),
            ((40, 50), &[(HIncrBy(1, 1), Number(NEW + 1))]),
        ];
        broken_rule(&round(Pattern::Race, hash(100), &lines, hash(after)))
    };
    assert_eq!(check(NEW + 1), None);
    assert_eq!(check(NEW), Some(Rule::Merge));
}

#[test]
fn key_has_one_type_after_concurrent_writes_of_two() {
    let mut round = race(
        Value::Absent,
        [&[(SAdd(1), Number(1))], &[(HSet(1, NEW), Number(1))]],
        hash(NEW),
    );
    assert_eq!(broken_rule(&round), None);
    round.calls[2].response = Ok(vec![Reply::WrongType, List(vec![1]), List(vec![1, NEW])]);
    assert_eq!(broken_rule(&round), Some(Rule::OneType));
}

#[test]
fn one_of_two_concurrent_types_must_stay() {
    let check = |after| {
        broken_rule(&race(
            Value::Absent,
            [&[(Set(NEW), Reply::Ok)], &[(HSet(1, OLD), Number(1))]],
            after,
        ))
    };
    assert_eq!(check(Value::Number(NEW)), None);
    assert_eq!(check(hash(OLD)), None);
    assert_eq!(check(Value::Absent), Some(Rule::Merge));
}

#[test]
fn false_condition_does_not_excuse_the_loss_of_a_hash() {
    let calls = [
        &[(SetIfEq(NEW, OLD), Null)][..],
        &[(HSet(1, OLD), Number(1))],
    ];
    let check = |after| broken_rule(&race(Value::Absent, calls, after));
    assert_eq!(check(hash(OLD)), None);
    assert_eq!(check(Value::Absent), Some(Rule::Merge));
}
