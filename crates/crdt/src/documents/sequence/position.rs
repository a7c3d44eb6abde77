//! Positions in a sequence, their units and their errors.

use core::ops::{Bound, Range, RangeBounds};

/// The error returned when the caller passes an invalid position. The text or list is unchanged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PositionError {
    /// The position is beyond the end of the text or list.
    #[error("position {position} is out of range for length {len}")]
    OutOfRange {
        /// The position that the caller passed.
        position: usize,
        /// The length of the text or list, in the unit of the position.
        len: usize,
    },
    /// The range ends before it starts.
    #[error("the range {start}..{end} ends before it starts")]
    Reversed {
        /// The start of the range.
        start: usize,
        /// The end of the range.
        end: usize,
    },
    /// The UTF-8 position is between two bytes of one character.
    #[error("UTF-8 position {position} is inside a character")]
    InsideCharacter {
        /// The position that the caller passed, in bytes.
        position: usize,
    },
    /// The UTF-16 position is between the two halves of a surrogate pair.
    #[error("UTF-16 position {position} splits a surrogate pair")]
    SplitSurrogatePair {
        /// The position that the caller passed, in UTF-16 code units.
        position: usize,
    },
}

/// A length in each [`Unit`](super::Unit), indexed by the unit.
pub(super) type Size<N = usize> = [N; 3];

/// A list item counts as a character without bytes.
pub(super) const ITEM_SIZE: Size<u16> = [1, 0, 0];

/// Returns the size of `text`, which must be no longer than a run.
#[inline]
pub(super) fn measure(text: &str) -> Size<u16> {
    if text.len() <= 1 || text.is_ascii() {
        return [text.len() as u16; 3];
    }
    let chars = text.chars().count();
    let surrogate_pairs = text.bytes().filter(|byte| *byte >= 0xf0).count();
    [chars, text.len(), chars + surrogate_pairs].map(|len| len as u16)
}

/// Checks that `position` is between two elements or at an end of a sequence of length `len`.
pub(super) const fn check(position: usize, len: usize) -> Result<(), PositionError> {
    if position <= len {
        Ok(())
    } else {
        Err(PositionError::OutOfRange { position, len })
    }
}

/// Checks that `range` is within a sequence of length `len`.
pub(super) fn check_range(
    range: &impl RangeBounds<usize>,
    len: usize,
) -> Result<Range<usize>, PositionError> {
    let start = match range.start_bound() {
        Bound::Included(start) => *start,
        Bound::Excluded(start) => start.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(end) => end.saturating_add(1),
        Bound::Excluded(end) => *end,
        Bound::Unbounded => len,
    };
    check(start, len)?;
    check(end, len)?;
    if start <= end {
        Ok(start..end)
    } else {
        Err(PositionError::Reversed { start, end })
    }
}
