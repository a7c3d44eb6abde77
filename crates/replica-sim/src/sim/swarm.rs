//! Draws a cluster, its faults and its actions from a seed.

use bytes::Bytes;
use rand::RngExt as _;
use rand::rngs::ChaCha8Rng;
use rand::seq::IndexedRandom as _;

use super::campaign::{Campaign, GOSSIPING};
use super::network::Network;
use super::oracle::Simulated;
use super::player::{self, Player};
use super::schedule::{Schedule, Step};
use super::simulation::{SimConfig, Simulation};
use super::system::System;
use crate::storage::CommitFault;
use replica_proto::api::{ClockKind, Config, Gossip, Lww, NodeId};

/// The faults that a run enables.
#[derive(Debug, Default)]
pub(super) struct Faults {
    pub(super) partitions: bool,
    pub(super) crashes: bool,
    skew: bool,
    durable: bool,
    /// Reachability hints, which may be wrong.
    hints: bool,
    /// Bursts of operations on one key, which provoke races.
    hot_spot: bool,
    /// Commits that fail or are torn, and disks that are rolled back.
    pub(super) disks: bool,
    /// Writes with idempotency keys, and their retries.
    retries: bool,
    /// Nodes that pause, and clocks that stand still.
    stalls: bool,
    /// Entries that are lost silently, and machines and disks that come back after they were replaced.
    mishaps: bool,
}

impl Faults {
    /// Returns no faults, with all operations on one key.
    pub(super) fn only_contention() -> Self {
        Self {
            hot_spot: true,
            ..Self::default()
        }
    }
}

/// Draws the cluster and the faults: swarm style, so that some runs have one fault in abundance.
pub(super) fn draw(seed: u64, campaign: &Campaign) -> (Schedule, Faults) {
    let smallest = SimConfig::new(Config::new(NodeId(1), 3), seed);
    let mut simulation = Simulation::<Lww>::new(smallest);
    let rng = simulation.rng();
    let drawn = pick(rng, &[3, 3, 3, 5, 5, 7]);
    let nodes = campaign.nodes.unwrap_or(match campaign.system {
        System::Gossip => GOSSIPING,
        _ => drawn,
    });
    let mut config = Config::new(NodeId(1), nodes);
    config.clock = if rng.random_bool(0.5) {
        ClockKind::Lamport
    } else {
        ClockKind::Hybrid {
            drift_bound_ms: pick(rng, &[50, 60_000]),
        }
    };
    config.request_timeout_ms = pick(rng, &[300, 2_000]);
    config.resend_ms = pick(rng, &[20, 200]);
    config.audit_interval_ms = 1_000;
    config.sync_interval_ms = pick(rng, &[50, 300, 2_000]);
    config.chunk_keys = pick(rng, &[1, 2, 100]);
    if config.chunk_keys == 2 {
        // With such small chunks, a reply takes several messages.
        config.chunk_bytes = 32;
    }
    config.max_log_events = pick(rng, &[2, 20, 10_000]);
    config.max_exceptions = pick(rng, &[2, 1_000]);
    let mut faults = Faults {
        partitions: rng.random_bool(0.5),
        crashes: rng.random_bool(0.7),
        skew: rng.random_bool(0.5),
        durable: rng.random_bool(0.4),
        hints: rng.random_bool(0.3),
        hot_spot: rng.random_bool(0.3),
        ..Faults::default()
    };
    config.durable = faults.durable;
    configure(&mut config, campaign, seed);
    let network = Network {
        loss: campaign.loss.unwrap_or(pick(rng, &[0.0, 0.05, 0.3])),
        duplication: pick(rng, &[0.0, 0.2]),
        max_latency_ms: pick(rng, &[5, 60]),
        straggler: pick(rng, &[0.0, 0.1]),
        ..Network::default()
    };
    // New draws go last, so that the recorded seeds keep their settings.
    faults.disks = faults.durable && rng.random_bool(0.5);
    let names_writes = rng.random_bool(0.4);
    let remembers_few = rng.random_bool(0.25);
    let few = pick(rng, &[2, 4, 16]);
    // A gossip store refuses names.
    faults.retries = campaign.retries.unwrap_or(names_writes) && config.gossip.is_none();
    // A forgotten idempotency key repeats a value, which makes the checker's search too slow.
    if faults.retries && remembers_few && campaign.system != System::Linearizable {
        config.operation_memory = few;
    }
    let stalls = rng.random_bool(0.4);
    let mixes = rng.random_bool(0.75);
    faults.stalls = campaign.stalls.unwrap_or(stalls);
    // If disks can be rolled back, a restarted node must wait for its peers' confirmation.
    let patience_ms = pick(rng, &[100, 1_000, u64::MAX]);
    config.restart_patience_ms = if faults.disks { u64::MAX } else { patience_ms };
    // Nodes that gossip neither audit nor fence each other.
    faults.mishaps = campaign.mishaps.unwrap_or(rng.random_bool(0.2)) && config.gossip.is_none();
    let mut schedule = Schedule::new(campaign.system, seed, config);
    schedule.mixes = campaign.mixes.unwrap_or(mixes);
    schedule.network = network;
    schedule.settle_ms = campaign.settle_ms;
    (schedule, faults)
}

