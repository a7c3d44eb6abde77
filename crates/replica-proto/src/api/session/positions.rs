//! The entries of a session token, with the numbers of their ranges of dots.

use crdt::causal::CausalContext;
use serde::{Deserialize, Serialize, Serializer};
use std::collections::BTreeMap;
use std::fmt;
use std::ops::Deref;

use super::keys;
use crate::api::PartitionId;

/// What a session has seen of one partition.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
pub(super) struct Position {
    pub(super) read: CausalContext,
    pub(super) written: CausalContext,
}

type Entries = BTreeMap<PartitionId, Position>;

/// A map of positions that counts their ranges, because every request checks the counts.
#[derive(Clone, PartialEq, Eq, Hash, Default, Deserialize)]
#[serde(from = "Entries")]
pub(super) struct Positions {
    entries: Entries,
    partition_ranges: usize,
    key_ranges: usize,
}

impl Position {
    pub(super) fn intersects(&self, events: &CausalContext) -> bool {
        self.read.intersects(events) || self.written.intersects(events)
    }

    fn range_count(&self) -> usize {
        self.read.range_count() + self.written.range_count()
    }
}

impl Positions {
    /// Returns the number of ranges in the entries of whole partitions.
    pub(super) const fn partition_ranges(&self) -> usize {
        self.partition_ranges
    }

    /// Returns the number of ranges in the entries of keys.
    pub(super) const fn key_ranges(&self) -> usize {
        self.key_ranges
    }

    /// Changes an entry. An absent entry starts empty, and an empty one is removed.
    pub(super) fn change(&mut self, id: PartitionId, change: impl FnOnce(&mut Position)) {
        let position = self.entries.entry(id).or_default();
        let before = position.range_count();
        change(position);
        let after = position.range_count();
        if after == 0 {
            self.entries.remove(&id);
        }
        let count = self.count_of(id);
        *count = *count - before + after;
    }

    pub(super) fn remove(&mut self, id: PartitionId) {
        if let Some(position) = self.entries.remove(&id) {
            *self.count_of(id) -= position.range_count();
        }
    }

    fn count_of(&mut self, id: PartitionId) -> &mut usize {
        if keys::OF_KEYS.contains(&id) {
            &mut self.key_ranges
        } else {
            &mut self.partition_ranges
        }
    }
}

impl Deref for Positions {
    type Target = Entries;

    fn deref(&self) -> &Entries {
        &self.entries
    }
}

impl From<Entries> for Positions {
    fn from(entries: Entries) -> Self {
        let mut positions = Self::default();
        for (id, position) in &entries {
            *positions.count_of(*id) += position.range_count();
        }
        Self {
            entries,
            ..positions
        }
    }
}

impl Serialize for Positions {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.entries.serialize(serializer)
    }
}

impl fmt::Debug for Positions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.entries.fmt(f)
    }
}
