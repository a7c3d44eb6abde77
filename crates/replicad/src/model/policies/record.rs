//! Records: the counter, set and hash of a key, with their common deadline.

mod cell;
mod hash;
mod read;
mod run;
mod step;
#[cfg(test)]
mod tests;
mod write;

use bytes::Bytes;
use crdt::causal::{CausalContext, Dot};
use crdt::{Edit, Timestamp};
use replica::Policy;
use replica::api::{Execution, Floor, Verdict};
use replica::policies::expiring::Expiring;
use std::sync::Arc;

use super::{StorePolicy, types};
use crate::model::store::{Kinds, Operation, Space, StoreAnswer};

pub use cell::RecordCell;
pub(crate) use read::REPLY_ITEM_BYTES;
pub use step::{RecordError, RecordReply, RecordResult, RecordStep, RecordSummary, ScanRange};
pub use write::RecordWrite;

/// The conflict-resolution policy of the keyspace [`Space::Types`], in which each key holds a
/// counter, a set or a hash, and can expire.
///
/// | Concurrent operations | Outcome |
/// |---|---|
/// | two increments of a counter or a field | the sum |
/// | an increment of a counter, and a delete | the increment alone |
/// | adding and removing a member, or writing and removing a field | the member or field stays |
/// | two writes of a field | the later write by the coordinators' clocks |
/// | a write and an increment of a field | the write |
/// | an increment and a removal of a field | the incrementing node's latest increment alone |
/// | writes of different kinds | a counter hides a set, and both hide a hash |
///
/// [`Expiring`] states the rules for deadlines.
///
/// The hash merges differently from [`FieldMap`](replica::policies::table::FieldMap), which is the
/// recommended map for library users. In `Records`, a write of a field wins over a concurrent
/// increment. In a `FieldMap`, a put of an integer and a concurrent increment add up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Records;

impl Policy for Records {
    type Cell = RecordCell;
    type Write = RecordWrite;
    const IS_TRUSTED: bool = true;
    const BY_TIME: bool = false;
    const EXPIRES: bool = true;

    /// Executes `write` at the Unix time zero, and discards the reply.
    fn apply(edit: &mut Edit<'_, RecordCell>, write: &RecordWrite, time: Timestamp) -> bool {
        Self::execute(edit, write, &mut Execution::new(time, 0))
    }

    fn execute(
        edit: &mut Edit<'_, RecordCell>,
        write: &RecordWrite,
        execution: &mut Execution,
    ) -> bool {
        write.execute(&mut RecordCell::edit(edit), execution)
    }

    fn query(cell: &RecordCell, query: &RecordWrite, unix_ms: u64) -> Bytes {
        query.query(&cell.0, unix_ms)
    }

    fn deadline(cell: &RecordCell) -> Option<u64> {
        cell.0.deadline()
    }

    fn as_of(cell: &RecordCell, unix_ms: u64) -> RecordCell {
        RecordCell(cell.0.as_of(unix_ms).into_owned())
    }

    fn expire(edit: &mut Edit<'_, RecordCell>, execution: &Execution) {
        Expiring::expire(&mut RecordCell::edit(edit), execution.unix_ms);
    }

    fn has_remains(cell: &RecordCell) -> bool {
        cell.0.has_remains()
    }

    fn forget(edit: &mut Edit<'_, RecordCell>) {
        Expiring::forget(&mut RecordCell::edit(edit));
    }

    fn is_removal(write: &RecordWrite) -> bool {
        write.is_removal()
    }

    fn is_deleted(cell: &RecordCell) -> bool {
        Self::kinds(cell).is_empty()
    }

    fn time_of(_: &RecordCell) -> Option<Timestamp> {
        None
    }

    fn verdict(_: Option<&RecordCell>, dot: Dot) -> Verdict {
        Verdict::Holds(dot)
    }

    fn weight(cell: &RecordCell) -> usize {
        let (plain, hash) = &cell.0.store;
        types::weight(plain) + hash::weight(hash) + cell.0.lifetime.weight()
    }

    fn size(write: &RecordWrite) -> usize {
        write.size()
    }
}

impl StorePolicy for Records {
    const SPACE: Space = Space::Types;

    fn write(operation: Operation) -> Option<RecordWrite> {
        super::TypedWrite::of(operation).map(RecordWrite::from)
    }

    /// Leaves out a hash, which only steps can read.
    fn read_answer(cell: RecordCell, seen: Floor, stable: Arc<CausalContext>) -> StoreAnswer {
        types::read_answer(cell.0.store.0, seen, stable)
    }

    fn kinds(cell: &RecordCell) -> Kinds {
        cell::kinds(&cell.0.store)
    }
}
