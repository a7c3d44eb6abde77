//! Documents in the code of a server.

use crdt::causal::DotStore as _;
use crdt::{OrJson, Text};
use crdt_client::SyncError;
use futures_util::future::try_join_all;
use replica_runtime::sync::Access;
use replica_runtime::testing::Cluster;
use replica_runtime::{Builder, Documents, Error};
use serde_json::json;
use std::collections::BTreeSet;
use tokio::runtime::Handle;
use tokio::task::block_in_place;

use crate::support::*;

#[tokio::test]
async fn confirmed_change_is_read_through_every_node() -> TestResult {
    let cluster = cluster(3).await;
    for (writer, count) in cluster.nodes().zip(1..) {
        let note = writer.document::<Note>(NAME);
        let changed = note.try_change(|it| it.body().insert(0, "!").map(|()| count));
        assert_eq!(changed.await?, Ok(count));
        for reader in cluster.nodes() {
            assert_eq!(read(reader, NAME).await?, "!".repeat(count) + &page(""));
        }
    }
    Ok(())
}

#[tokio::test]
async fn edit_that_fails_panics_or_is_too_large_changes_nothing() -> TestResult {
    let cluster = small_cluster().await;
    let node = cluster.node(1);
    let watcher = device(&serve(node).url, "read").await?;
    let note = node.document::<Note>(NAME);
    let failed = note.try_change(|it| {
        it.body().set("failed");
        Err::<(), _>("invalid")
    });
    assert_eq!(failed.await?, Err("invalid"));
    write(node, NAME, "1").await?;

    let panicked = tokio::spawn(async move {
        let change = note.change::<()>(|it| {
            it.body().set("panicked");
            panic!("a bug in server code");
        });
        change.await
    });
    assert!(panicked.await.is_err_and(|error| error.is_panic()));
    write(node, NAME, "2").await?;

    let refused = write(node, NAME, &letters(2 * LIMIT_BYTES)).await;
    assert_matches!(refused, Err(Error::Document(SyncError::TooLarge { .. })));
    write(node, NAME, "3").await?;
    assert_eq!(read(node, NAME).await?, page("123"));
    until(|| body(&watcher) == page("123")).await;
    Ok(())
}

#[tokio::test]
async fn concurrent_edits_through_all_nodes_succeed_with_one_replica_id_per_node() -> TestResult {
    let cluster = cluster(3).await;
    let marks = ["1", "2", "3", "4", "5", "6"];
    let nodes = cluster.nodes().chain(cluster.nodes());
    let writers = nodes.zip(marks).map(async |(node, mark)| {
        for _ in 0..40 {
            write(node, NAME, mark).await?;
        }
        Ok::<_, Error>(())
    });
    try_join_all(writers).await?;
    let text = read(cluster.node(1), NAME).await?;
    assert_eq!(marks.map(|mark| text.matches(mark).count()), [40; 6]);
    for node in cluster.nodes() {
        assert_eq!(read(node, NAME).await?, text);
    }
    let note = cluster.node(1).document::<Note>(NAME);
    let ids = note.read(|it| BTreeSet::from_iter(it.dots().map(|dot| dot.replica)));
    assert_eq!(ids.await?.len(), 3);
    Ok(())
}

#[tokio::test]
async fn node_without_a_quorum_fails_calls_and_confirms_no_edit_until_it_has_one() -> TestResult {
    let directory = tempfile::tempdir()?;
    let root = directory.path().to_owned();
    let mut cluster = cluster_with(2, move |id, builder| {
        let builder = builder.data_dir(root.join(id.to_string()));
        builder.configure(move |it| {
            if id == 2 {
                it.request_timeout_ms = 500;
            }
        })
    })
    .await;
    let note = device(&serve(cluster.node(2)).url, "write").await?;
    cluster.stop(1).await;
    push(&note, "!");
    until(|| is_unavailable(&note, "cannot read or store")).await;
    let node = cluster.node(2);
    let (unread, unwritten) = tokio::join!(read(node, NAME), write(node, NAME, "?"));
    assert_matches!(unread, Err(Error::Request(_)));
    assert_matches!(unwritten, Err(error) if !error.may_take_effect());
    assert!(!note.status().is_stored);
    cluster.restart(1).await;
    note.stored().bounded().await?;
    assert_eq!(read(cluster.node(1), NAME).await?, page("!"));
    cluster.shutdown().await;
    Ok(())
}

#[tokio::test]
async fn subscription_and_local_keys_report_changed_names_but_not_opened_ones() -> TestResult {
    let cluster = cluster(1).await;
    let node = cluster.node(1);
    let mut changes = node.subscribe("lists/");
    let client = client(&serve(node).url, "write").await;
    let _opened = open(&client, "lists/opened").await?;
    assert_eq!(read(node, "lists/read").await?, "");
    write(node, "lists/unchanged", "").await?;
    store(&open(&client, "lists/edited").await?, &page("")).await?;
    assert_eq!(changes.recv().bounded().await.unwrap()?, "lists/edited");
    assert_eq!(node.local_keys("").await?, ["lists/edited", NAME]);
    node.delete("lists/edited").await?;
    assert_eq!(changes.recv().bounded().await.unwrap()?, "lists/edited");
    assert_eq!(node.local_keys("").await?, [NAME]);
    Ok(())
}

