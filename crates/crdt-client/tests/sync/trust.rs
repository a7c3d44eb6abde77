//! The checks and limits that protect a node from its devices.

use crdt::document::cluster::internal::{
    Entry, MAX_FRAME_BYTES, PROTOCOL, Syncable as _, ToDevice, ToNode, max_message_bytes,
};
use crdt_client::SyncError;
use std::time::Duration;
use tokio_tungstenite::connect_async;
use tokio_tungstenite::tungstenite::{self, Message};

use crate::support::*;

#[tokio::test]
async fn malformed_or_oversized_change_and_its_successors_change_nothing() -> TestResult {
    let cluster = small_cluster().await;
    let endpoint = serve(cluster.node(1));
    let valid = delta(1, "!");
    for (bytes, reason) in [
        (vec![], "cannot be read"),
        (vec![0xff; 100], "cannot be read"),
        (valid[..valid.len() - 1].to_vec(), "cannot be read"),
        ([&valid[..], &[0]].concat(), "cannot be read"),
        (delta(1, &letters(2 * LIMIT_BYTES)).into(), "limit is 8192"),
    ] {
        let mut raw = RawSocket::open(&endpoint).await;
        raw.send(1, &ToNode::Change(1, bytes.into())).await;
        raw.send(1, &ToNode::Change(2, valid.clone())).await;
        assert_matches!(
            raw.receive().await,
            (1, ToDevice::Refused(1, error)) if error.to_string().contains(reason)
        );
        raw.send(2, &open_request(NAME, "write")).await;
        assert_matches!(raw.receive().await, (2, ToDevice::Opened { .. }));
        assert_eq!(read(cluster.node(1), NAME).await?, page(""));
    }
    Ok(())
}

#[tokio::test]
async fn change_on_a_closed_denied_or_unknown_channel_changes_nothing() -> TestResult {
    let cluster = cluster(1).await;
    let mut raw = RawSocket::open(&serve(cluster.node(1))).await;
    raw.send(1, &ToNode::Close).await;
    raw.send(2, &open_request(NAME, "unknown")).await;
    for channel in 0..=3 {
        raw.send(channel, &ToNode::Change(1, delta(1, "!"))).await;
    }
    raw.send(4, &open_request(NAME, "read")).await;
    assert_eq!(raw.receive().await.1, ToDevice::Closed(SyncError::Denied));
    assert_matches!(raw.receive().await, (4, ToDevice::Opened { .. }));
    assert_eq!(read(cluster.node(1), NAME).await?, page(""));
    Ok(())
}

#[tokio::test]
async fn invalid_frame_closes_only_its_connection_and_gives_the_reason() -> TestResult {
    let cluster = small_cluster().await;
    let endpoint = serve(cluster.node(1));
    let bystander = device(&endpoint.url, "write").await?;
    let length = postcard::to_allocvec(&(max_message_bytes(LIMIT_BYTES) + 1))?;
    let presence = ToNode::Presence(Entry {
        value: Some(letters(4_097).into()),
        ..Entry::default()
    });
    for (frame, reason) in [
        (Message::text("hello"), "not binary"),
        (vec![2, 1, 99].into(), "malformed"),
        (vec![0xff; 11].into(), "malformed"),
        (vec![0; MAX_FRAME_BYTES + 1].into(), "32768"),
        (length.into(), "the message takes 327681 bytes"),
        (frame(1, &presence).into(), "the presence takes 4097 bytes"),
    ] {
        let mut raw = RawSocket::open(&endpoint).await;
        raw.send_frame(frame).await;
        assert_matches!(raw.closed().await, error if error.to_string().contains(reason));
    }
    store(&bystander, "!").await?;
    assert!(bystander.presence().is_empty());
    assert_eq!(read(cluster.node(1), NAME).await?, page("!"));
    Ok(())
}

