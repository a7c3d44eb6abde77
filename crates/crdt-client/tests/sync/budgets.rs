//! The bounds on the memory, the buffers and the sockets that devices can take from a node.

use crdt::causal::Digest;
use crdt::document::cluster::internal::{
    Bytes, Entry, MAX_FRAME_BYTES, PROTOCOL, Syncable as _, ToDevice, ToNode,
};
use crdt_client::SyncError;
use replica_runtime::sync::Limits;
use replica_runtime::{Documents, Node, SyncStatus};
use serde_json::json;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time;
use tokio_tungstenite::tungstenite::Message;

use crate::support::*;

/// More than the buffers of the operating system take for one socket.
const FLOOD_BYTES: usize = 16 << 20;

#[tokio::test]
async fn change_beyond_the_memory_of_a_document_is_refused_but_server_code_is_not() -> TestResult {
    let cluster = cluster(1).await;
    let node = cluster.node(1);
    let server = server(node).documents::<RichNote>("");
    let endpoint = Endpoint::start(server.limits(|it| it.document_memory_bytes = 1 << 20));
    let objects = json!(vec![json!({"y": 1}); 20_000]);
    let mut note = blank::<RichNote>(1);
    note.change(|it| it.summary().insert_embed(0, "chart", objects.clone()))?;
    let (embed, _) = note.missing_from(&Digest::default())?;
    let mut raw = RawSocket::open(&endpoint).await;
    assert_matches!(
        raw.change(1, 1, embed).await,
        ToDevice::Refused(1, SyncError::OverLimit { limit, .. }) if limit == 1 << 20
    );
    let stored = node.document::<RichNote>(NAME);
    let embedded = stored.change(|it| it.summary().insert_embed(0, "chart", objects));
    embedded.await??;
    RawSocket::open(&endpoint).await;
    Ok(())
}

#[tokio::test]
async fn node_beyond_its_total_memory_takes_only_small_edits_of_open_documents() -> TestResult {
    let cluster = cluster(1).await;
    let node = cluster.node(1);
    let endpoint = Endpoint::start(server(node).limits(|it| it.total_memory_bytes = 1));
    // Server code has loaded this document.
    let mut raw = RawSocket::open(&endpoint).await;
    raw.send(2, &open_request("further", "write")).await;
    assert!(is_closed_by("total_memory_bytes", &raw.receive().await.1));
    assert_eq!(raw.change(1, 1, delta(1, "!")).await, ToDevice::Stored(1));
    let reply = raw.change(1, 2, delta(2, &letters(10_000))).await;
    assert!(is_closed_by("total_memory_bytes", &reply), "{reply:?}");
    assert_eq!(read(node, NAME).await?.len(), page("!").len());
    write(node, "further", &letters(10_000)).await?;
    let template = json!({"body": letters(10_000)});
    node.document::<Note>("new")
        .fill_template(&template)
        .await?;
    assert_eq!(status(node).refusals["total_memory_bytes"], 2);
    Ok(())
}

#[tokio::test]
async fn status_reports_connections_documents_memory_and_refusals() -> TestResult {
    let cluster = cluster(2).await;
    let node = cluster.node(2);
    let endpoint = serve(node);
    let mut raw = RawSocket::open_with(&endpoint, &open_request(NAME, "read")).await;
    raw.change(1, 1, delta(1, "!")).await;
    for token in ["unknown", "unknown", &letters(20_000)] {
        raw.send(2, &open_request("other", token)).await;
        raw.receive().await;
    }
    RawSocket::handshake(endpoint.request()).await.unwrap_err();
    let busy = status(node);
    assert_eq!((busy.connections, busy.open_documents), (1, 1));
    assert!(busy.memory_bytes > page("").len());
    let causes = ["denied", "read_only", "subprotocol", "token"].map(String::from);
    let refusals = BTreeMap::from_iter(causes.into_iter().zip([2, 1, 1, 1]));
    assert_eq!(busy.refusals, refusals);
    drop(raw);
    let is_idle = |it: SyncStatus| it.connections + it.open_documents + it.memory_bytes == 0;
    until(|| is_idle(status(node))).await;
    Ok(())
}

