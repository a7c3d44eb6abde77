//! The derive macros of the `crdt` crate.
//!
//! Do not depend on this crate directly. Enable the `derive` feature of `crdt`, and import
//! `crdt::Crdt` or `crdt::Lattice`. The generated code calls unstable functions of `crdt`, so the
//! two crates must have the same version.

// The package `system-tests` runs the examples in `docs`. They need `crdt`, which cargo would
// compile a second time as a dev-dependency of a procedural macro.

mod causal;
mod input;
mod product;
mod sample;
mod value;
mod variants;

use proc_macro::TokenStream;
use syn::{DeriveInput, Error, parse_macro_input};

/// Makes a struct with named fields a causal CRDT, in which each field merges on its own.
///
#[cfg_attr(not(doctest), doc = include_str!("../docs/crdt.md"))]
#[proc_macro_derive(Crdt, attributes(crdt))]
pub fn derive_crdt(input: TokenStream) -> TokenStream {
    expand(input, causal::derive)
}

/// Replaces the derive `Crdt` if `crdt` lacks the feature `documents`, and reports a compile error
/// that names the missing feature.
#[doc(hidden)]
#[proc_macro_derive(CrdtWithoutDocuments, attributes(crdt))]
pub fn derive_crdt_without_documents(_: TokenStream) -> TokenStream {
    let message = "`#[derive(Crdt)]` needs the feature `documents` of `crdt`";
    quote::quote!(::core::compile_error!(#message);).into()
}

/// Makes a struct the product of its fields' lattices, in which each field joins on its own.
///
#[cfg_attr(not(doctest), doc = include_str!("../docs/lattice.md"))]
#[proc_macro_derive(Lattice, attributes(crdt))]
pub fn derive_lattice(input: TokenStream) -> TokenStream {
    expand(input, product::derive)
}

/// Lets the checks in `crdt::laws` generate values of a struct or an enum, such as the operations
/// of a test.
///
#[cfg_attr(not(doctest), doc = include_str!("../docs/sample.md"))]
#[proc_macro_derive(Sample, attributes(crdt))]
pub fn derive_sample(input: TokenStream) -> TokenStream {
    expand(input, |syntax| sample::derive(syntax, &quote::quote!()))
}

/// Derives the traits that a plain enum or struct needs to be stored in a `Register`, an `MvCell`
/// or a set.
///
#[cfg_attr(not(doctest), doc = include_str!("../docs/value.md"))]
#[proc_macro_derive(Value, attributes(crdt, serde))]
pub fn derive_value(input: TokenStream) -> TokenStream {
    expand(input, value::derive)
}

fn expand(
    input: TokenStream,
    derive: fn(&DeriveInput) -> syn::Result<proc_macro2::TokenStream>,
) -> TokenStream {
    let derived = derive(&parse_macro_input!(input as DeriveInput));
    derived.unwrap_or_else(Error::into_compile_error).into()
}
