//! Old versions of a document, and old versions of its type.
//!
//! `VERSION_SEEDS=0..10000` selects the random histories.

mod added;
mod cluster;
mod histories;
mod restore;
mod schemas;

use crdt::counter::{GCounter, ResettableCounter};
use crdt::document::cluster::DocumentType;
use crdt::document::cluster::internal::object_id;
use crdt::{
    AddWinsSet, Crdt, DisableWinsFlag, Doc, Document, EnableWinsFlag, OrJson, OrList,
    TotalWinsCounter,
};
use crdt::{Merged, MvCell, OneOf, Optional, OrMap, RecordJson, RecordList, RecordMap, Register};
use crdt::{RemoveWinsSet, RichText, Text, Tree, Unknown};
use std::ops::Range;

type TestResult = Result<(), Box<dyn std::error::Error>>;

#[derive(Crdt)]
#[crdt(rename = "Card")]
struct Card1 {
    title: Text,
    kind: OneOf<Kind1>,
    rest: Unknown,
}

#[derive(Crdt)]
#[crdt(rename = "Card")]
struct Card2 {
    title: Text,
    kind: OneOf<Kind>,
    #[crdt(added)]
    votes: TotalWinsCounter,
    #[crdt(added)]
    due: Due2,
    rest: Unknown,
}

#[derive(Crdt)]
struct Card {
    title: Text,
    kind: OneOf<Kind>,
    #[crdt(added)]
    votes: TotalWinsCounter,
    #[crdt(added)]
    due: Due,
    #[crdt(added)]
    notes: Text,
    rest: Unknown,
}

#[derive(Crdt)]
#[crdt(rename = "Due")]
struct Due2 {
    day: Register<u8>,
    rest: Unknown,
}

#[derive(Crdt)]
struct Due {
    day: Register<u8>,
    #[crdt(added)]
    extras: Every,
    rest: Unknown,
}

#[derive(Crdt)]
#[crdt(rename = "Kind")]
enum Kind1 {
    Task,
}

#[derive(Crdt)]
enum Kind {
    Task {
        #[crdt(added)]
        owner: Register<u8>,
    },
    #[crdt(added)]
    Link(Text),
}

/// Every built-in field type.
#[derive(Crdt)]
struct Every {
    counter: TotalWinsCounter,
    exact: ResettableCounter,
    flags: (EnableWinsFlag, DisableWinsFlag),
    json: OrJson,
    kind: OneOf<Kind>,
    list: OrList<Text>,
    merged: Merged<GCounter>,
    optional: Optional<Text>,
    record_json: RecordJson,
    record_list: RecordList<Text>,
    record_map: RecordMap<bool, Text>,
    registers: (Register<u8>, MvCell<u8>),
    rich_text: RichText,
    sets: (AddWinsSet<u8>, RemoveWinsSet<u8>),
    text: Text,
    tree: Tree<Text>,
}

const EVERY_FIELDS: usize = 16;

/// Cards in each kind of container. A `RecordMap` consists of `Optional`s.
#[derive(Crdt)]
struct Board<C> {
    cards: RecordList<C>,
    list: OrList<C>,
    map: OrMap<bool, C>,
    records: RecordMap<bool, C>,
    tree: Tree<C>,
}

type Old = Doc<Board<Card1>>;
type New = Doc<Board<Card>>;

fn blank<T: DocumentType>() -> Doc<T> {
    Doc::with_id(object_id("board")).unwrap()
}

/// Returns a board with the card "hello", which has five votes and the notes "secret".
fn board() -> New {
    let mut board: New = blank();
    board.change(|it| {
        it.cards().push(|card| {
            card.title().push_str("hello");
            card.votes().add(5);
            card.notes().push_str("secret");
        });
    });
    board
}

fn edit(board: &mut New, change: impl FnOnce(&mut crdt::Edit<'_, Card>)) {
    type Change<'a> = Box<dyn FnOnce(&mut crdt::Edit<'_, Card>) + 'a>;
    // Compiled once, and not once per closure.
    fn erased(board: &mut New, change: Change<'_>) {
        board.change(|it| it.cards().update(0, change)).unwrap();
    }
    erased(board, Box::new(change));
}

fn card(board: &New) -> (String, i128, String) {
    assert_eq!(board.cards.len(), 1);
    let card = &board.cards[0];
    (
        card.title.to_string(),
        card.votes.value(),
        card.notes.to_string(),
    )
}

fn copy<T: DocumentType>(from: &Doc<impl DocumentType>) -> Doc<T> {
    Doc::open(&from.save().unwrap()).unwrap()
}

fn sync(a: &mut Doc<impl DocumentType>, b: &mut Doc<impl DocumentType>) {
    for _ in 0..6 {
        b.receive_all("peer", a.sync_message("peer").unwrap())
            .unwrap();
        a.receive_all("peer", b.sync_message("peer").unwrap())
            .unwrap();
    }
}

#[expect(clippy::disallowed_methods, reason = "the caller selects the seeds")]
fn seeds() -> Range<u64> {
    let range = std::env::var("VERSION_SEEDS")
        .unwrap_or_else(|_| crate::samples::sample("0..16", "0..32").into());
    let (start, end) = range.split_once("..").expect("VERSION_SEEDS is START..END");
    let seeds = start.parse().unwrap()..end.parse().unwrap();
    assert!(!Range::is_empty(&seeds), "VERSION_SEEDS selects no history");
    seeds
}
