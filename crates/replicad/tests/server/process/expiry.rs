//! Expired keys and deleted counters leave nothing on any node, although no client reads them.
//!
//! To run the test with a million keys:
//!
//! ```sh
//! cargo build --release -p replicad
//! REPLICAD_TEST_PROGRAM=$PWD/target/release/replicad \
//!     cargo test -p replicad --test server -- --ignored --nocapture a_million
//! ```

use crate::common::{Process, run, sample, until};
use crate::process::dumps::load_commands;
use crate::process::nodes::Cluster;
use crate::process::operations::{total, watched};
use replicad::client::Value;
use std::ops::Range;
use std::time::{Duration, Instant};

/// The most keys that are written together. Commands on different keys overlap in a pipeline.
const GROUP: usize = 400;

/// The test fails if the number of entries has not fallen for this long.
const STALL: Duration = Duration::from_secs(120);

/// Returns commands that create keys of every type, and then make them expire or delete them.
fn short_lived(keys: Range<usize>) -> String {
    let mut writes = String::new();
    let mut removals = String::new();
    for n in keys {
        writes += &match n % 6 {
            0 => format!("SET k{n} value PX 500\n"),
            1 => format!("SET k{n} value\n"),
            2 => format!("HSET k{n} a 1 b 2\n"),
            3 => format!("SADD k{n} a b\n"),
            _ => format!("INCR k{n}\n"),
        };
        match n % 6 {
            0 => {}
            5 => removals += &format!("DEL k{n}\n"),
            _ => removals += &format!("PEXPIRE k{n} 500\n"),
        }
    }
    writes + &removals
}

/// Starts a cluster with one permanent key in each keyspace.
fn cluster_with_two_keys() -> (Cluster, u16) {
    let (cluster, metrics) = watched("[timeouts]\nrequest_ms = 60000\ndead_ms = 60000\n");
    let cluster = cluster.begin();
    load_commands(&cluster, 0, "SET kept v\nINCR counted\n");
    cluster.until_equal();
    (cluster, metrics)
}

/// Waits until every node stores the two permanent keys and nothing else.
fn until_only_two_keys_remain(cluster: &Cluster, metrics: u16) {
    let of_nodes = |name| [0, 1, 2].map(|i| total(metrics + i, name));
    let mut fewest = u64::MAX;
    let mut since = Instant::now();
    cluster.until_equal();
    while of_nodes("replicad_entries") != [2; 3] {
        let entries = of_nodes("replicad_entries");
        if entries.iter().sum::<u64>() < fewest {
            fewest = entries.iter().sum();
            since = Instant::now();
        }
        let tombstones = of_nodes("replicad_tombstones");
        assert!(
            since.elapsed() < STALL,
            "the nodes keep {entries:?} entries, of which {tombstones:?} are tombstones"
        );
        std::thread::sleep(Duration::from_millis(100));
    }
    assert_eq!(of_nodes("replicad_tombstones"), [0; 3]);
    assert_eq!(of_nodes("replicad_removed_counters"), [0; 3]);
    let kept = cluster.ask(2, &[b"EXISTS", b"kept", b"counted"]);
    assert_eq!(kept, Some(Value::Integer(2)));
}

fn check_that_keys_leave_nothing(keys: usize) {
    // Each node gets at least one group.
    let group = GROUP.min(keys / 3);
    let (cluster, metrics) = cluster_with_two_keys();
    let started = Instant::now();
    std::thread::scope(|scope| {
        for i in 0..3 {
            let firsts = (0..keys).step_by(group).skip(i).step_by(3);
            let groups = firsts.map(|first| short_lived(first..first + group));
            let cluster = &cluster;
            let script = String::from_iter(groups);
            scope.spawn(move || load_commands(cluster, i, &script));
        }
    });
    let written = started.elapsed();
    until_only_two_keys_remain(&cluster, metrics);
    let mib = |name| [0, 1, 2].map(|i| total(metrics + i, name) >> 20);
    println!(
        "{keys} keys written in {written:.1?}, and gone {:.1?} later; resident MiB: {:?}",
        started.elapsed() - written,
        mib("replicad_memory_resident_bytes"),
    );
}

