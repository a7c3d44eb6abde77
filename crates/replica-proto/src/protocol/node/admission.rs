//! Starting a request once there is room for it. See [`flow`](super::flow).

use smallvec::SmallVec;

use super::flow::{Charge, HEADER_BYTES, LineId, Patience, Pressure, Queue, Queued, Signal, Size};
use super::{Node, Origin};
use crate::api::panics::caught;
use crate::api::{Command, Level, NodeId, PartitionId, Policy, Request, RequestError, RequestId};
use crate::protocol::{Now, Partition, State};

/// While requests wait, a node reviews them after this part of the retransmission timeout.
const REVIEW_DIVISOR: u64 = 10;

/// A request that has waited for this part of its timeout needs room only at a quorum or at its
/// replica, and no fresh measurement of that replica. If it is to be forwarded, it keeps its turn.
const URGENT_DIVISOR: u64 = 3;

type Peers = SmallVec<[NodeId; 8]>;

/// The room that a request takes when it starts.
#[derive(Debug, Default)]
pub(super) struct Demand {
    /// The peers that get the request, and the bytes that each gets.
    peers: Peers,
    bytes: usize,
    /// The node that gets the reply, and its bytes.
    reply: Option<(NodeId, usize)>,
    /// Its place in a window, if this node coordinates it and waits for other replicas.
    charge: Option<Charge>,
}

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

    /// Lowers the bytes that may always be in flight, so that a small simulation fills its links.
    #[cfg(feature = "sim")]
    #[doc(hidden)]
    pub fn set_least_room(&mut self, bytes: Option<usize>) {
        self.links.set_least_room(bytes);
    }

    /// Iterates over the messages that wait for room.
    #[cfg(feature = "sim")]
    #[doc(hidden)]
    pub fn held_messages(&self) -> impl Iterator<Item = &super::MessageOf<P>> {
        self.links.held()
    }

    /// Starts a request if there is room and no request must precede it. Otherwise queues it.
    pub(super) fn admit(
        &mut self,
        origin: Origin,
        request: Request<P::Write>,
        (waited_ms, patience): (u64, Patience),
        now: Now,
    ) {
        let key = request.command.key();
        let partition = self.placement.partition_of(key);
        // The coordinator reports a write whose size cannot be measured.
        let value_bytes = caught::<P, _>(|| request.command.written().map_or(0, P::size));
        let limit_ms = self.config.request_timeout_ms;
        let timeout_ms = request.timeout_ms.map_or(limit_ms, |ms| ms.min(limit_ms));
        let queued = Queued {
            origin,
            patience,
            bytes: HEADER_BYTES + key.len() + value_bytes.unwrap_or(0),
            arrived_ms: now.elapsed_ms,
            timeout_ms,
            deadline_ms: now.elapsed_ms + timeout_ms.saturating_sub(waited_ms),
            request,
        };
        if let Err(error) = self.queue.check_arrival(&queued, now.elapsed_ms) {
            return self.reply_to(origin, Err(error));
        }
        if !self.queue.is_behind(partition, &queued)
            && let Some(demand) = self.demand(partition, &queued, now.elapsed_ms)
        {
            return self.start_admitted(partition, queued, &demand, now);
        }
        if let Err(error) = self.queue.check_capacity(&queued, now.elapsed_ms) {
            return self.reply_to(origin, Err(error));
        }
        self.queue.push(LineId::new(partition, &queued), queued);
        let review_ms = now.elapsed_ms + self.config.resend_ms.div_ceil(REVIEW_DIVISOR);
        self.queue.due_ms.get_or_insert(review_ms);
    }

    /// Starts the queued requests that have room by now, each in its turn.
    pub(super) fn start_queued(&mut self, now: Now) {
        self.links.forget_wishes();
        if self.queue.is_empty() {
            return;
        }
        // A request that starts adds none to the queue.
        let mut queue = std::mem::replace(&mut self.queue, Queue::new(&self.config, 0));
        let mut turns = queue.turns();
        while let Some(line) = queue.next_line(&mut turns, now.elapsed_ms) {
            let partition = line.partition();
            let may_start = |queued: &_| self.demand(partition, queued, now.elapsed_ms);
            match queue.pop_if(line, &mut turns, now.elapsed_ms, may_start) {
                Some((queued, Ok(demand))) => self.start_admitted(partition, queued, &demand, now),
                Some((queued, Err(error))) => self.reply_to(queued.origin, Err(error)),
                None => {}
            }
        }
        debug_assert!(
            self.queue.is_empty(),
            "a request was queued while others started"
        );
        self.queue = queue;
    }

    /// Refuses the requests that have waited too long. Time also shows which replicas are slow, so
    /// others may start.
    pub(super) fn review_queue(&mut self, now: Now) {
        if !now.has_reached(self.queue.due_ms) {
            return;
        }
        for (origin, error) in self.queue.take_late(now.elapsed_ms) {
            self.reply_to(origin, Err(error));
        }
        self.start_queued(now);
        let review_ms = now.elapsed_ms + self.config.resend_ms.div_ceil(REVIEW_DIVISOR);
        self.queue.due_ms = (!self.queue.is_empty()).then_some(review_ms);
    }

    pub(super) fn handle_signal(&mut self, from: NodeId, signal: Signal, now: Now) {
        let sample = self.links.handle_signal(from, signal, now.elapsed_ms);
        let until_ms = now.elapsed_ms + self.links.rule.span_ms;
        match signal {
            Signal::Mark(..) => {}
            Signal::Acknowledgement(size, _) => {
                self.forwards.replicas.set_stalled(from, false);
                if let Some(sample) = sample.filter(|sample| sample.bytes > 0) {
                    self.forwards
                        .replicas
                        .note_delay(from, size, sample.delay_ms);
                }
                if self.links.is_congested(from, now.elapsed_ms) {
                    self.forwards.replicas.note_congestion(from, until_ms);
                }
                self.start_queued(now);
            }
            Signal::Slow(delay_ms) => self.note_report(from, delay_ms, now),
            Signal::Congested(delay_ms) => {
                // The sender's replies would wait in that queue.
                self.note_report(from, delay_ms, now);
                self.forwards.replicas.note_congestion(from, until_ms);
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

    /// Records that requests would wait `delay_ms` for `peer`. A short wait is no reason to leave it.
    fn note_report(&mut self, peer: NodeId, delay_ms: u64, now: Now) {
        // The report outlasts any fresh acknowledgement, even that of a distant peer.
        let timeout_ms = self.config.request_timeout_ms;
        if delay_ms > self.links.rule.span_ms / 2 {
            self.forwards.replicas.note_report(
                peer,
                delay_ms.min(timeout_ms),
                now.elapsed_ms + timeout_ms,
            );
        }
    }

    fn start_admitted(
        &mut self,
        partition: PartitionId,
        queued: Queued<P::Write>,
        demand: &Demand,
        now: Now,
    ) {
        // The partition would report a storage failure, which leaves the outcome of a write
        // unknown. This request has not started, so another replica can take it.
        if matches!(queued.origin, Origin::Peer(_))
            && self.partition(partition).map(Partition::state) == Some(State::StorageFailed)
        {
            return self.reply_to(
                queued.origin,
                Err(RequestError::NodeFailed(self.config.node)),
            );
        }
        if let Some((reader, bytes)) = demand.reply {
            self.links.reserve(reader, bytes);
        }
        for &peer in &demand.peers {
            self.links.reserve(peer, demand.bytes);
        }
        let has_waited = queued.waited_ms(now.elapsed_ms) > 0;
        let mut request = queued.request;
        if has_waited {
            request.timeout_ms = Some(queued.deadline_ms.saturating_sub(now.elapsed_ms));
        }
        self.start_request(queued.origin, partition, request, demand.charge, now);
    }

    /// Returns the room that a request takes, or `None` if it has to wait for that room.
    fn demand(
        &mut self,
        id: PartitionId,
        queued: &Queued<P::Write>,
        now_ms: u64,
    ) -> Option<Demand> {
        match (self.partition(id), queued.origin) {
            (Some(partition), _) if partition.state() == State::Up => {
                let needs = Needs::of(partition, queued);
                self.demand_of_coordinator(needs, queued, now_ms)
            }
            (None, Origin::Client(_)) => self.demand_of_forwarder(id, queued, now_ms),
            // The request fails, or waits for a layout change.
            _ => Some(Demand::default()),
        }
    }

    fn demand_of_coordinator(
        &mut self,
        mut needs: Needs,
        queued: &Queued<P::Write>,
        now_ms: u64,
    ) -> Option<Demand> {
        let level = queued.request.level;
        let mut demand = Demand::default();
        if let Some((reader, bytes)) = needs.reply {
            if !self.links.has_room(reader, Size::of(bytes), now_ms) {
                return None;
            }
            demand.reply = needs.reply;
        }
        if needs.replies == 0 {
            return Some(demand);
        }
        let size = Size::of(needs.sent_bytes);
        if level == Level::Sloppy {
            // Stand-ins replace the replicas that lag.
            needs
                .peers
                .retain(|peer| !self.links.is_lagging(*peer, now_ms));
        } else if needs.peers.len() < needs.replies {
            // The request fails at once.
            return Some(demand);
        }
        // A small request that waits for the window of large values must not hold up other small ones.
        let kind = (level, Size::of(needs.moved_bytes));
        if self.links.is_wished(&needs.peers, kind) {
            return None;
        }
        let replies = needs.replies.min(needs.peers.len());
        let quorum = (replies, is_urgent(queued, now_ms));
        demand.charge = self.place_in_window(&needs, level, now_ms);
        if demand.charge.is_none() && needs.only_value().is_some() {
            return None;
        } else if demand.charge.is_none()
            || !self.links.have_room(&needs.peers, quorum, size, now_ms)
        {
            self.links.note_wish(&needs.peers, kind, now_ms);
            return None;
        }
        demand.peers = needs.peers;
        demand.bytes = needs.sent_bytes;
        Some(demand)
    }

    /// Returns the place of a request that waits for replicas, if its window has room.
    fn place_in_window(&mut self, needs: &Needs, level: Level, now_ms: u64) -> Option<Charge> {
        let rule = self.links.rule_for(&needs.peers);
        let reply = needs.only_value();
        let (node, bytes) = reply.unwrap_or((self.config.node, needs.moved_bytes));
        let charge = Charge::new(node, level, bytes);
        self.windows.empty_if_stuck(charge.window, rule, now_ms);
        // If only the reply carries a value, the link to the reader sets the pace.
        let by_link = reply.and_then(|_| {
            let promised = self.windows.in_flight(charge.window);
            self.links
                .has_room_for_reply(node, promised, charge.window.size, now_ms)
        });
        let has_room =
            by_link.unwrap_or_else(|| self.windows.has_room(charge.window, rule, now_ms));
        has_room.then_some(charge)
    }

    fn demand_of_forwarder(
        &mut self,
        id: PartitionId,
        queued: &Queued<P::Write>,
        now_ms: u64,
    ) -> Option<Demand> {
        let mut demand = Demand::default();
        let mut owners = self.owners(id);
        owners.retain(|owner| *owner != self.config.node);
        let size = Size::of(queued.bytes);
        for &owner in &owners {
            self.note_link_delay(owner, size, now_ms);
        }
        let Some(&replica) = owners.get(self.forwards.choose(&owners, size, &self.config, now_ms))
        else {
            return Some(demand);
        };
        let level = queued.request.level;
        let is_urgent = is_urgent(queued, now_ms);
        // A write may be unable to leave a replica that turns out to be slow.
        let is_write = queued.request.command.is_write();
        if is_write && !self.links.refresh(replica, now_ms, &mut self.outputs) && !is_urgent {
            return None;
        }
        let window = Charge::new(replica, level, queued.bytes).window;
        let rule = self.links.rule_for(&[replica]);
        demand.peers.push(replica);
        demand.bytes = queued.bytes;
        // The replica passes a write on to the others, over the links that they share with this node.
        let involved = if is_write { &owners[..] } else { &[replica] };
        if self.links.is_wished(involved, (level, size)) {
            return None;
        }
        let has_room = self
            .forwards
            .replicas
            .has_room((window, is_urgent), rule, now_ms)
            && self.links.has_room(replica, size, now_ms);
        if !has_room && is_urgent {
            self.links.note_wish(involved, (level, size), now_ms);
        }
        has_room.then_some(demand)
    }

    /// Tells the choice of a replica how long messages up to `size` take to `owner`.
    fn note_link_delay(&mut self, owner: NodeId, size: Size, now_ms: u64) {
        let replicas = &mut self.forwards.replicas;
        replicas.set_stalled(owner, self.links.is_stalled(owner, now_ms));
        for size in Size::ALL.into_iter().filter(|it| *it <= size) {
            replicas.note_wait(owner, size, self.links.delay_ms(owner, size, now_ms));
        }
    }
}

const fn is_urgent<W>(queued: &Queued<W>, now_ms: u64) -> bool {
    queued.waited_ms(now_ms) > queued.timeout_ms / URGENT_DIVISOR
}

/// What a request needs from other nodes if this node coordinates it.
struct Needs {
    /// The reachable other replicas, and the number that must reply.
    peers: Peers,
    replies: usize,
    /// The bytes that go to each of them.
    sent_bytes: usize,
    /// Those bytes, and the value that the replicas send back or that a write-back carries.
    moved_bytes: usize,
    /// The node that has forwarded a read, and the size of the value that it gets.
    reply: Option<(NodeId, usize)>,
}

impl Needs {
    /// Returns the [`reply`](Self::reply) if no other message of the request carries a value.
    fn only_value(&self) -> Option<(NodeId, usize)> {
        self.reply.filter(|_| self.moved_bytes == self.sent_bytes)
    }

    fn of<P: Policy>(partition: &Partition<P>, queued: &Queued<P::Write>) -> Self {
        let request = &queued.request;
        let stored_bytes = || {
            let cell = partition.replica().map().get(request.command.key());
            caught::<P, _>(|| cell.map_or(0, P::weight)).unwrap_or(0)
        };
        let reply = match (queued.origin, &request.command) {
            (Origin::Peer((reader, ..)), Command::Get { .. }) => {
                Some((reader, HEADER_BYTES + stored_bytes()))
            }
            _ => None,
        };
        let replies = partition.replicas_needed(request) - 1;
        let mut needs = Self {
            peers: SmallVec::new(),
            replies,
            sent_bytes: queued.bytes,
            moved_bytes: queued.bytes,
            reply,
        };
        if replies > 0 {
            for peer in partition.reachable_peers() {
                needs.peers.push(peer);
            }
            if partition.fetches_value(request) {
                needs.moved_bytes += stored_bytes();
            }
        }
        needs
    }
}
