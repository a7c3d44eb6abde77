//! The requests of a store's clients. A *named* write has an idempotency key, and its client
//! retries it through any node.
//!
//! Each named put has a unique value, by which the simulator recognises its executions. It must
//! execute once, and every reply must have that dot. A write may execute again only if so many
//! other names have arrived that the replicas may have forgotten its name.

use crdt::Timestamp;
use crdt::causal::Dot;
use std::collections::{BTreeMap, BTreeSet};

use super::{Answer, Kind, Open, Task};
use crate::sim::oracle::Simulated;
use crate::sim::report::NamedWrites;
use crate::sim::simulation::{Simulation, Ticket};
use replica_proto::api::{
    ClockKind, NodeId, OperationId, Outcome, PartitionId, Request, RequestError, node_of,
};

/// The most attempts of one write that are in flight at once.
const MAX_OPEN: usize = 3;

/// The requests of a run, each with the workload's record `T`.
#[derive(Debug)]
pub(super) struct Requests<P: Simulated, T> {
    /// The requests without an idempotency key.
    plain: Open<T>,
    writes: BTreeMap<u32, Named<P, T>>,
    /// All attempts of named writes.
    asks: Vec<Ask>,
    /// The names that the replicas may have forgotten, as found by [`Names::check`].
    forgotten: Vec<u32>,
    tally: NamedWrites,
    violations: Vec<String>,
}

#[derive(Debug)]
struct Named<P: Simulated, T> {
    request: Request<P::Write>,
    partition: PartitionId,
    kept: T,
    begun_ms: u64,
    /// The longest time that an earlier request can still be in flight.
    window_ms: u64,
    /// The attempts in flight, each with its number and its node.
    open: Vec<(Ticket, u32, NodeId)>,
    attempts: u32,
    failures: usize,
    last_error: Option<RequestError>,
    /// Whether an attempt that failed may have had an effect.
    is_doubtful: bool,
    is_answered: bool,
    is_given_up: bool,
}

#[derive(Debug)]
struct Ask {
    at_ms: u64,
    name: u32,
    partition: PartitionId,
}

/// The reply to a plain request, or the first successful reply to a named write.
#[derive(Debug)]
pub(super) struct Reply<P: Simulated, T> {
    pub(super) kept: T,
    pub(super) result: Answer<P>,
    pub(super) is_named: bool,
    /// The timestamp of the dot in the reply, if that dot was generated for this named write.
    pub(super) timestamp: Option<Timestamp>,
}

/// The player's access to the named writes of any store.
pub(in crate::sim) trait Names<P: Simulated> {
    /// Sends an attempt of a write, unless it is abandoned or has too many attempts in flight.
    fn retry(&mut self, simulation: &mut Simulation<P>, node: NodeId, name: u32);

    /// Returns the names of the writes that have neither succeeded nor been abandoned.
    fn open(&self) -> Vec<u32>;

    /// Returns the last error of each [open](Self::open) write.
    fn failures(&self) -> Vec<(u32, RequestError)>;

    /// Returns the violations. The player calls this once, at the end of the run.
    fn check(&mut self, simulation: &Simulation<P>) -> Vec<String>;

    /// Returns the statistics of the named writes.
    fn tally(&self) -> NamedWrites;
}

impl<P: Simulated, T> Default for Requests<P, T> {
    fn default() -> Self {
        Self {
            plain: Open::default(),
            writes: BTreeMap::new(),
            asks: Vec::new(),
            forgotten: Vec::new(),
            tally: NamedWrites::default(),
            violations: Vec::new(),
        }
    }
}

impl<P: Simulated, T: Clone> Requests<P, T> {
    /// Sends the request for `task`. The reply comes back with `kept`.
    pub(super) fn send(
        &mut self,
        simulation: &mut Simulation<P>,
        task: &Task,
        request: Request<P::Write>,
        kept: T,
    ) {
        let Kind::Named(name) = task.kind else {
            return self.plain.push(simulation.ask(task.node, request), kept);
        };
        if let Some(value) = task.value() {
            simulation.mints.watch(name, task.key.clone(), value);
        }
        let config = simulation.config();
        // A pause delays the requests to its node.
        let window_ms =
            config.request_timeout_ms + simulation.network.longest_ms() + simulation.paused_ms();
        let named = Named {
            request,
            partition: config.placement().partition_of(&task.key),
            kept,
            begun_ms: simulation.now_ms(),
            window_ms,
            open: Vec::new(),
            attempts: 0,
            failures: 0,
            last_error: None,
            is_doubtful: false,
            is_answered: false,
            is_given_up: false,
        };
        self.tally.begun += 1;
        self.writes.insert(name, named);
        self.retry(simulation, task.node, name);
    }

