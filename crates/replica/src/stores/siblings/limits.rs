//! What a node of the sibling store takes at most, and what it says of more.

use crate::driver::codec::CodecError;

/// Size and queue limits of a sibling store [`Node`](super::Node).
///
/// All nodes of a store should use the same key, value, version and message limits. Otherwise one
/// node may accept an update that another node rejects, and the nodes do not converge.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// The maximum key size in bytes. The default is 64 KiB.
    pub max_key_bytes: usize,
    /// The maximum value size in bytes. The default is 1 MiB.
    pub max_value_bytes: usize,
    /// The maximum size of an encoded message in bytes. The default is 8 MiB, because JSON needs
    /// about four bytes for each byte of a value.
    pub max_message_bytes: usize,
    /// The maximum number of concurrent versions of one key. The default is 1,024.
    ///
    /// As long as every node writes under its own unique ID, a key has at most one version per
    /// node.
    pub max_versions: usize,
    /// The maximum number of messages in each of the node's two queues, incoming and outgoing. The
    /// default is 1,048,576.
    pub max_queued_messages: usize,
    /// The maximum total size in bytes of each of the node's two message queues, incoming and
    /// outgoing. The default is 256 MiB.
    pub max_queued_bytes: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            max_key_bytes: 64 << 10,
            max_value_bytes: 1 << 20,
            max_message_bytes: 8 << 20,
            max_versions: 1 << 10,
            max_queued_messages: 1 << 20,
            max_queued_bytes: 256 << 20,
        }
    }
}

impl Limits {
    pub(super) const fn check_content(&self, key: &str, value: &[u8]) -> Result<(), UpdateError> {
        let size = key.len();
        let limit = self.max_key_bytes;
        if size > limit {
            return Err(UpdateError::KeyTooLarge { size, limit });
        }
        let size = value.len();
        let limit = self.max_value_bytes;
        if size > limit {
            return Err(UpdateError::ValueTooLarge { size, limit });
        }
        Ok(())
    }

    pub(super) const fn check_message(&self, message: &[u8]) -> Result<(), UpdateError> {
        let size = message.len();
        let limit = self.max_message_bytes;
        if size > limit {
            return Err(UpdateError::MessageTooLarge { size, limit });
        }
        Ok(())
    }
}

/// The error returned when a node ID is outside `0..total_nodes`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "node {node_id} is not one of the {total_nodes} nodes of the store, which are numbered from 0"
)]
pub struct UnknownNode {
    /// The invalid node ID.
    pub node_id: usize,
    /// The number of nodes in the store.
    pub total_nodes: usize,
}

/// The reason why a node rejected a local write or a peer's update. Nothing was changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum UpdateError {
    /// The update's vector clock does not have exactly one entry per node.
    #[error("the update's vector clock has {entries} entries, but the store has {nodes} nodes")]
    Entries {
        /// The number of entries in the vector clock.
        entries: usize,
        /// The number of nodes in the store.
        nodes: usize,
    },
    /// The update's vector clock is all zeros, so no node can have written the update.
    #[error("the update's vector clock is all zeros")]
    Empty,
    /// The update's vector clock counts more writes by this node than this node has made. Either
    /// another node uses the same ID, or this node has lost its data. It then refuses writes until
    /// it is [restored](super::Node::restored).
    #[error(
        "the update's vector clock counts {claimed} writes by this node, but this node has made \
         {made}: another node uses the same ID, or this node has lost its data and must be \
         `restored`"
    )]
    OwnFuture {
        /// This node's entry in the update's vector clock.
        claimed: u64,
        /// The number of writes that this node has made.
        made: u64,
    },
    /// The key exceeds the size limit.
    #[error("key of {size} bytes is over the limit of {limit}")]
    KeyTooLarge {
        /// The size of the key in bytes.
        size: usize,
        /// The value of [`Limits::max_key_bytes`].
        limit: usize,
    },
    /// The value exceeds the size limit.
    #[error("value of {size} bytes is over the limit of {limit}")]
    ValueTooLarge {
        /// The size of the value in bytes.
        size: usize,
        /// The value of [`Limits::max_value_bytes`].
        limit: usize,
    },
    /// The encoded message exceeds the size limit.
    #[error("message of {size} bytes is over the limit of {limit}")]
    MessageTooLarge {
        /// The size of the message in bytes.
        size: usize,
        /// The value of [`Limits::max_message_bytes`].
        limit: usize,
    },
    /// Accepting the update would give its key too many concurrent versions. This suggests that a
    /// node is sending fabricated vector clocks.
    #[error(
        "the key already has {versions} versions that are concurrent with this update, the limit \
         is {limit}"
    )]
    TooManyVersions {
        /// The number of stored versions that are concurrent with the update.
        versions: usize,
        /// The value of [`Limits::max_versions`].
        limit: usize,
    },
    /// The node's incoming or outgoing message queue is full.
    #[error(
        "the queue is full: {messages} messages ({bytes} bytes) would be waiting to be {what}, the \
         limits are {max_messages} messages and {max_bytes} bytes"
    )]
    Overloaded {
        /// Identifies the full queue: `processed` for the incoming queue, `taken` for the outgoing
        /// queue.
        what: &'static str,
        /// The number of queued messages, including the rejected one.
        messages: usize,
        /// The total size of the queued messages in bytes, including the rejected one.
        bytes: usize,
        /// The value of [`Limits::max_queued_messages`].
        max_messages: usize,
        /// The value of [`Limits::max_queued_bytes`].
        max_bytes: usize,
    },
    /// The node's 64-bit write counter has reached its maximum.
    #[error("the node's write counter has reached its maximum value")]
    CounterExhausted,
    /// The node's codec could not decode a message or encode an update.
    #[error(transparent)]
    Codec(#[from] CodecError),
}

impl UpdateError {
    /// Returns `false`: unlike in the other stores, a write that failed never takes effect.
    pub const fn may_take_effect(&self) -> bool {
        false
    }
}
