//! Costly work on one document, and its effect on other documents and on its own connection.
//!
//! These tests run on one worker thread, so costly work on a worker would stop everything.

use crdt::AddWinsSet;
use crdt::causal::Digest;
use crdt::document::cluster::internal::{Bytes, Entry, Open, Syncable as _, ToDevice, ToNode};
use crdt::encoding::Shape;
use replica_runtime::sync::Access;
use replica_runtime::{Documents, Node};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::future::pending;
use std::sync::Mutex;
#[cfg(target_os = "linux")]
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

use crate::support::*;

type Values = AddWinsSet<Slow>;

/// A value whose encoding and decoding wait while an [`Obstacle`] has its name.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(from = "(String, String)", into = "(String, String)")]
struct Slow {
    name: String,
    padding: String,
}

/// The end of each obstacle, and whether a thread has run into it.
static OBSTACLES: Mutex<BTreeMap<&str, (Instant, bool)>> = Mutex::new(BTreeMap::new());

/// The value whose next use takes at least three seconds of processor time, if the flag is set.
#[cfg(target_os = "linux")]
const COSTLY: &str = "costly";
#[cfg(target_os = "linux")]
static IS_COSTLY: AtomicBool = AtomicBool::new(false);

/// Blocks the threads that handle a [`Slow`] value, until it is dropped or its time is up.
struct Obstacle(&'static str);

impl Obstacle {
    /// Returns an obstacle whose time is up only if it has blocked the test itself.
    fn lasting(name: &'static str) -> Self {
        let end = Instant::now() + Duration::from_secs(50);
        OBSTACLES.lock().unwrap().insert(name, (end, false));
        Self(name)
    }

    fn is_blocking(&self) -> bool {
        let (end, is_hit) = OBSTACLES.lock().unwrap()[self.0];
        is_hit && Instant::now() < end
    }

    fn pass(name: &str) {
        #[cfg(target_os = "linux")]
        if name == COSTLY && IS_COSTLY.swap(false, Relaxed) {
            use rustix::time::{ClockId, clock_gettime};
            let seconds = || clock_gettime(ClockId::ThreadCPUTime).tv_sec;
            let end = seconds() + 4;
            while seconds() < end {}
        }
        loop {
            match OBSTACLES.lock().unwrap().get_mut(name) {
                Some((end, is_hit)) if Instant::now() < *end => *is_hit = true,
                _ => return,
            }
            thread::sleep(Duration::from_millis(5));
        }
    }
}

impl Drop for Obstacle {
    fn drop(&mut self) {
        OBSTACLES.lock().unwrap().remove(self.0);
    }
}

impl Shape for Slow {
    const SHAPE: u32 = 1;
}

impl From<(String, String)> for Slow {
    fn from((name, padding): (String, String)) -> Self {
        Obstacle::pass(&name);
        Self { name, padding }
    }
}

impl From<Slow> for (String, String) {
    fn from(value: Slow) -> Self {
        Obstacle::pass(&value.name);
        (value.name, value.padding)
    }
}

#[tokio::test]
async fn long_change_delays_neither_other_documents_nor_replication() -> TestResult {
    let cluster = cluster(3).await;
    let endpoint = serve_values(cluster.node(1));
    let mut writer = RawSocket::open_with(&endpoint, &open_values("values/busy")).await;
    let mut member = RawSocket::open_with(&endpoint, &open_values("values/busy")).await;
    let leaver = RawSocket::open_with(&endpoint, &open_values("values/busy")).await;
    let change = ToNode::Change(1, addition(1, "long change", 100_000));
    let obstacle = Obstacle::lasting("long change");
    writer.send(1, &change).await;
    until(|| obstacle.is_blocking()).await;

    drop(leaver);
    member.send(1, &ToNode::Presence(Entry::default())).await;
    member.send(1, &ToNode::Change(1, addition(2, "", 0))).await;
    member.send(2, &open_request(NAME, "write")).await;
    assert_matches!(member.receive().await, (2, ToDevice::Opened { .. }));
    let reply = member.change(2, 1, delta(1, "!")).await;
    assert_eq!(reply, ToDevice::Stored(1));
    assert!(read(cluster.node(2), NAME).await?.contains('!'));
    assert_matches!(
        writer.receive_any().bounded().await.1,
        ToDevice::Ping { .. }
    );
    assert!(obstacle.is_blocking());

    drop(obstacle);
    while writer.receive().await.1 != ToDevice::Stored(1) {}
    while member.receive().await != (1, ToDevice::Stored(1)) {}
    Ok(())
}

#[tokio::test]
async fn keystroke_in_a_large_document_waits_neither_for_decoders_nor_for_catch_ups() -> TestResult
{
    let cluster = cluster_with(1, |_, it| it.configure(|it| it.max_value_bytes = 8 << 20)).await;
    let node = cluster.node(1);
    let endpoint = serve_values(node);
    let fill = async |name: &str, value| {
        let values = node.document::<Values>(name);
        values.change(|it| it.add(slow(value, 3 << 20))).await
    };
    fill("values/typed", "").await?;
    let mut typist = RawSocket::open_with(&endpoint, &open_values("values/typed")).await;
    let mut others = Vec::new();
    for core in 0..thread::available_parallelism()?.get() {
        let name = format!("values/written/{core}");
        let writer = RawSocket::open_with(&endpoint, &open_values(&name)).await;
        others.push((writer, ToNode::Change(1, addition(1, "input", 100_000))));
        let name = format!("values/read/{core}");
        fill(&name, "catch-up").await?;
        others.push((RawSocket::connect(&endpoint).await, open_values(&name)));
    }
    let obstacles = ["input", "catch-up"].map(Obstacle::lasting);
    for (raw, request) in &mut others {
        raw.send(1, request).await;
    }
    until(|| obstacles.iter().all(Obstacle::is_blocking)).await;
    let mut newcomer = RawSocket::connect(&endpoint).await;
    newcomer.send(1, &open_values("values/typed")).await;
    for number in 1..=3 {
        let reply = typist.change(1, number, addition(number, "", 0)).await;
        assert_eq!(reply, ToDevice::Stored(number));
    }
    assert!(obstacles.iter().all(Obstacle::is_blocking));
    drop(obstacles);
    assert_matches!(newcomer.receive().await.1, ToDevice::Opened { .. });
    Ok(())
}

/// Each such change copies its document, so they must not all run at once.
#[tokio::test]
async fn small_change_of_a_nearly_full_document_waits_for_a_decoder() -> TestResult {
    const LIMIT: usize = 3 << 20;
    let cluster = cluster_with(1, |_, it| it.configure(|it| it.max_value_bytes = LIMIT)).await;
    let node = cluster.node(1);
    let endpoint = serve_values(node);
    let full = node.document::<Values>("values/full");
    full.change(|it| it.add(slow("", LIMIT - 1_000))).await?;
    let mut typist = RawSocket::open_with(&endpoint, &open_values("values/full")).await;
    let change = ToNode::Change(1, addition(1, "decoder", 100_000));
    let obstacle = Obstacle::lasting("decoder");
    let mut writers = Vec::new();
    for core in 0..thread::available_parallelism()?.get() {
        let name = format!("values/{core}");
        let mut writer = RawSocket::open_with(&endpoint, &open_values(&name)).await;
        writer.send(1, &change).await;
        writers.push(writer);
    }
    until(|| obstacle.is_blocking()).await;
    // The writers' own heartbeats show that the node has all their changes.
    for writer in &mut writers {
        assert_matches!(
            writer.receive_any().bounded().await.1,
            ToDevice::Ping { .. }
        );
    }
    typist
        .send(1, &ToNode::Change(1, addition(1, "", 1_500)))
        .await;
    assert_matches!(
        typist.receive_any().bounded().await.1,
        ToDevice::Ping { .. }
    );
    drop(obstacle);
    assert_matches!(typist.receive().await.1, ToDevice::Refused(1, _));
    Ok(())
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn costly_open_delays_the_next_request_of_its_connection() -> TestResult {
    let cluster = cluster(1).await;
    let node = cluster.node(1);
    let endpoint = serve_values(node);
    let values = node.document::<Values>("values/1");
    values.change(|it| it.add(slow(COSTLY, 0))).await?;
    IS_COSTLY.store(true, Relaxed);
    let mut raw = RawSocket::open_with(&endpoint, &open_values("values/1")).await;
    raw.send(2, &open_request(NAME, "write")).await;
    let mut other = RawSocket::open(&endpoint).await;
    assert_eq!(other.change(1, 1, delta(1, "!")).await, ToDevice::Stored(1));
    for _ in 0..3 {
        assert_matches!(raw.receive_any().bounded().await.1, ToDevice::Ping { .. });
    }
    Ok(())
}

#[tokio::test]
async fn node_sends_extra_heartbeats_while_a_request_has_no_reply() -> TestResult {
    let mut cluster = cluster(2).await;
    let slow_hook = cluster.node(1).sync_server(|_| pending());
    let slow_hook = slow_hook.limits(|it| it.heartbeat = Duration::from_secs(3_600));
    let mut unauthorised = RawSocket::connect(&Endpoint::start(slow_hook)).await;
    unauthorised.send(1, &open_request(NAME, "")).await;
    let endpoint = serve_values(cluster.node(1));
    let mut sending = RawSocket::open(&endpoint).await;
    let change = ToNode::Change(1, delta(1, "!"));
    sending.send_bytes(&frame(1, &change)[..5]).await;
    let mut writing = RawSocket::open_with(&endpoint, &open_request("other", "")).await;
    let mut opening = RawSocket::connect(&endpoint).await;
    cluster.stop(2).await;
    writing.send(1, &change).await;
    opening.send(1, &open_request("further", "")).await;
    for mut raw in [unauthorised, sending, writing, opening] {
        for _ in 0..3 {
            assert_matches!(raw.receive_any().bounded().await.1, ToDevice::Ping { .. });
        }
    }
    Ok(())
}

#[tokio::test]
async fn node_sends_no_extra_heartbeat_once_it_has_replied() -> TestResult {
    let cluster = cluster(1).await;
    let mut raw = RawSocket::open(&serve_values(cluster.node(1))).await;
    assert_eq!(raw.change(1, 1, delta(1, "!")).await, ToDevice::Stored(1));
    assert_matches!(raw.change(1, 2, Bytes::new()).await, ToDevice::Refused(..));
    raw.send(1, &ToNode::Change(3, delta(2, "dropped"))).await;
    tokio::time::sleep(Duration::from_millis(1_500)).await;
    write(cluster.node(1), NAME, "?").await?;
    assert_matches!(raw.receive_any().bounded().await.1, ToDevice::Change(_));
    Ok(())
}

/// Serves notes and [`Values`] to everyone. Only the first heartbeat is a regular one.
fn serve_values(node: &Node<Documents>) -> Endpoint {
    let server = node.sync_server(async |_| Access::Write);
    let server = server.documents::<Note>("").documents::<Values>("values/");
    Endpoint::start(server.limits(|it| it.heartbeat = Duration::from_secs(3_600)))
}

fn open_values(name: &str) -> ToNode {
    ToNode::Open(Box::new(Open {
        token: String::new(),
        name: name.into(),
        shape: blank::<Values>(1).shape(),
        digest: Some(Digest::default()).into(),
    }))
}

fn slow(name: &str, bytes: usize) -> Slow {
    Slow {
        name: name.into(),
        padding: "x".repeat(bytes),
    }
}

/// Returns the delta in which a new handle adds a value.
fn addition(random: u64, name: &str, bytes: usize) -> Bytes {
    let mut values = blank::<Values>(random);
    values.change(|it| it.add(slow(name, bytes)));
    values.missing_from(&Digest::default()).unwrap().0
}