#[tokio::test]
async fn replies_to_the_pings_of_a_socket_that_reads_nothing_do_not_pile_up() {
    let cluster = cluster(1).await;
    let endpoint = Endpoint::start(server(cluster.node(1)).limits(unthrottled));
    let mut raw = RawSocket::connect(&endpoint).await;
    let pings = FLOOD_BYTES / 125;
    for _ in 0..pings {
        raw.send_frame(Message::Ping(vec![0; 125].into())).await;
    }
    raw.send_frame(Message::text("the end")).await;
    until(|| {
        status(cluster.node(1))
            .refusals
            .contains_key("incompatible")
    })
    .await;
    let mut pongs = 0;
    while let Some(frame) = raw.receive_frame().await {
        pongs += usize::from(frame.is_pong());
    }
    assert!(pongs < pings * 3 / 4, "{pongs} of {pings}");
}

#[tokio::test]
async fn open_without_access_is_denied_by_its_start_and_its_digest_is_not_decoded() {
    let cluster = cluster(1).await;
    let mut raw = RawSocket::connect(&serve(cluster.node(1))).await;
    for digest_bytes in [100, 1 << 20] {
        let stream = open_with_malformed_digest("unknown", digest_bytes);
        let (start, rest) = stream.split_at(stream.len().min(MAX_FRAME_BYTES));
        raw.send_bytes(start).await;
        let denied = (1, ToDevice::Closed(SyncError::Denied));
        assert_eq!(raw.receive().await, denied);
        raw.send_bytes(rest).await;
    }
    let stream = open_with_malformed_digest("read", 1 << 20);
    raw.send_bytes(&stream).await;
    assert_matches!(
        raw.receive().await,
        (1, ToDevice::Closed(SyncError::Incompatible { .. }))
    );
    raw.send(2, &open_request(NAME, "read")).await;
    assert_matches!(raw.receive().await, (2, ToDevice::Opened { .. }));
}

#[tokio::test]
async fn sockets_without_access_get_no_buffer_and_delay_no_long_message() {
    let cluster = cluster(1).await;
    let endpoint = Endpoint::start(server(cluster.node(1)).limits(|it| {
        it.total_buffer_bytes = 1 << 20;
        it.heartbeat = Duration::from_secs(3_600);
    }));
    let stream = open_with_malformed_digest("unknown", 1 << 20);
    let mut sockets = Vec::new();
    for _ in 0..40 {
        let mut raw = RawSocket::connect(&endpoint).await;
        raw.send_bytes(&stream[..2 * MAX_FRAME_BYTES]).await;
        sockets.push(raw);
    }
    let long = delta(1, &letters(100_000));
    let mut raw = RawSocket::connect(&endpoint).await;
    let stream = frame(1, &ToNode::Change(1, long.clone()));
    raw.send_bytes(&stream[..MAX_FRAME_BYTES]).await;
    assert_matches!(
        raw.closed().await,
        SyncError::OverLimit { what, .. } if what == "unauthorised message"
    );
    let mut valid = RawSocket::open(&endpoint).await;
    assert_eq!(valid.change(1, 1, long).await, ToDevice::Stored(1));
}

#[tokio::test]
async fn long_message_waits_for_the_buffers_until_a_slow_sender_loses_them() {
    let cluster = cluster(1).await;
    let node = cluster.node(1);
    let endpoint = Endpoint::start(server(node).limits(|it| {
        it.total_buffer_bytes = 1 << 20;
        it.heartbeat = Duration::from_secs(1);
    }));
    let mut slow = RawSocket::open(&endpoint).await;
    let stream = frame(1, &ToNode::Change(1, vec![0; 1 << 20].into()));
    slow.send_bytes(&stream[..MAX_FRAME_BYTES]).await;
    let mut waiting = RawSocket::open(&endpoint).await;
    let trickling = tokio::spawn(async move {
        loop {
            slow.send_bytes(&[0]).await;
            time::sleep(Duration::from_millis(50)).await;
        }
    });
    let reply = waiting.change(1, 1, delta(1, &letters(100_000))).await;
    trickling.abort();
    assert_eq!(reply, ToDevice::Stored(1));
    assert_eq!(status(node).refusals["total_buffer_bytes"], 1);
}

#[tokio::test]
async fn long_messages_of_readers_take_no_buffer_from_a_writer() {
    let cluster = cluster(1).await;
    let node = cluster.node(1);
    let endpoint = Endpoint::start(server(node).limits(|it| {
        unthrottled(it);
        it.total_buffer_bytes = 1 << 20;
    }));
    let change = frame(1, &ToNode::Change(1, vec![0; 1 << 20].into()));
    let mut readers = Vec::new();
    for stream in [change, open_with_malformed_digest("read", 1 << 20)] {
        let mut reader = RawSocket::open_with(&endpoint, &open_request("other", "read")).await;
        reader.send_bytes(&stream[..20 * MAX_FRAME_BYTES]).await;
        readers.push(reader);
    }
    // The node is busy with the open's message.
    assert_matches!(readers[1].receive_any().await.1, ToDevice::Ping { .. });
    let mut writer = RawSocket::open(&endpoint).await;
    let reply = writer.change(1, 1, delta(1, &letters(100_000))).await;
    assert_eq!(reply, ToDevice::Stored(1));
    assert!(status(node).refusals.is_empty());
}

