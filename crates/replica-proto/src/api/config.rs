//! The configuration of a node, and its validation.

use std::collections::BTreeMap;

use crate::api::{NodeId, PartitionId, Placement};

/// The maximum number of nodes in a cluster, limited by the node ID field of a hybrid timestamp.
pub const MAX_NODES: u32 = crdt::clock::HybridClock::MAX_SLOT as u32;

/// The maximum value of [`Config::partitions`].
pub const MAX_PARTITIONS: u32 = 1 << 16;

/// The maximum value of [`Config::operation_memory`]. All remembered idempotency keys of a
/// partition must fit into one message to a recovering node.
pub const MAX_OPERATION_MEMORY: usize = 1 << 14;

/// The longest timeout or interval, in milliseconds: 34 years. Sums and multiples of such times do
/// not overflow.
const MAX_INTERVAL_MS: u64 = 1 << 40;

/// The source of write timestamps.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum ClockKind {
    /// Each node assigns timestamps from its Lamport clock, a logical counter.
    Lamport,
    /// Each node assigns timestamps from its hybrid logical clock, which follows wall-clock time.
    #[doc(alias = "HLC")]
    Hybrid {
        /// How far ahead of a node's wall clock a timestamp from elsewhere may be, in milliseconds.
        /// The node's clock does not advance to a timestamp beyond this bound.
        drift_bound_ms: u64,
    },
    /// The caller supplies a timestamp with each write. A write older than the stored one changes
    /// nothing.
    ///
    /// Tombstones are kept forever unless you set a garbage-collection watermark with
    /// [`Partition::handle_horizon`](crate::protocol::Partition::handle_horizon). Writes at or
    /// below the watermark are rejected.
    Caller,
}

