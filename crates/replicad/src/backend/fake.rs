//! A node in memory, for tests: answers at once unless told to hold its answers back.

mod steps;

use bytes::Bytes;
use crdt::{CausalReplica, ObjectId, ReplicaId, Timestamp};
use replica::layout::{ApplyError, Layout, LayoutStatus, Plan, Stage};
use replica::{CausalWrite as _, Config, Floor, Level, NodeId, Placement, RequestError};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::sync::oneshot;

use crate::backend::explanation::KeyExplanation;
use crate::backend::verification::ClusterVerification;
use crate::backend::{
    AdminError, Backend, BoxFuture, ClusterStatus, Impairment, Lack, NodeInfo, NodeState,
    NodeStatus,
};
use crate::backpressure::share::{Allowance, Share};
use crate::limits::Limits;
use crate::model::policies::{MadeWrite, StorePolicy as _, StoredRecord, TypedWrite, Types};
use crate::model::store::{
    Absence, ConflictPolicy, Contents, Effect, Executed, KeyPage, Kinds, NotUpgraded, Operation,
    PendingAnswer, PendingSteps, Record, RecordProbe, ScannedPage, Space, StepError, StepRequest,
    StoreAnswer, StoreRequest,
};
use replica_runtime::disk::SnapshotReport;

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

/// The mode of the fake node's cluster.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum ClusterMode {
    /// The mode of every new cluster: the node executes steps and reports to probes.
    #[default]
    Upgraded,
    /// Node 3 runs an old version, so counters and sets use `commands::legacy`.
    Legacy,
}

/// The node. It is one of three; the other two hold nothing.
#[derive(Debug, Default)]
pub(crate) struct Fake {
    limits: Limits,
    state: Mutex<State>,
}

/// What the fake node holds, open to the tests.
#[derive(Debug, Default)]
pub(crate) struct State {
    /// Its strings.
    pub(crate) values: BTreeMap<Bytes, Bytes>,
    /// Its counters and sets.
    pub(crate) records: BTreeMap<Bytes, Typed>,
    /// Its hashes.
    pub(crate) hashes: BTreeMap<Bytes, BTreeMap<Bytes, Bytes>>,
    /// The deadlines of its keys.
    pub(crate) deadlines: BTreeMap<(Space, Bytes), u64>,
    /// Its clock, which only tests advance.
    pub(crate) unix_ms: u64,
    /// Whether its cluster is upgraded.
    pub(crate) mode: ClusterMode,
    /// Every list of steps submitted.
    pub(crate) submitted_steps: Vec<StepRequest>,
    /// The key of every write submitted, including lists of steps.
    pub(crate) written_keys: Vec<Bytes>,
    /// Concurrent values beside those in `values`.
    pub(crate) siblings: BTreeMap<Bytes, Vec<Bytes>>,
    /// The highest timestamp of each key, where callers bring them.
    pub(crate) times: BTreeMap<Bytes, Timestamp>,
    /// What it does with concurrent writes of strings.
    pub(crate) conflict: ConflictPolicy,
    /// What every answer says that it has seen.
    pub(crate) seen: Floor,
    /// Whether it waits for a cluster to begin.
    pub(crate) waits: bool,
    /// Whether it owns no key and asks another node for everything.
    pub(crate) forwards: bool,
    /// What its lagging local replica shows under every key, instead of the true contents.
    pub(crate) stale_kinds: Option<Kinds>,
    /// The keys on which the replicas disagree in a scan.
    pub(crate) disputed: BTreeSet<Bytes>,
    /// Every request submitted.
    pub(crate) submitted: Vec<StoreRequest>,
    /// Answers to requests whose key starts with a byte, instead of doing them.
    pub(crate) failures: BTreeMap<u8, RequestError>,
    /// The position of one request that fails among all requests and lists of steps, and its error.
    pub(crate) failing: Option<(usize, RequestError)>,
    /// Whether answers are held back.
    pub(crate) holding: bool,
    /// Whether it answers reads without a request too, whatever their level is.
    pub(crate) reads_here: bool,
    /// The answers held back.
    pub(crate) held: VecDeque<Held>,
    /// The nodes that have failed.
    pub(crate) failed: Vec<NodeId>,
    /// The conditions under which it claims to reject writes.
    pub(crate) impairments: Vec<Impairment>,
    /// Whether node 3 counts as recovering.
    pub(crate) recovering: bool,
    /// The layout of the latest plan that was applied. Its change never makes progress.
    pub(crate) layout: Option<Layout>,
}

/// What a key of counters and sets holds.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Typed {
    /// The counter, if there is one.
    pub(crate) counter: Option<i64>,
    /// The set, if there is one.
    pub(crate) members: Option<BTreeSet<Bytes>>,
}

