//! The messages of wire versions 4 and 5, with the policies of version 0.1.0.
//!
//! Nodes use [`PeerMessage`](super::PeerMessage), which gives these messages the same bytes.

#![expect(deprecated, reason = "this module defines the deprecated messages")]

use bytes::Bytes;
use replica::protocol::{MessageOf, map_values, visit_values};
use replica_runtime::cluster::ClusterStanding;
use replica_runtime::host::wire::{self, WireFormat, weight};
use replica_runtime::net::Frame;
use serde::{Deserialize, Serialize};

use super::{InvalidMessage, RequestName};
use crate::model::policies::{StringPolicy, Types};
use crate::node::status::StatusMessage;

/// A message between two nodes that version 0.1.0 understands.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(bound = "")]
#[deprecated(note = "use `PeerMessage`, which decodes the messages of every wire version")]
pub enum WireMessage<S: StringPolicy> {
    /// A message of the replication protocol.
    Space(SpaceMessage<S>),
    /// The sender's bootstrap state.
    Standing(ClusterStanding),
    /// An administrative query or its reply.
    Status(StatusMessage),
    /// A message of the replication protocol, for a request that is traced in the logs.
    Named(RequestName, SpaceMessage<S>),
}

/// A replication message for one of the two keyspaces.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(bound = "")]
#[deprecated(note = "use `KeyspaceMessage`, which also carries hashes and deadlines")]
pub enum SpaceMessage<S: StringPolicy> {
    /// A message for the keyspace of strings.
    Strings(MessageOf<S>),
    /// A message for the keyspace of counters and sets.
    Types(MessageOf<Types>),
}

impl<S: StringPolicy> WireMessage<S> {
    /// Wraps a replication message. `request` identifies the client's request, if that is traced.
    pub fn space(message: SpaceMessage<S>, request: Option<RequestName>) -> Self {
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
}

impl<S: StringPolicy> WireFormat for WireMessage<S> {
    fn weight(&self) -> usize {
        match self {
            Self::Space(message) | Self::Named(_, message) => match message {
                SpaceMessage::Strings(message) => weight::<S>(message),
                SpaceMessage::Types(message) => weight::<Types>(message),
            },
            Self::Standing(_) | Self::Status(_) => 0,
        }
    }

    fn visit_values(&self, min_bytes: usize, visit: &mut dyn FnMut(&Bytes)) {
        if let Self::Space(message) | Self::Named(_, message) = self {
            match message {
                SpaceMessage::Strings(message) => visit_values::<S>(message, min_bytes, visit),
                SpaceMessage::Types(message) => visit_values::<Types>(message, min_bytes, visit),
            }
        }
    }

    fn map_values(&mut self, map: &mut dyn FnMut(Bytes) -> Bytes) -> bool {
        match self {
            Self::Space(message) | Self::Named(_, message) => match message {
                SpaceMessage::Strings(message) => map_values::<S>(message, map).is_ok(),
                SpaceMessage::Types(message) => map_values::<Types>(message, map).is_ok(),
            },
            Self::Standing(_) | Self::Status(_) => true,
        }
    }
}
