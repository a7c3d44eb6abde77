//! The requirement scenarios of the five stores, over TCP and on disk.

mod drivers;
mod nodes;

use replica::Lww;
use replica_runtime::stores::{Causal, Gossip, Majority, Timestamped};
use replica_runtime::{Builder, Value};
use system_tests::scenario::{self, Step};
use system_tests::{scenarios, siblings};

use drivers::{Registers, WithClocks};
use nodes::Nodes;

/// An interval that no scenario outlasts.
const NEVER_MS: u64 = 3_600_000;

fn play_with<V: Value<Policy = Lww>>(
    nodes: u32,
    steps: &[Step],
    configure: fn(u32, Builder) -> Builder,
) {
    let mut driver = Registers::new(Nodes::<V>::start(nodes, configure));
    scenario::play(&mut driver, steps).unwrap_or_else(|error| panic!("{error}"));
}

/// Plays a scenario with every key on every node.
fn play<V: Value<Policy = Lww>>(nodes: u32, steps: &[Step]) {
    play_with::<V>(nodes, steps, |nodes, builder| {
        builder.replication_factor(nodes)
    });
}

/// A2, A5, A6, A8, A9.
#[test]
fn majority_store_survives_failures() {
    for steps in [
        scenarios::copies(3),
        scenarios::failures(3),
        scenarios::silent_node(3),
        scenarios::worked(),
    ] {
        play::<Majority>(3, &steps);
    }
}

/// A3.
#[test]
fn majority_store_reports_a_missing_majority() {
    play::<Majority>(5, &scenarios::without_a_majority());
}

/// A4.
#[test]
fn majority_store_orders_writes_by_lamport_time() {
    play::<Majority>(3, &scenarios::equal_times("x", "y"));
    play::<Majority>(3, &scenarios::equal_times("y", "x"));
    play::<Majority>(3, &scenarios::higher_times());
    for steps in [
        scenarios::lagging_write(),
        scenarios::lagging_delete(),
        scenarios::lagging_read(),
    ] {
        play_with::<Majority>(3, &steps, |_, builder| {
            builder.configure(|config| config.sync_interval_ms = NEVER_MS)
        });
    }
}

/// B2, B3, B4, B10.
#[test]
fn timestamped_store_orders_writes_by_their_timestamps() {
    for steps in scenarios::timestamps() {
        play::<Timestamped>(3, &steps);
    }
    play::<Timestamped>(3, &scenarios::timestamps_behind_a_horizon());
}

/// B2, B5, B10.
#[test]
fn timestamped_store_survives_failures() {
    play::<Timestamped>(3, &scenarios::timestamps_and_a_failure());
    let of_half = scenarios::timestamps_of_half_the_nodes();
    play_with::<Timestamped>(4, &of_half, |nodes, builder| {
        let builder = builder.replication_factor(nodes);
        builder.configure(|config| config.write_quorum = 2)
    });
    play::<Timestamped>(5, &scenarios::timestamps_on_two_sides());
}

/// C2, C3, C7.
#[test]
fn causal_store_keeps_the_session_guarantees() {
    for steps in scenarios::sessions() {
        play::<Causal>(3, &steps);
    }
}

/// D1, D2, D4, D5.
#[test]
fn sibling_store_shows_the_values_and_clocks_of_the_in_process_store() {
    for scenario in siblings::all() {
        let nodes = Nodes::start(scenario.nodes, |_, builder| {
            builder.configure(|config| {
                config.resend_ms = NEVER_MS;
                config.sync_interval_ms = NEVER_MS;
            })
        });
        let played = siblings::play(&mut WithClocks::new(nodes), &scenario);
        played.unwrap_or_else(|error| panic!("{error}"));
    }
}

/// E1, E2, E3, E6.
#[test]
fn gossip_store_converges() {
    for steps in scenarios::gossip() {
        let mut driver = Registers::new(Nodes::<Gossip>::start(6, |_, builder| builder));
        driver.level_clocks();
        scenario::play(&mut driver, &steps).unwrap_or_else(|error| panic!("{error}"));
    }
}
