//! An estimate of the heap memory that decoded values take, and a limit on it.
//!
//! The decoder charges what serde shows it: the items of lists and maps by the size of their types,
//! and strings by their length. A type whose memory differs much from its serde form corrects the
//! estimate with [`charged`](super::wire::charged) or [`refunded`](super::wire::refunded).

use core::mem::needs_drop;

use super::compact::Fault;

/// The memory that one input may take, and the estimate of what it has taken, in bytes.
#[derive(Debug)]
pub(crate) struct Budget {
    limit: usize,
    pub(crate) spent: usize,
}

impl Budget {
    pub(crate) const fn new(limit: usize) -> Self {
        Self { limit, spent: 0 }
    }

    /// Creates a budget that only counts.
    pub(crate) const fn unlimited() -> Self {
        Self::new(usize::MAX)
    }

    pub(crate) const fn is_limited(&self) -> bool {
        self.limit < usize::MAX
    }

    /// Returns the limit for a payload inside this input.
    pub(crate) const fn rest(&self) -> usize {
        if self.is_limited() {
            self.limit.saturating_sub(self.spent)
        } else {
            self.limit
        }
    }

    /// Checks that there is room for `bytes`, which are freed before the next charge.
    #[inline]
    pub(crate) const fn check(&self, bytes: usize) -> Result<usize, Fault> {
        let size = self.spent.saturating_add(bytes);
        let limit = self.limit;
        if size > limit {
            return Err(Fault::OverBudget { size, limit });
        }
        Ok(size)
    }

    #[inline]
    pub(crate) fn charge(&mut self, bytes: usize) -> Result<(), Fault> {
        self.spent = self.check(bytes)?;
        Ok(())
    }
}

/// Returns the memory of a `T` that is decoded from a string of `len` bytes.
pub(crate) const fn string_bytes<T>(len: usize) -> usize {
    /// The counts of an `Arc`, or the header of an allocation.
    const OVERHEAD: usize = 16;
    // The name of a field, for example, is not kept.
    if needs_drop::<T>() { len + OVERHEAD } else { 0 }
}

/// Guesses the memory behind a `T` that looks like a `Box`, because serde does not show boxes.
pub(crate) const fn boxed_bytes<T>() -> usize {
    let is_box = size_of::<T>() == size_of::<usize>() && needs_drop::<T>();
    if is_box { 128 } else { 0 }
}

/// Returns the number of B-tree slots to charge for an entry of a map. Even one entry takes a whole
/// node, and ascending keys leave each node half full.
pub(crate) const fn map_slots(is_last: bool) -> usize {
    if is_last { 11 } else { 2 }
}
