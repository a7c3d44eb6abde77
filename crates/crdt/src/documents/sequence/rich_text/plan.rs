//! Decides which marks an edit adds.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Range;

use super::mark::{BLOCKS, Expand, Style};
use super::spans::{Spans, Styles};
use crate::collections::sort::collect_tree;
use crate::sequence::Text;

/// Which later text the end of a mark with [`Expand::After`] takes in.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum End {
    /// All text that is inserted after the last character.
    Open,
    /// Only the text of writers that have seen the last character. The mark ends at a deleted
    /// character that follows it, and a concurrent insertion cannot come between the two.
    Fenced,
    /// None.
    Closed,
}

pub(super) struct Planned {
    pub(super) range: Range<usize>,
    pub(super) style: Style,
    pub(super) end: End,
}

/// The marks to add for each key, by ascending position.
#[derive(Default)]
pub(super) struct Plan(pub(super) BTreeMap<Option<String>, Vec<Planned>>);

impl Plan {
    /// Applies `styles` to existing text.
    pub(super) fn format(
        &mut self,
        text: &Text,
        spans: &Spans<'_>,
        range: &Range<usize>,
        styles: &[Style],
    ) {
        let is_line_feed = |at: usize| text.slice(at..=at).is_ok_and(|it| it == "\n");
        let sets = |key| (styles.iter()).any(|it| it.key() == Some(key) && !it.value.is_null());
        let block = styles
            .iter()
            .find(|it| it.is_block() && !it.value.is_null());
        for style in styles {
            let is_set = !style.value.is_null();
            if block.is_some() && style.is_block() && !is_set {
                continue;
            }
            // Lines that another user adds after a formatted line do not belong to it.
            let end = if is_set && is_line_feed(range.end) {
                End::Closed
            } else {
                End::Open
            };
            for (part, found) in spans.within(range.clone()) {
                // Clearing the headings of a long text must not add a mark to every character.
                if is_set || style.expand != Expand::Never || !found.value(style.key()).is_null() {
                    self.add(part, style, end);
                }
            }
        }
        let Some(block) = block else {
            return;
        };
        // Removing even the absent kinds makes one of two concurrent authors win all of them.
        for key in BLOCKS.into_iter().filter(|key| !sets(*key)) {
            let mut removal = block.removal();
            removal.key = Some(key.into());
            let is_named = styles.iter().any(|it| it.key() == Some(key));
            for at in range.clone() {
                if is_line_feed(at) || is_named && !spans.at(at).value(Some(key)).is_null() {
                    self.add(at..at + 1, &removal, End::Open);
                }
            }
        }
    }

    /// Gives new text exactly the styles `wanted`.
    pub(super) fn correct<'a>(
        &mut self,
        spans: &Spans<'_>,
        new: &Range<usize>,
        wanted: impl Iterator<Item = &'a Style>,
        end: End,
    ) {
        let wanted = Styles(collect_tree(wanted.map(|style| (style.key(), style))));
        for (part, found) in spans.within(new.clone()) {
            for (key, style) in &wanted.0 {
                if *found.value(*key) != *style.value {
                    self.add(part.clone(), style, end);
                }
            }
            for (key, style) in &found.0 {
                if key.is_some() && !wanted.0.contains_key(key) {
                    self.add(part.clone(), &style.removal(), end);
                }
            }
        }
    }

    fn add(&mut self, range: Range<usize>, style: &Style, mut end: End) {
        if style.expand != Expand::After {
            end = End::Open;
        }
        let planned = |range| Planned {
            range,
            style: style.clone(),
            end,
        };
        let marks = self.0.entry(style.key.clone()).or_default();
        match marks.last_mut() {
            _ if style.expand == Expand::Never => marks.extend(range.map(|at| planned(at..at + 1))),
            Some(last) if last.range.end == range.start && last.style == *style => {
                last.range.end = range.end;
                last.end = end;
            }
            _ => marks.push(planned(range)),
        }
    }
}
