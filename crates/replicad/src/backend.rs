//! The interface between the Redis front end and a node, and the reports that a node returns.

pub mod explanation;
#[cfg(test)]
pub(crate) mod fake;
mod impairment;
mod membership;
pub mod verification;

use bytes::Bytes;
use crdt::Timestamp;
use replica::api::Placement;
use replica::layout::{ApplyError, Change, Layout, LayoutStatus, Plan, PlanError};
use replica::{Level, NodeId, RequestError};
use serde::{Deserialize, Serialize};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use crate::backend::explanation::KeyExplanation;
use crate::backend::verification::ClusterVerification;
use crate::limits::Limits;
use crate::locks::Locks;
use crate::model::store::{
    ConflictPolicy, KeyPage, Kinds, PendingAnswer, PendingSteps, RecordProbe, ScanError, Space,
    StepRequest, StoreAnswer, StoreRequest,
};
use crate::telemetry::metrics::RequestMetrics;
use replica_runtime::cluster::ClusterId;
use replica_runtime::disk::SnapshotReport;

pub use crate::model::BoxFuture;
pub use impairment::Impairment;
pub use membership::Membership;
pub(crate) use membership::{partitions_by_node, partitions_without_quorum};

/// The operations that the Redis front end needs from one node.
///
/// A method may take a short lock, but must not otherwise block the calling thread.
pub trait Backend: Send + Sync + 'static {
    /// Queues a read or write of one key, and returns the channel on which the reply arrives.
    ///
    /// A replica of the key MUST start requests in the order of the calls: a later write wins over
    /// an earlier one, and a later read sees that write or a newer one. Requests that the node
    /// forwards to a replica may overtake each other.
    ///
    /// With a `probe`, a request for a string also checks whether the key holds a counter, set or
    /// hash. If the node establishes that it holds none, the node records that in `probe`, so the
    /// caller need not read the other keyspace.
    fn submit(&self, request: StoreRequest, probe: Option<RecordProbe>) -> PendingAnswer;

    /// Queues a list of steps, which are operations on one key that execute together. The list is
    /// in the queue when this method returns.
    ///
    /// Steps and the requests of [`submit`](Self::submit) share one queue. A replica of the key
    /// executes its lists of steps in the order of the calls. The order has two exceptions. A
    /// request of `submit` can overtake earlier steps that are still reading the key from other
    /// replicas, and a read can see the effect of steps that were submitted after it.
    fn submit_steps(&self, request: StepRequest) -> PendingSteps;

    /// Returns the locks on keys.
    fn locks(&self) -> &Locks;

    /// Executes a read at level `One` immediately, if the durable state of the local replica can
    /// satisfy it. After `None`, the caller must [`submit`](Self::submit) the request.
    ///
    /// This read bypasses the queue. Do not use it while earlier requests of the same client are in
    /// flight.
    fn read_here(&self, request: &StoreRequest) -> Option<StoreAnswer>;

    /// Returns the placement with which the cluster was created. Its mapping from keys to
    /// partitions never changes. For the current replicas of a partition, use
    /// [`layout`](Self::layout).
    fn placement(&self, space: Space) -> Placement;

    /// Returns whether the node is a replica of every key, so that requests start in the order in
    /// which they are submitted. A layout change can change the result.
    fn owns_everything(&self) -> bool;

    /// Returns whether the node is a replica of a key in the current layout.
    fn owns(&self, key: &Bytes) -> bool;

    /// Returns whether the node belongs to a cluster. Until then, the node has no data and rejects
    /// all requests.
    fn has_cluster(&self) -> bool;

    /// Returns the ID of the node's cluster, if the node knows it.
    fn cluster(&self) -> Option<ClusterId>;

    /// Returns how concurrent writes to a string are resolved.
    fn conflict(&self) -> ConflictPolicy;

    /// Returns whether the local replica has a value for `key` in one keyspace.
    ///
    /// No other node is contacted, so the result may be stale. It is `false` if this node is not a
    /// replica of the key.
    fn peek(&self, space: Space, key: &Bytes) -> bool;

    /// Returns what the local replica holds under a key. An expired key holds nothing.
    ///
    /// No other node is contacted, so the result may be stale. It is empty if this node is not a
    /// replica of the key.
    fn kinds(&self, key: &Bytes) -> Kinds;

    /// Returns the replication metadata of `key` in each keyspace, without contacting other nodes.
    ///
    /// # Errors
    ///
    /// If the node has failed.
    fn explain(&self, key: Bytes) -> BoxFuture<Result<Vec<KeyExplanation>, RequestError>>;

    /// Lists up to `limit` keys that have a value in the local replica, in ascending order and
    /// strictly after `after`. A short or empty page need not be the last page.
    ///
    /// # Errors
    ///
    /// If the node has failed or is recovering.
    fn scan(&self, after: Option<Bytes>, limit: usize) -> BoxFuture<Result<KeyPage, RequestError>>;

    /// Returns a page of keys like [`scan`](Self::scan), but for the whole cluster. For
    /// each partition, it asks as many replicas as a read at `level` needs. A key on which those
    /// replicas disagree has empty [`Kinds`], and only a read can tell whether it exists.
    ///
    /// # Errors
    /// If the page would not cover every partition.
    fn scan_cluster(
        &self,
        after: Option<Bytes>,
        limit: usize,
        level: Level,
    ) -> BoxFuture<Result<KeyPage, ScanError>>;

    /// Returns how many keys have a value in the local replica. A key that is in both keyspaces may
    /// count twice.
    ///
    /// # Errors
    ///
    /// If the node has failed or is recovering.
    fn key_count(&self) -> Result<usize, RequestError>;

    /// Returns how many keys of the local replica have a deadline.
    fn expiring_count(&self) -> usize;

    /// Returns whether more requests wait than the node can start soon. The server then stops
    /// reading from connections with many commands in flight.
    fn is_overloaded(&self) -> bool;

    /// Returns the status of the node's partitions in both keyspaces.
    fn partition_statuses(&self) -> Vec<replica::protocol::Status>;

    /// Returns the node's data for the `INFO` command, even if the node has failed.
    fn info(&self) -> NodeInfo;

    /// Returns whether the node has failed, and therefore executes no request.
    fn has_failed(&self) -> bool;

    /// Returns the conditions under which the node is rejecting writes.
    fn impairments(&self) -> Vec<Impairment>;

    /// Returns the limits that are fixed while the node runs.
    fn limits(&self) -> &Limits;

    /// Returns the size limit of a set or hash under the current layout.
    fn max_collection_bytes(&self) -> usize;

    /// Returns the metrics in which the front end counts commands and connections.
    fn metrics(&self) -> Arc<RequestMetrics>;

    /// Collects the status of every node in the cluster, even if this node has failed.
    fn status(&self) -> BoxFuture<Result<ClusterStatus, AdminError>>;

    /// Compares the checksums of each partition's replicas. If `stores` is true, every node also
    /// reads its whole store to check for corruption, which is slow.
    fn verify(&self, stores: bool) -> BoxFuture<Result<ClusterVerification, AdminError>>;

    /// Copies the store of this node to a new directory on its machine.
    fn snapshot(&self, to: PathBuf) -> BoxFuture<Result<SnapshotReport, AdminError>>;

    /// Creates a new, empty cluster from all configured nodes, and returns its ID once this node
    /// has started. Call this only if the cluster has never held data.
    fn bootstrap(&self) -> BoxFuture<Result<String, AdminError>>;

    /// Raises the horizon: from now on, every node rejects writes whose timestamp is at or below
    /// `horizon`. The nodes can then purge the tombstones up to that timestamp.
    ///
    /// Only a store with client-supplied timestamps supports this.
    fn raise_horizon(&self, horizon: Timestamp) -> BoxFuture<Result<HorizonReport, AdminError>>;

    /// Returns the latest layout that this node knows.
    ///
    /// # Errors
    /// Fails if the node has not joined a cluster yet, or has failed.
    fn layout(&self) -> Result<Arc<Layout>, AdminError>;

    /// Returns the progress of the running layout change, as far as this node has heard of it.
    fn layout_status(&self) -> BoxFuture<Result<LayoutStatus, AdminError>>;

    /// Plans a change of the layout, and changes nothing.
    ///
    /// The plan also records the address of each member that has none in the layout. An added node
    /// needs no address in `change` if it is connected to this node.
    ///
    /// # Errors
    /// Fails if the change is impossible or unsafe, or if the address of an added node is unknown.
    fn plan_layout(&self, change: Change) -> Result<Plan, AdminError>;

    /// Asks the cluster to agree on a plan, and returns the version of the new layout. The nodes
    /// then carry out the change on their own.
    fn apply_layout(&self, plan: Plan) -> BoxFuture<Result<u32, AdminError>>;

    /// Simulates the loss of a node: stops the node and deletes its data. The future completes when
    /// the node is down.
    fn fail(&self, node: NodeId) -> BoxFuture<Result<(), AdminError>>;

    /// Restarts a failed node without data. The future completes when recovery has started. The
    /// node serves requests once its state is [`NodeState::Up`].
    ///
    /// With `accept_loss`, the node recovers even if too few replicas are caught up. Acknowledged
    /// writes may then be lost.
    fn recover(&self, node: NodeId, accept_loss: bool) -> BoxFuture<Result<(), AdminError>>;
}

