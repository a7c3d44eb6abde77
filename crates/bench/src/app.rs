//! The three libraries behind one interface, each set up as an editor would have it.

mod loro;
mod ours;
mod workload;
mod yrs;

use serde_json::Value;
use std::hash::{BuildHasher as _, RandomState};

use crate::row::Side;

pub use self::workload::{ROOT, Workload};
pub use self::{loro::Loro, ours::Ours, yrs::Yrs};

/// What a document does for each change, beside recording an undo step.
#[derive(Clone, Copy, Default)]
pub struct Duties {
    /// Computes the patches for a user interface.
    pub patches: bool,
    /// Encodes the change for a file.
    pub autosave: bool,
    /// Has a [message](Replica::message) for a peer.
    pub messages: bool,
}

/// An open document with undo.
///
/// The input is fixed, so an error is a bug and panics.
pub trait Replica: Sized {
    type Edit;

    const SIDE: Side;

    /// Whether [`Self::open`] already reads the whole view.
    const READS_ON_OPEN: bool = false;

    /// Opens `file` with a new random replica ID. An empty `file` gives a new document.
    fn open_with(file: &[u8], duties: Duties) -> Self;

    /// Opens `file` with all duties.
    fn open(file: &[u8]) -> Self {
        let all = Duties {
            patches: true,
            autosave: true,
            messages: true,
        };
        Self::open_with(file, all)
    }

    /// Applies `edits` as one change and one undo step.
    fn change(&mut self, edits: &[Self::Edit]);

    fn undo(&mut self);

    fn view(&self) -> Value;

    /// Returns the whole document, and keeps the undo steps.
    fn encode(&self) -> Vec<u8>;

    /// Merges the whole document of another replica.
    fn merge(&mut self, file: &[u8]);

    /// Ends the session, and returns a file that can still merge with any old replica.
    fn save(self) -> Vec<u8>;

    /// Ends the session, and returns the size of the smallest such file.
    fn saved_size(self) -> usize {
        self.save().len()
    }

    /// Syncs two copies, and returns the bytes of all messages in both directions.
    fn sync(&mut self, other: &mut Self) -> usize;

    /// Returns the message for the last change.
    fn message(&mut self) -> Vec<u8>;

    /// Applies a message and reads the resulting delta.
    fn receive(&mut self, message: &[u8]);

    /// Replies to the messages of `writer`, if the protocol has acknowledgements.
    fn acknowledge(&mut self, _writer: &mut Self) {}

    /// Applies `edit` as a change of its own.
    fn edit(&mut self, edit: &Self::Edit) {
        self.change(std::slice::from_ref(edit));
    }

    /// Returns the file of a new document that `edits` fill in one change.
    fn filled(edits: &[Self::Edit]) -> Vec<u8> {
        let mut replica = Self::open(&[]);
        replica.change(edits);
        replica.save()
    }
}

fn random_id() -> u64 {
    RandomState::new().hash_one(())
}
