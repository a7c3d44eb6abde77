//! Dots, causal contexts and dot stores: the parts that every causal type is built from.
//!
//! | Purpose | Types |
//! |---|---|
//! | change and merge an object | [`CausalReplica`], [`Edit`], [`Causal`] |
//! | write on behalf of an earlier read | [`ReadContext`] |
//! | identify events | [`ReplicaId`], [`Dot`], [`DotRange`] |
//! | track the events that a replica has seen | [`CausalContext`], [`VersionVector`], [`Knows`] |
//! | find the changes that a peer lacks | [`Digest`] |
//! | find the keys that a join changed | [`MergeReport`] |
//! | garbage-collect tombstones | [`Report`], [`Frontier`], [`Stability`], [`Stable`] |
//! | delete a whole value | [`Clear`] |
//! | write your own causal type | [`DotStore`], [`Cell`], [`Crdt`], [`DotSet`], [`DotFun`], [`Events`] |
//!
//! # Changing a value
//!
//! Types without a causal context, such as [`GCounter`] and [`LwwRegister`], are changed directly.
//! Each mutating method updates the value in place and returns the delta.
//!
//! *Causal types* track which writes each replica has seen. Their state is a [`Causal`] of a type
//! such as [`AddWinsSet`]. You change it through a [`CausalReplica`], which gives each write a
//! unique ID and returns the delta:
//!
//! ```
//! use crdt::{AddWinsSet, CausalReplica, ObjectId, OrMap, ReplicaId};
//!
//! type Tags = OrMap<String, AddWinsSet<String>>;
//! let mut here = CausalReplica::<Tags>::new(ObjectId(1), ReplicaId(1));
//! let mut there = CausalReplica::<Tags>::new(ObjectId(1), ReplicaId(2));
//! let delta = here.change(|photos| photos.update("beach".into(), |tags| tags.add("sun".into())));
//! there.join(&delta)?;
//! assert_eq!(here.state(), there.state());
//! # Ok::<(), crdt::causal::IdentityReused>(())
//! ```
//!
//! Three kinds of mutating methods return no delta:
//!
//! - Updates of clocks, causal contexts, membership views and stability reports return a dot, or
//!   whether the state changed. Their argument already serves as the delta.
//! - Purges of timestamped tombstones have no small delta. They return the number of tombstones
//!   removed.
//! - `extend` returns nothing. To get a delta, collect the items into a new value and join that
//!   value.
//!
//! # Terms
//!
//! - An *event* is a single update, such as adding one element to a set.
//! - A *dot* ([`Dot`]) is the unique ID of an event: a replica ID and a counter.
//! - A *causal context* ([`CausalContext`]) is the set of dots that a replica has seen.
//! - A *dot store* ([`DotStore`]) holds the data of a causal type, tagged with dots.
//! - An event is *live* while it is in the dot store. It is *obsolete* once it has been overwritten
//!   or removed: its dot is then in the causal context but not in the store.
//! - A change *observes* the events that its writer had seen when it made the change.
//! - *Bottom* is the empty state, the least element of a lattice. Joining it changes nothing.
//!
//! # Invariants
//!
//! - Dots are unique. A [`ReplicaId`] belongs to one incarnation of one replica. A replica that
//!   loses any of its state must continue under a new ID.
//! - Every join is total, commutative, associative and idempotent. The partial order of states
//!   agrees with the join.
//! - Every live dot is in the causal context (invariant I1).
//! - A dot that is in the causal context but not live stays obsolete forever (invariant I2).
//! - Equal states encode to equal bytes, unless they have [`Unknown`] fields. Decoding rejects
//!   states that no replica can have produced.
//!
//! [`AddWinsSet`]: crate::AddWinsSet
//! [`GCounter`]: crate::counter::GCounter
//! [`LwwRegister`]: crate::LwwRegister

