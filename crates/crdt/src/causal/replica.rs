//! The handle through which a causal object is changed.

mod change;

use alloc::boxed::Box;
use core::fmt;
use core::marker::PhantomData;
use core::ops::Deref;

use crate::causal::edit::{Edit, minted_before};
use crate::causal::{
    BehindFrontier, Causal, CausalContext, CounterOverflow, Digest, DotStore, Frontier, JoinError,
    NotStable, ReadContext, ReadContextError, ReplicaId, Report, Stability,
};
use crate::lattice::{Difference, Lattice};

/// Identifies a replicated object. The application chooses the ID, and all replicas of the object
/// must use the same one.
///
/// A [`CausalReplica`] uses the ID to reject a [`ReadContext`] that was read from another object.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(transparent)
)]
pub struct ObjectId(
    #[cfg_attr(feature = "serde", serde(with = "crate::codec::wire::number"))] pub u64,
);

/// One replica of a causal CRDT. It owns a [`Causal`] state, applies local changes and joins remote
/// ones.
///
/// All local changes go through this handle, because it generates their dots. Call
/// [`change`](Self::change) to modify the state and get a delta. Call [`join`](Self::join) to merge
/// a delta from another replica. The handle dereferences to the store `S` for reading.
///
/// A handle belongs to one incarnation of one writer. It cannot be cloned or serialised, because
/// two handles with the same replica ID would give the same dot to different events. To survive a
/// restart, persist the [`state`](Self::state) and pass it to [`restore`](Self::restore).
///
/// This is the low-level handle: you choose replica IDs, keep the deltas of different objects
/// apart, and deliver every delta. `Document` in the [`document`](crate::document) module does all
/// three for you.
///
/// ```compile_fail
/// use crdt::{AddWinsSet, CausalReplica, ObjectId, ReplicaId};
/// let replica = CausalReplica::<AddWinsSet<u8>>::new(ObjectId(1), ReplicaId(1));
/// let twin: CausalReplica<AddWinsSet<u8>> = replica.clone();
/// ```
#[derive(Debug)]
pub struct CausalReplica<S> {
    object: ObjectId,
    id: ReplicaId,
    /// The number of dots generated under `id`.
    minted: u64,
    state: Causal<S>,
    frontier: Frontier,
}

/// The error returned when an incoming state has a dot with this replica's ID that this replica did
/// not generate.
///
/// Either another writer uses the same replica ID, or this replica has lost part of its state.
/// Nothing was joined. Continue under a new replica ID with [`CausalReplica::into_incarnation`].
#[doc(alias = "duplicate replica ID")]
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "replica {replica} has generated {minted} events but received a reference to its event \
     {counter}: the replica lost state or another writer uses its ID; switch to a new replica ID"
)]
pub struct IdentityReused {
    /// The replica ID that was reused.
    pub replica: ReplicaId,
    /// The number of dots that this replica has generated.
    pub minted: u64,
    /// The highest dot counter that the incoming state has for this replica ID.
    pub counter: u64,
}

/// The error returned when a replica is restored under an ID that has written before.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "replica {replica} has written before, and an older state would reuse its dots; pass a new \
     replica ID, or call `resume` if the state has all its writes"
)]
pub struct IdInUse {
    /// The replica ID.
    pub replica: ReplicaId,
}

impl IdentityReused {
    /// Rejects a `counter` above `minted`, the number of dots that `replica` has generated.
    pub(crate) const fn check(replica: ReplicaId, minted: u64, counter: u64) -> Result<(), Self> {
        if counter <= minted {
            return Ok(());
        }
        Err(Self {
            replica,
            minted,
            counter,
        })
    }
}

impl<S: DotStore> CausalReplica<S> {
    /// Creates an empty replica of `object` with the replica ID `id`.
    ///
    /// `id` must never have been used to write to this object.
    pub fn new(object: ObjectId, id: ReplicaId) -> Self {
        Self {
            object,
            id,
            minted: 0,
            state: Causal::default(),
            frontier: Frontier::default(),
        }
    }

