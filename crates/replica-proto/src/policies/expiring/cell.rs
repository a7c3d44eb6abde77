//! A causal store with a deadline.

use crdt::causal::{
    CausalContext, Cell, Clear, Dot, DotRange, DotStore, Knows, Stable, live_digest,
    remove_observed,
};
use crdt::encoding::InvalidBytes;
use crdt::{Edit, Lattice as _, Timestamp};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;

use super::{Condition, Lifetime};

/// The state of one key: a causal CRDT value, held in the dot store `S`, that can expire at a
/// deadline.
///
/// Use this type to write your own [`Policy`](crate::api::Policy).
/// [`ExpiringValue`](super::ExpiringValue) is a complete policy for it. All times are milliseconds
/// since the Unix epoch, and a value is expired from its deadline on.
///
/// | Concurrent operations | Outcome |
/// |---|---|
/// | two new deadlines | the later deadline applies |
/// | a new deadline and [`persist`](Self::persist) | no deadline |
/// | a new deadline, and a write before that deadline | the write expires with the value |
/// | a new deadline, and a write at or after that deadline | the late writer's events survive, without a deadline, if the replica that set the deadline had not seen them; all other events expire |
/// | a new deadline and [`delete`](Self::delete) | no value; a write that has seen both has no deadline |
/// | a write before the deadline, and a write to the expired value | both survive, without the old deadline |
/// | `persist` or a later deadline, and the removal of the expired value | no value |
/// | a write and `delete` | the write survives without a deadline |
///
/// An event survives or expires as a whole. A counter stores each writer's running total as one
/// event. An increment that survives therefore keeps that writer's earlier increments too, unless
/// they were already removed.
///
/// **Clock skew.** Each replica compares the deadline with its own clock. A replica whose clock is
/// ahead by some time hides the value that much earlier, and a write through it removes the value
/// that much earlier. A write through a replica whose clock is behind can expire with the value
/// although the deadline had passed elsewhere.
///
/// **Order and join.** The cell is a pair of dot stores. These are the value's store `S` and a
/// [`Lifetime`], which holds the deadline. If the lifetime is empty, the cell has the same dots,
/// digest and visibility as `S` alone.
///
/// **Cost.** For each writer, the [`Lifetime`] holds one *stamp* of about 24 bytes, which records
/// the time of that writer's last write. It usually also holds one *deadline mark*, which records
/// the deadline. A write adds one stamp to its delta. Deleting or expiring a value takes O(n log n)
/// time for n events. The deadline mark of an expired value stays until [`forget`](Self::forget),
/// so that a delayed write from before the deadline expires too.
///
/// ```
/// use replica::crdt::{AddWinsSet, CausalReplica, ObjectId, ReplicaId};
/// use replica::policies::expiring::{Condition, Expiring};
///
/// type Tags = Expiring<AddWinsSet<&'static str>>;
/// let add = |replica: &mut CausalReplica<Tags>, tag, unix_ms| {
///     replica.change(|cell| {
///         Expiring::write(cell, unix_ms, |set| {
///             set.add(tag);
///             true
///         });
///     })
/// };
/// let [mut a, mut b] = [1, 2].map(|id| CausalReplica::<Tags>::new(ObjectId(1), ReplicaId(id)));
/// b.join(&add(&mut a, "early", 10))?;
/// // B misses the deadline of 100, and writes after it.
/// let _missed = a.change(|cell| _ = Expiring::set_deadline(cell, 20, 100, Condition::Always));
/// a.join(&add(&mut b, "late", 150))?;
/// assert!(a.as_of(200).store.iter().eq(&["late"]));
/// # Ok::<(), replica::crdt::causal::IdentityReused>(())
/// ```
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Expiring<S> {
    /// The value, which may be expired. Read it through [`as_of`](Self::as_of).
    pub store: S,
    /// The deadline and the times of the last writes.
    pub lifetime: Lifetime,
}

impl<S> Expiring<S> {
    /// Creates a cell from its value (`store`) and its deadline state (`lifetime`). Both must come
    /// from the same cell, for example one whose fields were encoded separately.
    pub const fn new(store: S, lifetime: Lifetime) -> Self {
        Self { store, lifetime }
    }
}

impl<S: Clear> Expiring<S> {
    /// Returns the deadline of the value, which may have passed, or `None` if there is no value or
    /// it never expires. Implements [`Policy::deadline`](crate::api::Policy::deadline).
    pub fn deadline(&self) -> Option<u64> {
        self.lifetime.deadline().filter(|_| self.store.has_value())
    }

