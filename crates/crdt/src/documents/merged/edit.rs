//! Edits of a `Merged` field, and the actor IDs of their writers.
//!
//! # Invariant
//!
//! **A writer uses an actor ID only while the value that it reads includes all of its earlier edits
//! under that ID.** Otherwise it would issue a count or a tag twice.
//!
//! Each such edit replaces the writer's *marker*, an event that holds the ID. A value lists a
//! marker only if it includes all edits under that ID. A writer keeps its ID if its marker is live
//! and a live value lists it. That holds after any removal, and for any order of deltas.
//!
//! No value lists the marker of a delta edit. Its writer remembers the stored values instead, and
//! keeps its ID while the marker is live and the field includes those values.

use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use twox_hash::XxHash3_64;

use super::delta::is_identical;
use super::loss::Loss;
use super::{Encoded, Merge, Merged, copy_of};
use crate::causal::{Dot, DotFun, DotStore as _, Edit, ReplicaId};
use crate::codec::EnvelopeError;
use crate::codec::cbor::invalid;
use crate::codec::compact::printable;

impl<T: Merge> Edit<'_, Merged<T>> {
    /// Applies `change` to a copy of the value, merges the result into the field, and returns the
    /// result of the closure.
    ///
    /// Anything that the closure removes and the merge brings back therefore stays. If the field
    /// stores one value and the edit leaves it the same, nothing is written.
    ///
    /// # Errors
    /// [`EnvelopeError::InvalidValue`] if the new value does not survive encoding and decoding, for
    /// example because it has `Some(None)`, a NaN or a skipped field, or if a stored value has a
    /// variant that `T` would write back as another. The field is then unchanged.
    pub fn update<R>(&mut self, change: impl FnOnce(&mut T) -> R) -> Result<R, EnvelopeError> {
        self.write(change, None)
    }

    /// Edits the value like [`update`](Self::update), and passes the closure an *actor ID* for the
    /// counts or unique tags of this writer.
    ///
    /// No other writer has the ID, and the value includes all earlier edits under it. Do not store
    /// the ID elsewhere: a writer gets a new one when it opens the document again, after a removal
    /// of the field, and after a delta edit that fails or panics. Each ID stays in the field and
    /// takes about 30 bytes, besides the entry that your type keeps for it.
    ///
    /// ```
    /// use crdt::{Document, Merged, PnCounter};
    ///
    /// let mut stock = Document::<Merged<PnCounter>>::new()?;
    /// stock.change(|stock| stock.update_as(|count, actor| count.increment(actor, 3)))??;
    /// assert_eq!(stock.value(), 3);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    /// The error of [`update`](Self::update).
    pub fn update_as<R>(
        &mut self,
        change: impl FnOnce(&mut T, ReplicaId) -> R,
    ) -> Result<R, EnvelopeError> {
        let actor = self.actor();
        self.write(|value| change(value, actor), Some(actor))
    }

    /// Empties the field. A concurrent `update` keeps its whole value.
    pub fn clear(&mut self) {
        self.stored_values().clear();
        self.markers().clear();
        self.parts().0.scratch = None;
    }

    /// Returns the writer's actor ID if it may keep that, and otherwise a new one.
    pub(super) fn actor(&mut self) -> ReplicaId {
        let next = self.parts().2.next_dot();
        let own = self
            .store
            .1
            .iter()
            .find(|(dot, _)| dot.replica == next.replica);
        let kept = own.filter(|(marker, _)| self.includes_edits_of(*marker));
        kept.map_or_else(|| ReplicaId(hash_of(next)), |(_, actor)| *actor)
    }

    fn includes_edits_of(&self, marker: Dot) -> bool {
        match &self.scratch {
            Some(scratch) if scratch.marker == Some(marker) => {
                self.includes(&scratch.basis, is_identical)
            }
            _ => self
                .stored()
                .values()
                .any(|value| value.markers.contains(&marker)),
        }
    }

    fn write<R>(
        &mut self,
        change: impl FnOnce(&mut T) -> R,
        actor: Option<ReplicaId>,
    ) -> Result<R, EnvelopeError> {
        self.refuse_unknown_variants()?;

        let (result, value) = self.edited(change);
        let (mut encoded, value) = Encoded::exactly(&value)?;
        if self.is_unchanged_by(&encoded, &value) {
            return Ok(result);
        }

        // The value also includes what `T` reads of a newer program's values.
        encoded.has_one_author = self.stored().values().all(Encoded::is_replaceable);
        encoded
            .markers
            .extend(actor.map(|actor| self.replace_marker(actor)));
        self.replace_values(encoded, |_, old| old.is_replaceable());
        self.merged.get_or_make(|| Arc::new(value));
        Ok(result)
    }

    /// Finds the [`Loss`] of each value, and fails if `T` reads a variant as another.
    pub(super) fn refuse_unknown_variants(&mut self) -> Result<(), EnvelopeError> {
        for value in self.parts().0.store.0.values_mut() {
            value.loss = value.loss.or_else(|| Some(value.find_loss::<T>().0));
        }

        let mut values = self.stored().values();
        let Some(newer) = values.find(|value| value.loss == Some(Loss::Variant)) else {
            return Ok(());
        };
        Err(invalid::<T>(format_args!(
            "the field holds the variant `{}`, which this version lacks; if a newer version has \
             added it, upgrade the program; if you have removed it, declare it again",
            printable(&newer.find_loss::<T>().1)
        )))
    }

    /// Returns `true` if `value` would only replace one equal value. A hash set may have another
    /// order, but `==` alone could ignore a part of the data.
    fn is_unchanged_by(&self, encoded: &Encoded, value: &T) -> bool {
        let mut replaced = self.stored().values().filter(|old| old.is_replaceable());
        let (Some(old), None) = (replaced.next(), replaced.next()) else {
            return false;
        };
        old.bytes == encoded.bytes || (old.is_reordering_of(encoded) && *value == ***self)
    }

    /// Returns the result of `change`, and the value to store.
    fn edited<R>(&self, change: impl FnOnce(&mut T) -> R) -> (R, T) {
        let mut edited = copy_of::<T>(self);
        let result = change(&mut edited);
        // A correct merge needs only one direction. With both, the edit also survives a merge that
        // ignores one of its arguments, so that the law kit gets a value that exposes that merge.
        let mut both = copy_of::<T>(self);
        both.merge(&edited);
        edited.merge(&both);
        (result, edited)
    }

    /// Returns the dot of the writer's new marker.
    pub(super) fn replace_marker(&mut self, actor: ReplicaId) -> Dot {
        let mut markers = self.markers();
        let (store, delta, events) = markers.parts();
        let next = events.next_dot();
        for old in store.dots().filter(|dot| dot.replica == next.replica) {
            events.supersede(old);
        }
        store.retain(|dot, _| dot.replica != next.replica);
        delta.clear();
        markers.add(actor);
        next
    }

    /// Replaces the values that `encoded` includes, even those that the change has not observed.
    pub(super) fn replace_values(
        &mut self,
        mut encoded: Encoded,
        is_included: impl Fn(Dot, &Encoded) -> bool,
    ) {
        let (field, delta, events) = self.parts();
        let writer = events.next_dot().replica;
        let mut markers = BTreeSet::from_iter(encoded.markers);
        field.store.0.retain(|dot, old| {
            let goes = is_included(dot, old);
            if goes {
                encoded.has_one_author &= dot.replica == writer && old.has_one_author;
                markers.extend(&old.markers);
                events.supersede(dot);
            }
            !goes
        });
        delta.store.0.retain(|dot, _| field.store.0.is_live(dot));

        markers.retain(|marker| field.store.1.is_live(*marker));
        encoded.markers = markers.into_iter().collect();
        self.stored_values().add(encoded);
    }

    pub(super) fn stored_values(&mut self) -> Edit<'_, DotFun<Encoded>> {
        let (field, delta, events) = self.parts();
        field.merged.forget();
        delta.merged.forget();
        Edit::nested(&mut field.store.0, &mut delta.store.0, events)
    }

    pub(super) fn markers(&mut self) -> Edit<'_, DotFun<ReplicaId>> {
        self.project(|it| &mut it.store.1)
    }
}

/// Derives a random number from a dot that the edit is about to generate.
pub(super) fn hash_of(dot: Dot) -> u64 {
    XxHash3_64::oneshot_with_seed(dot.replica.0, &dot.counter.to_le_bytes())
}