/// Adapts the drawn configuration to the campaign's store.
pub(super) fn configure(config: &mut Config, campaign: &Campaign, seed: u64) {
    let nodes = config.nodes;
    match campaign.system {
        System::Majority | System::Linearizable | System::Siblings => {}
        System::Timestamped => {
            config.clock = ClockKind::Caller;
            config.replication_factor = (2 + seed % 4).min(u64::from(nodes)) as u32;
            config.write_quorum = config.replication_factor.div_ceil(2);
            config.read_quorum = config.replication_factor - config.write_quorum + 1;
            config.partitions = 1 + (seed % 3) as u32;
        }
        System::Causal => {
            config.partitions = if nodes <= player::SMALL {
                1 + (seed % 5) as u32
            } else {
                // Most nodes own a part of the keys, and none of most keys.
                32 + (seed % 33) as u32
            };
            *config = config.clone().with_owners(3);
        }
        System::Gossip => {
            config.gossip = Some(Gossip {
                fanout: campaign.fanout,
                peers: Vec::new(),
            });
            // Without a log, every difference between peers needs a full state transfer.
            config.max_log_events = config.max_log_events.max(20);
            if nodes > player::SMALL {
                // A round of all nodes is many messages.
                config.sync_interval_ms = config.sync_interval_ms.max(300);
            }
        }
    }
}

/// One random action.
pub(super) fn act<P: Simulated>(player: &mut Player<P>, faults: &Faults, action: usize) {
    let nodes: Vec<NodeId> = player.simulation.node_ids().collect();
    if faults.retries
        && let Some(step) = ask_again(player, &nodes)
    {
        return player.take(step);
    }
    if faults.stalls
        && let Some(step) = stall(player, &nodes)
    {
        return player.take(step);
    }
    if faults.mishaps && player.simulation.rng().random_bool(0.02) {
        return mishap(player, faults, action, nodes);
    }
    let raises_horizons = player.schedule.mixes && player.schedule.system == System::Timestamped;
    if raises_horizons && player.simulation.rng().random_bool(0.06) {
        return raise_horizon(player, &nodes);
    }
    if let Some(step) = draw_step(player, faults, action, nodes) {
        take(player, faults, step);
    }
}

/// Draws a step. Returns `None` if the step is impossible, or if this function has taken the steps
/// itself.
fn draw_step<P: Simulated>(
    player: &mut Player<P>,
    faults: &Faults,
    action: usize,
    nodes: Vec<NodeId>,
) -> Option<Step> {
    let down = player.down();
    let imaged = player.imaged();
    let is_large = nodes.len() > player::SMALL as usize;
    let rng = player.simulation.rng();
    let (node, key) = draw_target(rng, faults, &nodes);
    let step = match rng.random_range(0..100) {
        0..5 if faults.hot_spot => {
            race(player, faults, action, nodes, &key);
            return None;
        }
        5..10 if faults.hot_spot => {
            hurry(player, faults, action, node, &key);
            return None;
        }
        0..33 => write(node, key, Some(value(rng, action))),
        33..35 => {
            let value = Some(value(rng, action));
            Step::WriteOne { node, key, value }
        }
        35..44 => write(node, key, None),
        44..45 => Step::WriteOne {
            node,
            key,
            value: None,
        },
        45..65 => Step::Read { node, key },
        65..72 if faults.partitions && is_large && rng.random_bool(0.7) => {
            let count = rng.random_range(1..=player::SMALL as usize);
            let one = sample(rng, &nodes, count);
            let other = nodes.into_iter().filter(|node| !one.contains(node));
            let other = other.collect();
            Step::Part { one, other }
        }
        65..72 if faults.partitions => cut(rng, &nodes),
        72..80 if faults.partitions => Step::Heal,
        80..84 if faults.crashes => return player.may_fail(node).then_some(Step::Fail(node)),
        84..88 if !down.is_empty() => {
            let node = pick(rng, &down);
            bring_back(player, faults, node);
            return None;
        }
        88..90 if faults.skew => {
            let ms = rng.random_range(-10_000..10_000);
            Step::Skew { node, ms }
        }
        90..93 if faults.hints => Step::Hint {
            node,
            other: pick(rng, &nodes),
            reachable: rng.random_bool(0.6),
        },
        93..95 if faults.disks => {
            let fault = match rng.random_range(0..3) {
                0 => CommitFault::Gone,
                1 => CommitFault::Whole,
                _ => CommitFault::Prefix(rng.random_range(1..4)),
            };
            Step::FailCommit { node, fault }
        }
        95..98 if faults.disks => {
            if rng.random_bool(0.4) {
                Step::Image(node)
            } else {
                Step::RollBack(*imaged.choose(rng).unwrap_or(&node))
            }
        }
        _ => {
            let ms = pick(rng, &[1, 5, 40, 400]);
            Step::Run { ms }
        }
    };
    Some(step)
}

