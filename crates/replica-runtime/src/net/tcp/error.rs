//! The errors of a transport and of its connections.

use replica::NodeId;
use std::io;
use std::time::Duration;

use super::protocol::MAX_GUESTS;
use crate::cluster::{ClusterId, TermsDifference, WireMismatch};
use crate::net::descriptors;

/// An error from starting a transport.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TransportError {
    /// The listen address cannot be bound.
    #[error("cannot listen for peers on {address}: {cause}")]
    Bind {
        /// The host and port.
        address: String,
        /// The operating system's error.
        #[source]
        cause: io::Error,
    },
    /// A peer is listed twice, or has this node's ID.
    #[error("{node} appears twice in the list of peers, or is this node's own id")]
    PeerTwice {
        /// The peer.
        node: NodeId,
    },
    /// The frame size limit does not fit in the four-byte length prefix.
    #[error(
        "the frame size limit of {bytes} bytes is too large: a frame length must fit in 32 bits"
    )]
    Frame {
        /// The requested limit.
        bytes: usize,
    },
    /// A limit or timeout is zero.
    #[error("{0} must not be zero")]
    Zero(&'static str),
    /// The peer timeout is not longer than the heartbeat interval.
    #[error(
        "the peer timeout ({dead:?}) must be longer than the heartbeat interval ({heartbeat:?})"
    )]
    Heartbeat {
        /// The heartbeat interval.
        heartbeat: Duration,
        /// The peer timeout.
        dead: Duration,
    },
    /// The operating system provides no random numbers.
    #[error("cannot get random numbers from the operating system: {0}")]
    Random(String),
}

/// Why a connection failed or ended. The text appears in the log and in the peer's status.
#[derive(Debug, thiserror::Error)]
pub(super) enum LinkError {
    #[error("the DNS lookup of {address} failed: {cause}")]
    Dns { address: String, cause: String },
    #[error("{dns}; the last good address failed too: {cause}")]
    Fallback { dns: Box<Self>, cause: Box<Self> },
    #[error("cannot connect to {address}: {}", descriptors::explain(cause))]
    Connect { address: String, cause: io::Error },
    #[error("connecting to {address} timed out after {after:?}")]
    ConnectTimeout { address: String, after: Duration },
    #[error("the handshake took longer than {0:?}")]
    HandshakeTimeout(Duration),
    #[error("TLS: {0}")]
    Tls(io::Error),
    #[error("the peer refused: {0}")]
    RefusedByPeer(String),
    #[error("refused: {0}")]
    Refused(#[from] Refusal),
    #[error("the peer does not speak the replicad peer protocol: {0}")]
    Malformed(&'static str),
    #[error("the peer has not responded for {0:?}")]
    Dead(Duration),
    #[error("the peer closed the connection")]
    Closed,
    #[error("the peer's address is unknown: set it with a layout change")]
    NoAddress,
    #[error("the peer is not a member of the cluster")]
    Unlisted,
    #[error("this node has taken another ID")]
    Renamed,
    #[error("replaced by a newer connection from the same peer")]
    Replaced,
    #[error("connection lost: {0}")]
    Io(#[from] io::Error),
}

impl LinkError {
    /// Returns whether the other node is running, but one of the two nodes has rejected the other.
    pub(super) fn is_refusal(&self) -> bool {
        match self {
            // rustls reports a rejected certificate as invalid data.
            Self::Tls(cause) | Self::Io(cause) => cause.kind() == io::ErrorKind::InvalidData,
            Self::RefusedByPeer(_) | Self::Refused(Refusal::Version(_)) | Self::Malformed(_) => {
                true
            }
            _ => false,
        }
    }
}

/// Why a connection is rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum Refusal {
    #[error(transparent)]
    Version(#[from] WireMismatch),
    #[error(
        "the connecting node claims to be {0}, but its certificate was not issued for that node"
    )]
    Certificate(NodeId),
    #[error(
        "the connecting node claims to be {0}, which is the accepting node's id: two processes \
         have the same id"
    )]
    OwnId(NodeId),
    #[error(
        "the connecting node claims to be {0}, which is not in the accepting node's list of nodes"
    )]
    UnknownNode(NodeId),
    #[error(
        "{0} is not a member, and {MAX_GUESTS} such nodes are already connected: add or stop some \
         of them"
    )]
    TooManyGuests(NodeId),
    #[error("two processes use the same node id: {node} is already connected from {address}")]
    InUse { node: NodeId, address: String },
    #[error(
        "the connection was meant for {wanted} but reached {is}: an address in the list of nodes \
         is wrong"
    )]
    WrongNode { is: NodeId, wanted: NodeId },
    #[error(
        "cluster name mismatch: the refusing node has {ours:?}, the refused node has {theirs:?}"
    )]
    ClusterName { ours: String, theirs: String },
    #[error("cluster id mismatch: the refusing node has {ours}, the refused node has {theirs}")]
    Cluster { ours: ClusterId, theirs: ClusterId },
    #[error("all nodes of a cluster must have the same store settings, but {0}")]
    Terms(#[from] TermsDifference),
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;
    use rustix::io::Errno;

    #[test]
    fn connection_that_fails_for_lack_of_descriptors_names_the_remedy() {
        let text = |errno: Errno| {
            let address = "peer:7".to_owned();
            let cause = errno.into();
            LinkError::Connect { address, cause }.to_string()
        };
        assert!(text(Errno::MFILE).contains("raise the open-file limit"));
        assert!(!text(Errno::CONNREFUSED).contains("open-file limit"));
    }
}
