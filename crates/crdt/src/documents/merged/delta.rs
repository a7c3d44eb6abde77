//! Edits that store a small value beside the others.
//!
//! # Invariant
//!
//! **A reader sees only the merge of the stored values.** The closure of an edit changes a separate
//! [`Scratch`], so a change that no delta includes never shows.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

use super::{Encoded, Merge, Merged, folding, merge_of, missing_from};
use crate::causal::{Dot, DotFun, Edit, ReplicaId};
use crate::codec::EnvelopeError;

/// A writer's copy of the value, as its last delta edit has left it.
pub(super) struct Scratch<T> {
    pub(super) value: Arc<T>,
    /// The stored values after that edit.
    pub(super) basis: DotFun<Encoded>,
    /// The writer's marker, if `basis` includes all edits under its actor ID.
    pub(super) marker: Option<Dot>,
}

impl<T> Clone for Scratch<T> {
    fn clone(&self) -> Self {
        Self {
            value: Arc::clone(&self.value),
            basis: self.basis.clone(),
            marker: self.marker,
        }
    }
}

impl<T: Merge> Edit<'_, Merged<T>> {
    /// Merges the *delta* that `change` returns into the field, and stores and sends only that.
    ///
    /// The closure gets a copy of the value. It may change the copy, as the mutators of this
    /// crate's lattices do, but the delta must then include the whole change, because the next
    /// delta edit gets the same copy. [`Harness::with_deltas`](crate::laws::Harness::with_deltas)
    /// tests that. To write nothing, leave the copy as it is and return `T::default()`.
    ///
    /// ```
    /// use crdt::{Document, GSet, Merged};
    ///
    /// let mut seen = Document::<Merged<GSet<u32>>>::new()?;
    /// seen.change(|seen| seen.update_delta(|set| set.insert(7)))?;
    /// assert!(seen.contains(&7));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// Some edits also *fold* earlier values into their delta, so that the field stays small. After
    /// a concurrent `clear`, or removal from an `OrMap` or `OrList`, only the delta and any values
    /// that it has folded stay. If a delta alone is not a valid state of `T`, keep the field in a
    /// `RecordMap` or `RecordList`, where the removal wins, and do not call `clear`.
    ///
    /// The field stays within about three times the size of its value. A large value that a small
    /// delta has overwritten can stay for thousands of edits, whereas `update` frees it at once.
    ///
    /// # Errors
    /// The error of [`update`](Self::update), for the delta. The field is then unchanged.
    pub fn update_delta(&mut self, change: impl FnOnce(&mut T) -> T) -> Result<(), EnvelopeError> {
        self.write_delta(change, None)
    }

    /// Edits the value like [`update_delta`](Self::update_delta), with the actor ID of
    /// [`update_as`](Self::update_as).
    ///
    /// ```
    /// use crdt::{Document, Merged, PnCounter};
    ///
    /// let mut stock = Document::<Merged<PnCounter>>::new()?;
    /// stock.change(|stock| {
    ///     stock.update_delta_as(|count, actor| count.increment(actor, 3).expect("no overflow"))
    /// })?;
    /// assert_eq!(stock.value(), 3);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    /// The error of [`update_delta`](Self::update_delta).
    pub fn update_delta_as(
        &mut self,
        change: impl FnOnce(&mut T, ReplicaId) -> T,
    ) -> Result<(), EnvelopeError> {
        let actor = self.actor();
        self.write_delta(|value| change(value, actor), Some(actor))
    }

    fn write_delta(
        &mut self,
        change: impl FnOnce(&mut T) -> T,
        actor: Option<ReplicaId>,
    ) -> Result<(), EnvelopeError> {
        self.refuse_unknown_variants()?;

        // An error or a panic drops the scratch copy, which the closure may have changed.
        let (mut value, mut marker) = self.take_scratch();
        let (encoded, delta) = Encoded::exactly(&change(&mut value))?;

        if !is_identical(&delta, &T::default()) {
            value.merge(&delta);
            let read = self.take_read_value(&delta);
            let (mut encoded, replaced) = self
                .folded(&encoded, &value)
                .unwrap_or((encoded, Vec::new()));
            encoded.has_one_author = true;

            marker = actor.map(|actor| self.replace_marker(actor)).or(marker);
            self.replace_values(encoded, |dot, _| replaced.binary_search(&dot).is_ok());
            if let Some(read) = read {
                self.merged.get_or_make(|| read);
            }
        }

        self.parts().0.scratch = Some(Box::new(Scratch {
            value: Arc::new(value),
            basis: self.stored().clone(),
            marker,
        }));
        Ok(())
    }

    /// Returns the current value, and the last marker unless the field has lost data since.
    fn take_scratch(&mut self) -> (T, Option<Dot>) {
        let scratch = self.parts().0.scratch.take();
        let Some(scratch) = scratch.filter(|scratch| self.includes(&scratch.basis, is_identical))
        else {
            return (merge_of(self.stored().values()), None);
        };
        let Some(mut value) = Arc::into_inner(scratch.value) else {
            return (merge_of(self.stored().values()), scratch.marker);
        };
        for (_, received) in missing_from(self.stored(), &scratch.basis) {
            value.merge(&received.decode());
        }
        (value, scratch.marker)
    }

    /// Takes the value that readers see and merges `delta` into it, unless another copy shares it.
    fn take_read_value(&mut self, delta: &T) -> Option<Arc<T>> {
        let mut read = *self.parts().0.merged.take_if(|_| true)?;
        Arc::get_mut(&mut read)?.merge(delta);
        Some(read)
    }

    /// Returns the merge of `delta` and the values that are due, with their sorted dots.
    fn folded(&mut self, delta: &Encoded, merged: &T) -> Option<(Encoded, Vec<Dot>)> {
        let next = self.parts().2.next_dot();
        let values = self
            .stored()
            .iter()
            .filter(|(_, value)| value.is_replaceable());
        let sizes = values.map(|(dot, value)| (value.len(), dot));
        let merged_bytes = || Encoded::from_plain(merged).map_or(usize::MAX, |value| value.len());
        let dots = folding::due(sizes.collect(), delta.len(), next, merged_bytes)?;

        let due = dots.iter().filter_map(|dot| self.stored().value(*dot));
        let (folded, _) = Encoded::exactly(&merge_of::<T>(due.chain([delta]))).ok()?;
        Some((folded, dots))
    }
}

/// Compares the bytes too, because `==` may ignore a part of the data, such as a tombstone.
pub(super) fn is_identical<T: Merge>(a: &T, b: &T) -> bool {
    a == b && matches!([a, b].map(Encoded::from_plain), [Ok(a), Ok(b)] if a.is_reordering_of(&b))
}
