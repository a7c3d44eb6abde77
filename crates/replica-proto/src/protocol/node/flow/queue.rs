//! The requests that wait for room. None of them has had any effect.
//!
//! Under lasting overload, a request that succeeds takes about half of its timeout.

use bytes::Bytes;
use foldhash::fast::FixedState;
use hashbrown::{HashMap, HashSet};
use litemap::LiteMap;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::parked::Parked;
use super::room::{Room, Rule};
use crate::api::{Config, Level, NodeId, PartitionId, RequestError, RequestId};
use crate::protocol::node::Origin;

/// The most bytes of keys and values that wait.
const MOST_BYTES: usize = 256 << 20;

/// A request is urgent after its timeout divided by this number, and is refused after twice as
/// long.
const URGENT_DIVISOR: u64 = 3;

/// Even under overload, a request may wait for its timeout divided by this number.
const OVERLOADED_DIVISOR: u64 = 8;

/// While requests wait, a node reviews them this many times per retransmission timeout.
const REVIEW_DIVISOR: u64 = 10;

/// How long a request may wait for room. Only for `replica-runtime`.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Patience {
    /// No work was spent on the request yet, so an overloaded node refuses it early.
    New,
    /// A refusal would waste earlier work: a forwarded value, or the call's previous request.
    Invested,
}

/// The requests that wait for room in a node. Only for `replica-runtime` and `replicad`.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, Default)]
#[non_exhaustive]
pub struct Pressure {
    /// The number of those requests.
    pub waiting: usize,
    /// How long the oldest request has waited.
    pub longest_wait_ms: u64,
    /// Whether a request has recently timed out in the queue, so that the node refuses others
    /// early.
    pub is_overloaded: bool,
    /// Whether the latest request to leave the queue was refused because of overload.
    pub is_refusing: bool,
}

/// What flow control knows about a request.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Ticket {
    pub(in crate::protocol::node) origin: Origin,
    pub(crate) partition: PartitionId,
    pub(crate) level: Level,
    pub(crate) is_write: bool,
    pub(crate) patience: Patience,
    /// The size of the key and the value.
    pub(crate) bytes: usize,
    pub(crate) timeout_ms: u64,
    pub(crate) deadline_ms: u64,
}

/// The requests that share their part of the room, and that an overload affects together: those of
/// one level that read or write, and whose sizes have the same power of four.
type Class = (u8, bool, u32);

/// A *line*: the requests that need the same room, and therefore start in order. A forwarded read
/// also needs room at the node that gets the reply.
type Line = (Class, PartitionId, Option<NodeId>);

/// The order in which the requests of a class get room: by time, and then by their unique number.
type Turn = (i64, u64);

/// The lines that have yet to be offered room.
pub(crate) struct Round(LiteMap<Class, BTreeSet<(Turn, Line)>>);

#[derive(Debug, Default)]
struct Backlog {
    /// The bytes that wait count as in flight, and those that have started as acknowledged.
    room: Room,
    /// Until when the class counts as overloaded, because one of its requests has timed out in the
    /// queue.
    overloaded_until_ms: u64,
}

pub(crate) struct Queue {
    requests: BTreeMap<Turn, (Ticket, Bytes, Parked)>,
    /// The requests for each key, in the order of their arrival. Only the first is in a line.
    keys: HashMap<Bytes, VecDeque<Turn>, FixedState>,
    lines: BTreeMap<Line, BTreeSet<Turn>>,
    clients: HashSet<RequestId, FixedState>,
    arrivals: u64,
    backlogs: LiteMap<Class, Backlog>,
    rule: Rule,
    max_pending: usize,
    is_refusing: bool,
    /// When the node next looks for requests that may start or have waited too long.
    pub(crate) due_ms: Option<u64>,
}

impl Ticket {
    pub(crate) const fn waited_ms(&self, now_ms: u64) -> u64 {
        (now_ms + self.timeout_ms).saturating_sub(self.deadline_ms)
    }

    /// Returns whether the request has waited so long that room at a quorum suffices to start it.
    pub(super) const fn is_urgent(&self, now_ms: u64) -> bool {
        self.waited_ms(now_ms) > self.timeout_ms / URGENT_DIVISOR
    }

    /// Returns whether the request continues a call. It would run out of time if it waited for as long
    /// as the call's first request.
    const fn is_follow_up(&self) -> bool {
        matches!(
            (self.patience, self.origin),
            (Patience::Invested, Origin::Client(_))
        )
    }

    const fn class(&self) -> Class {
        (self.level as u8, self.is_write, self.bytes.ilog2() / 2)
    }

