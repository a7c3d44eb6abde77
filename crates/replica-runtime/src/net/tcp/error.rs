//! What can go wrong with a transport, and with one of its connections.

use replica::NodeId;
use std::io;
use std::time::Duration;

/// A transport could not be started.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TransportError {
    /// The address cannot be listened on.
    #[error("cannot listen for peers on {address}: {cause}")]
    Bind {
        /// Host and port.
        address: String,
        /// What the system said.
        #[source]
        cause: io::Error,
    },
    /// A peer that is in the list twice, or is this node.
    #[error("{node} appears twice in the list of peers, or is this node's own id")]
    PeerTwice {
        /// The peer.
        node: NodeId,
    },
    /// A frame whose length does not fit into four bytes.
    #[error(
        "the frame size limit of {bytes} bytes is too large: a frame length must fit in 32 bits"
    )]
    Frame {
        /// The limit asked for.
        bytes: usize,
    },
    /// A limit or time of zero.
    #[error("{0} must not be zero")]
    Zero(&'static str),
    /// A peer would be given up before it could answer.
    #[error(
        "the peer timeout ({dead:?}) must be longer than the heartbeat interval ({heartbeat:?})"
    )]
    Heartbeat {
        /// Time between heartbeats.
        heartbeat: Duration,
        /// Time until a peer is given up.
        dead: Duration,
    },
    /// The system has no randomness.
    #[error("cannot get random numbers from the operating system: {0}")]
    Random(String),
}

/// Why a connection was not made, or has ended. The text goes into the log and to whoever asks for the
/// state of a peer.
#[derive(Debug, thiserror::Error)]
pub(super) enum LinkError {
    #[error("the DNS lookup of {address} failed: {cause}")]
    Dns { address: String, cause: String },
    #[error("{dns}; the last good address failed too: {cause}")]
    Fallback { dns: Box<Self>, cause: Box<Self> },
    #[error("cannot connect to {address}: {cause}")]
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
    Refused(#[from] super::handshake::Refusal),
    #[error("the peer does not speak the replicad peer protocol: {0}")]
    Malformed(&'static str),
    #[error("the peer has not responded for {0:?}")]
    Dead(Duration),
    #[error("the peer closed the connection")]
    Closed,
    #[error("replaced by a newer connection from the same peer")]
    Replaced,
    #[error("connection lost: {0}")]
    Io(#[from] io::Error),
}
