//! Incremental saving.

use crdt::document::{DocumentError, SavePoint};
use serde_json::json;

use super::*;

/// A handle, and the stored chunks that it has read or written.
struct Tab {
    doc: Doc,
    saved: SavePoint,
    chunks: Vec<Vec<u8>>,
}

impl Tab {
    fn new(view: &Value) -> Self {
        let [doc] = copies(view);
        let mut tab = Self::open(vec![doc.save().unwrap()]);
        assert!(tab.save());
        tab
    }

    fn open(chunks: Vec<Vec<u8>>) -> Self {
        let mut doc = Doc::open(&chunks.concat()).unwrap();
        let saved = doc.resume_saving(&chunks.concat()).unwrap();
        Self { doc, saved, chunks }
    }

    /// Stores a chunk, and returns whether it was whole.
    fn save(&mut self) -> bool {
        let len = self.chunks.iter().map(|it| it.len() as u64).sum();
        let chunk = self
            .doc
            .changes_since(self.saved, len)
            .unwrap()
            .expect("a change");
        self.chunks.retain(|_| !chunk.is_whole);
        self.chunks.push(chunk.bytes);
        self.saved = chunk.saved;
        chunk.is_whole
    }

    fn write(&mut self, text: &str) -> bool {
        self.doc.change(|book| book.title().push_str(text));
        self.save()
    }
}

fn title(chunks: &[Vec<u8>]) -> Result<String, DocumentError> {
    Doc::open(&chunks.concat()).map(|doc| doc.title.to_string())
}

#[test]
fn keystroke_among_500_notes_appends_at_most_100_bytes() {
    let notes = vec![json!({"title": "title", "body": "text ".repeat(40)}); 500];
    let mut tab = Tab::open(Tab::new(&json!({"notes": notes})).chunks);
    for at in 50..53 {
        tab.doc
            .change(|book| {
                book.notes()
                    .update(250, |it| it.body().insert(at, "x").unwrap())
            })
            .unwrap();
        assert!(!tab.save());
        let len = tab.chunks.last().unwrap().len();
        assert!(len <= 100, "{len}");
    }
    assert_eq!(*Tab::open(tab.chunks).doc, *tab.doc);
}

#[test]
fn torn_last_append_loses_only_itself_and_is_gone_after_the_next_save() {
    let mut tab = Tab::new(&json!({"title": "a"}));
    assert!(!tab.write("b") && !tab.write("c"));
    let len = tab.chunks[2].len();
    for (kept, size) in (1..len - 4).flat_map(|kept| [(kept, kept), (kept - 1, len)]) {
        let mut chunks = tab.chunks.clone();
        chunks[2].truncate(kept);
        chunks[2].resize(size, 0);
        let mut reopened = Tab::open(chunks);
        reopened.write("d");
        assert_eq!(title(&reopened.chunks).unwrap(), "abd");
    }
}

#[test]
fn chunk_after_a_failed_append_has_both_changes() {
    for written in [0, 9, usize::MAX] {
        let mut tab = Tab::new(&json!({}));
        let before = tab.saved;
        tab.write("a");
        tab.chunks[1].truncate(written);
        tab.saved = before;
        assert_eq!(tab.write("b"), written > 0);
        assert_eq!(title(&tab.chunks).unwrap(), "ab");
    }
}

#[test]
fn lost_chunk_is_an_error_even_if_it_only_removes_or_is_the_last_of_its_handle() {
    let mut tab = Tab::new(&json!({"lines": ["a", "b"]}));
    for _ in 0..2 {
        tab.doc.change(|book| book.lines().remove(0)).unwrap();
        tab.save();
    }
    let mut later = Tab::open(tab.chunks);
    later.write("x");
    for lost in 0..3 {
        let mut chunks = later.chunks.clone();
        chunks.remove(lost);
        assert_eq!(title(&chunks), Err(DocumentError::MissingChunk));
        assert_eq!(
            empty().merge(&chunks.concat()),
            Err(DocumentError::MissingChunk)
        );
    }
    later.chunks.extend_from_within(1..);
    later.chunks.reverse();
    assert_eq!(title(&later.chunks).unwrap(), "x");
}

#[track_caller]
fn intact_len(chunks: &[Vec<u8>]) -> usize {
    match title(chunks) {
        Err(DocumentError::DamagedChunk { intact_len, .. }) => intact_len,
        other => panic!("the damage is not reported: {other:?}"),
    }
}

#[test]
fn damaged_middle_chunk_and_chunks_of_two_documents_are_refused() {
    let mut tab = Tab::new(&json!({}));
    assert!(!tab.write("a") && !tab.write("b"));
    for at in 0..tab.chunks[1].len() {
        let mut chunks = tab.chunks.clone();
        chunks[1][at] ^= 0x40;
        assert_eq!(intact_len(&chunks), chunks[0].len());
    }
    let other = Doc::new().unwrap();
    let other = other.changes_since(tab.saved, 0).unwrap().unwrap();
    tab.chunks.push(other.bytes);
    assert!(matches!(
        title(&tab.chunks),
        Err(DocumentError::WrongDocument { .. })
    ));
}

