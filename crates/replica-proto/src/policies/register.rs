//! Last-writer-wins registers with expiry and compare-and-set.
//!
//! [`Register`] is the policy. A [`RegisterWrite`] is a put, a delete or a list of [`Step`]s, and
//! each step has a [`StepResult`].

mod cell;
mod reply;
mod run;
mod step;
mod write;

use bytes::Bytes;
use crdt::causal::Dot;
use crdt::{Edit, Timestamp};

use crate::api::{Execution, Policy, Verdict};
use cell::Change;
use run::Run;

pub use cell::RegisterCell;
pub use reply::{InvalidReply, StepError, StepResult};
pub use step::{Condition, DeadlineCondition, Expiry, Step};
pub use write::RegisterWrite;

/// The last-writer-wins policy with expiry, compare-and-set and atomic increments.
///
/// `Register` is a superset of [`Lww`](crate::api::Lww). Plain puts and deletes behave the same and
/// have the same postcard encoding, so a store can change from `Lww` to `Register` without a
/// migration.
///
/// | concurrent operations | outcome |
/// |---|---|
/// | two puts, or put and delete | the higher timestamp wins, with its deadline |
/// | deadline change and a newer put or delete | the put or delete wins, with its own deadline |
/// | expiry and a newer put | the put wins |
/// | two deadline changes | the later deadline wins; no deadline is the latest |
/// | deadline change and expiry | the key is removed; under gossip, the change wins |
/// | two conditional puts, conditional deletes or increments | one sees the result of the other |
///
/// **Deadlines.** A deadline is a time in milliseconds since the Unix epoch. From that time on, the
/// key counts as absent, and a replica soon replaces the value with a tombstone. A gossip node removes
/// it after the grace period instead.
///
/// A deadline change *amends* the entry: it keeps the timestamp and the value, and raises the
/// entry's revision. It can therefore neither overwrite a newer value nor restore a deleted one. A
/// change wins over the changes that it has seen. Between concurrent changes, the higher revision
/// wins, and then the later deadline. Two concurrent changes have equal revisions if both started
/// from the same entry.
///
/// **Clock skew.** The coordinator of a write converts a time to live into a deadline with its own
/// clock, and every node compares the deadline with its own clock. If clocks differ by `d`, a key
/// can expire up to `d` early or late, and two nodes can disagree for that long on whether it
/// exists. An extension within `d` plus one round trip of the deadline can be acknowledged and
/// still lose to the expiry, unless it runs in [`Mode::Atomic`](crate::api::Mode::Atomic). Skew
/// never makes expiry remove a put with a higher timestamp. A lock with a time to live is exclusive
/// only until `d` before its deadline.
///
/// **Cost.** A key holds one entry. Every write, including a deadline change, sends the whole value
/// to the replicas. [`RegisterWrite::mode`] determines the number of round trips.
///
/// An operation made of [`Step`]s, such as a conditional put, an increment or a deadline change,
/// needs a store whose nodes assign the timestamps. A store with
/// [`ClockKind::Caller`](crate::api::ClockKind::Caller) accepts only plain puts and deletes.
///
/// ```
/// use replica::policies::register::{Expiry, Register, RegisterWrite};
/// use replica::{Cluster, Level, NodeId, Request};
///
/// let cluster = Cluster::builder(3).build_for::<Register>()?;
/// let applies = |node, write: RegisterWrite| -> Result<bool, Box<dyn std::error::Error>> {
///     let request = Request::new(write.into_command("lock"), Level::Quorum);
///     Ok(cluster.node(NodeId(node)).execute(request)?.results()?[0].applied)
/// };
/// let lease = Expiry::After(600_000);
/// assert!(applies(1, RegisterWrite::put_if_absent("alice", lease))?);
/// assert!(!applies(2, RegisterWrite::put_if_absent("bob", lease))?);
/// assert!(applies(3, RegisterWrite::compare_and_delete("alice"))?);
/// assert!(applies(2, RegisterWrite::put_if_absent("bob", lease))?);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// **Not for** values where no concurrent write may be lost, unless every write is conditional. Use
/// [`MultiValue`](crate::api::MultiValue) instead.
#[doc(alias = "compare-and-set", alias = "CAS", alias = "ttl")]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Register;

impl Policy for Register {
    type Cell = RegisterCell;
    type Write = RegisterWrite;
    const IS_TRUSTED: bool = true;
    const BY_TIME: bool = true;
    const EXPIRES: bool = true;
    const OFFERS_ATOMIC: bool = true;

    /// Executes `write` at the Unix time zero, and discards the reply. Use
    /// [`execute`](Self::execute) for steps, which depend on the time.
    fn apply(edit: &mut Edit<'_, RegisterCell>, write: &RegisterWrite, time: Timestamp) -> bool {
        Self::execute(edit, write, &mut Execution::new(time, 0))
    }

