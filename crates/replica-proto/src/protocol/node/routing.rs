//! Deciding where a request goes: to a local partition, to another node, or into a short wait.
//!
//! A request waits during a layout change, or while plain writes of its key yield to a ballot.
//! Requests for one key keep their order even when the node's role changes between them, because
//! clients pipeline their writes to a replica.

use bytes::Bytes;
use litemap::LiteMap;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::flow::Size;
use super::{Charge, Node, Origin};
use crate::api::{Config, Level, NodeId, PartitionId, Policy, Request, RequestError, RequestId};
use crate::protocol::{Now, Partition};

/// A request that every replica has refused waits for this part of the retransmission timeout.
const PAUSE_DIVISOR: u64 = 16;

/// A request waits for a ballot for at most this part of its timeout.
const YIELD_DIVISOR: u64 = 4;

/// The requests that wait, in the order of their arrival.
pub(super) struct Waiting<P: Policy> {
    queue: VecDeque<Waiter<P>>,
    /// The keys of the waiting requests.
    keys: BTreeSet<Bytes>,
    /// The keys of those that other nodes have forwarded.
    peer_keys: BTreeSet<Bytes>,
    /// When the writes of each key stop yielding, so that no request behind them runs out of time.
    yield_limits: BTreeMap<Bytes, u64>,
    /// Until when the driver may still assume the node's previous role in each partition.
    new_roles: LiteMap<PartitionId, u64>,
    /// No waiting request times out or ends its pause before this time.
    pub(super) due_ms: Option<u64>,
}

struct Waiter<P: Policy> {
    origin: Origin,
    charge: Option<Charge>,
    partition: PartitionId,
    request: Request<P::Write>,
    deadline_ms: u64,
    paused_until_ms: u64,
    /// Whether the request must not start while a forwarded request for its key is in flight.
    follows_forwards: bool,
}

enum Route {
    Local,
    Forward(RequestId, Vec<NodeId>),
    /// The request was forwarded or pinned to a node that is not a replica.
    Refuse,
    Wait,
}

impl<P: Policy> Default for Waiting<P> {
    fn default() -> Self {
        Self {
            queue: VecDeque::new(),
            keys: BTreeSet::new(),
            peer_keys: BTreeSet::new(),
            yield_limits: BTreeMap::new(),
            new_roles: LiteMap::new(),
            due_ms: None,
        }
    }
}

impl<P: Policy> Waiting<P> {
    /// Records that the node has become a replica of `partition`, or has stopped being one.
    pub(super) fn note_new_role(&mut self, partition: PartitionId, config: &Config, now: Now) {
        let until_ms = now.elapsed_ms + config.sync_interval_ms;
        self.new_roles.retain(|_, ms| *ms > now.elapsed_ms);
        self.new_roles.insert(partition, until_ms);
        for waiter in self.queue.iter_mut().filter(|w| w.partition == partition) {
            waiter.follows_forwards = true;
        }
    }

    fn has_new_role(&self, partition: PartitionId, now: Now) -> bool {
        let until_ms = self.new_roles.get(&partition);
        until_ms.is_some_and(|ms| now.elapsed_ms < *ms)
    }

    fn note(&mut self, waiter: &Waiter<P>, now: Now) {
        let key = waiter.request.command.key();
        self.keys.insert(key.clone());
        if matches!(waiter.origin, Origin::Peer(_)) {
            self.peer_keys.insert(key.clone());
        }
        let due_ms = if waiter.paused_until_ms > now.elapsed_ms {
            waiter.paused_until_ms.min(waiter.deadline_ms)
        } else {
            waiter.deadline_ms
        };
        self.wake_at(due_ms);
    }

    fn wake_at(&mut self, due_ms: u64) {
        self.due_ms = Some(self.due_ms.map_or(due_ms, |held| held.min(due_ms)));
    }
}

impl<P: Policy> Node<P> {
    /// Lets only the other node `replica` execute the request `id`, which the caller starts next.
    /// The request fails if that replica refuses it. `None` undoes this for a request that did not
    /// start.
    ///
    /// Only for `replicad`. Any release may remove it.
    #[doc(hidden)]
    pub fn pin(&mut self, id: RequestId, replica: Option<NodeId>) {
        match replica {
            Some(replica) => self.forwards.pins.insert(id, replica),
            None => self.forwards.pins.remove(&id),
        };
    }

    /// Returns the one of `replicas` to which this node would forward a small request now.
    ///
    /// Only for `replicad`. Any release may remove it.
    #[doc(hidden)]
    pub fn best_of(&self, replicas: &[NodeId]) -> Option<NodeId> {
        let avoided = &self.forwards.avoided;
        let at = avoided.choose(replicas, Size::of(0), &self.flow, self.now.elapsed_ms);
        replicas.get(at).copied()
    }