#[test]
fn compaction_by_one_tab_leaves_no_gap_for_the_other() {
    let mut first = Tab::new(&json!({"title": "a"}));
    let mut second = Tab::open(first.chunks.clone());
    assert!(!second.write("b") && !second.write("c"));
    first.doc.merge(&second.chunks[1]).unwrap();
    first
        .doc
        .change(|book| book.title().insert(0, ">"))
        .unwrap();
    first.saved = SavePoint::default();
    assert!(first.save());

    // The second tab appends before it notices the compaction, and again afterwards.
    assert!(!second.write("d"));
    second.chunks.splice(..2, first.chunks);
    assert_eq!(title(&second.chunks).unwrap(), ">abcd");
    second.saved = second.doc.resume_saving(&second.chunks.concat()).unwrap();
    assert!(!second.write("e"));
    assert_eq!(title(&second.chunks).unwrap(), ">abcde");
}

#[test]
fn handle_writes_the_whole_state_to_a_store_that_was_cleared() {
    for kept in 0..2 {
        let mut tab = Tab::new(&json!({"title": "a"}));
        tab.write("b");
        tab.chunks.drain(..2 - kept);
        assert_eq!(
            tab.doc.resume_saving(&tab.chunks.concat()),
            Ok(SavePoint::default())
        );
        assert!(tab.write("c"));
        assert_eq!(title(&tab.chunks).unwrap(), "abc");
    }
}

#[test]
fn chunk_is_whole_once_the_deltas_outweigh_the_state_or_the_log_ends() {
    let mut tab = Tab::new(&json!({}));
    let wholes = (0..700).filter(|_| tab.write("x")).count();
    assert!((1..4).contains(&wholes) && tab.chunks.concat().len() < 18_000);
    (0..1_100).for_each(|_| tab.doc.change(|book| book.votes().add(1)));
    assert!(tab.save());
    assert_eq!(*Tab::open(tab.chunks).doc, *tab.doc);
}

#[test]
fn unwritten_sector_is_tolerated_only_in_the_last_chunk() {
    let mut tab = Tab::new(&json!({"title": "a"}));
    assert!(!tab.write(&"b".repeat(2_000)) && !tab.write("c"));
    for hole in [0..100, 100..612] {
        let mut chunks = tab.chunks.clone();
        chunks[1][hole].fill(0);
        assert_eq!(intact_len(&chunks), chunks[0].len());
        assert_eq!(title(&chunks[..2]).unwrap(), "a");
    }
    let mut across = tab.chunks.clone();
    across[1][1_000..].fill(0);
    across[2][..8].fill(0);
    assert_eq!(intact_len(&across), across[0].len());
    tab.chunks[1][100] ^= 1;
    assert_eq!(intact_len(&tab.chunks[..2]), tab.chunks[0].len());
}

#[test]
fn merge_of_a_grown_file_decodes_only_its_new_chunks() {
    let allocations = [10, 1_000].map(|count| {
        let notes = vec![json!({"title": "title", "body": "text ".repeat(40)}); count];
        let mut writer = Tab::new(&json!({"notes": notes}));
        let mut reader = Tab::open(writer.chunks.clone()).doc;
        let mut allocations = 0;
        for text in ["a", "b", "c"] {
            assert!(!writer.write(text));
            let file = writer.chunks.concat();
            let mut paths = Vec::new();
            let merge = allocation_counter::measure(|| paths = reader.merge(&file).unwrap());
            allocations = merge.count_total;
            assert_eq!(
                Vec::from_iter(paths.iter().map(ToString::to_string)),
                ["/title"]
            );
            assert_eq!(*reader, *writer.doc);
            assert_eq!(reader.merge(&file).unwrap(), []);
        }
        allocations
    });
    assert!(allocations[1] < 2 * allocations[0], "{allocations:?}");
}

#[test]
fn merging_grown_files_equals_merging_whole_states() {
    let from_template = || {
        let mut doc = empty();
        doc.fill_template(&json!({"title": "Groceries", "lines": ["milk", "tea"]}))
            .unwrap();
        doc
    };
    // A handle remembers the chunks of 64 files.
    for devices in [1, 3, 70] {
        let mut writers = Vec::from_iter((0..devices).map(|_| Tab {
            doc: from_template(),
            saved: SavePoint::default(),
            chunks: Vec::new(),
        }));
        let mut reader = from_template();
        let mut expected = from_template();
        for round in 0..4 {
            for writer in &mut writers {
                writer.doc.change(|book| match round {
                    1 => book.title().set(""),
                    2 => book.votes().add(1),
                    _ => book.lines().push(|it| it.push_str("jam")),
                });
                writer.save();
                let paths = reader.merge(&writer.chunks.concat()).unwrap();
                let paths = Vec::from_iter(paths.iter().map(ToString::to_string));
                assert_eq!(paths, merge(&mut expected, &writer.doc), "round {round}");
            }
            assert_eq!(*reader, *expected);
        }
        assert!(writers.iter().all(|it| it.chunks.len() > 1));
        assert_eq!(
            (reader.title.len(), reader.lines.len()),
            (0, 2 + 2 * devices)
        );
    }
}

#[test]
fn merge_notices_two_handles_that_wrote_different_chunks_under_one_id() {
    let base = Tab::new(&json!({"title": "a"})).chunks;
    let [one, other] = ["b", "c"].map(|text| {
        let mut doc = Doc::open_with_random(&base.concat(), 7).unwrap();
        let saved = doc.resume_saving(&base.concat()).unwrap();
        let chunks = base.clone();
        let mut tab = Tab { doc, saved, chunks };
        assert!(!tab.write(text));
        tab.chunks.concat()
    });
    let merged = Doc::open(&one).unwrap().merge(&other);
    assert!(
        matches!(merged, Err(DocumentError::ReplicaIdReused { .. })),
        "{merged:?}"
    );
}
