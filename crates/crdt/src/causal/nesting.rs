//! The trait for types that nest in a document.

use core::fmt::Debug;
use core::hash::Hash;

#[cfg(feature = "documents")]
use super::Unknown;
use super::{CausalContext, Cell, DotFun, DotSet, Paths, Segment};
use crate::causal::search::has_any;

/// A causal type that can be a document, a field of a struct, a value of a map or an item of a
/// list. Each of these types can be removed from its container.
///
/// Derive it for your own struct with `#[derive(Crdt)]` (feature `derive`).
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a CRDT that can be nested",
    label = "concurrent changes to this type cannot be merged here",
    note = "for a `Lattice` or your own merge function, use `Merged<T>`, where `T` implements `Serialize`, `Deserialize`, and `Lattice` or `Merge`",
    note = "for a plain value, or instead of `LwwRegister` or `LwwCell`, use `Register<T>`; to keep concurrent values, use `MvCell<T>`",
    note = "for a counter use `ResettableCounter`, for editable text `Text`, and for a float `Register<Float>`",
    note = "for a collection use `RecordList<T>`, `AddWinsSet<T>` or `OrMap<K, V>`",
    note = "for your own struct, add `#[derive(Crdt)]`; for such an enum use `OneOf<E>`, and instead of `Option` use `Optional<T>`"
)]
pub trait Crdt: Cell {
    /// Adds to `paths` the location of each value that stores one of the events in `dots`.
    ///
    /// The default treats the whole type as one value. A container calls [`Paths::enter`] for its
    /// parts instead.
    fn locate(&self, dots: &CausalContext, paths: &mut Paths) {
        if has_any(self, dots) {
            paths.record();
        }
    }

    /// Lets a derived struct find its [`Unknown`] field, whatever the name of its type is.
    #[cfg(feature = "documents")]
    #[doc(hidden)]
    fn __unknown(&self) -> Option<&Unknown> {
        None
    }

    #[cfg(feature = "documents")]
    #[doc(hidden)]
    fn __unknown_mut(&mut self) -> Option<&mut Unknown> {
        None
    }
}

impl Crdt for DotSet {}
impl<V: Clone + Ord + Debug + Hash> Crdt for DotFun<V> {}

impl<A: Crdt, B: Crdt> Crdt for (A, B) {
    fn locate(&self, dots: &CausalContext, paths: &mut Paths) {
        paths.enter(Segment::Field("0"), |paths| self.0.locate(dots, paths));
        paths.enter(Segment::Field("1"), |paths| self.1.locate(dots, paths));
    }
}
