//! Expiry: deadline changes that race with writes, and replicas that have missed one.

use replica::api::Mode;
use replica::policies::expiring::{self, KeyStep, Operation};
use replica::policies::register::{Expiry, Register, RegisterWrite, Step};
use replica::{ClockKind, Command, Level, Request, RequestError};

use crate::collections::{RecordWrite, Records};
use crate::schedules::{A, B, C};
use crate::support::Bench;

const HOUR_MS: u64 = 3_600_000;

fn cluster() -> Bench<Register> {
    let drift_bound_ms = 1_000;
    Bench::durable(3, |config| {
        config.clock = ClockKind::Hybrid { drift_bound_ms }
    })
}

fn expire(after_ms: u64) -> RegisterWrite {
    RegisterWrite::Steps(vec![Step::expire(Expiry::After(after_ms))])
}

fn entries(bench: &Bench<Register>) -> [usize; 3] {
    [A, B, C].map(|node| bench.node(node).replica().map().entry_count())
}

#[test]
fn expired_value_is_hidden_at_once_and_leaves_no_entry() {
    let mut bench = cluster();
    bench.write_among(&[A, B, C], RegisterWrite::put_with_ttl("v", 100));
    bench.pass(B, 99);
    let before = bench.get_at(B, "k", Level::One);
    bench.pass(B, 1);
    let after = bench.get_at(B, "k", Level::One);
    assert_eq!(
        [before, after].map(|r| bench.found(r)),
        [Some("v".into()), None]
    );
    bench.settle();
    assert_eq!(entries(&bench), [0; 3]);
    let expired = [A, B, C].map(|node| bench.node(node).counters().keys_expired);
    assert_eq!(expired.iter().sum::<u64>(), 1, "one replica does the work");
}

#[test]
fn value_is_released_while_a_replica_is_away() {
    let mut bench = cluster();
    bench.write_among(&[A, B, C], RegisterWrite::put_with_ttl("v", 100));
    for node in [A, B] {
        bench.hint(node, C, false);
    }
    bench.talk(&[A, B]);
    assert_eq!([A, B].map(|node| bench.stored(node)), [None, None]);
    assert_eq!(entries(&bench), [1; 3], "the tombstone waits for C");
    for node in [A, B] {
        bench.hint(node, C, true);
    }
    bench.settle();
    assert_eq!(entries(&bench), [0; 3]);
}

#[test]
fn replica_that_missed_an_extension_does_not_remove_the_value() {
    for (stale, others) in [(A, [B, C]), (B, [A, C]), (C, [A, B])] {
        let mut bench = cluster();
        bench.write_among(&[A, B, C], RegisterWrite::put_with_ttl("v", 1_000));
        bench.write_among(&others, expire(HOUR_MS));
        for _ in 0..10 {
            bench.talk(&[stale]);
        }
        bench.settle();
        assert_eq!(bench.stored(stale), Some("v".into()));
    }
}

#[test]
fn deadline_change_neither_overwrites_nor_expires_a_put_that_it_missed() {
    let mut bench = cluster();
    bench.write_among(&[A, B, C], RegisterWrite::put("old"));
    bench.start_write(C, RegisterWrite::put("new"), Level::One);
    bench.lose_all();
    bench.pass(A, 50);
    bench.write_among(&[A, B], expire(100));
    for _ in 0..4 {
        bench.talk(&[A, B]);
    }
    assert_eq!(bench.stored(A), None);
    bench.settle();
    assert_eq!(bench.stored(A), Some("new".into()));
}

#[test]
fn deadline_change_does_not_restore_a_value_whose_delete_it_missed() {
    let mut bench = cluster();
    bench.write_among(&[A, B, C], RegisterWrite::put("v"));
    bench.write_among(&[A, B], RegisterWrite::delete());
    // C's low watermark passes the tombstone, which C has not seen.
    bench.collect_promises(A);
    assert_eq!(bench.stored(C), Some("v".into()));
    bench.start_write(C, expire(HOUR_MS), Level::One);
    bench.run(|f| f.goes(C, A));
    assert_eq!(bench.stored(A), None);
    bench.settle();
    assert_eq!(entries(&bench), [0; 3]);
}

#[test]
fn deadline_change_waits_for_an_earlier_put_that_is_reissued() {
    let mut bench = cluster();
    bench.pass(B, 1);
    bench.set_clock(A, -200);
    bench.write_among(&[B, C], RegisterWrite::put("old"));
    let put = bench.start_write(A, RegisterWrite::put("new"), Level::Quorum);
    let change = bench.start_write(A, expire(HOUR_MS), Level::Quorum);
    bench.run(|f| f.kind() != "write");
    bench.run(|_| true);
    assert!(bench.is_written(put) && bench.result(change).applied);
    assert_eq!(bench.stored(B), Some("new".into()));
    assert_eq!(bench.node(B).expiring_count(), 1);
}

