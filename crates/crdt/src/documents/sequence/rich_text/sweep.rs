//! Frees the marks that have no characters left.
//!
//! After each local edit, the text has no unused mark that the edit has observed. Joins and undos
//! free nothing, so their results depend only on the events.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Range;

use super::RichText;
use super::mark::Mark;
use crate::causal::{Dot, DotStore as _, Edit};
use crate::sequence::order::Place;

impl RichText {
    /// Returns the marks in `windows` that have lost all their characters.
    ///
    /// A mark is in use while it overrides another value that has characters. Another user may be
    /// typing into its range, and that text must not get the other value.
    pub(super) fn unused_in(&self, mut windows: Vec<Range<Place>>) -> Vec<Dot> {
        let mut empty = self.empty_in(windows.clone());
        // A format that has lost its text can stay, but the marks that override it need not.
        let known = windows.len();
        if !windows.contains(&(Place::MIN..Place::MAX)) {
            let formats = empty.iter().filter(|(_, it)| !it.style.value.is_null());
            windows.extend(formats.filter_map(|(_, it)| it.places(self)));
        }
        if windows.len() > known {
            empty = self.empty_in(windows);
        }
        let mut unused = Vec::new();
        let mut overriding = Vec::new();
        for (dot, mark) in empty {
            match mark.places(self).filter(|_| mark.style.outlasts_its_text()) {
                Some(places) => overriding.push((places, dot, mark)),
                None => unused.push(dot),
            }
        }
        // Both lists ascend by their starts, so one pass pairs each mark with its rivals.
        let nearby = self.marks_in(
            overriding
                .iter()
                .map(|(places, ..)| places.clone())
                .collect(),
        );
        let formats = nearby.into_iter().map(|(_, mark)| mark);
        let mut formats = formats
            .filter(|mark| !mark.style.value.is_null() && mark.range(self).is_some())
            .filter_map(|mark| Some((mark.places(self)?, mark)))
            .peekable();
        let mut rivals = Vec::new();
        for (places, dot, mark) in overriding {
            while let Some(format) = formats.next_if(|(other, _)| other.start < places.end) {
                rivals.push(format);
            }
            rivals.retain(|(other, _)| other.end > places.start);
            let is_in_use = rivals.iter().any(|(other, format)| {
                other.start < places.end
                    && format.style.key == mark.style.key
                    && format.style.value != mark.style.value
                    && *format < mark
            });
            if !is_in_use {
                unused.push(dot);
            }
        }
        unused
    }

    fn empty_in(&self, windows: Vec<Range<Place>>) -> Vec<(Dot, &Arc<Mark>)> {
        let mut marks = self.marks_in(windows);
        // The removal of a link names only its neighbours, so it can arrive before its text.
        marks.retain(|(_, mark)| {
            self.resolve(mark.start) == self.resolve(mark.end)
                && !self.are_adjacent([mark.start, mark.end])
        });
        marks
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
