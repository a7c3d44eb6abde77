//! A4: a write that keeps losing to concurrent writes ends, and still wins over completed ones.

use crate::schedules::{A, B, C, D, E};
use crate::support::Bench;

/// Completes a write of `value` among `nodes`, above every timestamp up to `time`.
fn overtake(bench: &mut Bench, nodes: &[u32], value: &'static str, time: u64) {
    let others = std::mem::take(&mut bench.bag);
    bench.nudge(nodes[0], time);
    let write = bench.put(nodes[0], "k", value);
    bench.run(|f| f.among(nodes));
    assert!(bench.is_written(write));
    bench.bag = others;
}

#[test]
fn reissued_write_ends_although_a_concurrent_write_wins_over_it() {
    let mut bench = Bench::new(3, |_| ());
    let slow = bench.put(A, "k", "slow");
    overtake(&mut bench, &[B, C], "first", 100);
    bench.deliver(|f| f.goes(A, B));
    bench.deliver(|f| f.goes(B, A));
    overtake(&mut bench, &[B, C], "second", 200);
    bench.run(|f| f.among(&[A, B]));
    assert!(bench.is_written(slow));
    assert_eq!(bench.node(A).counters().writes_minted_again, 1);
    assert_eq!(bench.settled("k"), Some("second"));
}

#[test]
fn write_ends_although_later_writes_of_its_node_never_pause() {
    let mut bench = Bench::new(3, |_| ());
    let first = bench.put(A, "k", "slow");
    for round in 1..=2 {
        overtake(&mut bench, &[B, C], "fast", 100 * round);
        bench.deliver(|f| f.goes(A, B));
        // The key's newest event thus never has a reply, and is not reissued.
        bench.put(A, "k", "before the reply");
        bench.deliver(|f| f.goes(B, A));
        bench.put(A, "k", "after the reply");
    }
    assert!(bench.is_written(first));
    assert_eq!(bench.node(A).counters().writes_minted_again, 0);
}

/// Two of five replicas need not include one that has a completed write.
#[test]
fn write_that_has_lost_at_one_replica_still_wins_over_a_write_completed_at_others() {
    let mut bench = Bench::new(5, |_| ());
    overtake(&mut bench, &[C, D, E], "completed", 200);
    bench.nudge(B, 100);
    bench.write_one(B, "k", Some("unconfirmed"));
    bench.lose_all();
    let write = bench.put(A, "k", "new");
    bench.run(|f| f.among(&[A, B]));
    bench.run(|f| f.among(&[A, B, C]));
    assert!(bench.is_written(write));
    assert_eq!(bench.settled("k"), Some("new"));
}
