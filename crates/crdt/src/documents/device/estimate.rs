//! The size of a document on a node, kept without a pass over the document for each change.
//!
//! A cache adds up its changes, and measures the document only when a sum reaches its limit or the
//! memory has grown by half. Built-in types mark their history for the encoder, so the tombstones
//! of an application's own `DotStore` count as content.

use super::DocumentType;
use crate::causal::Causal;
use crate::codec::budget::Budget;
use crate::document::format::decode_within;
use crate::document::{DocumentError, Sizes};

/// The memory that changes may add to the estimate of even a small document before it is stale.
const MIN_DRIFT: usize = 64 << 10;

/// The bytes of a document when it was last measured, plus those of all later changes.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Estimate {
    pub(super) sizes: Sizes,
    pub(super) memory: usize,
    measured_memory: usize,
}

impl Estimate {
    /// Estimates a document whose chunks take `encoded` bytes.
    pub(super) fn of_chunks(encoded: usize, memory: usize) -> Self {
        let mut estimate = Self::default().with_change(encoded, memory);
        estimate.measured_memory = memory;
        estimate
    }

    pub(super) fn measure<T: DocumentType>(state: &Causal<T>) -> Result<Self, DocumentError> {
        let (bytes, sizes) = Sizes::encode(state)?;
        let memory = decoded_bytes::<T>(&bytes);
        Ok(Self {
            sizes: sizes.with_merged_values(state),
            memory,
            measured_memory: memory,
        })
    }

    /// Only the whole state shows whether a change is content or history, so it counts as both.
    pub(super) const fn with_change(mut self, encoded: usize, memory: usize) -> Self {
        self.sizes.content_bytes = self.sizes.content_bytes.saturating_add(encoded);
        self.sizes.history_bytes = self.sizes.history_bytes.saturating_add(encoded);
        self.memory = self.memory.saturating_add(memory);
        self
    }

    /// Returns whether changes have added half as much again, which pays for a new measurement.
    pub(super) const fn is_stale(&self) -> bool {
        self.memory - self.measured_memory > self.measured_memory / 2 + MIN_DRIFT
    }
}

/// Measures the memory of an encoded state or delta by decoding it.
pub(super) fn decoded_bytes<T: DocumentType>(bytes: &[u8]) -> usize {
    let mut budget = Budget::unlimited();
    // Counting must not close a stored document, so an error only ends the count.
    let _ = decode_within::<Causal<T>>(bytes, &mut budget);
    budget.spent
}
