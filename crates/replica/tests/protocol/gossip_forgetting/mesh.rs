//! Gossip nodes with disks and wall clocks of their own, on a network that loses, delays and splits.

use bytes::Bytes;
use rand::rngs::ChaCha8Rng;
use rand::{RngExt as _, SeedableRng as _};
use replica::api::{Gossip, MAX_NODES, RequestId};
use replica::protocol::{MessageOf, Node, NodeOutput, Now, Partition, Start};
use replica::storage::{MemoryStorage, Storage};
use replica::{ClockKind, Command, Config, Level, NodeId, Outcome, Policy, Request, RequestError};
use std::collections::{BTreeMap, BTreeSet};

pub(super) const STEP_MS: u64 = 50;
pub(super) const HOUR_MS: u64 = 3_600_000;
const START_MS: u64 = 1_800_000_000_000;

pub(super) struct Machine<P: Policy> {
    pub(super) node: Node<P>,
    pub(super) disk: MemoryStorage,
    pub(super) skew_ms: i64,
}

pub(super) struct Mesh<P: Policy> {
    pub(super) machines: BTreeMap<u32, Machine<P>>,
    pub(super) rng: ChaCha8Rng,
    pub(super) loss: f64,
    /// The bytes of all messages so far.
    pub(super) bytes: usize,
    config: Config,
    elapsed_ms: u64,
    isolated: BTreeSet<u32>,
    flights: Vec<(u64, u32, u32, MessageOf<P>)>,
    reply: Option<Result<Outcome<P::Cell>, RequestError>>,
}

/// Returns the settings of a node with a hybrid clock, and with this grace period.
pub(super) fn config(grace_ms: u64) -> Config {
    let mut config = Config::new(NodeId(1), MAX_NODES);
    config.clock = ClockKind::Hybrid {
        drift_bound_ms: 60_000,
    };
    config.tombstone_grace_ms = grace_ms;
    config
}

impl<P: Policy> Mesh<P> {
    /// Starts the nodes 1 to `nodes`, which all gossip with each other.
    pub(super) fn new(seed: u64, nodes: u32, config: Config) -> Self {
        let mut mesh = Self {
            machines: BTreeMap::new(),
            rng: ChaCha8Rng::seed_from_u64(seed),
            loss: 0.0,
            bytes: 0,
            config,
            elapsed_ms: 0,
            isolated: BTreeSet::new(),
            flights: Vec::new(),
            reply: None,
        };
        (1..=nodes).for_each(|id| mesh.start(id, MemoryStorage::default(), 0));
        mesh
    }

    /// Starts a process from `disk`, in place of any other with this ID.
    pub(super) fn start(&mut self, id: u32, disk: MemoryStorage, skew_ms: i64) {
        self.stop(id);
        let mut config = self.config.clone();
        config.node = NodeId(id);
        config.gossip = Some(Gossip {
            fanout: 3,
            peers: vec![NodeId(id)],
        });
        let stored = |_| Some(&disk as &dyn Storage);
        let now = now_at(self.elapsed_ms, skew_ms);
        let node = Node::open(config, Start::Copied, stored, self.rng.random(), now);
        let node = node.expect("the disk is intact");
        self.machines.insert(
            id,
            Machine {
                node,
                disk,
                skew_ms,
            },
        );
        self.link(id, true);
    }

    pub(super) fn stop(&mut self, id: u32) -> Option<Machine<P>> {
        self.machines
            .contains_key(&id)
            .then(|| self.link(id, false))?;
        self.machines.remove(&id)
    }

    /// Ends a process, which stays a peer of the others.
    pub(super) fn crash(&mut self, id: u32) {
        self.machines.remove(&id);
        for machine in self.machines.values_mut() {
            let now = now_at(self.elapsed_ms, machine.skew_ms);
            machine.node.handle_reachable(NodeId(id), false, now);
        }
    }

    /// Cuts these nodes off from the others, instead of those that were.
    pub(super) fn isolate(&mut self, isolated: impl IntoIterator<Item = u32>) {
        let ids = self.ids();
        let isolated: BTreeSet<u32> = isolated.into_iter().collect();
        let moved: Vec<u32> = ids
            .into_iter()
            .filter(|id| isolated.contains(id) != self.isolated.contains(id))
            .collect();
        moved.iter().for_each(|id| self.link(*id, false));
        self.isolated = isolated;
        moved.iter().for_each(|id| self.link(*id, true));
    }

    pub(super) fn ids(&self) -> Vec<u32> {
        self.machines.keys().copied().collect()
    }

    pub(super) fn partition(&self, id: u32) -> &Partition<P> {
        self.machines[&id]
            .node
            .partition_for(b"")
            .expect("a gossip node has all keys")
    }

    pub(super) fn request(
        &mut self,
        id: u32,
        command: Command<P::Write>,
    ) -> Result<Outcome<P::Cell>, RequestError> {
        let machine = self.machines.get_mut(&id).expect("the node runs");
        let now = now_at(self.elapsed_ms, machine.skew_ms);
        machine
            .node
            .handle_request(RequestId(1), Request::new(command, Level::One), now);
        self.flush(id);
        self.reply.take().expect("a gossip node replies at once")
    }

