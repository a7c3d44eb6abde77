//! The derive macros of the `crdt` crate. Enable its `derive` feature to use them.

use proc_macro::TokenStream;

/// Derives a causal CRDT.
#[proc_macro_derive(Crdt, attributes(crdt))]
pub fn derive_crdt(_: TokenStream) -> TokenStream {
    TokenStream::new()
}

/// Derives a lattice.
#[proc_macro_derive(Lattice)]
pub fn derive_lattice(_: TokenStream) -> TokenStream {
    TokenStream::new()
}
