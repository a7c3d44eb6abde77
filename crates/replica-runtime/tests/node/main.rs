//! Tests of `Node` through its public API, over loopback TCP.

mod backends;
mod lattices;
mod requests;
mod starting;
mod stores;

use replica_runtime::disk::StoreSettings;
use replica_runtime::{Builder, LastWriterWins, Node, Value};
use std::path::Path;
use std::time::{Duration, Instant};

type Text = LastWriterWins<String>;

/// No condition takes this long to come true unless it never does.
const LIMIT: Duration = Duration::from_secs(90);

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

async fn until(mut is_true: impl AsyncFnMut() -> bool) {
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

fn text(text: &str) -> String {
    text.to_owned()
}
