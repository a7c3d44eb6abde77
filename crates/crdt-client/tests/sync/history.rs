//! Documents with a long history: their limits, their copies and their reconnections.

use crdt::causal::Digest;
use crdt::document::cluster::internal::{Syncable as _, ToDevice, ToNode};
use crdt::sequence::Expand;
use crdt::view::View as _;
use crdt::{Crdt, Edit, OneOf, OrJson, OrMap, RecordJson, RecordList, RichText, Text, Tree};
use crdt_client::SyncError;
use replica_runtime::Error;
use serde_json::json;

use crate::support::*;

/// Leaves about five bytes of history and one range of the digest for each replacement.
fn churn(body: &mut Edit<'_, Text>, replacements: usize) {
    for _ in 0..replacements {
        body.splice(0..1, "x").unwrap();
    }
}

fn is_history_error(result: &Result<(), SyncError>) -> bool {
    matches!(result, Err(SyncError::OverLimit { what, .. }) if what == "document history")
}

#[tokio::test]
async fn offline_history_of_many_times_the_size_limit_arrives_and_opens() -> TestResult {
    let cluster = small_cluster().await;
    let endpoint = serve(cluster.node(1));
    let proxy = Proxy::to(&endpoint);
    let note = device(&proxy.url, "write").await?;
    proxy.cut();
    until(|| !note.status().is_online).await;
    note.change(|it| churn(&mut it.body(), 20_000));
    let sizes = note.read(|it| it.encoded_sizes())?;
    assert!(sizes.history_bytes > 9 * LIMIT_BYTES, "{sizes:?}");
    proxy.lead_to(&endpoint);
    store(&note, &letters(5_000)).await?;
    let other = device(&endpoint.url, "write").await?;
    assert_eq!(body(&other), body(&note));
    // The reconnection sends a sketch, and must bring a removal and upload an edit.
    proxy.cut();
    until(|| !note.status().is_online).await;
    other.change(|it| it.body().remove(10..20))?;
    other.stored().bounded().await?;
    push(&note, "!");
    proxy.lead_to(&endpoint);
    until(|| body(&other) == body(&note) && body(&other).ends_with('!')).await;
    Ok(())
}

#[tokio::test]
async fn document_at_its_history_limit_is_copied_and_an_offline_device_is_told() -> TestResult {
    let cluster = small_cluster().await;
    let endpoint = serve(cluster.node(1));
    let proxy = Proxy::to(&endpoint);
    let offline = device(&proxy.url, "write").await?;
    proxy.cut();
    until(|| !offline.status().is_online).await;
    offline.change(|it| churn(&mut it.body(), 6_000));
    push(&offline, "offline");
    let original = cluster.node(1).document::<Note>(NAME);
    let error = loop {
        if let Err(error) = original.change(|it| churn(&mut it.body(), 4_000)).await {
            break error;
        }
    };
    assert_matches!(error, Error::Document(error) if is_history_error(&Err(error.clone())));
    original.change(|it| it.body().remove(10..20)).await??;

    original.copy_to("copy").await?;
    let copy = open(&client(&endpoint.url, "write").await, "copy").await?;
    assert_eq!(body(&copy), read(cluster.node(1), NAME).await?);
    assert!(copy.read(|it| it.encoded_sizes())?.history_bytes < 100);
    store(&copy, "!").await?;
    let again = original.copy_to("copy").await.map(drop);
    assert_matches!(again, Err(Error::Document(SyncError::Incompatible { .. })));

    proxy.lead_to(&endpoint);
    assert!(is_history_error(&verdict(offline.stored()).await));
    cluster.node(1).delete(NAME).await?;
    until(|| offline.status().error == Some(SyncError::Deleted)).await;
    assert!(body(&offline).ends_with("offline"));
    Ok(())
}

#[derive(Crdt)]
enum Block {
    Data(OrJson),
}

#[derive(Crdt)]
struct Everything {
    blocks: RecordList<OneOf<Block>>,
    boards: OrMap<String, Tree<RecordJson>>,
    notes: OrMap<String, Text>,
    rich: RichText,
}

#[tokio::test]
async fn copy_has_the_same_view_and_keeps_editable_texts() -> TestResult {
    let cluster = cluster(1).await;
    let original = cluster.node(1).document::<Everything>("original");
    let card = json!({"title": crdt::json::text("Plan"), "tags": ["a"]});
    let plain = json!({
        "blocks": [{"Data": {"plain": "a", "list": [1, {}]}}],
        "boards": {"work": [{"value": {}, "children": [{"value": card}]}]},
        "notes": {"emptied": "a"},
        "rich": [{"insert": "tea", "attributes": {"bold": true}}],
    });
    original.fill_template(&plain).await?;
    let write = |it: &mut Edit<'_, OneOf<Block>>| it.data().unwrap().set_text("/text", "b");
    original
        .change(|it| it.blocks().update(0, write))
        .await???;
    let empty = |text: &mut Edit<'_, Text>| text.set("");
    original
        .change(|it| it.notes().update("emptied".into(), empty))
        .await?;
    original
        .change(|it| it.rich().format_with(.., "comment", 1, Expand::Inside))
        .await??;
    let read = |all: &Everything| {
        let Some(Block::Data(data)) = all.blocks.get(0).unwrap().get() else {
            panic!("the block has no variant");
        };
        let board = all.boards.get("work").unwrap();
        let (id, card) = board.iter().last().unwrap();
        assert!(board.parent(id).is_some() && card.text("/title").is_some());
        let texts = [all.rich.to_json(), all.notes.to_json()];
        (data.to_template(), card.to_value(), texts)
    };
    let copy = original.copy_to("copy").await?;
    copy.fill_template(&plain).await?;
    assert_eq!(copy.read(read).await?, original.read(read).await?);
    copy.change(|it| it.rich().push_str("!")).await?;
    let formats = copy.read(|it| it.rich.attributes_at(3)).await?.unwrap();
    assert!(formats.contains_key("bold") && !formats.contains_key("comment"));
    Ok(())
}

