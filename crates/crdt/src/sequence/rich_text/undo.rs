//! Reverts edits of a rich text.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use super::RichText;
use super::mark::Mark;
use super::view::splices;
use crate::sequence::{Bias, Cursor, Text};
use crate::undo::{Inverse, Undo, is_untouched};
use crate::{CausalContext, Edit, Knows as _};

/// An undo removes the marks that the step added, and restores those that it replaced with their
/// old times, so that later formats still win. Text that another user has typed into the step's
/// text keeps its formats.
impl Undo for RichText {
    fn inverse(&self, old: &Self, dots: &CausalContext) -> Inverse<Self> {
        if is_untouched([old, self], dots) {
            return Inverse::default();
        }
        let characters = self.text().inverse(old, dots);
        let [mut removed, added] = [old, self].map(|it| {
            let touched = it.marks().iter().filter(|(dot, _)| dots.knows(*dot));
            BTreeSet::from_iter(touched.map(|(_, mark)| Mark::clone(mark)))
        });
        let hunks = splices(old, self, dots);
        let covers_only_new_text = |mark: &&Mark| {
            mark.range(self).is_some_and(|range| {
                let hunk = hunks.get(hunks.partition_point(|it| it.new.end < range.end));
                hunk.is_some_and(|it| it.new.start <= range.start)
            })
        };
        let typed = BTreeSet::from_iter(added.iter().filter(covers_only_new_text).cloned());
        Inverse::new(move |edit: &mut Edit<'_, Self>| {
            let mut covered = Vec::new();
            for mark in edit.marks().values().map(Box::as_ref) {
                if !added.contains(mark) {
                    // Another user's undo may have restored the mark already.
                    removed.remove(mark);
                } else if typed.contains(mark) {
                    let positions = mark.range(edit).unwrap_or_default();
                    let cursors = positions.flat_map(|at| edit.cursor(at, Bias::Right));
                    covered.push((mark.clone(), Vec::from_iter(cursors)));
                }
            }
            characters.apply(&mut edit.pair().first());
            edit.remove_marks(|_, _, mark| added.contains(mark));
            removed.extend(
                covered
                    .into_iter()
                    .filter_map(|(mark, all)| narrowed(mark, all, edit)),
            );
            for mark in removed {
                edit.pair().second().add(Box::new(mark));
            }
        })
    }
}

/// Limits `mark` to those of `characters` that are still visible. Each cursor precedes one.
fn narrowed(mark: Mark, mut characters: Vec<Cursor>, text: &Text) -> Option<Mark> {
    let bias = Bias::Left;
    let after = |before: &Cursor| Cursor { bias, ..*before };
    characters.retain(|before| text.resolve(*before) != text.resolve(after(before)));
    let (start, end) = (*characters.first()?, after(characters.last()?));
    Some(Mark { start, end, ..mark })
}
