//! Limiting the rate at which a node copies the data of its new partitions.

use crate::api::Config;
use crate::protocol::Now;

/// A node whose learners lack no chunk checks again after this part of the retransmission timeout.
const IDLE_DIVISOR: u64 = 4;

/// Decides when the node requests its next chunk. One chunk is in flight at a time.
#[derive(Debug, Default)]
pub struct CopyPace {
    /// When the chunk in flight counts as lost, or the next check is due. `None` if no partition is
    /// copying.
    next_ms: Option<u64>,
    /// When the chunks so far are paid for at the rate.
    paid_ms: u64,
    bytes_per_second: u64,
}

impl CopyPace {
    /// Returns when the next chunk may be requested.
    pub fn due_ms(&self) -> Option<u64> {
        self.next_ms.map(|next_ms| next_ms.max(self.paid_ms))
    }

    /// Follows a new layout. A pause that another rate has caused ends.
    pub fn follow(&mut self, is_copying: bool, bytes_per_second: u64, now: Now) {
        self.next_ms = is_copying.then(|| self.next_ms.unwrap_or(now.elapsed_ms));
        if std::mem::replace(&mut self.bytes_per_second, bytes_per_second) != bytes_per_second {
            self.paid_ms = 0;
        }
    }

    /// Records that the node has checked its learners, and whether one has requested a chunk.
    pub const fn note_check(&mut self, is_requested: bool, config: &Config, now: Now) {
        let pause_ms = if is_requested {
            2 * config.sync_interval_ms
        } else {
            config.resend_ms.div_ceil(IDLE_DIVISOR)
        };
        self.next_ms = Some(now.elapsed_ms + pause_ms);
    }

    /// Records that a chunk of `bytes` has arrived.
    pub fn note_chunk(&mut self, bytes: usize, now: Now) {
        let cost_ms = (bytes as u64).saturating_mul(1_000) / self.bytes_per_second.max(1);
        self.paid_ms = self.paid_ms.max(now.elapsed_ms).saturating_add(cost_ms);
        self.next_ms = Some(now.elapsed_ms);
    }

    /// Lets one limit cover this keyspace and another.
    pub(super) fn share(&mut self, other: &mut Self) {
        self.paid_ms = self.paid_ms.max(other.paid_ms);
        other.paid_ms = self.paid_ms;
    }
}
