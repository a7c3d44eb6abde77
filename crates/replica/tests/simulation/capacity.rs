//! The stores on links of limited capacity, with the default timeouts and chunk sizes.
//!
//! A *copy* is the size of the values that a node lacks. All times are virtual.

use bytes::Bytes;
use crdt::Timestamp;
use replica::api::{Gossip, SiblingWrite};
use replica::sim::{Capacity, Shipped, SimConfig, Simulated, Simulation, System};
use replica::{ClockKind, Command, Config, Level, MultiValue, NodeId, Request};
use std::ops::Range;

use super::{sample, sampled_campaign};

const MBIT: u64 = 125_000;
const MIB: usize = 1 << 20;

/// The node that falls behind, and the size of most values.
const BEHIND: NodeId = NodeId(3);
const VALUE_BYTES: usize = 32 << 10;

fn majority(partitions: u32) -> Config {
    Config {
        partitions,
        ..Config::new(NodeId(1), 3)
    }
}

fn gossip() -> Config {
    let mut config = Config::new(NodeId(1), 6);
    config.gossip = Some(Gossip {
        fanout: 5,
        peers: Vec::new(),
    });
    config
}

fn sharded(clock: ClockKind) -> Config {
    Config {
        clock,
        partitions: 20,
        ..Config::new(NodeId(1), 5).with_owners(3)
    }
}

fn start<P: Simulated>(config: Config) -> Simulation<P> {
    let mut config = SimConfig::new(config, 1);
    config.checks_every_step = false;
    Simulation::shipped(config)
}

fn key(number: usize) -> Bytes {
    format!("key {number:012}").into()
}

fn owners<P: Simulated>(simulation: &Simulation<P>, number: usize) -> Vec<NodeId> {
    let placement = simulation.config().placement();
    placement.owners(placement.partition_of(&key(number)))
}

fn put(simulation: &Simulation, number: usize, bytes: usize) -> Command {
    let put = Command::put(key(number), vec![number as u8; bytes].into());
    match simulation.config().clock {
        ClockKind::Caller => put.at(Timestamp(1 + simulation.now_ms())),
        _ => put,
    }
}

fn execute<P: Simulated>(
    simulation: &mut Simulation<P>,
    node: NodeId,
    command: Command<P::Write>,
    level: Level,
) {
    let ticket = simulation.ask(node, Request::new(command, level));
    simulation.wait(ticket).expect("the request succeeds");
}

/// Writes keys through replicas other than `BEHIND`. Returns the size of that node's copy of them.
fn fill(simulation: &mut Simulation, keys: Range<usize>, bytes: usize) -> u64 {
    let mut copy = 0;
    for number in keys {
        let mut writers = owners(simulation, number);
        copy += u64::from(writers.contains(&BEHIND)) * bytes as u64;
        writers.retain(|node| *node != BEHIND);
        let put = put(simulation, number, bytes);
        execute(simulation, writers[number % writers.len()], put, Level::One);
    }
    simulation.run_for(100);
    copy
}

/// Cuts `node` off without telling anyone.
fn isolate<P: Simulated>(simulation: &mut Simulation<P>, node: NodeId) {
    let others: Vec<NodeId> = simulation.node_ids().filter(|id| *id != node).collect();
    simulation.network.partition(&[node], &others);
}

fn entries_of<P: Simulated>(simulation: &Simulation<P>, node: NodeId) -> usize {
    let partitions = simulation.node(node).expect("it runs").partitions();
    partitions
        .map(|(_, partition)| partition.status().entries)
        .sum()
}

fn wipe(simulation: &mut Simulation) {
    simulation.run_for(3_000);
    simulation.fail(BEHIND);
    simulation.recover(BEHIND);
}

/// Heals the network with links of `rate`. Checks that the cluster converges, with at most 1.5
/// times the bytes and the time that `copy` takes, and two seconds to start and to finish.
#[track_caller]
fn assert_catches_up<P: Simulated>(simulation: &mut Simulation<P>, rate: u64, copy: u64) {
    assert_catches_up_with(simulation, Capacity::new(rate), copy);
}

#[track_caller]
fn assert_catches_up_with<P: Simulated>(
    simulation: &mut Simulation<P>,
    capacity: Capacity,
    copy: u64,
) {
    let rate = capacity.link_bytes_per_second;
    simulation.set_capacity(Some(capacity));
    let before = simulation.bytes();
    let has_settled = simulation.settle(2_000 + 1_500 * copy / rate);
    let copies = (simulation.bytes() - before) as f64 / copy as f64;
    assert!(
        has_settled && copies <= 1.5,
        "{copies:.2} copies at {rate} B/s; settled: {has_settled}"
    );
    simulation.check_all();
    assert_eq!(simulation.violations(), Vec::<String>::new());
}

