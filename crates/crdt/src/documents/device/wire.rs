//! The messages between a device and a node. Their bytes are frozen for [`PROTOCOL`].
//!
//! A connection is a reliable byte stream. Each message is its length, a *channel* and the
//! contents, all in postcard. A device takes a higher channel each time that it opens a document,
//! so a late message never counts for a later attempt.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use bytes::Bytes;
use postcard::ser_flavors::Size;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::SyncError;
use super::limits::history_limit;
use super::presence::Entry;
use crate::causal::{Digest, ObjectId};
use crate::codec::Shape;
use crate::codec::budget::Budget;
use crate::codec::compact::{self, Fault};
use crate::document::DocumentError;
use crate::document::error::{unreadable, unwritable};
use crate::document::format::decode_within;
use crate::document::sketch::{Difference, Sketch};

/// The name of the WebSocket subprotocol.
pub const PROTOCOL: &str = "crdt-sync.2";

/// The channel of the messages that concern no single document.
pub const CONNECTION: u64 = 0;

/// The size limit of a frame between a device and a node. A larger message is split into several
/// frames, so that the receiver does not mistake a slow transfer for a dead connection.
pub const MAX_FRAME_BYTES: usize = 32 << 10;

/// Each end drops a connection that is silent for this many heartbeat intervals.
pub const MISSED_HEARTBEATS: u32 = 3;

const MAX_NAME_BYTES: usize = 1 << 10;
const MAX_TOKEN_BYTES: usize = 16 << 10;

/// A message from a device.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ToNode {
    /// Replies to a heartbeat.
    Pong,
    /// Opens a document on a new channel.
    Open(Box<Open>),
    /// Carries a change number and the device's changes that the node lacks. The node replies with
    /// [`ToDevice::Stored`] and that number once a write quorum holds the changes.
    Change(u64, Bytes),
    /// Sets or removes the presence of the device's handle.
    Presence(Entry),
    /// Closes the channel.
    Close,
}

/// The request to open a document.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Open {
    /// The device's access token.
    pub token: String,
    /// The name of the document.
    pub name: String,
    /// The schema fingerprint ([`Shape`]) of the document's state.
    pub shape: u32,
    /// The summary of the device's copy.
    pub digest: Summary,
}

/// The description of a device's copy, from which a node finds the changes that the device lacks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Summary {
    /// The device only uploads: it receives no changes, and sends whole saved documents instead of
    /// deltas.
    None,
    /// The digest of the copy.
    Digest(Digest),
    /// A sketch of a large digest.
    Sketch(Sketch),
}

impl From<Option<Digest>> for Summary {
    fn from(digest: Option<Digest>) -> Self {
        digest.map_or(Self::None, Self::Digest)
    }
}

/// A [`ToNode`] as a node reads it, from the same bytes.
#[derive(Debug, Deserialize)]
pub enum Incoming {
    /// See [`ToNode::Pong`].
    Pong,
    /// See [`ToNode::Open`].
    Open(Box<OpenRequest>),
    /// See [`ToNode::Change`].
    Change(u64, Bytes),
    /// See [`ToNode::Presence`].
    Presence(Entry),
    /// See [`ToNode::Close`].
    Close,
}

/// An [`Open`] whose digest is still encoded, so that a node can check the token first.
#[derive(Debug, Deserialize)]
pub struct OpenRequest {
    /// The device's access token.
    pub token: String,
    /// The name of the document.
    pub name: String,
    /// The schema fingerprint ([`Shape`]) of the document's state.
    pub shape: u32,
    #[serde(skip)]
    digest: Vec<u8>,
}

/// A message from a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ToDevice {
    /// The heartbeat. A device opens no document before the first one.
    Ping {
        /// The time between two heartbeats.
        interval_ms: u64,
        /// The size limit of a document's content.
        max_document_bytes: u32,
    },
    /// The document is open.
    Opened {
        /// Whether the node accepts changes from this device.
        can_write: bool,
        /// The digest of the node's copy. It is empty if the device has sent a sketch.
        digest: Box<Digest>,
        /// The changes that the device's digest lacks.
        delta: Bytes,
    },
    /// Carries a delta with the node's changes that the device lacks.
    Change(Bytes),
    /// A write quorum holds the state that the device had at the change with this number.
    Stored(u64),
    /// The node has dropped the change with this number, and drops all later ones on this channel.
    Refused(u64, SyncError),
    /// Sets or removes the presence of another handle.
    Presence(Entry),
    /// The channel is closed, because the token with which it was opened now gives different access
    /// rights.
    Expired,
    /// The channel or the connection is closed.
    Closed(SyncError),
    /// Lists some of the cluster's replicas, each as a stable identifier and its current
    /// incarnation. A replica that was restored from a backup has a new incarnation.
    Replicas(Vec<(u64, u64)>),
    /// The first message of a connection. [`PROTOCOL`] requires a node to send it.
    Protocol2,
    /// Precedes the [`Opened`](Self::Opened) for a sketch, with the difference between the digests.
    /// After `None`, the channel is of no use, and the device opens another with a larger sketch.
    Difference(Option<Box<Difference>>),
}

impl Open {
    /// Checks the sizes of the name and the token.
    pub fn check(&self) -> Result<(), SyncError> {
        check_name(&self.name)?;
        SyncError::check_limit("token", self.token.len(), MAX_TOKEN_BYTES)
    }
}

impl OpenRequest {
    /// Checks the sizes of the name and the token.
    pub fn check(&self) -> Result<(), SyncError> {
        check_name(&self.name)?;
        SyncError::check_limit("token", self.token.len(), MAX_TOKEN_BYTES)
    }

