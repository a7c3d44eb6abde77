//! Nodes on a perfect network that counts the bytes of their messages.

use replica::layout::Change;
use replica::{ClockKind, Config, Node, NodeId, Outcome, Policy, Request, Start, State};

use crate::support::nodes::Nodes;

/// A node that is never in the layout, and so forwards every request.
pub(crate) const FORWARDER: NodeId = NodeId(1_000);

const PARTITIONS: u32 = 2;
const SYNC_INTERVAL_MS: u64 = 500;

pub(crate) struct Cluster<P: Policy> {
    nodes: Nodes<P>,
    is_upgraded: bool,
    /// The size of all messages so far, in postcard.
    pub(crate) bytes: usize,
}

impl<P: Policy> Cluster<P> {
    /// Starts three replicas and the forwarding node.
    pub(crate) fn new(is_upgraded: bool) -> Self {
        let mut nodes = Nodes::new(Config {
            partitions: PARTITIONS,
            sync_interval_ms: SYNC_INTERVAL_MS,
            clock: ClockKind::Hybrid {
                drift_bound_ms: 1_000,
            },
            ..Config::new(NodeId(1), 3)
        });
        nodes.now.unix_ms = 1_800_000_000_000;
        let mut cluster = Self {
            nodes,
            is_upgraded,
            bytes: 0,
        };
        for id in 1..=3 {
            cluster.start(NodeId(id), Start::Bootstrap);
        }
        if is_upgraded {
            cluster.start(FORWARDER, Start::Recover);
        }
        cluster.idle(4);
        cluster
    }

    pub(crate) fn replicas(&self) -> Vec<NodeId> {
        let ids = self.nodes.running.keys().copied();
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
        let (old, new) = (replicas[0], NodeId(replicas[2].0 + 1));
        self.start(new, Start::Recover);
        self.deliver();
        self.nodes
            .propose(replicas[1], &Change::new().replace(old, new));
        self.wait_until(|node| node.layout().unwrap().removed().any(|id| id == old));
        self.stop(old);
        self.wait_until_settled();
        new
    }

    /// Runs `request` at the node `id`. No time passes, so no message may get lost.
    pub(crate) fn request(&mut self, id: NodeId, request: Request<P::Write>) -> Outcome<P::Cell> {
        let request = self.nodes.submit(id, request);
        self.deliver();
        let answer = self.nodes.answers.remove(&request);
        answer.expect("the request needs no timer").unwrap()
    }

    /// Lets some anti-entropy intervals pass.
    pub(crate) fn idle(&mut self, intervals: u64) {
        let end_ms = self.nodes.now.elapsed_ms + intervals * SYNC_INTERVAL_MS;
        while self.nodes.now.elapsed_ms < end_ms {
            self.deliver();
            let now_ms = self.nodes.now.elapsed_ms;
            let due = self.nodes.running.values().filter_map(Node::deadline).min();
            let next_ms = due.unwrap_or(end_ms).clamp(now_ms + 1, end_ms);
            self.nodes.advance(next_ms - now_ms);
        }
        self.deliver();
    }

    /// Returns the fewest sealed incarnations that any replica of any partition has.
    pub(crate) fn sealed(&self) -> usize {
        let partitions = self.nodes.running.values().flat_map(Node::partitions);
        let sealed =
            partitions.map(|(_, partition)| partition.replica().closed().writers().count());
        sealed.min().unwrap()
    }

    fn wait_until_settled(&mut self) {
        self.wait_until(|node| {
            let serving = node.partitions().filter(|(_, p)| p.state() == State::Up);
            let is_replica = node.config().node != FORWARDER;
            serving.count() == usize::from(is_replica) * PARTITIONS as usize
                && !node.layout().unwrap().is_changing()
        });
    }

    fn wait_until(&mut self, is_done: impl Fn(&Node<P>) -> bool) {
        for _ in 0..200 {
            self.deliver();
            if self.nodes.running.values().all(&is_done) {
                return;
            }
            self.idle(1);
        }
        let late = self.nodes.running.iter().filter(|(_, node)| !is_done(node));
        let late = late.map(|(id, node)| (id, node.layout_status(self.nodes.now)));
        panic!("no progress: {:?}", late.collect::<Vec<_>>());
    }

    fn start(&mut self, id: NodeId, start: Start) {
        let peers = self.nodes.ids();
        self.nodes.start(id, start, |node| {
            if self.is_upgraded {
                node.handle_upgraded();
            }
        });
        for peer in peers {
            self.hint(peer, id, true);
            self.hint(id, peer, true);
        }
    }

    fn stop(&mut self, id: NodeId) {
        self.nodes.running.remove(&id);
        for peer in self.nodes.ids() {
            self.hint(peer, id, false);
        }
    }

    fn hint(&mut self, id: NodeId, peer: NodeId, is_up: bool) {
        self.nodes
            .input(id, |node, now| node.handle_reachable(peer, is_up, now));
    }

    fn deliver(&mut self) {
        self.nodes.flow(|(_, _, message)| {
            let bytes = postcard::to_stdvec(message).unwrap();
            self.bytes += bytes.len();
            *message = postcard::from_bytes(&bytes).unwrap();
            true
        });
    }
}
