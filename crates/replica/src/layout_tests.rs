//! Checks that the modules import in one direction.

#[path = "../../../tests/support/layers.rs"]
mod layers;

#[test]
fn modules_import_only_from_lower_modules() {
    let order = [
        "api", "storage", "layout", "policies", "protocol", "driver", "stores", "check", "sim",
        "compat",
    ];
    layers::assert_layers("", &order);
}
