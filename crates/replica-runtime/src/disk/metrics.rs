//! Counts the commits of an open store.

use std::time::Duration;

/// Upper bounds for durations in seconds, from 50 microseconds to 10 seconds.
const SECONDS: [f64; 17] = [
    0.000_05, 0.000_1, 0.000_25, 0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5,
    1.0, 2.5, 5.0, 10.0,
];

/// Counts and durations of the commits to a store since it was opened.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct StoreMetrics {
    /// The duration of each commit in seconds, including its fsync if it had one.
    pub commit_seconds: Histogram,
    /// The number of entries that each commit wrote or removed.
    pub commit_changes: Histogram,
    /// The number of commits that failed.
    pub commits_failed: u64,
    /// The number of commits that were synced to disk before they completed.
    pub syncs: u64,
    /// The number of partitions whose local data could not be salvaged when the node found its
    /// store file corrupt at start-up.
    pub partitions_lost: u64,
}

/// Observations, counted in buckets.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct Histogram {
    /// The sum of all observations.
    pub sum: f64,
    /// Each bucket's upper bound and its count, which excludes the lower buckets. The last bound is
    /// infinite.
    pub buckets: Vec<(f64, u64)>,
}

impl Default for StoreMetrics {
    fn default() -> Self {
        Self {
            commit_seconds: Histogram::new(SECONDS),
            commit_changes: Histogram::new((0..9).map(|power| 4f64.powi(power))),
            commits_failed: 0,
            syncs: 0,
            partitions_lost: 0,
        }
    }
}

impl StoreMetrics {
    pub(super) fn count_commit(&mut self, took: Duration, changes: usize, is_synced: bool) {
        self.commit_seconds.observe(took.as_secs_f64());
        self.commit_changes.observe(changes as f64);
        self.syncs += u64::from(is_synced);
    }
}

impl Histogram {
    fn new(bounds: impl IntoIterator<Item = f64>) -> Self {
        let bounds = bounds.into_iter().chain([f64::INFINITY]);
        let buckets = bounds.map(|bound| (bound, 0)).collect();
        Self { sum: 0.0, buckets }
    }

    /// Returns the number of observations.
    pub fn count(&self) -> u64 {
        self.buckets.iter().map(|(_, count)| count).sum()
    }

    fn observe(&mut self, value: f64) {
        self.sum += value;
        if let Some((_, count)) = self.buckets.iter_mut().find(|(bound, _)| value <= *bound) {
            *count += 1;
        }
    }
}