#[tokio::test]
async fn oversized_name_or_token_is_refused() {
    let cluster = cluster(1).await;
    let mut raw = RawSocket::connect(&serve(cluster.node(1))).await;
    for (channel, request, expected) in [
        (1, open_request(&letters(1_025), "write"), "document name"),
        (2, open_request(NAME, &letters(16_385)), "token"),
    ] {
        raw.send(channel, &request).await;
        assert_matches!(
            raw.receive().await.1,
            ToDevice::Closed(SyncError::OverLimit { what, .. }) if what == expected
        );
    }
}

#[tokio::test]
async fn document_beyond_the_limit_is_refused_until_another_closes() -> TestResult {
    let cluster = cluster(1).await;
    let endpoint = Endpoint::start(server(cluster.node(1)).limits(|it| it.open_documents = 1));
    let client = client(&endpoint.url, "write").await;
    let first = open(&client, "first").await?;
    let second = client.document(NAME).await?;
    let refused = verdict(second.synced()).await;
    assert_eq!(refused, Err(SyncError::too_many_documents(1)));
    drop(first);
    until(|| body(&second) == page("")).await;
    assert_eq!(second.status().error, None);
    Ok(())
}

#[tokio::test]
async fn connection_beyond_the_limit_is_refused_until_another_closes() -> TestResult {
    let cluster = cluster(1).await;
    let endpoint = Endpoint::start(server(cluster.node(1)).limits(|it| it.connections = 1));
    let first = RawSocket::open(&endpoint).await;
    let second = client(&endpoint.url, "read").await.document(NAME).await?;
    until(|| is_unavailable(&second, "503 Service Unavailable")).await;
    drop(first);
    until(|| body(&second) == page("")).await;
    Ok(())
}

#[tokio::test]
async fn handshake_needs_the_subprotocol_and_an_allowed_origin() {
    let cluster = cluster(1).await;
    let endpoint = Endpoint::start(server(cluster.node(1)).allow_origin("https://app.example/"));
    let own = format!("http://{}", endpoint.address);
    for (origin, refusal) in [
        (own.as_str(), None),
        ("https://app.example", None),
        ("https://APP.example", None),
        ("http://app.example", Some(403)),
        ("https://app.example:444", Some(403)),
        ("https://app.example.other.example", Some(403)),
        ("http://127.0.0.1", Some(403)),
        ("null", Some(403)),
    ] {
        let request = endpoint.request().with_sub_protocol(PROTOCOL);
        let result = RawSocket::handshake(request.with_header("Origin", origin)).await;
        assert_eq!(result.err(), refusal, "{origin}");
    }
    let newer = endpoint.request().with_sub_protocol("crdt-sync.3");
    for request in [endpoint.request(), newer] {
        assert_eq!(RawSocket::handshake(request).await.err(), Some(400));
    }
}

#[tokio::test]
async fn device_must_offer_the_current_subprotocol_and_may_offer_others() -> TestResult {
    let cluster = cluster(1).await;
    let endpoint = serve(cluster.node(1));
    let older = endpoint.request().with_sub_protocol("crdt-sync.1");
    let Err(tungstenite::Error::Http(response)) = connect_async(older.clone()).await else {
        return Err("the subprotocol is not refused".into());
    };
    assert_eq!(response.status(), 400);
    let reason = String::from_utf8(response.into_body().ok_or("there is no reason")?)?;
    for part in [PROTOCOL, "upgrade"] {
        assert!(reason.contains(part), "{reason}");
    }

    let (_, response) = connect_async(older.with_sub_protocol(PROTOCOL)).await?;
    assert_eq!(response.headers()["Sec-WebSocket-Protocol"], PROTOCOL);
    Ok(())
}

#[tokio::test]
async fn refusal_of_an_origin_names_the_host_and_the_remedy() -> TestResult {
    let cluster = cluster(1).await;
    let endpoint = serve(cluster.node(1));
    let request = endpoint.request().with_sub_protocol(PROTOCOL);
    let refused = connect_async(request.with_header("Origin", "https://app.example")).await;
    let Err(tungstenite::Error::Http(response)) = refused else {
        return Err("the origin is not refused".into());
    };
    let reason = String::from_utf8(response.into_body().ok_or("there is no reason")?)?;
    let host = endpoint.address.to_string();
    for part in ["https://app.example", &host, "allow_origin"] {
        assert!(reason.contains(part), "{reason}");
    }
    Ok(())
}