fn assert_empty_node_catches_up(config: &Config, keys: usize, bytes: usize) {
    for mbit in [2, 10, 50] {
        let mut simulation = start(config.clone());
        let copy = fill(&mut simulation, 0..keys, bytes);
        wipe(&mut simulation);
        assert_catches_up(&mut simulation, mbit * MBIT, copy);
    }
}

fn assert_catches_up_after_a_partition(config: Config) {
    let mut simulation = start(config);
    fill(&mut simulation, 0..200, VALUE_BYTES);
    isolate(&mut simulation, BEHIND);
    let copy = fill(&mut simulation, 200..400, VALUE_BYTES);
    simulation.run_for(30_000);
    assert_catches_up(&mut simulation, 2 * MBIT, copy);
}

/// E4.
#[test]
fn empty_gossip_node_is_sent_one_copy() {
    assert_empty_node_catches_up(&gossip(), 128, VALUE_BYTES);
}

/// A7.
#[test]
fn empty_quorum_node_is_sent_one_copy() {
    for partitions in [1, 16] {
        assert_empty_node_catches_up(&majority(partitions), 128, VALUE_BYTES);
    }
}

#[test]
fn empty_node_is_sent_one_copy_of_the_largest_values() {
    for config in [majority(16), gossip()] {
        assert_empty_node_catches_up(&config, 6, MIB);
    }
}

#[test]
fn node_whose_transport_reports_no_progress_measures_its_link() {
    for config in [majority(1), majority(16), gossip()] {
        let mut simulation = start(config);
        let copy = fill(&mut simulation, 0..128, MIB / 8);
        wipe(&mut simulation);
        let mut capacity = Capacity::new(2 * MBIT);
        capacity.reports_progress = false;
        assert_catches_up_with(&mut simulation, capacity, copy);
    }
}

#[test]
fn status_shows_that_a_node_catches_up_and_what_it_has_fetched() {
    for config in [majority(1), gossip()] {
        let mut simulation = start(config);
        // Each entry also has a key and a timestamp.
        let values = fill(&mut simulation, 0..128, VALUE_BYTES);
        let copy = values..values + 128 * 64;
        wipe(&mut simulation);
        simulation.set_capacity(Some(Capacity::new(2 * MBIT)));
        let status =
            |simulation: &Simulation, node| simulation.partition(node).expect("it runs").status();
        while status(&simulation, BEHIND).entries < 128 {
            assert!(status(&simulation, BEHIND).is_catching_up);
            assert!(!status(&simulation, NodeId(1)).is_catching_up);
            assert!(simulation.now_ms() < 60_000);
            simulation.run_for(100);
        }
        simulation.run_for(1_000);
        let done = status(&simulation, BEHIND);
        assert!(!done.is_catching_up);
        assert!(copy.contains(&done.counters.fetched_new_bytes));
        assert_eq!(done.counters.fetched_duplicate_bytes, 0);

        // The network now delivers each reply twice.
        wipe(&mut simulation);
        simulation.set_capacity(None);
        simulation.network.duplication = 1.0;
        simulation.run_for(3_000);
        let counters = status(&simulation, BEHIND).counters;
        assert!(copy.contains(&counters.fetched_new_bytes));
        assert!(counters.fetched_duplicate_bytes >= values);
    }
}

#[test]
fn node_on_a_fast_link_repeats_lost_requests_promptly() {
    let mut config = majority(1);
    config.chunk_bytes = VALUE_BYTES;
    let mut simulation = start(config);
    fill(&mut simulation, 0..100, VALUE_BYTES);
    wipe(&mut simulation);
    // Half of all exchanges fail.
    simulation.network.loss = 0.3;
    simulation.run_for(100_000);
    assert_eq!(entries_of(&simulation, BEHIND), 100);
}

#[test]
fn majority_node_is_sent_one_copy_after_a_long_partition() {
    assert_catches_up_after_a_partition(majority(1));
}

#[test]
fn timestamped_node_is_sent_one_copy_after_a_long_partition() {
    assert_catches_up_after_a_partition(sharded(ClockKind::Caller));
}

#[test]
fn causal_node_is_sent_one_copy_after_a_long_partition() {
    let drift_bound_ms = 60_000;
    assert_catches_up_after_a_partition(sharded(ClockKind::Hybrid { drift_bound_ms }));
}

#[test]
fn gossip_node_is_sent_one_copy_after_a_long_partition() {
    assert_catches_up_after_a_partition(gossip());
}

#[test]
fn sibling_node_is_sent_one_copy_after_a_long_partition() {
    for config in [majority(1), gossip()] {
        let mut simulation = start::<MultiValue>(config);
        isolate(&mut simulation, BEHIND);
        for number in 0..450 {
            let put = SiblingWrite::Put(vec![number as u8; VALUE_BYTES].into());
            let write = Command::write(key(number % 150), put);
            execute(&mut simulation, NodeId(1), write, Level::One);
        }
        simulation.run_for(30_000);
        assert_catches_up(&mut simulation, 2 * MBIT, 150 * VALUE_BYTES as u64);
    }
}

