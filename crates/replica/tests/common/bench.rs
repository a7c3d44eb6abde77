//! The replicas of one partition, their disks, and a network that delivers only on request.

use replica::api::{RequestId, StoredCell};
use replica::protocol::{Envelope, Now, Output, Partition};
use replica::storage::{MemoryStorage, Storage};
use replica::{Config, Lww, NodeId, Outcome, Policy, Request, RequestError};
use std::collections::{BTreeMap, BTreeSet};

/// A message in flight.
#[derive(Debug, Clone)]
pub(crate) struct Flight<C = StoredCell> {
    pub(crate) from: u32,
    pub(crate) to: u32,
    pub(crate) envelope: Envelope<C>,
}

impl<C> Flight<C> {
    /// Whether both ends are among these nodes.
    pub(crate) fn among(&self, nodes: &[u32]) -> bool {
        nodes.contains(&self.from) && nodes.contains(&self.to)
    }
}

/// The protocol features that every node turns on at every start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    /// With hedged reads, as the runtime and the server run a new cluster.
    Shipped,
    /// Every read queries all replicas.
    Unhedged,
}

/// The nodes, their disks, and the messages in flight in the order in which they were sent.
#[derive(Debug)]
pub(crate) struct Bench<P: Policy = Lww, S = MemoryStorage> {
    pub(crate) config: Config,
    /// The mode of the nodes that start from now on.
    pub(crate) mode: Mode,
    pub(crate) nodes: BTreeMap<u32, Partition<P>>,
    pub(crate) disks: BTreeMap<u32, S>,
    new_disk: fn() -> S,
    /// The nodes that have crashed. They ignore all input.
    pub(crate) down: BTreeSet<u32>,
    pub(crate) bag: Vec<Flight<P::Cell>>,
    pub(crate) replies: BTreeMap<u64, Result<Outcome<P::Cell>, RequestError>>,
    pub(crate) now_ms: u64,
    /// How far clocks are off, in milliseconds.
    pub(crate) skews: BTreeMap<u32, i64>,
    starts: u64,
    /// The random number of each node's present start.
    pub(crate) lives: BTreeMap<u32, u64>,
    requests: u64,
    /// The number of commits on all nodes.
    pub(crate) commits: u64,
    /// The size of all keys and values in those commits.
    pub(crate) committed_bytes: usize,
    pub(crate) failed_commits: u64,
    /// The number of deliveries after which [`run`](Self::run) fails.
    pub(crate) max_deliveries: usize,
    /// Whether the invariants are checked after every input.
    pub(crate) checks: bool,
    /// Whether a disk is corrupt, so that I3 need not hold.
    pub(crate) are_damaged: bool,
}

impl<P: Policy, S: Storage> Bench<P, S> {
    /// Starts a new cluster. A node gets its disk from `new_disk` at its first commit.
    pub(crate) fn bootstrap(config: Config, mode: Mode, new_disk: fn() -> S) -> Self {
        let mut bench = Self {
            config,
            mode,
            nodes: BTreeMap::new(),
            disks: BTreeMap::new(),
            new_disk,
            down: BTreeSet::new(),
            bag: Vec::new(),
            replies: BTreeMap::new(),
            now_ms: 0,
            skews: BTreeMap::new(),
            starts: 0,
            lives: BTreeMap::new(),
            requests: 0,
            commits: 0,
            committed_bytes: 0,
            failed_commits: 0,
            max_deliveries: 5_000,
            checks: true,
            are_damaged: false,
        };
        for NodeId(node) in bench.config.placement().owners(bench.config.partition) {
            let (config, random, now) = bench.start(node);
            let partition =
                Partition::bootstrap(config, random, now).expect("a valid configuration");
            bench.install(node, partition);
        }
        bench
    }

    /// Connects a node that has just started, in the cluster's mode.
    pub(crate) fn install(&mut self, node: u32, mut partition: Partition<P>) {
        partition.hedge_reads(self.mode == Mode::Shipped);
        self.down.remove(&node);
        self.nodes.insert(node, partition);
        self.release(node);
    }

