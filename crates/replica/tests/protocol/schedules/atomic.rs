//! Atomic operations: ballots, fences and contention.

use replica::policies::register::{Expiry, Register, RegisterWrite, Step};
use replica::protocol::Message;
use replica::{ClockKind, Level, RequestError};

use crate::schedules::{A, B, C};
use crate::support::{Bench, Flight};

type Registers = Bench<Register>;

fn cluster() -> Registers {
    let drift_bound_ms = 1_000;
    Bench::durable(3, |config| {
        config.clock = ClockKind::Hybrid { drift_bound_ms }
    })
}

fn lock(owner: &'static str) -> RegisterWrite {
    RegisterWrite::put_if_absent(owner, Expiry::Never)
}

fn steps(step: Step) -> RegisterWrite {
    RegisterWrite::Steps(vec![step])
}

/// Delivers all messages, and lets the pauses after refused ballots end.
fn finish(bench: &mut Registers) {
    for _ in 0..40 {
        bench.run(|_| true);
        for node in bench.owners() {
            bench.pass(node, 3);
        }
    }
}

/// A starts a put. B then gets a higher ballot from C, but does not have C's promise yet. Returns
/// the put, the conditional write, the put's message to C, and the promise.
fn put_below_a_ballot(
    bench: &mut Registers,
    level: Level,
) -> (u64, u64, [Flight<<Register as replica::Policy>::Cell>; 2]) {
    let put = bench.start_write(A, RegisterWrite::put("plain"), level);
    bench.run(|f| !matches!(f.kind(), "write" | "repair"));
    let write = bench.take(|f| f.goes(A, C)).remove(0);
    bench.lose_all();
    bench.pass(B, 5);
    let conditional = bench.start_write(B, lock("b"), Level::Quorum);
    bench.deliver(|f| f.goes(B, C) && f.kind() == "prepare");
    let promise = bench.take(|f| f.goes(C, B)).remove(0);
    bench.lose_all();
    (put, conditional, [write, promise])
}

#[test]
fn put_below_a_fence_is_reissued_instead_of_being_overwritten_unseen() {
    let mut bench = cluster();
    let (put, conditional, [write, promise]) = put_below_a_ballot(&mut bench, Level::Quorum);
    bench.arrive(write);
    bench.deliver(|f| f.goes(C, A));
    assert!(bench.reply(put).is_none());
    bench.arrive(promise);
    bench.run(|f| f.among(&[B, C]));
    assert!(bench.result(conditional).applied);
    bench.run(|_| true);
    assert!(bench.is_written(put));
    bench.settle();
    assert_eq!(bench.stored(B), Some("plain".into()));
}

#[test]
fn skipped_linearizable_put_is_reissued_only_if_no_read_can_have_returned_it() {
    for reaches_b in [false, true] {
        let mut bench = cluster();
        let (put, _, [write, promise]) = put_below_a_ballot(&mut bench, Level::Linearizable);
        bench.arrive(promise);
        bench.run(|f| f.among(&[B, C]));
        bench.hint(A, B, reaches_b);
        bench.arrive(write.clone());
        if reaches_b {
            bench.arrive(Flight { to: B, ..write });
            bench.run(|_| true);
            assert!(bench.is_written(put));
            assert_eq!(bench.stored(B), Some("plain".into()));
        } else {
            bench.run(|f| f.among(&[A, C]));
            assert_eq!(bench.failure(put), &RequestError::Preempted);
            assert!(bench.failure(put).may_take_effect());
        }
    }
}

#[test]
fn fence_outlives_a_restart_and_the_loss_of_a_disk() {
    for loses_disk in [false, true] {
        let mut bench = cluster();
        let (_, _, [write, _]) = put_below_a_ballot(&mut bench, Level::Quorum);
        if loses_disk {
            bench.lose_data(C);
        } else {
            bench.restart_with(C, bench.disk(C));
        }
        for _ in 0..12 {
            bench.tick(C);
            bench.run(|f| f.from == C || f.to == C);
        }
        assert!(bench.is_up(C));
        bench.lose_all();
        bench.arrive(write);
        let replies: Vec<_> = bench.bag.iter().map(Flight::kind).collect();
        assert_eq!(replies, ["fenced"], "loses its disk: {loses_disk}");
    }
}