impl Typed {
    fn record(&self) -> Record {
        let mut replica = CausalReplica::<StoredRecord>::new(ObjectId(1), ReplicaId(1));
        let add = TypedWrite::Add(self.members.iter().flatten().cloned().collect());
        let _delta = replica.change(|record| MadeWrite::from(add).apply(record));
        Record {
            counter: self.counter,
            members: replica.state().store().1.clone(),
        }
    }
}

impl Fake {
    /// A node with these limits.
    pub(crate) fn new(limits: Limits) -> Self {
        Self {
            limits,
            state: Mutex::default(),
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
        }
    }
}

impl State {
    /// Returns the number of requests submitted, including lists of steps.
    pub(crate) fn request_count(&self) -> usize {
        self.submitted.len() + self.submitted_steps.len()
    }

    fn apply(&mut self, request: StoreRequest) -> Answer {
        let StoreRequest {
            key,
            operation,
            level,
            ..
        } = request;
        if operation.space() == Space::Types && level == Level::Linearizable {
            return Err(RequestError::WritesHaveNoOrder);
        }
        self.check_failure(&key)?;
        let seen = self.seen.clone();
        let (mut effect, mut took_effect) = (None, true);
        let mut timestamp = None;
        match operation {
            Operation::Get => {
                let mut values: Vec<_> = self.values.get(&key).cloned().into_iter().collect();
                values.extend(self.siblings.get(&key).into_iter().flatten().cloned());
                let timestamp = self.times.get(&key).copied();
                return Ok(StoreAnswer::Values {
                    values,
                    timestamp,
                    seen,
                    stable: Arc::default(),
                    share: Share::default(),
                });
            }
            Operation::Look => {
                let record = self.records.get(&key).map(Typed::record);
                let record = record.unwrap_or_default();
                return Ok(StoreAnswer::Record {
                    record,
                    seen,
                    stable: Arc::default(),
                    share: Share::default(),
                });
            }
            Operation::Put {
                value,
                timestamp: time,
            } => {
                (took_effect, timestamp) = self.wins(&key, time);
                if took_effect {
                    self.siblings.remove(&key);
                    self.deadlines.remove(&(Space::Strings, key.clone()));
                    self.values.insert(key, value);
                }
            }
            Operation::Delete { timestamp: time } => {
                (took_effect, timestamp) = self.wins(&key, time);
                if took_effect {
                    self.siblings.remove(&key);
                    self.deadlines.remove(&(Space::Strings, key.clone()));
                    self.values.remove(&key);
                }
            }
            Operation::Increment { by } if self.sum(&key).checked_add(by).is_none() => {
                took_effect = false;
            }
            change => effect = Some(self.change(key, change)).filter(|_| !self.forwards),
        }
        Ok(StoreAnswer::Written {
            took_effect,
            timestamp,
            acknowledged: 2,
            seen,
            stable: Arc::default(),
            effect,
        })
    }

    fn check_failure(&self, key: &Bytes) -> Result<(), RequestError> {
        let failure = key.first().and_then(|byte| self.failures.get(byte));
        failure.cloned().map_or(Ok(()), Err)
    }

    /// Returns the error of the next request, if that is the one that fails.
    fn next_failure(&mut self) -> Option<RequestError> {
        let number = self.request_count();
        let failing = self.failing.take_if(|(failing, _)| *failing == number);
        failing.map(|(_, error)| error)
    }

    fn send_or_hold(&mut self, held: Held) {
        if self.holding {
            self.held.push_back(held);
        } else {
            send(held);
        }
    }

    fn report_absence(&self, key: &Bytes, probe: Option<&RecordProbe>) {
        if let Some(probe) =
            probe.filter(|_| self.mode == ClusterMode::Upgraded && !self.kinds(key).has_record())
        {
            probe.report(Absence {
                seen: self.seen.clone(),
                stable: Arc::default(),
            });
        }
    }

    /// Whether a write under the caller's timestamp wins, and the timestamp that has won.
    fn wins(&mut self, key: &Bytes, time: Option<Timestamp>) -> (bool, Option<Timestamp>) {
        let Some(time) = time else {
            return (true, None);
        };
        let latest = self.times.entry(key.clone()).or_default();
        let wins = time > *latest;
        *latest = time.max(*latest);
        (wins, Some(*latest))
    }

    fn sum(&self, key: &Bytes) -> i64 {
        let record = self.records.get(key);
        record.and_then(|record| record.counter).unwrap_or(0)
    }

