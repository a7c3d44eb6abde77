//! The node's copy of the partition's data, and the clock that orders its writes.

mod deadlines;
mod history;
mod journal;
mod large_values;
mod packing;
mod write;

use bytes::Bytes;
use crdt::causal::{CausalContext, Dot, DotRange, DotStore as _};
use crdt::store::{Change, Closed, Horizon, Interval, Knowledge, Listing, MapReplica};
use crdt::{ReplicaId, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use twox_hash::XxHash3_128;

use super::Counters;
use crate::api::{Config, Policy};
use crate::protocol::Now;
use crate::protocol::clock::Clock;
use crate::protocol::message::StoreListing;
use deadlines::Deadlines;
use history::History;
use journal::Journal;
pub(super) use journal::Unsaved;
pub(super) use large_values::Update;
pub(super) use write::LocalWrite;

/// The replica ID of a node that has none. No node writes under it.
const NO_ID: ReplicaId = ReplicaId(0);

/// The map, its clock, and everything that must follow a change of the map.
///
/// This type is the only writer of the map. Each method that changes the map also records the
/// change for the next batch, invalidates the digest if the causal context grew, and notifies
/// watchers.
#[derive(Debug)]
pub(super) struct LocalState<P: Policy> {
    replica: MapReplica<Bytes, P::Cell>,
    clock: Clock,
    journal: Journal,
    /// The keys whose visible entry changed since the driver last asked. `None` if nobody watches.
    changed: Option<BTreeSet<Bytes>>,
    /// Cached digest of the causal context.
    digest: Option<u128>,
    deadlines: Deadlines,
    /// The recent changes to each large value, and the keys for which there are any.
    histories: BTreeMap<Bytes, History<P::Cell>>,
    with_steps: BTreeSet<Bytes>,
    is_gossip: bool,
    is_packing: bool,
    /// Whether the cells are saved or sent in postcard format.
    is_encoded: bool,
}

impl<P: Policy> LocalState<P> {
    pub(super) fn new(config: &Config, hash_seed: u64, now: Now) -> Self {
        let is_gossip = config.gossip.is_some();
        Self {
            replica: set_up(MapReplica::new(NO_ID), hash_seed, is_gossip),
            clock: Clock::new(config),
            journal: Journal::new(config.durable, hash_seed),
            changed: None,
            digest: None,
            deadlines: Deadlines::new(config, now),
            histories: BTreeMap::new(),
            with_steps: BTreeSet::new(),
            is_gossip,
            is_packing: packing::packs::<P>(config),
            is_encoded: config.durable,
        }
    }

    pub(super) const fn require_encoding(&mut self) {
        self.is_encoded = true;
    }

    pub(super) const fn deadlines(&self) -> &Deadlines {
        &self.deadlines
    }

    pub(super) const fn replica(&self) -> &MapReplica<Bytes, P::Cell> {
        &self.replica
    }

    pub(super) const fn clock(&self) -> &Clock {
        &self.clock
    }

    pub(super) fn id(&self) -> ReplicaId {
        self.replica.id()
    }

    /// Returns the replica ID, or `None` if the node has none.
    pub(super) fn incarnation(&self) -> Option<ReplicaId> {
        (self.id() != NO_ID).then_some(self.id())
    }

    pub(super) fn knowledge(&self) -> &Knowledge<Bytes> {
        self.replica.knowledge()
    }

    pub(super) fn cell(&self, key: &[u8]) -> Option<&P::Cell> {
        self.replica.map().get(key)
    }

    /// Returns the timestamp of `key`, or zero if it has none.
    pub(super) fn time_of(&self, key: &[u8]) -> Timestamp {
        self.cell(key).and_then(P::time_of).unwrap_or_default()
    }

    /// Loads the entries that `listings` will change into the processor's cache. The cache misses
    /// of this short loop overlap, and those of separate joins do not.
    pub(super) fn prefetch(&self, listings: &[StoreListing<P::Cell>]) {
        for listing in listings {
            if let Listing::Key(listing) = listing {
                std::hint::black_box(self.cell(listing.key()));
            }
        }
    }

    /// Returns a digest of the live events of `key`, including tombstones. It is 0 for no entry.
    pub(super) fn live_digest(&self, key: &Bytes) -> u128 {
        self.cell(key).map_or(0, crdt::causal::live_digest)
    }

    /// Returns whether `remote` has an event with this node's replica ID that this node did not
    /// issue.
    pub(super) fn lacks_own_events_of(&self, remote: &Knowledge<Bytes>) -> bool {
        self.id() != NO_ID && remote.last_counter(self.id()) > self.replica.own_counter()
    }

    /// Returns a hash of the causal context.
    pub(super) fn digest(&mut self) -> u128 {
        *self.digest.get_or_insert_with(|| {
            let bytes = postcard::to_stdvec(self.replica.knowledge());
            XxHash3_128::oneshot(&bytes.expect("knowledge serialises into memory"))
        })
    }

    /// Joins a delta from a peer, and returns whether the causal context grew.
    ///
    /// Calls `visit` with the resulting cell of each key in the delta. The cell of a key without an
    /// entry is bottom.
    pub(super) fn join(
        &mut self,
        listing: &StoreListing<P::Cell>,
        now: Now,
        counters: &mut Counters,
        mut visit: impl FnMut(&P::Cell),
    ) -> bool {
        self.deadlines.now = now;
        let exceptions = self.knowledge().exception_count();
        let step = self.step_of(listing);
        let mut untracked = Vec::new();
        let mut changed = Vec::new();
        let mut has_changed = false;
        let joined = self.replica.join_and_see(listing, |key, change, cell| {
            if let Some(timestamp) = P::time_of(cell) {
                counters.times_ahead += u64::from(self.clock.observe(timestamp, now).is_err());
            }
            if matches!(listing, Listing::Interval(_)) && self.histories.contains_key(key) {
                untracked.push((key.clone(), change.is_some()));
            }
            if let Some(change) = change {
                if step.is_none() {
                    self.journal.note_key(key);
                }
                match listing {
                    Listing::Key(_) => has_changed = true,
                    Listing::Interval(_) => changed.extend(self.is_packing.then(|| key.clone())),
                }
                self.deadlines
                    .update::<P>(key, (!cell.is_bottom()).then_some(cell));
                if change != Change::Hidden {
                    notify(&mut self.changed, key);
                }
            }
            visit(cell);
        });
        // The caller has already given up a replica ID that the delta conflicts with. No node
        // writes without an ID, and no peer knows a new one yet, so the delta is invalid.
        let Ok(joined) = joined else {
            return false;
        };
        match listing {
            Listing::Key(listing) if has_changed => self.pack(listing.key()),
            _ => changed.iter().for_each(|key| self.pack(key)),
        }
        if let (Some(step), Listing::Key(listing)) = (step, listing) {
            self.record_step(listing.key(), step);
        }
        // A history must have every event that this node has seen for its key.
        for (key, has_changed) in untracked {
            if has_changed || joined.knowledge_grew {
                self.drop_history(&key);
            }
        }
        if self.knowledge().exception_count() > exceptions {
            counters.exceptions_left += 1;
        }
        self.note_logged(joined.based);
        if joined.knowledge_grew {
            self.note_knowledge_changed();
        }
        joined.knowledge_grew
    }

    /// Lets a run of joins share one pass over the exceptions. Until it ends, the only other use
    /// may be to read cells and the contexts of single keys.
    pub(super) fn defer_tidying(&mut self, is_deferred: bool) {
        self.replica.defer_tidying(is_deferred);
    }

    /// Advances the clock to `time`. Returns `false` if `time` is beyond the drift bound.
    pub(super) fn observe(&mut self, time: Timestamp, now: Now) -> bool {
        self.clock.observe(time, now).is_ok()
    }

    /// Durably advances the clock to `time`, regardless of the drift bound.
    pub(super) fn resume_clock(&mut self, time: Timestamp) {
        self.clock.resume(time);
        self.journal.note_metadata();
    }

    /// Makes the next batch store the metadata.
    pub(super) const fn note_metadata(&mut self) {
        self.journal.note_metadata();
    }

    /// Sets the replica ID for future writes. With `None`, the node issues no writes.
    pub(super) fn set_id(&mut self, id: Option<ReplicaId>) {
        self.replica.set_id(id.unwrap_or(NO_ID));
        self.journal.note_metadata();
    }

    /// Adds the live events of the selected writers to the causal context common to all keys.
    pub(super) fn add_live_events_to_base(&mut self, is_selected: impl Fn(ReplicaId) -> bool) {
        let based = self.replica.base_live_of(is_selected);
        self.note_logged(based);
        self.note_knowledge_changed();
    }

    /// Closes writers that every replica has retired. Returns how many were not closed before.
    pub(super) fn close(&mut self, writers: &BTreeSet<ReplicaId>) -> u64 {
        let based = self.replica.base_live_of(|id| writers.contains(&id));
        self.note_logged(based);
        let mut closed = 0;
        for writer in writers {
            if self.replica.close(*writer) {
                closed += 1;
                self.note_knowledge_changed();
            }
        }
        closed
    }

    /// Merges a peer's record of the surviving events of closed writers. Returns whether it was
    /// new.
    pub(super) fn merge_closed(&mut self, closed: &Closed) -> bool {
        let is_new = self.replica.note_closed(closed);
        if is_new {
            self.journal.note_metadata();
        }
        is_new
    }

    /// Removes the tombstones up to `horizon`, and returns how many there were. With `settled`,
    /// removes only the tombstones whose events it contains.
    pub(super) fn purge(&mut self, horizon: Horizon, settled: Option<&CausalContext>) -> u64 {
        let purged = self.replica.purge_if(horizon, |cell| {
            settled.is_none_or(|settled| cell.dots().all(|dot| settled.contains(dot)))
        });
        for key in &purged {
            self.journal.note_key(key);
            // The horizon depends on the local clock. After a restart, this node must still write
            // above the tombstones that it has purged.
            self.journal.note_metadata();
        }
        purged.len() as u64
    }

    /// Removes `events`, which every replica has, from the event log and the histories.
    pub(super) fn trim_log(&mut self, events: &CausalContext) {
        self.trim_histories(events);
        let trimmed = self.replica.log_mut().trim(events);
        self.journal.note_trimmed(trimmed);
    }

    /// Removes the oldest events from the event log until at most `limit` remain.
    pub(super) fn limit_log(&mut self, limit: usize) {
        let trimmed = self.replica.log_mut().trim_to(limit);
        self.journal.note_trimmed(trimmed);
    }

    /// Discards the entries, the causal context, the event log and the replica ID.
    ///
    /// Keeps the clock and the record of closed writers.
    pub(super) fn reset(&mut self, hash_seed: u64) {
        for (key, _) in self.replica.map().within(&Interval::all()) {
            self.journal.note_key(key);
            notify(&mut self.changed, key);
        }
        let logged = self.replica.log().iter().map(|(dot, _)| dot).collect();
        self.journal.note_trimmed(logged);
        let closed = Arc::clone(self.replica.closed());
        self.replica = set_up(MapReplica::new(NO_ID), hash_seed, self.is_gossip);
        self.replica.note_closed(&closed);
        self.deadlines.clear();
        self.histories.clear();
        self.note_knowledge_changed();
    }

    /// Installs state that was read from storage, and is therefore already durable.
    pub(super) fn restore(
        &mut self,
        replica: MapReplica<Bytes, P::Cell>,
        closed: &Closed,
        time: Timestamp,
        hash_seed: u64,
    ) {
        self.replica = set_up(replica, hash_seed, self.is_gossip);
        self.replica.note_closed(closed);
        self.clock.resume(time);
        self.digest = None;
        for (key, cell) in self.replica.map().entries() {
            self.deadlines.update::<P>(key, Some(cell));
        }
    }

    /// Records the numbers of the stored deltas that were merged into the restored cell of `key`.
    pub(super) fn note_restored_deltas(&mut self, key: &Bytes, rows: Vec<u64>) {
        self.journal.note_restored(key, rows);
    }

    /// Adds a stored range of events to the restored log, unless it has more than `limit` events.
    /// Each of its `runs` is the last counter of one key's events, and that key.
    ///
    /// A stored row may be stale: release 0.1.1 left such rows in place when it reset a partition.
    pub(super) fn restore_log_range(&mut self, first: Dot, runs: &[(u64, Bytes)], limit: usize) {
        let last = runs.last().map_or(0, |(last, _)| *last);
        let range = DotRange {
            last,
            ..first.into()
        };
        let dots = (range.first..=range.last).map(|counter| Dot::new(range.replica, counter));
        let is_logged = (1..range.last).contains(&range.first)
            && runs.is_sorted_by_key(|(last, _)| *last)
            && range.last - range.first < limit as u64
            && self.knowledge().base().contains_range(range)
            && dots
                .clone()
                .all(|dot| self.replica.log().key(dot).is_none());
        if is_logged {
            for dot in dots {
                let (_, key) = &runs[runs.partition_point(|(last, _)| *last < dot.counter)];
                self.replica.log_mut().note(dot, key.clone());
            }
        }
        self.journal.note_stored_range(range, is_logged);
    }

    pub(super) fn unsaved_keys(&self) -> usize {
        self.journal.key_count()
    }

    pub(super) fn changed_unsaved_keys(&self) -> impl Iterator<Item = &Bytes> {
        self.journal.changed_keys()
    }

    /// Takes the record of the changes since the previous call.
    pub(super) fn take_unsaved(&mut self) -> Unsaved {
        self.journal.take()
    }

    /// Turns the tracking of changed keys on or off, and discards the keys tracked so far.
    pub(super) fn watch(&mut self, is_watched: bool) {
        self.changed = is_watched.then(BTreeSet::new);
    }

    /// Reports the keys as changed that have expired after the time `after_ms`.
    pub(super) fn notify_expired(&mut self, after_ms: u64, now: Now) {
        self.deadlines.now = now;
        if let Some(changed) = &mut self.changed {
            changed.extend(self.deadlines.expired_since(after_ms, now.unix_ms).cloned());
        }
    }

    pub(super) fn take_changed(&mut self) -> BTreeSet<Bytes> {
        self.changed
            .as_mut()
            .map(std::mem::take)
            .unwrap_or_default()
    }

    fn note_logged(&mut self, events: impl IntoIterator<Item = (Dot, Bytes)>) {
        for (dot, key) in events {
            self.journal.note_event(dot, key);
        }
    }

    fn note_knowledge_changed(&mut self) {
        self.digest = None;
        self.journal.note_metadata();
    }
}

fn notify(changed: &mut Option<BTreeSet<Bytes>>, key: &Bytes) {
    if let Some(keys) = changed {
        keys.insert(key.clone());
    }
}

/// Sets up the indexes of `replica` for byte-string keys that untrusted clients choose, and lets a
/// gossip node forget keys.
fn set_up<C: crdt::causal::Cell>(
    mut replica: MapReplica<Bytes, C>,
    hash_seed: u64,
    is_gossip: bool,
) -> MapReplica<Bytes, C> {
    if is_gossip {
        replica.allow_forgetting();
    }
    replica.set_hash_seed(hash_seed);
    replica.order_by_bytes(|key| key);
    replica
}
