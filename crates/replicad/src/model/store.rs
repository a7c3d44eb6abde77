//! The requests that the Redis front end sends to a node, and their replies.
//!
//! A node has two keyspaces. [`Space::Strings`] resolves concurrent writes by the store's
//! [`ConflictPolicy`]. [`Space::Types`] holds *records*: counters, sets and hashes, whose
//! concurrent writes merge. The [`policies`](crate::model::policies) translate these requests into
//! those of the `replica` crate.

mod kinds;
mod probe;
mod scans;
mod session;
mod steps;

use bytes::Bytes;
use crdt::Timestamp;
use crdt::causal::CausalContext;
use replica::api::Floor;
use replica::{Level, RequestError};
use std::sync::Arc;
use tokio::sync::oneshot;

use crate::model::policies::Members;

pub use crate::backpressure::share::{Allowance, Refusal, Share};
pub use kinds::{KeyPage, Kinds};
pub use probe::{Absence, RecordProbe};
pub use replica_runtime::cluster::ConflictPolicy;
pub use replica_runtime::disk::Space;
pub(crate) use scans::ListedPartition;
pub use scans::{NodePage, ScanError};
pub use session::{InvalidSession, StoreSession};
pub(crate) use steps::{Executed, has_string_steps, overwrites};
pub use steps::{PendingSteps, StepAnswer, StepError, StepRequest, StepResults, Steps};

/// A request to read or write one key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoreRequest {
    /// The key.
    pub key: Bytes,
    /// The read or write to execute.
    pub operation: Operation,
    /// The consistency level, which determines how many replicas must respond.
    pub level: Level,
    /// The causal dependencies: writes in the operation's keyspace that the request must observe.
    pub floor: Floor,
    /// The causal context of the client's earlier read. A write replaces or removes only the values
    /// that this context covers. With `None`, it replaces or removes all values that the
    /// coordinator holds. Last-writer-wins strings ignore the context.
    pub context: Option<CausalContext>,
    /// The request's timeout in milliseconds. The store's configured request timeout applies
    /// instead if this is `None` or longer.
    pub timeout_ms: Option<u64>,
    /// The memory permit that the request holds until it completes.
    pub share: Share,
    /// The memory budget for read replies that wait to be sent to the client.
    ///
    /// If the budget is exhausted, the node replies with [`StoreAnswer::Later`]. It does the same
    /// for all later reads on this budget until this read has been repeated.
    pub allowance: Allowance,
}

impl StoreRequest {
    /// Creates a request at level `Quorum`, without causal dependencies.
    pub fn new(key: Bytes, operation: Operation) -> Self {
        Self {
            key,
            operation,
            level: Level::Quorum,
            floor: Floor::default(),
            context: None,
            timeout_ms: None,
            share: Share::default(),
            allowance: Allowance::default(),
        }
    }

    /// Sets the consistency level.
    #[must_use]
    pub const fn at(mut self, level: Level) -> Self {
        self.level = level;
        self
    }

    /// Sets the causal dependencies: the writes that the request must observe.
    #[must_use]
    pub fn after(mut self, floor: Floor) -> Self {
        self.floor = floor;
        self
    }

    /// Restricts a write to replacing or removing the values in `context`.
    #[must_use]
    pub fn having_read(mut self, context: CausalContext) -> Self {
        self.context = Some(context);
        self
    }
}

/// A read or write of one key.
///
/// A removal affects only the data that its coordinator holds, and the coordinator may lack some
/// acknowledged writes. To remove those writes too, first read the key at a consistency level that
/// observes them. Then pass the reply's [`seen`](StoreAnswer::seen) to [`StoreRequest::after`], so
/// that the coordinator fetches those writes before it executes the removal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Operation {
    /// Reads a string.
    Get,
    /// Writes a string.
    Put {
        /// The value.
        value: Bytes,
        /// The client's timestamp, in a store with [`ConflictPolicy::Caller`].
        timestamp: Option<Timestamp>,
    },
    /// Deletes a string.
    Delete {
        /// The client's timestamp, in a store with [`ConflictPolicy::Caller`].
        timestamp: Option<Timestamp>,
    },
    /// Reads the counter and the set of a key.
    Look,
    /// Adds to the counter of a key. Has no effect if `by` is zero or the sum overflows an `i64`.
    Increment {
        /// The amount, which may be negative.
        by: i64,
    },
    /// Adds members to the set of a key.
    Add {
        /// The members.
        members: Vec<Bytes>,
    },
    /// Removes members from the set of a key.
    Remove {
        /// The members.
        members: Vec<Bytes>,
    },
    /// Removes the counter and the set of a key.
    Drop,
}

