//! Checks that the five stores make progress when the network is full or a node is slow.
//!
//! `replica::sim` checks what the nodes store. These runs check how much they achieve, so they need
//! more requests and a closer model of TCP. `PROGRESS_SEEDS=FROM..TO` selects the seeds of each store,
//! and `--nocapture` shows the figures of each run:
//!
//! ```sh
//! PROGRESS_SEEDS=0..2000 cargo test --release -p replica --test progress
//! ```
#![expect(
    clippy::disallowed_methods,
    clippy::disallowed_macros,
    reason = "a test's settings and figures"
)]

mod awaiting;
mod checks;
mod clients;
mod departures;
mod network;
mod plan;
mod policies;
mod world;

use replica::policies::expiring::ExpiringValue;
use replica::policies::register::Register;
use replica::policies::table::Table;
use replica::{CausalValue, Level, Lww, MultiValue};

use checks::{Verdict, check};
use plan::{Contest, Plan, Store, Trouble, Values, Writer};
use policies::Assign;

fn run(plan: Plan) -> Verdict {
    match plan.values {
        Values::Lww => check::<Lww>(plan),
        Values::Register => check::<Register>(plan),
        Values::MultiValue => check::<MultiValue>(plan),
        Values::Causal => check::<CausalValue<Assign>>(plan),
        Values::Expiring => check::<ExpiringValue<Assign>>(plan),
        Values::Table => check::<Table>(plan),
    }
}

/// Runs all plans, and then fails with those that did not pass.
fn assert_all_pass(plans: impl IntoIterator<Item = Plan>) {
    let mut failures = Vec::new();
    for plan in plans {
        match run(plan) {
            Ok(figures) => println!("{plan:?}: {figures}"),
            Err(failure) => {
                println!("FAILED {plan:?}");
                failures.push(format!("{plan:?}: {failure}"));
            }
        }
    }
    assert!(failures.is_empty(), "\n{}", failures.join("\n"));
}

fn assert_seeds_pass(store: Store) {
    let seeds = std::env::var("PROGRESS_SEEDS").unwrap_or_else(|_| "0..1".into());
    let (first, end) = seeds.split_once("..").expect("PROGRESS_SEEDS is FROM..TO");
    let number = |text: &str| text.parse::<u64>().expect("a seed is a number");
    assert!(
        number(first) < number(end),
        "PROGRESS_SEEDS selects no seed"
    );
    assert_all_pass((number(first)..number(end)).flat_map(|seed| {
        let even = Plan {
            excuses_bursts: true,
            ..Plan::draw(store, seed)
        };
        [even, Plan::draw_uneven(store, seed)]
    }));
}

#[test]
fn seeds_of_the_majority_store_make_progress() {
    assert_seeds_pass(Store::Majority);
}

#[test]
fn seeds_of_the_timestamped_store_make_progress() {
    assert_seeds_pass(Store::Timestamped);
}

#[test]
fn seeds_of_the_causal_store_make_progress() {
    assert_seeds_pass(Store::Causal);
}

#[test]
fn seeds_of_the_sibling_store_make_progress() {
    assert_seeds_pass(Store::Sibling);
}

#[test]
fn seeds_of_the_gossip_store_make_progress() {
    assert_seeds_pass(Store::Gossip);
}

#[test]
#[ignore = "takes a minute without optimisation: run `.ci/full campaigns`"]
fn plans_that_long_campaigns_have_found_pass() {
    let seeds = [
        (Store::Causal, 30_545),
        (Store::Causal, 30_762),
        (Store::Causal, 30_959),
        (Store::Majority, 31_163),
        (Store::Sibling, 30_493),
        (Store::Sibling, 11_752),
        (Store::Timestamped, 31_766),
        (Store::Timestamped, 21_841),
    ];
    assert_all_pass(seeds.map(|(store, seed)| Plan::draw(store, seed)));
}

/// One such value fills the least room of its link, which the other nodes' pushes keep full for seconds.
#[test]
fn small_forwarded_writes_succeed_beside_values_of_50_kb_on_slow_links() {
    assert_all_pass([71, 78, 5_036].map(|seed| Plan::draw_uneven(Store::Causal, seed)));
}

