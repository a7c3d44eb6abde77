//! Tests of what an editor needs: records, plain views, patches and incremental saving.

mod chunks;
mod cost;
mod large;
mod laws;
mod patches;
mod records;
mod shortcuts;
mod undo;
mod views;

use crdt::view::View as _;
use crdt::{
    Crdt, Document, Edit, Float, ObjectId, OneOf, Optional, OrList, OrMap, TotalWinsCounter,
};
use crdt::{RecordList, RecordMap, Register, Text};
use serde_json::Value;

#[derive(crdt::Value)]
enum Status {
    Open,
    Done { hours: Float },
}

#[derive(Crdt)]
enum Block {
    Divider,
    Paragraph(Text),
    Image {
        url: Register<String>,
        caption: Text,
    },
}

#[derive(Crdt)]
struct Note {
    body: Text,
    steps: OrList<Text>,
    title: Register<String>,
}

/// One type for all tests, because each further document type takes long to compile.
#[derive(Crdt)]
struct Book {
    block: OneOf<Block>,
    by_number: RecordMap<u32, Text>,
    lines: OrList<Text>,
    notes: RecordList<Note>,
    outline: crdt::Tree<Note>,
    status: Register<Status>,
    summary: Optional<Text>,
    tags: crdt::AddWinsSet<u8>,
    texts: OrMap<String, Text>,
    title: Text,
    votes: TotalWinsCounter,
}

type Doc = Document<Book>;

fn empty() -> Doc {
    Doc::with_id(ObjectId(7)).unwrap()
}

/// Returns `N` copies of a document with the given view.
fn copies<const N: usize>(view: &Value) -> [Doc; N] {
    let mut first = empty();
    first.change(|book| Book::fill(book, view)).unwrap();
    let file = first.save().unwrap();
    [(); N].map(|()| Doc::open(&file).unwrap())
}

/// Merges `from` into `to`, and returns the changed paths.
fn merge(to: &mut Doc, from: &Doc) -> Vec<String> {
    let paths = to.merge(&from.save().unwrap()).unwrap();
    paths.iter().map(ToString::to_string).collect()
}

fn view(doc: &Doc) -> Value {
    doc.to_json().unwrap()
}

type Change = fn(&mut Edit<'_, Book>);

/// Makes two concurrent changes to `start`, and returns the view on which both copies agree.
fn concurrently(start: &Value, first: Change, second: Change) -> Value {
    let [mut a, mut b] = copies(start);
    a.change(first);
    b.change(second);
    merge(&mut a, &b);
    merge(&mut b, &a);
    assert_eq!(view(&a), view(&b));
    assert_eq!(view(&a), view(&Doc::open(&a.save().unwrap()).unwrap()));
    view(&a)
}
