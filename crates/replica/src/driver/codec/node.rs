//! A node that speaks in bytes.

use std::fmt;
use std::marker::PhantomData;

use super::{Codec, CodecError, Postcard};
use crate::storage::WriteBatch;
use replica_proto::api::{NodeId, Outcome, PartitionId, Policy, RequestError, RequestId};
use replica_proto::protocol::{MessageOf, Node, NodeOutput, Now};

/// A wrapper around a [`Node`] that encodes and decodes its messages with the codec `C`.
///
/// Pass received messages to [`handle_bytes`](Self::handle_bytes). Pass client requests, timeouts
/// and reachability hints to the inner node through [`node_mut`](Self::node_mut). Collect all
/// output with [`take_ready`](Self::take_ready).
///
/// The driver must follow the rules documented on [`Partition`](crate::protocol::Partition). All
/// nodes of a cluster must use the same codec.
///
/// ```
/// use replica::driver::codec::{CodedNode, CodedOutput, Json};
/// use replica::api::RequestId;
/// use replica::protocol::{Node, Now};
/// use replica::{Command, Config, Level, Lww, NodeId, Request};
///
/// let now = Now::default();
/// let start = |i| Node::<Lww>::bootstrap(Config::new(NodeId(i), 3), u64::from(i), now);
/// let mut nodes: [CodedNode<Lww, Json>; 3] = [1, 2, 3].map(|i| CodedNode::new(start(i).unwrap()));
/// let put = Request::new(Command::put("sky".into(), "blue".into()), Level::Quorum);
/// nodes[0].node_mut().handle_request(RequestId(1), put, now);
/// for output in nodes[0].take_ready().outputs {
///     if let CodedOutput::Send { to, bytes } = output {
///         assert_eq!(bytes[0], b'{');
///         nodes[to.0 as usize - 1].handle_bytes(NodeId(1), &bytes, now)?;
///     }
/// }
/// # Ok::<(), replica::driver::codec::CodecError>(())
/// ```
pub struct CodedNode<P: Policy, C = Postcard> {
    node: Node<P>,
    max_bytes: usize,
    codec: PhantomData<fn() -> C>,
}

/// The pending output of a [`CodedNode`]. The driver must make `persist` durable before it sends
/// any of `outputs`.
#[derive(Debug)]
#[must_use = "outputs are lost unless they are released, and must not be released before they are durable"]
pub struct CodedReady<P: Policy> {
    /// The changes to persist, for each partition.
    pub persist: Vec<(PartitionId, WriteBatch)>,
    /// The messages and client replies to send, in order.
    pub outputs: Vec<CodedOutput<P>>,
    /// The recipient and error of each message that the codec could not encode. The protocol treats
    /// these messages as lost in the network.
    pub unsent: Vec<(NodeId, CodecError)>,
}

/// A message or client reply that the driver of a [`CodedNode`] must send.
#[derive(Debug)]
pub enum CodedOutput<P: Policy> {
    /// Send a message to another node.
    Send {
        /// The recipient.
        to: NodeId,
        /// The encoded message.
        bytes: Vec<u8>,
    },
    /// Reply to a client request.
    Reply {
        /// The ID of the completed request.
        request: RequestId,
        /// The result to return to the client.
        result: Result<Outcome<P::Cell>, RequestError>,
    },
}

impl<P: Policy, C: Codec<MessageOf<P>>> CodedNode<P, C> {
    /// The default size limit for incoming messages, in bytes. Change it with
    /// [`with_limit`](Self::with_limit).
    pub const MAX_BYTES: usize = 64 << 20;

    /// Wraps `node`, with the default size limit for incoming messages.
    pub const fn new(node: Node<P>) -> Self {
        Self {
            node,
            max_bytes: Self::MAX_BYTES,
            codec: PhantomData,
        }
    }

    /// Sets the size limit for incoming messages, in bytes.
    ///
    /// The limit must be large enough for each of the following, once encoded with this codec:
    ///
    /// - a value of [`Config::max_value_bytes`](crate::Config::max_value_bytes);
    /// - if the policy keeps or merges concurrent writes, the merged state of one key, which can
    ///   reach the replication factor times
    ///   [`Config::max_cell_bytes`](crate::Config::max_cell_bytes);
    /// - a chunk of [`Config::chunk_bytes`](crate::Config::chunk_bytes).
    #[must_use]
    pub const fn with_limit(mut self, max_bytes: usize) -> Self {
        self.max_bytes = max_bytes;
        self
    }

    /// Returns the inner node.
    pub const fn node(&self) -> &Node<P> {
        &self.node
    }

    /// Returns the inner node mutably, so that the driver can pass it client requests, timeouts and
    /// reachability hints.
    ///
    /// Collect the resulting output with this wrapper's [`take_ready`](Self::take_ready).
    pub const fn node_mut(&mut self) -> &mut Node<P> {
        &mut self.node
    }

    /// Decodes and handles a message that the driver received from the peer `from`.
    ///
    /// # Errors
    /// Fails if `bytes` exceeds the size limit or is not a valid message. The node's state is
    /// unchanged. The driver may drop the message or close the connection that it came from.
    pub fn handle_bytes(&mut self, from: NodeId, bytes: &[u8], now: Now) -> Result<(), CodecError> {
        let size = bytes.len();
        let limit = self.max_bytes;
        if size > limit {
            return Err(CodecError(format!(
                "message of {size} bytes is over the limit of {limit}"
            )));
        }
        self.node.handle_message(from, C::decode(bytes)?, now);
        Ok(())
    }

    /// Removes and returns the node's pending output: the changes to persist, and the encoded
    /// messages and replies to send once those changes are durable.
    pub fn take_ready(&mut self) -> CodedReady<P> {
        let ready = self.node.take_ready();
        let mut outputs = Vec::with_capacity(ready.outputs.len());
        let mut unsent = Vec::new();
        for output in ready.outputs {
            match output {
                NodeOutput::Send { to, message } => match C::encode(&message) {
                    Ok(bytes) => outputs.push(CodedOutput::Send { to, bytes }),
                    Err(error) => unsent.push((to, error)),
                },
                NodeOutput::Reply { request, result } => {
                    outputs.push(CodedOutput::Reply { request, result });
                }
            }
        }
        CodedReady {
            persist: ready.persist,
            outputs,
            unsent,
        }
    }
}

impl<P: Policy, C> fmt::Debug for CodedNode<P, C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CodedNode")
            .field("node", &self.node)
            .field("max_bytes", &self.max_bytes)
            .finish_non_exhaustive()
    }
}
