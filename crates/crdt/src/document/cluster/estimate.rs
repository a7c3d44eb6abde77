//! The size of a document on a node, kept without a pass over the document for each change.

use super::DocumentType;
use super::wire::decode_within;
use crate::causal::Causal;
use crate::codec::budget::Budget;

/// The memory that changes may add to the estimate of even a small document before it is stale.
const MIN_DRIFT: usize = 64 << 10;

/// The bytes of a document when it was last measured, plus those of all later changes.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Estimate {
    pub(super) encoded: usize,
    pub(super) memory: usize,
    measured_memory: usize,
}

impl Estimate {
    pub(super) const fn new(encoded: usize, memory: usize) -> Self {
        Self {
            encoded,
            memory,
            measured_memory: memory,
        }
    }

    /// Measures an encoded state or delta by decoding it.
    pub(super) fn measure<T: DocumentType>(bytes: &[u8]) -> Self {
        let mut budget = Budget::unlimited();
        // Counting must not close a stored document, so an error only ends the count.
        let _ = decode_within::<Causal<T>>(bytes, &mut budget);
        Self::new(bytes.len(), budget.spent)
    }

    pub(super) const fn with_change(mut self, encoded: usize, memory: usize) -> Self {
        self.encoded = self.encoded.saturating_add(encoded);
        self.memory = self.memory.saturating_add(memory);
        self
    }

    /// Returns whether changes have added half as much again, which pays for a new measurement.
    pub(super) const fn is_stale(&self) -> bool {
        self.memory - self.measured_memory > self.measured_memory / 2 + MIN_DRIFT
    }
}
