//! Nodes that are real processes, each in a network of its own, under load from real clients while faults strike.
//!
//! What clients saw is recorded and judged by the checkers of `replica`: registers are linearizable, sessions
//! keep their guarantees, siblings neither vanish nor come back. Beside that, no acknowledged write is lost,
//! nothing that was deleted comes back, increments and members are all there, and after quiet all nodes are
//! equal. On every commit a slice of this runs: kills, restarts, a scenario, partitioned keys, tokens, garbage of a peer. `tests/faults`
//! runs the rest, and as much of it as it is told. A seed is printed with
//! the command that draws the same faults again; what the machine does between them differs from run to run.
//!
//! Each fault counts its effects, such as dropped packets. A fault that had no effect is injected
//! again, up to twenty times, and then the test fails.
//!
//! `porcupine-rs` checks the registers a second time, together with the counts that `DEL` returns.
//!
//! The nodes are `replicad` servers, except in [`mod@stores`], which tests the stores of `replica-runtime`.

/// Lists functions with their names.
macro_rules! tests {
    ($($test:ident,)*) => { &[$((stringify!($test), $test)),*] };
}

mod bites;
mod causal;
mod cluster;
#[expect(dead_code, reason = "the process tests use the other helpers")]
#[path = "../common/mod.rs"]
mod common;
mod crowd;
mod deletes;
mod faults;
mod history;
mod ledger;
mod liar;
mod load;
mod metrics;
#[path = "../common/needs.rs"]
mod needs;
mod one_server;
mod porcupine;
mod races;
mod raw;
mod relay;
mod replies;
mod rounds;
mod scenarios;
mod siblings;
mod stores;
mod talk;
mod world;

use cluster::{Plan, STORAGE};
use deletes::concurrent_dels_count_a_key_once;
use faults::Fault;
use load::Work;
use one_server::{
    far_node_follows_every_acknowledged_write,
    hash_that_replaces_a_string_survives_a_concurrent_expire,
    lock_has_one_holder_and_gives_no_error, random_commands_through_all_nodes_agree_with_redis,
};
use races::set_nx_never_has_two_winners;
use replica::{ClockKind, Config};
use replies::{
    concurrent_writes_of_several_keys_leave_no_mix, replies_are_linearizable,
    replies_are_linearizable_among_five,
    transaction_of_two_types_is_atomic_beside_a_client_of_its_node,
};
use rounds::play;
use scenarios::{play_on_processes, play_with};
use stores::{
    crowd_is_not_refused_and_hides_no_confirmed_write,
    distant_node_refills_at_the_rate_of_its_link, empty_node_catches_up_under_writes,
    gossip_cluster_forms_heals_and_outlasts_all_its_nodes,
    host_with_a_bridge_publishes_the_address_that_remote_nodes_reach,
    node_behind_a_firewall_learns_why_it_cannot_sync,
    overload_completes_work_and_ends_with_its_cause, pipelining_client_outlasts_a_stall,
    seed_behind_nat_is_reached_where_it_has_replied,
    service_keeps_its_state_through_deploys_kills_partitions_and_a_wrong_clock,
    slow_node_fails_no_request_through_the_others, slow_writer_of_a_busy_key_completes_its_writes,
    small_requests_succeed_soon_after_the_links_narrow,
    small_writes_succeed_beside_an_overload_with_larger_ones, stores,
    upgrade_of_stores_loses_nothing, writes_survive_a_shutdown_behind_a_slow_link,
    writes_survive_the_shutdown_of_all_but_a_few_nodes,
    wrong_clock_stops_timestamps_that_would_hide_later_writes,
};
use system_tests::scenario::config;
use system_tests::scenarios as data;

/// `cargo test` runs these.
const SHORT: &[(&str, fn())] = tests![
    kills,
    a_full_disk_refuses_writes_and_serves_reads,
    the_worked_scenario,
    b8_data_survives_restarts,
    c1_c6_c7_keys_are_partitioned_over_processes,
    c2_c7_a_token_goes_from_process_to_process,
    c4_requests_go_on_without_some_processes,
    garbage_of_a_peer_harms_nobody,
    c7_a_node_that_comes_back_gets_what_it_missed,
    set_nx_never_has_two_winners,
    concurrent_dels_count_a_key_once,
    replies_are_linearizable,
    concurrent_writes_of_several_keys_leave_no_mix,
    transaction_of_two_types_is_atomic_beside_a_client_of_its_node,
    far_node_follows_every_acknowledged_write,
    hash_that_replaces_a_string_survives_a_concurrent_expire,
    lock_has_one_holder_and_gives_no_error,
];

