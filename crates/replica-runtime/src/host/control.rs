//! Signals to a running actor, and the health that it publishes.

use crdt::Timestamp;
use replica::layout::{ApplyError, Layout, LayoutStatus, Plan};
use replica::protocol::{Departure, State};
use replica::storage::StorageError;
use replica::{NodeId, RequestError};
use std::any::Any;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time;

use super::machine::{Keyspace, leader, worst};
use super::shedding::Gate;
use super::{LayoutError, Machine};
use crate::system::lock;

/// How often a leaving node repeats its announcement while peers still wait for its replies.
pub(crate) const LEAVE_INTERVAL: Duration = Duration::from_millis(20);

/// A command or notification for a node's [event loop](super::Actor). Unlike a request or a peer's
/// message, a signal is never dropped, even when the node's input queue is full.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Signal {
    /// A peer has become reachable or unreachable.
    Reachable(NodeId, bool),
    /// The failure detector has started or stopped suspecting a peer.
    Suspected(NodeId, bool),
    /// Finish recovery from fewer replicas than is safe. See
    /// [`replica::protocol::Node::handle_accept_loss`].
    AcceptLoss,
    /// Raise the garbage-collection watermark. See [`replica::protocol::Node::handle_horizon`].
    RaiseHorizon(Timestamp),
    /// Pass all changes to the store now, instead of at the end of the sync interval.
    Save,
    /// Ask the peers to forward their requests to other nodes.
    Leave,
    /// Process the requests and messages that are already queued, close the store and end the event
    /// loop.
    Stop,
    /// Start or stop gossiping with a node. See [`replica::protocol::Node::handle_gossip_peer`].
    GossipPeer(NodeId, bool),
    /// A peer's message is arriving slowly. See [`replica::protocol::Node::handle_receiving`].
    Receiving(NodeId),
    /// Set the number of gossip members that get to remove deleted keys before this node does.
    SweepRank(u32),
}

/// The lifecycle state of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum NodeState {
    /// The node is loading its store, waits for the other nodes of a new cluster, or has yet to
    /// learn the layout of the cluster that it joins.
    Starting,
    /// The node is catching up with other replicas, and serves no requests for their keys yet.
    Recovering,
    /// The node serves requests.
    Up,
    /// The node's storage has failed. The node serves no requests until it is restarted.
    Failed,
    /// The node has ended.
    Stopped,
}

/// The destination of a reply about the layout.
pub(super) type LayoutReply<T> = oneshot::Sender<Result<T, LayoutError>>;

/// An input that a [`Control`] sends to its actor.
#[derive(Debug)]
pub(super) enum Command {
    /// A signal, and a channel that is notified once the signal's effects are committed.
    Signal(Signal, Option<oneshot::Sender<()>>),
    Apply(Box<Plan>, LayoutReply<u32>),
    Status(LayoutReply<LayoutStatus>),
    /// A value that must outlive the store.
    Keep(Arc<dyn Any + Send + Sync>),
}

/// A handle that sends [`Signal`]s to a node's [event loop](super::Actor), and reads the node's
/// health.
///
/// No method takes the lock on the node's state machine, so the health can be read while the event
/// loop is busy.
#[derive(Debug, Clone)]
pub struct Control {
    signals: mpsc::UnboundedSender<Command>,
    health: Arc<Health>,
}

/// The values that the actor publishes after each batch.
#[derive(Debug, Default)]
pub(super) struct Health {
    keys: AtomicUsize,
    pub(super) has_own_thread: AtomicBool,
    pub(super) disk_operations: AtomicU64,
    pub(super) is_up: AtomicBool,
    has_failed: AtomicBool,
    pub(super) storage_failure: OnceLock<StorageError>,
    is_awaited: AtomicBool,
    departure: Mutex<Option<Departure>>,
    layout: watch::Sender<Option<Arc<Layout>>>,
    pub(super) is_disk_full: AtomicBool,
    pub(super) is_disk_stalled: AtomicBool,
    pub(super) is_clock_ahead: AtomicBool,
    pub(super) gate: Gate,
}

