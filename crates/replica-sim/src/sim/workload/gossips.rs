//! The clients of the gossip store.

use bytes::Bytes;

use super::{Open, Task, Workload};
use crate::sim::simulation::Simulation;
use replica_proto::api::{Level, Lww, Request};

/// Reads and writes at level `One`. The nodes must converge to values that were written.
#[derive(Debug, Default)]
pub(in crate::sim) struct Gossips {
    open: Open<()>,
    written: Vec<(Bytes, Bytes)>,
}

impl Workload<Lww> for Gossips {
    fn start(&mut self, simulation: &mut Simulation, task: Task) {
        if let Some(value) = task.value() {
            self.written.push((task.key.clone(), value));
        }
        let ticket = simulation.ask(task.node, Request::new(task.command(), Level::One));
        self.open.push(ticket, ());
        self.poll(simulation);
    }

    fn levels(&self) -> &'static [Level] {
        &[Level::One]
    }

    fn poll(&mut self, simulation: &mut Simulation) {
        self.open.take(simulation);
    }

    fn check(&mut self, simulation: &mut Simulation, keys: &[Bytes]) -> Vec<String> {
        let mut violations = Vec::new();
        for key in keys {
            let held = simulation.held(key);
            let values: Vec<_> = held.iter().map(|(_, cell)| cell.value().cloned()).collect();
            if values.iter().any(|value| *value != values[0]) {
                violations.push(format!("nodes show different values of {key:?}"));
            }
            if let Some(Some(value)) = values.into_iter().next()
                && !self.written.contains(&(key.clone(), value.clone()))
            {
                violations.push(format!("{key:?} shows {value:?}, which nobody wrote"));
            }
        }
        violations
    }

    fn tally(&self, _: &Simulation) -> (usize, usize) {
        self.open.tally()
    }
}