/// The configuration of one node.
///
/// [`Config::new`] sets every limit to a default that suits a cluster on a local network.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Config {
    /// The ID of this node, from 1 to `nodes`.
    pub node: NodeId,
    /// The number of nodes in the cluster, `N`.
    pub nodes: u32,
    /// The number of replicas of each key, `K`.
    pub replication_factor: u32,
    /// The number of replicas that must store a write at level `Quorum`, `W`.
    pub write_quorum: u32,
    /// The number of replicas whose replies a read at level `Quorum` merges, `R`.
    pub read_quorum: u32,
    /// The number of partitions (shards) of the key space, `P`.
    #[doc(alias = "shards")]
    pub partitions: u32,
    /// The partition that a [`Partition`](crate::protocol::Partition) state machine with this
    /// configuration stores.
    pub partition: PartitionId,
    /// Enables gossip replication instead of quorum replication.
    ///
    /// In gossip mode, a node does not need to know all other nodes. Every node stores every key,
    /// and `One` is the only consistency level available.
    pub gossip: Option<Gossip>,
    /// The source of write timestamps.
    pub clock: ClockKind,
    /// Whether the node returns its changes to the driver to be persisted. If `false`, a restart
    /// loses all of the node's data, and starting the node from storage is an error. The default is
    /// `false`.
    pub durable: bool,
    /// The maximum key size in bytes.
    pub max_key_bytes: usize,
    /// The maximum value size in bytes.
    pub max_value_bytes: usize,
    /// The maximum size in bytes to which a write may grow one key's state, as measured by
    /// [`Policy::weight`](crate::api::Policy::weight).
    ///
    /// The limit applies to policies that keep or merge concurrent writes. A single value of
    /// `max_value_bytes` is always allowed, even if it exceeds this limit.
    ///
    /// When its value type is `Edits`, the crate `replica-runtime` lowers `max_value_bytes` so that
    /// one value fits in `max_cell_bytes`. If `max_value_bytes` is set above its default, the
    /// runtime leaves it unchanged, and a key can grow to the larger of the two limits.
    ///
    /// The default [weight](crate::api::CausalWrite::weight) of a causal value is its encoded size,
    /// and at least 32 bytes for each range of dots.
    ///
    /// Replicas that cannot reach each other may each grow a key to this limit, and a key's merged
    /// state is sent in one message. The transport must therefore accept messages of
    /// `replication_factor` times this size.
    pub max_cell_bytes: usize,
    /// The maximum number of ticks by which a session token's timestamp may be ahead of the node's
    /// Lamport clock. Under gossip, that clock counts as at least the Unix time in microseconds.
    ///
    /// The limit is meant to be out of reach of genuine tokens. It stops a forged token from
    /// advancing every node's clock arbitrarily.
    pub max_token_lead: u64,
    /// The maximum number of in-flight requests. Further requests fail with
    /// [`RequestError::Overloaded`](crate::api::RequestError::Overloaded).
    ///
    /// The limit applies to each partition, to the forwarded requests, and to the requests that
    /// [wait to start](crate::protocol::Node#flow-control).
    pub max_pending: usize,
    /// The request timeout in milliseconds.
    pub request_timeout_ms: u64,
    /// The initial retransmission timeout for an unacknowledged message, in milliseconds.
    ///
    /// The timeout doubles after each retransmission. The node also lengthens it while replies are
    /// slow, and for a large value.
    pub resend_ms: u64,
    /// The anti-entropy interval in milliseconds: how often a node compares the writes it has seen
    /// with those of a peer.
    #[doc(alias = "anti-entropy")]
    pub sync_interval_ms: u64,
    /// How often a replica sends a checksum of its data to the other replicas for comparison, in
    /// milliseconds. 0 disables the comparison.
    ///
    /// Computing the checksum takes time linear in the number of entries in the partition. The
    /// partitions of a node compute their checksums at staggered times.
    pub audit_interval_ms: u64,
    /// How long a node that restarts with its data waits for other replicas to confirm that the
    /// data is current, in milliseconds.
    ///
    /// The check detects a disk that was rolled back and lacks writes the node had acknowledged.
    /// The node starts to serve once [`confirmations_needed`](Self::confirmations_needed) replicas
    /// have confirmed, or once every replica that still has its data has confirmed.
    ///
    /// If the timeout expires first, the node serves the data it has. A rollback is then detected
    /// only at the first contact with another replica.
    ///
    /// `u64::MAX` waits indefinitely, and 0 skips the wait. A node in gossip mode never waits. A
    /// [known copy](crate::protocol::Start::KnownCopy) waits indefinitely unless this is 0.
    #[doc(alias = "restart timeout")]
    pub restart_patience_ms: u64,
    /// The number of most recent idempotency keys that a replica remembers per partition, to
    /// deduplicate [retries](crate::api::Request::retry_of).
    ///
    /// Each key takes about 100 bytes, in memory and on disk. 0 disables idempotency keys. The
    /// maximum is [`MAX_OPERATION_MEMORY`].
    #[doc(alias = "deduplication window")]
    pub operation_memory: usize,
    /// The number of most recent replies to forwarded writes that the node caches in memory.
    ///
    /// If a reply is lost, the forwarding node resends the write and gets the cached reply. If the
    /// reply has been evicted, the write is still not executed again, but the forwarding node
    /// cannot learn its outcome.
    ///
    /// Each reply takes about 200 bytes. 0 disables the cache.
    #[doc(alias = "reply cache")]
    pub max_kept_answers: usize,
    /// The maximum number of keys or writes in one anti-entropy or state transfer message. This
    /// bounds the message size.
    pub chunk_keys: usize,
    /// The maximum bytes of key state in one anti-entropy or state transfer message. A message can
    /// always carry one key, even if that key's state is larger.
    pub chunk_bytes: usize,
    /// The maximum number of writes in the log that anti-entropy uses to update peers. A peer that
    /// lacks a write no longer in the log needs a full state transfer.
    ///
    /// A gossip node also trims its log once that has more than twice as many writes as there are keys.
    pub max_log_events: usize,
    /// How long a gossip node keeps a tombstone or an expired value, in milliseconds. The default is
    /// an hour.
    ///
    /// No write that a delete has replaced returns after that time, unless the deleting node has crashed
    /// before a peer could synchronise with it. A concurrent write with a lower timestamp takes effect if
    /// it arrives only after that time.
    #[doc(alias = "gc_grace_seconds")]
    pub tombstone_grace_ms: u64,
    /// The maximum number of key ranges that have an *exception*: causal context in addition to the
    /// context that all keys share.
    ///
    /// Above this limit the node runs a full state transfer. The transfer fetches another replica's
    /// writes for all keys. Those writes then belong to the shared context, and need no exception.
    pub max_exceptions: usize,
    /// The maximum approximate encoded size in bytes of all exceptions (see
    /// [`max_exceptions`](Self::max_exceptions)). Above this limit the node runs a full state
    /// transfer.
    ///
    /// The size needs its own limit because a node sends its whole causal context in one message,
    /// and the keys that delimit the ranges may be large.
    pub max_exception_bytes: usize,
}

