//! The [`Backend`] of a node, in either kind of cluster.

use bytes::Bytes;
use crdt::Timestamp;
use replica::api::Placement;
use replica::layout::{Change, Layout, LayoutStatus, Plan};
use replica::protocol::Status;
use replica::{Config, Level, NodeId, RequestError};
use replica_runtime::cluster::ClusterId;
use replica_runtime::disk::{SnapshotReport, StoreReader};
use std::future::ready;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Semaphore;
use tokio::time;

use super::inbox::{Inbox, rejected, rejected_steps};
use super::layouts::{Owned, admin_error};
use super::options::NetworkOptions;
use super::snapshots::snapshot;
use super::verifying::compare;
use super::view::View;
use crate::backend::explanation::KeyExplanation;
use crate::backend::verification::{ClusterVerification, NodeVerification};
use crate::backend::{
    AdminError, Backend, BoxFuture, ClusterStatus, HorizonReport, Impairment, NodeInfo, NodeState,
    NodeStatus,
};
use crate::limits::Limits;
use crate::locks::Locks;
use crate::model::store::{
    ConflictPolicy, KeyPage, Kinds, NodePage, PendingAnswer, PendingSteps, RecordProbe, ScanError,
    Space, StepError, StepRequest, StoreAnswer, StoreRequest,
};
use crate::telemetry::metrics::RequestMetrics;

/// How often a scan is repeated while a partition switches to other replicas.
const SWITCH_INTERVAL: Duration = Duration::from_millis(2);

/// The result of an administrative command.
pub(super) type Admin<T> = BoxFuture<Result<T, AdminError>>;

/// A page of another node's keys, or `None` if that node does not reply.
pub(super) type PeerPage = BoxFuture<Option<Result<NodePage, RequestError>>>;

/// The operations that differ between a cluster in this process and a cluster of processes.
pub(super) trait Cluster: Send + Sync + 'static {
    /// Returns the cluster's ID, or `None` before the bootstrap.
    fn id(&self) -> Option<ClusterId>;

    /// Returns the inbox of a node in this process while it runs.
    fn inbox(&self, node: NodeId) -> Option<Arc<dyn Inbox>>;

    /// Returns the store of a node in this process while it runs.
    fn store(&self, node: NodeId) -> Option<StoreReader>;

    /// Returns the layout of a node in this process, once the node knows it.
    fn layout(&self, node: NodeId) -> Option<Arc<Layout>>;

    /// Asks another node for up to `limit` of its keys after the key `after`.
    fn page_of(self: Arc<Self>, node: NodeId, after: Option<Bytes>, limit: usize) -> PeerPage;

    fn plan(&self, change: &Change) -> Result<Plan, AdminError>;

    fn apply(self: Arc<Self>, plan: Plan) -> Admin<u32>;

    /// Collects the status of every node.
    fn statuses(self: Arc<Self>) -> BoxFuture<Vec<NodeStatus>>;

    /// Collects the checksums of every node. With `stores`, each node also reads its whole store.
    fn verifications(self: Arc<Self>, stores: bool) -> Admin<Vec<NodeVerification>>;

    fn bootstrap(self: Arc<Self>) -> Admin<String>;

    fn raise_horizon(self: Arc<Self>, horizon: Timestamp) -> Admin<HorizonReport>;

    fn fail(self: Arc<Self>, node: NodeId) -> Admin<()>;

    fn recover(self: Arc<Self>, node: NodeId, accept_loss: bool) -> Admin<()>;
}

/// One node, as its front end sees it.
#[derive(Clone)]
pub(super) struct NodeBackend {
    pub(super) cluster: Arc<dyn Cluster>,
    pub(super) options: Arc<NetworkOptions>,
    pub(super) owned: Arc<Owned>,
    pub(super) locks: Locks,
    pub(super) started: Instant,
    pub(super) metrics: Arc<RequestMetrics>,
    /// Allows one snapshot at a time, because each reads the whole store.
    pub(super) snapshotting: Arc<Semaphore>,
    /// The longest key to which a write may add data, if that is below the protocol's limit.
    pub(super) max_new_key_bytes: Option<usize>,
}

impl NodeBackend {
    pub(super) fn config(&self) -> &Config {
        &self.options.configs.strings
    }

    /// Returns the current layout, or layout 0 if the node does not know it.
    pub(super) fn layout_or_first(&self) -> Arc<Layout> {
        let layout = self.cluster.layout(self.options.node());
        layout.unwrap_or_else(|| Arc::new(Layout::first(self.config())))
    }

    fn inbox(&self) -> Result<Arc<dyn Inbox>, RequestError> {
        let inbox = self.cluster.inbox(self.options.node());
        inbox.ok_or_else(|| self.not_serving(self.state_without_inbox()))
    }

