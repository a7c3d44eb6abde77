//! What the tests that cross the crates share.

pub mod link;
pub mod load;
pub mod mixed;
pub mod scenario;
pub mod scenarios;
pub mod siblings;

/// Compiles and runs the examples of each page as documentation tests.
macro_rules! pages {
    ($($name:ident: $path:literal,)*) => { $(
        #[cfg(doctest)]
        #[doc = include_str!(concat!("../../", $path))]
        mod $name {}
    )* };
}

pages! {
    readme: "README.md",
    core_types: "docs/library/core.md",
    choosing_types: "docs/library/field-types.md",
    documents: "docs/library/documents.md",
    editor: "docs/library/editor.md",
    laws: "docs/library/laws.md",
    merge: "docs/library/merge.md",
    clusters: "docs/library/clusters.md",
    gossip: "docs/library/gossip.md",
    operating: "docs/library/operating.md",
    runtime: "docs/library/runtime.md",
    schema: "docs/library/schema.md",
    stores: "docs/library/stores.md",
    sync: "docs/library/sync.md",
    tutorial: "docs/library/tutorial.md",
    derive_crdt: "crates/crdt-derive/docs/crdt.md",
    derive_lattice: "crates/crdt-derive/docs/lattice.md",
    derive_sample: "crates/crdt-derive/docs/sample.md",
    derive_value: "crates/crdt-derive/docs/value.md",
}
