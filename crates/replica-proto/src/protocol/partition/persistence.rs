//! The stored form of a partition: writing changes as batches, and reading the state back.

mod deltas;

use bytes::Bytes;
use crdt::causal::Dot;
use crdt::store::{Closed, Knowledge, MapReplica, OwnerView, Promises};
use crdt::{ReplicaId, Timestamp};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

use super::lifecycle::Tenure;
use super::local_state::Unsaved;
use super::membership::Retired;
use super::{Lifecycle, Partition, TombstoneGc};
use crate::api::{OperationId, PartitionId, Policy};
use crate::layout::Assignment;
use crate::protocol::clock::Clock;
use crate::storage::{Storage, StorageError, Table, WriteBatch};
use deltas::StoredDeltas;

/// The key in [`Table::Meta`] of the [`Stored`] state.
const STATE: &[u8] = b"state";

/// The key in [`Table::Meta`] of the [`StoredSeat`]. It exists once a layout assigns the replicas.
const SEAT: &[u8] = b"seat";

/// The key in [`Table::Meta`] of the replica IDs that came with a copy, while there are any.
const COPIED_ID: &[u8] = b"copied id";

/// The prefix of the keys of remembered operations in [`Table::Meta`]. The operation ID follows.
const OPERATION: &[u8] = b"operation ";

/// The prefix of the keys in [`Table::Meta`] of the event log's ranges. The first dot follows, and
/// the row has pairs of a last counter and a key.
const EVENTS: &[u8] = b"events ";

/// The encoded size of most cells, without their values.
const CELL_BYTES: usize = 32;

/// The encoded size of the state, unless key ranges have additional causal context.
const STATE_BYTES: usize = 512;

/// The format of the state: [`Stored`], the number of partitions, and the highest promised ballot.
const FORMAT: u32 = 7;

/// A format that releases up to 0.1.5 stored. It lacks the ballot, and is rewritten on opening.
const FORMAT_BEFORE_LAYOUTS: u32 = 6;

/// The stored form of everything except the cells, the event log and the operations.
#[derive(Serialize, Deserialize)]
struct Stored<'p> {
    format: u32,
    node: u32,
    nodes: u32,
    replication_factor: u32,
    partition: PartitionId,
    id: ReplicaId,
    reconciled: bool,
    knowledge: Cow<'p, Knowledge<Bytes>>,
    clock: Clock,
    view: Cow<'p, OwnerView>,
    promises: Cow<'p, Promises>,
    retired: Cow<'p, Retired>,
    closed: Arc<Closed>,
    remembers_since: Option<u64>,
}

/// The layout version, the assignment from that layout, and the node's progress at its seat.
type StoredSeat = (u32, Assignment, Tenure);

