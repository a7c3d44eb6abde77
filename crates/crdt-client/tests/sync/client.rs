//! The client: offline work, its directory, and fail-over.

use crdt::document::cluster::internal::Synced;
use crdt::{Doc, Document};
use crdt_client::{Client, Error, SyncError};
use std::fs;

use crate::support::*;

#[tokio::test]
async fn offline_edit_survives_a_restart_and_merges_with_the_cluster() -> TestResult {
    let cluster = cluster(1).await;
    let laptop = Laptop::new();
    laptop.edit(NAME, "!").await?;
    let client = laptop.start().await?;
    let note = client.document(NAME).await?;
    assert_eq!((body(&note), note.status().is_stored), ("!".into(), false));
    laptop.network.lead_to(&serve(cluster.node(1)));
    note.stored().bounded().await?;
    client.close().await?;
    laptop.network.cut();
    let merged = read(cluster.node(1), NAME).await?;
    assert_eq!(merged.len(), page("!").len());
    let note = laptop.start().await?.document(NAME).await?;
    assert_eq!((body(&note), note.status().is_stored), (merged, true));
    Ok(())
}

#[tokio::test]
async fn document_that_was_closed_offline_is_uploaded_in_the_same_run() -> TestResult {
    let cluster = cluster(1).await;
    let laptop = Laptop::new();
    let endpoint = serve(cluster.node(1));
    let watcher = device(&endpoint.url, "read").await?;
    let clients = [
        laptop.start().await?,
        client(&laptop.network.url, "write").await,
    ];
    for client in &clients {
        let note = client.document(NAME).await?;
        push(&note, "!");
        until(|| note.status().error.is_some()).await;
    }
    laptop.network.lead_to(&endpoint);
    until(|| body(&watcher).matches('!').count() == 2).await;
    Ok(())
}

#[tokio::test]
async fn documents_with_odd_names_are_uploaded_in_the_next_run_without_opening() -> TestResult {
    let cluster = cluster(1).await;
    let laptop = Laptop::new();
    let longest = letters(1_024);
    let names = [
        "", ".", "a/../b", "a\\b", "A", "a", "lock", " \0\n", "🍵", &longest,
    ];
    for name in names {
        laptop.edit(name, &page(name)).await?;
        assert!(laptop.file(name, "unsent").exists());
    }
    laptop.network.lead_to(&serve(cluster.node(1)));
    let client = laptop.start().await?;
    for name in names {
        until(|| !laptop.file(name, "unsent").exists()).await;
        assert_eq!(read(cluster.node(1), name).await?, page(name));
    }
    let too_long = client.document::<Note>(letters(1_025)).await;
    assert_matches!(too_long, Err(Error::Sync(SyncError::OverLimit { .. })));
    Ok(())
}

#[tokio::test]
async fn unseen_document_is_loading_across_restarts_until_a_node_says_it_is_empty() -> TestResult {
    let cluster = cluster(1).await;
    let laptop = Laptop::new();
    let is_loaded = async || -> TestResult<bool> {
        let client = laptop.start().await?;
        let status = client.document::<Note>("empty").await?.status();
        client.close().await?;
        Ok(status.is_loaded)
    };
    assert_eq!([is_loaded().await?, is_loaded().await?], [false, false]);
    laptop.network.lead_to(&serve(cluster.node(1)));
    let client = laptop.start().await?;
    assert!(open(&client, "empty").await?.status().is_loaded);
    client.close().await?;
    laptop.network.cut();
    assert!(is_loaded().await?);
    Ok(())
}

#[tokio::test]
async fn client_passes_an_unreachable_node_and_fails_over_when_its_node_stops() -> TestResult {
    let mut cluster = cluster(3).await;
    let unreachable = Proxy::offline();
    let [second, third] = [2, 3].map(|id| serve(cluster.node(id)).url);
    let urls = [&second, &unreachable.url, &third, &unreachable.url];
    let note = open(&Client::in_memory(urls, "write").await?, NAME).await?;
    let is_in_use = |id: &u32| cluster.node(*id).open_documents() == 1;
    let current = (2..=3).find(is_in_use).unwrap();
    push(&note, "1");
    cluster.stop(current).await;
    store(&note, "2").await?;
    assert_eq!(read(cluster.node(1), NAME).await?, page("12"));
    Ok(())
}

