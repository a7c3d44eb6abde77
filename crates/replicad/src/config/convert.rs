//! Converts the settings to the options of a node's components.

use replica::driver::liveness::PhiConfig;
use replica::{ClockKind, Config, NodeId};
use std::sync::Arc;
use std::time::Duration;
use tokio_rustls::rustls::ServerConfig;

use super::settings::{Conflict, Settings};
use crate::limits::Limits;
use replica_runtime::cluster::{ConflictPolicy, StoreTerms};
use replica_runtime::host::InboxLimits;
use replica_runtime::net::tcp::{TransportLimits, TransportOptions, TransportTimeouts};
use replica_runtime::net::tls::{PeerTls, TlsError, Trust, client_facing};

impl Settings {
    /// Returns the ID of this node, or 1 if `node.id` is unset. [`check`](Self::check) rejects an
    /// unset ID.
    pub fn node_id(&self) -> NodeId {
        NodeId(self.node.id.unwrap_or(1))
    }

    /// Replaces the settings of the store with those of the cluster that this node has joined.
    pub(crate) const fn adopt(&mut self, terms: &StoreTerms) {
        let store = &mut self.store;
        store.conflict = match terms.conflict {
            ConflictPolicy::Hybrid => Conflict::Hybrid,
            ConflictPolicy::Lamport => Conflict::Lamport,
            ConflictPolicy::Caller => Conflict::Caller,
            ConflictPolicy::Siblings => Conflict::Siblings,
        };
        store.replication_factor = Some(terms.replication_factor);
        store.write_quorum = Some(terms.write_quorum);
        store.read_quorum = Some(terms.read_quorum);
        store.read_optimised = false;
        store.partitions = terms.partitions;
    }

    /// Returns the protocol configuration for the keyspace of strings.
    pub fn strings(&self) -> Config {
        let drift_bound_ms = self.store.drift_bound_ms;
        let clock = match self.store.conflict {
            Conflict::Hybrid => ClockKind::Hybrid { drift_bound_ms },
            Conflict::Caller => ClockKind::Caller,
            Conflict::Lamport | Conflict::Siblings => ClockKind::Lamport,
        };
        self.config(clock)
    }

    /// Returns the protocol configuration for the keyspace of counters, sets and hashes.
    pub fn types(&self) -> Config {
        Config {
            // The node gives sets and hashes the limit of the strings.
            max_cell_bytes: usize::MAX,
            ..self.config(ClockKind::Lamport)
        }
    }

    /// Bytes of a message between nodes that are left for the values of one key.
    const fn carried_bytes(&self) -> usize {
        let frame = self.limits.peer_frame_bytes;
        frame.saturating_sub(self.bytes_beside_values())
    }

    /// Returns the bytes that a peer message may need for everything but the values of one key.
    pub(super) const fn bytes_beside_values(&self) -> usize {
        let limits = &self.limits;
        limits.max_key_bytes + limits.chunk_bytes + limits.max_exception_bytes + (64 << 10)
    }

    fn config(&self, clock: ClockKind) -> Config {
        let store = &self.store;
        let limits = &self.limits;
        let times = &self.timeouts;
        let nodes = self.cluster.nodes.len() as u32;
        let owners = store.replication_factor.unwrap_or(nodes);
        let defaults = Config::new(self.node_id(), nodes).with_owners(owners);
        let write_quorum = if store.read_optimised {
            owners
        } else {
            store.write_quorum.unwrap_or(defaults.write_quorum)
        };
        let meets_every_write = owners.saturating_sub(write_quorum) + 1;
        // One message must hold the values that all replicas have accepted concurrently.
        let max_cell_bytes = self.carried_bytes() / owners.max(1) as usize;
        Config {
            max_cell_bytes,
            write_quorum,
            read_quorum: store.read_quorum.unwrap_or(meets_every_write),
            partitions: store.partitions,
            clock,
            durable: true,
            max_key_bytes: limits.max_key_bytes,
            max_value_bytes: limits.max_value_bytes,
            max_token_lead: limits.max_token_lead,
            max_pending: limits.max_pending,
            request_timeout_ms: times.request_ms,
            resend_ms: times.resend_ms,
            sync_interval_ms: times.sync_interval_ms,
            audit_interval_ms: times.audit_interval_ms,
            restart_patience_ms: times.restart_patience_ms,
            max_kept_answers: limits.max_kept_answers,
            chunk_keys: limits.chunk_keys,
            chunk_bytes: limits.chunk_bytes,
            max_log_events: limits.max_log_events,
            max_exceptions: limits.max_exceptions,
            max_exception_bytes: limits.max_exception_bytes,
            ..defaults
        }
    }

    /// Returns the limits of the node's queue of requests and peer messages.
    pub const fn inbox(&self) -> InboxLimits {
        InboxLimits {
            inputs: self.limits.inbox_inputs,
            bytes: self.limits.inbox_bytes,
        }
    }

