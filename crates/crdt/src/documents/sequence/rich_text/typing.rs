//! Remembers the formats at the caret, so that continued typing needs no search for marks.

use alloc::vec::Vec;
use core::ops::Range;

use super::RichText;
use super::spans::{Placed, Spans};
use crate::causal::Dot;

/// The latest change, if it inserted text and added no mark.
///
/// No mark starts or ends directly after such text, so an insertion there has the same marks.
#[derive(Debug, Clone)]
pub(super) struct Typing {
    pub(super) range: Range<usize>,
    /// The marks that give the text its formats.
    winners: Vec<Dot>,
}

impl Typing {
    /// Returns `None` if the next insertion would not inherit all formats of `range`.
    pub(super) fn new(range: Range<usize>, placed: &[Placed], spans: &Spans) -> Option<Self> {
        let mut winners = Vec::new();
        for &style in spans.at(range.start).0.values() {
            if !spans.at(range.end).continues(style) {
                return None;
            }
            let is_winner = |it: &&Placed| core::ptr::eq(&raw const it.mark.style, style);
            winners.push(placed.iter().find(is_winner)?.dot);
        }
        Some(Self { range, winners })
    }

    /// Returns the winning marks, as if they covered all of `window`.
    pub(super) fn placed<'a>(&self, text: &'a RichText, window: Range<usize>) -> Vec<Placed<'a>> {
        let Range { start, end } = window;
        let placed = self.winners.iter().filter_map(|&dot| {
            let mark = text.marks().get(dot)?;
            Some(Placed {
                dot,
                start,
                end,
                mark,
            })
        });
        placed.collect()
    }
}

impl RichText {
    pub(super) fn typing(&self) -> Option<&Typing> {
        self.index.get()?.typing.as_ref()
    }

    pub(super) fn set_typing(&mut self, typing: Option<Typing>) {
        if let Some(index) = self.index.get_mut() {
            index.typing = typing;
        }
    }

    /// Returns `false` if a mark may name the next character that is typed, as a faulty peer's can.
    pub(super) fn has_placed_all_marks(&self) -> bool {
        self.marks().len() == 0 || self.index().loose.iter().all(|(_, mark)| mark.is_clock())
    }
}
