//! Measures the longest pause that a client sees during layout changes, and the data that moves.
//! A run lasts from `layout plan` until every node knows that the change is complete. The baseline
//! starts three seconds later, and lasts as long.
//!
//! The cluster grows from one node to three and five, and shrinks to four. The first change raises
//! the replication factor to 3. `REPLICAD_LAYOUT_KEYS` sets the number of keys, which are on disk.
//! Eight clients alternate quorum `SET` and `GET` through all nodes in a closed loop, and no
//! request may fail. Copying runs at the default rate. Local scans count the moved keys, so the
//! count excludes retransmissions.
//!
//! ```sh
//! cargo build --release -p replicad
//! REPLICAD_TEST_PROGRAM=$PWD/target/release/replicad \
//!     cargo test -p replicad --test server -- --ignored --nocapture layout_changes
//! ```

use super::cluster::Cluster;
use crate::common::runtime;
use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};
use replicad::client::{Client, Value};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

/// Divides evenly among three, four and five nodes.
const PARTITIONS: u32 = 120;
const CLIENTS: usize = 8;
const REPLICAS: usize = 3;
const VALUE: [u8; 64] = [b'v'; 64];

/// Lets the nodes finish their background work before a measurement.
const REST: Duration = Duration::from_secs(3);

/// The keys that each node stores.
type Holdings = BTreeMap<u32, BTreeSet<Vec<u8>>>;

/// Stops the clients when dropped, which includes a panic.
struct Stop<'a>(&'a AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

fn key_count() -> usize {
    let text = std::env::var("REPLICAD_LAYOUT_KEYS");
    text.map_or(200_000, |text| text.parse().expect("a number of keys"))
}

fn key(number: usize) -> String {
    format!("key:{number:012}")
}

/// Alternates `SET` and `GET` of random keys, and returns the latency of each request.
async fn probe(port: u16, seed: u64, stop: &AtomicBool) -> Vec<Duration> {
    let mut client = Client::connect(port).await.expect("the node listens");
    let mut random = ChaCha8Rng::seed_from_u64(seed);
    let mut latencies = Vec::new();
    let keys = key_count();
    while !stop.load(Ordering::Relaxed) {
        let key = key(random.random_range(0..keys));
        let started = Instant::now();
        let reply = match latencies.len() % 2 {
            0 => client.call(&[b"SET", key.as_bytes(), &VALUE]).await,
            _ => client.call(&[b"GET", key.as_bytes()]).await,
        };
        latencies.push(started.elapsed());
        assert!(matches!(reply, Ok(Value::Bytes(_))), "{key}: {reply:?}");
    }
    latencies
}

/// Returns the sorted latencies of clients that use `nodes` while `work` runs.
fn latencies(cluster: &Cluster, nodes: &[u32], work: impl FnOnce()) -> Vec<Duration> {
    let stop = &AtomicBool::new(false);
    let mut all: Vec<Duration> = thread::scope(|scope| {
        let stopper = Stop(stop);
        let clients = Vec::from_iter((0..CLIENTS).map(|client| {
            let port = cluster.port(nodes[client % nodes.len()]);
            scope.spawn(move || runtime().block_on(probe(port, client as u64, stop)))
        }));
        work();
        drop(stopper);
        let ended = clients.into_iter().map(|client| client.join());
        ended.flat_map(|it| it.expect("no request fails")).collect()
    });
    all.sort_unstable();
    all
}

fn holdings(cluster: &Cluster, nodes: &[u32]) -> Holdings {
    let keys = |node: &u32| (*node, cluster.keys(*node));
    nodes.iter().map(keys).collect()
}

/// Carries out a change among the running `nodes`, and returns its column of the table.
fn measure(cluster: &Cluster, nodes: &[u32], change: &str) -> Vec<String> {
    let before = holdings(cluster, nodes);
    thread::sleep(REST);
    let started = Instant::now();
    let mut result = serde_json::Value::Null;
    let during = latencies(cluster, nodes, || result = cluster.change(1, change));
    let took = started.elapsed();
    thread::sleep(REST);
    let quiet = latencies(cluster, nodes, || thread::sleep(took));

    let after = holdings(cluster, nodes);
    let members = cluster.members(2);
    let copies: usize = after.values().map(BTreeSet::len).sum();
    assert_eq!(copies, REPLICAS * key_count());
    let gained = |node| after[node].difference(&before[node]).count();
    let lacked = |node| (copies / members.len()).saturating_sub(before[node].len());
    let moved: usize = members.iter().map(gained).sum();
    let minimum: usize = members.iter().map(lacked).sum();
    let moves = result["plan"]["moves"].as_array().expect("a list of moves");
    let planned = moves.iter().filter(|it| !it["to"].is_null()).count();

    let percentile = |sorted: &[Duration], percent: usize| {
        let latency = sorted[(sorted.len() - 1) * percent / 100];
        format!("{:.1} ms", latency.as_secs_f64() * 1e3)
    };
    let share = |keys: usize| format!("{:.1} %", 100.0 * keys as f64 / copies as f64);
    vec![
        format!("{:.1} s", took.as_secs_f64()),
        percentile(&during, 100),
        percentile(&quiet, 100),
        format!("{} / {}", percentile(&during, 99), percentile(&quiet, 99)),
        format!("{} / {}", during.len(), quiet.len()),
        share(moved),
        share(minimum),
        format!("{:.2}", moved as f64 / minimum as f64),
        format!("{planned} / {}", result["plan"]["minimum_moves"]),
    ]
}

#[test]
#[ignore = "takes minutes, and needs a release build in REPLICAD_TEST_PROGRAM"]
fn pauses_and_moved_data_of_layout_changes() {
    let mut cluster = Cluster::of_one(PARTITIONS, &[]);
    let value = String::from_utf8_lossy(&VALUE);
    let rows = (0..key_count()).map(|number| format!("{}\t{value}\n", key(number)));
    std::fs::write(cluster.path("rows.tsv"), String::from_iter(rows)).expect("written");
    cluster.ok(1, "load rows.tsv");

    cluster.join(&[2, 3], 1);
    let change = "--add 2 --add 3 --replication-factor 3";
    let three = measure(&cluster, &[1, 2, 3], change);
    cluster.join(&[4, 5], 1);
    let five = measure(&cluster, &[1, 2, 3, 4, 5], "--add 4 --add 5");
    let four = measure(&cluster, &[1, 2, 3, 4, 5], "--remove 1");

    println!("| | 1 to 3 nodes | 3 to 5 nodes | 5 to 4 nodes |\n|---|---|---|---|");
    let names = [
        "Duration",
        "Longest pause during the change",
        "Longest pause without a change",
        "p99, during / without",
        "Requests, during / without",
        "Data moved",
        "Minimum",
        "Moved against the minimum",
        "Partition copies, planned / minimum",
    ];
    for (row, name) in names.into_iter().enumerate() {
        println!(
            "| {name} | {} | {} | {} |",
            three[row], five[row], four[row]
        );
    }
}
