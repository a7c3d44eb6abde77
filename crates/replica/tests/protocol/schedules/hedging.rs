//! Reads that query a quorum first, and the other replicas only if it is slow.

use replica::{Level, NodeId};

use super::{A, B, Bench, C};

/// Returns replicas of which A has found C to be the fastest.
fn hedging() -> Bench {
    let mut bench = Bench::new(3, |_| ());
    bench.get(A, "k");
    assert_eq!(queried(&bench), [B, C], "the first read queries all");
    bench.run(|f| f.among(&[A, C]));
    bench.run(|_| true);
    bench
}

/// Returns the receivers of the queries in flight.
fn queried(bench: &Bench) -> Vec<u32> {
    let queries = bench.bag.iter().filter(|f| f.kind() == "read");
    queries.map(|f| f.to).collect()
}

#[test]
fn read_queries_only_the_fastest_replica_and_sees_a_write_that_the_coordinator_missed() {
    let mut bench = hedging();
    let write = bench.put(B, "k", "v");
    bench.run(|f| f.among(&[B, C]));
    bench.lose_all();
    assert!(bench.is_written(write));
    let read = bench.get(A, "k");
    assert_eq!(queried(&bench), [C]);
    bench.run(|_| true);
    assert_eq!(bench.read(read), Some("v"));
    bench.pass(A, 10);
    assert_eq!(queried(&bench), [0; 0], "a completed read is not hedged");
}

#[test]
fn silent_replica_delays_a_read_by_the_hedge_and_is_not_chosen_again() {
    let mut bench = hedging();
    let read = bench.get(A, "k");
    bench.lose_all();
    bench.pass(A, 1);
    assert_eq!(queried(&bench), [0; 0]);
    bench.pass(A, 1);
    assert_eq!(queried(&bench), [B]);
    bench.run(|_| true);
    assert_eq!(bench.read(read), None);
    assert_eq!(bench.node(A).counters().messages_sent_again, 0);
    bench.get(A, "k");
    assert_eq!(queried(&bench), [B]);
}

#[test]
fn read_queries_all_replicas_if_the_fastest_is_suspected_or_unreachable() {
    let mut bench = hedging();
    bench.feed(A, |partition, _| {
        partition.handle_suspected(NodeId(C), true);
    });
    bench.get(A, "k");
    assert_eq!(queried(&bench), [B, C]);
    let mut bench = hedging();
    bench.hint(A, C, false);
    bench.get(A, "k");
    assert_eq!(queried(&bench), [B, C]);
}

#[test]
fn levels_that_involve_all_replicas_are_not_hedged() {
    for level in [Level::All, Level::Linearizable] {
        let mut bench = hedging();
        bench.get_at(A, "k", level);
        assert_eq!(queried(&bench), [B, C], "{level:?}");
    }
}

#[test]
fn occasional_read_of_all_replicas_finds_a_faster_one() {
    let mut bench = hedging();
    let mut queries = 0;
    for _ in 0..64 {
        bench.get(A, "k");
        queries += queried(&bench).len();
        bench.run(|f| f.among(&[A, B]));
        bench.run(|_| true);
    }
    assert_eq!(queries, 65);
    bench.get(A, "k");
    assert_eq!(queried(&bench), [B]);
}
