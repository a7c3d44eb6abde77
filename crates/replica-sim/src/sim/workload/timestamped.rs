//! The clients of the timestamped store.

use bytes::Bytes;
use crdt::Timestamp;
use crdt::causal::Dot;
use crdt::store::LwwCell;
use rand::RngExt as _;
use std::collections::BTreeMap;

use super::requests::Requests;
use super::{Kind, Names, Operation, Task, Workload};
use crate::sim::schedule::Schedule;
use crate::sim::simulation::Simulation;
use replica_proto::api::{Level, Lww, NodeId, Outcome, Request};

/// Writes with the caller's timestamps. No read and no final value may be older than a write that
/// was acknowledged before it.
#[derive(Debug, Default)]
pub(in crate::sim) struct Timestamped {
    requests: Requests<Lww, (Bytes, Option<Written>, Floors)>,
    acknowledged: Floors,
    /// Writes acknowledged at level `Sloppy`. Reads may miss them until the handoff.
    sloppy: Vec<(Bytes, Written)>,
    violations: Vec<String>,
    mixes: bool,
    /// All deletes, whatever their outcome.
    deletes: Vec<(Bytes, Timestamp)>,
    /// The highest horizon of a node: tombstones up to it may be gone.
    horizon: u64,
}

/// The timestamp of a write with its value.
type Written = (Timestamp, Option<Bytes>);

/// The highest acknowledged write of each key.
type Floors = BTreeMap<Bytes, Written>;

/// Whether the first of two writes wins or is the same.
fn is_no_older(one: &Written, other: &Written) -> bool {
    let entry = |(timestamp, value): &Written| crdt::store::LwwEntry {
        dot: Dot::new(crdt::ReplicaId(1), 1),
        timestamp: *timestamp,
        value: value.clone(),
    };
    entry(one).event_order(&entry(other)).is_ge()
}

fn written_in(cell: &LwwCell<Bytes>) -> Option<Written> {
    let live = cell.live()?;
    Some((live.timestamp, live.value.clone()))
}

impl Timestamped {
    fn note_acknowledged(&mut self, key: Bytes, written: Written) {
        let held = self.acknowledged.entry(key);
        let floor = held.or_insert_with(|| written.clone());
        if is_no_older(&written, floor) {
            *floor = written;
        }
    }

    /// Returns whether the write is, or may have lost to, a delete whose tombstone may be purged.
    fn may_be_purged(&self, key: &Bytes, (time, value): &Written) -> bool {
        let mut deletes = self.deletes.iter().filter(|(of, _)| of == key);
        deletes.any(|(_, delete)| {
            let wins = delete > time || (delete == time && value.is_none());
            wins && *delete <= Timestamp(self.horizon)
        })
    }

    fn check_read(&mut self, key: &Bytes, floors: &Floors, found: Option<&Written>, who: &str) {
        let Some(floor) = floors.get(key) else { return };
        if found.is_none() && self.may_be_purged(key, floor) {
            return;
        }
        if !found.is_some_and(|found| is_no_older(found, floor)) {
            self.violations.push(format!(
                "{who} found {found:?} for {key:?}, {floor:?} was acknowledged before"
            ));
        }
    }
}

impl Workload<Lww> for Timestamped {
    fn start(&mut self, simulation: &mut Simulation, task: Task) {
        // Few timestamps make ties likely. A trial must stay above the watermark.
        let lowest = self.horizon + u64::from(matches!(task.kind, Kind::Trial { .. }));
        let timestamp = Timestamp(lowest + simulation.rng().random_range(0..60));
        let level = match task.kind {
            Kind::Plain | Kind::One if self.mixes => match simulation.rng().random_range(0..100) {
                0..30 if task.is_read() => Level::One,
                30..40 => Level::All,
                40..75 => Level::Sloppy,
                _ => Level::Quorum,
            },
            Kind::Trial { level, .. } => level,
            _ => Level::Quorum,
        };
        if matches!(task.operation, Operation::Delete) {
            self.deletes.push((task.key.clone(), timestamp));
        }
        let (command, written) = if task.is_read() {
            (task.command(), None)
        } else {
            (
                task.command().at(timestamp),
                Some((timestamp, task.value())),
            )
        };
        // Level `One` guarantees nothing, and a sloppy read may miss any write.
        let kept = match level {
            Level::One => (task.key.clone(), None, Floors::new()),
            Level::Sloppy => (task.key.clone(), written, Floors::new()),
            _ => (task.key.clone(), written, self.acknowledged.clone()),
        };
        let request = Request::new(command, level);
        self.requests.send(simulation, &task, request, kept);
        self.poll(simulation);
    }

    fn set_up(&mut self, schedule: &Schedule) {
        self.mixes = schedule.mixes;
    }

    fn levels(&self) -> &'static [Level] {
        &[Level::One, Level::Quorum, Level::All, Level::Sloppy]
    }

    fn raise_horizon(&mut self, simulation: &mut Simulation, node: NodeId, time: u64) {
        self.horizon = self.horizon.max(time);
        simulation.raise_horizon(node, Timestamp(time));
    }

    fn names(&mut self) -> Option<&mut dyn Names<Lww>> {
        Some(&mut self.requests)
    }

    fn poll(&mut self, simulation: &mut Simulation) {
        for reply in self.requests.poll(simulation) {
            let (key, written, floors) = reply.kept;
            let is_sloppy = |level| level == Level::Sloppy && !reply.is_named;
            match (written, reply.result) {
                (Some(written), Ok(outcome)) if is_sloppy(outcome.met().level) => {
                    self.sloppy.push((key, written));
                }
                (Some(written), Ok(_)) => self.note_acknowledged(key, written),
                (None, Ok(Outcome::Read { cell, .. })) => {
                    self.check_read(&key, &floors, written_in(&cell).as_ref(), "a read");
                }
                _ => {}
            }
        }
    }

    fn check(&mut self, simulation: &mut Simulation, keys: &[Bytes]) -> Vec<String> {
        // A stand-in forgets its hints when it restarts, so the loss of one disk can lose a sloppy write.
        if !simulation.has_lost_data() {
            for (key, written) in std::mem::take(&mut self.sloppy) {
                self.note_acknowledged(key, written);
            }
        }
        let floors = std::mem::take(&mut self.acknowledged);
        for key in keys {
            for (node, cell) in simulation.held(key) {
                self.check_read(key, &floors, written_in(&cell).as_ref(), &node.to_string());
            }
        }
        std::mem::take(&mut self.violations)
    }

    fn tally(&self, _: &Simulation) -> (usize, usize) {
        self.requests.counts()
    }
}
