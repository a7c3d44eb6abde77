//! What an operator asks of a cluster in one process.

use crate::common::{Process, complaint, free_ports, replicad, run, runtime, sample, until};
use crate::process::text;
use replicad::client::{Client, Value};
use std::fs;
use std::path::Path;
use std::process::{Output, Stdio};

fn ask(process: &Process, node: u16, subcommand: &[&str]) -> Output {
    let port = (process.port + node - 1).to_string();
    run(&[subcommand, &["--port", &port]].concat())
}

fn json(output: &Output) -> serde_json::Value {
    assert!(output.status.success(), "{}", complaint(output));
    serde_json::from_slice(&output.stdout).expect("JSON")
}

fn utf8(path: &Path) -> &str {
    path.to_str().expect("a path in UTF-8")
}

/// As behind `| head -1`, or after what collects its lines has gone.
#[test]
fn the_program_does_its_work_where_nobody_reads_what_it_prints() {
    let directory = tempfile::tempdir().expect("a directory");
    let data = directory.path().join("data");
    let process = Process::start_with(&data, free_ports(), Stdio::piped());
    let mut status = replicad(&["status", "--json", "--port", &process.port.to_string()])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the program starts");
    drop(status.stdout.take());
    let status = status.wait_with_output().expect("it ends");
    assert!(status.status.success(), "{}", complaint(&status));
    process.stop();
}

#[test]
fn a_cluster_in_one_process_is_explained_verified_and_copied() {
    let directory = tempfile::tempdir().expect("a directory");
    let process = Process::start(&directory.path().join("data"));
    for n in 0..50_u16 {
        let set = process.ask(n % 3 + 1, &[b"SET", format!("k{n}").as_bytes(), b"v"]);
        assert_eq!(set, text("OK"));
    }
    assert_eq!(process.ask(1, &[b"SADD", b"s", b"m"]), Value::Integer(1));
    let verified = json(&ask(&process, 2, &["verify", "--stores", "--json"]));
    assert_eq!(verified["outcome"], "equal");
    for node in 0..3 {
        assert_eq!(verified["nodes"][node]["store"], "sound");
    }
    let known = json(&ask(&process, 3, &["explain", "k7", "--json"]));
    assert_eq!(
        known["spaces"][0]["owners"].as_array().map(Vec::len),
        Some(3)
    );
    assert_eq!(
        json(&ask(&process, 1, &["status", "--json"]))["nodes"][2]["state"],
        "up"
    );

    let made = json(&ask(&process, 2, &["snapshot", "copy", "--json"]));
    assert_eq!(made["node"], 2);
    let again = ask(&process, 2, &["snapshot", "copy"]);
    assert!(
        complaint(&again).contains("already exists"),
        "{}",
        complaint(&again)
    );

    assert!(ask(&process, 1, &["node", "fail", "3"]).status.success());
    let verified = ask(&process, 1, &["verify"]);
    assert_eq!(verified.status.code(), Some(4), "{}", complaint(&verified));
    let refused = ask(&process, 3, &["snapshot", "c"]);
    assert!(
        complaint(&refused).contains("has failed"),
        "{}",
        complaint(&refused)
    );
    let refused = ask(&process, 3, &["explain", "k7"]);
    assert!(
        complaint(&refused).contains("NODEFAILED"),
        "{}",
        complaint(&refused)
    );
}

#[test]
fn a_restored_node_of_one_process_takes_a_new_identity_and_catches_up() {
    let directory = tempfile::tempdir().expect("a directory");
    let data = directory.path().join("data");
    let process = Process::start(&data);
    let identity = |process: &Process| {
        let status = json(&ask(process, 1, &["status", "--json"]));
        status["nodes"][1]["incarnation"].clone()
    };
    assert_eq!(process.ask(2, &[b"SET", b"old", b"v"]), text("OK"));
    let copy = data.join("snapshots/copy");
    json(&ask(&process, 2, &["snapshot", utf8(&copy), "--json"]));
    // What the copy does not hold, written under the identity that it was made of.
    assert_eq!(process.ask(2, &[b"SET", b"new", b"v"]), text("OK"));
    assert_eq!(process.ask(2, &[b"DEL", b"old"]), Value::Integer(1));
    let before = identity(&process);
    process.stop();

    let node = data.join("node-2");
    fs::remove_dir_all(&node).expect("it was there");
    let restored = run(&["restore", utf8(&copy), "--data-dir", utf8(&node), "--json"]);
    assert_eq!(json(&restored)["node"], 2);
    let process = Process::start(&data);
    assert_ne!(
        identity(&process),
        before,
        "it has shown what the copy lacks"
    );
    assert_eq!(process.ask(2, &[b"GET", b"new"]), text("v"));
    assert_eq!(process.ask(2, &[b"GET", b"old"]), Value::Null);
    until(|| {
        let verified = ask(&process, 1, &["verify", "--stores"]);
        verified.status.success()
    });
}

#[test]
fn a_cluster_in_one_process_refuses_the_snapshot_of_another() {
    let directory = tempfile::tempdir().expect("a directory");
    let [ours, theirs, copy] =
        ["ours", "theirs", "theirs/snapshots/copy"].map(|name| directory.path().join(name));
    let process = Process::start(&theirs);
    let made = json(&ask(&process, 1, &["snapshot", utf8(&copy), "--json"]));
    Process::start(&ours).stop();
    let node = ours.join("node-1");
    fs::remove_dir_all(&node).expect("it was there");
    json(&run(&[
        "restore",
        utf8(&copy),
        "--data-dir",
        utf8(&node),
        "--json",
    ]));
    let started = replicad::node::LocalCluster::start(&ours, 3, 1, Default::default());
    let refused = started.map(drop).expect_err("it is another's").to_string();
    assert!(
        refused.contains(made["cluster"].as_str().expect("an id")),
        "{refused}"
    );
}

/// A read asks other nodes, and a write behind it in the pipeline does not.
#[test]
fn a_read_does_not_show_what_is_written_behind_it_in_the_pipeline() {
    let rounds: u32 = sample(50, 200);
    let directory = tempfile::tempdir().expect("a temporary directory");
    let process = Process::start(directory.path());
    runtime().block_on(async {
        let mut client = Client::connect(process.port).await.expect("connected");
        for n in 1..=rounds {
            let value = n.to_string();
            client.queue(&[b"GET", b"key"]);
            client.queue(&[b"SET", b"key", value.as_bytes()]);
            client.queue(&[b"MGET", b"counter", b"another"]);
            client.queue(&[b"INCR", b"counter"]);
        }
        let text = |n: u32| match n {
            0 => Value::Null,
            n => Value::Bytes(n.to_string().into()),
        };
        for n in 1..=rounds {
            assert_eq!(client.receive().await.expect("a reply"), text(n - 1));
            assert_eq!(
                client.receive().await.expect("a reply"),
                Value::Bytes("OK".into())
            );
            let many = Value::Array(vec![text(n - 1), Value::Null]);
            assert_eq!(client.receive().await.expect("a reply"), many);
            let counted = Value::Integer(n.into());
            assert_eq!(client.receive().await.expect("a reply"), counted);
        }
    });
}