impl<P: Policy> Partition<P> {
    /// Takes all state changes since the previous batch, as one batch for the driver to commit.
    ///
    /// A key that changed several times appears once, with its current state. Returns `None` if
    /// nothing has changed, if [`Config::durable`](crate::api::Config::durable) is off, or if a
    /// commit has failed.
    #[must_use = "what is taken is not given out again"]
    #[inline(never)]
    pub fn take_batch(&mut self) -> Option<WriteBatch> {
        // After a failed commit, the state in memory refers to rows that the storage may lack.
        if !self.cx.config.durable || self.lifecycle.has_failed() {
            return None;
        }
        let has_new_seat = self.lifecycle.is_unsaved();
        let (unsaved, operations) = self.take_unsaved();
        let rows = unsaved.keys.len() + unsaved.events.len() + unsaved.ranges.len();
        let mut changes = Vec::with_capacity(rows + usize::from(unsaved.metadata));
        // Weighing an application's value may cost as much as encoding it.
        let hint = |cell| if P::IS_TRUSTED { P::weight(cell) } else { 0 };
        for key in unsaved.keys {
            let cell = self.cx.local.cell(&key);
            let cell = cell.map(|cell| encode(cell, CELL_BYTES + hint(cell)));
            changes.push((Table::Cells, key.to_vec(), cell));
        }
        for (number, row) in unsaved.deltas {
            changes.push((Table::Meta, deltas::row_key(number), row));
        }
        for (dot, key) in unsaved.events {
            changes.push((Table::Log, dot_to_bytes(dot), key.map(|key| key.to_vec())));
        }
        for (first, row) in unsaved.ranges {
            let name = [EVENTS, &dot_to_bytes(first)].concat();
            changes.push((Table::Meta, name, row));
        }
        for id in operations {
            let stored = self.coordinator.writes.operations.stored(id);
            let stored = stored.map(|stored| encode(&stored, 0));
            changes.push((Table::Meta, operation_key(id), stored));
        }
        if unsaved.metadata {
            changes.push((Table::Meta, STATE.to_vec(), Some(self.encode_state())));
        }
        if let Some(seating) = self.cx.members.seating().filter(|_| has_new_seat) {
            let seat = (
                seating.version,
                &seating.assignment,
                self.lifecycle.tenure(),
            );
            changes.push((Table::Meta, SEAT.to_vec(), Some(encode(&seat, 0))));
        }
        if let Some(copied) = self.lifecycle.copied_id.take_unsaved() {
            let row = (!copied.is_empty()).then(|| encode(copied, 0));
            changes.push((Table::Meta, COPIED_ID.to_vec(), row));
        }
        (!changes.is_empty()).then_some(WriteBatch { changes })
    }

    /// Returns the number of changed keys that the next batch would encode.
    pub(crate) fn unsaved_keys(&self) -> usize {
        self.cx.local.unsaved_keys()
    }

    /// Discards all data, and returns the batch that removes every row of this partition.
    pub(super) fn take_removal(&mut self) -> Option<WriteBatch> {
        self.cx.local.reset(0);
        self.lifecycle.copied_id.set(false);
        let mut batch = self.take_batch()?;
        let operations = self
            .coordinator
            .writes
            .operations
            .latest(usize::MAX)
            .into_iter();
        let rows = operations.map(|(id, _)| operation_key(id));
        let rows = rows.chain([STATE.to_vec(), SEAT.to_vec()]);
        batch.changes.retain(|(_, _, value)| value.is_none());
        batch
            .changes
            .extend(rows.map(|key| (Table::Meta, key, None)));
        Some(batch)
    }

    /// Collects the changes of all parts: the local state's, and the IDs of changed operations.
    pub(super) fn take_unsaved(&mut self) -> (Unsaved, BTreeSet<OperationId>) {
        let mut unsaved = self.cx.local.take_unsaved();
        unsaved.metadata |= self.cx.members.take_unsaved();
        unsaved.metadata |= self.lifecycle.take_unsaved();
        unsaved.metadata |= self.gc.take_unsaved();
        unsaved.metadata |= self.cx.fences.take_unsaved();
        (unsaved, self.coordinator.writes.operations.take_unsaved())
    }

    fn encode_state(&self) -> Vec<u8> {
        let cx = &self.cx;
        let config = &self.cx.config;
        let stored = Stored {
            format: FORMAT,
            node: config.node.0,
            nodes: config.nodes,
            replication_factor: config.replication_factor,
            partition: config.partition,
            id: cx.local.id(),
            reconciled: self.lifecycle.is_whole() && self.incarnation().is_some(),
            knowledge: Cow::Borrowed(cx.local.knowledge()),
            clock: cx.local.clock().clone(),
            view: Cow::Borrowed(cx.members.view()),
            promises: Cow::Borrowed(self.gc.promises()),
            retired: Cow::Borrowed(cx.members.retired()),
            closed: Arc::clone(cx.local.replica().closed()),
            remembers_since: self.coordinator.writes.operations.since(),
        };
        encode(
            &(stored, config.partitions, cx.fences.highest()),
            STATE_BYTES,
        )
    }

