//! Finds marks by their place in the text, and remembers where marks may have lost their text.
//!
//! The index is valid while the text keeps its order. [`RichText::placed`] is the plain definition.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Range;

use super::RichText;
use super::intervals::Intervals;
use super::mark::Mark;
use super::marks::Marks;
use super::typing::Typing;
use crate::causal::{CausalContext, Dot};
use crate::collections::sort::sort_unstable_by_key;
use crate::sequence::order::Place;
use crate::sequence::{Cursor, Text};

/// A change of more marks than this, plus a quarter of all, discards the index.
const MANY_MARKS: usize = 16;

#[derive(Debug, Clone)]
pub(super) struct Index {
    intervals: Intervals,
    /// The clocks, and the marks that lack a character or end before they start.
    pub(super) loose: Marks,
    /// Each [unused](RichText::unused_in) mark overlaps one of these ranges. `None` stands for the
    /// whole text.
    unswept: Option<Vec<[Cursor; 2]>>,
    pub(super) typing: Option<Typing>,
}

impl Index {
    fn build(text: &Text, marks: &Marks) -> Self {
        let mut sorted = Vec::new();
        let mut loose = Marks::default();
        for (dot, mark) in marks.iter() {
            match mark.places(text) {
                Some(places) => sorted.push((places, dot, mark)),
                None => loose.insert(dot, Arc::clone(mark)),
            }
        }
        sort_unstable_by_key(&mut sorted, |(places, dot, _)| (places.start, *dot));
        Self {
            intervals: Intervals::from_sorted(&sorted).0,
            loose,
            unswept: sorted.is_empty().then(Vec::new),
            typing: None,
        }
    }

    pub(super) fn latest_time(&self) -> u64 {
        let times = self.loose.iter().map(|(_, mark)| mark.time);
        times.fold(self.intervals.latest_time(), u64::max)
    }

    /// Makes the next sweep examine the marks between two cursors.
    pub(super) fn sweep_later(&mut self, ends: [Cursor; 2]) {
        if let Some(unswept) = &mut self.unswept {
            unswept.push(ends);
        }
    }

    fn insert(&mut self, text: &Text, dot: Dot, mark: &Arc<Mark>) {
        let Some(places) = mark.places(text) else {
            return self.loose.insert(dot, Arc::clone(mark));
        };
        self.intervals.insert(text, (places.start, dot), mark);
        if mark.range(text).is_none() {
            self.sweep_later([mark.start, mark.end]);
        }
    }

    fn remove(&mut self, text: &Text, dot: Dot, mark: &Mark) {
        self.loose.remove(dot);
        let Some(places) = mark.places(text) else {
            return;
        };
        self.intervals.remove(text, (places.start, dot));
        // A removal of this format may have nothing left to override.
        if !mark.style.value.is_null() {
            self.sweep_later([mark.start, mark.end]);
        }
    }

    /// Keeps a replica that never edits from collecting more ranges than it has marks.
    fn limit_unswept(&mut self, marks: usize) {
        if (self.unswept.as_ref()).is_some_and(|it| it.len() > MANY_MARKS + marks) {
            self.unswept = None;
        }
    }
}

impl RichText {
    pub(super) fn index(&self) -> &Index {
        (self.index).get_or_make(|| Index::build(self.text(), self.marks()))
    }

    /// Returns the marks that overlap one of `windows`, whether or not they cover a character.
    /// They ascend by their starts.
    pub(super) fn marks_in(&self, windows: Vec<Range<Place>>) -> Vec<(Dot, &Arc<Mark>)> {
        let mut found = Vec::new();
        if self.marks().len() > 0 && !windows.is_empty() {
            let intervals = &self.index().intervals;
            intervals.search(self, 0, &merged(windows), &mut found);
        }
        found
    }

    /// Returns the windows that the next sweep must examine, and forgets them.
    pub(super) fn take_unswept(&mut self) -> Vec<Range<Place>> {
        let (text, marks) = &self.parts;
        let index = self.index.get_mut_or_make(|| Index::build(text, marks));
        let Some(unswept) = index.unswept.replace(Vec::new()) else {
            return Vec::from_iter(Some(Place::MIN..Place::MAX));
        };
        let windows = unswept.into_iter().filter_map(|ends| text.places(ends));
        windows.collect()
    }

    /// Gives each dot its new mark, or removes its mark.
    pub(super) fn set_marks(&mut self, changes: &[(Dot, Option<Arc<Mark>>)]) {
        let (text, marks) = &mut self.parts;
        if changes.len() > MANY_MARKS + marks.len() / 4 {
            self.index.forget();
        }
        let mut index = self.index.get_mut();
        for (dot, new) in changes {
            if let Some(old) = marks.remove(*dot)
                && let Some(index) = &mut index
            {
                index.remove(text, *dot, &old);
            }
            let Some(new) = new else { continue };
            marks.insert(*dot, Arc::clone(new));
            if let Some(index) = &mut index {
                index.insert(text, *dot, new);
            }
        }
        if let Some(index) = index {
            index.typing = None;
            index.limit_unswept(marks.len());
        }
    }

    /// Updates the index after a change of the text, which began with `take_reordered`. `deleted`
    /// returns the nodes that the change may have hidden.
    pub(super) fn follow_text(&mut self, deleted: impl FnOnce(&Text) -> CausalContext) {
        let (text, marks) = &mut self.parts;
        if text.take_reordered() {
            self.index.forget();
        }
        let Some(index) = self.index.get_mut() else {
            return;
        };
        index.typing = None;
        let loose = index.loose.iter();
        let arrived: Marks = loose.filter(|(_, it)| it.places(text).is_some()).collect();
        for (dot, mark) in arrived.iter() {
            index.loose.remove(dot);
            index.insert(text, dot, mark);
        }
        if let Some(unswept) = &mut index.unswept {
            unswept.extend(text.cursors_of(&deleted(text)));
        }
        index.limit_unswept(marks.len());
    }

    pub(super) fn index_bytes(&self) -> usize {
        let nodes = self.index.get().map_or(0, |_| self.marks().len());
        nodes * Intervals::NODE_BYTES
    }
}

/// Sorts ranges, and unites those that overlap.
pub(super) fn merged<N: Ord + Copy>(mut ranges: Vec<Range<N>>) -> Vec<Range<N>> {
    ranges.retain(|it| it.start < it.end);
    sort_unstable_by_key(&mut ranges, |it| it.start);
    ranges.dedup_by(|next, last| {
        let overlaps = next.start < last.end;
        if overlaps {
            last.end = last.end.max(next.end);
        }
        overlaps
    });
    ranges
}

#[cfg(test)]
mod tests;