mod cell;
mod clear;
pub(crate) mod contents;
pub(crate) mod context;
mod digest;
pub(crate) mod dot;
pub(crate) mod dot_blocks;
mod dot_fun;
#[cfg(feature = "serde")]
pub(crate) mod dot_list;
mod dot_set;
pub(crate) mod dot_store;
pub(crate) mod edit;
mod forward;
#[cfg(feature = "documents")]
pub(crate) mod inspect;
mod join_error;
mod knows;
pub(crate) mod memory_use;
pub(crate) mod merge_report;
mod nesting;
mod new_join;
mod pair;
mod parse;
pub(crate) mod path;
pub(crate) mod ranges;
mod read_context;
pub(crate) mod remove_wins;
mod replica;
pub(crate) mod search;
mod stable;
#[cfg(feature = "documents")]
pub(crate) mod unknown;
pub(crate) mod value_index;
pub(crate) mod version_vector;
mod watermark;

pub use crate::clock::horizon::Horizon;
pub use cell::Cell;
pub use clear::{Clear, remove_observed};
pub use context::{CausalContext, DotRange};
pub use digest::Digest;
pub use dot::{Dot, ReplicaId};
pub use dot_fun::DotFun;
pub use dot_set::DotSet;
pub use dot_store::{DotConflict, DotStore, live_digest};
pub use edit::{Edit, Events};
pub(crate) use edit::{describe_minted, minted_before};
pub use join_error::JoinError;
pub use knows::Knows;
pub use merge_report::MergeReport;
pub use nesting::Crdt;
pub use parse::ParseIdError;
pub use read_context::{ReadContext, ReadContextError};
pub(crate) use remove_wins::RemoveWins;
pub use replica::{CausalReplica, IdInUse, IdentityReused, ObjectId};
pub use stable::{BehindFrontier, Frontier, NotStable, Report, Stability, Stable};
#[cfg(feature = "documents")]
pub use unknown::Unknown;
pub use version_vector::VersionVector;
pub use watermark::{HeldBack, OwnerView, Promise, Promises};
pub(crate) use {dot::CounterOverflow, merge_report::Change, path::Paths, path::Segment};
// `forward_store!` names these types when it expands in another crate.
#[doc(hidden)]
pub use {crate::codec::InvalidBytes, forward::forward_store, new_join::NewJoin, search::Search};

use core::cmp::Ordering;
use core::fmt;
use core::ops::Deref;

use self::search::live;
use crate::lattice::{Difference, Lattice};

/// The state of a causal CRDT: a dot store `S` with the live events, and a causal context with the
/// dots of all events seen.
///
/// If one replica has seen an event but no longer stores it, the event is obsolete, and a join
/// removes it from the other replica too. Removals therefore propagate without tombstones.
///
/// The store type determines the kind of CRDT and the outcome of concurrent operations. To change
/// the state, use a [`CausalReplica`].
///
/// | Store `S` | CRDT |
/// |---|---|
/// | [`EnableWinsFlag`](crate::EnableWinsFlag), [`DisableWinsFlag`](crate::DisableWinsFlag) | a flag |
/// | [`AddWinsSet`](crate::AddWinsSet), [`RemoveWinsSet`](crate::RemoveWinsSet) | a set |
/// | [`ResettableCounter`](crate::ResettableCounter) | a counter that can be reset and nested |
/// | [`RunningTotalCounter`](crate::counter::RunningTotalCounter) | a resettable counter with one total per writer |
/// | [`MvCell`](crate::MvCell) | a register that keeps concurrent values |
/// | [`OrMap`](crate::OrMap) | a map of any of these stores, including maps |
///
/// **Order and join.** `a <= b` if `b` has seen every event that `a` has seen, and no event that is
/// obsolete in `a` is live in `b`. The join keeps a live event if the other state also stores it or
/// has not seen it. The joined context is the union of both contexts. A delta is a small state of
/// the same type and is merged by the same join.
///
/// **Invariants.** Every live dot is in the context (I1) and occurs only once in the store. A dot
/// that is in the context but not live stays obsolete forever (I2).
///
/// **Cost.** Joining a small delta takes time proportional to the data that the delta affects.
/// Joining two full states takes one pass over both, or constant time if their contexts and their
/// hashes of live dots are equal. The metadata is one dot per live event and one range per replica.
///
/// **Deltas must not be lost.** A replica that skips one of a peer's deltas can expose a state that
/// the peer never had. Comparing contexts does not always reveal the loss, because a removal
/// generates no dot. Send deltas through a [`DeltaBuffer`](crate::delta::DeltaBuffer), or compare
/// [`Digest`]s periodically.
///
/// ```
/// use crdt::{AddWinsSet, CausalReplica, Lattice, ObjectId, ReplicaId};
///
/// let cart = ObjectId(1);
/// let mut phone = CausalReplica::<AddWinsSet<&str>>::new(cart, ReplicaId(1));
/// let mut laptop = CausalReplica::<AddWinsSet<&str>>::new(cart, ReplicaId(2));
/// let added = phone.change(|cart| cart.add("milk"));
/// laptop.join(&added)?;
/// // The phone removes the milk while the laptop, concurrently, adds it again.
/// let removed = phone.change(|cart| cart.remove("milk"));
/// let again = laptop.change(|cart| cart.add("milk"));
/// phone.join(&again)?;
/// laptop.join(&removed)?;
/// assert_eq!(phone.state(), laptop.state());
/// assert!(phone.contains("milk"), "the remove had not seen the second add");
/// # Ok::<(), crdt::causal::IdentityReused>(())
/// ```
///
/// **When not to use it.** Data that only grows needs no dots: a [`GSet`](crate::GSet) or a
/// [`GCounter`](crate::counter::GCounter) is smaller. For millions of keys that are read and
/// written individually, use [`MapReplica`](crate::store::MapReplica).
///
/// Source: Almeida, Shoker, Baquero, *Delta State Replicated Data Types*, 2018, sections 4 and 7.
#[doc(alias("causal CRDT", "dot kernel"))]
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
#[must_use = "send this delta to the other replicas"]
pub struct Causal<S> {
    store: S,
    context: CausalContext,
}

