//! The memory use of the process, and the limit above which clients cannot add data.
//!
//! The limit applies to resident memory, because that is what the operating system enforces. But
//! resident memory rarely falls when keys are deleted: the allocator keeps the freed memory for
//! reuse. So above the limit, clients may replace the keys that were deleted since the limit was
//! reached, as long as resident memory stays within a margin.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// How long a measurement is reused. Measuring takes system calls, which cost more than a write.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(10);

/// The margin for replacing deleted keys is the limit divided by this number.
const MARGIN_PART: u64 = 5;

/// Returns the resident set size of the process, or 0 if the system does not report it.
pub(crate) fn resident_bytes() -> u64 {
    memory_stats::memory_stats().map_or(0, |stats| stats.physical_mem as u64)
}

/// The process uses more memory than its limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "command not allowed: the node uses {used} bytes of memory, and limits.max_memory_bytes is \
     {limit}; delete keys or raise the limit"
)]
pub(crate) struct OutOfMemory {
    used: u64,
    limit: u64,
}

/// A limit on the resident set size of the process.
#[derive(Debug)]
pub(crate) struct MemoryLimit {
    /// 0 for no limit.
    limit: u64,
    latest: Mutex<Sample>,
}

/// One measurement.
#[derive(Debug, Default)]
struct Sample {
    taken: Option<Instant>,
    used: u64,
    keys: usize,
    /// The highest number of keys at which memory use has gone over the limit.
    keys_at_limit: usize,
}

impl MemoryLimit {
    /// Creates a limit of `limit` bytes. 0 means no limit.
    pub(crate) fn new(limit: u64) -> Self {
        Self {
            limit,
            latest: Mutex::default(),
        }
    }

    /// Checks that a client may add data. `keys` returns the number of keys on the node.
    pub(crate) fn check(&self, keys: impl FnOnce() -> usize) -> Result<(), OutOfMemory> {
        match self.limit {
            0 => Ok(()),
            _ => self.check_at(Instant::now(), || (resident_bytes(), keys())),
        }
    }

    fn check_at(
        &self,
        now: Instant,
        measure: impl FnOnce() -> (u64, usize),
    ) -> Result<(), OutOfMemory> {
        let limit = self.limit;
        let mut latest = self.latest.lock().unwrap_or_else(PoisonError::into_inner);
        let is_stale = |taken| now.duration_since(taken) >= SAMPLE_INTERVAL;
        if latest.taken.is_none_or(is_stale) {
            let (used, keys) = measure();
            let was_over = latest.used > limit;
            let mut keys_at_limit = latest.keys_at_limit;
            if used > limit && !was_over {
                keys_at_limit = keys_at_limit.max(keys);
                tracing::error!(
                    used,
                    limit,
                    "the memory limit is reached: rejecting new data"
                );
            } else if used <= limit && was_over {
                tracing::info!(used, limit, "memory use is below the limit again");
            }
            *latest = Sample {
                taken: Some(now),
                used,
                keys,
                keys_at_limit,
            };
        }
        let used = latest.used;
        let has_room = || latest.keys < latest.keys_at_limit && used - limit <= limit / MARGIN_PART;
        if used <= limit || has_room() {
            Ok(())
        } else {
            Err(OutOfMemory { used, limit })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn above_the_limit_only_deleted_keys_can_be_replaced_and_only_within_the_margin() {
        let memory = MemoryLimit::new(100);
        let mut now = Instant::now();
        for (used, keys, is_accepted) in [
            (100, 49, true),
            (101, 50, false),
            (105, 51, false),
            (120, 49, true),
            (120, 50, false),
            (121, 1, false),
            (99, 1, true),
            (101, 2, true),
            (101, 50, false),
        ] {
            now += SAMPLE_INTERVAL;
            let checked = memory.check_at(now, || (used, keys));
            assert_eq!(checked.is_ok(), is_accepted, "{used} bytes, {keys} keys");
            assert_eq!(memory.check_at(now, || panic!("measured twice")), checked);
        }
    }
}
