//! The clients of each store and feature, and the guarantees that their results must meet.

use bytes::Bytes;

use super::oracle::Simulated;
use super::report::Course;
use super::schedule::Schedule;
use super::simulation::{Simulation, Ticket};
use replica_proto::api::{Command, Level, NodeId, Outcome, RequestError};

mod atomic;
mod clients;
mod deadlines;
#[cfg(feature = "documents")]
mod documents;
mod elements;
mod gossips;
mod linearizable;
mod local_reads;
mod majority;
mod recorder;
mod requests;
mod sessions;
mod sets;
mod siblings;
mod tables;
mod timestamped;

pub(super) use atomic::Atomic;
pub(super) use clients::Clients;
pub(super) use deadlines::{EXTENSION, ExpiringRegisters, LEASE, LEASE_MS};
#[cfg(feature = "documents")]
pub(super) use documents::{Documents, Log, Own, PlainText, program};
pub(super) use gossips::Gossips;
pub(super) use linearizable::Linearizable;
pub(super) use majority::Majority;
pub(super) use requests::Names;
pub(super) use sessions::Sessions;
pub(super) use sets::{ExpiringSets, LargeSets};
pub(super) use siblings::Siblings;
pub(super) use tables::Tables;
pub(super) use timestamped::Timestamped;

/// A client operation, independent of the store.
#[derive(Debug, Clone)]
pub(super) enum Operation {
    Put(Bytes),
    Delete,
    Get,
}

/// An operation that a client must start.
#[derive(Debug, Clone)]
pub(super) struct Task {
    pub(super) node: NodeId,
    pub(super) key: Bytes,
    pub(super) operation: Operation,
    pub(super) kind: Kind,
}

/// How a client sends a [`Task`]. A workload may treat `One` and `Named` as `Plain`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// The workload chooses the level.
    Plain,
    /// A write at level `One`.
    One,
    /// A write with this idempotency key. No other write to its key has the same value.
    Named(u32),
    /// A request that must succeed, because all faults have ended. While it is in flight, no other
    /// request uses its key or its client.
    Trial { client: usize, level: Level },
}

impl Task {
    pub(super) const fn new(node: NodeId, key: Bytes, operation: Operation, kind: Kind) -> Self {
        Self {
            node,
            key,
            operation,
            kind,
        }
    }

    pub(super) const fn is_read(&self) -> bool {
        matches!(self.operation, Operation::Get)
    }

    /// Returns whether the task puts a value whose size matters. No other write has that value.
    fn is_large(&self) -> bool {
        self.value().is_some_and(|value| value.len() >= 1 << 10)
    }

    /// Returns the value of a put.
    fn value(&self) -> Option<Bytes> {
        match &self.operation {
            Operation::Put(value) => Some(value.clone()),
            Operation::Delete | Operation::Get => None,
        }
    }

    /// Returns the command for a last-writer-wins store.
    fn command(&self) -> Command {
        match &self.operation {
            Operation::Put(value) => Command::put(self.key.clone(), value.clone()),
            Operation::Delete => Command::delete(self.key.clone()),
            Operation::Get => Command::get(self.key.clone()),
        }
    }
}

/// The clients of one run.
pub(super) trait Workload<P: Simulated> {
    /// Reads the settings of the run, before its first step.
    fn set_up(&mut self, _: &Schedule) {}

    /// Returns the levels of the liveness check.
    fn levels(&self) -> &'static [Level] {
        &[Level::One, Level::Quorum, Level::All]
    }

    /// Starts an operation. The recorded traces depend on the order of its random draws.
    fn start(&mut self, simulation: &mut Simulation<P>, task: Task);

    /// Raises the garbage-collection watermark of a node.
    fn raise_horizon(&mut self, simulation: &mut Simulation<P>, node: NodeId, time: u64) {
        simulation.raise_horizon(node, crdt::Timestamp(time));
    }

    /// Returns the writes with an idempotency key, or `None` if the clients use no such keys.
    fn names(&mut self) -> Option<&mut dyn Names<P>> {
        None
    }

    /// Records the named writes that remain open, once the clients have stopped retrying.
    fn close(&mut self, _: &mut Simulation<P>) {}

    /// Lets time pass. Clients that act on their own do so meanwhile.
    fn run_for(&mut self, simulation: &mut Simulation<P>, ms: u64) {
        simulation.run_for(ms);
    }

    /// Adds the counts of the paths that only the clients see.
    fn count_paths(&self, _: &mut Course) {}

    /// Processes the replies that have arrived.
    fn poll(&mut self, simulation: &mut Simulation<P>);

    /// Observes the converged cluster before the liveness check writes to it.
    fn note_converged(&mut self, _: &mut Simulation<P>) {}

    /// Describes the failed requests, for a run in which none may fail.
    fn failures(&self) -> Vec<String> {
        Vec::new()
    }

    /// Returns the violations of the guarantees. The cluster must have converged.
    fn check(&mut self, simulation: &mut Simulation<P>, keys: &[Bytes]) -> Vec<String>;

    /// Returns the number of successful operations, and the number of all operations.
    fn tally(&self, simulation: &Simulation<P>) -> (usize, usize);

    /// Returns the number of keys that [`check`](Self::check) could not decide in reasonable time.
    fn unjudged(&self) -> usize {
        0
    }
}

/// The requests in flight, each with the workload's record of it.
#[derive(Debug)]
struct Open<T> {
    tickets: Vec<(Ticket, T)>,
    succeeded: usize,
    asked: usize,
}

/// The result of a request.
type Answer<P> = Result<Outcome<<P as replica_proto::api::Policy>::Cell>, RequestError>;

impl<T> Default for Open<T> {
    fn default() -> Self {
        Self {
            tickets: Vec::new(),
            succeeded: 0,
            asked: 0,
        }
    }
}

impl<T> Open<T> {
    fn push(&mut self, ticket: Ticket, operation: T) {
        self.asked += 1;
        self.tickets.push((ticket, operation));
    }

    /// Removes and returns the requests that have got their replies.
    fn take<P: Simulated>(&mut self, simulation: &mut Simulation<P>) -> Vec<(T, Answer<P>)> {
        let mut answered = Vec::new();
        for (ticket, operation) in std::mem::take(&mut self.tickets) {
            match simulation.take_reply(ticket) {
                Some(result) => answered.push((operation, result)),
                None => self.tickets.push((ticket, operation)),
            }
        }
        self.succeeded += answered.iter().filter(|(_, r)| r.is_ok()).count();
        answered
    }

    const fn tally(&self) -> (usize, usize) {
        (self.succeeded, self.asked)
    }
}
