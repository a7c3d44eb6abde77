//! A node: its partitions, and requests for keys that others own.

mod behind;
mod forwarding;
mod layouts;
mod leaving;
mod serving;
mod starting;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use crdt::Cell;
use serde::{Deserialize, Serialize};

use crate::storage::{StorageError, WriteBatch};
use crate::{
    Config, Envelope, Lww, NodeId, Now, Outcome, Output, Partition, PartitionId, Placement, Policy,
    Request, RequestError, RequestId, StandIn,
};
pub use behind::Requester;
use forwarding::Forwards;
pub use layouts::{LayoutMessage, Start};
use serving::{Asked, Serving};

type Answer<P> = Result<Outcome<<P as Policy>::Cell>, RequestError>;

/// The state machine of one node in a partitioned store.
///
/// A `Node` holds a [`Partition`] for each partition that it replicates, and forwards requests for
/// all other keys. It only routes between partitions and has no durable state of its own. A driver
/// that runs each partition on its own thread can drive the partitions directly instead.
///
/// Inputs, outputs and the rules for drivers are the same as for [`Partition`].
///
/// # Forwarding
///
/// The node forwards a request to the first reachable replica of the key, in order of preference.
/// If no reply arrives, the next step depends on the request:
///
/// - A read goes to the next replica.
/// - A write without an idempotency key is retransmitted to the same replica with the same request
///   number. The replica executes the write once and repeats its reply. If the replica never
///   replies, or has restarted and lost the reply, the write fails with an error that reports the
///   outcome as unknown.
/// - A write with an idempotency key ([`Request::named`]) goes to the next replica as a retry.
///   So does a write at [`Level::Sloppy`](crate::Level::Sloppy).
///
/// To stop a node without leaving the outcome of forwarded writes unknown, call
/// [`handle_leave`](Self::handle_leave) first.
pub struct Node<P: Policy = Lww> {
    config: Config,
    placement: Placement,
    partitions: BTreeMap<PartitionId, Partition<P>>,
    forwards: Forwards<P>,
    serving: Serving<P>,
    stand_in: StandIn<P>,
    /// Whose request each request at a partition is.
    origins: BTreeMap<RequestId, Origin>,
    next_request: u64,
    /// Once the node leaves: who may still await an answer of it.
    awaited_by: Option<BTreeSet<NodeId>>,
    outputs: Vec<NodeOutput<P>>,
    /// Empty between calls, with room for what a partition has to say.
    taken: Vec<Output<P::Cell>>,
}

/// Where the answer to a request goes.
#[derive(Debug, Clone, Copy)]
enum Origin {
    Client(RequestId),
    Peer(Asked),
}

/// A message between two [`Node`]s: either replication traffic for one partition, or part of
/// request forwarding.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(bound(
    serialize = "C: Cell + Serialize, W: Serialize",
    deserialize = "C: Cell + serde::de::DeserializeOwned, W: serde::de::DeserializeOwned"
))]
#[non_exhaustive]
pub enum NodeMessage<C, W> {
    /// A replication message between two replicas of a partition.
    Partition {
        /// The partition that the message belongs to.
        partition: PartitionId,
        /// The replication message and its header.
        envelope: Envelope<C>,
    },
    /// A forwarded client request. The receiver is a replica of the key, and the sender is not.
    Forward {
        /// The request number, assigned by the forwarding node.
        number: u64,
        /// The boot ID of the forwarding node. Request numbers are unique within one boot ID.
        asker: u64,
        /// The receiver's epoch, if the forwarding node knows it. The receiver executes a write
        /// only in this epoch. See [`NodeMessage::Life`].
        life: Option<u64>,
        /// The client's request, with its timeout set to the time that remains.
        request: Request<W>,
    },
    /// Rejects a forwarded write that did not carry the replica's current epoch.
    ///
    /// The epoch changes when the replica or the forwarding node restarts. The replica has not
    /// executed the write in the current epoch, and cannot tell whether it did so in an earlier
    /// one.
    #[doc(alias = "epoch")]
    Life {
        /// The number that the forwarding node assigned to the rejected request.
        number: u64,
        /// The replica's current epoch.
        life: u64,
    },
    /// The reply to a [`NodeMessage::Forward`].
    Answer {
        /// The number that the forwarding node assigned to the request.
        number: u64,
        /// The result of the forwarded request.
        result: Result<Outcome<C>, RequestError>,
    },
    /// Announces that the sender is about to shut down. The receiver should forward new requests to
    /// other replicas.
    Leaving,
    /// The reply to [`NodeMessage::Leaving`]: the sender is no longer waiting for any reply from
    /// the node that is shutting down.
    Farewell,
    /// A replication message between nodes that manage a [layout](crate::layout).
    ///
    /// This variant and all later ones are sent only once
    /// [all nodes are upgraded](Node::handle_upgraded).
    Replication {
        /// The partition that the message belongs to.
        partition: PartitionId,
        /// What the receiver must check before it reads the envelope.
        header: Header,
        /// The replication message.
        envelope: Envelope<C>,
    },
    /// A message with which the nodes agree on the layout, spread it, and report their progress.
    Layout(Box<LayoutMessage>),
}

