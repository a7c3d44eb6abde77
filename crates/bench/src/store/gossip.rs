//! One write among a thousand nodes that gossip over a network that loses messages.

use replica::api::Gossip;
use replica::{Level, NodeId};

use super::OURS;
use super::nodes::{Nodes, config, wire_bytes};
use crate::data::mix;
use crate::report::Report;
use crate::row::{Row, Side, Target, Unit};

const NODES: u32 = 1_000;
const FANOUT: u32 = 5;
/// One in this many messages is lost.
const LOSS: u64 = 10;
/// After so many rounds every node has ticked.
const ROUND_MS: u64 = 500;

pub fn rows(report: &mut Report) {
    let seeds = if report.options.quick { 10 } else { 100 };
    let name = format!(
        "gossip: rounds until 1000 nodes hold a write, k = 5, 10 % loss, 99th percentile of {seeds} seeds"
    );
    if report.wants(&name) {
        let row = Row::new(name, Unit::Rounds)
            .with(OURS, rounds_p99(NODES, seeds))
            .with(Side::Floor("the logarithm of 1000 to base 6"), 4.0)
            .target(Target::AtMost(5.0));
        report.add(&row);
    }
    let name = "gossip: bytes of a quiet exchange";
    if report.wants(name) {
        report.add(&Row::new(name, Unit::Bytes).with(OURS, quiet_exchange_bytes()));
    }
}

/// Returns the 99th percentile, over `seeds` runs, of the rounds that one write needs to reach all nodes.
pub fn rounds_p99(nodes: u32, seeds: u64) -> f64 {
    let mut rounds: Vec<usize> = (0..seeds).map(|seed| rounds(nodes, seed)).collect();
    rounds.sort_unstable();
    rounds[(rounds.len() * 99).div_ceil(100) - 1] as f64
}

/// The write makes one hop per round: a node that receives it is silent until the next round.
fn rounds(count: u32, seed: u64) -> usize {
    const MAX_ROUNDS: usize = 100;
    let mut config = config(count);
    let fanout = FANOUT;
    let peers = Vec::new();
    config.gossip = Some(Gossip { fanout, peers });
    let mut nodes = Nodes::seeded(config, seed);
    let key = super::key(0);
    let holds = |nodes: &Nodes, node| matches!(nodes.node(node).read_local(&key), Ok(Some(_)));
    nodes.put(NodeId(1), &key, &super::value(64), Level::One);
    let mut random = seed;
    for round in 0..MAX_ROUNDS {
        let held: Vec<bool> = (1..=count).map(|n| holds(&nodes, NodeId(n))).collect();
        if !held.contains(&false) {
            return round;
        }
        nodes.pass_lossy(ROUND_MS, |nodes, message| {
            random = mix(random);
            let is_silent = !held[message.from.0 as usize - 1] && holds(nodes, message.from);
            !random.is_multiple_of(LOSS) && !is_silent
        });
    }
    panic!("seed {seed}: the write did not reach all nodes in {MAX_ROUNDS} rounds");
}

/// All messages that a node that knows nothing new causes with one peer: the most of all nodes.
fn quiet_exchange_bytes() -> f64 {
    let mut config = config(10);
    let fanout = 1;
    let peers = Vec::new();
    config.gossip = Some(Gossip { fanout, peers });
    let mut nodes = Nodes::new(config);
    // Something is known, and known to all.
    let key = super::key(0);
    let value = super::value(64);
    nodes.put(NodeId(1), &key, &value, replica::Level::One);
    nodes.pass(20 * ROUND_MS, |_| ());
    let mut bytes = 0;
    let mut probes = 0;
    nodes.pass(ROUND_MS, |message| {
        bytes += wire_bytes(message);
        probes += usize::from(matches!(
            message.envelope.message,
            replica::protocol::Message::Probe { .. }
        ));
    });
    bytes as f64 / probes as f64
}
