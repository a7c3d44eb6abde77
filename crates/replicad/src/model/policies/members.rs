//! The members of a set, which a node shares with its answers.

use bytes::Bytes;
use crdt::{AddWinsSet, Cell, Dot, DotStore, Edit, InvalidBytes, Knows, Timestamp};
use serde::{Deserialize, Serialize};
use std::ops::Deref;
use std::sync::{Arc, OnceLock};

use crate::backpressure::Aside;

/// What a member takes beside its own bytes, about.
pub const MEMBER_BYTES: usize = 16;

/// The members of a set.
///
/// A clone takes the same time however many there are: it shares them until one side changes them, which copies them
/// once. So a node answers with the set that it holds, and whoever asked looks into it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Members(Arc<Held>);

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(transparent)]
struct Held {
    set: AddWinsSet<Bytes>,
    /// What [`Members::bytes`] says, once somebody has asked.
    #[serde(skip)]
    bytes: Aside<OnceLock<usize>>,
}

impl Members {
    /// Their bytes, each member with [`MEMBER_BYTES`]. Counted once after each change.
    pub fn bytes(&self) -> usize {
        let size = |member: &Bytes| member.len() + MEMBER_BYTES;
        let Held { set, bytes } = &*self.0;
        *bytes.0.get_or_init(|| set.iter().map(size).sum())
    }

    /// The set, to be changed.
    pub(super) fn edit<'e>(members: &'e mut Edit<'_, Self>) -> Edit<'e, AddWinsSet<Bytes>> {
        let (held, delta, events) = members.parts();
        Edit::new(held.set_mut(), delta.set_mut(), events)
    }

    fn set_mut(&mut self) -> &mut AddWinsSet<Bytes> {
        let held = Arc::make_mut(&mut self.0);
        held.bytes = Aside::default();
        &mut held.set
    }
}

impl Deref for Members {
    type Target = AddWinsSet<Bytes>;

    fn deref(&self) -> &Self::Target {
        &self.0.set
    }
}

impl DotStore for Members {
    fn is_bottom(&self) -> bool {
        self.0.set.is_bottom()
    }

    fn dots(&self) -> impl Iterator<Item = Dot> + '_ {
        self.0.set.dots()
    }

    fn is_live(&self, dot: Dot) -> bool {
        self.0.set.is_live(dot)
    }

    fn join(&mut self, mine: &impl Knows, other: &Self, theirs: &impl Knows) -> bool {
        self.set_mut().join(mine, &other.0.set, theirs)
    }

    fn unknown_to(&self, known: &impl Knows) -> Self {
        let (set, bytes) = (self.0.set.unknown_to(known), Aside::default());
        Self(Arc::new(Held { set, bytes }))
    }

    fn conflict(&self, other: &Self) -> Option<Dot> {
        self.0.set.conflict(&other.0.set)
    }

    fn live_digest(&self) -> Option<u128> {
        self.0.set.live_digest()
    }

    fn heap_bytes(&self) -> usize {
        size_of::<Held>() + self.0.set.heap_bytes()
    }
}

impl Cell for Members {
    const PROVES_ITSELF: bool = AddWinsSet::<Bytes>::PROVES_ITSELF;

    fn is_visible(&self) -> bool {
        self.0.set.is_visible()
    }

    fn tombstone(&self) -> Option<Timestamp> {
        self.0.set.tombstone()
    }

    fn validate(&self) -> Result<(), InvalidBytes> {
        self.0.set.validate()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crdt::{CausalReplica, ObjectId, ReplicaId};

    #[test]
    fn what_was_answered_stays_as_it_was_and_bytes_are_those_of_now() {
        let [mut a, mut b] =
            [1, 2].map(|id| CausalReplica::<Members>::new(ObjectId(1), ReplicaId(id)));
        let bytes = |members: &str| members.len() + members.len() * MEMBER_BYTES;
        let mut answers = Vec::new();
        for member in ["x", "y"] {
            let added = a.change(|set| Members::edit(set).add(member.into()));
            b.join(&added).expect("another's");
            answers.push([&a, &b].map(|replica| replica.state().store().clone()));
            for answer in answers.last().into_iter().flatten() {
                assert_eq!(answer.bytes(), bytes(&"xy"[..answers.len()]));
            }
        }
        for answer in &answers[0] {
            assert!(answer.contains("x".as_bytes()) && !answer.contains("y".as_bytes()));
            assert_eq!(answer.bytes(), bytes("x"));
        }
    }
}
