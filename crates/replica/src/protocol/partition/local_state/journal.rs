//! The record of the changes to the local state that are not durable yet.

use bytes::Bytes;
use crdt::{CausalContext, Dot};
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
}

impl Journal {
    pub(super) fn new(is_durable: bool) -> Self {
        Self {
            unsaved: is_durable.then(Unsaved::default),
            rows: BTreeMap::new(),
            next_row: 0,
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

    /// Records a new event. The causal context, which is part of the metadata, contains it too.
    pub(super) fn note_event(&mut self, dot: Dot, key: Bytes) {
        if let Some(unsaved) = &mut self.unsaved {
            unsaved.events.insert(dot, Some(key));
            unsaved.metadata = true;
        }
    }

    pub(super) fn note_trimmed(&mut self, dots: Vec<Dot>) {
        if let Some(Unsaved { events, .. }) = &mut self.unsaved {
            events.extend(dots.into_iter().map(|dot| (dot, None)));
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
