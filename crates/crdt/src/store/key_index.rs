//! The events of each key, for a series of partial anti-entropy replies.

use core::hash::{BuildHasher as _, Hash};
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use smallvec::SmallVec;

use super::EventLog;
use crate::causal::{CausalContext, Dot, DotRange};

/// An index from keys to the events that peers lack: the reverse of an [`EventLog`]. Without it,
/// each part of an anti-entropy reply would read the log entries of all later parts.
///
/// Only for the crate `replica`. Any release may remove it.
#[doc(hidden)]
#[derive(Debug, Default)]
pub struct KeyIndex {
    indexed: CausalContext,
    /// The events in `indexed`, by the hash of their key.
    by_hash: HashMap<u64, SmallVec<[Dot; 1]>, FixedState>,
    hasher: FixedState,
}

impl KeyIndex {
    /// Returns the indexed events. Truncating the log does not remove events from the index.
    pub const fn indexed(&self) -> &CausalContext {
        &self.indexed
    }

    /// Adds each range of `events` up to its first event that the log lacks. An empty index
    /// adopts the map's `hasher`, whose seed clients do not know.
    pub(super) fn add<K: Hash>(
        &mut self,
        log: &EventLog<K>,
        events: &CausalContext,
        hasher: &FixedState,
    ) {
        if self.by_hash.is_empty() {
            self.hasher.clone_from(hasher);
        }
        for range in events.difference(&self.indexed).ranges() {
            let mut last = None;
            // A range may be far longer than the log.
            for (dot, key) in log.names(range).map_while(|(dot, key)| Some((dot, key?))) {
                let hash = self.hasher.hash_one(key);
                self.by_hash.entry(hash).or_default().push(dot);
                last = Some(dot.counter);
            }
            self.indexed
                .extend(last.map(|last| DotRange { last, ..range }));
        }
    }

    /// Returns the indexed events of `key`, and those of any key with the same hash.
    pub(super) fn events_of(&self, key: &impl Hash) -> &[Dot] {
        let hash = self.hasher.hash_one(key);
        self.by_hash.get(&hash).map_or(&[], |dots| dots)
    }
}
