//! Signals to a running actor, and the health that it publishes.

use crdt::Timestamp;
use replica::{NodeId, State};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::time;

use super::Machine;
use super::machine::{Keyspace, worst};

/// How often a leaving node repeats its announcement while peers still wait for its replies.
const LEAVE_INTERVAL: Duration = Duration::from_millis(20);

/// An input that the actor never drops, even when its inbox is full.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Signal {
    /// A peer has become reachable or unreachable.
    Reachable(NodeId, bool),
    /// The failure detector has started or stopped suspecting a peer.
    Suspected(NodeId, bool),
    /// Finish recovery from fewer replicas than is safe. See [`replica::Node::handle_accept_loss`].
    AcceptLoss,
    /// Raise the garbage-collection watermark. See [`replica::Node::handle_horizon`].
    RaiseHorizon(Timestamp),
    /// Pass all changes to the store now, instead of at the end of the sync interval.
    Save,
    /// Ask the peers to forward their requests to other nodes.
    Leave,
    /// Process the inputs that are already in the inbox, close the store and end.
    Stop,
    /// No node runs version 0.1.0 any more. See [`replica::Node::handle_upgraded`].
    Upgraded,
}

/// The lifecycle state of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum NodeState {
    /// The node is loading its store, or waits for the other nodes of a new cluster.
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

/// A signal, and a channel that is notified once the signal's effects are committed.
pub(super) type Acknowledged = (Signal, Option<oneshot::Sender<()>>);

/// Signals a running actor and reads its health. No method waits for the actor's lock.
#[derive(Debug, Clone)]
pub struct Control {
    signals: mpsc::UnboundedSender<Acknowledged>,
    health: Arc<Health>,
}

/// The values that the actor publishes after each batch.
#[derive(Debug, Default)]
pub(super) struct Health {
    keys: AtomicUsize,
    is_up: AtomicBool,
    has_failed: AtomicBool,
    is_awaited: AtomicBool,
    pub(super) is_disk_full: AtomicBool,
    pub(super) is_clock_ahead: AtomicBool,
}

impl Health {
    pub(super) fn publish(&self, machine: &impl Machine) {
        let state = worst(machine.keyspaces().map(Keyspace::state));
        self.keys.store(machine.key_count(), Relaxed);
        self.has_failed
            .store(state == State::StorageFailed, Relaxed);
        self.is_up.store(state == State::Up, Relaxed);
        self.is_awaited
            .store(machine.keyspaces().any(Keyspace::is_awaited), Relaxed);
    }
}

impl Control {
    pub(super) fn new(health: Arc<Health>) -> (Self, mpsc::UnboundedReceiver<Acknowledged>) {
        let (signals, receiver) = mpsc::unbounded_channel();
        (Self { signals, health }, receiver)
    }

    /// Sends a signal without waiting for its effects. A stopped actor ignores it.
    pub fn send(&self, signal: Signal) {
        let _stopped = self.signals.send((signal, None));
    }

    /// Sends a signal and waits until its effects are committed. Returns `false` if the actor has
    /// stopped first.
    pub async fn apply(&self, signal: Signal) -> bool {
        let (done, applied) = oneshot::channel();
        self.signals.send((signal, Some(done))).is_ok() && applied.await.is_ok()
    }

    /// Asks the peers to use other nodes, and waits until no peer expects a reply from this one.
    pub async fn leave(&self) {
        while self.apply(Signal::Leave).await && self.health.is_awaited.load(Relaxed) {
            time::sleep(LEAVE_INTERVAL).await;
        }
    }

    /// Completes when the actor has ended and its store is closed.
    pub async fn ended(&self) {
        self.signals.closed().await;
    }

    /// Returns the node's state after the latest batch.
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

    /// Returns the number of keys that hold a value on this node.
    pub fn key_count(&self) -> usize {
        self.health.keys.load(Relaxed)
    }

    /// Returns whether the node rejects writes because its disk is nearly full.
    pub fn is_disk_full(&self) -> bool {
        self.health.is_disk_full.load(Relaxed)
    }

    /// Returns whether the node rejects writes because its clock is ahead of most other nodes.
    pub fn is_clock_ahead(&self) -> bool {
        self.health.is_clock_ahead.load(Relaxed)
    }
}
