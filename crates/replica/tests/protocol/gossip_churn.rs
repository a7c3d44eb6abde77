//! Gossip nodes without numbers, after many others have come and gone.

use bytes::Bytes;
use replica::api::{Gossip, MAX_NODES, RequestId};
use replica::protocol::{MessageOf, Node, NodeMessage, NodeOutput, Now};
use replica::{Command, Config, Level, Lww, MultiValue, NodeId, Policy, Request};
use std::collections::BTreeMap;

use crate::sample;

const STEP_MS: u64 = 50;

/// Nodes that all gossip with each other.
struct Swarm<P: Policy> {
    nodes: BTreeMap<NodeId, Node<P>>,
    now: Now,
    flights: Vec<(NodeId, NodeId, MessageOf<P>)>,
    /// Returns whether a message is lost.
    is_lost: fn(&MessageOf<P>) -> bool,
    bytes: usize,
    writes: u64,
    put: fn(Bytes) -> Command<P::Write>,
}

impl<P: Policy> Swarm<P> {
    fn new(put: fn(Bytes) -> Command<P::Write>) -> Self {
        let mut swarm = Self {
            nodes: BTreeMap::new(),
            now: Now {
                elapsed_ms: 0,
                unix_ms: 1_800_000_000_000,
            },
            flights: Vec::new(),
            is_lost: |_| false,
            bytes: 0,
            writes: 0,
            put,
        };
        for index in 0..4 {
            swarm.start(index);
        }
        swarm
    }

    /// Starts a node. All IDs share their lowest ten bits.
    fn start(&mut self, index: u32) -> NodeId {
        let id = NodeId(u32::MAX - (index << 10));
        let mut config = Config::new(id, MAX_NODES);
        let (fanout, peers) = (3, vec![id]);
        config.gossip = Some(Gossip { fanout, peers });
        let random = u64::from(index).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let mut node = Node::recover(config, random, self.now).expect("a valid node");
        for (peer, other) in &mut self.nodes {
            for (node, peer) in [(&mut node, *peer), (other, id)] {
                node.handle_gossip_peer(peer, true);
                node.handle_reachable(peer, true, self.now);
            }
        }
        self.nodes.insert(id, node);
        id
    }

    /// Lets `count` nodes start, write once and stop.
    fn churn(&mut self, count: u32) {
        for index in 10..10 + count {
            let id = self.start(index);
            self.write(id);
            self.step();
            self.nodes.remove(&id);
            self.flights.retain(|(_, to, _)| *to != id);
            self.step();
            for node in self.nodes.values_mut() {
                node.handle_reachable(id, false, self.now);
                node.handle_gossip_peer(id, false);
            }
        }
    }

    fn write(&mut self, id: NodeId) {
        self.writes += 1;
        let put = (self.put)(format!("{:08}", self.writes).into());
        let node = self.nodes.get_mut(&id).expect("the node runs");
        node.handle_request(
            RequestId(self.writes),
            Request::new(put, Level::One),
            self.now,
        );
    }

    /// Lets the nodes take turns to write for `ms`, and returns the bytes sent meanwhile.
    fn run_with_writes(&mut self, ms: u64) -> usize {
        let before = self.bytes;
        let ids: Vec<NodeId> = self.nodes.keys().copied().collect();
        for id in ids.iter().cycle().take((ms / STEP_MS) as usize) {
            self.write(*id);
            self.step();
        }
        self.bytes - before
    }

    fn step(&mut self) {
        self.now.elapsed_ms += STEP_MS;
        self.now.unix_ms += STEP_MS;
        for (from, to, message) in std::mem::take(&mut self.flights) {
            if let Some(node) = self.nodes.get_mut(&to) {
                node.handle_message(from, message, self.now);
            }
        }
        for (from, node) in &mut self.nodes {
            node.handle_timeout(self.now);
            for output in node.take_ready().outputs {
                match output {
                    NodeOutput::Send { to, message } => {
                        let bytes = postcard::to_stdvec(&message).expect("it has an encoding");
                        self.bytes += bytes.len();
                        let message = postcard::from_bytes(&bytes).expect("it is valid");
                        if !(self.is_lost)(&message) {
                            self.flights.push((*from, to, message));
                        }
                    }
                    NodeOutput::Reply { result, .. } => assert!(result.is_ok()),
                }
            }
        }
    }

    fn assert_converges(&mut self) {
        for _ in 0..100 {
            self.step();
        }
        let mut replicas = self.nodes.values().flat_map(Node::partitions);
        let (_, first) = replicas.next().expect("a node runs");
        assert_eq!(first.replica().map().entry_count() as u64, self.writes);
        for (_, other) in replicas {
            assert!(other.replica().map() == first.replica().map());
        }
    }
}

fn assert_churn_costs_nothing_lasting<P: Policy>(put: fn(Bytes) -> Command<P::Write>) {
    let [fresh, old] = [0, sample(60, 2_000)].map(|replaced| {
        let mut swarm = Swarm::<P>::new(put);
        swarm.churn(replaced);
        swarm.run_with_writes(12_000);
        let bytes = swarm.run_with_writes(6_000);
        swarm.assert_converges();
        bytes
    });
    assert!(2 * old <= 3 * fresh);
}

fn put(key: Bytes) -> Command {
    Command::put(key, vec![0; 64].into())
}

fn put_sibling(key: Bytes) -> Command<<MultiValue as Policy>::Write> {
    Command::write(key, replica::api::SiblingWrite::Put(vec![0; 64].into()))
}

#[test]
fn departed_writers_add_little_to_the_traffic() {
    assert_churn_costs_nothing_lasting::<Lww>(put);
    assert_churn_costs_nothing_lasting::<MultiValue>(put_sibling);
}

#[test]
fn peer_that_has_forgotten_a_baseline_gets_it_again() {
    let mut swarm = Swarm::<MultiValue>::new(put_sibling);
    swarm.churn(20);
    swarm.run_with_writes(12_000);
    // Only one end of each link notices that it has reconnected.
    let ids: Vec<NodeId> = swarm.nodes.keys().copied().collect();
    let node = swarm.nodes.get_mut(&ids[0]).expect("the node runs");
    for peer in &ids[1..] {
        node.handle_reachable(*peer, true, swarm.now);
    }
    swarm.run_with_writes(1_000);
    swarm.assert_converges();
}

#[test]
fn peer_whose_signals_are_lost_gets_neither_a_baseline_nor_an_abbreviated_message() {
    let mut swarm = Swarm::<MultiValue>::new(put_sibling);
    swarm.is_lost = |message| {
        assert!(!matches!(
            message,
            NodeMessage::History(_) | NodeMessage::Replication { .. }
        ));
        matches!(message, NodeMessage::Signal(_))
    };
    swarm.churn(20);
    swarm.run_with_writes(12_000);
    swarm.assert_converges();
}
