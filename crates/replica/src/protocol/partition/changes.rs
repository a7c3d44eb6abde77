//! Which keys have changed, for drivers that tell others of it.

use bytes::Bytes;
use std::collections::BTreeSet;

use super::Partition;
use crate::Policy;

/// The keys that show something else than when they were last asked for; nothing is kept unless somebody
/// wants to know.
#[derive(Debug, Default)]
pub(super) struct Changes(Option<BTreeSet<Bytes>>);

impl Changes {
    pub(super) fn note(&mut self, key: &Bytes) {
        if let Some(keys) = &mut self.0 {
            keys.insert(key.clone());
        }
    }
}

impl<P: Policy> Partition<P> {
    /// Turns the tracking of changed keys on or off. Tracking is off initially.
    ///
    /// Each call discards the keys tracked so far. Use [`take_changed`](Self::take_changed) to
    /// collect them.
    pub fn watch_changes(&mut self, is_watched: bool) {
        self.changes = Changes(is_watched.then(BTreeSet::new));
    }

    /// Takes the set of keys whose visible entry has changed since the previous call.
    ///
    /// The set covers writes through any node, anti-entropy and state transfer. It may include a
    /// key whose value is the same as before. Purging a tombstone does not count as a change. Each
    /// key appears once, so the set cannot grow beyond the number of keys.
    ///
    /// The set is empty unless tracking was turned on with [`watch_changes`](Self::watch_changes).
    pub fn take_changed(&mut self) -> BTreeSet<Bytes> {
        self.changes
            .0
            .as_mut()
            .map(std::mem::take)
            .unwrap_or_default()
    }
}
