//! Local writes to a map replica, and joins of deltas from other replicas.

use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use core::fmt::Debug;
use core::hash::Hash;
use core::ops::RangeInclusive;
use smallvec::SmallVec;

use crate::causal::{CausalContext, Cell, Change, Dot, Edit, Events, IdentityReused};
use crate::clock::Timestamp;
use crate::store::causal_map::MAX_NAMED;
use crate::store::causal_map::joining::Seen;
use crate::store::change::Joined;
use crate::store::listing::{Claim, KeyListing, Listing};
use crate::store::map_replica::MapReplica;
use crate::store::map_replica::checks::LiveBefore;

/// The result of a local write: its dot and the delta to replicate.
#[derive(Debug, Clone)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(bound(
        serialize = "K: serde::Serialize, C: serde::Serialize",
        deserialize = "K: Ord + serde::Deserialize<'de>, C: Cell + serde::Deserialize<'de>"
    ))
)]
#[must_use = "the listing must reach the other replicas"]
pub struct Written<K, C> {
    /// The dot of the write. If the write generated several dots, this is the last one.
    pub dot: Dot,
    /// The delta to send to the other replicas.
    pub listing: Listing<K, C>,
}

/// The live dots and the tombstone timestamp of a key before a local change.
struct Before {
    live: LiveBefore,
    tombstone: Option<Timestamp>,
}

impl Before {
    fn of(cell: &impl Cell) -> Self {
        Self {
            live: LiveBefore::of(cell),
            tombstone: cell.tombstone(),
        }
    }
}

/// Replaces a cell with its backup when dropped, unless the change is complete.
struct Undo<'a, C> {
    cell: &'a mut C,
    backup: &'a mut Option<C>,
    is_complete: bool,
}

impl<C> Drop for Undo<'_, C> {
    fn drop(&mut self) {
        if !self.is_complete
            && let Some(backup) = self.backup.take()
        {
            *self.cell = backup;
        }
    }
}

impl<K: Ord + Clone + Debug + Hash, C: Cell> MapReplica<K, C> {
    /// Generates a new dot, calls `change` with the cell of `key` and that dot, and returns the
    /// delta.
    ///
    /// The write counts as having seen everything that this replica holds for the key. If the
    /// client has read an older state, use [`edit`](Self::edit) instead.
    ///
    /// # Panics
    /// - If `change` adds a dot other than the one that it was given.
    /// - If `change` empties a last-writer-wins cell. Write a tombstone instead.
    /// - If this replica ID has already generated `u64::MAX` events.
    ///
    /// After a panic, including a panic inside `change`, the replica is unchanged.
    pub fn write(&mut self, key: K, change: impl FnOnce(&mut C, Dot)) -> Written<K, C> {
        let counter = self.minted.checked_add(1);
        let dot = Dot::new(self.id, counter.expect("the event counter overflowed u64"));
        let (before, cell) = self.map.change(&key, |cell| {
            // Change a copy, so that a panic leaves the map unchanged.
            let before = Before::of(cell);
            let mut changed = cell.clone();
            change(&mut changed, dot);
            before.live.check_minted(&changed, dot.into());
            cell.clone_from(&changed);
            (before, changed)
        });
        let listing = self.tell(key, &before, cell, dot..=dot);
        Written { dot, listing }
    }

    /// Replaces the cell of `key` with `cell`, which must have no new dot, as one event.
    pub(super) fn replace(&mut self, key: K, cell: C) -> Written<K, C> {
        let counter = self.minted.checked_add(1);
        let dot = Dot::new(self.id, counter.expect("the event counter overflowed u64"));
        let replace = |held: &mut C| Before::of(&core::mem::replace(held, cell.clone()));
        let before = self.map.change(&key, replace);
        let listing = self.tell(key, &before, cell, dot..=dot);
        Written { dot, listing }
    }

