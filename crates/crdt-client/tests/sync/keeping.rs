//! A client never changes, drops or uploads an edit without telling the application.

use crdt::document::cluster::internal::ToDevice;
use crdt::view::View as _;
use crdt::{Document, OrJson};
use crdt_client::{Client, Error, SharedDocument, SyncError, Token};
use serde_json::json;
use std::future::Ready;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::{fs, io};

use crate::support::*;

async fn start_as(laptop: &Laptop, token: &str) -> Result<Client, Error> {
    Client::open(laptop.directory.path(), [&laptop.network.url], token).await
}

#[tokio::test]
async fn edit_of_a_reader_stays_on_the_device_across_restarts_until_the_user_asks() -> TestResult {
    for is_online in [true, false] {
        let cluster = cluster(1).await;
        let laptop = Laptop::new();
        let endpoint = serve(cluster.node(1));
        laptop.network.lead_to(&endpoint);
        let mut client = start_as(&laptop, "read").await?;
        let mut note = open(&client, NAME).await?;
        if !is_online {
            client.close().await?;
            laptop.network.cut();
            client = start_as(&laptop, "read").await?;
            note = client.document(NAME).await?;
        }
        assert!(note.status().is_read_only);
        note.change(|it| it.body().set("x"));
        client.close().await?;

        laptop.network.lead_to(&endpoint);
        let client = start_as(&laptop, "write").await?;
        store(&client.document("other").await?, "!").await?;
        assert_eq!(client.unconfirmed().await?, [NAME.to_owned()].into());
        let note = open(&client, NAME).await?;
        assert_eq!(store(&note, "y").await, Err(SyncError::Withheld));
        assert_eq!(read(cluster.node(1), NAME).await?, page(""));
        note.upload_withheld();
        note.stored().bounded().await?;
        assert_eq!(read(cluster.node(1), NAME).await?, "xy");
    }
    Ok(())
}

#[tokio::test]
async fn template_of_a_reader_is_no_error_but_an_edit_of_it_is() -> TestResult {
    let cluster = cluster(1).await;
    let laptop = Laptop::new();
    let client = start_as(&laptop, "read").await?;
    let template = json!({"body": "tea"});
    let fill = |note: &mut Document<Note>| note.fill_template(&template);
    client.document("restarted").await?.update(fill)?;
    client.close().await?;
    laptop.network.lead_to(&serve(cluster.node(1)));
    let client = start_as(&laptop, "read").await?;
    let notes = [
        client.document("early").await?,
        open(&client, "late").await?,
        open(&client, "restarted").await?,
    ];
    for note in &notes {
        note.update(fill)?;
        until(|| note.status().is_stored && note.status().error.is_none()).await;
        note.change(|it| it.body().remove(..1))?;
        assert_eq!(verdict(note.stored()).await, Err(SyncError::ReadOnly));
    }
    assert_eq!(read(cluster.node(1), "late").await?, "");
    Ok(())
}

#[tokio::test]
async fn template_of_a_forbidden_or_deleted_note_is_no_unconfirmed_edit() -> TestResult {
    let cluster = cluster(1).await;
    cluster.node(1).delete(NAME).await?;
    for (token, error) in [("none", SyncError::Denied), ("write", SyncError::Deleted)] {
        let laptop = Laptop::new();
        laptop.network.lead_to(&serve(cluster.node(1)));
        let client = start_as(&laptop, token).await?;
        let note = client.document::<Note>(NAME).await?;
        note.update(|note| note.fill_template(&json!({"body": "tea"})))?;
        assert_eq!(verdict(note.stored()).await, Err(error));
        client.close().await?;

        let client = start_as(&laptop, token).await?;
        assert!(client.unconfirmed().await?.is_empty());
        let note = client.document::<Note>(NAME).await?;
        note.update(|note| note.fill_template(&json!({"body": "tea"})))?;
        assert!(store(&note, "!").await.is_err());
        assert_eq!(Vec::from_iter(client.unconfirmed().await?), [NAME]);
    }
    Ok(())
}

#[test]
fn template_with_a_whole_float_is_the_one_that_javascript_writes() -> TestResult {
    let mut document = Document::<OrJson>::new()?;
    document.fill_template(&json!({"items": [1.0, 0.5, 1e18]}))?;
    document.fill_template(&json!({"items": [1, 0.5, 10_u64.pow(18)]}))?;
    assert_eq!(
        document.to_json()?,
        json!({"items": [1, 0.5, 10_u64.pow(18)]})
    );
    Ok(())
}

