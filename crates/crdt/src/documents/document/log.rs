//! The recent deltas of one handle, shared by all of its peers.

use alloc::borrow::Cow;
use alloc::collections::VecDeque;
use core::sync::atomic::{AtomicU8, Ordering::Relaxed};
use postcard::ser_flavors::Size;
use serde::Serialize;

use crate::causal::{Causal, DotStore, ReplicaId};
use crate::codec::compact;
use crate::lattice::Lattice as _;

/// The most deltas that are kept. It bounds the joins that one message takes.
const MAX_DELTAS: usize = 1024;

/// The most encoded bytes that are kept. It bounds the memory for large values.
const MAX_BYTES: usize = 1 << 20;

/// An empty log keeps the capacity for this many deltas.
const IDLE_DELTAS: usize = 16;

/// The deltas that led to the latest versions of a state. Each change of the state is one version.
#[derive(Debug, Default)]
pub(crate) struct Log<T> {
    version: u64,
    /// The deltas of consecutive versions, up to `version`.
    entries: VecDeque<Entry<T>>,
    bytes: usize,
    /// Counts the calls of [`follow`](Self::follow), up to 255. A history or an observer makes one
    /// call, and so does each incremental save. They need the deltas even if no peer does.
    followers: AtomicU8,
    /// Whether the only reader of the next change drops its delta at once, so it needs no size.
    pub(super) is_passing: bool,
}

#[derive(Debug)]
struct Entry<T> {
    /// The handle that sent the delta, and so does not need it.
    origin: Option<ReplicaId>,
    bytes: usize,
    delta: Causal<T>,
}

impl<T: DotStore + Serialize> Log<T> {
    pub(crate) fn follow(&self) {
        let _saturated = self
            .followers
            .fetch_update(Relaxed, Relaxed, |count| count.checked_add(1));
    }

    /// Returns the estimate for the delta of the local change that now begins.
    pub(super) fn take_estimate(&mut self) -> Option<usize> {
        core::mem::take(&mut self.is_passing).then_some(0)
    }

    pub(super) fn is_followed(&self) -> bool {
        self.followers.load(Relaxed) > 0
    }

    #[cfg(feature = "json")]
    pub(super) fn has_one_follower(&self) -> bool {
        self.followers.load(Relaxed) == 1
    }

    pub(crate) const fn version(&self) -> u64 {
        self.version
    }

    /// Returns the join of the deltas after `version` that did not come from `peer`, or `None` if
    /// some of them are no longer kept.
    pub(crate) fn since(&self, version: u64, peer: ReplicaId) -> Option<Cow<'_, Causal<T>>> {
        let known = usize::try_from(version.checked_sub(self.oldest_version())?).ok()?;
        let newer = self.entries.iter().skip(known);
        let mut needed = newer.filter(|entry| entry.origin != Some(peer));
        let mut all = needed
            .next()
            .map_or_else(Cow::default, |it| Cow::Borrowed(&it.delta));
        for entry in needed {
            all.to_mut().join(&entry.delta);
        }
        Some(all)
    }

    /// Returns whether the deltas after `version` are still kept.
    pub(super) fn reaches(&self, version: u64) -> bool {
        version >= self.oldest_version()
    }

    /// Starts a version whose delta is not kept, which makes the earlier deltas useless.
    #[inline]
    pub(super) fn skip(&mut self) {
        if !self.entries.is_empty() {
            self.drop_through(self.version);
        }
        self.version += 1;
    }

    /// Starts a version. `estimate` is the size of a received delta's message plus the memory that
    /// its decoder has counted. It spares a small delta the encoding that would measure it.
    pub(super) fn push(
        &mut self,
        origin: Option<ReplicaId>,
        delta: Causal<T>,
        estimate: Option<usize>,
    ) {
        let small = estimate.filter(|bytes| *bytes <= MAX_BYTES / MAX_DELTAS);
        let size = small.or_else(|| encoded_size(&delta));
        let Some(bytes) = size.filter(|bytes| *bytes <= MAX_BYTES) else {
            return self.skip();
        };
        // Making room first keeps the queue from doubling its capacity.
        while self.entries.len() >= MAX_DELTAS || self.bytes + bytes > MAX_BYTES {
            self.drop_through(self.oldest_version() + 1);
        }
        self.version += 1;
        self.bytes += bytes;
        self.entries.push_back(Entry {
            origin,
            bytes,
            delta,
        });
    }

    /// Drops the deltas of all versions up to `version`.
    pub(super) fn drop_through(&mut self, version: u64) {
        while self.oldest_version() < version
            && let Some(entry) = self.entries.pop_front()
        {
            self.bytes -= entry.bytes;
        }
        if self.entries.is_empty() {
            self.entries.shrink_to(IDLE_DELTAS);
        }
    }

    /// Returns the version that the first kept delta applies to.
    fn oldest_version(&self) -> u64 {
        self.version - self.entries.len() as u64
    }
}

fn encoded_size(delta: &impl Serialize) -> Option<usize> {
    if let Ok(size) = postcard::serialize_with_flavor(delta, Size::default()) {
        return Some(size);
    }
    // Only the compact format holds deeply nested JSON.
    Some(compact::to_vec(delta).ok()?.len())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::causal::{CausalReplica, ObjectId};
    use crate::sequence::Text;

    #[test]
    fn delta_with_a_large_estimate_is_kept_or_dropped_by_its_encoded_size() {
        let mut writer = CausalReplica::<Text>::new(ObjectId(1), ReplicaId(1));
        let mut log = Log::default();
        let small = writer.change(|text| text.push_str("a"));
        log.push(None, small, Some(2 * MAX_BYTES));
        assert!(log.reaches(0));
        let large = writer.change(|text| text.push_str(&"a".repeat(MAX_BYTES)));
        log.push(None, large, Some(MAX_BYTES / MAX_DELTAS + 1));
        assert!(!log.reaches(1));
    }
}
