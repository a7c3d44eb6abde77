//! `LwwMap::insert`, which also builds a delta, beside the insert of a `BTreeMap`.

use crdt::{LwwMap, Timestamp};
use std::collections::BTreeMap;

use super::{KEYS, entries};
use crate::report::Report;
use crate::row::{Row, Side, Target, Unit};

pub fn rows(report: &mut Report) {
    let name = "LwwMap::insert";
    if !report.wants(name) {
        return;
    }
    let mut ours = LwwMap::new();
    let mut theirs = BTreeMap::new();
    let mut time = 0;
    let mut insert = |key: &str, value: &str| {
        time += 1;
        ours.insert(key.to_owned(), value.to_owned(), Timestamp(time))
    };
    let entries = entries(
        |_| true,
        |key, value| {
            let _delta = insert(key, value);
            theirs.insert(key.to_owned(), value.to_owned());
        },
    );
    let ours = |()| {
        let deltas = entries.iter().map(|(key, value)| insert(key, value));
        deltas
            .map(std::hint::black_box)
            .filter(|it| !it.is_empty())
            .count()
    };
    let theirs = |()| {
        let replaced = entries.iter().cloned();
        replaced
            .filter_map(|(key, value)| theirs.insert(key, value))
            .count()
    };
    let row = Row::new(name, Unit::Nanoseconds).target(Target::AtMostTimesFloor(1.5));
    let contest = report
        .contest(row)
        .time(Side::Ours, KEYS, || (), ours, |count| *count as u64)
        .time(
            Side::Floor("BTreeMap"),
            KEYS,
            || (),
            theirs,
            |count| *count as u64,
        );
    report.add(&contest.finish());
}
