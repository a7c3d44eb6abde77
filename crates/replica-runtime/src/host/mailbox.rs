//! The inbox of an actor, and read access to its state machine.

use replica::{NodeId, RequestError};
use replica_proto::internal::Committed;
use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::thread;
use std::time::{Duration, Instant};
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{mpsc, oneshot};

use super::{Control, Machine};

/// The capacity of the queue for [urgent](Machine::is_urgent) messages. Further ones use the inbox.
pub(super) const URGENT_MESSAGES: usize = 256;

/// How long a local read waits for the lock, if the event loop would make it wait for a commit.
const LOCK_PATIENCE: Duration = Duration::from_micros(200);

/// The capacity of a node's inbox: the queue of client requests and peer messages that wait for its
/// event loop.
///
/// When the inbox is full, the node rejects client requests as overloaded, and drops peer messages,
/// which the peers send again. It does not wait for space, because two nodes with full inboxes
/// could then block each other.
///
/// A busy node moves the requests that it cannot start yet to a backlog, so that they neither delay
/// nor displace peer messages. The same limits apply to the backlog.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct InboxLimits {
    /// The maximum number of queued requests and messages. It can be set to at most 2^29.
    pub inputs: usize,
    /// The maximum number of queued bytes. A request counts with its key and values, and a
    /// message with its [size in memory](super::wire::memory_bytes). An empty inbox accepts one
    /// input that exceeds this limit.
    pub bytes: usize,
}

impl Default for InboxLimits {
    fn default() -> Self {
        Self {
            inputs: 1 << 16,
            bytes: 256 << 20,
        }
    }
}

/// A function that reads the machine once the preceding inputs are committed.
pub(crate) type Inspection<M> = Box<dyn FnOnce(&M) + Send>;

/// The position of a request among those of one call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stage {
    First,
    /// The request skips the backlog, because rejecting it would waste the call's earlier requests.
    FollowUp,
}

pub(super) enum Input<M: Machine> {
    Request {
        request: M::Request,
        client: M::Client,
        /// The request's timeout starts here.
        arrived: Instant,
        /// The end of the request's own timeout, if the caller has stated it.
        deadline: Option<Instant>,
        stage: Stage,
    },
    Message(NodeId, M::Message),
    Inspect(Inspection<M>),
}

/// An input and the bytes of its values.
pub(super) type Weighed<M> = (Box<Input<M>>, usize);

/// A handle that queues client requests and peer messages in the *inbox* of a node's event loop
/// ([`Actor`](super::Actor)).
pub struct Mailbox<M: Machine> {
    pub(super) node: NodeId,
    pub(super) inbox: mpsc::Sender<Weighed<M>>,
    pub(super) urgent: mpsc::Sender<Weighed<M>>,
    pub(super) limits: InboxLimits,
    pub(super) shared: Arc<Shared<M>>,
    pub(super) control: Control,
}

/// The state that an actor shares with its mailboxes.
pub(super) struct Shared<M> {
    /// Only the actor writes the machine, and it never holds the lock while it waits for the disk.
    machine: RwLock<M>,
    /// The size in bytes of the inputs that the actor has not received yet. The next field counts
    /// the requests among those inputs.
    queued_bytes: AtomicUsize,
    queued_requests: AtomicUsize,
    /// Whether everything in `machine` is durable.
    is_durable: AtomicBool,
    /// Whether every batch with a change waits for the disk.
    is_synced: bool,
}

impl<M> Shared<M> {
    pub(super) const fn new(machine: M, is_synced: bool) -> Self {
        Self {
            machine: RwLock::new(machine),
            queued_bytes: AtomicUsize::new(0),
            queued_requests: AtomicUsize::new(0),
            is_durable: AtomicBool::new(true),
            is_synced,
        }
    }

    pub(super) fn read(&self) -> RwLockReadGuard<'_, M> {
        self.machine.read().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn write(&self) -> RwLockWriteGuard<'_, M> {
        self.machine.write().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn queued_requests(&self) -> usize {
        self.queued_requests.load(Ordering::Relaxed)
    }

    /// Records that an input of `bytes` has left the channel.
    pub(super) fn dequeue(&self, input: &Input<M>, bytes: usize)
    where
        M: Machine,
    {
        if matches!(input, Input::Request { .. }) {
            self.queued_requests.fetch_sub(1, Ordering::Relaxed);
        }
        self.free_bytes(bytes);
    }

    fn free_bytes(&self, bytes: usize) {
        if bytes > 0 {
            self.queued_bytes.fetch_sub(bytes, Ordering::Relaxed);
        }
    }

    pub(super) fn is_durable(&self) -> bool {
        self.is_durable.load(Ordering::Acquire)
    }

    /// The actor clears the flag while it holds the write lock, and readers check it while they hold
    /// the read lock. The lock orders the two.
    pub(super) fn set_durable(&self, is_durable: bool) {
        self.is_durable.store(is_durable, Ordering::Release);
    }
}

impl<M: Machine> Mailbox<M> {
    /// Returns the handle that sends signals to the event loop and reads the node's health.
    pub const fn control(&self) -> &Control {
        &self.control
    }

    /// Queues a request whose values have `bytes` bytes. The node starts requests in queue order.
    ///
    /// # Errors
    /// Fails if the inbox is full or the node has stopped. The request is not executed.
    pub fn submit(
        &self,
        request: M::Request,
        client: M::Client,
        bytes: usize,
    ) -> Result<(), RequestError> {
        self.submit_at(Stage::First, None, request, client, bytes)
    }

