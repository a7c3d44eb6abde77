//! The in-process cluster. See [`Cluster`] for its threading model and fault injection.

#![expect(
    clippy::disallowed_types,
    reason = "a driver: it holds the locks, the clock and the randomness that the core is passed"
)]

mod agreement;
mod background;
mod builder;
mod engine;
mod handle;
mod latency;
mod layouts;
mod links;
mod machine;
mod reads;
mod requests;
mod shard;
mod stand_ins;
mod subscription;
mod topology;
mod waiting;
mod writes;

pub use builder::{ClusterBuilder, ClusterError};
pub use handle::NodeHandle;
pub use subscription::{Subscription, SubscriptionError};

use std::sync::Arc;
use std::time::Duration;

use crate::driver::threading::{JoinHandle, Moment};
use engine::Engine;
use replica_proto::api::{Config, Lww, NodeId, Placement, Policy};
use replica_proto::protocol::{Partition, State, Status};

/// A cluster whose nodes all run in this process and keep their data in memory.
///
/// Initially, every node serves requests and holds no data. Cloning a `Cluster` creates another
/// handle to the same nodes. The nodes stop when the last `Cluster` or [`NodeHandle`] is dropped.
///
/// # Threading
///
/// A request runs on the calling thread. That thread also delivers the resulting messages by direct
/// calls, holding one node's lock at a time. If a node's lock is busy, the thread queues the
/// message for that node instead of waiting. A slow node therefore does not delay a request that
/// can reach its quorum without that node. One background thread handles timeouts, anti-entropy and
/// state transfers to recovering nodes.
///
/// Each partition on each node has its own lock, and the default is one partition. Reads share the
/// lock while the replicas agree and the network has no faults. If several threads write, configure
/// about ten partitions per thread:
///
/// ```
/// use replica::Cluster;
///
/// let cluster = Cluster::builder(3).configure(|config| config.partitions = 32).build()?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// # Changing the cluster
///
/// [`plan`](Cluster::plan) and [`apply`](Cluster::apply) add, remove and replace nodes, and change
/// the replication factor and the quorums, while the cluster serves.
///
/// # Fault injection
///
/// | Fault | Are the nodes notified? | A request that cannot reach a quorum |
/// |---|---|---|
/// | [`stop`](Cluster::stop), [`fail`](Cluster::fail), [`partition`](Cluster::partition) | yes | fails immediately |
/// | [`cut`](Cluster::cut) | no | fails when it times out |
/// | [`set_loss`](Cluster::set_loss) | no | fails when it times out |
///
/// ```
/// use replica::{Cluster, Command, Level, NodeId, Request};
///
/// let cluster = Cluster::new(3)?;
/// let put = Command::put("k".into(), "v".into());
/// cluster.node(NodeId(1)).execute(Request::new(put, Level::Quorum))?;
/// cluster.fail(NodeId(1));
/// let get = Request::new(Command::get("k".into()), Level::Quorum);
/// let read = cluster.node(NodeId(2)).execute(get)?;
/// assert_eq!(read.value(), Some(&"v".into()));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug)]
pub struct Cluster<P: Policy = Lww> {
    inner: Arc<Inner<P>>,
}

/// The engine with the thread that works for it.
#[derive(Debug)]
struct Inner<P: Policy> {
    engine: Arc<Engine<P>>,
    background: Option<JoinHandle<()>>,
}

/// The reason why a node's recovery could not be started. Nothing was changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RecoverError {
    /// The node is up, so it needs no recovery.
    #[error("{0} has not failed")]
    NotFailed(NodeId),
    /// The node is already recovering.
    #[error(
        "{0} is already recovering; if too few other replicas still have their data, call \
         `Cluster::recover_accepting_loss`"
    )]
    Recovering(NodeId),
    /// Too few other replicas are up and caught up to guarantee that the node recovers every
    /// acknowledged write.
    #[error(
        "cannot recover {node}: it needs {needed} other replicas that are up and caught up, but \
         there are {reconciled}; restart any stopped replicas first, and let recovering ones \
         finish. If too many have lost their data, call `Cluster::recover_accepting_loss`, which \
         gives up the writes that only failed nodes stored. For an outage that keeps a node's \
         data, use `Cluster::stop` instead of `fail`"
    )]
    TooFewSources {
        /// The node that was to be recovered.
        node: NodeId,
        /// The number of other replicas that are up and caught up.
        reconciled: usize,
        /// The number of such replicas that recovery requires.
        needed: usize,
    },
}

/// The error returned when waiting for a node or cluster state times out.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "timed out after {} ms waiting for the node or cluster to be {what}",
    .timeout.as_millis()
)]
pub struct WaitTimeout {
    /// The state that was not reached: `up` or `settled`.
    pub what: &'static str,
    /// The timeout that expired.
    pub timeout: Duration,
}

impl Cluster {
    /// Starts a new cluster of `nodes` nodes with the default configuration.
    ///
    /// # Errors
    /// Fails if `nodes` is 0 or above [`MAX_NODES`](crate::api::MAX_NODES), or if the background
    /// thread cannot be started.
    pub fn new(nodes: u32) -> Result<Self, ClusterError> {
        Self::builder(nodes).build()
    }

