//! Client requests, their consistency levels and their results.

mod error;
mod outcome;

use bytes::Bytes;
use crdt::Timestamp;
use crdt::causal::CausalContext;
use serde::{Deserialize, Serialize};
use std::fmt;

use crate::api::{LwwWrite, Mode, Operation, OperationId};

pub use error::RequestError;
pub use outcome::{Met, Outcome};

/// Identifies a client request on the node that coordinates it.
///
/// The driver chooses the ID. It must be unique among the requests in flight on that node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct RequestId(pub u64);

/// The consistency level of a request.
///
/// In the descriptions below, `K` is the replication factor, `W` the write quorum and `R` the read
/// quorum.
///
/// Session guarantees are independent of the level. A request at any level can carry a session's
/// causal dependencies as a [`Floor`], and [`Met`] reports both the level and whether session
/// guarantees applied.
///
/// - [`One`](Self::One) with a floor is what other stores call session consistency. The coordinator
///   replies alone if it has all writes that the session depends on, and otherwise queries other
///   replicas. If it cannot get those writes, it returns [`RequestError::SessionUnmet`] instead of
///   stale data.
/// - `Quorum` with a floor gives session guarantees and also replicates each write to a quorum
///   before acknowledging it.
///
/// If a client pipelines writes to one key through one node at different levels, without waiting
/// for each reply, any of those writes may win.
#[doc(alias = "consistency level", alias = "ConsistencyLevel")]
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Level {
    /// The coordinator replies without waiting for other replicas.
    ///
    /// A write is stored on the coordinator, durably if the node has storage, and replicates
    /// asynchronously. A read may be stale, but it always reflects the session dependencies in the
    /// request's [`Floor`].
    One,
    /// A write is acknowledged once `W` replicas have stored it. A read merges the replies of `R`
    /// replicas.
    ///
    /// If `R + W > K` and `2W > K`, a read sees every write that was acknowledged before the read
    /// started. In a last-writer-wins store whose nodes assign the timestamps, a write also wins
    /// over every write that was acknowledged before it started.
    ///
    /// In a store that keeps siblings, a write or delete replaces only the values in the causal
    /// context that the client supplies. Without a context, it replaces the values that the
    /// coordinator has seen.
    #[default]
    Quorum,
    /// A write is acknowledged once all replicas have stored it. A read merges the replies of all
    /// replicas.
    All,
    /// Each operation takes effect atomically at one point between its start and its reply.
    ///
    /// The guarantee holds for a key only if every operation on that key uses this level. It costs
    /// a second round trip.
    ///
    /// This level requires `R + W > K`, `2W > K`, and a last-writer-wins store whose nodes assign
    /// the timestamps. Other stores reject the request. Siblings, counters and sets have no total
    /// order of writes, so two reads could each miss a write that the other saw.
    ///
    /// Source: Lynch, Shvartsman, *Robust Emulation of Shared Memory Using Dynamic
    /// Quorum-Acknowledged Broadcasts*, 1997 (the multi-writer register).
    #[doc(alias = "strong consistency")]
    Linearizable,
    /// A sloppy quorum with hinted handoff. Every request needs at least one reachable replica of
    /// the key. A write also needs `W` reachable nodes in total, which need not all be replicas.
    ///
    /// A write is acknowledged once `W` nodes hold it or a newer write. If too few replicas reply,
    /// other nodes [stand in](crate::protocol::StandIn) for them. A stand-in keeps the write in
    /// memory and hands it to the missing replicas when they return.
    ///
    /// A read returns the newest value among the reachable replicas, and among the stand-ins if a
    /// replica is unreachable or late. It fails only if too many reachable nodes do not reply, so
    /// it can miss a write that only unreachable nodes hold.
    ///
    /// Requests at other levels ignore stand-ins. Until a stand-in has handed a write to the
    /// replicas, a read at `Quorum` can therefore miss that write, although it was acknowledged at
    /// `Sloppy`.
    ///
    /// This level requires [`ClockKind::Caller`](crate::api::ClockKind::Caller). The timestamp
    /// makes each write idempotent, so the request must not have an idempotency key.
    #[doc(alias = "sloppy quorum", alias = "hinted handoff")]
    Sloppy,
}

