//! Locks on keys, which order the writes whose replies depend on a key's value.
//!
//! Counters, sets and hashes merge, so two nodes that increment a counter at once would give the
//! same reply. Such a command therefore holds its key's lock from its read to the end of its write.
//!
//! **Invariant: if two commands that may not [share](Sharing) a lock both [end](Claim::end) as its
//! holders, one has ended before the other was told that it holds the lock.**
//!
//! - A command holds a lock once a majority of the key's replicas have granted it. Two majorities
//!   of one epoch have a replica in common.
//! - A replica keeps a grant for at least [`LEASE_MS`] after it has received the holder's latest
//!   request. The holder counts that time from when it sent the request. If the lease has run out
//!   when the write completes, the holder asks whether a majority still has the same grants.
//! - Grants are not stored. A replica grants nothing for one lease after it starts, or after it
//!   enters a new epoch. A majority of the former replicas have left the old epoch by then.
//!
//! Leases rely on monotonic clocks that advance at about the same rate.
//!
//! The oldest command always makes progress: a younger holder gives the lock up for it, unless that
//! holder has [begun](Claim::begin) to write. A command waits for no lock while it keeps one.
//!
//! Locks bypass the node's event loop, so a lock costs one round trip and never waits for a disk.
//!
//! # Design
//!
//! A command can use both keyspaces, so no ballot of one keyspace can order it. A single deciding
//! replica would need failover, and its failure would stop all its keys. With locks, a failure
//! blocks only the keys that the failed node held: for about one second, or up to five while the
//! node still seems reachable. The lease saves the round trip that would confirm a lock after each
//! write.
//!
//! Commands [share](Sharing) a lock if something else orders them. A busy counter therefore passes
//! from node to node with all of each node's waiting commands, which share their commits. Other
//! transactions on one key run one at a time.
//!
//! A command's age is a Lamport timestamp, taken in the order of its connection. Yielding to the
//! oldest command resolves split votes, and deadlocks between pipelines or transactions. In return,
//! a transaction that writes several keys first waits for its connection's earlier commands.

mod claim;
mod claims;
mod message;
mod table;
#[cfg(test)]
mod tests;

use replica::api::{PartitionId, Placement};
use replica::{NodeId, RequestError};
use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard};

use crate::limits::REQUEST_TIMEOUT_MS;
use crate::model::lock;
pub(crate) use claim::Claim;
use claims::Claims;
pub(crate) use message::{Batch, Sharing};
use message::{Kind, Message};
use table::Table;

/// How long a grant is certain to last after the holder has asked for it.
const LEASE_MS: u64 = 500;

/// How often the driver calls [`Locks::tick`], and the greatest age of the [`Seats`] in use.
pub(crate) const TICK_MS: u64 = 100;

/// The most messages in one [`Batch`].
const BATCH_MESSAGES: usize = 256;

/// How far one batch can advance the priorities, so that a faulty peer cannot exhaust them.
const MAX_CLOCK_STEP: u64 = 1 << 32;

/// What the locks need from their node. A method must not call the locks.
pub(crate) trait Environment: Send + Sync {
    /// Reads a monotonic clock.
    fn now_ms(&self) -> u64;

    /// Describes the partitions, or returns why the node cannot.
    fn seats(&self) -> Result<Seats, RequestError>;

    /// Asks the driver to call [`Locks::take_batches`] soon.
    fn wake(&self);
}

/// The replicas of all partitions, as one node knows them.
#[derive(Debug, Clone)]
pub(crate) struct Seats {
    pub(crate) placement: Placement,
    /// The replicas of each partition, indexed by partition.
    pub(crate) partitions: Vec<Seat>,
    /// Whether no earlier process of this node can have granted a lock that is still held.
    pub(crate) is_first_start: bool,
    /// The members that this node considers to be running.
    pub(crate) running: Vec<NodeId>,
    pub(crate) timeout_ms: u64,
}

