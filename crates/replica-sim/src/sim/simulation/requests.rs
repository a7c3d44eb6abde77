//! Client requests, their replies, and their records in the history.

use super::stalls::{Held, MAX_HELD};
use super::{Lag, Simulation, Ticket, Watched};
use crate::sim::history::{Action, Operation};
use crate::sim::oracle::Simulated;
use replica_proto::api::{Command, Level, NodeId, Outcome, Request, RequestError, RequestId};

impl<P: Simulated> Simulation<P> {
    /// Submits a client request to `node`. The request is not recorded in the history of client
    /// operations, so the consistency check of that history does not cover it.
    pub fn ask(&mut self, node: NodeId, request: Request<P::Write>) -> Ticket {
        self.next_request += 1;
        let id = RequestId(self.next_request);
        self.asked
            .insert(id, self.lags.ask(node, &request, self.now_ms));
        self.start(node, id, request);
        Ticket(id)
    }

    /// Returns the staleness of each completed read at level `One`.
    pub fn lags(&self) -> &[Lag] {
        &self.lags.measured
    }

    /// Starts to collect all replies.
    pub(in crate::sim) fn watch_answers(&mut self) {
        self.watched = Some(Vec::new());
    }

    /// Returns the collected replies, and stops collecting.
    pub(in crate::sim) fn take_watched(&mut self) -> Vec<Watched> {
        self.watched.take().unwrap_or_default()
    }

    pub(super) fn start(&mut self, node: NodeId, id: RequestId, request: Request<P::Write>) {
        if let Some(held) = self.held_inputs(node) {
            let pending = held.len();
            if pending < MAX_HELD {
                let request = Box::new(request);
                held.push(Held::Request { id, request });
            } else {
                self.note_reply(
                    id,
                    Err(RequestError::Overloaded {
                        pending,
                        limit: MAX_HELD,
                    }),
                );
            }
            return;
        }
        let now = self.now_of(node);
        match self.nodes.get_mut(&node).and_then(|n| n.node.as_mut()) {
            Some(started) => {
                started.handle_request(id, request, now);
                self.after_input(node);
            }
            None => self.note_reply(id, Err(RequestError::NodeFailed(node))),
        }
    }

    /// Takes the result of a request, or returns `None` if the request is still pending. Each
    /// result can be taken only once.
    pub fn take_reply(&mut self, ticket: Ticket) -> Option<Result<Outcome<P::Cell>, RequestError>> {
        self.replies.remove(&ticket.0)
    }

    /// Runs the simulation until the request completes, and returns its result.
    ///
    /// # Panics
    /// Panics if the request does not complete within twice the request timeout. The protocol must
    /// reply to every request.
    pub fn wait(&mut self, ticket: Ticket) -> Result<Outcome<P::Cell>, RequestError> {
        let end_ms = self.now_ms + 2 * self.config.node.request_timeout_ms;
        loop {
            if let Some(result) = self.take_reply(ticket) {
                return result;
            }
            assert!(
                self.now_ms <= end_ms && self.step(end_ms + 1),
                "{} is never answered",
                ticket.0
            );
        }
    }

    pub(super) fn note_reply(
        &mut self,
        request: RequestId,
        result: Result<Outcome<P::Cell>, RequestError>,
    ) {
        let moment = self.history.tick();
        self.note_trace(&(request.0, format!("{result:?}")));
        let Some(asked) = self.asked.remove(&request) else {
            return;
        };
        if let Some(watched) = &mut self.watched {
            let result = result.as_ref().map(drop).map_err(Clone::clone);
            watched.push((asked.node, result));
        }
        if let (Some(layouts), Err(error)) = (&mut self.layouts, &result) {
            layouts.errors.push((asked.node, error.clone()));
        }
        if let Ok(outcome) = &result {
            self.lags.note::<P>(asked, outcome, self.now_ms);
        }
        if let Some(mut operation) = self.pending.remove(&request) {
            if let (Ok(Outcome::Read { cell, .. }), Action::Read(read)) =
                (&result, &mut operation.action)
            {
                *read = P::shown(cell);
            }
            operation.completed = result.is_ok().then_some(moment);
            let is_write = matches!(operation.action, Action::Write(_));
            if result
                .as_ref()
                .err()
                .is_none_or(|error| is_write && error.may_take_effect())
            {
                self.history.push(operation);
            }
        }
        self.replies.insert(request, result);
    }
}

impl Simulation {
    /// Submits a client request to `node` at level `Quorum`, and records it in the history.
    pub fn request(&mut self, node: NodeId, command: Command) -> Ticket {
        self.request_at(node, command, Level::Quorum)
    }

    /// Submits and records a request at `level`, which must be `Quorum` or stronger.
    pub(in crate::sim) fn request_at(
        &mut self,
        node: NodeId,
        command: Command,
        level: Level,
    ) -> Ticket {
        let operation = self.invoke(node, &command);
        // The node may reply before `ask` returns.
        let id = RequestId(self.next_request + 1);
        self.pending.insert(id, operation);
        self.ask(node, Request::new(command, level))
    }

    /// Returns the record of a command that a client invokes now.
    pub(in crate::sim) fn invoke(&mut self, node: NodeId, command: &Command) -> Operation {
        let written = command.written().map(|write| write.value.clone());
        Operation {
            node,
            key: command.key().clone(),
            action: written.map_or(Action::Read(None), Action::Write),
            invoked: self.history.tick(),
            completed: None,
        }
    }

    /// Submits a write to `node` at level `One`, and records it in the history with an unknown
    /// outcome.
    ///
    /// Level `One` does not guarantee that later reads see the write, so the history check allows
    /// the write to take effect at any time.
    pub fn write_one(&mut self, node: NodeId, command: Command) {
        let operation = self.invoke(node, &command);
        self.history.push(operation);
        let ticket = self.ask(node, Request::new(command, Level::One));
        let _answered = self.take_reply(ticket);
    }
}
