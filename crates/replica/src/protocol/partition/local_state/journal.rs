//! The record of the changes to the local state that are not durable yet.

use bytes::Bytes;
use crdt::{CausalContext, Dot, DotRange};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// The parts of the local state that changed since the last batch.
#[derive(Debug, Default)]
pub(crate) struct Unsaved {
    pub(crate) keys: BTreeSet<Bytes>,
    /// Stored deltas of large values by number: the encoded row, or `None` to remove the row.
    pub(crate) deltas: BTreeMap<u64, Option<Vec<u8>>>,
    /// Events that were added to the log, with their keys, or trimmed from it (`None`).
    pub(crate) events: BTreeMap<Dot, Option<Bytes>>,
    /// Ranges of one key's events by first dot: the last counter and the key, or `None` to remove
    /// the row.
    pub(crate) ranges: BTreeMap<Dot, Option<(u64, Bytes)>>,
    /// Whether the replica ID, the causal context, the clock or the closed writers must be saved.
    pub(crate) metadata: bool,
}

/// Collects changes if the node is durable, and ignores them otherwise.
#[derive(Debug)]
pub(super) struct Journal {
    unsaved: Option<Unsaved>,
    /// The numbers of each key's stored deltas. They apply on top of the key's stored cell.
    rows: BTreeMap<Bytes, Vec<u64>>,
    next_row: u64,
    /// The stored ranges of the event log by first dot.
    ranges: BTreeMap<Dot, StoredRange>,
}

/// A row for consecutive events. It stays until all of them are trimmed, so a restart can bring
/// trimmed events back into the log. That is harmless, because an event never changes its key.
#[derive(Debug)]
struct StoredRange {
    last: u64,
    untrimmed: u64,
}

impl Journal {
    pub(super) fn new(is_durable: bool) -> Self {
        Self {
            unsaved: is_durable.then(Unsaved::default),
            rows: BTreeMap::new(),
            next_row: 0,
            ranges: BTreeMap::new(),
        }
    }

    pub(super) fn key_count(&self) -> usize {
        self.unsaved
            .as_ref()
            .map_or(0, |unsaved| unsaved.keys.len())
    }

    /// Records that the whole cell of `key` must be saved. It replaces the key's stored deltas.
    pub(super) fn note_key(&mut self, key: &Bytes) {
        if let Some(unsaved) = &mut self.unsaved {
            unsaved.keys.insert(key.clone());
            let replaced = self.rows.remove(key).into_iter().flatten();
            unsaved.deltas.extend(replaced.map(|row| (row, None)));
        }
    }

    /// Records a change to `key` as a delta, unless the whole cell is to be saved anyway.
    pub(super) fn note_delta(&mut self, key: &Bytes, cell: &impl Serialize, claim: &CausalContext) {
        if let Some(unsaved) = &mut self.unsaved
            && !unsaved.keys.contains(key)
        {
            let row = postcard::to_stdvec(&(key, cell, claim));
            let row = row.expect("cells serialise into memory");
            unsaved.deltas.insert(self.next_row, Some(row));
            self.rows
                .entry(key.clone())
                .or_default()
                .push(self.next_row);
            self.next_row += 1;
        }
    }

    /// Records the deltas that were read from storage. The next batch replaces them with the cell.
    pub(super) fn note_restored(&mut self, key: &Bytes, rows: Vec<u64>) {
        let next = rows.last().map_or(0, |last| last.saturating_add(1));
        self.next_row = self.next_row.max(next);
        self.rows.insert(key.clone(), rows);
        self.note_key(key);
    }

    /// Records new events. The causal context, which is part of the metadata, contains them too.
    pub(super) fn note_events(&mut self, range: DotRange, key: Bytes) {
        let Some(unsaved) = &mut self.unsaved else {
            return;
        };
        unsaved.metadata = true;
        let first = Dot::new(range.replica, range.first);
        if range.first == range.last {
            unsaved.events.insert(first, Some(key));
        } else {
            unsaved.ranges.insert(first, Some((range.last, key)));
            self.note_stored_range(range, true);
        }
    }

    /// Records the row of a range. The next batch removes the row unless its events are in the log.
    pub(super) fn note_stored_range(&mut self, range: DotRange, is_logged: bool) {
        let (first, last) = (Dot::new(range.replica, range.first), range.last);
        if is_logged {
            let untrimmed = last - range.first + 1;
            self.ranges.insert(first, StoredRange { last, untrimmed });
        } else if let Some(unsaved) = &mut self.unsaved {
            unsaved.ranges.insert(first, None);
        }
    }

    pub(super) fn note_trimmed(&mut self, dots: Vec<Dot>) {
        let Some(unsaved) = &mut self.unsaved else {
            return;
        };
        for dot in dots {
            let before = self
                .ranges
                .range_mut(Dot::new(dot.replica, 0)..=dot)
                .next_back();
            let Some((&first, range)) = before.filter(|(_, range)| range.last >= dot.counter)
            else {
                unsaved.events.insert(dot, None);
                continue;
            };
            range.untrimmed -= 1;
            if range.untrimmed == 0 {
                self.ranges.remove(&first);
                unsaved.ranges.insert(first, None);
            }
        }
    }

    pub(super) const fn note_metadata(&mut self) {
        if let Some(unsaved) = &mut self.unsaved {
            unsaved.metadata = true;
        }
    }

    pub(super) fn take(&mut self) -> Unsaved {
        self.unsaved
            .as_mut()
            .map(std::mem::take)
            .unwrap_or_default()
    }
}