/// A read or write of one key. `W` is the write type of the store's [`Policy`](crate::api::Policy).
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Command<W = LwwWrite> {
    /// Reads a key.
    Get {
        /// The key to read.
        key: Bytes,
    },
    /// Writes a key.
    Write {
        /// The key to write.
        key: Bytes,
        /// The change to apply.
        write: W,
        /// The causal context of the client's last read of the key. The write replaces the values
        /// that this context covers. With `None`, it replaces all values that the coordinator has.
        /// Last-writer-wins stores do not need a context.
        ///
        /// The context MUST come from [`Outcome::seen`] of a *read* of *this* key. The context of a
        /// write or of another key can cover values that the client never saw, and the write would
        /// replace them.
        ///
        /// At levels `Quorum` and `All`, the coordinator first fetches any writes in the context
        /// that it lacks, including writes to other keys. If it cannot, the request fails with
        /// `SessionUnmet` or `SessionLost`, and the client should read the key again.
        ///
        /// At level `One`, values that the coordinator has not received yet are not replaced. To
        /// replace them too, also pass the read's `seen` to [`Request::after`].
        context: Option<CausalContext>,
    },
    /// Executes an operation at the coordinator, and returns the operation's reply in
    /// [`Outcome::Executed`].
    ///
    /// The request cannot have an idempotency key or use [`Level::Sloppy`].
    Execute {
        /// The key to read or write.
        key: Bytes,
        /// The operation.
        write: W,
        /// Whether the operation reads the key, writes it or does both, and whether it is atomic.
        mode: Mode,
    },
}

impl Command {
    /// Creates a command that writes `value` to `key` in a last-writer-wins store.
    pub fn put(key: Bytes, value: Bytes) -> Self {
        let write = LwwWrite {
            value: Some(value),
            timestamp: None,
        };
        Self::write(key, write)
    }

    /// Creates a command that deletes `key` in a last-writer-wins store. Deleting an absent key
    /// still counts as a write.
    pub fn delete(key: Bytes) -> Self {
        let write = LwwWrite {
            value: None,
            timestamp: None,
        };
        Self::write(key, write)
    }

    /// Sets the timestamp of a put or delete, for a store that uses caller-supplied timestamps. Has
    /// no effect on a read.
    #[must_use]
    pub fn at(mut self, time: Timestamp) -> Self {
        if let Self::Write { write, .. } = &mut self {
            write.timestamp = Some(time);
        }
        self
    }
}

impl<W> Command<W> {
    /// Creates a command that reads `key`.
    pub const fn get(key: Bytes) -> Self {
        Self::Get { key }
    }

    /// Creates a command that applies `write` to `key` without a causal context. The write replaces
    /// the values that the coordinator has for the key.
    pub fn write(key: Bytes, write: W) -> Self {
        Self::Write {
            key,
            write,
            context: None,
        }
    }

    /// Creates a command that executes the operation `write` on `key`. The command's outcome
    /// carries the operation's reply. `mode` sets what the coordinator must know about the key
    /// first.
    pub const fn execute(key: Bytes, write: W, mode: Mode) -> Self {
        Self::Execute { key, write, mode }
    }

    /// Returns the key that this command reads or writes.
    pub const fn key(&self) -> &Bytes {
        match self {
            Self::Get { key } | Self::Write { key, .. } | Self::Execute { key, .. } => key,
        }
    }

    /// Returns `true` if this command is a write, including a delete.
    pub const fn is_write(&self) -> bool {
        self.written().is_some()
    }

    /// Returns the change that this command applies, or `None` if the command only reads.
    pub const fn written(&self) -> Option<&W> {
        match self {
            Self::Get { .. }
            | Self::Execute {
                mode: Mode::Read, ..
            } => None,
            Self::Write { write, .. } | Self::Execute { write, .. } => Some(write),
        }
    }
}

/// A client request: a [`Command`] with its consistency level, session dependencies, timeout and
/// idempotency key.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Request<W = LwwWrite> {
    /// The read or write to execute.
    pub command: Command<W>,
    /// The consistency level.
    pub level: Level,
    /// The session's causal dependencies. Empty for a request outside a session.
    pub floor: Floor,
    /// The timeout of this request in milliseconds.
    /// [`Config::request_timeout_ms`](crate::api::Config::request_timeout_ms) is both the default
    /// and the maximum.
    pub timeout_ms: Option<u64>,
    /// The idempotency key, which makes a write execute at most once across retries. Reads do not
    /// need one.
    pub operation: Option<Operation>,
}

