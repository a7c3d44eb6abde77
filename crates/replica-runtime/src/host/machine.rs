//! The state machine that an actor runs.

use replica::api::{PartitionId, RequestId};
use replica::layout::{ApplyError, Layout, LayoutStatus, Plan};
use replica::protocol::{Counters, Departure, MessageOf, Node, NodeOutput, Now, Pressure, State};
use replica::storage::{StorageError, WriteBatch};
use replica::{Config, NodeId, Policy, RequestError};
use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Admission, Signal};
use crate::disk::Space;

/// The changes of several partitions, to be committed in one transaction.
pub type Batches = Vec<(Space, PartitionId, WriteBatch)>;

/// A resource that a request holds, such as a share of a memory budget. Dropping it releases it.
pub type Permit = Box<dyn Send>;

/// The state machine of a node process: one [`replica::protocol::Node`] for each of its one or two
/// keyspaces, which share a store and a transport.
///
/// The state machine performs no I/O. It routes requests and messages to its keyspaces, and
/// converts their results to [`Output`]s. The event loop ([`Actor`](super::Actor)) makes the state
/// machine's changes durable before it sends those outputs.
pub trait Machine: Send + Sync + Sized + 'static {
    /// A client request.
    type Request: Send;
    /// The result of a successful request.
    type Reply: Send;
    /// The destination of a reply, such as the sending half of a channel.
    type Client: Send;
    /// A message between two nodes.
    type Message: Send;

    /// Iterates over the keyspaces. There MUST be at least one. The first manages the layout, and
    /// MUST be stored as [`Space::Strings`].
    fn keyspaces(&self) -> impl Iterator<Item = &dyn Keyspace>;

    /// Iterates mutably over the keyspaces.
    fn keyspaces_mut(&mut self) -> impl Iterator<Item = &mut dyn Keyspace>;

    /// Passes a request to its keyspace through [`Admission::request`].
    ///
    /// # Errors
    /// The error of [`Admission::request`]. The event loop sends it to the client.
    fn handle_request(
        &mut self,
        id: RequestId,
        request: Self::Request,
        admission: Admission,
    ) -> Result<(), RequestError>;

    /// Passes a message to its keyspace through [`Admission::message`].
    fn handle_message(&mut self, from: NodeId, message: Self::Message, admission: Admission);

    /// Returns whether a message may be processed ahead of the requests and messages that are
    /// already queued. Return `true` for
    /// [`NodeMessage::Layout`](replica::protocol::NodeMessage::Layout), so that heavy load cannot
    /// stall a layout change.
    fn is_urgent(message: &Self::Message) -> bool {
        let _ = message;
        false
    }

    /// Passes the first keyspace's layout to the second with [`replica::protocol::Node::lead`]. The
    /// event loop calls this after every input. The default does nothing, which suits a node with
    /// one keyspace.
    fn lead(&mut self, now: Now) {
        let _ = now;
    }

    /// Appends the pending messages and replies to `outputs`.
    fn take_outputs(&mut self, outputs: &mut Vec<Output<Self>>);

    /// Remembers which keys the pending changes affect, for readers during their commit. If
    /// `is_first`, all earlier changes are committed. Only for this crate.
    #[doc(hidden)]
    fn note_uncommitted(&mut self, is_first: bool) {
        let _ = is_first;
    }

    /// Appends the pending changes to `batches`.
    fn take_batches(&mut self, flush: Flush, batches: &mut Batches);

    /// Stops every keyspace through [`fail`], because a commit failed. `unsent` has the messages that
    /// depended on the commit.
    fn handle_storage_failure(
        &mut self,
        error: &StorageError,
        unsent: Vec<(NodeId, Self::Message)>,
    );

    /// Sends the result of the request `id` on `node` to its client.
    ///
    /// To apply backpressure, return the [`Permit`] that the request holds. The event loop then
    /// keeps the permit until the disk has caught up with the buffered commits. If each write needs
    /// a permit, the clients that write the most have to wait while the disk is behind.
    fn reply(
        client: Self::Client,
        node: NodeId,
        id: RequestId,
        result: Result<Self::Reply, RequestError>,
    ) -> Option<Permit>;

    /// Returns the number of keys that hold a value.
    fn key_count(&self) -> usize {
        self.keyspaces().map(Keyspace::key_count).sum()
    }
}

