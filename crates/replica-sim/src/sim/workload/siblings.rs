//! The clients of the sibling store.

use bytes::Bytes;
use crdt::MvCell;
use crdt::causal::{CausalContext, Dot, Knows as _};
use rand::RngExt as _;
use rand::rngs::ChaCha8Rng;
use std::collections::BTreeMap;

use super::recorder::{Invoked, Recorder};
use super::{Kind, Names, Operation, Task, Workload};
use crate::check::{self, Call, FinalState, Sibling};
use crate::sim::schedule::Schedule;
use crate::sim::simulation::Simulation;
use replica_proto::api::{
    Command, Floor, Level, MultiValue, Outcome, Request, RequestError, SiblingWrite,
};

/// Writes that replace the values that their clients have read. Every replica must end up having
/// seen each write that a quorum acknowledged. In runs that mix levels, values are unique, a write
/// waits for its causal context, and the sibling checker judges the reads at `Quorum` and above. In
/// other runs, values repeat, and a client may replace values that it has not read.
#[derive(Debug, Default)]
pub(in crate::sim) struct Siblings {
    mixes: bool,
    /// The length to which values are padded, so that a few siblings replicate as deltas.
    value_bytes: usize,
    written: u64,
    recorder: Recorder<MultiValue>,
    contexts: BTreeMap<Bytes, CausalContext>,
    acknowledged: Vec<(Bytes, Dot)>,
}

impl Siblings {
    /// Returns the request for `task`, and the call that records it.
    fn request(
        &self,
        rng: &mut ChaCha8Rng,
        task: &Task,
        level: Level,
    ) -> (Request<SiblingWrite>, Call) {
        let key = task.key.clone();
        let write = task.value();
        if task.is_read() {
            let call = Call::ReadSiblings {
                siblings: Vec::new(),
            };
            return (Request::new(Command::get(key), level), call);
        }
        // Some puts have no causal context. The others have that of the latest read.
        let has_read = write.is_none() || !rng.random_bool(0.3);
        let context = self.contexts.get(&key).filter(|_| has_read).cloned();
        // The checker cannot judge a write without a context, which replaces all local values.
        let context = if self.mixes {
            Some(context.unwrap_or_default())
        } else {
            context
        };
        let floor = Floor {
            context: context.clone().filter(|_| self.mixes).unwrap_or_default(),
            ..Floor::default()
        };
        let call = Call::WriteSibling {
            value: write.clone(),
            seen: context.clone().unwrap_or_default(),
            dot: None,
        };
        let write = write.map_or(SiblingWrite::Delete, SiblingWrite::Put);
        let command = Command::Write {
            key,
            write,
            context,
        };
        (Request::new(command, level).after(floor), call)
    }

    /// Records a successful reply. `is_own` is whether its dot is that of the write.
    fn answered(&mut self, invoked: Invoked, outcome: Outcome<MvCell<Bytes>>, is_own: bool) {
        let moment = self.recorder.tick();
        let Invoked {
            id,
            key,
            level,
            mut call,
            ..
        } = invoked;
        match (outcome, &mut call) {
            (Outcome::Read { cell, seen, .. }, Call::ReadSiblings { siblings }) => {
                *siblings = siblings_of(&cell);
                self.contexts.insert(key, seen.context);
            }
            (Outcome::Written { event, .. }, Call::WriteSibling { dot, .. }) => {
                *dot = event.filter(|_| is_own);
                let acknowledged = event.filter(|_| level != Level::One);
                self.acknowledged.extend(acknowledged.map(|dot| (key, dot)));
            }
            _ => {}
        }
        match level {
            // Level `One` guarantees nothing: omit a read, and record a write with an unknown
            // outcome.
            Level::One => {
                let weak = self.recorder.copy_of(id);
                self.recorder.history.cancel(id);
                let is_write = matches!(call, Call::WriteSibling { .. });
                if let Some(mut weak) = weak.filter(|_| is_write) {
                    weak.call = call;
                    self.recorder.history.push(weak);
                }
            }
            _ => self.recorder.history.complete(id, moment, call),
        }
    }

