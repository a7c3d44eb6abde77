//! Handing hints to one replica at the pace of its confirmations.

use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};

use crate::protocol::resending::transit_ms;

/// No further hint is sent while this many hints, or this many bytes, are unconfirmed.
const WINDOW_HINTS: usize = 64;
const WINDOW_BYTES: usize = 128 << 10;

/// The keys whose hints one replica has yet to confirm.
#[derive(Debug, Default)]
pub(super) struct Handoffs {
    unsent: BTreeSet<Bytes>,
    /// The size of each hint in flight.
    sent: BTreeMap<Bytes, usize>,
    /// When the first hint in flight was sent, or the replica last confirmed one.
    progress_ms: u64,
    /// The key that was sent last. Keys take turns, because the replica may be unable to confirm
    /// the hints of some partitions.
    last: Bytes,
}

impl Handoffs {
    pub(super) fn len(&self) -> usize {
        self.unsent.len() + self.sent.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.unsent.is_empty() && self.sent.is_empty()
    }

    pub(super) fn contains(&self, key: &Bytes) -> bool {
        self.unsent.contains(key) || self.sent.contains_key(key)
    }

    /// Adds a key whose hint is new. An earlier hint of the key keeps its place in the window, and
    /// the new one is sent when that is confirmed or times out.
    pub(super) fn insert(&mut self, key: Bytes) {
        if !self.sent.contains_key(&key) {
            self.unsent.insert(key);
        }
    }

    /// Removes a key, and returns whether it was unconfirmed.
    pub(super) fn remove(&mut self, key: &Bytes) -> bool {
        self.sent.remove(key).is_some() || self.unsent.remove(key)
    }

    pub(super) const fn note_progress(&mut self, now_ms: u64) {
        self.progress_ms = now_ms;
    }

    /// Returns the keys to send now, and counts them as in flight.
    pub(super) fn take_due(
        &mut self,
        size_of: impl Fn(&Bytes) -> usize,
        interval_ms: u64,
        now_ms: u64,
    ) -> Vec<Bytes> {
        // The hints in flight count as lost once even a slow link would have carried them.
        let mut bytes: usize = self.sent.values().sum();
        let timeout_ms = interval_ms.max(2 * transit_ms(bytes));
        if self.sent.is_empty() || now_ms >= self.progress_ms + timeout_ms {
            self.unsent
                .extend(std::mem::take(&mut self.sent).into_keys());
            self.progress_ms = now_ms;
            bytes = 0;
        }

        let mut due = Vec::new();
        while self.sent.len() < WINDOW_HINTS
            && bytes < WINDOW_BYTES
            && let Some(key) = self.next_unsent()
        {
            let size = size_of(&key);
            bytes += size;
            self.sent.insert(key.clone(), size);
            due.push(key);
        }
        due
    }

    fn next_unsent(&mut self) -> Option<Bytes> {
        let mut later = self
            .unsent
            .range::<Bytes, _>((Excluded(&self.last), Unbounded));
        self.last = later.next().or(self.unsent.first())?.clone();
        self.unsent.take(&self.last)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_hint_that_is_never_confirmed_blocks_no_other() {
        let mut handoffs = Handoffs::default();
        handoffs.insert("a".into());
        handoffs.insert("b".into());
        let mut due = |now_ms| handoffs.take_due(|_| WINDOW_BYTES, 500, now_ms);
        assert_eq!(due(0), ["a"]);
        assert!(due(500).is_empty());
        assert_eq!(due(2_000), ["b"]);
        assert_eq!(due(4_000), ["a"]);
    }
}
