//! Support for the code that `#[derive(Crdt)]` generates. Not public API.
//!
//! The macro implements [`Struct`], which only lists the fields. The functions in this module's
//! children hold the logic, and the macros in `impls` forward to them. That list is the only
//! generated code that requires a trait of a field's type unconditionally, so a wrong type causes
//! one compile error.

mod added;
mod fragments;
mod impls;
pub mod store;
#[cfg(feature = "json")]
pub mod undo;
mod unknown;
#[cfg(feature = "json")]
pub mod view;
pub mod wire;

use core::fmt::{Debug, Display};
use core::hash::Hash;

use crate::causal::Crdt;
pub use crate::causal::edit::project;
use crate::derived::Field;
pub use crate::document::one_of::{Enum, project_variant, select};
pub use impls::impl_view;

/// The envelope kind of every derived struct.
pub const KIND: u16 = crate::codec::envelope::STRUCT;

/// A struct with `#[derive(Crdt)]`.
pub trait Struct: Sized {
    /// Passes each field to `visitor`, in the order of the stored names. Returns a function that
    /// creates the empty struct.
    fn fields(visitor: &mut impl StructVisitor<Self>) -> impl FnOnce() -> Self;
}

/// An operation on each field of a [`Struct`].
pub trait StructVisitor<S> {
    /// Applies the operation to one field.
    fn visit<F: Crdt>(&mut self, field: Field<S, F>);

    /// Visits one field, and returns a function that creates its empty value.
    #[inline]
    fn field<F: CrdtField>(&mut self, field: Field<S, F>) -> fn() -> F {
        self.visit(field);
        F::default
    }
}

/// [`Crdt`], with a compile error that does not list the implementations.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be a field of a struct that derives `Crdt`",
    label = "this type, or a type nested in it, is not a CRDT that can be nested",
    note = "for a `Lattice` or your own merge function, use `Merged<T>`, where `T` implements `Serialize`, `Deserialize`, and `Lattice` or `Merge`",
    note = "for a plain value, or instead of `LwwRegister` or `LwwCell`, use `Register<T>`; to keep concurrent values, use `MvCell<T>`",
    note = "for a counter, or instead of `PnCounter`, use `ResettableCounter`; for editable text use `Text`; for a float use `Register<Float>`",
    note = "for a collection use `RecordList<V>`, `AddWinsSet<T>` or `OrMap<K, V>`, where `V` is a CRDT and `K` implements `Ord`, `Hash` and `Display`",
    note = "for your own struct, add `#[derive(Crdt)]`; for such an enum use `OneOf<E>`, and instead of `Option` use `Optional<T>`"
)]
pub trait CrdtField: Crdt {}

#[diagnostic::do_not_recommend]
impl<T: Crdt> CrdtField for T {}

/// The bounds on the key of a map that is a [`Crdt`].
pub trait Key: Clone + Ord + Debug + Display + Hash {}

impl<T: Clone + Ord + Debug + Display + Hash> Key for T {}
