//! The policy for two-part keys.

use bytes::Bytes;
use crdt::causal::Dot;
use crdt::clock::HybridClock;
use crdt::{Edit, Timestamp};

use super::{FieldMap, Operation, Reply, Step, StepError};
use crate::api::{Execution, Policy, Verdict};
use crate::policies::expiring::Expiring;
use crate::policies::replies;

/// A policy that stores an ordered map from sort keys to values under each partition key.
///
/// Send an [`Operation`] [as a command](Operation::into_command), and read the result with
/// [`Reply::from_outcome`].
///
/// | Concurrent operations | Outcome |
/// |---|---|
/// | writes of different sort keys | both apply |
/// | two batches of puts | the batch with the higher timestamp wins for every sort key that both write |
/// | a put, and a delete of its entry, range or partition key | the put wins |
///
/// At level `Quorum`, a write replaces every write of its sort keys that was acknowledged before,
/// whatever the clocks show. Timestamps follow real time only with
/// [`ClockKind::Hybrid`](crate::api::ClockKind), and a table cannot use `ClockKind::Caller`.
/// [`FieldMap`] has the rules for increments. A deadline applies to the whole partition key, by the
/// rules of [`Expiring`].
///
/// **Cost.** A step takes O(log n) amortised time for each entry that it reads or writes, in a
/// partition key with n entries. All entries of a partition key are one cell on the same replicas,
/// so a replica that has missed a write may receive all of them.
///
/// ```
/// use replica::policies::table::{KeyRange, Operation, Reply, Scan, Step, Table};
/// use replica::{Cluster, Level, NodeId, Request};
///
/// let cluster = Cluster::builder(3).build_for::<Table>()?;
/// let days = ["05-31", "06-01", "06-02"];
/// let batch: Operation = days.map(|day| Step::Put(day.into(), "sun".into())).into_iter().collect();
/// cluster.node(NodeId(1)).execute(Request::new(batch.into_command("oslo"), Level::Quorum))?;
///
/// // Another node reads the last day of June.
/// let scan = Operation::from(Step::Scan(Scan::new(KeyRange::prefix("06-")).reverse().limit(1)));
/// let request = Request::new(scan.into_command("oslo"), Level::Quorum);
/// let replies = Reply::from_outcome(&cluster.node(NodeId(2)).execute(request)?)?;
/// let [Reply::Page(page)] = &replies[..] else { unreachable!() };
/// assert_eq!(page.entries, [("06-02".into(), "sun".into())]);
/// assert_eq!(page.next, Some("06-01".into()));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[doc(alias = "sort key", alias = "range read", alias = "wide column")]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Table;

impl Table {
    /// The size limit of the reply to one operation, in bytes. A get counts its value. Each entry
    /// of a scan counts its key, its value and 8 more bytes. Once a reply has reached this size,
    /// the operation's remaining gets and scans fail.
    pub const MAX_REPLY_BYTES: usize = 1 << 20;
}

type Cell = Expiring<FieldMap>;

impl Policy for Table {
    type Cell = Cell;
    type Write = Operation;
    const IS_TRUSTED: bool = true;
    const BY_TIME: bool = false;
    const EXPIRES: bool = true;

    /// Executes `write` at the time of `timestamp`, which must come from a hybrid clock.
    fn apply(edit: &mut Edit<'_, Cell>, write: &Operation, timestamp: Timestamp) -> bool {
        let mut execution = Execution::new(timestamp, HybridClock::unix_ms(timestamp));
        Self::execute(edit, write, &mut execution)
    }

    fn execute(edit: &mut Edit<'_, Cell>, write: &Operation, execution: &mut Execution) -> bool {
        let now = execution.unix_ms;
        let timestamp = execution.timestamp;
        let mut changed = false;
        let mut budget = Self::MAX_REPLY_BYTES;
        let mut replies = Vec::with_capacity(write.steps().len());
        // Consecutive writes of entries share one stamp, and consecutive reads share one view.
        for steps in write.steps().chunk_by(|a, b| kind(a) == kind(b)) {
            match steps[0] {
                Step::Key(_) => {
                    for step in steps {
                        let has_effect = matches!(step, Step::Key(step) if step.apply(edit, now));
                        changed |= has_effect;
                        replies.push(Reply::Changed(has_effect));
                    }
                }
                ref step if step.is_read() => read(edit, steps, now, &mut budget, &mut replies),
                _ => {
                    changed |= Expiring::write(edit, now, |map| {
                        write_entries(map, steps, timestamp, &mut replies)
                    });
                }
            }
        }
        execution.reply = replies::encode(&replies);
        changed
    }

