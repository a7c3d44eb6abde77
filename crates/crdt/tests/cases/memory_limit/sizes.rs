//! The limits on content and on history.

use crdt::{RecordJson, RecordList, RecordMap, RemoveWinsSet};

use super::*;

fn letters(count: usize) -> String {
    "x".repeat(count)
}

fn replace_word(book: &mut Edit<'_, Book>) {
    book.text().splice(4..9, "black").unwrap();
}

#[test]
fn document_whose_history_exceeds_the_content_limit_takes_new_content() {
    let moves = |book: &mut Edit<'_, Book>| {
        let last = book.outline.children(None).next_back().unwrap();
        book.outline().move_node(last, None, 0).unwrap();
    };
    for (edit, count) in [
        (replace_word as fn(&mut Edit<'_, Book>), 6_000),
        (moves, 6_000),
    ] {
        let mut node = Node::new(20_000, usize::MAX);
        let mut writer = empty(0);
        let mut send =
            |change: &dyn Fn(&mut Edit<'_, Book>)| node.send(&delta(&mut writer, change));
        send(&|book| {
            book.text().push_str("buy green tea");
            for _ in 0..3 {
                book.outline().push(None, |_| {}).unwrap();
            }
        })
        .unwrap();
        for _ in 0..count / 500 {
            send(&|book| (0..500).for_each(|_| edit(book))).unwrap();
        }
        send(&|book| book.text().set(&letters(19_000))).unwrap();
        assert!(writer.encoded_sizes().unwrap().history_bytes > 20_000);
    }
}

#[test]
fn full_document_takes_scattered_removals_and_a_shorter_word_but_no_more_content() {
    let mut node = Node::new(20_000, usize::MAX);
    let mut writer = empty(0);
    let mut send = |change: &dyn Fn(&mut Edit<'_, Book>)| node.send(&delta(&mut writer, change));
    send(&|book| book.text().push_str(&letters(19_980))).unwrap();
    send(&|book| book.text().splice(7..12, "tea").unwrap()).unwrap();
    send(&|book| (0..100).for_each(|at| book.text().remove(at * 9..=at * 9).unwrap())).unwrap();
    let Err(SyncError::TooLarge { size, .. }) = send(&|book| book.text().push_str(&letters(200)))
    else {
        panic!("the change is not refused for its size");
    };
    assert!(size.abs_diff(writer.encoded_sizes().unwrap().content_bytes as u64) < 2);
}

#[test]
fn document_at_its_history_or_memory_limit_names_the_remedy_and_can_be_emptied() {
    for (memory, cause) in [
        (usize::MAX, "document history"),
        (60_000, "decoded document"),
    ] {
        let mut node = Node::new(1_000, memory);
        let mut writer = book(|book| book.text().push_str(&letters(300)));
        node.send(&writer.missing_from(&Digest::default()).unwrap().0)
            .unwrap();
        let mut stored = writer.save().unwrap();
        let error = loop {
            let change = delta(&mut writer, |book| (0..20).for_each(|_| replace_word(book)));
            match node.send(&change) {
                Ok(()) => stored = writer.save().unwrap(),
                Err(error) => break error.to_string(),
            }
        };
        let is_named = [cause, "history", "copy_to"]
            .iter()
            .all(|it| error.contains(it));
        assert!(is_named, "{error}");
        let mut other = Document::<Book>::open(&stored).unwrap();
        let history_bytes = other.encoded_sizes().unwrap().history_bytes;
        assert!(memory < usize::MAX || (15_000..=16_000).contains(&history_bytes));
        let scattered = |book: &mut Edit<'_, Book>| {
            (0..100).for_each(|at| book.text().remove(at..=at).unwrap());
        };
        node.send(&delta(&mut other, scattered)).unwrap();
        node.send(&delta(&mut other, |book| book.text().set("")))
            .unwrap();
        assert!(
            node.cache
                .read::<Book>(node.member)
                .unwrap()
                .text
                .is_empty()
        );
    }
}

#[test]
fn removals_do_not_carry_unlimited_history() {
    let mut node = Node::new(1_000, usize::MAX);
    let mut writer = empty(0);
    node.send(&delta(&mut writer, |book| {
        book.text().push_str(&letters(300));
    }))
    .unwrap();
    let change = delta(&mut writer, |book| {
        book.text().remove(..20).unwrap();
        (0..12_000).for_each(|_| replace_word(book));
    });
    let refused = node.send(&change);
    assert!(
        matches!(refused, Err(SyncError::OverLimit { limit: 16_000, .. })),
        "{refused:?}"
    );
}

#[derive(Crdt)]
struct Records {
    json: RecordJson,
    list: RecordList<Text>,
    map: RecordMap<String, Text>,
    set: RemoveWinsSet<String>,
    tree: Tree<Text>,
}

#[test]
fn removed_keys_and_hidden_edits_count_as_history() {
    let key = letters(100);
    let mut a = Document::<Records>::new().unwrap();
    let node = a.change(|all| {
        all.json().set(&format!("/{key}"), &json!({})).unwrap();
        all.list().push(|_| {});
        all.map().update(key.clone(), |_| {});
        all.set().add(key.clone());
        all.tree().push(None, |_| {}).unwrap().0
    });
    let mut b = Document::<Records>::open(&a.save().unwrap()).unwrap();
    b.change(|all| {
        let write = |text: &mut Edit<'_, Text>| text.push_str(&key);
        all.json().set(&format!("/{key}/a"), &json!(key)).unwrap();
        all.list().update(0, write).unwrap();
        all.map().update(key.clone(), write);
        all.tree().update(node, write).unwrap();
    });
    assert!(b.encoded_sizes().unwrap().content_bytes > 700);
    a.change(|all| {
        all.json().remove(&format!("/{key}")).unwrap();
        all.list().clear();
        all.map().clear();
        all.set().remove(key.clone());
        all.tree().remove(node).unwrap();
    });
    a.merge(&b.save().unwrap()).unwrap();
    let sizes = a.encoded_sizes().unwrap();
    assert!(
        sizes.content_bytes < 70 && sizes.history_bytes > 700,
        "{sizes:?}"
    );
}

/// Gives each of `actors` a count in one `Merged` field, which takes about 5 bytes for each.
fn count_for(book: &mut Edit<'_, Book>, actors: std::ops::Range<u64>) {
    let increment = |count: &mut GCounter| {
        for actor in actors {
            let _delta = count.increment(crdt::ReplicaId(actor), 1).unwrap();
        }
    };
    let updated = book.counts().update(0, |field| field.update(increment));
    updated.unwrap();
}

#[test]
fn concurrent_values_of_a_merged_field_count_as_their_merge() {
    let mut first = empty(0);
    let base = delta(&mut first, |book| count_for(book, 0..1_000));
    let file = first.save().unwrap();
    let limit = 3 * first.encoded_sizes().unwrap().content_bytes;
    let mut node = Node::new(limit, usize::MAX);
    node.send(&base).unwrap();
    let edit = |writer, actors| {
        let mut device = empty(writer);
        device.merge(&file).unwrap();
        (delta(&mut device, |book| count_for(book, actors)), device)
    };

    for writer in 1..=8 {
        let (change, device) = edit(writer, 1_000 + writer..1_001 + writer);
        node.send(&change).unwrap();
        first.merge(&device.save().unwrap()).unwrap();
    }
    let sizes = first.encoded_sizes().unwrap();
    assert!(sizes.content_bytes < limit / 2 && sizes.history_bytes > 2 * limit);
    let all = first.missing_from(&Digest::default()).unwrap().0;
    Node::new(limit, usize::MAX).send(&all).unwrap();

    // Each of these values fits, but their merge does not.
    node.send(&edit(9, 2_000..3_200).0).unwrap();
    let refusal = node.send(&edit(10, 4_000..5_200).0);
    assert!(matches!(refusal, Err(SyncError::TooLarge { .. })));
}
