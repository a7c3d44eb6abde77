//! Applies a checked edit, with a fixed number of passes over the marks however long the edit is.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;
use core::cmp::Ordering;
use core::ops::Range;

use super::RichText;
use super::mark::{Expand, Mark, Style};
use super::plan::{End, Plan, Planned};
use super::spans::{Spans, Styles};
use crate::causal::{Dot, DotFun, Edit};
use crate::sequence::{Bias, Text};

pub(super) const CHECKED: &str = "the positions are within the text";

/// The effect of an edit on one range of characters.
pub(super) enum Step {
    Format(Vec<Style>),
    /// Inserts text with exactly these styles. The range is empty.
    Insert(String, Vec<Style>, End),
    /// Replaces the range with text that inherits its styles.
    Replace(String),
}

impl Edit<'_, RichText> {
    /// Applies steps whose ranges are ascending and disjoint, and refer to the current text.
    ///
    /// Deletions come last. The marks of new text therefore end before the replaced characters,
    /// which keep their formats for an undo.
    pub(super) fn run(&mut self, steps: &[(Range<usize>, Step)]) {
        let (mut shifted, mut deleted, mut shift) = (Vec::new(), Vec::new(), 0);
        for (range, step) in steps {
            let start = range.start + shift;
            let text = match step {
                Step::Format(_) => "",
                Step::Insert(text, ..) | Step::Replace(text) => text,
            };
            self.pair().first().insert(start, text).expect(CHECKED);
            shift += text.chars().count();
            let range = range.start + shift..range.end + shift;
            deleted.extend(matches!(step, Step::Replace(_)).then(|| range.clone()));
            shifted.push((start..range.start, range, step));
        }
        let (Some((first, ..)), Some((_, last, _))) = (shifted.first(), shifted.last()) else {
            return;
        };
        let (placed, mut plan) = (self.placed(), Plan::default());
        let spans = Spans::new(&placed, first.start.saturating_sub(1)..last.end + 1);
        for (new, old, step) in shifted {
            match step {
                Step::Format(styles) => plan.format(self, &spans, &old, styles),
                Step::Insert(_, styles, end) => plan.correct(&spans, &new, styles.iter(), *end),
                Step::Replace(_) => {
                    let styles = inherited(&spans, new.start, &old);
                    plan.correct(&spans, &new, styles, End::Fenced);
                }
            }
        }
        let unused = placed.iter().filter(|it| {
            let next = deleted.get(deleted.partition_point(|range| range.end <= it.start));
            it.mark.style.expand == Expand::Never && next.is_some_and(|at| at.start <= it.start)
        });
        let unused: BTreeSet<Dot> = unused.map(|it| it.dot).collect();
        self.write(plan);
        self.remove_marks(|_, dot, _| unused.contains(&dot));
        for range in deleted.into_iter().rev() {
            self.pair().first().remove(range).expect(CHECKED);
        }
    }

    /// Adds the planned marks, and removes the marks that they cover.
    fn write(&mut self, plan: Plan) {
        if plan.0.is_empty() {
            return;
        }
        let time = self.latest_time().saturating_add(1);
        let author = self.parts().2.next_dot().replica;
        let planned = Vec::from_iter(plan.0.into_values().flatten());
        let fenced = planned.iter().filter(|it| it.end == End::Fenced);
        for at in BTreeSet::from_iter(fenced.map(|it| it.range.end)) {
            self.pair().first().insert(at, " ").expect(CHECKED);
            self.pair().first().remove(at..=at).expect(CHECKED);
        }
        let mut marks = Vec::new();
        for Planned { range, style, end } in planned {
            let mut biases = style.biases();
            if end == End::Closed {
                biases.1 = Bias::Left;
            }
            // Deleted characters beside the range keep their formats, because an undo can restore them.
            let [start, end] = self.cursors_around(range, biases);
            marks.push(Mark {
                time,
                author,
                start,
                end,
                style,
            });
        }
        self.remove_marks(|text, _, old| old.is_clock() || is_covered(text, old, &marks));
        for mark in marks {
            self.pair().second().add(Box::new(mark));
        }
    }

    /// Removes the observed marks that `goes` accepts.
    pub(super) fn remove_marks(&mut self, goes: impl Fn(&Text, Dot, &Mark) -> bool) {
        let (store, delta, events) = self.parts();
        let (text, marks) = &mut store.parts;
        marks.retain(|dot, mark| !(goes(text, dot, mark) && events.make_obsolete(dot)));
        delta.parts.1.retain(|dot, _| marks.value(dot).is_some());
    }

    pub(super) const fn pair(&mut self) -> Edit<'_, (Text, DotFun<Box<Mark>>)> {
        let (store, delta, events) = self.parts();
        Edit::nested(&mut store.parts, &mut delta.parts, events)
    }
}

/// Returns `true` if one of `marks`, which are sorted by key and position, hides `old` for ever.
fn is_covered(text: &Text, old: &Mark, marks: &[Mark]) -> bool {
    let in_order = |a, b| text.compare_cursors(a, b).is_some_and(Ordering::is_le);
    let marks = &marks[marks.partition_point(|new| new.style.key < old.style.key)..];
    let starts_before =
        |new: &Mark| new.style.key == old.style.key && in_order(new.start, old.start);
    let nearest = marks[..marks.partition_point(starts_before)].last();
    nearest.is_some_and(|new| in_order(old.end, new.end))
}

/// Returns the styles for the text from `start` on that replaces `old`, which follows it.
fn inherited<'a>(
    spans: &'a Spans<'a>,
    start: usize,
    old: &Range<usize>,
) -> impl Iterator<Item = &'a Style> {
    let source = old.clone().next().or_else(|| start.checked_sub(1));
    let styles = source.map_or(Styles::PLAIN, |position| spans.at(position));
    let next = spans.at(old.end);
    styles.0.values().copied().filter(|it| match it.expand {
        Expand::After => true,
        Expand::Inside => *next.value(it.key()) == *it.value,
        Expand::Never => false,
    })
}
