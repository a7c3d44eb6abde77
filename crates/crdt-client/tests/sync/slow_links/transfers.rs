//! A device that opens or uploads a document of 1 MB at 100 kbit/s.

use crdt::Document;
use crdt::causal::Digest;
use crdt::document::cluster::internal::{
    Action, Device, MAX_FRAME_BYTES, Syncable as _, Synced, ToDevice, ToNode,
};
use replica_runtime::Documents;
use replica_runtime::testing::Cluster;
use serde_json::json;
use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;
use tokio::time;

use crate::support::*;

const DOCUMENT_BYTES: usize = 1_000_000;

/// The time for a byte at 100 kbit/s, with its share of the Ethernet, IP and TCP headers.
const BYTE_TIME: Duration = Duration::from_micros(84);

/// A pause in which TCP repeats a lost segment twice, through a router's queue of 64 KB.
const STALL_MS: u64 = 10_500;

/// No transfer takes this long unless it hangs.
const HANG: Duration = Duration::from_secs(600);

#[tokio::test]
async fn device_opens_a_large_document_over_one_slow_connection() -> TestResult {
    let cluster = cluster(1).await;
    let endpoint = serve_large_note(&cluster).await?;
    // A second transfer on the same link halves the rate.
    for byte_time in [BYTE_TIME, 2 * BYTE_TIME] {
        assert_carried_once(&download(&endpoint, byte_time, |_| ()).await);
    }
    Ok(())
}

#[tokio::test]
async fn reader_with_a_template_downloads_a_large_document_once() -> TestResult {
    let cluster = cluster(1).await;
    let endpoint = serve_large_note(&cluster).await?;
    let fill = |note: &mut Document<Note>| note.fill_template(&json!({"body": "Title"})).unwrap();
    assert_carried_once(&download(&endpoint, Duration::ZERO, fill).await);
    Ok(())
}

#[test]
fn device_keeps_a_half_done_download_through_a_stall_and_then_leaves_a_silent_node_early() {
    let (mut device, rest) = start_download(DOCUMENT_BYTES / 2);
    assert!(survives_silence(&mut device, STALL_MS));
    device.device.handle_frame(&rest, device.now_ms);
    assert_eq!(device.sent(), []);

    device.push("!");
    assert!(!survives_silence(&mut device, 3_000));
}

#[test]
fn device_keeps_a_half_done_upload_through_a_stall_and_then_leaves_a_silent_node_early() {
    let mut device = start_upload(DOCUMENT_BYTES / 2);
    assert!(survives_silence(&mut device, STALL_MS));
    assert_eq!(device.receive(&ToDevice::Stored(1)), []);

    device.push("!");
    assert!(!survives_silence(&mut device, 3_000));
}

#[test]
fn device_leaves_a_node_that_dies_during_a_transfer() {
    for (mut device, limit_ms) in [
        (start_download(4_096).0, 3_000),
        (start_download(DOCUMENT_BYTES).0, 3 * HEARTBEAT_MS),
        (start_upload(DOCUMENT_BYTES / 2), 3 * HEARTBEAT_MS),
    ] {
        assert!(!survives_silence(&mut device, limit_ms));
    }
}

#[tokio::test]
async fn node_sends_extra_heartbeats_while_a_long_change_arrives() {
    let cluster = cluster(1).await;
    let server = server(cluster.node(1)).limits(|limits| limits.heartbeat = HANG);
    let mut raw = RawSocket::open(&Endpoint::start(server)).await;
    let change = ToNode::Change(1, delta(1, &letters(MAX_FRAME_BYTES)));
    let stream = frame(1, &change);

    raw.send_bytes(&stream[..MAX_FRAME_BYTES]).await;
    for _ in 0..2 {
        assert_matches!(raw.receive_any().bounded().await.1, ToDevice::Ping { .. });
    }
    raw.send_bytes(&stream[MAX_FRAME_BYTES..]).await;
    assert_eq!(raw.receive().await.1, ToDevice::Stored(1));
}

#[tokio::test]
#[ignore = "takes 90 seconds"]
async fn client_opens_1_mb_at_100_kbit_per_second_over_one_connection() -> TestResult {
    let cluster = Cluster::start(3).await;
    let network = Proxy::offline_with(BYTE_TIME);
    network.lead_to(&serve_large_note(&cluster).await?);

    let client = client(&network.url, "write").await;
    let note = client.document::<Note>(NAME).await?;
    time::timeout(HANG, note.synced()).await??;
    // The node must have kept the connection too.
    store(&note, "!").await?;

    assert!(note.read(|note| note.tags.contains(&letters(DOCUMENT_BYTES))));
    assert_carried_once(&network.take_traffic());
    Ok(())
}

