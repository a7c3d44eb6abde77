//! A limit on how deeply a payload may nest, so that a recursive type cannot overflow the stack.
//!
//! [`Limited`] wraps each object that serde passes between a value and the format. A finite value
//! can contain its own type only through a list, a map, an option or an enum, so only those count.

mod decoding;
mod encoding;

use core::cell::Cell;

/// The maximum nesting depth of a value in an [envelope](crate::encode).
///
/// Each list, map, option and enum with contents counts as one level. Ordinary structs and tuples
/// do not count, but a `#[derive(Crdt)]` struct does, because it is stored as a map. A nested
/// [`OrMap`](crate::OrMap) takes one level per map, or two if an enum holds it.
///
/// If you write a recursive dot store that wraps a map, implement
/// [`DotStore::live_digest`](crate::causal::DotStore::live_digest) by returning the map's hash of
/// its live dots. Otherwise decoding is slower: at each nesting level, it computes that hash by
/// visiting all events below that level.
pub const MAX_ENVELOPE_DEPTH: usize = 128;

/// Records whether the limit was reached, because postcard discards the text of custom errors.
#[derive(Default)]
pub(crate) struct Limit {
    is_exceeded: Cell<bool>,
    /// Whether an infinite float or a NaN was encoded. `serde_json` writes those as `null`.
    pub(crate) has_non_finite: Cell<bool>,
    /// Whether a tree has a field with the name `tree::JSON_NUMBER`.
    pub(crate) has_json_number: Cell<bool>,
    /// Counts the parts of the data that the decoded type has ignored, such as unknown fields.
    pub(crate) ignored: Cell<usize>,
    /// Estimates the heap memory of the lists and maps that were decoded.
    pub(crate) heap_bytes: Cell<usize>,
    /// The size of the last key that was decoded.
    key_bytes: Cell<usize>,
    is_for_tree: bool,
}

impl Limit {
    /// Creates a limit under which values write their readable form, and mark skipped fields.
    /// When decoding, it refuses enums, on which the visitor of a tree panics.
    pub(crate) fn for_tree() -> Self {
        Self {
            is_for_tree: true,
            ..Self::default()
        }
    }

    /// Wraps an outermost value or a deserialiser.
    pub(crate) fn apply<T>(&self, inner: T) -> Limited<'_, T> {
        Depth {
            limit: self,
            levels: 0,
        }
        .wrap(inner)
    }

    pub(crate) fn is_exceeded(&self) -> bool {
        self.is_exceeded.get()
    }

    fn charge(&self, bytes: usize) {
        self.heap_bytes.update(|sum| sum.saturating_add(bytes));
    }
}

#[derive(Clone, Copy)]
struct Depth<'a> {
    limit: &'a Limit,
    levels: usize,
}

impl<'a> Depth<'a> {
    fn wrap<T>(self, inner: T) -> Limited<'a, T> {
        Limited { inner, depth: self }
    }

    /// Returns the depth inside one more container.
    fn deeper<E>(self, error: fn(&'static str) -> E) -> Result<Self, E> {
        if self.levels == MAX_ENVELOPE_DEPTH {
            self.limit.is_exceeded.set(true);
            return Err(error("the value is nested too deeply"));
        }
        Ok(Self {
            levels: self.levels + 1,
            ..self
        })
    }
}

/// Forwards every call to `inner`, and wraps the objects that the call passes on.
pub(crate) struct Limited<'a, T> {
    inner: T,
    depth: Depth<'a>,
}
