//! The requests that wait for room. None of them has had any effect.

use bytes::Bytes;
use foldhash::fast::FixedState;
use hashbrown::hash_map::Entry;
use hashbrown::{HashMap, HashSet};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap, VecDeque};

use super::room::{Room, Rule};
use crate::api::{Config, NodeId, PartitionId, Request, RequestError, RequestId};
use crate::protocol::node::Origin;

/// The most bytes of keys and values that wait.
const MOST_BYTES: usize = 256 << 20;

/// The capacity that an empty queue keeps.
const KEPT_REQUESTS: usize = 1 << 10;

/// Even under overload, a request may wait for this part of its timeout.
const OVERLOADED_DIVISOR: u64 = 8;

/// Under overload, a class keeps as many bytes as it has started in this part of the timeout.
const BACKLOG_DIVISOR: u64 = 3;

/// A call's later request precedes those that have waited for less than this part of its timeout.
const HEAD_START_DIVISOR: u64 = 3;

/// How long a request may wait for room. Only for `replica-runtime`.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Patience {
    /// Nothing was spent on the request, so an overloaded node refuses it early.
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
    /// For how long the oldest has waited.
    pub longest_wait_ms: u64,
    /// Whether a request has recently waited in vain, so that the node refuses others early.
    pub is_overloaded: bool,
    /// Whether the latest request to leave the queue was refused for that reason.
    pub is_refusing: bool,
}

/// Names the requests that need the same room, and therefore start in the order of their arrival.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LineId {
    partition: PartitionId,
    class: Class,
    /// The node that has forwarded a read, and needs room for the reply.
    reader: Option<NodeId>,
    /// Whether the requests continue calls that have already completed a request.
    is_follow_up: bool,
}

/// The order in which the lines of a class get room, lowest first: by time, and then by arrival.
type Turn = (i64, u64);

/// The lines that have yet to be offered room, by class.
pub(crate) struct Turns(BTreeMap<Class, BinaryHeap<Reverse<(Turn, LineId)>>>);

/// The requests that share their part of the room, and that an overload affects together.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Class {
    level: u8,
    is_write: bool,
    /// The size, as a power of four.
    magnitude: u32,
}

#[derive(Debug, Default)]
struct Backlog {
    /// The bytes that wait count as in flight, and those that have started as acknowledged.
    room: Room,
    /// Until when the class counts as overloaded, because one of its requests has waited in vain.
    overloaded_until_ms: u64,
}

pub(crate) struct Queued<W> {
    pub(in crate::protocol::node) origin: Origin,
    pub(crate) request: Request<W>,
    pub(crate) patience: Patience,
    /// The size of the key and the value.
    pub(crate) bytes: usize,
    pub(crate) arrived_ms: u64,
    pub(crate) timeout_ms: u64,
    pub(crate) deadline_ms: u64,
}

pub(crate) struct Queue<W> {
    /// The first waiting request of each key, by its number in the order of arrival. No line is
    /// empty.
    lines: BTreeMap<LineId, VecDeque<(u64, Queued<W>)>>,
    /// The further requests of each key that has one in a line.
    keys: HashMap<Bytes, VecDeque<Follower<W>>, FixedState>,
    clients: HashSet<RequestId, FixedState>,
    arrivals: u64,
    len: usize,
    bytes: usize,
    backlogs: BTreeMap<Class, Backlog>,
    rule: Rule,
    request_timeout_ms: u64,
    max_pending: usize,
    is_refusing: bool,
    /// When the node next looks for requests that may start or have waited too long.
    pub(crate) due_ms: Option<u64>,
}

/// A request that joins its line once the earlier requests for its key have left.
struct Follower<W> {
    line: LineId,
    number: u64,
    queued: Queued<W>,
}

impl LineId {
    pub(in crate::protocol::node) fn new<W>(partition: PartitionId, queued: &Queued<W>) -> Self {
        let class = queued.class();
        Self {
            partition,
            class,
            reader: match queued.origin {
                Origin::Peer((node, ..)) if !class.is_write => Some(node),
                _ => None,
            },
            is_follow_up: queued.is_follow_up(),
        }
    }