/// The replicas of one partition.
#[derive(Debug, Clone)]
pub(crate) struct Seat {
    pub(crate) epoch: u32,
    pub(crate) replicas: Arc<[NodeId]>,
    /// The number of grants that make a lock. Zero if writes need no majority, and so no lock.
    pub(crate) needed: usize,
    pub(crate) reachable: usize,
    /// The replica that executes this node's writes, or `None` if that is this node.
    pub(crate) forwards_to: Option<NodeId>,
    /// Whether this node is a replica and has entered the epoch.
    pub(crate) has_entered: bool,
}

/// One node's handle to the locks. Clones share their state.
#[derive(Clone)]
pub struct Locks {
    node: NodeId,
    shared: Arc<Shared>,
}

struct Shared {
    environment: Box<dyn Environment>,
    state: Mutex<State>,
}

/// The age of a command among all commands of the cluster. Lower is older.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Priority(u64);

struct State {
    /// The Lamport clock that generates the priorities.
    clock: u64,
    seats: Result<Seats, RequestError>,
    /// The time at which `seats` was last read.
    seats_ms: Option<u64>,
    table: Table,
    claims: Claims,
    outbox: Outbox,
}

/// The messages that have not been delivered yet.
struct Outbox {
    node: NodeId,
    own: VecDeque<Message>,
    others: BTreeMap<NodeId, Vec<Message>>,
}

/// The environment of nodes that share their locks in memory.
struct OneProcess {
    needed: usize,
}

impl Locks {
    /// Creates the locks of one node. `first_number` must exceed the numbers of its earlier starts,
    /// which increase by one for each claim and each grant.
    pub(crate) fn new(node: NodeId, first_number: u64, environment: Box<dyn Environment>) -> Self {
        let state = State {
            clock: 0,
            seats: Err(RequestError::NodeFailed(node)),
            seats_ms: None,
            table: Table::new(first_number),
            claims: Claims::new(node, first_number),
            outbox: Outbox {
                node,
                own: VecDeque::new(),
                others: BTreeMap::new(),
            },
        };
        let state = Mutex::new(state);
        let shared = Arc::new(Shared { environment, state });
        Self { node, shared }
    }

    /// Creates locks that need no messages and no ticks, for all nodes of one process.
    pub(crate) fn in_one_process() -> Self {
        Self::new(NodeId(1), 0, Box::new(OneProcess { needed: 1 }))
    }

    /// Creates locks that every command gets immediately.
    #[cfg(test)]
    pub(crate) fn disabled() -> Self {
        Self::new(NodeId(1), 0, Box::new(OneProcess { needed: 0 }))
    }

    /// Returns the handle through which `node` uses the locks of its process.
    pub(crate) fn of(&self, node: NodeId) -> Self {
        let shared = Arc::clone(&self.shared);
        Self { node, shared }
    }

    pub(crate) const fn node(&self) -> NodeId {
        self.node
    }

    /// Returns the node's request timeout, or the default while the node does not serve.
    pub(crate) fn request_timeout_ms(&self) -> u64 {
        let seats = &self.state().seats;
        seats
            .as_ref()
            .map_or(REQUEST_TIMEOUT_MS, |it| it.timeout_ms)
    }

    /// Returns a priority below all that this node has heard of.
    ///
    /// A command that waits for an earlier command must have taken its priority later.
    pub(crate) fn next_priority(&self) -> Priority {
        let mut state = self.state();
        state.clock = state.clock.saturating_add(1);
        Priority(state.clock)
    }

    /// Handles the messages of a peer. The driver must call [`take_batches`](Self::take_batches)
    /// next.
    pub(crate) fn receive(&self, from: NodeId, batch: Batch) {
        let mut state = self.state();
        let now_ms = state.read_clock(&*self.shared.environment);
        let most = state.clock.saturating_add(MAX_CLOCK_STEP);
        state.clock = batch.clock.clamp(state.clock, most);
        for message in batch.messages {
            state.handle(from, message, now_ms);
        }
        state.deliver_own(now_ms);
    }

