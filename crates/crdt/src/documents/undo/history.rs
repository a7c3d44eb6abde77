//! The steps that a user can undo and redo.

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::vec;
use alloc::vec::Vec;
use core::fmt;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::watch::Watch;
use super::{Inverse, Undo};
use crate::causal::edit::Author;
use crate::causal::inspect::{Inspection, find_unknown, inspect};
use crate::causal::{Causal, CausalContext, Crdt, Edit};
use crate::codec::Shape;
use crate::document::follower::Follower;
use crate::document::{Document, DocumentError};
use crate::lattice::Lattice as _;
use crate::traits::Unit;
use crate::traits::view::{Patch, View, ViewError};

const DEFAULT_STEPS: usize = 1000;

/// The most changes in one step. It bounds the memory of a caller that always amends.
const MAX_CHANGES: usize = 10_000;

/// Returns those of the dots that are live in the recorded part of a state, if that part exists.
type Scope<T> = Box<dyn Fn(&T, &CausalContext) -> Option<CausalContext> + Send + Sync>;

struct Step<T> {
    /// Stays the same through undo and redo.
    id: u32,
    /// The inverses of the step's changes, oldest first.
    inverses: Vec<Inverse<T>>,
}

/// Records local changes to one [`Document`] as steps, and undoes and redoes them.
///
/// A change through [`Document::change`] is not recorded, so use that for imports and other edits
/// that the user did not make. The [module documentation](super) has an example and the rules.
///
/// Steps stay in memory and belong to one `Document` instance. If you pass another instance, such
/// as the reopened document, the history discards all its steps.
///
/// After an undo, store the state with [`Document::save`] or in chunks. An undo can restore deleted
/// text and list positions, and serialising such a state in another serde format fails.
///
/// **Cost.** A history keeps a second copy of the state, and the content that its steps removed.
#[doc(alias("undo manager", "undo stack"))]
pub struct History<T> {
    pub(crate) seen: Follower<T>,
    /// Only the history of a [`Doc`](crate::Doc) has one.
    watch: Option<Watch<T>>,
    /// The steps, oldest first.
    done: VecDeque<Step<T>>,
    undone: Vec<Step<T>>,
    /// The ID of the latest new step.
    pub(crate) last_id: u32,
    /// Whether `amend` continues the last step.
    is_open: bool,
    limit: usize,
    scope: Option<Scope<T>>,
}

impl<T: Crdt + Serialize> History<T> {
    pub(crate) fn of(document: &Document<T>) -> Self {
        Self {
            seen: Follower::new(document),
            watch: None,
            done: VecDeque::new(),
            undone: Vec::new(),
            last_id: 0,
            is_open: false,
            limit: DEFAULT_STEPS,
            scope: None,
        }
    }

    /// Skips the changes that this history did not make.
    pub(crate) fn catch_up(&mut self, document: &Document<T>) {
        if self.seen.is_current(document) {
            return;
        }
        let missing = self.seen.missing(document);
        if missing.is_none() {
            self.done.clear();
            self.undone.clear();
        }
        self.advance(document, missing.as_deref());
    }

    fn advance(&mut self, document: &Document<T>, missing: Option<&Causal<T>>) {
        if let Some(watch) = &mut self.watch {
            let dots = missing.map(Causal::context);
            watch.note(&self.seen.state, document, dots);
        }
        self.seen.advance(document, missing);
    }
}

impl<T: View + Serialize> History<T> {
    /// Creates a history that collects patches, and returns it with the patch of the whole view.
    pub(crate) fn with_first_patches(
        document: &Document<T>,
        unit: Unit,
    ) -> Result<(Self, Vec<Patch>), ViewError> {
        // Read the view before copying the state. The read orders the lists, and the copy then
        // shares those orders.
        let mut watch = Watch::<T>::new();
        let whole = watch.take(document, unit)?;

        let mut history = Self::of(document);
        history.watch = Some(watch);
        Ok((history, whole))
    }

    /// Lets the history see which changes are visible.
    pub(crate) fn watch(&mut self) -> &mut Watch<T> {
        self.watch.get_or_insert_with(Watch::new)
    }

    pub(crate) fn take_patches(
        &mut self,
        document: &Document<T>,
        unit: Unit,
    ) -> Result<Vec<Patch>, ViewError> {
        self.catch_up(document);
        self.watch().take(document, unit)
    }
}

impl<T: Undo + Shape + Serialize + DeserializeOwned> History<T> {
    /// Creates an empty history for `document`, which keeps the last 1,000 steps.
    ///
    /// # Errors
    /// This function does not fail: every document supports undo.
    pub fn new(document: &Document<T>) -> Result<Self, DocumentError> {
        Ok(Self::of(document))
    }