    /// Runs the sibling checker on the reads and on the final values.
    fn judge(&mut self, simulation: &Simulation<MultiValue>, keys: &[Bytes]) -> Vec<String> {
        for key in keys {
            for (node, cell) in simulation.held(key) {
                let mut siblings = siblings_of(&cell);
                siblings.sort();
                self.recorder.history.push_final(FinalState {
                    node,
                    key: key.clone(),
                    siblings,
                });
            }
        }
        match check::siblings::check(&self.recorder.history) {
            Ok(()) => Vec::new(),
            Err(found) => found.0.iter().map(ToString::to_string).collect(),
        }
    }
}

fn siblings_of(cell: &MvCell<Bytes>) -> Vec<Sibling> {
    let siblings = cell.siblings().map(|(dot, value)| Sibling {
        dot,
        value: value.clone(),
    });
    siblings.collect()
}

impl Workload<MultiValue> for Siblings {
    fn start(&mut self, simulation: &mut Simulation<MultiValue>, mut task: Task) {
        let level = match task.kind {
            Kind::Plain if self.mixes => match simulation.rng().random_range(0..100) {
                0..30 if task.is_read() => Level::One,
                30..40 => Level::All,
                _ => Level::Quorum,
            },
            Kind::Plain | Kind::Named(_) => Level::Quorum,
            Kind::One => Level::One,
            Kind::Trial { level, .. } => {
                // An earlier read may have seen a write that is lost.
                self.contexts.remove(&task.key);
                level
            }
        };
        if !task.is_large()
            && let Operation::Put(value) = &mut task.operation
        {
            if self.mixes && !matches!(task.kind, Kind::Named(_)) {
                self.written += 1;
                *value = format!("d{}", self.written).into();
            }
            let mut padded = value.to_vec();
            padded.resize(value.len().max(self.value_bytes), b'.');
            *value = padded.into();
        }
        let (request, call) = self.request(simulation.rng(), &task, level);
        let client = task.node.0 as usize;
        self.recorder.send(simulation, &task, client, request, call);
        self.poll(simulation);
    }

    fn set_up(&mut self, schedule: &Schedule) {
        self.mixes = schedule.mixes;
        self.value_bytes = if schedule.feature.is_some() { 400 } else { 0 };
    }

    fn names(&mut self) -> Option<&mut dyn Names<MultiValue>> {
        Some(&mut self.recorder.requests)
    }

    fn close(&mut self, simulation: &mut Simulation<MultiValue>) {
        self.recorder.close(simulation);
    }

    fn poll(&mut self, simulation: &mut Simulation<MultiValue>) {
        for reply in self.recorder.requests.poll(simulation) {
            // The reply to a retry may have the dot of the write that replaced the retried one.
            let is_own = !reply.is_named || reply.timestamp.is_some();
            if let Err(RequestError::SessionLost { .. }) = reply.result {
                self.contexts.remove(&reply.kept.key);
            }
            match reply.result {
                Ok(outcome) => self.answered(reply.kept, outcome, is_own),
                Err(error) => self.recorder.note_failure(&reply.kept, &error),
            }
        }
    }

    fn check(&mut self, simulation: &mut Simulation<MultiValue>, keys: &[Bytes]) -> Vec<String> {
        let mut violations = Vec::new();
        for node in simulation.node_ids() {
            for (key, dot) in &self.acknowledged {
                let partition = simulation.node(node).and_then(|n| n.partition_for(key));
                if partition.is_some_and(|p| !p.replica().knowledge().of_key(key).knows(*dot)) {
                    violations.push(format!(
                        "{node} does not know {dot} of {key:?}, a quorum did"
                    ));
                }
            }
        }
        if self.mixes {
            violations.extend(self.judge(simulation, keys));
        }
        violations
    }

    fn tally(&self, _: &Simulation<MultiValue>) -> (usize, usize) {
        self.recorder.requests.counts()
    }
}
