//! A node in memory, for tests: answers at once unless told to hold its answers back.

use bytes::Bytes;
use crdt::{CausalReplica, ObjectId, ReplicaId, Timestamp};
use replica::{CausalWrite as _, Floor, Level, NodeId, Placement, RequestError};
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
use crate::model::policies::{MadeWrite, StoredRecord, TypedWrite};
use crate::model::store::{
    ConflictPolicy, Contents, Effect, Operation, PendingAnswer, Record, ScannedKey, ScannedPage,
    Space, StoreAnswer, StoreRequest,
};
use replica_runtime::disk::SnapshotReport;

type Answer = Result<StoreAnswer, RequestError>;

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
    /// Every request submitted.
    pub(crate) submitted: Vec<StoreRequest>,
    /// Answers to requests whose key starts with a byte, instead of doing them.
    pub(crate) failures: BTreeMap<u8, RequestError>,
    /// The position in `submitted` of one request that fails, and its error.
    pub(crate) failing: Option<(usize, RequestError)>,
    /// Whether answers are held back.
    pub(crate) holding: bool,
    /// Whether it answers reads without a request too, whatever their level is.
    pub(crate) reads_here: bool,
    /// The answers held back.
    pub(crate) held: VecDeque<(oneshot::Sender<Answer>, Answer, Share, Allowance)>,
    /// The nodes that have failed.
    pub(crate) failed: Vec<NodeId>,
    /// The conditions under which it claims to reject writes.
    pub(crate) impairments: Vec<Impairment>,
    /// Whether node 3 counts as recovering.
    pub(crate) recovering: bool,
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
        self.state
            .lock()
            .expect("no test panics while it holds the lock")
    }

    /// Lets one held answer go.
    pub(crate) fn release(&self) -> bool {
        let held = self.state().held.pop_front();
        held.is_some_and(|(sender, answer, _share, allowance)| {
            let answer = answer.map(|answer| answer.within(&allowance));
            sender.send(answer).is_ok()
        })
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
        let failure = key.first().and_then(|byte| self.failures.get(byte));
        if let Some(failure) = failure {
            return Err(failure.clone());
        }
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
                    self.values.insert(key, value);
                }
            }
            Operation::Delete { timestamp: time } => {
                (took_effect, timestamp) = self.wins(&key, time);
                if took_effect {
                    self.siblings.remove(&key);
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
            _ => (record.counter, set) = Default::default(),
        }
        effect.counter = record.counter;
        record.members = (!set.is_empty()).then_some(set);
        if record != Typed::default() {
            self.records.insert(key, record);
        }
        effect
    }

    fn contents(&self, key: &Bytes) -> Contents {
        let record = self.records.get(key);
        Contents {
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
        let number = state.submitted.len();
        state.submitted.push(request.clone());
        let answer = match state.failing.take_if(|(failing, _)| *failing == number) {
            Some((_, error)) => Err(error),
            None => state.apply(request),
        };
        if state.holding {
            state.held.push_back((sender, answer, share, allowance));
        } else {
            let _ = sender.send(answer.map(|answer| answer.within(&allowance)));
        }
        receiver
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
            Space::Types => state.records.contains_key(key),
        }
    }

    fn contents(&self, key: &Bytes) -> Contents {
        let state = self.state();
        match state.forwards {
            true => Contents::default(),
            false => state.contents(key),
        }
    }

    fn explain(&self, key: Bytes) -> BoxFuture<Result<Vec<KeyExplanation>, RequestError>> {
        let contents = self.state().contents(&key);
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
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let range = (from, Bound::Unbounded);
        let state = self.state();
        let strings = state.values.range::<Bytes, _>(range.clone());
        let types = state.records.range::<Bytes, _>(range);
        let keys: BTreeSet<&Bytes> = strings
            .map(|(k, _)| k)
            .chain(types.map(|(k, _)| k))
            .collect();
        let scanned = |key: &Bytes| ScannedKey {
            key: key.clone(),
            contents: state.contents(key),
        };
        let keys: Vec<_> = keys.into_iter().take(limit).map(scanned).collect();
        let last = keys.last().filter(|_| keys.len() == limit);
        let next = last.map(|last| last.key.clone());
        Box::pin(std::future::ready(Ok(ScannedPage { keys, next })))
    }

    fn key_count(&self) -> Result<usize, RequestError> {
        let state = self.state();
        Ok(state.values.len() + state.records.len())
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
