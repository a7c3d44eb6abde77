//! When changes that may stay in memory for an interval are handed to the disk.
//!
//! A disk that falls behind would in the end stop the actor, and every request with it. Before that, long commands do not
//! give back their room when they are answered: so those wait who bring most.

use std::time::{Duration, Instant};

use crate::store::Share;

/// Bytes of values that are saved without waiting for the end of the interval: no more should be encoded in one turn.
pub(super) const EARLY_BYTES: usize = 8 << 20;

/// The interval while long commands wait for the disk to take more.
pub(super) const SHORT_INTERVAL: Duration = Duration::from_millis(10);

/// What has happened since changes were last handed to the disk.
#[derive(Debug)]
pub(super) struct Saving {
    /// How long changes may stay in memory; `None` if each turn waits for its own.
    interval: Option<Duration>,
    saved: Instant,
    is_unsaved: bool,
    is_asked: bool,
    unsaved_bytes: usize,
    /// The room of long commands that were answered while the disk was behind.
    withheld: Vec<Share>,
}

impl Saving {
    /// All is saved.
    pub(super) fn new(interval: Option<Duration>) -> Self {
        Self {
            interval,
            saved: Instant::now(),
            is_unsaved: false,
            is_asked: false,
            unsaved_bytes: 0,
            withheld: Vec::new(),
        }
    }

    /// Whether changes may stay in memory at all.
    pub(super) const fn is_deferred(&self) -> bool {
        self.interval.is_some()
    }

    /// So many bytes of values have come.
    pub(super) const fn note_bytes(&mut self, bytes: usize) {
        self.unsaved_bytes = self.unsaved_bytes.saturating_add(bytes);
    }

    /// Somebody wants this turn to save.
    pub(super) const fn ask(&mut self) {
        self.is_asked = true;
    }

    /// A turn ends, and saves or does not.
    pub(super) fn note_turn(&mut self, saves: bool) {
        if saves {
            (self.saved, self.is_asked, self.unsaved_bytes) = (Instant::now(), false, 0);
        }
        self.is_unsaved = !saves;
    }

    /// Whether changes have been in memory as long as they may, are as many as one turn should encode, or are asked for.
    pub(super) fn is_due(&self) -> bool {
        let is_due = |left: Duration| left.is_zero() || self.unsaved_bytes >= EARLY_BYTES;
        self.rest_of_interval().is_some_and(is_due) || self.is_asked
    }

    /// How long it is until a turn is needed to save, if one is.
    pub(super) fn patience(&self) -> Option<Duration> {
        let is_needed = self.is_unsaved || self.is_withholding();
        self.rest_of_interval().filter(|_| is_needed)
    }

    fn rest_of_interval(&self) -> Option<Duration> {
        let interval = match self.is_withholding() {
            true => self.interval?.min(SHORT_INTERVAL),
            false => self.interval?,
        };
        Some(interval.saturating_sub(self.saved.elapsed()))
    }

    /// Keeps the room of a command that was answered, until it is [given back](Self::give_back).
    pub(super) fn withhold(&mut self, share: Share) {
        if !share.is_empty() {
            self.withheld.push(share);
        }
    }

    pub(super) const fn is_withholding(&self) -> bool {
        !self.withheld.is_empty()
    }

    /// The disk keeps up.
    pub(super) fn give_back(&mut self) {
        self.withheld.clear();
    }
}