#[test]
fn write_through_a_replica_that_missed_an_extension_keeps_the_set() {
    let add = |member| Operation::from(expiring::Step::Apply(RecordWrite::Add(member)));
    let expire = |ms| {
        let step = KeyStep::Expire(expiring::Expiry::AfterMs(ms), expiring::Condition::Always);
        Operation::from(expiring::Step::Key(step)).into_command("k")
    };
    for late in [
        Command::write("k".into(), add(1)),
        Command::execute("k".into(), add(1), Mode::Blind),
    ] {
        let mut bench: Bench<Records> = Bench::durable(3, |_| ());
        for (command, nodes) in [
            (add(0).into_command("k"), &[A, B, C][..]),
            (expire(100), &[A, B, C]),
            (expire(HOUR_MS), &[A, B]),
        ] {
            bench.ask(A, Request::new(command, Level::Quorum));
            bench.run(|f| f.among(nodes));
            bench.lose_all();
        }
        bench.set_clock(C, 150);
        bench.ask(C, Request::new(late, Level::Quorum));
        bench.settle();
        let cell = bench.node(A).replica().map().get(&b"k"[..]);
        assert_eq!(cell.map(|cell| cell.store.1.len()), Some(2));
    }
}

#[test]
fn node_whose_clock_is_ahead_does_not_remove_a_set_before_its_deadline() {
    let add = |member| expiring::Step::Apply(RecordWrite::Add(member));
    let expire = KeyStep::Expire(
        expiring::Expiry::AfterMs(HOUR_MS),
        expiring::Condition::Always,
    );
    let request = |step| Request::new(Operation::from(step).into_command("k"), Level::Quorum);
    let drift_bound_ms = 1_000;
    for clock in [ClockKind::Lamport, ClockKind::Hybrid { drift_bound_ms }] {
        let mut bench: Bench<Records> = Bench::durable(3, |config| config.clock = clock);
        bench.ask(A, request(add(0)));
        bench.ask(A, request(expiring::Step::Key(expire)));
        bench.settle();
        let cell = |bench: &Bench<Records>| bench.node(A).replica().map().get(&b"k"[..]).cloned();
        let before = cell(&bench).expect("the set exists");
        bench.set_clock(C, 2 * HOUR_MS.cast_signed());
        let late = bench.ask(C, request(add(1)));
        bench.settle();
        assert!(matches!(
            bench.failure(late),
            RequestError::ClockAhead { .. }
        ));
        assert_eq!(cell(&bench), Some(before));
    }
}

#[test]
fn node_whose_wall_clock_is_ahead_does_not_take_a_lock_under_lamport_time() {
    let lock = |owner| RegisterWrite::put_if_absent(owner, Expiry::After(HOUR_MS));
    let mut bench: Bench<Register> = Bench::durable(3, |_| ());
    bench.write_among(&[A, B, C], lock("a"));
    bench.settle();
    bench.set_clock(C, 2 * HOUR_MS.cast_signed());
    let second = bench.start_write(C, lock("c"), Level::Quorum);
    bench.settle();
    assert!(matches!(
        bench.failure(second),
        RequestError::ClockAhead { .. }
    ));
    assert_eq!(bench.stored(A), Some("a".into()));
}

#[test]
fn node_whose_clock_is_ahead_does_not_read_a_live_value_as_expired() {
    let drift_bound_ms = 1_000;
    for clock in [ClockKind::Lamport, ClockKind::Hybrid { drift_bound_ms }] {
        for level in [Level::One, Level::Quorum, Level::All, Level::Linearizable] {
            let mut bench: Bench<Register> = Bench::durable(3, |config| config.clock = clock);
            let write = RegisterWrite::put_if_absent("a", Expiry::After(HOUR_MS));
            bench.write_among(&[A, B, C], write);
            bench.settle();
            bench.set_clock(C, 24 * HOUR_MS.cast_signed());
            let [hidden, absent] = ["k", "other"].map(|key| bench.get_at(C, key, level));
            bench.settle();
            let error = bench.failure(hidden);
            assert!(matches!(error, RequestError::ClockAhead { .. }), "{error}");
            assert!(bench.reply(absent).is_some_and(Result::is_ok));
            assert!(
                bench.node(C).check_listing().is_err() && bench.node(A).check_listing().is_ok()
            );
            let now_ms = u64::MAX / 2;
            let local = (bench.node(C)).read_one_at(&"k".into(), &Default::default(), now_ms);
            assert!(matches!(local, Ok(None)), "it cannot check the clock");
        }
    }
}

#[test]
fn delete_that_finds_nothing_succeeds_only_once_a_quorum_has_nothing() {
    let request = |step, level| Request::new(Operation::from(step).into_command("k"), level);
    let delete = |level| request(expiring::Step::Key(KeyStep::Delete), level);
    let mut bench: Bench<Records> = Bench::durable(3, |_| ());
    bench.ask(
        A,
        request(expiring::Step::Apply(RecordWrite::Add(0)), Level::All),
    );
    bench.settle();
    bench.ask(A, delete(Level::One));
    bench.lose_all();
    let again = bench.ask(A, delete(Level::Quorum));
    bench.run(|f| f.among(&[A, B]) && f.kind() != "repair");
    assert!(matches!(bench.reply(again), Some(Ok(_))));
    assert_eq!(bench.node(B).replica().map().visible().count(), 0);
}
