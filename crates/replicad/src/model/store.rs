//! What the front end asks of a node and what it is told, whatever the store's conflict policy is.
//!
//! A node holds two key spaces beside each other: [`Space::Strings`], whose concurrent writes are resolved by
//! the store's [`ConflictPolicy`], and [`Space::Types`], whose values merge by themselves. The words here
//! are translated into those of `replica` by the policies.

mod kinds;
mod probe;
mod scans;
mod session;
mod steps;
mod upgrade;

use bytes::Bytes;
use crdt::{CausalContext, Timestamp};
use replica::{Floor, Level, RequestError};
use serde::{Deserialize, Serialize};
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
pub use upgrade::NotUpgraded;

/// One operation on one key, with what it is asked for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoreRequest {
    /// The key.
    pub key: Bytes,
    /// What to do.
    pub operation: Operation,
    /// How many owners must agree.
    pub level: Level,
    /// What the answer must not be older than, in the space of the operation.
    pub floor: Floor,
    /// What the author of a write had read of the key, which is what the write replaces or removes; `None`
    /// for all that the coordinator holds. Strings by time have no use for it.
    pub context: Option<CausalContext>,
    /// How long it may take, in milliseconds, if that is less than the store's own limit.
    pub timeout_ms: Option<u64>,
    /// What is held for it until it is answered.
    pub share: Share,
    /// What the answer to a read may take while it waits for its client. If that is spent it is [`StoreAnswer::Later`],
    /// and so are all that come after it until it has been asked for again.
    pub allowance: Allowance,
}

impl StoreRequest {
    /// A request at level `Quorum`, without a session.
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

    /// The same at another level.
    #[must_use]
    pub const fn at(mut self, level: Level) -> Self {
        self.level = level;
        self
    }

    /// The same, not older than `floor`.
    #[must_use]
    pub fn after(mut self, floor: Floor) -> Self {
        self.floor = floor;
        self
    }

    /// The same as a write that replaces or removes only what is in `context`.
    #[must_use]
    pub fn having_read(mut self, context: CausalContext) -> Self {
        self.context = Some(context);
        self
    }
}

/// What is done to a key.
///
/// **Removing.** A coordinator removes what it holds. What was acknowledged elsewhere may not have reached
/// it yet: a command that has to remove that too reads first, at a level that sees it, and makes the removal
/// with the answer's `seen` as its floor, so that the coordinator fetches what it lacks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Operation {
    /// Reads a string.
    Get,
    /// Writes a string.
    Put {
        /// The value.
        value: Bytes,
        /// The caller's timestamp, where the store takes them.
        timestamp: Option<Timestamp>,
    },
    /// Deletes a string.
    Delete {
        /// The caller's timestamp, where the store takes them.
        timestamp: Option<Timestamp>,
    },
    /// Reads the counter and the set of a key.
    Look,
    /// Adds to the counter of a key. It does not take effect by zero, or if the sum would be none of 64 bits.
    Increment {
        /// How much, which may be negative.
        by: i64,
    },
    /// Adds members to the set of a key. It does not take effect if that would take the set over
    /// [`MAX_SET_BYTES`](crate::model::policies::MAX_SET_BYTES).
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
    /// A write of a string under a timestamp of the store.
    pub const fn put(value: Bytes) -> Self {
        let timestamp = None;
        Self::Put { value, timestamp }
    }

    /// A deletion of a string under a timestamp of the store.
    pub const fn delete() -> Self {
        let timestamp = None;
        Self::Delete { timestamp }
    }

    /// The space that it works on.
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

    /// Whether it changes the store.
    pub const fn is_write(&self) -> bool {
        !matches!(self, Self::Get | Self::Look)
    }
}