#[test]
fn value_that_made_a_condition_false_is_found_by_later_reads() {
    let mut bench = cluster();
    bench.start_write(A, RegisterWrite::put("first"), Level::Quorum);
    bench.lose_all();
    bench.restart_with(A, bench.disk(A));
    bench.run(|f| f.kind() != "sync answer" || f.to == A);
    bench.lose_all();
    assert_eq!(bench.stored(B), None);
    let conditional = bench.write_among(&[A, B], lock("second"));
    assert!(!bench.result(conditional).applied);
    let read = bench.get_at(C, "k", Level::Linearizable);
    bench.run(|f| f.among(&[B, C]));
    assert_eq!(bench.found(read), Some("first".into()));
}

#[test]
fn low_watermark_stays_below_an_open_ballot() {
    let mut bench = cluster();
    bench.start_write(C, lock("c"), Level::Quorum);
    let Message::Prepare { ballot, .. } = bench.bag[0].envelope.message else {
        panic!("the round starts with a ballot");
    };
    bench.lose_all();
    bench.pass(A, 5);
    bench.write_among(&[A, B, C], RegisterWrite::delete());
    bench.hint(A, C, false);
    bench.hint(A, C, true);
    bench.deliver(|f| f.goes(A, C));
    let answer = bench.take(|f| f.kind() == "sync answer").remove(0).envelope;
    let Message::SyncAnswer(body) = answer.message else {
        panic!("the reply is no handover");
    };
    let own = answer.from.expect("C has a replica ID");
    let promise = body.promises.and_then(|promises| promises.of(own));
    assert!(promise.expect("the reply is complete").time < ballot && ballot < answer.clock);
}

#[test]
fn linearizable_read_below_a_fence_repeats_as_an_atomic_operation() {
    let mut bench = cluster();
    bench.write_among(&[A, B, C], RegisterWrite::put("v"));
    bench.start_write(B, RegisterWrite::compare_and_set("v", "w"), Level::Quorum);
    bench.deliver(|f| f.goes(B, C));
    let promise = bench.take(|f| f.goes(C, B)).remove(0);
    bench.lose_all();
    bench.hint(C, B, false);
    let read = bench.get_at(A, "k", Level::Linearizable);
    bench.run(|f| f.among(&[A, C]));
    assert_eq!(bench.found(read), Some("v".into()));
    assert_eq!(bench.node(A).counters().atomic_rounds, 1);
    // The read has overtaken B's ballot, so B's event cannot take effect afterwards.
    bench.arrive(promise);
    bench.settle();
    assert_eq!(bench.stored(B), Some("v".into()));
}

#[test]
fn interrupted_write_back_fails_and_leaves_one_winner() {
    let mut bench = cluster();
    let first = bench.start_write(A, lock("a"), Level::Quorum);
    bench.run(|f| f.among(&[A, B]) && f.kind() != "write back");
    let late = bench.take(|f| f.kind() == "write back");
    bench.lose_all();
    bench.hint(B, A, false);
    bench.pass(C, 5);
    let second = bench.write_among(&[C, B], lock("c"));
    assert!(bench.result(second).applied);
    late.into_iter().for_each(|flight| bench.arrive(flight));
    bench.run(|_| true);
    assert_eq!(bench.failure(first), &RequestError::Preempted);
    bench.settle();
    assert_eq!(bench.stored(A), Some("c".into()));
}

#[test]
fn stalled_coordinator_is_preempted_only_after_its_reservation() {
    for (stall_ms, is_preempted) in [(450, false), (550, true)] {
        let mut bench: Registers = Bench::durable(3, |config| config.request_timeout_ms = 2_000);
        bench.settle();
        let first = bench.start_write(A, lock("a"), Level::Quorum);
        bench.run(|f| f.kind() != "write back");
        bench.pass(C, stall_ms);
        let second = bench.start_write(C, lock("c"), Level::Quorum);
        bench.run(|f| f.among(&[B, C]));
        finish(&mut bench);
        assert_eq!(bench.result(second).applied, is_preempted);
        if is_preempted {
            assert_eq!(bench.failure(first), &RequestError::Preempted);
        } else {
            assert!(bench.result(first).applied);
        }
    }
}