/// Makes a client request through one of `nodes`.
pub(super) fn request<P: Simulated>(
    player: &mut Player<P>,
    faults: &Faults,
    nodes: &[NodeId],
    action: usize,
) {
    let rng = player.simulation.rng();
    let (node, key) = draw_target(rng, faults, nodes);
    let value = rng.random_bool(0.75).then(|| value(rng, action));
    let step = match rng.random_range(0..10) {
        0..4 => Step::Read { node, key },
        4 => Step::WriteOne { node, key, value },
        _ => write(node, key, value),
    };
    take(player, faults, step);
}

/// All nodes, or many, write the same key before any message arrives; some of them delete it.
fn race<P: Simulated>(
    player: &mut Player<P>,
    faults: &Faults,
    action: usize,
    nodes: Vec<NodeId>,
    key: &Bytes,
) {
    let writers = if nodes.len() > player::SMALL as usize {
        sample(player.simulation.rng(), &nodes, player::SMALL as usize)
    } else {
        nodes
    };
    for node in writers {
        let rng = player.simulation.rng();
        let key = key.clone();
        let is_delete = rng.random_bool(0.3);
        let value = (!is_delete).then(|| value(rng, action));
        take(player, faults, Step::Write { node, key, value });
    }
}

/// Two or three operations on one key through one node before any message arrives.
fn hurry<P: Simulated>(
    player: &mut Player<P>,
    faults: &Faults,
    action: usize,
    node: NodeId,
    key: &Bytes,
) {
    for _ in 0..player.simulation.rng().random_range(2..=3) {
        let rng = player.simulation.rng();
        let key = key.clone();
        let step = match rng.random_range(0..3) {
            0 => write(node, key, None),
            1 => Step::Read { node, key },
            _ => write(node, key, Some(value(rng, action))),
        };
        take(player, faults, step);
    }
}

/// Takes a step. In a run with retries, most writes get an idempotency key and a unique value.
fn take<P: Simulated>(player: &mut Player<P>, faults: &Faults, step: Step) {
    let step = match step {
        Step::Write { node, key, value }
            if faults.retries && player.simulation.rng().random_bool(0.6) =>
        {
            player.names += 1;
            let name = player.names;
            let value = value.map(|_| Bytes::from(format!("n{name}")));
            Step::WriteNamed {
                node,
                key,
                value,
                name,
            }
        }
        step => step,
    };
    player.take(step);
}

/// Sometimes draws a retry, usually of a write that has not succeeded.
fn ask_again<P: Simulated>(player: &mut Player<P>, nodes: &[NodeId]) -> Option<Step> {
    if player.names == 0 || !player.simulation.rng().random_bool(0.2) {
        return None;
    }
    let open = player.open_names();
    let rng = player.simulation.rng();
    let any = rng.random_range(1..=player.names);
    let name = if rng.random_bool(0.8) {
        open.choose(rng).copied().unwrap_or(any)
    } else {
        any
    };
    let node = *nodes.choose(rng)?;
    Some(Step::Retry { node, name })
}

/// Sometimes draws the start or the end of a pause or of a frozen clock.
fn stall<P: Simulated>(player: &mut Player<P>, nodes: &[NodeId]) -> Option<Step> {
    let paused = player.paused();
    let frozen = player.frozen();
    let rng = player.simulation.rng();
    let node = *nodes.choose(rng)?;
    match rng.random_range(0..100) {
        0..4 => Some(Step::Pause(node)),
        4..10 => paused.choose(rng).map(|node| Step::Resume(*node)),
        10..12 => Some(Step::FreezeClock(node)),
        12..14 => frozen.choose(rng).map(|node| Step::ThawClock(*node)),
        _ => None,
    }
}

