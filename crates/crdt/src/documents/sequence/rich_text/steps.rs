//! Applies a checked edit, with a fixed number of searches for marks however long the edit is.

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Range;

use super::RichText;
use super::mark::{Mark, Style};
use super::plan::{End, Plan, Planned};
use super::spans::{Spans, Styles};
use super::typing::Typing;
use crate::causal::{CausalContext, Dot, Edit};
use crate::collections::sort::sort_unstable_by_key;
use crate::sequence::run::Side;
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
        let modifications = Self::modification_count(self);
        let caret = caret_of(steps).filter(|_| self.has_placed_all_marks());
        let typing = self.typing().filter(|it| Some(it.range.end) == caret);
        let typing = typing.cloned();
        let mut shifted = Vec::new();
        let mut deleted = Vec::new();
        let mut windows = Vec::new();
        self.edit_text(|edit| {
            let mut shift = 0;
            for (range, step) in steps {
                let start = range.start + shift;
                let text = match step {
                    Step::Format(_) => "",
                    Step::Insert(text, ..) | Step::Replace(text) => text,
                };
                edit.insert(start, text).expect(CHECKED);
                shift += text.chars().count();
                let old = range.start + shift..range.end + shift;
                if matches!(step, Step::Replace(_)) && !old.is_empty() {
                    deleted.push(old.clone());
                }
                // Separate windows leave out the marks of the deleted text at both sides.
                if !text.is_empty() || matches!(step, Step::Format(_)) {
                    let before = start.saturating_sub(1)..start;
                    windows.extend([before, start..old.end, old.end..old.end + 1]);
                }
                shifted.push((start..old.start, old, step));
            }
        });
        let start = windows.first().map_or(0, |it| it.start);
        let end = windows.last().map_or(0, |it| it.end);
        let placed = match typing {
            Some(typing) => typing.placed(self, start..end),
            None => self.placed_in(&windows),
        };
        let spans = Spans::new(&placed, start..end);
        let mut plan = Plan::default();
        for (new, old, step) in &shifted {
            match step {
                Step::Format(styles) => plan.format(self, &spans, old, styles),
                Step::Insert(_, styles, end) => plan.correct(&spans, new, styles.iter(), *end),
                Step::Replace(_) => {
                    let styles = inherited(&spans, new.start, old);
                    plan.correct(&spans, new, styles, End::Fenced);
                }
            }
        }
        let mut typing = None;
        if caret.is_some() && plan.0.is_empty() {
            typing = Typing::new(shifted[0].0.clone(), &placed, &spans);
        }
        self.write(plan);
        for range in deleted.into_iter().rev() {
            self.edit_text(|text| text.remove(range).expect(CHECKED));
        }
        if Self::modification_count(self) > modifications {
            self.sweep();
        }
        self.parts().0.set_typing(typing);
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
        let mut ends = Vec::from_iter(fenced.map(|it| it.range.end));
        sort_unstable_by_key(&mut ends, |it| *it);
        ends.dedup();
        for at in ends {
            // A concurrent insertion cannot come between two characters of one change.
            let next = self.order().node_beside(at - 1, Side::Right);
            if !next.is_some_and(|node| self.parts().2.is_own(node)) {
                self.edit_text(|text| {
                    text.insert(at, " ").expect(CHECKED);
                    text.remove(at..=at).expect(CHECKED);
                });
            }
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
        let mut old = self.marks_in(marks.iter().filter_map(|it| it.places(self)).collect());
        old.retain(|(_, old)| is_covered(self, old, &marks));
        old.extend(self.index().loose.iter().filter(|(_, it)| it.is_clock()));
        let obsolete: Vec<Dot> = old.into_iter().map(|(dot, _)| dot).collect();
        self.remove_marks(&obsolete);
        self.add_marks(marks.into_iter().map(Arc::new));
    }

    pub(super) fn add_marks(&mut self, marks: impl IntoIterator<Item = Arc<Mark>>) {
        let (store, delta, events) = self.parts();
        let changes = Vec::from_iter(marks.into_iter().map(|mark| (events.mint(), Some(mark))));
        store.set_marks(&changes);
        delta.set_marks(&changes);
    }

    /// Removes those of the live marks `dots` that the change has observed.
    pub(super) fn remove_marks(&mut self, dots: &[Dot]) {
        let (store, delta, events) = self.parts();
        let mut changes = Vec::new();
        for &dot in dots {
            if events.make_obsolete(dot) {
                changes.push((dot, None));
            }
        }
        store.set_marks(&changes);
        delta.set_marks(&changes);
    }

    /// Edits the characters, and updates the index of the marks.
    pub(super) fn edit_text<R>(&mut self, change: impl FnOnce(&mut Edit<'_, Text>) -> R) -> R {
        let (store, delta, events) = self.parts();
        let mark = events.mark();
        delta.index.forget();
        let text = &mut store.parts.0;
        text.take_reordered();
        let len = text.len();
        let result = change(&mut Edit::nested(text, &mut delta.parts.0, events));
        let touched = events.touched_since(mark);
        store.follow_text(|text| match touched {
            // All events of a keystroke are new characters.
            [only] if text.len() as u64 > len as u64 + (only.range.last - only.range.first) => {
                CausalContext::default()
            }
            _ => text.deleted_by(&touched.iter().map(|it| it.range).collect()),
        });
        result
    }
}

/// Returns the position of an edit that only inserts one piece of text.
fn caret_of(steps: &[(Range<usize>, Step)]) -> Option<usize> {
    let [(range, Step::Insert(text, ..) | Step::Replace(text))] = steps else {
        return None;
    };
    (range.is_empty() && !text.is_empty()).then_some(range.start)
}

/// Returns `true` if one of `marks`, which are sorted by key and position, hides `old` for ever.
fn is_covered(text: &Text, old: &Mark, marks: &[Mark]) -> bool {
    let in_order = |a, b| text.place(a) <= text.place(b);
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
    (styles.0.values().copied()).filter(|style| next.continues(style))
}
