//! Checks the laws of documents on a script, and then opens and edits damaged chunks.

#![no_main]

use crdt::document::SavePoint;
use crdt::laws::{Choices, Generate as _, Script, check_document_script};
use crdt::sequence::Unit;
use crdt::undo::History;
use crdt::view::{Observer, View as _};
use crdt::{Crdt, Document, ObjectId, OneOf, OrJson, OrList, OrMap, RecordList, RecordMap};
use crdt::{Register, RichText, Text, Value};

/// The bytes of a frame before its payload.
const HEADER: usize = 18;

#[derive(Value)]
#[serde(tag = "type")]
enum Status {
    Open,
    Blocked { reason: Option<String> },
}

#[derive(Crdt)]
enum Block {
    Paragraph(RichText),
    Task { status: Register<Status> },
}

#[derive(Crdt)]
struct Book {
    blocks: RecordList<OneOf<Block>>,
    counts: OrMap<bool, crdt::Merged<crdt::counter::GCounter>>,
    data: OrJson,
    lists: OrMap<bool, OrList<Text>>,
    records: RecordMap<bool, Text>,
    rich: OrMap<bool, RichText>,
    text: Text,
    trees: OrMap<bool, crdt::Tree<Text>>,
}

libfuzzer_sys::fuzz_target!(|input: (u16, Vec<(u16, u8)>, Script)| {
    let (seed, damage, script) = input;
    if damage.is_empty() {
        check_document_script::<Book>(&script).expect("the laws hold")
    } else {
        merge_damaged(&mut Choices::new(seed.into()), &damage)
    }
});

/// Replaces bytes of a chunk and corrects its checksum. The chunk must be refused without a change,
/// or leave a document that can be read, edited, undone and reopened.
fn merge_damaged(choices: &mut Choices, damage: &[(u16, u8)]) {
    // A text of many runs has its own form in memory and in files.
    let is_long_text = choices.pick(3) == 0;
    let mut edit = |document: &mut Document<Book>| {
        let mut history = History::new(document).expect("every document has undo");
        for _ in 0..3 {
            history.change(document, |book| {
                if is_long_text {
                    (0..12).for_each(|_| Text::generate(&mut book.text(), choices))
                } else {
                    (0..5).for_each(|_| Book::generate(book, choices))
                }
            });
        }
        history.undo(document);
        history
    };
    let mut local = Document::<Book>::new_with_random(ObjectId(1), 1);
    let mut history = edit(&mut local);
    let before = local.save().expect("it saves");
    let mut remote = Document::<Book>::open_with_random(&before, u64::MAX).expect("it opens");
    edit(&mut remote);
    let chunk = remote
        .changes_since(SavePoint::default(), 0)
        .expect("it saves");
    let mut bytes = chunk.expect("the store is empty").bytes;
    let (payload, checksum) = bytes[HEADER..].split_last_chunk_mut().expect("a frame");
    for &(at, byte) in damage {
        payload[usize::from(at) % payload.len()] = byte;
    }
    *checksum = crc32fast::hash(payload).to_le_bytes();

    let mut observer = Observer::new(&local, Unit::Utf16);
    if local.merge(&bytes).is_err() {
        return assert_eq!(local.save(), Ok(before));
    }
    edit(&mut local);
    while history.undo(&mut local) {}
    history.redo(&mut local);
    observer.patches(&local).expect("it has a view");
    let file = local.save().expect("it saves");
    let reopened = Document::<Book>::open_with_random(&file, 0x5a5a_5a5a_5a5a_5a5a);
    assert_eq!(reopened.expect("it opens").to_json(), local.to_json());
}
