//! Edits that must cost about as much as an ordinary edit, however large the document is.

use crdt::Doc;
use crdt::view::View as _;

use super::tasks::{Action, Project, Tasks, additions, assignments};
use crate::app::{Ours, Replica as _, Workload as _};
use crate::measure::Contest;
use crate::report::{Report, effort, grouped};
use crate::row::{Row, Side, Target, Unit};

const EDITS: usize = 200;

type Apply = fn(&mut Doc<Project>, &Action);

struct Case {
    name: &'static str,
    records: usize,
    /// The most that an edit may cost, in ordinary edits.
    limit: f64,
    apply: Apply,
    /// The numbers of edits before the measurement, and within it.
    earlier: usize,
    timed: usize,
}

const CASES: [Case; 2] = [
    Case {
        name: "first edit after opening",
        records: 10_000,
        limit: 10.0,
        apply: change,
        earlier: 0,
        timed: 1,
    },
    Case {
        name: "try_change",
        records: 100_000,
        limit: 3.0,
        apply: try_change,
        earlier: 1,
        timed: 20,
    },
];

pub fn rows(report: &mut Report) {
    for case in CASES {
        let name = format!("Doc, {} records: {}", grouped(case.records), case.name);
        if !report.wants(&name) {
            continue;
        }

        let file = Ours::<Tasks>::filled(&additions(case.records));
        let edits = assignments(EDITS, case.records);
        let row = Row::new(name, Unit::Microseconds).target(Target::AtMostTimesFloor(case.limit));
        let mut contest = Contest::new(row, effort(report));
        for (side, apply, (earlier, timed)) in [
            (
                Side::Ours,
                case.apply,
                edits[..case.earlier + case.timed].split_at(case.earlier),
            ),
            (Side::Floor("a later change"), change, edits.split_at(1)),
        ] {
            let setup = || {
                let mut doc = Doc::<Project>::open(&file).expect("the file opens");
                // The view stays, as in an application. Otherwise glibc would sort its freed blocks
                // during the next allocations, which are those of the timed edit.
                let view = doc.to_json().expect("the document has a view");
                earlier.iter().for_each(|edit| change(&mut doc, edit));
                (doc, view)
            };
            let run = move |(mut doc, view)| {
                timed.iter().for_each(|edit| apply(&mut doc, edit));
                (doc, view)
            };
            contest = contest.time(side, timed.len(), setup, run, |(doc, _)| {
                doc.can_undo().into()
            });
        }
        report.add(&contest.finish());
    }
}

fn change(doc: &mut Doc<Project>, edit: &Action) {
    let result = doc.change(|project| Tasks.edit_ours(project, edit));
    result.expect("the edit is valid");
}

fn try_change(doc: &mut Doc<Project>, edit: &Action) {
    let result = doc.try_change(|project| Tasks.edit_ours(project, edit));
    result.expect("the edit is valid");
}
