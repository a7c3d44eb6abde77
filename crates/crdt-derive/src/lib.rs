//! The derive macros of the `crdt` crate. Enable its `derive` feature to use them.
//!
//! The documentation of `crdt::Crdt` and `crdt::Lattice` (the derive macros, not the traits) has
//! the examples.

mod causal;
mod input;
mod product;

use proc_macro::TokenStream;
use syn::{DeriveInput, Error, parse_macro_input};

/// Derives a causal CRDT.
#[proc_macro_derive(Crdt, attributes(crdt))]
pub fn derive_crdt(input: TokenStream) -> TokenStream {
    let derived = causal::derive(&parse_macro_input!(input as DeriveInput));
    derived.unwrap_or_else(Error::into_compile_error).into()
}

/// Derives a lattice.
#[proc_macro_derive(Lattice, attributes(crdt))]
pub fn derive_lattice(input: TokenStream) -> TokenStream {
    let derived = product::derive(&parse_macro_input!(input as DeriveInput));
    derived.unwrap_or_else(Error::into_compile_error).into()
}
