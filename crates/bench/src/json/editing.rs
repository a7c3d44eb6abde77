//! What one keystroke costs an editor: bytes to send and to save, and time to receive.
//!
//! The channel is reliable. The figures are medians, so they exclude the IDs and field names that
//! only the first message carries.

use cpu_time::ThreadTime;
use crdt::document::SavePoint;
use crdt::encoding::Shape;
use crdt::view::Observer;
use crdt::{Crdt, Document, ObjectId, RecordList, Text, sequence};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::hash::{BuildHasher as _, RandomState};

use crate::measure::median;
use crate::report::Report;
use crate::row::{Row, Side, Target, Unit};

pub const PEER: &str = "peer";

/// The number of keystrokes of which each figure is the median.
const KEYSTROKES: usize = 501;

type Notes = Document<RecordList<Text>>;

pub trait Contents: Crdt + Shape + Serialize + DeserializeOwned {}

impl<T: Crdt + Shape + Serialize + DeserializeOwned> Contents for T {}

pub fn rows(report: &mut Report) {
    let mut add = |name: &str, unit, most, figure: fn() -> f64| {
        let row = Row::new(format!("editor document: {name}"), unit);
        if report.wants(&row.name) {
            report.add(&row.target(Target::AtMost(most)).with(Side::Ours, figure()));
        }
    };
    add("all messages of one keystroke", Unit::Bytes, 50.0, sent);
    add(
        "save one keystroke among 500 notes",
        Unit::Bytes,
        100.0,
        saved,
    );
    let growth = || receiving_nanos(100_000) / receiving_nanos(1_000);
    add(
        "remote edit and patch, 100,000 items against 1,000",
        Unit::Times,
        3.0,
        growth,
    );
}

pub fn random() -> u64 {
    RandomState::new().hash_one(())
}

pub fn empty<T: Contents>() -> Document<T> {
    Document::<T>::new_with_random(ObjectId(random()), random())
}

pub fn open<T: Contents>(file: &[u8]) -> Document<T> {
    Document::open_with_random(file, random()).expect("the file opens")
}

/// Exchanges messages until neither end has one, and returns their size.
pub fn sync<T: Contents>(a: &mut Document<T>, b: &mut Document<T>) -> usize {
    let rounds = std::iter::repeat_with(|| deliver(a, b) + deliver(b, a));
    rounds.take_while(|bytes| *bytes > 0).sum()
}

fn deliver<T: Contents>(from: &mut Document<T>, to: &mut Document<T>) -> usize {
    let message = from.sync_message(PEER).expect("the message encodes");
    message.map_or(0, |message| {
        to.receive(PEER, &message).expect("the message decodes");
        message.len()
    })
}

fn connect<T: Contents>(first: &mut Document<T>) -> Document<T> {
    let mut second = open(&first.save().expect("the state encodes"));
    sync(first, &mut second);
    second
}

fn notes(count: usize, text: &str) -> Notes {
    let mut notes: Notes = empty();
    notes.change(|list| (0..count).for_each(|_| list.push(|note| note.push_str(text))));
    notes
}

fn type_in(notes: &mut Notes, keystroke: usize) {
    let index = keystroke * 7_919 % notes.len();
    let typed = notes.change(|list| list.update(index, |note| note.push_str("x")));
    typed.expect("the note exists");
}

fn per_keystroke(figure: impl FnMut(usize) -> f64) -> f64 {
    median(&mut (0..KEYSTROKES).map(figure).collect::<Vec<_>>())
}

fn sent() -> f64 {
    let mut writer = empty::<Text>();
    let mut reader = connect(&mut writer);
    per_keystroke(|_| {
        writer.change(|text| text.push_str("x"));
        sync(&mut writer, &mut reader) as f64
    })
}

fn saved() -> f64 {
    let mut notes = notes(500, &"Some words. ".repeat(170));
    let mut saved = SavePoint::default();
    let mut stored = 0;
    per_keystroke(|keystroke| {
        type_in(&mut notes, keystroke);
        let chunk = notes
            .changes_since(saved, stored)
            .expect("the chunk encodes")
            .expect("there is a change");
        saved = chunk.saved;
        stored = chunk.bytes.len() as u64 + if chunk.is_whole { 0 } else { stored };
        chunk.bytes.len() as f64
    })
}

fn receiving_nanos(items: usize) -> f64 {
    let mut writer = notes(items, "item");
    let mut reader = connect(&mut writer);
    let mut observer = Observer::new(&reader, sequence::Unit::Utf16);
    per_keystroke(|keystroke| {
        type_in(&mut writer, keystroke);
        let message = writer
            .sync_message(PEER)
            .expect("the message encodes")
            .expect("there is a change");
        let start = ThreadTime::now();
        reader.receive(PEER, &message).expect("the message decodes");
        let patches = observer.patches(&reader).expect("a text has a view");
        let elapsed = start.elapsed();
        assert_eq!(patches.len(), 1);
        sync(&mut reader, &mut writer);
        elapsed.as_nanos() as f64
    })
}
