//! The history of a run outside the law kit, such as one of the simulator in `replica`.

use alloc::vec::Vec;

use super::history::{EventSet, MAX_RUN_CHANGES};
use super::{Event, History};
use crate::causal::{Dot, ReplicaId};
use crate::clock::Timestamp;

/// The events of a run with causal delivery, numbered from 0.
#[derive(Debug)]
pub struct Recording<Op>(Vec<Event<Op>>);

impl<Op> Recording<Op> {
    /// Adds an operation whose writer had seen the events `seen`. Returns its number, or `None` if
    /// a history cannot hold another event.
    pub fn push(&mut self, op: Op, writer: ReplicaId, seen: &[usize]) -> Option<usize> {
        let index = self.0.len();
        if index == MAX_RUN_CHANGES {
            return None;
        }

        let own = self.0.iter().filter(|event| event.replica() == writer);
        let latest = seen.iter().map(|index| self.0[*index].time.0).max();
        self.0.push(Event {
            op,
            dot: Dot::new(writer, own.count() as u64 + 1),
            time: Timestamp(latest.unwrap_or(0) + 1),
            index,
            seen: set_of(seen),
            has_closed_past: true,
        });
        Some(index)
    }

    /// Returns the history of a reader that has seen the events `seen`.
    pub fn history(&self, seen: &[usize]) -> History<'_, Op> {
        History::new(&self.0, set_of(seen))
    }
}

impl<Op> Default for Recording<Op> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

fn set_of(numbers: &[usize]) -> EventSet {
    numbers.iter().copied().map(EventSet::of).collect()
}
