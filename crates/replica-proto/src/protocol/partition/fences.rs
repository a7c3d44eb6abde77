//! The ballots of atomic operations that this replica has promised.
//!
//! A replica that has promised a ballot for a key confirms no write below that ballot. The
//! coordinator of the ballot can therefore rely on having seen every earlier write that completes.
//!
//! Only the highest ballot of the whole partition is durable. After a restart or a recovery, it
//! applies to all keys. A fence that is too high delays requests, but is always safe.
//!
//! Until the garbage-collection watermark passes such a shared fence, a linearizable read or a
//! deadline change of an older entry is repeated as an atomic operation.

use bytes::Bytes;
use crdt::{ReplicaId, Timestamp};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::ballot_log::BallotLog;
use crate::protocol::message::KeyFence;

/// The number of keys with a fence of their own. Beyond it, the older half share one fence.
const MAX_KEYS: usize = 1 << 16;

/// The number of withdrawn ballots that are remembered in case their `Prepare` message is late.
const MAX_WITHDRAWN: usize = 256;

/// The most bytes of fences that are handed over key by key. The older ones share one fence.
const MAX_HANDED_BYTES: usize = 256 << 10;

/// The approximate encoded size of a fence without its key.
const FENCE_BYTES: usize = 24;

/// The fences of one partition, and the ballots of this node that have no event yet.
#[derive(Debug, Default)]
pub(super) struct Fences {
    by_key: BTreeMap<Bytes, Fence>,
    /// A fence for all keys, whose owner is unknown. Zero if there is none.
    shared: Timestamp,
    /// The highest fence that the garbage-collection watermark has passed. Every event up to this
    /// time has arrived, so an event that is still live was not overwritten unseen.
    passed: Timestamp,
    highest: Timestamp,
    open: BTreeSet<Timestamp>,
    withdrawn: VecDeque<(Timestamp, ReplicaId)>,
    is_unsaved: bool,
    pub(super) log: BallotLog,
}

/// The latest ballot that was promised for a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Fence {
    pub(super) ballot: Timestamp,
    pub(super) owner: ReplicaId,
    /// Until when this replica waits for the ballot's event, on the monotonic clock.
    pub(super) reserved_until_ms: Option<u64>,
}

impl Fence {
    pub(super) const fn unreserved(ballot: Timestamp, owner: ReplicaId) -> Self {
        Self {
            ballot,
            owner,
            reserved_until_ms: None,
        }
    }
}

impl Fences {
    /// Returns the highest ballot that was promised for any key. Zero if there was none.
    pub(super) const fn highest(&self) -> Timestamp {
        self.highest
    }

    /// Returns whether any fence waits for the garbage-collection watermark.
    pub(super) fn has_pending(&self) -> bool {
        self.highest > self.passed
    }

    pub(super) fn of_key(&self, key: &[u8]) -> Option<Fence> {
        self.by_key.get(key).copied()
    }

    /// Returns the highest ballot that may have been promised for `key`.
    pub(super) fn bound(&self, key: &[u8]) -> Timestamp {
        let own = self.of_key(key).map(|fence| fence.ballot);
        own.unwrap_or_default().max(self.shared).max(self.passed)
    }

    /// Returns whether this replica may confirm the event that `writer` issued for `key` at `time`.
    ///
    /// An absent key has no writer and the time zero. `is_live` says whether the key still holds
    /// the event here.
    pub(super) fn confirms(
        &self,
        key: &[u8],
        (time, writer): (Timestamp, Option<ReplicaId>),
        is_live: bool,
    ) -> bool {
        let is_above = |fence: Timestamp| time > fence || fence == Timestamp::default();
        let passes = |f: Fence| time > f.ballot || (time == f.ballot && writer == Some(f.owner));
        self.of_key(key).is_none_or(passes)
            && is_above(self.shared)
            && (is_live || is_above(self.passed))
    }

