//! The ways to start a node.

use std::collections::BTreeMap;

use super::{
    FetchWindow, Flow, Forwards, Histories, Layouts, Node, Outbox, Queue, Serving, Waiting,
};
use crate::api::{Config, ConfigError, MAX_NODES, NodeId, PartitionId, Policy};
use crate::protocol::layout_agent::LayoutAgent;
use crate::protocol::{Now, Partition, StandIn};
use crate::storage::{Storage, StorageError};

/// What a node may assume about its storage. See [`Node::open`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Start {
    /// The cluster has never held data, as for [`Node::bootstrap`]. The storage is not read.
    Bootstrap,
    /// The storage has every commit of this node, as for [`Node::restore`]. A partition without
    /// storage recovers from other replicas.
    Restore,
    /// The storage may be incomplete or out of date, as for [`Node::recover_with`].
    Recover,
    /// The storage may be a copy of this node's storage, and the original may have run since.
    ///
    /// The node starts as with [`Restore`](Self::Restore), but takes new replica IDs before it
    /// serves. It therefore reuses no dot that the original generated, even if no peer knows that
    /// the copy is out of date. Each such start permanently adds an incarnation to the partition's
    /// membership view, whose size is limited. A replica that has had 512 incarnations therefore
    /// keeps its ID, unless the node is in gossip mode.
    Copied,
    /// The storage is a copy of this node's storage.
    ///
    /// The node starts as with [`Copied`](Self::Copied), but waits for other replicas to confirm its
    /// data however long that takes, unless an operator accepts the loss. A later start with
    /// [`Restore`](Self::Restore) continues that wait.
    KnownCopy,
}

