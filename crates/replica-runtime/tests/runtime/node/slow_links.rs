//! An empty node that catches up over a slow link.
//!
//! A pause of the process makes a request time out, which repeats up to 1 MiB. Only the ignored
//! tests, which run alone, therefore limit the copies. The simulator's tests do so in virtual time.

use futures_util::{StreamExt as _, stream};
use replica_runtime::testing::Cluster;
use replica_runtime::{Builder, Level, NodeState, Value};
use std::net::TcpListener;
use std::time::{Duration, Instant};
use system_tests::link::Link;
use tokio::time::sleep;

use crate::node::{LIMIT, Text, patient, text, until};

const KEY_BYTES: usize = 16;

/// One Mbit/s in bytes per second.
const MBIT: u32 = 125_000;

/// Starts a cluster whose last node receives everything through `link`.
pub(super) async fn cluster_with_link<V: Value>(
    nodes: u32,
    link: &Link,
    configure: fn(Builder) -> Builder,
) -> Cluster<V> {
    let bind = |_| TcpListener::bind("127.0.0.1:0").expect("a port");
    let listeners: Vec<_> = (0..nodes).map(bind).collect();
    let mut addresses: Vec<_> = listeners.iter().flat_map(TcpListener::local_addr).collect();
    let last = addresses.last_mut().expect("a node");
    *last = link.to(*last);

    Cluster::start_with(nodes, move |id, builder| {
        let index = id as usize - 1;
        configure(builder)
            .listener(listeners[index].try_clone().expect("a socket"))
            .advertise(addresses[index])
            .peers((1..).zip(&addresses))
    })
    .await
}

/// A cluster and its data.
struct Case {
    nodes: u32,
    configure: fn(Builder) -> Builder,
    keys: usize,
    value_bytes: usize,
    max_copies: f64,
}

impl Case {
    fn quorum(keys: usize, value_bytes: usize) -> Self {
        Self {
            nodes: 3,
            configure: |builder| builder,
            keys,
            value_bytes,
            max_copies: 1.5,
        }
    }

    fn gossip(keys: usize, value_bytes: usize) -> Self {
        Self {
            nodes: 6,
            configure: |builder| builder.gossip(5),
            ..Self::quorum(keys, value_bytes)
        }
    }

    fn entry(&self, number: usize) -> (String, String) {
        let key = format!("{number:0KEY_BYTES$}");
        let value = key.repeat(self.value_bytes / KEY_BYTES);
        (key, value)
    }

    /// Writes the data through all nodes, and waits until each node has all of it.
    async fn fill(&self, cluster: &Cluster<Text>) {
        let put = async |number| {
            let (key, value) = self.entry(number);
            let node = cluster.node(number as u32 % self.nodes + 1);
            node.put(key, &value).await.expect("a write");
        };
        stream::iter(0..self.keys)
            .for_each_concurrent(64, put)
            .await;
        until(async || cluster.nodes().all(|node| node.status().keys == self.keys)).await;
    }

    /// Restarts the last node without its data, and checks what it receives.
    async fn assert_catches_up(self, bytes_per_second: u32) {
        let link = Link::default();
        let mut cluster = cluster_with_link(self.nodes, &link, self.configure).await;
        self.fill(&cluster).await;
        cluster.stop(self.nodes).await;
        link.limit(bytes_per_second);
        cluster.restart(self.nodes).await;

        let empty = cluster.node(self.nodes);
        let copy_bytes = self.keys * (KEY_BYTES + self.value_bytes);
        let copies = || link.carried_bytes() as f64 / copy_bytes as f64;
        let started = Instant::now();
        let mut was_catching_up = false;
        for other in (1..self.nodes).cycle() {
            let put = cluster.node(other).put("meanwhile", &text("v"));
            put.await.expect("the other nodes serve requests");
            let status = empty.status();
            was_catching_up |= status.is_catching_up;
            if status.state == NodeState::Up && status.keys > self.keys {
                break;
            }
            let is_hopeful = copies() <= self.max_copies && started.elapsed() < 2 * LIMIT;
            assert!(is_hopeful, "{:.2} copies: {status:?}", copies());
            sleep(Duration::from_millis(100)).await;
        }
        let elapsed = started.elapsed();

        for (key, value) in (0..self.keys).map(|number| self.entry(number)) {
            assert_eq!(empty.get(key).level(Level::One).await, Ok(Some(value)));
        }
        // Further copies may still wait for the link.
        until(async || {
            let before = link.carried_bytes();
            sleep(Duration::from_millis(500)).await;
            link.carried_bytes() - before < bytes_per_second as usize / 10
        })
        .await;
        println!(
            "{:.2} copies in {elapsed:.1?} at {bytes_per_second} B/s",
            copies()
        );
        assert!(
            copies() <= self.max_copies,
            "{:.2} copies: {:?}",
            copies(),
            empty.status()
        );

        assert!(was_catching_up);
        until(async || !empty.status().is_catching_up).await;
        let status = empty.status();
        assert!(status.fetched_new_bytes >= copy_bytes as u64, "{status:?}");
        let repeated = status.fetched_duplicate_bytes as f64 / status.fetched_new_bytes as f64;
        assert!(1.0 + repeated <= self.max_copies, "{status:?}");
        cluster.shutdown().await;
    }
}

#[tokio::test]
async fn empty_gossip_node_catches_up() {
    let case = Case {
        configure: |builder| patient(0, builder.gossip(5)),
        max_copies: f64::INFINITY,
        ..Case::gossip(300, 8_000)
    };
    case.assert_catches_up(10 * MBIT).await;
}

#[tokio::test]
async fn empty_quorum_node_catches_up() {
    let case = Case {
        configure: |builder| patient(0, builder),
        max_copies: f64::INFINITY,
        ..Case::quorum(120, 8_000)
    };
    case.assert_catches_up(2 * MBIT).await;
}

#[tokio::test]
#[ignore = "needs an idle machine"]
async fn empty_node_receives_about_one_copy_of_large_values() {
    Case::gossip(300, 8_000).assert_catches_up(10 * MBIT).await;
    Case::quorum(120, 8_000).assert_catches_up(2 * MBIT).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "sends 100 MB over a slow link"]
async fn empty_gossip_node_receives_about_one_copy_of_100_000_keys() {
    Case::gossip(100_000, 1_024)
        .assert_catches_up(50 * MBIT)
        .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "waits for slow links"]
async fn empty_gossip_node_receives_about_one_copy_at_2_and_10_mbit() {
    Case::gossip(4_000, 1_024).assert_catches_up(2 * MBIT).await;
    Case::gossip(20_000, 1_024)
        .assert_catches_up(10 * MBIT)
        .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "sends 4 MB at 250 KB/s"]
async fn empty_quorum_node_receives_about_one_copy_of_50_000_keys() {
    Case::quorum(50_000, 64).assert_catches_up(2 * MBIT).await;
}
