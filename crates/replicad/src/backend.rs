//! The seam between the protocol front end and the node behind it.

pub mod explanation;
#[cfg(test)]
pub(crate) mod fake;
mod impairment;
mod membership;
pub mod verification;

use bytes::Bytes;
use crdt::Timestamp;
use replica::layout::{ApplyError, Change, Layout, LayoutStatus, Plan, PlanError};
use replica::{Level, NodeId, Placement, RequestError};
use serde::{Deserialize, Serialize};
use std::future::ready;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use crate::backend::explanation::KeyExplanation;
use crate::backend::verification::ClusterVerification;
use crate::limits::Limits;
use crate::model::store::{
    ConflictPolicy, Contents, KeyPage, Kinds, NotUpgraded, PendingAnswer, PendingSteps,
    RecordProbe, ScanError, ScannedPage, Space, StepRequest, StoreAnswer, StoreRequest,
};
use crate::telemetry::metrics::RequestMetrics;
use replica_runtime::cluster::ClusterId;
use replica_runtime::disk::SnapshotReport;

pub use crate::model::BoxFuture;
pub use impairment::Impairment;
pub(crate) use membership::{Membership, partitions_without_quorum};

/// One node as its front end sees it. No method blocks the calling thread for longer than a lock of
/// bounded duration.
pub trait Backend: Send + Sync + 'static {
    /// Hands a request to the node.
    ///
    /// A node that owns the key MUST start requests in the order of the calls: a write submitted after
    /// another one wins over it, and a read submitted after a write sees it or something newer. Requests
    /// that are forwarded may overtake each other.
    fn submit(&self, request: StoreRequest) -> PendingAnswer;

    /// Submits a request for a string like [`submit`](Self::submit), and also finds out whether
    /// the key has no record. The default implementation never reports to the probe.
    fn submit_probing(&self, request: StoreRequest, probe: RecordProbe) -> PendingAnswer {
        let _ = probe;
        self.submit(request)
    }

    /// Hands a list of steps to the node, which queues it before this method returns.
    ///
    /// Steps and the requests of [`submit`](Self::submit) share one queue. A replica of the key
    /// executes its lists of steps in the order of the calls. A request of `submit` can overtake
    /// steps that are still reading, and a read can see steps that were submitted after it.
    ///
    /// Steps fail until the cluster [is upgraded](Self::is_upgraded).
    fn submit_steps(&self, request: StepRequest) -> PendingSteps {
        let _ = request;
        Box::pin(ready(Err(NotUpgraded::default().into())))
    }

    /// Returns whether this node knows that no node runs version 0.1.0. Once it does, it always
    /// will.
    fn is_upgraded(&self) -> bool {
        self.check_upgraded().is_ok()
    }

    /// Checks that the cluster [is upgraded](Self::is_upgraded).
    ///
    /// # Errors
    /// Names the nodes that are old, or whose version is unknown.
    fn check_upgraded(&self) -> Result<(), NotUpgraded> {
        Err(NotUpgraded::default())
    }

    /// Answers a read at level `One` at once, if what is durable in the local replica is enough. `None` says
    /// nothing but that the request is to be submitted. Whoever has submitted others and not been answered
    /// submits: this is not in their order.
    fn read_here(&self, request: &StoreRequest) -> Option<StoreAnswer> {
        let _ = request;
        None
    }

    /// Returns the placement of layout 0. It maps keys to partitions in every layout, but the
    /// current replicas of a partition are in [`layout`](Self::layout).
    fn placement(&self, space: Space) -> Placement;

    /// Returns whether the node is a replica of every key, so that requests start in the order in
    /// which they are submitted. A layout change can change the result.
    fn owns_everything(&self) -> bool;

    /// Returns whether the node is a replica of a key in the current layout.
    fn owns(&self, key: &Bytes) -> bool {
        let _ = key;
        self.owns_everything()
    }

    /// Whether the node belongs to a cluster. Before, it holds nothing and refuses all requests.
    fn has_cluster(&self) -> bool {
        true
    }

    /// The id of its cluster, if it knows one.
    fn cluster(&self) -> Option<ClusterId> {
        None
    }

    /// What the strings of the store do with concurrent writes.
    fn conflict(&self) -> ConflictPolicy;

    /// Whether the local replica shows a key in a space. Asks nobody, and may lag; false of a key that the
    /// node does not own.
    fn peek(&self, space: Space, key: &Bytes) -> bool;

    /// What the local replica shows of a key in both spaces. Asks nobody, and may lag; nothing of a key that the
    /// node does not own. A node that cannot tell a counter from a set says that it is both.
    fn contents(&self, key: &Bytes) -> Contents {
        let is_typed = self.peek(Space::Types, key);
        Contents {
            string: self.peek(Space::Strings, key),
            counter: is_typed,
            set: is_typed,
        }
    }

    /// Returns what the local replica holds under a key like [`contents`](Self::contents),
    /// including a hash. An expired key holds nothing.
    fn kinds(&self, key: &Bytes) -> Kinds {
        self.contents(key).into()
    }

    /// What the node knows of a key in each space: the local replica and what
    /// is known of others, without asking them.
    ///
    /// # Errors
    ///
    /// If the node has failed.
    fn explain(&self, key: Bytes) -> BoxFuture<Result<Vec<KeyExplanation>, RequestError>>;

    /// Up to `limit` keys of the local replica that hold something in either space, in key order,
    /// strictly after `after`. There may be fewer, or none, and more behind them.
    ///
    /// # Errors
    ///
    /// If the node has failed or is recovering.
    fn scan(
        &self,
        after: Option<Bytes>,
        limit: usize,
    ) -> BoxFuture<Result<ScannedPage, RequestError>>;

    /// Returns a page of keys like [`scan`](Self::scan), including the keys of hashes. Expired keys
    /// are left out.
    ///
    /// # Errors
    ///
    /// If the node has failed or is recovering.
    fn scan_kinds(
        &self,
        after: Option<Bytes>,
        limit: usize,
    ) -> BoxFuture<Result<KeyPage, RequestError>> {
        let page = self.scan(after, limit);
        Box::pin(async { page.await.map(KeyPage::from) })
    }

    /// Returns a page like [`scan_kinds`](Self::scan_kinds) of the whole cluster, from as many
    /// replicas of each partition as a read at `level` needs. A key on which those replicas disagree
    /// has empty [`Kinds`], and only a read can tell whether it exists.
    ///
    /// # Errors
    /// If the page would not cover every partition.
    fn scan_cluster(
        &self,
        after: Option<Bytes>,
        limit: usize,
        level: Level,
    ) -> BoxFuture<Result<KeyPage, ScanError>> {
        let _ = level;
        let page = self
            .owns_everything()
            .then(|| self.scan_kinds(after, limit));
        Box::pin(async { Ok(page.ok_or(ScanError::LocalOnly)?.await?) })
    }

    /// How many keys of the local replica hold something. A key that is in both spaces may count twice.
    ///
    /// # Errors
    ///
    /// If the node has failed or is recovering.
    fn key_count(&self) -> Result<usize, RequestError>;

    /// Returns how many keys of the local replica have a deadline. The default is 0.
    fn expiring_count(&self) -> usize {
        0
    }

    /// What the node says about itself. A failed node answers too.
    fn info(&self) -> NodeInfo;

    /// Returns whether the node has failed, and therefore executes no request.
    fn has_failed(&self) -> bool {
        self.info().state == NodeState::Failed
    }

    /// Returns the conditions under which the node is rejecting writes.
    fn impairments(&self) -> Vec<Impairment> {
        Vec::new()
    }

    /// Returns the limits that are fixed while the node runs.
    fn limits(&self) -> &Limits;

    /// Returns the size limit of a set or hash under the current layout. The default
    /// implementation has no limit.
    fn max_collection_bytes(&self) -> usize {
        usize::MAX
    }

    /// Where the front end counts what it does. What is counted here is not shown to anybody.
    fn metrics(&self) -> Arc<RequestMetrics> {
        Arc::default()
    }

    /// What every node of the cluster holds and lacks. Answered through failed nodes too.
    fn status(&self) -> BoxFuture<Result<ClusterStatus, AdminError>>;

    /// Compares what the owners of each partition hold. With `stores` every node reads every entry of its
    /// store too, which takes a while.
    fn verify(&self, stores: bool) -> BoxFuture<Result<ClusterVerification, AdminError>>;

    /// Copies the store of this node to a new directory on its machine.
    fn snapshot(&self, to: PathBuf) -> BoxFuture<Result<SnapshotReport, AdminError>>;

    /// An operator's word that the cluster is new and has never held data: it begins, with all of its
    /// nodes. Complete when this node has begun; the answer is the id of the cluster.
    fn bootstrap(&self) -> BoxFuture<Result<String, AdminError>> {
        Box::pin(ready(Err(AdminError::Other(BOOTSTRAPS_ITSELF.into()))))
    }

    /// Has every node refuse writes at or below a timestamp from now on, so that what was deleted up to it can be
    /// forgotten. Only where the caller's timestamps decide.
    fn raise_horizon(&self, horizon: Timestamp) -> BoxFuture<Result<HorizonReport, AdminError>> {
        let _ = horizon;
        Box::pin(ready(Err(AdminError::NoHorizon)))
    }

    /// Returns the latest layout that this node knows.
    ///
    /// # Errors
    /// Fails if the node has not joined a cluster yet, or has failed.
    fn layout(&self) -> Result<Arc<Layout>, AdminError> {
        Err(ApplyError::Fixed.into())
    }

    /// Returns the progress of the running layout change, as far as this node has heard of it.
    fn layout_status(&self) -> BoxFuture<Result<LayoutStatus, AdminError>> {
        Box::pin(ready(Err(ApplyError::Fixed.into())))
    }

    /// Plans a change of the layout, and changes nothing.
    ///
    /// The plan also records the address of each member that has none in the layout. An added node
    /// needs no address in `change` if it is connected to this node.
    ///
    /// # Errors
    /// Fails if the change is impossible or unsafe, or if the address of an added node is unknown.
    fn plan_layout(&self, change: Change) -> Result<Plan, AdminError> {
        Ok(self.layout()?.plan(&change)?)
    }

    /// Asks the cluster to agree on a plan, and returns the version of the new layout. The nodes
    /// then carry out the change on their own.
    fn apply_layout(&self, plan: Plan) -> BoxFuture<Result<u32, AdminError>> {
        let _ = plan;
        Box::pin(ready(Err(ApplyError::Fixed.into())))
    }

    /// Takes a node down: it loses its data and answers nothing. Complete when the node is down.
    fn fail(&self, node: NodeId) -> BoxFuture<Result<(), AdminError>>;

    /// Brings a failed node back, empty. Complete when it has started to recover; it serves once its
    /// state is [`NodeState::Up`]. `accept_loss` lets it start with fewer reconciled nodes than are
    /// needed to be sure that nothing acknowledged is lost.
    fn recover(&self, node: NodeId, accept_loss: bool) -> BoxFuture<Result<(), AdminError>>;
}