    /// Returns whether `node` has not been reported as unreachable.
    ///
    /// Only for `replicad`. Any release may remove it.
    #[doc(hidden)]
    pub fn reaches(&self, node: NodeId) -> bool {
        !self.forwards.unreachable().contains(&node)
    }

    /// Returns whether this node is delaying an unconditional write of `key`, so that a
    /// read-modify-write operation on that key can complete. Requests for other keys are not
    /// delayed, and can overtake the write.
    pub fn is_yielding(&self, key: &Bytes) -> bool {
        let has_queued_write = |partition: &Partition<P>| partition.has_queued_overwrite(key);
        self.waiting.yield_limits.contains_key(key)
            || self.partition_for(key).is_some_and(has_queued_write)
    }

    /// Starts the [delayed](Self::is_yielding) writes of `key` now, in the order of their arrival.
    /// They overtake the key's pending read-modify-write operations.
    ///
    /// While a write is delayed, the same client's writes to other keys could overtake it. A driver
    /// that keeps each client's writes in order across keys therefore calls this method before it
    /// submits that client's next write.
    ///
    /// A write that this method starts could also overtake an earlier read-modify-write operation
    /// of the same client on `key`. To keep the client's order, the driver must not submit a write
    /// while an earlier operation of that client has yet to read the same key.
    pub fn stop_yielding(&mut self, key: &Bytes, now: Now) {
        self.now = now;
        self.release_yielding(key, now);
        if let Some(partition) = self.partitions.get_mut(&self.placement.partition_of(key)) {
            partition.start_queued_overwrites(key, now);
        }
    }

    fn release_yielding(&mut self, key: &Bytes, now: Now) {
        if self.waiting.yield_limits.remove(key).is_some() {
            self.release_waiting(now);
        }
    }

    /// Starts an admitted request, or lets it wait until it can start. It takes the room `charge`
    /// if this node coordinates it.
    pub(super) fn start_request(
        &mut self,
        origin: Origin,
        partition: PartitionId,
        request: Request<P::Write>,
        charge: Option<Charge>,
        now: Now,
    ) {
        let key = request.command.key();
        if request.level == Level::One {
            self.release_yielding(key, now);
        }
        let follows_forwards = self.waiting.has_new_role(partition, now);
        let route = self.route(origin, partition, key, follows_forwards);
        let yields_until_ms = self.yields_until_ms(partition, &request, now);
        if !matches!(route, Route::Wait) && yields_until_ms.is_none() {
            return self.send_along(route, (origin, charge), partition, request, now);
        }
        let pending = self.waiting.queue.len();
        let limit = self.config.max_pending;
        if pending >= limit {
            return self.reply_to(origin, Err(RequestError::Overloaded { pending, limit }));
        }
        let mut waiter = self.waiter(origin, request, follows_forwards, now);
        waiter.charge = charge;
        let key = waiter.request.command.key();
        let limits = &mut self.waiting.yield_limits;
        if let Some(until_ms) = limits.get(key).copied().or(yields_until_ms) {
            let patience_ms = (waiter.deadline_ms - now.elapsed_ms) / YIELD_DIVISOR;
            let until_ms = until_ms.min(now.elapsed_ms + patience_ms);
            limits.insert(key.clone(), until_ms);
            self.waiting.wake_at(until_ms);
        }
        self.waiting.note(&waiter, now);
        self.waiting.queue.push_back(waiter);
    }

    /// Starts a forwarded request again after a pause. The replicas that this node knew of have
    /// refused it, and the new layout is on its way.
    pub(super) fn start_again(&mut self, id: RequestId, request: Request<P::Write>, now: Now) {
        let mut waiter = self.waiter(Origin::Client(id), request, false, now);
        waiter.paused_until_ms = now.elapsed_ms + self.config.resend_ms.div_ceil(PAUSE_DIVISOR);
        self.waiting.note(&waiter, now);
        self.waiting.queue.push_front(waiter);
    }

    /// Starts the waiting requests that can start now, and fails those that have timed out.
    pub(super) fn release_waiting(&mut self, now: Now) {
        self.waiting.keys.clear();
        self.waiting.peer_keys.clear();
        self.waiting.due_ms = None;
        let limits = std::mem::take(&mut self.waiting.yield_limits);
        for mut waiter in std::mem::take(&mut self.waiting.queue) {
            let origin = waiter.origin;
            let partition = waiter.partition;
            let Some(left_ms @ 1..) = waiter.deadline_ms.checked_sub(now.elapsed_ms) else {
                self.reply_to(origin, Err(RequestError::Moving { partition }));
                continue;
            };
            let key = waiter.request.command.key();
            let limit_ms = limits.get(key).copied().filter(|ms| *ms > now.elapsed_ms);
            let yields_until_ms =
                limit_ms.min(self.yields_until_ms(partition, &waiter.request, now));
            if let Some(until_ms) = yields_until_ms {
                self.waiting.yield_limits.insert(key.clone(), until_ms);
                self.waiting.wake_at(until_ms);
            }
            let route = self.route(origin, partition, key, waiter.follows_forwards);
            let is_paused = yields_until_ms.is_some() || waiter.paused_until_ms > now.elapsed_ms;
            if is_paused || matches!(route, Route::Wait) {
                self.waiting.note(&waiter, now);
                self.waiting.queue.push_back(waiter);
            } else {
                waiter.request.timeout_ms = Some(left_ms);
                self.send_along(
                    route,
                    (origin, waiter.charge),
                    partition,
                    waiter.request,
                    now,
                );
            }
        }
    }

