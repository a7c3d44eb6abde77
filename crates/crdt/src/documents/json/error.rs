//! Why an edit was rejected.

use alloc::string::String;

/// The error returned when an edit of an [`OrJson`](super::OrJson) document is rejected. The edit has
/// changed nothing.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum JsonError {
    /// The text is not a JSON Pointer.
    #[error(
        "{pointer:?} is not a JSON Pointer: it must be empty or start with `/`, and each `~` must \
         be followed by `0` or `1`"
    )]
    InvalidPointer {
        /// The rejected text.
        pointer: String,
    },
    /// The document has no value at the pointer.
    #[error("the document has no value at {pointer:?}")]
    NotFound {
        /// The place of the missing value.
        pointer: String,
    },
    /// A value has another type than the edit or the pointer needs.
    #[error("the value at {pointer:?} is {found}, but the edit needs {expected}")]
    WrongType {
        /// The place of the value.
        pointer: String,
        /// The type that the edit needs, such as `an array`.
        expected: &'static str,
        /// The type of the value.
        found: &'static str,
    },
    /// An index or a position is past the end of an array or text.
    #[error("index {index} is out of range for the value at {pointer:?}, which has length {len}")]
    OutOfRange {
        /// The place of the array or text.
        pointer: String,
        /// The rejected index or position.
        index: usize,
        /// The number of items or characters.
        len: usize,
    },
    /// A range of characters ends before it starts.
    #[error("the range {start}..{end} ends before it starts")]
    ReversedRange {
        /// The start of the range.
        start: usize,
        /// The end of the range.
        end: usize,
    },
    /// A value would be more than [`MAX_JSON_DEPTH`](super::MAX_JSON_DEPTH) steps from the root.
    #[error("a JSON value is nested too deeply: the limit is {limit} levels of objects and arrays")]
    TooDeep {
        /// The maximum number of levels.
        limit: usize,
    },
    /// A number exceeds the range of `f64`. Only the `arbitrary_precision` feature of `serde_json`
    /// allows such numbers.
    #[error("a number exceeds the range of a 64-bit float; store it as a string")]
    NumberTooLarge,
}

pub(super) const TOO_DEEP: JsonError = JsonError::TooDeep {
    limit: super::MAX_JSON_DEPTH,
};
