//! Processes that start with flags only, and the `replicad layout` commands against them.

use crate::common::cluster::{ProcessCluster, Setup, local_status};
use crate::common::{ask, free_ports, replicad, until};
use crate::process::utf8;
use replicad::client::Value;
use serde_json::Value as Json;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};

/// Unoptimised nodes on a busy machine need longer timeouts than the defaults. Quick reconnection
/// shortens the tests.
const SETTINGS: [&str; 4] = [
    "timeouts.reconnect_max_ms=200",
    "timeouts.request_ms=20000",
    "timeouts.dead_ms=20000",
    "storage.reserve_bytes=0",
];

/// The options with which a command waits for the end of a change.
pub(super) const WAIT: &str = "--wait --timeout-seconds 180";

pub(super) type Cluster = ProcessCluster<Flags>;

/// Nodes on local ports that have no configuration file.
pub(super) struct Flags {
    /// The client port of each node, by ID minus 1. The peer port is the next one.
    ports: Vec<u16>,
    /// Settings of all nodes, which take precedence over [`SETTINGS`].
    settings: &'static [&'static str],
    /// The arguments with which each node was last started, beside its ID, directory and addresses.
    arguments: BTreeMap<u32, Vec<String>>,
}

impl Setup for Flags {
    type Node = u32;

    fn start_command(cluster: &Cluster, node: u32) -> Command {
        let settings = SETTINGS.iter().chain(cluster.setup.settings);
        let mut command = replicad(&["start", "--node-id", &node.to_string()]);
        command
            .args(["--data-dir", utf8(&cluster.data(node))])
            .arg(format!("--listen-clients=127.0.0.1:{}", cluster.port(node)))
            .args(["--listen-peers", &cluster.peer_address(node)])
            .args(settings.flat_map(|setting| ["--set", setting]))
            .args(&cluster.setup.arguments[&node])
            .stdout(Stdio::null());
        command
    }

    fn status(cluster: &Cluster, node: u32) -> Option<Json> {
        local_status(cluster.port(node))
    }
}

impl Cluster {
    /// Reserves ports for six nodes, and starts none.
    pub(super) fn new() -> Self {
        Self::with_setup(Flags {
            ports: (0..6).map(|_| free_ports()).collect(),
            settings: &[],
            arguments: BTreeMap::new(),
        })
    }

