//! Random runs of single features of the protocol.

use std::fmt;

use super::campaign::Campaign;
use super::network::Network;
use super::report::Report;
use super::run::{Steps, has_registers, run};
use super::schedule::Schedule;
use super::swarm::{Faults, draw};
use super::system::System;

/// A feature to simulate, which selects the client workload and the guarantees to check.
///
/// Runs inject the same kinds of fault as [`run_seed`](super::run_seed). They have three or five
/// replicas of each key, and nodes that forward requests. Unless the feature's documentation says
/// otherwise, a run ends by removing all keys. No replica may then keep any entry, tombstone or
/// other state of those keys.
///
/// In a run without faults, every request must succeed, with one exception: a plain
/// write at level `Linearizable` may fail with `Preempted` because of a concurrent atomic
/// operation.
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
    /// Compare-and-set and increments race with puts, deletes and reads. Each key must be
    /// linearizable, except that a put at level `Quorum` may take effect more than once.
    Atomic,
    /// Registers, sets and counters get deadlines, extensions and deletes. No value expires early,
    /// no deleted value returns, and no increment is lost or counted twice.
    Expiry,
    /// Sets grow above and shrink below the size at which replicas send deltas instead of whole
    /// values. No acknowledged change is lost, and sessions keep their guarantees.
    Deltas,
    /// Tables get batches of writes and paged range reads. Every replica has all of a batch or none
    /// of it, and a paged read returns every entry that exists during the whole read.
    Tables,
    /// The clients of [`System::Siblings`] write values that replicate as deltas, with causal
    /// contexts and idempotency keys. A run has the checks of that store, and does not remove its
    /// keys at the end.
    Siblings,
    /// Devices and server code edit a document through any node. No edit that was reported as
    /// stored is lost, no reader sees an edit without the edits that it depends on, and a deleted
    /// document stays deleted. A run does not remove its keys at the end. This variant needs the
    /// Cargo feature `documents`.
    #[cfg(feature = "documents")]
    Documents,
}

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
    /// The run ignores the fields `system`, `spread` and `fanout` of `campaign`. It uses
    /// `campaign.retries` only if the feature is [`Siblings`](Self::Siblings).
    #[inline]
    pub fn record_seed(self, seed: u64, campaign: &Campaign) -> (Report, Schedule) {
        let (schedule, faults) = self.draw(seed, campaign);
        run(schedule, Steps::Random(faults, campaign.actions))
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
            schedule.network = Network::default();
            faults = Faults::only_contention();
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