impl Operation {
    /// Creates a write of a string whose timestamp the node assigns.
    pub const fn put(value: Bytes) -> Self {
        Self::Put {
            value,
            timestamp: None,
        }
    }

    /// Creates a deletion of a string whose timestamp the node assigns.
    pub const fn delete() -> Self {
        Self::Delete { timestamp: None }
    }

    /// Returns the keyspace that the operation works on.
    pub const fn space(&self) -> Space {
        match self {
            Self::Get | Self::Put { .. } | Self::Delete { .. } => Space::Strings,
            Self::Look
            | Self::Increment { .. }
            | Self::Add { .. }
            | Self::Remove { .. }
            | Self::Drop => Space::Types,
        }
    }

    /// Its name in logs.
    pub(crate) const fn name(&self) -> &'static str {
        match self {
            Self::Get => "get",
            Self::Put { .. } => "put",
            Self::Delete { .. } => "delete",
            Self::Look => "look",
            Self::Increment { .. } => "increment",
            Self::Add { .. } => "add",
            Self::Remove { .. } => "remove",
            Self::Drop => "drop",
        }
    }

    /// Returns whether the operation only removes data.
    pub(crate) const fn is_removal(&self) -> bool {
        matches!(self, Self::Delete { .. } | Self::Remove { .. } | Self::Drop)
    }

    /// Returns whether the operation can change data.
    pub const fn is_write(&self) -> bool {
        !matches!(self, Self::Get | Self::Look)
    }
}

/// The answer to a [`StoreRequest`] that succeeded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StoreAnswer {
    /// The answer to [`Operation::Get`].
    Values {
        /// The key's values: none, one, or several concurrent ones (siblings).
        values: Vec<Bytes>,
        /// The timestamp of the latest write or deletion, in a last-writer-wins store.
        timestamp: Option<Timestamp>,
        /// The writes that the read observed. They are the context for a write that replaces these
        /// values, and the causal dependencies of later reads.
        seen: Floor,
        /// The writes that every replica has. A session can drop them from its token.
        stable: Arc<CausalContext>,
        /// The part of the request's [`Allowance`] that this reply takes.
        share: Share,
    },
    /// The answer to [`Operation::Look`].
    Record {
        /// The key's counter and set.
        record: Record,
        /// The writes that the read observed.
        seen: Floor,
        /// The writes that every replica has. A session can drop them from its token.
        stable: Arc<CausalContext>,
        /// The part of the request's [`Allowance`] that this reply takes.
        share: Share,
    },
    /// The result of a read was dropped, because the request's [`Allowance`] was exhausted. Repeat
    /// the read once the earlier replies have been sent to the client.
    Later {
        /// The writes that the read observed.
        seen: Floor,
        /// The writes that every replica has. A session can drop them from its token.
        stable: Arc<CausalContext>,
        /// The token to hold until the repeated read has completed.
        refusal: Refusal,
    },
    /// The answer to a write.
    Written {
        /// Whether the write changed the key.
        took_effect: bool,
        /// In a last-writer-wins store, the timestamp of this write, or of the write that it lost
        /// to.
        timestamp: Option<Timestamp>,
        /// The number of replicas that have acknowledged the write, including the coordinator.
        acknowledged: usize,
        /// The writes that the session's later reads must observe.
        seen: Floor,
        /// The writes that every replica has. A session can drop them from its token.
        stable: Arc<CausalContext>,
    },
}

/// Answers below this length take nothing of their [`Allowance`]: the number of those that wait is bounded too.
const SHORT_BYTES: usize = 1024;

impl StoreAnswer {
    /// Charges a read's reply to `allowance`, or replaces it with `Later` if that is exhausted.
    #[must_use]
    pub(crate) fn within(mut self, allowance: &Allowance) -> Self {
        let (bytes, share) = match &mut self {
            Self::Values { values, share, .. } => (values.iter().map(Bytes::len).sum(), share),
            Self::Record { record, share, .. } => (record.members.bytes(), share),
            Self::Later { .. } | Self::Written { .. } => return self,
        };
        let counted = if bytes < SHORT_BYTES { 0 } else { bytes };
        match allowance.share(counted) {
            Ok(taken) => {
                *share = taken;
                self
            }
            Err(refusal) => Self::Later {
                seen: self.seen().clone(),
                stable: Arc::clone(self.stable()),
                refusal,
            },
        }
    }