    /// Returns the new replies, those to named writes first.
    pub(super) fn poll(&mut self, simulation: &mut Simulation<P>) -> Vec<Reply<P, T>> {
        let mut replies = Vec::new();
        for (name, named) in &mut self.writes {
            let mut answer = None;
            for (ticket, attempt, node) in std::mem::take(&mut named.open) {
                let outcome = match simulation.take_reply(ticket) {
                    None => {
                        named.open.push((ticket, attempt, node));
                        continue;
                    }
                    Some(Err(error)) => {
                        let is_unknown = matches!(error, RequestError::OutcomeUnknown { .. });
                        self.tally.unknown += u64::from(is_unknown);
                        named.failures += 1;
                        named.is_doubtful |= error.may_take_effect();
                        named.last_error = Some(error);
                        continue;
                    }
                    Some(Ok(outcome)) => outcome,
                };
                if let Outcome::Written {
                    event: Some(dot),
                    timestamp,
                    took_effect: true,
                    ..
                } = outcome
                {
                    simulation.mints.claim(*name, dot, timestamp);
                }
                let writer = judge(simulation, *name, &outcome).unwrap_or_else(|violation| {
                    self.violations.push(violation);
                    None
                });
                let owners = &simulation.owners[&named.partition];
                let is_elsewhere = writer.is_some_and(|writer| writer != node);
                if attempt > 1 && is_elsewhere && owners.contains(&node) {
                    self.tally.answered_elsewhere += 1;
                }
                let is_first = !std::mem::replace(&mut named.is_answered, true);
                // Of the first successful replies, prefer one that has taken effect.
                if is_first || (answer.is_some() && has_taken_effect(&outcome)) {
                    answer = Some(outcome);
                }
            }
            replies.extend(answer.map(|outcome| Reply {
                kept: named.kept.clone(),
                is_named: true,
                timestamp: time_of(simulation, *name, &outcome),
                result: Ok(outcome),
            }));
        }
        let plain = self.plain.take(simulation).into_iter();
        replies.extend(plain.map(|(kept, result)| Reply {
            kept,
            result,
            is_named: false,
            timestamp: None,
        }));
        replies
    }

    /// Abandons the writes that have failed this often, and returns their records.
    pub(super) fn give_up(&mut self, failures: usize) -> Vec<T> {
        let mut given_up = Vec::new();
        for named in self.writes.values_mut() {
            let is_waiting = !named.is_answered && !named.is_given_up && named.open.is_empty();
            if is_waiting && named.failures >= failures {
                named.is_given_up = true;
                given_up.push(named.kept.clone());
            }
        }
        given_up
    }

    /// Returns the named writes that have not succeeded, and whether each may have taken effect.
    pub(super) fn left(&self) -> Vec<(T, bool)> {
        let left = self.writes.values().filter(|named| !named.is_answered);
        left.map(|named| (named.kept.clone(), named.may_have_happened()))
            .collect()
    }

    /// Iterates over the writes that may have executed again because their names were forgotten.
    pub(super) fn forgotten(&self) -> impl Iterator<Item = (u32, &T)> {
        let names = self.forgotten.iter();
        names.map(|name| (*name, &self.writes[name].kept))
    }

    /// Returns the number of successful requests, and the number of all requests.
    pub(super) fn counts(&self) -> (usize, usize) {
        let (succeeded, sent) = self.plain.tally();
        let named = self.writes.values().filter(|named| named.is_answered);
        (succeeded + named.count(), sent + self.writes.len())
    }

    /// Returns whether so many other names arrived up to `last_ms` that the replicas may have
    /// forgotten `name`.
    fn may_be_forgotten(&self, named: &Named<P, T>, name: u32, last_ms: u64, limit: usize) -> bool {
        let from_ms = named.begun_ms.saturating_sub(named.window_ms);
        let asks = self.asks.iter().filter(|ask| {
            ask.partition == named.partition && (from_ms..=last_ms).contains(&ask.at_ms)
        });
        let others: BTreeSet<u32> = asks.map(|ask| ask.name).filter(|n| *n != name).collect();
        others.len() >= limit
    }
}

