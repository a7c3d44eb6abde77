//! Edits of a `Merged` field, and the actor IDs of their writers.
//!
//! # Invariant
//!
//! **A writer uses an actor ID only while the value that it reads includes all of its earlier edits
//! under that ID.** Otherwise it would issue a count or a tag twice.
//!
//! The ID is the hash of a marker, an event that the writer adds with its first such edit. Edits
//! replace values and never markers. A value is therefore lost only to a removal, and a removal that
//! has seen the value has also seen the marker and removes it.

use alloc::sync::Arc;
use twox_hash::XxHash3_64;

use super::{Encoded, Merge, Merged};
use crate::causal::{Dot, DotFun, DotSet, DotStore as _, Edit, ReplicaId};
use crate::codec::EnvelopeError;

impl<T: Merge> Edit<'_, Merged<T>> {
    /// Applies `change` to a copy of the value, merges the result into the field, and returns the
    /// result of the closure.
    ///
    /// Anything that the closure removes and the merge brings back therefore stays.
    ///
    /// # Errors
    /// [`EnvelopeError::InvalidValue`] if the new value does not survive encoding and decoding, for
    /// example because it has `Some(None)`, a NaN or a skipped field. The field is then unchanged.
    pub fn update<R>(&mut self, change: impl FnOnce(&mut T) -> R) -> Result<R, EnvelopeError> {
        let (result, value) = self.edited(change);
        let (encoded, value) = Encoded::exactly(&value)?;
        self.replace_values(encoded, value);
        Ok(result)
    }

    /// Edits the value like [`update`](Self::update), and passes the closure an *actor ID* for the
    /// counts or unique tags of this writer.
    ///
    /// No other writer has the ID, and the value includes all earlier edits under it. Do not store
    /// the ID elsewhere: a writer gets a new one when it opens the document again, and after a
    /// removal of the field. Each ID adds about 12 bytes to the field.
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
        let next = self.parts().2.next_dot();
        let own = self.store.1.dots().filter(|it| it.replica == next.replica);
        let marker = own.last().filter(|_| !self.stored().is_empty());
        let actor = actor_of(marker.unwrap_or(next));
        let (result, value) = self.edited(|value| change(value, actor));
        let (encoded, value) = Encoded::exactly(&value)?;
        if marker.is_none() {
            let (field, delta, events) = self.parts();
            let marker = events.mint();
            field.store.1.insert(marker);
            delta.store.1.insert(marker);
        }
        self.replace_values(encoded, value);
        Ok(result)
    }

    /// Empties the field. A concurrent edit keeps its whole value.
    pub fn clear(&mut self) {
        self.stored_values().clear();
        self.markers().clear();
    }

    /// Returns the result of `change`, and the value to store.
    fn edited<R>(&self, change: impl FnOnce(&mut T) -> R) -> (R, T) {
        let copy = || {
            let mut copy = T::default();
            copy.merge(self);
            copy
        };
        let mut edited = copy();
        let result = change(&mut edited);
        // A correct merge needs only one direction. With both, the edit also survives a merge that
        // ignores one of its arguments, so that the law kit gets a value that exposes that merge.
        let mut both = copy();
        both.merge(&edited);
        edited.merge(&both);
        (result, edited)
    }

    /// Replaces all values that `value` includes, even those that the change has not observed.
    fn replace_values(&mut self, mut encoded: Encoded, value: T) {
        let (field, delta, events) = self.parts();
        let writer = events.next_dot().replica;
        encoded.has_one_author = true;
        field.store.0.retain(|dot, old| {
            encoded.has_one_author &= dot.replica == writer && old.has_one_author;
            if !old.has_unknown_field {
                events.supersede(dot);
            }
            old.has_unknown_field
        });
        delta.store.0.retain(|_, old| old.has_unknown_field);
        self.stored_values().add(encoded);
        self.merged.get_or_make(|| Arc::new(value));
    }

    pub(super) fn stored_values(&mut self) -> Edit<'_, DotFun<Encoded>> {
        let (field, delta, events) = self.parts();
        field.merged.forget();
        delta.merged.forget();
        Edit::nested(&mut field.store.0, &mut delta.store.0, events)
    }

    pub(super) const fn markers(&mut self) -> Edit<'_, DotSet> {
        let (field, delta, events) = self.parts();
        Edit::nested(&mut field.store.1, &mut delta.store.1, events)
    }
}

fn actor_of(marker: Dot) -> ReplicaId {
    let bytes = marker.counter.to_le_bytes();
    ReplicaId(XxHash3_64::oneshot_with_seed(marker.replica.0, &bytes))
}
