//! The clients of the majority store.

use bytes::Bytes;
use rand::RngExt as _;

use super::requests::{Requests, has_taken_effect};
use super::{Kind, Names, Task, Workload};
use crate::sim::history::Operation;
use crate::sim::schedule::Schedule;
use crate::sim::simulation::Simulation;
use replica_proto::api::{Level, Lww, Request};

/// Reads and writes at level `Quorum`, and in some runs at other levels. The simulation keeps and
/// checks their history. It omits reads at level `One`, which the invariants cover.
#[derive(Debug, Default)]
pub(in crate::sim) struct Majority {
    mixes: bool,
    /// The named writes, each with its record from the first attempt on.
    requests: Requests<Lww, Operation>,
}

impl Workload<Lww> for Majority {
    fn start(&mut self, simulation: &mut Simulation, task: Task) {
        let node = task.node;
        let command = task.command();
        let level = match task.kind {
            Kind::Plain if self.mixes => match simulation.rng().random_range(0..100) {
                0..30 if task.is_read() => Level::One,
                30..40 => Level::All,
                40..50 => Level::Linearizable,
                _ => Level::Quorum,
            },
            Kind::Plain => Level::Quorum,
            Kind::One => Level::One,
            Kind::Trial { level, .. } => level,
            Kind::Named(_) => {
                let operation = simulation.invoke(node, &command);
                let request = Request::new(command, Level::Quorum);
                return self.requests.send(simulation, &task, request, operation);
            }
        };
        if level != Level::One {
            simulation.request_at(node, command, level);
        } else if task.is_read() {
            simulation.ask(node, Request::new(command, level));
        } else {
            simulation.write_one(node, command);
        }
    }

    fn set_up(&mut self, schedule: &Schedule) {
        self.mixes = schedule.mixes;
    }

    fn levels(&self) -> &'static [Level] {
        &[Level::One, Level::Quorum, Level::All, Level::Linearizable]
    }

    fn names(&mut self) -> Option<&mut dyn Names<Lww>> {
        Some(&mut self.requests)
    }

    fn close(&mut self, simulation: &mut Simulation) {
        let left = self.requests.left().into_iter();
        for (operation, _) in left.filter(|(_, may_have_happened)| *may_have_happened) {
            simulation.history.push(operation);
        }
        // A write whose name was forgotten counts as two writes.
        for (_, operation) in self.requests.forgotten() {
            simulation.history.push(operation.clone());
        }
    }

    fn poll(&mut self, simulation: &mut Simulation) {
        for mut reply in self.requests.poll(simulation) {
            let moment = simulation.history.tick();
            // A retry may find that its write lost before it reached a quorum. Reads may then have
            // seen the write for a while, or never.
            let has_won = reply.result.as_ref().is_ok_and(has_taken_effect);
            reply.kept.completed = has_won.then_some(moment);
            simulation.history.push(reply.kept);
        }
    }

    fn check(&mut self, _: &mut Simulation, _: &[Bytes]) -> Vec<String> {
        Vec::new()
    }

    fn tally(&self, simulation: &Simulation) -> (usize, usize) {
        let operations = simulation.history().operations();
        let succeeded = operations.iter().filter(|op| op.completed.is_some());
        (succeeded.count(), operations.len())
    }
}
