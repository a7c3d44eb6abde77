//! A node in memory, for tests: answers at once unless told to hold its answers back.

mod state;
mod steps;

use bytes::Bytes;
use crdt::Timestamp;
use replica::api::{Floor, Placement};
use replica::layout::{ApplyError, Change, Layout, LayoutStatus, Plan, Stage};
use replica::protocol::Status;
use replica::{Config, Level, NodeId, RequestError};
use std::collections::BTreeSet;
use std::ops::Bound;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::sync::oneshot;

use crate::backend::explanation::KeyExplanation;
use crate::backend::verification::ClusterVerification;
use crate::backend::{
    AdminError, BOOTSTRAPS_ITSELF, Backend, BoxFuture, ClusterStatus, HorizonReport, Impairment,
    Lack, NodeInfo, NodeState, NodeStatus,
};
use crate::backpressure::share::{Allowance, Share};
use crate::limits::Limits;
use crate::locks::Locks;
use crate::model::policies::{RecordCell, Records, StorePolicy as _};
use crate::model::store::{
    ConflictPolicy, Executed, KeyPage, Kinds, PendingAnswer, PendingSteps, RecordProbe, ScanError,
    Space, StepError, StepRequest, StoreAnswer, StoreRequest,
};
use crate::telemetry::metrics::RequestMetrics;
use replica_runtime::cluster::ClusterId;
use replica_runtime::disk::SnapshotReport;
pub(crate) use state::{State, Typed};

type Answer = Result<StoreAnswer, RequestError>;

/// An answer that is held back, with the budgets of its request. For steps, only an error in the
/// answer counts.
type Held = (ReplyTo, Answer, Share, Allowance);

/// The client of an answer.
#[derive(Debug)]
pub(crate) enum ReplyTo {
    Operation(oneshot::Sender<Answer>),
    Steps(
        oneshot::Sender<Result<Executed, StepError>>,
        Result<Executed, StepError>,
    ),
}

/// Sends an answer, and returns whether its client still waits.
fn send((to, answer, _share, allowance): Held) -> bool {
    match to {
        ReplyTo::Operation(to) => to.send(answer.map(|it| it.within(&allowance))).is_ok(),
        ReplyTo::Steps(to, executed) => {
            let executed = answer.map_err(StepError::from).and(executed);
            to.send(executed.map(|it| it.within(&allowance))).is_ok()
        }
    }
}

/// The node. It is one of three; the other two hold nothing.
#[derive(Debug, Default)]
pub(crate) struct Fake {
    limits: Limits,
    locks: Locks,
    state: Mutex<State>,
}

impl Fake {
    /// A node with these limits.
    pub(crate) fn new(limits: Limits) -> Self {
        Self {
            limits,
            ..Self::default()
        }
    }

    /// What it holds.
    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        let mut state = self
            .state
            .lock()
            .expect("no test panics while it holds the lock");
        state.expire();
        state
    }

    /// Lets one held answer go.
    pub(crate) fn release(&self) -> bool {
        let held = self.state().held.pop_front();
        held.is_some_and(send)
    }

    fn node_status(&self, id: u32) -> NodeStatus {
        let state = self.state();
        let node = NodeId(id);
        let failed = state.failed.contains(&node);
        let recovering = id == 3 && state.recovering;
        NodeStatus {
            node,
            address: format!("127.0.0.1:{}", 7000 + id),
            state: match (failed, recovering) {
                (true, _) => NodeState::Failed,
                (_, true) => NodeState::Recovering,
                _ => NodeState::Up,
            },
            incarnation: format!("{id}.0"),
            keys: if failed { 0 } else { state.values.len() },
            tombstones: 0,
            context: "<1:500, 2:20>".into(),
            exceptions: 0,
            log_entries: 7,
            disagreeing: Vec::new(),
            lacks: if recovering {
                vec![Lack {
                    from: NodeId(1),
                    events: 5,
                }]
            } else {
                vec![]
            },
            checksum: (!failed).then(|| "00ff".into()),
            membership: None,
            impairments: Vec::new(),
            trouble: None,
        }
    }
}

impl Backend for Fake {
    fn submit(&self, mut request: StoreRequest, probe: Option<RecordProbe>) -> PendingAnswer {
        let (sender, receiver) = oneshot::channel();
        let mut state = self.state();
        state.report_absence(&request.key, probe.as_ref());
        let share = std::mem::take(&mut request.share);
        let allowance = std::mem::take(&mut request.allowance);
        let failure = state.next_failure();
        state.submitted.push(request.clone());
        state.are_writes.push(request.operation.is_write());
        if request.operation.is_write() {
            state.written_keys.push(request.key.clone());
        }
        let answer = failure.map_or_else(|| state.apply(request), Err);
        state.send_or_hold((ReplyTo::Operation(sender), answer, share, allowance));
        receiver
    }

