//! Decides when deferred changes go to the store, under an interval sync policy.
//!
//! A disk that falls behind would eventually block the actor and all requests. Before that happens,
//! the actor keeps the permits of completed requests. The clients that write the most then wait.

use std::time::{Duration, Instant};

use super::Permit;

/// The bytes of values that trigger a save before the interval ends. This bounds the time that one
/// batch spends on encoding.
pub(super) const EARLY_BYTES: usize = 8 << 20;

/// The interval while permits are withheld.
pub(super) const SHORT_INTERVAL: Duration = Duration::from_millis(10);

/// Tracks the changes since the last save.
pub(super) struct Saving {
    /// How long changes may stay in memory. `None` if every batch commits its own changes.
    interval: Option<Duration>,
    saved: Instant,
    is_unsaved: bool,
    is_requested: bool,
    unsaved_bytes: usize,
    /// The permits of requests that completed while the disk was behind.
    withheld: Vec<Permit>,
}

impl Saving {
    pub(super) fn new(interval: Option<Duration>) -> Self {
        Self {
            interval,
            saved: Instant::now(),
            is_unsaved: false,
            is_requested: false,
            unsaved_bytes: 0,
            withheld: Vec::new(),
        }
    }

    /// Returns whether changes may stay in memory after their batch.
    pub(super) const fn is_deferred(&self) -> bool {
        self.interval.is_some()
    }

    pub(super) const fn add_bytes(&mut self, bytes: usize) {
        self.unsaved_bytes = self.unsaved_bytes.saturating_add(bytes);
    }

    /// Makes the current batch save.
    pub(super) const fn request(&mut self) {
        self.is_requested = true;
    }

    pub(super) fn end_batch(&mut self, saves: bool) {
        if saves {
            self.saved = Instant::now();
            self.is_requested = false;
            self.unsaved_bytes = 0;
        }
        self.is_unsaved = !saves;
    }

    /// Returns whether the current batch must save.
    pub(super) fn is_due(&self) -> bool {
        let is_due = |left: Duration| left.is_zero() || self.unsaved_bytes >= EARLY_BYTES;
        self.rest_of_interval().is_some_and(is_due) || self.is_requested
    }

    /// Returns when the actor must wake up to save, or `None` if there is nothing to save.
    pub(super) fn time_to_next_save(&self) -> Option<Duration> {
        let is_needed = self.is_unsaved || self.is_withholding();
        self.rest_of_interval().filter(|_| is_needed)
    }

    fn rest_of_interval(&self) -> Option<Duration> {
        let interval = if self.is_withholding() {
            self.interval?.min(SHORT_INTERVAL)
        } else {
            self.interval?
        };
        Some(interval.saturating_sub(self.saved.elapsed()))
    }

    pub(super) fn withhold(&mut self, permit: Option<Permit>) {
        self.withheld.extend(permit);
    }

    pub(super) const fn is_withholding(&self) -> bool {
        !self.withheld.is_empty()
    }

    pub(super) fn release_permits(&mut self) {
        self.withheld.clear();
    }
}