#[tokio::test]
async fn device_that_reads_nothing_is_disconnected_and_blocks_no_writer() -> TestResult {
    let cluster = cluster(1).await;
    let strict = server(cluster.node(1)).limits(|it| {
        it.queued_bytes = 256 << 10;
        it.heartbeat = Duration::from_secs(3_600);
    });
    let fast = server(cluster.node(1)).limits(|it| it.bytes_per_second = u32::MAX);
    let writer = device(&Endpoint::start(fast).url, "write").await?;
    let mut slow = RawSocket::open(&Endpoint::start(strict)).await;
    let entry = Entry {
        value: Some("slow".into()),
        ..Entry::default()
    };
    slow.send(1, &ToNode::Presence(entry)).await;
    until(|| !writer.presence().is_empty()).await;
    // The buffers of the operating system fill first.
    let tag = letters(200_000);
    let mut rounds = 0..1_000;
    while !writer.presence().is_empty() {
        rounds.next().ok_or("the output is unbounded")?;
        writer.change(|it| it.tags().add(tag.clone()));
        writer.stored().bounded().await?;
    }
    assert_matches!(
        slow.closed().await,
        SyncError::OverLimit { what, .. } if what == "queued output"
    );
    Ok(())
}

#[test]
fn dot_with_two_values_from_two_nodes_is_reported() -> TestResult {
    let [mut first, mut second] = [vec![], vec![]].map(TestCache::new);
    for (node, suffix) in [(&mut first, "!"), (&mut second, "?")] {
        node.open(1)?;
        node.cache.change(1, 1, &delta(7, &page(suffix)));
        node.settle()?;
        assert_eq!(node.conflicts, []);
    }
    first.chunks.extend(second.chunks);
    first.cache.handle_key_changed();
    first.settle()?;
    let mut third = TestCache::new(first.chunks);
    third.open(1)?;
    assert_eq!((first.conflicts.len(), third.conflicts.len()), (1, 1));
    Ok(())
}

#[tokio::test]
async fn node_refuses_an_insertion_a_pure_removal_and_a_file_from_a_reader() -> TestResult {
    let cluster = cluster(1).await;
    let endpoint = serve(cluster.node(1));
    let note = cluster.node(1).document::<Note>(NAME);
    note.change(|it| it.tags().add("kept".into())).await?;
    let before = note.read(Clone::clone).await?;
    let (digest, removal, file) = device(&endpoint.url, "read").await?.update(|copy| {
        let digest = copy.summary().unwrap();
        copy.change(|it| it.tags().clear());
        (digest.clone(), copy.missing_from(&digest), copy.save())
    });
    for (digest, bytes) in [
        (Some(digest.clone()), delta(1, "!")),
        (Some(digest), removal?.0),
        (None, file?.into()),
    ] {
        let mut request = open_request(NAME, "read");
        if let ToNode::Open(open) = &mut request {
            open.digest = digest.into();
        }
        let mut raw = RawSocket::connect(&endpoint).await;
        raw.send(1, &request).await;
        assert_matches!(raw.receive().await, (1, ToDevice::Opened { .. }));
        raw.send(1, &ToNode::Change(1, bytes)).await;
        assert_eq!(
            raw.receive().await.1,
            ToDevice::Refused(1, SyncError::ReadOnly)
        );
    }
    assert_eq!(note.read(Clone::clone).await?, before);
    Ok(())
}

#[tokio::test]
async fn second_channel_of_a_document_replaces_the_first() -> TestResult {
    let cluster = cluster(1).await;
    let mut raw = RawSocket::open(&serve(cluster.node(1))).await;
    raw.send(2, &open_request(NAME, "read")).await;
    assert_matches!(raw.receive().await, (2, ToDevice::Opened { .. }));
    for text in ["1", "2"] {
        write(cluster.node(1), NAME, text).await?;
        assert_matches!(raw.receive().await, (2, ToDevice::Change(_)));
    }
    Ok(())
}