    /// Reads the state from `storage`. Returns `false` if the storage holds none.
    ///
    /// `keeps_id` says whether the node continues under the stored replica ID.
    pub(super) fn restore_from(
        &mut self,
        storage: &dyn Storage,
        keeps_id: bool,
    ) -> Result<bool, StorageError> {
        let mut stored = None;
        let mut seat = None;
        let mut ranges = Vec::new();
        let mut copied = None;
        let mut operations = Vec::new();
        let mut deltas = StoredDeltas::<P::Cell>::default();
        storage.scan(Table::Meta, &mut |name, bytes| {
            if name == STATE {
                stored = Some(decode_state(bytes)?);
            } else if name == SEAT {
                seat = Some(decode::<StoredSeat>("seat", bytes)?);
            } else if name == COPIED_ID {
                copied = Some(decode("copied id", bytes)?);
            } else if let Some(id) = operation_of(name) {
                operations.push((id, decode("operation", bytes)?));
            } else if let Some(number) = deltas::number_of(name) {
                deltas.push(number, decode("delta", bytes)?);
            } else if let Some(first) = name.strip_prefix(EVENTS) {
                ranges.push((dot_from_bytes(first)?, decode_runs(bytes)?));
            }
            Ok(())
        })?;
        let Some((stored, partitions, fence)) = stored else {
            return Ok(false);
        };
        let tenure = self.restore_seat(seat)?;
        self.check_stored(&stored, partitions, keeps_id)?;
        let mut entries = Vec::new();
        storage.scan(Table::Cells, &mut |key, bytes| {
            let cell = deltas.apply(key, decode("cell", bytes)?)?;
            entries.push(self.cx.local.restored_entry(key, cell));
            Ok(())
        })?;
        let rows = deltas.into_rows()?;
        let mut log = Vec::new();
        storage.scan(Table::Log, &mut |dot, key| {
            log.push((dot_from_bytes(dot)?, Bytes::copy_from_slice(key)));
            Ok(())
        })?;
        let restored = MapReplica::restore(stored.id, entries, stored.knowledge.into_owned(), log)
            .map_err(|e| StorageError::new("reading the stored map", e))?;
        let cx = &mut self.cx;
        cx.local.restore(
            restored,
            &stored.closed,
            stored.clock.last(),
            cx.hash_seed(),
        );
        for (key, numbers) in rows {
            cx.local.note_restored_deltas(&key, numbers);
        }
        for (first, runs) in ranges {
            cx.local
                .restore_log_range(first, &runs, cx.config.max_log_events);
        }
        self.predates_layouts = stored.format == FORMAT_BEFORE_LAYOUTS;
        if self.predates_layouts {
            cx.local.note_metadata();
        }
        cx.fences.raise_all(fence);
        cx.members
            .restore(stored.view.into_owned(), stored.retired.into_owned());
        self.gc = TombstoneGc::restored(stored.promises.into_owned());
        self.coordinator
            .writes
            .operations
            .restore(operations, stored.remembers_since);
        self.lifecycle = Lifecycle::restored(cx, stored.reconciled, tenure);
        self.lifecycle.copied_id = copied.unwrap_or_default();
        Ok(true)
    }

    fn restore_seat(&mut self, seat: Option<StoredSeat>) -> Result<Tenure, StorageError> {
        let Some((version, assignment, tenure)) = seat else {
            return Ok(Tenure::default());
        };
        if !assignment.is_valid(version) {
            return Err(StorageError::new("decoding", "seat: inconsistent replicas"));
        }
        self.cx.assign(version, assignment);
        Ok(tenure)
    }

    /// Returns whether the state was read from a format that is older than layouts.
    pub(crate) const fn predates_layouts(&self) -> bool {
        self.predates_layouts
    }

