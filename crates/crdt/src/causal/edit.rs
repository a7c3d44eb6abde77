//! A local change in progress.

use alloc::format;
use alloc::string::String;
use core::ops::Deref;
use smallvec::SmallVec;

use crate::causal::{CausalContext, CounterOverflow, Dot, DotRange, DotStore, Knows, ReplicaId};
use crate::lattice::Lattice;

/// Returns the number of dots that a replica ID generated before its handle was created.
///
/// # Errors
/// [`CounterOverflow`] if over half of all counters are used. A handle therefore never runs out.
pub(crate) const fn minted_before(
    replica: ReplicaId,
    last_counter: u64,
) -> Result<u64, CounterOverflow> {
    match last_counter {
        0..=0x8000_0000_0000_0000 => Ok(last_counter),
        _ => Err(CounterOverflow { replica }),
    }
}

/// Describes the dots that a change generated. Without any, `minted` ends before it starts.
pub(crate) fn describe_minted(minted: DotRange) -> String {
    match minted.last < minted.first {
        true => "none".into(),
        false => format!("only {minted}"),
    }
}

/// Tracks the dots that one local change generates and the dots that it makes obsolete.
///
/// You need this type only to write mutators for your own [`DotStore`]; get it from
/// [`Edit::parts`]. Only a [`CausalReplica`](crate::CausalReplica) can create an `Events`, which
/// keeps dots unique.
#[derive(Debug)]
pub struct Events {
    replica: ReplicaId,
    /// Counter of the first dot of this mutation.
    first: u64,
    /// Counter of the last dot minted so far, by this mutation or before.
    last: u64,
    /// The events that the caller had read, or `None` if it observes all local events.
    seen: Option<CausalContext>,
    touched: SmallVec<[Touched; 4]>,
    pub(super) needs_delta: bool,
    /// The format of the document that is changed, which limits what the change may write.
    #[cfg(feature = "postcard")]
    pub(crate) format: crate::codec::Format,
}

/// Dots that a mutation minted or made obsolete.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Touched {
    pub(crate) range: DotRange,
    pub(crate) is_live: bool,
}

impl Events {
    #[inline]
    pub(crate) fn new(replica: ReplicaId, last: u64, seen: Option<CausalContext>) -> Self {
        Self {
            replica,
            first: last.saturating_add(1),
            last,
            seen,
            touched: SmallVec::new(),
            needs_delta: true,
            #[cfg(feature = "postcard")]
            format: crate::codec::Format::default(),
        }
    }

    /// Generates the dot for a new event.
    ///
    /// # Panics
    /// If the replica has already generated `u64::MAX` dots, which is unreachable in practice.
    #[doc(alias = "generate dot")]
    #[inline]
    pub fn mint(&mut self) -> Dot {
        self.last = self
            .last
            .checked_add(1)
            .expect("dot counter overflowed u64");
        let dot = Dot::new(self.replica, self.last);
        let (range, is_live) = (dot.into(), true);
        self.touched.push(Touched { range, is_live });
        dot
    }

    /// Returns the dot that the next call to [`mint`](Self::mint) will generate, without using it
    /// up.
    pub fn next_dot(&self) -> Dot {
        Dot::new(self.replica, self.last.saturating_add(1))
    }

    /// Marks the live event `dot` as obsolete, even if this change has not observed it.
    ///
    /// Use this when a new event wins over the old one, as in a last-writer-wins register. The
    /// caller must replace the old event in the store.
    pub fn supersede(&mut self, dot: Dot) {
        let (range, is_live) = (dot.into(), false);
        self.touched.push(Touched { range, is_live });
    }

    /// Marks the live event `dot` as obsolete if this change has [observed](Self::has_seen) it.
    ///
    /// Returns `true` if the event became obsolete; the caller must then remove it from the store.
    /// Call this method only for live events.
    #[must_use = "if this returns true, remove the event from the store"]
    pub fn make_obsolete(&mut self, dot: Dot) -> bool {
        let seen = self.has_seen(dot);
        if seen {
            self.supersede(dot);
        }
        seen
    }

