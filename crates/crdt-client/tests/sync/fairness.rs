//! One socket, token or document takes no more than its share of a node.

use crdt::ReplicaId;
use crdt::causal::{CausalContext, Digest, Dot};
use crdt::document::cluster::internal::{ToDevice, ToNode};
use crdt_client::SyncError;
use replica_runtime::Documents;
use replica_runtime::testing::Cluster;
use std::thread::available_parallelism;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::frame::Frame;
use tokio_tungstenite::tungstenite::protocol::frame::coding::{Data, OpCode};

use crate::support::*;

#[tokio::test]
async fn empty_fragments_count_against_the_rate_of_messages() {
    let cluster = cluster(1).await;
    let endpoint = Endpoint::start(server(cluster.node(1)).limits(|limits| {
        limits.messages_per_second = 10;
        limits.heartbeat = Duration::from_secs(1);
    }));
    let reply = open_in_fragments(&endpoint, 2_000).await;
    assert_matches!(reply, ToDevice::Closed(SyncError::Unavailable { .. }));

    let reply = open_in_fragments(&serve(cluster.node(1)), 600).await;
    assert_matches!(reply, ToDevice::Opened { .. });
}

#[tokio::test]
async fn token_has_no_more_connections_than_its_limit() {
    let cluster = cluster(1).await;
    let node = cluster.node(1);
    let endpoint = Endpoint::start(server(node).limits(|limits| limits.connections_per_token = 2));
    let mut first = RawSocket::open(&endpoint).await;
    let _second = RawSocket::open(&endpoint).await;

    let mut third = RawSocket::connect(&endpoint).await;
    third.send(1, &open_request(NAME, "write")).await;
    let refusal = third.closed().await.to_string();
    assert!(refusal.contains("connections_per_token of 2"), "{refusal}");
    assert_eq!(
        node.status().sync.unwrap().refusals["connections_per_token"],
        1
    );

    let _reader = RawSocket::open_with(&endpoint, &open_request(NAME, "read")).await;
    first.send(2, &open_request("other", "write")).await;
    assert_matches!(first.receive().await, (2, ToDevice::Opened { .. }));

    drop(first);
    until(|| node.status().sync.unwrap().connections == 2).await;
    RawSocket::open(&endpoint).await;
}

#[tokio::test]
async fn plain_request_tells_whether_the_node_is_ready() -> TestResult {
    let mut cluster = cluster(2).await;
    let endpoint = serve(cluster.node(1));
    assert_eq!(status_of(&endpoint, "").await?, 200);
    // A proxy has dropped the header `Upgrade`.
    assert_eq!(status_of(&endpoint, "Sec-WebSocket-Key: a\r\n").await?, 400);

    cluster.stop(2).await;
    let unready = async { while status_of(&endpoint, "").await.unwrap() != 503 {} };
    unready.bounded().await;
    Ok(())
}

#[tokio::test]
async fn stalled_reads_of_large_documents_delay_no_other_document() -> TestResult {
    let mut cluster = Cluster::<Documents>::start_with(2, |_, builder| {
        let sharded = builder.replication_factor(1).partitions(8);
        sharded.configure(|config| config.request_timeout_ms = 600_000)
    })
    .await;
    let cores = available_parallelism()?.get();
    for name in 0..16 + 4 * cores {
        write(cluster.node(1), &name.to_string(), "tea").await?;
    }
    let local = cluster.node(1).local_keys("").await?;
    let remote = cluster.node(2).local_keys("").await?;
    let endpoint = Endpoint::start(
        server(cluster.node(1)).limits(|limits| limits.heartbeat = Duration::from_secs(3_600)),
    );
    cluster.stop(2).await;

    let mut stalled = Vec::new();
    for name in &remote[..cores] {
        let mut raw = RawSocket::connect(&endpoint).await;
        raw.send(1, &large_open(str::from_utf8(name)?)).await;
        // The second heartbeat shows that the node is working on the request.
        for _ in 0..2 {
            assert_matches!(raw.receive_any().bounded().await.1, ToDevice::Ping { .. });
        }
        stalled.push(raw);
    }
    RawSocket::open_with(&endpoint, &large_open(str::from_utf8(&local[0])?)).await;
    Ok(())
}

/// Sends a request to open a document after `count` empty fragments, and returns the reply.
async fn open_in_fragments(endpoint: &Endpoint, count: usize) -> ToDevice {
    let fragment =
        |bytes, kind, is_final| Message::Frame(Frame::message(bytes, OpCode::Data(kind), is_final));
    let mut frames = vec![fragment(Vec::new(), Data::Binary, false)];
    frames.resize(count, fragment(Vec::new(), Data::Continue, false));
    frames.push(fragment(
        frame(1, &open_request(NAME, "write")),
        Data::Continue,
        true,
    ));

    let mut raw = RawSocket::connect(endpoint).await;
    raw.send_frames(frames).await;
    raw.receive().await.1
}

async fn status_of(endpoint: &Endpoint, headers: &str) -> TestResult<u16> {
    let mut socket = TcpStream::connect(endpoint.address).await?;
    let request = format!("GET / HTTP/1.1\r\nHost: a\r\n{headers}\r\n");
    socket.write_all(request.as_bytes()).await?;
    let mut start = [0; "HTTP/1.1 200".len()];
    socket.read_exact(&mut start).bounded().await?;
    Ok(str::from_utf8(&start["HTTP/1.1 ".len()..])?.parse()?)
}

/// Returns the request of a device whose copy has had thousands of writers.
fn large_open(name: &str) -> ToNode {
    let mut seen = CausalContext::default();
    for writer in 1..8_000_u64 {
        seen.insert(Dot::new(
            ReplicaId(writer.wrapping_mul(0x9e37_79b9_7f4a_7c15)),
            1,
        ));
    }
    let digest = postcard::to_allocvec(&(CausalContext::default(), seen)).unwrap();

    let mut request = open_request(name, "write");
    if let ToNode::Open(open) = &mut request {
        open.digest = Some(postcard::from_bytes::<Digest>(&digest).unwrap()).into();
    }
    request
}
