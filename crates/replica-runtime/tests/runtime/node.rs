//! Tests of `Node` through its public API, over loopback TCP.

mod atomic;
mod backends;
mod departures;
mod expiry;
mod gossip;
mod joining;
mod large_cluster;
mod lattices;
mod layouts;
mod local_reads;
mod overload;
mod panics;
mod partitions;
mod presets;
mod requests;
mod restores;
mod rows;
mod safety;
mod scenarios;
mod sharing;
mod sizes;
mod slow_links;
mod starting;
mod stopping;
mod stores;
mod subscriptions;
mod tables;
mod unchanged;
mod versions;
mod visits;

use replica_runtime::disk::StoreSettings;
use replica_runtime::testing::Cluster;
use replica_runtime::{Builder, JoinError, LastWriterWins, Node, StartError, Value};
use std::path::Path;
use std::time::{Duration, Instant};

type Text = LastWriterWins<String>;

type TestResult = Result<(), Box<dyn std::error::Error>>;

/// No condition takes this long to come true unless it never does.
const LIMIT: Duration = Duration::from_secs(90);

/// A time to live that no test outlasts.
const HOUR: Duration = Duration::from_secs(3_600);

/// Gives requests enough time on a busy machine.
fn patient(_: u32, builder: Builder) -> Builder {
    builder.configure(|config| config.request_timeout_ms = 60_000)
}

/// Gives each node a directory under `root`.
fn on_disk(root: &Path) -> impl Fn(u32, Builder) -> Builder + use<> {
    let root = root.to_owned();
    let settings = StoreSettings {
        reserve_bytes: 0,
        ..StoreSettings::DEFAULT
    };
    move |id, builder| {
        patient(id, builder)
            .data_dir(root.join(id.to_string()))
            .store_settings(settings)
    }
}

/// Stops all three nodes, starts them from their disks, and then stops node 3.
async fn restart_all_but_node_3<V: Value>(cluster: &mut Cluster<V>) {
    for id in 1..=3 {
        cluster.stop(id).await;
    }
    for id in 1..=3 {
        cluster.restart(id).await;
    }
    for node in cluster.nodes() {
        node.ready().await.expect("it restarts");
        until_reaches(node, 2).await;
    }
    cluster.stop(3).await;
    for node in cluster.nodes() {
        until_reaches(node, 1).await;
    }
}

pub(crate) async fn until(mut is_true: impl AsyncFnMut() -> bool) {
    let start = Instant::now();
    while !is_true().await {
        assert!(start.elapsed() < LIMIT, "the condition has not come true");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Waits until `node` reaches exactly `peers` of its peers.
async fn until_reaches<V: Value>(node: &Node<V>, peers: usize) {
    until(async || {
        node.status()
            .peers
            .iter()
            .filter(|peer| peer.is_reachable)
            .count()
            == peers
    })
    .await;
}

fn join_error(started: Result<Node<Text>, StartError>) -> JoinError {
    match started {
        Err(StartError::Join(error)) => error,
        other => panic!("expected an error from joining, but got {other:?}"),
    }
}

fn text(text: &str) -> String {
    text.to_owned()
}
