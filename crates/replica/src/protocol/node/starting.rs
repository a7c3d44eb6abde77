//! The ways to start a node.

use std::collections::BTreeMap;

use super::{Forwards, Node, Serving};
use crate::storage::{Storage, StorageError};
use crate::{Config, ConfigError, Now, Partition, PartitionId, Policy, StandIn};

impl<P: Policy> Node<P> {
    /// Starts an empty node of a new cluster. The rules of [`Partition::bootstrap`] apply.
    ///
    /// # Errors
    /// Fails if the configuration is invalid.
    pub fn bootstrap(config: Config, random: u64, now: Now) -> Result<Self, ConfigError> {
        Self::start(config, random, |config, random| {
            Partition::bootstrap(config, random, now)
        })
    }

    /// Starts a node that has lost its data. Each partition catches up from other replicas, as
    /// described in [`Partition::recover`].
    ///
    /// # Errors
    /// Fails if the configuration is invalid.
    pub fn recover(config: Config, random: u64, now: Now) -> Result<Self, ConfigError> {
        Self::start(config, random, |config, random| {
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
        Self::load(config, storage, random, now, Partition::restore)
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
        Self::load(config, storage, random, now, Partition::recover_with)
    }

    /// Starts each partition with `load`, or recovers it from other replicas if it has no data.
    fn load<'s>(
        config: Config,
        storage: impl Fn(PartitionId) -> Option<&'s dyn Storage>,
        random: u64,
        now: Now,
        load: impl Fn(Config, &'s dyn Storage, u64, Now) -> Result<Option<Partition<P>>, StorageError>,
    ) -> Result<Self, StorageError> {
        config.check_durable()?;
        Self::start(config, random, |config, random| {
            if let Some(storage) = storage(config.partition)
                && let Some(partition) = load(config.clone(), storage, random, now)?
            {
                return Ok(partition);
            }
            Ok(Partition::recover(config, random, now)?)
        })
    }

    fn start<E: From<ConfigError>>(
        config: Config,
        random: u64,
        mut start: impl FnMut(Config, u64) -> Result<Partition<P>, E>,
    ) -> Result<Self, E> {
        config.validate()?;
        let placement = config.placement();
        let mut partitions = BTreeMap::new();
        for partition in placement.partitions() {
            if !placement.owners(partition).contains(&config.node) {
                continue;
            }
            let own = Config {
                partition,
                ..config.clone()
            };
            // Every partition has random numbers of its own.
            let random = random ^ u64::from(partition.0 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
            partitions.insert(partition, start(own, random)?);
        }
        let forwards = Forwards::new(random);
        Ok(Self {
            serving: Serving::new(forwards.life(), config.max_kept_answers),
            forwards,
            stand_in: StandIn::new(&config, random),
            origins: BTreeMap::new(),
            next_request: 0,
            awaited_by: None,
            outputs: Vec::new(),
            taken: Vec::new(),
            placement,
            partitions,
            config,
        })
    }
}