    fn submit_steps(&self, mut request: StepRequest) -> PendingSteps {
        let (sender, receiver) = oneshot::channel();
        let mut state = self.state();
        let share = std::mem::take(&mut request.share);
        let allowance = std::mem::take(&mut request.allowance);
        let failure = state.next_failure();
        let shape = request.steps.shape();
        state.submitted_steps.push(request.clone());
        state.are_writes.push(request.steps.is_write());
        if request.steps.is_write() {
            state.written_keys.push(request.key.clone());
        }
        let answer = failure.map_or_else(|| state.execute(request), |error| Err(error.into()));
        let placeholder = Ok(Records::read_answer(
            RecordCell::default(),
            Floor::default(),
            Arc::default(),
        ));
        state.send_or_hold((
            ReplyTo::Steps(sender, answer),
            placeholder,
            share,
            allowance,
        ));
        let stopped = StepError::from(RequestError::NodeFailedUnderWrite(NodeId(1)));
        Box::pin(async move { receiver.await.unwrap_or(Err(stopped))?.decode(shape) })
    }

    fn locks(&self) -> &Locks {
        &self.locks
    }

    fn read_here(&self, request: &StoreRequest) -> Option<StoreAnswer> {
        let mut state = self.state();
        let answer = state.reads_here.then(|| state.apply(request.clone()))?;
        answer.ok()
    }

    fn placement(&self, _: Space) -> Placement {
        Placement::new(3, 3, 1)
    }

    fn owns_everything(&self) -> bool {
        !self.state().forwards
    }

    fn owns(&self, _: &Bytes) -> bool {
        self.owns_everything()
    }

    fn has_cluster(&self) -> bool {
        !self.state().waits
    }

    fn conflict(&self) -> ConflictPolicy {
        self.state().conflict
    }

    fn peek(&self, space: Space, key: &Bytes) -> bool {
        let state = self.state();
        match space {
            _ if state.forwards => false,
            Space::Strings => {
                (state.stale_kinds).map_or(state.values.contains_key(key), |it| it.string)
            }
            Space::Types => state.kinds(key).has_record(),
        }
    }

    fn kinds(&self, key: &Bytes) -> Kinds {
        let state = self.state();
        if state.forwards {
            Kinds::default()
        } else {
            state.stale_kinds.unwrap_or_else(|| state.kinds(key))
        }
    }

    fn explain(&self, key: Bytes) -> BoxFuture<Result<Vec<KeyExplanation>, RequestError>> {
        let kinds = self.state().kinds(&key);
        let explained = KeyExplanation {
            space: Space::Strings,
            partition: 0,
            owners: Vec::new(),
            held: None,
            text: format!("{kinds:?}"),
        };
        Box::pin(std::future::ready(Ok(vec![explained])))
    }

