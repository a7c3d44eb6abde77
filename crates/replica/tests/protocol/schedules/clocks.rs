//! Clocks that are wrong by more than the drift bound.

use replica::api::SiblingWrite;
use replica::{ClockKind, Command, Level, MultiValue, Request, RequestError};

use crate::schedules::{A, B, C, D, E};
use crate::support::Bench;

const BOUND_MS: u64 = 60_000;

/// Ten years.
const FAR_MS: i64 = 315_360_000_000;

fn bench(nodes: u32) -> Bench {
    Bench::new(nodes, |config| {
        config.clock = ClockKind::Hybrid {
            drift_bound_ms: BOUND_MS,
        };
        config.durable = true;
    })
}

fn is_refused(bench: &mut Bench, node: u32) -> bool {
    let asked = bench.put_at(node, "k", "v", Level::One);
    match bench.reply(asked).expect("an answer") {
        Ok(_) => false,
        Err(RequestError::ClockAhead { bound_ms, .. }) => *bound_ms == BOUND_MS,
        Err(error) => panic!("{error}"),
    }
}

#[test]
fn a_node_whose_clock_is_ahead_of_most_takes_no_writes_and_serves_reads() {
    let mut bench = bench(3);
    bench.put(A, "k", "before");
    bench.settle();
    // It shows at once: nobody has to be asked again.
    bench.set_clock(C, FAR_MS);
    assert!(is_refused(&mut bench, C));
    assert_eq!(bench.node(C).counters().refused_by_clock, 1);
    let ahead = bench.node(C).clocks_ahead();
    assert!(
        matches!(ahead[..], [(node, ms)] if node.0 == C && ms > BOUND_MS),
        "{ahead:?}"
    );
    let read = bench.get_at(C, "k", Level::One);
    assert_eq!(bench.read(read), Some("before"));
    bench.settle();
    let ahead = bench.node(A).clocks_ahead();
    assert!(
        matches!(ahead[..], [(node, ms)] if node.0 == C && ms > BOUND_MS),
        "{ahead:?}"
    );
    assert!(!is_refused(&mut bench, A) && !is_refused(&mut bench, B));
    bench.set_clock(C, 0);
    assert!(!is_refused(&mut bench, C));
}

#[test]
fn clocks_that_are_wrong_stop_nobody_else() {
    let mut bench = bench(5);
    for (node, clock) in [(A, -FAR_MS), (B, FAR_MS), (C, 30_000), (D, -29_000)] {
        bench.set_clock(node, clock);
    }
    bench.settle();
    let refused: Vec<u32> = bench.owners();
    let refused: Vec<u32> = refused
        .into_iter()
        .filter(|node| is_refused(&mut bench, *node))
        .collect();
    assert_eq!(refused, [B]);
    // All clocks of a cluster may be set back together: none is ahead of the others.
    for node in [A, B, C, D, E] {
        bench.set_clock(node, 2 * FAR_MS);
    }
    bench.settle();
    for node in [A, B, C, D, E] {
        assert!(!is_refused(&mut bench, node));
    }
    for node in [A, B, C, D, E] {
        bench.set_clock(node, 0);
    }
    bench.settle();
    for node in [A, B, C, D, E] {
        assert!(!is_refused(&mut bench, node));
    }
}

/// Nobody had told C what time it is.
#[test]
fn a_key_that_was_written_far_ahead_can_be_written_and_deleted_and_carries_no_clock_away() {
    let mut bench = bench(3);
    bench.lose_all();
    bench.set_clock(C, FAR_MS);
    let written = bench.put(C, "k", "far");
    bench.run(|_| true);
    assert!(bench.is_written(written));
    assert_eq!(
        bench.node(A).counters().times_ahead,
        2,
        "of the sender, and of the entry"
    );
    let disk = bench.disk(C);
    bench.set_clock(C, 0);
    bench.restart_with(C, disk);
    for (node, value) in [(A, "a"), (B, "b"), (A, "c")] {
        let written = bench.put(node, "k", value);
        bench.run(|_| true);
        assert!(bench.is_written(written), "{:?}", bench.reply(written));
        assert_eq!(bench.settled("k"), Some(value));
    }
    let deleted = bench.delete(B, "k");
    bench.run(|_| true);
    assert!(bench.is_written(deleted));
    assert_eq!(bench.settled("k"), None);
    // What C gave out of the future stays in its clock.
    assert!(is_refused(&mut bench, C));
    bench.put(A, "other", "v");
    let ahead = bench.node(A).clocks_ahead();
    assert!(ahead.iter().all(|(node, _)| node.0 == C), "{ahead:?}");
    // Without its data it takes over the clocks of the others.
    bench.lose_data(C);
    bench.settle();
    assert!(!is_refused(&mut bench, C));
}

#[test]
fn a_clock_is_ahead_beyond_the_bound_and_not_at_it() {
    for (lead_ms, is_ahead) in [(BOUND_MS, false), (BOUND_MS + 1, true)] {
        let mut bench = bench(3);
        bench.set_clock(C, lead_ms as i64);
        // No time passes between a question and its answer.
        bench.collect_promises(A);
        bench.collect_promises(C);
        assert_eq!(bench.node(A).clocks_ahead().len(), usize::from(is_ahead));
        assert_eq!(is_refused(&mut bench, C), is_ahead);
    }
}

#[test]
fn a_clock_stops_its_node_once_more_than_half_of_the_owners_are_behind_it() {
    for (nodes, stops) in [(4, false), (5, true)] {
        let mut bench = bench(nodes);
        bench.set_clock(A, FAR_MS);
        bench.set_clock(B, FAR_MS);
        bench.settle();
        assert_eq!(is_refused(&mut bench, A), stops, "two of {nodes}");
    }
}

#[test]
fn no_clock_stops_a_node_where_time_decides_nothing() {
    let mut bench = Bench::<MultiValue>::with_policy(3, |config| {
        config.clock = ClockKind::Hybrid {
            drift_bound_ms: BOUND_MS,
        };
    });
    bench.settle();
    bench.set_clock(C, FAR_MS);
    let write = Command::write("k".into(), SiblingWrite::Put("v".into()));
    let written = bench.ask(C, Request::new(write, Level::One));
    assert!(bench.is_written(written));
}

#[test]
fn node_that_rejoins_with_its_replica_id_adopts_no_clock_from_far_ahead() {
    let mut bench = Bench::new(3, |config| {
        config.clock = ClockKind::Hybrid {
            drift_bound_ms: BOUND_MS,
        };
        config.durable = true;
        config.restart_patience_ms = 5_000;
    });
    bench.set_clock(A, FAR_MS);
    bench.write_one(A, "k", Some("far"));
    bench.restart_with(C, bench.disk(C));
    bench.settle();
    assert_eq!(bench.node(C).counters().returns_confirmed, 1);
    let ahead = bench.node(B).clocks_ahead();
    assert!(matches!(ahead[..], [(node, _)] if node.0 == A), "{ahead:?}");
}

/// What seed 925 of system A has found.
#[test]
fn node_that_refuses_a_write_asks_whether_the_other_clocks_are_still_behind() {
    let mut bench = bench(3);
    bench.set_clock(C, FAR_MS);
    bench.settle();
    bench.set_clock(A, FAR_MS);
    assert!(is_refused(&mut bench, C) && is_refused(&mut bench, C));
    for requests in [1, 1, 0] {
        let sent = bench.deliver(|f| f.kind() == "sync request");
        assert_eq!(sent, requests, "each peer once, in turn");
        bench.deliver(|f| f.kind() == "sync answer");
    }
    bench.run(|_| true);
    assert!(!is_refused(&mut bench, C));
}
