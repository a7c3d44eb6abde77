//! Nodes that work in batches, as the runtime's event loop does, in virtual time.

use crdt::causal::Cell as _;
use replica::api::{PartitionId, RequestId};
use replica::protocol::{
    Departure, Message, MessageOf, Node, NodeOutput, Now, Partition, Start, State,
};
use replica::{Config, NodeId, Outcome, Policy, Request, RequestError};
use std::mem::{Discriminant, discriminant};

use crate::network::{Arrival, Frame, Link};
use crate::plan::TIMEOUT_MS;

/// The length prefix and the stamp of a frame.
const FRAME_BYTES: u64 = 13;

/// A request, and what has become of it.
pub(crate) struct Call {
    /// The node that took the request, the key's partition, and whether it is a write.
    pub(crate) subject: (NodeId, PartitionId, bool),
    pub(crate) started_ms: u64,
    pub(crate) ended: Option<(u64, Result<(), RequestError>)>,
    /// Whether the request is a read that has returned no value.
    pub(crate) found_nothing: bool,
}

impl Call {
    pub(crate) fn has_succeeded(&self) -> bool {
        matches!(self.ended, Some((_, Ok(()))))
    }
}

pub(crate) struct Machine<P: Policy> {
    pub(crate) node: Node<P>,
    pub(crate) link: Link<MessageOf<P>>,
    /// How long a batch with a change waits for the disk.
    pub(crate) commit_ms: u64,
    /// The machine handles no input and sends no output before this time.
    pub(crate) busy_until_ms: u64,
    is_connected: bool,
    messages: Vec<Arrival<MessageOf<P>>>,
    requests: Vec<(RequestId, Request<P::Write>)>,
    outputs: Vec<NodeOutput<P>>,
    due_ms: u64,
}

pub(crate) struct World<P: Policy> {
    pub(crate) now_ms: u64,
    pub(crate) machines: Vec<Machine<P>>,
    pub(crate) calls: Vec<Call>,
    /// The bytes sent, by the kind of message.
    traffic: Vec<(Kind<P>, String, u64)>,
    config: Config,
}

type Kind<P> = (
    Discriminant<MessageOf<P>>,
    Option<Discriminant<Message<<P as Policy>::Cell>>>,
);

impl<P: Policy> World<P> {
    /// Starts a new cluster, and lets its nodes meet.
    pub(crate) fn new(config: &Config, bytes_per_ms: u64, latency_ms: u64) -> Self {
        let mut world = Self {
            now_ms: 0,
            machines: Vec::new(),
            calls: Vec::new(),
            traffic: Vec::new(),
            config: config.clone(),
        };
        for id in world.ids() {
            world.machines.push(Machine {
                node: world.open(id, Start::Bootstrap),
                link: Link::new(bytes_per_ms, latency_ms),
                commit_ms: 0,
                busy_until_ms: 0,
                is_connected: true,
                messages: Vec::new(),
                requests: Vec::new(),
                outputs: Vec::new(),
                due_ms: 0,
            });
        }
        for id in world.ids() {
            world.set_connected(id, true);
        }
        world.run_for(1_000);
        world
    }

    pub(crate) fn ids(&self) -> impl Iterator<Item = NodeId> + use<P> {
        (1..=self.config.nodes).map(NodeId)
    }

    pub(crate) fn machine(&mut self, id: NodeId) -> &mut Machine<P> {
        &mut self.machines[id.0 as usize - 1]
    }

    /// Returns the replicas of `key`.
    pub(crate) fn replicas(&self, key: &[u8]) -> impl Iterator<Item = &Partition<P>> {
        let partition = self.config.placement().partition_of(key);
        let machines = self.machines.iter();
        machines.filter_map(move |machine| machine.node.partition(partition))
    }

    /// Returns the bytes that all links have carried.
    pub(crate) fn carried(&self) -> u64 {
        self.machines
            .iter()
            .map(|machine| machine.link.carried)
            .sum()
    }