impl Health {
    /// Publishes the state of `machine`. After a failed commit its layout may not be durable, and a
    /// node without partitions would look healthy.
    pub(super) fn publish(&self, machine: &impl Machine, has_failed: bool) {
        let state = if has_failed {
            State::StorageFailed
        } else {
            worst(machine.keyspaces().map(Keyspace::state))
        };
        let leader = leader(machine);
        if let Some(layout) = leader.layout().filter(|_| !has_failed) {
            let is_known = |known: &Arc<Layout>| Arc::ptr_eq(known, layout);
            if !self.layout.borrow().as_ref().is_some_and(is_known) {
                self.layout.send_replace(Some(Arc::clone(layout)));
            }
        }
        self.keys.store(machine.key_count(), Relaxed);
        self.has_failed
            .store(state == State::StorageFailed, Relaxed);
        self.is_up.store(state == State::Up, Relaxed);
        self.is_awaited
            .store(machine.keyspaces().any(Keyspace::is_awaited), Relaxed);
        if let Some(departure) = machine.keyspaces().filter_map(Keyspace::departure).max() {
            let has_failed = state == State::StorageFailed;
            *lock(&self.departure) = Some(if has_failed {
                Departure::Failed
            } else {
                departure
            });
        }
    }
}

impl Control {
    pub(super) fn new(health: Arc<Health>) -> (Self, mpsc::UnboundedReceiver<Command>) {
        let (signals, receiver) = mpsc::unbounded_channel();
        (Self { signals, health }, receiver)
    }

    /// Sends a signal without waiting for its effects. A stopped node ignores the signal.
    pub fn send(&self, signal: Signal) {
        let _stopped = self.signals.send(Command::Signal(signal, None));
    }

    /// Sends a signal and waits until its effects are committed. Returns `false` if the node stops
    /// first.
    pub async fn apply(&self, signal: Signal) -> bool {
        let (done, applied) = oneshot::channel();
        let command = Command::Signal(signal, Some(done));
        self.signals.send(command).is_ok() && applied.await.is_ok()
    }

    /// Returns the node's layout, or `None` if the node does not support layout changes, as in
    /// gossip mode.
    ///
    /// The node publishes its layout after each commit to its store, so a new layout appears here
    /// only once it has been committed.
    pub fn layout(&self) -> Option<Arc<Layout>> {
        self.health.layout.borrow().clone()
    }

    /// Waits until the node has a layout for which `is_wanted` holds, and returns it. Layouts that
    /// follow each other quickly may be skipped.
    ///
    /// # Errors
    /// Fails if the node does not support layout changes, as in gossip mode, or if the node stops
    /// first.
    pub async fn layout_when(
        &self,
        mut is_wanted: impl FnMut(&Layout) -> bool,
    ) -> Result<Arc<Layout>, LayoutError> {
        let mut layouts = self.health.layout.subscribe();
        loop {
            let layout = layouts.borrow_and_update().clone();
            let layout = layout.ok_or(ApplyError::Fixed)?;
            if is_wanted(&layout) {
                return Ok(layout);
            }
            tokio::select! {
                Ok(()) = layouts.changed() => {}
                () = self.ended() => return Err(LayoutError::NotRunning),
            }
        }
    }

    /// Returns the progress of the running layout change, as far as this node has heard of it.
    ///
    /// # Errors
    /// Fails if the node does not support layout changes, as in gossip mode, or if the node has
    /// failed or stopped.
    pub async fn layout_status(&self) -> Result<LayoutStatus, LayoutError> {
        let (reply, status) = oneshot::channel();
        let _stopped = self.signals.send(Command::Status(reply));
        status.await.map_err(|_| LayoutError::NotRunning)?
    }

