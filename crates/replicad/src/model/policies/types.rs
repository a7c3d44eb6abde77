//! Counters and sets: values that merge.

use bytes::Bytes;
use crdt::Edit;
use crdt::causal::{CausalContext, Clear as _, DotStore as _};
use replica::api::Floor;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

use super::counter::{self, Count, Counter};
use super::{MEMBER_BYTES, Members};
use crate::backpressure::share::Share;
use crate::model::store::{Kinds, Operation, Record, StoreAnswer};

/// A counter and a set: the stored state of a key that has no hash and no deadline.
pub type StoredRecord = (Counter, Members);

/// A write to the counter or the set of a key.
///
/// | concurrent operations | outcome |
/// |---|---|
/// | two increments | the sum |
/// | an increment and a removal of the key | the increment alone |
/// | adding and removing a member | the member stays |
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum TypedWrite {
    /// Adds to the counter. Does nothing if the sum would overflow an `i64`.
    Increment(i64),
    /// Adds members to the set.
    Add(Vec<Bytes>),
    /// Removes members from the set. Concurrent additions survive.
    Remove(Vec<Bytes>),
    /// Removes the counter and the set. Concurrent increments and additions survive.
    Drop,
}

impl TypedWrite {
    /// Returns the write that an operation on a counter or set asks for, or `None` for a read.
    pub(super) fn of(operation: Operation) -> Option<Self> {
        Some(match operation {
            Operation::Increment { by } => Self::Increment(by),
            Operation::Add { members } => Self::Add(members),
            Operation::Remove { members } => Self::Remove(members),
            Operation::Drop => Self::Drop,
            _ => return None,
        })
    }

    /// Returns the bytes of the members in this write.
    pub fn size(&self) -> usize {
        match self {
            Self::Increment(_) | Self::Drop => 0,
            Self::Add(members) | Self::Remove(members) => members.iter().map(Bytes::len).sum(),
        }
    }

    /// Returns whether the write only removes data.
    pub const fn is_removal(&self) -> bool {
        matches!(self, Self::Remove(_) | Self::Drop)
    }

    /// Applies the write, and returns whether the record changed.
    pub fn make(&self, record: &mut Edit<'_, StoredRecord>) -> bool {
        match self {
            Self::Increment(by) => {
                let mut counter = record.first();
                let sum = counter::value(&counter).unwrap_or(0);
                if *by == 0 || sum.checked_add(*by).is_none() {
                    return false;
                }
                Count::add_restarting(&mut counter, *by);
                true
            }
            Self::Add(members) => {
                if members.is_empty() {
                    return false;
                }
                Members::add_all(&mut record.second(), members);
                true
            }
            Self::Remove(members) => Members::remove_all(&mut record.second(), members) > 0,
            Self::Drop => {
                let mut set = record.second();
                let held_members = !set.is_empty();
                if held_members {
                    Members::clear_except(&mut set, &CausalContext::default());
                }
                Count::reset(&mut record.first()) | held_members
            }
        }
    }
}

pub(super) fn read_answer(
    (counter, set): StoredRecord,
    seen: Floor,
    stable: Arc<CausalContext>,
) -> StoreAnswer {
    let record = Record {
        counter: counter::value(&counter),
        members: set,
    };
    StoreAnswer::Record {
        record,
        seen,
        stable,
        share: Share::default(),
    }
}

pub(super) fn kinds((counter, set): &StoredRecord) -> Kinds {
    Kinds {
        counter: counter::value(counter).is_some(),
        set: !set.is_empty(),
        ..Kinds::default()
    }
}

/// Returns the approximate size of a counter and a set in a message, in bytes.
pub(super) fn weight((counter, set): &StoredRecord) -> usize {
    set.bytes() + (counter.dot_ranges().count() + 1) * MEMBER_BYTES
}

#[cfg(test)]
mod tests {
    use super::*;
    use crdt::{CausalReplica, ObjectId, ReplicaId};

    type Replica = CausalReplica<StoredRecord>;

    fn members(names: &[&'static str]) -> Vec<Bytes> {
        names
            .iter()
            .map(|name| Bytes::from_static(name.as_bytes()))
            .collect()
    }

    fn apply(replica: &mut Replica, write: &TypedWrite) -> bool {
        let mut has_changed = false;
        let _delta = replica.change(|record| has_changed = write.make(record));
        has_changed
    }

    #[test]
    fn writes_say_whether_they_did_anything() {
        let mut replica = Replica::new(ObjectId(1), ReplicaId(1));
        for (write, does) in [
            (TypedWrite::Increment(0), false),
            (TypedWrite::Drop, false),
            (TypedWrite::Add(vec![]), false),
            (TypedWrite::Remove(members(&["a"])), false),
            (TypedWrite::Add(members(&["a", "b", "a"])), true),
            (TypedWrite::Remove(members(&["a", "x"])), true),
            (TypedWrite::Increment(3), true),
            (TypedWrite::Increment(i64::MAX), false),
            (TypedWrite::Increment(i64::MIN), true),
            (TypedWrite::Increment(-4), false),
            (TypedWrite::Drop, true),
            (TypedWrite::Drop, false),
        ] {
            assert_eq!(apply(&mut replica, &write), does, "{write:?}");
        }
        let kinds = kinds(replica.state().store());
        assert!(kinds.is_empty(), "{kinds:?}");
    }

    /// Answers between nodes are cut by it: what it leaves out could make one longer than a frame.
    #[test]
    fn a_set_weighs_what_its_members_do() {
        let mut replica = Replica::new(ObjectId(1), ReplicaId(1));
        let long = TypedWrite::Add(vec![Bytes::from(vec![b'x'; 100_000]), Bytes::from("y")]);
        assert!(apply(&mut replica, &long) && apply(&mut replica, &TypedWrite::Increment(3)));
        let weight = weight(replica.state().store());
        assert!((100_001..100_200).contains(&weight), "{weight}");
    }
}
