//! A conformance suite for implementations of [`Transport`]. It applies to transports that detect
//! when a peer starts or stops.
//!
//! A transport may lose frames, so the checks resend a frame until it arrives.

use bytes::Bytes;
use replica::NodeId;
use replica::layout::Change;
use std::collections::BTreeSet;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use crate::net::{Frame, Handler, Transport};
use crate::node::{Builder, Node};
use crate::system::lock;
use crate::value::LastWriterWins;

/// No condition takes this long to come true unless it never does.
const LIMIT: Duration = Duration::from_secs(90);

/// The time between two looks at a condition.
const INTERVAL: Duration = Duration::from_millis(50);

/// The sizes of the test frames. The largest is more than any network packet holds.
const SIZES: [usize; 5] = [1, 100, 65_535, 65_537, 3 << 20];

type Text = LastWriterWins<String>;

/// Checks that a [`Transport`] implementation meets the trait's contract, using nodes with the IDs
/// 1 to 4.
///
/// `start` gets a node's ID, the IDs of the peers that the node lists, and its handler. It must
/// start the node's transport, and is called again whenever a check restarts a node.
///
/// # Panics
/// Panics with a description of the first check that fails.
pub async fn check<T: Transport>(
    start: impl Fn(NodeId, &[NodeId], Arc<dyn Handler>) -> io::Result<T> + Clone + Send + 'static,
) {
    let endpoint = |node: u32, peers: &[u32]| {
        let node = NodeId(node);
        let events = Arc::<Events>::default();
        let transport = start(node, &others(node, peers), events.clone());
        Endpoint {
            transport: Box::new(transport.expect("the transport starts")),
            node,
            events,
        }
    };
    check_frames(&endpoint).await;
    check_restart(&endpoint).await;
    check_unlisted_node(&endpoint).await;
    check_cluster(|id| {
        let start = start.clone();
        let start = move |handler| start(NodeId(id), &others(NodeId(id), &[1, 2, 3]), handler);
        let builder = Node::builder(id)
            .in_memory()
            .insecure()
            .transport(1..=3, start);
        builder.configure(|config| config.request_timeout_ms = 60_000)
    })
    .await;
}

/// Each frame arrives whole, with its true sender, and only at its addressee.
async fn check_frames(endpoint: &impl Fn(u32, &[u32]) -> Endpoint) {
    let [first, second, third] = [1, 2, 3].map(|node| endpoint(node, &[1, 2, 3]));
    for (from, to) in [(&first, &second), (&second, &first), (&third, &first)] {
        from.until_reachable(to.node, true).await;
        for size in SIZES {
            from.deliver(to, size).await;
        }
    }
    for node in [&first, &second, &third] {
        for (from, frame) in lock(&node.events.frames).iter() {
            let size = frame.len();
            let to = node.node;
            let is_intact = SIZES.contains(&size) && *frame == pattern(*from, to, size);
            assert!(is_intact, "{from} has not sent these {size} bytes to {to}");
        }
        node.transport.stop().await;
    }
}

/// A stopped peer is reported and delays no sender, and it is found again when it restarts.
async fn check_restart(endpoint: &impl Fn(u32, &[u32]) -> Endpoint) {
    let first = endpoint(1, &[1, 2]);
    for size in [1, 100] {
        let second = endpoint(2, &[1, 2]);
        first.until_reachable(second.node, true).await;
        second.until_reachable(first.node, true).await;
        first.deliver(&second, size).await;
        second.deliver(&first, size).await;
        second.transport.stop().await;
        second.transport.stop().await;
        second.transport.send(first.node, vec![0].into());
        first.until_reachable(second.node, false).await;
        let large = Bytes::from(vec![0; 1 << 20]);
        for to in [second.node, NodeId(4)].repeat(200) {
            first.transport.send(to, large.clone().into());
        }
    }
    first.transport.stop().await;
}

/// A node that is not in its peer's list exchanges frames with that peer.
async fn check_unlisted_node(endpoint: &impl Fn(u32, &[u32]) -> Endpoint) {
    let member = endpoint(1, &[1]);
    let guest = endpoint(4, &[1]);
    member.until_reachable(guest.node, true).await;
    guest.deliver(&member, 100).await;
    member.deliver(&guest, 100).await;
    member.transport.stop().await;
    guest.transport.stop().await;
}

