//! Follows a document, and describes its changes as patches.

use alloc::vec::Vec;
use serde::Serialize;

use super::{Patch, Patches, View, ViewError};
use crate::document::Document;
use crate::document::follower::Follower;
use crate::sequence::Unit;

/// Reports the changes to a [`Document`] as [`Patch`]es, so that an editor can keep its own copy.
///
/// ```
/// use crdt::sequence::Unit;
/// use crdt::view::{Action, Observer};
/// use crdt::{Document, Text};
///
/// let mut here = Document::<Text>::new()?;
/// here.change(|text| text.push_str("buy tea"));
/// let mut buffer = here.to_string();
/// let mut observer = Observer::new(&here, Unit::Utf8);
///
/// let mut there = Document::<Text>::open(&here.save()?)?;
/// there.change(|text| text.insert(4, "green "))?;
/// here.merge(&there.save()?)?;
///
/// for patch in observer.patches(&here)? {
///     if let Action::Splice { range, text, .. } = patch.action {
///         buffer.replace_range(range, &text);
///     }
/// }
/// assert_eq!(buffer, "buy green tea");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// Call [`patches`](Self::patches) after each `receive` or `merge` on the document. Patches cover
/// local changes too. After a change that the editor has already made to its own copy, call
/// [`skip`](Self::skip) instead.
///
/// **Cost.** An observer keeps a second copy of the state. In a long text, list or map, a patch
/// takes O(log n) time. The patch for a changed set contains the whole set. If more than 1,024
/// changes or 1 MiB of changes accumulate between two calls, the observer finds them by comparing
/// its copy with the document's whole state.
#[derive(Debug)]
pub struct Observer<T> {
    unit: Unit,
    seen: Follower<T>,
}

impl<T: View + Serialize> Observer<T> {
    /// Starts to observe `document` in its current state. Positions in texts are counted in `unit`.
    pub fn new(document: &Document<T>, unit: Unit) -> Self {
        let seen = Follower::new(document);
        Self { unit, seen }
    }

    /// Returns the changes to the document's JSON view since the observer was created or last
    /// called, as patches to apply in order.
    ///
    /// If `document` is a different `Document` instance than in the previous call, the result is
    /// one patch that replaces the whole view.
    ///
    /// # Errors
    /// The error of [`View::to_json`] for a changed value. The next call covers these changes again.
    pub fn patches(&mut self, document: &Document<T>) -> Result<Vec<Patch>, ViewError> {
        let delta = self.seen.missing(document);
        let mut patches = Patches::new(self.unit);
        match &delta {
            Some(delta) => T::diff(document, &self.seen.state, delta.context(), &mut patches)?,
            None => patches.set(&**document)?,
        }
        self.seen.advance(document, delta.as_deref());
        Ok(patches.found)
    }

    /// Advances the observer to the current state of `document` without producing patches.
    pub fn skip(&mut self, document: &Document<T>) {
        let missing = self.seen.missing(document);
        self.seen.advance(document, missing.as_deref());
    }
}
