//! How long a node waits for the entries that it has requested.
//!
//! The timeout measures silence, because a fixed duration would be too short for a slow link or too
//! long for a dead source. If the transport reports no progress (`Node::handle_receiving`), or
//! below about 1 Mbit/s, a node fetches its first chunks several times.

use crate::api::Config;

/// The size from which a reply may take much longer than a round trip.
pub(crate) const LARGE_BYTES: usize = 16 << 10;

/// The shortest timeout. A driver needs this long to report that a reply has begun to arrive.
const MIN_MS: u64 = 50;

/// The bounds of the first timeout for a large reply. They leave TCP time to retransmit a packet.
const MIN_LARGE_MS: u64 = 250;
const MAX_LARGE_MS: u64 = 1_000;

/// A source may be silent for this many times as long as it recently was.
const SILENCE_FACTOR: u64 = 3;

const MAX_DOUBLINGS: u32 = 4;

/// The rate of the slowest link that the timeout adapts to: 100 kbit/s.
const MIN_BYTES_PER_MS: usize = 12;

/// The end of one request.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Ending {
    Replied {
        bytes: usize,
        /// The time from the request to the reply.
        total_ms: u64,
        /// The longest part of that time without a sign of progress.
        silent_ms: u64,
    },
    TimedOut,
}

/// An adaptive timeout for a source's silence.
///
/// A lost reply should be requested again soon, and a slow one never. As in TCP, the timeout
/// follows the measured times, and doubles while there is no reply to measure.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Timeout {
    /// The recent maxima of the times in [`Ending::Replied`]. Each faster reply halves them.
    silent_ms: u64,
    total_ms: u64,
    doublings: u32,
    /// Whether a whole chunk would come as quickly as a small reply. Silence then means a loss.
    is_link_fast: bool,
}

impl Timeout {
    /// Returns the timeout for a small reply on a fast network.
    pub(super) fn shortest_ms(config: &Config) -> u64 {
        config.sync_interval_ms.min(config.resend_ms).max(MIN_MS)
    }

    /// Returns the timeout for a large reply on a fast network.
    pub(crate) fn shortest_large_ms(config: &Config) -> u64 {
        (2 * config.sync_interval_ms).clamp(MIN_LARGE_MS, MAX_LARGE_MS)
    }

    /// Returns how long to wait for the first sign of a reply.
    pub(super) fn after_request_ms(self, config: &Config, is_large: bool) -> u64 {
        let first_ms = if is_large && !self.is_link_fast {
            Self::shortest_large_ms(config)
        } else {
            Self::shortest_ms(config)
        };
        (first_ms << self.doublings).max(SILENCE_FACTOR * self.silent_ms)
    }

    /// Returns how long to wait for the next sign of a reply that has begun to arrive. Such a reply
    /// is rarely lost, but two lost packets can stall TCP for more than a second.
    pub(crate) fn after_progress_ms(self, config: &Config) -> u64 {
        (2 * Self::shortest_large_ms(config)).max(SILENCE_FACTOR * self.silent_ms)
    }

    /// Returns for how long arriving bytes can keep a request alive. They may all belong to other
    /// messages.
    pub(super) fn longest_ms(self, config: &Config) -> u64 {
        let first_ms = (2 * config.request_timeout_ms).max(10_000);
        (first_ms << self.doublings).max(SILENCE_FACTOR * self.total_ms)
    }

    /// Returns how long the recent requests have waited without a sign of progress.
    pub(crate) const fn silent_ms(self) -> u64 {
        self.silent_ms
    }

    pub(super) const fn has_backed_off(self) -> bool {
        self.doublings > 0
    }

    pub(super) const fn reset_backoff(&mut self) {
        self.doublings = 0;
    }

    pub(crate) fn record(&mut self, config: &Config, ending: Ending) {
        let Ending::Replied {
            bytes,
            total_ms,
            silent_ms,
        } = ending
        else {
            self.doublings = (self.doublings + 1).min(MAX_DOUBLINGS);
            return;
        };

        // A longer time comes from an outage, and says nothing about the next reply.
        let plausible_ms = 2 * Self::shortest_ms(config) + (bytes / MIN_BYTES_PER_MS) as u64;
        self.silent_ms = silent_ms.min(plausible_ms).max(self.silent_ms / 2);
        self.total_ms = total_ms.min(plausible_ms).max(self.total_ms / 2);

        if bytes >= LARGE_BYTES {
            let chunk_ms = total_ms.saturating_mul(config.chunk_bytes as u64) / bytes as u64;
            let shortest_ms = Self::shortest_ms(config);
            self.is_link_fast = total_ms < shortest_ms / 4 && chunk_ms < shortest_ms;
        }

        // The duplicates of a large reply may still occupy a slow link.
        self.doublings = if bytes >= LARGE_BYTES && !self.is_link_fast {
            self.doublings.saturating_sub(1)
        } else {
            0
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::NodeId;

    #[test]
    fn quick_small_reply_leaves_a_whole_chunk_its_time_on_a_link_of_10_mbits() {
        let config = Config::new(NodeId(1), 3);
        let transit_ms = |bytes: usize| (bytes / 1_250) as u64;
        let mut timeout = Timeout::default();
        let ending = Ending::Replied {
            bytes: LARGE_BYTES,
            total_ms: transit_ms(LARGE_BYTES),
            silent_ms: transit_ms(LARGE_BYTES),
        };
        timeout.record(&config, ending);
        assert!(timeout.after_request_ms(&config, true) > transit_ms(config.chunk_bytes));
    }
}
