//! What strikes a cluster, and how it is mended.

use rand::RngExt as _;
use rand::rngs::ChaCha8Rng;
use redis::{RedisResult, Value};
use std::fs::OpenOptions;
use std::io::Write as _;
use std::path::Path;
use std::time::Duration;

use crate::cluster::{Cluster, Plan, until};
use crate::common::sample;
use crate::talk::{Shown, get, put};

/// A fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    /// `kill -9`.
    Kill,
    /// A proper stop.
    Stop,
    /// `kill -STOP`, and later `kill -CONT`.
    Pause,
    /// A node and another get nothing from each other.
    Cut,
    /// A node gets nothing from another, which gets everything.
    CutOneWay,
    /// A node and all others get nothing from each other.
    Isolate,
    /// A node loses a part of all packets.
    Lose,
    /// What a node sends is slow.
    Slow,
    /// What others send to a node comes late.
    Delay,
    /// A node's clock jumps, and later jumps back.
    Clock,
    /// Bits of a store change while its node is stopped.
    Flip,
    /// A store or its log is cut short while its node is down.
    Tear,
    /// A node loses its store.
    Wipe,
    /// A node loses its whole data directory.
    WipeAll,
    /// A node's disk is full.
    Fill,
}

/// A file that takes the room of a disk.
const FILLER: &str = "filler";

impl Fault {
    /// Strikes a node.
    pub(crate) fn strike(self, cluster: &mut Cluster, node: u32, rng: &mut ChaCha8Rng) {
        let others: Vec<u32> = cluster.nodes().filter(|other| *other != node).collect();
        let other = others[rng.random_range(0..others.len())];
        match self {
            Self::Kill | Self::Tear | Self::Wipe | Self::WipeAll => cluster.kill(node),
            Self::Stop | Self::Flip => cluster.stop(node),
            Self::Pause => cluster.signal(node, "STOP"),
            Self::Cut => {
                cluster.cut(node, other);
                cluster.cut(other, node);
            }
            Self::CutOneWay => cluster.cut(other, node),
            Self::Isolate => {
                for other in others {
                    cluster.cut(node, other);
                    cluster.cut(other, node);
                }
            }
            Self::Lose => cluster.lose(node, 0.2),
            Self::Slow => cluster.slow_down(node),
            Self::Delay => cluster.relay(node).set_delay(rng.random_range(20..1_000)),
            Self::Clock => cluster.set_clock(node, rng.random_range(-30..=30)),
            Self::Fill => fill(&cluster.disk(node).join(FILLER)),
        }
        let data = cluster.data(node);
        match self {
            Self::Flip => flip(&data.join("store"), rng),
            Self::Tear if data.join("store.log").exists() && rng.random() => {
                tear(&data.join("store.log"), rng);
            }
            Self::Tear => tear(&data.join("store"), rng),
            Self::Wipe => std::fs::remove_file(data.join("store")).expect("the store is there"),
            Self::WipeAll => std::fs::remove_dir_all(data).expect("the data is there"),
            _ => {}
        }
    }

    /// Ends the fault.
    pub(crate) fn mend(self, cluster: &mut Cluster, node: u32) {
        match self {
            Self::Kill | Self::Tear | Self::Wipe | Self::WipeAll | Self::Stop | Self::Flip => {
                cluster.start(node);
            }
            Self::Pause => cluster.signal(node, "CONT"),
            Self::Cut | Self::CutOneWay | Self::Isolate | Self::Lose | Self::Slow => cluster.heal(),
            Self::Delay => cluster.relay(node).set_delay(0),
            Self::Clock => cluster.set_clock(node, 0),
            Self::Fill => {
                std::fs::remove_file(cluster.disk(node).join(FILLER)).expect("the filler is there");
            }
        }
    }

