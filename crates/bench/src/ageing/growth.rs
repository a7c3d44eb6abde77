//! Costs that must not follow the size of a document or the length of its history.

use serde_json::json;

use super::workload::Script as _;
use super::workload::keys::{Keys, Write};
use super::workload::note::{Note, NoteEdit, Writer, page};
use super::workload::outline::{Mover, Outline, OutlineEdit};
use super::{add_rows, micros, scaled};
use crate::app::{Loro, Ours, Replica, Yrs};
use crate::measure::median;
use crate::random::Random;
use crate::report::{Report, grouped};
use crate::row::{Row, Target, Unit};

const PAGE_LEN: usize = 1_000;
const WARM_UP_EDITS: usize = 10;
const TIMED_EDITS: usize = 51;

/// Calls a function that is generic over a [`Replica`] once for each library.
macro_rules! each_library {
    ($measure:ident, $workload:ty, $($argument:expr),*) => {
        [
            $measure::<Ours<$workload>>($($argument),*),
            $measure::<Yrs<$workload>>($($argument),*),
            $measure::<Loro<$workload>>($($argument),*),
        ]
    };
}

pub fn rows(report: &mut Report) {
    let pastes = scaled(report, 2_000);
    let name = format!(
        "page pasted over itself {} times: saved size",
        grouped(pastes)
    );
    let row = Row::new(name, Unit::Bytes).target(Target::AtMostTimes(2.0, "yrs"));
    add_rows(report, [row], || each_library!(pasted_size, Note, pastes));

    let words = scaled(report, 10_000);
    let name = |role| {
        format!(
            "keystroke beside {} formatted words: {role}",
            grouped(words)
        )
    };
    let time =
        |role| Row::new(name(role), Unit::Microseconds).target(Target::TimesLessThanBest(2.0));
    let ratio = |role| ratio_row(&name(role), words / 10, 2.0);
    let rows = [
        time("writer"),
        time("receiver"),
        ratio("writer"),
        ratio("receiver"),
    ];
    add_rows(report, rows, || each_library!(keystrokes, Note, words));

    let nodes = scaled(report, 100_000);
    let name = |role| format!("move among {} tree nodes: {role}", grouped(nodes));
    let time = |role| Row::new(name(role), Unit::Microseconds);
    let ratio = |role| ratio_row(&name(role), nodes / 100, 3.0);
    let rows = [
        time("mover"),
        time("receiver"),
        time("undo"),
        ratio("mover"),
        ratio("receiver"),
        ratio("undo"),
    ];
    add_rows(report, rows, || each_library!(tree_moves, Outline, nodes));

    let moves = scaled(report, 100_000);
    let name = format!(
        "reconnect nine changes apart after {} moves",
        grouped(moves)
    );
    let bytes = Row::new(format!("{name}: bytes"), Unit::Bytes).target(Target::AtMost(5_000.0));
    let rows = [bytes, ratio_row(&name, moves / 10, 2.0)];
    add_rows(report, rows, || each_library!(reconnects, Outline, moves));

    let row = Row::new("100,000 overwrites of 100 keys: saved size", Unit::Bytes);
    let row = row.target(Target::TimesLessThanBest(10.0));
    add_rows(report, [row], || {
        each_library!(overwritten_size, Keys, 100_000)
    });
}

fn ratio_row(name: &str, smaller: usize, most: f64) -> Row {
    let name = format!("{name}, against {}", grouped(smaller));
    Row::new(name, Unit::Times).target(Target::AtMost(most))
}

fn pasted_size<R: Replica<Edit = NoteEdit>>(pastes: usize) -> [f64; 1] {
    let mut ops = page(PAGE_LEN, 10);
    let mut replica = R::open(&[]);
    replica.edit(&NoteEdit::Delta(ops.clone().into()));
    // Quill puts an insertion before a deletion at the same position.
    ops.push(json!({"delete": PAGE_LEN}));
    let paste = NoteEdit::Delta(ops.into());
    for _ in 0..pastes {
        replica.edit(&paste);
    }
    let text = Writer::comparable(&replica.view());
    assert_eq!(text, Writer::comparable(&page(PAGE_LEN, 10).into()));
    [replica.saved_size() as f64]
}

/// Two connected copies of a document, after the same edits.
struct Pair<R> {
    writer: R,
    receiver: R,
    /// The median time of one edit.
    write_micros: f64,
    receive_micros: f64,
}

impl<R: Replica> Pair<R> {
    fn time(file: &[u8], mut next_edit: impl FnMut() -> R::Edit) -> Self {
        let mut writer = R::open(file);
        let mut receiver = R::open(file);
        writer.sync(&mut receiver);
        let mut writes = Vec::new();
        let mut receipts = Vec::new();
        for _ in 0..WARM_UP_EDITS + TIMED_EDITS {
            let edit = next_edit();
            writes.push(micros(|| writer.edit(&edit)));
            let message = writer.message();
            receipts.push(micros(|| receiver.receive(&message)));
            receiver.acknowledge(&mut writer);
        }
        Self {
            writer,
            receiver,
            write_micros: median(&mut writes[WARM_UP_EDITS..]),
            receive_micros: median(&mut receipts[WARM_UP_EDITS..]),
        }
    }
}

fn keystrokes<R: Replica<Edit = NoteEdit>>(words: usize) -> [f64; 4] {
    let [small, large] = [words / 10, words].map(|words| {
        let len = 12 * words;
        let file = R::filled(&Writer::fill(&page(len, words).into()));
        let mut script = Writer::new(len);
        let pair = Pair::<R>::time(&file, || script.next_timed_edit());
        assert!(
            pair.writer.view() == pair.receiver.view(),
            "the copies differ"
        );
        [pair.write_micros, pair.receive_micros]
    });
    [large[0], large[1], large[0] / small[0], large[1] / small[1]]
}

fn tree_moves<R: Replica<Edit = OutlineEdit>>(nodes: usize) -> [f64; 6] {
    let [small, large] = [nodes / 100, nodes].map(|nodes| {
        let mut mover = Mover::new(nodes);
        let mut pair = Pair::<R>::time(&R::filled(&mover.fill()), || mover.next_move());
        let mut undos = [(); WARM_UP_EDITS + TIMED_EDITS].map(|()| micros(|| pair.writer.undo()));
        [
            pair.write_micros,
            pair.receive_micros,
            median(&mut undos[WARM_UP_EDITS..]),
        ]
    });
    let ratio = |role: usize| large[role] / small[role];
    [large[0], large[1], large[2], ratio(0), ratio(1), ratio(2)]
}

fn reconnects<R: Replica<Edit = OutlineEdit>>(moves: usize) -> [f64; 2] {
    let [few, many] = [moves / 10, moves].map(|moves| {
        let mut mover = Mover::new(100);
        let initial = R::filled(&mover.fill());
        let mut session = |file: &[u8], moves| {
            let mut replica = R::open(file);
            for _ in 0..moves {
                replica.edit(&mover.next_move());
            }
            replica.save()
        };
        let behind = session(&initial, moves);
        let ahead = session(&behind, 9);
        R::open(&behind).sync(&mut R::open(&ahead)) as f64
    });
    [many, many / few]
}

fn overwritten_size<R: Replica<Edit = Write>>(writes: i32) -> [f64; 1] {
    let mut random = Random::default();
    let mut replica = R::open(&[]);
    for value in 0..writes {
        let key = format!("key-{}", random.below(100));
        replica.edit(&Write { key, value });
    }
    [replica.saved_size() as f64]
}