    /// Returns whether all replicas serve and have seen the same writes.
    pub(crate) fn has_converged(&self) -> bool {
        self.config.placement().partitions().all(|id| {
            let machines = self.machines.iter();
            let replicas: Vec<_> = machines.filter_map(|it| it.node.partition(id)).collect();
            replicas.iter().all(|replica| {
                replica.state() == State::Up
                    && replica.replica().knowledge() == replicas[0].replica().knowledge()
            })
        })
    }

    /// Opens or closes all connections of a machine, and tells both ends.
    pub(crate) fn set_connected(&mut self, id: NodeId, is_connected: bool) {
        let now = self.now();
        self.machine(id).is_connected = is_connected;
        for other in self.ids().filter(|other| *other != id) {
            for (at, peer) in [(id, other), (other, id)] {
                let machine = self.machine(at);
                machine.link.close(|from| from == peer);
                machine.node.handle_reachable(peer, is_connected, now);
                machine.due_ms = 0;
            }
        }
    }

    /// Adds `distance_ms` to the latency between a machine and all others, in each direction.
    pub(crate) fn move_away(&mut self, id: NodeId, distance_ms: u64) {
        for other in self.ids().filter(|other| *other != id) {
            for (at, peer) in [(id, other), (other, id)] {
                self.machine(at).link.distances_ms.insert(peer, distance_ms);
            }
        }
    }

    /// Tells a node to leave, and returns how far it has handed over its data.
    pub(crate) fn leave(&mut self, id: NodeId) -> Departure {
        let machine = self.machine(id);
        machine.node.handle_leave();
        machine.due_ms = 0;
        machine.node.departure().expect("the node leaves")
    }

    /// Ends a node for good. Its messages in flight are lost.
    pub(crate) fn stop(&mut self, id: NodeId) {
        self.set_connected(id, false);
        self.machine(id).busy_until_ms = u64::MAX;
    }

    /// Restarts a node without its data.
    pub(crate) fn wipe(&mut self, id: NodeId) {
        self.set_connected(id, false);
        self.run_for(100);
        let node = self.open(id, Start::Recover);
        let machine = self.machine(id);
        machine.node = node;
        machine.messages.clear();
        machine.outputs.clear();
        self.set_connected(id, true);
    }

    /// Submits a request, and returns its index in `calls`.
    pub(crate) fn call(&mut self, node: NodeId, request: Request<P::Write>) -> usize {
        let index = self.calls.len();
        let partition = self.config.placement().partition_of(request.command.key());
        self.calls.push(Call {
            subject: (node, partition, request.command.is_write()),
            started_ms: self.now_ms,
            ended: None,
            found_nothing: false,
        });
        let id = RequestId(index as u64);
        self.machine(node).requests.push((id, request));
        index
    }

    pub(crate) fn run_for(&mut self, ms: u64) {
        for _ in 0..ms {
            self.tick();
        }
    }

    /// Runs one millisecond.
    pub(crate) fn tick(&mut self) {
        self.now_ms += 1;
        let now = self.now();
        for id in self.ids() {
            let machine = self.machine(id);
            machine.link.tick(now.elapsed_ms, &mut machine.messages);
            self.release(id);
            self.machine(id).run_batch(now);
            self.release(id);
        }
    }

