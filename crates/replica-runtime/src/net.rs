//! Messages between nodes.

#[cfg(feature = "certificates")]
pub mod certificates;
mod frame;
mod listening;
pub mod tcp;
pub mod tls;

use bytes::Bytes;
use replica::NodeId;

use crate::cluster::ClusterId;
pub use frame::{Frame, LEAST_PIECE_BYTES};
pub use listening::listen;

/// What takes the messages. It is called on the tasks of the transport and must not block: a message that
/// finds no room is lost, and the protocol makes good for it.
pub trait Handler: Send + Sync + 'static {
    /// A message of `from`. The bytes are a slice of the receive buffer, which many short frames share; only a frame of
    /// [`OWN_BUFFER_BYTES`] or more has one to itself. Whoever keeps a small part of a message for long copies it, or
    /// keeps the whole buffer.
    fn message(&self, from: NodeId, frame: Bytes);

    /// Whether messages go both ways between this node and `node` from now on. A hint: the peer may have gone
    /// the moment before. Calls for one node are in order, and each changes what the last one said.
    fn reachable(&self, node: NodeId, reachable: bool);

    /// Something of `from` has arrived: messages, or a heartbeat. Called once for all that was read at once. Does
    /// nothing unless it is implemented.
    fn heard(&self, from: NodeId) {
        let _ = from;
    }

    /// `from` belongs to this cluster, and this node was started without knowing any
    /// ([`TransportOptions::cluster`]). May be called more than once. Whoever accepts it stores it and calls
    /// [`TcpTransport::set_cluster`]. Does nothing unless it is implemented.
    fn cluster(&self, from: NodeId, cluster: ClusterId) {
        let _ = (from, cluster);
    }
}