impl<W> Request<W> {
    /// Creates a request with the default timeout, no session dependencies and no idempotency key.
    pub fn new(command: Command<W>, level: Level) -> Self {
        Self {
            command,
            level,
            floor: Floor::default(),
            timeout_ms: None,
            operation: None,
        }
    }

    /// Attaches the idempotency key `id` and marks this request as the first attempt of the write.
    ///
    /// A client cannot always tell whether a write was executed, for example when the coordinator
    /// stops responding. A write with an idempotency key can be retried through any node and
    /// executes at most once. See [`retry_of`](Self::retry_of).
    ///
    /// If the nodes assign the timestamps, an idempotency key adds one round trip to a write at
    /// `Quorum` or `All`. As at `Linearizable`, the coordinator first queries the replicas for the
    /// key's latest timestamp, so that it never has to reissue the write with a higher one.
    #[doc(alias = "idempotency key", alias = "idempotent")]
    #[must_use]
    pub const fn named(mut self, id: OperationId) -> Self {
        self.operation = Some(Operation {
            id,
            is_retry: false,
        });
        self
    }

    /// Marks this request as a retry of the write with the idempotency key `id`.
    ///
    /// The retry must have the same key, consistency level and write as the first attempt. It may
    /// go through any node, even while an earlier attempt is still in flight.
    ///
    /// - If a reachable replica has a record of an earlier attempt, the retry returns that
    ///   attempt's result, once enough replicas have stored the write to meet the level.
    /// - If *every* replica reports that it has no record, the retry executes the write.
    /// - Otherwise the retry fails with [`RequestError::OutcomeUnknown`], because a replica that
    ///   did not reply may have executed the write.
    ///
    /// If the write was acknowledged at `Quorum`, at least one of any `R` replicas has a record of
    /// it, provided that fewer than
    /// [`Config::operation_memory`](crate::api::Config::operation_memory) writes with idempotency
    /// keys have followed it.
    ///
    /// An error from a retry describes only that retry, not earlier attempts. If a first attempt
    /// fails with an error that guarantees that nothing was changed, it does not count as an
    /// attempt, so the next request can again be a [first attempt](Self::named).
    #[doc(alias = "idempotency key", alias = "idempotent retry")]
    #[must_use]
    pub const fn retry_of(mut self, id: OperationId) -> Self {
        self.operation = Some(Operation { id, is_retry: true });
        self
    }

    /// Sets the session's causal dependencies. A read then reflects all writes in `floor`, and a
    /// write is ordered after them.
    #[must_use]
    pub fn after(mut self, floor: Floor) -> Self {
        self.floor = floor;
        self
    }

    /// Sets the timeout of this request in milliseconds. The timeout is capped at
    /// [`Config::request_timeout_ms`](crate::api::Config::request_timeout_ms).
    #[doc(alias = "timeout")]
    #[must_use]
    pub const fn within(mut self, timeout_ms: u64) -> Self {
        self.timeout_ms = Some(timeout_ms);
        self
    }
}

/// A session's causal dependencies in one partition: the writes that a request must observe.
///
/// A read from a replica that lacks these writes could return older data than the session has
/// already seen. A floor comes from a client, so a node does not trust it: the node only compares
/// the floor with its own causal context, and never merges the floor into that context.
#[doc(alias = "causal dependencies", alias = "session dependencies")]
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
pub struct Floor {
    /// The dots of the writes that the coordinator must have seen before it replies.
    pub context: CausalContext,
    /// The timestamp that a new write must exceed. Does not apply to a write with a caller-supplied
    /// timestamp.
    pub time: Timestamp,
}

impl Floor {
    /// Returns `true` if this floor has no dependencies: its context is empty and its timestamp is
    /// zero.
    #[doc(alias = "is_empty")]
    pub fn is_bottom(&self) -> bool {
        self.context.is_empty() && self.time == Timestamp::default()
    }

    /// Adds the dependencies of `other` to this floor. Returns `true` if this floor changed.
    pub fn join(&mut self, other: &Self) -> bool {
        let later = self.time < other.time;
        self.time = self.time.max(other.time);
        crdt::Lattice::join(&mut self.context, &other.context) | later
    }
}