#[test]
fn short_lived_keys_of_every_type_leave_no_entries() {
    check_that_keys_leave_nothing(sample(360, 2_400));
}

#[test]
#[ignore = "takes minutes, and needs a release build in REPLICAD_TEST_PROGRAM"]
fn a_million_short_lived_keys_leave_no_entries() {
    check_that_keys_leave_nothing(1_000_000);
}

#[test]
fn keys_expire_while_a_node_is_away_and_their_remains_go_when_it_returns() {
    let (mut cluster, metrics) = cluster_with_two_keys();
    load_commands(&cluster, 2, "INCR n\nSADD s a\nHSET h f v\nSET v 1\n");
    cluster.until_equal();
    cluster.kill(2);
    load_commands(&cluster, 0, "DEL n\n");
    // The absent node may hold an increment that the delete has not seen.
    assert_eq!(total(metrics, "replicad_removed_counters"), 1);
    load_commands(&cluster, 0, "PEXPIRE s 100\nPEXPIRE h 100\nPEXPIRE v 100\n");
    until(|| (0..2).all(|i| total(metrics + i, "replicad_keys") == 2));

    cluster.start(2);
    cluster.until_up();
    until_only_two_keys_remain(&cluster, metrics);
}

#[test]
fn status_checksum_does_not_depend_on_the_remains_of_a_deleted_counter() {
    let (mut cluster, metrics) = cluster_with_two_keys();
    let port = cluster.port(0).to_string();
    let checksum = || {
        let status = run(&["status", "--json", "--port", &port]).stdout;
        let status: serde_json::Value = serde_json::from_slice(&status).unwrap();
        status["nodes"][0]["checksum"].as_str().unwrap().to_owned()
    };
    cluster.until_equal();
    let before = checksum();
    load_commands(&cluster, 0, "INCR n\n");
    assert_ne!(checksum(), before);
    // The remains stay while a replica is away.
    cluster.kill(2);
    load_commands(&cluster, 0, "DEL n\n");
    assert_eq!(total(metrics, "replicad_removed_counters"), 1);
    assert_eq!(checksum(), before);
}

#[test]
fn info_counts_the_keys_that_have_a_deadline() {
    let directory = super::temporary();
    let process = Process::start(directory.path());
    for line in ["SET a 1", "SET b 1 EX 9999", "SADD s m", "EXPIRE s 9999"] {
        process.ask(1, &Vec::from_iter(line.split(' ').map(str::as_bytes)));
    }
    let info = format!("{:?}", process.ask(1, &[b"INFO", b"keyspace"]));
    assert!(info.contains("keys=3,expires=2,"), "{info}");
}

#[test]
fn load_reports_deadlines_that_have_passed() {
    let directory = super::temporary();
    let process = Process::start(&directory.path().join("data"));
    let port = process.port.to_string();
    for (name, rows, passed) in [
        ("a.jsonl", r#"{"key":"a","value":"1","pxat":1900000000}"#, 1),
        (
            "a.redis",
            "set a 1 nx exat 5\nPEXPIREAT a 5\nEXPIREAT a 9900000000\nSET pxat 5",
            2,
        ),
    ] {
        let path = directory.path().join(name);
        std::fs::write(&path, rows).expect("written");
        let output = run(&["load", super::utf8(&path), "--port", &port]);
        let printed = format!("{output:?}");
        assert!(output.status.success(), "{printed}");
        assert!(
            printed.contains(":1: note: the deadline has passed"),
            "{printed}"
        );
        assert!(
            printed.contains(&format!("; {passed} deadlines had passed")),
            "{printed}"
        );
    }
}