/// The value takes a second on each of two links, so a second copy for the epoch would come too late.
#[test]
fn first_large_write_to_a_replica_is_forwarded_once() {
    let plan = Plan::draw_uneven(Store::Causal, 5_051);
    assert_all_pass([plan.seed, 0, 1, 2].map(|seed| Plan { seed, ..plan }));
}

/// The slow node's write loses to a plain one, and its next event meets a fence.
#[test]
fn slow_write_ends_in_three_rounds_beside_both_plain_and_atomic_writers() {
    let seeds = [7_038, 7_199, 7_447, 15_089, 16_765];
    assert_all_pass(seeds.map(|seed| Plan::draw_uneven(Store::Majority, seed)));
}

/// Both plain writers would take the same Lamport timestamp.
#[test]
fn linearizable_write_is_not_preempted_beside_both_plain_and_atomic_writers() {
    let seeds = [9_124, 10_378, 16_349];
    assert_all_pass(seeds.map(|seed| Plan::draw_uneven(Store::Majority, seed)));
}

#[test]
fn slow_ballot_completes_beside_plain_writers_and_faster_ballots() {
    let seeds = [9_102, 16_274, 43_989, 44_757];
    assert_all_pass(seeds.map(|seed| Plan::draw_uneven(Store::Majority, seed)));
}

#[test]
fn confirmed_writes_survive_the_departure_of_any_nodes() {
    let seeds = std::env::var("DEPARTURE_SEEDS").map_or(2, |it| it.parse().expect("a number"));
    assert_all_pass((0..seeds).flat_map(|seed| {
        let trouble = Trouble::Departures([0, 300, 3_000][seed as usize % 3]);
        Store::ALL.map(|store| Plan {
            seed,
            nodes: 3 + (seed % 7) as u32,
            commit_ms: seed % 2 * 20,
            ..Plan::new(store, 8, 16_000, trouble)
        })
    }));
}

#[test]
fn overloaded_stores_keep_working_and_recover() {
    assert_all_pass(Store::ALL.map(|store| Plan::new(store, 8, 16_000, Trouble::Writes(15))));
}

#[test]
fn overload_of_forwarded_large_reads_does_not_flood_the_way_back() {
    assert_all_pass([Plan::new(Store::Causal, 50, 1 << 20, Trouble::Reads(15))]);
}

#[test]
fn forwarded_write_that_waits_at_its_replica_is_not_sent_to_another() {
    assert_all_pass([Plan {
        latency_ms: 10,
        commit_ms: 2,
        ..Plan::new(Store::Timestamped, 2, 16_000, Trouble::Writes(30))
    }]);
}

#[test]
fn nodes_do_not_forward_a_large_value_to_each_replica_at_once() {
    assert_all_pass([
        Plan {
            seed: 2_657,
            level: Level::Quorum,
            nodes: 4,
            latency_ms: 10,
            commit_ms: 20,
            ..Plan::new(Store::Causal, 2, 100_000, Trouble::Writes(20))
        },
        Plan {
            seed: 2_161,
            values: Values::Register,
            level: Level::Linearizable,
            nodes: 9,
            ..Plan::new(Store::Causal, 8, 1 << 20, Trouble::Writes(20))
        },
    ]);
}

#[test]
fn replica_with_half_the_rate_fails_no_quorum_write() {
    assert_all_pass([Plan {
        seed: 84,
        values: Values::Table,
        level: Level::Quorum,
        nodes: 4,
        commit_ms: 20,
        ..Plan::new(Store::Sibling, 2, 100_000, Trouble::SlowLink)
    }]);
}

/// C4.
#[test]
fn requests_avoid_a_slow_replica() {
    let troubles = [Trouble::SlowDisk(3_000), Trouble::SlowLink, Trouble::Pause];
    assert_all_pass(troubles.map(|trouble| Plan::new(Store::Causal, 20, 16_000, trouble)));
}

/// The forwarding node has sent nothing to the replica since that became slow.
#[test]
fn first_write_after_a_pause_avoids_a_slow_replica() {
    assert_all_pass([Plan {
        seed: 448,
        nodes: 7,
        ..Plan::new(Store::Timestamped, 8, 100_000, Trouble::SlowLink)
    }]);
}

#[test]
fn writes_do_not_return_to_a_slow_replica_while_another_has_a_late_reply() {
    assert_all_pass([Plan::draw(Store::Causal, 10_730)]);
}

