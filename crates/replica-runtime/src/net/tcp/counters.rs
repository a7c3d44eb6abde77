//! The transport's counters, for metrics.

use std::sync::atomic::{AtomicU64, AtomicUsize};

use super::protocol::Lane;

/// Counters that do not belong to a single peer. They never decrease.
#[derive(Debug, Default)]
pub struct Counters {
    /// Incoming connections, from peers or any other source.
    pub accepted: AtomicU64,
    /// Connections that were closed because too many handshakes were in progress.
    pub crowded: AtomicU64,
    /// Connections that were rejected in the handshake or did not finish it.
    pub refused: AtomicU64,
    /// Messages for nodes that are not in the list of peers.
    pub dropped_unknown: AtomicU64,
}

/// The counters of one peer.
#[derive(Debug, Default)]
pub struct PeerCounters {
    /// Frames received from the peer, excluding heartbeats.
    pub frames_received: AtomicU64,
    /// Bytes received from the peer, including length prefixes and excluding TLS overhead.
    pub bytes_received: AtomicU64,
    /// Messages that were dropped because they were empty or exceeded the frame size limit.
    pub dropped_length: AtomicU64,
    /// The small lane to the peer.
    pub small: LaneCounters,
    /// The large lane to the peer.
    pub large: LaneCounters,
}

/// The counters of one lane to a peer.
#[derive(Debug, Default)]
pub struct LaneCounters {
    /// Frames passed to the operating system.
    pub frames_sent: AtomicU64,
    /// Bytes sent, including length prefixes and excluding TLS overhead.
    pub bytes_sent: AtomicU64,
    /// Frames that were dropped because the queue was full, or that expired in it.
    pub dropped_full: AtomicU64,
    /// Frames that were dropped because the lane was disconnected or broke.
    pub dropped_down: AtomicU64,
    /// Connections that were established.
    pub connects: AtomicU64,
    /// Failed connection attempts and broken connections.
    pub failures: AtomicU64,
    /// Frames that are currently queued or being written.
    pub queued_frames: AtomicUsize,
    /// Bytes that are currently queued or being written.
    pub queued_bytes: AtomicUsize,
}

impl PeerCounters {
    /// Returns the counters of one lane.
    pub const fn lane(&self, lane: Lane) -> &LaneCounters {
        match lane {
            Lane::Small => &self.small,
            Lane::Large => &self.large,
        }
    }
}
