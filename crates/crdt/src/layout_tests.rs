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
        // The data types. `LwwMap` purges its tombstones with the `Horizon` of `store`.
        &["counter", "flag", "register", "store"],
        &["map", "set", "sequence", "json"],
        // Tools for all data types.
        &[
            "iter", "compat", "encoding", "document", "device", "view", "undo", "doc", "laws",
        ],
        &["merged", "derived"],
    ];
    layers::assert_layers("", &layers.concat());
}