#[tokio::test]
async fn device_that_does_not_read_its_document_loses_it_without_further_output() -> TestResult {
    let cluster = cluster_with(1, |_, it| {
        it.configure(|it| it.max_value_bytes = FLOOD_BYTES)
    })
    .await;
    let node = cluster.node(1);
    let tag = letters(FLOOD_BYTES / 2);
    let note = node.document::<Note>(NAME);
    note.change(|it| it.tags().add(tag)).await?;
    let endpoint = Endpoint::start(server(node).limits(|it| {
        unthrottled(it);
        it.total_buffer_bytes = 1 << 20;
    }));
    let mut slow = RawSocket::connect(&endpoint).await;
    slow.send(1, &open_request(NAME, "read")).await;
    until(|| status(node).refusals.contains_key("total_buffer_bytes")).await;
    until(|| status(node).connections == 0).await;
    write(node, "other", &letters(100_000)).await?;
    RawSocket::open_with(&endpoint, &open_request("other", "read")).await;
    Ok(())
}

#[tokio::test]
async fn client_keeps_an_edit_that_a_full_node_refuses_and_can_still_remove() -> TestResult {
    let cluster = cluster(1).await;
    let node = cluster.node(1);
    write(node, NAME, &letters(20_000)).await?;
    // This document uses up the reserve for small changes.
    write(node, "large", &letters(500_000)).await?;
    let full = Endpoint::start(server(node).limits(|it| {
        it.total_memory_bytes = 1;
        it.document_memory_bytes = 100_000;
    }));
    let network = Proxy::to(&full);
    let note = device(&network.url, "write").await?;
    note.change(|it| it.body().remove(5..15))?;
    note.stored().bounded().await?;
    push(&note, &letters(50_000));
    until(|| is_unavailable(&note, "total_memory_bytes")).await;
    network.lead_to(&serve(node));
    note.stored().bounded().await?;
    assert_eq!(read(node, NAME).await?, body(&note));
    Ok(())
}

#[tokio::test]
async fn full_node_takes_a_removal_after_server_code_has_grown_the_document() -> TestResult {
    let cluster = cluster(1).await;
    let node = cluster.node(1);
    write(node, NAME, &letters(20_000)).await?;
    write(node, "large", &letters(500_000)).await?;
    let full = Endpoint::start(server(node).limits(|it| {
        it.total_memory_bytes = 1;
        it.document_memory_bytes = 400_000;
    }));
    let note = device(&full.url, "write").await?;
    note.change(|it| it.body().remove(5..15))?;
    note.stored().bounded().await?;
    write(node, NAME, &letters(60_000)).await?;
    until(|| body(&note).len() > 70_000).await;
    note.change(|it| it.body().remove(100..101))?;
    note.stored().bounded().await?;
    assert_eq!(read(node, NAME).await?, body(&note));
    assert_eq!(status(node).refusals.get("total_memory_bytes"), None);
    Ok(())
}

#[tokio::test]
async fn device_with_a_backlog_is_disconnected_once_the_output_of_the_node_is_full() -> TestResult {
    let cluster = cluster(1).await;
    let node = cluster.node(1);
    let endpoint = Endpoint::start(server(node).limits(|it| {
        unthrottled(it);
        it.queued_bytes = usize::MAX;
        it.total_buffer_bytes = 256 << 10;
    }));
    let slow = RawSocket::open(&endpoint).await;
    let mut other = RawSocket::open_with(&endpoint, &open_request("other", "write")).await;
    let note = node.document::<Note>(NAME);
    let tag = letters(200_000);
    for _ in 0..FLOOD_BYTES / tag.len() {
        note.change(|it| it.tags().add(tag.clone())).await?;
    }
    assert_eq!(status(node).refusals["total_buffer_bytes"], 1);
    assert_eq!(other.change(1, 1, delta(1, "!")).await, ToDevice::Stored(1));
    let closed = ToDevice::Closed(slow.closed().await);
    assert!(is_closed_by("total_buffer_bytes", &closed));
    Ok(())
}

