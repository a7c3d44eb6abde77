//! Commands that run as steps at the key's coordinator.
//!
//! A command parses into a [`Plan`]: operations on keys, and a function from their results to the
//! reply. A transaction is a list of plans. Both take the same path:
//!
//! 1. [`batch`] groups the operations by key, and waits for the connection's earlier commands.
//! 2. [`run`] takes the key's [lock](key_lock), finds out what it holds, and submits its steps.
//! 3. [`route`] decides which of the two keyspaces executes each operation.
//!
//! Outside a transaction, STRLEN and TYPE run as [`stepless`] reads instead.

mod batch;
mod key_lock;
mod route;
mod run;
pub(super) mod stepless;

use bytes::Bytes;
use replica::policies::register::{Expiry, Step};

use super::types::DataType;
use crate::backend::BoxFuture;
use crate::model::policies::{RecordReply, RecordStep};
use crate::resp::reply::Reply;

pub(super) use batch::{Budget, start};
pub(super) use route::may_have_passed;
pub(super) use run::detached;

/// One operation on a key.
#[derive(Debug, Clone)]
pub(super) enum Op {
    /// A step that applies to every type: `Exists`, `SetDeadline` or an unconditional `Delete`.
    Key(Step),
    /// A step that applies to a string. A counter counts as a string, as in Redis.
    String(Step),
    /// A step that applies to a set or a hash.
    Collection(RecordStep),
}

/// What an operation found or did. The table on [`Step`] lists the fields that each step sets.
#[derive(Default)]
pub(super) struct Outcome {
    pub(super) applied: bool,
    pub(super) value: Option<Bytes>,
    pub(super) deadline_ms: Option<u64>,
    pub(super) ttl_ms: Option<u64>,
    pub(super) integer: Option<i64>,
    /// The type that a read found.
    pub(super) data_type: Option<&'static DataType>,
    /// The reply to an [`Op::Collection`].
    pub(super) collection: Option<RecordReply>,
}

/// The outcome of an operation, or its error reply.
pub(super) type OpResult = Result<Outcome, Reply>;

type Finish = Box<dyn FnOnce(Vec<OpResult>) -> BoxFuture<Reply> + Send>;

/// The operations of one command, and the function that turns their results into its reply.
pub(super) struct Plan {
    ops: Vec<(Bytes, Op)>,
    finish: Finish,
}

impl Plan {
    /// Creates a plan whose `finish` gets one result for each operation.
    pub(super) fn many<'k>(
        ops: impl IntoIterator<Item = (&'k Bytes, Op)>,
        finish: impl FnOnce(Vec<OpResult>) -> Reply + Send + 'static,
    ) -> Self {
        Self::with_async_reply(ops, |results| std::future::ready(finish(results)))
    }

    /// Creates a plan whose `finish` takes so long that it must let other tasks run.
    pub(super) fn with_async_reply<'k, F: Future<Output = Reply> + Send + 'static>(
        ops: impl IntoIterator<Item = (&'k Bytes, Op)>,
        finish: impl FnOnce(Vec<OpResult>) -> F + Send + 'static,
    ) -> Self {
        // A slice of the receive buffer would keep the whole buffer in memory.
        let copied = |(key, op): (&Bytes, Op)| (Bytes::copy_from_slice(key), op);
        Self {
            ops: ops.into_iter().map(copied).collect(),
            finish: Box::new(|results| Box::pin(finish(results))),
        }
    }

    /// Creates a plan that replies with the first error, or else with the first outcome.
    pub(super) fn new<const N: usize>(
        key: &Bytes,
        ops: [Op; N],
        reply: impl FnOnce(Outcome) -> Reply + Send + 'static,
    ) -> Self {
        Self::many(ops.map(|op| (key, op)), |results| {
            match results.into_iter().collect::<Result<Vec<_>, _>>() {
                Ok(outcomes) => reply(outcomes.into_iter().next().unwrap_or_default()),
                Err(error) => error,
            }
        })
    }

    /// Creates a plan for one step on a set or hash, with the usual form of its reply.
    pub(super) fn collection(key: &Bytes, step: RecordStep) -> Self {
        Self::new(key, [Op::Collection(step)], Outcome::into_collection)
    }

    /// Returns the operation of a plan that has exactly one.
    pub(super) fn only_op(&self) -> Option<&Op> {
        match &self.ops[..] {
            [(_, op)] => Some(op),
            _ => None,
        }
    }

    /// Creates a plan without operations.
    pub(super) fn known(reply: Reply) -> Self {
        Self::many([], |_| reply)
    }
}

impl Op {
    const fn step(&self) -> Option<&Step> {
        match self {
            Self::Key(step) | Self::String(step) => Some(step),
            Self::Collection(_) => None,
        }
    }