    /// Marks the events in `live` that this change has [observed](Self::has_seen) as obsolete, and
    /// returns their dots.
    ///
    /// The caller must remove the returned events from the store. The cost depends on the number of
    /// dot ranges, not on the number of events.
    #[must_use = "remove the returned events from the store"]
    pub fn make_all_obsolete(&mut self, live: &CausalContext) -> CausalContext {
        let obsolete = match &self.seen {
            None => live.clone(),
            Some(seen) => {
                let mut own = CausalContext::default();
                own.insert_range(self.minted());
                live.intersection(&own.joined(seen))
            }
        };
        let touched = obsolete.ranges().map(|range| Touched {
            range,
            is_live: false,
        });
        self.touched.extend(touched);
        obsolete
    }

    /// Returns `true` if this change has observed the event `dot`.
    ///
    /// A change made with [`CausalReplica::change`](crate::CausalReplica::change) observes every
    /// event. A change made with [`CausalReplica::change_seen`](crate::CausalReplica::change_seen)
    /// observes the events in its read context and the events that it generates itself.
    pub fn has_seen(&self, dot: Dot) -> bool {
        self.is_own(dot) || self.seen.as_ref().is_none_or(|seen| seen.knows(dot))
    }

    /// Returns `true` if this change observes every event at the replica.
    pub(crate) const fn has_seen_all(&self) -> bool {
        self.seen.is_none()
    }

    /// Returns `false` if a mutator may leave its events out of the delta.
    ///
    /// Invariant: a delta that is sent, saved or observed has every event of its change, and the
    /// store never depends on this answer. Only a `Document` in the compact format that has no
    /// peer, observer or incremental save discards its deltas. A reader that comes later starts
    /// from the state. The answer can turn to `true` during a change; see [`Edit::new`].
    pub(crate) const fn needs_delta(&self) -> bool {
        self.needs_delta
    }

    /// Generates `count` consecutive dots, at least one, and returns the first.
    #[inline]
    pub(crate) fn mint_run(&mut self, count: u64) -> Dot {
        let first = self.next_dot();
        self.last = self
            .last
            .checked_add(count)
            .expect("dot counter overflowed u64");
        let range = DotRange {
            last: self.last,
            ..first.into()
        };
        let is_live = true;
        self.touched.push(Touched { range, is_live });
        first
    }

    /// Calls [`supersede`](Self::supersede) for a whole range.
    #[inline]
    pub(crate) fn supersede_run(&mut self, range: DotRange) {
        let is_live = false;
        self.touched.push(Touched { range, is_live });
    }

    /// Returns the events for a trial run of the rest of this change on another store.
    #[cfg(feature = "json")]
    pub(crate) fn trial(&self) -> Self {
        Self {
            seen: None,
            touched: SmallVec::new(),
            ..*self
        }
    }

    /// Whether the event was minted in this mutation.
    pub(crate) fn is_own(&self, dot: Dot) -> bool {
        dot.replica == self.replica && dot.counter >= self.first
    }

    /// Number of dots touched so far: a mark for [`touched_since`](Self::touched_since).
    #[inline]
    pub(crate) fn mark(&self) -> usize {
        self.touched.len()
    }

    pub(crate) fn touched_since(&self, mark: usize) -> &[Touched] {
        &self.touched[mark..]
    }

    pub(crate) const fn last(&self) -> u64 {
        self.last
    }

    /// The events minted so far; a run that ends before it starts if there are none.
    pub(crate) const fn minted(&self) -> DotRange {
        DotRange {
            replica: self.replica,
            first: self.first,
            last: self.last,
        }
    }

    /// I1: checks that a mutation has put nothing into its delta but what it minted. Linear in the delta.
    ///
    /// # Panics
    /// If it is not so.
    pub(crate) fn check_minted(&self, delta: &impl DotStore) {
        let minted = self.minted();
        let strange = delta.dot_ranges().find(|run| !run.is_within(&minted));
        if let Some(run) = strange {
            let generated = describe_minted(minted);
            panic!(
                "I1: a change stored the dots {run} but generated {generated}; \
                 get the dot of each new event from `Events::mint`"
            );
        }
    }

    /// Adds the new and the obsolete dots to the context `delta`, and the new dots to `whole`.
    #[inline]
    pub(crate) fn note_in(&self, delta: &mut CausalContext, whole: &mut CausalContext) {
        if self.needs_delta {
            delta.extend(self.touched.iter().map(|touched| touched.range));
        }
        whole.insert_range(self.minted());
    }
}