#[tokio::test]
async fn slow_device_gets_only_the_latest_presence_and_stays_connected() -> TestResult {
    let cluster = cluster_with(1, |_, it| {
        it.configure(|it| it.max_value_bytes = FLOOD_BYTES)
    })
    .await;
    let node = cluster.node(1);
    let note = node.document::<Note>(NAME);
    let tag = letters(FLOOD_BYTES / 2);
    note.change(|it| it.tags().add(tag)).await?;
    let strict = Endpoint::start(server(node).limits(|it| {
        unthrottled(it);
        it.queued_bytes = 64 << 10;
    }));
    // The document fills the buffers of the operating system.
    let mut slow = RawSocket::connect(&strict).await;
    slow.send(1, &open_request(NAME, "read")).await;
    let endpoint = Endpoint::start(server(node).limits(unthrottled));
    let mut sender = RawSocket::open(&endpoint).await;
    let mut fast = RawSocket::open(&endpoint).await;
    let entry = |version: u64| Entry {
        handle: 7,
        version,
        value: Some(format!("{version:4000}").into()),
    };
    for version in 1..=40 {
        sender.send(1, &ToNode::Presence(entry(version))).await;
        assert_eq!(fast.receive().await.1, ToDevice::Presence(entry(version)));
    }
    assert_matches!(slow.receive().await.1, ToDevice::Opened { .. });
    assert_eq!(slow.receive().await.1, ToDevice::Presence(entry(40)));
    Ok(())
}

#[tokio::test]
async fn sockets_that_never_finish_their_request_make_way_for_a_device() -> TestResult {
    let cluster = cluster(1).await;
    let endpoint = Endpoint::start(server(cluster.node(1)).limits(|it| it.connections = 1));
    let mut sockets = Vec::new();
    for _ in 0..100 {
        let mut socket = TcpStream::connect(endpoint.address).await?;
        socket.write_all(b"GET / HTTP/1.1\r\n").await?;
        sockets.push(socket);
    }
    RawSocket::open(&endpoint).await;
    let end = sockets[0].read(&mut [0]).bounded().await;
    assert_matches!(end, Ok(0) | Err(_));
    Ok(())
}

#[tokio::test]
async fn socket_without_access_makes_way_on_a_full_node_and_an_authorised_one_stays() -> TestResult
{
    let cluster = cluster(1).await;
    let endpoint = Endpoint::start(server(cluster.node(1)).limits(|it| {
        it.connections = 2;
        it.heartbeat = Duration::from_secs(3_600);
    }));
    let mut valid = RawSocket::open(&endpoint).await;
    let idle = RawSocket::connect(&endpoint).await;
    let retrying = async {
        let request = endpoint.request().with_sub_protocol(PROTOCOL);
        while RawSocket::handshake(request.clone()).await.is_err() {
            time::sleep(Duration::from_millis(100)).await;
        }
    };
    retrying.bounded().await;
    assert!(idle.closed().await.to_string().contains("is full"));
    assert_eq!(valid.change(1, 1, delta(1, "!")).await, ToDevice::Stored(1));
    Ok(())
}

#[tokio::test]
async fn socket_without_access_makes_way_once_there_are_many() {
    let cluster = cluster(1).await;
    let endpoint = Endpoint::start(server(cluster.node(1)).limits(unthrottled));
    let mut sockets = Vec::new();
    for _ in 0..512 {
        sockets.push(RawSocket::connect(&endpoint).await);
    }
    let connecting = async {
        loop {
            time::sleep(Duration::from_millis(100)).await;
            sockets.push(RawSocket::connect(&endpoint).await);
            if status(cluster.node(1)).connections < 512 {
                break;
            }
        }
    };
    connecting.bounded().await;
    let reason = sockets.remove(0).closed().await.to_string();
    assert!(reason.contains("is full"), "{reason}");
}

fn status(node: &Node<Documents>) -> SyncStatus {
    node.status().sync.unwrap()
}

fn unthrottled(limits: &mut Limits) {
    limits.bytes_per_second = u32::MAX;
    limits.messages_per_second = u32::MAX;
    limits.heartbeat = Duration::from_secs(3_600);
}

fn is_closed_by(limit: &str, message: &ToDevice) -> bool {
    let is_named = |error: &SyncError| error.to_string().contains(limit);
    matches!(message, ToDevice::Closed(it @ SyncError::Unavailable { .. }) if is_named(it))
}

/// Returns the bytes of an open of the note [`NAME`] on channel 1.
fn open_with_malformed_digest(token: &str, digest_bytes: usize) -> Vec<u8> {
    const OPEN: u8 = 1;
    let shape = blank::<Note>(1).shape();
    let digest = Bytes::from(vec![0xff; digest_bytes]);
    frame(1, &(OPEN, token, NAME, shape, digest))
}
