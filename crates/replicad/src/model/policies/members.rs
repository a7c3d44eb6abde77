//! The members of a set, which a node shares with its answers.

use bytes::Bytes;
use crdt::causal::{CausalContext, Cell, Clear, Dot, DotStore, Knows};
use crdt::encoding::InvalidBytes;
use crdt::{AddWinsSet, Edit, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::ops::{Bound, Deref};
use std::sync::{Arc, LazyLock, OnceLock};

use crate::backpressure::Aside;

/// The overhead in bytes that each member of a set counts towards size limits.
pub const MEMBER_BYTES: usize = 16;

/// The members of a set.
///
/// Cloning takes constant time, because clones share the members until one of them changes. A node
/// can therefore reply to a read without copying the set.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Members(Arc<Held>);

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(transparent)]
struct Held {
    set: AddWinsSet<Bytes>,
    /// What [`Members::bytes`] says, once somebody has asked.
    #[serde(skip)]
    bytes: Aside<OnceLock<usize>>,
    /// The members in ascending order, built by the first scan. The index may also hold removed
    /// members, because a join does not report them.
    #[serde(skip)]
    index: Aside<OnceLock<BTreeSet<Bytes>>>,
}

impl Members {
    /// Returns the total size of the members, plus [`MEMBER_BYTES`] for each. The result is cached
    /// until the set changes.
    pub fn bytes(&self) -> usize {
        let size = |member: &Bytes| member.len() + MEMBER_BYTES;
        let Held { set, bytes, .. } = &*self.0;
        *bytes.0.get_or_init(|| set.iter().map(size).sum())
    }

    /// Iterates over the members that follow `after`, in ascending order. The first call sorts them.
    pub(super) fn ascending_after(&self, after: Option<&Bytes>) -> impl Iterator<Item = &Bytes> {
        let index = self
            .0
            .index
            .0
            .get_or_init(|| self.iter().cloned().collect());
        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        let members = index.range::<Bytes, _>((start, Bound::Unbounded));
        members.filter(|member| self.contains(*member))
    }

    /// Adds members, and returns how many of them are new.
    pub(super) fn add_all(set: &mut Edit<'_, Self>, members: &[Bytes]) -> usize {
        let before = set.len();
        if !members.is_empty() {
            Self::edit(set).extend(members.iter().cloned());
            set.parts().0.update_index(|| members.iter());
        }
        set.len() - before
    }

    /// Removes members, and returns how many of them were in the set.
    pub(super) fn remove_all(set: &mut Edit<'_, Self>, members: &[Bytes]) -> usize {
        let present = members.iter().filter(|member| set.contains(*member));
        let present: BTreeSet<&Bytes> = present.collect();
        for member in &present {
            Self::edit(set).remove(*member);
            set.parts().0.update_index(|| std::iter::once(*member));
        }
        present.len()
    }

    fn edit<'e>(members: &'e mut Edit<'_, Self>) -> Edit<'e, AddWinsSet<Bytes>> {
        let (held, delta, events) = members.parts();
        Edit::new(held.set_mut(), delta.set_mut(), events)
    }

    /// Updates the index, if there is one, for the members that a change has `touched`. Drops the
    /// index once most of its members are removed.
    fn update_index<'a, I: Iterator<Item = &'a Bytes>>(&mut self, touched: impl FnOnce() -> I) {
        let Held { set, index, .. } = Arc::make_mut(&mut self.0);
        let Some(sorted) = index.0.get_mut() else {
            return;
        };
        for member in touched() {
            if set.contains(member) {
                sorted.insert(member.clone());
            } else {
                sorted.remove(member);
            }
        }
        if sorted.len() > 2 * set.len() {
            index.0.take();
        }
    }

    fn set_mut(&mut self) -> &mut AddWinsSet<Bytes> {
        let held = Arc::make_mut(&mut self.0);
        held.bytes = Aside::default();
        &mut held.set
    }
}

impl Default for Members {
    /// Returns a shared empty set, so that a record without a set allocates nothing for it.
    fn default() -> Self {
        static EMPTY: LazyLock<Arc<Held>> = LazyLock::new(Arc::default);
        Self(Arc::clone(&EMPTY))
    }
}

impl Clear for Members {}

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

    fn live_of(&self, events: &CausalContext) -> CausalContext {
        self.0.set.live_of(events)
    }

    fn join(&mut self, mine: &impl Knows, other: &Self, theirs: &impl Knows) -> bool {
        if self.is_bottom() && other.is_bottom() {
            return false;
        }
        let changed = self.set_mut().join(mine, &other.0.set, theirs);
        if changed {
            self.update_index(|| other.iter());
        }
        changed
    }

    fn unknown_to(&self, known: &impl Knows) -> Self {
        let set = self.0.set.unknown_to(known);
        if set.is_empty() {
            Self::default()
        } else {
            Self(Arc::new(Held {
                set,
                ..Held::default()
            }))
        }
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
    fn clone_keeps_its_members_and_size_when_the_set_changes() {
        let [mut a, mut b] =
            [1, 2].map(|id| CausalReplica::<Members>::new(ObjectId(1), ReplicaId(id)));
        let bytes = |members: &str| members.len() + members.len() * MEMBER_BYTES;
        let mut answers = Vec::new();
        for member in ["x", "y"] {
            let added = a.change(|set| _ = Members::add_all(set, &[member.into()]));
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
