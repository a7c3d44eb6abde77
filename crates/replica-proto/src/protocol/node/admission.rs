//! Starting a request once [`flow`](super::flow) control admits it.

use super::flow::{
    Demand, HEADER_BYTES, Needs, Parked, Patience, Pressure, Queue, Signal, Size, Ticket,
};
use super::{Node, Origin};
use crate::api::panics::caught;
use crate::api::{Command, NodeId, Policy, Request, RequestError, RequestId};
use crate::protocol::{Now, Partition, State};

impl<P: Policy> Node<P> {
    /// Starts a client request that has already waited for `waited_ms` in the driver's own queue.
    ///
    /// Only for `replica-runtime`. Any release may remove it.
    #[doc(hidden)]
    pub fn handle_delayed_request(
        &mut self,
        id: RequestId,
        request: Request<P::Write>,
        (waited_ms, patience): (u64, Patience),
        now: Now,
    ) {
        self.now = now;
        self.admit(Origin::Client(id), request, (waited_ms, patience), now);
    }

    /// Returns whether the request `id` waits for room, and so has not started.
    ///
    /// Only for `replicad`. Any release may remove it.
    #[doc(hidden)]
    pub fn is_queued(&self, id: RequestId) -> bool {
        self.queue.contains(id)
    }

    /// Describes the requests that wait for room.
    ///
    /// Only for `replica-runtime` and `replicad`. Any release may remove it.
    #[doc(hidden)]
    pub fn pressure(&self, now: Now) -> Pressure {
        self.queue.pressure(now.elapsed_ms)
    }

    /// Lowers the number of bytes that may always be in flight, so that a small simulation fills
    /// its links.
    #[cfg(feature = "sim")]
    #[doc(hidden)]
    pub fn set_least_room(&mut self, bytes: Option<usize>) {
        self.flow.links.set_least_room(bytes);
    }

    /// Iterates over the messages that wait for room.
    #[cfg(feature = "sim")]
    #[doc(hidden)]
    pub fn held_messages(&self) -> impl Iterator<Item = &super::MessageOf<P>> {
        self.outbox.held(&self.flow.links)
    }

    /// Starts a request if there is room and no request must precede it. Otherwise queues it.
    pub(super) fn admit(
        &mut self,
        origin: Origin,
        request: Request<P::Write>,
        (waited_ms, patience): (u64, Patience),
        now: Now,
    ) {
        let now_ms = now.elapsed_ms;
        let key = request.command.key();
        // The coordinator reports a write whose size cannot be measured.
        let value_bytes = caught::<P, _>(|| request.command.written().map_or(0, P::size));
        let limit_ms = self.config.request_timeout_ms;
        let timeout_ms = request.timeout_ms.map_or(limit_ms, |ms| ms.min(limit_ms));
        let ticket = Ticket {
            origin,
            partition: self.placement.partition_of(key),
            level: request.level,
            is_write: request.command.is_write(),
            patience,
            bytes: HEADER_BYTES + key.len() + value_bytes.unwrap_or(0),
            timeout_ms,
            deadline_ms: now_ms + timeout_ms.saturating_sub(waited_ms),
        };
        if let Err(error) = self.queue.check_wait(&ticket, true, now_ms) {
            self.reply_to(origin, Err(error));
        } else if !self.queue.is_behind(&ticket, key)
            && let Some(demand) = self.demand(&ticket, &request, now_ms)
        {
            self.start_admitted(&ticket, request, &demand, now);
        } else if let Err(error) =
            (self.queue).push(ticket, key.clone(), Parked::new(request), now_ms)
        {
            self.reply_to(origin, Err(error));
        }
    }

    /// Starts the queued requests that have room by now, each in its turn.
    pub(super) fn start_queued(&mut self, now: Now) {
        self.flow.forget_turns();
        if self.queue.is_empty() {
            return;
        }
        // The queue can be moved out meanwhile, because starting a request queues no other.
        let mut queue = std::mem::replace(&mut self.queue, Queue::new(&self.config, 0));
        let mut round = queue.round();
        let mut demand = Demand::default();
        while let Some((ticket, request)) =
            queue.take_next(&mut round, now.elapsed_ms, &mut |ticket, request| {
                let found = self.demand(ticket, request.get(), now.elapsed_ms);
                found.map(|found| demand = found).is_some()
            })
        {
            match request {
                Ok(request) => self.start_admitted(&ticket, request.take(), &demand, now),
                Err(error) => self.reply_to(ticket.origin, Err(error)),
            }
        }
        debug_assert!(self.queue.is_empty(), "a starting request was queued");
        self.queue = queue;
    }

