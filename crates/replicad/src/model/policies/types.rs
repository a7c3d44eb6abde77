//! Counters and sets: values that merge.

#![expect(deprecated, reason = "this module defines the deprecated policy")]

use bytes::Bytes;
use crdt::Edit;
use crdt::causal::{CausalContext, Clear as _, DotStore as _};
use replica::api::Floor;
use replica::{CausalValue, CausalWrite};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use super::counter::{self, Count, Counter};
use super::{MEMBER_BYTES, Members, StorePolicy};
use crate::backpressure::Aside;
use crate::backpressure::share::Share;
use crate::model::store::{Contents, Effect, Operation, Record, Space, StoreAnswer};

/// A counter and a set: the stored state of a key that has no hash and no deadline.
pub type StoredRecord = (Counter, Members);

/// The policy of [`Space::Types`] in version 0.1.0. Nodes use its superset [`Records`](super::Records).
#[deprecated(note = "use `Records`, which reads the same states and writes")]
pub type Types = CausalValue<MadeWrite>;

/// The most bytes of members in one set until the cluster is upgraded from version 0.1.0. Each
/// member counts as its length plus [`MEMBER_BYTES`]. Concurrent additions can exceed the limit.
pub const MAX_SET_BYTES: usize = 1 << 20;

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
    /// Adds members to the set; does nothing if they would not fit into [`MAX_SET_BYTES`].
    Add(Vec<Bytes>),
    /// Removes members from the set. Concurrent additions survive.
    Remove(Vec<Bytes>),
    /// Removes the counter and the set. Concurrent increments and additions survive.
    Drop,
}

/// The write of the [`Types`] policy: a [`TypedWrite`] that records its [`Effect`] when applied.
///
/// The effect is not serialised, so only the node that applies the write can read it. A `MadeWrite`
/// is encoded exactly like its [`TypedWrite`].
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(transparent)]
#[deprecated(note = "use `RecordWrite`, the write of `Records`")]
pub struct MadeWrite {
    write: TypedWrite,
    #[serde(skip)]
    told: Told,
}

/// The slot in which a write reports its effect when it is applied.
pub(crate) type Told = Aside<Arc<OnceLock<Effect>>>;

impl From<TypedWrite> for MadeWrite {
    fn from(write: TypedWrite) -> Self {
        Self {
            write,
            told: Aside::default(),
        }
    }
}

impl CausalWrite for MadeWrite {
    type Store = StoredRecord;

    fn apply(&self, record: &mut Edit<'_, StoredRecord>) -> bool {
        let mut effect = Effect::default();
        let took_effect = self.write.make(record, false, &mut effect);
        effect.counter = counter::value(&record.0);
        let _first = self.told.0.set(effect);
        took_effect
    }

    fn size(&self) -> usize {
        self.write.size()
    }

    fn is_removal(&self) -> bool {
        self.write.is_removal()
    }

    /// A deleted counter keeps its counts.
    fn is_deleted(record: &StoredRecord) -> bool {
        Types::contents(record).is_empty()
    }

    fn weight(record: &StoredRecord) -> usize {
        weight(record)
    }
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

    pub(super) fn size(&self) -> usize {
        match self {
            Self::Increment(_) | Self::Drop => 0,
            Self::Add(members) | Self::Remove(members) => members.iter().map(Bytes::len).sum(),
        }
    }

    pub(super) const fn is_removal(&self) -> bool {
        matches!(self, Self::Remove(_) | Self::Drop)
    }

