//! The messages between nodes, and their encoding.
//!
//! A frame is exactly one [`PeerMessage`] in postcard format. [`replica_runtime::host::wire`] describes
//! how large values avoid being copied.
//!
//! The handshake admits only peers of the same [wire version](replica_runtime::cluster::WIRE_VERSION).
//! The golden tests freeze the bytes.

#[cfg(test)]
mod slice_tests;

use bytes::Bytes;
use replica::api::RequestId;
use replica::protocol::{MessageOf, map_values, visit_values};
use replica::{NodeId, RequestError};
use replica_runtime::cluster::ClusterStanding;
use replica_runtime::host::wire::{self, WireFormat, is_same, weight};
use replica_runtime::net::Frame;
use serde::{Deserialize, Serialize};

use super::status::StatusMessage;
use crate::locks::Batch;
use crate::model::policies::{Records, StringPolicy};
use crate::model::store::NodePage;

pub use replica_runtime::host::wire::InvalidMessage;

/// A message between two nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(bound = "")]
#[non_exhaustive]
pub enum PeerMessage<S: StringPolicy> {
    /// A protocol message.
    Space(KeyspaceMessage<S>),
    /// The sender's bootstrap state.
    Standing(ClusterStanding),
    /// An administrative query or its reply.
    Status(StatusMessage),
    /// A protocol message for a request that is traced in the logs.
    Named(RequestName, KeyspaceMessage<S>),
    /// A query for the receiver's row on the status page, with the sender's number for the query.
    AskReport(u64),
    /// The reply to that query, in JSON.
    Report(u64, String),
    /// A query for a page of the receiver's keys: the sender's number for the query, the key after
    /// which the page starts, and the most keys.
    AskKeys(u64, Option<Bytes>, usize),
    /// The reply to the query for keys that has this number.
    Keys(u64, Result<NodePage, RequestError>),
    /// Requests for locks on keys, and their replies.
    Locks(Batch),
}

/// A cluster-wide ID of a client's request, by which the request is traced in the logs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RequestName {
    /// The node that received the request from the client.
    pub node: NodeId,
    /// The number that the node which received the request from the client assigned to it. It is
    /// unique on that node until the node restarts.
    pub number: u64,
}

impl RequestName {
    pub(super) const fn new(node: NodeId, id: RequestId) -> Self {
        Self { node, number: id.0 }
    }

    /// Formats the ID for the logs.
    pub(super) fn text(self) -> String {
        format!("{}/client/{}", self.node.0, self.number)
    }
}

/// A replication message for one of the two keyspaces.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(bound = "")]
#[non_exhaustive]
pub enum KeyspaceMessage<S: StringPolicy> {
    /// A message about strings.
    Strings(MessageOf<S>),
    /// A message about counters, sets and hashes.
    Records(MessageOf<Records>),
    /// A message about a string that also carries a [`RecordProbe`](crate::store::RecordProbe). In
    /// a query, it asks whether the key also has a counter, set or hash. In a reply, it states that
    /// the key has none.
    Probed(MessageOf<S>),
}

impl<S: StringPolicy> PeerMessage<S> {
    /// Wraps a replication message. `request` identifies the client's request, if that is traced.
    pub fn space(message: KeyspaceMessage<S>, request: Option<RequestName>) -> Self {
        match request {
            Some(request) => Self::Named(request, message),
            None => Self::Space(message),
        }
    }

    /// Encodes the message as a frame that shares large values instead of copying them.
    ///
    /// # Panics
    /// Never, because serialising these types into memory cannot fail.
    pub fn frame(&self) -> Frame {
        wire::encode(self)
    }

    /// Encodes the message into one contiguous buffer.
    ///
    /// # Panics
    /// Never, because serialising these types into memory cannot fail.
    pub fn encode(&self) -> Bytes {
        self.frame().into_bytes()
    }

    /// Decodes a received frame. A value that fills most of a large frame shares the frame's buffer
    /// instead of being copied.
    ///
    /// # Errors
    /// Fails unless `frame` is exactly one valid message.
    pub fn decode_frame(frame: &Bytes) -> Result<Self, InvalidMessage> {
        wire::decode(frame)
    }

