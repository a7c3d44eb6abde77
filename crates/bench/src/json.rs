//! Nested JSON documents in `OrJson`, dson, loro, yrs and automerge.
//!
//! Each record has three scalars, an array of three strings and an object of two scalars. An edit
//! sets a number three keys deep. A merge decodes and applies 100 edits beside 100 concurrent ones.

mod documents;
mod editing;

use serde_json::{Value, json};
use std::ops::Range;

use self::documents::{Automerge, Document, Dson, Loro, Ours, Yrs};
use crate::measure::{Contest, fingerprint};
use crate::report::{Report, effort};
use crate::row::{Row, Target, Unit};

const CARDS: usize = 1_000;

/// The number of changes in the row of edits, and on each side of a merge.
const EDITS: usize = 100;

#[derive(Clone, Copy)]
enum Work {
    Build,
    Edit,
    ConnectedEdit,
    FirstMerge,
    SecondMerge,
    Encode,
}

pub fn rows(report: &mut Report) {
    let board = board();
    for (work, name) in [
        (Work::Build, "build 1,000 records in one change"),
        (Work::Edit, "edit a nested field, 100 changes"),
        (Work::ConnectedEdit, "edit with a peer, 100 changes"),
        (Work::FirstMerge, "merge 100 changes, first after loading"),
        (Work::SecondMerge, "merge 100 more changes"),
        (Work::Encode, "encode"),
    ] {
        let row = Row::new(format!("JSON document: {name}"), Unit::Milliseconds);
        if !report.wants(&row.name) {
            continue;
        }
        let row = row
            .target(Target::TimesLess(1.0, "loro"))
            .target(Target::TimesLess(1.0, "yrs"));
        let mut contest = Contest::new(row, effort(report));
        contest = enter::<Ours>(contest, work, &board);
        contest = enter::<Dson>(contest, work, &board);
        contest = enter::<Loro>(contest, work, &board);
        contest = enter::<Yrs>(contest, work, &board);
        contest = enter::<Automerge>(contest, work, &board);
        report.add(&contest.finish());
    }
    let row = Row::new("JSON document: 1,000 records saved", Unit::Bytes);
    if report.wants(&row.name) {
        let row = row.target(Target::AtMostTimes(1.2, "loro"));
        let sizes = [size::<Ours>, size::<Loro>, size::<Yrs>, size::<Automerge>];
        report.add(&sizes.iter().fold(row, |row, size| size(row, &board)));
    }
    editing::rows(report);
}

fn size<D: Document>(row: Row, board: &Value) -> Row {
    row.with(D::SIDE, D::build(board).save().len() as f64)
}

/// Adds one library to a contest. The fingerprint is that of the resulting JSON value.
fn enter<'a, D: Document + 'a>(contest: Contest<'a>, work: Work, board: &'a Value) -> Contest<'a> {
    let build = move || D::build(board);
    let read = |document: &D| fingerprint(&document.value());
    // The second copy stays, because the allocator would tidy up its memory during the timed work.
    let read_first = move |(document, _): &(D, D)| read(document);
    match work {
        Work::Build => contest.time(D::SIDE, 1, || (), move |()| build(), read),
        Work::Edit => {
            let edit = |document| vote(document, 0..EDITS);
            contest.time(D::SIDE, 1, build, edit, read)
        }
        Work::ConnectedEdit => {
            let saved = build().save();
            let edit = |(document, other)| (vote(document, 0..EDITS), other);
            contest.time(D::SIDE, 1, move || connected::<D>(&saved), edit, read_first)
        }
        Work::FirstMerge | Work::SecondMerge => {
            let saved = build().save();
            let setup = move || {
                let (mut document, other) = connected::<D>(&saved);
                let mut other = vote(other, EDITS..2 * EDITS);
                if matches!(work, Work::SecondMerge) {
                    let earlier = other.changes_since(&mut document);
                    document.merge(&earlier);
                    other = vote(other, 2 * EDITS..3 * EDITS);
                }
                let message = other.changes_since(&mut document);
                (vote(document, 0..EDITS), other, message)
            };
            let merge = |(mut document, other, message): (D, D, Vec<u8>)| {
                document.merge(&message);
                (document, other)
            };
            contest.time(D::SIDE, 1, setup, merge, read_first)
        }
        Work::Encode => {
            let save = |mut document: D| (document.save(), document);
            let load = move |(bytes, _): &(Vec<u8>, D)| read(&D::load(bytes, 2));
            contest.time(D::SIDE, 1, build, save, load)
        }
    }
}

fn connected<D: Document>(saved: &[u8]) -> (D, D) {
    let mut document = D::load(saved, 3);
    let mut other = D::load(saved, 2);
    document.connect(&mut other);
    // Reading finishes the loading of a library that loads lazily.
    document.value();
    (document, other)
}

/// Makes one change for each number, each in a different card.
fn vote<D: Document>(mut document: D, numbers: Range<usize>) -> D {
    for number in numbers {
        let card = card_name(number * 37 % CARDS);
        document.set(&["cards", &card], "votes", 1_000 + number as i64);
    }
    document
}

fn card_name(number: usize) -> String {
    format!("card-{number:04}")
}

fn board() -> Value {
    let cards = (0..CARDS).map(|number| {
        let card = json!({
            "title": format!("The title of card {number}"),
            "done": number % 3 == 0,
            "votes": number % 10,
            "tags": ["backend", "urgent", format!("team-{}", number % 7)],
            "owner": { "name": format!("user-{}", number % 50), "active": true },
        });
        (card_name(number), card)
    });
    json!({ "cards": Value::Object(cards.collect()) })
}