/// The header of a [`NodeMessage::Replication`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Header {
    /// The layout version in which the partition's replicas or quorums last changed. A replica
    /// ignores the messages of other epochs.
    pub epoch: u32,
}

impl<C, W> NodeMessage<C, W> {
    /// Returns the partition and the envelope, if this is a message between replicas of keys.
    pub const fn envelope(&self) -> Option<(PartitionId, &Envelope<C>)> {
        match self {
            Self::Partition {
                partition,
                envelope,
            }
            | Self::Replication {
                partition,
                envelope,
                ..
            } => Some((*partition, envelope)),
            _ => None,
        }
    }

    /// Returns whether only an [upgraded](Node::handle_upgraded) cluster uses this message.
    pub const fn needs_upgrade(&self) -> bool {
        match self {
            Self::Partition { envelope, .. } => envelope.message.needs_upgrade(),
            Self::Replication { .. } | Self::Layout(_) => true,
            _ => false,
        }
    }
}

/// The [`NodeMessage`] type of a store with the policy `P`.
pub type MessageOf<P> = NodeMessage<<P as Policy>::Cell, <P as Policy>::Write>;

/// A message or a client reply that the driver must send on behalf of a [`Node`].
#[derive(Debug)]
pub enum NodeOutput<P: Policy> {
    /// A message to send to a peer.
    Send {
        /// The destination node.
        to: NodeId,
        /// The message to send.
        message: MessageOf<P>,
    },
    /// A reply to send to a client.
    Reply {
        /// The ID that the driver passed to [`Node::handle_request`].
        request: RequestId,
        /// The result of the request.
        result: Result<Outcome<P::Cell>, RequestError>,
    },
}

/// The pending work of a [`Node`]. The driver commits `persist` first, and then sends `outputs`.
#[derive(Debug)]
#[must_use = "outputs are lost unless they are released, and must not be released before they are durable"]
pub struct NodeReady<P: Policy> {
    /// The state changes of each partition. All of them must be durable before the driver sends any
    /// of the outputs.
    pub persist: Vec<(PartitionId, WriteBatch)>,
    /// The messages to peers and the replies to clients, in the order in which to send them.
    pub outputs: Vec<NodeOutput<P>>,
}

impl<P: Policy> Node<P> {
    /// Returns the configuration that this node was started with.
    pub const fn config(&self) -> &Config {
        &self.config
    }

    /// Returns the mapping from keys to partitions and from partitions to replicas.
    pub const fn placement(&self) -> Placement {
        self.placement
    }

    /// Returns the state machine of `partition`, or `None` if this node is not one of its replicas.
    pub fn partition(&self, partition: PartitionId) -> Option<&Partition<P>> {
        self.partitions.get(&partition)
    }

    /// Returns the state machine of the partition that `key` belongs to, or `None` if this node is not
    /// a replica of the key.
    pub fn partition_for(&self, key: &[u8]) -> Option<&Partition<P>> {
        self.partition(self.placement.partition_of(key))
    }