/// Injects a compound fault that single random steps would almost never produce.
fn mishap<P: Simulated>(
    player: &mut Player<P>,
    faults: &Faults,
    action: usize,
    mut nodes: Vec<NodeId>,
) {
    let keys = player::keys(nodes.len() as u32);
    let interval_ms = player.simulation.config().sync_interval_ms;
    let rng = player.simulation.rng();
    let node = nodes.remove(rng.random_range(0..nodes.len()));
    let key = pick(rng, &keys);
    let ms = rng.random_range(0..8 * interval_ms);
    let steps = match rng.random_range(0..4) {
        // The only disk that has a write is lost, and later restored.
        0 | 1 if faults.disks => {
            let value = rng.random_bool(0.7).then(|| value(rng, action));
            vec![
                Step::Part {
                    one: vec![node],
                    other: nodes,
                },
                Step::WriteOne { node, key, value },
                Step::Image(node),
                Step::Fail(node),
                Step::Recover(node),
                Step::Heal,
                Step::Run { ms },
                Step::RollBack(node),
            ]
        }
        0..3 if faults.durable => vec![Step::Damage { node, key }],
        _ => vec![Step::StandIn { node, ms }],
    };
    for step in steps {
        player.take(step);
    }
}

/// An operator raises the horizon, at all nodes or at one.
fn raise_horizon<P: Simulated>(player: &mut Player<P>, nodes: &[NodeId]) {
    let rng = player.simulation.rng();
    let time = player.horizon + rng.random_range(0..60);
    let nodes = if rng.random_bool(0.7) {
        nodes.to_vec()
    } else {
        sample(rng, nodes, 1)
    };
    for node in nodes {
        player.take(Step::RaiseHorizon { node, time });
    }
}

/// Draws one of `choices`, which must not be empty.
pub(super) fn pick<T: Clone>(rng: &mut ChaCha8Rng, choices: &[T]) -> T {
    choices[rng.random_range(0..choices.len())].clone()
}

/// Draws the node and the key of a request.
fn draw_target(rng: &mut ChaCha8Rng, faults: &Faults, nodes: &[NodeId]) -> (NodeId, Bytes) {
    let keys = player::keys(nodes.len() as u32);
    let keys = if faults.hot_spot { &keys[..1] } else { &keys };
    (pick(rng, nodes), pick(rng, keys))
}

/// Some of the nodes, ascending.
fn sample(rng: &mut ChaCha8Rng, nodes: &[NodeId], count: usize) -> Vec<NodeId> {
    let mut sample: Vec<NodeId> = nodes.sample(rng, count).copied().collect();
    sample.sort_unstable();
    sample
}

const fn write(node: NodeId, key: Bytes, value: Option<Bytes>) -> Step {
    Step::Write { node, key, value }
}

/// One of few values, so that equal values under equal timestamps happen.
fn value(rng: &mut ChaCha8Rng, action: usize) -> Bytes {
    if rng.random_bool(0.3) {
        Bytes::from_static(b"same")
    } else {
        Bytes::from(format!("v{}", action % 7))
    }
}

/// Cuts the network into two random sides, or only one way between two nodes.
fn cut(rng: &mut ChaCha8Rng, nodes: &[NodeId]) -> Step {
    let one_way = rng.random_bool(0.3);
    let (one, other): (Vec<NodeId>, _) = nodes.iter().partition(|_| rng.random_bool(0.5));
    match (one.first(), other.first()) {
        (Some(&from), Some(&to)) if one_way => Step::Cut { from, to },
        _ => Step::Part { one, other },
    }
}

/// Brings a node back: with its disk, or, if that may be lost, sometimes without.
pub(super) fn bring_back<P: Simulated>(player: &mut Player<P>, faults: &Faults, node: NodeId) {
    let may_lose = player.may_come_back_empty(node);
    let rng = player.simulation.rng();
    let keeps_disk = faults.durable && !(may_lose && rng.random_bool(0.3));
    let step = if keeps_disk {
        Step::Restart(node)
    } else if faults.disks && rng.random_bool(0.5) {
        Step::LoseTail(node)
    } else {
        Step::Recover(node)
    };
    player.take(step);
}
