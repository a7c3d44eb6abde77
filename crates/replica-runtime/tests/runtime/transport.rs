//! The TCP transport on a slow link.

use replica_runtime::net::Handler;
use replica_runtime::net::tcp::{TcpTransport, TransportOptions};
use replica_runtime::{Bytes, NodeId};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use system_tests::link::Link;
use tokio::net::TcpListener;

use crate::node::until;

const RECEIVER: NodeId = NodeId(2);

/// Counts the events of both transports.
#[derive(Default)]
struct Events {
    frames: AtomicUsize,
    outages: AtomicUsize,
    slow_reads: AtomicUsize,
}

impl Handler for Events {
    fn message(&self, _: NodeId, _: Bytes) {
        self.frames.fetch_add(1, Relaxed);
    }

    fn receiving(&self, _: NodeId) {
        self.slow_reads.fetch_add(1, Relaxed);
    }

    fn reachable(&self, _: NodeId, is_reachable: bool) {
        self.outages.fetch_add(usize::from(!is_reachable), Relaxed);
    }
}

/// Starts a sender, and a receiver behind `link`.
async fn pair(link: &Link) -> ([TcpTransport; 2], Arc<Events>) {
    let bind = async || TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let first = bind().await;
    let second = bind().await;
    let to_first = first.local_addr().expect("an address");
    let to_second = link.to(second.local_addr().expect("an address"));

    let events = Arc::<Events>::default();
    let nodes = [(1, first, 2, to_second), (2, second, 1, to_first)];
    let transports = nodes.map(|(node, listener, peer, address)| {
        let peers = vec![(NodeId(peer), address.to_string())];
        let mut options = TransportOptions::new(NodeId(node), "test", "127.0.0.1:0", peers);
        // Longer than a stall of a busy machine, and less than half of a transfer.
        options.timeouts.dead = Duration::from_secs(4);
        TcpTransport::start_on(listener, options, Arc::<Events>::clone(&events)).expect("it starts")
    });
    until(async || transports[0].is_reachable(RECEIVER)).await;
    (transports, events)
}

/// Sends frames at 100 KB/s until 1 MiB has arrived, and then cuts the link.
async fn assert_connected_until_cut(frames: usize, frame_bytes: usize) {
    let link = Link::default();
    link.limit(100_000);
    let ([sender, _receiver], events) = pair(&link).await;
    let frame = Bytes::from(vec![1; frame_bytes]);
    for _ in 0..frames {
        sender.send(RECEIVER, frame.clone());
    }
    until(async || {
        assert_eq!(events.outages.load(Relaxed), 0);
        events.frames.load(Relaxed) * frame_bytes >= 1 << 20
    })
    .await;
    assert!(events.slow_reads.load(Relaxed) > 0);

    link.cut();
    let (_, counters) = sender.peers().next().expect("a peer");
    for lane in [&counters.small, &counters.large] {
        until(async || lane.failures.load(Relaxed) > 0).await;
    }
}

#[tokio::test]
async fn slow_connection_stays_up_while_heartbeats_wait_in_socket_buffers() {
    assert_connected_until_cut(1, 1 << 20).await;
}

#[tokio::test]
async fn slow_connection_stays_up_while_writes_are_blocked() {
    tokio::join!(
        assert_connected_until_cut(32, 1 << 20),
        assert_connected_until_cut(1 << 10, 32 << 10),
    );
}