    /// Queues a request like [`submit`](Self::submit), at any stage of its call.
    pub(crate) fn submit_at(
        &self,
        stage: Stage,
        deadline: Option<Instant>,
        request: M::Request,
        client: M::Client,
        bytes: usize,
    ) -> Result<(), RequestError> {
        let input = Input::Request {
            request,
            client,
            arrived: Instant::now(),
            deadline,
            stage,
        };
        self.push(input, bytes)
    }

    /// Queues a peer's message whose values have `bytes` bytes, or drops it if the inbox is full.
    /// An [urgent](Machine::is_urgent) message is processed ahead of the queued inputs.
    pub fn deliver(&self, from: NodeId, message: M::Message, bytes: usize) {
        if M::is_urgent(&message)
            && let Ok(slot) = self.urgent.try_reserve()
        {
            return slot.send((Box::new(Input::Message(from, message)), 0));
        }
        if let Err(cause) = self.push(Input::Message(from, message), bytes) {
            tracing::debug!(node = self.node.0, %cause, "dropped a message");
        }
    }

    /// Calls `read` with the node's state machine, on the event loop's thread, once the changes of
    /// all earlier inputs are committed. Returns `None` if the node has stopped, or if its
    /// [disk has stalled](Control::disk_stall).
    ///
    /// Waits while the inbox is full, so that a busy node is not mistaken for a failed one.
    pub async fn inspect<T: Send + 'static>(
        &self,
        read: impl FnOnce(&M) -> T + Send + 'static,
    ) -> Option<T> {
        let (reply, result) = oneshot::channel();
        let inspection = Box::new(move |machine: &M| {
            let _cancelled = reply.send(read(machine));
        });
        self.inbox
            .send((Box::new(Input::Inspect(inspection)), 0))
            .await
            .ok()?;
        result.await.ok()
    }

    /// Locks the node's state machine for reading. It may hold changes that are not durable yet.
    ///
    /// The node's event loop is blocked until the guard is dropped.
    pub fn read(&self) -> RwLockReadGuard<'_, M> {
        self.shared.read()
    }

    /// Locks the node's state machine for reading, without waiting. Returns `None` unless the lock
    /// is available, all of the state is durable, and the node is running.
    ///
    /// All of the state must be durable even to read one key. A read returns a causal context,
    /// which also covers writes to other keys, and a crash must not lose any write in a context
    /// that a client has received.
    pub fn read_durable(&self) -> Option<RwLockReadGuard<'_, M>> {
        let machine = self.try_read()?;
        self.shared.is_durable().then_some(machine)
    }

    /// Locks the state machine for a read of one key, unless the key `is_uncommitted`. Also returns
    /// whether the other keys are committed. Waits only briefly, unless the caller `may_block`.
    pub(crate) fn read_committed(
        &self,
        may_block: bool,
        is_uncommitted: impl FnOnce(&M) -> bool,
    ) -> Option<(RwLockReadGuard<'_, M>, Committed)> {
        let machine = self.try_read().or_else(|| self.wait_to_read(may_block))?;
        if self.shared.is_durable() {
            Some((machine, Committed::All))
        } else {
            (!is_uncommitted(&machine)).then_some((machine, Committed::Key))
        }
    }

    /// Waits for the state machine's lock. Unless the caller `may_block`, the wait is brief,
    /// because the event loop can hold the lock for long and the thread has other tasks to run.
    #[cold]
    fn wait_to_read(&self, may_block: bool) -> Option<RwLockReadGuard<'_, M>> {
        if may_block {
            // After a panic of the event loop, the machine may have changes that it never commits.
            let machine = self.shared.machine.read().ok();
            return machine.filter(|_| !self.inbox.is_closed());
        }
        let start = Instant::now();
        while self.shared.is_synced && start.elapsed() < LOCK_PATIENCE {
            thread::yield_now();
            if let Some(machine) = self.try_read() {
                return Some(machine);
            }
        }
        None
    }

    /// Locks the state machine as [`read`](Self::read) does, unless that would have to wait.
    pub(crate) fn try_read(&self) -> Option<RwLockReadGuard<'_, M>> {
        let machine = self.shared.machine.try_read().ok()?;
        (!self.inbox.is_closed()).then_some(machine)
    }

    fn push(&self, input: Input<M>, bytes: usize) -> Result<(), RequestError> {
        let InboxLimits {
            inputs,
            bytes: limit,
        } = self.limits;
        let slot = self.inbox.try_reserve().map_err(|error| match error {
            TrySendError::Full(()) => RequestError::Overloaded {
                pending: inputs,
                limit: inputs,
            },
            TrySendError::Closed(()) => RequestError::NodeFailed(self.node),
        })?;
        if bytes > 0 {
            let before = self.shared.queued_bytes.fetch_add(bytes, Ordering::Relaxed);
            let waiting = before.saturating_add(bytes);
            if before > 0 && waiting > limit {
                self.shared.free_bytes(bytes);
                return Err(RequestError::TooMuchWaiting { waiting, limit });
            }
        }
        if matches!(input, Input::Request { .. }) {
            self.shared.queued_requests.fetch_add(1, Ordering::Relaxed);
        }
        slot.send((Box::new(input), bytes));
        Ok(())
    }
}

impl<M: Machine> Clone for Mailbox<M> {
    fn clone(&self) -> Self {
        Self {
            node: self.node,
            inbox: self.inbox.clone(),
            urgent: self.urgent.clone(),
            limits: self.limits,
            shared: Arc::clone(&self.shared),
            control: self.control.clone(),
        }
    }
}

impl<M: Machine> fmt::Debug for Mailbox<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Mailbox")
            .field("node", &self.node)
            .finish_non_exhaustive()
    }
}
