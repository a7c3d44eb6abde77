//! The policy for an application's causal value with a deadline.

use bytes::Bytes;
use crdt::causal::{Clear, Dot};
use crdt::clock::HybridClock;
use crdt::{Edit, Timestamp};
use serde::{Deserialize, Serialize};
use std::marker::PhantomData;

use super::{Expiring, InvalidReply, KeyStep, Ttl};
use crate::api::{CausalValue, CausalWrite, Command, Execution, Mode, Outcome, Policy, Verdict};
use crate::policies::replies;

/// A policy like [`CausalValue`](crate::api::CausalValue) whose values can expire.
///
/// `W` is your [`CausalWrite`]. Its store must implement [`Clear`], as the nestable types of the
/// `crdt` crate and derived structs do. [`Expiring`] states the outcomes of concurrent operations
/// and the cost.
///
/// Send an [`Operation`] [as a command](Operation::into_command), and read the result with
/// [`Reply::from_outcome`]. [`Command::Get`] reads the value.
///
/// ```
/// use replica::crdt::{causal::DotFun, Edit, counter::Count};
/// use replica::policies::expiring::{Condition, ExpiringValue, Expiry, KeyStep, Operation, Step};
/// use replica::{CausalWrite, Cluster, Command, Level, NodeId, Outcome, Request};
///
/// #[derive(Debug, Clone, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
/// struct Hit;
///
/// impl CausalWrite for Hit {
///     type Store = DotFun<Count>;
///
///     fn apply(&self, hits: &mut Edit<'_, Self::Store>) -> bool {
///         Count::add_restarting(hits, 1);
///         true
///     }
///
///     fn size(&self) -> usize {
///         0
///     }
/// }
///
/// // A rate limiter counts each hit, and opens a window of one hour unless one is open.
/// let cluster = Cluster::builder(3).build_for::<ExpiringValue<Hit>>()?;
/// let window = KeyStep::Expire(Expiry::AfterMs(3_600_000), Condition::IfUnset);
/// let hit = Operation::from_iter([Step::Apply(Hit), Step::Key(window)]).into_command("ada");
/// for node in cluster.nodes() {
///     node.execute(Request::new(hit.clone(), Level::Quorum))?;
/// }
/// let get = Request::new(Command::get("ada".into()), Level::Quorum);
/// let Outcome::Read { cell, .. } = cluster.node(NodeId(1)).execute(get)? else { unreachable!() };
/// assert_eq!(Count::total(&cell.store), Some(3));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug)]
pub struct ExpiringValue<W>(PhantomData<fn() -> W>);

/// A list of steps that the coordinator applies to one key, in order and as one atomic write.
///
/// If the [`CausalWrite::apply`] of a [`Step::Apply`] modifies the value but returns `false`
/// ("unchanged"), the whole operation is undone, and no step has an effect.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Operation<W> {
    steps: Vec<Step<W>>,
}

/// One step of an [`Operation`].
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Step<W> {
    /// Applies a write to the value and keeps the deadline. Replies [`Reply::Changed`].
    Apply(W),
    /// Changes the deadline or deletes the key. Replies [`Reply::Changed`].
    Key(KeyStep),
    /// Reads the deadline. Replies [`Reply::Ttl`].
    Ttl,
}

/// The reply to one [`Step`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Reply {
    /// Whether the step had an effect. In [`Mode::Read`], no step has one.
    Changed(bool),
    /// How long the value lives.
    Ttl(Ttl),
}

impl<W> Operation<W> {
    /// Returns the steps in the order of their execution.
    pub fn steps(&self) -> &[Step<W>] {
        &self.steps
    }

    /// Returns the command that executes this operation on `key` in its [mode](Self::mode).
    pub fn into_command(self, key: impl Into<Bytes>) -> Command<Self> {
        let mode = self.mode();
        Command::execute(key.into(), self, mode)
    }

    /// Returns the mode in which the coordinator executes this operation: [`Mode::Read`] if no step
    /// writes, and [`Mode::AfterRead`] otherwise.
    ///
    /// An operation that only adds to the value can use [`Mode::Blind`], which saves a round trip
    /// because the coordinator does not read the other replicas first. The risk is that the
    /// coordinator has missed an extension of the deadline. Once the old deadline has passed, the
    /// write then removes the value as expired.
    pub fn mode(&self) -> Mode {
        if self.steps.iter().all(|step| matches!(step, Step::Ttl)) {
            Mode::Read
        } else {
            Mode::AfterRead
        }
    }

    fn reply_without_effect(&self, ttl: Ttl) -> Bytes {
        let replies = self.steps.iter().map(|step| match step {
            Step::Ttl => Reply::Ttl(ttl),
            Step::Apply(_) | Step::Key(_) => Reply::Changed(false),
        });
        replies::encode(&replies.collect::<Vec<_>>())
    }
}