/// The result of [`Backend::raise_horizon`]: which nodes now reject writes at or below a timestamp.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HorizonReport {
    /// The requested garbage-collection watermark (the *horizon*). A node whose watermark was
    /// already higher keeps its own.
    #[serde(serialize_with = "as_number")]
    pub horizon: Timestamp,
    /// The nodes that confirmed the horizon.
    pub raised: Vec<NodeId>,
    /// The nodes that did not confirm the new garbage-collection watermark. A tombstone is purged
    /// only once every replica of its key has a watermark at or above the tombstone's timestamp.
    pub silent: Vec<NodeId>,
}

/// Keeps the field a JSON number. `Timestamp` itself is written as a string above 2^53.
fn as_number<S: serde::Serializer>(time: &Timestamp, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_u64(time.0)
}

/// Whether a node serves its clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum NodeState {
    /// The node serves requests.
    Up,
    /// The node was taken down, has stopped, or has lost its storage. It rejects all requests.
    Failed,
    /// The node is catching up with other replicas, and does not serve requests yet.
    Recovering,
    /// The node is loading its store, or belongs to no cluster yet. Without a cluster, it waits for
    /// `replicad bootstrap` or for a connection from a member.
    Waiting,
    /// The node did not reply to the node that collected the report.
    Unreachable,
}