/// Each sibling in a partial reply or a pushed write leaves a causal context for its own key, and
/// every further join visits all of those.
#[test]
fn sibling_node_that_lacks_many_keys_keeps_few_contexts_for_single_keys() {
    for mut config in [majority(1), gossip()] {
        config.chunk_keys = 100;
        config.max_exceptions = 50;
        let is_gossip = config.gossip.is_some();
        let mut simulation = start::<MultiValue>(config);
        isolate(&mut simulation, BEHIND);
        for number in 0..600 {
            if is_gossip && number == 300 {
                simulation.network.heal();
            }
            let write = Command::write(key(number), SiblingWrite::Put("v".into()));
            execute(&mut simulation, NodeId(1), write, Level::One);
        }
        simulation.network.heal();
        for _ in 0..3_000 {
            let status = simulation.partition(BEHIND).expect("it runs").status();
            // One partial reply would leave a hundred.
            assert!(status.exceptions < 100, "{} contexts", status.exceptions);
            simulation.run_for(1);
        }
        assert_eq!(entries_of(&simulation, BEHIND), 600);
    }
}

#[test]
fn node_that_the_logs_no_longer_cover_is_sent_one_copy() {
    for mut config in [majority(1), gossip()] {
        config.max_log_events = 10;
        let mut simulation = start(config);
        isolate(&mut simulation, BEHIND);
        let copy = fill(&mut simulation, 0..200, VALUE_BYTES);
        simulation.run_for(30_000);
        assert_catches_up(&mut simulation, 2 * MBIT, copy);
    }
}

#[test]
fn node_is_sent_one_copy_if_the_logs_cover_only_the_first_writer() {
    let mut config = majority(1);
    config.max_log_events = 260;
    let mut simulation = start(config);
    isolate(&mut simulation, BEHIND);
    for (writer, keys, bytes) in [(1, 0..128, VALUE_BYTES), (2, 128..400, 1)] {
        for number in keys {
            let put = put(&simulation, number, bytes);
            execute(&mut simulation, NodeId(writer), put, Level::One);
        }
    }
    simulation.run_for(5_000);
    assert_catches_up(&mut simulation, 2 * MBIT, 128 * VALUE_BYTES as u64);
}

#[test]
fn value_that_was_overwritten_many_times_is_sent_once() {
    let mut simulation = start(majority(1));
    simulation.run_for(2_000);
    isolate(&mut simulation, BEHIND);
    let mut copy = 0;
    for _ in 0..5 {
        copy = fill(&mut simulation, 0..128, VALUE_BYTES);
    }
    assert_catches_up(&mut simulation, 10 * MBIT, copy);
}

#[test]
fn node_of_many_partitions_bounds_its_bytes_in_flight() {
    for keeps_disk in [false, true] {
        let mut config = majority(64);
        config.durable = keeps_disk;
        let mut simulation = start(config);
        simulation.fail(BEHIND);
        fill(&mut simulation, 0..256, MIB / 8);
        // By then the peers have stopped waiting for the node's acknowledgements.
        simulation.run_for(15_000);
        simulation.set_capacity(Some(Capacity::new(2 * MBIT)));
        let before = simulation.bytes();
        simulation.restart(BEHIND);
        simulation.run_for(15_000);

        let arrived = (entries_of(&simulation, BEHIND) * MIB / 8) as u64;
        let in_flight = simulation.bytes() - before - arrived;
        assert!(arrived > 2 * MIB as u64, "{arrived} bytes");
        assert!(
            in_flight < 5 * MIB as u64,
            "{in_flight} bytes; disk: {keeps_disk}"
        );
    }
}

#[test]
fn node_leaves_a_source_that_falls_silent_for_another() {
    let five = |partitions| Config {
        partitions,
        ..Config::new(NodeId(1), 5)
    };
    for config in [five(1), five(16), gossip()] {
        // One of these nodes is the source.
        for silent in (1..=config.nodes).map(NodeId).filter(|id| *id != BEHIND) {
            let mut simulation = start(config.clone());
            let copy = fill(&mut simulation, 0..128, VALUE_BYTES);
            wipe(&mut simulation);
            simulation.set_capacity(Some(Capacity::new(2 * MBIT)));
            simulation.run_for(6_000);
            isolate(&mut simulation, silent);

            // The start and the change of source may take three seconds together.
            simulation.run_for(copy * 1_000 / (2 * MBIT) + 3_000 - 6_000);
            assert_eq!(entries_of(&simulation, BEHIND), 128, "{silent} is silent");
        }
    }
}

