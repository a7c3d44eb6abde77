//! The forms in which a request waits at its coordinator.

use bytes::Bytes;
use crdt::Timestamp;
use crdt::causal::{CausalContext, Dot};

use super::timer::Timer;
use crate::api::{Floor, Level, Met, Mode, Operation, OperationId, RequestId};

/// A client that waits for a read.
#[derive(Debug)]
pub(super) struct Reader<W> {
    pub(super) request: RequestId,
    /// The query to reply to, or `None` to return the cell.
    pub(super) query: Option<Box<W>>,
}

/// A write that has not been issued yet, or that may have to be reissued.
#[derive(Debug, Clone)]
pub(super) struct NewWrite<W> {
    pub(super) request: RequestId,
    /// The idempotency key, combined with the key as the replicas store it.
    pub(super) operation: Option<Operation>,
    /// Whether every replica has reported the operation as not executed.
    pub(super) is_cleared: bool,
    pub(super) key: Bytes,
    pub(super) write: W,
    pub(super) context: Option<CausalContext>,
    pub(super) level: Level,
    /// The mode, if the request is an execution.
    pub(super) mode: Option<Mode>,
    /// Whether the operation has read the key, and is complete if it changes nothing. A causal
    /// value must be at a write quorum for that, because it may already hold the operation's
    /// effect.
    pub(super) is_stored: bool,
    /// The guarantees to report to the client.
    pub(super) met: Met,
    /// The timestamp of the event must be above this one.
    pub(super) above: Timestamp,
    /// The counter of this node's last event when the query phase started, if there was one.
    pub(super) queried_after: Option<u64>,
    pub(super) timer: Timer,
}

impl<W> NewWrite<W> {
    /// Creates a write at level `One` that no client waits for.
    pub(super) fn unawaited(key: Bytes, write: W, timer: Timer) -> Self {
        Self {
            request: RequestId(0),
            operation: None,
            is_cleared: false,
            key,
            write,
            context: None,
            level: Level::One,
            mode: None,
            is_stored: false,
            met: Met::default(),
            above: Timestamp::default(),
            queried_after: None,
            timer,
        }
    }

    pub(super) fn operation_id(&self) -> Option<OperationId> {
        self.operation.map(|operation| operation.id)
    }
}

/// A write that waits until enough replicas hold an event.
#[derive(Debug)]
pub(super) struct PendingWrite<W> {
    pub(super) id: RequestId,
    /// The event that was issued for the write, or the event that won over it.
    pub(super) dot: Dot,
    pub(super) timestamp: Timestamp,
    pub(super) needed: usize,
    pub(super) took_effect: bool,
    /// The write to reissue if the event cannot complete it. `None` if that is never allowed.
    pub(super) reissue: Option<NewWrite<W>>,
    /// Whether the write is reported as having had no effect if it loses at any replica.
    pub(super) has_no_effect_if_lost: bool,
    pub(super) operation: Option<OperationId>,
    /// The mode and the reply, if the request is an execution.
    pub(super) executed: Option<(Mode, Bytes)>,
    /// The operation to repeat atomically if a fence stops the event.
    pub(super) fallback: Option<Box<Job<W>>>,
    pub(super) met: Met,
    pub(super) timer: Timer,
}

/// An operation that has not completed.
#[derive(Debug)]
pub(super) struct Job<W> {
    pub(super) request: RequestId,
    /// The operation, or `None` for a read of the whole cell.
    pub(super) write: Option<W>,
    pub(super) mode: Mode,
    pub(super) is_atomic: bool,
    pub(super) floor: Floor,
    pub(super) met: Met,
    pub(super) timer: Timer,
    /// The reply of an execution that has changed the key. The operation may then take effect even
    /// if it fails.
    pub(super) first_reply: Option<Bytes>,
    /// The write whose event this operation looks for, instead of reading the cell.
    pub(super) doubted: Option<Box<PendingWrite<W>>>,
}

impl<W: Clone> Job<W> {
    /// Returns whether the operation is a read that needs no round.
    pub(super) fn is_plain_read(&self) -> bool {
        self.mode == Mode::Read && !self.is_atomic
    }

    /// Creates the atomic repetition of a linearizable read.
    pub(super) fn of_read(reader: Reader<W>, met: Met, timer: Timer) -> Self {
        Self {
            request: reader.request,
            write: reader.query.map(|query| *query),
            mode: Mode::Read,
            is_atomic: true,
            floor: Floor::default(),
            met,
            timer,
            first_reply: None,
            doubted: None,
        }
    }

    /// Creates the atomic repetition of an operation that has been executed with this `reply`.
    pub(super) fn of_fallback(write: &NewWrite<W>, reply: Bytes) -> Self {
        let reader = Reader {
            request: write.request,
            query: None,
        };
        Self {
            write: Some(write.write.clone()),
            mode: Mode::AfterRead,
            first_reply: Some(reply),
            ..Self::of_read(reader, write.met, write.timer)
        }
    }

    /// Creates an atomic operation that completes `write` if its event is the latest of the key.
    pub(super) fn of_doubted(write: PendingWrite<W>) -> Self {
        let reader = Reader {
            request: write.id,
            query: None,
        };
        let read = Self::of_read(reader, write.met, write.timer);
        Self {
            first_reply: Some(Bytes::new()),
            doubted: Some(Box::new(write)),
            ..read
        }
    }
}
