//! The scenario drivers for nodes of the runtime.

use replica::protocol::Counters;
use replica::{Command, Lww, Outcome};
use replica_runtime::stores::Sibling;
use replica_runtime::{Bytes, Error, Level, NodeId, NodeState, RequestError, Session, Value};
use std::collections::BTreeMap;
use std::time::Duration;
use system_tests::scenario::{self, Held};
use system_tests::siblings::{self, Clocks, Values};

use super::nodes::{Nodes, comes_true};
use crate::node::LIMIT;

/// The timeout of a request that must fail.
const SHORT: Duration = Duration::from_secs(2);

/// A last-writer-wins store.
pub(super) struct Registers<V: Value> {
    nodes: Nodes<V>,
    sessions: BTreeMap<&'static str, Session>,
    /// The pairs of nodes that know that they are cut off from each other.
    parted: Vec<(NodeId, NodeId)>,
    timeout: Duration,
    /// The Lamport time that scenarios call 0.
    epoch: u64,
}

impl<V: Value<Policy = Lww>> Registers<V> {
    pub(super) const fn new(nodes: Nodes<V>) -> Self {
        Self {
            nodes,
            sessions: BTreeMap::new(),
            parted: Vec::new(),
            timeout: LIMIT,
            epoch: 0,
        }
    }

    /// Brings all clocks to the same time, and counts from there. Those of gossip nodes start from
    /// the wall clock.
    pub(super) fn level_clocks(&mut self) {
        for node in self.nodes.running() {
            let put = Command::put("epoch".into(), Bytes::new());
            self.execute(node, put).expect("a local write");
        }
        assert!(self.nodes.settle());
        let latest = scenario::Driver::holds(self, NodeId(1), "epoch");
        self.epoch = latest.and_then(|it| it.time).expect("it was written");
    }

    fn session(&mut self, name: &'static str) -> &mut Session {
        let node = self.nodes.cluster.nodes().next().expect("a node runs");
        self.sessions.entry(name).or_insert_with(|| node.session())
    }

    /// Executes a command. A write also reaches the nodes beyond its quorum, as scenarios assume.
    fn execute(&self, id: NodeId, command: Command) -> Result<Outcome, RequestError> {
        let nodes = &self.nodes;
        let key = command.key().clone();
        let node = nodes.node(id).ok_or(RequestError::NodeFailed(id))?;
        let call = node.to_raw().execute(command).timeout(self.timeout);
        let outcome = nodes
            .runtime
            .block_on(call.into_future())
            .map_err(refusal)?;
        if let Outcome::Written {
            event: Some(dot), ..
        } = outcome
        {
            let cuts = nodes.network().cuts.clone();
            for peer in nodes.running().filter(|peer| !cuts.contains(&(id, *peer))) {
                assert!(comes_true(|| {
                    let key = key.clone();
                    let known = nodes.inspect(peer, move |it| it.replica().events_of_key(&key));
                    known.is_some_and(|known| known.contains(dot))
                }));
            }
        }
        Ok(outcome)
    }
}