    fn execute(
        edit: &mut Edit<'_, RegisterCell>,
        write: &RegisterWrite,
        execution: &mut Execution,
    ) -> bool {
        let change = match write {
            RegisterWrite::Delete { .. } => Some(Change::Delete),
            RegisterWrite::Put { value, .. } => Some(Change::Put(value.clone(), None)),
            RegisterWrite::Steps(steps) => {
                let mut run = Run::new(edit, execution.unix_ms);
                execution.reply = reply::encode(steps.iter().map(|step| run.step(step)));
                run.into_change()
            }
        };
        // The caller's timestamps alone order the caller's writes, also within one edit.
        let is_in_order = Self::timestamp_of(write).is_none();
        change.is_some_and(|change| change.apply(edit, execution.timestamp, is_in_order))
    }

    /// Returns the results of the steps of `query`. The cell is unchanged even if a step writes.
    fn query(cell: &RegisterCell, query: &RegisterWrite, unix_ms: u64) -> Bytes {
        let mut run = Run::new(cell, unix_ms);
        reply::encode(query.steps().iter().map(|step| run.step(step)))
    }

    fn rewrite(edit: &mut Edit<'_, RegisterCell>, timestamp: Timestamp) {
        let change = match edit.value() {
            Some(value) => Change::Put(value.clone(), edit.deadline_ms()),
            None => Change::Delete,
        };
        change.apply(edit, timestamp, true);
    }

    fn deadline(cell: &RegisterCell) -> Option<u64> {
        cell.deadline_ms()
    }

    fn expire(edit: &mut Edit<'_, RegisterCell>, execution: &Execution) {
        if edit.is_expired(execution.unix_ms) {
            Change::Expire.apply(edit, execution.timestamp, true);
        }
    }

    fn timestamp_of(write: &RegisterWrite) -> Option<Timestamp> {
        match write {
            RegisterWrite::Delete { timestamp } | RegisterWrite::Put { timestamp, .. } => {
                *timestamp
            }
            RegisterWrite::Steps(_) => None,
        }
    }

    /// Returns `None` unless the entry is plain, because no write with a timestamp has a deadline.
    fn write_of(cell: &RegisterCell) -> Option<RegisterWrite> {
        crate::api::Lww::write_of(&cell.to_plain()?).map(RegisterWrite::from)
    }

    fn is_removal(write: &RegisterWrite) -> bool {
        match write {
            RegisterWrite::Delete { .. } => true,
            RegisterWrite::Put { .. } => false,
            RegisterWrite::Steps(steps) => steps.iter().all(|step| {
                step.is_read() || matches!(step, Step::Delete { .. } | Step::SetDeadline { .. })
            }),
        }
    }

    fn time_of(cell: &RegisterCell) -> Option<Timestamp> {
        cell.timestamp()
    }

    fn verdict(cell: Option<&RegisterCell>, dot: Dot) -> Verdict {
        // An amendment may carry a value to which its writer's earlier write lost. It therefore
        // represents only the writes that the amended put represents.
        match cell.and_then(|cell| cell.dot().zip(cell.origin())) {
            Some((live, _)) if live == dot => Verdict::Holds(dot),
            Some((_, put)) if put.replica == dot.replica && put.counter >= dot.counter => {
                Verdict::Holds(put)
            }
            _ => Verdict::Lost(cell.and_then(RegisterCell::timestamp)),
        }
    }

    fn weight(cell: &RegisterCell) -> usize {
        let metadata = if cell.is_plain() { 16 } else { 48 };
        cell.value().map_or(0, Bytes::len) + metadata
    }

    /// Returns the total size of the values in `write`, including those in conditions. Each step
    /// after the 16th counts as 32 more bytes.
    fn size(write: &RegisterWrite) -> usize {
        match write {
            RegisterWrite::Delete { .. } => 0,
            RegisterWrite::Put { value, .. } => value.len(),
            RegisterWrite::Steps(steps) => {
                let values: usize = steps.iter().map(Step::value_bytes).sum();
                values + steps.len().saturating_sub(FREE_STEPS) * STEP_BYTES
            }
        }
    }

    fn map_values(cell: RegisterCell, map: &mut dyn FnMut(Bytes) -> Bytes) -> RegisterCell {
        cell.map_value(map)
    }

    fn map_written(mut write: RegisterWrite, map: &mut dyn FnMut(Bytes) -> Bytes) -> RegisterWrite {
        let mut replace = |value: &mut Bytes| *value = map(std::mem::take(value));
        match &mut write {
            RegisterWrite::Delete { .. } => {}
            RegisterWrite::Put { value, .. } => replace(value),
            RegisterWrite::Steps(steps) => {
                steps
                    .iter_mut()
                    .flat_map(Step::values_mut)
                    .for_each(replace);
            }
        }
        write
    }
}

/// An upper bound on the encoded size of a step without its values. It limits the number of steps.
const STEP_BYTES: usize = 32;

/// The steps that do not count towards the size, so that a short list can put the largest value.
const FREE_STEPS: usize = 16;