    /// Sets the maximum number of undo steps that the history keeps.
    #[must_use = "this returns the history"]
    pub fn with_limit(mut self, steps: usize) -> Self {
        self.limit = steps;
        self.drop_oldest();
        self
    }

    /// Records only the edits inside the value that `part` selects, such as
    /// `|note| Some(&note.body)`.
    ///
    /// If `part` selects a list item, it should look the item up by ID, because its index can
    /// change. A change is not recorded if `part` returns `None` before or after it, or if the
    /// change replaces an `Optional` that contains the selected value.
    #[must_use = "this returns the history"]
    pub fn with_scope<P: Crdt>(
        mut self,
        part: impl Fn(&T) -> Option<&P> + Send + Sync + 'static,
    ) -> Self {
        self.scope = Some(Box::new(move |all, dots| Some(part(all)?.live_of(dots))));
        self
    }

    /// Returns the number of steps that can be undone.
    #[doc(alias = "can_undo")]
    pub fn undo_len(&self) -> usize {
        self.done.len()
    }

    /// Returns the number of steps that can be redone.
    #[doc(alias = "can_redo")]
    pub const fn redo_len(&self) -> usize {
        self.undone.len()
    }

    /// Edits the document like [`Document::change`], and records the edit as a new undo step.
    ///
    /// Recording a step clears the redo stack, and so does an edit of a [`Merged`](crate::Merged)
    /// field. No step is recorded if the edit has no net effect on the stored writes, for example
    /// if it adds a new element to a set and removes it again.
    pub fn change<R>(
        &mut self,
        document: &mut Document<T>,
        change: impl FnOnce(&mut Edit<'_, T>) -> R,
    ) -> R {
        self.is_open = false;
        self.amend(document, change)
    }

    /// Edits the document like [`Document::try_change`], and records the edit as a new undo step if
    /// the closure succeeds.
    ///
    /// # Errors
    /// The error of the closure.
    pub fn try_change<R, E>(
        &mut self,
        document: &mut Document<T>,
        change: impl FnOnce(&mut Edit<'_, T>) -> Result<R, E>,
    ) -> Result<R, E> {
        self.is_open = false;
        self.record(document, |document, before| {
            document.try_change_from(before, as_step(change))
        })
    }

    /// Edits the document and adds the change to the last undo step, for example so that one undo
    /// reverts all keystrokes of a word.
    ///
    /// A new step starts instead after an undo, a redo or a restore, or once the step has 10,000
    /// changes. `change` and `try_change` end the last step even if they record nothing, so the
    /// keystrokes after a rejected first one do not join the previous word.
    #[doc(alias = "group")]
    pub fn amend<R>(
        &mut self,
        document: &mut Document<T>,
        change: impl FnOnce(&mut Edit<'_, T>) -> R,
    ) -> R {
        self.record(document, |document, _| document.change(as_step(change)))
    }

    /// Restores a version like [`Document::restore_version`], and records that as one undo step.
    ///
    /// # Errors
    /// The errors of `Document::restore_version`.
    pub fn restore_version(
        &mut self,
        document: &mut Document<T>,
        version: &[u8],
    ) -> Result<(), DocumentError> {
        let version = document.merge_version(version)?;
        self.is_open = false;
        self.record(document, |document, _| document.restore(&version));
        self.is_open = false;
        Ok(())
    }

    /// Reverts the last step. Returns `false` if there is none.
    ///
    /// The document stays the same if other users have overwritten or removed everything that the
    /// step wrote. [`Doc::undo`](crate::Doc::undo) then goes on to the next step.
    pub fn undo(&mut self, document: &mut Document<T>) -> bool {
        self.travel(document, false, &|_| true).is_some()
    }

    /// Reverts the last undo. Returns `false` if there is none.
    pub fn redo(&mut self, document: &mut Document<T>) -> bool {
        self.travel(document, true, &|_| true).is_some()
    }

    /// Discards all steps.
    pub fn clear(&mut self) {
        self.done.clear();
        self.undone.clear();
    }

    fn record<R>(
        &mut self,
        document: &mut Document<T>,
        change: impl FnOnce(&mut Document<T>, &Causal<T>) -> R,
    ) -> R {
        self.catch_up(document);
        Follower::begin_change(document);
        let result = change(document, &self.seen.state);
        self.add_step(document);
        self.seen.end_change(document);
        result
    }

    /// Records the one change that `seen` lacks.
    fn add_step(&mut self, document: &Document<T>) {
        let missing = self.seen.missing(document);
        if !self.undone.is_empty()
            && let Some(delta) = &missing
            && self.edits_merged_field(document, delta)
        {
            self.undone.clear();
        }
        let inverse = self.inverse(document, missing.as_deref(), self.scope.as_ref());
        let inverse = inverse.unwrap_or_default();
        self.advance(document, missing.as_deref());
        if !inverse.is_empty() {
            match self.done.back_mut() {
                Some(step) if self.is_open && step.inverses.len() < MAX_CHANGES => {
                    step.inverses.push(inverse);
                }
                _ => {
                    self.last_id = self.last_id.wrapping_add(1);
                    self.done.push_back(Step {
                        id: self.last_id,
                        inverses: vec![inverse],
                    });
                }
            }
            self.is_open = true;
            self.undone.clear();
            self.drop_oldest();
        }
    }

    /// Returns `true` if `delta` edits a `Merged` field. Such an edit is no step, but a redo would
    /// not account for it.
    fn edits_merged_field(&self, document: &Document<T>, delta: &Causal<T>) -> bool {
        let dots = match &self.scope {
            Some(scope) => &scope(document, delta.context()).unwrap_or_default(),
            None => delta.context(),
        };
        !inspect(delta.store(), dots, Inspection::Read).is_empty()
    }

    /// Undoes or redoes the last of the steps whose ID `chooses` accepts, and further ones until one
    /// has an effect or is used up. Returns the ID of that step.
    pub(crate) fn travel(
        &mut self,
        document: &mut Document<T>,
        is_redo: bool,
        chooses: &dyn Fn(u32) -> bool,
    ) -> Option<u32> {
        self.catch_up(document);
        self.is_open = false;
        let is_chosen = |step: &Step<T>| chooses(step.id);
        let mut inverses = Vec::new();
        let mut has_skipped = false;
        let id = loop {
            let step = if is_redo {
                self.undone.remove(self.undone.iter().rposition(is_chosen)?)
            } else {
                self.done.remove(self.done.iter().rposition(is_chosen)?)?
            };
            let inverse = Inverse::from_iter(step.inverses.into_iter().rev());
            let known = Box::new(self.seen.state.context().clone());
            Follower::begin_change(document);
            let is_used_up = document.change(|edit| {
                let events = edit.parts().2;
                events.known = Some(known);
                events.undo.reverts_step = true;
                events.undo.spares_others = !is_redo;
                events.undo.has_skipped = has_skipped;
                // The redo of a step that was used up pairs with its undo.
                events.undo.is_used_up = inverse.is_empty();
                inverse.apply(edit);
                edit.parts().2.undo.is_used_up
            });
            let missing = self.seen.missing(document);
            let has_effect = missing
                .iter()
                .any(|it| self.has_effect(document, it.context()));
            inverses.extend(self.inverse(document, missing.as_deref(), None));
            self.advance(document, missing.as_deref());
            self.seen.end_change(document);
            if has_effect || is_used_up {
                break step.id;
            }
            has_skipped = true;
        };
        if is_redo {
            self.done.push_back(Step { id, inverses });
            self.drop_oldest();
        } else {
            self.undone.push(Step { id, inverses });
        }
        Some(id)
    }

    /// Without a watch every step counts, so that a caller can keep a stack beside the steps.
    fn has_effect(&self, document: &Document<T>, dots: &CausalContext) -> bool {
        let is_visible = |watch: &Watch<T>| watch.is_visible(&self.seen.state, document, dots);
        // Newer apps see the unknown fields.
        let has_unknown = |state: &T| !T::IS_PLAIN_DATA && find_unknown(state, dots).is_some();
        self.watch.as_ref().is_none_or(is_visible)
            || has_unknown(document)
            || has_unknown(&self.seen.state)
    }

    /// Returns the inverse of `delta`, the one change that `seen` lacks.
    fn inverse(
        &self,
        document: &Document<T>,
        delta: Option<&Causal<T>>,
        scope: Option<&Scope<T>>,
    ) -> Option<Inverse<T>> {
        let all = delta?.context();
        let dots = match scope {
            Some(scope) => &scope(&self.seen.state, all)?.joined(&scope(document, all)?),
            None => all,
        };
        Some(T::inverse(document, &self.seen.state, dots))
    }

    fn drop_oldest(&mut self) {
        while self.done.len() > self.limit {
            self.done.pop_front();
        }
    }
}

fn as_step<T: Crdt, R>(
    change: impl FnOnce(&mut Edit<'_, T>) -> R,
) -> impl FnOnce(&mut Edit<'_, T>) -> R {
    |edit| {
        edit.parts().2.author = Author::UndoStep;
        change(edit)
    }
}

impl<T> fmt::Debug for History<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("History")
            .field("undo_len", &self.done.len())
            .field("redo_len", &self.undone.len())
            .finish_non_exhaustive()
    }
}