    /// Returns the hints that this node keeps for partitions that it does not replicate.
    pub const fn stand_in(&self) -> &StandIn<P> {
        &self.stand_in
    }

    /// Iterates over the partitions that this node replicates, in ascending order of ID.
    pub fn partitions(&self) -> impl Iterator<Item = (PartitionId, &Partition<P>)> + '_ {
        self.partitions
            .iter()
            .map(|(id, partition)| (*id, partition))
    }

    /// Returns the number of times this node retransmitted a forwarded request because no reply
    /// arrived in time.
    ///
    /// Each partition counts its own retransmissions in
    /// [`Counters::messages_sent_again`](crate::Counters::messages_sent_again).
    pub const fn forwards_sent_again(&self) -> u64 {
        self.forwards.sent_again()
    }

    /// Returns the time at which the driver must next call
    /// [`handle_timeout`](Self::handle_timeout), on the `Now::elapsed_ms` clock.
    pub fn deadline(&self) -> Option<u64> {
        let partitions = self.partitions.values().filter_map(Partition::deadline);
        let others = [self.forwards.next_due(), self.stand_in.deadline()];
        partitions.chain(others.into_iter().flatten()).min()
    }

    /// Takes the pending state changes and outputs of all partitions. The driver must make the
    /// changes durable before it sends the outputs.
    pub fn take_ready(&mut self) -> NodeReady<P> {
        let (mut persist, mut outputs) = (Vec::new(), Vec::new());
        self.take_batches(&mut persist);
        self.take_outputs(&mut outputs);
        NodeReady { persist, outputs }
    }

    /// Moves each partition's pending state changes to the end of `persist`, so that a driver can
    /// reuse one buffer. See [`Partition::take_batch`].
    pub fn take_batches(&mut self, persist: &mut Vec<(PartitionId, WriteBatch)>) {
        for (id, partition) in &mut self.partitions {
            let batch = partition.take_batch();
            persist.extend(batch.map(|batch| (*id, batch)));
        }
    }

    /// Moves the pending outputs to the end of `outputs`, so that a driver can reuse one buffer.
    ///
    /// The driver may send the outputs once the changes from [`take_batches`](Self::take_batches)
    /// are durable.
    pub fn take_outputs(&mut self, outputs: &mut Vec<NodeOutput<P>>) {
        outputs.append(&mut self.outputs);
        let mut taken = std::mem::take(&mut self.taken);
        let mut answers = Vec::new();
        for (id, partition) in &mut self.partitions {
            partition.take_outputs(&mut taken);
            for output in taken.drain(..) {
                match output {
                    Output::Send { to, envelope } => {
                        let partition = *id;
                        let message = NodeMessage::Partition {
                            partition,
                            envelope,
                        };
                        outputs.push(NodeOutput::Send { to, message });
                    }
                    Output::Reply { request, result } => answers.push((request, result)),
                }
            }
        }
        self.taken = taken;
        for (to, partition, envelope) in self.stand_in.take_outputs() {
            let message = NodeMessage::Partition {
                partition,
                envelope,
            };
            outputs.push(NodeOutput::Send { to, message });
        }
        for (request, result) in answers {
            self.answer(request, result);
        }
        outputs.append(&mut self.outputs);
        let farewells = self.forwards.take_farewells().into_iter();
        outputs.extend(farewells.map(|to| NodeOutput::Send {
            to,
            message: NodeMessage::Farewell,
        }));
    }

    /// Turns the tracking of changed keys on or off in every partition. See
    /// [`Partition::watch_changes`].
    pub fn watch_changes(&mut self, is_watched: bool) {
        for partition in self.partitions.values_mut() {
            partition.watch_changes(is_watched);
        }
    }

    /// Takes the keys that have changed since the previous call. See [`Partition::take_changed`].
    ///
    /// A partition that does not serve requests keeps its changed keys until it serves again.
    pub fn take_changed(&mut self) -> Vec<bytes::Bytes> {
        let partitions = self.partitions.values_mut();
        let serving = partitions.filter(|partition| partition.state() == crate::State::Up);
        serving.flat_map(Partition::take_changed).collect()
    }

    /// Starts a client request, and forwards it if this node is not a replica of the key. The
    /// result arrives as a [`NodeOutput::Reply`] with the same `id`.
    pub fn handle_request(&mut self, id: RequestId, request: Request<P::Write>, now: Now) {
        let partition = self.placement.partition_of(request.command.key());
        if self.partitions.contains_key(&partition) {
            return self.ask_partition(partition, Origin::Client(id), request, now);
        }
        let owners = self.placement.owners(partition);
        let sent = self
            .forwards
            .start(id, partition, owners, request, &self.config, now);
        self.send_forward(sent);
    }

    /// Processes a message that the driver received from the peer `from`.
    pub fn handle_message(&mut self, from: NodeId, message: MessageOf<P>, now: Now) {
        self.handle_message_refusing(from, message, None, now);
    }

    /// Processes a message from the peer `from`, and optionally rejects new forwarded writes.
    ///
    /// Use this instead of [`handle_message`](Self::handle_message) if the driver sometimes cannot
    /// accept writes, for example when the disk is full ([`RequestError::NoRoom`]). If `refusal` is
    /// set and the message is a forwarded write that this node has not seen before, the node
    /// replies with that error. Retransmissions of the write get the same error.
    ///
    /// The driver MUST NOT reject a forwarded write itself. This node may already have executed the
    /// write, and after a rejection the forwarding node would send it to another replica.
    pub fn handle_message_refusing(
        &mut self,
        from: NodeId,
        message: MessageOf<P>,
        refusal: Option<RequestError>,
        now: Now,
    ) {
        match message {
            NodeMessage::Partition {
                partition,
                envelope,
            } => match self.partitions.get_mut(&partition) {
                Some(partition) => partition.handle_message(from, envelope, now),
                None => self.stand_in.handle_message(from, envelope, now),
            },
            NodeMessage::Forward {
                number,
                asker,
                life,
                request,
            } => self.serve((from, asker, number), life, request, refusal, now),
            NodeMessage::Life { number, life } => {
                let next = self.forwards.note_life(from, number, life, now);
                self.send_forward(next);
            }
            NodeMessage::Answer { number, result } => {
                let next = self.forwards.note_answer(from, number, result, now);
                self.send_forward(next);
            }
            NodeMessage::Leaving => self.forwards.note_leaving(from),
            NodeMessage::Farewell => self.note_farewell(from),
            NodeMessage::Replication { .. } | NodeMessage::Layout(_) => {}
        }
    }

    /// Runs the timers that are due in each partition and for forwarded requests.
    ///
    /// Call this at the time that [`deadline`](Self::deadline) returns.
    pub fn handle_timeout(&mut self, now: Now) {
        for partition in self.partitions.values_mut() {
            if partition
                .deadline()
                .is_some_and(|due| due <= now.elapsed_ms)
            {
                partition.handle_timeout(now);
            }
        }
        self.stand_in.handle_timeout(now);
        for next in self.forwards.expire(now) {
            self.send_forward(Some(next));
        }
    }

    /// Reports that the peer `node` has become reachable or unreachable.
    ///
    /// The report is a hint for routing requests: a wrong report cannot violate safety.
    pub fn handle_reachable(&mut self, node: NodeId, reachable: bool, now: Now) {
        self.forwards.set_reachable(node, reachable);
        if !reachable {
            self.note_farewell(node);
        }
        for partition in self.partitions.values_mut() {
            partition.handle_reachable(node, reachable, now);
        }
    }

    /// Reports that a failure detector has started or stopped suspecting the connected peer `node`.
    /// See [`liveness`](crate::liveness).
    ///
    /// Forwarded requests and replica queries avoid a suspected peer when another replica can serve
    /// them. Suspicion never causes a request to fail. It is tracked separately from the
    /// reachability that [`handle_reachable`](Self::handle_reachable) reports.
    pub fn handle_suspected(&mut self, node: NodeId, suspected: bool) {
        self.forwards.set_suspected(node, suspected);
        for partition in self.partitions.values_mut() {
            partition.handle_suspected(node, suspected);
        }
    }

    /// Lets every recovering partition finish recovery from fewer replicas than normal, at the risk
    /// of losing acknowledged writes.
    ///
    /// Call this only on an explicit operator command. See [`Partition::handle_accept_loss`].
    #[doc(alias = "force recovery")]
    pub fn handle_accept_loss(&mut self, now: Now) {
        for partition in self.partitions.values_mut() {
            partition.handle_accept_loss(now);
        }
    }

    /// Raises the garbage-collection watermark (the *horizon*) of every partition on this node. See
    /// [`Partition::handle_horizon`].
    #[doc(alias = "watermark")]
    pub fn handle_horizon(&mut self, horizon: crdt::Timestamp, now: Now) {
        for partition in self.partitions.values_mut() {
            partition.handle_horizon(horizon, now);
        }
    }

    /// Reports to all partitions that no node runs version 0.1.0. See
    /// [`Partition::handle_upgraded`].
    pub fn handle_upgraded(&mut self) {
        for partition in self.partitions.values_mut() {
            partition.handle_upgraded();
        }
    }

    /// Returns whether any partition knows that [all nodes are upgraded](Self::handle_upgraded).
    pub fn is_upgraded(&self) -> bool {
        self.partitions.values().any(Partition::is_upgraded)
    }

    /// Stops `partition` because the driver could not commit its last batch. The other partitions
    /// keep running.
    ///
    /// The driver must not send any of the outputs that came with the failed batch. Pass them as
    /// `dropped`, and the node replaces the replies among them with errors. See
    /// [`Partition::handle_storage_failure`].
    pub fn handle_storage_failure(
        &mut self,
        partition: PartitionId,
        error: &StorageError,
        dropped: Vec<NodeOutput<P>>,
    ) {
        if let Some(failed) = self.partitions.get_mut(&partition) {
            failed.handle_storage_failure(error, &[]);
        }
        let node = self.config.node;
        let cause = error.to_string();
        let failed = || {
            let cause = cause.clone();
            Err(RequestError::StorageFailed { node, cause })
        };
        for output in dropped {
            match output {
                NodeOutput::Reply { request, .. } => {
                    let result = failed();
                    self.outputs.push(NodeOutput::Reply { request, result });
                }
                // What was kept for those who ask again has never been durable either.
                NodeOutput::Send {
                    to,
                    message: NodeMessage::Answer { number, .. },
                } => {
                    let result = failed();
                    self.serving.replace_served(to, number, &result);
                    let message = NodeMessage::Answer { number, result };
                    self.outputs.push(NodeOutput::Send { to, message });
                }
                NodeOutput::Send { .. } => {}
            }
        }
    }

    fn ask_partition(
        &mut self,
        partition: PartitionId,
        origin: Origin,
        request: Request<P::Write>,
        now: Now,
    ) {
        self.next_request += 1;
        let id = RequestId(self.next_request);
        self.origins.insert(id, origin);
        if let Some(partition) = self.partitions.get_mut(&partition) {
            partition.handle_request(id, request, now);
        }
    }

    fn answer(&mut self, id: RequestId, result: Answer<P>) {
        match self.origins.remove(&id) {
            Some(Origin::Client(request)) => {
                self.outputs.push(NodeOutput::Reply { request, result });
            }
            Some(Origin::Peer(asked)) => self.answer_peer(asked, result),
            None => {}
        }
    }

    fn send_forward(&mut self, next: Option<forwarding::Next<P>>) {
        match next {
            Some(forwarding::Next::Send { to, message }) => {
                self.outputs.push(NodeOutput::Send { to, message });
            }
            Some(forwarding::Next::Reply { request, result }) => {
                self.outputs.push(NodeOutput::Reply { request, result });
            }
            None => {}
        }
    }
}

impl<P: Policy> fmt::Debug for Node<P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Node")
            .field("node", &self.config.node)
            .field("partitions", &self.partitions)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
