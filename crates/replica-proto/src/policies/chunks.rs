//! Stores a document as opaque chunks, so that the dots of devices stay out of the partition's
//! causal context. Only for the other crates of this project; any release may change the API.

use bytes::Bytes;
use crdt::causal::{Dot, DotFun, DotSet, DotStore as _, remove_observed};
use crdt::document::cluster::internal::{self as cluster, Operation, Reply};
use crdt::{Edit, ReplicaId, Timestamp};

use crate::api::{
    Command, Execution, Floor, Level, Mode, MultiValue, Outcome, Policy, Request, Verdict,
};

/// The number of chunks at which the first coordinator compacts. It bounds the work per write.
const MAX_CHUNKS: usize = 32;

/// The size that counts for the largest chunk of a small document.
const MIN_BASE_BYTES: usize = 16 << 10;

/// Coordinators compact at different thresholds, by the rank of their IDs, so that they rarely do
/// it at once. A reader has this last rank.
const LAST_RANK: usize = 4;

/// The policy that stores one CRDT document under each key. The key holds the encoded document as
/// opaque byte strings (*chunks*), and a marker if the document was deleted.
#[derive(Debug)]
pub struct Chunks;

type Cell = (DotFun<Bytes>, DotSet);

impl Chunks {
    /// Returns the request that executes a cache's operation on `key`.
    pub fn request(key: Bytes, kind: cluster::Request, operation: Operation) -> Request<Operation> {
        let (mode, level) = match kind {
            cluster::Request::Fetch => (Mode::Read, Level::One),
            cluster::Request::Read => (Mode::Read, Level::Quorum),
            cluster::Request::Write => (Mode::Blind, Level::Quorum),
        };
        let known = operation.known.iter().copied().collect();
        let mut request = Request::new(Command::execute(key, operation, mode), level);
        request.floor.context = known;
        request
    }

    /// Executes a fetch on the local replica. `read` reads the key there, unless the replica lacks
    /// the given dependencies.
    ///
    /// The replica need not have committed the chunks. Their coordinator has, or it is this node,
    /// which serves no further request if the commit fails. Only a write confirms an edit.
    pub fn fetch(
        operation: &Operation,
        read: impl FnOnce(&Floor) -> Option<Outcome<Cell>>,
    ) -> Option<Reply> {
        let floor = Floor {
            context: operation.known.iter().copied().collect(),
            ..Floor::default()
        };
        let Outcome::Read { cell, .. } = read(&floor)? else {
            return None;
        };
        Some(reply(&cell, unknown_chunks(&cell, operation), None))
    }

    /// Decodes the outcome of a [request](Self::request).
    pub fn reply(outcome: &Outcome<Cell>) -> Option<Reply> {
        postcard::from_bytes(outcome.reply()?).ok()
    }
}

impl Policy for Chunks {
    type Cell = Cell;
    type Write = Operation;
    const BY_TIME: bool = false;
    const IS_TRUSTED: bool = true;
    const LIMITS_WRITE_SIZE: bool = false;

    fn apply(edit: &mut Edit<'_, Cell>, write: &Operation, _: Timestamp) -> bool {
        let before = Edit::modification_count(edit);
        if write.deletes && !has_marker(edit) {
            edit.second().replace();
        }
        if has_marker(edit) {
            edit.first().clear();
        } else {
            append(&mut edit.first(), write);
        }
        Edit::modification_count(edit) > before
    }

    fn execute(edit: &mut Edit<'_, Cell>, write: &Operation, execution: &mut Execution) -> bool {
        let unknown = unknown_chunks(edit, write);
        let took_effect = Self::apply(edit, write, execution.timestamp);
        let coordinator = edit.parts().2.next_dot().replica;
        execution.reply = encode(&reply(edit, unknown, Some(coordinator)));
        took_effect
    }

    fn query(cell: &Cell, query: &Operation, _: u64) -> Bytes {
        encode(&reply(cell, unknown_chunks(cell, query), None))
    }

    fn is_removal(write: &Operation) -> bool {
        write.deletes || write.compaction.is_some()
    }

