//! The limits on a document's content, history and memory.
//!
//! # Invariant
//!
//! **No limit refuses the removal of content.** A removal leaves tombstones, so it may take the
//! history and the memory past their limits, but not past twice those limits. Removing a full
//! document character by character stays below that bound.

use super::SyncError;
use super::error::{DECODED, HISTORY};
use super::estimate::Estimate;

/// The history may be this many times as large as the content.
const HISTORY_FACTOR: usize = 16;

/// The growth of a full document by a change that removes as many events as it adds.
const SLACK_BYTES: usize = 64;
const SLACK_MEMORY: usize = 1 << 10;

/// Returns the default memory limit of a document whose content is at most `max_bytes`.
pub const fn default_memory_limit(max_bytes: usize) -> usize {
    const FACTOR: usize = 64;
    const LEAST: usize = 16 << 20;
    if max_bytes < LEAST / FACTOR {
        return LEAST;
    }
    max_bytes.saturating_mul(FACTOR)
}

/// Returns the history limit of a document whose content is at most `max_bytes`.
pub(super) const fn history_limit(max_bytes: usize) -> usize {
    max_bytes.saturating_mul(HISTORY_FACTOR)
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Limits {
    pub(super) content_bytes: usize,
    pub(super) memory: usize,
}

impl Limits {
    pub(super) const fn hold(self, estimate: &Estimate) -> bool {
        estimate.sizes.content_bytes <= self.content_bytes
            && estimate.sizes.history_bytes <= history_limit(self.content_bytes)
            && estimate.memory <= self.memory
    }

    /// Checks a change, which `removes` at least as many events as it adds or does not. Concurrent
    /// changes through several nodes can exceed a limit, so `before` may be beyond it already.
    pub(super) fn check(
        self,
        before: &Estimate,
        after: &Estimate,
        removes: bool,
    ) -> Result<(), SyncError> {
        let content = [before, after].map(|it| it.sizes.content_bytes);
        let history = [before, after].map(|it| it.sizes.history_bytes);
        let is_refused = |[old, new]: [usize; 2], limit: usize, slack: usize| {
            let growth = new.saturating_sub(old);
            let is_removal = content[1] < content[0] || (removes && growth <= slack);
            new > limit && growth > 0 && !(is_removal && new / 2 <= limit)
        };
        if is_refused(content, self.content_bytes, SLACK_BYTES) {
            return Err(SyncError::too_large(content[1], self.content_bytes));
        }
        let limit = history_limit(self.content_bytes);
        if is_refused(history, limit, SLACK_BYTES) {
            SyncError::check_limit(HISTORY, history[1], limit)?;
        }
        if is_refused([before.memory, after.memory], self.memory, SLACK_MEMORY) {
            SyncError::check_limit(DECODED, after.memory, self.memory)?;
        }
        Ok(())
    }
}
