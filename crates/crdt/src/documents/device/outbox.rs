//! The part of a device's connection that its documents share: the stream, the time and the jitter.

use alloc::vec::Vec;

use super::wire::{ToNode, encode, max_message_bytes};

/// The bounds of the longest pause before a retry. It doubles with each failure.
const FIRST_PAUSE_MS: u64 = 1_000;
const LAST_PAUSE_MS: u64 = 16_000;

#[derive(Debug, Default)]
pub(super) struct Outbox {
    pub(super) stream: Vec<u8>,
    pub(super) now_ms: u64,
    pub(super) random: u64,
    pub(super) max_document_bytes: usize,
    pub(super) last_channel: u64,
}

impl Outbox {
    /// Queues a message. Returns `false` instead if the node would refuse its size.
    pub(super) fn send(&mut self, channel: u64, message: &ToNode) -> bool {
        let start = self.stream.len();
        let size = encode(channel, message, &mut self.stream);
        let limit = max_message_bytes(self.max_document_bytes);
        if size > limit {
            self.stream.truncate(start);
        }
        size <= limit
    }

    /// Counts a failure, and returns a random time for the next attempt.
    pub(super) fn back_off(&mut self, failures: &mut u32) -> u64 {
        self.back_off_up_to(LAST_PAUSE_MS, failures)
    }

    pub(super) fn back_off_up_to(&mut self, limit_ms: u64, failures: &mut u32) -> u64 {
        let longest = FIRST_PAUSE_MS.saturating_mul(2_u64.saturating_pow(*failures));
        let longest = longest.min(limit_ms);
        *failures = failures.saturating_add(1);
        self.random = twox_hash::XxHash3_64::oneshot(&self.random.to_le_bytes());
        self.now_ms + longest - self.random % (longest * 3 / 4)
    }
}