    /// Returns the inbox for a request on `key`, unless the request adds data to a key that is too
    /// long.
    fn inbox_for(&self, key: &[u8], adds_data: bool) -> Result<Arc<dyn Inbox>, RequestError> {
        let inbox = self.inbox()?;
        let size = key.len();
        match self.max_new_key_bytes {
            Some(limit) if adds_data && size > limit => {
                Err(RequestError::KeyTooLarge { size, limit })
            }
            _ => Ok(inbox),
        }
    }

    fn state(&self) -> NodeState {
        let inbox = self.cluster.inbox(self.options.node());
        inbox.map_or_else(|| self.state_without_inbox(), |inbox| inbox.state())
    }

    fn state_without_inbox(&self) -> NodeState {
        if self.has_cluster() {
            NodeState::Failed
        } else {
            NodeState::Waiting
        }
    }

    fn not_serving(&self, state: NodeState) -> RequestError {
        let node = self.options.node();
        let quorums = self.layout_or_first().quorums();
        let current = Config {
            replication_factor: quorums.replication_factor,
            write_quorum: quorums.write,
            ..self.config().clone()
        };
        match state {
            NodeState::Failed => RequestError::NodeFailed(node),
            _ => RequestError::Recovering {
                node,
                reconciled: 0,
                needed: current.sources_needed(),
            },
        }
    }

    /// Returns a page of this node's keys. Waits while one of its partitions switches.
    pub(super) fn own_page<T: Send + 'static>(
        &self,
        list: impl FnOnce(View<'_>) -> Result<T, RequestError> + Clone + Send + 'static,
    ) -> BoxFuture<Result<T, RequestError>> {
        let inbox = self.inbox();
        let stopped = RequestError::NodeFailed(self.options.node());
        let timeout = Duration::from_millis(self.config().request_timeout_ms);
        Box::pin(async move {
            let inbox = inbox?;
            let started = Instant::now();
            loop {
                let page = inbox.inspect(list.clone());
                // An actor whose disk hangs never replies.
                let late = RequestError::Deadline {
                    answered: 0,
                    needed: 1,
                    may_take_effect: false,
                };
                match time::timeout(timeout, page).await.map_err(|_| late)? {
                    Some(Err(RequestError::Moving { .. })) if started.elapsed() < timeout => {
                        time::sleep(SWITCH_INTERVAL).await;
                    }
                    Some(page) => return page,
                    None => return Err(inbox.control().disk_stall().unwrap_or(stopped)),
                }
            }
        })
    }
}

impl Backend for NodeBackend {
    fn submit(&self, request: StoreRequest, probe: Option<RecordProbe>) -> PendingAnswer {
        let adds_data = request.operation.is_write() && !request.operation.is_removal();
        let inbox = self.inbox_for(&request.key, adds_data);
        inbox.map_or_else(rejected, |inbox| inbox.submit(request, probe))
    }

    fn submit_steps(&self, request: StepRequest) -> PendingSteps {
        if request.steps.space() == Space::Strings && self.conflict() == ConflictPolicy::Siblings {
            return rejected_steps(StepError::Siblings);
        }
        match self.inbox_for(&request.key, request.steps.adds_data()) {
            Ok(inbox) => inbox.submit_steps(request, self.options.node()),
            Err(error) => rejected_steps(error),
        }
    }

    fn locks(&self) -> &Locks {
        &self.locks
    }

    fn read_here(&self, request: &StoreRequest) -> Option<StoreAnswer> {
        self.inbox().ok()?.read_here(request)
    }

    fn placement(&self, space: Space) -> Placement {
        self.options.configs.of(space).placement()
    }

    fn owns_everything(&self) -> bool {
        self.owned.is_all()
    }

    fn owns(&self, key: &Bytes) -> bool {
        self.owned.contains(key)
    }

    fn has_cluster(&self) -> bool {
        self.cluster.id().is_some()
    }

    fn cluster(&self) -> Option<ClusterId> {
        self.cluster.id()
    }

    fn conflict(&self) -> ConflictPolicy {
        self.options.conflict
    }

    fn peek(&self, space: Space, key: &Bytes) -> bool {
        self.inbox()
            .is_ok_and(|inbox| !inbox.kinds(Some(space), key).is_empty())
    }

    fn kinds(&self, key: &Bytes) -> Kinds {
        self.inbox()
            .map(|inbox| inbox.kinds(None, key))
            .unwrap_or_default()
    }

    fn explain(&self, key: Bytes) -> BoxFuture<Result<Vec<KeyExplanation>, RequestError>> {
        let inbox = self.inbox();
        let stopped = RequestError::NodeFailed(self.options.node());
        Box::pin(async move {
            let inbox = inbox?;
            let explained = inbox.inspect(move |view| view.explain(&key)).await;
            explained.ok_or_else(|| inbox.control().disk_stall().unwrap_or(stopped))
        })
    }

    fn scan(&self, after: Option<Bytes>, limit: usize) -> BoxFuture<Result<KeyPage, RequestError>> {
        self.own_page(move |view| view.scan(after.as_ref(), limit))
    }

