//! What a store makes of concurrent writes, by its setting, with three processes and through the clients' protocol.

use crate::common::{complaint, run, runtime, until};
use crate::process::dumps::on;
use crate::process::nodes::{Cluster, append};
use crate::process::{text, utf8};
use replicad::backend::ClusterStatus;
use replicad::client::{Client, Value};

/// A new cluster whose strings are kept by this policy.
fn begun(conflict: &str) -> Cluster {
    let mut cluster = Cluster::new();
    for i in 0..3 {
        append(
            &cluster.config(i),
            &format!("[store]\nconflict = \"{conflict}\"\n"),
        );
        cluster.start(i);
        until(|| cluster.ask(i, &[b"PING"]).is_some());
    }
    let word = run(&["bootstrap", "--port", &cluster.port(0).to_string()]);
    assert!(word.status.success(), "{}", complaint(&word));
    cluster.until_up();
    cluster
}

/// Asks in words of text, and expects an answer.
fn ask(cluster: &Cluster, i: usize, line: &str) -> Value {
    let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
    let answer = cluster.ask(i, &words);
    answer.unwrap_or_else(|| panic!("no answer to {line}"))
}

fn refusal(answer: Value) -> String {
    match answer {
        Value::Error(refusal) => refusal,
        other => panic!("not refused: {other:?}"),
    }
}

/// What `R.GET` shows: values, timestamp, context.
fn shown(cluster: &Cluster, i: usize, key: &str) -> (Vec<Value>, Option<u64>, String) {
    let Value::Array(fields) = ask(cluster, i, &format!("R.GET {key}")) else {
        panic!("R.GET {key} shows no map");
    };
    let field = |name: &str| {
        let at = fields.iter().position(|field| *field == text(name));
        fields[at.unwrap_or_else(|| panic!("no {name}")) + 1].clone()
    };
    let utf8 = |value: Value| match value {
        Value::Bytes(bytes) => Some(String::from_utf8(bytes.to_vec()).expect("text")),
        _ => None,
    };
    let Value::Array(values) = field("values") else {
        panic!("values are an array");
    };
    let timestamp = utf8(field("timestamp")).map(|time| time.parse().expect("a number"));
    (values, timestamp, utf8(field("context")).expect("text"))
}

#[test]
fn a_lamport_store_counts_its_writes_and_goes_on_counting_after_a_restart() {
    let mut cluster = begun("lamport");
    for n in 1..=9 {
        let node = n % 3;
        let value = n.to_string();
        assert_eq!(ask(&cluster, node, &format!("SET k {value}")), text("OK"));
        for node in 0..3 {
            let (values, time, _) = shown(&cluster, node, "k");
            assert_eq!(values, [text(&value)], "the last writer wins");
            assert_eq!(time, Some(n as u64), "no clock of a machine is in it");
        }
    }
    let refused = refusal(ask(&cluster, 0, "R.PUT k v TIMESTAMP 99"));
    assert!(refused.contains("timestamp"), "{refused}");
    for node in 0..3 {
        cluster.kill(node);
        cluster.start(node);
        cluster.until_up();
    }
    assert_eq!(ask(&cluster, 1, "DEL k"), Value::Integer(1));
    let (values, time, _) = shown(&cluster, 2, "k");
    assert!(
        values.is_empty() && time >= Some(10),
        "{values:?} at {time:?}"
    );
    assert_eq!(ask(&cluster, 2, "INCRBY n 5"), Value::Integer(5));
    cluster.until_equal();
}

