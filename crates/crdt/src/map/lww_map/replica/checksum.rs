//! The checksum of a map's values. It hashes the timestamps in key order, which identify the
//! writes.

use crate::clock::Timestamp;

/// 2^64 divided by the golden ratio, as in Fibonacci hashing.
const FACTOR: u64 = 0x9e37_79b9_7f4a_7c15;

/// A sum over all pairs of neighbouring values, so a change needs only its neighbours.
///
/// A sum over single timestamps would ignore their order. Without a wall clock, a member that has
/// lost a write gives its next one the same timestamp, and only the order shows the other key.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct PairSum(u64);

/// The timestamps of the values before and after a key.
pub(super) type Neighbours = [Option<Timestamp>; 2];

impl PairSum {
    pub(super) fn of(timestamps: impl Iterator<Item = Timestamp>) -> Self {
        let mut sum = Self::default();
        let mut previous = None;
        for timestamp in timestamps {
            sum.add(timestamp, [previous.replace(timestamp), None]);
        }
        sum
    }

    pub(super) const fn value(self) -> u32 {
        (self.0 >> 32) as u32
    }

    pub(super) fn add(&mut self, timestamp: Timestamp, neighbours: Neighbours) {
        self.0 = self.0.wrapping_add(share(timestamp, neighbours));
    }

    pub(super) fn remove(&mut self, timestamp: Timestamp, neighbours: Neighbours) {
        self.0 = self.0.wrapping_sub(share(timestamp, neighbours));
    }
}

/// Returns by how much a value changes the sum: it forms two pairs, and splits one.
fn share(timestamp: Timestamp, [previous, next]: Neighbours) -> u64 {
    let own = pair(previous, timestamp);
    next.map_or(own, |next| {
        let formed = own.wrapping_add(pair(Some(timestamp), next));
        formed.wrapping_sub(pair(previous, next))
    })
}

fn pair(first: Option<Timestamp>, second: Timestamp) -> u64 {
    let mix = |number: u64| (0..3).fold(number, |it, _| (it ^ (it >> 32)).wrapping_mul(FACTOR));
    mix(first.map_or(FACTOR, |first| mix(first.0)) ^ second.0)
}