    pub(crate) fn start(&mut self, node: u32) -> (Config, u64, Now) {
        self.starts += 1;
        let random = self.starts << 32;
        self.lives.insert(node, random);
        let config = Config {
            node: NodeId(node),
            ..self.config.clone()
        };
        (config, random, self.now(node))
    }

    fn now(&self, node: u32) -> Now {
        let skew_ms = self.skews.get(&node).copied().unwrap_or_default();
        Now {
            elapsed_ms: self.now_ms,
            unix_ms: (1_720_000_000_000 + self.now_ms).saturating_add_signed(skew_ms),
        }
    }

    pub(crate) fn node(&self, node: u32) -> &Partition<P> {
        &self.nodes[&node]
    }

    /// Passes an input to a node, commits its batch, collects its outputs, and checks it.
    pub(crate) fn feed(&mut self, node: u32, input: impl FnOnce(&mut Partition<P>, Now)) {
        if self.down.contains(&node) {
            return;
        }
        let now = self.now(node);
        input(self.nodes.get_mut(&node).expect("a node"), now);
        self.release(node);
    }

    fn release(&mut self, node: u32) {
        let partition = self.nodes.get_mut(&node).expect("a node");
        let mut ready = partition.take_ready();
        if let Some(batch) = &ready.persist {
            self.commits += 1;
            for (_, key, value) in &batch.changes {
                self.committed_bytes += key.len() + value.as_ref().map_or(0, Vec::len);
            }
            let disk = self.disks.entry(node).or_insert_with(self.new_disk);
            if let Err(error) = disk.commit(batch) {
                self.failed_commits += 1;
                partition.handle_storage_failure(&error, &ready.outputs);
                ready = partition.take_ready();
                assert!(ready.persist.is_none(), "a failed node stores nothing");
            }
        }
        for output in ready.outputs {
            match output {
                Output::Send { to, envelope } => {
                    self.bag.push(Flight {
                        from: node,
                        to: to.0,
                        envelope,
                    });
                }
                Output::Reply { request, result } => {
                    assert!(
                        self.replies.insert(request.0, result).is_none(),
                        "{request} answered twice"
                    );
                }
                _ => {}
            }
        }
        if self.checks {
            self.check(node);
        }
    }

    fn check(&self, node: u32) {
        let this = self.node(node).replica();
        assert_eq!(this.check_invariants(), Ok(()), "at {node}");
        for (other, that) in self.nodes.iter().filter(|(other, _)| **other != node) {
            let that = that.replica();
            if that.knowledge() == this.knowledge() && !self.are_damaged {
                assert!(
                    this.map().visible().eq(that.map().visible()),
                    "I3: {node} and {other} know the same and show different entries"
                );
            }
        }
    }

    /// Submits a client request, and returns the number of its reply.
    pub(crate) fn ask(&mut self, node: u32, request: Request<P::Write>) -> u64 {
        self.requests += 1;
        let id = self.requests;
        self.feed(node, |p, now| {
            p.handle_request(RequestId(id), request, now);
        });
        id
    }

    /// Delivers a message, or a copy of one.
    pub(crate) fn arrive(&mut self, flight: Flight<P::Cell>) {
        let from = NodeId(flight.from);
        self.feed(flight.to, |p, now| {
            p.handle_message(from, flight.envelope, now);
        });
    }

    /// An operator lets a node serve with what it has.
    pub(crate) fn accept_loss(&mut self, node: u32) {
        self.feed(node, |p, now| p.handle_accept_loss(now));
    }

    /// Delivers matching messages until none is in flight, and returns their number.
    pub(crate) fn run(&mut self, matches: impl Fn(&Flight<P::Cell>) -> bool) -> usize {
        self.run_erased(&matches)
    }

    /// Is compiled once per policy, and not once per closure.
    fn run_erased(&mut self, matches: &dyn Fn(&Flight<P::Cell>) -> bool) -> usize {
        let mut delivered = 0;
        while let Some(at) = self.bag.iter().position(matches) {
            let flight = self.bag.remove(at);
            self.arrive(flight);
            delivered += 1;
            assert!(
                delivered < self.max_deliveries,
                "the nodes never come to rest"
            );
        }
        delivered
    }
}