    /// Returns `clock`, lowered to below this node's open ballots. The node may still issue an
    /// event at each of those, so its low watermark must not pass them.
    pub(super) fn below_open(&self, clock: Timestamp) -> Timestamp {
        let first = self.open.first();
        first.map_or(clock, |ballot| clock.min(Timestamp(ballot.0 - 1)))
    }

    /// Promises a ballot, and returns whether the promise holds. Repeating a promise has no effect.
    pub(super) fn promise(&mut self, key: &Bytes, fence: Fence) -> bool {
        if fence.ballot <= self.bound(key) {
            let is_same = |held: Fence| (held.ballot, held.owner) == (fence.ballot, fence.owner);
            return self.of_key(key).is_some_and(is_same);
        }
        self.by_key.insert(key.clone(), fence);
        self.note_promised(fence.ballot);
        if self.by_key.len() > MAX_KEYS {
            let mut ballots: Vec<_> = self.by_key.values().map(|fence| fence.ballot).collect();
            let median = *ballots.select_nth_unstable(MAX_KEYS / 2).1;
            self.raise_all(median);
        }
        true
    }

    /// Stops waiting for the event of a ballot. The promise still holds.
    pub(super) fn release(&mut self, key: &[u8], ballot: Timestamp, owner: ReplicaId) {
        let fence = self.by_key.get_mut(key);
        if let Some(fence) = fence.filter(|f| (f.ballot, f.owner) == (ballot, owner)) {
            fence.reserved_until_ms = None;
        }
    }

    /// Lets all reservations end by `until_ms`.
    pub(super) fn limit_reservations(&mut self, until_ms: u64) {
        for fence in self.by_key.values_mut() {
            fence.reserved_until_ms = fence.reserved_until_ms.min(Some(until_ms));
        }
    }

    /// Records that `owner` will issue no event at `ballot`.
    pub(super) fn withdraw(&mut self, key: &[u8], ballot: Timestamp, owner: ReplicaId) {
        self.release(key, ballot, owner);
        if ballot > self.bound(key) {
            self.withdrawn.truncate(MAX_WITHDRAWN - 1);
            self.withdrawn.push_front((ballot, owner));
        }
    }

    pub(super) fn is_withdrawn(&self, ballot: Timestamp, owner: ReplicaId) -> bool {
        self.withdrawn.contains(&(ballot, owner))
    }

    /// Raises the fence of every key to `ballot`.
    pub(super) fn raise_all(&mut self, ballot: Timestamp) {
        self.log.lose_until(ballot);
        if ballot > self.shared {
            self.shared = ballot;
            self.by_key.retain(|_, fence| fence.ballot > ballot);
            self.note_promised(ballot);
        }
    }

    /// Returns the latest fences by key, and a fence for all keys that covers the others.
    ///
    /// A fence for all keys would do, but it would interrupt every atomic operation in flight.
    pub(super) fn hand_over(&self) -> (Timestamp, Vec<KeyFence>) {
        let all = self.by_key.iter();
        let mut fences: Vec<_> = all.map(|(k, f)| (k.clone(), f.ballot, f.owner)).collect();
        fences.sort_by_key(|(_, ballot, _)| std::cmp::Reverse(*ballot));
        let mut bytes = 0;
        let fitting = fences.iter().take_while(|(key, ..)| {
            bytes += key.len() + FENCE_BYTES;
            bytes <= MAX_HANDED_BYTES
        });
        let rest = fences.split_off(fitting.count());
        let highest_of_rest = rest.first().map(|(_, ballot, _)| *ballot);
        let shared = self.shared.max(self.passed);
        (shared.max(highest_of_rest.unwrap_or_default()), fences)
    }

    /// Takes over a fence of another replica.
    pub(super) fn take_over(&mut self, (key, ballot, owner): &KeyFence) {
        self.log.lose_until(*ballot);
        let fence = Fence::unreserved(*ballot, *owner);
        // Two coordinators have taken the same ballot, so neither may be confirmed.
        if !self.promise(key, fence) && self.of_key(key).is_some_and(|f| f.ballot == *ballot) {
            self.raise_all(*ballot);
        }
    }