/// Settings for gossip replication, which is intended for large clusters.
///
/// Gossip mode omits the parts of the protocol that need to hear from all replicas. Tombstones
/// and expired values are therefore removed after [`Config::tombstone_grace_ms`]. With
/// [`ClockKind::Caller`], tombstones stay.
///
/// If [`Config::nodes`] is [`MAX_NODES`], a node may have any ID but 0.
/// [`node_of`](crate::api::node_of) does not apply to the IDs above that number.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Gossip {
    /// The number of random peers with which a node runs anti-entropy in each
    /// [`Config::sync_interval_ms`].
    pub fanout: u32,
    /// The peers that this node knows at start-up. An empty list means all nodes.
    #[doc(alias = "seed nodes")]
    pub peers: Vec<NodeId>,
}

/// The reason why a [`Config`] is invalid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ConfigError {
    /// The number of nodes is 0 or above [`MAX_NODES`].
    #[error("the cluster has {nodes} nodes: it must have 1 to {MAX_NODES}")]
    Nodes {
        /// The configured number of nodes.
        nodes: u32,
    },
    /// The node's own ID or the ID of a gossip peer is outside `1..=nodes`.
    #[error("{node} is not one of the nodes 1 to {nodes}")]
    UnknownNode {
        /// The invalid node ID.
        node: NodeId,
        /// The number of nodes in the cluster.
        nodes: u32,
    },
    /// The replication factor is 0 or greater than the number of nodes.
    #[error("replication_factor is {owners}: it must be 1 to {nodes}, the number of nodes")]
    ReplicationFactor {
        /// The configured replication factor.
        owners: u32,
        /// The number of nodes in the cluster.
        nodes: u32,
    },
    /// The read or write quorum is 0 or greater than the replication factor.
    #[error("{name} is {quorum}: it must be 1 to {owners}, the replication factor")]
    Quorum {
        /// The name of the setting: `write_quorum` or `read_quorum`.
        name: &'static str,
        /// The configured quorum size.
        quorum: u32,
        /// The replication factor.
        owners: u32,
    },
    /// The number of partitions is 0 or above [`MAX_PARTITIONS`], or [`Config::partition`] is not
    /// below that number.
    #[error(
        "partitions is {partitions}: it must be 1 to {MAX_PARTITIONS}, and greater than the \
         partition ID"
    )]
    Partitions {
        /// The configured number of partitions.
        partitions: u32,
    },
    /// The node is not a replica of the partition that it is configured to store.
    #[error("{node} is not a replica of {partition}")]
    NotAnOwner {
        /// The configured node.
        node: NodeId,
        /// The configured partition.
        partition: PartitionId,
    },
    /// [`ClockKind::Caller`] was combined with a conflict policy that is not last-writer-wins.
    #[error("caller-supplied timestamps require the last-writer-wins policy")]
    TimestampsDecideNothing,
    /// A `TimestampedStore` was created from a cluster that does not use
    /// [`ClockKind::Caller`].
    #[error("the timestamped store requires caller-supplied timestamps: set `clock` to `Caller`")]
    TimestampsNotTaken,
    /// A `GossipStore` was created from a cluster without [`Config::gossip`].
    #[error("the gossip store requires a cluster in gossip mode: set `gossip`")]
    GossipMissing,
    /// Gossip mode was combined with several partitions, or with a replication factor below the
    /// number of nodes.
    #[error(
        "gossip mode requires one partition and a replication factor equal to the number of nodes"
    )]
    GossipIsPartial,
    /// [`Config::operation_memory`] is above [`MAX_OPERATION_MEMORY`].
    #[error("operation_memory is {operations}: it must be at most {MAX_OPERATION_MEMORY}")]
    OperationMemory {
        /// The configured number of idempotency keys to remember.
        operations: usize,
    },
    /// The named setting is 0 but must be positive.
    #[error("{0} must not be zero")]
    Zero(&'static str),
    /// The named timeout or interval is longer than 2^40 milliseconds.
    #[error("{0} must be at most {MAX_INTERVAL_MS} milliseconds")]
    TooLong(&'static str),
    /// A node was started from storage, but [`Config::durable`] is `false`.
    #[error("the node was given storage that it would never write to: set Config::durable to true")]
    NotDurable,
}

impl Config {
    /// Returns the default configuration for `node` in a cluster of `nodes` nodes.
    ///
    /// The defaults are one partition stored on every node, majority quorums, Lamport timestamps
    /// and no persistence.
    pub const fn new(node: NodeId, nodes: u32) -> Self {
        Self {
            node,
            nodes,
            replication_factor: nodes,
            write_quorum: nodes / 2 + 1,
            read_quorum: nodes / 2 + 1,
            partitions: 1,
            partition: PartitionId(0),
            gossip: None,
            clock: ClockKind::Lamport,
            durable: false,
            max_key_bytes: 64 << 10,
            max_value_bytes: 1 << 20,
            max_cell_bytes: 16 << 20,
            max_token_lead: 1 << 40,
            max_pending: 1 << 16,
            request_timeout_ms: 5_000,
            resend_ms: 200,
            sync_interval_ms: 500,
            audit_interval_ms: 0,
            restart_patience_ms: 5_000,
            operation_memory: 4_096,
            max_kept_answers: 4_096,
            chunk_keys: 8_192,
            chunk_bytes: 1 << 20,
            max_log_events: 1 << 20,
            tombstone_grace_ms: 3_600_000,
            max_exceptions: 4_096,
            max_exception_bytes: 4 << 20,
        }
    }

    pub(crate) const fn check_durable(&self) -> Result<(), ConfigError> {
        if self.durable {
            Ok(())
        } else {
            Err(ConfigError::NotDurable)
        }
    }

    /// Checks that all settings are in range and consistent with each other.
    ///
    /// # Errors
    /// Returns the first problem found.
    pub fn validate(&self) -> Result<(), ConfigError> {
        let node = self.node;
        let owners = self.replication_factor;
        let nodes = self.nodes;
        if !(1..=MAX_NODES).contains(&nodes) {
            return Err(ConfigError::Nodes { nodes });
        }
        if !self.is_valid_id(node) {
            return Err(ConfigError::UnknownNode { node, nodes });
        }
        if !(1..=nodes).contains(&owners) {
            return Err(ConfigError::ReplicationFactor { owners, nodes });
        }
        let quorums = [
            ("write_quorum", self.write_quorum),
            ("read_quorum", self.read_quorum),
        ];
        if let Some((name, quorum)) = quorums.into_iter().find(|(_, q)| !(1..=owners).contains(q)) {
            return Err(ConfigError::Quorum {
                name,
                quorum,
                owners,
            });
        }
        if !(1..=MAX_PARTITIONS).contains(&self.partitions) || self.partition.0 >= self.partitions {
            return Err(ConfigError::Partitions {
                partitions: self.partitions,
            });
        }
        if let Some(gossip) = &self.gossip {
            if owners != nodes || self.partitions != 1 {
                return Err(ConfigError::GossipIsPartial);
            }
            if gossip.fanout == 0 {
                return Err(ConfigError::Zero("fanout"));
            }
            if let Some(&node) = gossip.peers.iter().find(|it| !self.is_valid_id(**it)) {
                return Err(ConfigError::UnknownNode { node, nodes });
            }
        }
        if self.operation_memory > MAX_OPERATION_MEMORY {
            return Err(ConfigError::OperationMemory {
                operations: self.operation_memory,
            });
        }
        let positive = [
            ("max_key_bytes", self.max_key_bytes),
            ("max_pending", self.max_pending),
            ("chunk_keys", self.chunk_keys),
            ("chunk_bytes", self.chunk_bytes),
        ];
        if let Some((name, _)) = positive.into_iter().find(|(_, value)| *value == 0) {
            return Err(ConfigError::Zero(name));
        }
        self.validate_intervals()
    }

    /// Returns whether `node` may be a member. A gossip cluster of `MAX_NODES` also allows random
    /// IDs above that number.
    const fn is_valid_id(&self, node: NodeId) -> bool {
        node.0 > 0 && (node.0 <= self.nodes || (self.gossip.is_some() && self.nodes == MAX_NODES))
    }

    /// Returns the size in bytes to which a write may grow a cell.
    pub(crate) fn cell_limit(&self) -> usize {
        let one_value = self
            .max_value_bytes
            .saturating_add(crate::api::MultiValue::SIBLING_BYTES);
        self.max_cell_bytes.max(one_value)
    }

    fn validate_intervals(&self) -> Result<(), ConfigError> {
        let intervals = [
            ("request_timeout_ms", self.request_timeout_ms),
            ("resend_ms", self.resend_ms),
            ("sync_interval_ms", self.sync_interval_ms),
        ];
        if let Some((name, _)) = intervals.into_iter().find(|(_, ms)| *ms == 0) {
            return Err(ConfigError::Zero(name));
        }
        let mut all = intervals.into_iter().chain([
            ("audit_interval_ms", self.audit_interval_ms),
            ("tombstone_grace_ms", self.tombstone_grace_ms),
        ]);
        match all.find(|(_, ms)| *ms > MAX_INTERVAL_MS) {
            Some((name, _)) => Err(ConfigError::TooLong(name)),
            None => Ok(()),
        }
    }

    /// Sets the replication factor `K` and derives the quorums from it.
    ///
    /// The write quorum `W` becomes a majority of `K`. The read quorum becomes `K - W + 1`, the
    /// smallest size that overlaps every write quorum.
    #[doc(alias = "replication factor", alias = "with_replicas")]
    #[must_use]
    pub fn with_owners(mut self, replication_factor: u32) -> Self {
        self.replication_factor = replication_factor;
        self.write_quorum = replication_factor / 2 + 1;
        self.read_quorum = replication_factor.saturating_sub(self.write_quorum) + 1;
        self
    }

    /// Returns this configuration for `node`, with that node's gossip peers from `peers`, if any.
    #[doc(hidden)]
    pub fn of_node(&self, node: NodeId, peers: &BTreeMap<NodeId, Vec<NodeId>>) -> Self {
        let mut config = Self {
            node,
            ..self.clone()
        };
        if let (Some(gossip), Some(peers)) = (&mut config.gossip, peers.get(&node)) {
            gossip.peers.clone_from(peers);
        }
        config
    }

    /// Returns the mapping of keys to partitions and of partitions to nodes.
    pub const fn placement(&self) -> Placement {
        Placement::new(self.nodes, self.replication_factor, self.partitions)
    }

    /// Returns whether every read quorum overlaps every write quorum.
    pub(crate) const fn reads_meet_writes(&self) -> bool {
        self.read_quorum + self.write_quorum > self.replication_factor
    }

    /// Returns `K - W + 1`, the smallest number of replicas that overlaps every write quorum.
    pub(crate) const fn owners_that_meet_writes(&self) -> usize {
        (self.replication_factor - self.write_quorum + 1) as usize
    }

    /// Returns the guarantees that the configured quorum sizes do not provide.
    ///
    /// The list is empty if `R + W > K`, `2W > K` and `W > 1`.
    pub fn gives_up(&self) -> Vec<GivenUp> {
        let k = self.replication_factor;
        let w = self.write_quorum;
        let mut given_up = Vec::new();
        if !self.reads_meet_writes() {
            given_up.push(GivenUp::ReadsSeeWrites);
        }
        if 2 * w <= k {
            given_up.push(GivenUp::LaterWritesWin);
        }
        if w == 1 {
            given_up.push(GivenUp::SurvivesLossOfANode);
        }
        given_up
    }

    /// Returns the number of other replicas from which a node that lost its data must catch up
    /// before it counts towards quorums again.
    ///
    /// Each of these sources must itself be caught up. The number is `K - W + 1`, so that every
    /// write quorum includes at least one source. There are two exceptions:
    ///
    /// - If `K - W + 1` is less than a majority of `K`, a majority is required. Any two recoveries
    ///   then share a source, which tells the later recovery about the earlier one.
    /// - The number never exceeds the `K - 1` other replicas. With `W = 1` all of them are
    ///   required, and a write that only this node stored is lost. With `K = 1`, a
    ///   [durable](Self::durable) node waits until the loss is accepted.
    pub const fn sources_needed(&self) -> usize {
        let k = self.replication_factor;
        let w = self.write_quorum;
        let others = k - 1;
        let meet_all = if 2 * w < k + 3 { k - w + 1 } else { k / 2 + 1 };
        (if meet_all < others { meet_all } else { others }) as usize
    }

    /// Returns the number of other replicas that must confirm a restarted node's data before the
    /// node serves again.
    ///
    /// The number is `K - W + 1`, capped at the `K - 1` other replicas. For `W > 1`, any group of
    /// that size includes, for each quorum write that this node acknowledged, another replica that
    /// stored the write. See [`restart_patience_ms`](Self::restart_patience_ms).
    pub const fn confirmations_needed(&self) -> usize {
        let meet_all = self.owners_that_meet_writes();
        let others = self.replication_factor as usize - 1;
        if meet_all < others { meet_all } else { others }
    }

    /// Returns the other replicas of the partition that the field `partition` names, in ascending
    /// order. In gossip mode, returns the peers that this node knows at start-up.
    pub fn peers(&self) -> impl Iterator<Item = NodeId> + use<> {
        let mut owners = match &self.gossip {
            Some(gossip) if !gossip.peers.is_empty() => gossip.peers.clone(),
            _ => self.placement().owners(self.partition),
        };
        owners.retain(|owner| *owner != self.node);
        owners.sort();
        owners.dedup();
        owners.into_iter()
    }
}

/// A guarantee that is lost with certain values of the replication factor `K`, write quorum `W` and
/// read quorum `R`. Returned by [`Config::gives_up`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, thiserror::Error)]
#[non_exhaustive]
pub enum GivenUp {
    /// A quorum read may miss an acknowledged write, because `R + W <= K`.
    #[error("a read may miss a write that was acknowledged before it started (R + W <= K)")]
    ReadsSeeWrites,
    /// A write may lose to an earlier acknowledged write if its coordinator's clock is behind,
    /// because two write quorums need not overlap (`2W <= K`). This is irrelevant with
    /// caller-supplied timestamps.
    #[error(
        "a write may lose to an older write if its coordinator's clock is behind (2W <= K); this \
         does not apply to caller-supplied timestamps"
    )]
    LaterWritesWin,
    /// The loss of one node may lose an acknowledged write, because `W = 1`.
    #[error(
        "an acknowledged write may be lost if the only node that stores it loses its data (W = 1)"
    )]
    SurvivesLossOfANode,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quorums_and_sources_meet() {
        for nodes in 3..=100 {
            let config = Config::new(NodeId(1), nodes);
            assert!(2 * config.write_quorum > nodes);
            assert_eq!(config.gives_up(), []);
            assert!(config.sources_needed() as u32 + config.write_quorum > nodes);
            assert_eq!(config.peers().count(), nodes as usize - 1);
        }
        assert_eq!(Config::new(NodeId(1), 7).confirmations_needed(), 4);
        assert_eq!(
            Config::new(NodeId(1), 5)
                .with_owners(1)
                .confirmations_needed(),
            0
        );
        assert_eq!(Config::new(NodeId(1), 3).sources_needed(), 2);
        assert_eq!(Config::new(NodeId(1), 5).sources_needed(), 3);
        let mut all = Config::new(NodeId(1), 3);
        all.write_quorum = 3;
        all.read_quorum = 1;
        assert_eq!(
            all.sources_needed(),
            2,
            "one source may know nothing of the other recovery"
        );
    }

    #[test]
    fn small_quorums_say_what_they_give_up() {
        let mut config = Config::new(NodeId(1), 5).with_owners(2);
        assert_eq!((config.write_quorum, config.read_quorum), (2, 1));
        assert_eq!(config.gives_up(), []);
        config.write_quorum = 1;
        config.read_quorum = 2;
        let given_up = [GivenUp::LaterWritesWin, GivenUp::SurvivesLossOfANode];
        assert_eq!(config.gives_up(), given_up);
        config.read_quorum = 1;
        assert_eq!(config.gives_up().len(), 3);
        for given_up in config.gives_up() {
            assert!(!given_up.to_string().contains("  "), "{given_up}");
        }
    }

    #[test]
    fn invalid_configuration_is_rejected() {
        assert_eq!(
            Config::new(NodeId(1), 0).validate(),
            Err(ConfigError::Nodes { nodes: 0 })
        );
        assert_eq!(Config::new(NodeId(1), 1).validate(), Ok(()));
        assert!(Config::new(NodeId(4), 3).validate().is_err());
        let mut config = Config::new(NodeId(1), 3);
        config.chunk_keys = 0;
        assert_eq!(config.validate(), Err(ConfigError::Zero("chunk_keys")));
        let mut config = Config::new(NodeId(1), 3);
        config.operation_memory = MAX_OPERATION_MEMORY + 1;
        assert!(matches!(
            config.validate(),
            Err(ConfigError::OperationMemory { operations: 16_385 })
        ));
        let mut config = Config::new(NodeId(1), 5).with_owners(3);
        assert_eq!(config.validate(), Ok(()));
        assert_eq!((config.write_quorum, config.read_quorum), (2, 2));
        config.read_quorum = 4;
        assert!(matches!(
            config.validate(),
            Err(ConfigError::Quorum { owners: 3, .. })
        ));
        let owners = 6;
        let nodes = 5;
        assert_eq!(
            Config::new(NodeId(1), nodes).with_owners(owners).validate(),
            Err(ConfigError::ReplicationFactor { owners, nodes })
        );
    }

    /// A valid configuration of five nodes with one part changed.
    fn changed(change: impl FnOnce(&mut Config)) -> Result<(), ConfigError> {
        let mut config = Config::new(NodeId(1), 5);
        change(&mut config);
        config.validate()
    }

    #[test]
    fn settings_outside_their_bounds_are_rejected() {
        let partitions = |count, own| {
            changed(|config| {
                config.partitions = count;
                config.partition = PartitionId(own);
            })
        };
        assert_eq!(partitions(1, 0), Ok(()));
        assert_eq!(partitions(MAX_PARTITIONS, MAX_PARTITIONS - 1), Ok(()));
        for (count, own) in [(0, 0), (4, 4), (MAX_PARTITIONS + 1, 0)] {
            let refused = ConfigError::Partitions { partitions: count };
            assert_eq!(partitions(count, own), Err(refused));
        }
        for node in [0, 6].map(NodeId) {
            let unknown = ConfigError::UnknownNode { node, nodes: 5 };
            assert_eq!(changed(|config| config.node = node), Err(unknown));
        }
        let zeros: [(_, fn(&mut Config)); 7] = [
            ("max_key_bytes", |config| config.max_key_bytes = 0),
            ("max_pending", |config| config.max_pending = 0),
            ("chunk_keys", |config| config.chunk_keys = 0),
            ("chunk_bytes", |config| config.chunk_bytes = 0),
            ("request_timeout_ms", |config| config.request_timeout_ms = 0),
            ("resend_ms", |config| config.resend_ms = 0),
            ("sync_interval_ms", |config| config.sync_interval_ms = 0),
        ];
        for (name, change) in zeros {
            assert_eq!(changed(change), Err(ConfigError::Zero(name)));
        }
        assert_eq!(changed(|config| config.resend_ms = 1 << 40), Ok(()));
        assert_eq!(
            changed(|config| config.resend_ms = u64::MAX),
            Err(ConfigError::TooLong("resend_ms"))
        );
        assert_eq!(
            changed(|config| config.audit_interval_ms = u64::MAX),
            Err(ConfigError::TooLong("audit_interval_ms"))
        );
    }

    #[test]
    fn gossip_requires_full_replication_and_known_peers() {
        let gossip = |fanout, peers: &[u32]| {
            let peers = peers.iter().copied().map(NodeId).collect();
            Some(Gossip { fanout, peers })
        };
        assert_eq!(changed(|config| config.gossip = gossip(1, &[5])), Ok(()));
        let no_fanout = changed(|config| config.gossip = gossip(0, &[]));
        assert_eq!(no_fanout, Err(ConfigError::Zero("fanout")));
        let node = NodeId(6);
        let nodes = 5;
        let unknown = changed(|config| config.gossip = gossip(1, &[5, 6]));
        assert_eq!(unknown, Err(ConfigError::UnknownNode { node, nodes }));
        let partial = Err(ConfigError::GossipIsPartial);
        let two_partitions = |config: &mut Config| {
            config.partitions = 2;
            config.gossip = gossip(1, &[]);
        };
        assert_eq!(changed(two_partitions), partial);
        let three_owners = |config: &mut Config| {
            *config = config.clone().with_owners(3);
            config.gossip = gossip(1, &[]);
        };
        assert_eq!(changed(three_owners), partial);
        let mut config = Config::new(NodeId(1), 5);
        let peers = |config: &Config| config.peers().map(|NodeId(n)| n).collect::<Vec<_>>();
        config.gossip = gossip(1, &[]);
        assert_eq!(peers(&config), [2, 3, 4, 5]);
        config.gossip = gossip(1, &[4, 2, 1, 4]);
        assert_eq!(peers(&config), [2, 4], "each once, and not itself");
    }

    #[test]
    fn sources_and_promises_follow_from_the_quorums() {
        use GivenUp::{LaterWritesWin, ReadsSeeWrites, SurvivesLossOfANode};
        let expected: [(u32, u32, u32, usize, &[GivenUp]); 10] = [
            (1, 1, 1, 0, &[SurvivesLossOfANode]),
            (2, 2, 1, 1, &[]),
            (3, 1, 3, 2, &[LaterWritesWin, SurvivesLossOfANode]),
            (3, 2, 1, 2, &[ReadsSeeWrites]),
            (4, 2, 3, 3, &[LaterWritesWin]),
            (4, 3, 1, 2, &[ReadsSeeWrites]),
            (5, 3, 3, 3, &[]),
            (5, 4, 2, 3, &[]),
            (6, 3, 3, 4, &[ReadsSeeWrites, LaterWritesWin]),
            (7, 4, 4, 4, &[]),
        ];
        for (k, w, r, sources, given_up) in expected {
            let mut config = Config::new(NodeId(1), 9).with_owners(k);
            config.write_quorum = w;
            config.read_quorum = r;
            assert_eq!(config.gives_up(), given_up, "K = {k}, W = {w}, R = {r}");
            assert_eq!(config.sources_needed(), sources, "K = {k}, W = {w}");
        }
        let owners = Config::new(NodeId(1), 9).with_owners(6);
        assert_eq!((owners.write_quorum, owners.read_quorum), (4, 3));
    }
}
