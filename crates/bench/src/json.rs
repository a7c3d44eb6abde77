//! Nested JSON documents in `Json`, dson, loro, yrs and automerge.

mod documents;

use serde_json::{Value, json};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Range;

use self::documents::{Automerge, Document, Dson, Loro, Ours, Yrs};
use crate::measure::Contest;
use crate::report::Report;
use crate::row::{Row, Target, Unit};
use crate::text::effort;

const CARDS: usize = 1_000;

/// The number of changes in the row of edits, and on each side of a merge.
const EDITS: usize = 100;

#[derive(Clone, Copy)]
enum Work {
    Build,
    Edit,
    FirstMerge,
    SecondMerge,
    Encode,
}

pub fn rows(report: &mut Report) {
    let board = board();
    for (work, name) in [
        (Work::Build, "build 1,000 records in one change"),
        (Work::Edit, "edit a nested field, 100 changes"),
        (Work::FirstMerge, "merge 100 changes, first after loading"),
        (Work::SecondMerge, "merge 100 more changes"),
        (Work::Encode, "encode"),
    ] {
        let row = Row::new(format!("JSON document: {name}"), Unit::Milliseconds);
        if !report.wants(&row.name) {
            continue;
        }
        let row = row
            .target(Target::TimesLess(2.0, "dson"))
            .target(Target::TimesLessThanBest(1.0));
        let mut contest = Contest::new(row, effort(report));
        contest = enter::<Ours>(contest, work, &board);
        contest = enter::<Dson>(contest, work, &board);
        contest = enter::<Loro>(contest, work, &board);
        contest = enter::<Yrs>(contest, work, &board);
        contest = enter::<Automerge>(contest, work, &board);
        report.add(&contest.finish());
    }
}

/// Adds one library to a contest. The fingerprint is that of the resulting JSON value.
fn enter<'a, D: Document + 'a>(contest: Contest<'a>, work: Work, board: &'a Value) -> Contest<'a> {
    let build = move || D::build(board);
    let read = |document: &D| fingerprint(&document.value());
    match work {
        Work::Build => contest.time(D::SIDE, 1, || (), move |()| build(), read),
        Work::Edit => {
            let edit = |document| vote(document, 0..EDITS);
            contest.time(D::SIDE, 1, build, edit, read)
        }
        Work::FirstMerge | Work::SecondMerge => {
            let mut base = build();
            let saved = base.save();
            let mut other = vote(D::load(&saved, 2), EDITS..2 * EDITS);
            let mut message = other.changes_since(&mut base);
            let earlier = matches!(work, Work::SecondMerge).then(|| {
                base.merge(&message);
                let next = vote(other, 2 * EDITS..3 * EDITS).changes_since(&mut base);
                std::mem::replace(&mut message, next)
            });
            let setup = move || {
                let mut document = vote(D::load(&saved, 3), 0..EDITS);
                if let Some(earlier) = &earlier {
                    document.merge(earlier);
                }
                // Reading finishes the loading of a library that loads lazily.
                document.value();
                document
            };
            let merge = move |mut document: D| {
                document.merge(&message);
                document
            };
            contest.time(D::SIDE, 1, setup, merge, read)
        }
        Work::Encode => {
            let save = |mut document: D| (document.save(), document);
            let load = move |(bytes, _): &(Vec<u8>, D)| read(&D::load(bytes, 2));
            contest.time(D::SIDE, 1, build, save, load)
        }
    }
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

fn fingerprint(value: &Value) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}
