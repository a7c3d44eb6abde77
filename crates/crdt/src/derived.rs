//! Support for the code that the derive macros generate. Not public API.
//!
//! `#[derive(Lattice)]` implements [`Product`], which only lists the fields, and the functions in
//! [`product`] hold the logic. `documents::derived` adds the support for `#[derive(Crdt)]`.

/// Folds over the fields of the struct `S`. This stands in for a closure that is generic over the
/// type of the field.
///
/// The arguments are the visitor trait, any further type parameters, the captured variables (which
/// may borrow for `'a`), the accumulator, and the statement that updates the accumulator.
macro_rules! fold {
    (
        $Visitor:ident $(<$($G:ident: $Bound:path),+>)?,
        [$($captured:ident: $Captured:ty),*],
        $result:ident: $Result:ty = $start:expr,
        |$field:ident: $FieldBound:ident| $step:expr
    ) => {{
        struct Fold<'a, S $($(, $G)+)?> {
            $($captured: $Captured,)*
            $result: $Result,
            of: core::marker::PhantomData<&'a S>,
        }

        impl<'a, S $($(, $G: $Bound)+)?> $Visitor<S> for Fold<'a, S $($(, $G)+)?> {
            #[inline]
            fn visit<F: $FieldBound>(&mut self, $field: crate::derived::Field<S, F>) {
                $(let $captured = &mut self.$captured;)*
                let $result = &mut self.$result;
                $step;
            }
        }

        let of = core::marker::PhantomData;
        let mut fold = Fold { $($captured,)* $result: $start, of };
        let _ = S::fields(&mut fold);
        fold.$result
    }};
}

/// Gives several implementations one header: `[generics] [Type where bounds] impl Trait { .. } ..`.
#[doc(hidden)]
#[macro_export]
macro_rules! __impl_each {
    (one [$($generics:tt)*] [$($this:tt)*] $Trait:path { $($items:tt)* }) => {
        #[automatically_derived]
        impl<$($generics)*> $Trait for $($this)* { $($items)* }
    };
    ($generics:tt $this:tt $(impl $Trait:path { $($items:tt)* })*) => {
        $($crate::derived::impl_each!(one $generics $this $Trait { $($items)* });)*
    };
}

pub mod product;
#[cfg(feature = "laws")]
pub mod sample;
#[cfg(feature = "postcard")]
pub mod value;
mod value_impls;

use core::cmp::Ordering;
use core::fmt::Debug;
use core::hash::{Hash, Hasher};

#[cfg(feature = "documents")]
pub use crate::documents::derived::*;
use crate::lattice::Lattice;
pub use __impl_each as impl_each;

/// A field of type `F` in the struct `S`.
#[derive(Debug)]
pub struct Field<S, F> {
    /// The name of the field's variant, or `""` in a struct.
    pub variant: &'static str,
    /// The name in Rust, without `r#`. The only field of a variant can have the name `""`.
    pub name: &'static str,
    /// The argument of `#[crdt(rename)]`.
    pub rename: Option<&'static str>,
    /// The position in the declaration of the struct.
    pub position: usize,
    /// Borrows the field.
    pub get: fn(&S) -> &F,
    /// Borrows the field mutably.
    pub get_mut: fn(&mut S) -> &mut F,
}

impl<S, F> Field<S, F> {
    pub(crate) fn of<'a>(&self, whole: &'a S) -> &'a F {
        (self.get)(whole)
    }

    pub(crate) fn of_mut<'a>(&self, whole: &'a mut S) -> &'a mut F {
        (self.get_mut)(whole)
    }
}

/// A struct with `#[derive(Lattice)]`.
pub trait Product: Sized {
    /// Passes each field to `visitor`.
    fn fields(visitor: &mut impl ProductVisitor<Self>);
}

/// An operation on each field of a [`Product`].
pub trait ProductVisitor<S> {
    /// Applies the operation to one field.
    fn visit<F: LatticeField>(&mut self, field: Field<S, F>);
}

/// [`Lattice`], with a compile error that does not list the implementations.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be a field of a struct that derives `Lattice`",
    label = "this type, or a type nested in it, is not a lattice",
    note = "for a plain value use `Max<T>`, `Min<T>` or `LwwRegister<T>`; for a collection use `GSet<T>`, `MapOf<K, L>` or `LwwMap<K, V>`",
    note = "for causal fields such as `Register`, `Text` or `OrMap`, derive `Crdt` instead",
    note = "for your own struct, add `#[derive(Lattice)]`"
)]
pub trait LatticeField: Lattice {}

#[diagnostic::do_not_recommend]
impl<T: Lattice> LatticeField for T {}

/// The standard traits of a struct that derives `Lattice`, with one compile error for all of them.
#[diagnostic::on_unimplemented(
    message = "`{Self}` derives `Lattice`, but lacks a standard trait that a lattice needs",
    label = "this struct must implement `Clone`, `Debug`, `Default`, `PartialEq` and `Eq`",
    note = "write `#[derive(Clone, Debug, Default, PartialEq, Eq, Lattice)]`"
)]
pub trait StandardTraits {}

#[diagnostic::do_not_recommend]
impl<T: Clone + Debug + Default + Eq> StandardTraits for T {}

/// Compiles only if `T` has the [`StandardTraits`].
pub const fn require_standard_traits<T: StandardTraits>() {}

/// The bounds on a field of a type that derives `Value`, with a compile error that says what to do.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be a field of a type that derives `Value`",
    label = "this type must implement `Clone`, `Debug`, `Ord` and `Hash`",
    note = "for a float use `crdt::Float`; for your own type add `#[derive(crdt::Value)]`; wrap any other serde type in `crdt::encoding::Cbor`"
)]
pub trait ValueField: Clone + Debug + Ord + Hash {}

#[diagnostic::do_not_recommend]
impl<T: Clone + Debug + Ord + Hash> ValueField for T {}

type Operations<F> = (fn(&F, &F) -> Ordering, fn(&F, &mut dyn Hasher));

/// Returns the functions that compare and hash a field. With one function for both, a wrong type
/// causes one compile error.
#[inline]
pub fn operations<F: ValueField>() -> Operations<F> {
    (F::cmp, |field, mut state| field.hash(&mut state))
}