#[tokio::test]
async fn torn_last_append_loses_only_its_edit_and_the_rest_is_uploaded() -> TestResult {
    let cluster = cluster(1).await;
    let laptop = Laptop::new();
    for name in ["reopened", "closed"] {
        laptop.edit(name, &page("")).await?;
        let client = laptop.start().await?;
        let note = client.document(name).await?;
        push(&note, "torn");
        note.saved_locally().bounded().await?;
        // Closing rewrites the file, which a crash would not.
        let bytes = fs::read(laptop.file(name, "crdt"))?;
        client.close().await?;
        fs::write(laptop.file(name, "crdt"), &bytes[..bytes.len() - 3])?;
    }
    assert_eq!(laptop.edit("reopened", "!").await?, page("!"));
    laptop.network.lead_to(&serve(cluster.node(1)));
    let _client = laptop.start().await?;
    for (name, expected) in [("reopened", page("!")), ("closed", page(""))] {
        until(|| !laptop.file(name, "unsent").exists()).await;
        assert_eq!(read(cluster.node(1), name).await?, expected);
    }
    Ok(())
}

#[tokio::test]
async fn corrupt_or_foreign_file_is_reported_and_kept_until_the_user_removes_it() -> TestResult {
    let cluster = cluster(1).await;
    let laptop = Laptop::new();
    laptop.edit(NAME, &page("!")).await?;
    laptop.edit("other", &page("?")).await?;
    let file = laptop.file(NAME, "crdt");
    let mut corrupt = fs::read(&file)?;
    corrupt[500] ^= 1;
    laptop.network.lead_to(&serve(cluster.node(1)));
    for bytes in [corrupt, fs::read(laptop.file("other", "crdt"))?] {
        fs::write(&file, &bytes)?;
        let client = laptop.start().await?;
        open(&client, "other").await?.stored().bounded().await?;
        let opened = client.document::<Note>(NAME).await;
        assert_matches!(opened, Err(Error::LocalCopy { path, .. }) if path == file);
        client.close().await?;
        assert_eq!(fs::read(&file)?, bytes);
    }
    fs::remove_file(&file)?;
    assert_eq!(body(&open(&laptop.start().await?, NAME).await?), page(""));
    Ok(())
}

#[tokio::test]
async fn directory_is_locked_until_closing_which_also_ends_all_waits() -> TestResult {
    let laptop = Laptop::new();
    let client = laptop.start().await?;
    assert_matches!(laptop.start().await, Err(Error::Locked(_)));
    let mut note = client.document(NAME).await?;
    push(&note, &page(""));
    let (stored, closed) = tokio::join!(note.stored().bounded(), client.clone().close());
    assert_matches!((stored, closed), (Err(Error::Closed), Ok(())));
    push(&note, "too late");
    assert_matches!(note.saved_locally().bounded().await, Err(Error::Closed));
    assert_matches!(note.changed().bounded().await, Err(Error::Closed));
    assert_matches!(client.document::<Note>(NAME).await, Err(Error::Closed));
    assert_eq!(laptop.edit(NAME, "!").await?, page("!"));
    Ok(())
}

#[cfg(unix)]
#[tokio::test]
async fn removed_directory_is_reported_while_sync_continues_and_saving_resumes() -> TestResult {
    let cluster = cluster(1).await;
    let laptop = Laptop::new();
    let bin = tempfile::tempdir()?;
    laptop.network.lead_to(&serve(cluster.node(1)));
    let client = laptop.start().await?;
    let note = open(&client, NAME).await?;
    // Unlike a recursive removal, a move cannot race with a save.
    fs::rename(&laptop.directory, bin.path().join("removed"))?;
    store(&note, "1").await?;
    assert_matches!(
        note.saved_locally().bounded().await,
        Err(Error::Storage { .. })
    );
    laptop.network.cut();
    fs::create_dir(&laptop.directory)?;
    push(&note, "2");
    note.saved_locally().bounded().await?;
    client.close().await?;
    assert_eq!(laptop.edit(NAME, "3").await?, page("123"));
    Ok(())
}