    /// Restores a replica from a persisted state, under a new replica ID.
    ///
    /// `id` must be new for this object, so draw it at random. This call cannot detect a used ID if
    /// `state` is older than that ID's first write, and the next write would then reuse a dot.
    /// `Document::open` in the [`document`](crate::document) module takes a new ID for you.
    ///
    /// If the replica has ever called [`report`](Self::report) or [`purge`](Self::purge), use
    /// [`restore_with_frontier`](Self::restore_with_frontier) instead.
    ///
    /// # Errors
    /// Fails if `state` has a dot of `id`.
    pub fn restore(object: ObjectId, id: ReplicaId, state: Causal<S>) -> Result<Self, IdInUse> {
        Self::restore_with_frontier(object, id, state, Frontier::default())
    }

    /// Restores a replica like [`restore`](Self::restore), with the [`frontier`](Self::frontier)
    /// that was persisted with its state.
    ///
    /// `state` must include every change covered by a stability [`Report`] that the replica has
    /// sent, so persist the state before sending a report.
    ///
    /// # Errors
    /// Fails if `state` has a dot of `id`.
    pub fn restore_with_frontier(
        object: ObjectId,
        id: ReplicaId,
        state: Causal<S>,
        frontier: Frontier,
    ) -> Result<Self, IdInUse> {
        if state.context().last_counter(id) > 0 {
            return Err(IdInUse { replica: id });
        }
        Ok(Self {
            state,
            frontier,
            ..Self::new(object, id)
        })
    }

    /// Continues a replica under its previous replica ID, which keeps the causal context small.
    ///
    /// **`state` must include every dot ever generated under `id`,** so persist it before you send
    /// any delta, and never pass a backup. Otherwise the next write reuses a dot, and the replicas
    /// differ forever, although [`join`](Self::join) succeeds and their [`Digest`]s are equal.
    /// [`join_checked`](Self::join_checked) with a full state detects that.
    ///
    /// Do not use this with a [`DeltaBuffer`](crate::delta::DeltaBuffer). A new buffer starts its
    /// sequence numbers at 1, so peers would drop its packets as duplicates.
    ///
    /// # Errors
    /// [`CounterOverflow`] if `state` has a dot of `id` with a counter above 2^63. No real writer
    /// generates that many dots, so the state contains forged or corrupt data.
    pub fn resume(
        object: ObjectId,
        id: ReplicaId,
        state: Causal<S>,
        frontier: Frontier,
    ) -> Result<Self, CounterOverflow> {
        Ok(Self {
            object,
            id,
            minted: minted_before(id, state.context().last_counter(id))?,
            state,
            frontier,
        })
    }

    /// Switches this replica to the new replica ID `id`, keeping its state and its
    /// garbage-collection metadata (the [`frontier`](Self::frontier)).
    ///
    /// Use this to recover from [`IdentityReused`].
    ///
    /// # Errors
    /// Fails if the state has a dot of `id`.
    pub fn into_incarnation(self, id: ReplicaId) -> Result<Self, IdInUse> {
        Self::restore_with_frontier(self.object, id, self.state, self.frontier)
    }

    /// Returns the replica ID under which this replica writes.
    pub const fn id(&self) -> ReplicaId {
        self.id
    }

    /// Returns the ID of the replicated object.
    pub const fn object(&self) -> ObjectId {
        self.object
    }

    /// Returns the current state: the dot store and its causal context.
    ///
    /// To read only the store, dereference the replica.
    pub const fn state(&self) -> &Causal<S> {
        &self.state
    }

    /// Returns the causal context of the current state, to pass to a later
    /// [`change_seen`](Self::change_seen).
    pub fn read_context(&self) -> ReadContext<S> {
        ReadContext {
            object: self.object,
            context: self.state.context.clone(),
            store: PhantomData,
        }
    }

