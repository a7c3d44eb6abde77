//! The errors of a node and of its builder.

use replica::api::TokenTooLarge;
use replica::{ConfigError, NodeId, RequestError};
use std::io;
use std::net::SocketAddr;

use super::Mismatch;
use crate::cluster::JoinError;
use crate::disk::NodeDirError;
use crate::host::BeginError;
use crate::net::tcp::TransportError;
use crate::net::tls::TlsError;

/// The reason why a request failed.
///
/// Nothing was changed unless [`may_take_effect`](Self::may_take_effect) returns `true`.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The replication protocol rejected the request or could not complete it, or the request timed
    /// out. If a request times out while it is still waiting for this node, or for the node that it
    /// was forwarded to, the error is [`RequestError::Deadline`] with `answered: 0` and
    /// `needed: 1`, whatever the quorum is.
    #[error("{0}")]
    Request(RequestError),
    /// The node has not joined a cluster. A new cluster forms once all of its nodes are connected.
    #[error(
        "this node has not joined a cluster yet: a new cluster forms once all of its nodes run, \
         and nodes {:?} are unreachable",
        unreachable.iter().map(|node| node.0).collect::<Vec<_>>()
    )]
    NoCluster {
        /// The peers that this node is not connected to.
        unreachable: Vec<NodeId>,
    },
    /// The node differs from its peers in its value type, a cluster-wide setting or its cluster ID.
    #[error("this node cannot replicate with {peer}: {cause}")]
    Mismatch {
        /// One of the peers that differ.
        peer: NodeId,
        /// The difference.
        cause: Mismatch,
    },
    /// The node has started without its data and founded a cluster, but its first cluster still
    /// exists.
    #[error(
        "this node has created a second cluster, and a node of the first lists it as a member; \
         move its data aside, and start it with `Builder::join`"
    )]
    SecondCluster,
    /// The node could not load its store after it joined the cluster, or the store has failed since.
    #[error("the node has failed and must be restarted: {0}")]
    Failed(String),
    /// The node was shut down.
    #[error("the node has stopped")]
    Stopped,
    /// The value cannot be serialised.
    #[error("the value cannot be encoded: {0}")]
    Encode(String),
    /// The stored value cannot be deserialised as the node's value type, or has a field that the
    /// write would drop.
    #[error(
        "the stored value does not fit the value type: {0}; upgrade this node to a version \
         whose type fits"
    )]
    Decode(String),
    /// The closure of an update made the value smaller in the lattice order. A join with another
    /// replica would undo that change.
    #[error(
        "the update removed or lowered part of the value, which a merge would undo; use a type \
         that supports removal, or delete the key"
    )]
    NotMonotonic,
    /// The replica that executed the request sent a reply of another kind, which is a bug. A write
    /// may have taken effect.
    #[error("a replica sent a reply that does not fit the request; a write may still take effect")]
    InvalidReply,
    /// The session token is over its size limit. A token keeps track of writes until all replicas
    /// have them, and too many have not reached all replicas yet.
    #[error(transparent)]
    Session(#[from] TokenTooLarge),
    /// The request did not complete, and this node could not decode a recent message from a peer.
    /// The peer probably runs another version of the value type.
    #[error(
        "this node cannot decode a message from {peer}, which probably has another value type; \
         upgrade this node or that peer, whichever is older{}",
        if *.may_take_effect { "; the write may still take effect" } else { "" }
    )]
    Outdated {
        /// The latest peer that sent such a message.
        peer: NodeId,
        /// Whether the request was a write that a replica may have stored.
        may_take_effect: bool,
    },
    /// The document cannot be read or changed as asked.
    #[cfg(feature = "documents")]
    #[error(transparent)]
    Document(#[from] crdt::document::cluster::SyncError),
    /// A change to a document was made, but no quorum has confirmed it. A replica or a device may
    /// have it, so repeating the change can apply it twice.
    #[cfg(feature = "documents")]
    #[error("the change is not confirmed, but may still take effect: {0}")]
    Unconfirmed(Box<Self>),
    /// A gossip node has no peer, and a seed refuses it. The node keeps asking its seeds.
    #[error(
        "the seed {seed:?} refuses this node: {cause}; check the cluster name, and the secret or TLS"
    )]
    SeedRefused {
        /// The seed, as it was passed to [`Node::gossip`](super::Node::gossip).
        seed: String,
        /// The reason.
        cause: String,
    },
    /// A gossip node has no peer. A seed replies, but the two cannot connect in both directions.
    #[error(
        "the seed {seed} replies, but no link to it opens: {cause}; check the firewall and \
         `Builder::advertise`"
    )]
    NoLink {
        /// The ID of the seed.
        seed: NodeId,
        /// The addresses, and any error of the connection.
        cause: String,
    },
    /// The node's clock is too far ahead to [generate a timestamp](super::Node::timestamp).
    #[error(
        "this node's clock is {ahead_ms} ms ahead of most of its peers' clocks, and the limit is \
         {} ms; correct the clock that is wrong, and restart this node if the error persists",
        super::engine::DRIFT_BOUND_MS
    )]
    ClockAhead {
        /// The difference in milliseconds.
        ahead_ms: u64,
    },
    /// The [member states](super::MemberState) of this node would be too large together.
    #[error(
        "the member states of this node would have {size} bytes together, and the limit is {limit}"
    )]
    MemberStateTooLarge {
        /// The bytes of all names and encoded values.
        size: usize,
        /// The limit in bytes.
        limit: usize,
    },
    /// A [watch](super::Node::watch) needs all keys, but this node replicates only some.
    #[error(
        "this node does not replicate all keys, so it cannot watch them; use `subscribe` and `get`"
    )]
    Sharded,
    /// The operating system refused the thread that [`Call::wait`](super::Call::wait) needs.
    #[error("cannot start a thread for the request, so nothing was changed: {0}")]
    NoThread(String),
}