/// Which nodes refuse writes at or below a horizon.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HorizonReport {
    /// The horizon that was asked for; a node may have had a later one.
    #[serde(serialize_with = "as_number")]
    pub horizon: Timestamp,
    /// The nodes that have it.
    pub raised: Vec<NodeId>,
    /// Those that did not answer. Until they have it too nothing is forgotten.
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
    /// It serves.
    Up,
    /// It is down and holds nothing.
    Failed,
    /// It came back empty and is catching up; it serves nothing yet.
    Recovering,
    /// It belongs to no cluster yet: it waits for `replicad bootstrap`, or for a node that knows one.
    Waiting,
    /// It does not answer the node that was asked.
    Unreachable,
}

impl NodeState {
    /// The word used in `INFO` and `REPLICAD STATUS`.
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

/// What one node says about itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeInfo {
    /// The node asked.
    pub node: NodeId,
    /// The port on which the node accepts client connections.
    pub port: u16,
    /// Whether it serves.
    pub state: NodeState,
    /// Keys of its replica that hold a value.
    pub keys: usize,
    /// Nodes of the cluster.
    pub nodes: usize,
    /// Nodes that hold a write before it is acknowledged.
    pub write_quorum: usize,
    /// Nodes that a read joins.
    pub read_quorum: usize,
    /// Time since the node was started.
    pub uptime: Duration,
}

