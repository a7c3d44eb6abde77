//! Compares and restores saved versions of a document.

use alloc::boxed::Box;
use alloc::vec::Vec;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::chunks::load;
use super::{Document, DocumentError};
use crate::causal::inspect::{Inspection, found_dots};
use crate::causal::{Causal, Crdt, Edit, Events};
use crate::codec::Shape;
use crate::lattice::{Difference as _, Lattice as _};
use crate::traits::Unit;
use crate::traits::undo::{Undo, differing, live};
use crate::traits::view::{Patch, Patches, View};

impl<T: Undo + Shape + Serialize + DeserializeOwned> Document<T> {
    /// Restores the contents of `version` as one change, which is no undo step.
    /// [`Doc::restore_version`](crate::Doc::restore_version) has the rules.
    ///
    /// # Errors
    /// The errors of [`merge`](Self::merge). The document is then unchanged.
    pub fn restore_version(&mut self, version: &[u8]) -> Result<(), DocumentError> {
        let version = self.merge_version(version)?;
        self.restore(&version);
        Ok(())
    }

    /// Returns the patches that turn the view of this document into that of `other`, with
    /// positions in `unit`. Either of the two copies may be the earlier one.
    ///
    /// # Errors
    /// [`DocumentError::WrongDocument`] if `other` is a copy of another document,
    /// [`DocumentError::ReplicaIdReused`] if two handles had one ID, and
    /// [`DocumentError::View`] if JSON cannot hold a value.
    #[doc(alias("diff", "compare"))]
    pub fn patches_to(&self, other: &Self, unit: Unit) -> Result<Vec<Patch>, DocumentError>
    where
        T: View,
    {
        self.check_document(other.id())?;
        let from = self.replica.state();
        let to = other.replica.state();
        self.check_dots(to)?;
        // `diff` finds single edits only towards a state that has all positions of the first one.
        let known = from.context().clone().joined(to.context());
        let writer = self.replica.id();
        let mut events = Events::new(writer, known.last_counter(writer), None);
        events.known = Some(Box::new(known));
        let mut restored = from.store().clone();
        let mut delta = T::default();
        T::restore_into(to, &mut Edit::new(&mut restored, &mut delta, &mut events));
        let restored = with_merged_fields(restored, to);
        let dots = differing(from.store(), &restored);
        let mut patches = Patches::new(unit);
        restored.diff(from, &dots, &mut patches)?;
        Ok(patches.found)
    }

    /// Decodes a version, merges its changes if this copy lacks any, and adds the later templates.
    pub(crate) fn merge_version(&mut self, bytes: &[u8]) -> Result<Causal<T>, DocumentError> {
        let (mut file, _) = load::<T>(bytes, None, &mut self.budget())?;
        self.check_document(file.document)?;
        file.state.validate()?;
        self.check_dots(&file.state)?;
        let missing = file.state.difference(self.replica.state());
        if !missing.context().is_empty() {
            self.merge(bytes)?;
        }
        if let Some(templates) = &self.template_contents {
            templates.complete(&mut file.state);
        }
        Ok(file.state)
    }

    /// Refuses a state that gives a dot to another event than this handle does or will.
    fn check_dots(&self, other: &Causal<T>) -> Result<(), DocumentError> {
        let own = self.replica.id();
        let is_ahead =
            other.context().last_counter(own) > self.replica.state().context().last_counter(own);
        let reused = self.replica.conflict(other).map(|dot| dot.replica);
        match reused.or(is_ahead.then_some(own)) {
            Some(replica) => Err(DocumentError::ReplicaIdReused { replica }),
            None => Ok(()),
        }
    }

    pub(crate) fn restore(&mut self, version: &T) {
        let known = Box::new(self.replica.state().context().clone());
        self.change(|edit| {
            edit.parts().2.known = Some(known);
            T::restore_into(version, edit);
        });
    }
}

/// Replaces the `Merged` fields of `store`, which a restore leaves, with those of `source`.
pub(crate) fn with_merged_fields<T: Crdt + Shape>(store: T, source: &T) -> T {
    if T::ALWAYS_DECODES {
        return store;
    }
    let [old, new] = [&store, source].map(|it| found_dots(it, &live(it), Inspection::Read));
    let mut store = store.unknown_to(&old);
    let fields = source.unknown_to(&live(source).difference(&new));
    store.join(&live(&store), &fields, &new);
    store
}