/// A message or a reply that a [`Machine`] has produced. The [event loop](super::Actor) sends it
/// once the preceding changes are durable.
pub enum Output<M: Machine> {
    /// A message to a peer.
    Send(NodeId, M::Message),
    /// The result of a request.
    Reply(RequestId, Result<M::Reply, RequestError>),
}

impl<M: Machine> std::fmt::Debug for Output<M> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Send(to, _) => write!(f, "a message to {to}"),
            Self::Reply(id, _) => write!(f, "the reply to {id}"),
        }
    }
}

/// Which changes [`Machine::take_batches`] must take.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Flush {
    /// All changes.
    All,
    /// The next sync to disk is not due yet, so the [`Machine`] may hold changes back for a later
    /// call. A key that changes several times before that call is then encoded only once.
    Optional,
}

/// One keyspace of a node, as the event loop sees it: the operations of a
/// [`replica::protocol::Node`] that do not depend on its conflict resolution [`Policy`].
pub trait Keyspace {
    /// Returns the node's configuration.
    fn config(&self) -> &Config;

    /// Applies a signal. [`Signal::Save`] and [`Signal::Stop`] concern only the event loop, and
    /// have no effect here.
    fn handle_signal(&mut self, signal: Signal, now: Now);

    /// Returns when the next timer is due, on the clock of [`Now::elapsed_ms`].
    fn deadline(&self) -> Option<u64>;

    /// Runs the timers that are due.
    fn handle_timeout(&mut self, now: Now);

    /// Returns the state of the partition that is furthest from serving requests.
    ///
    /// A node without partitions counts as up. A partition that is switching to new replicas is
    /// ignored, because it delays requests only briefly.
    fn state(&self) -> State;

    /// Returns whether a peer still waits for a reply from this node, which is leaving.
    fn is_awaited(&self) -> bool;

    /// Returns how far the node has handed over its data, if it is leaving.
    fn departure(&self) -> Option<Departure>;

    /// Returns the number of keys that hold a value.
    fn key_count(&self) -> usize;

    /// Returns the number of keys whose changes have not been passed to the store yet.
    fn unsaved_keys(&self) -> usize {
        0
    }

    /// Describes the requests that flow control has not started yet. Only for this crate.
    #[doc(hidden)]
    fn pressure(&self, now: Now) -> Pressure {
        let _ = now;
        Pressure::default()
    }

    /// Stops delaying messages for a timer, because the event loop is about to end. Only for this
    /// crate.
    #[doc(hidden)]
    fn handle_stopping(&mut self) {}

    /// Returns the sum of the partitions' counters.
    fn counters(&self) -> Counters;

    /// Returns the nodes whose clocks are too far ahead, and by how many milliseconds.
    fn clocks_ahead(&self) -> BTreeMap<NodeId, u64>;

    /// Returns how far the node's clock is behind, if it rejects writes for that reason.
    fn clock_behind_ms(&self) -> Option<u64> {
        None
    }

    /// Returns the current layout. The default is `None`, which means that the layout is fixed.
    fn layout(&self) -> Option<&Arc<Layout>> {
        None
    }

    /// Returns the progress of a layout change. See [`replica::protocol::Node::layout_status`].
    fn layout_status(&self, now: Now) -> Option<LayoutStatus> {
        let _ = now;
        None
    }

    /// Starts to apply a plan, if the keyspace has a layout. See
    /// [`replica::protocol::Node::handle_plan`].
    fn handle_plan(&mut self, id: RequestId, plan: Plan, now: Now) {
        let _ = (id, plan, now);
    }

    /// Removes and returns the results of the plans that were passed to
    /// [`handle_plan`](Self::handle_plan). See [`replica::protocol::Node::take_applied`].
    fn take_applied(&mut self) -> Vec<(RequestId, Result<u32, ApplyError>)> {
        Vec::new()
    }
}

impl<P: Policy> Keyspace for Node<P> {
    fn config(&self) -> &Config {
        self.config()
    }

