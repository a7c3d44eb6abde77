//! The clients that use level `Linearizable`.

use bytes::Bytes;

use super::recorder::{Recorder, call_of};
use super::{Kind, Names, Operation, Task, Workload};
use crate::check::linearizability::{Violation, check_within};
use crate::sim::simulation::Simulation;
use replica_proto::api::{Level, Lww, Request};

/// The number of search states after which a key counts as undecided. Many concurrent writes with
/// unknown outcomes make the search too slow.
const MAX_CONFIGURATIONS: usize = 30_000;

/// Reads, and writes of unique values. Each key must be linearizable.
#[derive(Debug, Default)]
pub(in crate::sim) struct Linearizable {
    recorder: Recorder<Lww>,
    written: u64,
    unjudged: usize,
}

impl Workload<Lww> for Linearizable {
    fn start(&mut self, simulation: &mut Simulation, mut task: Task) {
        self.poll(simulation);
        if task.value().is_some() && !task.is_large() && !matches!(task.kind, Kind::Named(_)) {
            self.written += 1;
            task.operation = Operation::Put(self.written.to_string().into());
        }
        let request = Request::new(task.command(), Level::Linearizable);
        let client = task.node.0 as usize;
        let call = call_of(&task);
        self.recorder.send(simulation, &task, client, request, call);
        self.poll(simulation);
    }

    fn levels(&self) -> &'static [Level] {
        &[Level::Linearizable]
    }

    fn names(&mut self) -> Option<&mut dyn Names<Lww>> {
        Some(&mut self.recorder.requests)
    }

    fn close(&mut self, simulation: &mut Simulation) {
        self.recorder.close(simulation);
    }

    fn poll(&mut self, simulation: &mut Simulation) {
        for reply in self.recorder.requests.poll(simulation) {
            self.recorder.note(&reply.kept, &reply.result, Some);
        }
    }

    fn check(&mut self, _: &mut Simulation, _: &[Bytes]) -> Vec<String> {
        let judged = check_within(&self.recorder.history, MAX_CONFIGURATIONS);
        let mut found = Vec::new();
        for violation in judged.err().into_iter().flat_map(|all| all.0) {
            match violation {
                Violation::TooHard { .. } => self.unjudged += 1,
                _ => found.push(violation.to_string()),
            }
        }
        found
    }

    fn unjudged(&self) -> usize {
        self.unjudged
    }

    fn tally(&self, _: &Simulation) -> (usize, usize) {
        self.recorder.requests.counts()
    }
}
