//! What a cluster holds on its way into another.

use crate::common::{Process, complaint, replicad, run, sample};
use crate::process::nodes::Cluster;
use crate::process::{text, utf8};
use replicad::client::Value;
use std::fs;
use std::process::Output;

pub(crate) fn on(cluster: &Cluster, i: usize, subcommand: &[&str]) -> Output {
    let port = cluster.port(i).to_string();
    run(&[subcommand, &["--port", &port]].concat())
}

/// Runs a script with one command per line through a node. Every command must succeed.
pub(crate) fn load_commands(cluster: &Cluster, i: usize, script: &str) {
    let directory = crate::process::temporary();
    let file = directory.path().join("script.commands");
    fs::write(&file, script).expect("written");
    let loaded = on(cluster, i, &["load", utf8(&file)]);
    assert!(loaded.status.success(), "{}", complaint(&loaded));
}

#[test]
fn all_that_nodes_hold_together_gets_into_a_new_cluster() {
    let count: usize = sample(100, 1_000);
    let store = "[store]\nconflict = \"caller\"\n";
    let mut from = Cluster::of(4, &format!("{store}replication_factor = 3\n")).begin();
    let directory = tempfile::tempdir().expect("a directory");
    let file = |name: &str| utf8(&directory.path().join(name)).to_owned();
    let keys = file("keys.txt");
    let dump = file("dump.resp");
    let lines: String = (0..count).map(|n| format!("k{n}\n")).collect();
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
    let left_out = format!("counters: 2, sets: 1, timestamps: {};", count + 1);
    assert!(complaint(&rows).contains(&left_out), "{}", complaint(&rows));
    assert_eq!(
        rows.stdout.iter().filter(|byte| **byte == b'\n').count(),
        count + 1
    );
    let all = on(&from, 1, &["dump", "--format", "commands"]);
    assert!(all.status.success(), "{}", complaint(&all));
    fs::write(&dump, &all.stdout).expect("written");

    let to = Cluster::of(3, store).begin();
    let loaded = on(&to, 0, &["load", &dump]);
    assert!(loaded.status.success(), "{}", complaint(&loaded));
    let twice = on(&to, 1, &["load", &dump]);
    assert_eq!(twice.status.code(), Some(1));
    assert!(
        complaint(&twice).contains("--add-to-counters"),
        "{}",
        complaint(&twice)
    );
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

#[test]
fn load_from_standard_input_reports_its_decisions_and_fails_on_an_incomplete_dump() {
    let directory = crate::process::temporary();
    let process = Process::start(&directory.path().join("data"));
    let port = process.port.to_string();
    let load = |input: &[u8], format: &str| {
        let path = directory.path().join("input");
        fs::write(&path, input).expect("written");
        let mut command = replicad(&["load", "-", "--format", format, "--port", &port]);
        command.stdin(fs::File::open(&path).expect("opened"));
        command.output().expect("the program runs")
    };

    let loaded = load(b"Key\tValue\r\na\tbase64:SGk=\r\n", "tsv");
    assert!(loaded.status.success(), "{}", complaint(&loaded));
    assert!(complaint(&loaded).starts_with("-:1: note: skipped the header"));
    let summary = String::from_utf8_lossy(&loaded.stdout);
    assert!(
        summary.starts_with("1 rows loaded, 0 bad, 0 refused;"),
        "{summary}"
    );
    assert!(
        summary.contains("1 fields decoded from base64"),
        "{summary}"
    );
    assert_eq!(process.ask(2, &[b"GET", b"a"]), text("Hi"));

    let dump = run(&["dump", "--format", "commands", "--port", &port]).stdout;
    assert!(load(&dump, "commands").status.success());
    let last_command = dump
        .iter()
        .rposition(|byte| *byte == b'*')
        .expect("a command");
    let cut = load(&dump[..last_command], "commands");
    assert_eq!(cut.status.code(), Some(1));
    assert!(
        complaint(&cut).contains("the dump is incomplete"),
        "{}",
        complaint(&cut)
    );
}

#[test]
fn load_names_every_row_that_it_does_not_load() {
    let directory = crate::process::temporary();
    let process = Process::start(&directory.path().join("data"));
    let path = directory.path().join("script.commands");
    let rows: String = (1..=50).map(|n| format!("INCRBY k{n} x\n")).collect();
    fs::write(&path, rows).expect("written");
    let loaded = run(&["load", utf8(&path), "--port", &process.port.to_string()]);
    assert_eq!(loaded.status.code(), Some(1));
    let report = complaint(&loaded);
    for n in 1..=50 {
        let place = format!(":{n}: refused: ");
        let line = report.lines().find(|line| line.contains(&place));
        let key = format!("(key 'k{n}')");
        assert!(line.is_some_and(|line| line.ends_with(&key)), "{report}");
    }
}