    /// Returns a builder for a cluster of `nodes` nodes.
    pub fn builder(nodes: u32) -> ClusterBuilder {
        ClusterBuilder::new(nodes)
    }
}

impl<P: Policy> Cluster<P> {
    /// Returns the configuration that the nodes share. It describes layout 0.
    pub(crate) fn config(&self) -> &Config {
        &self.inner.engine.config
    }

    /// Returns the number of nodes, including failed ones, and excluding removed ones.
    pub fn node_count(&self) -> usize {
        self.layout().members().count()
    }

    /// Returns a handle to each node, including failed ones, and excluding removed ones.
    pub fn nodes(&self) -> impl Iterator<Item = NodeHandle<P>> + '_ {
        let nodes: Vec<NodeId> = self.layout().member_ids().collect();
        nodes.into_iter().map(|node| self.node(node))
    }

    /// Returns a client handle to the given node. Nodes are numbered from 1.
    ///
    /// A node that a [plan](Self::apply) has removed keeps running, and forwards all requests.
    ///
    /// # Panics
    /// Panics if the cluster has no such node.
    pub fn node(&self, node: NodeId) -> NodeHandle<P> {
        let inner = Arc::clone(&self.inner);
        let node = inner.engine.machine(node).id;
        NodeHandle { inner, node }
    }

    /// Takes a node down and keeps its data, like the crash of a server with a disk. Does nothing
    /// if the node is already down.
    ///
    /// Until [`recover`](Self::recover) restarts the node, every operation through it fails with
    /// [`RequestError::NodeFailed`](crate::RequestError::NodeFailed). Any number of nodes can stop
    /// and restart. As on a server, the [hints](crate::Level::Sloppy) that the node keeps for
    /// others are lost.
    ///
    /// ```
    /// use replica::{MajorityStore, NodeId};
    ///
    /// let store = MajorityStore::new(3)?;
    /// store.node(1).insert("sky", "blue")?;
    /// for node in 1..=3 {
    ///     store.cluster().stop(NodeId(node));
    /// }
    /// store.recover(2)?;
    /// store.recover(3)?;
    /// assert_eq!(store.node(3).get("sky")?.as_deref(), Some("blue"));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Panics
    /// Panics if the cluster has no such node.
    #[doc(alias = "outage", alias = "pause")]
    pub fn stop(&self, node: NodeId) {
        self.inner.engine.stop(node);
    }

    /// Crashes a node and erases its data, even if the node has already [stopped](Self::stop).
    ///
    /// Until the node is recovered, every operation through it fails with
    /// [`RequestError::NodeFailed`](crate::RequestError::NodeFailed).
    ///
    /// # Panics
    /// Panics if the cluster has no such node.
    #[doc(alias = "crash", alias = "kill")]
    pub fn fail(&self, node: NodeId) {
        self.inner.engine.fail(node);
    }

    /// Restarts a node that is down. The node catches up in the background.
    ///
    /// After [`stop`](Self::stop), the node has its data and goes on as before. After
    /// [`fail`](Self::fail), it is empty, and serves requests once it has all the writes of
    /// [enough other replicas](Config::sources_needed). Use [`wait_until_up`](Self::wait_until_up)
    /// to wait for that.
    ///
    /// - In gossip mode the node serves immediately. Writes that it accepts before it has
    ///   [caught up](Self::wait_until_settled) may lose to older writes.
    /// - With a write quorum of 1, acknowledged writes that only this node stored are lost, but
    ///   this method still succeeds: you need not call
    ///   [`recover_accepting_loss`](Self::recover_accepting_loss).
    /// - With a replication factor of 1, the node's
    ///   [garbage-collection watermark](Self::raise_horizon) is lost as well.
    ///
    /// # Errors
    /// Fails if the node has not failed, is already recovering, or has too few other replicas left
    /// to recover from. In the last case, [`recover_accepting_loss`](Self::recover_accepting_loss)
    /// can force the recovery.
    ///
    /// # Panics
    /// Panics if the cluster has no such node.
    pub fn recover(&self, node: NodeId) -> Result<(), RecoverError> {
        self.inner.engine.recover(node, false)
    }

    /// Restarts a failed node even if too few other replicas are left to guarantee that it recovers
    /// every acknowledged write.
    ///
    /// If the node is already recovering, this lets it finish with the replicas that are left.
    /// Writes that were stored only on failed nodes are lost. Restart any [stopped](Self::stop)
    /// replicas first: the node does not wait for them, and reads may miss their writes meanwhile.
    ///
    /// # Errors
    /// Fails if the node is neither failed nor recovering.
    ///
    /// # Panics
    /// Panics if the cluster has no such node.
    #[doc(alias = "force recovery")]
    pub fn recover_accepting_loss(&self, node: NodeId) -> Result<(), RecoverError> {
        self.inner.engine.recover(node, true)
    }

    /// Blocks until the node serves requests.
    ///
    /// # Errors
    /// Fails if the node is not serving within `timeout`.
    ///
    /// # Panics
    /// Panics if the cluster has no such node.
    pub fn wait_until_up(&self, node: NodeId, timeout: Duration) -> Result<(), WaitTimeout> {
        self.wait_until("up", timeout, |engine| {
            let states = engine.look_at_owners(node, Partition::state);
            states.is_ok_and(|states| states.iter().all(|state| *state == State::Up))
        })
    }

    /// Blocks until the cluster has converged: no layout change is running, every node that has not
    /// failed is serving, and the replicas of each key on those nodes have seen the same writes.
    ///
    /// # Errors
    /// Fails if the cluster does not converge within `timeout`, for example because writes continue
    /// or the network is partitioned.
    #[doc(alias = "converge")]
    pub fn wait_until_settled(&self, timeout: Duration) -> Result<(), WaitTimeout> {
        self.wait_until("settled", timeout, Engine::is_settled)
    }

    /// Creates a network partition between the nodes in `one` and the nodes in `other`.
    ///
    /// All messages between the two groups are dropped. The nodes are notified that the other group
    /// is unreachable.
    ///
    /// # Panics
    /// Panics if a listed node does not exist.
    pub fn partition(&self, one: &[NodeId], other: &[NodeId]) {
        self.inner.engine.partition(one, other);
    }

    /// Drops all subsequent messages from `from` to `to`, in that direction only. Neither node is
    /// notified.
    ///
    /// # Panics
    /// Panics if either node does not exist.
    pub fn cut(&self, from: NodeId, to: NodeId) {
        let engine = &self.inner.engine;
        engine
            .links
            .cut(engine.machine(from).id, engine.machine(to).id);
    }

    /// Removes all network faults created by [`partition`](Self::partition) and [`cut`](Self::cut).
    pub fn heal(&self) {
        self.inner.engine.heal();
    }

    /// Returns the status of the first partition that `node` stores.
    ///
    /// Returns `None` if the node has failed or stores no partition.
    ///
    /// # Panics
    /// Panics if the cluster has no such node.
    pub fn status(&self, node: NodeId) -> Option<Status> {
        self.statuses(node)?.into_iter().next()
    }

    /// Returns the status of each partition that `node` stores, in ascending partition order.
    ///
    /// Returns `None` if the node has failed.
    ///
    /// # Panics
    /// Panics if the cluster has no such node.
    pub fn statuses(&self, node: NodeId) -> Option<Vec<Status>> {
        let engine = &self.inner.engine;
        engine.look_at_owners(node, Partition::status).ok()
    }

    /// Raises the tombstone garbage-collection watermark (the *horizon*) on every node.
    ///
    /// This affects only a cluster that uses caller-supplied timestamps. See
    /// [`Partition::handle_horizon`].
    #[doc(alias = "watermark", alias = "gc")]
    pub fn raise_horizon(&self, horizon: crdt::Timestamp) {
        let engine = &self.inner.engine;
        for shard in engine.shards() {
            engine.input(shard, |p, now| p.handle_horizon(horizon, now));
        }
    }

    /// Returns the mapping of keys to partitions, and of partitions to the nodes that the cluster
    /// started with. The mapping ignores later [layout changes](Self::apply):
    /// [`layout`](Self::layout) returns the current replicas.
    pub fn placement(&self) -> Placement {
        self.inner.engine.placement()
    }

    /// Computes the [checksum](crate::protocol::checksum) of a node's live entries.
    ///
    /// Nodes with the same live entries have the same checksum. A failed node has the checksum of
    /// an empty node. The call takes time linear in the number of entries, and the node keeps
    /// serving meanwhile.
    ///
    /// # Panics
    /// Panics if the cluster has no such node.
    pub fn checksum(&self, node: NodeId) -> u128 {
        let engine = &self.inner.engine;
        let maps = engine.look_at_owners(node, |p| p.replica().snapshot());
        let maps = maps.into_iter().flatten();
        maps.fold(0, |sum, map| {
            sum.wrapping_add(replica_proto::protocol::checksum(&map))
        })
    }

    fn wait_until(
        &self,
        what: &'static str,
        timeout: Duration,
        is_so: impl Fn(&Engine<P>) -> bool,
    ) -> Result<(), WaitTimeout> {
        let engine = &self.inner.engine;
        let start = Moment::now();
        while !is_so(engine) {
            let left = timeout.saturating_sub(start.elapsed());
            if left.is_zero() {
                return Err(WaitTimeout { what, timeout });
            }
            engine.background.wait_for_progress(left);
        }
        Ok(())
    }
}

impl<P: Policy> Clone for Cluster<P> {
    fn clone(&self) -> Self {
        let inner = Arc::clone(&self.inner);
        Self { inner }
    }
}

impl<P: Policy> Drop for Inner<P> {
    fn drop(&mut self) {
        self.engine.background.stop();
        if let Some(thread) = self.background.take() {
            // A panic there has failed a node, and been reported by the panic hook.
            let _panicked = thread.join();
        }
    }
}

#[cfg(test)]
mod tests;
