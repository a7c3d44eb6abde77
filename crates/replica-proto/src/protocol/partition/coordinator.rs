//! Client requests: coordinating reads and writes, and replying to other coordinators.
//!
//! Start with [`write`](mod@write) and [`read`], which follow a plain request from start to end.
//!
//! | Modules | Contents |
//! |---|---|
//! | [`state`] | the requests in flight |
//! | [`limits`], [`sessions`] | the checks of any request |
//! | [`issuing`], [`sending`], [`verdicts`] | the steps of a write in detail |
//! | [`ordering`], [`contested`], [`retries`], [`resending`] | the exceptions of a write |
//! | [`linearizable`], [`sloppy`] | the levels with further steps |
//! | [`atomic`], [`executions`], [`ballots`] | operations that read and then write ([`Command::Execute`]) |
//! | [`interruptions`], [`expiry`] | timeouts, new epochs, and the removal of expired values |

mod atomic;
mod ballots;
mod contested;
mod executions;
mod expiry;
mod interruptions;
mod issuing;
mod limits;
mod linearizable;
mod ordering;
mod read;
mod resending;
mod retries;
mod sending;
pub(super) mod sessions;
mod sloppy;
mod state;
#[cfg(test)]
mod tests;
mod verdicts;
mod write;

use super::clock_skew;
use super::context::Context;
use crate::api::session::epochs;
use crate::api::{
    Command, Config, Level, Met, Operation, Policy, Request, RequestError, RequestId,
};
use crate::protocol::message::Message;
pub(super) use limits::replicas_needed;
pub(super) use linearizable::answer_write_back;
pub(super) use read::Query;
pub(super) use state::Coordinator;
use state::{
    CatchUps, Job, Jobs, NewWrite, Operations, PendingReads, PendingWrites, Reader, Sweep, Timer,
    Writes,
};

impl<P: Policy> Coordinator<P> {
    pub(super) fn new(config: &Config, random: u64) -> Self {
        let remembered = match config.gossip {
            Some(_) => 0,
            None => config.operation_memory,
        };
        Self {
            writes: Writes {
                pending: PendingWrites::new(random),
                catch_ups: CatchUps::default(),
                operations: Operations::new(remembered, config.durable),
            },
            reads: PendingReads::new(random),
            jobs: Jobs::default(),
            sweep: Sweep::default(),
        }
    }

    /// Returns the number of requests that have no reply yet.
    pub(super) const fn pending(&self) -> usize {
        self.writes.pending.len() + self.reads.len() + self.jobs.len()
    }

    /// Returns a time before which no request times out or needs a retransmission.
    pub(super) fn next_due_ms(&self) -> Option<u64> {
        let due = [
            self.writes.pending.due_ms,
            self.reads.due_ms,
            self.jobs.due_ms,
            self.sweep.due_ms,
        ];
        due.into_iter().flatten().min()
    }

    /// Returns until when `request` should wait before it starts, so that a ballot can complete.
    pub(super) fn yields_until_ms(&self, request: &Request<P::Write>) -> Option<u64> {
        let until_ms = self.jobs.yielding.until_ms(request.command.key())?;
        let Request { command, level, .. } = request;
        let is_atomic =
            matches!(command, Command::Execute { mode, .. } if mode.is_atomic_at(*level));
        let yields = command.is_write() && !is_atomic && *level != Level::One;
        yields.then_some(until_ms)
    }

    /// Returns whether such a wait has ended early since the previous call.
    pub(super) fn take_released(&mut self) -> bool {
        self.jobs.yielding.take_released()
    }

    pub(super) const fn hedge_reads(&mut self, is_on: bool) {
        self.reads.hedging.is_on = is_on;
    }

    /// Returns the pending request for which this node sends `message` to another replica.
    ///
    /// If one event completes several requests, the result is the one that it was issued for.
    pub(super) fn request_behind_query(&self, message: &Message<P::Cell>) -> Option<RequestId> {
        match message {
            Message::Write { dot, .. } | Message::Delta { dot, .. } => {
                self.writes.pending.request_of(*dot)
            }
            Message::Read { read, .. }
            | Message::ReadSince { read, .. }
            | Message::Prepare { read, .. }
            | Message::WriteBack { read, .. } => self.reads.request_of(*read),
            _ => None,
        }
    }

    /// Returns the pending request that another replica replies to with `message`.
    pub(super) fn request_behind_reply(&self, message: &Message<P::Cell>) -> Option<RequestId> {
        match message {
            Message::Acknowledged { dot, .. }
            | Message::Superseded { dot, .. }
            | Message::Fenced { dot, .. }
            | Message::DeltaRefused { dot, .. } => self.writes.pending.request_of(*dot),
            Message::ReadAnswer { read, .. }
            | Message::WrittenBack { read }
            | Message::Refused { read, .. } => self.reads.request_of(*read),
            _ => None,
        }
    }

    /// Starts a client request. The node must be serving.
    pub(super) fn start(&mut self, cx: &mut Context<P>, id: RequestId, request: Request<P::Write>) {
        let pending = self.pending();
        let bytes = match limits::check_limits(cx, &request, &self.writes.operations, pending) {
            Ok(bytes) => bytes,
            Err(error) => {
                if let RequestError::ClockAhead { bound_ms, .. } = error {
                    cx.counters.refused_by_clock += 1;
                    clock_skew::refresh(cx, bound_ms);
                }
                return cx.reply(id, Err(error));
            }
        };
        let Request {
            command,
            level,
            mut floor,
            timeout_ms,
            operation,
        } = request;
        // A session's dependencies on the epochs up to this node's are met.
        if let Some(events) = epochs::without(&floor.context, cx.members.epoch()) {
            floor.context = events;
        }
        let mut timer = Timer::new(cx, timeout_ms);
        timer.resending = timer.resending.with_size(bytes);
        match command {
            Command::Get { key } => {
                let reader = Reader {
                    request: id,
                    query: None,
                };
                self.start_read(cx, reader, key, level, floor, timer);
            }
            Command::Execute { key, write, mode } => {
                let job = Job {
                    request: id,
                    write: Some(write),
                    mode,
                    is_atomic: mode.is_atomic_at(level),
                    met: Met::asked(level, &floor),
                    floor,
                    timer,
                    first_reply: None,
                    doubted: None,
                };
                self.enqueue(cx, &key, job);
            }
            Command::Write {
                key,
                write,
                context,
            } => {
                let operation = operation.map(|operation| Operation {
                    id: operation.id.of_key(&key),
                    ..operation
                });
                // A context comes from a read's result, whose epochs are no events of the key.
                let events = |read| epochs::without(&read, u32::MAX).unwrap_or(read);
                let write = NewWrite {
                    request: id,
                    operation,
                    context: context.map(events),
                    level,
                    met: Met::asked(level, &floor),
                    above: floor.time,
                    ..NewWrite::new(key, write, timer)
                };
                self.prepare_write(cx, write, floor);
            }
        }
    }

    /// Discards the acknowledgements of incarnations that have lost their data since.
    pub(super) fn forget_fenced(&mut self, cx: &mut Context<P>) {
        cx.counters.acknowledgements_dropped +=
            self.writes.pending.forget_fenced(&cx.members) + self.reads.forget_fenced(&cx.members);
    }

    /// Removes all pending requests without replying, and returns their IDs.
    pub(super) fn drain(&mut self) -> impl Iterator<Item = RequestId> + use<P> {
        let started = self.writes.pending.drain().chain(self.reads.drain());
        started.chain(self.jobs.drain())
    }
}