    /// Returns the size of the encoded digest.
    pub const fn digest_bytes(&self) -> usize {
        self.digest.len()
    }

    /// Decodes [`Open::digest`], unless it takes more than `memory_limit` bytes of memory.
    pub fn decode_digest(&self, memory_limit: usize) -> Result<Summary, SyncError> {
        let decoded = compact::decode_postcard(&self.digest, &mut Budget::new(memory_limit));
        if let Err(Fault::OverBudget { size, limit }) = decoded {
            SyncError::check_limit("decoded digest", size, limit)?;
        }
        decoded.map(|(digest, _)| digest).map_err(malformed)
    }
}

/// Checks the size of a document's name.
pub fn check_name(name: &str) -> Result<(), SyncError> {
    SyncError::check_limit("document name", name.len(), MAX_NAME_BYTES)
}

/// Returns the ID of the document with this name. The mapping from names to IDs must never change.
pub fn object_id(name: &str) -> ObjectId {
    ObjectId(twox_hash::XxHash3_64::oneshot(name.as_bytes()))
}

/// Returns the size limit of a device's message. The limit exceeds that of a document, because a
/// message can carry a saved file with a full history and with appended changes.
pub const fn max_message_bytes(max_document_bytes: usize) -> usize {
    let content_bytes = max_document_bytes.saturating_mul(4);
    let history_bytes = history_limit(max_document_bytes).saturating_mul(2);
    content_bytes
        .saturating_add(history_bytes)
        .saturating_add(MAX_FRAME_BYTES)
}

/// Appends a message to a stream, and returns its size in bytes without the length prefix.
pub fn encode(channel: u64, message: &impl Serialize, stream: &mut Vec<u8>) -> usize {
    let message = (channel, message);
    let size = postcard::serialize_with_flavor(&message, Size::default());
    let size: usize = size.expect("plain data serialises");
    stream.reserve(size + size_of::<u64>());
    let extended = postcard::to_extend(&(size, message), core::mem::take(stream));
    *stream = extended.expect("plain data serialises");
    size
}

/// Splits a stream into messages.
#[derive(Debug, Default)]
pub struct Decoder {
    stream: Vec<u8>,
    read: usize,
}

impl Decoder {
    /// Returns the number of bytes that were pushed and that [`take`](Self::take) has not consumed.
    pub const fn buffered_bytes(&self) -> usize {
        self.stream.len() - self.read
    }

    /// Adds the next bytes of the stream.
    pub fn push(&mut self, frame: &[u8]) {
        self.stream.drain(..core::mem::take(&mut self.read));
        self.stream.extend_from_slice(frame);
    }

    /// Takes the next complete message and its channel. An error ends the stream.
    pub fn take<M: DeserializeOwned>(
        &mut self,
        limit: usize,
    ) -> Result<Option<(u64, M)>, SyncError> {
        self.take_with(limit, |message| postcard::from_bytes(message))
    }

    /// Takes the next complete message of a device, as [`take`](Self::take) does. The result takes
    /// about as much memory as the message.
    pub fn take_request(&mut self, limit: usize) -> Result<Option<(u64, Incoming)>, SyncError> {
        self.take_with(limit, |message| {
            let ((channel, mut request), rest) = postcard::take_from_bytes(message)?;
            if let Incoming::Open(open) = &mut request {
                open.digest = rest.to_vec();
            }
            Ok((channel, request))
        })
    }

    /// Returns the number of bytes that the next message lacks. If the message is an open whose
    /// token and name have arrived, also returns its channel and its request without the digest.
    pub fn peek_request(&self) -> (usize, Option<(u64, Box<OpenRequest>)>) {
        let start = postcard::take_from_bytes::<usize>(&self.stream[self.read..]);
        let (size, arrived) = start.unwrap_or_default();
        let open = match postcard::from_bytes(arrived) {
            Ok((channel, Incoming::Open(open))) => Some((channel, open)),
            _ => None,
        };
        (size.saturating_sub(arrived.len()), open)
    }

    fn take_with<M>(
        &mut self,
        limit: usize,
        decode: impl FnOnce(&[u8]) -> postcard::Result<M>,
    ) -> Result<Option<M>, SyncError> {
        let (size, rest) = match postcard::take_from_bytes::<usize>(&self.stream[self.read..]) {
            Err(postcard::Error::DeserializeUnexpectedEnd) => return Ok(None),
            start => start.map_err(malformed)?,
        };
        SyncError::check_limit("message", size, limit)?;
        let Some((message, rest)) = rest.split_at_checked(size) else {
            return Ok(None);
        };
        let message = decode(message).map_err(malformed)?;
        // An idle connection keeps no buffer, and no connection keeps that of a long message.
        if rest.is_empty() || (size > MAX_FRAME_BYTES && size > rest.len()) {
            self.stream = rest.to_vec();
            self.read = 0;
        } else {
            self.read = self.stream.len() - rest.len();
        }
        Ok(Some(message))
    }
}

fn malformed<E>(_: E) -> SyncError {
    SyncError::incompatible("a message is malformed")
}

/// Encodes a delta in the compact format.
pub(super) fn encode_delta(delta: &impl Serialize) -> Result<Bytes, DocumentError> {
    Ok(compact::to_vec(delta).map_err(unwritable)?.into())
}

/// Encodes a delta with values from the application, unless they could not be decoded again.
pub(super) fn encode_checked<D: Shape + Serialize + DeserializeOwned>(
    delta: &D,
) -> Result<Bytes, DocumentError> {
    let bytes = encode_delta(delta)?;
    if !D::ALWAYS_DECODES {
        decode_within::<D>(&bytes, &mut Budget::unlimited()).map_err(unreadable)?;
    }
    Ok(bytes)
}
