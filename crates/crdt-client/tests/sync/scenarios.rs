//! Deletion, refused changes, large changes and the life of a cache.

use crdt::document::cluster::internal::{MAX_FRAME_BYTES, Operation, ToDevice, ToNode};
use crdt_client::SyncError;
use replica_runtime::replica::Command;
use replica_runtime::replica::api::Mode;
use replica_runtime::{Bytes, Error};

use crate::support::*;

#[tokio::test]
async fn deletion_beats_concurrent_and_late_edits_and_devices_keep_their_copies() -> TestResult {
    let cluster = cluster(3).await;
    let endpoint = serve(cluster.node(2));
    let proxy = Proxy::to(&endpoint);
    let concurrent = device(&endpoint.url, "write").await?;
    let late = device(&proxy.url, "write").await?;
    proxy.cut();
    push(&late, "!");
    push(&concurrent, "!");
    cluster.node(1).delete(NAME).await?;
    until(|| concurrent.status().error == Some(SyncError::Deleted)).await;
    proxy.lead_to(&endpoint);
    assert_eq!(verdict(late.stored()).await, Err(SyncError::Deleted));
    assert_eq!([body(&concurrent), body(&late)], [page("!"), page("!")]);
    for node in cluster.nodes() {
        assert_eq!(read(node, NAME).await, Err(SyncError::Deleted.into()));
    }
    Ok(())
}

#[tokio::test]
async fn deleted_name_keeps_no_chunk_and_refuses_server_code() -> TestResult {
    let cluster = cluster(1).await;
    let node = cluster.node(1);
    for name in [NAME, NAME, "never used"] {
        node.delete(name).await?;
        let late = Operation {
            changes: Some(Bytes::from_static(b"late")),
            ..Operation::default()
        };
        let append = Command::execute(Bytes::from(name), late, Mode::Blind);
        node.to_raw().execute(append).await?;
        assert_eq!(read_key(node, name).await?.frontier, []);
        assert_eq!(
            write(node, name, "!").await,
            Err(Error::from(SyncError::Deleted))
        );
    }
    Ok(())
}

#[tokio::test]
async fn reader_that_inserts_or_only_removes_is_refused_and_keeps_receiving() -> TestResult {
    let cluster = cluster(1).await;
    let node = cluster.node(1);
    let url = serve(cluster.node(1)).url;
    let note = node.document::<Note>(NAME);
    note.change(|it| it.tags().add("kept".into())).await?;
    let readers = [device(&url, "read").await?, device(&url, "read").await?];
    readers[0].change(|it| it.tags().add("added".into()));
    readers[1].change(|it| it.tags().clear());
    for reader in &readers {
        assert_eq!(verdict(reader.stored()).await, Err(SyncError::ReadOnly));
        assert!(reader.status().is_read_only);
    }
    write(node, NAME, "!").await?;
    until(|| readers.iter().all(|it| body(it) == page("!"))).await;
    let tags = note.read(|it| Vec::from_iter(it.tags.iter().cloned()));
    assert_eq!(tags.await?, ["kept"]);
    Ok(())
}

#[tokio::test]
async fn reader_with_an_edit_that_its_new_node_lacks_keeps_receiving() -> TestResult {
    // A separate cluster stands for a node that the edit has not reached.
    let ahead = cluster(1).await;
    let behind = cluster(1).await;
    let old = serve(ahead.node(1));
    let new = serve(behind.node(1));
    let proxies = [Proxy::to(&old), Proxy::to(&old)];
    let reader = device(&proxies[0].url, "read").await?;
    let writer = device(&proxies[1].url, "write").await?;
    proxies[0].lead_to(&new);

    write(behind.node(1), NAME, "!").await?;
    until(|| body(&reader).contains('!')).await;
    assert!(reader.status().error.is_none() && reader.status().is_stored);
    assert_eq!(read(behind.node(1), NAME).await?, page("!"));

    proxies[1].lead_to(&new);
    until(|| body(&reader) == body(&writer) && writer.status().is_stored).await;
    assert_eq!(read(behind.node(1), NAME).await?, body(&reader));
    Ok(())
}