    fn scan_cluster(
        &self,
        after: Option<Bytes>,
        limit: usize,
        level: Level,
    ) -> BoxFuture<Result<KeyPage, ScanError>> {
        Box::pin(self.clone().cluster_page(after, limit, level))
    }

    fn key_count(&self) -> Result<usize, RequestError> {
        let inbox = self.inbox()?;
        match inbox.state() {
            NodeState::Up => Ok(inbox.control().key_count()),
            state => Err(self.not_serving(state)),
        }
    }

    fn expiring_count(&self) -> usize {
        self.inbox().map_or(0, |inbox| inbox.expiring_count())
    }

    fn is_overloaded(&self) -> bool {
        self.inbox()
            .is_ok_and(|inbox| inbox.control().is_overloaded())
    }

    fn partition_statuses(&self) -> Vec<Status> {
        self.inbox()
            .map(|inbox| inbox.partition_statuses())
            .unwrap_or_default()
    }

    fn info(&self) -> NodeInfo {
        let layout = self.layout_or_first();
        NodeInfo {
            node: self.options.node(),
            port: self.options.port,
            state: self.state(),
            keys: self.inbox().map_or(0, |inbox| inbox.control().key_count()),
            nodes: layout.members().count(),
            write_quorum: layout.quorums().write as usize,
            read_quorum: layout.quorums().read as usize,
            uptime: self.started.elapsed(),
        }
    }

    fn has_failed(&self) -> bool {
        self.state() == NodeState::Failed
    }

    fn impairments(&self) -> Vec<Impairment> {
        self.inbox()
            .map(|inbox| inbox.impairments())
            .unwrap_or_default()
    }

    fn limits(&self) -> &Limits {
        &self.options.limits
    }

    fn metrics(&self) -> Arc<RequestMetrics> {
        Arc::clone(&self.metrics)
    }

    fn status(&self) -> Admin<ClusterStatus> {
        let nodes = Arc::clone(&self.cluster).statuses();
        let options = Arc::clone(&self.options);
        let quorums = self.layout_or_first().quorums();
        Box::pin(async move {
            let mut nodes = nodes.await;
            nodes.sort_by_key(|status| status.node);
            Ok(ClusterStatus {
                version: env!("CARGO_PKG_VERSION").into(),
                data_dir: options.data_dir.display().to_string(),
                write_quorum: quorums.write as usize,
                read_quorum: quorums.read as usize,
                replication_factor: quorums.replication_factor,
                partitions: options.configs.strings.partitions,
                nodes,
            })
        })
    }

    fn verify(&self, stores: bool) -> Admin<ClusterVerification> {
        let nodes = Arc::clone(&self.cluster).verifications(stores);
        let layout = self.layout_or_first();
        Box::pin(async move { Ok(compare(nodes.await?, &layout)) })
    }

    fn snapshot(&self, to: PathBuf) -> Admin<SnapshotReport> {
        Box::pin(snapshot(self.clone(), to))
    }

    fn bootstrap(&self) -> Admin<String> {
        Arc::clone(&self.cluster).bootstrap()
    }

    fn raise_horizon(&self, horizon: Timestamp) -> Admin<HorizonReport> {
        match self.options.conflict {
            ConflictPolicy::Caller => Arc::clone(&self.cluster).raise_horizon(horizon),
            _ => refused(AdminError::NoHorizon),
        }
    }

    fn max_collection_bytes(&self) -> usize {
        let configs = self.options.configs.under(&self.layout_or_first());
        let records = configs.records();
        records.max_cell_bytes.max(records.max_value_bytes)
    }

    fn layout(&self) -> Result<Arc<Layout>, AdminError> {
        let node = self.options.node();
        self.cluster.layout(node).ok_or_else(|| {
            let state = self.state().as_str();
            AdminError::Other(format!(
                "{node} does not know the layout (its state is {state}); retry, or ask another node"
            ))
        })
    }

    fn layout_status(&self) -> Admin<LayoutStatus> {
        let inbox = self.layout().and_then(|_| self.inbox().map_err(other));
        Box::pin(async move { inbox?.control().layout_status().await.map_err(admin_error) })
    }

    fn plan_layout(&self, change: Change) -> Result<Plan, AdminError> {
        self.layout()?;
        let plan = self.cluster.plan(&change)?;
        self.options.check_value_size(plan.layout())?;
        Ok(plan)
    }

    fn apply_layout(&self, plan: Plan) -> Admin<u32> {
        Arc::clone(&self.cluster).apply(plan)
    }

    fn fail(&self, node: NodeId) -> Admin<()> {
        Arc::clone(&self.cluster).fail(node)
    }

    fn recover(&self, node: NodeId, accept_loss: bool) -> Admin<()> {
        Arc::clone(&self.cluster).recover(node, accept_loss)
    }
}

pub(super) fn refused<T: Send + 'static>(error: AdminError) -> Admin<T> {
    Box::pin(ready(Err(error)))
}

/// Returns an error that consists of a message.
pub(super) fn other(reason: impl std::fmt::Display) -> AdminError {
    AdminError::Other(reason.to_string())
}
