//! Frees the marks that have no characters left.
//!
//! After each local edit, the text has no unused mark that the edit has observed. Joins and undos
//! free nothing, so their results depend only on the events.

use alloc::vec::Vec;

use super::RichText;
use super::mark::Mark;
use crate::causal::{Dot, DotStore as _, Edit};

impl RichText {
    /// Returns `true` if `mark`, whose ends have arrived, has lost all its characters.
    ///
    /// The removal of a format is in use while it overrides a mark with characters, because another
    /// user may be typing into its range.
    pub(super) fn is_unused(&self, mark: &Mark) -> bool {
        if self.resolve(mark.start) != self.resolve(mark.end) {
            return false;
        }
        // The removal of a link names only its neighbours, so it can arrive before its characters.
        if self.are_adjacent([mark.start, mark.end]) {
            return false;
        }
        if !mark.style.ends_a_format() {
            return true;
        }
        let rivals = self.marks_in(Vec::from_iter(mark.places(self)));
        !rivals.into_iter().any(|(_, other)| {
            let is_format = other.style.key == mark.style.key && !other.style.value.is_null();
            is_format && **other < *mark && other.range(self).is_some()
        })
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
            let mut found = self.marks_in(windows);
            found.retain(|(_, mark)| self.is_unused(mark));
            let unused: Vec<Dot> = found.into_iter().map(|(dot, _)| dot).collect();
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