    /// Returns whether the operation can remove a string, now or at a deadline.
    fn may_remove_string(&self) -> bool {
        match self.step() {
            Some(Step::Put { expiry, .. } | Step::SetDeadline { expiry, .. }) => {
                *expiry != Expiry::Never
            }
            step => matches!(step, Some(Step::Delete { .. })),
        }
    }

    fn is_read(&self) -> bool {
        match self {
            Self::Key(step) | Self::String(step) => step.is_read(),
            Self::Collection(step) => step.mode() == replica::api::Mode::Read,
        }
    }

    /// Returns whether the reply can be much larger than the operation.
    fn returns_values(&self) -> bool {
        match self.step() {
            Some(Step::Put { returns_old, .. } | Step::Delete { returns_old, .. }) => *returns_old,
            Some(step) => *step == Step::Get,
            None => self.is_read(),
        }
    }

    /// Returns whether the operation is meant for a counter, a set or a hash.
    pub(super) const fn is_for_record(&self) -> bool {
        matches!(
            self,
            Self::Collection(_) | Self::String(Step::Increment { .. })
        )
    }

    /// Returns whether the keyspace of records can execute the operation, whatever it holds.
    const fn suits_any_record(&self) -> bool {
        self.is_for_record() || matches!(self, Self::Key(_) | Self::String(Step::Get))
    }
}

impl Outcome {
    /// Returns 1 if the step applied, and otherwise 0.
    pub(super) fn into_flag(self) -> Reply {
        Reply::Integer(self.applied.into())
    }

    /// Returns the value, or null.
    pub(super) fn into_value(self) -> Reply {
        self.value.map_or(Reply::Null, Reply::Bulk)
    }

    /// Returns the members, fields or values that a step on a set or hash has read.
    pub(super) fn into_items(self) -> Vec<Reply> {
        match self.into_collection() {
            Reply::Array(items) => items,
            other => vec![other],
        }
    }

    fn into_collection(self) -> Reply {
        let flag = |flag: bool| Reply::Integer(flag.into());
        let value = |value: Option<Bytes>| value.map_or(Reply::Null, Reply::Bulk);
        match self.collection {
            Some(RecordReply::Flag(applied)) => flag(applied),
            Some(RecordReply::Flags(flags)) => Reply::Array(flags.into_iter().map(flag).collect()),
            Some(RecordReply::Count(count)) => Reply::count(count),
            Some(RecordReply::Integer(integer)) => Reply::Integer(integer),
            Some(RecordReply::Values(all)) => Reply::Array(all.into_iter().map(value).collect()),
            Some(RecordReply::Items(all)) => {
                Reply::Array(all.into_iter().map(Reply::Bulk).collect())
            }
            _ => super::errors::mismatch(),
        }
    }

    /// Returns the number of members, fields and values that were read from a set or hash.
    const fn item_count(&self) -> usize {
        match &self.collection {
            Some(RecordReply::Items(items) | RecordReply::Page { items, .. }) => items.len(),
            Some(RecordReply::Values(values)) => values.len(),
            _ => 0,
        }
    }

    /// Returns the total size of the values, members and fields.
    fn bytes(&self) -> usize {
        match &self.collection {
            Some(RecordReply::Items(items) | RecordReply::Page { items, .. }) => {
                items.iter().map(Bytes::len).sum()
            }
            Some(RecordReply::Values(values)) => values.iter().flatten().map(Bytes::len).sum(),
            _ => self.value.as_ref().map_or(0, Bytes::len),
        }
    }
}
