//! Several types in one cluster, and structs that gain fields.

use crdt::Text;
use crdt_client::SyncError;
use replica_runtime::Error;
use replica_runtime::sync::Access;

use crate::support::*;

#[tokio::test]
async fn longest_prefix_decides_the_type_and_other_names_are_refused() -> TestResult {
    let cluster = cluster(1).await;
    let server = cluster.node(1).sync_server(async |_| Access::Write);
    let server = server.documents::<Text>("a/text/").documents::<Note>("a/");
    let client = client(&Endpoint::start(server).url, "").await;
    store(&open(&client, "a/z").await?, &page("")).await?;
    let text = client.document::<Text>("a/text/1").await?;
    text.change(|it| it.push_str(&page("")));
    text.stored().bounded().await?;
    let same = cluster.node(1).document::<Text>("a/text/1");
    assert_eq!(same.read(Text::to_string).await?, page(""));
    for name in ["a/text/2", "b/1"] {
        let note = client.document::<Note>(name).await?;
        assert_eq!(verdict(note.synced()).await, Err(SyncError::WrongType));
    }
    let twice = client.document::<Note>("a/text/1").await;
    assert_matches!(twice, Err(crdt_client::Error::OpenAsOtherType(_)));
    Ok(())
}

#[tokio::test]
async fn stored_document_refuses_another_type_and_keeps_serving_its_own() -> TestResult {
    let cluster = cluster(1).await;
    let node = cluster.node(1);
    let note = device(&serve(node).url, "write").await?;
    let changed = node.document::<Text>(NAME).change(|it| it.set("?")).await;
    assert_eq!(changed, Err(SyncError::WrongType.into()));
    let url = Endpoint::start(server(node).documents::<Text>("")).url;
    let text = client(&url, "write").await.document::<Text>(NAME).await?;
    assert_eq!(verdict(text.synced()).await, Err(SyncError::WrongType));
    store(&note, "!").await?;
    assert_eq!(read(node, NAME).await?, page("!"));
    Ok(())
}

#[tokio::test]
async fn old_device_syncs_until_a_new_field_has_data_and_never_erases_that_field() -> TestResult {
    let cluster = cluster(1).await;
    let url = Endpoint::start(server(cluster.node(1)).documents::<RichNote>("")).url;
    let directory = tempfile::tempdir()?;
    let client = crdt_client::Client::open(directory.path(), [&url], "write").await?;
    let old = open(&client, NAME).await?;
    let new = cluster.node(1).document::<RichNote>(NAME);
    new.change(|it| it.body().push_str("1")).await?;
    until(|| body(&old) == page("1")).await;
    new.change(|it| it.summary().push_str("new")).await?;
    until(|| old.status().error.is_some()).await;
    assert_matches!(
        verdict(old.synced()).await,
        Err(SyncError::Incompatible { .. })
    );
    client.reconnect();
    store(&old, "2").await?;
    client.close().await?;

    let client = crdt_client::Client::open(directory.path(), [&url], "write").await?;
    let upgraded = client.document::<RichNote>(NAME).await?;
    upgraded.synced().bounded().await?;
    let fields = |it: &RichNote| (it.body.to_string(), it.summary.to_string());
    assert_eq!(new.read(fields).await?, (page("12"), "new".into()));
    assert_eq!(upgraded.read(|it| fields(it)), new.read(fields).await?);
    Ok(client.close().await?)
}

#[tokio::test]
async fn old_node_refuses_data_in_a_new_field_and_an_upgraded_node_takes_it() -> TestResult {
    let cluster = cluster(2).await;
    let old = cluster.node(1);
    let new = cluster.node(2);
    let proxy = Proxy::to(&serve(old));
    let client = client(&proxy.url, "write").await;
    let note = client.document::<RichNote>(NAME).await?;
    note.change(|it| it.tags().add("old".into()));
    note.stored().bounded().await?;
    note.change(|it| it.summary().push_str("new"));
    assert_matches!(
        verdict(note.stored()).await,
        Err(SyncError::Incompatible { .. })
    );
    assert_eq!(read(old, NAME).await?, page(""));

    proxy.lead_to(&Endpoint::start(server(new).documents::<RichNote>("")));
    until(|| note.status().is_stored).await;
    let refused = write(old, NAME, "!").await;
    assert_matches!(
        refused,
        Err(Error::Document(SyncError::Incompatible { .. }))
    );
    let stored = new.document::<RichNote>(NAME).read(Clone::clone).await?;
    note.read(|it| assert_eq!(**it, stored));
    Ok(())
}

#[tokio::test]
async fn first_type_to_be_stored_under_a_new_name_wins() -> TestResult {
    let cluster = cluster(1).await;
    let node = cluster.node(1);
    let page = page("");
    let text = node.document::<Text>("new");
    let (as_note, as_text) =
        tokio::join!(write(node, "new", &page), text.change(|it| it.set(&page)));
    assert_ne!(as_note.is_ok(), as_text.is_ok());
    let stored = match as_note {
        Ok(()) => read(node, "new").await?,
        Err(_) => text.read(Text::to_string).await?,
    };
    assert_eq!(stored, page);
    Ok(())
}
