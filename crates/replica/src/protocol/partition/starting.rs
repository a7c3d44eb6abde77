//! The ways in which a node starts with a partition.

use bytes::Bytes;
use crdt::{MapReplica, Promises, ReplicaId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::audit::Audits;
use super::changes::Changes;
use super::journal::{Identity, Journal};
use super::operations::Operations;
use super::pace::Pace;
use super::peers::Peers;
use super::pending_reads::PendingReads;
use super::pending_writes::PendingWrites;
use super::recovery::Recovery;
use super::{Counters, Partition, Phase};
use crate::protocol::clock::Clock;
use crate::storage::{Storage, StorageError};
use crate::{ClockKind, Config, ConfigError, Now, Policy};

impl<P: Policy> Partition<P> {
    /// Starts a replica of a new cluster. The replica is empty and serves requests immediately.
    ///
    /// A driver MUST call this only when an operator has explicitly stated that the cluster has
    /// never held data, and only once for each node. In every other case, start a node that has no
    /// data with [`recover`](Self::recover).
    ///
    /// `random` seeds the random bits of replica IDs. It must be different for every node and for
    /// every start of a node.
    ///
    /// # Errors
    /// Fails if the configuration is invalid.
    pub fn bootstrap(config: Config, random: u64, now: Now) -> Result<Self, ConfigError> {
        let mut partition = Self::empty(config, random, now)?;
        // A node that lost its data takes number 1 at least: it comes after this one even where none of
        // its sources has heard of this one.
        let id = crate::incarnation(partition.config.node, 0, partition.random_bits());
        partition.adopt_identity(id);
        partition.phase = Phase::Ready;
        Ok(partition)
    }

    /// Starts a replica that has lost its data.
    ///
    /// The node takes a new replica ID, copies the data from other replicas, and serves requests
    /// once it has caught up. A node of the gossip store serves requests immediately.
    ///
    /// # Errors
    /// Fails if the configuration is invalid.
    pub fn recover(config: Config, random: u64, now: Now) -> Result<Self, ConfigError> {
        let mut partition = Self::empty(config, random, now)?;
        if partition.config.gossip.is_some() {
            partition.join_gossip();
        } else {
            partition.say_hello();
        }
        Ok(partition)
    }

    /// Starts a replica from storage that may be incomplete or out of date.
    ///
    /// Use this after an unclean shutdown if the fsync policy is weaker than [`Storage`] requires.
    /// Also use it to start from a backup of this node's storage or of another node's storage.
    ///
    /// As with [`recover`](Self::recover), the node takes a new replica ID and catches up from
    /// other replicas. It keeps the stored data, which avoids most of the state transfer. Returns
    /// `None` if the storage is empty.
    ///
    /// The storage MUST hold the state that results from some prefix of the commits of one node of
    /// this cluster.
    ///
    /// # Errors
    /// Fails if the configuration is invalid or not [durable](Config::durable), or if the storage is
    /// unreadable or holds invalid data.
    pub fn recover_with(
        config: Config,
        storage: &dyn Storage,
        random: u64,
        now: Now,
    ) -> Result<Option<Self>, StorageError> {
        config.check_durable()?;
        let mut partition = Self::empty(config, random, now)?;
        if !partition.restore_from(storage, Identity::GivenUp)? {
            return Ok(None);
        }
        partition.start_over();
        Ok(Some(partition))
    }

    /// Restarts a replica from the state in its storage. Returns `None` if the storage holds no
    /// state.
    ///
    /// The node serves requests once other replicas have confirmed that it still has the writes
    /// that it acknowledged, or after the timeout [`Config::restart_patience_ms`]. It waits because
    /// its disk may have been rolled back. A rolled-back node would reuse dots, and peers would
    /// mistake its new writes for writes that they already have. If the node detects a rollback, it
    /// continues under a new replica ID.
    ///
    /// A node of the gossip store has no fixed replica set to ask, so it serves requests
    /// immediately. If its storage may be out of date, the driver MUST use
    /// [`recover_with`](Self::recover_with) instead. Otherwise the node diverges permanently from
    /// its peers.
    ///
    /// # Errors
    /// Fails if the configuration is invalid or not [durable](Config::durable), or if the storage is
    /// unreadable or holds invalid data.
    #[doc(alias = "restart")]
    pub fn restore(
        config: Config,
        storage: &dyn Storage,
        random: u64,
        now: Now,
    ) -> Result<Option<Self>, StorageError> {
        config.check_durable()?;
        let mut partition = Self::empty(config, random, now)?;
        let restored = partition.restore_from(storage, Identity::Kept)?;
        partition.now = now;
        partition.is_confirmed = false;
        partition.ask_for_confirmation();
        Ok(restored.then_some(partition))
    }

    pub(super) fn empty(config: Config, random: u64, now: Now) -> Result<Self, ConfigError> {
        config.validate()?;
        if config.clock == ClockKind::Caller && !P::BY_TIME {
            return Err(ConfigError::TimestampsDecideNothing);
        }
        Ok(Self {
            clock: Clock::new(&config),
            replica: prepared(MapReplica::new(ReplicaId(0)), random),
            view: Arc::default(),
            included: Arc::default(),
            promises: Promises::default(),
            retired: BTreeMap::new(),
            phase: Phase::Recovering(Recovery::nameless()),
            is_confirmed: false,
            named_ms: None,
            peers: Peers::new(&config),
            unreachable_stand_ins: BTreeSet::new(),
            writes: PendingWrites::default(),
            reads: PendingReads::new(random),
            operations: Operations::new(match config.gossip {
                Some(_) => 0,
                None => config.operation_memory,
            }),
            pace: Pace::default(),
            journal: Journal::new(config.durable),
            changes: Changes::default(),
            outputs: Vec::new(),
            life: random,
            random,
            // Nodes that start together do not all compare knowledge in the same moment.
            next_tick_ms: now.elapsed_ms
                + config.sync_interval_ms * u64::from(config.node.0) / u64::from(config.nodes),
            asked_chunk: None,
            is_stock_due: true,
            digest: None,
            audits: Audits::default(),
            stable: Arc::default(),
            now,
            counters: Counters::default(),
            config,
        })
    }
}

/// A replica whose look-ups know that keys are bytes, which strangers choose.
pub(super) fn prepared<C: crdt::Cell>(
    mut replica: MapReplica<Bytes, C>,
    random: u64,
) -> MapReplica<Bytes, C> {
    replica.set_hash_seed(random);
    replica.order_by_bytes(|key| key);
    replica
}
