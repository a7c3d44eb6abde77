//! Random runs: each seed draws its cluster, its faults and its operations.

use bytes::Bytes;
use rand::RngExt as _;

use super::report::Report;
use super::run::{Steps, run_store};
use super::schedule::Schedule;
use super::simulation::{SimConfig, Simulation};
use super::swarm::{configure, draw};
use super::system::System;
use super::workload::{Gossips, Kind, Operation, Task, Workload as _};
use replica_proto::api::{Config, Lww, NodeId};

/// The settings that a series of random simulation runs share. Each run derives its remaining
/// settings from its seed.
#[derive(Debug, Clone, PartialEq)]
pub struct Campaign {
    /// The store to simulate.
    pub system: System,
    /// Whether each run only measures how a single write spreads over a lossy network, with no
    /// other operations or faults. Applies only to [`System::Gossip`].
    pub spread: bool,
    /// Number of random actions in each run. An action is a client operation, a fault, or an
    /// advance of virtual time.
    pub actions: usize,
    /// The time limit for the cluster to converge after all faults have ended, in virtual
    /// milliseconds.
    pub settle_ms: u64,
    /// Number of nodes. If `None`, the seed decides.
    pub nodes: Option<u32>,
    /// Number of peers that a node contacts in each gossip round.
    pub fanout: u32,
    /// The probability that a message is lost. If `None`, the seed decides.
    pub loss: Option<f64>,
    /// Whether clients attach idempotency keys to their writes and retry them. If `None`, the seed
    /// decides.
    pub retries: Option<bool>,
    /// Whether the run pauses nodes and freezes clocks. If `None`, the seed decides.
    pub stalls: Option<bool>,
    /// Whether clients vary their consistency levels and session guarantees, and whether the run
    /// raises garbage-collection watermarks. See [`Schedule::mixes`]. If `None`, the seed decides.
    pub mixes: Option<bool>,
    /// Whether the run injects three rare faults: a disk silently loses an entry
    /// ([`Step::Damage`](super::Step::Damage)), a replaced machine returns
    /// ([`Step::StandIn`](super::Step::StandIn)), or a node restarts from
    /// a disk that was considered lost. If `None`, the seed decides.
    pub mishaps: Option<bool>,
}

impl Campaign {
    /// Returns whether each run only measures how one write spreads.
    pub(super) fn only_spreads(&self) -> bool {
        self.system == System::Gossip && self.spread
    }
}

impl Default for Campaign {
    fn default() -> Self {
        Self {
            system: System::default(),
            spread: false,
            actions: 150,
            settle_ms: 120_000,
            nodes: None,
            fanout: 3,
            loss: None,
            retries: None,
            stalls: None,
            mixes: None,
            mishaps: None,
        }
    }
}

/// Runs the simulation that `seed` determines, and returns its report.
///
/// The run builds a random cluster, applies random operations and faults, ends all faults, and then
/// checks the store's guarantees. A panic during the run is reported as a violation.
///
/// The nodes have a fixed layout and the protocol's default options. Use
/// [`Shipped`](super::Shipped) to run them with the protocol options of deployed nodes.
pub fn run_seed(seed: u64, campaign: &Campaign) -> Report {
    record_seed(seed, campaign).0
}

/// Runs a simulation like [`run_seed`], and also returns the run as a replayable [`Schedule`].
///
/// The schedule is `None` for a gossip run that only measures the spread of one write
/// ([`Campaign::spread`]).
pub fn record_seed(seed: u64, campaign: &Campaign) -> (Report, Option<Schedule>) {
    if campaign.only_spreads() {
        return (run_spread(seed, campaign, false), None);
    }
    let (schedule, faults) = draw(seed, campaign);
    let (report, schedule) = run_store(schedule, Steps::Random(faults, campaign.actions));
    (report, Some(schedule))
}

/// Runs a gossip store in which one write spreads. A panic is reported as a violation.
pub(super) fn run_spread(seed: u64, campaign: &Campaign, is_shipped: bool) -> Report {
    let mode = if is_shipped { "shipped, " } else { "" };
    let nodes = campaign.nodes.unwrap_or(GOSSIPING);
    let fanout = campaign.fanout;
    let setting = format!("{mode}{nodes} nodes, fanout {fanout}, one write");
    let run = || spread(seed, campaign, &setting, is_shipped);
    Report::of_run(seed, campaign.system, &setting, run)
}

/// The default number of nodes of a gossip store.
pub(super) const GOSSIPING: u32 = 30;

/// Measures how one write spreads through a large cluster on a lossy network.
fn spread(seed: u64, campaign: &Campaign, setting: &str, is_shipped: bool) -> Report {
    let mut config = Config::new(NodeId(1), campaign.nodes.unwrap_or(GOSSIPING));
    configure(&mut config, campaign, seed);
    config.max_log_events = 10_000;
    let nodes = config.nodes;
    let mut sim_config = SimConfig::new(config, seed);
    sim_config.checks_every_step = false;
    let mut simulation = if is_shipped {
        Simulation::<Lww>::shipped(sim_config)
    } else {
        Simulation::new(sim_config)
    };
    simulation.network.loss = campaign.loss.unwrap_or(0.1);
    let mut workload = Gossips::default();
    // The write arrives at a random point of the nodes' gossip intervals.
    let pause_ms = simulation.rng().random_range(500..1_000);
    simulation.run_for(pause_ms);
    let bytes = simulation.bytes();
    let messages = simulation.messages();
    let writer = NodeId(simulation.rng().random_range(1..=nodes));
    let key = Bytes::from_static(b"a");
    let value = Operation::Put("v".into());
    let put = Task::new(writer, key.clone(), value, Kind::Plain);
    workload.start(&mut simulation, put);
    let (rounds, converged) = simulation.run_rounds(campaign.settle_ms);
    simulation.check_all();
    let mut violations = simulation.violations().to_vec();
    violations.extend(workload.check(&mut simulation, &[key]));
    if !converged {
        violations.push("the write has not reached all nodes".into());
    }
    Report {
        seed,
        setting: setting.to_owned(),
        violations,
        counters: simulation.counters(),
        lags: simulation.lags().to_vec(),
        succeeded: (1, 1),
        nodes,
        converged,
        converge_ms: rounds.len() as u64 * simulation.config().sync_interval_ms,
        rounds,
        messages: simulation.messages() - messages,
        bytes: simulation.bytes() - bytes,
        trace_hash: simulation.trace_hash(),
        system: campaign.system,
        ..Report::default()
    }
}