    const fn line(&self) -> Line {
        let reader = match self.origin {
            Origin::Peer((node, ..)) if !self.is_write => Some(node),
            _ => None,
        };
        (self.class(), self.partition, reader)
    }
}

impl Queue {
    /// Creates an empty queue. Clients choose the keys, so they must not know `hash_seed`.
    pub(crate) fn new(config: &Config, hash_seed: u64) -> Self {
        Self {
            requests: BTreeMap::new(),
            keys: HashMap::with_hasher(FixedState::with_seed(hash_seed)),
            lines: BTreeMap::new(),
            clients: HashSet::with_hasher(FixedState::with_seed(hash_seed)),
            arrivals: 0,
            backlogs: LiteMap::new(),
            rule: Rule {
                span_ms: config.request_timeout_ms / URGENT_DIVISOR,
                ..Rule::new(config)
            },
            max_pending: config.max_pending,
            is_refusing: false,
            due_ms: None,
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.requests.is_empty()
    }

    pub(crate) fn contains(&self, id: RequestId) -> bool {
        self.clients.contains(&id)
    }

    /// Returns whether a new request must follow one that waits.
    pub(crate) fn is_behind(&self, ticket: &Ticket, key: &Bytes) -> bool {
        !self.is_empty()
            && (!ticket.is_follow_up() && self.lines.contains_key(&ticket.line())
                || self.keys.contains_key(key))
    }

    pub(crate) fn pressure(&self, now_ms: u64) -> Pressure {
        let firsts = self.lines.values().filter_map(BTreeSet::first);
        let waits_ms = firsts.map(|turn| self.requests[turn].0.waited_ms(now_ms));
        Pressure {
            waiting: self.requests.len(),
            longest_wait_ms: waits_ms.fold(0, u64::max),
            is_overloaded: (self.backlogs.values()).any(|it| now_ms < it.overloaded_until_ms),
            is_refusing: self.is_refusing,
        }
    }

    /// Adds a request, unless the queue is full.
    pub(crate) fn push(
        &mut self,
        ticket: Ticket,
        key: Bytes,
        request: Parked,
        now_ms: u64,
    ) -> Result<(), RequestError> {
        let pending = self.requests.len();
        let backlogs = self.backlogs.values().map(|it| it.room.in_flight());
        let waiting = backlogs.sum::<usize>() + ticket.bytes;
        if pending >= self.max_pending {
            self.note_overload(&ticket, now_ms);
            let limit = self.max_pending;
            return Err(RequestError::Overloaded { pending, limit });
        } else if pending > 0 && waiting > MOST_BYTES {
            self.note_overload(&ticket, now_ms);
            let limit = MOST_BYTES;
            return Err(RequestError::TooMuchWaiting { waiting, limit });
        }

        self.arrivals += 1;
        let mut turn = (now_ms as i64, self.arrivals);
        if let Origin::Client(id) = ticket.origin {
            self.clients.insert(id);
        }
        if ticket.is_follow_up() {
            turn.0 -= (ticket.timeout_ms / URGENT_DIVISOR) as i64;
        }
        let backlog = self.backlogs.entry(ticket.class()).or_default();
        backlog.room.take(ticket.bytes);
        let turns = self.keys.entry(key.clone()).or_default();
        if turns.is_empty() {
            self.lines.entry(ticket.line()).or_default().insert(turn);
        }
        turns.push_back(turn);
        self.requests.insert(turn, (ticket, key, request));
        self.schedule_review(now_ms);
        Ok(())
    }

    /// Begins to offer room to the first request of each line.
    pub(crate) fn round(&self) -> Round {
        let mut round = Round(LiteMap::new());
        self.lines
            .keys()
            .for_each(|line| self.offer(*line, &mut round));
        round
    }

    /// Takes the next request that `has_room`, or fails it if it has waited too long.
    ///
    /// The class that has recently started the fewest bytes goes first, so small requests get their
    /// share beside large ones.
    pub(crate) fn take_next(
        &mut self,
        round: &mut Round,
        now_ms: u64,
        has_room: &mut dyn FnMut(&Ticket, &Parked) -> bool,
    ) -> Option<(Ticket, Result<Parked, RequestError>)> {
        loop {
            let open = round.0.iter_mut().filter(|(_, lines)| !lines.is_empty());
            let (_, lines) = open.min_by_key(|(class, _)| {
                let backlog = self.backlogs.entry(**class).or_default();
                backlog.room.acknowledged(self.rule, now_ms)
            })?;
            let (turn, line) = lines.pop_first()?;
            let first = self.requests.get(&turn);
            let Some(&(ticket, ..)) = first.filter(|(ticket, _, it)| has_room(ticket, it)) else {
                continue;
            };
            self.is_refusing = false;
            let verdict = self.check_wait(&ticket, false, now_ms);
            let (request, joined) = self.remove(turn, verdict.is_ok(), now_ms);
            for line in joined.into_iter().chain([line]) {
                self.offer(line, round);
            }
            return Some((ticket, verdict.map(|()| request)));
        }
    }

    /// Removes the requests that have waited too long, and returns their origins and errors.
    pub(in crate::protocol::node) fn take_late(
        &mut self,
        now_ms: u64,
    ) -> Vec<(Origin, RequestError)> {
        let waiting = self.requests.iter().map(|(turn, it)| (*turn, it.0));
        let old =
            waiting.filter(|(_, it)| it.waited_ms(now_ms) > it.timeout_ms / OVERLOADED_DIVISOR);
        let mut late = Vec::new();
        for (turn, ticket) in old.collect::<Vec<_>>() {
            if let Err(error) = self.check_wait(&ticket, false, now_ms) {
                self.remove(turn, false, now_ms);
                late.push((ticket.origin, error));
            }
        }
        self.due_ms = None;
        self.schedule_review(now_ms);
        late
    }

    /// Fails a request that has waited too long to start. One that `is_arriving` has waited in the
    /// driver's own queue, whose length is unknown.
    ///
    /// The longest wait outlasts a burst or a stall. Once a request has timed out here, the load
    /// may exceed the capacity, and each later one would start just too late. The node then refuses
    /// the oldest while their class has a long backlog, until it has refused none for half a
    /// timeout. Clients that await their calls leave a short backlog.
    pub(crate) fn check_wait(
        &mut self,
        ticket: &Ticket,
        is_arriving: bool,
        now_ms: u64,
    ) -> Result<(), RequestError> {
        let waited_ms = ticket.waited_ms(now_ms);
        if waited_ms <= ticket.timeout_ms / OVERLOADED_DIVISOR {
            return Ok(());
        }
        let Backlog {
            room,
            overloaded_until_ms,
        } = self.backlogs.entry(ticket.class()).or_default();
        let is_overloaded = now_ms < *overloaded_until_ms
            && ticket.patience == Patience::New
            && (is_arriving || room.in_flight() > room.acknowledged(self.rule, now_ms));
        if !is_overloaded && waited_ms <= 2 * ticket.timeout_ms / URGENT_DIVISOR {
            return Ok(());
        }
        // A request with a short timeout of its own starts no overload.
        if is_overloaded || waited_ms > self.rule.fresh_ms() {
            self.note_overload(ticket, now_ms);
        }
        Err(RequestError::Deadline {
            answered: 0,
            needed: 1,
            may_take_effect: false,
        })
    }

    fn offer(&self, line: Line, round: &mut Round) {
        let first = self.lines.get(&line).and_then(BTreeSet::first);
        let lines = round.0.entry(line.0).or_default();
        lines.extend(first.map(|turn| (*turn, line)));
    }

    /// Removes a request. Returns it, and the line that the next request for its key has joined.
    fn remove(&mut self, turn: Turn, has_started: bool, now_ms: u64) -> (Parked, Option<Line>) {
        let (ticket, key, request) = self.requests.remove(&turn).expect("the request waits");
        let room = &mut self.backlogs.entry(ticket.class()).or_default().room;
        room.free(ticket.bytes);
        if has_started {
            room.widen(ticket.bytes, self.rule, now_ms);
        }
        if let Origin::Client(id) = ticket.origin {
            self.clients.remove(&id);
        }
        let line = self.lines.entry(ticket.line()).or_default();
        line.remove(&turn);
        if line.is_empty() {
            self.lines.remove(&ticket.line());
        }

        let turns = self.keys.get_mut(&key).expect("the key has a request");
        turns.remove(turns.iter().take_while(|it| **it != turn).count());
        let Some(&next) = turns.front() else {
            self.keys.remove(&key);
            return (request, None);
        };
        let line = self.requests[&next].0.line();
        self.lines.entry(line).or_default().insert(next);
        (request, Some(line))
    }

    fn schedule_review(&mut self, now_ms: u64) {
        if self.is_empty() {
            self.keys.shrink_to_fit();
            self.clients.shrink_to_fit();
        } else if self.due_ms.is_none() {
            self.due_ms = Some(now_ms + self.rule.resend_ms.div_ceil(REVIEW_DIVISOR));
        }
    }

    fn note_overload(&mut self, ticket: &Ticket, now_ms: u64) {
        self.is_refusing = true;
        let backlog = self.backlogs.entry(ticket.class()).or_default();
        backlog.overloaded_until_ms = now_ms + self.rule.fresh_ms();
    }
}