    /// Changes the cell of `key` through an [`Edit`], which can generate any number of dots, and
    /// returns the delta.
    ///
    /// If `change` returns `false`, its modifications are discarded and this method returns `None`.
    /// A change that only removes values still gets a dot, so that other replicas can detect that
    /// they missed it.
    ///
    /// `seen` is the causal context that the client read. The change supersedes only events in
    /// `seen`. Pass `None` to supersede everything that this replica holds for the key. An event in
    /// `seen` that has not reached this replica yet is not superseded when it arrives.
    ///
    /// `seen` must come from [`events_of_key`](Self::events_of_key) on a replica of this same map,
    /// because another map can use the same dots. This is not checked. Unlike a
    /// [`ReadContext`](crate::causal::ReadContext), `seen` does not identify the object that was
    /// read, because this method is meant for key-value stores whose clients name the key in each
    /// request.
    ///
    /// # Panics
    /// In the same cases as [`write`](Self::write), except that `change` may add any dot that it
    /// generated.
    pub fn edit(
        &mut self,
        key: K,
        seen: Option<CausalContext>,
        change: impl FnOnce(&mut Edit<'_, C>) -> bool,
    ) -> Option<Written<K, C>> {
        let last = self.minted;
        let mut events = Events::new(self.id, last, seen);
        let mut delta = C::default();
        let (before, cell) = self.map.change(&key, |cell| {
            // Change a copy, so that a panic or a discarded change leaves the map unchanged.
            let before = Before::of(cell);
            let mut changed = cell.clone();
            let is_kept = change(&mut Edit::new(&mut changed, &mut delta, &mut events));
            before.live.check_minted(&changed, events.minted());
            if !is_kept {
                return None;
            }
            cell.clone_from(&changed);
            Some((before, changed))
        })?;
        if events.last() == last {
            let _bare = events.mint();
        }
        let first = Dot::new(self.id, last + 1);
        let dot = Dot::new(self.id, events.last());
        let listing = self.tell(key, &before, cell, first..=dot);
        Some(Written { dot, listing })
    }

    /// Changes the cell of `key` like [`edit`](Self::edit), but returns a delta (listing) that
    /// contains only the change instead of the whole cell. Takes time proportional to the change.
    ///
    /// A replica may join the listing only if it has seen every event of `key` that this replica
    /// had seen before the change. Otherwise the receiver could record an event that this change
    /// removed as seen, and so never receive that event's own effects, such as the removal of an
    /// older value.
    ///
    /// The cell is not copied, so modifications are kept even if `change` returns `false`. This
    /// method returns `None` only if `change` returns `false` and has modified nothing.
    ///
    /// # Panics
    /// If `change` stores a dot that it did not generate. After a panic, including a panic inside
    /// `change`, the replica must not be used.
    pub fn edit_in_place(
        &mut self,
        key: K,
        seen: Option<CausalContext>,
        change: impl FnOnce(&mut Edit<'_, C>) -> bool,
    ) -> Option<Written<K, C>> {
        self.edit_with_backup(key, seen, &mut None, change)
    }

    /// Changes the cell of `key` like [`edit_in_place`](Self::edit_in_place), and restores the cell
    /// from `backup` if the change fails.
    ///
    /// `backup` must be a copy of the current cell, or `None` to disable the rollback. If `change`
    /// panics, or returns `false` after a modification, the copy replaces the cell and `backup`
    /// becomes `None`. The replica is then unchanged. To use one backup for many changes, join each
    /// returned delta into it.
    ///
    /// # Panics
    /// If `change` stores a dot that it did not generate.
    pub fn edit_with_backup(
        &mut self,
        key: K,
        seen: Option<CausalContext>,
        backup: &mut Option<C>,
        change: impl FnOnce(&mut Edit<'_, C>) -> bool,
    ) -> Option<Written<K, C>> {
        let last = self.minted;
        let mut events = Events::new(self.id, last, seen);
        let mut delta = C::default();
        let (then, now) = self.map.change(&key, |cell| {
            let then = cell.tombstone();
            let mut undo = Undo {
                cell,
                backup,
                is_complete: false,
            };
            let is_wanted = change(&mut Edit::new(undo.cell, &mut delta, &mut events));
            events.check_minted(&delta);
            let is_modified = events.mark() > 0;
            let is_kept = is_wanted || (is_modified && undo.backup.is_none());
            undo.is_complete = is_kept || !is_modified;
            is_kept.then(|| (then, undo.cell.tombstone()))
        })?;
        if events.last() == last {
            let _bare = events.mint();
        }
        Self::index_tombstone(&mut self.tombstones, &key, then, now);
        let mut touched = CausalContext::default();
        let mut covered = CausalContext::default();
        events.note_in(&mut touched, &mut covered);
        // As in `tell`, removed events that were known for this key alone enter the base.
        if let Some(beyond) = self.knowledge().of_key(&key).beyond() {
            let gone = touched.intersection(beyond);
            if gone.event_count() <= MAX_NAMED {
                covered.extend(gone.ranges());
            }
        }
        self.minted = events.last();
        for dot in covered.dots() {
            self.map.know(dot);
            self.log.note(dot, key.clone());
        }
        let claim = Claim::Context(Arc::new(touched));
        let listing = KeyListing::new(key, delta, claim, covered.dots());
        Some(Written {
            dot: Dot::new(self.id, self.minted),
            listing: Listing::Key(listing.expect("the delta of an edit is valid")),
        })
    }

    /// Records the new local `events` of `key` in the causal context, the log and the tombstone
    /// index, and returns their delta. `cell` is the key's cell after the change.
    fn tell(
        &mut self,
        key: K,
        before: &Before,
        cell: C,
        events: RangeInclusive<Dot>,
    ) -> Listing<K, C> {
        let counters = events.start().counter..=events.end().counter;
        let mut dots = SmallVec::<[Dot; 1]>::new();
        for counter in counters {
            dots.push(Dot::new(self.id, counter));
        }
        // Removed events that were known for this key alone enter the base, as they affected no
        // other key. If their writer were closed later, the cell would no longer show that they
        // were replaced rather than lost.
        if let Some(beyond) = self.knowledge().of_key(&key).beyond() {
            let gone = before.live.gone(&cell, beyond);
            if gone.event_count() <= MAX_NAMED {
                dots.extend(gone.dots());
                dots.sort_unstable();
            }
        }
        self.minted = events.end().counter;
        for dot in &dots {
            self.map.know(*dot);
            self.log.note(*dot, key.clone());
        }
        Self::index_tombstone(
            &mut self.tombstones,
            &key,
            before.tombstone,
            cell.tombstone(),
        );
        self.list(key, cell, dots, |known| self.events_of(known))
    }

    /// Joins a delta from another replica, and returns a description of the changes.
    ///
    /// # Errors
    /// [`IdentityReused`] if `listing` refers to a dot that has this replica's ID but that this
    /// replica did not generate. The replica is unchanged.
    pub fn join(&mut self, listing: &Listing<K, C>) -> Result<Joined<K>, IdentityReused> {
        let mut changed = SmallVec::new();
        let joined = self.join_seen(listing, |seen| changed.extend(seen.changed()))?;
        Ok(Joined { changed, ..joined })
    }

    /// Joins a delta from another replica, and calls `see` for each key that the delta applies to.
    ///
    /// A delta applies to the keys that it contains. A delta for a key range also applies to this
    /// replica's other keys in that range. `see` receives the key, the change (if any) and the
    /// resulting cell, which is empty if the key has no entry.
    ///
    /// This avoids looking up each cell after the join. [`Joined::changed`] is left empty to avoid
    /// copying the keys.
    ///
    /// # Errors
    /// The same as [`join`](Self::join). On an error, `see` is not called.
    pub fn join_and_see(
        &mut self,
        listing: &Listing<K, C>,
        mut see: impl FnMut(&K, Option<Change>, &C),
    ) -> Result<Joined<K>, IdentityReused> {
        self.join_seen(listing, |seen| see(seen.key, seen.change, seen.cell))
    }

    fn join_seen(
        &mut self,
        listing: &Listing<K, C>,
        mut see: impl FnMut(Seen<'_, K, C>),
    ) -> Result<Joined<K>, IdentityReused> {
        self.check_identity(listing)?;
        if C::PROVES_ITSELF {
            self.note_lowered(listing);
        }
        let tombstones = &mut self.tombstones;
        let joined = self.map.join_and_see(listing, |seen| {
            let now = seen.cell.tombstone();
            Self::index_tombstone(tombstones, seen.key, seen.tombstone, now);
            see(seen);
        });
        for (dot, key) in &joined.based {
            self.log.note(*dot, key.clone());
        }
        Ok(joined)
    }

    fn index_tombstone(
        tombstones: &mut BTreeSet<(Timestamp, K)>,
        key: &K,
        before: Option<Timestamp>,
        now: Option<Timestamp>,
    ) {
        if before == now {
            return;
        }
        if let Some(time) = before {
            tombstones.remove(&(time, key.clone()));
        }
        if let Some(time) = now {
            tombstones.insert((time, key.clone()));
        }
    }
}