    fn scan(&self, after: Option<Bytes>, limit: usize) -> BoxFuture<Result<KeyPage, RequestError>> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let range = (from, Bound::Unbounded);
        let state = self.state();
        let strings = state.values.range::<Bytes, _>(range.clone()).map(|it| it.0);
        let types = state
            .records
            .range::<Bytes, _>(range.clone())
            .map(|it| it.0);
        let hashes = state.hashes.range::<Bytes, _>(range).map(|it| it.0);
        let keys: BTreeSet<&Bytes> = strings
            .chain(types)
            .chain(hashes)
            .chain(&state.disputed)
            .collect();
        let scanned = |key: &Bytes| {
            if state.disputed.contains(key) {
                (key.clone(), Kinds::default())
            } else {
                (key.clone(), state.kinds(key))
            }
        };
        let keys: Vec<_> = keys.into_iter().take(limit).map(scanned).collect();
        let last = keys.last().filter(|_| keys.len() == limit);
        let next = last.map(|(key, _)| key.clone());
        Box::pin(std::future::ready(Ok(KeyPage { keys, next })))
    }

    fn scan_cluster(
        &self,
        after: Option<Bytes>,
        limit: usize,
        _: Level,
    ) -> BoxFuture<Result<KeyPage, ScanError>> {
        let page = self.scan(after, limit);
        Box::pin(async { Ok(page.await?) })
    }

    fn key_count(&self) -> Result<usize, RequestError> {
        let state = self.state();
        Ok(state.values.len() + state.records.len() + state.hashes.len())
    }

    fn info(&self) -> NodeInfo {
        let state = self.node_status(1).state;
        NodeInfo {
            node: NodeId(1),
            port: 7001,
            state,
            keys: self.state().values.len(),
            nodes: 3,
            write_quorum: 2,
            read_quorum: 2,
            uptime: Duration::from_secs(5),
        }
    }

    fn impairments(&self) -> Vec<Impairment> {
        self.state().impairments.clone()
    }

    fn cluster(&self) -> Option<ClusterId> {
        None
    }

    fn expiring_count(&self) -> usize {
        0
    }

    fn is_overloaded(&self) -> bool {
        false
    }

    fn partition_statuses(&self) -> Vec<Status> {
        Vec::new()
    }

    fn max_collection_bytes(&self) -> usize {
        usize::MAX
    }

    fn metrics(&self) -> Arc<RequestMetrics> {
        Arc::default()
    }

    fn has_failed(&self) -> bool {
        self.info().state == NodeState::Failed
    }

    fn limits(&self) -> &Limits {
        &self.limits
    }

    fn status(&self) -> BoxFuture<Result<ClusterStatus, AdminError>> {
        let status = ClusterStatus {
            version: env!("CARGO_PKG_VERSION").into(),
            data_dir: "./data".into(),
            write_quorum: 2,
            read_quorum: 2,
            replication_factor: 3,
            partitions: 1,
            nodes: (1..=3).map(|id| self.node_status(id)).collect(),
        };
        Box::pin(async { Ok(status) })
    }

    fn verify(&self, _: bool) -> BoxFuture<Result<ClusterVerification, AdminError>> {
        let verification = ClusterVerification::compare(Vec::new(), []);
        Box::pin(async { Ok(verification) })
    }

    fn snapshot(&self, _: PathBuf) -> BoxFuture<Result<SnapshotReport, AdminError>> {
        Box::pin(async { Err(AdminError::Other("it has no store".into())) })
    }

    fn bootstrap(&self) -> BoxFuture<Result<String, AdminError>> {
        Box::pin(async { Err(AdminError::Other(BOOTSTRAPS_ITSELF.into())) })
    }

    fn raise_horizon(&self, _: Timestamp) -> BoxFuture<Result<HorizonReport, AdminError>> {
        Box::pin(async { Err(AdminError::NoHorizon) })
    }

    fn plan_layout(&self, change: Change) -> Result<Plan, AdminError> {
        Ok(self.layout()?.plan(&change)?)
    }

    fn layout(&self) -> Result<Arc<Layout>, AdminError> {
        let first = || Layout::first(&Config::new(NodeId(1), 3));
        Ok(Arc::new(self.state().layout.clone().unwrap_or_else(first)))
    }

    fn layout_status(&self) -> BoxFuture<Result<LayoutStatus, AdminError>> {
        let layout = self.layout().expect("the fake has a layout");
        let at = |stage| {
            let partitions = layout.partitions();
            partitions
                .filter(|id| layout.stage(*id) == Some(stage))
                .count()
        };
        let status = serde_json::from_value(serde_json::json!({
            "version": layout.version(),
            "is_changing": layout.is_changing(),
            "settled": at(Stage::Settled),
            "copying": at(Stage::Copying),
            "switched": at(Stage::Switched),
            "percent": if layout.is_changing() { 0 } else { 100 },
            "waits": [],
        }));
        Box::pin(std::future::ready(Ok(status.expect("a status"))))
    }

    fn apply_layout(&self, plan: Plan) -> BoxFuture<Result<u32, AdminError>> {
        let current = self.layout().expect("the fake has a layout").version();
        let planned_from = plan.planned_from();
        let result = if planned_from == current {
            self.state().layout = Some(plan.layout().clone());
            Ok(plan.layout().version())
        } else {
            Err(ApplyError::Stale {
                planned_from,
                current,
            })
        };
        Box::pin(std::future::ready(result.map_err(AdminError::from)))
    }

    fn fail(&self, node: NodeId) -> BoxFuture<Result<(), AdminError>> {
        let mut state = self.state();
        let result = if !(1..=3).contains(&node.0) {
            Err(AdminError::UnknownNode { node, nodes: 3 })
        } else if state.failed.contains(&node) {
            Err(AdminError::AlreadyFailed(node))
        } else {
            state.failed.push(node);
            Ok(())
        };
        Box::pin(async { result })
    }

    fn recover(&self, node: NodeId, accept_loss: bool) -> BoxFuture<Result<(), AdminError>> {
        let mut state = self.state();
        let result = if !state.failed.contains(&node) {
            Err(AdminError::NotFailed(node))
        } else if state.failed.len() > 1 && !accept_loss {
            Err(AdminError::TooFewReconciled {
                node,
                reconciled: 1,
                needed: 2,
            })
        } else {
            state.failed.retain(|failed| *failed != node);
            Ok(())
        };
        Box::pin(async { result })
    }
}