    /// Asks the cluster to agree on `plan`, and returns the new layout version. The call does not
    /// wait for the nodes to move the data.
    ///
    /// # Errors
    /// Fails if the plan is refused, the nodes do not agree in time, or this node fails or stops.
    pub async fn apply_plan(&self, plan: Plan) -> Result<u32, LayoutError> {
        let (reply, version) = oneshot::channel();
        let sent = self.signals.send(Command::Apply(Box::new(plan), reply));
        sent.map_err(|_| LayoutError::NotRunning)?;
        version.await.map_err(|_| LayoutError::Interrupted)?
    }

    /// Makes the actor keep `value` until it has dropped its store, even if it never runs again.
    pub(super) fn keep(&self, value: Arc<dyn Any + Send + Sync>) {
        let _stopped = self.signals.send(Command::Keep(value));
    }

    pub(super) fn has_own_thread(&self) -> bool {
        self.health.has_own_thread.load(Relaxed)
    }

    pub(super) fn disk_operations(&self) -> u64 {
        self.health.disk_operations.load(Relaxed)
    }

    /// Prepares a shutdown: asks the peers to forward their requests to other nodes, and waits
    /// until no peer expects a reply from this node, and none is fetching its data.
    pub async fn leave(&self) {
        while let Some((departure, is_awaited)) = self.announce_departure().await
            && (is_awaited || departure == Departure::Waiting)
        {
            time::sleep(LEAVE_INTERVAL).await;
        }
    }

    /// Tells the peers that this node is leaving. Returns how far the node has handed over its
    /// data, and whether a peer still expects a reply. Returns `None` if the event loop has ended.
    pub(crate) async fn announce_departure(&self) -> Option<(Departure, bool)> {
        self.apply(Signal::Leave).await.then_some(())?;
        let departure = lock(&self.health.departure).unwrap_or(Departure::Done);
        Some((departure, self.health.is_awaited.load(Relaxed)))
    }

    /// Waits until the node's event loop has ended and its store is closed.
    pub async fn ended(&self) {
        self.signals.closed().await;
    }

    /// Returns the node's lifecycle state. The node updates it after it has processed and committed
    /// each batch of inputs.
    pub fn state(&self) -> NodeState {
        if self.signals.is_closed() {
            NodeState::Stopped
        } else if self.health.is_up.load(Relaxed) {
            NodeState::Up
        } else if self.health.has_failed.load(Relaxed) {
            NodeState::Failed
        } else {
            NodeState::Recovering
        }
    }

    /// Returns the error of the commit that made the node fail, if any.
    pub fn storage_failure(&self) -> Option<&StorageError> {
        self.health.storage_failure.get()
    }

    /// Returns the number of keys that hold a value on this node.
    pub fn key_count(&self) -> usize {
        self.health.keys.load(Relaxed)
    }

    /// Returns whether the node rejects writes because its disk is nearly full.
    pub fn is_disk_full(&self) -> bool {
        self.health.is_disk_full.load(Relaxed)
    }

    /// Returns the error with which requests fail if the disk has stalled, and otherwise `None`.
    /// The disk counts as stalled while one operation has been running for longer than the request
    /// timeout.
    pub fn disk_stall(&self) -> Option<RequestError> {
        let is_stalled = self.health.is_disk_stalled.load(Relaxed);
        is_stalled.then(|| super::watchdog::timed_out(false))
    }

    /// Returns whether more requests wait than the node can start soon. A server should then stop
    /// reading pipelined requests, because rejecting them also takes CPU time.
    pub fn is_overloaded(&self) -> bool {
        self.health.gate.is_overloaded()
    }

    /// Fails if the node is overloaded and admits no further call.
    pub(crate) fn admit_call(&self) -> Result<(), RequestError> {
        match self.health.gate.admit() {
            // The call then reports that the node has stopped.
            Err(_) if self.signals.is_closed() => Ok(()),
            verdict => verdict,
        }
    }

    /// Returns whether the node rejects writes because its clock is ahead of most other nodes.
    pub fn is_clock_ahead(&self) -> bool {
        self.health.is_clock_ahead.load(Relaxed)
    }
}
