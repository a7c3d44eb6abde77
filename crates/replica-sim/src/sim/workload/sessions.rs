//! The clients of the causal store.

use bytes::Bytes;
use rand::RngExt as _;

use super::recorder::{Recorder, call_of};
use super::{Kind, Names, Task, Workload, local_reads};
use crate::check::sessions::Guarantee;
use crate::check::{self, SessionId, Version};
use crate::sim::player;
use crate::sim::schedule::Schedule;
use crate::sim::simulation::Simulation;
use replica_proto::api::{Guarantees, Level, Lww, Session};

/// Sessions that move between nodes, and pass their tokens to each other.
#[derive(Debug, Default)]
pub(in crate::sim) struct Sessions {
    sessions: Vec<Client>,
    recorder: Recorder<Lww>,
    mixes: bool,
    /// Whether sessions record their dependencies per key, as those of the runtime do.
    is_per_key: bool,
    guarantees: Guarantees,
    /// The index of the first client of the liveness check.
    first_late: Option<usize>,
    /// The differences between the results of local reads and those of the equivalent requests.
    differences: Vec<String>,
}

/// A client with its session: one operation at a time.
#[derive(Debug)]
struct Client {
    session: Session,
    is_busy: bool,
}

/// The number of failures after which a client abandons a named write.
const PATIENCE: usize = 6;

/// Returns all four guarantees for half of the seeds, and one or none for the others.
fn chosen(seed: u64) -> Guarantees {
    let has = |number| seed % 10 == number || seed % 10 > 4;
    Guarantees {
        read_your_writes: has(0),
        monotonic_reads: has(1),
        monotonic_writes: has(2),
        writes_follow_reads: has(3),
    }
}

/// How many clients there are, in a small cluster and in a large one.
const CLIENTS: (usize, usize) = (3, 50);

impl Sessions {
    /// Adds clients with new sessions until there are at least `count`.
    fn add_clients(&mut self, simulation: &Simulation, count: usize) {
        while self.sessions.len() < count {
            self.sessions.push(Client {
                session: Session::new(simulation.config().placement(), self.guarantees),
                is_busy: false,
            });
        }
    }

    /// Draws a client, which may first import another client's token. Returns `None` if the client
    /// is busy.
    fn client(&mut self, simulation: &mut Simulation) -> Option<usize> {
        let is_small = simulation.config().nodes <= player::SMALL;
        self.add_clients(simulation, if is_small { CLIENTS.0 } else { CLIENTS.1 });
        let clients = self.sessions.len();
        let at = simulation.rng().random_range(0..clients);
        let hands_over = simulation.rng().random_bool(0.1);
        let other = simulation.rng().random_range(0..clients);
        if self.sessions[at].is_busy {
            return None;
        }
        if hands_over && at != other && !self.sessions[other].is_busy {
            let token = self.sessions[other].session.token().clone();
            self.sessions[at].session.token_mut().join(&token);
            let given = self.recorder.tick();
            let taken = self.recorder.tick();
            self.recorder.history.hand_over(check::HandOver {
                from: SessionId(other as u64),
                given,
                to: SessionId(at as u64),
                taken,
            });
        }
        Some(at)
    }

    fn try_local_read(&mut self, simulation: &Simulation, task: &Task, client: usize) {
        let node = simulation.node(task.node);
        if let Some(partition) = node.and_then(|node| node.partition_for(&task.key)) {
            let session = &self.sessions[client].session;
            self.differences
                .extend(local_reads::compare(partition, &task.key, session).err());
        }
    }

    /// Draws the level of an operation.
    fn level(&self, simulation: &mut Simulation, is_read: bool) -> Level {
        if self.mixes {
            match simulation.rng().random_range(0..100) {
                0..25 => Level::Quorum,
                25..40 => Level::All,
                _ => Level::One,
            }
        } else if is_read && simulation.rng().random_bool(0.3) {
            Level::Quorum
        } else {
            Level::One
        }
    }
}