    /// Decodes a received frame, and copies all values out of it.
    ///
    /// # Errors
    /// Fails unless `frame` is exactly one valid message.
    pub fn decode(frame: &[u8]) -> Result<Self, InvalidMessage> {
        wire::decode_copied(frame)
    }

    /// Whether both are the same message between partitions. Others count as different.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Space(a), Self::Space(b)) => a.is_same(b),
            (Self::Named(of_a, a), Self::Named(of_b, b)) => of_a == of_b && a.is_same(b),
            _ => false,
        }
    }
}

impl<S: StringPolicy> KeyspaceMessage<S> {
    /// Whether both are the same message between partitions. Others count as different.
    fn is_same(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Strings(a), Self::Strings(b)) | (Self::Probed(a), Self::Probed(b)) => {
                is_same(a, b)
            }
            (Self::Records(a), Self::Records(b)) => is_same(a, b),
            _ => false,
        }
    }

    /// Bytes of entries in it, about.
    pub(super) fn weight(&self) -> usize {
        match self {
            Self::Strings(message) | Self::Probed(message) => weight::<S>(message),
            Self::Records(message) => weight::<Records>(message),
        }
    }

    /// Returns whether the message is of no use after a request timeout.
    pub(super) const fn expires(&self) -> bool {
        match self {
            Self::Strings(message) | Self::Probed(message) => message.expires(),
            Self::Records(message) => message.expires(),
        }
    }

    /// Estimates the memory of the decoded message.
    pub(super) fn memory_bytes(&self) -> usize {
        match self {
            Self::Strings(message) | Self::Probed(message) => wire::memory_bytes::<S>(message),
            Self::Records(message) => wire::memory_bytes::<Records>(message),
        }
    }
}

impl<S: StringPolicy> WireFormat for PeerMessage<S> {
    fn weight(&self) -> usize {
        match self {
            Self::Space(message) | Self::Named(_, message) => message.weight(),
            Self::Standing(_)
            | Self::Status(_)
            | Self::AskReport(_)
            | Self::Report(..)
            | Self::AskKeys(..)
            | Self::Keys(..)
            | Self::Locks(_) => 0,
        }
    }

    fn follows_large_messages(&self) -> bool {
        match self {
            Self::Space(message) | Self::Named(_, message) => match message {
                KeyspaceMessage::Strings(it) | KeyspaceMessage::Probed(it) => {
                    it.follows_large_messages()
                }
                KeyspaceMessage::Records(it) => it.follows_large_messages(),
            },
            _ => false,
        }
    }

    fn is_control(&self) -> bool {
        match self {
            Self::Space(message) | Self::Named(_, message) => match message {
                KeyspaceMessage::Strings(it) | KeyspaceMessage::Probed(it) => it.is_control(),
                KeyspaceMessage::Records(it) => it.is_control(),
            },
            _ => false,
        }
    }

    fn visit_values(&self, min_bytes: usize, visit: &mut dyn FnMut(&Bytes)) {
        if let Self::Space(message) | Self::Named(_, message) = self {
            match message {
                KeyspaceMessage::Strings(message) | KeyspaceMessage::Probed(message) => {
                    visit_values::<S>(message, min_bytes, visit);
                }
                KeyspaceMessage::Records(message) => {
                    visit_values::<Records>(message, min_bytes, visit);
                }
            }
        }
    }

    fn map_values(&mut self, map: &mut dyn FnMut(Bytes) -> Bytes) -> bool {
        match self {
            Self::Space(message) | Self::Named(_, message) => match message {
                KeyspaceMessage::Strings(message) | KeyspaceMessage::Probed(message) => {
                    map_values::<S>(message, map).is_ok()
                }
                KeyspaceMessage::Records(message) => map_values::<Records>(message, map).is_ok(),
            },
            Self::Standing(_)
            | Self::Status(_)
            | Self::AskReport(_)
            | Self::Report(..)
            | Self::AskKeys(..)
            | Self::Keys(..)
            | Self::Locks(_) => true,
        }
    }
}
