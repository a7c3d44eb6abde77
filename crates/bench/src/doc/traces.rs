//! Replays an editing trace through `Doc<Text>`.

use crdt::{Edit, Text};
use loro::{LoroDoc, LoroText};
use serde_json::Value;
use yrs::{GetString as _, OffsetKind, Text as _, TextRef, Transaction, TransactionMut};

use crate::Fallible;
use crate::alloc::heap_per;
use crate::app::{Duties, Loro, Ours, ROOT, Replica, Workload, Yrs};
use crate::measure::Contest;
use crate::report::{Report, effort};
use crate::row::{Row, Target, Unit};
use crate::trace::{Patch, Trace};

pub fn rows(report: &mut Report, trace: &Trace) {
    let row = |work, unit, times| {
        Row::new(format!("Doc, {}: {work}", trace.name), unit)
            .target(Target::TimesLessThanBest(times))
    };

    let time = row("replay", Unit::Milliseconds, 6.0);
    if report.wants(&time.name) {
        let mut contest = Contest::new(time, effort(report));
        contest = enter::<Ours<Typing>>(contest, trace);
        contest = enter::<Yrs<Typing>>(contest, trace);
        contest = enter::<Loro<Typing>>(contest, trace);
        report.add(&contest.finish());
    }

    let mut heap = row("heap", Unit::Bytes, 1.5);
    if report.wants(&heap.name) {
        put_heap::<Ours<Typing>>(&mut heap, trace);
        put_heap::<Yrs<Typing>>(&mut heap, trace);
        put_heap::<Loro<Typing>>(&mut heap, trace);
        report.add(&heap);
    }
}

fn enter<'a, R: Replica<Edit = Patch> + 'a>(contest: Contest<'a>, trace: &'a Trace) -> Contest<'a> {
    let check = |replica: &R| {
        assert!(
            replica.view() == trace.end,
            "{:?} does not end in the text of {}",
            R::SIDE,
            trace.name
        );
        0
    };
    contest.time(R::SIDE, 1, || (), |()| replay(trace), check)
}

fn put_heap<R: Replica<Edit = Patch>>(row: &mut Row, trace: &Trace) {
    row.put(R::SIDE, heap_per(1, || replay::<R>(trace)));
}

fn replay<R: Replica<Edit = Patch>>(trace: &Trace) -> R {
    let mut replica = R::open_with(&[], Duties::default());
    for edit in &trace.edits {
        replica.edit(&edit.patch);
    }
    replica
}

#[derive(Default)]
struct Typing {
    loro: Option<LoroText>,
}

impl Workload for Typing {
    type Edit = Patch;
    type Ours = Text;
    type Yrs = TextRef;

    /// Each character of the traces is one UTF-16 unit.
    const YRS_OFFSETS: OffsetKind = OffsetKind::Utf16;

    fn edit_ours(&mut self, text: &mut Edit<'_, Text>, patch: &Patch) -> Fallible<()> {
        Ok(text.splice(patch.range.clone(), &patch.text)?)
    }

    fn edit_yrs(text: &TextRef, txn: &mut TransactionMut, patch: &Patch) -> Fallible<()> {
        let start = patch.range.start as u32;
        if !patch.range.is_empty() {
            text.remove_range(txn, start, patch.range.len() as u32);
        }
        if !patch.text.is_empty() {
            text.insert(txn, start, &patch.text);
        }
        Ok(())
    }

    fn edit_loro(&mut self, doc: &LoroDoc, patch: &Patch) -> Fallible<()> {
        let text = self.loro.get_or_insert_with(|| doc.get_text(ROOT));
        if !patch.range.is_empty() {
            text.delete(patch.range.start, patch.range.len())?;
        }
        if !patch.text.is_empty() {
            text.insert(patch.range.start, &patch.text)?;
        }
        Ok(())
    }

    fn view_ours(text: &Text) -> Fallible<Value> {
        Ok(text.to_string().into())
    }

    fn view_yrs(text: &TextRef, txn: &Transaction) -> Value {
        text.get_string(txn).into()
    }

    fn view_loro(doc: &LoroDoc) -> Fallible<Value> {
        Ok(doc.get_text(ROOT).to_string().into())
    }
}
