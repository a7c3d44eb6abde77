//! A model of a coordinator that sends a write before its own commit, to overlap the two fsyncs.
//!
//! No driver does that. A crash between the send and the commit leaves the disk as it was before the
//! write, and these schedules show what each kind of restart then costs.

use replica::storage::MemoryStorage;

use super::{A, B, Bench, C};

/// A sends a write that reaches only C, and crashes before its commit. Returns A's disk.
fn crash_after_an_early_send() -> (Bench, MemoryStorage) {
    let mut bench = Bench::new(3, |config| config.durable = true);
    let disk = bench.disk(A);
    bench.put(A, "early", "1");
    bench.deliver(|f| f.goes(A, C));
    bench.lose_all();
    (bench, disk)
}

#[test]
fn restart_under_the_same_incarnation_reuses_a_dot_and_a_replica_misses_an_acknowledged_write() {
    let (mut bench, disk) = crash_after_an_early_send();
    bench.are_damaged = true;
    bench.restart_with(A, disk);
    bench.talk(&[A, B]);
    let write = bench.put(A, "later", "2");
    bench.talk(&[A, B]);
    assert!(bench.is_written(write));
    assert_eq!(bench.live(A, "later"), bench.live(C, "early"));
    bench.talk(&[A, B, C]);
    assert_eq!(
        bench.shows(C, "later"),
        None,
        "anti-entropy finds no difference"
    );
}

#[test]
fn restart_under_a_new_incarnation_is_safe_but_waits_for_both_other_replicas() {
    let (mut bench, disk) = crash_after_an_early_send();
    bench.come_back_with(A, disk);
    bench.talk(&[A, B]);
    assert!(!bench.is_up(A));
    bench.settle();
    bench.put(A, "later", "2");
    assert_eq!(bench.settled("later"), Some("2"));
    assert_eq!(bench.settled("early"), Some("1"));
}

#[test]
fn new_incarnations_after_a_power_loss_of_all_replicas_wait_for_an_operator() {
    let (mut bench, disk) = crash_after_an_early_send();
    bench.come_back_with(A, disk);
    for node in [B, C] {
        bench.come_back_with(node, bench.disk(node));
    }
    bench.talk(&[A, B, C]);
    assert!([A, B, C].iter().all(|node| !bench.is_up(*node)));
}
