//! Plain writes that race with atomic operations take effect once.

use bytes::Bytes;
use rand::rngs::ChaCha8Rng;
use rand::{RngExt as _, SeedableRng as _};
use replica::policies::register::{Condition, Expiry, Register, RegisterWrite, Step};
use replica::{Level, RequestError};

use crate::schedules::{A, B, C, D, E};
use crate::support::Bench;
use crate::{is_full, sample};

type Registers = Bench<Register>;

fn cluster(nodes: u32) -> Registers {
    let mut bench = Bench::durable(nodes, |_| ());
    bench.settle();
    bench
}

fn lock(owner: &'static str) -> RegisterWrite {
    RegisterWrite::put_if_absent(owner, Expiry::Never)
}

/// Deletes the value atomically, and returns it.
fn take() -> RegisterWrite {
    Step::delete_if(Condition::Present).returning_old().into()
}

#[test]
fn release_of_a_lock_does_not_remove_the_next_holder() {
    let releases = [
        RegisterWrite::delete(),
        Step::delete().into(),
        Step::expire(Expiry::After(0)).into(),
    ];
    for release in releases {
        let mut bench = cluster(3);
        bench.write_among(&[A, B], lock("a"));
        let released = bench.start_write(A, release.clone(), Level::Quorum);
        bench.run(|f| f.among(&[A, B]) && f.kind() != "write");
        bench.nudge(B, 50);
        let second = bench.start_write(B, lock("b"), Level::Quorum);
        bench.deliver(|f| f.goes(B, A));
        bench.run(|f| f.among(&[A, B]));
        assert!(bench.result(second).applied);
        assert!(matches!(bench.reply(released), Some(Ok(_))), "{release:?}");
        let third = bench.write_among(&[A, B], lock("c"));
        assert!(!bench.result(third).applied, "{release:?}");
    }
}

#[test]
fn put_that_was_taken_is_not_reissued_for_a_replica_that_missed_the_ballot() {
    let mut bench = cluster(5);
    let put = bench.start_write(A, RegisterWrite::put("v"), Level::Quorum);
    bench.deliver(|f| f.goes(A, B));
    let late = bench.take(|_| true);
    let taken = bench.write_among(&[B, C, D], take());
    assert_eq!(bench.result(taken).value, Some("v".into()));
    bench.write_among(&[C, D, E], RegisterWrite::put("later"));
    bench.bag = late;
    bench.run(|f| f.among(&[A, E]));
    bench.run(|_| true);
    assert!(bench.is_written(put), "{:?}", bench.reply(put));
    assert_eq!(bench.stored(C), Some("later".into()));
}

#[test]
fn put_that_was_taken_with_a_new_deadline_is_not_reissued() {
    let mut bench = cluster(3);
    let put = bench.start_write(A, RegisterWrite::put("v"), Level::Quorum);
    bench.deliver(|f| f.goes(A, B));
    let late = bench.take(|f| f.goes(A, C));
    bench.write_among(&[B, C], Step::expire(Expiry::After(60_000)).into());
    let taken = bench.write_among(&[B, C], take());
    assert_eq!(bench.result(taken).value, Some("v".into()));
    bench.bag = late;
    bench.run(|_| true);
    assert!(bench.is_written(put), "{:?}", bench.reply(put));
    assert_eq!(bench.stored(C), None);
}

#[test]
fn ballot_does_not_take_a_put_that_has_lost_to_a_completed_write() {
    let mut bench = cluster(5);
    bench.write_among(&[A, B, C, D, E], RegisterWrite::put("first"));
    bench.nudge(C, 10);
    let taken = bench.start_write(C, take(), Level::Quorum);
    bench.run(|f| f.among(&[C, D]));
    let prepare = bench.take(|f| f.goes(C, E));
    bench.lose_all();
    bench.nudge(A, 20);
    bench.write_among(&[A, B, D], RegisterWrite::put("completed"));
    let put = bench.start_write(E, RegisterWrite::put("v"), Level::Quorum);
    bench.bag.extend(prepare);
    bench.run(|f| f.among(&[C, D, E]) && f.kind() != "write");
    assert_eq!(bench.reply(taken), None);
    bench.run(|_| true);
    assert!(bench.is_written(put), "{:?}", bench.reply(put));
    assert_eq!(bench.stored(A), Some("v".into()));
}

#[test]
fn put_succeeds_although_the_coordinator_of_a_higher_ballot_has_failed() {
    let mut bench = cluster(3);
    bench.nudge(B, 50);
    bench.start_write(B, take(), Level::Quorum);
    bench.deliver(|f| f.goes(B, C));
    bench.hint(A, B, false);
    bench.hint(C, B, false);
    bench.write_among(&[A, C], RegisterWrite::put("v"));
    assert_eq!(bench.stored(C), Some("v".into()));
}