/// Write access to a dot store during one local change. Every operation is applied to the store and
/// recorded in the delta.
///
/// [`CausalReplica::change`](crate::CausalReplica::change) passes an `Edit` to its closure. Each
/// store type adds its own mutators, such as `add` and `remove` for sets. `Edit` dereferences to
/// the store for reading.
///
/// Mutators overwrite or remove only the events that the change has *observed*. By default, a
/// change observes every event at the replica.
/// [`CausalReplica::change_seen`](crate::CausalReplica::change_seen) limits it to the events of an
/// earlier read.
///
/// To write a mutator for your own store type, call [`parts`](Self::parts) and follow three rules:
///
/// - Generate a dot with [`Events::mint`] for each event that you add.
/// - Remove an event only if [`Events::make_obsolete`] returns `true` for it.
/// - Apply every modification to both the store and the delta.
#[doc(alias = "mutator")]
#[derive(Debug)]
pub struct Edit<'a, S> {
    store: &'a mut S,
    delta: &'a mut S,
    events: &'a mut Events,
}

impl<'a, S: DotStore> Edit<'a, S> {
    /// Creates an `Edit` for a store that is nested in another store.
    ///
    /// `store` is the nested store, and `delta` is the corresponding part of the enclosing delta.
    /// `events` comes from the enclosing change.
    pub const fn new(store: &'a mut S, delta: &'a mut S, events: &'a mut Events) -> Self {
        // The caller may read what the nested store's mutators write to `delta`.
        events.needs_delta = true;
        Self::nested(store, delta, events)
    }

    /// Creates an `Edit` like [`new`](Self::new), for a caller that does not depend on `delta`.
    pub(crate) const fn nested(store: &'a mut S, delta: &'a mut S, events: &'a mut Events) -> Self {
        Self {
            store,
            delta,
            events,
        }
    }

    /// Returns a number that starts at 0, and rises whenever the change adds or removes an event in
    /// this store or in a store that encloses it.
    ///
    /// This is no method, because a method would hide a derived field of the same name.
    pub fn modification_count(edit: &Self) -> usize {
        edit.events.mark()
    }

    /// Returns the store, the delta built so far, and the [`Events`] of this change.
    ///
    /// For each key or element that the change modifies, the delta contains only the events that
    /// this change generated. In a `Document` with the compact format, it can lack the events of
    /// this crate's mutators, unless you called them through [`Edit::new`].
    pub const fn parts(&mut self) -> (&mut S, &mut S, &mut Events) {
        (self.store, self.delta, self.events)
    }

    /// Returns `true` if the change is made to a document in the compact format.
    #[cfg(feature = "json")]
    pub(crate) fn is_compact(&self) -> bool {
        self.events.format == crate::codec::Format::Compact
    }
}

/// Returns an [`Edit`] for the part of the store that `part` selects.
///
/// Unlike [`Edit::new`], this has no bounds, so a derived struct with a wrong field type gets no
/// second compile error from it.
#[cfg(feature = "derive")]
pub fn project<'a, S, F>(edit: &'a mut Edit<'_, S>, part: fn(&mut S) -> &mut F) -> Edit<'a, F> {
    Edit {
        store: part(edit.store),
        delta: part(edit.delta),
        events: edit.events,
    }
}

#[cfg(feature = "derive")]
impl<'a, S> Edit<'a, S> {
    pub(crate) fn into_part<F>(self, part: fn(&mut S) -> &mut F) -> Edit<'a, F> {
        Edit {
            store: part(self.store),
            delta: part(self.delta),
            events: self.events,
        }
    }
}

impl<S> Deref for Edit<'_, S> {
    type Target = S;

    fn deref(&self) -> &S {
        self.store
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::DotSet;

    #[test]
    #[should_panic(expected = "stored the dots 2.7 but generated none;")]
    fn change_that_stores_a_dot_without_generating_any_says_so() {
        let stored = DotSet::from_iter([Dot::new(ReplicaId(2), 7)]);
        Events::new(ReplicaId(1), 4, None).check_minted(&stored);
    }
}