#[test]
fn a_store_of_callers_takes_their_timestamps_and_nothing_without() {
    let mut cluster = begun("caller");
    let refused = refusal(ask(&cluster, 0, "SET k v"));
    assert!(refused.contains("R.PUT key value TIMESTAMP t"), "{refused}");
    let refused = refusal(ask(&cluster, 0, "R.PUT k v"));
    assert!(refused.contains("timestamp"), "{refused}");
    let writes = [
        (0, "R.PUT k v TIMESTAMP 20", 1),
        // Older, through another node: acknowledged, and without effect.
        (1, "R.PUT k old TIMESTAMP 19", 0),
        // At the same time the smaller value wins, and a value over a deletion.
        (2, "R.PUT k a TIMESTAMP 20", 1),
        (0, "R.PUT k b TIMESTAMP 20", 0),
        (1, "R.DEL k TIMESTAMP 20", 0),
    ];
    for (node, line, took_effect) in writes {
        assert_eq!(
            ask(&cluster, node, line),
            Value::Integer(took_effect),
            "{line}"
        );
    }
    for node in 0..3 {
        assert_eq!(ask(&cluster, node, "GET k"), text("a"));
        assert_eq!(shown(&cluster, node, "k").1, Some(20));
    }
    let refused = refusal(ask(&cluster, 0, "DEL k"));
    assert!(refused.contains("R.DEL key TIMESTAMP t"), "{refused}");
    assert_eq!(ask(&cluster, 2, "R.DEL k TIMESTAMP 21"), Value::Integer(1));
    cluster.kill(1);
    cluster.start(1);
    cluster.until_up();
    assert_eq!(
        ask(&cluster, 1, "R.PUT k late TIMESTAMP 21"),
        Value::Integer(1),
        "a value over a deletion of the same time"
    );
    let last = format!("R.PUT k last TIMESTAMP {}", u64::MAX - 1);
    assert_eq!(ask(&cluster, 0, &last), Value::Integer(1));
    assert_eq!(
        ask(&cluster, 1, "R.PUT k later TIMESTAMP 22"),
        Value::Integer(0)
    );
    assert_eq!(shown(&cluster, 2, "k").1, Some(u64::MAX - 1));
    // Counters and sets have no use for timestamps.
    assert_eq!(ask(&cluster, 0, "SADD s x y"), Value::Integer(2));
    assert_eq!(ask(&cluster, 1, "DEL s"), Value::Integer(1));
    cluster.until_equal();
}

/// Deleted keys that some node still holds.
fn tombstones(cluster: &Cluster) -> usize {
    let Value::Bytes(json) = ask(cluster, 0, "REPLICAD STATUS") else {
        panic!("no status");
    };
    let status: ClusterStatus = serde_json::from_slice(&json).expect("a status");
    status.nodes.iter().map(|node| node.tombstones).sum()
}

#[test]
fn tombstones_with_caller_timestamps_are_purged_once_all_nodes_have_the_horizon() {
    let mut cluster = begun("caller");
    assert_eq!(ask(&cluster, 0, "R.PUT k v TIMESTAMP 5"), Value::Integer(1));
    assert_eq!(ask(&cluster, 1, "R.DEL k TIMESTAMP 6"), Value::Integer(1));
    cluster.until_equal();
    assert_eq!(tombstones(&cluster), 3);
    cluster.kill(2);
    let port = cluster.port(0).to_string();
    let horizon = || run(&["horizon", "10", "--port", &port]);
    let some = horizon();
    assert_eq!(some.status.code(), Some(4), "{}", complaint(&some));
    let said = String::from_utf8_lossy(&some.stdout).into_owned();
    assert!(said.starts_with("did not answer: 3"), "{said}");
    cluster.start(2);
    cluster.until_up();
    assert_eq!(horizon().status.code(), Some(0));
    for node in 0..3 {
        let refused = refusal(ask(&cluster, node, "R.PUT k old TIMESTAMP 10"));
        assert!(refused.contains("horizon"), "{refused}");
    }
    until(|| tombstones(&cluster) == 0);
    assert_eq!(
        ask(&cluster, 2, "R.PUT k new TIMESTAMP 11"),
        Value::Integer(1)
    );
    cluster.until_equal();
}