#[tokio::test]
async fn change_past_the_size_limit_is_refused_until_the_user_removes_the_excess() -> TestResult {
    // The node refuses the first paste. The second fits no message, so the device refuses it.
    for paste in [2 * LIMIT_BYTES, 50 * LIMIT_BYTES] {
        let cluster = small_cluster().await;
        let note = device(&serve(cluster.node(1)).url, "write").await?;
        push(&note, "!");
        assert_matches!(
            store(&note, &letters(paste)).await,
            Err(SyncError::TooLarge { size, limit, .. }) if size > limit
        );
        assert_eq!(read(cluster.node(1), NAME).await?, page(""));
        note.change(|it| it.body().remove(page("!").len()..))?;
        note.stored().bounded().await?;
        assert_eq!(note.status().error, None);
        assert_eq!(read(cluster.node(1), NAME).await?, page("!"));
    }
    Ok(())
}

#[tokio::test]
async fn paste_and_offline_work_larger_than_a_frame_arrive() -> TestResult {
    let cluster = cluster(3).await;
    let endpoint = serve(cluster.node(1));
    let proxy = Proxy::to(&endpoint);
    let writer = device(&proxy.url, "write").await?;
    let reader = device(&serve(cluster.node(2)).url, "read").await?;
    let paste = letters(4 * MAX_FRAME_BYTES);
    store(&writer, &paste).await?;
    proxy.cut();
    until(|| !writer.status().is_online).await;
    push(&writer, &paste);
    proxy.lead_to(&endpoint);
    let expected = page(&paste.repeat(2));
    until(|| body(&reader) == expected).await;
    Ok(())
}

#[tokio::test]
async fn last_change_of_a_burst_beyond_the_rate_limits_is_stored() -> TestResult {
    let cluster = cluster(1).await;
    let limited = [
        server(cluster.node(1)).limits(|it| it.messages_per_second = 40),
        server(cluster.node(1)).limits(|it| it.bytes_per_second = 40 * 64),
    ];
    for (server, last) in limited.into_iter().zip([50, 100]) {
        let mut raw = RawSocket::open(&Endpoint::start(server)).await;
        for number in last - 49..=last {
            raw.send(1, &ToNode::Change(number, delta(number, "!")))
                .await;
        }
        while raw.receive().await != (1, ToDevice::Stored(last)) {}
        let text = read(cluster.node(1), NAME).await?;
        assert_eq!(text.matches('!').count() as u64, last);
    }
    Ok(())
}

#[tokio::test]
async fn node_stores_pending_changes_and_frees_the_cache_after_the_last_device() -> TestResult {
    let cluster = cluster(3).await;
    let mut raw = RawSocket::open(&serve(cluster.node(2))).await;
    assert_eq!(cluster.node(2).open_documents(), 1);
    let last = [ToNode::Change(1, delta(1, "!")), ToNode::Close];
    let last = last.map(|message| frame(1, &message)).concat();
    raw.send_frame(last.into()).await;
    until(|| cluster.node(2).open_documents() == 0).await;
    assert!(read(cluster.node(3), NAME).await?.contains('!'));
    Ok(())
}

#[tokio::test]
async fn device_on_a_node_that_is_no_replica_sends_and_receives() -> TestResult {
    let mut cluster = cluster(3).await;
    let outsider = cluster.join().await;
    let note = device(&serve(cluster.node(outsider)).url, "write").await?;
    // The slow poll alone would make this many rounds hang.
    let rounds = async {
        for _ in 0..15 {
            write(cluster.node(1), NAME, "?").await.unwrap();
            until(|| body(&note).ends_with('?')).await;
            store(&note, "!").await.unwrap();
        }
    };
    rounds.bounded().await;
    assert_eq!(read(cluster.node(2), NAME).await?, page(&"?!".repeat(15)));
    assert!(cluster.node(outsider).local_keys("").await?.is_empty());
    Ok(())
}

#[tokio::test]
async fn reader_that_fills_in_a_template_which_the_cluster_has_gets_no_error() -> TestResult {
    let cluster = cluster(1).await;
    let url = serve(cluster.node(1)).url;
    for token in ["write", "read"] {
        let note = client(&url, token).await.document("new").await?;
        note.update(fill_template)?;
        assert_eq!(verdict(note.stored()).await, Ok(()), "{token}");
    }
    assert_eq!(read(cluster.node(1), "new").await?, page(""));
    Ok(())
}