/// Opens a device's aged note after `replacements` through the node. Returns the bytes of both
/// directions, and the number of attempts. Without sketches, measures the first attempt with the
/// plain digest in place of the sketch.
fn reconnect(age: usize, replacements: usize, uses_sketches: bool) -> (usize, usize) {
    let mut other = blank::<RichNote>(u64::MAX);
    other.change(|it| it.body().push_str("tea"));
    other.change(|it| churn(&mut it.body(), age));
    other.change(|it| it.tags().add("old".into()));
    let mut device = TestDevice::online(7);
    device.receive(&ToDevice::Change(
        other.missing_from(&Digest::default()).unwrap().0,
    ));
    other.change(|it| it.tags().remove("old"));
    other.change(|it| churn(&mut it.body(), replacements));
    let mut node = TestCache::new(Vec::new());
    node.open(0).unwrap();
    let everything = other.missing_from(&Digest::default()).unwrap().0;
    node.cache.change(0, 1, &everything);
    node.settle().unwrap();

    device.fail().unwrap();
    let mut sent = device.ping();
    let mut bytes = 0;
    let mut attempts = 0;
    while let Some(ToNode::Open(mut open)) = sent.pop() {
        if !uses_sketches {
            open.digest = device.note.borrow().document.summary().into();
        }
        attempts += 1;
        bytes += frame(1, &ToNode::Open(open.clone())).len();
        node.cache.open(attempts, open.digest, true);
        // Both replies are on their way before the device reacts to the first.
        for (_, reply) in node.settle().unwrap() {
            bytes += frame(1, &reply).len();
            device.deliver(attempts + 1, &reply);
        }
        if !uses_sketches {
            return (bytes, attempts as usize);
        }
        sent = device.sent();
    }
    let note = device.note.borrow();
    assert!(note.status().is_online && note.status().is_stored);
    assert!(*note.document == *other);
    (bytes, attempts as usize)
}

#[test]
fn reconnection_through_a_node_costs_what_differs() {
    let (plain_bytes, _) = reconnect(8_000, 0, false);
    assert!(plain_bytes > 20_000, "{plain_bytes}");
    for (age, replacements, most_bytes, expected_attempts) in [
        (1_000, 0, 2_000, 1),
        (8_000, 0, 2_000, 1),
        (8_000, 9, 2_000, 1),
        (8_000, 100, 15_000, 2),
        (8_000, 1_000, 2 * plain_bytes, 3),
    ] {
        let (bytes, attempts) = reconnect(age, replacements, true);
        assert!(bytes < most_bytes, "{age}, {replacements}: {bytes} bytes");
        assert_eq!(attempts, expected_attempts, "{age}, {replacements}");
    }
}

#[tokio::test]
async fn server_code_and_a_device_restore_each_others_versions() -> TestResult {
    let cluster = small_cluster().await;
    let endpoint = serve(cluster.node(1));
    let server = cluster.node(1).document::<Note>(NAME);
    let first = server.save().await?;
    let note = device(&endpoint.url, "write").await?;
    note.change(|it| it.body().set("second"));
    let second = note.read(|it| it.save())?;
    note.restore_version(&first)?;
    note.stored().bounded().await?;
    assert_eq!(read(cluster.node(1), NAME).await?, page(""));
    server.restore_version(&second).await?;
    until(|| body(&note) == "second").await;
    let other = cluster.node(1).document::<Note>("other");
    let refused = other.restore_version(&first).await;
    assert_matches!(
        refused,
        Err(Error::Document(SyncError::Incompatible { .. }))
    );
    Ok(())
}

#[tokio::test]
async fn restore_by_server_code_keeps_a_later_frozen_template() -> TestResult {
    let cluster = small_cluster().await;
    let server = cluster.node(1).document::<Note>("blank");
    let version = server.save().await?;
    let template = json!({"body": "Hello"});
    server
        .fill_frozen_template(&crdt::Doc::<Note>::freeze_template(&template)?)
        .await?;
    server.fill_template(&template).await?;
    server.change(|note| note.body().push_str("!")).await?;

    server.restore_version(&version).await?;
    assert_eq!(server.read(|note| note.body.to_string()).await?, "Hello");
    Ok(())
}