    /// Refuses the requests that have waited too long. Time also shows which replicas are slow, so
    /// others may start.
    pub(super) fn review_queue(&mut self, now: Now) {
        if now.has_reached(self.queue.due_ms) {
            for (origin, error) in self.queue.take_late(now.elapsed_ms) {
                self.reply_to(origin, Err(error));
            }
            self.start_queued(now);
        }
    }

    pub(super) fn handle_signal(&mut self, from: NodeId, signal: Signal, now: Now) {
        self.flow.links.handle_signal(from, signal, now.elapsed_ms);
        let until_ms = now.elapsed_ms + self.flow.links.rule.span_ms;
        match signal {
            Signal::Mark(..) | Signal::Slow(_) => {}
            Signal::Acknowledgement(..) => self.start_queued(now),
            Signal::Congested(_) => {
                for partition in self.partitions.values_mut() {
                    partition.note_congestion(until_ms);
                }
            }
            Signal::Pause(id) => {
                if let Some(partition) = self.partitions.get_mut(&id) {
                    partition.pause_pushes(from, until_ms);
                }
            }
        }
    }

    fn start_admitted(
        &mut self,
        ticket: &Ticket,
        mut request: Request<P::Write>,
        demand: &Demand,
        now: Now,
    ) {
        // The partition would report a storage failure, which leaves the outcome of a write
        // unknown. This request has not started, so another replica can take it. A node that is
        // shutting down also takes no further write.
        let state = self.partition(ticket.partition).map(Partition::state);
        let has_failed =
            matches!(ticket.origin, Origin::Peer(_)) && state == Some(State::StorageFailed);
        if has_failed || self.leaver.is_some() && ticket.is_write && state.is_some() {
            let error = RequestError::NodeFailed(self.config.node);
            return self.reply_to(ticket.origin, Err(error));
        }
        if ticket.waited_ms(now.elapsed_ms) > 0 {
            request.timeout_ms = Some(ticket.deadline_ms.saturating_sub(now.elapsed_ms));
        }
        let charge = self.flow.reserve(demand);
        self.start_request(ticket.origin, ticket.partition, request, charge, now);
    }

    /// Returns the room that a request takes, or `None` if it has to wait for that room.
    fn demand(
        &mut self,
        ticket: &Ticket,
        request: &Request<P::Write>,
        now_ms: u64,
    ) -> Option<Demand> {
        match (self.partition(ticket.partition), ticket.origin) {
            (Some(partition), _) if partition.state() == State::Up => {
                let needs = needs_of(partition, ticket.origin, request);
                self.flow.coordinate(ticket, needs, now_ms)
            }
            (None, Origin::Client(_)) => {
                let mut owners = self.owners(ticket.partition);
                owners.retain(|owner| *owner != self.config.node);
                let size = Size::of(ticket.bytes);
                let chosen = self
                    .forwards
                    .avoided
                    .choose(&owners, size, &self.flow, now_ms);
                match owners.get(chosen) {
                    Some(replica) => self.flow.forward(ticket, (*replica, &owners), now_ms),
                    None => Some(Demand::default()),
                }
            }
            // The request fails, or waits for a layout change.
            _ => Some(Demand::default()),
        }
    }
}

fn needs_of<P: Policy>(
    partition: &Partition<P>,
    origin: Origin,
    request: &Request<P::Write>,
) -> Needs {
    let stored_bytes = || {
        let cell = partition.replica().map().get(request.command.key());
        caught::<P, _>(|| cell.map_or(0, P::weight)).unwrap_or(0)
    };
    let mut needs = Needs {
        replies: partition.replicas_needed(request) - 1,
        ..Needs::default()
    };
    if let (Origin::Peer((reader, ..)), Command::Get { .. }) = (origin, &request.command) {
        needs.reply = Some((reader, HEADER_BYTES + stored_bytes()));
    }
    if needs.replies > 0 {
        needs.peers.extend(partition.reachable_peers());
        if partition.fetches_value(request) {
            needs.fetched_bytes = stored_bytes();
        }
    }
    needs
}
