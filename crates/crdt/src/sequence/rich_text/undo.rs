//! Reverts edits of a rich text.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use super::RichText;
use super::mark::Mark;
use crate::causal::{CausalContext, Edit, Knows as _};
use crate::sequence::{Bias, Cursor, Text};
use crate::traits::undo::{Inverse, Undo, is_untouched};

/// An undo removes the marks that the step added, and restores those that it replaced with their
/// old times, so that later formats still win. Text that another user has typed into the step's
/// text keeps its formats.
impl Undo for RichText {
    fn inverse(&self, old: &Self, dots: &CausalContext) -> Inverse<Self> {
        if is_untouched([old, self], dots) {
            return Inverse::default();
        }
        let characters = self.text().inverse(old, dots);
        let [mut removed, mut added] = [old, self].map(|it| {
            let touched = it.marks().iter().filter(|(dot, _)| dots.knows(*dot));
            BTreeSet::from_iter(touched.map(|(_, mark)| Mark::clone(mark)))
        });
        let covers_only_new_text =
            |mark: &&Mark| covered_by(mark, self).all(|it| !is_visible(old, it));
        let typed = BTreeSet::from_iter(added.iter().filter(covers_only_new_text).cloned());
        // Another user may be typing into the step's plain text, and rely on its removal of a format.
        let stays = |mark: &Mark| {
            let is_new = typed.contains(mark) && mark.range(old).is_none();
            is_new && mark.style.ends_a_format() && !mark.is_clock()
        };
        added.retain(|mark| !stays(mark));
        Inverse::new(move |edit: &mut Edit<'_, Self>| {
            let (mut covered, latest) = (Vec::new(), edit.latest_time());
            for mark in edit.marks().values().map(Box::as_ref) {
                if !added.contains(mark) {
                    // Another user's undo may have restored the mark already.
                    removed.remove(mark);
                } else if typed.contains(mark) {
                    covered.push((mark.clone(), Vec::from_iter(covered_by(mark, edit))));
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
            // A format that is written after this undo must win over the redo.
            if edit.latest_time() < latest {
                let clock = Mark::clock(latest, edit.parts().2.next_dot().replica);
                edit.pair().second().add(Box::new(clock));
            }
        })
    }
}

/// Iterates over the characters of `mark`, as the cursors before and after each.
fn covered_by(mark: &Mark, text: &Text) -> impl Iterator<Item = [Cursor; 2]> {
    let (positions, bias) = (mark.range(text).unwrap_or_default(), Bias::Left);
    let cursors = positions.flat_map(|at| text.cursor(at, Bias::Right));
    cursors.map(move |before| [before, Cursor { bias, ..before }])
}

fn is_visible(text: &Text, [before, after]: [Cursor; 2]) -> bool {
    text.resolve(before) != text.resolve(after)
}

/// Limits `mark` to those of `characters` that are still visible.
fn narrowed(mark: Mark, mut characters: Vec<[Cursor; 2]>, text: &Text) -> Option<Mark> {
    characters.retain(|it| is_visible(text, *it));
    let (start, end) = (characters.first()?[0], characters.last()?[1]);
    Some(Mark { start, end, ..mark })
}