    /// Returns the cell as a read at the time `unix_ms` sees it: without the writes that have
    /// expired by then. Implements [`Policy::as_of`](crate::api::Policy::as_of).
    ///
    /// Takes constant time, unless the deadline has passed and some writes survive it because they
    /// were made at or after the deadline.
    pub fn as_of(&self, unix_ms: u64) -> Cow<'_, Self> {
        let store = match self.survivors(unix_ms) {
            None => return Cow::Borrowed(self),
            Some(spared) if spared.is_empty() => S::default(),
            Some(spared) => self.store.cleared_except(&spared),
        };
        Cow::Owned(Self::new(store, Lifetime::default()))
    }

    /// Returns `true` if the cell has no value but still holds metadata (*remains*), such as the
    /// deadline of an expired value. Implements
    /// [`Policy::has_remains`](crate::api::Policy::has_remains).
    pub fn has_remains(&self) -> bool {
        !self.store.has_value() && !self.is_bottom()
    }

    /// Applies `change` to the cell's value at the current time `unix_ms`. If `change` adds an
    /// event, the cell records that time as the time of the write. Returns `true` if the cell
    /// changed.
    ///
    /// `change` returns whether it changed the value. An expired value is removed first. If the
    /// cell then has no value, the new value has no deadline. Otherwise the value keeps its
    /// deadline.
    pub fn write(
        edit: &mut Edit<'_, Self>,
        unix_ms: u64,
        change: impl FnOnce(&mut Edit<'_, S>) -> bool,
    ) -> bool {
        let mut first = None;
        let changed = Self::write_unstamped(edit, unix_ms, |store| {
            let next = store.parts().2.next_dot();
            let changed = change(store);
            // A write that only removes has no event to protect from expiry.
            first = (store.parts().2.next_dot() != next).then_some(next.counter);
            changed
        });
        if let Some(first) = first {
            Lifetime::stamp(&mut Self::edit_lifetime(edit), unix_ms, first);
        }
        changed
    }

    /// Applies `change` like [`write`](Self::write), but does not record the time.
    ///
    /// An empty [`Lifetime`] stays empty, so the result can be sent to peers that store a plain `S`
    /// without expiry. If another replica concurrently sets a deadline, the write counts as made
    /// before that deadline, and expires with the value. The exception is a writer that has also
    /// called `write` on the value. If its last such call was concurrent with setting the deadline,
    /// and at or after that deadline, the writer's `write_unstamped` changes can survive too.
    pub fn write_unstamped(
        edit: &mut Edit<'_, Self>,
        unix_ms: u64,
        change: impl FnOnce(&mut Edit<'_, S>) -> bool,
    ) -> bool {
        let expired = Self::expire(edit, unix_ms);
        let is_new = !edit.store.has_value();
        let changed = change(&mut Self::edit_store(edit));
        if changed && is_new {
            remove_observed(&mut Self::edit_lifetime(edit), &CausalContext::default());
        }
        changed || expired
    }

    /// Makes the value expire at `deadline`. `unix_ms` is the current time, and a deadline at or
    /// before it deletes the value.
    ///
    /// Returns `false` and changes nothing if there is no value or `condition` does not hold.
    pub fn set_deadline(
        edit: &mut Edit<'_, Self>,
        unix_ms: u64,
        deadline: u64,
        condition: Condition,
    ) -> bool {
        let holds =
            |cell: &Self| cell.store.has_value() && condition.holds(cell.deadline(), deadline);
        if !holds(&edit.as_of(unix_ms)) {
            return false;
        }
        if deadline <= unix_ms {
            return Self::delete(edit, unix_ms);
        }
        Self::expire(edit, unix_ms);
        Lifetime::mark(&mut Self::edit_lifetime(edit), Some(deadline));
        true
    }

    /// Removes the deadline, so that the value never expires. `unix_ms` is the current time.
    ///
    /// Returns `false` and changes nothing if there is no deadline or it has passed.
    pub fn persist(edit: &mut Edit<'_, Self>, unix_ms: u64) -> bool {
        let is_pending = edit.deadline().is_some_and(|deadline| deadline > unix_ms);
        if is_pending {
            Lifetime::mark(&mut Self::edit_lifetime(edit), None);
        }
        is_pending
    }

    /// Deletes the value and its deadline, and leaves no record of the deletion in the cell's
    /// [`Lifetime`]. `unix_ms` is the current time.
    ///
    /// Returns `false` and changes nothing if there is no value, or if all of it has expired by
    /// `unix_ms`.
    pub fn delete(edit: &mut Edit<'_, Self>, unix_ms: u64) -> bool {
        let exists = edit.as_of(unix_ms).store.has_value();
        if exists {
            let nothing = CausalContext::default();
            S::clear_except(&mut Self::edit_store(edit), &nothing);
            remove_observed(&mut Self::edit_lifetime(edit), &nothing);
        }
        exists
    }

    /// Removes the writes that have expired by the time `unix_ms`. Implements
    /// [`Policy::expire`](crate::api::Policy::expire).
    ///
    /// Returns `false` and changes nothing if the value is not expired.
    pub fn expire(edit: &mut Edit<'_, Self>, unix_ms: u64) -> bool {
        let Some(spared) = edit.survivors(unix_ms) else {
            return false;
        };
        S::clear_except(&mut Self::edit_store(edit), &spared);
        Lifetime::remove_stamps(&mut Self::edit_lifetime(edit), &spared);
        if edit.store.has_value() {
            Lifetime::remove_marks(&mut Self::edit_lifetime(edit));
        }
        true
    }

    /// Empties a cell that has no value but [still holds metadata](Self::has_remains), such as the
    /// deadline of an expired value. Implements [`Policy::forget`](crate::api::Policy::forget), and
    /// is safe only under the conditions that are documented there.
    pub fn forget(edit: &mut Edit<'_, Self>) {
        if edit.has_remains() {
            remove_observed(edit, &CausalContext::default());
        }
    }

    /// Returns the events that outlive the deadline, or `None` if the value is not expired.
    fn survivors(&self, unix_ms: u64) -> Option<CausalContext> {
        let passed = self.deadline().filter(|deadline| *deadline <= unix_ms);
        passed.map(|deadline| self.lifetime.survivors(deadline))
    }

    fn edit_store<'e>(edit: &'e mut Edit<'_, Self>) -> Edit<'e, S> {
        let (cell, delta, events) = edit.parts();
        Edit::new(&mut cell.store, &mut delta.store, events)
    }

    fn edit_lifetime<'e>(edit: &'e mut Edit<'_, Self>) -> Edit<'e, Lifetime> {
        let (cell, delta, events) = edit.parts();
        Edit::new(&mut cell.lifetime, &mut delta.lifetime, events)
    }
}

impl<S: DotStore> DotStore for Expiring<S> {
    const FORGETS_LOSERS: bool = S::FORGETS_LOSERS;

    fn is_bottom(&self) -> bool {
        self.store.is_bottom() && self.lifetime.is_bottom()
    }

    fn dots(&self) -> impl Iterator<Item = Dot> + '_ {
        self.store.dots().chain(self.lifetime.dots())
    }

    fn dot_ranges(&self) -> impl Iterator<Item = DotRange> + '_ {
        self.store.dot_ranges().chain(self.lifetime.dot_ranges())
    }

    fn is_live(&self, dot: Dot) -> bool {
        self.lifetime.is_live(dot) || self.store.is_live(dot)
    }

    fn live_of(&self, events: &CausalContext) -> CausalContext {
        let live = self.store.live_of(events);
        live.joined(&self.lifetime.live_of(events))
    }

    fn join(&mut self, mine: &impl Knows, other: &Self, theirs: &impl Knows) -> bool {
        let changed = self.store.join(mine, &other.store, theirs);
        self.lifetime.join(mine, &other.lifetime, theirs) | changed
    }

    fn unknown_to(&self, known: &impl Knows) -> Self {
        let lifetime = self.lifetime.unknown_to(known);
        Self::new(self.store.unknown_to(known), lifetime)
    }

    fn losers_in(&self, other: &Self) -> CausalContext {
        self.store.losers_in(&other.store)
    }

    fn conflict(&self, other: &Self) -> Option<Dot> {
        let across = |a: &Self, b: &Self| {
            let shared = a.store.live_of(&b.lifetime.dots().collect());
            shared.dots().next()
        };
        (self.store.conflict(&other.store))
            .or_else(|| self.lifetime.conflict(&other.lifetime))
            .or_else(|| across(self, other))
            .or_else(|| across(other, self))
    }

    fn purge(&mut self, stable: &Stable) -> CausalContext {
        self.store.purge(stable)
    }

    fn mark_count(&self) -> usize {
        self.store.mark_count()
    }

    fn heap_bytes(&self) -> usize {
        self.store.heap_bytes() + self.lifetime.heap_bytes()
    }

    fn live_digest(&self) -> Option<u128> {
        let store = self.store.live_digest()?;
        Some(store.wrapping_add(live_digest(&self.lifetime)))
    }
}

impl<S: Cell> Cell for Expiring<S> {
    const PROVES_ITSELF: bool = false;

    fn is_visible(&self) -> bool {
        self.store.is_visible()
    }

    fn sibling_count(&self) -> usize {
        self.store.sibling_count()
    }

    fn tombstone(&self) -> Option<Timestamp> {
        None
    }

    fn validate(&self) -> Result<(), InvalidBytes> {
        self.store.validate()?;
        self.lifetime.validate()
    }
}