    fn check_stored(
        &self,
        stored: &Stored<'_>,
        partitions: u32,
        keeps_id: bool,
    ) -> Result<(), StorageError> {
        let config = &self.cx.config;
        // A layout may have changed the replication factor.
        let replication_factor = match self.cx.members.seating() {
            Some(_) => stored.replication_factor,
            None => config.replication_factor,
        };
        let checked = [
            ("node of the store", stored.node, config.node.0),
            ("number of nodes of the store", stored.nodes, config.nodes),
            (
                "owners of each key of the store",
                stored.replication_factor,
                replication_factor,
            ),
            (
                "partition of the store",
                stored.partition.0,
                config.partition.0,
            ),
            (
                "number of partitions of the store",
                partitions,
                config.partitions,
            ),
        ];
        // A node that takes a new replica ID may start from the storage of another node.
        // Such storage may also have left partitions here that this node does not replicate.
        let is_foreign = || {
            let owners = config.placement().owners(config.partition);
            self.cx.members.seating().is_none() && !owners.contains(&config.node)
        };
        let skipped = usize::from(!keeps_id || is_foreign());
        for (what, is, expected) in checked.into_iter().skip(skipped) {
            if is != expected {
                return Err(differs(what, is, expected));
            }
        }
        if std::mem::discriminant(&stored.clock) != std::mem::discriminant(self.cx.local.clock()) {
            return Err(StorageError::new(
                "clock of the store",
                "it is of another kind",
            ));
        }
        Ok(())
    }
}

/// Decodes the state, the number of partitions that it was written with, and the highest ballot.
fn decode_state(bytes: &[u8]) -> Result<(Stored<'static>, u32, Timestamp), StorageError> {
    match postcard::take_from_bytes(bytes) {
        Ok((FORMAT_BEFORE_LAYOUTS, _)) => {
            let (stored, partitions) = decode("state", bytes)?;
            Ok((stored, partitions, Timestamp::default()))
        }
        Ok((format, _)) if format != FORMAT => Err(differs("format of the store", format, FORMAT)),
        _ => decode("state", bytes),
    }
}

fn differs(what: &'static str, is: u32, expected: u32) -> StorageError {
    StorageError::new(what, format!("the store says {is}, expected {expected}"))
}

/// Encodes `value` into a buffer with an initial capacity of `bytes`.
fn encode<T: Serialize>(value: &T, bytes: usize) -> Vec<u8> {
    postcard::to_extend(value, Vec::with_capacity(bytes))
        .expect("these types serialise into memory without fail")
}

fn decode<T: for<'de> Deserialize<'de>>(
    what: &'static str,
    bytes: &[u8],
) -> Result<T, StorageError> {
    let (value, rest) = postcard::take_from_bytes(bytes)
        .map_err(|e| StorageError::new("decoding", format!("{what}: {e}")))?;
    if !rest.is_empty() {
        return Err(StorageError::new(
            "decoding",
            format!("{what}: {} bytes too many", rest.len()),
        ));
    }
    Ok(value)
}

fn decode_runs(mut bytes: &[u8]) -> Result<Vec<(u64, Bytes)>, StorageError> {
    let mut runs = Vec::new();
    while !bytes.is_empty() {
        let (run, rest) = postcard::take_from_bytes(bytes)
            .map_err(|e| StorageError::new("decoding", format!("events: {e}")))?;
        runs.push(run);
        bytes = rest;
    }
    Ok(runs)
}

fn operation_key(id: OperationId) -> Vec<u8> {
    [OPERATION, &id.as_u128().to_be_bytes()].concat()
}

fn operation_of(name: &[u8]) -> Option<OperationId> {
    let id = name.strip_prefix(OPERATION)?.try_into().ok()?;
    Some(OperationId::new(u128::from_be_bytes(id)))
}

fn dot_to_bytes(dot: Dot) -> Vec<u8> {
    [dot.replica.0.to_be_bytes(), dot.counter.to_be_bytes()].concat()
}

fn dot_from_bytes(bytes: &[u8]) -> Result<Dot, StorageError> {
    let wrong = || StorageError::new("decoding", format!("an event of {} bytes", bytes.len()));
    let (replica, counter) = bytes.split_first_chunk::<8>().ok_or_else(wrong)?;
    let counter = counter.try_into().map_err(|_| wrong())?;
    Ok(Dot::new(
        ReplicaId(u64::from_be_bytes(*replica)),
        u64::from_be_bytes(counter),
    ))
}
