//! The state machine that an actor runs.

use replica::{
    Config, NodeId, NodeOutput, Now, PartitionId, Policy, RequestError, RequestId, State,
    StorageError, WriteBatch,
};
use std::collections::BTreeMap;

use super::{Admission, Signal};
use crate::disk::Space;

/// The changes of several partitions, to be committed in one transaction.
pub type Batches = Vec<(Space, PartitionId, WriteBatch)>;

/// A resource that a request holds, such as a share of a memory budget. Dropping it releases it.
pub type Permit = Box<dyn Send>;

/// One or two [`replica::Node`]s that share a store and a transport.
///
/// A machine performs no I/O. It routes requests and messages to its keyspaces, and converts their
/// outputs. The [`Actor`](super::Actor) makes its changes durable before it releases its outputs.
pub trait Machine: Send + Sync + Sized + 'static {
    /// A client request.
    type Request: Send;
    /// The result of a successful request.
    type Reply: Send;
    /// The destination of a reply, such as the sending half of a channel.
    type Client: Send;
    /// A message between two nodes.
    type Message: Send;

    /// Iterates over the keyspaces. There MUST be at least one.
    fn keyspaces(&self) -> impl Iterator<Item = &dyn Keyspace>;

    /// Iterates mutably over the keyspaces.
    fn keyspaces_mut(&mut self) -> impl Iterator<Item = &mut dyn Keyspace>;

    /// Passes a request to its keyspace through [`Admission::request`].
    ///
    /// # Errors
    /// The error of [`Admission::request`]. The actor sends it to the client.
    fn handle_request(
        &mut self,
        id: RequestId,
        request: Self::Request,
        admission: Admission,
    ) -> Result<(), RequestError>;

    /// Passes a message to its keyspace through [`Admission::message`].
    fn handle_message(&mut self, from: NodeId, message: Self::Message, admission: Admission);

    /// Appends the pending messages and replies to `outputs`.
    fn take_outputs(&mut self, outputs: &mut Vec<Output<Self>>);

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
    /// The actor holds a returned permit for as long as the disk is behind. That slows down the
    /// clients that write the most.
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

/// A message or a reply that the actor releases once the preceding changes are durable.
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
    /// Any changes, or none. The store syncs at an interval that has not ended yet, and a key that is
    /// taken later is encoded only once.
    Optional,
}

/// The operations of a [`replica::Node`] that do not depend on its policy.
pub trait Keyspace {
    /// Returns the node's configuration.
    fn config(&self) -> &Config;

    /// Applies a signal. Signals that concern only the actor have no effect.
    fn handle_signal(&mut self, signal: Signal, now: Now);

    /// Returns when the next timer is due.
    fn deadline(&self) -> Option<u64>;

    /// Runs the timers that are due.
    fn handle_timeout(&mut self, now: Now);

    /// Returns the worst state of the node's partitions.
    fn state(&self) -> State;

    /// Returns whether a peer still waits for a reply from this node, which is leaving.
    fn is_awaited(&self) -> bool;

    /// Returns the number of keys that hold a value.
    fn key_count(&self) -> usize;

    /// Returns the sum of the partitions' counters.
    fn counters(&self) -> replica::Counters;

    /// Returns the nodes whose clocks are too far ahead, and their leads in milliseconds.
    fn clocks_ahead(&self) -> BTreeMap<NodeId, u64>;
}

impl<P: Policy> Keyspace for replica::Node<P> {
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
            Signal::Upgraded => self.handle_upgraded(),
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

    fn key_count(&self) -> usize {
        let replicas = self.partitions().map(|(_, partition)| partition.replica());
        replicas
            .map(|replica| replica.map().entry_count() - replica.tombstone_count())
            .sum()
    }

    fn counters(&self) -> replica::Counters {
        let counters = self.partitions().map(|(_, partition)| partition.counters());
        counters.fold(replica::Counters::default(), replica::Counters::plus)
    }

    fn clocks_ahead(&self) -> BTreeMap<NodeId, u64> {
        self.partitions()
            .flat_map(|(_, partition)| partition.clocks_ahead())
            .collect()
    }
}

/// Returns the state that is furthest from serving.
pub(super) fn worst(states: impl Iterator<Item = State>) -> State {
    let severity = |state: &State| match state {
        State::Up => 0,
        State::Returning => 1,
        State::Recovering => 2,
        _ => 3,
    };
    states.max_by_key(severity).unwrap_or(State::Up)
}

/// Stops every partition of `node` because a commit failed. The node replaces its replies to
/// forwarded requests in `unsent` with errors.
pub fn fail<P: Policy>(
    node: &mut replica::Node<P>,
    error: &StorageError,
    unsent: Vec<(NodeId, replica::MessageOf<P>)>,
) {
    let send = |(to, message)| NodeOutput::Send { to, message };
    let mut dropped: Vec<_> = unsent.into_iter().map(send).collect();
    let partitions: Vec<PartitionId> = node.partitions().map(|(id, _)| id).collect();
    for partition in partitions {
        node.handle_storage_failure(partition, error, std::mem::take(&mut dropped));
    }
}
