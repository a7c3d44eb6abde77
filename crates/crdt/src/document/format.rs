//! The contents of files and sync messages. The order and the types of the fields are frozen.

use alloc::vec::Vec;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::encoding::envelope::{DOCUMENT_FILE, DOCUMENT_MESSAGE};
use crate::{Causal, Digest, DotStore, EnvelopeError, Enveloped, ObjectId, ReplicaId, Shape};

/// The size limit of a saved [`Document`](super::Document) and of a sync message: 256 MiB.
///
/// To enforce a lower limit on untrusted input, check its length before you pass it in.
pub const MAX_DOCUMENT_BYTES: usize = 256 << 20;

/// A saved document. `S` is a [`Causal`] state or a reference to one.
#[derive(Serialize, Deserialize)]
pub(super) struct File<S> {
    pub(super) document: ObjectId,
    pub(super) state: S,
}

/// A message of the [sync protocol](super::sync).
#[derive(Serialize, Deserialize)]
#[serde(bound(deserialize = "T: DotStore + Deserialize<'de>"))]
pub(super) struct Message<T> {
    pub(super) document: ObjectId,
    pub(super) from: ReplicaId,
    /// The handle that `acknowledged` and `delta` are valid for, if the sender has heard of one.
    pub(super) to: Option<ReplicaId>,
    /// The sender's version.
    pub(super) version: u64,
    /// The sender's state includes the state that `to` had at this version.
    pub(super) acknowledged: Option<u64>,
    pub(super) wants_reply: bool,
    /// The digest of the sender's state, if the receiver asked for it.
    pub(super) digest: Option<Digest>,
    /// Everything that `to` may lack of the sender's state. `None` asks for a digest.
    pub(super) delta: Option<Causal<T>>,
}

impl<S: Shape> Shape for File<S> {
    const SHAPE: u32 = S::SHAPE;
}

impl<S: Shape> Enveloped for File<S> {
    const KIND: u16 = DOCUMENT_FILE;
}

impl<T: Shape> Shape for Message<T> {
    const SHAPE: u32 = Causal::<T>::SHAPE;
}

impl<T: Shape> Enveloped for Message<T> {
    const KIND: u16 = DOCUMENT_MESSAGE;
}

/// Encodes `value`, unless [`decode`] would refuse the result for its size.
pub(super) fn encode(value: &(impl Enveloped + Serialize)) -> Result<Vec<u8>, EnvelopeError> {
    let bytes = crate::encode(value)?;
    let (size, limit) = (bytes.len(), MAX_DOCUMENT_BYTES);
    match size <= limit {
        true => Ok(bytes),
        false => Err(EnvelopeError::TooLarge { size, limit }),
    }
}

pub(super) fn decode<V: Enveloped + DeserializeOwned>(bytes: &[u8]) -> Result<V, EnvelopeError> {
    crate::decode(bytes, MAX_DOCUMENT_BYTES)
}
