//! Random runs of the features that need upgraded nodes.

use rand::RngExt as _;
use std::fmt;

use super::campaign::Campaign;
use super::layouts;
use super::network::Network;
use super::oracle::Simulated;
use super::player::{Player, replay_with};
use super::report::Report;
use super::schedule::{Schedule, Step};
use super::swarm::{Faults, act, bring_back, draw};
use super::system::System;
use super::workload::{
    Atomic, Clients, EXTENSION, ExpiringRegisters, ExpiringSets, LEASE, LEASE_MS, LargeSets,
    Siblings, Tables, Workload,
};
use crate::NodeId;

/// A feature of [upgraded](crate::Node::handle_upgraded) nodes. It selects the client workload and
/// the guarantees to check.
///
/// Runs have the faults of [`run_seed`](super::run_seed), three or five replicas of each key, and
/// nodes that forward requests. In a third of the runs, the nodes are upgraded one by one while
/// clients use them. Every run ends by removing all keys, after which no replica may keep an entry,
/// a tombstone, a fence or the history of a value. In a run without faults, no request may fail,
/// except that an atomic operation may preempt a plain write at level `Linearizable`.
///
/// ```
/// use replica::sim::{Campaign, Feature};
///
/// let (report, _schedule) = Feature::Atomic.record_seed(7, &Campaign::default());
/// assert!(report.violations.is_empty(), "{report}");
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Feature {
    /// Compare-and-set and increments race with puts, deletes and reads. Each key is linearizable.
    Atomic,
    /// Registers, sets and counters get deadlines, extensions and deletes. No value expires early,
    /// no deleted value returns, and no increment is lost or counted twice.
    Expiry,
    /// Sets grow and shrink through the size from which they replicate as deltas. No acknowledged
    /// change is lost, and sessions keep their guarantees.
    Deltas,
    /// Tables get batches of writes and paged range reads. Every replica has all of a batch or none
    /// of it, and a sequence of pages misses no entry that exists throughout.
    Tables,
    /// The clients of [`System::Siblings`] write values that replicate as deltas, with causal
    /// contexts and idempotency keys. The runs have the checks of that system, and keep their keys.
    Siblings,
    /// Devices and server code edit a document through any node. No edit that was reported as
    /// stored is lost, no reader sees a causal gap, and a deleted document stays deleted. The runs
    /// keep their keys. This needs the Cargo feature `documents`.
    #[cfg(feature = "documents")]
    Documents,
}

/// Evaluates `$run` with `$clients` bound to the workload of a feature and a seed.
macro_rules! with_clients {
    ($feature:expr, $seed:expr, |$clients:ident| $run:expr) => {
        match $feature {
            Feature::Atomic => with_clients!(Atomic::new($seed), $clients, $run),
            Feature::Expiry if has_registers($seed) => {
                with_clients!(ExpiringRegisters::new($seed), $clients, $run)
            }
            Feature::Expiry => with_clients!(ExpiringSets::new($seed), $clients, $run),
            Feature::Deltas => with_clients!(LargeSets::default(), $clients, $run),
            Feature::Tables => with_clients!(Tables::default(), $clients, $run),
            Feature::Siblings => {
                let $clients = Siblings::default();
                $run
            }
            #[cfg(feature = "documents")]
            Feature::Documents => {
                let $clients = super::workload::Documents::default();
                $run
            }
        }
    };
    ($model:expr, $clients:ident, $run:expr) => {{
        let $clients = Clients::new($model);
        $run
    }};
}

// With `#[inline]`, the protocol is compiled for these policies only in programs that run them.
impl Feature {
    /// All features that the simulator can exercise.
    pub const ALL: &[Self] = &[
        Self::Atomic,
        Self::Expiry,
        Self::Deltas,
        Self::Tables,
        Self::Siblings,
        #[cfg(feature = "documents")]
        Self::Documents,
    ];