impl<P: Simulated, T> Named<P, T> {
    const fn may_have_happened(&self) -> bool {
        self.is_answered || self.is_doubtful || !self.open.is_empty()
    }
}

/// Returns the node that executed a write, or `None` if the write lost to another.
fn judge<P: Simulated>(
    simulation: &Simulation<P>,
    name: u32,
    outcome: &Outcome<P::Cell>,
) -> Result<Option<NodeId>, String> {
    let Outcome::Written {
        event, took_effect, ..
    } = outcome
    else {
        return Err(format!("write {name} was answered with a read"));
    };
    let Some(minted) = simulation.mints.of(name) else {
        return Ok(event.map(|dot| node_of(dot.replica)));
    };
    let is_own = |dot: Dot| minted.iter().any(|mint| mint.dot == dot);
    match event.filter(|dot| is_own(*dot)) {
        Some(dot) => Ok(Some(node_of(dot.replica))),
        None if !took_effect => Ok(None),
        // With the caller's timestamps, the reply to a losing write has the winner's dot.
        None if simulation.config().clock == ClockKind::Caller => Ok(None),
        None => Err(format!(
            "write {name} was answered with {event:?}, which is none of its events {minted:?}"
        )),
    }
}

pub(super) const fn has_taken_effect<C>(outcome: &Outcome<C>) -> bool {
    matches!(
        outcome,
        Outcome::Written {
            took_effect: true,
            ..
        }
    )
}

fn time_of<P: Simulated>(
    simulation: &Simulation<P>,
    name: u32,
    outcome: &Outcome<P::Cell>,
) -> Option<Timestamp> {
    let Outcome::Written {
        event: Some(event), ..
    } = outcome
    else {
        return None;
    };
    let Some(minted) = simulation.mints.of(name) else {
        return simulation.mints.time_of_delete(*event);
    };
    let mint = minted.iter().find(|mint| mint.dot == *event)?;
    Some(mint.timestamp)
}

impl<P: Simulated, T: Clone> Names<P> for Requests<P, T> {
    fn retry(&mut self, simulation: &mut Simulation<P>, node: NodeId, name: u32) {
        let Some(named) = self.writes.get_mut(&name) else {
            return;
        };
        if named.is_given_up || named.open.len() >= MAX_OPEN {
            return;
        }
        let id = OperationId::new(name.into());
        let request = named.request.clone();
        let request = match named.attempts {
            0 => request.named(id),
            _ => request.retry_of(id),
        };
        self.tally.retries += u64::from(named.attempts > 0);
        named.attempts += 1;
        self.asks.push(Ask {
            at_ms: simulation.now_ms(),
            name,
            partition: named.partition,
        });
        let ticket = simulation.ask(node, request);
        named.open.push((ticket, named.attempts, node));
    }

    fn open(&self) -> Vec<u32> {
        let open = self.writes.iter();
        let open = open.filter(|(_, named)| !named.is_answered && !named.is_given_up);
        open.map(|(name, _)| *name).collect()
    }

    fn failures(&self) -> Vec<(u32, RequestError)> {
        let open = self.open().into_iter();
        open.filter_map(|name| Some((name, self.writes.get(&name)?.last_error.clone()?)))
            .collect()
    }

    fn check(&mut self, simulation: &Simulation<P>) -> Vec<String> {
        let config = simulation.config();
        let mut found = std::mem::take(&mut self.violations);
        for (name, named) in &self.writes {
            let memory = config.operation_memory;
            let Some(minted) = simulation.mints.of(*name) else {
                // The events of deletes are not known.
                if self.may_be_forgotten(named, *name, u64::MAX, memory) {
                    self.forgotten.push(*name);
                }
                continue;
            };
            let Some(last) = minted.last() else {
                continue;
            };
            if !named.may_have_happened() {
                found.push(format!(
                    "all attempts at write {name} have said that nothing was changed, and minted {minted:?}"
                ));
            }
            if minted.len() == 1 {
                continue;
            }
            if self.may_be_forgotten(named, *name, last.at_ms, memory) {
                self.forgotten.push(*name);
                self.tally.forgotten += 1;
            } else {
                found.push(format!(
                    "write {name} was carried out more than once: {minted:?}"
                ));
            }
        }
        found
    }

    fn tally(&self) -> NamedWrites {
        self.tally
    }
}
