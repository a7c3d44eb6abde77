//! Checks the laws of documents on a script, and then opens and edits damaged chunks.

#![no_main]

use crdt::document::{Format, SavePoint};
use crdt::laws::{Choices, Generate as _, Script, check_document_script};
use crdt::sequence::Unit;
use crdt::view::Observer;
use crdt::{Crdt, Document, Json, List, ObjectId, OneOf, OrMap, RecordList, RecordMap};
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
    data: Json,
    lists: OrMap<bool, List<Text>>,
    records: RecordMap<bool, Text>,
    rich: OrMap<bool, RichText>,
    trees: OrMap<bool, crdt::Tree<Text>>,
}

libfuzzer_sys::fuzz_target!(|input: (u16, Vec<(u16, u8)>, Script)| {
    let (seed, damage, script) = input;
    match damage.is_empty() {
        true => check_document_script::<Book>(&script).expect("the laws hold"),
        false => merge_damaged(&mut Choices::new(seed.into()), &damage),
    }
});

/// Replaces bytes of a chunk and corrects its checksum. The chunk must be refused without a change,
/// or leave a document that can be read and edited.
fn merge_damaged(choices: &mut Choices, damage: &[(u16, u8)]) {
    let mut edit = |document: &mut Document<Book>| {
        document.change(|book| (0..10).for_each(|_| Book::generate(book, choices)));
    };
    let mut local = Document::<Book>::new_with_random(ObjectId(1), 1).with_format(Format::Compact);
    edit(&mut local);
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
    observer.patches(&local).expect("it has a view");
    local.save().expect("it saves");
}