impl<W> From<Step<W>> for Operation<W> {
    fn from(step: Step<W>) -> Self {
        Self { steps: vec![step] }
    }
}

impl<W> FromIterator<Step<W>> for Operation<W> {
    fn from_iter<I: IntoIterator<Item = Step<W>>>(steps: I) -> Self {
        let steps = steps.into_iter().collect();
        Self { steps }
    }
}

impl Reply {
    /// Returns the reply to each step of the operation that produced `outcome`. The outcome of any
    /// other command has no replies.
    ///
    /// # Errors
    /// [`InvalidReply`] if the outcome does not come from this policy.
    pub fn from_outcome<S>(outcome: &Outcome<Expiring<S>>) -> Result<Vec<Self>, InvalidReply> {
        let reply = outcome.reply();
        reply.map_or(Ok(Vec::new()), |reply| Self::decode(reply))
    }

    /// Decodes the reply to an [`Operation`] into one reply for each step.
    ///
    /// # Errors
    /// [`InvalidReply`] if `reply` does not come from this policy.
    pub fn decode(reply: &[u8]) -> Result<Vec<Self>, InvalidReply> {
        replies::decode(reply)
    }
}

/// What each step counts towards the size of its operation, so that their number is bounded.
const STEP_BYTES: usize = 16;

impl<W: CausalWrite<Store: Clear>> Policy for ExpiringValue<W> {
    type Cell = Expiring<W::Store>;
    type Write = Operation<W>;
    const BY_TIME: bool = false;
    const EXPIRES: bool = true;

    /// Executes `write` at the time of `timestamp`, which must come from a hybrid clock.
    fn apply(edit: &mut Edit<'_, Self::Cell>, write: &Operation<W>, timestamp: Timestamp) -> bool {
        let mut execution = Execution::new(timestamp, HybridClock::unix_ms(timestamp));
        Self::execute(edit, write, &mut execution)
    }

    fn execute(
        edit: &mut Edit<'_, Self::Cell>,
        write: &Operation<W>,
        execution: &mut Execution,
    ) -> bool {
        let now = execution.unix_ms;
        let mut changed = false;
        let mut is_abandoned = false;
        let ttl = edit.ttl(now);
        let mut replies = Vec::with_capacity(write.steps.len());
        for step in &write.steps {
            let mut has_effect = false;
            match step {
                Step::Apply(write) => {
                    changed |= Expiring::write(edit, now, |store| {
                        let before = Edit::modification_count(store);
                        has_effect = write.apply(store);
                        is_abandoned |= !has_effect && Edit::modification_count(store) > before;
                        has_effect
                    });
                }
                Step::Key(step) => has_effect = step.apply(edit, now),
                Step::Ttl => {
                    replies.push(Reply::Ttl(edit.ttl(now)));
                    continue;
                }
            }
            changed |= has_effect;
            replies.push(Reply::Changed(has_effect));
        }
        execution.reply = replies::encode(&replies);
        if is_abandoned {
            execution.reply = write.reply_without_effect(ttl);
        }
        changed && !is_abandoned
    }

    fn query(cell: &Self::Cell, query: &Operation<W>, unix_ms: u64) -> Bytes {
        query.reply_without_effect(cell.ttl(unix_ms))
    }

    fn deadline(cell: &Self::Cell) -> Option<u64> {
        cell.deadline()
    }

    fn as_of(cell: &Self::Cell, unix_ms: u64) -> Self::Cell {
        cell.as_of(unix_ms).into_owned()
    }

    fn expire(edit: &mut Edit<'_, Self::Cell>, execution: &Execution) {
        Expiring::expire(edit, execution.unix_ms);
    }

    fn has_remains(cell: &Self::Cell) -> bool {
        cell.has_remains()
    }

    fn forget(edit: &mut Edit<'_, Self::Cell>) {
        Expiring::forget(edit);
    }

    fn is_removal(write: &Operation<W>) -> bool {
        write.steps.iter().all(|step| match step {
            Step::Apply(write) => CausalValue::is_removal(write),
            Step::Key(_) | Step::Ttl => true,
        })
    }

    fn is_deleted(cell: &Self::Cell) -> bool {
        !cell.store.has_value() || CausalValue::<W>::is_deleted(&cell.store)
    }

    fn time_of(_: &Self::Cell) -> Option<Timestamp> {
        None
    }

    fn verdict(_: Option<&Self::Cell>, dot: Dot) -> Verdict {
        Verdict::Holds(dot)
    }

    fn weight(cell: &Self::Cell) -> usize {
        CausalValue::<W>::weight(&cell.store) + cell.lifetime.weight()
    }

    fn size(write: &Operation<W>) -> usize {
        let sizes = write.steps.iter().map(|step| match step {
            Step::Apply(write) => write.size().saturating_add(STEP_BYTES),
            Step::Key(_) | Step::Ttl => STEP_BYTES,
        });
        sizes.fold(0, usize::saturating_add)
    }
}
