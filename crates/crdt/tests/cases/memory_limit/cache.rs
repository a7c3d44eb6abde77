//! The memory of a document on a node.

use allocation_counter::measure;
use crdt::Edit;
use crdt::causal::Digest;
use crdt::document::cluster::SyncError;
use crdt::document::cluster::internal::{Cache, Decoder, Incoming, Open, Syncable as _, ToNode};
use crdt::document::cluster::internal::{default_memory_limit, encode};
use std::convert::Infallible;

use super::{Book, BookEdit as _, NAME, Node, book, delta, embed_objects, empty};

const LIMIT: usize = 200_000;

fn is_over_limit<T>(result: &Result<T, SyncError>, subject: &str) -> bool {
    matches!(result, Err(SyncError::OverLimit { what, size, limit, .. })
        if what == subject && size > limit)
}

fn edit(node: &mut Node, change: impl FnOnce(&mut Edit<'_, Book>)) {
    let edited = node.cache.edit(node.member, (&mut None, 7), |book| {
        change(book);
        Ok::<_, Infallible>(())
    });
    assert_eq!(edited, Some(Ok(Ok(()))));
    node.settle().unwrap();
}

#[test]
fn default_limit_refuses_a_large_embed_before_it_is_parsed() {
    assert_eq!(default_memory_limit(0), 16 << 20);
    assert_eq!(default_memory_limit(usize::MAX), usize::MAX);
    let mut writer = empty(0);
    let change = delta(&mut writer, |it| embed_objects(it, 25_000));
    let file = writer.save().unwrap();
    for (digest, bytes) in [(Some(Digest::default()), &change[..]), (None, &file)] {
        let mut node = Node::unlimited();
        node.cache = Cache::new::<Book>(NAME, 128 << 10);
        node.open(digest);
        let mut result = Ok(());
        let heap = measure(|| result = node.send(bytes));
        assert!(is_over_limit(&result, "decoded document"), "{result:?}");
        assert!(heap.bytes_max < 16 << 10, "{heap:?}");
        assert_eq!((node.cache.memory_bytes(), node.chunks.len()), (0, 0));
    }
}

#[test]
fn small_changes_cannot_add_up_beyond_the_limit() {
    let mut node = Node::new(usize::MAX, LIMIT);
    let mut writer = empty(0);
    let mut results = (0..100).map(|_| node.send(&delta(&mut writer, |it| embed_objects(it, 20))));
    assert!(is_over_limit(
        &results.find(Result::is_err).unwrap(),
        "decoded document"
    ));
    assert!((LIMIT * 3 / 4..=LIMIT).contains(&node.cache.memory_bytes()));
}

#[test]
fn stored_document_beyond_the_limit_opens_replicates_and_shrinks() {
    let mut writer = empty(0);
    let mut other = Node::unlimited();
    let mut node = Node::new(usize::MAX, LIMIT);
    other
        .send(&delta(&mut writer, |it| it.text().push_str("green tea")))
        .unwrap();
    for _ in 0..2 {
        other
            .send(&delta(&mut writer, |it| embed_objects(it, 200)))
            .unwrap();
        node.chunks.clone_from(&other.chunks);
        node.open(Some(Digest::default()));
        assert!(
            node.cache
                .memory_bytes()
                .abs_diff(other.cache.memory_bytes())
                < 1_000
        );
    }
    assert!(node.cache.memory_bytes() > LIMIT);

    let growth = delta(&mut empty(1), |it| it.tags().add("new".into()));
    assert!(is_over_limit(&node.send(&growth), "decoded document"));
    // A tombstone takes more memory than a character.
    node.send(&delta(&mut writer, |it| it.text().remove(2..3).unwrap()))
        .unwrap();
    node.send(&delta(&mut writer, |it| it.rich().remove(0..1).unwrap()))
        .unwrap();
    assert!(node.cache.memory_bytes() < LIMIT);
    node.send(&growth).unwrap();
}

#[test]
fn edit_of_server_code_is_not_limited_and_its_draft_counts() {
    let mut node = Node::new(usize::MAX, LIMIT);
    node.open(None);
    edit(&mut node, |it| embed_objects(it, 1_000));
    let mut restarted = Node::unlimited();
    restarted.chunks = node.chunks;
    restarted.open(None);
    assert!(restarted.cache.memory_bytes() > LIMIT);
    assert_eq!(
        node.cache.memory_bytes(),
        2 * restarted.cache.memory_bytes()
    );
}

#[test]
fn overwrites_do_not_inflate_the_estimate_here_or_on_another_node() {
    let mut writer = empty(0);
    let mut node = Node::unlimited();
    let mut other = Node::unlimited();
    other.open(Some(Digest::default()));
    for _ in 0..200 {
        let rows = vec![vec!["x".repeat(10_000)]];
        node.send(&delta(&mut writer, |it| it.rows().set(rows)))
            .unwrap();
        other.chunks.clone_from(&node.chunks);
        other.cache.handle_key_changed();
        other.settle().unwrap();
        for cache in [&node.cache, &other.cache] {
            assert!((10_000..100_000).contains(&cache.memory_bytes()));
        }
    }
}

#[test]
fn limit_outlasts_a_failure() {
    let mut node = Node::new(usize::MAX, LIMIT);
    node.cache.fail(&SyncError::Deleted);
    let change = delta(&mut empty(0), |it| embed_objects(it, 1_000));
    assert!(is_over_limit(&node.send(&change), "decoded document"));
}

#[test]
fn change_far_beyond_the_size_limit_is_refused_before_it_is_joined() {
    let mut node = Node::new(1_000, usize::MAX);
    let mut writer = empty(0);
    node.send(&delta(&mut writer, |it| it.tags().add("x".repeat(500))))
        .unwrap();
    let change = delta(&mut writer, |it| it.text().push_str(&"x".repeat(3_000)));
    let Err(SyncError::TooLarge { size, limit, .. }) = node.send(&change) else {
        panic!("the change is not refused for its size");
    };
    assert_eq!(limit, 1_000);
    assert!((3_000..=change.len() as u64).contains(&size));
}

#[test]
fn digest_of_an_open_is_decoded_only_on_request_and_within_a_limit() {
    let holes = book(|it| {
        (0..8_000).for_each(|n| it.numbers().add(n));
        (0..4_000).for_each(|n| it.numbers().remove(&(2 * n)));
    });
    for digest in [None, holes.summary()] {
        let open = Open {
            token: "secret".into(),
            name: NAME.into(),
            shape: 7,
            digest: digest.clone().into(),
        };
        let mut stream = Vec::new();
        encode(3, &ToNode::Open(open.into()), &mut stream);
        let mut decoder = Decoder::default();
        decoder.push(&stream);
        let mut taken = None;
        let heap = measure(|| taken = decoder.take_request(usize::MAX).unwrap());
        assert!(heap.bytes_max as usize <= stream.len() + 200, "{heap:?}");
        let Some((3, Incoming::Open(request))) = taken else {
            panic!("{taken:?}");
        };
        assert_eq!(
            (&*request.token, &*request.name, request.shape),
            ("secret", NAME, 7)
        );
        let limited = request.decode_digest(10_000);
        assert_eq!(is_over_limit(&limited, "decoded digest"), digest.is_some());
        assert_eq!(request.decode_digest(LIMIT), Ok(digest.into()));
    }
}

#[test]
fn paused_cache_stores_the_changes_of_the_pause_in_one_chunk() {
    let mut node = Node::unlimited();
    let mut writer = empty(0);
    node.open(Some(Digest::default()));
    node.cache.set_paused(true);
    for word in ["buy ", "tea"] {
        node.send(&delta(&mut writer, |book| book.text().push_str(word)))
            .unwrap();
    }
    assert!(node.chunks.is_empty() && !node.cache.is_idle());
    node.cache.set_paused(false);
    node.settle().unwrap();
    assert_eq!(node.chunks.len(), 1);

    node.cache.set_paused(true);
    node.open(Some(Digest::default()));
    assert_eq!(
        node.cache
            .read::<Book>(node.member)
            .unwrap()
            .text
            .to_string(),
        "buy tea"
    );
}