/// Starts a put at A that a ballot of B takes. C forgets that ballot and has yet to receive the put.
fn put_in_doubt(bench: &mut Registers) -> u64 {
    let put = bench.start_write(A, RegisterWrite::put("v"), Level::Quorum);
    bench.deliver(|f| f.goes(A, B));
    let late = bench.take(|f| f.goes(A, C));
    bench.write_among(&[B, C], take());
    bench.restart_with(C, bench.disk(C));
    bench.talk(&[B, C]);
    bench.hint(A, B, false);
    bench.bag = late;
    put
}

#[test]
fn put_that_a_forgotten_ballot_has_taken_fails_instead_of_returning() {
    let mut bench = cluster(3);
    let put = put_in_doubt(&mut bench);
    bench.run(|f| f.among(&[A, C]));
    assert_eq!(bench.failure(put), &RequestError::Preempted);
    assert_eq!(bench.stored(C), None);
}

#[test]
fn put_fails_although_its_restarted_look_up_finds_an_event_of_its_node() {
    let mut bench = cluster(3);
    let put = put_in_doubt(&mut bench);
    // The look-up rewrites the tombstone as an event of A.
    bench.run(|f| f.among(&[A, C]) && f.kind() != "write back");
    let back = bench.take(|f| f.goes(A, C) && f.kind() == "write back");
    assert_eq!(back.len(), 1);
    // C promises its own higher ballot, whose messages are lost.
    bench.hint(C, A, false);
    bench.start_write(C, take(), Level::Quorum);
    bench.hint(C, A, true);
    bench.bag = back;
    bench.run(|f| f.among(&[A, C]));
    assert_eq!(bench.node(A).counters().ballots_refused, 1);
    assert_eq!(bench.reply(put), None);
    bench.pass(A, 1_000);
    bench.run(|f| f.among(&[A, C]));
    assert_eq!(bench.node(A).counters().atomic_rounds, 1);
    assert_eq!(bench.failure(put), &RequestError::Preempted);
    assert_eq!(bench.stored(C), None);
}

#[test]
fn put_that_wins_a_tie_with_a_ballot_and_is_then_taken_succeeds() {
    let mut bench = cluster(3);
    // The first ballot of A has the timestamp of a first plain write.
    let put = bench.start_write(B, RegisterWrite::put("v"), Level::Quorum);
    let late = bench.take(|_| true);
    bench.write_among(&[A, C], take());
    let taken = bench.start_write(A, take(), Level::Quorum);
    bench.deliver(|f| f.goes(A, C));
    late.into_iter().for_each(|flight| bench.arrive(flight));
    bench.run(|f| f.among(&[A, C]));
    assert_eq!(bench.result(taken).value, Some("v".into()));
    bench.run(|_| true);
    assert!(bench.is_written(put), "{:?}", bench.reply(put));
    assert_eq!(bench.stored(B), None);
}

/// Runs puts and takes with messages in a random order, and returns the values that were taken.
fn taken_in_a_race(seed: u64) -> Vec<Bytes> {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let nodes = 3 + (seed % 3) as u32;
    let mut bench: Registers = Bench::with_policy(nodes, |config| {
        config.resend_ms = 50;
    });
    let mut puts = Vec::new();
    let mut takes = Vec::new();
    for step in 0..20_000 {
        let node = rng.random_range(1..=nodes);
        let mut requests = puts.iter().chain(&takes);
        match rng.random_range(0..20) {
            _ if step > 150 && requests.all(|id| bench.reply(*id).is_some()) => break,
            0 if step < 150 => {
                let level = [Level::Quorum, Level::Quorum, Level::All][step % 3];
                puts.push(bench.start_write(node, RegisterWrite::put(step.to_string()), level));
            }
            1 if step < 150 => takes.push(bench.start_write(node, take(), Level::Quorum)),
            draw if draw == 2 || bench.bag.is_empty() => bench.pass(node, 1),
            _ => {
                let flight = bench.bag.remove(rng.random_range(0..bench.bag.len()));
                bench.arrive(flight);
            }
        }
    }
    for put in puts {
        assert!(bench.is_written(put), "seed {seed}: {:?}", bench.reply(put));
    }
    let taken = takes.iter().filter_map(|id| bench.result(*id).value);
    taken.collect()
}

#[test]
fn racing_puts_all_succeed_and_each_is_taken_at_most_once() {
    let seeds = sample(30, 200);
    let mut count = 0;
    for seed in 0..seeds {
        let mut taken = taken_in_a_race(seed);
        taken.sort_unstable();
        assert!(taken.is_sorted_by(|a, b| a < b), "seed {seed}: {taken:?}");
        count += taken.len() as u64;
    }
    if is_full() {
        assert!(count > seeds, "only {count} values were taken");
    }
}
