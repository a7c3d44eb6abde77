//! Documents that live for many sessions. A session opens the file, edits it, and saves it.

use serde_json::Value;

use super::workload::Script;
use super::workload::cards::{Board, Planner, Todo};
use super::workload::note::{Note, Writer, page};
use super::{add_rows, micros, scaled};
use crate::app::{Loro, Ours, Replica, Workload, Yrs};
use crate::measure::median;
use crate::report::{Report, grouped};
use crate::row::{Row, Target, Unit};

const EDITS_PER_SESSION: usize = 100;
const CHECKPOINTS: [usize; 10] = [1, 2, 5, 10, 20, 50, 100, 200, 500, 1_000];
const NOTE_LEN: usize = 2_000;
const WARM_UP_EDITS: usize = 10;
const REPETITIONS: usize = 5;

/// The cost of a document after a number of sessions.
pub struct Checkpoint {
    pub sessions: usize,
    pub saved_bytes: f64,
    pub edit_micros: f64,
}

/// The results of one library.
pub struct Life {
    pub checkpoints: Vec<Checkpoint>,
    /// The figures of the rows.
    figures: [f64; 4],
    contents: Value,
}

/// Adds the selected rows, and returns the results of the note if it ran.
pub fn rows(report: &mut Report) -> Option<[Life; 3]> {
    let sessions = scaled(report, 1_000);
    let [size, open, edit, ratio] = new_rows("note", "keystroke", sessions);
    let rows = [
        size.target(Target::AtMostTimesBest(1.0)),
        open.target(Target::AtMostTimesBest(1.0)),
        edit,
        ratio.target(Target::AtMost(2.0)),
    ];
    let view = page(NOTE_LEN, 20).into();
    let note = compare::<Note, _>(report, rows, &Writer::new(NOTE_LEN), &view, sessions);

    let (planner, view) = Planner::with_view(5, 40);
    let rows = new_rows("board of 200 cards", "edit", sessions);
    compare::<Board, _>(report, rows, &planner, &view, sessions);

    let (planner, view) = Planner::with_view(1, 100);
    let rows = new_rows("to-do list of 100", "edit", sessions);
    compare::<Todo, _>(report, rows, &planner, &view, sessions);
    note
}

fn new_rows(document: &str, edit: &str, sessions: usize) -> [Row; 4] {
    let name = format!("{document} after {} sessions", grouped(sessions));
    [
        Row::new(format!("{name}: saved size"), Unit::Bytes),
        Row::new(format!("{name}: time to open"), Unit::Milliseconds),
        Row::new(format!("{name}: {edit}"), Unit::Microseconds),
        Row::new(format!("{name}: {edit} against a fresh copy"), Unit::Times),
    ]
}

fn compare<W: Workload, S: Script<Edit = W::Edit>>(
    report: &mut Report,
    rows: [Row; 4],
    script: &S,
    view: &Value,
    sessions: usize,
) -> Option<[Life; 3]> {
    let mut results = None;
    add_rows(report, rows, || {
        let libraries = [live::<Ours<W>, S>, live::<Yrs<W>, S>, live::<Loro<W>, S>];
        let lives = results.insert(libraries.map(|live| live(script.clone(), view, sessions)));
        assert_eq!(lives[0].contents, lives[1].contents, "ours and yrs differ");
        assert_eq!(lives[0].contents, lives[2].contents, "ours and loro differ");
        lives.each_ref().map(|life| life.figures)
    });
    results
}

/// Runs `sessions` sessions, which must be one of the checkpoints, on a document with `view`.
fn live<R: Replica, S: Script<Edit = R::Edit>>(
    mut script: S,
    view: &Value,
    sessions: usize,
) -> Life {
    let mut file = R::filled(&S::fill(view));
    let mut checkpoints = Vec::new();
    for session in 1..=sessions {
        let mut replica = R::open(&file);
        for _ in 0..EDITS_PER_SESSION {
            replica.edit(&script.next_edit());
        }
        file = replica.save();
        if CHECKPOINTS.contains(&session) {
            checkpoints.push(Checkpoint {
                sessions: session,
                saved_bytes: R::open(&file).saved_size() as f64,
                edit_micros: edit_micros::<R>(&file, &timed_edits(&script)),
            });
        }
    }
    let edits = timed_edits(&script);
    let view = R::open(&file).view();
    let fresh_micros = edit_micros::<R>(&R::filled(&S::fill(&view)), &edits);
    let last = checkpoints
        .last()
        .expect("the first session is a checkpoint");
    Life {
        figures: [
            last.saved_bytes,
            open_micros::<R>(&file, &edits[0]) / 1e3,
            last.edit_micros,
            last.edit_micros / fresh_micros,
        ],
        checkpoints,
        contents: S::comparable(&view),
    }
}

/// Returns edits for the current contents, without advancing `script`.
fn timed_edits<S: Script>(script: &S) -> Vec<S::Edit> {
    let mut script = script.clone();
    (0..WARM_UP_EDITS + EDITS_PER_SESSION)
        .map(|_| script.next_timed_edit())
        .collect()
}

/// Returns the mean time of an edit after the warm-up, in the median of several copies of `file`.
fn edit_micros<R: Replica>(file: &[u8], edits: &[R::Edit]) -> f64 {
    let (warm_up, timed) = edits.split_at(WARM_UP_EDITS);
    let mut samples = [(); REPETITIONS].map(|()| {
        let mut replica = R::open(file);
        warm_up.iter().for_each(|edit| replica.edit(edit));
        micros(|| timed.iter().for_each(|edit| replica.edit(edit)))
    });
    median(&mut samples) / timed.len() as f64
}

/// Times opening, reading the whole view and a first edit, because loro loads lazily.
fn open_micros<R: Replica>(file: &[u8], first_edit: &R::Edit) -> f64 {
    let open = || {
        let mut replica = R::open(file);
        if !R::READS_ON_OPEN {
            std::hint::black_box(replica.view());
        }
        replica.edit(first_edit);
        replica
    };
    median(&mut [(); REPETITIONS].map(|()| micros(open)))
}
