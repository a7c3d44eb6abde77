//! Hashes, large sets and deadlines survive every way in which data is stored and moved.

use crate::common::{complaint, run, until};
use crate::process::backups::done;
use crate::process::clients::connect_to;
use crate::process::dumps::{load_commands, on};
use crate::process::nodes::Cluster;
use crate::process::{temporary, utf8};
use redis::{Commands, RedisResult, cmd};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;

/// More than one page of a scan. With their padding, the items also exceed 1 MiB.
const ITEMS: usize = 1_200;

/// The keys that have a deadline, in the year 2096.
const DEADLINES: [(&str, i64); 4] = [
    ("string", 4_000_000_000_001),
    ("counter", 4_000_000_000_002),
    ("set", 4_000_000_000_003),
    ("hash", 4_000_000_000_004),
];

fn members() -> BTreeSet<String> {
    (0..ITEMS).map(|n| format!("{n:01000}")).collect()
}

fn fields() -> BTreeMap<Vec<u8>, String> {
    let name = |n: usize| [&b"\xff\r\n"[..], n.to_string().as_bytes()].concat();
    (0..ITEMS).map(name).zip(members()).collect()
}

fn new_cluster() -> Cluster {
    Cluster::of(3, "[timeouts]\nrequest_ms = 60000\ndead_ms = 60000\n").begin()
}

/// Starts a cluster and writes the data. Small edits follow the large writes, as stored deltas.
fn filled_cluster() -> RedisResult<Cluster> {
    let cluster = new_cluster();
    let mut client = connect_to(&cluster, 0);
    // One command may carry at most 1 MiB.
    for half in Vec::from_iter(members()).chunks(ITEMS / 2) {
        cmd("SADD")
            .arg("set")
            .arg(half)
            .arg("removed")
            .exec(&mut client)?;
    }
    for half in Vec::from_iter(fields()).chunks(ITEMS / 2) {
        cmd("HSET")
            .arg("hash")
            .arg(half)
            .arg(&["removed", "1"])
            .exec(&mut client)?;
    }
    cluster.until_equal();
    let mut script = "SREM set removed\nHDEL hash removed\nSET string v\nINCRBY counter 7\n\
        HSET permanent f v\nEXPIRE permanent 100000\nPERSIST permanent\nSET expired v PX 1\n"
        .to_owned();
    script.extend(DEADLINES.map(|(key, ms)| format!("PEXPIREAT {key} {ms}\n")));
    load_commands(&cluster, 1, &script);
    until(|| client.exists("expired").is_ok_and(|exists: bool| !exists));
    cluster.until_equal();
    Ok(cluster)
}

/// Checks one node's own copy of the data.
fn check(cluster: &Cluster, i: usize) -> RedisResult<()> {
    cluster.until_equal();
    let mut client = connect_to(cluster, i);
    cmd("R.LEVEL").arg("ONE").exec(&mut client)?;
    assert!(client.smembers::<_, BTreeSet<String>>("set")? == members());
    assert!(client.hgetall::<_, BTreeMap<Vec<u8>, String>>("hash")? == fields());
    assert_eq!(client.get::<_, String>("string")?, "v");
    assert_eq!(client.get::<_, i64>("counter")?, 7);
    for (key, ms) in DEADLINES
        .into_iter()
        .chain([("permanent", -1), ("expired", -2)])
    {
        assert_eq!(client.pexpire_time::<_, i64>(key)?, ms, "{key}");
    }
    Ok(())
}

#[test]
fn collections_and_deadlines_survive_a_crash_a_lost_disk_and_a_restore() -> RedisResult<()> {
    let mut cluster = filled_cluster()?;
    (0..3).for_each(|i| cluster.kill(i));
    (0..3).for_each(|i| cluster.start(i));
    cluster.until_up();
    check(&cluster, 0)?;

    cluster.kill(2);
    fs::remove_dir_all(cluster.data(2)).expect("removed");
    cluster.start(2);
    cluster.until_up();
    check(&cluster, 2)?;

    let directory = temporary();
    let snapshots = ["1", "2", "3"].map(|name| directory.path().join(name));
    (0..3).for_each(|i| drop(done(on(&cluster, i, &["snapshot", utf8(&snapshots[i])]))));
    for (i, snapshot) in snapshots.iter().enumerate() {
        cluster.kill(i);
        let data = cluster.data(i);
        fs::remove_dir_all(&data).expect("removed");
        done(run(&["restore", utf8(snapshot), "--data-dir", utf8(&data)]));
    }
    (0..3).for_each(|i| cluster.start(i));
    until(|| {
        let status = on(&cluster, 0, &["status"]).stdout;
        String::from_utf8_lossy(&status)
            .matches("is recovering")
            .count()
            == 3
    });
    for (i, node) in ["1", "2", "3"].into_iter().enumerate() {
        done(on(&cluster, i, &["node", "recover", node, "--accept-loss"]));
    }
    check(&cluster, 1)
}

#[test]
fn collections_and_deadlines_survive_a_dump_and_a_load() -> RedisResult<()> {
    let from = filled_cluster()?;
    let directory = temporary();
    let file = directory.path().join("dump.resp");
    let dump = done(on(&from, 2, &["dump", "--format", "commands"]));
    for piece in ["\r\nSADD\r\n", "\r\nHSET\r\n$4\r\nhash"] {
        assert_eq!(String::from_utf8_lossy(&dump).matches(piece).count(), 2);
    }
    fs::write(&file, &dump).expect("written");
    let to = new_cluster();
    done(on(&to, 0, &["load", utf8(&file)]));
    let twice = on(&to, 0, &["load", utf8(&file)]);
    assert!(complaint(&twice).contains("counter 'counter' already exists"));
    check(&to, 1)?;

    let tsv = on(&from, 0, &["dump"]);
    let omitted = "counters: 1, sets: 1, hashes: 2, strings with a deadline: 1;";
    assert!(complaint(&tsv).contains(omitted), "{}", complaint(&tsv));
    assert!(!tsv.status.success() && tsv.stdout.is_empty());

    let jsonl = on(&from, 0, &["dump", "--format", "jsonl"]);
    assert!(complaint(&jsonl).contains(": counters: 1, sets: 1;"));
    let file = directory.path().join("dump.jsonl");
    fs::write(&file, jsonl.stdout).expect("written");
    load_commands(&to, 1, "DEL string hash permanent\n");
    for _ in 0..2 {
        done(on(&to, 1, &["load", utf8(&file)]));
        check(&to, 2)?;
    }
    Ok(())
}

#[test]
fn rows_whose_deadline_has_passed_are_not_loaded() -> RedisResult<()> {
    let cluster = new_cluster();
    let script = "SET a v PXAT 1\nINCRBY b 5\nPEXPIREAT b 1\nSADD c x\nPEXPIREAT c 1\n\
        MULTI\nHSET d f v\nPEXPIREAT d 1\nEXEC\nMULTI\nHSET e f v\nPEXPIREAT e 4000000000000\nEXEC\n";
    load_commands(&cluster, 0, script);
    let mut client = connect_to(&cluster, 1);
    assert_eq!(client.exists::<_, i64>(&["a", "b", "c", "d"])?, 0);
    assert_eq!(client.pexpire_time::<_, i64>("e")?, 4_000_000_000_000);
    Ok(())
}
