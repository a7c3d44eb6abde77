//! Reverts edits of a rich text.

use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;

use super::RichText;
use super::mark::Mark;
use crate::causal::{CausalContext, Dot, Edit};
use crate::sequence::{Bias, Cursor, Text};
use crate::traits::undo::{Inverse, Undo, is_untouched, restore_by_inverse, restore_sequence};
use crate::traits::view::View as _;

type Set = BTreeSet<Arc<Mark>>;

/// The marks of a step. They are compared by value, because an undo gives a mark a new dot.
#[derive(Default)]
struct Step {
    added: Set,
    /// Those of the added marks that cover only the step's new text.
    typed: Set,
    removed: Set,
    /// The marks of the deleted text that the step has left. A later edit may free them.
    left: Set,
}

/// An undo removes the marks that the step added, and restores those that it replaced with their
/// old times, so that later formats still win. Deleted text returns with its formats. Text that
/// another user has typed into the step's text keeps its formats.
impl Undo for RichText {
    fn inverse(&self, old: &Self, dots: &CausalContext) -> Inverse<Self> {
        let characters = self.text().inverse(old, dots);
        if self.typed_since(old, dots).is_some() {
            return Inverse::new(move |edit| Step::default().revert(characters, edit));
        }
        if characters.is_empty() && is_untouched([self.marks(), old.marks()], dots) {
            return Inverse::default();
        }
        let step = Step::new(old, self, dots);
        Inverse::new(move |edit| step.revert(characters, edit))
    }

    fn restore_into(&self, edit: &mut Edit<'_, Self>) {
        if *self == **edit {
            return;
        }
        let latest = edit.latest_time();
        let restore = |edit: &mut Edit<'_, Self>| {
            // These marks get new dots, because a concurrent edit may free the old ones.
            let is_revived = |mark: &Mark| mark.range(edit).is_none() && mark.range(self).is_some();
            let revived = edit.marks().iter().filter(|(_, mark)| is_revived(mark));
            let revived = Vec::from_iter(revived.map(|(dot, _)| dot));
            edit.remove_marks(&revived);
            edit.edit_text(|text| restore_by_inverse(self.text(), text));
            let mut missing = Set::new();
            missing.extend(self.marks().iter().map(|(_, mark)| Arc::clone(mark)));
            let mut obsolete = Vec::new();
            for (dot, mark) in edit.marks().iter() {
                if !missing.remove(mark) && !mark.is_clock() {
                    obsolete.push(dot);
                }
            }
            edit.remove_marks(&obsolete);
            edit.add_marks(missing);
        };
        restore_sequence(edit, restore, |text| text.to_json() == self.to_json());
        edit.keep_time(latest);
    }
}

impl Step {
    fn new(old: &RichText, new: &RichText, dots: &CausalContext) -> Self {
        let mut step = Self::default();
        let deleted = old.visible_of(&new.deleted_by(dots));
        for (dot, mark) in marks_over(old, &deleted) {
            if !dots.contains(dot) {
                step.left.insert(Arc::clone(mark));
            }
        }
        // A format that was unused before the step stays freed, with its value.
        let formats = old.marks().among(dots).map(|(_, mark)| mark);
        let empty = formats.filter(|it| !it.style.value.is_null() && it.range(old).is_none());
        let unused = old.unused_in(empty.filter_map(|it| it.places(old)).collect());
        let unused = CausalContext::from_iter(unused);
        for (dot, mark) in old.marks().among(dots) {
            if !unused.contains(dot) || mark.style.value.is_null() {
                step.removed.insert(Arc::clone(mark));
            }
        }
        let mut added = new.marks().among(dots).peekable();
        let mut on_old_text = CausalContext::default();
        if added.peek().is_some() {
            on_old_text = marks_over(new, &deleted).iter().map(|it| it.0).collect();
        }
        for (dot, mark) in added {
            let is_new = |character| !is_visible(old, character);
            let is_typed = !on_old_text.contains(dot) && covered_by(mark, new).all(is_new);
            // Another user may be typing into the step's plain text, and rely on this removal.
            if is_typed && mark.style.ends_a_format() && !mark.is_clock() {
                continue;
            }
            step.added.insert(Arc::clone(mark));
            if is_typed {
                step.typed.insert(Arc::clone(mark));
            }
        }
        step
    }

    fn revert(mut self, characters: Inverse<Text>, edit: &mut Edit<'_, RichText>) {
        let latest = edit.latest_time();
        // A mark that still has text was not freed. If it is gone, a user has removed it.
        self.left.retain(|mark| mark.range(edit).is_none());
        let mut covered = Vec::new();
        for (_, mark) in copies_of(&self.typed, edit) {
            covered.push((Arc::clone(mark), Vec::from_iter(covered_by(mark, edit))));
        }
        edit.edit_text(|text| characters.apply(text));
        self.left.retain(|mark| mark.range(edit).is_some());
        // The marks that were left get new dots, because a concurrent edit may free the old ones.
        self.added.extend(self.left.iter().cloned());
        let obsolete = copies_of(&self.added, edit).into_iter().map(|(dot, _)| dot);
        let obsolete: Vec<Dot> = obsolete.collect();
        edit.remove_marks(&obsolete);
        // Another user's undo may have restored a mark already.
        for (_, mark) in copies_of(&self.removed, edit) {
            self.removed.remove(mark);
        }
        self.removed.extend(self.left);
        for (mark, characters) in covered {
            self.removed.extend(narrowed(&mark, characters, edit));
        }
        edit.add_marks(self.removed);
        edit.keep_time(latest);
    }
}

fn marks_over<'a>(text: &'a RichText, nodes: &CausalContext) -> Vec<(Dot, &'a Arc<Mark>)> {
    let windows = text.cursors_of(nodes).filter_map(|ends| text.places(ends));
    text.marks_in(windows.collect())
}

/// Returns the live marks that equal one of `marks`.
fn copies_of<'a>(marks: &Set, text: &'a RichText) -> Vec<(Dot, &'a Arc<Mark>)> {
    if marks.is_empty() {
        return Vec::new();
    }
    let starts = marks.iter().filter_map(|mark| mark.places(text));
    let mut found = text.marks_in(starts.map(|it| it.start..it.start + 1).collect());
    found.extend(text.index().loose.iter());
    found.retain(|(_, mark)| marks.contains(*mark));
    found
}

/// Iterates over the characters of `mark`, as the cursors before and after each.
fn covered_by(mark: &Mark, text: &Text) -> impl Iterator<Item = [Cursor; 2]> {
    let positions = mark.range(text).unwrap_or_default();
    let bias = Bias::Left;
    let cursors = positions.flat_map(|at| text.cursor(at, Bias::Right));
    cursors.map(move |before| [before, Cursor { bias, ..before }])
}

fn is_visible(text: &Text, [before, after]: [Cursor; 2]) -> bool {
    text.resolve(before) != text.resolve(after)
}

/// Limits `mark` to those of `characters` that are still visible.
fn narrowed(mark: &Mark, mut characters: Vec<[Cursor; 2]>, text: &Text) -> Option<Arc<Mark>> {
    characters.retain(|it| is_visible(text, *it));
    Some(Arc::new(Mark {
        start: characters.first()?[0],
        end: characters.last()?[1],
        ..mark.clone()
    }))
}
