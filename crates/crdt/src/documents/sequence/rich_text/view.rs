//! The view of a rich text, and its patches.

use alloc::vec::Vec;
use core::ops::Range;
use serde_json::Value;

use super::index::merged;
use super::plan::End;
use super::spans::{Placed, Spans, Styles};
use super::steps::{CHECKED, Step};
use super::{EMBED, Expand, RichText, RichTextError, ops, quill};
use crate::causal::{CausalContext, DotStore as _, Edit};
use crate::collections::sort::collect_tree;
use crate::sequence::{Text, Unit};
use crate::traits::undo::is_untouched;
use crate::traits::view::{Action, Patches, View, ViewError};

impl View for RichText {
    fn to_json(&self) -> Result<Value, ViewError> {
        let mut ops = Vec::new();
        let mut characters = self.chars();
        for (range, styles) in Spans::new(&self.placed(), 0..self.len()).within(0..self.len()) {
            let text = Value::String(characters.by_ref().take(range.len()).collect());
            let mut op = ops::insert(styles.embed().cloned().unwrap_or(text));
            ops::format(&mut op, &styles.attributes());
            ops.push(op);
        }
        ops::compact(&mut ops);
        Ok(Value::Object(collect_tree([("ops".into(), ops.into())])))
    }

    fn write_json(edit: &mut Edit<'_, Self>, json: &Value) -> Result<(), ViewError> {
        if json.is_string() {
            return edit.edit_text(|text| Text::write_json(text, json));
        }
        // A template's ID depends on its events, so they must stay those of version 0.1.2.
        let steps = quill::steps(edit, json, &Expand::for_key, End::Open);
        let steps = steps.map_err(|error| match error {
            RichTextError::Value(error) => error,
            RichTextError::Position(_) => ViewError::new("expected only `insert` operations"),
        })?;
        edit.run(&steps);
        Ok(())
    }

    fn copy_contents(&self, edit: &mut Edit<'_, Self>) -> Result<(), ViewError> {
        if self.is_empty() {
            return edit.edit_text(|text| self.text().copy_contents(text));
        }
        let mut characters = self.chars();
        let mut steps = Vec::new();
        for (range, styles) in Spans::new(&self.placed(), 0..self.len()).within(0..self.len()) {
            let text = characters.by_ref().take(range.len()).collect();
            let styles = styles.0.values().copied().cloned().collect();
            steps.push((0..0, Step::Insert(text, styles, End::Open)));
        }
        edit.run(&steps);
        Ok(())
    }

    fn diff(
        &self,
        old: &Self,
        dots: &CausalContext,
        patches: &mut Patches,
    ) -> Result<(), ViewError> {
        // A keystroke changes the format of no other character, unless a mark was waiting for it.
        let is_typed = self.typed_since(old, dots).is_some() && old.has_placed_all_marks();
        if !is_typed && is_untouched([self, old], dots) {
            return Ok(());
        }
        let mut inserted = Vec::new();
        let is_extended = self.splices(old, dots, patches, &mut |range| inserted.push(range))?;
        if is_typed && let [new] = &inserted[..] {
            let placed = match self.typing().filter(|it| it.range == *new) {
                Some(typing) => typing.placed(self, new.clone()),
                None => self.placed_in(&inserted),
            };
            for (range, now) in Spans::new(&placed, new.clone()).within(new.clone()) {
                self.push_format(range, Styles::PLAIN, now, patches);
            }
            return Ok(());
        }
        let change = if is_extended {
            self.change_from(old, dots, &inserted)
        } else {
            // The text is either equal or replaced as a whole, so the old positions serve.
            Change {
                windows: Vec::from_iter(Some(0..self.len())),
                before: old.placed(),
                after: self.placed(),
            }
        };
        let start = change.windows.first().map_or(0, |it| it.start);
        let end = change.windows.last().map_or(0, |it| it.end);
        let before = Spans::new(&change.before, start..end);
        let after = Spans::new(&change.after, start..end);
        let mut inserted = inserted.into_iter().peekable();
        for Range { mut start, end } in change.windows {
            while start < end {
                let new = inserted.next_if(|it| it.start < end).unwrap_or(end..end);
                let kept = before.within(start..new.start);
                start = new.end;
                for (range, was) in kept.chain([(new, Styles::PLAIN)]) {
                    for (range, now) in after.within(range) {
                        self.push_format(range, was, now, patches);
                    }
                }
            }
        }
        Ok(())
    }
}

/// The ranges in which formats may have changed, and the marks there. All count in the new text.
struct Change<'a> {
    windows: Vec<Range<usize>>,
    before: Vec<Placed<'a>>,
    after: Vec<Placed<'a>>,
}

impl RichText {
    /// Compares the marks with those of `old`, whose characters this text has in the same order.
    fn change_from<'a>(
        &'a self,
        old: &'a Self,
        dots: &CausalContext,
        inserted: &[Range<usize>],
    ) -> Change<'a> {
        let mut gone = Vec::new();
        for (dot, mark) in old.marks().among(dots) {
            if self.marks().get(dot) != Some(mark) && mark.places(old).is_some() {
                gone.extend(self.place_mark((dot, mark)));
            }
        }
        let mut new = CausalContext::default();
        for (dot, mark) in self.marks().among(dots) {
            if old.marks().get(dot) != Some(mark) {
                new.insert(dot);
            }
        }
        // A character that arrives late gives an old mark its range.
        if !old.marks().is_bottom() {
            for (dot, _) in old.index().loose.iter() {
                new.insert(dot);
            }
        }
        let came = self
            .marks()
            .among(&new)
            .filter_map(|it| self.place_mark(it));
        let changed = came.chain(gone.iter().copied()).map(|it| it.start..it.end);
        let windows = merged(changed.chain(inserted.iter().cloned()).collect());
        let after = self.placed_in(&windows);
        let mut before = gone;
        before.extend(after.iter().filter(|it| !new.contains(it.dot)));
        Change {
            windows,
            before,
            after,
        }
    }

    fn push_format(
        &self,
        range: Range<usize>,
        was: &Styles<'_>,
        now: &Styles<'_>,
        patches: &mut Patches,
    ) {
        let convert = |at| self.convert(at, Unit::Char, patches.unit).expect(CHECKED);
        let range = convert(range.start)..convert(range.end);
        let (attributes, embed) = if was.embed() == now.embed() {
            (now.changes_from(was), None)
        } else {
            (now.attributes(), now.embed().cloned())
        };
        if was.embed() != now.embed() && !was.0.is_empty() {
            // An editor cannot change an embed in place, so the character starts again as plain.
            patches.push(Action::Splice {
                range: range.clone(),
                text: EMBED.into(),
            });
        }
        if embed.is_some() || !attributes.is_empty() {
            patches.push(Action::Format {
                range,
                attributes,
                embed,
            });
        }
    }
}