    /// Sends the outputs of a machine whose commit has ended.
    fn release(&mut self, id: NodeId) {
        let now_ms = self.now_ms;
        let machine = self.machine(id);
        if now_ms < machine.busy_until_ms {
            return;
        }
        let is_connected = machine.is_connected;
        for output in std::mem::take(&mut machine.outputs) {
            match output {
                NodeOutput::Send { to, message } => {
                    if is_connected && self.machine(to).is_connected {
                        let size = postcard::experimental::serialized_size(&message);
                        let bytes = FRAME_BYTES + size.expect("messages serialise") as u64;
                        self.count(&message, bytes);
                        let frame = Frame {
                            bytes,
                            follows_large: message.follows_large_messages(),
                            is_control: message.is_control(),
                            expires_ms: message.expires().then_some(now_ms + TIMEOUT_MS),
                            message,
                        };
                        self.machine(to).link.send(id, frame);
                    }
                }
                NodeOutput::Reply { request, result } => {
                    let call = &mut self.calls[request.0 as usize];
                    assert!(call.ended.is_none(), "{request} has two replies");
                    call.found_nothing =
                        matches!(&result, Ok(Outcome::Read { cell, .. }) if !cell.is_visible());
                    call.ended = Some((now_ms, result.map(drop)));
                }
            }
        }
    }

    /// Lists the kilobytes that were sent in each kind of message.
    pub(crate) fn describe_traffic(&self) -> String {
        let kinds = self
            .traffic
            .iter()
            .map(|(_, name, bytes)| format!("{name} {}", bytes / 1_000));
        kinds.collect::<Vec<_>>().join(", ")
    }

    fn count(&mut self, message: &MessageOf<P>, bytes: u64) {
        let inner = message.envelope().map(|(_, envelope)| &envelope.message);
        let kind = (discriminant(message), inner.map(discriminant));
        if let Some((.., sum)) = self.traffic.iter_mut().find(|(known, ..)| *known == kind) {
            *sum += bytes;
            return;
        }
        let text = inner.map_or_else(|| format!("{message:?}"), |inner| format!("{inner:?}"));
        let name = text.chars().take_while(char::is_ascii_alphabetic).collect();
        self.traffic.push((kind, name, bytes));
    }

    fn open(&self, node: NodeId, start: Start) -> Node<P> {
        let config = Config {
            node,
            ..self.config.clone()
        };
        let random = (self.now_ms << 8 | u64::from(node.0)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let opened = Node::open(config, start, |_| None, random, self.now());
        let mut node = opened.expect("the configuration is valid");
        node.batch_writes(true);
        node.collect_pushes(true);
        node.hedge_reads(true);
        node
    }

    const fn now(&self) -> Now {
        Now {
            elapsed_ms: self.now_ms,
            unix_ms: 1_720_000_000_000 + self.now_ms,
        }
    }
}

impl<P: Policy> Machine<P> {
    /// Handles all inputs and the due timers, and starts the commit of their changes.
    fn run_batch(&mut self, now: Now) {
        let is_idle = self.messages.is_empty() && self.requests.is_empty();
        if now.elapsed_ms < self.busy_until_ms || (is_idle && now.elapsed_ms < self.due_ms) {
            return;
        }
        let events = self.event_count();
        for arrival in self.messages.drain(..) {
            match arrival {
                Arrival::Message(from, message) => self.node.handle_message(from, message, now),
                Arrival::Bytes(from) => self.node.handle_receiving(from, now),
            }
        }
        for (id, request) in self.requests.drain(..) {
            self.node.handle_request(id, request, now);
        }
        if self
            .node
            .deadline()
            .is_some_and(|due_ms| due_ms <= now.elapsed_ms)
        {
            self.node.handle_timeout(now);
        }
        self.node.take_outputs(&mut self.outputs);
        self.due_ms = self.node.deadline().unwrap_or(u64::MAX);
        if self.event_count() != events {
            self.busy_until_ms = now.elapsed_ms + self.commit_ms;
        }
    }

    /// Returns a number that changes with the node's data, if commits take time.
    fn event_count(&self) -> Option<u64> {
        let counts = self.node.partitions().map(|(_, partition)| {
            let replica = partition.replica();
            let events = replica.knowledge().base().event_count();
            events.wrapping_add(replica.map().entry_count() as u64)
        });
        (self.commit_ms > 0).then(|| counts.fold(0, u64::wrapping_add))
    }
}
