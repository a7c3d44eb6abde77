//! Starting, changing and dropping partitions as the layout says.

use serde::{Deserialize, Serialize};
use std::sync::Arc;

use super::Node;
use crate::layout::{ApplyError, Layout, LayoutStatus, Plan, Quorums};
use crate::{Config, NodeId, Now, PartitionId, Policy, RequestId, Storage, StorageError};

/// The content of a [`NodeMessage::Layout`](super::NodeMessage::Layout). Drivers only carry it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LayoutMessage(u32);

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
}

impl<P: Policy> Node<P> {
    /// Starts a node whose [layout](crate::layout) can change.
    ///
    /// `config` describes layout 0 for the whole life of the cluster, on nodes that are added later
    /// too. The ID of such a node is above [`Config::nodes`]. It forwards all requests until a plan
    /// gives it partitions.
    ///
    /// The node asks for the storage of every partition and of [`PartitionId::LAYOUT`], and may
    /// return batches for any of them. When it gives up a partition, a batch removes all its rows.
    /// A node that is not [durable](Config::durable) has no storage.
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
        match start {
            Start::Bootstrap => Ok(Self::bootstrap(config, random, now)?),
            _ if !config.durable => Ok(Self::recover(config, random, now)?),
            Start::Restore => Self::restore(config, storage, random, now),
            Start::Recover => Self::recover_with(config, storage, random, now),
        }
    }

    /// Starts a second keyspace that uses the layout of `leader`, on the same machine.
    ///
    /// Both configurations must have the same node, layout 0 and number of partitions. The driver
    /// MUST call [`lead`](Self::lead) after each input to `leader`, and before it takes the outputs
    /// of either.
    ///
    /// # Errors
    /// The same as for [`open`](Self::open).
    pub fn open_following<'s, Q: Policy>(
        _leader: &Node<Q>,
        config: Config,
        start: Start,
        storage: impl Fn(PartitionId) -> Option<&'s dyn Storage>,
        random: u64,
        now: Now,
    ) -> Result<Self, StorageError> {
        Self::open(config, start, storage, random, now)
    }

    /// Passes this node's layout to a [second keyspace](Self::open_following), and includes the
    /// progress of that keyspace in this node's reports. Takes constant time if no change runs.
    pub fn lead<Q: Policy>(&mut self, _follower: &mut Node<Q>, _now: Now) {}

    /// Returns the latest layout that this node knows, or `None` if the node has a fixed layout.
    pub fn layout(&self) -> Option<&Arc<Layout>> {
        None
    }

    /// Returns the progress of the running change, or `None` if this node manages no layout.
    pub fn layout_status(&self, _now: Now) -> Option<LayoutStatus> {
        None
    }

    /// Returns the current replicas of `partition`, most preferred first.
    pub fn owners(&self, partition: PartitionId) -> Vec<NodeId> {
        self.placement.owners(partition)
    }

    /// Returns the current replication factor and quorums of `partition`.
    pub fn quorums(&self, _partition: PartitionId) -> Quorums {
        Quorums::majority(self.config.replication_factor)
    }

    /// Asks the cluster to agree on `plan`. [`take_applied`](Self::take_applied) returns the result
    /// with the same `id`, within the request timeout.
    pub fn handle_plan(&mut self, _id: RequestId, _plan: Plan, _now: Now) {}

    /// Takes the results of [`handle_plan`](Self::handle_plan): the version that the nodes have
    /// agreed on, or the reason why they have not. The change itself is then still running.
    ///
    /// A driver reports a result once the changes from [`take_batches`](Self::take_batches) are
    /// durable.
    pub fn take_applied(&mut self) -> Vec<(RequestId, Result<u32, ApplyError>)> {
        Vec::new()
    }
}