impl NodeState {
    /// Returns the name of the state in `INFO` and `REPLICAD STATUS`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Up => "up",
            Self::Failed => "failed",
            Self::Recovering => "recovering",
            Self::Waiting => "waiting",
            Self::Unreachable => "unreachable",
        }
    }
}

/// The data that one node reports in reply to `INFO`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeInfo {
    /// The ID of the node.
    pub node: NodeId,
    /// The port on which the node accepts client connections.
    pub port: u16,
    /// Whether the node serves requests.
    pub state: NodeState,
    /// The number of keys that have a value on this node.
    pub keys: usize,
    /// The number of nodes in the cluster.
    pub nodes: usize,
    /// The number of replicas that must acknowledge a write at level `QUORUM`.
    pub write_quorum: usize,
    /// The number of replicas that must reply to a read at level `QUORUM`.
    pub read_quorum: usize,
    /// Time since the node was started.
    pub uptime: Duration,
}

/// A cluster's replication settings and the status of each node.
///
/// One node collects this report by querying the others. The command `REPLICAD STATUS` returns it
/// as JSON.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterStatus {
    /// The `replicad` version of the node that collected the report.
    pub version: String,
    /// The data directory of the process that collected the report.
    pub data_dir: String,
    /// The number of replicas that must acknowledge a write at level `QUORUM`.
    pub write_quorum: usize,
    /// The number of replicas that must reply to a read at level `QUORUM`.
    pub read_quorum: usize,
    /// The number of replicas of each key.
    pub replication_factor: u32,
    /// The number of partitions into which the keys are divided. Each has its own set of replicas.
    pub partitions: u32,
    /// The status of every node, including unreachable ones, in ascending order of ID.
    pub nodes: Vec<NodeStatus>,
}