    /// Returns the limits on client connections and commands.
    pub fn front_end(&self) -> Limits {
        let limits = &self.limits;
        let times = &self.timeouts;
        let idle = Duration::from_millis(times.client_idle_ms);
        Limits {
            max_key_bytes: limits.max_key_bytes,
            max_value_bytes: limits.max_value_bytes,
            max_arguments: limits.max_arguments,
            max_frame_bytes: limits.max_frame_bytes,
            max_skipped_bytes: limits.max_skipped_bytes,
            max_reply_bytes: limits.max_reply_bytes,
            max_connections: limits.max_connections,
            max_connections_per_address: limits.max_connections_per_address,
            max_guesses_per_address: limits.max_guesses_per_address,
            handshake_timeout: Duration::from_millis(times.client_handshake_ms),
            stall_timeout: Duration::from_millis(times.client_stall_ms),
            idle_timeout: (!idle.is_zero()).then_some(idle),
            max_pipeline: limits.max_pipeline,
            max_pipeline_bytes: limits.max_pipeline_bytes,
            max_long_bytes: limits.max_long_bytes,
            max_long_pause: Duration::from_millis(limits.max_long_pause_ms),
            max_unfinished_bytes: limits.max_unfinished_bytes,
            max_unread_bytes: limits.max_unread_bytes,
            output_buffer_bytes: limits.output_buffer_bytes,
            scan_cursors: limits.scan_cursors,
            max_memory_bytes: limits.max_memory_bytes,
            allow_flush: limits.allow_flush,
            allow_multi_key_transactions: limits.allow_multi_key_transactions,
            default_level: self.listen.default_level,
        }
    }

    /// Returns the configuration of the failure detector, or `None` if the detector is disabled.
    pub fn liveness(&self) -> Option<PhiConfig> {
        let times = &self.timeouts;
        // An idle peer sends only heartbeats. After heavy traffic, that gap would look like a
        // failure.
        let acceptable_pause_ms = times.heartbeat_ms + times.suspect_pause_ms;
        (times.suspect_level > 0).then_some(PhiConfig {
            threshold: f64::from(times.suspect_level),
            acceptable_pause_ms,
            expected_interval_ms: times.heartbeat_ms,
            ..PhiConfig::default()
        })
    }

    /// Loads the TLS configuration of the client port. Returns `None` if that port has no TLS.
    ///
    /// # Errors
    /// If a certificate cannot be used.
    pub fn client_tls(&self) -> Result<Option<Arc<ServerConfig>>, TlsError> {
        let files = &self.tls.clients;
        let authority = files.ca.as_deref();
        let revoked = files.revoked.as_deref();
        let trust = authority.map(|authority| Trust { authority, revoked });
        match (&files.cert, &files.key) {
            (Some(cert), Some(key)) => client_facing(cert, key, trust).map(Some),
            _ => Ok(None),
        }
    }

    /// Returns the options for connections to other nodes, and loads the certificates for them.
    ///
    /// In the result, `cluster` (the cluster ID) and `terms` (the settings that all nodes must
    /// share) are `None`. The caller sets `cluster` from the data directory, and the node sets
    /// `terms` when it starts.
    ///
    /// # Errors
    /// If a certificate cannot be used, or is not that of this node.
    pub fn transport(&self) -> Result<TransportOptions, TlsError> {
        let node = self.node_id();
        let files = &self.tls.peers;
        let tls = match (&files.ca, &files.cert, &files.key) {
            (Some(authority), Some(cert), Some(key)) => {
                let revoked = files.revoked.as_deref();
                let tls = PeerTls::load(Trust { authority, revoked }, cert, key)?;
                tls.check(node, &self.cluster.name)?;
                Some(tls)
            }
            _ => None,
        };
        let others = self.cluster.nodes.iter().filter(|peer| peer.id != node.0);
        let limits = &self.limits;
        let times = &self.timeouts;
        Ok(TransportOptions {
            node,
            cluster_name: self.cluster.name.clone(),
            cluster: None,
            terms: None,
            listen: self.listen.peers.clone(),
            peers: others
                .map(|peer| (NodeId(peer.id), peer.address.clone()))
                .collect(),
            tls,
            limits: TransportLimits {
                max_frame_bytes: limits.peer_frame_bytes,
                large_frame_bytes: limits.peer_large_bytes,
                queue_frames: limits.peer_queue_frames,
                queue_bytes: limits.peer_queue_bytes,
                max_handshakes: limits.peer_handshakes,
            },
            timeouts: TransportTimeouts {
                connect: Duration::from_millis(times.connect_ms),
                handshake: Duration::from_millis(times.handshake_ms),
                heartbeat: Duration::from_millis(times.heartbeat_ms),
                dead: Duration::from_millis(times.dead_ms),
                reconnect_min: Duration::from_millis(times.reconnect_min_ms),
                reconnect_max: Duration::from_millis(times.reconnect_max_ms),
                stop: Duration::from_millis(times.stop_ms),
            },
        })
    }
}
