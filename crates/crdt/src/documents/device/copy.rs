//! Copies a document of a node into a handle, or its content to a new name.

use alloc::vec::Vec;

use super::DocumentType;
use super::wire::object_id;
use crate::causal::{Causal, CausalContext, Digest};
use crate::codec::budget::Budget;
use crate::document::template::{Contents, Forms};
use crate::document::{Document, DocumentError};
use crate::traits::view::View;

/// Returns the file of a document `name` that has the content of `original`, but not its positions.
/// `random` becomes the ID of its writer.
pub fn copy_file<T: DocumentType + View>(
    original: &Causal<T>,
    name: &str,
    random: u64,
) -> Result<Vec<u8>, DocumentError> {
    let mut copy = open_state::<T>(&Causal::default(), name, random)?;
    copy.change(|edit| original.copy_contents(edit))?;
    // The original's events count as removed, so that a device does not add its template again.
    let nothing = CausalContext::default();
    let removed = Digest::new(nothing.clone(), original.context().clone());
    if let Some(removal) = removed.complete(Causal::default(), &nothing) {
        copy.join(None, &removal, None)?;
    }
    copy.save()
}

/// Returns the file that adds the `frozen` template to the document `name`, after the `earlier`
/// ones.
pub fn template_file<T: DocumentType + View>(
    state: &Causal<T>,
    name: &str,
    earlier: &[Vec<u8>],
    frozen: &[u8],
) -> Result<Vec<u8>, DocumentError> {
    let budget = &mut Budget::unlimited();
    let mut contents = Contents::default();
    for template in earlier {
        contents.add(Forms::of_frozen(template, budget)?.for_state(state));
    }
    let fitted = contents.checked(Forms::of_frozen(frozen, budget)?.for_state(state), state)?;
    open_state(&fitted, name, 0)?.save()
}

/// Returns a handle with the state of the document `name`.
pub fn open_state<T: DocumentType>(
    state: &Causal<T>,
    name: &str,
    random: u64,
) -> Result<Document<T>, DocumentError> {
    let mut document = Document::<T>::new_with_random(object_id(name), random);
    document.join(None, state, None)?;
    Ok(document)
}
