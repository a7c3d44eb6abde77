//! `open`, `merge` and `receive` with a memory limit.

use crdt::Document;
use crdt::document::{DocumentError, SavePoint};

use super::{Book, BookEdit as _, book, embed_objects, empty};

const LIMIT: usize = 100_000;

fn is_over_limit<T>(result: &Result<T, DocumentError>) -> bool {
    matches!(result, Err(DocumentError::OverMemoryLimit { size, limit: LIMIT, .. }) if *size > LIMIT)
}

#[test]
fn file_beyond_the_limit_is_refused_and_changes_nothing() {
    for file in crate::compatible::both_files(&book(|it| embed_objects(it, 1_000))) {
        assert!(is_over_limit(&Document::<Book>::open_with_memory_limit(
            &file, LIMIT
        )));

        let before = empty(1).save().unwrap();
        let mut handle = Document::<Book>::open_with_memory_limit(&before, LIMIT).unwrap();
        let merged = handle.merge(&file);
        assert!(is_over_limit(&merged));
        assert!(
            merged
                .unwrap_err()
                .to_string()
                .ends_with("of memory, but the limit is 100000")
        );
        assert_eq!(handle.save().unwrap(), before);

        handle.with_memory_limit(20 * LIMIT).merge(&file).unwrap();
        Document::<Book>::open(&file).unwrap();
    }
}

#[test]
fn chunks_of_one_file_count_together() {
    let mut writer = empty(0);
    let mut reader = empty(1).with_memory_limit(LIMIT);
    let mut file = Vec::new();
    let mut saved = SavePoint::default();
    for _ in 0..10 {
        writer.change(|it| embed_objects(it, 30));
        let chunk = writer
            .changes_since(saved, file.len() as u64)
            .unwrap()
            .unwrap();
        reader.merge(&chunk.bytes).unwrap();
        file.extend(chunk.bytes);
        saved = chunk.saved;
    }
    assert!(is_over_limit(&Document::<Book>::open_with_memory_limit(
        &file, LIMIT
    )));
    assert_eq!(Document::<Book>::open(&file).unwrap().rich.len(), 10);
}

/// Exchanges messages for a while, and returns the last error of `limited`.
fn sync(limited: &mut Document<Book>, peer: &mut Document<Book>) -> Result<(), DocumentError> {
    let mut result = Ok(());
    for _ in 0..40 {
        if let Some(message) = limited.sync_message("peer").unwrap() {
            peer.receive("limited", &message).unwrap();
        }
        if let Ok(Some(message)) = peer.sync_message("limited") {
            result = limited.receive("peer", &message).and(result);
        }
    }
    result
}

#[test]
fn message_beyond_the_limit_is_refused_while_own_changes_still_leave() {
    let mut limited = empty(1).with_memory_limit(LIMIT);
    let mut peer = empty(2);
    peer.change(|it| embed_objects(it, 1_000));
    limited.change(|it| it.text().push_str("tea"));
    assert!(is_over_limit(&sync(&mut limited, &mut peer)));
    assert!(limited.rich.is_empty());
    assert_eq!(peer.text.to_string(), "tea");
    let error = peer.sync_message("limited").unwrap_err();
    assert!(matches!(error, DocumentError::RefusedByPeer { .. }));
    assert!(error.to_string().contains("the limit is 100000"));

    peer.change(|it| it.rich().splice(.., "small")).unwrap();
    let _ = sync(&mut limited, &mut peer);
    assert_eq!(limited.save(), peer.save());
}

#[test]
fn digest_in_a_message_counts() {
    let mut peer = book(|it| (0..16_000).for_each(|n| it.numbers().add(n)));
    // The limited handle has all values, and its own digest is too small to ask for sketches.
    let limited = Document::<Book>::open(&peer.save().unwrap()).unwrap();
    let mut limited = limited.with_memory_limit(LIMIT);
    peer.change(|it| (0..8_000).for_each(|n| it.numbers().remove(&(2 * n))));
    assert!(is_over_limit(&sync(&mut limited, &mut peer)));
}