/// What `REPLICAD STATUS` answers, as JSON.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterStatus {
    /// The version of the program that answers.
    pub version: String,
    /// Where the nodes keep their stores.
    pub data_dir: String,
    /// Nodes that hold a write before it is acknowledged.
    pub write_quorum: usize,
    /// Nodes that a read joins.
    pub read_quorum: usize,
    /// Nodes that hold each key.
    pub replication_factor: u32,
    /// Parts of the key space, each with nodes of its own.
    pub partitions: u32,
    /// Every node, in the order of their ids.
    pub nodes: Vec<NodeStatus>,
}

/// What one node holds and lacks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeStatus {
    /// The node.
    pub node: NodeId,
    /// Its address for clients, as `host:port`.
    pub address: String,
    /// Whether it serves.
    pub state: NodeState,
    /// Its current incarnation.
    pub incarnation: String,
    /// Keys that hold a value.
    pub keys: usize,
    /// Keys of which only the deletion is kept.
    pub tombstones: usize,
    /// Its causal context, as `<1:500, 2:20>`. If the node is rejecting writes, the text ends with
    /// the reasons; [`impairments`](Self::impairments) returns them. A
    /// [pending upgrade](Self::is_upgrade_pending) and the [membership](Self::membership) are noted
    /// before them.
    pub context: String,
    /// Exceptions in its knowledge.
    pub exceptions: usize,
    /// Entries in its log of recent events.
    pub log_entries: usize,
    /// How many events it lacks of what each other node last showed to know. Empty when it lacks none.
    pub lacks: Vec<Lack>,
    /// Nodes that know the same and hold something else, by its latest audit: they or it are damaged.
    #[serde(default)]
    pub disagreeing: Vec<NodeId>,
    /// Checksum of its contents in hexadecimal; equal contents give equal checksums. `None` if it
    /// holds nothing because it has failed.
    pub checksum: Option<String>,
}

