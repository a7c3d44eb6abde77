//! A node: its partitions, and requests for keys that others own.

mod admission;
mod batching;
mod behind;
pub(crate) mod copy_pace;
mod departure;
mod failure;
mod fetch_window;
mod flow;
mod forwarding;
mod history;
mod layouts;
mod leaving;
mod message;
mod outbox;
pub(crate) mod replication;
mod routing;
mod serving;
mod starting;

use foldhash::fast::FixedState;
use hashbrown::HashMap;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use crate::api::{
    Config, Lww, NodeId, Outcome, PartitionId, Placement, Policy, Request, RequestError, RequestId,
};
use crate::protocol::{Now, Output, Partition, StandIn};
use crate::storage::WriteBatch;
pub use behind::Requester;
use departure::Leaver;
pub use departure::{Departure, Parting};
use fetch_window::FetchWindow;
use flow::{Charge, Flow, Queue};
pub use flow::{Patience, Pressure, Signal, Size};
use forwarding::Forwards;
pub use history::HistoryMessage;
pub(crate) use history::Source;
use history::{Baselines, Histories};
use layouts::Layouts;
pub use message::{Header, MessageOf, NodeMessage};
use outbox::Outbox;
use routing::Waiting;
use serving::{Asked, Serving};
pub use starting::Start;

/// The capacity of the output buffer that is kept between calls.
const KEPT_OUTPUTS: usize = 1 << 12;

type Answer<P> = Result<Outcome<<P as Policy>::Cell>, RequestError>;

/// The state machine of one node in a partitioned store.
///
/// A `Node` holds a [`Partition`] for each partition that it replicates, and forwards requests for
/// all other keys. If it was started with [`open`](Self::open), it also manages the
/// [layout](crate::layout), which assigns the partitions to the nodes.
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
///   So does a write at [`Level::Sloppy`](crate::api::Level::Sloppy).
///
/// # Flow control
///
/// A node limits the bytes in flight to each peer, and the requests that wait for peers, to what
/// was acknowledged recently. A further request waits inside the node without any effect, for up to
/// two thirds of its timeout, and then fails with [`RequestError::Deadline`]. The requests for one
/// key start in order. See also [`NodeMessage::follows_large_messages`].
///
/// # Shutdown
///
/// To stop a node without leaving the outcome of forwarded writes unknown, call
/// [`handle_leave`](Self::handle_leave) first.
#[expect(
    clippy::struct_excessive_bools,
    reason = "the settings are independent"
)]
pub struct Node<P: Policy = Lww> {
    config: Config,
    placement: Placement,
    partitions: BTreeMap<PartitionId, Partition<P>>,
    forwards: Forwards<P>,
    serving: Serving<P>,
    stand_in: StandIn<P>,
    histories: Histories,
    baselines: Baselines,
    window: FetchWindow,
    flow: Flow,
    queue: Queue,
    outbox: Outbox<P>,
    /// The stand-in's messages to other nodes.
    hints: Vec<NodeOutput<P>>,
    /// The origin of each request that a local partition coordinates, and the room that it holds.
    origins: HashMap<RequestId, (Origin, Option<Charge>), FixedState>,
    next_request: u64,
    /// During a graceful shutdown, the peers that may still wait for a reply from this node.
    awaited_by: Option<BTreeSet<NodeId>>,
    leaver: Option<Box<Leaver>>,
    outputs: Vec<NodeOutput<P>>,
    /// A buffer for the outputs of a partition. It is empty between calls.
    taken: Vec<Output<P::Cell>>,
    /// A buffer for the outputs that have yet to pass the links. It is empty between calls.
    produced: Vec<NodeOutput<P>>,
    /// `None` if the configuration determines the replicas for good.
    layouts: Option<Box<Layouts>>,
    /// The plans that were given to a node that manages no layout.
    unmanaged_plans: Vec<RequestId>,
    waiting: Waiting<P>,
    is_watched: bool,
    is_batching: bool,
    is_hedging: bool,
    is_encoded: bool,
    /// The time of the latest request, message or timeout.
    now: Now,
}

