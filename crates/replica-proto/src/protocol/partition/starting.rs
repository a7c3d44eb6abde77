//! Starting a partition, and starting over under a new replica ID.

use super::lifecycle::RestartedAfterLoss;
use super::{AntiEntropy, Context, Coordinator, Lifecycle, Partition, State, Switch, TombstoneGc};
use crate::api::{ClockKind, Config, ConfigError, Policy};
use crate::protocol::{Now, Start};
use crate::storage::{Storage, StorageError};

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
        partition.lifecycle.bootstrap(&mut partition.cx);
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
        if partition.cx.is_gossip() {
            partition.lifecycle.join_gossip(&mut partition.cx);
        } else if let Some(recovery) = partition.lifecycle.recovery() {
            recovery.broadcast_hello(&mut partition.cx);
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
    /// Fails if the configuration is invalid or not [durable](Config::durable), or if the storage
    /// is unreadable or holds invalid data.
    pub fn recover_with(
        config: Config,
        storage: &dyn Storage,
        random: u64,
        now: Now,
    ) -> Result<Option<Self>, StorageError> {
        Self::load(config, (Start::Recover, storage), random, now)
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
    /// Fails if the configuration is invalid or not [durable](Config::durable), or if the storage
    /// is unreadable or holds invalid data.
    #[doc(alias = "restart")]
    pub fn restore(
        config: Config,
        storage: &dyn Storage,
        random: u64,
        now: Now,
    ) -> Result<Option<Self>, StorageError> {
        Self::load(config, (Start::Restore, storage), random, now)
    }

    /// Starts a replica from storage, unless the configuration no longer describes its replicas.
    pub(crate) fn load(
        config: Config,
        source: (Start, &dyn Storage),
        random: u64,
        now: Now,
    ) -> Result<Option<Self>, StorageError> {
        config.check_durable()?;
        Self::check_config(&config)?;
        match Self::open(config, source, false, random, now)? {
            Some(partition) if partition.cx.members.seating().is_some() => Err(StorageError::new(
                "layout of the store",
                "it has changed since the cluster was created; start the node with `Node::open`",
            )),
            partition => Ok(partition),
        }
    }

    /// Checks that `config` is valid and suits the policy.
    pub(crate) fn check_config(config: &Config) -> Result<(), ConfigError> {
        config.validate()?;
        if config.clock == ClockKind::Caller && !P::BY_TIME {
            Err(ConfigError::TimestampsDecideNothing)
        } else {
            Ok(())
        }
    }

    fn empty(config: Config, random: u64, now: Now) -> Result<Self, ConfigError> {
        Self::check_config(&config)?;
        Ok(Self::unchecked(config, random, now))
    }

    /// Creates a replica without data from a configuration that the caller has checked.
    #[inline(never)]
    pub(super) fn unchecked(config: Config, random: u64, now: Now) -> Self {
        Self {
            coordinator: Coordinator::new(&config, random),
            anti_entropy: AntiEntropy::new(&config, now),
            lifecycle: Lifecycle::new(),
            gc: TombstoneGc::default(),
            forgetting: super::Forgetting::default(),
            switch: Switch::default(),
            predates_layouts: false,
            cx: Context::new(config, random, now),
        }
    }

    /// Ends a recovery that has caught up, and lets the other parts follow.
    pub(super) fn check_reconciled(&mut self) {
        if let Some(transition) = self.lifecycle.check_reconciled(&mut self.cx) {
            self.follow_transition(transition);
        }
    }

    /// Takes the next step of a recovery, if one is running.
    pub(super) fn advance_recovery(&mut self) {
        if let Some(RestartedAfterLoss) = self.lifecycle.advance(&mut self.cx) {
            self.coordinator.writes.operations.note_data_loss();
        }
    }

    /// Gives up the replica ID, because a message has an event of this node that the node did not
    /// issue, or a later incarnation of it.
    ///
    /// Either the node has lost data, or another process has replaced it, or the message is wrong.
    /// The node [rejoins](Lifecycle::may_rejoin) if it has lost nothing, and otherwise starts over.
    pub(super) fn give_up_identity(&mut self) {
        if !self.lifecycle.may_rejoin(&self.cx.config) {
            return self.start_over();
        }
        self.forget_identity();
        self.cx.counters.names_given_up += 1;
        self.lifecycle.rejoin(&mut self.cx);
        self.request_confirmation();
    }

    /// Discards all local data, and recovers like a node that has lost it.
    pub(super) fn give_up_everything(&mut self) {
        let id = self.incarnation();
        self.cx.local.reset(self.cx.hash_seed());
        self.anti_entropy.reset();
        // An operator has not accepted the loss of this data.
        self.lifecycle.forget_accepted_loss();
        if self.lifecycle.has_copy() && !self.lifecycle.is_returning() {
            self.cx.local.set_id(id);
            self.cx.renew_boot_id();
            return self.lifecycle.copy_again(&mut self.cx);
        }
        self.start_over();
    }

    /// Recovers as a new incarnation, and keeps the local data to shorten the recovery.
    pub(super) fn start_over(&mut self) {
        self.forget_identity();
        self.lifecycle.start_over(&mut self.cx);
    }

    fn forget_identity(&mut self) {
        self.coordinator.abort_all(&mut self.cx);
        self.cx.local.set_id(None);
        self.lifecycle.copied_id.set(false);
        self.cx.members.forget_progress();
    }

    /// Asks the peers to confirm that the data of a rejoining node is current.
    pub(super) fn request_confirmation(&mut self) {
        self.lifecycle.start_waiting(&mut self.cx);
        if matches!(self.state(), State::Returning | State::Entering) {
            self.advance_recovery();
            self.check_reconciled();
        }
    }
}
