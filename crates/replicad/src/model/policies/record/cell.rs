//! The stored state of a record, and its encoding.

use crdt::causal::{CausalContext, Cell, Dot, DotStore, Knows};
use crdt::encoding::InvalidBytes;
use crdt::{Edit, ReplicaId, Timestamp};
use replica::policies::expiring::{Expiring, Lifetime};
use serde::de::{Error as _, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;

use super::hash::Hash;
use crate::model::policies::{Count, Counter, StoredRecord, types};
use crate::model::store::Kinds;

/// A counter and a set, and a hash.
pub(super) type Values = (StoredRecord, Hash);

/// The values of a record with their deadline.
pub(super) type State = Expiring<Values>;

/// No node has this replica ID, because node IDs start at 1.
const NO_REPLICA: ReplicaId = ReplicaId(0);

/// The state of one key under the [`Records`](super::Records) policy.
///
/// A cell that has neither a hash nor a [`Lifetime`] (its expiry state) is encoded as a
/// [`StoredRecord`]: a counter and a set. Any other cell is encoded as a marker, followed by the
/// counter, the set, the hash and the lifetime. The marker is a counter whose only entry is an
/// empty count for replica ID 0. No node has that ID, so a decoder can tell the two forms apart.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct RecordCell(pub(super) State);

impl RecordCell {
    pub(super) fn edit<'e>(edit: &'e mut Edit<'_, Self>) -> Edit<'e, State> {
        let (cell, delta, events) = edit.parts();
        Edit::new(&mut cell.0, &mut delta.0, events)
    }

    /// Returns whether the cell is encoded as a [`StoredRecord`].
    fn is_plain(&self) -> bool {
        self.0.store.1.is_bottom() && self.0.lifetime.is_bottom()
    }
}

pub(super) fn kinds((plain, hash): &Values) -> Kinds {
    Kinds {
        hash: !hash.is_empty(),
        ..types::kinds(plain)
    }
}

impl From<StoredRecord> for RecordCell {
    fn from(plain: StoredRecord) -> Self {
        Self(Expiring::new((plain, Hash::default()), Lifetime::default()))
    }
}

impl DotStore for RecordCell {
    fn is_bottom(&self) -> bool {
        self.0.is_bottom()
    }

    fn dots(&self) -> impl Iterator<Item = Dot> + '_ {
        self.0.dots()
    }

    fn is_live(&self, dot: Dot) -> bool {
        self.0.is_live(dot)
    }

    fn live_of(&self, events: &CausalContext) -> CausalContext {
        self.0.live_of(events)
    }

    fn join(&mut self, mine: &impl Knows, other: &Self, theirs: &impl Knows) -> bool {
        self.0.join(mine, &other.0, theirs)
    }

    fn unknown_to(&self, known: &impl Knows) -> Self {
        Self(self.0.unknown_to(known))
    }

    fn conflict(&self, other: &Self) -> Option<Dot> {
        self.0.conflict(&other.0)
    }

    fn heap_bytes(&self) -> usize {
        self.0.heap_bytes()
    }

    fn live_digest(&self) -> Option<u128> {
        self.0.live_digest()
    }
}

impl Cell for RecordCell {
    const PROVES_ITSELF: bool = false;

    fn is_visible(&self) -> bool {
        self.0.is_visible()
    }

    fn tombstone(&self) -> Option<Timestamp> {
        None
    }

    fn validate(&self) -> Result<(), InvalidBytes> {
        self.0.validate()
    }
}

fn marker() -> Counter {
    Counter::from_iter([(Dot::new(NO_REPLICA, 1), Count::default())])
}

impl Serialize for RecordCell {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if self.is_plain() {
            self.0.store.0.serialize(serializer)
        } else {
            (marker(), &self.0).serialize(serializer)
        }
    }
}

impl<'de> Deserialize<'de> for RecordCell {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let cell = deserializer.deserialize_tuple(2, EitherForm)?;
        // Such a counter could later be encoded as the marker.
        let ((counter, _), _) = &cell.0.store;
        let is_reserved = counter.dots().any(|dot| dot.replica == NO_REPLICA);
        if is_reserved {
            Err(D::Error::custom("a counter has a count of replica 0"))
        } else {
            Ok(cell)
        }
    }
}

struct EitherForm;

impl<'de> Visitor<'de> for EitherForm {
    type Value = RecordCell;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a counter and a set, or a marker and a record")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut pair: A) -> Result<RecordCell, A::Error> {
        let missing = |index| A::Error::invalid_length(index, &Self);
        let counter: Counter = pair.next_element()?.ok_or_else(|| missing(0))?;
        if counter != marker() {
            let members = pair.next_element()?.ok_or_else(|| missing(1))?;
            return Ok((counter, members).into());
        }
        let cell = RecordCell(pair.next_element()?.ok_or_else(|| missing(1))?);
        if cell.is_plain() {
            // Equal states must have equal bytes.
            Err(A::Error::custom(InvalidBytes::Empty(
                "the hash or the lifetime of a marked record",
            )))
        } else {
            Ok(cell)
        }
    }
}