#[test]
fn requests_through_the_other_nodes_succeed_while_a_node_catches_up() {
    let mut simulation = start(majority(16));
    let copy = fill(&mut simulation, 0..256, VALUE_BYTES);
    wipe(&mut simulation);
    simulation.set_capacity(Some(Capacity::new(2 * MBIT)));
    let before = simulation.bytes();
    for number in 0..400 {
        let put = put(&simulation, 1_000 + number, 64);
        execute(
            &mut simulation,
            NodeId(1 + number as u32 % 2),
            put,
            Level::Quorum,
        );
        simulation.run_for(100);
    }
    assert!(simulation.settle(2_000));
    let sent = simulation.bytes() - before;
    assert!(sent < copy * 3 / 2, "{sent} bytes for {copy}");
}

/// B5.
#[test]
fn hinted_writes_reach_their_replicas_at_a_bounded_cost() {
    let mut config = sharded(ClockKind::Caller);
    config.partitions = 1;
    let mut simulation = start(config);
    let replicas = owners(&simulation, 0);
    for away in &replicas[1..] {
        isolate(&mut simulation, *away);
        simulation.hint(replicas[0], *away, false);
    }
    for number in 0..100 {
        let put = put(&simulation, number, VALUE_BYTES);
        execute(&mut simulation, replicas[0], put, Level::Sloppy);
    }
    simulation.run_for(5_000);

    simulation.set_capacity(Some(Capacity::new(2 * MBIT)));
    let before = simulation.bytes();
    assert!(simulation.settle(60_000));
    // Each of the two replicas gets a value from the third replica and from the stand-in. If it
    // gets the hint first, it issues a write, which the two other replicas get.
    let copies = (simulation.bytes() - before).div_ceil(100 * VALUE_BYTES as u64);
    assert!(copies <= 2 * (2 + 2), "{copies} copies");
    for number in 0..100 {
        for (node, cell) in simulation.held(&key(number)) {
            assert!(
                cell.value() == Some(&vec![number as u8; VALUE_BYTES].into()),
                "{node}"
            );
        }
    }
}

/// C5.
#[test]
fn largest_value_crosses_each_slow_link_once() {
    let mut simulation = start(sharded(ClockKind::Lamport));
    simulation.set_capacity(Some(Capacity::new(10 * MBIT)));
    for number in 0..10 {
        let replicas = owners(&simulation, number);
        let outsider = simulation.node_ids().find(|id| !replicas.contains(id));
        let outsider = outsider.expect("two nodes are not replicas");
        let put = put(&simulation, number, MIB);
        execute(&mut simulation, outsider, put, Level::Quorum);
        execute(
            &mut simulation,
            outsider,
            Command::get(key(number)),
            Level::Quorum,
        );
    }
    // A value goes to three replicas, and back to the reader.
    let copies = simulation.bytes() as f64 / (10 * 4 * MIB) as f64;
    assert!(copies < 1.25, "{copies:.2} copies");
}

#[test]
fn cluster_under_five_times_its_capacity_keeps_completing_requests_and_recovers() {
    /// Starts a write every `interval_ms` for `seconds`, and counts those that succeed meanwhile.
    fn offer(simulation: &mut Simulation, interval_ms: u64, seconds: u64) -> u64 {
        let mut tickets = Vec::new();
        for _ in 0..seconds * 1_000 / interval_ms {
            let put = put(simulation, simulation.now_ms() as usize, 4_000);
            tickets.push(simulation.ask(NodeId(1), Request::new(put, Level::Quorum)));
            simulation.run_for(interval_ms);
        }
        let replies = tickets
            .into_iter()
            .filter_map(|ticket| simulation.take_reply(ticket));
        replies.filter(Result::is_ok).count() as u64
    }

    for partitions in [1, 16] {
        // A link carries 50 writes per second, and little more.
        let mut simulation = start(majority(partitions));
        simulation.set_capacity(Some(Capacity::new(220_000)));
        assert!(offer(&mut simulation, 20, 4) >= 4 * 45);

        let completed = offer(&mut simulation, 4, 40);
        assert!(
            completed >= 40 * 50 * 8 / 10,
            "{completed} with {partitions} partitions"
        );

        // The queue takes three seconds, and a busy replica suspends its anti-entropy for ten.
        assert!(simulation.settle(15_000));
        assert_eq!(offer(&mut simulation, 100, 4), 40);
    }
}

#[test]
fn first_seeds_of_every_store_pass_with_limited_capacity() {
    for system in System::ALL {
        let mut shipped = Shipped::new(sampled_campaign(system));
        shipped.limited = Some(true);
        for seed in sample(0..2, 0..20) {
            let (report, _) = shipped.record_seed(seed);
            assert!(report.violations.is_empty(), "{report}");
            assert!(report.to_string().contains(" --limited --seeds"));
        }
    }
}
