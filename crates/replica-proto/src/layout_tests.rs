//! Checks that the modules import in one direction.

#[path = "../../../tests/support/layers.rs"]
mod layers;

#[test]
fn modules_import_only_from_lower_modules() {
    let order = [
        "api", "members", "storage", "layout", "policies", "protocol", "internal",
    ];
    layers::assert_layers("", &order);
}

#[test]
fn coordinator_modules_import_only_from_lower_modules() {
    let order = [
        "state",
        "sessions",
        "limits",
        "verdicts",
        "sending",
        "sloppy",
        "resending",
        "expiry",
        "issuing",
        "ordering",
        "write",
        "read",
        "retries",
        "linearizable",
        "ballots",
        "contested",
        "executions",
        "atomic",
        "interruptions",
    ];
    layers::assert_layers("protocol/partition/coordinator", &order);
}