    fn change(&mut self, key: Bytes, change: Operation) -> Effect {
        let mut record = self.records.remove(&key).unwrap_or_default();
        let mut effect = Effect::default();
        let mut set = record.members.take().unwrap_or_default();
        match change {
            Operation::Increment { by } => record.counter = Some(record.counter.unwrap_or(0) + by),
            Operation::Add { members } => {
                effect.added = members
                    .into_iter()
                    .filter(|m| set.insert(m.clone()))
                    .count();
            }
            Operation::Remove { members } => {
                effect.removed = members.iter().filter(|m| set.remove(*m)).count();
            }
            _ => {
                (record.counter, set) = Default::default();
                self.hashes.remove(&key);
            }
        }
        effect.counter = record.counter;
        record.members = (!set.is_empty()).then_some(set);
        if record != Typed::default() {
            self.records.insert(key, record);
        } else if !self.hashes.contains_key(&key) {
            self.deadlines.remove(&(Space::Types, key));
        }
        effect
    }

    fn kinds(&self, key: &Bytes) -> Kinds {
        let record = self.records.get(key);
        Kinds {
            hash: self.hashes.contains_key(key),
            string: self.values.contains_key(key),
            counter: record.is_some_and(|record| record.counter.is_some()),
            set: record.is_some_and(|record| record.members.is_some()),
        }
    }
}

impl Backend for Fake {
    fn submit(&self, mut request: StoreRequest) -> PendingAnswer {
        let (sender, receiver) = oneshot::channel();
        let mut state = self.state();
        let share = std::mem::take(&mut request.share);
        let allowance = std::mem::take(&mut request.allowance);
        let failure = state.next_failure();
        state.submitted.push(request.clone());
        if request.operation.is_write() {
            state.written_keys.push(request.key.clone());
        }
        let answer = failure.map_or_else(|| state.apply(request), Err);
        state.send_or_hold((ReplyTo::Operation(sender), answer, share, allowance));
        receiver
    }

    fn submit_probing(&self, request: StoreRequest, probe: RecordProbe) -> PendingAnswer {
        self.state().report_absence(&request.key, Some(&probe));
        self.submit(request)
    }

    fn submit_steps(&self, mut request: StepRequest) -> PendingSteps {
        let (sender, receiver) = oneshot::channel();
        let mut state = self.state();
        let share = std::mem::take(&mut request.share);
        let allowance = std::mem::take(&mut request.allowance);
        let (failure, shape) = (state.next_failure(), request.steps.shape());
        state.submitted_steps.push(request.clone());
        if request.steps.is_write() {
            state.written_keys.push(request.key.clone());
        }
        let answer = failure.map_or_else(|| state.execute(request), |error| Err(error.into()));
        let placeholder = Ok(Types::read_answer(
            StoredRecord::default(),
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

    fn check_upgraded(&self) -> Result<(), NotUpgraded> {
        self.state().check_upgraded()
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
            Space::Strings => state.values.contains_key(key),
            Space::Types => state.kinds(key).has_record(),
        }
    }

    fn contents(&self, key: &Bytes) -> Contents {
        self.kinds(key).into()
    }

    fn kinds(&self, key: &Bytes) -> Kinds {
        let state = self.state();
        match state.forwards {
            true => Kinds::default(),
            false => state.stale_kinds.unwrap_or_else(|| state.kinds(key)),
        }
    }

    fn explain(&self, key: Bytes) -> BoxFuture<Result<Vec<KeyExplanation>, RequestError>> {
        let contents = Contents::from(self.state().kinds(&key));
        let explained = KeyExplanation {
            space: Space::Strings,
            partition: 0,
            owners: Vec::new(),
            held: None,
            text: format!("{contents:?}"),
        };
        Box::pin(std::future::ready(Ok(vec![explained])))
    }

    fn scan(
        &self,
        after: Option<Bytes>,
        limit: usize,
    ) -> BoxFuture<Result<ScannedPage, RequestError>> {
        let page = self.scan_kinds(after, limit);
        Box::pin(async { page.await.map(ScannedPage::from) })
    }

    fn scan_kinds(
        &self,
        after: Option<Bytes>,
        limit: usize,
    ) -> BoxFuture<Result<KeyPage, RequestError>> {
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
        let scanned = |key: &Bytes| match state.disputed.contains(key) {
            true => (key.clone(), Kinds::default()),
            false => (key.clone(), state.kinds(key)),
        };
        let keys: Vec<_> = keys.into_iter().take(limit).map(scanned).collect();
        let last = keys.last().filter(|_| keys.len() == limit);
        let next = last.map(|(key, _)| key.clone());
        Box::pin(std::future::ready(Ok(KeyPage { keys, next })))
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

    fn limits(&self) -> &Limits {
        &self.limits
    }

    fn status(&self) -> BoxFuture<Result<ClusterStatus, AdminError>> {
        let status = ClusterStatus {
            version: "0.1.0".into(),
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