#[tokio::test]
#[ignore = "takes 90 seconds"]
async fn client_uploads_1_mb_at_100_kbit_per_second_over_one_connection() -> TestResult {
    let cluster = Cluster::start(3).await;
    let network = Proxy::offline_with(BYTE_TIME);
    network.lead_to(&serve(cluster.node(1)));

    let note = device(&network.url, "write").await?;
    push(&note, &letters(DOCUMENT_BYTES));
    // The user keeps typing during the upload.
    for _ in 0..30 {
        time::sleep(Duration::from_secs(1)).await;
        push(&note, "!");
    }
    time::timeout(HANG, note.stored()).await??;

    assert!(read(cluster.node(2), NAME).await? == body(&note));
    assert_carried_once(&network.take_traffic());
    Ok(())
}

/// Returns a device that has received so many bytes of a large document, and the other bytes.
fn start_download(bytes: usize) -> (TestDevice, Vec<u8>) {
    let mut note = blank::<Note>(2);
    note.change(|note| note.body().push_str(&"x".repeat(DOCUMENT_BYTES)));
    let (delta, _) = note.missing_from(&Digest::default()).unwrap();
    let opened = ToDevice::Opened {
        can_write: true,
        digest: note.summary().unwrap().into(),
        delta,
    };
    let mut stream = frame(1, &opened);
    let rest = stream.split_off(bytes);

    let mut device = TestDevice::opening(1);
    device.device.handle_frame(&stream, device.now_ms);
    (device, rest)
}

/// Returns a device whose slow link has carried so many bytes of a large change.
fn start_upload(bytes: usize) -> TestDevice {
    let mut device = TestDevice::online(1);
    assert_matches!(
        &device.push(&"x".repeat(DOCUMENT_BYTES))[..],
        [ToNode::Change(1, _)]
    );

    // The node's extra heartbeats start after the first frame.
    let carried_ms = |bytes: usize| (BYTE_TIME * bytes as u32).as_millis() as u64;
    assert!(survives_silence(&mut device, carried_ms(MAX_FRAME_BYTES)));
    while device.now_ms < carried_ms(bytes) {
        assert!(survives_silence(&mut device, 1_000));
        assert_eq!(device.ping(), [ToNode::Pong]);
    }
    device
}

/// Advances the virtual time, and returns whether the device has kept its connection.
fn survives_silence(device: &mut TestDevice, silence_ms: u64) -> bool {
    let end_ms = device.now_ms + silence_ms;
    loop {
        if let Some(action) = device.device.poll(device.now_ms) {
            assert_eq!(action, Action::Disconnect);
            return false;
        }
        if device.now_ms == end_ms {
            return true;
        }
        device.now_ms = device.device.deadline().unwrap().min(end_ms);
    }
}

async fn serve_large_note(cluster: &Cluster<Documents>) -> TestResult<Endpoint> {
    let note = cluster.node(1).document::<Note>(NAME);
    note.change(|note| note.tags().add(letters(DOCUMENT_BYTES)))
        .await?;
    Ok(serve(cluster.node(1)))
}

/// Opens the note on a read-only device, after `prepare` has edited the device's copy.
///
/// The node is real, but the device's clock advances only by `byte_time` for each byte that the
/// device receives. Like a browser, the device sees only whole frames.
async fn download(
    endpoint: &Endpoint,
    byte_time: Duration,
    prepare: fn(&mut Document<Note>),
) -> Traffic {
    let note = Rc::new(RefCell::new(Synced::new(NAME, blank(1), None).unwrap()));
    prepare(&mut note.borrow_mut().document);
    let mut device = Device::new(1, false);
    device.insert(NAME, Shared(note.clone()));
    let mut socket = RawSocket::connect(endpoint).await;

    let mut traffic = Traffic::default();
    let mut now_ms = 0;
    while !note.borrow().status().is_online {
        while let Some(action) = device.poll(now_ms) {
            match action {
                Action::Connect(_) => traffic.attempts += 1,
                Action::FetchToken => device.handle_token("read"),
                Action::Send(frame) => socket.send_bytes(&frame).await,
                other => panic!("the device asks for {other:?} after {traffic:?}"),
            }
        }

        let frame = socket.receive_frame().await.unwrap().into_data();
        now_ms += (byte_time * frame.len() as u32).as_millis() as u64;
        while let Some(due_ms) = device.deadline().filter(|due_ms| *due_ms < now_ms) {
            assert_eq!(device.poll(due_ms), None, "after {traffic:?}");
        }
        traffic.bytes += frame.len();
        device.handle_frame(&frame, now_ms);
    }
    assert!(
        note.borrow()
            .document
            .tags
            .contains(&letters(DOCUMENT_BYTES))
    );
    traffic
}

/// The lower bound shows that no compression has shortened the transfer.
#[track_caller]
fn assert_carried_once(traffic: &Traffic) {
    println!("{traffic:?}");
    assert_eq!(traffic.attempts, 1);
    assert!((DOCUMENT_BYTES..DOCUMENT_BYTES * 11 / 10).contains(&traffic.bytes));
}