#[test]
fn contending_increments_all_succeed_with_unique_results() {
    for nodes in [3, 5] {
        let mut bench: Registers = Bench::durable(nodes, |_| ());
        let through = (1..=nodes).cycle().take(30);
        let start = |node| bench.start_write(node, steps(Step::increment(1)), Level::Quorum);
        let requests: Vec<u64> = through.map(start).collect();
        finish(&mut bench);
        let mut results: Vec<_> = requests.iter().map(|r| bench.result(*r).integer).collect();
        results.sort_unstable();
        assert_eq!(results, (1..=30).map(Some).collect::<Vec<_>>());
        let rounds = (1..=nodes).map(|node| bench.node(node).counters().atomic_rounds);
        assert!(
            rounds.sum::<u64>() <= 2 * u64::from(nodes),
            "rounds are shared"
        );
    }
}

#[test]
fn deadline_that_races_with_a_false_condition_is_kept() {
    let mut bench = cluster();
    bench.write_among(&[A, B, C], RegisterWrite::put("a"));
    let expire = steps(Step::expire(Expiry::After(3_600_000)));
    let expire = bench.start_write(A, expire, Level::Quorum);
    bench.run(|f| f.kind() != "write");
    let amendment = bench.take(|_| true);
    bench.write_among(&[B, C], lock("b"));
    bench.bag = amendment;
    finish(&mut bench);
    assert!(bench.result(expire).applied);
    assert!(
        [A, B, C]
            .iter()
            .all(|n| bench.node(*n).expiring_count() == 1)
    );
}

#[test]
fn coordinator_that_has_waited_for_long_starts_as_soon_as_the_key_is_free() {
    let mut bench: Registers = Bench::durable(3, |config| config.resend_ms = 200);
    bench.settle();
    bench.start_write(A, lock("a"), Level::Quorum);
    bench.run(|f| f.kind() != "write back");
    let second = bench.start_write(B, lock("b"), Level::Quorum);
    bench.pass(B, 200);
    bench.run(|_| true);
    assert!(!bench.result(second).applied);
}

/// A ballot that one fast replica refuses keeps its other reservations until the slow replica has
/// replied. Unless the pauses outgrow that wait, the coordinators take turns blocking each other.
#[test]
fn three_coordinators_beside_a_slow_replica_do_not_block_each_other_for_ever() {
    for offset_ms in (20..100).step_by(10) {
        let mut bench: Registers = Bench::durable(4, |config| {
            config.resend_ms = 200;
            config.request_timeout_ms = 5_000;
            config.clock = ClockKind::Hybrid {
                drift_bound_ms: 1_000,
            };
        });
        bench.settle();
        let mut requests = vec![bench.start_write(A, lock("a"), Level::Quorum)];
        bench.take(|f| f.goes(A, B));
        let mut slow = Vec::new();
        for now_ms in (0..5_000).step_by(2) {
            if now_ms == offset_ms {
                requests.extend([B, C].map(|it| bench.start_write(it, lock("b"), Level::Quorum)));
            }
            bench.run(|f| f.among(&[A, B, C]));
            slow.extend(bench.take(|_| true).into_iter().map(|f| (now_ms + 104, f)));
            let due = slow.extract_if(.., |(due_ms, _)| *due_ms <= now_ms);
            due.for_each(|(_, flight)| bench.arrive(flight));
            for (node, ms) in [(A, 2), (B, 0), (C, 0)] {
                bench.pass(node, ms);
            }
        }
        let winners = requests.iter().filter(|it| bench.result(**it).applied);
        assert_eq!(winners.count(), 1, "offset {offset_ms}");
    }
}