/// One node's entry in a [`ClusterStatus`]: its state, its amount of data and its replication lag.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeStatus {
    /// The ID of the node.
    pub node: NodeId,
    /// The address at which clients reach the node, as `host:port`.
    pub address: String,
    /// Whether the node serves requests.
    pub state: NodeState,
    /// The replica ID under which the node issues writes. It changes when the node loses data.
    pub incarnation: String,
    /// The number of keys that have a value on the node.
    pub keys: usize,
    /// The number of deleted keys that are still stored as tombstones.
    pub tombstones: usize,
    /// A description of the writes that the node has seen. With one partition, it is the causal
    /// context, such as `<1:500, 2:20>`: writes 1 to 500 of replica 1 and 1 to 20 of replica 2.
    /// With more partitions, it is a count of the writes.
    ///
    /// Notes for operators may follow, each after a semicolon. They repeat
    /// [`membership`](Self::membership) and [`impairments`](Self::impairments).
    pub context: String,
    /// The number of key ranges that need their own causal context, summed over the node's
    /// partitions. For such a range, the node has seen writes that are not yet in the causal
    /// context common to all keys of the partition.
    pub exceptions: usize,
    /// The number of recent writes in the node's replication logs.
    pub log_entries: usize,
    /// The writes that each peer has reported and the node has not received. The list is empty if
    /// the node is caught up.
    pub lacks: Vec<Lack>,
    /// The peers that had seen the same writes but had different data in the latest checksum
    /// comparison. Either such a peer or this node is corrupt.
    pub disagreeing: Vec<NodeId>,
    /// A hexadecimal checksum of the node's data. Nodes with equal data have equal checksums. It is
    /// `None` if the node is not running or did not reply.
    pub checksum: Option<String>,
    /// The node's place in the layout, or `None` if the node has not reported it.
    pub membership: Option<Membership>,
    /// The conditions under which the node is rejecting writes.
    pub impairments: Vec<Impairment>,
    /// Why the node that was asked cannot connect to this node, if it knows.
    pub trouble: Option<String>,
}

/// A node's replication lag behind one peer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lack {
    /// The peer that has the writes.
    pub from: NodeId,
    /// The number of writes that the peer has reported and the node has not received.
    pub events: u64,
}

/// Why an administrative command was refused. Nothing was changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AdminError {
    /// The cluster has no such node.
    #[error("there is no {node}; the nodes are 1 to {nodes}")]
    UnknownNode {
        /// The node named in the command.
        node: NodeId,
        /// The number of nodes in the cluster.
        nodes: usize,
    },
    /// The node to be taken down has already failed.
    #[error("{0} has already failed")]
    AlreadyFailed(NodeId),
    /// The node to be recovered is not down.
    #[error("{0} has not failed")]
    NotFailed(NodeId),
    /// Too few nodes are caught up to guarantee that recovery restores every acknowledged write.
    #[error(
        "{node} needs {needed} caught-up nodes to recover from but has {reconciled}; recover the \
         other nodes first, or accept the loss of writes that only they held: `replicad node \
         recover {} --accept-loss`",
        .node.0
    )]
    TooFewReconciled {
        /// The node to be recovered.
        node: NodeId,
        /// The number of nodes that are up and caught up.
        reconciled: usize,
        /// The number of such nodes that recovery needs.
        needed: usize,
    },
    /// A bootstrap was requested, but the node already belongs to a cluster.
    #[error(
        "the node already belongs to cluster {cluster}, which may hold data; nothing was changed"
    )]
    HasCluster {
        /// The id of the cluster.
        cluster: String,
    },
    /// A bootstrap needs all nodes, and the nodes with these IDs are unreachable.
    #[error(
        "bootstrap needs all nodes, but nodes {0:?} are unreachable from this node (see its log \
         for the cause); the cluster will start automatically once all nodes are reachable"
    )]
    NodesMissing(Vec<u32>),
    /// A horizon was requested, but the store does not use client-supplied timestamps.
    #[error(
        "a horizon can only be set in a store that uses client-supplied timestamps \
         (store.conflict = caller)"
    )]
    NoHorizon,
    /// A layout change is impossible or unsafe.
    #[error(transparent)]
    Plan(#[from] PlanError),
    /// A plan was not applied. After [`ApplyError::OutcomeUnknown`] it may still take effect.
    #[error(transparent)]
    Apply(#[from] ApplyError),
    /// A plan adds a node whose address is unknown.
    #[error(
        "the address of {node} is unknown: start that node with --join and plan through a member, \
         or give its peer address as in {}=HOST:PORT",
        .node.0
    )]
    NoAddress {
        /// The added node.
        node: NodeId,
    },
    /// Another failure, which the message describes.
    #[error("{0}")]
    Other(String),
}

/// The reply to `BOOTSTRAP` in a cluster that runs in one process.
pub(crate) const BOOTSTRAPS_ITSELF: &str =
    "this cluster runs in a single process and bootstraps itself; BOOTSTRAP is not needed";
