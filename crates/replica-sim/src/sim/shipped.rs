//! Random runs of nodes as they are deployed.

use rand::rngs::ChaCha8Rng;
use rand::{RngExt as _, SeedableRng as _};

use super::campaign::{self, Campaign};
use super::capacity::Capacity;
use super::feature::Feature;
use super::layouts;
use super::report::Report;
use super::run::{Steps, run};
use super::schedule::Schedule;
use super::swarm::{draw, pick};
use super::system::System;

/// A series of random simulation runs whose nodes use the same protocol options as deployed nodes
/// of `replica-runtime` and `replicad`. [`Simulation::shipped`](super::Simulation::shipped) lists
/// the options.
///
/// ```no_run
/// use replica::sim::{Campaign, Feature, Shipped};
///
/// let mut shipped = Shipped::new(Campaign::default());
/// shipped.feature = Some(Feature::Atomic);
/// shipped.layouts = true;
/// for seed in 0..1_000 {
///     let (report, _schedule) = shipped.record_seed(seed);
///     assert!(report.violations.is_empty(), "{report}");
/// }
/// ```
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct Shipped {
    /// The store, and the settings that all runs share.
    pub campaign: Campaign,
    /// The feature to simulate. If set, it replaces the clients and the guarantees of the store.
    pub feature: Option<Feature>,
    /// Whether operators change the layout, as in [`record_layout_seed`](super::record_layout_seed).
    pub layouts: bool,
    /// Whether the links and nodes have a limited [`Capacity`](super::Capacity). If `None`, the
    /// seed decides in a run of a store, and runs of features and layout changes have no limits.
    pub limited: Option<bool>,
}

impl Shipped {
    /// Creates a series of runs that simulate the store [`Campaign::system`], without layout
    /// changes.
    pub const fn new(campaign: Campaign) -> Self {
        Self {
            campaign,
            feature: None,
            layouts: false,
            limited: None,
        }
    }

    /// Runs the simulation that `seed` determines, and returns its report and its schedule.
    ///
    /// The schedule is `None` for a run that only measures the [spread](Campaign::spread) of a write.
    ///
    /// # Panics
    /// Panics if `layouts` is set for the gossip store, which has no layout.
    #[inline]
    pub fn record_seed(&self, seed: u64) -> (Report, Option<Schedule>) {
        let campaign = &self.campaign;
        let (mut schedule, faults) = match self.feature {
            feature if self.layouts => layouts::draw_run(seed, campaign, feature),
            Some(feature) => feature.draw(seed, campaign),
            None if campaign.only_spreads() => {
                return (campaign::run_spread(seed, campaign, true), None);
            }
            None => draw(seed, campaign),
        };
        schedule.shipped = true;
        let is_of_store = self.feature.is_none() && !self.layouts;
        // A new timestamped store writes to a majority. Some runs keep a stored cluster's quorums.
        if is_of_store && campaign.system == System::Timestamped && seed / 4 % 4 != 3 {
            let replicas = schedule.node.replication_factor;
            schedule.node = schedule.node.with_owners(replicas);
        }
        if is_of_store || self.limited.is_some() {
            draw_capacity(&mut schedule, self.limited);
        }
        let (report, schedule) = run(schedule, Steps::Random(faults, campaign.actions));
        (report, Some(schedule))
    }
}

/// Limits the capacity of a run, if `is_limited` says so or else for one seed in four.
fn draw_capacity(schedule: &mut Schedule, is_limited: Option<bool>) {
    /// Small enough that a node which catches up needs several chunks.
    const CHUNK_BYTES: u64 = 32 << 10;

    // A stream of its own leaves the seed's other settings as they are.
    let rng = &mut ChaCha8Rng::seed_from_u64(schedule.seed);
    rng.set_stream(1);
    let is_drawn = rng.random_ratio(1, 4);
    if !is_limited.unwrap_or(is_drawn) {
        return;
    }

    // A chunk takes up to eight sync intervals. The lowest rate still lets a small request
    // complete within the shortest timeout.
    let chunk_ms = schedule.node.sync_interval_ms * pick(rng, &[1, 4, 16]) / 2;
    let mut capacity = Capacity::new((CHUNK_BYTES * 1_000 / chunk_ms).max(16_000));
    capacity.node_bytes_per_second = capacity.link_bytes_per_second * pick(rng, &[4, 100]);
    capacity.queue_bytes = CHUNK_BYTES * pick(rng, &[2, 1_000]);
    schedule.node.chunk_bytes = CHUNK_BYTES as usize;
    schedule.capacity = Some(capacity);
}