/// Where the answer to a request goes.
#[derive(Debug, Clone, Copy)]
enum Origin {
    Client(RequestId),
    Peer(Asked),
}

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
#[must_use = "outputs are lost unless they are released, and must not be released before they \
              are durable"]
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

    /// Returns the mapping from keys to partitions, and from partitions to their replicas in the
    /// cluster's initial layout. [`owners`](Self::owners) returns the current replicas.
    pub const fn placement(&self) -> Placement {
        self.placement
    }

    /// Returns the state machine of `partition`, or `None` if this node is not one of its replicas.
    pub fn partition(&self, partition: PartitionId) -> Option<&Partition<P>> {
        self.partitions.get(&partition).filter(|p| p.is_owner())
    }

    /// Returns the state machine of the partition that `key` belongs to, or `None` if this node is
    /// not a replica of the key.
    pub fn partition_for(&self, key: &[u8]) -> Option<&Partition<P>> {
        self.partition(self.placement.partition_of(key))
    }

    /// Returns this node's stand-in, which keeps sloppy-quorum writes (*hints*) for partitions that
    /// the node does not replicate.
    pub const fn stand_in(&self) -> &StandIn<P> {
        &self.stand_in
    }

    /// Iterates over the partitions that this node replicates, in ascending order of ID.
    pub fn partitions(&self) -> impl Iterator<Item = (PartitionId, &Partition<P>)> + '_ {
        self.partitions
            .iter()
            .filter(|(_, partition)| partition.is_owner())
            .map(|(id, partition)| (*id, partition))
    }

    /// Returns the number of times this node retransmitted a forwarded request because no reply
    /// arrived in time.
    ///
    /// The number excludes retransmitted messages between the replicas of a partition, which each
    /// partition counts in
    /// [`Counters::messages_sent_again`](crate::protocol::Counters::messages_sent_again).
    pub const fn forwards_sent_again(&self) -> u64 {
        self.forwards.sent_again()
    }

    /// Returns the time at which the driver must next call
    /// [`handle_timeout`](Self::handle_timeout), on the `Now::elapsed_ms` clock.
    pub fn deadline(&self) -> Option<u64> {
        let partitions = self.partitions.values().filter_map(Partition::deadline);
        let others = [
            self.forwards.next_due(),
            self.stand_in.deadline(),
            self.waiting.due_ms,
            self.queue.due_ms,
            self.flow.links.due_ms,
            self.outbox.due_ms,
            self.leaver.as_ref().map(|it| it.due_ms),
            self.agent().and_then(|agent| agent.deadline()),
            self.layouts
                .as_ref()
                .and_then(|layouts| layouts.pace.due_ms()),
        ];
        partitions.chain(others.into_iter().flatten()).min()
    }

    /// Returns the number of changed keys that [`take_batches`](Self::take_batches) would encode.
    pub fn unsaved_keys(&self) -> usize {
        self.partitions.values().map(Partition::unsaved_keys).sum()
    }

    /// Iterates over the keys whose changes [`take_batches`](Self::take_batches) would encode.
    #[doc(hidden)]
    pub fn changed_unsaved_keys(&self) -> impl Iterator<Item = &bytes::Bytes> {
        let partitions = self.partitions.values();
        partitions.flat_map(Partition::changed_unsaved_keys)
    }

    /// Takes the pending state changes and outputs of all partitions. The driver must make the
    /// changes durable before it sends the outputs. If the layout's batch fails, the driver MUST
    /// NOT commit the other batches; see [`open`](Self::open).
    pub fn take_ready(&mut self) -> NodeReady<P> {
        let mut persist = Vec::new();
        let mut outputs = Vec::new();
        self.take_batches(&mut persist);
        self.take_outputs(&mut outputs);
        NodeReady { persist, outputs }
    }

    /// Moves each partition's pending state changes to the end of `persist`, so that a driver can
    /// reuse one buffer. See [`Partition::take_batch`].
    pub fn take_batches(&mut self, persist: &mut Vec<(PartitionId, WriteBatch)>) {
        // The layout goes first: a partition in the current format without it means that it was lost.
        let layout = self.agent_mut().and_then(|agent| agent.take_batch());
        persist.extend(layout.map(|batch| (PartitionId::LAYOUT, batch)));
        let layouts = self.layouts.as_mut();
        let mut removals = layouts.map_or_else(BTreeMap::new, |l| std::mem::take(&mut l.removals));
        for (id, partition) in &mut self.partitions {
            let batch = WriteBatch::chain(removals.remove(id), partition.take_batch());
            persist.extend(batch.map(|batch| (*id, batch)));
        }
        persist.extend(removals);
    }

    /// Moves the pending outputs to the end of `outputs`, so that a driver can reuse one buffer.
    ///
    /// The driver may send the outputs once the changes from [`take_batches`](Self::take_batches)
    /// are durable.
    pub fn take_outputs(&mut self, outputs: &mut Vec<NodeOutput<P>>) {
        let first = outputs.len();
        let mut produced = std::mem::take(&mut self.produced);
        self.take_full_outputs(&mut produced);
        if !self.forwards.pins.is_empty() {
            for output in &produced {
                if let NodeOutput::Reply { request, .. } = output {
                    self.forwards.pins.remove(request);
                }
            }
        }
        if self.leaver.is_some() {
            produced.retain(|it| !departure::is_confirmation(it));
        }
        self.outbox.pause_ms = self.push_pause_ms();
        self.outbox.pass(
            &mut self.flow.links,
            &mut produced,
            self.now.elapsed_ms,
            outputs,
        );
        produced.shrink_to(KEPT_OUTPUTS);
        self.produced = produced;
        self.abbreviate(&mut outputs[first..]);
        self.abbreviate_gossip(outputs, first);
    }

    fn take_full_outputs(&mut self, outputs: &mut Vec<NodeOutput<P>>) {
        outputs.append(&mut self.outputs);
        self.admit_bulk_requests();
        self.take_replication(outputs);
        for to in self.forwards.take_farewells() {
            self.send(to, NodeMessage::Farewell);
        }
        outputs.append(&mut self.outputs);
    }

    /// Turns the tracking of changed keys on or off in every partition. See
    /// [`Partition::watch_changes`].
    pub fn watch_changes(&mut self, is_watched: bool) {
        self.is_watched = is_watched;
        for partition in self.partitions.values_mut() {
            partition.watch_changes(is_watched);
        }
    }

    /// Makes a write fail if its change cannot be encoded in the postcard format.
    ///
    /// A [durable](Config::durable) node always rejects such writes. Call this on a node that is
    /// not durable if its driver encodes messages with postcard. The node never checks the writes
    /// of a policy that sets [`IS_TRUSTED`](crate::api::Policy::IS_TRUSTED).
    pub fn require_encoding(&mut self) {
        self.is_encoded = true;
        self.partitions
            .values_mut()
            .for_each(Partition::require_encoding);
    }

    /// Turns hedged reads on or off in every partition. See [`Partition::hedge_reads`].
    pub fn hedge_reads(&mut self, is_hedging: bool) {
        self.is_hedging = is_hedging;
        for partition in self.partitions.values_mut() {
            partition.hedge_reads(is_hedging);
        }
    }

    /// Takes the keys that have changed since the previous call. See [`Partition::take_changed`].
    ///
    /// A partition that does not serve requests keeps its changed keys until it serves again.
    pub fn take_changed(&mut self) -> Vec<bytes::Bytes> {
        let partitions = self.partitions.values_mut();
        let serving =
            partitions.filter(|partition| partition.state() == crate::protocol::State::Up);
        serving.flat_map(Partition::take_changed).collect()
    }

    /// Starts a client request, and forwards it if this node is not a replica of the key. The
    /// result arrives as a [`NodeOutput::Reply`] with the same `id`.
    pub fn handle_request(&mut self, id: RequestId, request: Request<P::Write>, now: Now) {
        self.handle_delayed_request(id, request, (0, Patience::New), now);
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
        mut message: MessageOf<P>,
        refusal: Option<RequestError>,
        now: Now,
    ) {
        self.now = now;
        self.flow.links.note_message(from);
        if !self.expand(from, &mut message) {
            return;
        }
        match message {
            NodeMessage::Partition {
                partition,
                envelope,
            } => self.handle_replication(from, partition, Header::default(), envelope, now),
            NodeMessage::Replication {
                partition,
                header,
                envelope,
            } => self.handle_replication(from, partition, header, envelope, now),
            NodeMessage::Forward {
                number,
                asker,
                life,
                request,
            } => self.serve((from, asker, number), life, request, refusal, now),
            NodeMessage::AskLife { number, asker } => {
                let life = self.serving.epoch_for(from, asker);
                self.send(from, NodeMessage::Life { number, life });
            }
            NodeMessage::Life { number, life } => {
                let next = self
                    .forwards
                    .note_epoch(from, number, life, &mut self.flow, now);
                self.send_forward(next, now);
                self.release_any(now);
            }
            NodeMessage::Answer { number, result } => {
                let next = self
                    .forwards
                    .note_answer(from, number, result, &mut self.flow, now);
                self.send_forward(next, now);
                self.release_any(now);
                self.start_queued(now);
            }
            NodeMessage::Leaving => self.forwards.note_leaving(from),
            NodeMessage::Farewell => self.note_farewell(from),
            NodeMessage::Layout(message) => {
                self.with_agent(now, |agent| agent.handle_message(from, *message, now));
            }
            NodeMessage::History(message) => self.handle_history(from, *message),
            NodeMessage::Signal(signal) => self.handle_signal(from, signal, now),
            NodeMessage::Parting(parting) => self.handle_parting(from, parting, now),
        }
    }

    /// Runs the timers that are due in each partition and for forwarded requests.
    ///
    /// Call this at the time that [`deadline`](Self::deadline) returns.
    pub fn handle_timeout(&mut self, now: Now) {
        self.now = now;
        // The collected pushes go out with the next outputs.
        self.outbox.due_ms.take_if(|ms| *ms <= now.elapsed_ms);
        self.flow.links.handle_timeout(now.elapsed_ms);
        let unacknowledged = self.flow.links.unacknowledged(now.elapsed_ms);
        for partition in self.partitions.values_mut() {
            if now.has_reached(partition.deadline()) {
                partition.set_unacknowledged(&unacknowledged);
                partition.handle_timeout(now);
            }
        }
        self.stand_in.handle_timeout(now);
        for next in self.forwards.expire(&unacknowledged, &mut self.flow, now) {
            self.send_forward(Some(next), now);
        }
        self.handle_layout_timeout(now);
        self.take_stand_in_outputs(now);
        self.release_any(now);
        self.review_queue(now);
        self.advance_departure();
    }

    /// Reports that the peer `node` has become reachable or unreachable.
    ///
    /// The report is a hint for routing requests: a wrong report cannot violate safety.
    pub fn handle_reachable(&mut self, node: NodeId, reachable: bool, now: Now) {
        self.now = now;
        self.forwards.set_reachable(node, reachable);
        self.baselines.forget(node);
        if let Some(leaver) = &mut self.leaver {
            leaver.forget(node);
        }
        // A connection that opens or closes loses the messages in flight.
        self.flow.links.retain(&|peer| peer != node);
        self.outbox.retain(&|peer| peer != node);
        if reachable {
            self.flow.links.probe(node, now.elapsed_ms);
        }
        if !reachable {
            self.note_farewell(node);
            self.histories.forget(node);
        }
        for partition in self.partitions.values_mut() {
            partition.handle_reachable(node, reachable, now);
        }
        self.with_agent(now, |agent| agent.handle_reachable(node, reachable, now));
        self.release_any(now);
        self.start_queued(now);
    }

    /// Reports that a failure detector has started or stopped suspecting the connected peer `node`.
    /// See `liveness`.
    ///
    /// Forwarded requests and replica queries avoid a suspected peer when another replica can serve
    /// them. Suspicion never causes a request to fail. It is tracked separately from the
    /// reachability that [`handle_reachable`](Self::handle_reachable) reports.
    pub fn handle_suspected(&mut self, node: NodeId, suspected: bool) {
        self.forwards.set_suspected(node, suspected, &mut self.flow);
        for partition in self.partitions.values_mut() {
            partition.handle_suspected(node, suspected);
        }
    }

    /// Adds `node` to the [peers](crate::api::Gossip::peers) of a gossip node, or removes it. Does
    /// nothing without gossip.
    pub fn handle_gossip_peer(&mut self, node: NodeId, is_peer: bool) {
        for partition in self.partitions.values_mut() {
            partition.handle_gossip_peer(node, is_peer);
        }
        // A late message may have recreated the state of any former peer.
        let partition = self.partitions.values().next();
        if let Some(partition) = partition.filter(|_| !is_peer && self.config.gossip.is_some()) {
            self.flow.links.retain(&|peer| partition.has_peer(peer));
            self.outbox.retain(&|peer| partition.has_peer(peer));
            self.baselines.retain(|peer| partition.has_peer(peer));
            // A gossip node forwards nothing.
            self.forwards.forget_replicas();
        }
    }

    /// Tells a gossip node how many members sweep deleted keys before it does. By default it counts
    /// its peers with lower IDs, so that several nodes may sweep a key if they are not all linked.
    #[doc(hidden)]
    pub fn set_sweep_rank(&mut self, rank: u32) {
        for partition in self.partitions.values_mut() {
            partition.set_sweep_rank(rank);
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
        self.with_agent(now, |agent| agent.handle_accept_loss(now));
        self.release_any(now);
    }

    /// Raises the garbage-collection watermark (the *horizon*) of every partition on this node. See
    /// [`Partition::handle_horizon`].
    #[doc(alias = "watermark")]
    pub fn handle_horizon(&mut self, horizon: crdt::Timestamp, now: Now) {
        for partition in self.partitions.values_mut() {
            partition.handle_horizon(horizon, now);
        }
    }

    fn send(&mut self, to: NodeId, message: MessageOf<P>) {
        self.outputs.push(NodeOutput::Send { to, message });
    }

    /// Forgets a request that a partition has ended, and returns where its reply goes.
    fn end_request(&mut self, id: RequestId, is_success: bool) -> Option<Origin> {
        let (origin, charge) = self.origins.remove(&id)?;
        if let Some(charge) = charge {
            self.flow
                .windows
                .free(charge, is_success, self.now.elapsed_ms);
        }
        Some(origin)
    }

    fn reply_to(&mut self, origin: Origin, result: Answer<P>) {
        match origin {
            Origin::Client(request) => self.outputs.push(NodeOutput::Reply { request, result }),
            Origin::Peer(asked) => self.answer_peer(asked, result),
        }
    }

    fn send_forward(&mut self, next: Option<forwarding::Next<P>>, now: Now) {
        match next {
            Some(forwarding::Next::Send { to, message }) => self.send(to, message),
            Some(forwarding::Next::Reply { request, result }) => {
                self.outputs.push(NodeOutput::Reply { request, result });
            }
            Some(forwarding::Next::StartAgain { request, forwarded }) => {
                self.start_again(request, forwarded, now);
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
