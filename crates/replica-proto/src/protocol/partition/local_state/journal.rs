//! The record of the changes to the local state that are not durable yet.

use bytes::Bytes;
use crdt::causal::{CausalContext, Dot, DotRange};
use foldhash::fast::FixedState;
use indexmap::IndexSet;
use serde::Serialize;
use std::collections::BTreeMap;

/// The size at which a row of consecutive events takes no further key.
const RANGE_BYTES: usize = 1 << 10;

/// The changed keys for which a batch has room at first.
const USUAL_KEYS: usize = 28;

/// The parts of the local state that changed since the last batch.
#[derive(Debug, Default)]
pub(crate) struct Unsaved {
    pub(crate) keys: IndexSet<Bytes, FixedState>,
    /// Stored deltas of large values by number: the encoded row, or `None` to remove the row.
    pub(crate) deltas: BTreeMap<u64, Option<Vec<u8>>>,
    /// Events that were added to the log, with their keys, or trimmed from it (`None`).
    pub(crate) events: BTreeMap<Dot, Option<Bytes>>,
    /// Consecutive events by first dot: the encoded row, or `None` to remove the row. A row has the
    /// last counter and the key of each run of one key's events.
    pub(crate) ranges: BTreeMap<Dot, Option<Vec<u8>>>,
    /// Whether the replica ID, the causal context, the clock or the closed writers must be saved.
    pub(crate) metadata: bool,
}

/// Collects changes if the node is durable, and ignores them otherwise.
#[derive(Debug, Default)]
pub(super) struct Journal {
    unsaved: Option<Unsaved>,
    /// The numbers of each key's stored deltas. They apply on top of the key's stored cell.
    rows: BTreeMap<Bytes, Vec<u64>>,
    next_row: u64,
    /// The key of each delta that was added since the last batch.
    delta_keys: Vec<Bytes>,
    /// The stored ranges of the event log by first dot.
    ranges: BTreeMap<Dot, StoredRange>,
    /// The latest events of each writer, which are not in `unsaved` yet.
    open: Vec<OpenRange>,
}

/// Consecutive events to which more may be added.
#[derive(Debug)]
struct OpenRange {
    range: DotRange,
    /// The encoded runs before the last one.
    row: Vec<u8>,
    /// The key of the last run.
    key: Bytes,
}

impl Unsaved {
    fn new(hasher: FixedState) -> Self {
        Self {
            keys: IndexSet::with_hasher(hasher),
            ..Self::default()
        }
    }
}

impl OpenRange {
    fn end_run(&mut self) {
        let mut row = std::mem::take(&mut self.row);
        row.reserve((RANGE_BYTES / 2).saturating_sub(row.len()));
        let row = postcard::to_extend(&(self.range.last, &self.key), row);
        self.row = row.expect("keys serialise into memory");
    }
}

/// A row for consecutive events. It stays until all of them are trimmed, so a restart can bring
/// trimmed events back into the log. That is harmless, because an event never changes its key.
#[derive(Debug)]
struct StoredRange {
    last: u64,
    untrimmed: u64,
}

impl Journal {
    /// Clients choose the keys, so they must not know `hash_seed`.
    pub(super) fn new(is_durable: bool, hash_seed: u64) -> Self {
        Self {
            unsaved: is_durable.then(|| Unsaved::new(FixedState::with_seed(hash_seed))),
            ..Self::default()
        }
    }

    pub(super) fn key_count(&self) -> usize {
        self.unsaved
            .as_ref()
            .map_or(0, |unsaved| unsaved.keys.len())
    }

    /// Iterates over the keys whose cells have changed since the last batch. A key may repeat.
    pub(super) fn changed_keys(&self) -> impl Iterator<Item = &Bytes> {
        let whole = self.unsaved.iter().flat_map(|unsaved| &unsaved.keys);
        whole.chain(&self.delta_keys)
    }

    /// Records that the whole cell of `key` must be saved. It replaces the key's stored deltas.
    pub(super) fn note_key(&mut self, key: &Bytes) {
        if let Some(unsaved) = &mut self.unsaved {
            if unsaved.keys.is_empty() {
                unsaved.keys.reserve(USUAL_KEYS);
            }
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
            self.delta_keys.push(key.clone());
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
    ///
    /// The event continues the row of its writer's previous event if it can.
    pub(super) fn note_event(&mut self, dot: Dot, key: Bytes) {
        let Some(unsaved) = &mut self.unsaved else {
            return;
        };
        unsaved.metadata = true;
        if let Some(at) = self
            .open
            .iter()
            .position(|it| it.range.replica == dot.replica)
        {
            let open = &mut self.open[at];
            let follows = open.range.last.checked_add(1) == Some(dot.counter);
            if follows && open.row.len() < RANGE_BYTES {
                if open.key != key {
                    open.end_run();
                    open.key = key;
                }
                open.range.last = dot.counter;
                return;
            }
            let open = self.open.swap_remove(at);
            self.close_range(open);
        }
        self.open.push(OpenRange {
            range: dot.into(),
            row: Vec::new(),
            key,
        });
    }

    fn close_ranges(&mut self) {
        while let Some(open) = self.open.pop() {
            self.close_range(open);
        }
    }

    fn close_range(&mut self, mut open: OpenRange) {
        let Some(unsaved) = &mut self.unsaved else {
            return;
        };
        let first = Dot::new(open.range.replica, open.range.first);
        if open.range.first == open.range.last {
            unsaved.events.insert(first, Some(open.key));
        } else {
            open.end_run();
            unsaved.ranges.insert(first, Some(open.row));
            self.note_stored_range(open.range, true);
        }
    }

    /// Records the row of a range. The next batch removes the row unless its events are in the log.
    pub(super) fn note_stored_range(&mut self, range: DotRange, is_logged: bool) {
        let first = Dot::new(range.replica, range.first);
        let last = range.last;
        if is_logged {
            let untrimmed = last - range.first + 1;
            self.ranges.insert(first, StoredRange { last, untrimmed });
        } else if let Some(unsaved) = &mut self.unsaved {
            unsaved.ranges.insert(first, None);
        }
    }

    pub(super) fn note_trimmed(&mut self, dots: Vec<Dot>) {
        if !dots.is_empty() {
            self.close_ranges();
        }
        let Some(unsaved) = &mut self.unsaved else {
            return;
        };
        let mut dots = dots.into_iter().peekable();
        while let Some(dot) = dots.next() {
            let before = self
                .ranges
                .range_mut(Dot::new(dot.replica, 0)..=dot)
                .next_back();
            let Some((&first, range)) = before.filter(|(_, range)| range.last >= dot.counter)
            else {
                unsaved.events.insert(dot, None);
                continue;
            };
            let in_row = first..=Dot::new(dot.replica, range.last);
            range.untrimmed -= 1;
            while range.untrimmed > 0 && dots.next_if(|next| in_row.contains(next)).is_some() {
                range.untrimmed -= 1;
            }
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
        self.close_ranges();
        self.delta_keys = Vec::new();
        match &mut self.unsaved {
            Some(it) => std::mem::replace(it, Unsaved::new(it.keys.hasher().clone())),
            None => Unsaved::default(),
        }
    }
}