    fn is_deleted(cell: &Cell) -> bool {
        has_marker(cell) || cell.0.is_empty()
    }

    fn time_of(_: &Cell) -> Option<Timestamp> {
        None
    }

    fn verdict(_: Option<&Cell>, dot: Dot) -> Verdict {
        Verdict::Holds(dot)
    }

    fn weight((chunks, marker): &Cell) -> usize {
        let bytes: usize = chunks.values().map(Bytes::len).sum();
        bytes + (chunks.len() + marker.len()) * MultiValue::SIBLING_BYTES
    }

    fn size(write: &Operation) -> usize {
        let joined = write.compaction.iter().map(|(_, joined)| joined);
        joined.chain(&write.changes).map(Bytes::len).sum()
    }
}

fn append(chunks: &mut Edit<'_, DotFun<Bytes>>, write: &Operation) {
    // Caches that forward to one coordinator are all asked to compact. Only the first may.
    if let Some((replaced, joined)) = &write.compaction
        && replaced.iter().all(|dot| chunks.is_live(*dot))
    {
        let spared = chunks
            .dots()
            .filter(|dot| !replaced.contains(dot))
            .collect();
        remove_observed(chunks, &spared);
        chunks.add(joined.clone());
    }
    // A cache of another type finds this type's chunks in the reply, and fails.
    if let Some(changes) = &write.changes
        && chunks
            .values()
            .take(1)
            .all(|held| cluster::is_same_type(held, changes))
    {
        chunks.add(changes.clone());
    }
}

fn has_marker((_, marker): &Cell) -> bool {
    !marker.is_empty()
}

/// A replica that has seen a chunk has seen its coordinator's earlier chunks of the key, so one dot
/// stands for them all.
fn unknown_chunks(cell: &Cell, operation: &Operation) -> Vec<Bytes> {
    let is_known = |dot: Dot| {
        let covers = |last: &Dot| last.replica == dot.replica && last.counter >= dot.counter;
        has_marker(cell) || operation.deletes || operation.known.iter().any(covers)
    };
    let unknown = cell.0.iter().filter(|(dot, _)| !is_known(*dot));
    unknown.map(|(_, chunk)| chunk.clone()).collect()
}

fn reply(cell: &Cell, chunks: Vec<Bytes>, coordinator: Option<ReplicaId>) -> Reply {
    let mut frontier = Vec::<Dot>::new();
    for dot in cell.0.dots() {
        frontier.pop_if(|last| last.replica == dot.replica);
        frontier.push(dot);
    }
    let rank = |id| frontier.partition_point(|last| last.replica < id);
    Reply {
        to_compact: to_compact(&cell.0, coordinator.map_or(LAST_RANK, rank).min(LAST_RANK)),
        is_deleted: has_marker(cell),
        chunks,
        frontier,
    }
}

fn encode(reply: &Reply) -> Bytes {
    postcard::to_stdvec(reply)
        .expect("plain data serialises")
        .into()
}

/// Chooses the chunks to join, if there are too many or they outweigh the largest one.
///
/// A chunk takes part only if the smaller ones together are as large. Each byte is thus rewritten
/// a logarithmic number of times, and keystrokes do not rewrite a large document.
fn to_compact(chunks: &DotFun<Bytes>, rank: usize) -> Vec<(Dot, Bytes)> {
    let sizes = || chunks.values().map(Bytes::len);
    let mut total = sizes().sum::<usize>();
    let base = sizes().fold(MIN_BASE_BYTES, usize::max);
    if chunks.len() < MAX_CHUNKS / 2 * (2 + rank) && total <= 2 * base + base / 4 * rank {
        return Vec::new();
    }
    let mut chosen: Vec<_> = chunks.iter().map(|(dot, it)| (dot, it.clone())).collect();
    chosen.sort_by_key(|(_, chunk)| chunk.len());
    while let Some((_, spared)) = chosen.pop_if(|(_, largest)| 2 * largest.len() > total) {
        total -= spared.len();
    }
    chosen
}