#[tokio::test]
async fn erase_removes_open_and_closed_documents_and_no_other_file() -> TestResult {
    let laptop = Laptop::new();
    laptop.edit("closed", &page("")).await?;
    fs::write(laptop.directory.path().join("mine.crdt"), "kept")?;
    let client = laptop.start().await?;
    let note = client.document(NAME).await?;
    push(&note, &page(""));
    let refused = client.erase().bounded().await;
    let edited = std::collections::BTreeSet::from(["closed", NAME].map(String::from));
    assert!(matches!(refused, Err(Error::Unconfirmed(names)) if names == edited));
    assert_eq!(client.local_documents().await?, edited);
    client.erase_with_edits().bounded().await?;
    let files = fs::read_dir(&laptop.directory)?;
    let mut names: Vec<_> = files.map(|it| it.unwrap().file_name()).collect();
    names.sort();
    assert_eq!(names, ["lock", "mine.crdt"]);
    Ok(())
}

#[tokio::test]
async fn client_with_an_invalid_url_or_none_does_not_start() {
    for url in [
        "",
        "a.invalid:80",
        "http://a.invalid",
        "ws://",
        "ws://a b",
        "/sync",
    ] {
        assert_matches!(Client::in_memory([url], "").await, Err(Error::Url(it)) if it == url);
    }
    assert_matches!(Client::in_memory([""; 0], "").await, Err(Error::NoUrl));
}

