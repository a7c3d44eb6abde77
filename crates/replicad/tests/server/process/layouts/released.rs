//! Growing a cluster whose data was written by version 0.1.0.

use super::cluster::Cluster;
use crate::process::text;
use replicad::client::Value;
use std::fs;

/// The stores of three nodes with one partition. `golden/old_data.rs` lists their writes.
const STORES: &str = include_str!("../../../golden/files/data-1.txt");

/// The `node.json` and `offer.json` of version 0.1.0.
const DIRECTORY: &str = include_str!("../../../golden/files/directory.txt");

/// Returns one file of [`STORES`], whose lines give an offset, a repeat count and hexadecimal bytes.
fn unpack(name: &str) -> Vec<u8> {
    let (_, rest) = STORES.split_once(&format!("file {name} ")).expect("a file");
    let mut lines = rest.lines().take_while(|line| !line.starts_with("file"));
    let number = |text: &str| text.parse::<usize>().expect("a number");
    let mut bytes = vec![0; number(lines.next().expect("a length"))];
    for words in lines.map(|line| Vec::from_iter(line.split(' '))) {
        let byte = |at| u8::from_str_radix(&words[2][at..at + 2], 16).expect("a byte");
        let line = Vec::from_iter((0..words[2].len()).step_by(2).map(byte));
        let run = line.repeat(number(words[1]));
        bytes[number(words[0])..][..run.len()].copy_from_slice(&run);
    }
    bytes
}

/// Returns the golden `node.json` with the values that belong to [`STORES`].
fn manifest(node: u32) -> String {
    let (text, _) = DIRECTORY.split_once("offer.json:").expect("two files");
    text.trim_start_matches("node.json:")
        .replace(
            "00000000000000000000000012345678",
            "81670dd74ccb36edf674e1797bece22b",
        )
        .replace("\"node\": 1", &format!("\"node\": {node}"))
        .replace("siblings", "hybrid")
        .replace("\"partitions\": 2", "\"partitions\": 1")
}

fn check(cluster: &Cluster, node: u32, count: &str) {
    for (line, expected) in [
        ("GET tea", text("green")),
        ("GET gone", Value::Null),
        ("GET empty", text("")),
        ("GET count", text(count)),
        ("SISMEMBER set b", Value::Integer(0)),
        ("SCARD set", Value::Integer(2)),
        ("TYPE dropped", text("none")),
        ("DBSIZE", Value::Integer(4)),
    ] {
        assert_eq!(cluster.ask(node, line), Some(expected), "{line} at {node}");
    }
}

#[test]
fn data_directories_of_the_released_version_grow_and_move_to_new_nodes() {
    let mut cluster = Cluster::new();
    let entry = |id| format!("{{ id = {id}, address = '{}' }}", cluster.peer_address(id));
    let nodes = format!("cluster.nodes=[{}]", [1, 2, 3].map(entry).join(","));
    for node in 1..=3 {
        let data = cluster.data(node);
        fs::create_dir(&data).expect("created");
        fs::write(data.join("store"), unpack(&format!("node-{node}/store"))).expect("written");
        fs::write(data.join("node.json"), manifest(node)).expect("written");
        cluster.start_with_flags(node, &["--set", &nodes, "--set", "store.partitions=1"]);
    }
    (1..=3).for_each(|node| cluster.until_serving(node));
    assert_eq!(cluster.json(1, "layout show")["version"], 0);

    cluster.join(&[4, 5], 2);
    cluster.change(1, "--add 4 --add 5 --replication-factor 5");
    (1..=5).for_each(|node| check(&cluster, node, "42"));

    // The unchanged settings of the first nodes remain valid.
    cluster.kill_running(3);
    cluster.start(3);
    cluster.until_serving(3);
    assert_eq!(cluster.ask(3, "INCR count"), Some(Value::Integer(43)));

    cluster.change(4, "--remove 1 --remove 2 --remove 3 --replication-factor 2");
    (1..=3).for_each(|node| cluster.kill_running(node));
    (4..=5).for_each(|node| check(&cluster, node, "43"));
}
