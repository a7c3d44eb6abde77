//! Checks that the modules import in one direction.

#[path = "../../../tests/support/layers.rs"]
mod layers;

#[test]
fn modules_import_only_from_lower_modules() {
    let layers: [&[&str]; 6] = [
        // Parts that know no CRDT.
        &["codec", "memory_use", "collections"],
        // The parts of the data types.
        &["lattice", "clock", "causal", "delta", "traits", "float"],
        // The data types.
        &["counter", "flag", "register", "store"],
        &["map", "set", "documents/sequence", "documents/json"],
        // Tools for all data types.
        &[
            "iter",
            "encoding",
            "documents/document",
            "documents/device",
            "documents/view",
            "documents/undo",
            "documents/doc",
            "laws",
        ],
        &["documents/merged", "derived"],
    ];
    layers::assert_layers("", &layers.concat());
}
