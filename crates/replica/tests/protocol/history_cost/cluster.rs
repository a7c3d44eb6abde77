//! Nodes on a perfect network that counts the bytes of their messages.

use replica::Request;
use replica::api::RequestId;
use replica::layout::Change;
use replica::protocol::{MessageOf, Node, NodeOutput, Now, Start, State};
use replica::{ClockKind, Config, NodeId, Outcome, Policy};
use std::collections::BTreeMap;

/// A node that is never in the layout, and so forwards every request.
pub(crate) const FORWARDER: NodeId = NodeId(1_000);

const PARTITIONS: u32 = 2;
const SYNC_INTERVAL_MS: u64 = 500;

pub(crate) struct Cluster<P: Policy> {
    nodes: BTreeMap<NodeId, Node<P>>,
    has_layout: bool,
    elapsed_ms: u64,
    starts: u64,
    replies: Vec<Outcome<P::Cell>>,
    /// The size of all messages so far, in postcard.
    pub(crate) bytes: usize,
}

impl<P: Policy> Cluster<P> {
    /// Starts three replicas and the forwarding node.
    pub(crate) fn new(has_layout: bool) -> Self {
        let mut cluster = Self {
            nodes: BTreeMap::new(),
            has_layout,
            elapsed_ms: 0,
            starts: 0,
            replies: Vec::new(),
            bytes: 0,
        };
        for id in 1..=3 {
            cluster.start(NodeId(id), Start::Bootstrap);
        }
        if has_layout {
            cluster.start(FORWARDER, Start::Recover);
        }
        cluster.idle(4);
        cluster
    }

    pub(crate) fn replicas(&self) -> Vec<NodeId> {
        let ids = self.nodes.keys().copied();
        ids.filter(|id| *id != FORWARDER).collect()
    }

    /// Restarts `id` without its data, and waits until it serves.
    pub(crate) fn lose_disk(&mut self, id: NodeId) {
        self.stop(id);
        self.start(id, Start::Recover);
        self.wait_until_settled();
    }

    /// Replaces the oldest replica with a new node, and returns the new node.
    pub(crate) fn replace_oldest(&mut self) -> NodeId {
        let replicas = self.replicas();
        let old = replicas[0];
        let new = NodeId(replicas[2].0 + 1);
        self.start(new, Start::Recover);
        self.deliver();
        let now = self.now();
        let node = self.nodes.get_mut(&replicas[1]).unwrap();
        let plan = node
            .layout()
            .unwrap()
            .plan(&Change::new().replace(old, new));
        node.handle_plan(RequestId(0), plan.unwrap(), now);
        self.wait_until(|node| node.layout().unwrap().removed().any(|id| id == old));
        self.stop(old);
        self.wait_until_settled();
        new
    }

    /// Runs `request` at the node `id`. No time passes, so no message may get lost.
    pub(crate) fn request(&mut self, id: NodeId, request: Request<P::Write>) -> Outcome<P::Cell> {
        let now = self.now();
        let node = self.nodes.get_mut(&id).unwrap();
        node.handle_request(RequestId(1), request, now);
        self.deliver();
        self.replies.pop().expect("the request needs no timer")
    }

    /// Lets some anti-entropy intervals pass.
    pub(crate) fn idle(&mut self, intervals: u64) {
        let end_ms = self.elapsed_ms + intervals * SYNC_INTERVAL_MS;
        while self.elapsed_ms < end_ms {
            self.deliver();
            let due = self.nodes.values().filter_map(Node::deadline).min();
            self.elapsed_ms = due.unwrap_or(end_ms).clamp(self.elapsed_ms + 1, end_ms);
            let now = self.now();
            for node in self.nodes.values_mut() {
                if node.deadline().is_some_and(|due| due <= now.elapsed_ms) {
                    node.handle_timeout(now);
                }
            }
        }
        self.deliver();
    }

    /// Returns the fewest sealed incarnations that any replica of any partition has.
    pub(crate) fn sealed(&self) -> usize {
        let partitions = self.nodes.values().flat_map(Node::partitions);
        let sealed =
            partitions.map(|(_, partition)| partition.replica().closed().writers().count());
        sealed.min().unwrap()
    }

    fn wait_until_settled(&mut self) {
        self.wait_until(|node| {
            let serving = node.partitions().filter(|(_, p)| p.state() == State::Up);
            let is_replica = node.config().node != FORWARDER;
            serving.count() == usize::from(is_replica) * PARTITIONS as usize
                && node.layout().is_none_or(|layout| !layout.is_changing())
        });
    }

    fn wait_until(&mut self, is_done: impl Fn(&Node<P>) -> bool) {
        for _ in 0..200 {
            self.deliver();
            if self.nodes.values().all(&is_done) {
                return;
            }
            self.idle(1);
        }
        let late = self.nodes.iter().filter(|(_, node)| !is_done(node));
        let late = late.map(|(id, node)| (id, node.layout_status(self.now())));
        panic!("no progress: {:?}", late.collect::<Vec<_>>());
    }

    fn start(&mut self, id: NodeId, start: Start) {
        let config = Config {
            partitions: PARTITIONS,
            sync_interval_ms: SYNC_INTERVAL_MS,
            clock: ClockKind::Hybrid {
                drift_bound_ms: 1_000,
            },
            ..Config::new(id, 3)
        };
        self.starts += 1;
        let now = self.now();
        let random = self.starts.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let mut node = match start {
            _ if self.has_layout => Node::open(config, start, |_| None, random, now).unwrap(),
            Start::Bootstrap => Node::bootstrap(config, random, now).unwrap(),
            _ => Node::recover(config, random, now).unwrap(),
        };
        for (other, peer) in &mut self.nodes {
            peer.handle_reachable(id, true, now);
            node.handle_reachable(*other, true, now);
        }
        self.nodes.insert(id, node);
    }

    fn stop(&mut self, id: NodeId) {
        let now = self.now();
        self.nodes.remove(&id);
        for peer in self.nodes.values_mut() {
            peer.handle_reachable(id, false, now);
        }
    }

    fn deliver(&mut self) {
        let now = self.now();
        for _ in 0..1_000 {
            let mut sent = Vec::new();
            for (from, node) in &mut self.nodes {
                for output in node.take_ready().outputs {
                    match output {
                        NodeOutput::Send { to, message } => sent.push((*from, to, message)),
                        NodeOutput::Reply { result, .. } => self.replies.push(result.unwrap()),
                    }
                }
            }
            if sent.is_empty() {
                return;
            }
            for (from, to, message) in sent {
                let bytes = postcard::to_stdvec(&message).unwrap();
                self.bytes += bytes.len();
                let message: MessageOf<P> = postcard::from_bytes(&bytes).unwrap();
                if let Some(node) = self.nodes.get_mut(&to) {
                    node.handle_message(from, message, now);
                }
            }
        }
        panic!("the nodes do not fall silent");
    }

    const fn now(&self) -> Now {
        Now {
            elapsed_ms: self.elapsed_ms,
            unix_ms: 1_800_000_000_000 + self.elapsed_ms,
        }
    }
}