    fn yields_until_ms(
        &self,
        id: PartitionId,
        request: &Request<P::Write>,
        now: Now,
    ) -> Option<u64> {
        let until_ms = self.partitions.get(&id)?.yields_until_ms(request);
        until_ms.filter(|ms| *ms > now.elapsed_ms)
    }

    fn route(&self, origin: Origin, partition: PartitionId, key: &Bytes, follows: bool) -> Route {
        let own = self.partitions.get(&partition);
        let is_queued = self.waiting.keys.contains(key);
        let is_behind = match origin {
            Origin::Client(_) => is_queued || (follows && self.forwards.has_key(key)),
            // A peer's request must not wait for one that this node has forwarded, not even behind
            // a client's. Two new replicas would wait for each other.
            Origin::Peer(_) => {
                self.waiting.peer_keys.contains(key) || (is_queued && !self.forwards.has_key(key))
            }
        };
        let pin = match origin {
            Origin::Client(id) => self.forwards.pins.get(&id),
            Origin::Peer(_) => None,
        };
        match (own, origin) {
            (Some(own), _) if own.is_owner() && pin.is_some() => Route::Refuse,
            (Some(own), _) if own.is_owner() => {
                if is_behind || own.awaits_entry() {
                    Route::Wait
                } else {
                    Route::Local
                }
            }
            (_, Origin::Peer(_)) => Route::Refuse,
            _ if is_behind || own.is_some_and(|own| own.is_busy_with(key)) => Route::Wait,
            (_, Origin::Client(id)) => {
                let mut owners = self.owners(partition);
                owners.retain(|owner| *owner != self.config.node);
                match pin {
                    Some(pin) if owners.contains(pin) => Route::Forward(id, vec![*pin]),
                    Some(_) => Route::Refuse,
                    None if owners.is_empty() => Route::Wait,
                    None => Route::Forward(id, owners),
                }
            }
        }
    }

    fn send_along(
        &mut self,
        route: Route,
        (origin, mut charge): (Origin, Option<Charge>),
        partition: PartitionId,
        request: Request<P::Write>,
        now: Now,
    ) {
        match route {
            // The write has waited since before the node began to leave.
            Route::Local if self.leaver.is_some() && request.command.is_write() => {
                self.reply_to(origin, Err(RequestError::NodeFailed(self.config.node)));
            }
            Route::Local => {
                self.next_request += 1;
                let id = RequestId(self.next_request);
                if let Some(charge) = &mut charge {
                    self.flow.windows.take(charge, now.elapsed_ms);
                }
                self.origins.insert(id, (origin, charge));
                if let Some(partition) = self.partitions.get_mut(&partition) {
                    if request.level == Level::Sloppy {
                        partition
                            .set_unacknowledged(&self.flow.links.unacknowledged(now.elapsed_ms));
                    }
                    partition.handle_request(id, request, now);
                }
            }
            Route::Forward(id, owners) => {
                let sent = self.forwards.start(
                    (id, request),
                    partition,
                    owners,
                    &self.config,
                    &mut self.flow,
                    now,
                );
                self.send_forward(sent, now);
            }
            Route::Refuse | Route::Wait => {
                self.reply_to(origin, Err(RequestError::Moving { partition }));
            }
        }
    }

    fn waiter(
        &self,
        origin: Origin,
        request: Request<P::Write>,
        follows_forwards: bool,
        now: Now,
    ) -> Waiter<P> {
        let limit_ms = self.config.request_timeout_ms;
        let timeout_ms = request.timeout_ms.map_or(limit_ms, |ms| ms.min(limit_ms));
        Waiter {
            origin,
            charge: None,
            partition: self.placement.partition_of(request.command.key()),
            request,
            deadline_ms: now.elapsed_ms + timeout_ms,
            paused_until_ms: 0,
            follows_forwards,
        }
    }

    pub(super) fn release_any(&mut self, now: Now) {
        if !self.waiting.queue.is_empty() {
            self.release_waiting(now);
        }
    }
}
