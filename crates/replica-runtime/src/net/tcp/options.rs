//! The options of a transport.

use replica::NodeId;
use std::collections::BTreeSet;
use std::io;
use std::time::Duration;

use super::error::TransportError;
use super::protocol::Lane;
use crate::cluster::{ClusterId, StoreTerms};
use crate::net::tls::PeerTls;

/// The configuration of a TCP transport.
#[derive(Debug, Clone)]
pub struct TransportOptions {
    /// This node's ID.
    pub node: NodeId,
    /// The name of the cluster. Peers with another name are rejected. The name is also part of each
    /// node's certificate.
    pub cluster_name: String,
    /// The cluster ID, or `None` if the node does not know it yet. Nodes with different IDs reject
    /// each other.
    pub cluster: Option<ClusterId>,
    /// The replication settings that all nodes must share, or `None` if the transport is used
    /// without a replicated store. Peers with different settings are rejected.
    pub terms: Option<StoreTerms>,
    /// The host and port on which to listen for peers.
    pub listen: String,
    /// The other nodes, each with its host and port.
    ///
    /// Names are resolved again for each connection attempt. If a lookup fails, the node tries the
    /// address at which it last reached the peer.
    pub peers: Vec<(NodeId, String)>,
    /// The TLS configuration. Without it, peers are not authenticated, which is safe only on
    /// loopback.
    pub tls: Option<PeerTls>,
    /// The limits on queues, frames and handshakes.
    pub limits: TransportLimits,
    /// The timeouts and intervals.
    pub timeouts: TransportTimeouts,
}

/// The limits on a transport's queues, frames and handshakes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransportLimits {
    /// The maximum frame size in bytes, in both directions. A peer that announces a larger frame is
    /// disconnected.
    pub max_frame_bytes: usize,
    /// The size from which a frame uses the large lane.
    pub large_frame_bytes: usize,
    /// The maximum number of frames that are queued or being written, per lane and peer.
    pub queue_frames: usize,
    /// The maximum bytes that are queued or being written, per lane and peer. An empty queue
    /// accepts one frame that exceeds this limit.
    pub queue_bytes: usize,
    /// The maximum number of concurrent handshakes. At least two per peer are always allowed.
    ///
    /// At the limit, a new connection evicts the oldest handshake of the IP address that has the
    /// most handshakes in progress.
    pub max_handshakes: usize,
}

impl Default for TransportLimits {
    fn default() -> Self {
        Self {
            max_frame_bytes: 64 << 20,
            large_frame_bytes: 16 << 10,
            queue_frames: 1 << 16,
            queue_bytes: 64 << 20,
            max_handshakes: 64,
        }
    }
}

/// The timeouts of a transport. All nodes of a cluster should use the same `heartbeat` and `dead`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransportTimeouts {
    /// The timeout for opening a TCP connection to each address of a peer. The DNS lookup has its
    /// own timeout of 30 s.
    pub connect: Duration,
    /// The timeout for the handshake on an open connection, including TLS.
    pub handshake: Duration,
    /// The interval between heartbeats. The lane for large frames sends half as many if `dead` is
    /// at least four times this long, and then allows one more interval of silence.
    ///
    /// A node with more than eight peers sends [fewer](super#large-clusters) on idle lanes.
    pub heartbeat: Duration,
    /// How long a peer may be silent before its connection is closed.
    pub dead: Duration,
    /// The minimum delay before a peer is redialled.
    pub reconnect_min: Duration,
    /// The maximum delay before a peer is redialled. The delay doubles after each failed attempt,
    /// and half of it is random.
    pub reconnect_max: Duration,
    /// How long a stopping transport waits for peers to accept the queued frames.
    pub stop: Duration,
}

impl Default for TransportTimeouts {
    fn default() -> Self {
        Self {
            connect: Duration::from_secs(2),
            handshake: Duration::from_secs(3),
            heartbeat: Duration::from_millis(250),
            dead: Duration::from_millis(1_500),
            reconnect_min: Duration::from_millis(50),
            reconnect_max: Duration::from_secs(2),
            stop: Duration::from_secs(2),
        }
    }
}

impl TransportTimeouts {
    /// Returns the heartbeat interval of a lane, and how long the lane may be silent.
    ///
    /// The small lane detects a dead peer. Six idle nodes would spend a fifth of a shared link of
    /// 2 Mbit/s on heartbeats if the large lane sent as many.
    pub(super) fn of_lane(&self, lane: Lane) -> (Duration, Duration) {
        if lane == Lane::Large && self.dead / 4 >= self.heartbeat {
            (2 * self.heartbeat, self.dead.saturating_add(self.heartbeat))
        } else {
            (self.heartbeat, self.dead)
        }
    }
}

impl TransportOptions {
    /// Returns options with the default limits and timeouts, and without TLS.
    pub fn new(
        node: NodeId,
        cluster_name: impl Into<String>,
        listen: impl Into<String>,
        peers: Vec<(NodeId, String)>,
    ) -> Self {
        Self {
            node,
            cluster_name: cluster_name.into(),
            cluster: None,
            terms: None,
            listen: listen.into(),
            peers,
            tls: None,
            limits: TransportLimits::default(),
            timeouts: TransportTimeouts::default(),
        }
    }

    /// Returns the error for a listener that cannot be opened.
    pub(crate) fn cannot_bind(&self, cause: io::Error) -> TransportError {
        let address = self.listen.clone();
        TransportError::Bind { address, cause }
    }

    /// Checks that the options are consistent.
    pub(super) fn validate(&self) -> Result<(), TransportError> {
        let mut seen = BTreeSet::from([self.node]);
        if let Some((node, _)) = self.peers.iter().find(|(node, _)| !seen.insert(*node)) {
            return Err(TransportError::PeerTwice { node: *node });
        }
        let limits = &self.limits;
        let times = &self.timeouts;
        if u32::try_from(limits.max_frame_bytes).is_err() {
            return Err(TransportError::Frame {
                bytes: limits.max_frame_bytes,
            });
        }
        let zeros = [
            ("max_frame_bytes", limits.max_frame_bytes == 0),
            ("queue_frames", limits.queue_frames == 0),
            ("queue_bytes", limits.queue_bytes == 0),
            ("max_handshakes", limits.max_handshakes == 0),
            ("heartbeat", times.heartbeat.is_zero()),
            ("reconnect_min", times.reconnect_min.is_zero()),
        ];
        if let Some((name, _)) = zeros.into_iter().find(|(_, zero)| *zero) {
            return Err(TransportError::Zero(name));
        }
        if times.dead <= times.heartbeat {
            return Err(TransportError::Heartbeat {
                heartbeat: times.heartbeat,
                dead: times.dead,
            });
        }
        Ok(())
    }
}