/// `tests/faults` also runs these.
const LONG: &[(&str, fn())] = tests![
    kills_with_tls,
    kills_between_syncs,
    kills_among_five,
    replies_are_linearizable_among_five,
    networks,
    processes,
    damaged_stores,
    disks,
    delays,
    disks_among_five,
    clocks,
    siblings,
    scenarios_of_system_a,
    scenarios_of_system_b,
    scenarios_of_system_c,
    c5_large_values_and_a_thousand_clients,
    busy_clients_get_all_answers,
    contexts_with_invented_events_lose_nothing,
    a_former_life_is_refused,
    lies_of_a_peer_harm_nobody_for_long,
    scenarios_of_system_d,
    c3_the_last_writer_wins_whatever_the_clocks_say,
    random_commands_through_all_nodes_agree_with_redis,
    stores,
    overload_completes_work_and_ends_with_its_cause,
    slow_node_fails_no_request_through_the_others,
    empty_node_catches_up_under_writes,
    distant_node_refills_at_the_rate_of_its_link,
    pipelining_client_outlasts_a_stall,
    crowd_is_not_refused_and_hides_no_confirmed_write,
    slow_writer_of_a_busy_key_completes_its_writes,
    small_requests_succeed_soon_after_the_links_narrow,
    small_writes_succeed_beside_an_overload_with_larger_ones,
    upgrade_of_stores_loses_nothing,
    gossip_cluster_forms_heals_and_outlasts_all_its_nodes,
    writes_survive_a_shutdown_behind_a_slow_link,
    writes_survive_the_shutdown_of_all_but_a_few_nodes,
    host_with_a_bridge_publishes_the_address_that_remote_nodes_reach,
    node_behind_a_firewall_learns_why_it_cannot_sync,
    seed_behind_nat_is_reached_where_it_has_replied,
    wrong_clock_stops_timestamps_that_would_hide_later_writes,
    service_keeps_its_state_through_deploys_kills_partitions_and_a_wrong_clock,
];

/// These tests set the clocks of nodes.
const NEED_FAKETIME: [&str; 3] = [
    "clocks",
    "c3_the_last_writer_wins_whatever_the_clocks_say",
    "wrong_clock_stops_timestamps_that_would_hide_later_writes",
];

fn main() {
    let trial = |&(name, test): &(&'static str, fn())| {
        needs::trial(name, move || {
            if NEED_FAKETIME.contains(&name) && cluster::faketime().is_none() {
                return Err("faketime is not installed".into());
            }
            world::isolated(name, test)
        })
    };
    let long = LONG.iter().map(|test| trial(test).with_ignored_flag(true));
    let models = [porcupine::tests::ALL, stores::model::tests::ALL];
    let of_model = models.into_iter().flatten().map(|&(name, test)| {
        needs::trial(name, move || {
            test();
            Ok(())
        })
    });
    let trials = of_model.chain(SHORT.iter().map(trial)).chain(long);
    let mut arguments = libtest_mimic::Arguments::from_args();
    // Two clusters at once would only slow each other down.
    arguments.test_threads = Some(1);
    libtest_mimic::run(&arguments, trials.collect()).exit()
}

/// C2, among all else that is judged.
fn kills() {
    play("kills", Plan::default(), Work::ByTime, &[Fault::Kill], 3);
}

/// Nodes that know each other by certificates.
fn kills_with_tls() {
    let plan = Plan {
        has_tls: true,
        ..Plan::default()
    };
    let faults = &[Fault::Kill, Fault::Isolate];
    play("kills_with_tls", plan, Work::ByTime, faults, 2);
}

/// What a killed node has not synced is lost there, and nowhere else.
fn kills_between_syncs() {
    let plan = Plan {
        storage: format!("{STORAGE}\nsync = \"interval\""),
        ..Plan::default()
    };
    let faults = &[Fault::Kill];
    play("kills_between_syncs", plan, Work::ByTime, faults, 3);
}

/// Three of five nodes hold a key, so that the others forward.
fn kills_among_five() {
    let plan = Plan {
        nodes: 5,
        owners: Some(3),
        ..Plan::default()
    };
    let faults = &[Fault::Kill, Fault::Isolate, Fault::WipeAll];
    play("kills_among_five", plan, Work::ByTime, faults, 3);
}

/// C2, among all else that is judged.
fn networks() {
    const FAULTS: &[Fault] = &[
        Fault::Isolate,
        Fault::CutOneWay,
        Fault::Cut,
        Fault::Lose,
        Fault::Slow,
    ];
    play("networks", Plan::default(), Work::ByTime, FAULTS, 5);
}

/// C2, among all else that is judged.
fn processes() {
    const FAULTS: &[Fault] = &[Fault::Pause, Fault::Stop, Fault::WipeAll];
    play("processes", Plan::default(), Work::ByTime, FAULTS, 3);
}

/// C2, among all else that is judged.
fn damaged_stores() {
    const FAULTS: &[Fault] = &[Fault::Flip, Fault::Tear, Fault::Wipe];
    play("damaged_stores", Plan::default(), Work::ByTime, FAULTS, 3);
}

fn disks() {
    play("disks", Plan::with_disks(), Work::ByTime, &[Fault::Fill], 2);
}