impl<S: Default> Causal<S> {
    /// Returns the delta that removes the events of `context`.
    pub(crate) fn removal_of(context: CausalContext) -> Self {
        let store = S::default();
        Self { store, context }
    }
}

impl<S> Causal<S> {
    /// Returns the dot store, which holds the live events. `Causal` also dereferences to the store.
    pub const fn store(&self) -> &S {
        &self.store
    }

    /// Returns the causal context: the dots of all events that this state has seen.
    pub const fn context(&self) -> &CausalContext {
        &self.context
    }
}

impl<S: DotStore> Causal<S> {
    /// Returns a summary of this state without its values, for anti-entropy.
    ///
    /// A peer passes the digest to [`delta_since`](Self::delta_since) to compute exactly the
    /// changes that this state lacks.
    pub fn digest(&self) -> Digest {
        Digest::new(live(&self.store), self.context.clone())
    }

    /// Returns the changes that a peer lacks, given the peer's `digest`.
    ///
    /// The result is the smallest delta that brings the peer to the join of both states. It is
    /// computed by subtracting dot ranges, in time linear in the number of live events and ranges.
    ///
    /// For an [`LwwCell`](crate::store::LwwCell), the delta can be larger than the result of
    /// [`difference`](Difference::difference), because a digest contains no timestamps. If the peer
    /// stores a write that has been overwritten in this state, this delta always includes that
    /// write's dot, so that the peer removes the write. `difference` can compare timestamps, and
    /// omits the dot if the peer's write would lose to the newer write anyway.
    #[must_use = "send this delta to the peer"]
    pub fn delta_since(&self, digest: &Digest) -> Self {
        Self {
            store: self.store.unknown_to(digest.context()),
            context: self.digest().difference(digest).context().clone(),
        }
    }

    /// Joins `other` after checking that no dot has different values in the two states. Returns
    /// `true` if this state changed.
    ///
    /// The check visits every event of both states. [`Lattice::join`] skips it, because correct
    /// replicas never produce such dots.
    ///
    /// # Errors
    /// [`DotConflict`] if a dot has different values, which means that two writers share a replica
    /// ID. The state is unchanged.
    pub fn join_checked(&mut self, other: &Self) -> Result<bool, DotConflict> {
        self.check_dots(other)?;
        Ok(self.join(other))
    }

    fn check_dots(&self, other: &Self) -> Result<(), DotConflict> {
        match self.store.conflict(&other.store) {
            Some(dot) => Err(DotConflict { dot }),
            None => Ok(()),
        }
    }

