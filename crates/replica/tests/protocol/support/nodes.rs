//! Whole nodes that manage a layout, their disks, and a network that delivers in rounds.

use replica::layout::{ApplyError, Change, Layout};
use replica::{
    Config, MemoryStorage, MessageOf, Node, NodeId, NodeOutput, Now, Outcome, PartitionId, Policy,
    Request, RequestError, RequestId, Start, Storage,
};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A message with its sender and its receiver.
pub(crate) type Sent<P> = (NodeId, NodeId, MessageOf<P>);

pub(crate) struct Nodes<P: Policy> {
    pub(crate) config: Config,
    pub(crate) running: BTreeMap<NodeId, Node<P>>,
    pub(crate) disks: BTreeMap<(NodeId, PartitionId), MemoryStorage>,
    pub(crate) wire: Vec<Sent<P>>,
    pub(crate) answers: BTreeMap<RequestId, Result<Outcome<P::Cell>, RequestError>>,
    pub(crate) applied: BTreeMap<RequestId, Result<u32, ApplyError>>,
    /// Every layout that any node has adopted.
    pub(crate) layouts: BTreeMap<u32, Arc<Layout>>,
    pub(crate) now: Now,
    last_id: u64,
}

impl<P: Policy> Nodes<P> {
    /// Creates a cluster in which no node runs yet.
    pub(crate) fn new(config: Config) -> Self {
        Self {
            config,
            running: BTreeMap::new(),
            disks: BTreeMap::new(),
            wire: Vec::new(),
            answers: BTreeMap::new(),
            applied: BTreeMap::new(),
            layouts: BTreeMap::new(),
            now: Now::default(),
            last_id: 0,
        }
    }

    /// Starts a node from its disk, with `set_up` as its first input.
    pub(crate) fn start(&mut self, id: NodeId, start: Start, set_up: impl FnOnce(&mut Node<P>)) {
        let config = Config {
            node: id,
            ..self.config.clone()
        };
        let random = self.next_id().0.wrapping_mul(0x2545_f491_4f6c_dd1d);
        let disk = |p| self.disks.get(&(id, p)).map(|d| d as &dyn Storage);
        let node = Node::open(config, start, disk, random, self.now);
        self.running.insert(id, node.expect("the node starts"));
        self.input(id, |node, _| set_up(node));
    }

    /// Passes an input to a node, commits its batches, and collects its outputs.
    pub(crate) fn input(&mut self, id: NodeId, input: impl FnOnce(&mut Node<P>, Now)) {
        let node = self.running.get_mut(&id).expect("the node runs");
        input(node, self.now);
        let ready = node.take_ready();
        for (partition, batch) in ready.persist {
            let disk = self.disks.entry((id, partition)).or_default();
            disk.commit(&batch).expect("memory is writable");
        }
        self.applied.extend(node.take_applied());
        for output in ready.outputs {
            match output {
                NodeOutput::Send { to, message } => self.wire.push((id, to, message)),
                NodeOutput::Reply { request, result } => {
                    let earlier = self.answers.insert(request, result);
                    assert!(earlier.is_none(), "two replies");
                }
            }
        }
        let layout = node.layout().expect("the node was opened");
        let first = self.layouts.entry(layout.version());
        let first = first.or_insert_with(|| Arc::clone(layout));
        assert_eq!(first, layout, "two layouts have one version");
    }

    pub(crate) fn submit(&mut self, node: NodeId, request: Request<P::Write>) -> RequestId {
        let id = self.next_id();
        self.input(node, |node, now| node.handle_request(id, request, now));
        id
    }

    /// Starts to apply `change` through one node.
    pub(crate) fn propose(&mut self, node: NodeId, change: &Change) -> RequestId {
        let id = self.next_id();
        self.input(node, |node, now| {
            let plan = node.layout().expect("the node was opened").plan(change);
            node.handle_plan(id, plan.expect("the change is possible"), now);
        });
        id
    }

    /// Delivers each message in flight that `passes`, and drops the others. The replies stay in
    /// flight.
    pub(crate) fn deliver(&mut self, passes: impl Fn(&Sent<P>) -> bool) {
        for sent in std::mem::take(&mut self.wire) {
            if passes(&sent) && self.running.contains_key(&sent.1) {
                let (from, to, message) = sent;
                self.input(to, |node, now| node.handle_message(from, message, now));
            }
        }
    }

    /// Repeats [`deliver`](Self::deliver) until no message is in flight.
    pub(crate) fn flow(&mut self, passes: impl Fn(&Sent<P>) -> bool) {
        for _ in 0..200 {
            if self.wire.is_empty() {
                return;
            }
            self.deliver(&passes);
        }
        panic!("the messages never end: {:?}", self.wire.first());
    }

    /// Advances the time, and runs the timers that are due.
    pub(crate) fn advance(&mut self, ms: u64) {
        self.now.elapsed_ms += ms;
        self.now.unix_ms += ms;
        for id in self.ids() {
            let due = self.running[&id].deadline();
            if due.is_some_and(|due| due <= self.now.elapsed_ms) {
                self.input(id, Node::handle_timeout);
            }
        }
    }

    /// Returns the IDs of the running nodes.
    pub(crate) fn ids(&self) -> Vec<NodeId> {
        self.running.keys().copied().collect()
    }

    const fn next_id(&mut self) -> RequestId {
        self.last_id += 1;
        RequestId(self.last_id)
    }
}
