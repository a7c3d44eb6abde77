//! The conflict policies of a node's two keyspaces: one for strings, and [`Records`] for counters,
//! sets and hashes.

mod counter;
mod members;
mod record;
mod strings;
mod types;

use bytes::Bytes;
use crdt::causal::CausalContext;
use replica::api::Floor;
use replica::policies::register;
use replica::{Command, Outcome, Policy, Request};
use std::sync::Arc;

use crate::model::store::{ConflictPolicy, Kinds, Operation, Space, StoreAnswer, StoreRequest};

pub use counter::{Count, Counter};
pub use members::{MEMBER_BYTES, Members};
pub(crate) use record::REPLY_ITEM_BYTES;
pub use record::{
    RecordCell, RecordError, RecordReply, RecordResult, RecordStep, RecordSummary, RecordWrite,
    Records, ScanRange,
};
pub use types::{StoredRecord, TypedWrite};

/// A [`Policy`] that can serve one keyspace of the server. It translates a [`StoreRequest`] into a
/// request of the replication protocol, and the outcome into a [`StoreAnswer`].
pub trait StorePolicy: Policy {
    /// The keyspace that this policy serves.
    const SPACE: Space;

    /// Converts an operation into this policy's write. Returns `None` for a read.
    fn write(operation: Operation) -> Option<Self::Write>;

    /// Builds the reply to a read that found `cell`, the stored state of a key.
    fn read_answer(cell: Self::Cell, seen: Floor, stable: Arc<CausalContext>) -> StoreAnswer;

    /// Returns the kinds of value in a cell. The cell's deadline is ignored.
    fn kinds(cell: &Self::Cell) -> Kinds;

    /// Converts a client's request into a request of the replication protocol.
    fn request(request: StoreRequest) -> Request<Self::Write> {
        let StoreRequest {
            key,
            operation,
            level,
            floor,
            context,
            timeout_ms,
            share: _,
            allowance: _,
        } = request;
        debug_assert_eq!(
            operation.space(),
            Self::SPACE,
            "of another space: {operation:?}"
        );
        let command = match Self::write(operation) {
            Some(write) => Command::Write {
                key,
                write,
                context,
            },
            None => Command::get(key),
        };
        let mut request = Request::new(command, level).after(floor);
        request.timeout_ms = timeout_ms;
        request
    }

    /// Converts an outcome of the replication protocol into the reply for the client.
    fn answer(outcome: Outcome<Self::Cell>) -> StoreAnswer {
        match outcome {
            Outcome::Read {
                cell, seen, stable, ..
            } => Self::read_answer(cell, seen, stable),
            Outcome::Written {
                timestamp,
                seen,
                stable,
                took_effect,
                acknowledged,
                ..
            } => StoreAnswer::Written {
                took_effect,
                timestamp: Self::BY_TIME.then_some(timestamp),
                acknowledged,
                seen,
                stable,
            },
            other => StoreAnswer::Written {
                took_effect: matches!(
                    other,
                    Outcome::Executed {
                        took_effect: true,
                        ..
                    }
                ),
                timestamp: None,
                acknowledged: 1,
                seen: other.seen().clone(),
                stable: Arc::clone(other.stable()),
            },
        }
    }
}

/// A policy for the strings of a store.
pub trait StringPolicy: StorePolicy {
    /// Returns whether this policy implements the setting `conflict`.
    fn serves(conflict: ConflictPolicy) -> bool;

    /// Returns the command that executes `steps` on `key`, or `None` if the policy has no steps.
    fn execute_steps(key: Bytes, steps: Vec<register::Step>) -> Option<Command<Self::Write>> {
        let _none = (key, steps);
        None
    }
}

/// Returns the kinds of value that a read of `cell` finds at the time `unix_ms`.
pub(crate) fn kinds_at<P: StorePolicy>(cell: &P::Cell, unix_ms: u64) -> Kinds {
    match P::deadline(cell) {
        Some(deadline) if deadline <= unix_ms => P::kinds(&P::as_of(cell, unix_ms)),
        _ => P::kinds(cell),
    }
}

fn string_kinds(is_visible: bool) -> Kinds {
    Kinds {
        string: is_visible,
        ..Kinds::default()
    }
}
