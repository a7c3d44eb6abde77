//! A *shard*: one partition of one node, with the locks around it.

use bytes::Bytes;
use crdt::causal::{Cell, DotRange};
use crdt::store::Listing;
use std::sync::{LockResult, PoisonError, TryLockError};

use super::agreement::Agreement;
use super::subscription::Subscribers;
use super::waiting::Waiting;
use crate::driver::threading::{
    Mutex, MutexGuard, RwLock, RwLockReadGuard, RwLockWriteGuard, spin_loop, tries,
};
use replica_proto::api::{Config, NodeId, PartitionId, Policy, RequestError};
use replica_proto::protocol::{Envelope, Message, Output, Partition, State, StoreListing};

/// The attempts to take a busy lock before a message goes into the inbox. They take about as long
/// as joining a write.
const SPINS: usize = tries(200);

/// An inbox drops further messages while it holds this many bytes, as a network would.
const MAX_INBOX_BYTES: usize = 64 << 20;

/// A message on its way.
#[derive(Debug)]
pub(super) struct Delivery<C> {
    pub(super) from: NodeId,
    pub(super) to: NodeId,
    pub(super) partition: PartitionId,
    /// The sender's epoch. Hints belong to no epoch, and carry 0.
    pub(super) epoch: u32,
    pub(super) envelope: Envelope<C>,
    /// Whether the simulated latency has passed.
    pub(super) has_travelled: bool,
}

impl<C: Cell> Delivery<C> {
    /// Estimates the memory that the message keeps alive.
    pub(super) fn bytes<P: Policy<Cell = C>>(&self) -> usize {
        let of_entry =
            |key: &Bytes, cell| size_of::<StoreListing<C>>() + key.len() + P::weight(cell);
        let message = &self.envelope.message;
        let entries = message.listings().iter().map(|listing| match listing {
            Listing::Key(entry) => of_entry(entry.key(), entry.cell()),
            Listing::Interval(range) => range
                .cells()
                .iter()
                .map(|(key, cell)| of_entry(key, cell))
                .sum(),
        });
        let ranges = match message {
            Message::SyncRequest { knowledge, .. } => knowledge.base().range_count(),
            _ => 0,
        };
        size_of::<Self>() + entries.sum::<usize>() + ranges * size_of::<DotRange>()
    }
}

/// The messages that wait for a busy partition.
#[derive(Debug, Default)]
struct Inbox<C> {
    deliveries: Vec<Delivery<C>>,
    bytes: usize,
}

/// One partition of one node.
///
/// A thread tries the lock after it has put a message into the inbox, and checks the inbox after it
/// has released the lock. So the sender or the lock holder sees every queued message.
#[derive(Debug)]
pub(super) struct Shard<P: Policy> {
    pub(super) node: NodeId,
    pub(super) config: Config,
    /// The other replicas of the partition in layout 0.
    pub(super) peers: Vec<NodeId>,
    /// A thread never waits for another node's lock while it holds this one.
    state: RwLock<ShardState<P>>,
    pub(super) agreement: Agreement,
    inbox: Mutex<Inbox<P::Cell>>,
    pub(super) waiting: Waiting<P::Cell>,
}

/// What a node's lock guards.
#[derive(Debug)]
pub(super) struct ShardState<P: Policy> {
    /// `None` while the node has failed, or has no seat in the partition.
    pub(super) partition: Option<Partition<P>>,
    /// The state machine of a node that is down and has kept its data.
    pub(super) stopped: Option<Box<Partition<P>>>,
    /// A buffer for the partition's outputs. It is empty while nobody holds the lock.
    pub(super) outputs: Vec<Output<P::Cell>>,
    pub(super) has_failed: bool,
    pub(super) last_request: u64,
    /// How often the state machine has been dropped. A dropped one replies to no request.
    pub(super) ends: u64,
    pub(super) subscribers: Subscribers,
    /// Whether the subscribers have heard of a failure, and have yet to hear of the kept keys.
    pub(super) owes_all_keys: bool,
}

impl<P: Policy> ShardState<P> {
    /// Installs a new state machine.
    pub(super) fn start(&mut self, mut partition: Partition<P>) {
        partition.watch_changes(!self.subscribers.is_empty());
        self.partition = Some(partition);
        self.has_failed = false;
    }

    /// Returns whether a layout change keeps the node from starting requests in this partition.
    pub(super) fn is_moving(&self) -> bool {
        match &self.partition {
            Some(p) => p.state() != State::Up && (!p.is_owner() || p.awaits_entry()),
            None => !self.has_failed,
        }
    }

    /// Reports the changed keys, once the node serves reads. The lock is still held, so a
    /// subscriber's read sees the change.
    pub(super) fn tell_subscribers(&mut self) {
        if self.subscribers.is_empty() {
            self.owes_all_keys = false;
            return;
        }
        let Some(partition) = &mut self.partition else {
            return;
        };
        if partition.state() != State::Up {
            return;
        }
        let mut changed = partition.take_changed();
        if std::mem::take(&mut self.owes_all_keys) {
            let visible = partition.replica().map().visible();
            changed.extend(visible.map(|(key, _)| key.clone()));
        }
        if !changed.is_empty() {
            self.subscribers.tell(&changed);
            if self.subscribers.is_empty() {
                partition.watch_changes(false);
            }
        }
    }
}

/// The write lock of a shard.
pub(super) type Guard<'a, P> = RwLockWriteGuard<'a, ShardState<P>>;