    /// Starts a cluster of one node.
    pub(super) fn of_one(partitions: u32, settings: &'static [&'static str]) -> Self {
        let mut cluster = Self::new();
        cluster.setup.settings = settings;
        let partitions = format!("store.partitions={partitions}");
        cluster.start_with_flags(1, &["--bootstrap", "--set", &partitions]);
        cluster.until_serving(1);
        cluster
    }

    pub(super) fn port(&self, node: u32) -> u16 {
        self.setup.ports[node as usize - 1]
    }

    pub(super) fn peer_address(&self, node: u32) -> String {
        format!("127.0.0.1:{}", self.port(node) + 1)
    }

    pub(super) fn data(&self, node: u32) -> PathBuf {
        self.path(&format!("node-{node}"))
    }

    /// Starts a node with more arguments, which also apply to its later starts.
    pub(super) fn start_with_flags(&mut self, node: u32, arguments: &[&str]) {
        let arguments = arguments.iter().map(ToString::to_string);
        self.setup.arguments.insert(node, arguments.collect());
        self.start(node);
    }

    /// Starts nodes that join through `member`, and waits until they serve.
    pub(super) fn join(&mut self, nodes: &[u32], member: u32) {
        for node in nodes {
            self.start_with_flags(*node, &["--join", &self.peer_address(member)]);
        }
        nodes.iter().for_each(|node| self.until_serving(*node));
    }

    /// Gives a stopped node other ports.
    pub(super) fn relocate(&mut self, node: u32) {
        self.setup.ports[node as usize - 1] = free_ports();
    }

    /// Checks that a node still runs, and kills it.
    pub(super) fn kill_running(&mut self, node: u32) {
        let ended = self.exit_status(node);
        assert_eq!(ended, None, "node {node} had ended by itself");
        self.kill(node);
    }

    /// Kills a node and deletes its data directory.
    pub(super) fn wipe(&mut self, node: u32) {
        self.kill_running(node);
        std::fs::remove_dir_all(self.data(node)).expect("the directory is removed");
    }

    pub(super) fn ask(&self, node: u32, line: &str) -> Option<Value> {
        let words = Vec::from_iter(line.split(' ').map(str::as_bytes));
        ask(self.port(node), &words)
    }

    /// Returns whether `INFO` has a line such as `state:up`.
    pub(super) fn reports(&self, node: u32, line: &str) -> bool {
        let Some(Value::Bytes(info)) = self.ask(node, "INFO node") else {
            return false;
        };
        String::from_utf8_lossy(&info).lines().any(|it| it == line)
    }

    /// Waits until a node serves.
    pub(super) fn until_serving(&self, node: u32) {
        until(|| self.reports(node, "state:up"));
        until(|| self.ask(node, "GET absent") == Some(Value::Null));
    }

    /// Waits until the nodes know the same layout.
    pub(super) fn until_agreed(&self, nodes: &[u32]) {
        until(|| {
            let version = |node: &u32| self.json(*node, "layout status")["version"].as_u64();
            BTreeSet::from_iter(nodes.iter().map(version)).len() == 1
        });
    }

    /// Returns the keys that a node stores.
    pub(super) fn keys(&self, node: u32) -> BTreeSet<Vec<u8>> {
        BTreeSet::from_iter(self.scan(node, "COUNT 1000 LOCAL"))
    }

    /// Returns the keys of all pages of a `SCAN` with `options`.
    pub(super) fn scan(&self, node: u32, options: &str) -> Vec<Vec<u8>> {
        let client = redis::Client::open(("127.0.0.1", self.port(node))).expect("an address");
        let mut connection = client.get_connection().expect("the node listens");
        let mut scan = redis::cmd("SCAN");
        scan.cursor_arg(0).arg(Vec::from_iter(options.split(' ')));
        let keys = scan.iter(&mut connection).expect("a first page");
        keys.collect::<Result<_, _>>().expect("all pages")
    }

    /// Returns a subcommand against a node. Files in `line` are in the cluster's directory.
    pub(super) fn command_at(&self, node: u32, line: &str) -> Command {
        self.command(&format!("{line} --port {}", self.port(node)))
    }

    pub(super) fn run_at(&self, node: u32, line: &str) -> Output {
        self.run(&format!("{line} --port {}", self.port(node)))
    }

    /// Runs a subcommand against a node, checks that it succeeds, and returns its output.
    pub(super) fn ok(&self, node: u32, line: &str) -> String {
        self.done(&format!("{line} --port {}", self.port(node)))
    }

    pub(super) fn json(&self, node: u32, line: &str) -> Json {
        serde_json::from_str(&self.ok(node, &format!("{line} --json"))).expect("JSON")
    }

    /// Plans a change through a node and applies it with `options`. Returns the JSON result.
    pub(super) fn apply(&self, node: u32, change: &str, options: &str) -> Json {
        self.ok(node, &format!("layout plan {change} --out plan.json"));
        self.json(node, &format!("layout apply plan.json {options}"))
    }

    /// Carries out a change, and waits until all running nodes have learned of its end.
    pub(super) fn change(&self, node: u32, change: &str) -> Json {
        let result = self.apply(node, change, WAIT);
        self.until_agreed(&self.started());
        result
    }

    /// Returns the members in a node's layout.
    pub(super) fn members(&self, node: u32) -> Vec<u32> {
        let layout = self.json(node, "layout show");
        let nodes = layout["nodes"].as_array().expect("a list of nodes");
        let id = |entry: &Json| entry["node"].as_u64().expect("an ID") as u32;
        nodes.iter().map(id).collect()
    }
}
