//! Finding the request that a message belongs to, for request tracing.

use super::{MessageOf, Node, NodeMessage, Origin};
use crate::api::{NodeId, Policy, RequestId};

/// The origin of a request that a node is processing. Drivers use it to trace a request across
/// nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Requester {
    /// A client sent the request to this node. The value is the ID that the driver gave the
    /// request.
    Client(RequestId),
    /// Another node forwarded the request to this node.
    Peer {
        /// The forwarding node.
        node: NodeId,
        /// The number that the forwarding node assigned to the request.
        number: u64,
    },
}

impl<P: Policy> Node<P> {
    /// Returns the origin of the pending request for which this node sends the outgoing `message`.
    ///
    /// Returns `None` if no request is waiting for a reply to the message. Examples are
    /// anti-entropy messages and the replication of a write at level `One`.
    ///
    /// Takes time logarithmic in the number of pending requests, and linear in the number of
    /// pending requests for the same key.
    pub fn requester_of_question(&self, message: &MessageOf<P>) -> Option<Requester> {
        if let NodeMessage::Forward { number, .. } = message {
            return self.forwarder(*number);
        }
        let (partition, envelope) = message.envelope()?;
        let partition = self.partitions.get(&partition)?;
        self.requester(partition.request_behind_question(&envelope.message)?)
    }

    /// Returns the origin of the pending request that the incoming `message` replies to, or `None`
    /// if there is no such request.
    pub fn requester_of_answer(&self, message: &MessageOf<P>) -> Option<Requester> {
        if let NodeMessage::Answer { number, .. } = message {
            return self.forwarder(*number);
        }
        let (partition, envelope) = message.envelope()?;
        let partition = self.partitions.get(&partition)?;
        self.requester(partition.request_behind_answer(&envelope.message)?)
    }

    fn requester(&self, request: RequestId) -> Option<Requester> {
        self.origins.get(&request).map(|(origin, _)| match *origin {
            Origin::Client(request) => Requester::Client(request),
            Origin::Peer((node, _, number)) => Requester::Peer { node, number },
        })
    }

    fn forwarder(&self, number: u64) -> Option<Requester> {
        self.forwards.request_of(number).map(Requester::Client)
    }
}