/// A quorum cluster forms, serves without one node, restores that node's data, and grows.
async fn check_cluster(builder: impl Fn(u32) -> Builder) {
    let start = async |builder: Builder| {
        let node = builder.start::<Text>().await;
        node.expect("the node starts")
    };
    let ready = async |node: &Node<Text>| {
        let ready = tokio::time::timeout(LIMIT, node.ready()).await;
        ready.expect("a node is ready in time").expect("it starts");
        let peers = || node.status().peers.into_iter();
        let is_connected = || peers().all(|peer| peer.is_reachable);
        until("a node reaches all of its peers", is_connected).await;
    };
    let first = start(builder(1)).await;
    let second = start(builder(2)).await;
    let third = start(builder(3)).await;
    for node in [&first, &second, &third] {
        ready(node).await;
    }
    third.shutdown().await.expect("the other nodes take over");
    let value = "x".repeat(500_000);
    let written = first.put("key", &value).await;
    written.expect("two of three nodes accept a write");

    let third = start(builder(3)).await;
    ready(&third).await;
    let read = third.get("key").level(replica::Level::One).await;
    let is_restored = read.expect("a recovered node serves").as_ref() == Some(&value);
    assert!(is_restored, "a node has not recovered its data");

    let invitation = first.invite(4).expect("a member invites a new node");
    let fourth = start(builder(4).invitation(invitation)).await;
    ready(&fourth).await;
    let plan = first.plan(Change::new().replace(2, 4)).await;
    let plan = plan.expect("a connected node can be added");
    first.apply_plan(plan).await.expect("the nodes agree");
    let settled = tokio::time::timeout(LIMIT, first.settled()).await;
    settled.expect("the change ends").expect("the node runs");
    let read = fourth.get("key").await.expect("an added node serves");
    assert!(read == Some(value), "an added node lacks the data");
    for node in [first, second, third, fourth] {
        let _may_be_the_last = node.shutdown().await;
    }
}

/// A transport, and the events that it has reported.
struct Endpoint {
    node: NodeId,
    transport: Box<dyn Transport>,
    events: Arc<Events>,
}

impl Endpoint {
    async fn until_reachable(&self, peer: NodeId, is_reachable: bool) {
        let what = format!("{} reports {peer} as reachable: {is_reachable}", self.node);
        let is_reported = || lock(&self.events.reachable).contains(&peer) == is_reachable;
        until(&what, is_reported).await;
    }

    /// Sends a frame in two pieces until it arrives.
    async fn deliver(&self, to: &Self, size: usize) {
        let bytes = pattern(self.node, to.node, size);
        let mut frame = Frame::from(bytes.slice(..size / 3));
        frame.push(bytes.slice(size / 3..));
        let what = format!("{size} bytes from {} reach {}", self.node, to.node);
        let expected = (self.node, bytes);
        let mut looks = 0;
        until(&what, || {
            if looks % 20 == 0 {
                self.transport.send(to.node, frame.clone());
            }
            looks += 1;
            lock(&to.events.frames).contains(&expected)
        })
        .await;
    }
}

#[derive(Default)]
struct Events {
    frames: Mutex<Vec<(NodeId, Bytes)>>,
    reachable: Mutex<BTreeSet<NodeId>>,
}

impl Handler for Events {
    fn message(&self, from: NodeId, frame: Bytes) {
        lock(&self.frames).push((from, frame));
    }

    fn reachable(&self, node: NodeId, reachable: bool) {
        if reachable {
            lock(&self.reachable).insert(node);
        } else {
            lock(&self.reachable).remove(&node);
        }
    }
}

/// Returns bytes that differ for each pair of nodes, and along the frame.
fn pattern(from: NodeId, to: NodeId, size: usize) -> Bytes {
    let first = (from.0 * 16 + to.0) as usize;
    (first..first + size).map(|n| (n % 251) as u8).collect()
}

fn others(node: NodeId, nodes: &[u32]) -> Vec<NodeId> {
    let nodes = nodes.iter().copied().map(NodeId);
    nodes.filter(|other| *other != node).collect()
}

async fn until(what: &str, mut is_true: impl FnMut() -> bool) {
    let started = Instant::now();
    while !is_true() {
        assert!(started.elapsed() < LIMIT, "not within {LIMIT:?}: {what}");
        tokio::time::sleep(INTERVAL).await;
    }
}