/// The slow replica's link is calm for a moment, until all its partitions compare their data.
#[test]
fn writes_do_not_fail_beside_a_slow_replica_that_catches_up() {
    let plan = Plan {
        level: Level::Quorum,
        ..Plan::new(Store::Causal, 20, 8_000, Trouble::SlowLink)
    };
    assert_all_pass([plan, Plan::draw(Store::Causal, 0)]);
}

#[test]
fn write_avoids_a_stalled_replica_although_the_others_take_long_for_large_values() {
    assert_all_pass([Plan::draw(Store::Causal, 20_614)]);
}

#[test]
fn sloppy_write_leaves_a_replica_that_turns_out_to_be_slow() {
    assert_all_pass([6_263, 6_640].map(|seed| Plan::draw(Store::Timestamped, seed)));
}

#[test]
fn replica_that_is_slow_is_left_although_the_others_are_not_fast() {
    assert_all_pass([Plan {
        seed: 3_697,
        values: Values::Register,
        nodes: 4,
        ..Plan::new(Store::Causal, 2, 100_000, Trouble::SlowDisk(1_000))
    }]);
}

#[test]
fn forwarded_sloppy_read_beside_a_slow_replica_replies_in_time() {
    assert_all_pass([Plan {
        seed: 182,
        nodes: 4,
        latency_ms: 10,
        ..Plan::new(Store::Timestamped, 50, 100_000, Trouble::SlowDisk(3_000))
    }]);
}

/// Each read waits for the slow replica for longer than a span, so its room cannot grow.
#[test]
fn large_sloppy_reads_beside_a_slow_replica_do_not_wait_for_each_other() {
    assert_all_pass([178, 187, 217, 1_196].map(|seed| Plan::draw(Store::Timestamped, seed)));
}

#[test]
fn forwarded_reads_that_query_replicas_start_at_the_pace_of_their_replies() {
    assert_all_pass([Plan {
        seed: 115,
        nodes: 4,
        commit_ms: 2,
        ..Plan::new(Store::Timestamped, 2, 16_000, Trouble::Reads(30))
    }]);
}

#[test]
fn node_forwards_no_more_reads_than_replies_can_return() {
    assert_all_pass([10_867, 118].map(|seed| Plan::draw(Store::Causal, seed)));
}

/// Each query and its reply would wait behind the values that the links carry back.
#[test]
fn overload_of_sloppy_reads_fills_slow_links() {
    assert_all_pass([1_167, 1_227].map(|seed| Plan::draw(Store::Timestamped, seed)));
}

#[test]
fn first_calls_of_a_distant_crowd_are_not_refused() {
    let seeds = [
        (Store::Causal, 101),
        (Store::Causal, 170),
        (Store::Timestamped, 153),
    ];
    assert_all_pass(seeds.map(|(store, seed)| Plan::draw_uneven(store, seed)));
}

#[test]
fn node_with_concurrent_values_catches_up_under_writes() {
    let gossip = Plan {
        values: Values::MultiValue,
        nodes: 3,
        ..Plan::new(Store::Gossip, 8, 1_000, Trouble::Wipe)
    };
    let quorum = Plan {
        level: Level::Quorum,
        nodes: 3,
        ..Plan::new(Store::Sibling, 8, 1_000, Trouble::Wipe)
    };
    assert_all_pass([gossip, quorum]);
}

#[test]
fn gossip_node_with_slow_commits_catches_up_on_a_fast_link() {
    let cases = [
        (30_341, Values::Causal, 3, Trouble::Wipe),
        (30_630, Values::Lww, 6, Trouble::Absence),
    ];
    assert_all_pass(cases.map(|(seed, values, nodes, trouble)| Plan {
        seed,
        values,
        nodes,
        latency_ms: 1,
        commit_ms: 20,
        ..Plan::new(Store::Gossip, 1_000, 1 << 20, trouble)
    }));
}

#[test]
fn large_pushes_that_small_ones_have_overtaken_are_not_fetched_again() {
    assert_all_pass([Plan {
        seed: 32_338,
        values: Values::Causal,
        nodes: 6,
        latency_ms: 1,
        commit_ms: 0,
        excuses_bursts: true,
        ..Plan::new(Store::Gossip, 8, 1 << 20, Trouble::Writes(1))
    }]);
}

