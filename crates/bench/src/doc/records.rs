//! Editing, undoing, saving, merging and opening a list of records.
//!
//! An edit finds its record by index, for which yrs walks the list. With a peer, the time covers
//! both documents, and only ours sends acknowledgements. A merge includes the next edit.
//!
//! The heap includes the undo steps. yrs keeps all of them, and the others the last 1,000. The two
//! states of a `Doc` share only their unedited chunks, so one keystroke is the best case for its
//! heap.

use std::cell::LazyCell;

use super::tasks::{Action, Tasks, additions, assignments, keystrokes};
use crate::alloc::heap_per;
use crate::app::{Duties, Loro, Ours, Replica, Yrs};
use crate::measure::{Contest, fingerprint};
use crate::report::{Report, effort, grouped};
use crate::row::{Row, Target, Unit};

/// The edits of one repetition.
const EDITS: usize = 500;

/// The undos of one repetition, and the edits on each side of a merge.
const FEW_EDITS: usize = 100;

const KEYSTROKE: Action = Action::Type {
    task: 0,
    position: 0,
};

#[derive(Clone, Copy)]
enum Work<'a> {
    Edit(&'a [Action], Duties),
    /// Each edit goes to a second document, which acknowledges it. Both compute patches.
    ConnectedEdit(&'a [Action]),
    Undo(&'a [Action]),
    Save,
    /// The edits of the merging document, and those of the saved copy.
    Merge(&'a [Action], &'a [Action]),
    Open,
}

/// The same list as a file of each library.
struct Files {
    ours: Vec<u8>,
    yrs: Vec<u8>,
    loro: Vec<u8>,
}

/// Runs the rows of a list of `count` records.
pub fn rows(report: &mut Report, count: usize) {
    let files = LazyCell::new(|| {
        let edits = additions(count);
        Files {
            ours: Ours::<Tasks>::filled(&edits),
            yrs: Yrs::<Tasks>::filled(&edits),
            loro: Loro::<Tasks>::filled(&edits),
        }
    });
    let row = |name: &str, unit| Row::new(format!("Doc, {} records: {name}", grouped(count)), unit);
    let mut time = |row: Row, work: Work<'_>| {
        if report.wants(&row.name) {
            let mut contest = Contest::new(row, effort(report));
            contest = enter::<Ours<Tasks>>(contest, work, &files.ours);
            contest = enter::<Yrs<Tasks>>(contest, work, &files.yrs);
            contest = enter::<Loro<Tasks>>(contest, work, &files.loro);
            report.add(&contest.finish());
        }
    };

    let ahead = Target::TimesLessThanBest(1.5);
    let added = additions(EDITS);
    let assigned = assignments(EDITS, count);
    let typed = keystrokes(EDITS, count);
    let with_patches = Duties {
        patches: true,
        ..Duties::default()
    };
    for (name, edits) in [
        ("add a record", &added),
        ("set a field", &assigned),
        ("type in a title", &typed),
    ] {
        for (setting, work) in [
            ("alone", Work::Edit(edits, Duties::default())),
            ("with patches", Work::Edit(edits, with_patches)),
            ("with a peer", Work::ConnectedEdit(edits)),
        ] {
            time(
                row(&format!("{name}, {setting}"), Unit::Microseconds).target(ahead),
                work,
            );
        }
        let undo = row(&format!("{name}, undo"), Unit::Microseconds);
        time(
            undo.target(Target::TimesLess(0.5, "yrs")),
            Work::Undo(&edits[..FEW_EDITS]),
        );
    }

    let like_yrs = Target::TimesLess(1.0, "yrs");
    let merge = Work::Merge(&typed[..FEW_EDITS], &assigned[..FEW_EDITS]);
    for (name, target, work) in [
        ("save", like_yrs, Work::Save),
        ("merge a saved copy", like_yrs, merge),
        ("open and read", ahead, Work::Open),
    ] {
        time(row(name, Unit::Milliseconds).target(target), work);
    }

    let mut heap = row("heap after an edit", Unit::Bytes).target(ahead);
    if report.wants(&heap.name) {
        put_heap::<Ours<Tasks>>(&mut heap, &files.ours);
        put_heap::<Yrs<Tasks>>(&mut heap, &files.yrs);
        put_heap::<Loro<Tasks>>(&mut heap, &files.loro);
        report.add(&heap);
    }
}

/// Adds one library to a contest. The fingerprint is that of the resulting view.
fn enter<'a, R: Replica<Edit = Action> + 'a>(
    contest: Contest<'a>,
    work: Work<'a>,
    file: &'a [u8],
) -> Contest<'a> {
    let open = move || in_use::<R>(file, Duties::default(), &[]);
    let read = |replica: &R| fingerprint(&replica.view());
    match work {
        Work::Edit(edits, duties) => {
            let run = |replica| edited(replica, edits);
            contest.time(
                R::SIDE,
                edits.len(),
                move || in_use(file, duties, edits),
                run,
                read,
            )
        }
        Work::ConnectedEdit(edits) => {
            let run = |pair| exchange(pair, edits);
            contest.time(
                R::SIDE,
                edits.len(),
                || connected(file, edits),
                run,
                move |[_, peer]| read(peer),
            )
        }
        Work::Undo(edits) => {
            let run = |mut replica: R| {
                edits.iter().for_each(|_| replica.undo());
                replica
            };
            contest.time(
                R::SIDE,
                edits.len(),
                move || edited(open(), edits),
                run,
                read,
            )
        }
        Work::Save => {
            let run = |replica: R| (replica.encode(), replica);
            contest.time(R::SIDE, 1, open, run, move |(saved, _)| {
                read(&R::open_with(saved, Duties::default()))
            })
        }
        Work::Merge(own, others) => {
            let copy = edited(R::open_with(file, Duties::default()), others).encode();
            let run = move |mut replica: R| {
                replica.merge(&copy);
                // A library may leave a part of the merge to its next edit.
                replica.edit(&KEYSTROKE);
                replica
            };
            contest.time(R::SIDE, 1, move || edited(open(), own), run, read)
        }
        Work::Open => {
            let run = |()| {
                let replica = R::open_with(file, Duties::default());
                (replica.view(), replica)
            };
            contest.time(R::SIDE, 1, || (), run, |(view, _)| fingerprint(view))
        }
    }
}