impl Error {
    /// Returns whether a write that failed with this error may still take effect.
    pub const fn may_take_effect(&self) -> bool {
        match self {
            Self::Request(error) => error.may_take_effect(),
            Self::Outdated {
                may_take_effect, ..
            } => *may_take_effect,
            #[cfg(feature = "documents")]
            Self::Unconfirmed(_) => true,
            _ => matches!(self, Self::InvalidReply),
        }
    }

    /// Returns whether the request changed nothing, and can succeed once more nodes are up.
    pub(super) const fn is_transient(&self) -> bool {
        use RequestError::{Moving, NoMajority, Recovering, Unreachable};
        let is_unavailable = matches!(
            self,
            Self::NoCluster { .. }
                | Self::Request(
                    Recovering { .. } | Moving { .. } | NoMajority { .. } | Unreachable { .. }
                )
        );
        is_unavailable && !self.may_take_effect()
    }
}

// `#[from]` would make the wrapped error a source, so a report would print both messages.
impl From<RequestError> for Error {
    fn from(error: RequestError) -> Self {
        Self::Request(error)
    }
}

/// The reason why a node could not start. Its stored data is unchanged.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// The protocol settings are invalid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The IDs of the founding nodes are not 1, 2, 3 and so on.
    #[error(
        "the nodes of a new cluster must be numbered from 1 without gaps or duplicates, but they \
         are {ids:?}; to add a node to a running cluster, call `join`"
    )]
    NodeIds {
        /// The IDs of this node and its peers.
        ids: Vec<u32>,
    },
    /// The builder was given no address for this node.
    #[error(
        "{0} has no address to listen on: call `listen`, or include a numbered node in its `peers`"
    )]
    NoAddress(NodeId),
    /// A seed is no `host:port` address.
    #[error("the seed {0:?} must be a host and a port, such as \"registry:7946\"")]
    InvalidSeed(String),
    /// A node from [`Node::gossip`](super::Node::gossip) has a setting that needs numbered nodes.
    #[error("{0} needs a node with a number: start it with `Node::builder`")]
    NeedsNumber(&'static str),
    /// The node would accept unauthenticated connections from other machines.
    #[error(
        "anyone who can reach {0} could read and change the data: call `secret` or `tls`, or \
         accept the risk with `insecure`"
    )]
    Unprotected(SocketAddr),
    /// A custom transport is not [secure](crate::net::Transport::is_secure).
    #[error(
        "the transport does not say that it keeps strangers out (`Transport::is_secure`): secure \
         it, or accept the risk with `insecure`"
    )]
    InsecureTransport,
    /// A node that listens beyond loopback has no cluster name.
    #[error(
        "a node at {0} could mix with another deployment: give the cluster its own name with \
         `cluster_name`; an existing cluster that never had one is named \"replica\""
    )]
    NoClusterName(SocketAddr),
    /// A node with quorums has no data directory or storage, and `in_memory` was not called.
    #[error(
        "the cluster would lose all data once all its nodes stop: call `data_dir` or `storage`, or \
         accept that with `in_memory`"
    )]
    NoStorage,
    /// One of two settings would have no effect.
    #[error("`{0}` cannot be combined with `{1}`")]
    Conflicting(&'static str, &'static str),
    /// [`purge_tombstones_after`](super::Builder::purge_tombstones_after) would have no effect.
    #[error(
        "`purge_tombstones_after` has no effect here, so remove it: it needs either gossip or \
         caller-supplied timestamps, but not both"
    )]
    NoPurgeByAge,
    /// `accept_secret` was called without `secret`.
    #[error("`accept_secret` needs a `secret` of this node's own")]
    NoSecret,
    /// A gossip node was told to [`join`](super::Builder::join).
    #[error(
        "a gossip node cannot `join`: give it other gossip nodes as seeds or peers; to join a \
         cluster with quorums, use `Node::builder` without `gossip`"
    )]
    GossipCannotJoin,
    /// The node cannot join the cluster of the given member.
    #[error(transparent)]
    Join(#[from] JoinError),
    /// The TCP transport cannot start.
    #[error(transparent)]
    Tcp(#[from] TransportError),
    /// The TLS certificate does not belong to this node.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// A custom transport cannot start.
    #[error("the transport cannot start: {0}")]
    Transport(#[source] io::Error),
    /// The stored data, or the cluster to join, has another value type or other settings.
    #[error("this node does not fit its stored data or its cluster: {0}")]
    Mismatch(#[from] Mismatch),
    /// The data directory or the storage cannot be used.
    #[error(transparent)]
    Storage(#[from] BeginError),
}

impl From<NodeDirError> for StartError {
    fn from(error: NodeDirError) -> Self {
        match error {
            NodeDirError::ValueType { stored, given, .. } => Mismatch::ValueType {
                ours: given,
                theirs: stored,
            }
            .into(),
            NodeDirError::Terms { difference, .. } => Mismatch::Setting(difference).into(),
            error => BeginError::from(error).into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeout_reports_counts_only_if_replies_were_counted() {
        let text = "the deadline has passed: the request did not complete in time";
        for (may_take_effect, end) in [(false, ""), (true, "; the write may still take effect")] {
            let deadline = |answered, needed| RequestError::Deadline {
                answered,
                needed,
                may_take_effect,
            };
            let error = crate::node::timed_out(may_take_effect);
            assert_eq!(error, Error::Request(deadline(0, 1)));
            assert_eq!(error.to_string(), format!("{text}{end}"));
            assert!(std::error::Error::source(&error).is_none());
            let counted = deadline(1, 2);
            assert_eq!(counted.to_string(), Error::from(counted).to_string());
        }
    }
}