    /// Runs the timers. The driver must call [`take_batches`](Self::take_batches) next.
    pub(crate) fn tick(&self) {
        let state = &mut *self.state();
        let now_ms = state.read_clock(&*self.shared.environment);
        state.table.tick(now_ms, &mut state.outbox);
        state.claims.tick(&state.seats, now_ms, &mut state.outbox);
        state.deliver_own(now_ms);
    }

    /// Takes the messages for other nodes.
    pub(crate) fn take_batches(&self) -> Vec<(NodeId, Batch)> {
        let (clock, others) = {
            let mut state = self.state();
            (state.clock, std::mem::take(&mut state.outbox.others))
        };
        let mut batches = Vec::new();
        for (to, all) in others {
            for messages in all.chunks(BATCH_MESSAGES).map(<[_]>::to_vec) {
                batches.push((to, Batch { clock, messages }));
            }
        }
        batches
    }

    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.shared.state)
    }

    /// Calls a command's `change` with the current time, and wakes the driver to send the resulting
    /// messages.
    fn update<T>(&self, change: impl FnOnce(&mut State, u64) -> T) -> T {
        let environment = &*self.shared.environment;
        let mut state = self.state();
        let was_idle = state.outbox.others.is_empty();
        let now_ms = state.read_clock(environment);
        let result = change(&mut state, now_ms);
        state.deliver_own(now_ms);
        let must_wake = was_idle && !state.outbox.others.is_empty();
        drop(state);
        if must_wake {
            environment.wake();
        }
        result
    }
}

impl State {
    /// Returns the time, and reads the partitions' replicas again if they are outdated.
    fn read_clock(&mut self, environment: &dyn Environment) -> u64 {
        let now_ms = environment.now_ms();
        if self.seats_ms.is_none_or(|ms| ms + TICK_MS <= now_ms) {
            self.read_seats(environment, now_ms);
        }
        now_ms
    }

    fn read_seats(&mut self, environment: &dyn Environment, now_ms: u64) {
        self.seats = environment.seats();
        self.seats_ms = self.seats.is_ok().then_some(now_ms);
        // The node may have entered an epoch after `now_ms`.
        let seats = self.seats.as_ref().ok();
        self.table.follow(seats, environment.now_ms());
    }

    fn handle(&mut self, from: NodeId, message: Message, now_ms: u64) {
        match message.kind {
            Kind::Reserve { .. } | Kind::Release if message.ticket.node != from => {}
            Kind::Reserve { .. } | Kind::Release => {
                self.table.handle(message, now_ms, &mut self.outbox);
            }
            Kind::Granted { .. } | Kind::Wanted | Kind::Probe => {
                self.claims.handle(from, message, now_ms, &mut self.outbox);
            }
        }
    }

    fn deliver_own(&mut self, now_ms: u64) {
        while let Some(message) = self.outbox.own.pop_front() {
            self.handle(self.outbox.node, message, now_ms);
        }
    }
}

impl Seats {
    fn of(&self, partition: PartitionId) -> &Seat {
        &self.partitions[partition.0 as usize]
    }
}

impl Outbox {
    fn send(&mut self, to: NodeId, message: Message) {
        if to == self.node {
            self.own.push_back(message);
        } else {
            self.others.entry(to).or_default().push(message);
        }
    }
}

impl Environment for OneProcess {
    fn now_ms(&self) -> u64 {
        0
    }

    fn seats(&self) -> Result<Seats, RequestError> {
        let seat = Seat {
            epoch: 0,
            replicas: [NodeId(1)].into(),
            needed: self.needed,
            reachable: 1,
            forwards_to: None,
            has_entered: true,
        };
        Ok(Seats {
            placement: Placement::new(1, 1, 1),
            partitions: vec![seat],
            is_first_start: true,
            running: Vec::new(),
            timeout_ms: REQUEST_TIMEOUT_MS,
        })
    }

    fn wake(&self) {}
}

impl Default for Locks {
    fn default() -> Self {
        Self::in_one_process()
    }
}

impl fmt::Debug for Locks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Locks")
            .field("node", &self.node)
            .finish_non_exhaustive()
    }
}
