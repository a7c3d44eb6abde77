//! The commands that list keys, on nodes that store only some keys.

use super::cluster::Cluster;
use super::{PARTITIONS, SMALL_CHUNKS};
use crate::common::until;
use replicad::client::Value;

const KEYS: usize = 120;

#[test]
fn scan_keys_and_flushdb_cover_the_cluster_or_fail() {
    let mut cluster = Cluster::of_one(PARTITIONS, &[SMALL_CHUNKS]);
    // The keys of one node take more than one chunk.
    let names = Vec::from_iter((0..KEYS).map(|n| format!("{n:0100}")));
    cluster.ask(1, &format!("SADD {} m", names[0]));
    cluster.ask(1, &format!("MSET {} v", names[1..].join(" v ")));
    let all = Vec::from_iter(names.into_iter().map(String::into_bytes));
    let listed = all.iter().map(|key| Value::Bytes(key.clone().into()));
    let listed = Some(Value::Array(listed.collect()));
    let check = |cluster: &Cluster, node| {
        let scanned = cluster.scan(node, "COUNT 17");
        assert!(scanned == all, "node {node} lists {} keys", scanned.len());
        assert_eq!(cluster.scan(node, "COUNT 1000 TYPE set"), all[..1]);
        assert_eq!(cluster.ask(node, "KEYS *"), listed);
    };

    cluster.join(&[2, 3, 4], 1);
    check(&cluster, 4);
    cluster.apply(1, "--add 2 --add 3 --add 4 --replication-factor 3", "");
    until(|| {
        (1..=4).for_each(|node| check(&cluster, node));
        cluster.json(1, "layout status")["is_changing"] == false
    });
    cluster.until_agreed(&[1, 2, 3, 4]);
    let copies: usize = (1..=4).map(|node| cluster.keys(node).len()).sum();
    assert_eq!(copies, 3 * KEYS);

    cluster.kill_running(1);
    check(&cluster, 4);
    cluster.kill_running(2);
    for line in ["SCAN 0", "KEYS *", "FLUSHDB"] {
        let reply = cluster.ask(4, line);
        assert!(
            matches!(&reply, Some(Value::Error(it)) if it.starts_with("NOREPLICAS")),
            "{line}: {reply:?}"
        );
    }
    let own = Value::Integer(cluster.keys(4).len() as i64);
    assert_eq!(cluster.ask(4, "DBSIZE"), Some(own));

    cluster.start(2);
    until(|| cluster.ask(4, "KEYS *") == listed);
    until(|| cluster.ask(4, "FLUSHDB") == Some(Value::Bytes("OK".into())));
    assert_eq!(cluster.ask(4, "KEYS *"), Some(Value::Array(Vec::new())));
    until(|| (2..=4).all(|node| cluster.keys(node).is_empty()));

    // Node 1 restarts with the deleted keys. Only errors may precede the empty list.
    cluster.start(1);
    until(|| match cluster.ask(1, "KEYS *") {
        Some(Value::Array(keys)) => {
            assert_eq!(keys, []);
            true
        }
        _ => false,
    });
}