    /// Returns the writes that the operation observed or made.
    pub const fn seen(&self) -> &Floor {
        match self {
            Self::Values { seen, .. }
            | Self::Record { seen, .. }
            | Self::Later { seen, .. }
            | Self::Written { seen, .. } => seen,
        }
    }

    /// Returns the writes that every replica of the key has.
    pub const fn stable(&self) -> &Arc<CausalContext> {
        match self {
            Self::Values { stable, .. }
            | Self::Record { stable, .. }
            | Self::Later { stable, .. }
            | Self::Written { stable, .. } => stable,
        }
    }
}

/// The counter and the set of a key.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Record {
    /// The counter's value, clamped to an `i64`, or `None` if the key has no counter.
    pub counter: Option<i64>,
    /// The members of the set. They are empty if the key has no set.
    pub members: Members,
}

impl Record {
    /// Returns the types that the record holds.
    pub(crate) fn kinds(&self) -> Kinds {
        Kinds {
            counter: self.counter.is_some(),
            set: !self.members.is_empty(),
            ..Kinds::default()
        }
    }
}

/// The future reply to a submitted [`StoreRequest`]. A receive error means that the node stopped.
pub type PendingAnswer = oneshot::Receiver<Result<StoreAnswer, RequestError>>;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backpressure::share::Unread;
    use crate::model::policies::{RecordCell, Records, StorePolicy as _};
    use crdt::{CausalReplica, ObjectId, ReplicaId};
    use replica::Policy as _;

    /// The answer to a read of a string.
    fn value(value: Bytes) -> StoreAnswer {
        StoreAnswer::Values {
            values: vec![value],
            timestamp: None,
            seen: Floor::default(),
            stable: Arc::default(),
            share: Share::default(),
        }
    }

    fn is_later(answer: &StoreAnswer) -> bool {
        matches!(answer, StoreAnswer::Later { .. })
    }

    /// Answers of 6,000 bytes and more: a value and a set.
    fn answers() -> [StoreAnswer; 2] {
        let member = Bytes::from(vec![b'v'; 6_000]);
        let value = value(member.clone());
        let mut replica = CausalReplica::<RecordCell>::new(ObjectId(1), ReplicaId(1));
        let members = vec![member];
        let add = Records::write(Operation::Add { members }).expect("a write");
        let _delta = replica.change(|record| Records::apply(record, &add, Timestamp(1)));
        let record = replica.state().store().clone();
        let set = Records::read_answer(record, Floor::default(), Arc::default());
        [value, set]
    }

    #[test]
    fn answers_wait_as_long_as_anything_is_left_and_the_last_may_go_beyond_it() {
        for answer in answers() {
            let allowance = Allowance::of(10_000, &Unread::new(usize::MAX).of_connection());
            let wait = || answer.clone().within(&allowance);
            let mut waiting = vec![wait(), wait()];
            assert!(!waiting.iter().any(is_later));
            assert!(is_later(&wait()));
            drop(waiting.remove(0));
            assert!(!is_later(&wait()));
            let boundless = answer.clone().within(&Allowance::default());
            assert!(!is_later(&boundless));
        }
    }

    #[test]
    fn long_answers_of_a_connection_do_not_wait_where_those_of_others_take_too_much() {
        let unread = Unread::new(150_000);
        let [first, second] = [(); 2].map(|()| Allowance::of(500_000, &unread.of_connection()));
        let long = value(Bytes::from(vec![b'v'; 100_000]));
        let wait = |allowance| long.clone().within(allowance);
        let held = [wait(&first), wait(&second)];
        assert!(!held.iter().any(is_later));
        let refused = wait(&second);
        assert!(is_later(&refused));
        drop((held, refused));
        assert!(!is_later(&wait(&second)));
    }

    #[test]
    fn answers_behind_one_that_was_refused_are_refused_until_that_is_there() {
        let allowance = Allowance::of(10_000, &Unread::new(usize::MAX).of_connection());
        let long = value(Bytes::from(vec![b'v'; 10_000]));
        let short = value(Bytes::from_static(b"v"));
        let held = long.clone().within(&allowance);
        assert!(!is_later(&short.clone().within(&allowance)));
        let first = long.clone().within(&allowance);
        drop(held);
        let second = short.within(&allowance);
        drop(first);
        let third = long.clone().within(&allowance);
        assert!([&second, &third].into_iter().all(is_later));
        drop((second, third));
        assert!(!is_later(&long.within(&allowance)));
    }
}
