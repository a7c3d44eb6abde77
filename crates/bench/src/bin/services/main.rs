//! Measures what a service pays for its gossip nodes, each in a process of its own.
//!
//! `services [NAME]` runs the rows whose names start with `NAME`. `KEYS` sets the number of keys that
//! come and go, and `NODES` their nodes. Bytes are those of the loopback interface, so nothing else may
//! use that.
//!
//! A full run takes hours. To select rows, append `-- NAME` to this command:
//!
//! ```sh
//! cargo run --release --manifest-path crates/bench/Cargo.toml \
//!     --no-default-features --features services --bin services
//! ```

#[path = "../../alloc.rs"]
#[expect(dead_code, reason = "this program needs only the live bytes")]
mod alloc;
mod cluster;
mod node;

use std::error::Error;
use std::fs::DirEntry;
use std::time::Duration;

use cluster::{Cluster, traffic_of};

type Result<T = ()> = std::result::Result<T, Box<dyn Error>>;

/// The work that leaves no live key, as commands of [`node`].
const LIVES: [&str; 6] = [
    "lww-deleted",
    "lww-expired",
    "edits-expired",
    "table-expired",
    "siblings-deleted",
    "lattice-deleted",
];

/// The time in which an event leaves the log, with a margin.
const TRIMMED: Duration = Duration::from_secs(70);

fn main() -> Result {
    let args: Vec<String> = std::env::args().skip(1).collect();
    if let [role, grace_s, directory, seeds @ ..] = &args[..]
        && role == "node"
    {
        return node::serve(Duration::from_secs(grace_s.parse()?), directory, seeds);
    }
    let is_chosen = |name: &str| name.starts_with(args.first().map_or("", String::as_str));
    let keys = std::env::var("KEYS").map_or(Ok(1_000_000), |it| it.parse())?;
    let nodes = std::env::var("NODES").map_or(Ok(5), |it| it.parse())?;
    for life in LIVES
        .into_iter()
        .chain(["lww-overwritten"])
        .filter(|it| is_chosen(it))
    {
        leftovers(life, keys, nodes)?;
    }
    let rows = [
        ("sweeps", sweeps as fn() -> Result),
        ("idle", idle),
        ("counter", counter),
        ("watch", watch),
    ];
    rows.into_iter()
        .filter(|(name, _)| is_chosen(name))
        .try_for_each(|(_, row)| row())
}

/// Prints how much the nodes have grown by `keys` keys that have gone. The second has a directory.
fn leftovers(life: &str, keys: u64, nodes: u64) -> Result {
    let directory = tempfile::tempdir()?;
    let mut cluster = Cluster::start(1, 2)?;
    cluster.add(directory.path().to_str().ok_or("the path is not UTF-8")?)?;
    (2..nodes).try_for_each(|_| cluster.add(""))?;
    cluster.ask_all(&format!("{life} 0 0"))?;
    let sizes = || -> Result<Vec<_>> {
        let size = |file: DirEntry| Ok((file.file_name(), file.metadata()?.len()));
        std::fs::read_dir(directory.path())?
            .map(|file| size(file?))
            .collect()
    };
    let empty = sizes()?;
    cluster.ask_all("grown")?;
    let batch = 5_000_u64.div_ceil(nodes);
    for first in (0..keys).step_by((batch * nodes) as usize) {
        cluster.ask_each(|index| format!("{life} {} {batch}", first + index * batch))?;
    }
    let live = if life == "lww-overwritten" { 100 } else { 0 };
    while cluster.ask_all("keys")?.iter().any(|it| *it != live) {
        std::thread::sleep(Duration::from_secs(1));
    }
    std::thread::sleep(TRIMMED);
    let heap_bytes = cluster.ask_all("grown")?;
    println!("{life}, {keys} times: the heaps have grown by {heap_bytes:?} B");
    println!("  files before: {empty:?}\n  files after: {:?}", sizes()?);
    Ok(())
}

fn sweeps() -> Result {
    let period = Duration::from_secs(20);
    let mut cluster = Cluster::start(30, period.as_secs())?;
    cluster.ask_all("lww-put 0 0")?;
    std::thread::sleep(period);
    let mut cost_of = |work: Option<&str>| -> Result<(i64, u64)> {
        let events = cluster.ask(0, "events")?;
        let (bytes, _) = traffic_of(period, || {
            for key in work.iter().flat_map(|_| 0..1_200) {
                cluster.ask(key % 30, &format!("{} {key} 1", work.unwrap_or_default()))?;
                std::thread::sleep(Duration::from_millis(10));
            }
            Ok(())
        })?;
        Ok((cluster.ask(0, "events")? - events, bytes))
    };
    let idle = cost_of(None)?;
    cost_of(Some("lww-put"))?;
    let deletes = cost_of(Some("lww-delete"))?;
    let sweeps = cost_of(None)?;
    let left = cluster.ask(0, "keys")?;
    println!(
        "sweeps, events and bytes: idle {idle:?}, deletes {deletes:?}, sweeps {sweeps:?}, {left} keys left"
    );
    Ok(())
}

fn idle() -> Result {
    for nodes in [5, 30] {
        let mut cluster = Cluster::start(nodes, 3_600)?;
        for collections in [0, 19] {
            cluster.ask_all(&format!("open 0 {collections}"))?;
            std::thread::sleep(Duration::from_secs(25));
            let traffic = traffic_of(Duration::from_secs(10), || Ok(()))?;
            println!(
                "idle, {nodes} nodes, {} collections: {traffic:?} bytes and packets in 10 s",
                collections + 1
            );
        }
    }
    Ok(())
}

fn counter() -> Result {
    for writers in [0, 500] {
        let mut cluster = Cluster::start(5, 3_600)?;
        cluster.ask_all("hit 0 1")?;
        cluster.ask(0, &format!("visit 0 {writers}"))?;
        let period = Duration::from_secs(10);
        let mut hit = || {
            (0..180).try_for_each(|number| {
                std::thread::sleep(Duration::from_millis(50));
                cluster.ask(number % 5, "hit 0 1").map(drop)
            })
        };
        traffic_of(3 * period, &mut hit)?;
        let (idle, _) = traffic_of(period, || Ok(()))?;
        let (busy, _) = traffic_of(period, hit)?;
        println!(
            "counter of {writers} former writers: {} B for each hit",
            busy.saturating_sub(idle) / 180
        );
    }
    Ok(())
}

fn watch() -> Result {
    for keys in [1_000, 100_000] {
        let mut cluster = Cluster::start(1, 3_600)?;
        cluster.ask(0, &format!("lww-put 0 {keys}"))?;
        let nanoseconds = cluster.ask(0, &format!("watch {keys} 50000"))?;
        println!("watch of {keys} keys: {nanoseconds} ns for a put, its wake-up and a read");
    }
    Ok(())
}