/// Events that one node has shown to know and another lacks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lack {
    /// The node that knows them.
    pub from: NodeId,
    /// How many are.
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
        /// Nodes of the cluster.
        nodes: usize,
    },
    /// The node to be taken down is down.
    #[error("{0} has already failed")]
    AlreadyFailed(NodeId),
    /// The node to be recovered is not down.
    #[error("{0} has not failed")]
    NotFailed(NodeId),
    /// Too few nodes are reconciled for the recovered one to be sure of every acknowledged write.
    #[error(
        "{node} needs {needed} caught-up nodes to recover from but has {reconciled}; recover the \
         other nodes first, or accept the loss of writes that only they held: `replicad node \
         recover {} --accept-loss`",
        .node.0
    )]
    TooFewReconciled {
        /// The node to be recovered.
        node: NodeId,
        /// Nodes that are up and reconciled.
        reconciled: usize,
        /// Nodes that must be.
        needed: usize,
    },
    /// There is a cluster already.
    #[error(
        "the node already belongs to cluster {cluster}, which may hold data; nothing was changed"
    )]
    HasCluster {
        /// The id of the cluster.
        cluster: String,
    },
    /// A new cluster has not begun yet, because it begins with all of its nodes: the numbers of those that cannot be reached.
    #[error(
        "bootstrap needs all nodes, but nodes {0:?} are unreachable from this node (see its log \
         for the cause); the cluster will start automatically once all nodes are reachable"
    )]
    NodesMissing(Vec<u32>),
    /// The store orders writes by clocks of its own.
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
    /// Anything else, in words.
    #[error("{0}")]
    Other(String),
}

/// The reply to `BOOTSTRAP` in a cluster that runs in one process.
pub(crate) const BOOTSTRAPS_ITSELF: &str =
    "this cluster runs in a single process and bootstraps itself; BOOTSTRAP is not needed";
