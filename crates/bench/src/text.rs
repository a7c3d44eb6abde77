//! Replays recorded editing traces in `Text` and in four other libraries.
//!
//! Each edit is one change. A replay edits one replica, and only automerge produces deltas there. A
//! join applies the encoded deltas to a second replica, and reads the text. `Text` gets one message
//! for each edit, and the size of its delta includes the header and the checksums.
//!
//! The heap is measured after the replay, once loro has freed its caches and compacted its log.
//! `Text` builds its index for remote edits only in a concurrent trace.

mod editors;

use flate2::{Compression, write::DeflateEncoder};
use std::cell::RefCell;
use std::hint::black_box;
use std::io::Write;
use std::path::Path;

use self::editors::{Editor, LIBRARIES, Library};
use crate::Fallible;
use crate::alloc::counted;
use crate::measure::Contest;
use crate::report::{Report, effort};
use crate::row::{Row, Target, Unit};
use crate::trace::{self, Trace};

/// With `--quick`, automerge skips traces of more edits than this.
const QUICK_EDITS: usize = 50_000;

const REPLAY: &str = "replay";
const ENCODE: &str = "replay and encode each delta";
const JOIN: &str = "join the deltas and read";
const CONCURRENT: &str = "concurrent replay";
const HEAP: &str = "heap";
const STORED: [&str; 4] = [
    "mean size of a delta",
    "saved, uncompressed",
    "saved, deflated",
    "load and read",
];

/// Runs the rows of all traces in `folder`.
///
/// # Errors
/// If a trace is missing or invalid, or if a library does not end in the recorded text.
pub fn rows(report: &mut Report, folder: &Path) -> Fallible<()> {
    let traces = trace::read_all(folder)?;
    for library in &LIBRARIES {
        eprintln!("{}: {}", library.name, library.method);
    }
    if report.options.quick {
        eprintln!(
            "--quick makes fewer repetitions, and leaves out automerge on traces of more than \
             {QUICK_EDITS} edits"
        );
    }
    for trace in &traces {
        let is_long = report.options.quick && trace.edits.len() > QUICK_EDITS;
        let libraries = LIBRARIES.iter();
        let libraries = libraries.filter(|library| !(is_long && library.name == "automerge"));
        let mut run = Run {
            report,
            trace,
            libraries: libraries.collect(),
        };
        match trace.agents {
            1 => run.sequential()?,
            _ => run.concurrent()?,
        }
    }
    Ok(())
}

/// The rows of one trace.
struct Run<'a> {
    report: &'a mut Report,
    trace: &'a Trace,
    libraries: Vec<&'static Library>,
}

/// The replicas at the end of a repetition, and the deltas that they produced.
struct Outcome {
    replicas: Vec<Box<dyn Editor>>,
    deltas: Vec<Vec<u8>>,
}

impl Outcome {
    fn of(replica: Box<dyn Editor>) -> Self {
        Self {
            replicas: vec![replica],
            deltas: Vec::new(),
        }
    }
}

