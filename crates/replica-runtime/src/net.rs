//! Messages between nodes.
//!
//! A node sends frames through a [`Transport`], and the transport passes the frames that it
//! receives to a [`Handler`]. The default transport is TCP, optionally with mutual [`tls`].

#[cfg(feature = "certificates")]
pub mod certificates;
#[doc(hidden)]
pub mod descriptors;
mod frame;
mod listening;
#[doc(hidden)]
pub mod tcp;
pub mod tls;

use bytes::Bytes;
use replica::NodeId;
use std::pin::Pin;

use crate::cluster::{ClusterId, Invitation, JoinError};
pub use frame::{Frame, LEAST_PIECE_BYTES};
#[doc(hidden)]
pub use listening::listen;

/// A boxed future that can move between threads.
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// Carries frames between the nodes of a cluster.
///
/// A transport may lose, duplicate, delay and reorder frames. It MUST deliver each frame whole and
/// unchanged, and MUST report its true sender. Nodes trust each other, so the transport is also
/// responsible for authentication and encryption, and [says so](Self::is_secure).
///
/// The transport MUST report each peer through [`Handler::reachable`]. A node treats a peer as down
/// until then. A transport without connections reports all peers as reachable when it starts.
///
/// A node relies on the order of frames to limit what it has in flight, so a transport should
/// rarely reorder them. See [`Frame::follows_large_frames`] if large frames have their own channel.
///
/// [`testing::transport`](crate::testing::transport) tests an implementation.
pub trait Transport: Send + Sync + 'static {
    /// Sends a frame to a peer, or drops it. It MUST NOT block.
    fn send(&self, to: NodeId, frame: Frame);

    /// Returns whether only the cluster's nodes can send and read frames: because the transport
    /// authenticates and encrypts, or stays within one process or machine. The default is `false`,
    /// and a node then starts only with [`Builder::insecure`](crate::Builder::insecure).
    fn is_secure(&self) -> bool {
        false
    }

    /// Replaces the list of peers with the other members of the current [layout](replica::layout),
    /// and their addresses in it. It MUST NOT block. The default does nothing.
    ///
    /// A transport should also carry frames to and from a node outside the list, because a node
    /// forwards requests before it is added and after it is removed.
    fn set_peers(&self, peers: &[(NodeId, Option<String>)]) {
        let _ = peers;
    }

    /// Replaces the list of *learned* peers: the nodes that a gossip node has heard of from its
    /// peers, in addition to those in its configuration. Each address comes from
    /// [`address_of`](Self::address_of) on another node. This method MUST NOT block.
    ///
    /// The node gossips with a learned peer once the transport reports the peer as
    /// [reachable](Handler::reachable). The default does nothing, which suits a transport that
    /// reports all nodes by itself.
    fn set_learned_peers(&self, peers: &[(NodeId, Option<String>)]) {
        let _ = peers;
    }

    /// Returns the address at which `node` can be reached. `node` may be this node's own ID. A
    /// layout change records these addresses in the new layout. The default is `None`, for a
    /// transport without addresses.
    fn address_of(&self, node: NodeId) -> Option<String> {
        let _ = node;
        None
    }

    /// Returns why `peer` is unreachable, if the transport knows.
    fn trouble(&self, peer: NodeId) -> Option<String> {
        let _ = peer;
        None
    }

    /// Sends the queued frames and closes the connections, in bounded time. It may be called more than
    /// once.
    fn stop(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }
}

/// Receives the events of a transport. No method blocks: a node drops a message that it has no room for.
pub trait Handler: Send + Sync + 'static {
    /// Processes a frame from the peer `from`.
    ///
    /// Over TCP, small frames share a receive buffer, and a slice of a frame keeps that buffer in
    /// memory. Only a frame of at least 64 KiB has its own buffer.
    fn message(&self, from: NodeId, frame: Bytes);

    /// Reports that messages have started or stopped flowing in both directions between this node and
    /// `node`.
    ///
    /// The report is a hint, and may already be out of date. The calls for one peer must be in order.
    fn reachable(&self, node: NodeId, reachable: bool);

    /// Reports that messages or a heartbeat from `from` have arrived. The default does nothing.
    fn heard(&self, from: NodeId) {
        let _ = from;
    }

    /// Reports that the transport has started or stopped postponing its heartbeats to `node`,
    /// because it has nothing to send there. Meanwhile, silence is no sign that `node` has failed.
    /// The default does nothing.
    ///
    /// A peer is not idle until this call reports it. The calls for one peer must be in order.
    fn idle(&self, node: NodeId, is_idle: bool) {
        let _ = (node, is_idle);
    }

    /// Reports that bytes of a still incomplete frame from `from` have just arrived, so that the
    /// node does not repeat a request whose large reply is on its way. The default does nothing.
    ///
    /// The report is an optional hint. The TCP transport makes it once a frame has been incomplete
    /// for 20 ms, and at most every 50 ms for each connection.
    fn receiving(&self, from: NodeId) {
        let _ = from;
    }

    /// Reports which cluster the peer `from` belongs to, if this node was started without a cluster
    /// ID. It may be called more than once. The default does nothing.
    fn cluster(&self, from: NodeId, cluster: ClusterId) {
        let _ = (from, cluster);
    }

    /// Reports that `from` has dialled this node as its peer, but belongs to another `cluster` with
    /// the same name and cluster-wide settings. The default does nothing.
    fn other_cluster(&self, from: NodeId, cluster: ClusterId) {
        let _ = (from, cluster);
    }

    /// Returns an invitation for `node`, which has asked to join this node's cluster.
    /// If `node` already has data, `cluster` is the cluster that its data belongs to.
    ///
    /// # Errors
    /// Fails if the node may not join now. The default always fails.
    fn invite(&self, node: NodeId, cluster: Option<ClusterId>) -> Result<Invitation, JoinError> {
        let _ = (node, cluster);
        Err(JoinError::Fixed)
    }
}
