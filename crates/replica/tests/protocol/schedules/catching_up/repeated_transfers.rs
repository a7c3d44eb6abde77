//! Recoveries that need more than one full state transfer.

use crate::schedules::{A, B, C};
use crate::support::{Bench, Flight};

const KEYS: [&str; 6] = ["a", "b", "c", "d", "e", "f"];

/// C has lost its data. A and B each have events that the other lacks and that no log has.
fn diverged_sources(keys: &[&'static str]) -> Bench {
    let mut bench = Bench::new(3, |config| {
        config.chunk_keys = 1;
        config.max_log_events = 1;
    });
    for node in [A, B, A, B] {
        for key in keys {
            bench.write_one(node, key, Some("v"));
        }
        bench.tick(node);
    }
    bench.lose_all();
    bench.lose_data(C);
    bench
}

fn involves_c(flight: &Flight) -> bool {
    flight.from == C || flight.to == C
}

/// With some numbers of chunks, alternating between the sources would fetch each key range from
/// the same source in every transfer.
#[test]
fn node_recovers_from_diverged_sources_with_any_number_of_chunks() {
    for count in 2..=KEYS.len() {
        let mut bench = diverged_sources(&KEYS[..count]);
        for _ in 0..200 {
            if !bench.is_up(C) && bench.deliver(involves_c) == 0 {
                bench.tick(C);
            }
        }
        assert!(bench.is_up(C), "{count} keys");
    }
}

#[test]
fn transfer_leaves_a_source_that_does_not_reply() {
    let mut bench = diverged_sources(&KEYS);
    let is_request = |flight: &Flight| flight.kind() == "transfer request";
    for _ in 0..200 {
        if bench.node(C).counters().transfer_chunks < 2 {
            bench.deliver(involves_c);
        }
    }
    let silent = bench.take(is_request).pop().expect("a third chunk").to;
    (0..20).for_each(|_| bench.tick(C));
    assert!(bench.take(is_request).iter().any(|it| it.to != silent));
}
