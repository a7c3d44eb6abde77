//! The kinds of documents, and their edits in each library.

pub mod cards;
pub mod keys;
pub mod note;
pub mod outline;

use serde_json::Value;

/// An endless, seeded series of edits that keeps a document at a steady size.
pub trait Script: Clone {
    type Edit;

    /// Returns the edits that fill an empty document with `view`.
    fn fill(view: &Value) -> Vec<Self::Edit>;

    /// Returns the part of `view` on which all libraries must agree.
    fn comparable(view: &Value) -> Value {
        view.clone()
    }

    fn next_edit(&mut self) -> Self::Edit;

    /// Returns the next edit of the kind that is timed.
    fn next_timed_edit(&mut self) -> Self::Edit {
        self.next_edit()
    }
}
