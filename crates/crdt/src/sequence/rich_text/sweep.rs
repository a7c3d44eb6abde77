//! Frees the marks that have no characters left.
//!
//! After each local edit, the text has no unused mark that the edit has observed. Joins and undos
//! free nothing, so their results depend only on the events.

use alloc::vec::Vec;
use core::ops::Range;

use super::RichText;
use super::mark::Mark;
use crate::causal::{Dot, DotStore as _, Edit};
use crate::sequence::order::Place;

impl RichText {
    /// Returns the marks in `windows` that have lost all their characters.
    ///
    /// The removal of a format is in use while it overrides a mark with characters, because another
    /// user may be typing into its range.
    pub(super) fn unused_in(&self, windows: Vec<Range<Place>>) -> Vec<Dot> {
        let mut unused = Vec::new();
        let mut removals = Vec::new();
        for (dot, mark) in self.marks_in(windows) {
            // The removal of a link names only its neighbours, so it can arrive before its text.
            if self.resolve(mark.start) != self.resolve(mark.end)
                || self.are_adjacent([mark.start, mark.end])
            {
                continue;
            }
            match mark.places(self).filter(|_| mark.style.ends_a_format()) {
                Some(places) => removals.push((places, dot, mark)),
                None => unused.push(dot),
            }
        }
        // Both lists ascend by their starts, so one pass pairs each removal with its rivals.
        let nearby = self.marks_in(removals.iter().map(|(places, ..)| places.clone()).collect());
        let formats = nearby.into_iter().map(|(_, mark)| mark);
        let mut formats = formats
            .filter(|mark| !mark.style.value.is_null() && mark.range(self).is_some())
            .filter_map(|mark| Some((mark.places(self)?, mark)))
            .peekable();
        let mut rivals = Vec::new();
        for (places, dot, removal) in removals {
            while let Some(format) = formats.next_if(|(other, _)| other.start < places.end) {
                rivals.push(format);
            }
            rivals.retain(|(other, _)| other.end > places.start);
            let is_in_use = rivals.iter().any(|(other, format)| {
                other.start < places.end
                    && format.style.key == removal.style.key
                    && *format < removal
            });
            if !is_in_use {
                unused.push(dot);
            }
        }
        unused
    }
}

impl Edit<'_, RichText> {
    pub(super) fn sweep(&mut self) {
        if self.marks().is_bottom() {
            return;
        }
        let latest = self.latest_time();
        let mut unobserved = Vec::new();
        loop {
            let windows = self.parts().0.take_unswept();
            if windows.is_empty() {
                break;
            }
            let unused = self.unused_in(windows);
            self.remove_marks(&unused);
            let kept = unused.iter().filter_map(|dot| self.marks().get(*dot));
            unobserved.extend(kept.map(|mark| [mark.start, mark.end]));
        }
        if let Some(index) = self.parts().0.index.get_mut() {
            for ends in unobserved {
                index.sweep_later(ends);
            }
        }
        self.keep_time(latest);
    }

    /// Makes later marks win over those up to `time`, which an undo can restore.
    pub(super) fn keep_time(&mut self, time: u64) {
        if self.latest_time() < time {
            let clock = Mark::clock(time, self.parts().2.next_dot().replica);
            self.add_marks([clock.into()]);
        }
    }
}