impl Run<'_> {
    fn sequential(&mut self) -> Fallible<()> {
        let trace = self.trace;
        if self.wants(&[REPLAY, HEAP]) {
            let row = (self.row(REPLAY, Unit::Milliseconds))
                .target(Target::TimesLess(10.0, "loro"))
                .target(Target::TimesLess(1.0, "diamond-types"));
            let mut outcomes = self.time(row, |_, library| replay(library, trace))?;
            self.heap(&mut outcomes);
        }
        if !self.wants(&[ENCODE, JOIN]) && !self.wants(&STORED) {
            return Ok(());
        }
        let row = self.row(ENCODE, Unit::Milliseconds);
        let outcomes = self.time(row, |_, library| exchange(library, trace))?;
        if self.wants(&[JOIN]) {
            let row = (self.row(JOIN, Unit::Milliseconds)).target(Target::TimesLessThanBest(2.0));
            self.time(row, |index, library| {
                let mut replica = (library.new)(1);
                replica.connect(1)?;
                replica.receive(&outcomes[index].deltas)?;
                black_box(replica.text());
                Ok(Outcome::of(replica))
            })?;
        }
        self.stored(outcomes)
    }

    fn concurrent(&mut self) -> Fallible<()> {
        if !self.wants(&[CONCURRENT, HEAP]) && !self.wants(&STORED) {
            return Ok(());
        }
        let trace = self.trace;
        let row = self.row(CONCURRENT, Unit::Milliseconds);
        let row = below(row, ["loro", "yrs", "automerge"]);
        // Only a replay can check the positions of this trace, and some peers panic on a bad one.
        exchange(&LIBRARIES[0], trace).map_err(|error| format!("{}: {error}", row.name))?;
        let mut outcomes = self.time(row, |_, library| exchange(library, trace))?;
        self.heap(&mut outcomes);
        self.stored(outcomes)
    }

    /// Drops the last replica of each outcome, and reports the bytes that this frees.
    fn heap(&mut self, outcomes: &mut [Outcome]) {
        let mut row = (self.row(HEAP, Unit::Bytes)).target(Target::TimesLessThanBest(2.0));
        for (library, outcome) in self.libraries.iter().zip(outcomes) {
            let mut replica = outcome.replicas.pop().expect("each agent has a replica");
            replica.compact();
            let ((), freed) = counted(|| drop(replica));
            row.put(library.side(), -freed.live_bytes as f64);
        }
        self.add(&row);
    }

    /// Measures the encoded sizes, and the time to load the finished document.
    fn stored(&mut self, outcomes: Vec<Outcome>) -> Fallible<()> {
        let [delta, plain, deflated, load] = STORED;
        let smallest = Target::AtMostTimesBest(1.2);
        let mut delta = self.row(delta, Unit::Bytes);
        let mut plain = self.row(plain, Unit::Bytes);
        let mut deflated = self.row(deflated, Unit::Bytes).target(smallest);
        let mut files = Vec::new();
        for (library, mut outcome) in self.libraries.iter().zip(outcomes) {
            let bytes: usize = outcome.deltas.iter().map(Vec::len).sum();
            delta.put(library.side(), bytes as f64 / outcome.deltas.len() as f64);
            let replica = &mut outcome.replicas[0];
            let saved = replica.save()?;
            plain.put(library.side(), saved.len() as f64);
            deflated.put(library.side(), deflate(&saved)?.len() as f64);
            files.push(replica.snapshot()?.unwrap_or(saved));
        }
        for row in [delta, plain, deflated] {
            self.add(&row);
        }
        if self.wants(&[load]) {
            let row = (self.row(load, Unit::Milliseconds))
                .target(Target::TimesLess(2.0, "diamond-types"))
                .target(Target::TimesLess(2.0, "yrs"));
            self.time(row, |index, library| {
                let replica = (library.load)(&files[index])?;
                black_box(replica.text());
                Ok(Outcome::of(replica))
            })?;
        }
        Ok(())
    }

    fn wants(&self, works: &[&str]) -> bool {
        works.iter().any(|work| self.report.wants(&self.name(work)))
    }

    /// Reports a row, unless it ran only because another row needs its outcome.
    fn add(&mut self, row: &Row) {
        if self.report.wants(&row.name) {
            self.report.add(row);
        }
    }

    fn name(&self, work: &str) -> String {
        format!("text, {}: {work}", self.trace.name)
    }

    fn row(&self, work: &str, unit: Unit) -> Row {
        Row::new(self.name(work), unit)
    }

    /// Times `work` for each library, checks the text after every repetition, and reports the row.
    /// Returns the last outcome of each library.
    fn time(
        &mut self,
        row: Row,
        work: impl Fn(usize, &Library) -> Fallible<Outcome>,
    ) -> Fallible<Vec<Outcome>> {
        let name = row.name.clone();
        let work = &work;
        let end = &self.trace.end;
        let results: Vec<_> = self.libraries.iter().map(|_| RefCell::new(None)).collect();
        let mut contest = Contest::new(row, effort(self.report));
        for (index, (&library, last)) in self.libraries.iter().zip(&results).enumerate() {
            contest = contest.time(
                library.side(),
                1,
                || (),
                move |()| RefCell::new(Some(work(index, library))),
                move |result| {
                    if !matches!(*last.borrow(), Some(Err(_))) {
                        last.replace(result.take().map(|outcome| check(outcome?, end)));
                    }
                    0
                },
            );
        }
        let row = contest.finish();
        let mut outcomes = Vec::new();
        for (library, result) in self.libraries.iter().zip(results) {
            let result = result
                .into_inner()
                .expect("each library runs at least once");
            outcomes.push(result.map_err(|error| format!("{name}: {}: {error}", library.name))?);
        }
        self.add(&row);
        Ok(outcomes)
    }
}

/// Adds the target that our figure is at most that of each peer.
fn below(row: Row, peers: [&'static str; 3]) -> Row {
    let targets = peers.map(|peer| Target::TimesLess(1.0, peer));
    targets.into_iter().fold(row, Row::target)
}

/// Makes one change for each edit, and encodes nothing.
fn replay(library: &Library, trace: &Trace) -> Fallible<Outcome> {
    let mut replica = (library.new)(0);
    for edit in &trace.edits {
        replica.edit(&edit.patch)?;
    }
    Ok(Outcome::of(replica))
}

/// Replays with one replica for each agent, which receives the encoded deltas that an edit depends
/// on just before that edit. At the end, every replica receives the rest.
fn exchange(library: &Library, trace: &Trace) -> Fallible<Outcome> {
    let mut replicas: Vec<_> = (0..trace.agents).map(library.new).collect();
    for (agent, replica) in replicas.iter_mut().enumerate() {
        replica.connect(agent)?;
    }
    let mut deltas: Vec<Vec<u8>> = Vec::with_capacity(trace.edits.len());
    let deliver = |replica: &mut dyn Editor, missing: &[usize], deltas: &[Vec<u8>]| {
        if missing.is_empty() {
            return Ok(());
        }
        let batch: Vec<_> = missing.iter().map(|&edit| deltas[edit].clone()).collect();
        replica.receive(&batch)
    };
    for edit in &trace.edits {
        let replica = &mut *replicas[edit.agent];
        deliver(replica, &edit.missing, &deltas)?;
        deltas.push(replica.edit_and_encode(&edit.patch)?);
    }
    for (replica, missing) in replicas.iter_mut().zip(&trace.missing_at_end) {
        deliver(&mut **replica, missing, &deltas)?;
    }
    Ok(Outcome { replicas, deltas })
}

fn check(outcome: Outcome, end: &str) -> Fallible<Outcome> {
    for replica in &outcome.replicas {
        let text = replica.text();
        if text != end {
            let common = text.chars().zip(end.chars()).take_while(|(a, b)| a == b);
            return Err(format!(
                "the final text differs from the recorded text at character {}; it has {} \
                 characters, and the recorded text has {}",
                common.count(),
                text.chars().count(),
                end.chars().count()
            )
            .into());
        }
    }
    Ok(outcome)
}

fn deflate(bytes: &[u8]) -> Fallible<Vec<u8>> {
    let mut encoder = DeflateEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(bytes)?;
    Ok(encoder.finish()?)
}
