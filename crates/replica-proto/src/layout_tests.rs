//! Checks that the modules import in one direction.

#[path = "../../../tests/support/layers.rs"]
mod layers;

#[test]
fn modules_import_only_from_lower_modules() {
    let order = [
        "api", "storage", "layout", "policies", "protocol", "internal",
    ];
    layers::assert_layers("", &order);
}

#[test]
fn coordinator_modules_import_only_from_lower_modules() {
    let order = [
        "attempt",
        "timer",
        "turns",
        "hedging",
        "operations",
        "sessions",
        "limits",
        "responder",
        "sending",
        "requests",
        "jobs",
        "retries",
        "write_backs",
        "pending_writes",
        "pending_reads",
        "sloppy",
        "reads",
        "writes",
        "resending",
        "expiry",
        "ballots",
        "reissuing",
        "executions",
        "flows",
    ];
    layers::assert_layers("protocol/partition/coordinator", &order);
}