impl<V: Value<Policy = Lww>> scenario::Driver for Registers<V> {
    fn name(&self) -> &'static str {
        "the runtime"
    }

    fn node_count(&self) -> u32 {
        self.nodes.count
    }

    fn expect_failure(&mut self, must_fail: bool) {
        self.timeout = if must_fail { SHORT } else { LIMIT };
    }

    fn ask(&mut self, requests: Vec<(NodeId, Command)>) -> Vec<Result<Outcome, RequestError>> {
        let this = &*self;
        std::thread::scope(|scope| {
            let spawn = |(node, command)| scope.spawn(move || this.execute(node, command));
            let threads: Vec<_> = requests.into_iter().map(spawn).collect();
            threads
                .into_iter()
                .map(|thread| thread.join().expect("no panic"))
                .collect()
        })
    }

    fn ask_in(
        &mut self,
        session: &'static str,
        id: NodeId,
        command: Command,
    ) -> Result<Outcome, RequestError> {
        let node = self.nodes.node(id).ok_or(RequestError::NodeFailed(id))?;
        let session = self
            .sessions
            .entry(session)
            .or_insert_with(|| node.session());
        let call = node.to_raw().execute(command).timeout(self.timeout);
        let call = call.level(Level::One).session(session).into_future();
        self.nodes.runtime.block_on(call).map_err(refusal)
    }

    fn hand_over(&mut self, from: &'static str, to: &'static str) {
        let token = self.session(from).token().clone();
        self.session(to).token_mut().join(&token);
    }

    fn fail(&mut self, node: NodeId) {
        self.nodes.wipe(node);
    }

    fn recover(&mut self, id: NodeId, accepts_loss: bool) -> bool {
        let sources = self.nodes.running().count();
        self.nodes.restart(id);
        let node = self.nodes.cluster.node(id.0);
        let runtime = &self.nodes.runtime;
        assert!(comes_true(|| node.status().state != NodeState::Starting));
        if accepts_loss {
            runtime.block_on(node.accept_data_loss()).expect("it runs");
        }
        let can_recover = accepts_loss || sources > self.nodes.count as usize / 2;
        let timeout = if can_recover { LIMIT } else { SHORT };
        let ready = runtime.block_on(async { tokio::time::timeout(timeout, node.ready()).await });
        if ready.is_err() {
            self.nodes.wipe(id);
        }
        ready == Ok(Ok(()))
    }

    fn partition(&mut self, one: &[NodeId], other: &[NodeId]) {
        for &a in one {
            self.parted
                .extend(other.iter().flat_map(|&b| [(a, b), (b, a)]));
        }
        self.nodes.network().cuts.extend(&self.parted);
        for &(node, peer) in &self.parted {
            self.nodes.report(node, peer, false);
        }
        // Otherwise a request could join a node's current batch, ahead of the reports.
        for node in self.nodes.running() {
            self.nodes.inspect(node, |_| ());
        }
    }

    fn cut(&mut self, from: NodeId, to: NodeId) {
        self.nodes.network().cuts.insert((from, to));
    }

    fn heal(&mut self) {
        self.nodes.network().cuts.clear();
        for (node, peer) in self.parted.drain(..) {
            self.nodes.report(node, peer, true);
        }
    }

    fn settle(&mut self) -> bool {
        self.nodes.settle()
    }

    fn raise_horizon(&mut self, horizon: u64) -> bool {
        let Nodes {
            cluster, runtime, ..
        } = &self.nodes;
        for node in cluster.nodes() {
            runtime
                .block_on(node.raise_horizon(horizon))
                .expect("it runs");
        }
        comes_true(|| cluster.nodes().all(|node| node.status().tombstones == 0))
    }

    fn holds(&mut self, node: NodeId, key: &str) -> Option<Held> {
        let map = self.nodes.inspect(node, |it| it.replica().snapshot())?;
        let cell = map.get(key.as_bytes()).cloned().unwrap_or_default();
        Some(Held {
            value: cell.value().map(lossy),
            time: cell.timestamp().map(|time| time.0 - self.epoch),
        })
    }

    fn checksum(&mut self, node: NodeId) -> Option<u128> {
        self.nodes
            .inspect(node, |it| replica::protocol::checksum(it.replica().map()))
    }

    fn incarnation(&mut self, node: NodeId) -> Option<u64> {
        self.nodes
            .inspect(node, |it| it.incarnation().map(|id| id.0))?
    }

    fn counters(&mut self) -> Counters {
        let counters = |node| self.nodes.inspect(node, |it| it.status().counters);
        self.nodes
            .running()
            .filter_map(counters)
            .fold(Counters::default(), Counters::plus)
    }

    fn violations(&mut self) -> Vec<String> {
        Vec::new()
    }
}

/// A sibling store, and an in-process store that takes the same steps and must show the same clocks.
pub(super) struct WithClocks {
    nodes: Nodes<Sibling>,
    model: Clocks,
}

impl WithClocks {
    pub(super) fn new(nodes: Nodes<Sibling>) -> Self {
        let model = Clocks::new(nodes.count);
        Self { nodes, model }
    }

    fn versions(&self, node: u32, key: &str) -> BTreeMap<String, Vec<usize>> {
        let get = self.nodes.cluster.node(node).get(key).into_future();
        let versions = self.nodes.runtime.block_on(get).expect("a local read");
        versions
            .into_iter()
            .map(|(value, clock)| (lossy(&value), clock))
            .collect()
    }
}

impl siblings::Driver for WithClocks {
    fn name(&self) -> &'static str {
        "the runtime"
    }

    fn put(&mut self, node: u32, key: &str, value: &str) {
        self.model.put(node, key, value);
        let put = self.nodes.cluster.node(node).put(key, value.to_owned());
        self.nodes
            .runtime
            .block_on(put.into_future())
            .expect("a local write");
    }

    fn get(&mut self, node: u32, key: &str) -> Values {
        let found = self.versions(node, key);
        let expected = self.model.versions(node, key);
        let expected = expected
            .into_iter()
            .map(|(value, clock)| (lossy(&value.into()), clock));
        assert_eq!(found, expected.collect(), "{key} on node {node}");
        found.into_keys().collect()
    }

    fn cut(&mut self, from: u32, to: u32) {
        self.model.cut(from, to);
        self.nodes.network().cuts.insert((NodeId(from), NodeId(to)));
    }

    fn heal(&mut self) {
        self.model.heal();
        self.nodes.network().cuts.clear();
    }

    /// Makes all nodes reconnect, after which they compare their states.
    fn settle(&mut self) -> bool {
        for node in self.nodes.running() {
            for peer in self.nodes.running().filter(|peer| *peer != node) {
                self.nodes.report(node, peer, false);
                self.nodes.report(node, peer, true);
            }
        }
        self.model.settle() && self.nodes.settle()
    }

    fn comes_to_hold(&mut self, node: u32, key: &str, values: &Values) -> bool {
        comes_true(|| self.versions(node, key).keys().eq(values)) && self.get(node, key) == *values
    }

    fn violations(&mut self) -> Vec<String> {
        self.model.violations()
    }
}

fn refusal(error: Error) -> RequestError {
    match error {
        Error::Request(error) => error,
        other => panic!("no scenario expects this error: {other}"),
    }
}

fn lossy(value: &Bytes) -> String {
    String::from_utf8_lossy(value).into_owned()
}