    pub(crate) const fn partition(self) -> PartitionId {
        self.partition
    }
}

impl<W> Queued<W> {
    fn class(&self) -> Class {
        Class {
            level: self.request.level as u8,
            is_write: self.request.command.is_write(),
            magnitude: self.bytes.ilog2() / 2,
        }
    }

    const fn is_follow_up(&self) -> bool {
        matches!(
            (self.patience, self.origin),
            (Patience::Invested, Origin::Client(_))
        )
    }

    /// A call's later request gets a head start. Under overload, it would otherwise wait for as long
    /// as the first did, and run out of time.
    const fn turn(&self, number: u64) -> Turn {
        let head_start_ms = if self.is_follow_up() {
            self.timeout_ms / HEAD_START_DIVISOR
        } else {
            0
        };
        (self.arrived_ms as i64 - head_start_ms as i64, number)
    }

    pub(crate) const fn waited_ms(&self, now_ms: u64) -> u64 {
        (now_ms + self.timeout_ms).saturating_sub(self.deadline_ms)
    }
}

impl<W> Queue<W> {
    /// Creates an empty queue. Clients choose the keys, so they must not know `hash_seed`.
    pub(crate) fn new(config: &Config, hash_seed: u64) -> Self {
        Self {
            lines: BTreeMap::new(),
            keys: HashMap::with_hasher(FixedState::with_seed(hash_seed)),
            clients: HashSet::with_hasher(FixedState::with_seed(hash_seed)),
            arrivals: 0,
            len: 0,
            bytes: 0,
            backlogs: BTreeMap::new(),
            rule: Rule {
                span_ms: config.request_timeout_ms / BACKLOG_DIVISOR,
                ..Rule::new(config)
            },
            request_timeout_ms: config.request_timeout_ms,
            max_pending: config.max_pending,
            is_refusing: false,
            due_ms: None,
        }
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub(crate) fn contains(&self, id: RequestId) -> bool {
        self.clients.contains(&id)
    }

    /// Returns whether a new request must follow one that waits.
    pub(crate) fn is_behind(&self, partition: PartitionId, queued: &Queued<W>) -> bool {
        !self.is_empty()
            && (self.lines.contains_key(&LineId::new(partition, queued))
                || self.keys.contains_key(queued.request.command.key()))
    }

    /// Returns the turns of all lines.
    pub(crate) fn turns(&self) -> Turns {
        let mut turns = Turns(BTreeMap::new());
        for line in self.lines.keys() {
            self.add_turn(*line, &mut turns);
        }
        turns
    }

    /// Takes the line whose turn it is. The class that has recently started the fewest bytes goes
    /// first, so small requests get their share beside large ones.
    pub(crate) fn next_line(&mut self, turns: &mut Turns, now_ms: u64) -> Option<LineId> {
        loop {
            let open = turns.0.iter_mut().filter(|(_, lines)| !lines.is_empty());
            let (_, lines) = open.min_by_key(|(class, _)| {
                let backlog = self.backlogs.entry(**class).or_default();
                backlog.room.acknowledged(self.rule, now_ms)
            })?;
            let Reverse((turn, line)) = lines.pop()?;
            if self.first_of(line) == Some(turn) {
                return Some(line);
            }
        }
    }

    fn add_turn(&self, line: LineId, turns: &mut Turns) {
        let turn = self.first_of(line).map(|turn| Reverse((turn, line)));
        turns.0.entry(line.class).or_default().extend(turn);
    }

    pub(crate) fn pressure(&self, now_ms: u64) -> Pressure {
        let firsts = self.lines.values().filter_map(VecDeque::front);
        Pressure {
            waiting: self.len,
            longest_wait_ms: firsts
                .map(|(_, first)| first.waited_ms(now_ms))
                .max()
                .unwrap_or(0),
            is_overloaded: (self.backlogs.values()).any(|it| now_ms < it.overloaded_until_ms),
            is_refusing: self.is_refusing,
        }
    }

    /// Fails a request for which the queue is too full.
    pub(crate) fn check_capacity(
        &mut self,
        queued: &Queued<W>,
        now_ms: u64,
    ) -> Result<(), RequestError> {
        let waiting = self.bytes + queued.bytes;
        let error = if self.len >= self.max_pending {
            RequestError::Overloaded {
                pending: self.len,
                limit: self.max_pending,
            }
        } else if self.len > 0 && waiting > MOST_BYTES {
            RequestError::TooMuchWaiting {
                waiting,
                limit: MOST_BYTES,
            }
        } else {
            return Ok(());
        };
        self.note_overload(queued, now_ms);
        Err(error)
    }

    /// Fails a request that has waited too long in the driver's own queue, whose length is unknown.
    pub(crate) fn check_arrival(
        &mut self,
        queued: &Queued<W>,
        now_ms: u64,
    ) -> Result<(), RequestError> {
        self.check_wait(queued, now_ms, |_| true)
    }

    /// Fails a request of this queue that has waited too long.
    fn check_queued(&mut self, queued: &Queued<W>, now_ms: u64) -> Result<(), RequestError> {
        let rule = self.rule;
        self.check_wait(queued, now_ms, |room| {
            room.in_flight() > room.acknowledged(rule, now_ms)
        })
    }

    /// Fails a request that has waited too long to start.
    ///
    /// A request may wait for two thirds of its timeout, which outlasts a burst or a stall. Once one
    /// has waited in vain, the load may exceed the capacity, and each later request would start just
    /// too late. The node then refuses the oldest while the backlog of their class `is_long`, until
    /// it has refused none for half a timeout. Clients that await their calls leave a short backlog.
    fn check_wait(
        &mut self,
        queued: &Queued<W>,
        now_ms: u64,
        is_long: impl FnOnce(&mut Room) -> bool,
    ) -> Result<(), RequestError> {
        let waited_ms = queued.waited_ms(now_ms);
        if waited_ms <= queued.timeout_ms / OVERLOADED_DIVISOR {
            return Ok(());
        }
        let backlog = self.backlogs.entry(queued.class()).or_default();
        let is_overloaded = now_ms < backlog.overloaded_until_ms
            && queued.patience == Patience::New
            && is_long(&mut backlog.room);
        if !is_overloaded && waited_ms <= queued.timeout_ms * 2 / 3 {
            return Ok(());
        }
        // A request with a short timeout of its own starts no overload.
        if is_overloaded || waited_ms > self.request_timeout_ms / 2 {
            self.note_overload(queued, now_ms);
        }
        Err(RequestError::Deadline {
            answered: 0,
            needed: 1,
            may_take_effect: false,
        })
    }

    /// Appends a request to `line`, or to the earlier requests for its key.
    pub(crate) fn push(&mut self, line: LineId, queued: Queued<W>) {
        if let Origin::Client(id) = queued.origin {
            self.clients.insert(id);
        }
        self.arrivals += 1;
        self.len += 1;
        self.bytes += queued.bytes;
        let backlog = self.backlogs.entry(line.class).or_default();
        backlog.room.take(queued.bytes);
        let number = self.arrivals;
        match self.keys.entry(queued.request.command.key().clone()) {
            Entry::Occupied(followers) => followers.into_mut().push_back(Follower {
                line,
                number,
                queued,
            }),
            Entry::Vacant(followers) => {
                followers.insert(VecDeque::new());
                self.lines
                    .entry(line)
                    .or_default()
                    .push_back((number, queued));
            }
        }
    }

    /// Returns the turn of the first request in a line.
    fn first_of(&self, line: LineId) -> Option<Turn> {
        let (number, first) = self.lines.get(&line)?.front()?;
        Some(first.turn(*number))
    }

    /// Takes the first request of a line if `may_start` accepts it, and gives the next ones their
    /// `turns`. Returns the request with that verdict, or with its error if it has waited too long.
    pub(crate) fn pop_if<T>(
        &mut self,
        id: LineId,
        turns: &mut Turns,
        now_ms: u64,
        may_start: impl FnOnce(&Queued<W>) -> Option<T>,
    ) -> Option<(Queued<W>, Result<T, RequestError>)> {
        let line = self.lines.get_mut(&id)?;
        let verdict = may_start(&line.front()?.1)?;
        let (_, queued) = line.pop_front()?;
        if line.is_empty() {
            self.lines.remove(&id);
        }
        let joined = self.advance(queued.request.command.key());
        for line in joined.filter(|it| *it != id).into_iter().chain([id]) {
            self.add_turn(line, turns);
        }
        self.is_refusing = false;
        let result = self.check_queued(&queued, now_ms);
        self.forget(&queued, result.is_ok(), now_ms);
        Some((queued, result.map(|()| verdict)))
    }

    /// Removes the requests that have waited too long, and returns their origins and errors.
    pub(in crate::protocol::node) fn take_late(
        &mut self,
        now_ms: u64,
    ) -> Vec<(Origin, RequestError)> {
        let mut lines = std::mem::take(&mut self.lines);
        let mut keys = std::mem::take(&mut self.keys);
        let mut late = Vec::new();
        let mut keep = |number: u64, queued: &Queued<W>| {
            let Err(error) = self.check_queued(queued, now_ms) else {
                return true;
            };
            self.forget(queued, false, now_ms);
            late.push((number, queued.origin, error));
            false
        };
        let mut vacated = Vec::new();
        for line in lines.values_mut() {
            line.retain(|(number, queued)| {
                let is_kept = keep(*number, queued);
                if !is_kept {
                    vacated.push(queued.request.command.key().clone());
                }
                is_kept
            });
        }
        lines.retain(|_, line| !line.is_empty());
        // The hash order must not show in the results.
        let mut followed: Vec<_> = keys.values_mut().filter(|it| !it.is_empty()).collect();
        followed.sort_unstable_by_key(|followers| followers[0].number);
        for followers in followed {
            followers.retain(|follower| keep(follower.number, &follower.queued));
        }
        self.lines = lines;
        self.keys = keys;
        for key in vacated {
            self.advance(&key);
        }
        late.sort_unstable_by_key(|(number, ..)| *number);
        late.into_iter()
            .map(|(_, origin, error)| (origin, error))
            .collect()
    }

    /// Moves the next request for `key` into its line, and returns that line.
    fn advance(&mut self, key: &Bytes) -> Option<LineId> {
        let Some(next) = self.keys.get_mut(key).and_then(VecDeque::pop_front) else {
            self.keys.remove(key);
            if self.keys.is_empty() {
                self.keys.shrink_to(KEPT_REQUESTS);
            }
            return None;
        };
        let line = self.lines.entry(next.line).or_default();
        let position = line.partition_point(|(number, _)| *number < next.number);
        line.insert(position, (next.number, next.queued));
        Some(next.line)
    }

    fn note_overload(&mut self, queued: &Queued<W>, now_ms: u64) {
        self.is_refusing = true;
        let backlog = self.backlogs.entry(queued.class()).or_default();
        backlog.overloaded_until_ms = now_ms + self.request_timeout_ms / 2;
    }

    fn forget(&mut self, queued: &Queued<W>, has_started: bool, now_ms: u64) {
        let room = &mut self.backlogs.entry(queued.class()).or_default().room;
        if has_started {
            room.acknowledge(queued.bytes, self.rule, now_ms);
        } else {
            room.free(queued.bytes);
        }
        if let Origin::Client(id) = queued.origin {
            self.clients.remove(&id);
        }
        self.len -= 1;
        self.bytes -= queued.bytes;
        if self.is_empty() {
            self.clients.shrink_to(KEPT_REQUESTS);
        }
    }
}