    /// Joins `other`, and returns `true` if the causal context grew. `join` must join the stores.
    pub(crate) fn join_by(
        &mut self,
        other: &Self,
        join: impl FnOnce(&mut S, &CausalContext),
    ) -> bool {
        if self.is_known_equal(other) {
            return false;
        }
        join(&mut self.store, &self.context);
        self.context.join(&other.context)
    }

    fn is_known_equal(&self, other: &Self) -> bool {
        let digests = self.store.live_digest().zip(other.store.live_digest());
        digests.is_some_and(|(mine, theirs)| mine == theirs) && self.context == other.context
    }
}

impl<S> Deref for Causal<S> {
    type Target = S;

    fn deref(&self) -> &S {
        &self.store
    }
}

impl<S: DotStore> Lattice for Causal<S> {
    fn join(&mut self, other: &Self) -> bool {
        if self.is_known_equal(other) {
            return false;
        }
        let changed = self.store.join(&self.context, &other.store, &other.context);
        self.context.join(&other.context) | changed
    }
}

impl<S: DotStore> Difference for Causal<S> {
    fn difference(&self, other: &Self) -> Self {
        if self.is_known_equal(other) {
            return Self::default();
        }
        let live = live(&self.store);
        let store = if other.context.intersects(&live) {
            self.store.unknown_to(&other.context)
        } else {
            self.store.clone()
        };
        let mut context = self.context.difference(&other.context);
        // Look up in `other` only the events that are obsolete here. Computing its digest would
        // visit its whole store.
        let obsolete = self.context.difference(&live).difference(&context);
        let undone = other.store.live_of(&obsolete);
        if !undone.is_empty() {
            context.join(&undone.difference(&store.losers_in(&other.store)));
        }
        Self { store, context }
    }
}

impl<S: DotStore> PartialOrd for Causal<S> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        if self == other {
            return Some(Ordering::Equal);
        }
        // Unequal states have equal digests only if two writers shared a replica ID.
        let order = self.digest().partial_cmp(&other.digest());
        order.filter(|order| order.is_ne())
    }
}

impl<S: fmt::Display> fmt::Display for Causal<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.store, self.context)
    }
}

#[cfg(feature = "serde")]
mod wire {
    use super::Causal;
    use crate::causal::context::are_disjoint;
    use crate::causal::{CausalContext, DotStore};
    use crate::codec::InvalidBytes;
    use crate::codec::wire::History;
    use serde::de::Error as _;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    #[derive(Serialize, Deserialize)]
    struct Wire<S, C = CausalContext> {
        store: S,
        context: C,
    }

    impl<S: Serialize> Serialize for Causal<S> {
        fn serialize<R: Serializer>(&self, serializer: R) -> Result<R::Ok, R::Error> {
            let store = &self.store;
            let context = History::new(&self.context);
            Wire { store, context }.serialize(serializer)
        }
    }

    impl<'de, S: DotStore + Deserialize<'de>> Deserialize<'de> for Causal<S> {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            let Wire { store, context } = Wire::<S>::deserialize(deserializer)?;
            // Check ranges, not single dots: a few bytes can encode a huge range of events.
            let mut live = super::search::joined_ranges(&store);
            let live = live.as_mut_slice();
            if live.iter().any(|run| run.first == 0) {
                return Err(D::Error::custom(InvalidBytes::ZeroCounter));
            }
            if !are_disjoint(live) {
                return Err(D::Error::custom(InvalidBytes::DotTwice));
            }
            if !live.iter().all(|run| context.contains_range(*run)) {
                return Err(D::Error::custom(InvalidBytes::LiveDotUnknown));
            }
            Ok(Self { store, context })
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::causal::DotSet;
    use crate::{Causal, CausalContext, Dot, ReplicaId};

    #[test]
    fn debug_output_names_the_store_and_the_context() {
        let dot = Dot::new(ReplicaId(1), 1);
        let state = Causal {
            store: DotSet::from_iter([dot]),
            context: CausalContext::from_iter([dot]),
        };
        let store = state.store();
        let context = state.context();
        let expected = format!("Causal {{ store: {store:?}, context: {context:?} }}");
        assert_eq!(format!("{state:?}"), expected);
    }
}