    /// Drops the fences up to the garbage-collection watermark.
    pub(super) fn pass(&mut self, horizon: Timestamp) {
        self.by_key.retain(|_, fence| fence.ballot > horizon);
        if self.shared <= horizon {
            self.shared = Timestamp::default();
        }
        self.passed = self.passed.max(horizon.min(self.highest));
    }

    /// Makes the outcomes of all ballots unknown, because this replica stops serving.
    pub(super) fn lose_outcomes(&mut self) {
        self.log.clear(self.highest);
    }

    /// Drops the outcomes of ballots that no write with a timeout of `timeout_ms` can ask about.
    pub(super) fn forget_outcomes(&mut self, now_ms: u64, timeout_ms: u64) {
        self.log.forget(self.passed, now_ms, timeout_ms);
    }

    /// Records that this node may issue an event at `ballot`, which is not zero.
    pub(super) fn open(&mut self, ballot: Timestamp) {
        self.open.insert(ballot);
    }

    /// Records that this node will issue no further event at `ballot`.
    pub(super) fn close(&mut self, ballot: Timestamp) {
        self.open.remove(&ballot);
    }

    /// Returns whether the highest ballot changed since the previous call.
    pub(super) fn take_unsaved(&mut self) -> bool {
        std::mem::take(&mut self.is_unsaved)
    }

    fn note_promised(&mut self, ballot: Timestamp) {
        self.is_unsaved |= ballot > self.highest;
        self.highest = self.highest.max(ballot);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: Bytes = Bytes::from_static(b"k");

    fn fence(ballot: u64, owner: u64) -> Fence {
        Fence {
            ballot: Timestamp(ballot),
            owner: ReplicaId(owner),
            reserved_until_ms: None,
        }
    }

    fn confirms(fences: &Fences, key: &[u8], time: u64, writer: u64, is_live: bool) -> bool {
        fences.confirms(key, (Timestamp(time), Some(ReplicaId(writer))), is_live)
    }

    #[test]
    fn tie_is_confirmed_and_promised_only_for_the_owner() {
        let mut fences = Fences::default();
        assert!(fences.promise(&KEY, fence(5, 1)) && fences.promise(&KEY, fence(5, 1)));
        assert!(!fences.promise(&KEY, fence(5, 2)) && !fences.promise(&KEY, fence(4, 1)));
        let confirmed = [(4, 1), (5, 2), (5, 1), (6, 2)];
        let confirmed = confirmed.map(|(time, writer)| confirms(&fences, &KEY, time, writer, true));
        assert_eq!(confirmed, [false, false, true, true]);
        assert!(confirms(&fences, b"other", 1, 2, false));
    }

    #[test]
    fn passed_fence_confirms_older_events_only_if_they_are_live() {
        let mut fences = Fences::default();
        fences.promise(&KEY, fence(5, 1));
        fences.pass(Timestamp(9));
        assert!(!fences.has_pending() && fences.of_key(&KEY).is_none());
        assert!(confirms(&fences, &KEY, 3, 2, true) && !confirms(&fences, &KEY, 3, 2, false));
        assert!(confirms(&fences, &KEY, 6, 2, false));
    }

    #[test]
    fn fences_beyond_the_limit_are_merged_and_still_hold() {
        let mut fences = Fences::default();
        let key = |n: u64| Bytes::copy_from_slice(&n.to_be_bytes());
        let last = MAX_KEYS as u64 + 1;
        assert!((1..=last).all(|n| fences.promise(&key(n), fence(n + 1, 1))));
        assert!(fences.by_key.len() <= MAX_KEYS / 2);
        assert!((1..=last).all(|n| !confirms(&fences, &key(n), n, 1, true)));
    }
}
