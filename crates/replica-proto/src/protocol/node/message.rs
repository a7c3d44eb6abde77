//! The messages between two nodes.

use crdt::causal::Cell;
use serde::{Deserialize, Serialize};

#[cfg(doc)]
use super::Node;
use super::history::{HistoryMessage, Tag};
use super::{Parting, Signal};
use crate::api::{Outcome, PartitionId, Policy, Request, RequestError};
use crate::protocol::{Envelope, LayoutMessage, Partition};

/// A message between two [`Node`]s: either replication traffic for one partition, or part of
/// request forwarding.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(bound(
    serialize = "C: Cell + Serialize, W: Serialize",
    deserialize = "C: Cell + serde::de::DeserializeOwned, W: serde::de::DeserializeOwned"
))]
#[non_exhaustive]
pub enum NodeMessage<C, W> {
    /// A replication message between two replicas of a partition.
    Partition {
        /// The partition that the message belongs to.
        partition: PartitionId,
        /// The replication message and its header.
        envelope: Envelope<C>,
    },
    /// A forwarded client request. The receiver is a replica of the key, and the sender is not.
    Forward {
        /// The request number, assigned by the forwarding node.
        number: u64,
        /// The boot ID of the forwarding node. Request numbers are unique within one boot ID.
        asker: u64,
        /// The receiver's epoch, if the forwarding node knows it. The epoch is a number that
        /// changes when either node restarts. The receiver executes a write only if this is its
        /// current epoch. See [`NodeMessage::Life`].
        life: Option<u64>,
        /// The client's request, with its timeout set to the time that remains.
        request: Request<W>,
    },
    /// Rejects a forwarded write that did not carry the replica's current epoch, or replies to
    /// [`NodeMessage::AskLife`].
    ///
    /// The epoch changes when the replica or the forwarding node restarts. The replica has not
    /// executed the write in the current epoch, and cannot tell whether it did so in an earlier
    /// one.
    #[doc(alias = "epoch")]
    Life {
        /// The number that the forwarding node assigned to the rejected request.
        number: u64,
        /// The replica's current epoch.
        life: u64,
    },
    /// The reply to a [`NodeMessage::Forward`].
    Answer {
        /// The number that the forwarding node assigned to the request.
        number: u64,
        /// The result of the forwarded request.
        result: Result<Outcome<C>, RequestError>,
    },
    /// Announces that the sender is about to shut down. The receiver should forward new requests to
    /// other replicas.
    Leaving,
    /// The reply to [`NodeMessage::Leaving`]: the sender is no longer waiting for any reply from
    /// the node that is shutting down.
    Farewell,
    /// A replication message between nodes that manage a [layout](crate::layout).
    Replication {
        /// The partition that the message belongs to.
        partition: PartitionId,
        /// The metadata that the receiver must check before it reads `envelope`, such as the
        /// partition's epoch at the sender.
        header: Header,
        /// The replication message. It may lack parts that the receiving
        /// [`Node`](crate::protocol::Node) restores, such as the membership view.
        envelope: Envelope<C>,
    },
    /// A message with which the nodes agree on the layout, spread it, and report their progress.
    Layout(Box<LayoutMessage>),
    /// A message about a partition's *history*: its membership view and its sealed incarnations,
    /// which other messages leave out to save space.
    ///
    /// The message either reports that the sender dropped a message because it lacked the omitted
    /// history, or gives a forwarding node the surviving events of the sealed incarnations.
    History(Box<HistoryMessage>),
    /// A message of flow control, which measures a link or asks the receiver to slow down.
    Signal(Signal),
    /// Asks for a [`NodeMessage::Life`] in place of a large forwarded write, which the receiver would
    /// reject for lack of its epoch.
    AskLife {
        /// The number that the forwarding node assigned to the write.
        number: u64,
        /// The boot ID of the forwarding node.
        asker: u64,
    },
    /// A message with which a node that shuts down hands its data to a replica that stays.
    Parting(Parting),
}

/// The header of a [`NodeMessage::Replication`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Header {
    /// The layout version in which the partition's replicas or quorums last changed. A replica
    /// ignores the messages of other epochs.
    pub epoch: u32,
    /// The digest of the sender's history, or `None` if the partition has none.
    pub(super) history: Option<Tag>,
}

impl Header {
    /// Returns the header of the messages that `partition` has produced since its last switch.
    pub(crate) fn of<P: Policy>(partition: &Partition<P>) -> Self {
        Self {
            epoch: partition.epoch(),
            history: None,
        }
    }
}

impl<C, W> NodeMessage<C, W> {
    /// Returns the partition's ID and the [`Envelope`] if this is a message between replicas of a
    /// partition that holds clients' keys. The envelope holds the message with the sender's replica
    /// ID and membership view.
    ///
    /// Returns `None` for other messages, such as forwarded requests and layout messages.
    pub const fn envelope(&self) -> Option<(PartitionId, &Envelope<C>)> {
        match self {
            Self::Partition {
                partition,
                envelope,
            }
            | Self::Replication {
                partition,
                envelope,
                ..
            } => Some((*partition, envelope)),
            _ => None,
        }
    }
}

/// The [`NodeMessage`] type of a store with the policy `P`.
pub type MessageOf<P> = NodeMessage<<P as Policy>::Cell, <P as Policy>::Write>;