#[test]
fn a_store_of_siblings_keeps_what_nobody_has_seen() {
    let cluster = begun("siblings");
    assert_eq!(ask(&cluster, 0, "SET k base"), text("OK"));
    let (values, time, context) = shown(&cluster, 1, "k");
    assert_eq!((values, time), (vec![text("base")], None));
    // Two clients decide on the same read, through two nodes.
    for (node, value) in [(1, "one"), (2, "two")] {
        let set = format!("R.SET k {value} CONTEXT {context}");
        assert_eq!(ask(&cluster, node, &set), Value::Integer(1));
    }
    let refused = refusal(ask(&cluster, 0, "GET k"));
    assert!(refused.starts_with("SIBLINGS"), "{refused}");
    let refused = refusal(ask(&cluster, 0, "R.GET k LEVEL LINEARIZABLE"));
    assert!(
        refused.contains("Linearizable is not available"),
        "{refused}"
    );
    let (values, _, both) = shown(&cluster, 0, "k");
    assert_eq!(values, [text("one"), text("two")]);
    // What this names has been replaced already: nothing is left to be deleted.
    let stale = ask(&cluster, 2, &format!("R.DEL k CONTEXT {context}"));
    assert!(matches!(stale, Value::Integer(_)), "{stale:?}");
    assert_eq!(shown(&cluster, 1, "k").0, [text("one"), text("two")]);
    let dumped = on(&cluster, 0, &["dump", "--format", "commands"]).stdout;
    let merged = format!("R.SET k both CONTEXT {both}");
    assert_eq!(ask(&cluster, 1, &merged), Value::Integer(1));
    for node in 0..3 {
        assert_eq!(ask(&cluster, node, "GET k"), text("both"));
    }
    // A dump has all siblings, and they are siblings again where it is loaded.
    assert_eq!(ask(&cluster, 0, "DEL k"), Value::Integer(1));
    let file = cluster.data(0).with_extension("resp");
    std::fs::write(&file, dumped).expect("written");
    assert!(on(&cluster, 0, &["load", utf8(&file)]).status.success());
    assert_eq!(shown(&cluster, 1, "k").0, [text("one"), text("two")]);
    cluster.until_equal();
}

#[test]
fn siblings_are_refused_before_their_key_is_too_long_for_a_message() {
    let settings = "[store]\nconflict = \"siblings\"\n[limits]\npeer_frame_bytes = 1500000\n\
        max_value_bytes = 100000\nchunk_bytes = 65536\nmax_exception_bytes = 65536\n";
    let cluster = Cluster::of(3, settings).begin();
    let (.., stale) = shown(&cluster, 0, "k");
    let set = format!("R.SET k {} CONTEXT {stale}", "v".repeat(100_000));
    for _ in 0..4 {
        assert_eq!(ask(&cluster, 0, &set), Value::Integer(1));
    }
    let refused = refusal(ask(&cluster, 0, &set));
    assert!(
        refused.starts_with("SIBLINGS") && refused.contains("the limit is 412618"),
        "{refused}"
    );
    let (values, _, all) = shown(&cluster, 1, "k");
    assert_eq!(values.len(), 4);
    let resolved = ask(&cluster, 1, &format!("R.SET k one CONTEXT {all}"));
    assert_eq!(resolved, Value::Integer(1));
    cluster.until_equal();
}

#[test]
fn a_count_of_keys_comes_behind_the_writes_that_were_sent_before_it() {
    let cluster = Cluster::begun();
    runtime().block_on(async {
        let mut client = Client::connect(cluster.port(0)).await.expect("connected");
        // Answered in the very turn in which it is made.
        client.call(&[b"R.LEVEL", b"ONE"]).await.expect("it is set");
        for key in 0..20_u8 {
            client.queue(&[b"SET", &[key], b"v"]);
            client.queue(&[b"DBSIZE"]);
        }
        for keys in 1..=20 {
            assert_eq!(client.receive().await.ok(), Some(text("OK")));
            assert_eq!(client.receive().await.ok(), Some(Value::Integer(keys)));
        }
    });
}