fn put_heap<R: Replica<Edit = Action>>(row: &mut Row, file: &[u8]) {
    row.put(
        R::SIDE,
        heap_per(1, || in_use::<R>(file, Duties::default(), &[])),
    );
}

/// Opens and reads a document, and edits the tasks that `edits` will touch. This finishes the work
/// that a library defers: loro decodes each container at its first edit.
fn in_use<R: Replica<Edit = Action>>(file: &[u8], duties: Duties, edits: &[Action]) -> R {
    let mut replica = R::open_with(file, duties);
    replica.view();
    replica.edit(&KEYSTROKE);

    let rehearsal = edits.iter().filter_map(|edit| match *edit {
        Action::Add(_) => None,
        Action::SetPoints { task, .. } => Some(Action::SetPoints { task, points: -1 }),
        Action::Type { task, .. } => Some(Action::Type { task, position: 0 }),
    });
    rehearsal.for_each(|edit| replica.edit(&edit));
    replica
}

fn edited<R: Replica>(mut replica: R, edits: &[R::Edit]) -> R {
    edits.iter().for_each(|edit| replica.edit(edit));
    replica
}

fn connected<R: Replica<Edit = Action>>(file: &[u8], edits: &[Action]) -> [R; 2] {
    let duties = Duties {
        patches: true,
        messages: true,
        ..Duties::default()
    };
    let [mut writer, mut peer] = [(); 2].map(|()| in_use::<R>(file, duties, edits));
    writer.sync(&mut peer);
    [writer, peer]
}

fn exchange<R: Replica>([mut writer, mut peer]: [R; 2], edits: &[R::Edit]) -> [R; 2] {
    for edit in edits {
        writer.edit(edit);
        peer.receive(&writer.message());
        peer.acknowledge(&mut writer);
    }
    [writer, peer]
}
