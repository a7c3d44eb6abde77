//! Random runs of nodes as they are deployed.

use super::campaign::{self, Campaign};
use super::feature::Feature;
use super::layouts;
use super::report::Report;
use super::run::{Steps, run};
use super::schedule::Schedule;
use super::swarm::{draw, draw_capacity};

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
        if is_of_store || self.limited.is_some() {
            draw_capacity(&mut schedule, self.limited);
        }
        let (report, schedule) = run(schedule, Steps::Random(faults, campaign.actions));
        (report, Some(schedule))
    }
}