fn delays() {
    let plan = Plan {
        has_relays: true,
        ..Plan::default()
    };
    play("delays", plan, Work::ByTime, &[Fault::Delay], 3);
}

/// Writes are forwarded to owners that have no room.
fn disks_among_five() {
    let plan = Plan {
        nodes: 5,
        owners: Some(3),
        ..Plan::with_disks()
    };
    play("disks_among_five", plan, Work::ByTime, &[Fault::Fill], 3);
}

fn a_full_disk_refuses_writes_and_serves_reads() {
    faults::a_full_disk_refuses_writes_and_serves_reads();
}

/// C2, among all else that is judged.
fn clocks() {
    let plan = Plan {
        has_clocks: true,
        ..Plan::default()
    };
    play("clocks", plan, Work::ByTime, &[Fault::Clock], 3);
}

/// C7, among all else that is judged.
fn siblings() {
    const FAULTS: &[Fault] = &[
        Fault::Isolate,
        Fault::Kill,
        Fault::WipeAll,
        Fault::Cut,
        Fault::Pause,
    ];
    let plan = Plan {
        store: "conflict = \"siblings\"".into(),
        ..Plan::default()
    };
    play("siblings", plan, Work::Siblings, FAULTS, 3);
}

/// The scenario that goes through everything once, on every commit.
fn the_worked_scenario() {
    play_on_processes(3, 20, &data::worked());
}

/// A2 to A6 and A9: what the scenarios show on threads and in the simulator, processes show.
fn scenarios_of_system_a() {
    /// Nodes compare what they know all the time, or never.
    const OFTEN_MS: u64 = 20;
    const NEVER_MS: u64 = 3_600_000;
    play_on_processes(3, OFTEN_MS, &data::worked());
    play_on_processes(3, OFTEN_MS, &data::copies(3));
    play_on_processes(3, OFTEN_MS, &data::failures(3));
    play_on_processes(3, OFTEN_MS, &data::equal_times("x", "y"));
    play_on_processes(3, OFTEN_MS, &data::equal_times("y", "x"));
    play_on_processes(3, OFTEN_MS, &data::higher_times());
    play_on_processes(3, OFTEN_MS, &data::silent_node(3));
    play_on_processes(3, NEVER_MS, &data::lagging_write());
    play_on_processes(3, NEVER_MS, &data::lagging_delete());
    play_on_processes(3, NEVER_MS, &data::lagging_read());
    play_on_processes(5, OFTEN_MS, &data::without_a_majority());
}

/// B2 to B5 and B10: the same of the caller's timestamps.
fn scenarios_of_system_b() {
    let callers = |nodes| Config {
        clock: ClockKind::Caller,
        ..config(nodes, 20)
    };
    for steps in data::timestamps() {
        play_with(&callers(3), &steps);
    }
    play_with(&callers(3), &data::timestamps_and_a_failure());
    play_with(&callers(5), &data::timestamps_on_two_sides());
    let half = Config {
        write_quorum: 2,
        read_quorum: 3,
        ..callers(4)
    };
    play_with(&half, &data::timestamps_of_half_the_nodes());
    play_with(&callers(3), &data::timestamps_behind_a_horizon());
}

/// C2, C3, C7: the same of sessions.
fn scenarios_of_system_c() {
    for steps in data::sessions() {
        play_on_processes(3, 20, &steps);
    }
}

/// B8.
fn b8_data_survives_restarts() {
    causal::data_survives_restarts();
}

/// C1, C6, C7.
fn c1_c6_c7_keys_are_partitioned_over_processes() {
    causal::keys_are_partitioned_over_processes();
}

/// C2, C7.
fn c2_c7_a_token_goes_from_process_to_process() {
    causal::a_token_goes_from_process_to_process();
}

/// C4.
fn c4_requests_go_on_without_some_processes() {
    causal::requests_go_on_without_some_processes();
}

/// C5.
fn c5_large_values_and_a_thousand_clients() {
    causal::large_values_and_a_thousand_clients();
}

fn busy_clients_get_all_answers() {
    crowd::busy_clients_get_all_answers();
}

fn garbage_of_a_peer_harms_nobody() {
    liar::garbage_harms_nobody();
}

fn contexts_with_invented_events_lose_nothing() {
    liar::invented_events_lose_nothing();
}

fn a_former_life_is_refused() {
    liar::a_former_life_is_refused();
}

fn lies_of_a_peer_harm_nobody_for_long() {
    liar::lies_harm_nobody_for_long();
}

fn scenarios_of_system_d() {
    siblings::play_all();
}

/// C7.
fn c7_a_node_that_comes_back_gets_what_it_missed() {
    causal::a_node_that_comes_back_gets_what_it_missed();
}

/// C3.
fn c3_the_last_writer_wins_whatever_the_clocks_say() {
    causal::the_last_writer_wins_whatever_the_clocks_say();
}
