//! The forms in which a request waits at its coordinator.

use bytes::Bytes;
use crdt::Timestamp;
use crdt::causal::{CausalContext, Dot};

use super::timer::Timer;
use crate::api::{Floor, Level, Met, Mode, Operation, OperationId, RequestId};

/// A client that waits for a read.
#[derive(Debug)]
pub(crate) struct Reader<W> {
    pub(crate) request: RequestId,
    /// A read-only operation to evaluate on the cell, or `None` to return the cell.
    pub(crate) query: Option<Box<W>>,
}

/// A write that has not been issued yet, or that may have to be reissued.
#[derive(Debug, Clone)]
pub(crate) struct NewWrite<W> {
    pub(crate) request: RequestId,
    /// The idempotency key, combined with the key as the replicas store it.
    pub(crate) operation: Option<Operation>,
    /// Whether every replica has reported the operation as not executed.
    pub(crate) is_cleared: bool,
    pub(crate) key: Bytes,
    pub(crate) write: W,
    pub(crate) context: Option<CausalContext>,
    pub(crate) level: Level,
    /// The mode, if the request is an execution.
    pub(crate) mode: Option<Mode>,
    /// Whether the operation has read the key, and is complete if it changes nothing. A causal
    /// value must be at a write quorum for that, because it may already hold the operation's
    /// effect.
    pub(crate) is_stored: bool,
    /// The guarantees to report to the client.
    pub(crate) met: Met,
    /// The timestamp of the event must be above this one.
    pub(crate) above: Timestamp,
    /// The counter of this node's last event when the query phase started, if there was one.
    pub(crate) queried_after: Option<u64>,
    pub(crate) timer: Timer,
}

impl<W> NewWrite<W> {
    /// Creates a write at level `One`, without a client's request or any option.
    pub(crate) fn new(key: Bytes, write: W, timer: Timer) -> Self {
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

    pub(crate) fn operation_id(&self) -> Option<OperationId> {
        self.operation.map(|operation| operation.id)
    }
}

/// A write that waits until enough replicas hold an event.
#[derive(Debug)]
pub(crate) struct PendingWrite<W> {
    pub(crate) id: RequestId,
    /// The event that was issued for the write, or the event that won over it.
    pub(crate) dot: Dot,
    /// The counter of the first event that was issued for the write. `None` while it waits for an
    /// event from before its arrival, whose replies cannot order it.
    pub(crate) first_counter: Option<u64>,
    pub(crate) timestamp: Timestamp,
    pub(crate) needed: usize,
    pub(crate) took_effect: bool,
    /// The write to reissue if the event cannot complete it. `None` if that is never allowed.
    pub(crate) reissue: Option<NewWrite<W>>,
    /// Whether the write is reported as having had no effect if it loses at any replica.
    pub(crate) has_no_effect_if_lost: bool,
    pub(crate) operation: Option<OperationId>,
    /// The mode and the reply, if the request is an execution.
    pub(crate) executed: Option<(Mode, Bytes)>,
    /// The operation to repeat atomically if a fence stops the event.
    pub(crate) fallback: Option<Box<Job<W>>>,
    pub(crate) met: Met,
    pub(crate) timer: Timer,
}

impl<W> PendingWrite<W> {
    /// Returns the event that represents the write, unless it is
    /// [without one](super::attempt::Attempt::without_event).
    pub(crate) fn event(&self) -> Option<Dot> {
        (self.dot.counter > 0).then_some(self.dot)
    }
}

/// An operation that has not completed.
#[derive(Debug)]
pub(crate) struct Job<W> {
    pub(crate) request: RequestId,
    /// The operation, or `None` for a read of the whole cell.
    pub(crate) write: Option<W>,
    pub(crate) mode: Mode,
    pub(crate) is_atomic: bool,
    pub(crate) floor: Floor,
    pub(crate) met: Met,
    pub(crate) timer: Timer,
    /// The reply of an execution that has changed the key. The operation may then take effect even
    /// if it fails.
    pub(crate) first_reply: Option<Bytes>,
    /// The write whose event this operation looks for, instead of reading the cell.
    pub(crate) doubted: Option<Box<PendingWrite<W>>>,
}

impl<W: Clone> Job<W> {
    /// Returns whether the operation is a read that needs no round.
    pub(crate) fn is_plain_read(&self) -> bool {
        self.mode == Mode::Read && !self.is_atomic
    }

    /// Creates the atomic repetition of a linearizable read.
    pub(crate) fn of_read(reader: Reader<W>, met: Met, timer: Timer) -> Self {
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
    pub(crate) fn of_fallback(write: &NewWrite<W>, reply: Bytes) -> Self {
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
    pub(crate) fn of_doubted(write: PendingWrite<W>) -> Self {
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
