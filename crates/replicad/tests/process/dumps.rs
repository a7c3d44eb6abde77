//! What a cluster holds on its way into another.

use crate::common::{complaint, run};
use crate::nodes::{Cluster, text};
use crate::utf8;
use replicad::client::Value;
use std::fs;
use std::process::Output;

pub(crate) fn on(cluster: &Cluster, i: usize, subcommand: &[&str]) -> Output {
    let port = cluster.clients[i].to_string();
    run(&[subcommand, &["--port", &port]].concat())
}

#[test]
fn all_that_nodes_hold_together_gets_into_a_new_cluster() {
    let store = "[store]\nconflict = \"caller\"\n";
    let mut from = Cluster::of(4, &format!("{store}replication_factor = 3\n")).begin();
    let directory = tempfile::tempdir().expect("a directory");
    let file = |name: &str| utf8(&directory.path().join(name)).to_owned();
    let (keys, dump) = (file("keys.txt"), file("dump.resp"));
    let lines: String = (0..1_000).map(|n| format!("k{n}\n")).collect();
    fs::write(&keys, lines).expect("written");
    let loaded = on(&from, 0, &["load", &keys, "--timestamp", "5"]);
    assert!(loaded.status.success(), "{}", complaint(&loaded));
    let writes: [&[&[u8]]; 4] = [
        &[
            b"R.PUT",
            b"\0\r\n\xff",
            b"\xff\n$1\r\n",
            b"TIMESTAMP",
            b"18446744073709551614",
        ],
        &[b"INCRBY", b"count", b"-42"],
        &[b"INCR", b"none"],
        &[b"SADD", b"set", b"\r\n", b"", b"member"],
    ];
    for (i, words) in writes.iter().enumerate() {
        let written = from.ask(i, words);
        assert!(matches!(written, Some(Value::Integer(_))), "{written:?}");
    }
    assert_eq!(from.ask(0, &[b"DECR", b"none"]), Some(Value::Integer(0)));

    from.stop(3);
    let rows = on(&from, 1, &["dump"]);
    assert_eq!(rows.status.code(), Some(1));
    let left_out = "counters: 2, sets: 1, timestamps: 1001;";
    assert!(complaint(&rows).contains(left_out), "{}", complaint(&rows));
    assert_eq!(
        rows.stdout.iter().filter(|byte| **byte == b'\n').count(),
        1_001
    );
    let all = on(&from, 1, &["dump", "--format", "commands"]);
    assert!(all.status.success(), "{}", complaint(&all));
    fs::write(&dump, &all.stdout).expect("written");

    let to = Cluster::of(3, store).begin();
    let loaded = on(&to, 0, &["load", &dump]);
    assert!(loaded.status.success(), "{}", complaint(&loaded));
    let again = on(&to, 2, &["dump", "--format", "commands"]);
    assert!(again.status.success(), "{}", complaint(&again));
    assert!(again.stdout == all.stdout, "it holds something else");
    assert_eq!(to.ask(1, &[b"GET", b"count"]), Some(text("-42")));
    assert_eq!(to.ask(1, &[b"GET", b"none"]), Some(text("0")));
    assert_eq!(to.ask(1, &[b"SCARD", b"set"]), Some(Value::Integer(3)));

    from.stop(2);
    let refused = on(&from, 0, &["dump", "--format", "commands"]);
    assert_eq!(refused.status.code(), Some(1));
    assert!(
        complaint(&refused).contains("too few nodes"),
        "{}",
        complaint(&refused)
    );
}