impl<P: Policy> Node<P> {
    /// Starts a node whose [layout](crate::layout) can change.
    ///
    /// `config` must always describe the cluster's initial layout (version 0), even after layout
    /// changes and on nodes that are added later. An added node has an ID above [`Config::nodes`],
    /// and forwards all requests until a plan gives it partitions.
    ///
    /// The node calls `storage` for every partition and for [`PartitionId::LAYOUT`], the internal
    /// partition that stores the layout. [`take_ready`](Self::take_ready) may later return write
    /// batches for any of these partitions. When the node stops being a replica of a partition, it
    /// returns a batch that removes all rows of that partition. Among the batches that are returned
    /// together, the layout's batch comes first. If its commit fails, the driver MUST NOT commit
    /// the other batches. A node that is not [durable](Config::durable) has no storage.
    ///
    /// # Errors
    /// Fails if the configuration is invalid, or if a storage is unreadable or holds invalid data.
    pub fn open<'s>(
        config: Config,
        start: Start,
        storage: impl Fn(PartitionId) -> Option<&'s dyn Storage>,
        random: u64,
        now: Now,
    ) -> Result<Self, StorageError> {
        if config.gossip.is_some() {
            return match start {
                Start::Bootstrap => Ok(Self::bootstrap(config, random, now)?),
                _ if !config.durable => Ok(Self::recover(config, random, now)?),
                Start::Restore => Self::restore(config, storage, random, now),
                Start::Recover | Start::Copied | Start::KnownCopy => {
                    Self::recover_with(config, storage, random, now)
                }
            };
        }
        Self::check_first_layout(&config)?;
        let own = storage(PartitionId::LAYOUT).filter(|_| config.durable);
        let agent = LayoutAgent::open(&config, start, own, random, now)?;
        let layouts = Layouts::new(agent.known().clone(), Some(agent), random);
        Self::open_partitions(config, layouts, start, storage, random, now)
    }

    /// Starts a second keyspace that uses the layout of `leader`, on the same machine.
    ///
    /// Both configurations must have the same node ID, initial layout and number of partitions. The
    /// driver MUST call [`lead`](Self::lead) after each input to `leader`, and before it takes the
    /// outputs of either.
    ///
    /// # Errors
    /// Fails if the configuration is invalid or does not match the leader's, or if a storage is
    /// unreadable or holds invalid data.
    pub fn open_following<'s, Q: Policy>(
        leader: &Node<Q>,
        config: Config,
        start: Start,
        storage: impl Fn(PartitionId) -> Option<&'s dyn Storage>,
        random: u64,
        now: Now,
    ) -> Result<Self, StorageError> {
        let Some(led) = &leader.layouts else {
            return Self::open(config, start, storage, random, now);
        };
        Self::check_first_layout(&config)?;
        let terms = |c: &Config| {
            (
                c.node,
                c.placement(),
                c.write_quorum,
                c.read_quorum,
                c.gossip.is_some(),
            )
        };
        if terms(&config) != terms(&leader.config) {
            let cause = "its node, layout 0 or number of partitions differs from the leader's";
            return Err(StorageError::new("starting a second keyspace", cause));
        }
        let layouts = Layouts::new(led.known.clone(), None, random);
        Self::open_partitions(config, layouts, start, storage, random, now)
    }

    /// Starts an empty node of a new cluster. The rules of [`Partition::bootstrap`] apply.
    ///
    /// # Errors
    /// Fails if the configuration is invalid.
    pub fn bootstrap(config: Config, random: u64, now: Now) -> Result<Self, ConfigError> {
        Self::start(config, random, now, |config, random| {
            Partition::bootstrap(config, random, now)
        })
    }

    /// Starts a node that has lost its data. Each partition catches up from other replicas, as
    /// described in [`Partition::recover`].
    ///
    /// # Errors
    /// Fails if the configuration is invalid.
    pub fn recover(config: Config, random: u64, now: Now) -> Result<Self, ConfigError> {
        Self::start(config, random, now, |config, random| {
            Partition::recover(config, random, now)
        })
    }

    /// Restarts a node from the storage of its partitions, as described in [`Partition::restore`].
    ///
    /// A partition whose storage is missing or empty recovers its data from other replicas.
    ///
    /// # Errors
    /// Fails if the configuration is invalid or not [durable](Config::durable), or if a partition's
    /// storage is unreadable or holds invalid data.
    #[doc(alias = "restart")]
    pub fn restore<'s>(
        config: Config,
        storage: impl Fn(PartitionId) -> Option<&'s dyn Storage>,
        random: u64,
        now: Now,
    ) -> Result<Self, StorageError> {
        Self::load(config, storage, random, now, Start::Restore)
    }

    /// Starts a node from storage that may be incomplete or out of date.
    ///
    /// Each partition keeps its stored data and fetches the rest from other replicas, as described
    /// in [`Partition::recover_with`]. A partition whose storage is missing or empty fetches all of
    /// its data.
    ///
    /// # Errors
    /// Fails if the configuration is invalid or not [durable](Config::durable), or if a partition's
    /// storage is unreadable or holds invalid data.
    pub fn recover_with<'s>(
        config: Config,
        storage: impl Fn(PartitionId) -> Option<&'s dyn Storage>,
        random: u64,
        now: Now,
    ) -> Result<Self, StorageError> {
        Self::load(config, storage, random, now, Start::Recover)
    }

    /// Checks a configuration whose node may have been added after layout 0.
    fn check_first_layout(config: &Config) -> Result<(), ConfigError> {
        if !(1..=MAX_NODES).contains(&config.node.0) {
            return Err(ConfigError::UnknownNode {
                node: config.node,
                nodes: MAX_NODES,
            });
        }
        Partition::<P>::check_config(&Config {
            node: NodeId(1),
            ..config.clone()
        })
    }

    /// Reads the stored partitions, and then lets all partitions follow the layout.
    fn open_partitions<'s>(
        config: Config,
        layouts: Layouts,
        start: Start,
        storage: impl Fn(PartitionId) -> Option<&'s dyn Storage>,
        random: u64,
        now: Now,
    ) -> Result<Self, StorageError> {
        let mut partitions = BTreeMap::new();
        let reads_storage = config.durable && start != Start::Bootstrap;
        for id in config.placement().partitions().filter(|_| reads_storage) {
            if let Some(storage) = storage(id) {
                let (config, random) = of_partition(&config, id, random);
                let is_doubted = layouts.known.is_doubted;
                let stored = Partition::open(config, (start, storage), is_doubted, random, now)?;
                partitions.extend(stored.map(|partition| (id, partition)));
            }
        }
        // Partition format 6 predates layouts. A node that has whole data in only that format has
        // never stored a layout, whereas any other node without one has lost it.
        let predates_layouts = partitions.values().all(Partition::predates_layouts)
            && partitions.values().any(Partition::is_whole);
        let is_new = start == Start::Bootstrap;
        let mut node = Self::with_partitions(config, partitions, random, now);
        node.layouts = Some(Box::new(layouts));
        node.follow_layout(is_new, now);
        node.with_agent(now, |agent| agent.start(is_new || predates_layouts, now));
        Ok(node)
    }

    /// Starts each partition from storage, or recovers it from other replicas if it has no data.
    fn load<'s>(
        config: Config,
        storage: impl Fn(PartitionId) -> Option<&'s dyn Storage>,
        random: u64,
        now: Now,
        start: Start,
    ) -> Result<Self, StorageError> {
        config.check_durable()?;
        Self::start(config, random, now, |config, random| {
            if let Some(storage) = storage(config.partition)
                && let Some(partition) =
                    Partition::load(config.clone(), (start, storage), random, now)?
            {
                return Ok(partition);
            }
            Ok(Partition::recover(config, random, now)?)
        })
    }

    fn start<E: From<ConfigError>>(
        config: Config,
        random: u64,
        now: Now,
        mut start: impl FnMut(Config, u64) -> Result<Partition<P>, E>,
    ) -> Result<Self, E> {
        config.validate()?;
        let placement = config.placement();
        let mut partitions = BTreeMap::new();
        for partition in placement.partitions() {
            if config.gossip.is_none() && !placement.owners(partition).contains(&config.node) {
                continue;
            }
            let (own, random) = of_partition(&config, partition, random);
            partitions.insert(partition, start(own, random)?);
        }
        Ok(Self::with_partitions(config, partitions, random, now))
    }

    fn with_partitions(
        config: Config,
        partitions: BTreeMap<PartitionId, Partition<P>>,
        random: u64,
        now: Now,
    ) -> Self {
        let forwards = Forwards::new(random);
        Self {
            serving: Serving::new(forwards.boot_id(), config.max_kept_answers),
            forwards,
            stand_in: StandIn::new(&config, random),
            baselines: super::Baselines::default(),
            histories: Histories::new(config.placement()),
            origins: hashbrown::HashMap::default(),
            next_request: 0,
            awaited_by: None,
            leaver: None,
            outputs: Vec::new(),
            taken: Vec::new(),
            placement: config.placement(),
            layouts: None,
            waiting: Waiting::default(),
            is_watched: false,
            is_encoded: false,
            is_batching: false,
            is_hedging: false,
            window: FetchWindow::default(),
            flow: Flow::new(&config, random),
            outbox: Outbox::new(&config),
            queue: Queue::new(&config, random),
            produced: Vec::new(),
            hints: Vec::new(),
            unmanaged_plans: Vec::new(),
            now,
            partitions,
            config,
        }
    }
}

/// Returns the configuration of one partition, and a random seed of its own.
pub(super) fn of_partition(config: &Config, partition: PartitionId, random: u64) -> (Config, u64) {
    let own = Config {
        partition,
        ..config.clone()
    };
    let mixed = u64::from(partition.0 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    (own, random ^ mixed)
}