    fn query(cell: &Cell, query: &Operation, unix_ms: u64) -> Bytes {
        let mut replies = Vec::new();
        let mut budget = Self::MAX_REPLY_BYTES;
        read(cell, query.steps(), unix_ms, &mut budget, &mut replies);
        replies::encode(&replies)
    }

    fn deadline(cell: &Cell) -> Option<u64> {
        cell.deadline()
    }

    fn as_of(cell: &Cell, unix_ms: u64) -> Cell {
        cell.as_of(unix_ms).into_owned()
    }

    fn expire(edit: &mut Edit<'_, Cell>, execution: &Execution) {
        Expiring::expire(edit, execution.unix_ms);
    }

    fn has_remains(cell: &Cell) -> bool {
        cell.has_remains()
    }

    fn forget(edit: &mut Edit<'_, Cell>) {
        Expiring::forget(edit);
    }

    fn is_removal(write: &Operation) -> bool {
        write.steps().iter().all(|step| match step {
            Step::Delete(_) | Step::DeleteRange(_) | Step::Key(_) => true,
            step => step.is_read(),
        })
    }

    fn time_of(_: &Cell) -> Option<Timestamp> {
        None
    }

    fn verdict(_: Option<&Cell>, dot: Dot) -> Verdict {
        Verdict::Holds(dot)
    }

    fn weight(cell: &Cell) -> usize {
        cell.store.weight() + cell.lifetime.weight()
    }

    /// Returns the bytes of the keys and values, plus [`FieldMap::EVENT_BYTES`] for each step.
    fn size(write: &Operation) -> usize {
        let steps = write.steps().iter();
        steps.map(|step| step.size() + FieldMap::EVENT_BYTES).sum()
    }
}

const fn kind(step: &Step) -> (bool, bool) {
    (step.is_read(), matches!(step, Step::Key(_)))
}

/// Replies to `steps` without writing, and subtracts the returned entries from `budget`.
fn read(cell: &Cell, steps: &[Step], unix_ms: u64, budget: &mut usize, replies: &mut Vec<Reply>) {
    let cell = cell.as_of(unix_ms);
    replies.extend(steps.iter().map(|step| match step {
        Step::Get(_) | Step::Scan(_) if *budget == 0 => Reply::Failed(StepError::ReplyTooLarge),
        Step::Get(key) => {
            let value = cell.store.get(key);
            *budget = budget.saturating_sub(value.as_ref().map_or(0, Bytes::len));
            Reply::Value(value)
        }
        Step::Scan(scan) => Reply::Page(scan.read(&cell.store, budget)),
        Step::Count => Reply::Count(cell.store.len() as u64),
        Step::Ttl => Reply::Ttl(cell.ttl(unix_ms)),
        _ => Reply::Failed(StepError::ReadOnly),
    }));
}

/// Applies `steps`, which all write entries. Returns `true` if the map changed.
fn write_entries(
    map: &mut Edit<'_, FieldMap>,
    steps: &[Step],
    timestamp: Timestamp,
    replies: &mut Vec<Reply>,
) -> bool {
    let mut changed = false;
    for step in steps {
        let reply = match step.clone() {
            Step::Put(key, value) => {
                changed = true;
                Reply::Count(FieldMap::put(map, key, value, timestamp).into())
            }
            Step::PutIfAbsent(key, value) => {
                Reply::Count(FieldMap::put_if_absent(map, key, value, timestamp).into())
            }
            Step::Increment(key, amount) => FieldMap::increment(map, key, amount)
                .map_or_else(|error| Reply::Failed(error.into()), Reply::Integer),
            Step::Delete(key) => Reply::Count(FieldMap::remove(map, &key).into()),
            Step::DeleteRange(range) => {
                let (start, end) = range.bounds();
                Reply::Count(FieldMap::remove_range(map, start, end) as u64)
            }
            other => unreachable!("{other:?} was grouped with the steps that write entries"),
        };
        changed |= matches!(reply, Reply::Count(1..) | Reply::Integer(_));
        replies.push(reply);
    }
    changed
}
