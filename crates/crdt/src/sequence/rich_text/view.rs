//! The view of a rich text, and its patches.

use alloc::vec::Vec;
use core::ops::Range;
use serde_json::Value;

use super::plan::End;
use super::spans::{Placed, Spans, Styles};
use super::steps::CHECKED;
use super::{EMBED, Expand, RichText, RichTextError, quill};
use crate::causal::{CausalContext, DotStore as _, Edit};
use crate::sequence::diff::Hunk;
use crate::sequence::{Text, Unit};
use crate::traits::view::{Action, Patches, View, ViewError, ops};

impl View for RichText {
    fn to_json(&self) -> Result<Value, ViewError> {
        let (mut ops, mut characters) = (Vec::new(), self.chars());
        for (range, styles) in Spans::new(&self.placed(), 0..self.len()).within(0..self.len()) {
            let text = Value::String(characters.by_ref().take(range.len()).collect());
            let mut op = ops::insert(styles.embed().cloned().unwrap_or(text));
            ops::format(&mut op, &styles.attributes());
            ops.push(op);
        }
        ops::compact(&mut ops);
        Ok(Value::from_iter([("ops", ops)]))
    }

    fn write_json(edit: &mut Edit<'_, Self>, json: &Value) -> Result<(), ViewError> {
        if json.is_string() {
            return Text::write_json(&mut edit.pair().first(), json);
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

    fn diff(
        &self,
        old: &Self,
        dots: &CausalContext,
        patches: &mut Patches,
    ) -> Result<(), ViewError> {
        if self.live_of(dots).is_empty() && old.live_of(dots).is_empty() {
            return Ok(());
        }
        self.text().diff(old, dots, patches)?;
        let hunks = splices(old, self, dots);
        // All marks are compared, because a character that arrives late gives an old mark its range.
        let (mut before, after) = (old.placed(), self.placed());
        for it in &mut before {
            (it.start, it.end) = (shifted(&hunks, it.start), shifted(&hunks, it.end));
        }
        let changed = only_in(&before, &after).chain(only_in(&after, &before));
        let changed = changed.chain(hunks.iter().map(|hunk| hunk.new.clone()));
        let window = changed.reduce(|a, b| a.start.min(b.start)..a.end.max(b.end));
        let Range { mut start, end } = window.unwrap_or_default();
        let [before, after] = [&before, &after].map(|it| Spans::new(it, start..end));
        for inserted in hunks.into_iter().map(|it| it.new).chain(Some(end..end)) {
            let kept = before.within(start..inserted.start);
            start = inserted.end;
            for (range, was) in kept.chain([(inserted, Styles::PLAIN)]) {
                for (range, now) in after.within(range) {
                    self.push_format(range, was, now, patches);
                }
            }
        }
        Ok(())
    }
}

impl RichText {
    fn push_format(
        &self,
        range: Range<usize>,
        was: &Styles<'_>,
        now: &Styles<'_>,
        patches: &mut Patches,
    ) {
        let convert = |at| self.convert(at, Unit::Char, patches.unit).expect(CHECKED);
        let range = convert(range.start)..convert(range.end);
        let (attributes, embed) = match was.embed() == now.embed() {
            true => (now.changes_from(was), None),
            false => (now.attributes(), now.embed().cloned()),
        };
        if was.embed() != now.embed() && !was.0.is_empty() {
            // An editor cannot change an embed in place, so the character starts again as plain.
            let (range, text) = (range.clone(), EMBED.into());
            patches.push(Action::Splice { range, text });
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

/// Returns the splices from `old` to `new`, in characters and by ascending position.
fn splices(old: &Text, new: &Text, dots: &CausalContext) -> Vec<Hunk> {
    let (mut patches, mut hunks) = (Patches::new(Unit::Char), Vec::<Hunk>::new());
    new.diff(old, dots, &mut patches).expect(CHECKED);
    for patch in patches.found {
        if let Action::Splice { range, text } = patch.action {
            let (old_end, new_end) = hunks.last().map_or((0, 0), |it| (it.old.end, it.new.end));
            let old = range.start + old_end - new_end..range.end + old_end - new_end;
            let new = range.start..range.start + text.chars().count();
            hunks.push(Hunk { old, new });
        }
    }
    hunks
}

/// Returns a new position that is between the same unchanged characters as the old `position`.
fn shifted(hunks: &[Hunk], position: usize) -> usize {
    let previous = hunks[..hunks.partition_point(|it| it.old.start <= position)].last();
    previous.map_or(position, |it| {
        it.new.end + position.saturating_sub(it.old.end)
    })
}

/// Iterates over the ranges of the marks in `these` that `others` lacks or has elsewhere.
fn only_in<'a>(these: &[Placed<'a>], others: &[Placed<'a>]) -> impl Iterator<Item = Range<usize>> {
    let own = these.iter().filter(|it| others.binary_search(it).is_err());
    own.map(|it| it.start..it.end)
}
