//! A request in the logs of all the nodes that have to do with it.

use crate::common::{complaint, run, until};
use crate::process::nodes::{Cluster, append};
use replicad::client::Value;
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::process::Stdio;

/// A cluster whose nodes log everything, in these forms.
fn logging(replication_factor: u32, formats: [&str; 3]) -> Cluster {
    let mut cluster = Cluster::new();
    for (i, format) in formats.into_iter().enumerate() {
        let log = format!("[log]\nlevel = \"debug\"\nformat = \"{format}\"\n");
        let store = format!("[store]\nreplication_factor = {replication_factor}\n");
        append(&cluster.config(i), &format!("{store}{log}"));
        let log = File::create(cluster.log(i)).expect("a file");
        cluster.start_with(i, Stdio::from(log));
        until(|| cluster.ask(i, &[b"PING"]).is_some());
    }
    let port = cluster.port(0).to_string();
    assert!(run(&["bootstrap", "--port", &port]).status.success());
    cluster.until_up();
    cluster
}

fn log(cluster: &Cluster, i: usize) -> String {
    fs::read_to_string(cluster.log(i)).expect("a log")
}

/// The names of the requests of which a log in JSON says this, in order.
fn names(log: &str, message: &str) -> Vec<String> {
    let lines = log.lines().filter_map(|line| {
        // The last line may be half written.
        serde_json::from_str::<serde_json::Value>(line).ok()
    });
    let of = lines.filter(|line| line["message"] == message);
    of.filter_map(|line| line["request"].as_str().map(str::to_owned))
        .collect()
}

fn distinct(log: &str, message: &str) -> BTreeSet<String> {
    names(log, message).into_iter().collect()
}

#[test]
fn a_request_has_one_name_in_the_logs_of_all_nodes_that_serve_a_part_of_it() {
    // Of each key two nodes are owners, and each request needs both: all three nodes have to do with a request
    // to the one that is not.
    let mut cluster = logging(2, ["json"; 3]);
    for n in 0..20 {
        let key = format!("key-{n}");
        let counter = format!("counter-{n}");
        assert!(
            cluster
                .ask(0, &[b"SET", key.as_bytes(), b"value"])
                .is_some()
        );
        assert!(cluster.ask(0, &[b"INCR", counter.as_bytes()]).is_some());
        let linearizable: [&[u8]; 4] = [b"R.GET", key.as_bytes(), b"LEVEL", b"LINEARIZABLE"];
        assert!(cluster.ask(0, &linearizable).is_some());
    }
    // Its log is whole once it has ended.
    cluster.stop(0);
    let first = log(&cluster, 0);
    assert!(
        first
            .lines()
            .all(|line| line.matches("\"level\":").count() <= 1)
    );
    let asked = distinct(&first, "a client asks");
    assert_eq!(distinct(&first, "a client is answered"), asked);
    // A read at level `Quorum` needs only one of two owners. An increment reads before it writes.
    let needs_both = |line: &&str| line.contains("\"put\"") || line.contains("Linearizable");
    let last_of_increment = |n| {
        let key = format!("\"counter-{n}\"");
        (first.lines()).rfind(|line| line.contains(&key) && line.contains("a client asks"))
    };
    let increments = (0..20).filter_map(last_of_increment);
    let lines: Vec<&str> = first.lines().filter(needs_both).chain(increments).collect();
    let asked = distinct(&lines.join("\n"), "a client asks");
    assert!(asked.len() >= 60, "{asked:?}");
    let forwarded = &distinct(&first, "a request is forwarded") & &asked;
    assert!(forwarded.len() > 5, "{forwarded:?}");
    // Logs are written as they come, and may be behind what clients are told.
    let shown = |message| {
        let [second, third] = [1, 2].map(|i| distinct(&log(&cluster, i), message));
        &second | &third
    };
    until(|| forwarded.is_subset(&shown("a forwarded request arrives")));
    until(|| forwarded.is_subset(&shown("an owner is asked")));
    until(|| forwarded.is_subset(&shown("asked as an owner")));
    until(|| forwarded.is_subset(&shown("an owner has answered")));
    until(|| forwarded.is_subset(&shown("a forwarded request is answered")));
    let of_others = shown("asked as an owner");
    assert!(
        of_others.iter().all(|name| name.starts_with("1/client/")),
        "nobody else asks"
    );
    let own: BTreeSet<String> = &asked - &forwarded;
    until(|| own.is_subset(&shown("asked as an owner")));
    until(|| own.is_subset(&distinct(&log(&cluster, 0), "an owner has answered")));
    for name in &forwarded {
        for i in 0..3 {
            assert!(log(&cluster, i).contains(&format!("\"{name}\"")), "{name}");
        }
    }
}

#[test]
fn logs_name_requests_in_text_too_and_hold_no_values_and_no_whole_keys() {
    // The last one writes text.
    let mut cluster = logging(1, ["json", "json", "text"]);
    for n in 0..30 {
        let key = format!("key-{n}-{}", "x".repeat(100));
        let set = cluster.ask(0, &[b"SET", key.as_bytes(), b"a secret value"]);
        assert_eq!(set, Some(Value::Bytes("OK".into())));
        // One that node 3 serves itself, or forwards, is in its text.
        assert!(cluster.ask(2, &[b"GET", key.as_bytes()]).is_some());
        let one: [&[u8]; 4] = [b"R.GET", key.as_bytes(), b"LEVEL", b"ONE"];
        assert!(cluster.ask(0, &one).is_some());
    }
    (0..3).for_each(|i| cluster.stop(i));
    let logs = [0, 1, 2].map(|i| log(&cluster, i));
    let mut asked = names(&logs[0], "a client asks");
    assert_eq!(asked.len(), 60, "one request for each command: {asked:?}");
    assert!(asked.iter().all(|name| name.starts_with("1/client/")));
    let mut replied = names(&logs[0], "a client is answered");
    asked.sort();
    replied.sort();
    assert_eq!(replied, asked);
    let forwarded = distinct(&logs[0], "a request is forwarded");
    assert!(!forwarded.is_empty(), "node 1 owns a third of the keys");
    let arrived = names(&logs[1], "a forwarded request arrives");
    let answered = names(&logs[0], "the answer to a forwarded request arrives");
    for name in &forwarded {
        let in_text = format!("a forwarded request arrives node=node 3 request=\"{name}\"");
        let is_there = arrived.contains(name) || logs[2].contains(&in_text);
        assert!(is_there && answered.contains(name), "{name}");
    }
    for number in 1..=30 {
        let name = format!("node=node 3 request=\"3/client/{number}\"");
        for message in ["a client asks", "a client is answered"] {
            assert!(logs[2].contains(&format!("{message} {name}")), "{name}");
        }
    }
    for log in logs {
        assert!(!log.contains("secret"), "a value");
        assert!(!log.contains(&"x".repeat(40)), "a whole key");
    }
}

#[test]
fn path_with_a_newline_cannot_forge_a_log_line_or_an_error_line() {
    let cluster = logging(3, ["text", "text", "text"]);
    let path = format!("{}\nFORGED", cluster.data(0).display());
    let made = cluster.ask(0, &[b"REPLICAD", b"SNAPSHOT", path.as_bytes()]);
    assert!(matches!(made, Some(Value::Bytes(_))), "{made:?}");
    until(|| log(&cluster, 0).contains("FORGED"));
    let failed = run(&["start", "--config", &format!("{path}/missing")]);
    for text in [log(&cluster, 0), complaint(&failed)] {
        assert!(
            text.contains("FORGED") && !text.contains("\nFORGED"),
            "{text}"
        );
    }
}