    /// How long the fault lasts. Of those that leave connections open one in three outlasts them, and the deadlines of requests.
    pub(crate) fn duration(self, rng: &mut ChaCha8Rng) -> Duration {
        let is_silent = matches!(
            self,
            Self::Pause | Self::Cut | Self::CutOneWay | Self::Isolate | Self::Delay
        );
        Duration::from_millis(if is_silent && rng.random_ratio(1, 3) {
            rng.random_range(2_000..5_000)
        } else {
            rng.random_range(100..800)
        })
    }

    /// Removes what a damaged store has left behind: after four of them a node asks for an operator.
    pub(crate) fn clean_up(cluster: &Cluster, node: u32) -> usize {
        let files = std::fs::read_dir(cluster.data(node)).expect("a data directory");
        let names = files.map(|file| file.expect("an entry").path());
        let damaged = names.filter(|path| path.to_string_lossy().contains("store.damaged-"));
        let damaged: Vec<_> = damaged.collect();
        for path in &damaged {
            std::fs::remove_file(path).expect("the file is removed");
        }
        let is_store = |path: &&std::path::PathBuf| path.extension().is_some_and(|it| it != "log");
        damaged.iter().filter(is_store).count()
    }
}

/// Whoever fills a disk takes all of it. The node refuses writes by name and goes on serving reads, which bring it what others have
/// written; with room again it takes writes by itself.
pub(crate) fn a_full_disk_refuses_writes_and_serves_reads() {
    let mut cluster = Cluster::begun(Plan::with_disks());
    let write = |cluster: &Cluster, node: u32, key: &str, value: u32| -> RedisResult<i64> {
        cluster.ask(node, &put(key, &value.to_string(), "QUORUM"))
    };
    write(&cluster, 1, "k", 0).expect("there is room");
    let filler = cluster.disk(1).join(FILLER);
    fill(&filler);
    until("the node refuses", || {
        let written = write(&cluster, 1, "k", 1);
        written.is_err_and(|refusal| refusal.code() == Some("NOROOM"))
    });
    for n in 0..sample(60_u32, 300) {
        let key = format!("elsewhere-{n}");
        write(&cluster, 2, &key, n).expect("the others take it");
        let read: Value = cluster.ask(1, &get(&key, "QUORUM")).expect("it serves");
        let shown = Shown::read(read).expect("an answer of R.GET");
        assert_eq!(shown.values, [n.to_string()]);
        // Whoever has filled the disk tries again.
        fill(&filler);
    }
    std::fs::remove_file(filler).expect("the filler is there");
    until("the node takes writes again", || {
        write(&cluster, 1, "k", 2).is_ok()
    });
    cluster.until_equal();
    cluster.check_health();
}

/// How many bits of a store change: so many that some are of what it holds, and not of what it has given up.
const FLIPS: usize = 40;

/// The length of the pieces of which a store is made.
const PAGE: usize = 4096;

/// Changes bits in the pages that hold anything.
fn flip(path: &Path, rng: &mut ChaCha8Rng) {
    let mut store = std::fs::read(path).expect("the store");
    let is_used = |page: &[u8]| page.iter().any(|byte| *byte != 0);
    let pages = store.chunks(PAGE).enumerate();
    let used: Vec<usize> = pages
        .filter(|(_, page)| is_used(page))
        .map(|(i, _)| i)
        .collect();
    for _ in 0..FLIPS {
        let page = used[rng.random_range(0..used.len())] * PAGE;
        let end = store.len().min(page + PAGE);
        let at = rng.random_range(page..end);
        let bit = rng.random_range(0..8);
        store[at] ^= 1 << bit;
    }
    std::fs::write(path, store).expect("the store is written");
}

/// Cuts the file off at a random place.
fn tear(path: &Path, rng: &mut ChaCha8Rng) {
    let file = OpenOptions::new()
        .write(true)
        .open(path)
        .expect("the store");
    let length = file.metadata().expect("the store").len();
    file.set_len(rng.random_range(0..length))
        .expect("a shorter file");
}

/// Takes all room that is left.
fn fill(path: &Path) {
    let file = OpenOptions::new().create(true).append(true).open(path);
    let mut file = file.expect("a file");
    let block = [7; 4096];
    while file.write_all(&block).is_ok() {}
}
