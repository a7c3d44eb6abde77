//! The receiving end of a mailbox.
//!
//! A node that keeps up handles its inputs in their order of arrival. Otherwise it moves requests
//! to a *backlog*, so that peers' messages overtake them. Those messages complete the requests that
//! have already started.

use replica::api::RequestId;
use replica::protocol::Pressure;
use replica::{NodeId, RequestError};
use std::collections::VecDeque;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;

use super::mailbox::{Input, Stage, Weighed};
use super::shedding::{Gate, Shedding, Waiting};
use super::watchdog::timed_out;
use super::{InboxLimits, Machine};

/// The shortest time between two searches of the backlog for expired requests.
const EXPIRY_INTERVAL: Duration = Duration::from_millis(20);

/// The inputs that wait for an actor.
pub(super) struct Inbox<M: Machine> {
    pub(super) arrivals: mpsc::Receiver<Weighed<M>>,
    /// The requests that have yet to start, and the inspections that must follow them.
    backlog: VecDeque<Weighed<M>>,
    backlog_bytes: usize,
    /// The earliest deadline in the backlog, and the time of the latest search for expired ones.
    next_expiry: Option<Instant>,
    last_search: Option<Instant>,
    /// Whether the backlog has overflowed since it was last empty.
    has_overflowed: bool,
    shedding: Shedding,
    limits: InboxLimits,
}

impl<M: Machine> Inbox<M> {
    pub(super) const fn new(arrivals: mpsc::Receiver<Weighed<M>>, limits: InboxLimits) -> Self {
        Self {
            arrivals,
            backlog: VecDeque::new(),
            backlog_bytes: 0,
            next_expiry: None,
            last_search: None,
            has_overflowed: false,
            shedding: Shedding::new(),
            limits,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.arrivals.is_empty() && !self.has_backlog()
    }

    pub(super) fn has_backlog(&self) -> bool {
        !self.backlog.is_empty()
    }

    /// Returns whether an input that has just arrived belongs in the backlog.
    pub(super) fn must_defer(&self, input: &Input<M>, is_busy: bool) -> bool {
        match input {
            Input::Request { stage, .. } => {
                *stage == Stage::First && (is_busy || self.has_backlog())
            }
            Input::Inspect(_) => self.has_backlog(),
            Input::Message(..) => false,
        }
    }

    /// Updates `gate` from the requests that wait in this inbox or in a keyspace's flow control.
    /// `unseen` is the number of requests that the event loop has not received yet. `has_clients`
    /// is whether a client awaits a keyspace's reply.
    pub(super) fn check_overload(
        &mut self,
        gate: &Gate,
        keyspaces: impl Iterator<Item = Pressure>,
        unseen: usize,
        has_clients: bool,
        timeout: Duration,
    ) {
        self.has_overflowed &= self.has_backlog();
        let mut waiting = Waiting {
            unseen,
            backlog: self.backlog.len(),
            is_idle: !has_clients && !self.has_backlog(),
            has_overflowed: self.has_overflowed,
            ..Waiting::default()
        };
        if let Some(Input::Request { arrived, .. }) = self.backlog.front().map(|it| &*it.0) {
            waiting.longest = arrived.elapsed();
        }
        for pressure in keyspaces {
            let longest = Duration::from_millis(pressure.longest_wait_ms);
            waiting.for_room += pressure.waiting;
            waiting.longest = waiting.longest.max(longest);
            waiting.has_refused |= pressure.is_overloaded;
        }
        self.shedding
            .check(gate, &waiting, self.limits.inputs, timeout, Instant::now());
    }

    /// Appends an input to the backlog of `node`, or rejects a request that does not fit.
    pub(super) fn defer(&mut self, node: NodeId, (input, bytes): Weighed<M>) {
        if let Err(error) = self.check_capacity(bytes)
            && let Input::Request { client, .. } = *input
        {
            self.has_overflowed |= self.has_backlog();
            M::reply(client, node, RequestId(0), Err(error));
        } else {
            self.push((input, bytes));
        }
    }

    /// Fails the requests in the backlog of `node` whose own deadlines have passed.
    pub(super) fn expire(&mut self, node: NodeId) {
        let now = Instant::now();
        let is_too_soon = self
            .last_search
            .is_some_and(|last| now < last + EXPIRY_INTERVAL);
        if is_too_soon || self.next_expiry.is_none_or(|due| now < due) {
            return;
        }

        self.last_search = Some(now);
        self.next_expiry = None;
        self.backlog_bytes = 0;
        for (input, bytes) in std::mem::take(&mut self.backlog) {
            match *input {
                Input::Request {
                    client,
                    deadline: Some(deadline),
                    ..
                } if deadline <= now => {
                    M::reply(client, node, RequestId(0), Err(timed_out(false)));
                }
                _ => self.push((input, bytes)),
            }
        }
    }

    fn push(&mut self, (input, bytes): Weighed<M>) {
        if let Input::Request { deadline, .. } = *input {
            self.next_expiry = self.next_expiry.into_iter().chain(deadline).min();
        }
        self.backlog_bytes += bytes;
        self.backlog.push_back((input, bytes));
    }

    /// Takes the oldest input of the backlog.
    pub(super) fn take_deferred(&mut self) -> Option<Weighed<M>> {
        let (_, bytes) = self.backlog.front()?;
        self.backlog_bytes -= bytes;
        self.backlog.pop_front()
    }

    fn check_capacity(&self, bytes: usize) -> Result<(), RequestError> {
        let pending = self.backlog.len();
        let waiting = self.backlog_bytes.saturating_add(bytes);
        if pending >= self.limits.inputs {
            let limit = self.limits.inputs;
            Err(RequestError::Overloaded { pending, limit })
        } else if self.backlog_bytes > 0 && waiting > self.limits.bytes {
            let limit = self.limits.bytes;
            Err(RequestError::TooMuchWaiting { waiting, limit })
        } else {
            Ok(())
        }
    }
}
