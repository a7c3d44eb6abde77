//! Checks that the modules import in one direction. Each list starts with the lowest module.

#[path = "../../../tests/support/layers.rs"]
mod layers;

#[test]
fn top_level_modules_import_only_from_lower_modules() {
    let order = [
        "system",
        "cluster",
        "disk",
        "net",
        "host",
        "node",
        "value",
        "stores",
        "documents",
        "sync",
        "testing",
    ];
    layers::assert_layers("", &order);
}

#[test]
fn disk_modules_import_only_from_lower_modules() {
    let order = [
        "space",
        "options",
        "state",
        "error",
        "metrics",
        "panics",
        "create",
        "original",
        "page_cache",
        "reserve",
        "hold",
        "backend",
        "medium",
        "entry",
        "changes",
        "journal",
        "record",
        "dense",
        "long_values",
        "tables",
        "pages",
        "check",
        "database",
        "log",
        "engine",
        "snapshot",
        "reader",
        "partition_store",
        "store",
        "salvage",
        "store_file",
        "node_dir",
        "restore",
    ];
    layers::assert_layers("disk", &order);
}

#[test]
fn tcp_modules_import_only_from_lower_modules() {
    let order = [
        "protocol",
        "error",
        "options",
        "heartbeats",
        "local_ips",
        "counters",
        "addresses",
        "batch",
        "queue",
        "receiving",
        "resolver",
        "stream",
        "control",
        "peer",
        "handshake",
        "table",
        "shared",
        "writer",
        "lane",
        "peers",
        "joining",
        "seeds",
        "accept",
    ];
    layers::assert_layers("net/tcp", &order);
}