    /// Applies a local change and returns the delta to send to the other replicas.
    ///
    /// The change observes every event at this replica, so it can overwrite or remove any of them.
    ///
    /// If the closure panics, its modifications up to that point stay in the state, but the delta
    /// is lost. A caller that catches the panic must resynchronise the other replicas by exchanging
    /// [`Digest`]s.
    ///
    /// # Panics
    /// If the closure adds an event to the delta without generating the event's dot with
    /// [`Events::mint`](crate::causal::Events::mint), because two events could then share a dot. Unwinding
    /// then removes that event from the store, unless this replica had already seen its dot.
    /// The closure's other modifications stay.
    #[doc(alias = "mutate")]
    pub fn change<R>(&mut self, change: impl FnOnce(&mut Edit<'_, S>) -> R) -> Causal<S> {
        let mut delta = Causal::default();
        self.apply(None, &mut delta, change);
        delta
    }

    /// Applies a local change to a document, and records it in the empty `delta` if that
    /// `is_needed`. Returns the result of the closure, and whether it touched any event.
    #[cfg(feature = "postcard")]
    #[inline]
    pub(crate) fn change_into<R>(
        &mut self,
        delta: &mut Causal<S>,
        is_needed: bool,
        change: impl FnOnce(&mut Edit<'_, S>) -> R,
    ) -> (R, bool) {
        self.apply(None, delta, |edit| {
            let events = edit.parts().2;
            events.author = super::edit::Author::User;
            events.needs_delta = is_needed;
            (change(edit), Edit::modification_count(edit) > 0)
        })
    }

    /// Applies a local change on behalf of an earlier read, and returns the delta.
    ///
    /// The change overwrites or removes only the events in the read context `seen`. It is
    /// concurrent with all other events.
    ///
    /// # Errors
    /// [`ReadContextError`] if `seen` belongs to another object, includes events that this replica
    /// has not received, or is older than this replica's latest [`report`](Self::report).
    ///
    /// # Panics
    /// If the closure adds an event whose dot it did not generate; see [`change`](Self::change).
    pub fn change_seen<R>(
        &mut self,
        seen: &ReadContext<S>,
        change: impl FnOnce(&mut Edit<'_, S>) -> R,
    ) -> Result<Causal<S>, ReadContextError> {
        if seen.object != self.object {
            return Err(ReadContextError::WrongObject {
                read: seen.object,
                here: self.object,
            });
        }
        let missing = seen.context.difference(&self.state.context);
        if !missing.is_empty() {
            let missing = Box::new(missing);
            return Err(ReadContextError::NotYetHere { missing });
        }
        let unseen = self.frontier.reported.difference(&seen.context);
        if !unseen.is_empty() {
            let unseen = Box::new(unseen);
            return Err(ReadContextError::TooOld { unseen });
        }
        let mut delta = Causal::default();
        self.apply(Some(seen.context.clone()), &mut delta, change);
        Ok(delta)
    }

    /// Joins a state or a delta from another replica. Returns `true` if this replica's state
    /// changed.
    ///
    /// **`other` must belong to the same object.** A delta does not contain its [`ObjectId`], and
    /// different objects can use the same dots. A delta of another object can therefore delete
    /// unrelated data here, and no join method detects that, not even
    /// [`join_checked`](Self::join_checked). Send the object ID with each delta and compare it, or
    /// use `Document` in the [`document`](crate::document) module, which does so.
    ///
    /// **No delta may be lost.** Joining all of a peer's deltas, in any order and with any
    /// duplicates, reproduces the peer's state. However, a delta lists only the events that its own
    /// change made obsolete. If one delta is skipped, this replica can expose a state that no
    /// replica ever had, and this method does not detect that.
    ///
    /// A [`DeltaBuffer`](crate::delta::DeltaBuffer) rejects deltas after a gap until the gap is filled. If
    /// you deliver deltas in another way, compare [`Digest`]s periodically to repair losses:
    ///
    /// ```
    /// use crdt::{CausalReplica, MvCell, ObjectId, ReplicaId};
    ///
    /// let mut a = CausalReplica::<MvCell<&str>>::new(ObjectId(1), ReplicaId(1));
    /// let mut b = CausalReplica::<MvCell<&str>>::new(ObjectId(1), ReplicaId(2));
    /// let [x, _lost, z] = ["x", "y", "z"].map(|title| a.change(|cell| cell.set(title)));
    /// b.join(&x)?;
    /// b.join(&z)?;
    /// assert_eq!(b.values().collect::<Vec<_>>(), [&"x", &"z"], "only y took x away");
    /// b.join(&a.state().delta_since(&b.state().digest()))?;
    /// assert_eq!(b.values().collect::<Vec<_>>(), [&"z"]);
    /// # Ok::<(), crdt::causal::IdentityReused>(())
    /// ```
    ///
    /// A delta also does not reveal which events its sender had seen. If any replica purges
    /// tombstones, join full states with [`join_state`](Self::join_state), and call
    /// [`check_peer`](Self::check_peer) before joining the first delta from a peer.
    ///
    /// # Errors
    /// [`IdentityReused`] if `other` refers to a dot that has this replica's ID but that this
    /// replica did not generate.
    #[doc(alias = "merge")]
    pub fn join(&mut self, other: &Causal<S>) -> Result<bool, IdentityReused> {
        self.check_identity(other)?;
        Ok(self.state.join(other))
    }

    /// Joins a delta whose live events are all new to this replica.
    #[cfg(feature = "documents")]
    pub(crate) fn join_new(&mut self, delta: &Causal<S>) -> Result<(), IdentityReused> {
        self.check_identity(delta)?;
        self.state.join_new(delta);
        Ok(())
    }

    /// Joins the full state of a peer after checking the peer with
    /// [`check_peer`](Self::check_peer). Returns `true` if this replica's state changed.
    ///
    /// Do not pass a delta: the check needs the peer's complete causal context.
    ///
    /// # Errors
    /// - [`JoinError::BehindFrontier`] if the peer lacks events that every writer registered in
    ///   [`Stability`] had seen when this replica purged tombstones.
    /// - [`JoinError::IdentityReused`] if `state` refers to a dot that has this replica's ID but
    ///   that this replica did not generate.
    ///
    /// In both cases the replica is unchanged.
    pub fn join_state(&mut self, state: &Causal<S>) -> Result<bool, JoinError> {
        self.check_identity(state)?;
        self.check_peer(state.context())?;
        Ok(self.state.join(state))
    }

    /// Joins a state or a delta after checking that each dot identifies the same event on both
    /// sides. Returns `true` if this replica's state changed.
    ///
    /// The check visits every event of both states, whereas [`join`](Self::join) can skip work by
    /// comparing causal contexts first. It does not detect a delta of another object.
    ///
    /// # Errors
    /// - [`JoinError::DotConflict`] if a dot has a different value or location (such as a map key)
    ///   in `other`.
    /// - [`JoinError::IdentityReused`] if `other` refers to a dot that has this replica's ID but
    ///   that this replica did not generate.
    pub fn join_checked(&mut self, other: &Causal<S>) -> Result<bool, JoinError> {
        self.check_identity(other)?;
        Ok(self.state.join_checked(other)?)
    }

    /// Joins a state or a delta and returns the effective delta: the part of `other` that changed
    /// this replica's state.
    ///
    /// Only that part needs to be forwarded to other replicas. As with [`join`](Self::join), no
    /// delta may be lost.
    ///
    /// # Errors
    /// [`IdentityReused`] if `other` refers to a dot that has this replica's ID but that this
    /// replica did not generate.
    #[doc(alias = "effective delta")]
    pub fn join_news(&mut self, other: &Causal<S>) -> Result<Causal<S>, IdentityReused> {
        self.check_identity(other)?;
        Ok(Difference::join_news(&mut self.state, other))
    }

    /// Validates `other` like [`join_checked`](Self::join_checked), joins it, and returns the part
    /// of `other` that changed this replica's state.
    ///
    /// # Errors
    /// [`JoinError::DotConflict`] or [`JoinError::IdentityReused`], under the same conditions as
    /// [`join_checked`](Self::join_checked). The replica is unchanged.
    pub fn join_news_checked(&mut self, other: &Causal<S>) -> Result<Causal<S>, JoinError> {
        self.check_identity(other)?;
        self.state.check_dots(other)?;
        Ok(Difference::join_news(&mut self.state, other))
    }

    /// Creates a [`Report`] of the events that this replica has seen. Send it to the replicas that
    /// purge tombstones, which need a report from every writer.
    ///
    /// By reporting, this replica guarantees that all of its later changes observe the reported
    /// events. From now on, [`change_seen`](Self::change_seen) rejects a read context that lacks
    /// any of those events.
    pub fn report(&mut self) -> Report {
        let digest = self.state.digest();
        self.frontier.reported.join(digest.context());
        Report::new(self.object, self.id, digest)
    }

    /// Garbage-collects the tombstones that every member (a writer registered in `stability`) has
    /// seen, and returns the delta.
    ///
    /// The causal context of the delta lists the dropped events. A purge changes no visible value
    /// at any replica; see [`Stability`] for the proof.
    ///
    /// If this replica is itself a member, first record a fresh [`report`](Self::report) of its own
    /// in `stability`. Otherwise the purge keeps every tombstone that this replica has seen only
    /// since its previous report.
    ///
    /// # Errors
    /// [`NotStable`] if the object has no members, a member has not reported yet, or this replica
    /// has not received all changes that a member reported. The replica is unchanged.
    #[doc(alias("garbage collect", "gc"))]
    pub fn purge(&mut self, stability: &Stability) -> Result<Causal<S>, NotStable> {
        let stable = stability.certificate(self.object, &self.state.digest())?;
        let context = self.state.store.purge(&stable);
        self.frontier.purged.join(stable.context());
        Ok(Causal::removal_of(context))
    }

    /// Returns this replica's garbage-collection metadata: the events that it has
    /// [reported](Self::report) as seen, and the events that all writers had seen when it
    /// [purged](Self::purge) tombstones. Persist it together with the state.
    pub const fn frontier(&self) -> &Frontier {
        &self.frontier
    }

    /// Returns the delta that a peer lacks, given the peer's `digest`.
    ///
    /// This is [`Causal::delta_since`] preceded by [`check_peer`](Self::check_peer).
    ///
    /// # Errors
    /// [`BehindFrontier`] if the peer lacks events that every writer registered in [`Stability`]
    /// had seen when this replica purged tombstones.
    #[doc(alias = "anti-entropy")]
    pub fn answer(&self, digest: &Digest) -> Result<Causal<S>, BehindFrontier> {
        self.check_peer(digest.context())?;
        Ok(self.state.delta_since(digest))
    }

    /// Checks that a peer is recent enough to synchronise with, given the tombstones that this
    /// replica has purged.
    ///
    /// `context` is the peer's complete causal context. If the check succeeds, this replica may
    /// join the peer's state and deltas, and may reply to its digests.
    ///
    /// A *member* is a writer whose [`Report`] a purge requires. If every replica that purges
    /// counts the peer as a member, one check is enough until the peer restarts: purges cover only
    /// events that the peer has reported, and its context only grows. Otherwise, check the peer
    /// again after each purge.
    ///
    /// # Errors
    /// [`BehindFrontier`] if the peer lacks events that every member had seen when this replica
    /// purged. The peer must then discard its state and restart from a member's state.
    pub fn check_peer(&self, context: &CausalContext) -> Result<(), BehindFrontier> {
        let missing = self.frontier.purged.difference(context);
        if missing.is_empty() {
            return Ok(());
        }
        let missing = Box::new(missing);
        Err(BehindFrontier { missing })
    }

    pub(crate) const fn state_mut(&mut self) -> &mut Causal<S> {
        &mut self.state
    }

    pub(crate) fn check_identity(&self, other: &Causal<S>) -> Result<(), IdentityReused> {
        let counter = other.context.last_counter(self.id);
        IdentityReused::check(self.id, self.minted, counter)
    }
}

impl<S> Deref for CausalReplica<S> {
    type Target = S;

    fn deref(&self) -> &S {
        &self.state
    }
}

impl From<u64> for ObjectId {
    fn from(number: u64) -> Self {
        Self(number)
    }
}

impl From<ObjectId> for u64 {
    fn from(id: ObjectId) -> Self {
        id.0
    }
}

impl fmt::Display for ObjectId {
    /// Formats the ID as a plain number.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl<S: fmt::Display> fmt::Display for CausalReplica<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{} {}", self.id, self.object.0, self.state)
    }
}
