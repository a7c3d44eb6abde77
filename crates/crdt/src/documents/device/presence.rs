//! The presence of the handles that have one document open, as one node knows it.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::SyncError;

pub(super) const MAX_PRESENCE_BYTES: usize = 4 << 10;

/// The most entries of one document. A newcomer gets all at once, so they must fit into its queue.
const MAX_ENTRIES: usize = 1000;

/// The number of ticks after which an entry expires, unless its node announces it again.
const LIFETIME_TICKS: u32 = 3;

/// The *presence* of one handle (one open copy of a document): transient data, such as a cursor
/// position, that other devices see but that is not stored.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// The handle's random ID.
    pub handle: u64,
    /// A number that grows with each presence update from this copy of the document. A node ignores
    /// updates and removals with a lower number than the one that it holds, so closing an old
    /// connection does not remove an entry that came over a newer connection.
    pub version: u64,
    /// The encoded presence, or `None` to remove the entry.
    pub value: Option<Bytes>,
}

/// A best-effort message in which a node sends its devices' [presence](Entry), such as cursor
/// positions, to the other nodes that have the document open.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Announcement {
    /// The presence of the devices that are connected to the sending node.
    pub entries: Vec<Entry>,
    /// Whether the receivers should announce all entries of their devices.
    pub wants_reply: bool,
}

/// The latest entry of each handle, and its age in ticks.
#[derive(Debug, Default)]
pub(super) struct Presence(BTreeMap<u64, (Entry, u32)>);

impl Entry {
    /// Checks the size of the value.
    pub fn check(&self) -> Result<(), SyncError> {
        let size = self.value.as_ref().map_or(0, Bytes::len);
        SyncError::check_limit("presence", size, MAX_PRESENCE_BYTES)
    }

    pub(super) fn into_removal(self) -> Self {
        Self {
            value: None,
            ..self
        }
    }
}

impl Presence {
    pub(super) fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.0.values().map(|(entry, _)| entry)
    }

    /// Returns whether an earlier entry of the same handle is known.
    pub(super) fn supersedes(&self, entry: &Entry) -> bool {
        let held = self.0.get(&entry.handle);
        held.is_some_and(|(held, _)| held.version < entry.version)
    }

    /// Records an entry, unless a later one is known. Returns whether the handle's value changed.
    pub(super) fn update(&mut self, entry: &Entry) -> bool {
        let held = self.0.get(&entry.handle);
        let is_full = self.0.len() >= MAX_ENTRIES;
        if held.map_or(is_full, |(held, _)| held.version > entry.version) {
            return false;
        }
        let before = match entry.value {
            Some(_) => self.0.insert(entry.handle, (entry.clone(), 0)),
            None => self.0.remove(&entry.handle),
        };
        before.and_then(|(before, _)| before.value) != entry.value
    }

    /// Ages the entries, and returns the removals of those that are too old.
    pub(super) fn tick(&mut self) -> Vec<Entry> {
        for (_, age) in self.0.values_mut() {
            *age += 1;
        }
        let expired = self.0.values().filter(|(_, age)| *age >= LIFETIME_TICKS);
        expired.map(|(it, _)| it.clone().into_removal()).collect()
    }
}