#[tokio::test]
async fn gossip_cluster_refuses_documents_and_says_why() {
    let cluster = Cluster::<Documents>::start_with(1, |_, builder| builder.gossip(1)).await;
    let node = cluster.node(1);
    for error in [
        read(node, NAME).await.err(),
        write(node, NAME, "!").await.err(),
    ] {
        assert_matches!(error, Some(error) if error.to_string().contains("gossip"));
    }
}

#[tokio::test]
async fn calls_on_a_stopped_node_fail() {
    let cluster = cluster(1).await;
    cluster.node(1).shutdown().await.ok();
    for name in [NAME, "never opened"] {
        assert_eq!(write(cluster.node(1), name, "!").await, Err(Error::Stopped));
    }
}

#[tokio::test]
async fn caches_that_forward_to_one_coordinator_finish_compacting() -> TestResult {
    let mut cluster = cluster(1).await;
    let mut notes = Vec::new();
    for _ in 0..3 {
        let outsider = cluster.join().await;
        notes.push(device(&serve(cluster.node(outsider)).url, "write").await?);
    }
    let paste = letters(1_000) + "!";
    for _ in 0..40 {
        try_join_all(notes.iter().map(|note| store(note, &paste))).await?;
    }
    drop(notes);
    until(|| cluster.nodes().skip(1).all(|it| it.open_documents() == 0)).await;
    let text = read(cluster.node(1), NAME).await?;
    let chunks = read_key(cluster.node(1), NAME).await?.chunks;
    assert_eq!(text.matches('!').count(), 120);
    assert!(chunks.len() < 60 && chunks.concat().len() < 2 * text.len());
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn change_that_loses_its_quorum_after_the_closure_is_unconfirmed() {
    let impatient = |_, builder: Builder| builder.configure(|it| it.request_timeout_ms = 5_000);
    let cluster = cluster_with(2, impatient).await;
    let note = cluster.node(1).document::<Note>(NAME);
    let changed = note.change(|it| {
        it.body().push_str("!");
        block_in_place(|| Handle::current().block_on(cluster.node(2).shutdown()).ok());
    });
    assert_matches!(changed.await, Err(error @ Error::Unconfirmed(_)) if error.may_take_effect());
}

#[tokio::test]
async fn template_of_server_code_and_of_a_device_applies_once() -> TestResult {
    let cluster = small_cluster().await;
    let list = cluster.node(1).document::<OrJson>("list");
    let refused = list.fill_template(&letters(2 * LIMIT_BYTES)).await;
    assert_matches!(refused, Err(Error::Document(SyncError::TooLarge { .. })));
    let expected = json!({"zooms": [1, 1.5, u64::MAX]});
    list.fill_template(&expected).await?;
    assert_eq!(list.read(OrJson::to_value).await?, expected);
    let url = Endpoint::start(server(cluster.node(1)).documents::<OrJson>("list")).url;
    let copy = client(&url, "write")
        .await
        .document::<OrJson>("list")
        .await?;
    copy.update(|it| it.fill_template(&expected))?;
    copy.stored().bounded().await?;
    assert_eq!(list.read(OrJson::to_value).await?, expected);
    Ok(())
}

#[tokio::test]
async fn served_name_refuses_another_type_unless_it_is_already_stored_with_it() -> TestResult {
    let cluster = cluster(1).await;
    let node = cluster.node(1);
    let set = async |name| node.document::<Text>(name).change(|it| it.set("!")).await;
    set("notes/old").await?;
    let server = node.sync_server(async |_| Access::Write);
    let server = server.documents::<Note>("notes/");
    let url = Endpoint::start(server.documents::<Text>("notes/text/")).url;
    assert_eq!(set("notes/new").await, Err(SyncError::WrongType.into()));
    store(&open(&client(&url, "").await, "notes/new").await?, "!").await?;
    for name in ["notes/old", "notes/text/new", "unserved"] {
        set(name).await?;
    }
    Ok(())
}

#[tokio::test]
async fn status_does_not_count_deleted_documents_as_keys() -> TestResult {
    let cluster = Cluster::<Documents>::start_with(1, |_, it| patient(it)).await;
    let node = cluster.node(1);
    for number in 0..100 {
        write(node, &number.to_string(), "!").await?;
    }
    for number in 0..90 {
        node.delete(number.to_string()).await?;
    }
    assert_eq!(node.status().keys, 10);
    Ok(())
}

#[tokio::test]
async fn server_code_edits_a_large_document_from_a_thread_outside_the_runtime() -> TestResult {
    let cluster = cluster(1).await;
    let note = cluster.node(1).document::<Note>("large");
    let thread = std::thread::spawn(move || {
        let edit = async {
            let template = serde_json::json!({"body": letters(400_000)});
            note.fill_template(&template).await?;
            note.change(|it| it.body().push_str("!")).await
        };
        let mut edit = std::pin::pin!(edit);
        let mut context = std::task::Context::from_waker(std::task::Waker::noop());
        loop {
            if let std::task::Poll::Ready(result) = edit.as_mut().poll(&mut context) {
                return result;
            }
            std::thread::sleep(std::time::Duration::from_millis(1));
        }
    });
    until(|| thread.is_finished()).await;
    thread.join().unwrap()?;
    assert!(read(cluster.node(1), "large").await?.ends_with('!'));
    Ok(())
}