    pub(super) fn read(&mut self, id: u32, key: &Bytes) -> Result<P::Cell, RequestError> {
        match self.request(id, Command::get(key.clone()))? {
            Outcome::Read { cell, .. } => Ok(cell),
            other => panic!("a read has returned {other:?}"),
        }
    }

    pub(super) fn run(&mut self, ms: u64) {
        for _ in 0..ms / STEP_MS {
            self.elapsed_ms += STEP_MS;
            let arrived: Vec<_> = self
                .flights
                .extract_if(.., |it| it.0 <= self.elapsed_ms)
                .collect();
            for (_, from, to, message) in arrived {
                let is_linked = self.is_linked(from, to);
                if let Some(machine) = self.machines.get_mut(&to).filter(|_| is_linked) {
                    let now = now_at(self.elapsed_ms, machine.skew_ms);
                    machine.node.handle_message(NodeId(from), message, now);
                }
            }
            for id in self.ids() {
                let machine = self.machines.get_mut(&id).expect("the node runs");
                machine
                    .node
                    .handle_timeout(now_at(self.elapsed_ms, machine.skew_ms));
                self.flush(id);
            }
        }
    }

    /// Runs until all nodes have equal maps and are done, and panics after `limit_ms`.
    pub(super) fn settle(&mut self, limit_ms: u64, is_done: impl Fn(&Partition<P>) -> bool) {
        for _ in 0..limit_ms / STEP_MS {
            let all: Vec<_> = self
                .ids()
                .into_iter()
                .map(|id| self.partition(id))
                .collect();
            if all
                .iter()
                .all(|it| is_done(it) && it.replica().map() == all[0].replica().map())
            {
                return;
            }
            self.run(STEP_MS);
        }
        let states: Vec<_> = self
            .ids()
            .into_iter()
            .map(|id| self.partition(id).status())
            .collect();
        panic!("the nodes have not settled: {states:#?}");
    }

    /// Takes the messages with entries that are on their way from one node to another.
    pub(super) fn intercept(&mut self, from: u32, to: u32) -> Vec<MessageOf<P>> {
        let has_entries = |message: &MessageOf<P>| {
            (message.envelope()).is_some_and(|(_, it)| !it.message.listings().is_empty())
        };
        let flights = &mut self.flights;
        let taken = flights.extract_if(.., |it| (it.1, it.2) == (from, to) && has_entries(&it.3));
        taken.map(|it| it.3).collect()
    }

    /// Delivers messages late, even if their sender has stopped.
    pub(super) fn deliver(&mut self, from: u32, to: u32, messages: Vec<MessageOf<P>>) {
        let machine = self.machines.get_mut(&to).expect("the node runs");
        let now = now_at(self.elapsed_ms, machine.skew_ms);
        for message in messages {
            machine.node.handle_message(NodeId(from), message, now);
        }
        self.flush(to);
    }

    fn is_linked(&self, one: u32, other: u32) -> bool {
        self.isolated.contains(&one) == self.isolated.contains(&other)
    }

    fn link(&mut self, id: u32, is_up: bool) {
        for other in self.ids() {
            if other == id || !self.is_linked(id, other) {
                continue;
            }
            for (at, peer) in [(id, other), (other, id)] {
                let machine = self.machines.get_mut(&at).expect("the node runs");
                let now = now_at(self.elapsed_ms, machine.skew_ms);
                machine.node.handle_reachable(NodeId(peer), is_up, now);
                machine.node.handle_gossip_peer(NodeId(peer), is_up);
            }
        }
    }

    fn flush(&mut self, id: u32) {
        let machine = self.machines.get_mut(&id).expect("the node runs");
        let ready = machine.node.take_ready();
        for (_, batch) in &ready.persist {
            machine.disk.commit(batch).expect("memory does not fail");
        }
        for output in ready.outputs {
            match output {
                NodeOutput::Send { to, message } => {
                    let bytes = postcard::to_stdvec(&message).expect("it has an encoding");
                    self.bytes += bytes.len();
                    let message = postcard::from_bytes(&bytes).expect("it is valid");
                    let is_late = self.rng.random_bool(self.loss);
                    let delay_ms = if is_late {
                        self.rng.random_range(0..400)
                    } else {
                        0
                    };
                    if !self.rng.random_bool(self.loss) {
                        self.flights
                            .push((self.elapsed_ms + delay_ms, id, to.0, message));
                    }
                }
                NodeOutput::Reply { result, .. } => self.reply = Some(result),
            }
        }
    }
}

const fn now_at(elapsed_ms: u64, skew_ms: i64) -> Now {
    Now {
        elapsed_ms,
        unix_ms: (START_MS + elapsed_ms).saturating_add_signed(skew_ms),
    }
}
