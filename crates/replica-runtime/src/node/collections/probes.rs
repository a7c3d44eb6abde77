//! Suppresses the anti-entropy probes of idle collections, so that idle traffic does not grow with
//! the number of collections.
//!
//! One digest covers all collections that two nodes share. If the digests differ, the affected
//! collection sends its own probes again.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use crate::system::lock;

/// The sync intervals for which a collection sends its own probes after a change.
const AWAKE_INTERVALS: u32 = 6;

/// The digest in a collection's latest probe, and when the collection last began to send probes.
pub(in crate::node) struct Probes {
    latest: Mutex<(u128, Instant)>,
    awake_time: Duration,
}

impl Probes {
    pub(super) fn new(sync_interval: Duration) -> Self {
        Self {
            latest: Mutex::new((0, Instant::now())),
            awake_time: AWAKE_INTERVALS * sync_interval,
        }
    }

    /// Records the digest of a probe, and returns whether the probe must be sent.
    pub(in crate::node) fn admit(&self, digest: u128) -> bool {
        let mut latest = lock(&self.latest);
        if latest.0 != digest {
            *latest = (digest, Instant::now());
        }
        latest.1.elapsed() < self.awake_time
    }

    pub(in crate::node) fn digest(&self) -> u64 {
        lock(&self.latest).0 as u64
    }

    pub(in crate::node) fn wake(&self) {
        lock(&self.latest).1 = Instant::now();
    }
}