    /// Returns the feature that is displayed as `name`, or `None` for an unknown name.
    pub fn of_name(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|f| f.to_string() == name)
    }

    /// Runs the simulation that `seed` determines, and returns its report and its schedule.
    ///
    /// The run ignores the fields `system`, `spread` and `fanout` of `campaign`. Only
    /// [`Siblings`](Self::Siblings) uses `retries`.
    #[inline]
    pub fn record_seed(self, seed: u64, campaign: &Campaign) -> (Report, Schedule) {
        self.run(self.draw(seed, campaign), campaign.actions)
    }

    #[inline]
    pub(super) fn run(self, drawn: (Schedule, Faults), actions: usize) -> (Report, Schedule) {
        let seed = drawn.0.seed;
        with_clients!(self, seed, |clients| run(drawn, actions, clients))
    }

    #[inline]
    pub(super) fn replay(self, schedule: &Schedule) -> Report {
        with_clients!(self, schedule.seed, |clients| replay_with(
            schedule, clients
        ))
    }

    pub(super) fn draw(self, seed: u64, campaign: &Campaign) -> (Schedule, Faults) {
        // The system decides whether commits can tear.
        let system = match self {
            Self::Atomic => System::Linearizable,
            Self::Expiry if has_registers(seed) => System::Majority,
            _ => System::Siblings,
        };
        let campaign = Campaign {
            system,
            retries: if self == Self::Siblings {
                campaign.retries
            } else {
                Some(false)
            },
            ..campaign.clone()
        };
        let (mut schedule, mut faults) = draw(seed, &campaign);
        schedule.feature = Some(self);
        let config = &mut schedule.node;
        let replicas = if seed % 5 < 3 { 3 } else { 5 };
        *config = config.clone().with_owners(replicas.min(config.nodes));
        // The checks of siblings expect one partition.
        config.partitions = if seed % 7 < 5 || self == Self::Siblings {
            1
        } else {
            2
        };
        // Expiry and garbage collection need several sync intervals within a run.
        config.sync_interval_ms = config.sync_interval_ms.min(300);
        if seed.is_multiple_of(11) && campaign.loss.is_none() {
            config.request_timeout_ms = 2_000;
            (schedule.network, faults) = (Network::default(), Faults::only_contention());
        }
        (schedule, faults)
    }
}

impl fmt::Display for Feature {
    /// Writes the name that the `simulate` example accepts as `--feature`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&format!("{self:?}").to_lowercase())
    }
}

/// Returns whether the run of [`Feature::Expiry`] uses registers instead of sets or counters.
const fn has_registers(seed: u64) -> bool {
    seed.is_multiple_of(2)
}

/// Runs random actions on nodes that are upgraded at the start or during the run.
pub(super) fn run<P: Simulated>(
    (schedule, faults): (Schedule, Faults),
    actions: usize,
    workload: impl Workload<P>,
) -> (Report, Schedule) {
    let setting = format!("{}, {faults:?}", schedule.setting());
    let (nodes, interval_ms) = (schedule.node.nodes, schedule.node.sync_interval_ms);
    let has_leases = schedule.feature == Some(Feature::Expiry) && faults.has_partitions();
    let (has_layouts, is_shipped) = (schedule.layouts, schedule.shipped);
    Player::new(schedule, workload).play(&setting, |player| {
        let rng = player.simulation.rng();
        let is_gradual = rng.random_ratio(1, 3) && !is_shipped;
        // Bursts provoke races. Pauses order the operations, so that the history proves more.
        let pauses = [0.0, 0.1, 0.4][rng.random_range(0..3)];
        if !is_gradual {
            player.take(Step::UpgradeAll);
        }
        if has_layouts {
            layouts::fill(player);
        }
        for action in 0..actions {
            if has_layouts && is_gradual && action == actions / 5 {
                player.take(Step::UpgradeAll);
            }
            if has_layouts {
                layouts::operate(player, &faults);
            }
            let rng = player.simulation.rng();
            let (node, ms) = (
                rng.random_range(1..=nodes),
                rng.random_range(1..interval_ms),
            );
            let (upgrades, waits) = (is_gradual && rng.random_bool(0.05), rng.random_bool(pauses));
            if upgrades {
                player.take(Step::Upgrade(NodeId(node)));
            }
            if waits {
                player.take(Step::Run { ms });
            }
            if has_leases && player.simulation.rng().random_bool(0.02) {
                isolate_lease(player, action);
            }
            act(player, &faults, action);
        }
        player.take(Step::Calm);
        while let Some(node) = player.down().first() {
            bring_back(player, &faults, *node);
        }
    })
}

/// Isolates a node while the others extend or delete a value, until its deadline has long passed.
/// Single random steps almost never add up to this.
fn isolate_lease<P: Simulated>(player: &mut Player<P, impl Workload<P>>, action: usize) {
    let mut other: Vec<NodeId> = player.simulation.node_ids().collect();
    if other.len() < 2 {
        return;
    }
    let ms = LEASE_MS + 4 * player.simulation.config().sync_interval_ms;
    let rng = player.simulation.rng();
    let one = vec![other.remove(rng.random_range(0..other.len()))];
    let node = other[rng.random_range(0..other.len())];
    let (isolated, deletes) = (one[0], rng.random_bool(0.4));
    let write = |node, value: Option<&'static [u8]>| Step::Write {
        node,
        key: format!("lease {action}").into(),
        value: value.map(Into::into),
    };
    // Clients notice replies only between steps.
    let wait = Step::Run { ms: LEASE_MS / 3 };
    let part = Step::Part { one, other };
    let mut steps = vec![Step::Heal, write(isolated, Some(LEASE)), wait.clone(), part];
    match deletes {
        true => steps.extend([write(node, None), write(isolated, Some(b"any"))]),
        false => steps.push(write(node, Some(EXTENSION))),
    }
    steps.extend([wait, Step::Run { ms }, Step::Heal]);
    steps.into_iter().for_each(|step| player.take(step));
}