#[test]
fn distant_node_catches_up_at_the_rate_that_the_writes_leave() {
    let plans = Store::ALL.into_iter().flat_map(|store| {
        [(false, 100, 50_000), (true, 200, 200_000)].map(|(is_wiped, mbit, bytes)| Plan {
            nodes: 3,
            latency_ms: 75,
            ..Plan::new(store, mbit, bytes, Trouble::Backlog { is_wiped })
        })
    });
    assert_all_pass(plans);
}

#[test]
fn reply_is_not_taken_for_that_to_a_request_during_the_absence() {
    assert_all_pass([Plan {
        seed: 424,
        values: Values::Table,
        nodes: 6,
        commit_ms: 2,
        ..Plan::new(Store::Sibling, 2, 16_000, Trouble::Absence)
    }]);
}

#[test]
fn pipelining_client_is_not_refused_after_a_stall() {
    let forwarding = Plan {
        seed: 4_814,
        level: Level::Linearizable,
        nodes: 9,
        latency_ms: 40,
        commit_ms: 20,
        ..Plan::new(Store::Causal, 50, 100_000, Trouble::Pipeline)
    };
    assert_all_pass([
        Plan::new(Store::Majority, 50, 100_000, Trouble::Pipeline),
        forwarding,
    ]);
}

/// If a large push took the room of a forwarded write, that write would be held and then dropped.
#[test]
fn push_leaves_the_room_of_a_forwarded_write() {
    assert_all_pass([1_152, 1_166, 1_188].map(|seed| Plan::draw(Store::Causal, seed)));
}

/// Returns plans in which a client of a slow node competes with the `fast` clients of others.
fn contests(values: Values, slow: Writer, fast: [Option<Writer>; 2]) -> [Plan; 3] {
    [(3, 0, 10, 0), (3, 40, 1, 20), (5, 100, 1, 0)].map(
        |(nodes, distance_ms, commit_ms, pause_ms)| {
            let contest = Contest {
                slow,
                distance_ms,
                commit_ms,
                fast,
                pause_ms,
            };
            Plan {
                values,
                nodes,
                commit_ms: 1,
                ..Plan::new(Store::Majority, 200, 64, Trouble::OneKey(contest))
            }
        },
    )
}

/// A4.
#[test]
fn plain_write_through_a_slow_node_ends_beside_faster_plain_writes() {
    let fast = [Some(Writer::Plain), None];
    assert_all_pass(contests(Values::Lww, Writer::Plain, fast));
    assert_all_pass(contests(Values::Register, Writer::Plain, fast));
}

#[test]
fn plain_write_through_a_slow_node_gets_a_turn_between_ballots() {
    let fast = [Some(Writer::Atomic); 2];
    assert_all_pass(contests(Values::Register, Writer::Plain, fast));
}

#[test]
fn ballot_of_a_slow_node_gets_a_turn_beside_faster_writers() {
    for writer in [Writer::Plain, Writer::Atomic] {
        let fast = [Some(writer), None];
        assert_all_pass(contests(Values::Register, Writer::Atomic, fast));
    }
}

/// B3.
#[test]
fn sloppy_read_sees_a_confirmed_write_while_the_links_are_full() {
    assert_all_pass([(3, 8), (5, 64)].map(|(nodes, clients)| Plan {
        nodes,
        ..Plan::new(Store::Timestamped, 8, 16_000, Trouble::Crowd(clients))
    }));
}

#[test]
fn clients_that_await_their_calls_are_not_refused() {
    let stores = [Store::Timestamped, Store::Causal];
    assert_all_pass(stores.map(|store| {
        let mut plan = Plan::new(store, 8, 16_000, Trouble::Crowd(128));
        if store == Store::Causal {
            plan.level = Level::Quorum;
        }
        plan
    }));
}

#[test]
fn small_requests_succeed_soon_after_the_links_narrow() {
    assert_all_pass(
        [(Store::Majority, 3), (Store::Causal, 5)].map(|(store, nodes)| Plan {
            nodes,
            level: Level::Quorum,
            ..Plan::new(store, 200, 50_000, Trouble::Narrowing(200))
        }),
    );
}

#[test]
fn small_requests_succeed_beside_an_overload_with_values_of_any_size() {
    assert_all_pass([4_000, 50_000, 200_000].map(|bytes| Plan {
        nodes: 3,
        ..Plan::new(Store::Majority, 10, bytes, Trouble::MixedSizes)
    }));
}
