//! A node that has lost its disk and catches up over a slow link.

use replicad::client::{Client, Value};
use std::time::{Duration, Instant};
use std::{fs, thread};
use system_tests::link::Link;

use super::limits::{assert_contains, http_get};
use super::{Cluster, append, text};
use crate::common::{free_ports, runtime, until};

const KEY_BYTES: usize = 16;

/// One Mbit/s in bytes per second.
const MBIT: u32 = 125_000;

/// Keeps [`Cluster::of`] from extending the request timeout.
pub(super) const DEFAULT_SETTINGS: &str = "[timeouts]\n";

/// Configures a cluster whose last node receives everything from its peers through `link`.
pub(super) fn cluster_with_link(nodes: usize, link: &Link, settings: &str) -> Cluster {
    let cluster = Cluster::of(nodes, settings);
    let read = |node| fs::read_to_string(cluster.config(node)).expect("a file");
    let last = read(nodes - 1);
    let direct = last.lines().find_map(|line| line.strip_prefix("peers = "));
    let direct = direct.expect("a peer address").trim_matches('"');
    let proxy = link.to(direct.parse().expect("an address"));

    for node in 0..nodes {
        let config = read(node).replace(
            &format!("address = \"{direct}\""),
            &format!("address = \"{proxy}\""),
        );
        fs::write(cluster.config(node), config).expect("a file");
    }
    cluster
}

/// Writes `keys` values through the first node.
async fn fill(cluster: &Cluster, keys: usize, value_bytes: usize) {
    const PIPELINE: usize = 100;
    let mut client = Client::connect(cluster.port(0)).await.expect("it listens");
    for first in (0..keys).step_by(PIPELINE) {
        let numbers = first..keys.min(first + PIPELINE);
        for number in numbers.clone() {
            let key = format!("{number:0KEY_BYTES$}");
            let value = key.repeat(value_bytes / KEY_BYTES);
            client.queue(&[b"SET", key.as_bytes(), value.as_bytes()]);
        }
        for _ in numbers {
            assert_eq!(client.receive().await.expect("a reply"), text("OK"));
        }
    }
}

/// Returns a numeric field of the last node's `INFO`, or `None` if the node does not reply.
fn info(cluster: &Cluster, field: &str) -> Option<usize> {
    let Value::Bytes(info) = cluster.ask(2, &[b"INFO", b"node"])? else {
        return None;
    };
    let info = String::from_utf8_lossy(&info);
    let value = info
        .lines()
        .find_map(|line| line.strip_prefix(field)?.strip_prefix(':'));
    Some(value.expect("the field exists").parse().expect("a number"))
}

/// Restarts the last of three nodes without its data, and checks what it receives.
fn assert_catches_up(
    settings: &str,
    keys: usize,
    value_bytes: usize,
    bytes_per_second: u32,
    max_copies: f64,
) {
    let link = Link::default();
    let mut cluster = cluster_with_link(3, &link, settings).begin();
    runtime().block_on(fill(&cluster, keys, value_bytes));
    cluster.until_equal();
    cluster.kill(2);
    fs::remove_dir_all(cluster.data(2)).expect("a directory");
    link.limit(bytes_per_second);
    let metrics = free_ports();
    append(
        &cluster.config(2),
        &format!("[metrics]\nlisten = \"127.0.0.1:{metrics}\"\n"),
    );
    cluster.start(2);
    until(|| info(&cluster, "catching_up") == Some(1));
    assert_contains(http_get(metrics, "/metrics"), "replicad_catching_up 1.0");

    let copy_bytes = keys * (KEY_BYTES + value_bytes);
    let copies = || link.carried_bytes() as f64 / copy_bytes as f64;
    let started = Instant::now();
    for other in (0..2).cycle() {
        assert_eq!(
            cluster.ask(other, &[b"SET", b"meanwhile", b"v"]),
            Some(text("OK"))
        );
        if cluster.ask(2, &[b"DBSIZE"]) == Some(Value::Integer(keys as i64 + 1)) {
            break;
        }
        let is_hopeful = copies() <= max_copies && started.elapsed() < Duration::from_secs(180);
        assert!(
            is_hopeful,
            "{:.2} copies: {:?}",
            copies(),
            cluster.ask(2, &[b"INFO", b"node", b"keyspace"])
        );
        thread::sleep(Duration::from_millis(100));
    }
    let elapsed = started.elapsed();

    cluster.until_equal();
    // Further copies may still wait for the link.
    until(|| {
        let before = link.carried_bytes();
        thread::sleep(Duration::from_millis(500));
        link.carried_bytes() - before < bytes_per_second as usize / 10
    });
    println!(
        "{:.2} copies in {elapsed:.1?} at {bytes_per_second} B/s",
        copies()
    );
    assert!(copies() <= max_copies, "{:.2} copies", copies());

    until(|| info(&cluster, "catching_up") == Some(0));
    assert!(info(&cluster, "fetched_new_bytes") >= Some(copy_bytes));
    let repeated = info(&cluster, "fetched_duplicate_bytes").expect("a reply");
    assert!(1.0 + repeated as f64 / copy_bytes as f64 <= max_copies);
    let metrics = http_get(metrics, "/metrics");
    for sample in [
        "catching_up 0",
        "fetched_new_bytes_total{",
        "fetched_duplicate_bytes_total{",
    ] {
        assert_contains(&metrics, sample);
    }
}

#[test]
fn node_that_lost_its_disk_catches_up() {
    let patient = "[timeouts]\nrequest_ms = 60000\ndead_ms = 60000\n";
    // On a busy machine, a request can time out and repeat its entries.
    assert_catches_up(patient, 120, 8_000, 2 * MBIT, f64::INFINITY);
}

#[test]
#[ignore = "waits for slow links"]
fn node_that_lost_its_disk_receives_about_one_copy_at_2_10_and_50_mbit() {
    for (keys, mbit) in [(4_000, 2), (20_000, 10), (100_000, 50)] {
        assert_catches_up(DEFAULT_SETTINGS, keys, 1_024, mbit * MBIT, 1.5);
    }
    assert_catches_up(DEFAULT_SETTINGS, 120, 8_000, 2 * MBIT, 1.5);
}
