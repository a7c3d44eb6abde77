//! Sends the requests of clients, and records them in a history for the checkers.

use bytes::Bytes;

use super::requests::Requests;
use super::{Answer, Task};
use crate::check::{Call, History, Operation, OperationId, SessionId, Version};
use crate::sim::oracle::Simulated;
use crate::sim::simulation::Simulation;
use replica_proto::api::{Level, Lww, Outcome, Request, RequestError};

/// The requests of a run and their history. A moment is a position in the order of all events.
#[derive(Debug)]
pub(super) struct Recorder<P: Simulated> {
    pub(super) requests: Requests<P, Invoked>,
    pub(super) history: History,
    moment: u64,
}

/// A request, with its ID in the history.
#[derive(Debug, Clone)]
pub(super) struct Invoked {
    pub(super) id: OperationId,
    pub(super) client: usize,
    pub(super) key: Bytes,
    pub(super) level: Level,
    pub(super) call: Call,
}

impl<P: Simulated> Default for Recorder<P> {
    fn default() -> Self {
        Self {
            requests: Requests::default(),
            history: History::default(),
            moment: 0,
        }
    }
}

impl<P: Simulated> Recorder<P> {
    /// Returns a copy of a recorded operation, with an unknown outcome.
    pub(super) fn copy_of(&self, id: OperationId) -> Option<Operation> {
        let mut operation = *self.history.witness(id)?.operation;
        operation.completed = None;
        Some(operation)
    }

    /// Returns the next moment.
    pub(super) const fn tick(&mut self) -> u64 {
        self.moment += 1;
        self.moment
    }

    /// Sends the request for `task`, and records it as `call` in the session of `client`.
    pub(super) fn send(
        &mut self,
        simulation: &mut Simulation<P>,
        task: &Task,
        client: usize,
        request: Request<P::Write>,
        call: Call,
    ) {
        let moment = self.tick();
        let session = SessionId(client as u64);
        let node = Some(task.node);
        let key = task.key.clone();
        let invoked = Invoked {
            id: (self.history).invoke(session, node, key.clone(), call.clone(), moment),
            client,
            key,
            level: request.level,
            call,
        };
        self.requests.send(simulation, task, request, invoked);
    }

    /// Removes a failed request from the history, unless it is a write that may take effect.
    pub(super) fn note_failure(&mut self, invoked: &Invoked, error: &RequestError) {
        let is_read = matches!(invoked.call, Call::Read { .. } | Call::ReadSiblings { .. });
        if is_read || !error.may_take_effect() {
            self.history.cancel(invoked.id);
        }
    }

    /// Removes the named writes that had no effect, and adds the repeated executions of those
    /// whose names were forgotten.
    pub(super) fn close(&mut self, simulation: &Simulation<P>) {
        for (invoked, may_have_happened) in self.requests.left() {
            if !may_have_happened {
                self.history.cancel(invoked.id);
            }
        }
        for (name, invoked) in self.requests.forgotten() {
            let Some(mut again) = self.copy_of(invoked.id) else {
                continue;
            };
            // Each execution of a sibling's put has a known dot. Other writes repeat without one.
            let dots = match (&again.call, simulation.mints.of(name)) {
                (Call::WriteSibling { dot, .. }, Some(minted)) => {
                    let dots = minted.iter().map(|mint| Some(mint.dot));
                    dots.filter(|other| other != dot).collect()
                }
                _ => vec![None],
            };
            for other in dots {
                match &mut again.call {
                    Call::Write { version, .. } => *version = None,
                    Call::WriteSibling { dot, .. } => *dot = other,
                    _ => {}
                }
                self.history.push(again.clone());
            }
        }
    }
}

impl Recorder<Lww> {
    /// Records the result of a request. `amend` corrects the version in the reply to a write.
    pub(super) fn note(
        &mut self,
        invoked: &Invoked,
        result: &Answer<Lww>,
        amend: impl FnOnce(Version) -> Option<Version>,
    ) {
        let moment = self.tick();
        let mut call = invoked.call.clone();
        match (result, &mut call) {
            (Err(error), _) => return self.note_failure(invoked, error),
            (
                &Ok(Outcome::Written {
                    timestamp, event, ..
                }),
                Call::Write { version, .. },
            ) => {
                *version = event.and_then(|dot| amend(Version { timestamp, dot }));
            }
            (Ok(Outcome::Read { cell, .. }), _) => {
                let version = cell.live().map(|live| Version {
                    timestamp: live.timestamp,
                    dot: live.dot,
                });
                let value = cell.value().cloned();
                call = Call::Read { value, version };
            }
            _ => {}
        }
        self.history.complete(invoked.id, moment, call);
    }
}

/// Returns the call that records `task` in the history of a last-writer-wins store.
pub(super) fn call_of(task: &Task) -> Call {
    let value = task.value();
    let version = None;
    if task.is_read() {
        Call::Read { value, version }
    } else {
        Call::Write { value, version }
    }
}
