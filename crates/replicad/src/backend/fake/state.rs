//! The data of the fake node, and the effect of plain requests on it.

use bytes::Bytes;
use crdt::{CausalReplica, ObjectId, ReplicaId, Timestamp};
use replica::api::Floor;
use replica::layout::Layout;
use replica::{Level, NodeId, Policy as _, RequestError};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use super::{Answer, Held, send};
use crate::backend::Impairment;
use crate::backpressure::share::Share;
use crate::model::policies::{RecordCell, Records, StorePolicy as _, TypedWrite};
use crate::model::store::{
    Absence, ConflictPolicy, Kinds, Operation, Record, RecordProbe, Space, StepRequest,
    StoreAnswer, StoreRequest,
};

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
    /// Every list of steps submitted.
    pub(crate) submitted_steps: Vec<StepRequest>,
    /// Whether each request or list of steps is a write, in the order of submission.
    pub(crate) are_writes: Vec<bool>,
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
    /// The conditions under which it claims to reject writes. A full disk also rejects the steps
    /// that add data.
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
        let mut replica = CausalReplica::<RecordCell>::new(ObjectId(1), ReplicaId(1));
        let add = TypedWrite::Add(self.members.iter().flatten().cloned().collect());
        let _delta = replica.change(|record| Records::apply(record, &add.into(), Timestamp(0)));
        let cell = replica.state().store().clone();
        match Records::read_answer(cell, Floor::default(), Arc::default()) {
            StoreAnswer::Record { record, .. } => Record {
                counter: self.counter,
                ..record
            },
            other => panic!("not a record: {other:?}"),
        }
    }
}

impl State {
    /// Returns the number of requests submitted, including lists of steps.
    pub(crate) fn request_count(&self) -> usize {
        self.submitted.len() + self.submitted_steps.len()
    }

    pub(super) fn apply(&mut self, request: StoreRequest) -> Answer {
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
        let mut took_effect = true;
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
            change => self.change(key, change),
        }
        Ok(StoreAnswer::Written {
            took_effect,
            timestamp,
            acknowledged: 2,
            seen,
            stable: Arc::default(),
        })
    }

    pub(super) fn check_failure(&self, key: &Bytes) -> Result<(), RequestError> {
        let failure = key.first().and_then(|byte| self.failures.get(byte));
        failure.cloned().map_or(Ok(()), Err)
    }

    /// Returns the error of the next request, if that is the one that fails.
    pub(super) fn next_failure(&mut self) -> Option<RequestError> {
        let number = self.request_count();
        let failing = self.failing.take_if(|(failing, _)| *failing == number);
        failing.map(|(_, error)| error)
    }

    pub(super) fn send_or_hold(&mut self, held: Held) {
        if self.holding {
            self.held.push_back(held);
        } else {
            send(held);
        }
    }

    pub(super) fn report_absence(&self, key: &Bytes, probe: Option<&RecordProbe>) {
        if let Some(probe) = probe.filter(|_| !self.kinds(key).has_record()) {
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

    fn change(&mut self, key: Bytes, change: Operation) {
        let mut record = self.records.remove(&key).unwrap_or_default();
        let mut set = record.members.take().unwrap_or_default();
        match change {
            Operation::Increment { by } => record.counter = Some(record.counter.unwrap_or(0) + by),
            Operation::Add { members } => set.extend(members),
            Operation::Remove { members } => set.retain(|member| !members.contains(member)),
            _ => {
                record.counter = None;
                set.clear();
                self.hashes.remove(&key);
            }
        }
        record.members = (!set.is_empty()).then_some(set);
        if record != Typed::default() {
            self.records.insert(key, record);
        } else if !self.hashes.contains_key(&key) {
            self.deadlines.remove(&(Space::Types, key));
        }
    }

    pub(super) fn kinds(&self, key: &Bytes) -> Kinds {
        let record = self.records.get(key);
        Kinds {
            hash: self.hashes.contains_key(key),
            string: self.values.contains_key(key),
            counter: record.is_some_and(|record| record.counter.is_some()),
            set: record.is_some_and(|record| record.members.is_some()),
        }
    }
}