impl<P: Policy> Shard<P> {
    /// Creates a shard without a state machine.
    pub(super) fn new(config: Config, subscribers: Subscribers) -> Self {
        Self {
            node: config.node,
            peers: config.peers().collect(),
            config,
            state: RwLock::new(ShardState {
                partition: None,
                stopped: None,
                outputs: Vec::new(),
                has_failed: false,
                last_request: 0,
                ends: 0,
                owes_all_keys: false,
                subscribers,
            }),
            agreement: Agreement::default(),
            inbox: Mutex::default(),
            waiting: Waiting::default(),
        }
    }

    /// Takes the lock, however long it takes.
    pub(super) fn enter(&self) -> Guard<'_, P> {
        self.begin_change(self.state.write())
    }

    /// Every writer passes here before it changes the state.
    fn begin_change<'a>(&self, locked: LockResult<Guard<'a, P>>) -> Guard<'a, P> {
        self.agreement.note_change();
        locked.unwrap_or_else(|poisoned| self.bury(poisoned))
    }

    /// Takes the lock, or returns `None` if another writer holds it for long. That writer will
    /// check the inbox.
    pub(super) fn try_enter(&self) -> Option<Guard<'_, P>> {
        for _ in 0..SPINS {
            if let Some(guard) = self.enter_if_free() {
                return Some(guard);
            }
            spin_loop();
        }
        // A poisoned result holds a read lock too, so the result must be gone before `enter`.
        if matches!(self.state.try_read(), Err(TryLockError::WouldBlock)) {
            return None;
        }
        // Only readers hold it. They do not look into the inbox, and are gone in a moment.
        Some(self.enter())
    }

    /// Takes the lock if that needs no waiting, so the caller may hold another lock.
    pub(super) fn enter_if_free(&self) -> Option<Guard<'_, P>> {
        match self.state.try_write() {
            Ok(guard) => Some(self.begin_change(Ok(guard))),
            Err(TryLockError::Poisoned(poisoned)) => Some(self.begin_change(Err(poisoned))),
            Err(TryLockError::WouldBlock) => None,
        }
    }

    /// Takes the lock for reading: for a moment only.
    pub(super) fn look(&self) -> RwLockReadGuard<'_, ShardState<P>> {
        loop {
            match self.state.read() {
                Ok(guard) => return guard,
                Err(poisoned) => {
                    drop(poisoned);
                    drop(self.enter());
                }
            }
        }
    }

    /// Calls `see` on the partition under the read lock. Returns `None` if no partition runs.
    pub(super) fn see<T>(&self, see: impl FnOnce(&Partition<P>) -> T) -> Option<T> {
        self.look().partition.as_ref().map(see)
    }

    /// Calls `see` on the partition if the node is one of its replicas. Fails if it has failed.
    pub(super) fn see_owner<T>(
        &self,
        see: impl FnOnce(&Partition<P>) -> T,
    ) -> Result<Option<T>, RequestError> {
        let state = self.look();
        if state.has_failed {
            return Err(RequestError::NodeFailed(self.node));
        }
        Ok(state.partition.as_ref().filter(|p| p.is_owner()).map(see))
    }

    /// Takes the lock for reading, unless a writer holds it.
    pub(super) fn peek(&self) -> Option<RwLockReadGuard<'_, ShardState<P>>> {
        match self.state.try_read() {
            Ok(guard) => Some(guard),
            Err(TryLockError::WouldBlock) => None,
            Err(TryLockError::Poisoned(poisoned)) => {
                drop(poisoned);
                Some(self.look())
            }
        }
    }

    /// Takes the lock for reading if that needs no waiting, so the caller may hold another lock.
    pub(super) fn try_look(&self) -> Option<RwLockReadGuard<'_, ShardState<P>>> {
        self.state.try_read().ok()
    }

    /// Puts a message into the inbox. If the node is no longer busy, takes all queued messages.
    pub(super) fn leave(&self, delivery: Delivery<P::Cell>) -> Vec<Delivery<P::Cell>> {
        let bytes = delivery.bytes::<P>();
        let mut inbox = lock(&self.inbox);
        if inbox.bytes < MAX_INBOX_BYTES {
            inbox.bytes += bytes;
            inbox.deliveries.push(delivery);
        }
        drop(inbox);
        // Readers do not check the inbox.
        if self.peek().is_some() {
            self.take_left()
        } else {
            Vec::new()
        }
    }

    /// Empties the inbox.
    pub(super) fn take_left(&self) -> Vec<Delivery<P::Cell>> {
        std::mem::take(&mut *lock(&self.inbox)).deliveries
    }

    /// Fails the node after a panic under its lock, which leaves its state unknown.
    fn bury<'a>(&self, poisoned: PoisonError<Guard<'a, P>>) -> Guard<'a, P> {
        let mut guard = poisoned.into_inner();
        self.state.clear_poison();
        self.end(&mut guard);
        guard
    }

    /// Drops the state machine, and reports the failure to waiting requests and to subscribers.
    pub(super) fn end(&self, state: &mut ShardState<P>) {
        state.partition = None;
        state.stopped = None;
        state.outputs.clear();
        state.has_failed = true;
        state.ends += 1;
        state.subscribers.tell_of_failure();
        self.waiting.answer_all(&self.failed());
    }

    /// Fails the partition like [`end`](Self::end), but keeps its state machine for a restart.
    pub(super) fn stop(&self, state: &mut ShardState<P>) {
        let mut kept = state
            .partition
            .take()
            .map(Box::new)
            .or(state.stopped.take());
        if let Some(partition) = &mut kept {
            partition.forget_requests();
        }
        self.end(state);
        state.stopped = kept;
    }

    /// Returns the error for a request in flight when the node fails. The waiting thread corrects
    /// it for a read.
    pub(super) const fn failed(&self) -> super::waiting::Answer<P::Cell> {
        Err(RequestError::NodeFailedUnderWrite(self.node))
    }
}

/// Locks a mutex that guards plain data, which no panic leaves half changed.
pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