/// Version 0.1.2 saved these after filling in the template. The second is what its npm package read.
fn released_templates() -> [(&'static [u8], serde_json::Value); 2] {
    [
        (
            include_bytes!("released/whole_float.crdt"),
            json!({"items": [1.0]}),
        ),
        (
            include_bytes!("released/misread_float.crdt"),
            json!({"items": [10.0 / 11.0]}),
        ),
    ]
}

#[tokio::test]
async fn template_that_the_last_release_stored_is_not_added_again() -> TestResult {
    let cluster = cluster(1).await;
    let url = Endpoint::start(server(cluster.node(1)).documents::<OrJson>("json/")).url;
    for (index, (file, template)) in released_templates().into_iter().enumerate() {
        let name = format!("json/{index}");
        let released = Document::<OrJson>::open(file)?;
        let expected = released.to_json()?;
        let old = client(&url, "write").await.document(&name).await?;
        old.update(|document| *document = released);
        old.update(|document| document.fill_template(&template))?;
        old.stored().bounded().await?;

        // A new device fills in its template before it has seen the cluster's.
        let network = Proxy::offline();
        let new: SharedDocument<OrJson> =
            client(&network.url, "write").await.document(&name).await?;
        new.update(|document| document.fill_template(&template))?;
        network.lead_to(&Endpoint::start(
            server(cluster.node(1)).documents::<OrJson>(""),
        ));
        new.stored().bounded().await?;
        let stored = cluster.node(1).document::<OrJson>(name);
        stored.fill_template(&template).await?;
        assert_eq!(stored.read(|it| it.to_json()).await??, expected);
        assert_eq!(new.read(|it| it.to_json())?, expected);
    }
    Ok(())
}

#[tokio::test]
async fn second_import_keeps_the_offline_edits_since_the_first() -> TestResult {
    let cluster = cluster(1).await;
    let laptop = Laptop::new();
    let mut old = Document::<Note>::new()?;
    old.change(|it| it.body().push_str("tea"));
    let client = laptop.start().await?;
    let note = client.document::<Note>("old").await?;
    for expected in ["tea!", "tea!!"] {
        let opened = Document::open(&old.save()?)?;
        note.update(|document| *document = opened);
        push(&note, "!");
        note.saved_locally().bounded().await?;
        assert_eq!(body(&note), expected);
    }
    laptop.network.lead_to(&serve(cluster.node(1)));
    note.stored().bounded().await?;
    assert_eq!(read(cluster.node(1), "old").await?, "tea!!");
    Ok(())
}

#[tokio::test]
async fn shared_document_undoes_only_its_users_steps_and_patches_show_all_changes() -> TestResult {
    let cluster = cluster(1).await;
    let url = serve(cluster.node(1)).url;
    let note = open(&client(&url, "write").await, "new").await?.with_undo();
    let mut view = serde_json::Value::Null;
    let mut shown = || -> TestResult<String> {
        for patch in note.patches()? {
            patch.apply(&mut view)?;
        }
        Ok(view["body"].as_str().unwrap_or_default().into())
    };
    push(&note, "t");
    note.amend(|it| it.body().push_str("ea"));
    note.stored().bounded().await?;
    assert_eq!(shown()?, "tea");
    write(cluster.node(1), "new", "!").await?;
    note.refresh().bounded().await?;
    assert!(note.undo() && !note.undo());
    assert_eq!(shown()?, "!");
    assert!(note.redo());
    note.stored().bounded().await?;
    assert_eq!(read(cluster.node(1), "new").await?, "tea!");

    let mut imported = Document::<Note>::new()?;
    imported.change(|it| it.tags().add("hot".into()));
    note.update(|document| *document = imported);
    assert!(!note.undo());
    assert_eq!(shown()?, "tea!");
    assert_eq!(view["tags"], json!(["hot"]));
    Ok(())
}

#[tokio::test]
async fn client_waits_for_a_dropped_one_to_save_and_free_the_directory() -> TestResult {
    let laptop = Laptop::new();
    for count in 1..=20 {
        let note = laptop.start().await?.document(NAME).await?;
        push(&note, "!");
        assert_eq!(body(&note).len(), count);
    }
    Ok(())
}

#[tokio::test]
async fn copy_from_a_newer_program_is_named_as_such_and_still_uploaded() -> TestResult {
    let cluster = cluster(1).await;
    let laptop = Laptop::new();
    let client = laptop.start().await?;
    let rich = client.document::<RichNote>("rich").await?;
    rich.change(|it| it.settings().set("", &true.into()))?;
    client.close().await?;
    let client = laptop.start().await?;
    let error = client
        .document::<Note>("rich")
        .await
        .unwrap_err()
        .to_string();
    assert!(
        error.contains("newer version") && !error.contains("forget"),
        "{error}"
    );
    let endpoint = Endpoint::start(server(cluster.node(1)).documents::<RichNote>(""));
    laptop.network.lead_to(&endpoint);
    until(|| !laptop.file("rich", "unsent").exists()).await;
    let stored = cluster.node(1).document::<RichNote>("rich");
    assert_eq!(stored.read(|it| it.settings.to_json()).await??, true);
    Ok(())
}

#[tokio::test]
async fn closure_that_calls_its_own_document_panics_and_may_call_others() -> TestResult {
    let cluster = cluster(1).await;
    let client = client(&serve(cluster.node(1)).url, "write").await;
    let note = open(&client, NAME).await?;
    let other = open(&client, "other").await?;
    let panic = catch_unwind(AssertUnwindSafe(|| note.read(|_| note.status()))).unwrap_err();
    assert_matches!(panic.downcast_ref::<&str>(), Some(it) if it.contains("its own"));
    note.change(|it| {
        it.body().push_str("1");
        push(&other, "2");
        client.reconnect();
    });
    note.stored().bounded().await?;
    other.stored().bounded().await?;
    Ok(())
}

#[tokio::test]
async fn closing_without_a_directory_sends_the_last_edit_or_reports_it() -> TestResult {
    let cluster = cluster(1).await;
    let network = Proxy::to(&serve(cluster.node(1)));
    let online = client(&network.url, "write").await;
    push(&open(&online, NAME).await?, "!");
    match online.close().bounded().await {
        Ok(()) => assert_eq!(read(cluster.node(1), NAME).await?, page("!")),
        // A busy machine can take longer than the client waits.
        Err(error) => assert_matches!(error, Error::Dropped(_)),
    }
    let unaware = client(&network.url, "read").await;
    push(&unaware.document(NAME).await?, "?");
    assert_matches!(unaware.close().bounded().await, Err(Error::Dropped(_)));
    let reader = client(&network.url, "read").await;
    let refused = store(&open(&reader, NAME).await?, "?").await;
    assert_eq!(refused, Err(SyncError::ReadOnly));
    reader.close().bounded().await?;
    network.cut();
    let offline = client(&network.url, "write").await;
    push(&offline.document(NAME).await?, "?");
    let closed = offline.close().bounded().await;
    assert_matches!(closed, Err(Error::Dropped(names)) if names == [NAME.to_owned()].into());
    Ok(())
}

#[test]
fn closing_device_without_storage_waits_until_its_edit_is_confirmed() {
    let mut device = TestDevice::online(1);
    device.push("!");
    device.device.close(0);
    device.sent();
    assert!(!device.device.is_closed());
    device.receive(&ToDevice::Stored(1));
    assert!(device.device.is_closed());
}

#[tokio::test]
async fn panic_of_the_token_function_closes_the_client_after_a_save() -> TestResult {
    let cluster = cluster(1).await;
    let laptop = Laptop::new();
    let token = Token::from_fn(|| -> Ready<io::Result<String>> { panic!("no token") });
    let client = Client::open(laptop.directory.path(), [&laptop.network.url], token).await?;
    let note = client.document(NAME).await?;
    push(&note, "!");
    laptop.network.lead_to(&serve(cluster.node(1)));
    assert_matches!(note.stored().bounded().await, Err(Error::Closed));
    laptop.network.cut();
    assert_eq!(laptop.edit(NAME, "").await?, "!");
    Ok(())
}

#[tokio::test]
async fn client_lists_open_and_closed_copies_and_those_of_the_last_release_once_opened()
-> TestResult {
    let cluster = cluster(1).await;
    let laptop = Laptop::new();
    laptop.network.lead_to(&serve(cluster.node(1)));
    let client = laptop.start().await?;
    for name in ["closed", "released"] {
        store(&client.document(name).await?, "!").await?;
    }
    client.close().await?;
    fs::remove_file(laptop.file("released", "name"))?;
    laptop.network.cut();
    let client = laptop.start().await?;
    push(&client.document("new").await?, "!");
    let _only_asked_for = client.document::<Note>("unseen").await?;
    assert!(client.local_documents().await?.iter().eq(["closed", "new"]));
    client.document::<Note>("released").await?;
    client.forget("closed").await?;
    assert!(
        client
            .local_documents()
            .await?
            .iter()
            .eq(["new", "released"])
    );
    Ok(())
}

#[cfg(unix)]
#[tokio::test]
async fn only_the_owner_can_read_new_files_and_those_of_the_last_release() -> TestResult {
    use std::os::unix::fs::PermissionsExt as _;

    let laptop = Laptop::new();
    let path = laptop.directory.path().join("new");
    let mode = |path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
    for _ in 0..2 {
        let client = Client::open(&path, [&laptop.network.url], "write").await?;
        push(&client.document(NAME).await?, "!");
        client.close().await?;
        assert_eq!(mode(path.clone()), 0o700);
        for file in fs::read_dir(&path)? {
            let file = file?.path();
            assert_eq!(mode(file.clone()), 0o600, "{file:?}");
            fs::set_permissions(file, fs::Permissions::from_mode(0o644))?;
        }
    }
    Ok(())
}

#[cfg(unix)]
#[tokio::test]
async fn closed_document_whose_last_save_failed_is_saved_once_the_disk_works() -> TestResult {
    let cluster = cluster(1).await;
    let laptop = Laptop::new();
    let bin = tempfile::tempdir()?;
    let client = laptop.start().await?;
    let note = client.document(NAME).await?;
    push(&note, "!");
    note.saved_locally().bounded().await?;
    let moved = bin.path().join("moved");
    fs::rename(&laptop.directory, &moved)?;
    laptop.network.lead_to(&serve(cluster.node(1)));
    until(|| note.status().is_stored && note.storage_error().is_some()).await;
    drop(note);
    assert_matches!(client.unconfirmed().await, Err(Error::Storage { .. }));
    fs::rename(&moved, &laptop.directory)?;
    until(|| !laptop.file(NAME, "unsent").exists()).await;
    Ok(())
}