impl fmt::Display for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "request {}", self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::{NodeId, PartitionId, StoredCell};
    use crdt::ReplicaId;
    use crdt::causal::Dot;
    use std::sync::Arc;

    fn floor(events: &[u64], time: u64) -> Floor {
        let context = events.iter().map(|c| Dot::new(ReplicaId(1), *c)).collect();
        let time = Timestamp(time);
        Floor { context, time }
    }

    #[test]
    fn a_floor_asks_for_events_or_for_a_time() {
        assert!(floor(&[], 0).is_bottom());
        assert!(!floor(&[1], 0).is_bottom());
        assert!(!floor(&[], 1).is_bottom());
    }

    #[test]
    fn a_join_of_floors_says_whether_it_asks_for_more() {
        let held = floor(&[1], 5);
        for (other, joined, is_news) in [
            (floor(&[1], 5), floor(&[1], 5), false),
            (floor(&[1], 4), floor(&[1], 5), false),
            (floor(&[1], 6), floor(&[1], 6), true),
            (floor(&[2], 4), floor(&[1, 2], 5), true),
            (floor(&[2], 6), floor(&[1, 2], 6), true),
        ] {
            let mut floor = held.clone();
            assert_eq!((floor.join(&other), &floor), (is_news, &joined));
        }
    }

    #[test]
    fn commands_say_what_they_touch_and_whether_they_change_it() {
        let key = Bytes::from_static(b"k");
        let value = Bytes::from_static(b"v");
        let put = Command::put(key.clone(), value);
        let commands = [put, Command::delete(key.clone()), Command::get(key.clone())];
        assert_eq!(
            commands.each_ref().map(Command::is_write),
            [true, true, false]
        );
        assert!(commands.iter().all(|command| *command.key() == key));
        assert_eq!(RequestId(3).to_string(), "request 3");
    }

    #[test]
    fn outcomes_show_what_was_read_and_when_it_was_written() {
        let dot = Dot::new(ReplicaId(1), 1);
        let value = Bytes::from_static(b"v");
        let read = Outcome::Read {
            cell: StoredCell::entry(dot, Timestamp(7), Some(value.clone())),
            seen: floor(&[1], 7),
            stable: Arc::default(),
            owners: 2,
            met: Met::asked(Level::Quorum, &floor(&[1], 7)),
        };
        let written = Outcome::Written {
            timestamp: Timestamp(8),
            event: Some(dot),
            seen: floor(&[1], 8),
            stable: Arc::new(floor(&[2], 0).context),
            took_effect: true,
            acknowledged: 2,
            met: Met::asked(Level::One, &Floor::default()),
        };
        assert_eq!((read.value(), written.value()), (Some(&value), None));
        let times = [Some(Timestamp(7)), Some(Timestamp(8))];
        assert_eq!([read.timestamp(), written.timestamp()], times);
        assert_eq!(written.seen(), &floor(&[1], 8));
        let met = [read.met(), written.met()].map(|met| met.to_string());
        assert_eq!(met, ["quorum, after the session", "one"]);
        assert_eq!(**written.stable(), floor(&[2], 0).context);
        assert!(read.stable().is_empty());
    }

    #[test]
    fn failures_of_storage_and_clock_leave_the_outcome_open() {
        let cause = String::new();
        let node = NodeId(1);
        assert!(RequestError::StorageFailed { node, cause }.may_take_effect());
        // Of a clock only where the write was made before.
        let clocks = [
            RequestError::TimestampAhead {
                ahead_ms: 2,
                bound_ms: 1,
                may_take_effect: false,
            },
            RequestError::ClockExhausted {
                may_take_effect: false,
            },
        ];
        for clock in clocks {
            assert!(!clock.may_take_effect());
            assert!(!clock.to_string().contains("may still"), "{clock}");
            let again = clock.of_a_write_made_before();
            assert!(again.may_take_effect());
            assert!(again.to_string().contains("may still"), "{again}");
        }
        let other = RequestError::TimestampNeeded.of_a_write_made_before();
        assert_eq!(other, RequestError::TimestampNeeded);
        for may_take_effect in [true, false] {
            let unreachable = RequestError::Unreachable {
                partition: PartitionId(0),
                may_take_effect,
            };
            assert_eq!(unreachable.may_take_effect(), may_take_effect);
            let deadline = RequestError::Deadline {
                answered: 1,
                needed: 2,
                may_take_effect,
            };
            assert_eq!(deadline.may_take_effect(), may_take_effect);
            let text = deadline.to_string();
            assert!(text.starts_with("the deadline has passed: 1 of the 2 needed nodes answered"));
            assert_eq!(
                text.ends_with("; the write may still take effect"),
                may_take_effect
            );
        }
    }
}