#[tokio::test]
async fn more_changes_at_once_than_the_log_keeps_are_stored_and_saved() -> TestResult {
    let cluster = cluster(1).await;
    let laptop = Laptop::new();
    laptop.network.lead_to(&serve(cluster.node(1)));
    let client = laptop.start().await?;
    let note = open(&client, NAME).await?;
    note.update(|note| (0..1_500).for_each(|_| note.change(|it| it.body().push_str("!"))));
    note.stored().bounded().await?;
    client.close().await?;
    laptop.network.cut();
    let expected = page(&"!".repeat(1_500));
    assert_eq!(read(cluster.node(1), NAME).await?, expected);
    assert_eq!(laptop.edit(NAME, "").await?, expected);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn futures_are_send_and_changed_wakes_for_a_remote_edit() -> TestResult {
    let cluster = cluster(1).await;
    let laptop = Laptop::new();
    let node = cluster.node(1).clone();
    laptop.network.lead_to(&serve(&node));
    let task = tokio::spawn(async move {
        let client = laptop.start().await?;
        let mut note = client.document(NAME).await?;
        note.synced().await?;
        let edited = tokio::spawn(async move { write(&node, NAME, "1").await.map(|()| node) });
        while body(&note) != page("1") {
            note.changed().await?;
        }
        push(&note, "2");
        tokio::try_join!(note.saved_locally(), note.stored())?;
        let node = edited.await.unwrap().unwrap();
        assert_eq!(read(&node, NAME).await, Ok(page("12")));
        client.clone().close().await?;
        client.erase().await
    });
    Ok(task.bounded().await??)
}

#[tokio::test]
async fn each_offline_edit_is_in_the_file_once_it_counts_as_saved() -> TestResult {
    let laptop = Laptop::new();
    let note = laptop.start().await?.document(NAME).await?;
    until(|| note.status().error.is_some()).await;
    for text in [&page(""), "1", "2"] {
        push(&note, text);
        note.saved_locally().bounded().await?;
        let saved = Document::<Note>::open(&fs::read(laptop.file(NAME, "crdt"))?)?;
        assert_eq!(saved.body.to_string(), body(&note));
    }
    Ok(())
}

#[tokio::test]
async fn upload_omits_removed_content_and_is_not_blocked_by_a_refused_upload() -> TestResult {
    let cluster = small_cluster().await;
    let laptop = Laptop::new();
    laptop.edit("large", &letters(2 * LIMIT_BYTES)).await?;
    laptop
        .edit("shrunk", &page(&letters(20 * LIMIT_BYTES)))
        .await?;
    let client = laptop.start().await?;
    let note = client.document::<Note>("shrunk").await?;
    note.change(|it| it.body().remove(page("").len()..))?;
    client.close().await?;
    let server = server(cluster.node(1)).limits(|it| it.open_documents = 1);
    laptop.network.lead_to(&Endpoint::start(server));
    let _client = laptop.start().await?;
    until(|| !laptop.file("shrunk", "unsent").exists()).await;
    assert_eq!(read(cluster.node(1), "shrunk").await?, page(""));
    assert!(laptop.file("large", "unsent").exists());
    Ok(())
}

#[tokio::test]
async fn document_edited_before_its_first_sync_is_loading_and_unconfirmed_after_a_restart()
-> TestResult {
    let cluster = cluster(1).await;
    let laptop = Laptop::new();
    laptop.edit(NAME, &page("")).await?;
    let client = laptop.start().await?;
    assert_eq!(client.unconfirmed().await?, [NAME.to_owned()].into());
    let note = client.document::<Note>(NAME).await?;
    assert_eq!((note.status().is_loaded, body(&note)), (false, page("")));
    laptop.network.lead_to(&serve(cluster.node(1)));
    note.stored().bounded().await?;
    assert_eq!(client.unconfirmed().await?, [].into());
    client.close().await?;
    laptop.network.cut();
    let note = laptop.start().await?.document::<Note>(NAME).await?;
    assert!(note.status().is_loaded);
    Ok(())
}

#[tokio::test]
async fn file_of_another_id_is_imported_offline_and_only_once() -> TestResult {
    let cluster = cluster(1).await;
    let laptop = Laptop::new();
    let mut old = Document::<Note>::new()?;
    let template = serde_json::json!({"body": page("")});
    old.fill_template(&template)?;
    let import = async |client: &Client| -> TestResult<_> {
        let note = client.document::<Note>("old").await?;
        let opened = Document::open(&old.save()?)?;
        note.update(|document| *document = opened);
        note.update(|document| document.fill_template(&template))?;
        Ok(note)
    };
    let client = laptop.start().await?;
    push(&import(&client).await?, "1");
    client.close().await?;
    assert_eq!(laptop.edit("old", "2").await?, page("12"));
    laptop.network.lead_to(&serve(cluster.node(1)));
    let client = laptop.start().await?;
    let note = open(&client, "old").await?;
    note.stored().bounded().await?;
    import(&client).await?.stored().bounded().await?;
    assert_eq!(
        [body(&note), read(cluster.node(1), "old").await?],
        [page("12"), page("12")]
    );
    Ok(())
}

#[tokio::test]
async fn forgotten_copy_of_the_wrong_type_frees_its_name_and_spares_the_others() -> TestResult {
    let laptop = Laptop::new();
    for name in ["kept", "closed"] {
        laptop.edit(name, "!").await?;
    }
    let client = laptop.start().await?;
    let wrong = client.document::<crdt::OrJson>(NAME).await?;
    wrong.change(|it| it.set("", &page("").into()))?;
    wrong.saved_locally().bounded().await?;
    assert_matches!(client.forget(NAME).await, Err(Error::InUse(_)));
    drop(wrong);
    for name in [NAME, "closed"] {
        client.forget(name).bounded().await?;
        assert_eq!(body(&client.document(name).await?), "");
    }
    client.close().bounded().await?;
    assert_eq!(
        laptop.start().await?.unconfirmed().await?,
        ["kept".to_owned()].into()
    );
    Ok(())
}

#[tokio::test]
async fn failed_save_and_its_recovery_are_reported() -> TestResult {
    // A denied document has no other event that could start a save or end a wait.
    let cluster = cluster(1).await;
    let laptop = Laptop::new();
    let client = Client::open(
        laptop.directory.path(),
        [serve(cluster.node(1)).url],
        "none",
    )
    .await?;
    let mut note = client.document(NAME).await?;
    assert_eq!(verdict(note.synced()).await, Err(SyncError::Denied));
    until(|| laptop.directory.path().join("replicas").exists()).await;
    fs::remove_dir_all(&laptop.directory)?;
    push(&note, "!");
    while !matches!(note.storage_error(), Some(Error::Storage { .. })) {
        note.changed().bounded().await?;
    }
    fs::create_dir(&laptop.directory)?;
    while note.storage_error().is_some() {
        note.changed().bounded().await?;
    }
    assert!(laptop.file(NAME, "crdt").exists());
    Ok(())
}

#[test]
fn replacing_a_document_counts_beyond_its_unnoticed_edits() -> TestResult {
    let mut synced = Synced::new(NAME, Doc::<Note>::new()?, None)?;
    for _ in 0..2 {
        synced.document.change(|it| it.body().push_str("!"));
        let before = synced.edit_count();
        let other = Document::new()?;
        synced.update(|document| *document = other);
        assert!(synced.edit_count() > before);
    }
    Ok(())
}