impl Workload<Lww> for Sessions {
    fn start(&mut self, simulation: &mut Simulation, task: Task) {
        let (level, at) = if let Kind::Trial { client, level } = task.kind {
            // A trial needs a new session, because an older one may depend on a lost write.
            let at = *self.first_late.get_or_insert(self.sessions.len()) + client;
            self.add_clients(simulation, at + 1);
            (level, Some(at))
        } else {
            let level = self.level(simulation, task.is_read());
            (level, self.client(simulation))
        };
        let Some(at) = at else { return };
        self.sessions[at].is_busy = true;
        if self.is_per_key && task.is_read() {
            self.try_local_read(simulation, &task, at);
        }
        let request = self.sessions[at].session.request(task.command(), level);
        self.recorder
            .send(simulation, &task, at, request, call_of(&task));
        self.poll(simulation);
    }

    fn set_up(&mut self, schedule: &Schedule) {
        self.mixes = schedule.mixes;
        self.is_per_key = schedule.shipped;
        if schedule.mixes {
            self.guarantees = chosen(schedule.seed);
        }
    }

    fn names(&mut self) -> Option<&mut dyn Names<Lww>> {
        Some(&mut self.recorder.requests)
    }

    fn close(&mut self, simulation: &mut Simulation) {
        self.recorder.close(simulation);
    }

    fn poll(&mut self, simulation: &mut Simulation) {
        for reply in self.recorder.requests.poll(simulation) {
            let client = &mut self.sessions[reply.kept.client];
            client.is_busy = false;
            if let Ok(outcome) = &reply.result {
                let _bounded = if self.is_per_key {
                    client.session.note_per_key(&reply.kept.key, outcome)
                } else {
                    client.session.note(&reply.kept.key, outcome)
                };
            }
            // The reply to a retry has the write's dot, but the timestamp of the current value.
            let amend = |told| {
                if reply.is_named {
                    reply
                        .timestamp
                        .map(|timestamp| Version { timestamp, ..told })
                } else {
                    Some(told)
                }
            };
            self.recorder.note(&reply.kept, &reply.result, amend);
        }
        for invoked in self.recorder.requests.give_up(PATIENCE) {
            self.sessions[invoked.client].is_busy = false;
        }
    }

    fn check(&mut self, _: &mut Simulation, _: &[Bytes]) -> Vec<String> {
        // `Causality` is not checked: only tokens carry dependencies between keys, values do not.
        let asked = self.guarantees;
        let promised = [
            (asked.read_your_writes, Guarantee::ReadYourWrites),
            (asked.monotonic_reads, Guarantee::MonotonicReads),
            (asked.monotonic_writes, Guarantee::MonotonicWrites),
            (asked.writes_follow_reads, Guarantee::WritesFollowReads),
        ];
        let promised = promised.into_iter().filter(|(is_asked, _)| *is_asked);
        let promised: Vec<Guarantee> = promised.map(|(_, guarantee)| guarantee).collect();
        let mut violations = std::mem::take(&mut self.differences);
        if let Err(found) = check::sessions::check_only(&self.recorder.history, &promised) {
            violations.push(found.to_string());
        }
        violations
    }

    fn tally(&self, _: &Simulation) -> (usize, usize) {
        self.recorder.requests.counts()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::Call;
    use crate::sim::SimConfig;
    use crate::sim::workload::Operation;
    use replica_proto::api::{Config, NodeId};

    #[test]
    fn a_delete_with_a_name_is_in_the_history_with_its_version() {
        let config = SimConfig::new(Config::new(NodeId(1), 3), 1);
        let mut simulation = Simulation::new(config);
        let mut workload = Sessions::default();
        let delete = Task::new(NodeId(2), "a".into(), Operation::Delete, Kind::Named(1));
        workload.start(&mut simulation, delete);
        simulation.run_for(1_000);
        workload.poll(&mut simulation);
        let calls = workload
            .recorder
            .history
            .operations()
            .map(|(_, o)| o.call.clone());
        let calls: Vec<Call> = calls.collect();
        let [Call::Write { version, .. }] = &calls[..] else {
            panic!("{calls:?}");
        };
        assert!(version.is_some_and(|version| version.timestamp.0 > 0));
    }
}