    /// Applies the write, and returns whether the record changed. Counts the added and removed
    /// members in `effect`. Unless `is_upgraded`, the write behaves as in version 0.1.0.
    pub(super) fn make(
        &self,
        record: &mut Edit<'_, StoredRecord>,
        is_upgraded: bool,
        effect: &mut Effect,
    ) -> bool {
        match self {
            Self::Increment(by) => {
                let mut counter = record.first();
                let sum = counter::value(&counter).unwrap_or(0);
                if *by == 0 || sum.checked_add(*by).is_none() {
                    return false;
                }
                if is_upgraded {
                    Count::add_restarting(&mut counter, *by);
                } else {
                    Count::add(&mut counter, *by);
                }
                true
            }
            Self::Add(members) => {
                let mut set = record.second();
                if members.is_empty() {
                    return false;
                }
                if !is_upgraded {
                    let new = members.iter().filter(|member| !set.contains(*member));
                    let new: BTreeSet<&Bytes> = new.collect();
                    let more = new.iter().map(|member| member.len() + MEMBER_BYTES);
                    if set.bytes() + more.sum::<usize>() > MAX_SET_BYTES {
                        return false;
                    }
                }
                effect.added = Members::add_all(&mut set, members);
                true
            }
            Self::Remove(members) => {
                effect.removed = Members::remove_all(&mut record.second(), members);
                effect.removed > 0
            }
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

impl StorePolicy for Types {
    const SPACE: Space = Space::Types;

    fn write(operation: Operation) -> Option<MadeWrite> {
        TypedWrite::of(operation).map(MadeWrite::from)
    }

    fn read_answer(cell: StoredRecord, seen: Floor, stable: Arc<CausalContext>) -> StoreAnswer {
        read_answer(cell, seen, stable)
    }

    fn contents(cell: &StoredRecord) -> Contents {
        contents(cell)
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

pub(super) fn contents((counter, set): &StoredRecord) -> Contents {
    Contents {
        string: false,
        counter: counter::value(counter).is_some(),
        set: !set.is_empty(),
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
        made(replica, write).0
    }

    /// Whether the write did anything, and what.
    fn made(replica: &mut Replica, write: &TypedWrite) -> (bool, Effect) {
        let write = MadeWrite::from(write.clone());
        let mut did = false;
        let _delta = replica.change(|record| did = write.apply(record));
        let told = write.told.0.get().cloned();
        (did, told.expect("it is made"))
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
        let contents = Types::contents(replica.state().store());
        assert!(contents.is_empty(), "{contents:?}");
    }

    /// Answers between nodes are cut by it: what it leaves out could make one longer than a frame.
    #[test]
    fn a_set_weighs_what_its_members_do() {
        let mut replica = Replica::new(ObjectId(1), ReplicaId(1));
        let long = TypedWrite::Add(vec![Bytes::from(vec![b'x'; 100_000]), Bytes::from("y")]);
        assert!(apply(&mut replica, &long) && apply(&mut replica, &TypedWrite::Increment(3)));
        let weight = <Types as replica::Policy>::weight(replica.state().store());
        assert!((100_001..100_200).contains(&weight), "{weight}");
    }

    #[test]
    fn a_set_grows_to_its_limit_and_not_beyond() {
        let mut replica = Replica::new(ObjectId(1), ReplicaId(1));
        let large = |fill: u8| {
            TypedWrite::Add(vec![Bytes::from(vec![
                fill;
                MAX_SET_BYTES / 2 - MEMBER_BYTES
            ])])
        };
        assert!(apply(&mut replica, &large(1)) && apply(&mut replica, &large(2)));
        assert!(apply(&mut replica, &large(1)), "it is there already");
        assert!(!apply(&mut replica, &TypedWrite::Add(members(&["a"]))));
        assert!(apply(
            &mut replica,
            &TypedWrite::Remove(vec![Bytes::from(vec![1; MAX_SET_BYTES / 2 - MEMBER_BYTES])])
        ));
        assert!(apply(&mut replica, &TypedWrite::Add(members(&["a"]))));
    }

    #[test]
    fn members_are_counted_once_however_often_they_are_named() {
        let mut replica = Replica::new(ObjectId(1), ReplicaId(1));
        assert_eq!(
            made(&mut replica, &TypedWrite::Increment(4)).1.counter,
            Some(4)
        );
        let named = members(&["a", "b", "b", "a", "c"]);
        for (write, added, removed) in [
            (TypedWrite::Add(members(&["a"])), 1, 0),
            (TypedWrite::Add(named.clone()), 2, 0),
            (TypedWrite::Remove(members(&["c", "x", "c"])), 0, 1),
            (TypedWrite::Remove(named), 0, 2),
        ] {
            let counter = Some(4);
            let effect = Effect {
                counter,
                added,
                removed,
            };
            assert_eq!(made(&mut replica, &write), (true, effect), "{write:?}");
        }
    }
}
