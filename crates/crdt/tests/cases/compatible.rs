//! Writes files in the compatible format, as versions 0.1.1 to 0.1.5 did by default.

use crdt::document::cluster::DocumentType;
use crdt::document::cluster::internal::Syncable as _;
use crdt::encoding::Shape;
use crdt::{Causal, Document, ObjectId};
use serde::Serialize;

/// Returns the document as a file in the compatible format.
pub(crate) fn save<T: DocumentType>(document: &Document<T>) -> Vec<u8> {
    let digest = document.summary().expect("a document has a digest");
    file::<T>(document.id(), &(&**document, digest.context()))
}

/// Returns the document as a file in each format that a handle reads.
pub(crate) fn both_files<T: DocumentType>(document: &Document<T>) -> [Vec<u8>; 2] {
    [document.save().unwrap(), save(document)]
}

/// Returns a file with `state`, which has the serde form of a `Causal<T>`.
pub(crate) fn file<T: Shape>(id: ObjectId, state: &impl Serialize) -> Vec<u8> {
    let payload = postcard::to_stdvec(&(id, state)).unwrap();
    let body = [&[0x60, 0][..], &Causal::<T>::SHAPE.to_le_bytes(), &payload].concat();
    let checksum = crc32fast::hash(&body).to_le_bytes();
    [&b"CRDT\x03"[..], &body, &checksum].concat()
}
