//! Executes steps for the fake node: it loads a key into a cell, runs the real policy, and stores
//! the result.

use bytes::Bytes;
use crdt::{CausalReplica, ObjectId, ReplicaId, Timestamp};
use replica::api::{Execution, Mode};
use replica::policies::register::{Expiry, Register, RegisterWrite, Step};
use replica::{Command, Level, Policy, RequestError};
use std::sync::Arc;

use super::{State, Typed};
use crate::backend::Impairment;
use crate::backpressure::share::Share;
use crate::model::policies::{RecordReply, RecordResult, RecordStep, RecordWrite, Records};
use crate::model::store::{ConflictPolicy, Executed, Space, StepError, StepRequest, Steps};

/// One key under the policy `P`, at a fixed time.
struct Scratch<P: Policy> {
    replica: CausalReplica<P::Cell>,
    execution: Execution,
}

impl<P: Policy> Scratch<P> {
    fn new(unix_ms: u64) -> Self {
        Self {
            replica: CausalReplica::new(ObjectId(1), ReplicaId(1)),
            execution: Execution::new(Timestamp(0), unix_ms),
        }
    }

    /// Returns the reply to a command, and whether the command changed the key.
    fn execute(&mut self, command: &Command<P::Write>) -> (Bytes, bool) {
        let execution = &mut self.execution;
        match command {
            Command::Execute {
                write,
                mode: Mode::Read,
                ..
            } => {
                let cell = self.replica.state().store();
                (P::query(cell, write, execution.unix_ms), false)
            }
            _ => {
                let write = command.written().expect("a write");
                let mut changed = false;
                execution.timestamp.0 += 1;
                let _delta = (self.replica).change(|it| changed = P::execute(it, write, execution));
                (execution.reply.clone(), changed)
            }
        }
    }
}

impl Scratch<Records> {
    fn run(&mut self, step: RecordStep) -> Option<RecordReply> {
        let (reply, _) = self.execute(&RecordWrite::command(Bytes::new(), vec![step], usize::MAX));
        let results: Vec<RecordResult> = postcard::from_bytes(&reply).expect("results");
        results.into_iter().next()?.ok()
    }

    fn items(&mut self, step: RecordStep) -> Vec<Bytes> {
        match self.run(step) {
            Some(RecordReply::Items(items)) => items,
            _ => Vec::new(),
        }
    }
}

impl State {
    pub(super) fn execute(&mut self, request: StepRequest) -> Result<Executed, StepError> {
        let key = &request.key;
        let space = request.steps.space();
        if space == Space::Strings && self.conflict == ConflictPolicy::Siblings {
            return Err(StepError::Siblings);
        }
        if space == Space::Types && request.level == Level::Linearizable {
            return Err(RequestError::WritesHaveNoOrder.into());
        }
        if space == Space::Strings
            && self.conflict == ConflictPolicy::Caller
            && request.steps.is_write()
        {
            return Err(RequestError::TimestampNeeded.into());
        }
        if self.impairments.contains(&Impairment::DiskFull) && request.steps.adds_data() {
            return Err(RequestError::NoRoom {
                node: replica::NodeId(1),
                free: 0,
                reserve: 1,
            }
            .into());
        }
        self.check_failure(key)?;
        self.report_absence(key, request.probe.as_ref());
        let is_write = request.steps.is_write();
        let (reply, took_effect) = match request.steps {
            Steps::String(steps) => self.on_string(key, steps),
            Steps::Record(steps) => self.on_record(key, steps, request.max_reply_bytes),
        };
        Ok(Executed {
            reply: Ok(reply),
            is_write,
            took_effect,
            seen: self.seen.clone(),
            stable: Arc::default(),
            share: Share::default(),
        })
    }

    /// Removes the keys whose deadlines have passed.
    pub(super) fn expire(&mut self) {
        let deadlines = std::mem::take(&mut self.deadlines).into_iter();
        let expired;
        (expired, self.deadlines) = deadlines.partition(|(_, at)| *at <= self.unix_ms);
        for ((space, key), _) in expired {
            match space {
                Space::Strings => {
                    self.values.remove(&key);
                }
                Space::Types => {
                    self.records.remove(&key);
                    self.hashes.remove(&key);
                }
            }
        }
    }

    fn take_expiry(&mut self, space: Space, key: &Bytes) -> Expiry {
        let deadline = self.deadlines.remove(&(space, key.clone()));
        deadline.map_or(Expiry::Never, Expiry::At)
    }

    fn on_string(&mut self, key: &Bytes, steps: Vec<Step>) -> (Bytes, bool) {
        let mut scratch = Scratch::<Register>::new(self.unix_ms);
        let command = |steps| RegisterWrite::Steps(steps).into_command(Bytes::new());
        let expiry = self.take_expiry(Space::Strings, key);
        if let Some(value) = self.values.remove(key) {
            scratch.execute(&command(vec![Step::put(value, expiry)]));
        }
        let outcome = scratch.execute(&command(steps));
        let cell = scratch.replica.state().store();
        self.values
            .extend(cell.value().map(|it| (key.clone(), it.clone())));
        let place = (Space::Strings, key.clone());
        self.deadlines
            .extend(cell.deadline_ms().map(|at| (place, at)));
        outcome
    }

    /// A record that holds several kinds keeps only the first: counter, set or hash.
    fn on_record(&mut self, key: &Bytes, steps: Vec<RecordStep>, limit: usize) -> (Bytes, bool) {
        let mut scratch = Scratch::<Records>::new(self.unix_ms);
        let Typed { counter, members } = self.records.remove(key).unwrap_or_default();
        let members = members.into_iter().flatten();
        let hash = self.hashes.remove(key);
        if let Some(value) = counter {
            scratch.run(RecordStep::CounterAdd(value));
        }
        scratch.run(RecordStep::SetAdd(members.collect()));
        scratch.run(RecordStep::HashSet(hash.into_iter().flatten().collect()));
        scratch.run(RecordStep::SetDeadline {
            expiry: self.take_expiry(Space::Types, key),
            condition: replica::policies::register::DeadlineCondition::Always,
        });
        let outcome = scratch.execute(&RecordWrite::command(Bytes::new(), steps, limit));
        let Some(RecordReply::Summary(summary)) = scratch.run(RecordStep::Describe) else {
            panic!("every record can be described");
        };
        let members = scratch.items(RecordStep::SetMembers).into_iter();
        let typed = Typed {
            counter: summary.counter,
            members: summary.kinds.set.then(|| members.collect()),
        };
        if typed != Typed::default() {
            self.records.insert(key.clone(), typed);
        }
        if summary.kinds.hash {
            let items = scratch.items(RecordStep::HashEntries);
            let pairs = items
                .as_chunks()
                .0
                .iter()
                .cloned()
                .map(<(Bytes, Bytes)>::from);
            self.hashes.insert(key.clone(), pairs.collect());
        }
        let place = (Space::Types, key.clone());
        self.deadlines
            .extend(summary.deadline_ms.map(|at| (place, at)));
        outcome
    }
}