    fn handle_signal(&mut self, signal: Signal, now: Now) {
        match signal {
            Signal::Reachable(node, is_reachable) => self.handle_reachable(node, is_reachable, now),
            Signal::Suspected(node, is_suspected) => self.handle_suspected(node, is_suspected),
            Signal::AcceptLoss => self.handle_accept_loss(now),
            Signal::RaiseHorizon(horizon) => self.handle_horizon(horizon, now),
            Signal::Leave => self.handle_leave(),
            Signal::GossipPeer(node, is_peer) => self.handle_gossip_peer(node, is_peer),
            Signal::Receiving(from) => self.handle_receiving(from, now),
            Signal::SweepRank(rank) => self.set_sweep_rank(rank),
            Signal::Save | Signal::Stop => {}
        }
    }

    fn deadline(&self) -> Option<u64> {
        self.deadline()
    }

    fn handle_timeout(&mut self, now: Now) {
        self.handle_timeout(now);
    }

    fn state(&self) -> State {
        worst(self.partitions().map(|(_, partition)| partition.state()))
    }

    fn is_awaited(&self) -> bool {
        self.is_awaited()
    }

    fn departure(&self) -> Option<Departure> {
        self.departure()
    }

    fn key_count(&self) -> usize {
        let replicas = self.partitions().map(|(_, partition)| partition.replica());
        replicas
            .map(|replica| replica.map().entry_count() - replica.tombstone_count())
            .sum()
    }

    fn unsaved_keys(&self) -> usize {
        self.unsaved_keys()
    }

    #[doc(hidden)]
    fn pressure(&self, now: Now) -> Pressure {
        self.pressure(now)
    }

    #[doc(hidden)]
    fn handle_stopping(&mut self) {
        self.collect_pushes(false);
    }

    fn counters(&self) -> Counters {
        let counters = self
            .all_partitions()
            .map(|(_, partition)| partition.counters());
        counters.fold(Counters::default(), Counters::plus)
    }

    fn clocks_ahead(&self) -> BTreeMap<NodeId, u64> {
        self.partitions()
            .flat_map(|(_, partition)| partition.clocks_ahead())
            .collect()
    }

    fn clock_behind_ms(&self) -> Option<u64> {
        self.partitions()
            .find_map(|(_, partition)| partition.clock_behind_ms())
    }

    fn layout(&self) -> Option<&Arc<Layout>> {
        self.layout()
    }

    fn layout_status(&self, now: Now) -> Option<LayoutStatus> {
        self.layout_status(now)
    }

    fn handle_plan(&mut self, id: RequestId, plan: Plan, now: Now) {
        self.handle_plan(id, plan, now);
    }

    fn take_applied(&mut self) -> Vec<(RequestId, Result<u32, ApplyError>)> {
        self.take_applied()
    }
}

/// Returns the keyspace that manages the layout.
pub(super) fn leader(machine: &impl Machine) -> &dyn Keyspace {
    let first = machine.keyspaces().next();
    first.expect("a machine has a keyspace")
}

pub(super) fn leader_mut(machine: &mut impl Machine) -> &mut dyn Keyspace {
    let first = machine.keyspaces_mut().next();
    first.expect("a machine has a keyspace")
}

/// Returns the state that is furthest from serving.
pub(super) fn worst(states: impl Iterator<Item = State>) -> State {
    let severity = |state: &State| match state {
        State::Up => 0,
        State::Returning => 1,
        State::Recovering => 2,
        _ => 3,
    };
    let lasting = states.filter(|state| *state != State::Entering);
    lasting.max_by_key(severity).unwrap_or(State::Up)
}

/// Stops every partition of `node` because a commit to its store failed.
///
/// `unsent` holds the messages that were waiting for that commit. If one of them is a reply to a
/// forwarded request, the node sends an error instead.
pub fn fail<P: Policy>(
    node: &mut Node<P>,
    error: &StorageError,
    unsent: Vec<(NodeId, MessageOf<P>)>,
) {
    let send = |(to, message)| NodeOutput::Send { to, message };
    let mut dropped: Vec<_> = unsent.into_iter().map(send).collect();
    // `Node::partitions` omits those that the node copies or hands over.
    for partition in node.placement().partitions().chain([PartitionId::LAYOUT]) {
        node.handle_storage_failure(partition, error, std::mem::take(&mut dropped));
    }
}
