//! The steps that a user can undo and redo.

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::vec;
use alloc::vec::Vec;
use core::fmt;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Inverse, Undo};
use crate::causal::inspect::{Inspection, inspect};
use crate::causal::{CausalContext, Crdt, Edit};
use crate::codec::{Format, Shape};
use crate::document::follower::Follower;
use crate::document::{Document, DocumentError};
use crate::lattice::Lattice as _;

const DEFAULT_STEPS: usize = 1000;

/// The most changes in one step. It bounds the memory of a caller that always amends.
const MAX_CHANGES: usize = 10_000;

/// Returns those of the dots that are live in the recorded part of a state, if that part exists.
type Scope<T> = Box<dyn Fn(&T, &CausalContext) -> Option<CausalContext> + Send + Sync>;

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
    seen: Follower<T>,
    /// The steps, oldest first, with the inverses of their changes.
    done: VecDeque<Vec<Inverse<T>>>,
    undone: Vec<Inverse<T>>,
    /// Whether `amend` continues the last step.
    is_open: bool,
    limit: usize,
    scope: Option<Scope<T>>,
}

impl<T: Undo + Shape + Serialize + DeserializeOwned> History<T> {
    /// Creates an empty history for `document`, which keeps the last 1,000 steps.
    ///
    /// # Errors
    /// [`DocumentError::NeedsCompactFormat`] unless the document has [`Format::Compact`], the only
    /// format that can encode the text and list positions that an undo restores. Every device that
    /// receives such an undo must use that format too.
    pub fn new(document: &Document<T>) -> Result<Self, DocumentError> {
        if document.format() != Format::Compact {
            return Err(DocumentError::NeedsCompactFormat);
        }
        Ok(Self {
            seen: Follower::new(document),
            done: VecDeque::new(),
            undone: Vec::new(),
            is_open: false,
            limit: DEFAULT_STEPS,
            scope: None,
        })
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
        self.record(document, |document| document.try_change(change))
    }

    /// Edits the document and adds the change to the last undo step, for example so that one undo
    /// reverts all keystrokes of a word.
    ///
    /// A new step starts instead after an undo or redo, or once the step has 10,000 changes.
    #[doc(alias = "group")]
    pub fn amend<R>(
        &mut self,
        document: &mut Document<T>,
        change: impl FnOnce(&mut Edit<'_, T>) -> R,
    ) -> R {
        self.record(document, |document| document.change(change))
    }

    /// Reverts the last step. Returns `false` if there is none.
    ///
    /// The document stays the same if other users have overwritten or removed everything that the
    /// step wrote.
    pub fn undo(&mut self, document: &mut Document<T>) -> bool {
        self.catch_up(document);
        let Some(step) = self.done.pop_back() else {
            return false;
        };
        let redo = self.revert(document, step.into_iter().rev().collect());
        self.undone.push(redo);
        true
    }

    /// Reverts the last undo. Returns `false` if there is none.
    pub fn redo(&mut self, document: &mut Document<T>) -> bool {
        self.catch_up(document);
        let Some(step) = self.undone.pop() else {
            return false;
        };
        let undo = self.revert(document, step);
        self.done.push_back(vec![undo]);
        self.drop_oldest();
        true
    }

    /// Discards all steps.
    pub fn clear(&mut self) {
        self.done.clear();
        self.undone.clear();
    }

    fn record<R>(
        &mut self,
        document: &mut Document<T>,
        change: impl FnOnce(&mut Document<T>) -> R,
    ) -> R {
        self.catch_up(document);
        let result = change(document);
        if !self.undone.is_empty() && self.has_edited_merged_field(document) {
            self.undone.clear();
        }
        let inverse = take_inverse(&mut self.seen, document, self.scope.as_ref());
        if !inverse.is_empty() {
            match self.done.back_mut() {
                Some(step) if self.is_open && step.len() < MAX_CHANGES => step.push(inverse),
                _ => self.done.push_back(vec![inverse]),
            }
            self.is_open = true;
            self.undone.clear();
            self.drop_oldest();
        }
        result
    }

    /// Returns `true` if the change that `seen` lacks has edited a `Merged` field. Such an edit is
    /// no step, but a redo would not account for it.
    fn has_edited_merged_field(&self, document: &Document<T>) -> bool {
        let Some(delta) = self.seen.missing(document) else {
            return false;
        };
        let dots = match &self.scope {
            Some(scope) => &scope(document, delta.context()).unwrap_or_default(),
            None => delta.context(),
        };
        !inspect(delta.store(), dots, Inspection::Read).is_empty()
    }

    /// Applies `step`, and returns the inverse of that.
    fn revert(&mut self, document: &mut Document<T>, step: Inverse<T>) -> Inverse<T> {
        self.is_open = false;
        document.change(|edit| step.apply(edit));
        take_inverse(&mut self.seen, document, None)
    }

    /// Skips the changes that this history did not make.
    fn catch_up(&mut self, document: &Document<T>) {
        let missing = self.seen.missing(document);
        if missing.is_none() {
            self.clear();
        }
        self.seen.advance(document, missing);
    }

    fn drop_oldest(&mut self) {
        let excess = self.done.len().saturating_sub(self.limit);
        self.done.drain(..excess);
    }
}

/// Advances `seen` by the one change that it lacks, and returns the inverse of that change.
fn take_inverse<T: Undo + Serialize>(
    seen: &mut Follower<T>,
    document: &Document<T>,
    scope: Option<&Scope<T>>,
) -> Inverse<T> {
    let missing = seen.missing(document);
    let inverse = missing.as_ref().and_then(|delta| {
        let all = delta.context();
        let dots = match scope {
            Some(scope) => &scope(&seen.state, all)?.joined(&scope(document, all)?),
            None => all,
        };
        Some(T::inverse(document, &seen.state, dots))
    });
    seen.advance(document, missing);
    inverse.unwrap_or_default()
}

impl<T> fmt::Debug for History<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("History")
            .field("undo_len", &self.done.len())
            .field("redo_len", &self.undone.len())
            .finish_non_exhaustive()
    }
}