/// The answer to a [`StoreRequest`] that succeeded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StoreAnswer {
    /// The answer to [`Operation::Get`].
    Values {
        /// What the key holds: nothing, one value, or siblings.
        values: Vec<Bytes>,
        /// When the value was written or deleted, in a store by time.
        timestamp: Option<Timestamp>,
        /// What the answer has seen: the context of a write that replaces it, and the floor of later reads.
        seen: Floor,
        /// What every owner has: a session need not ask for it any more.
        stable: Arc<CausalContext>,
        /// What it takes of its request's [`Allowance`].
        share: Share,
    },
    /// The answer to [`Operation::Look`].
    Record {
        /// What the key holds.
        record: Record,
        /// What the answer has seen.
        seen: Floor,
        /// What every owner has: a session need not ask for it any more.
        stable: Arc<CausalContext>,
        /// What it takes of its request's [`Allowance`].
        share: Share,
    },
    /// In place of the answer to a read whose [`Allowance`] was spent. It is to be asked for again when it is its turn.
    Later {
        /// What the answer had seen.
        seen: Floor,
        /// What every owner has.
        stable: Arc<CausalContext>,
        /// To be held until the new answer is there.
        refusal: Refusal,
    },
    /// The answer to a write.
    Written {
        /// Whether it changed the key.
        took_effect: bool,
        /// The timestamp under which it took effect, or of what has won over it, in a store by time.
        timestamp: Option<Timestamp>,
        /// How many owners hold it, the coordinator included.
        acknowledged: usize,
        /// What later reads must have seen.
        seen: Floor,
        /// What every owner has: a session need not ask for it any more.
        stable: Arc<CausalContext>,
        /// What a write of [`Space::Types`] did where it was made; `None` if that is another node than the
        /// one asked, which does not own the key. [`Operation::Look`] with `seen` as its floor tells then.
        effect: Option<Effect>,
    },
}

/// Answers below this length take nothing of their [`Allowance`]: the number of those that wait is bounded too.
const SHORT_BYTES: usize = 1024;

impl StoreAnswer {
    /// The same with its share of what it may take, or word that nothing is left for it.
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

    /// What the operation has seen.
    pub const fn seen(&self) -> &Floor {
        match self {
            Self::Values { seen, .. }
            | Self::Record { seen, .. }
            | Self::Later { seen, .. }
            | Self::Written { seen, .. } => seen,
        }
    }

    /// What every owner of the key has.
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
    /// The counter, if anything was counted since it was last removed. Sums beyond the range saturate.
    pub counter: Option<i64>,
    /// The set, without members if there is none.
    pub members: Members,
}

impl Record {
    /// Returns the types that the record holds.
    pub(crate) fn contents(&self) -> Contents {
        Contents {
            string: false,
            counter: self.counter.is_some(),
            set: !self.members.is_empty(),
        }
    }
}

/// What a write of [`Space::Types`] did at its coordinator. What happens elsewhere at the same time is not
/// in it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Effect {
    /// The counter after the write.
    pub counter: Option<i64>,
    /// How many of its members were not in the set before.
    pub added: usize,
    /// How many of its members were in the set before.
    pub removed: usize,
}

/// What a key holds, by kind.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Contents {
    /// A string, or siblings.
    pub string: bool,
    /// A counter.
    pub counter: bool,
    /// A set.
    pub set: bool,
}

impl Contents {
    /// Whether the key holds nothing.
    pub const fn is_empty(self) -> bool {
        !(self.string || self.counter || self.set)
    }

    /// All kinds that are in either.
    #[must_use]
    pub const fn union(self, other: Self) -> Self {
        Self {
            string: self.string || other.string,
            counter: self.counter || other.counter,
            set: self.set || other.set,
        }
    }
}

/// A key of the local replica, and what it holds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScannedKey {
    /// The key.
    pub key: Bytes,
    /// What it holds: something.
    pub contents: Contents,
}

/// A page of the keys of the local replica.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ScannedPage {
    /// Keys that hold something, ascending.
    pub keys: Vec<ScannedKey>,
    /// Behind which key the next page begins; `None` if there are no more.
    pub next: Option<Bytes>,
}

/// Where the answer to a submitted request arrives. A dropped sender means that the node stopped.
pub type PendingAnswer = oneshot::Receiver<Result<StoreAnswer, RequestError>>;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backpressure::share::Unread;
    use crate::model::policies::{StorePolicy as _, StoredRecord, Types};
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
        let mut replica = CausalReplica::<StoredRecord>::new(ObjectId(1), ReplicaId(1));
        let members = vec![member];
        let add = Types::write(Operation::Add { members }).expect("a write");
        let _delta = replica.change(|record| Types::apply(record, &add, Timestamp(1)));
        let record = replica.state().store().clone();
        let set = Types::read_answer(record, Floor::default(), Arc::default());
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
