//! A cluster of processes, each in a network of its own.

mod network;

use redis::{Cmd, Connection, FromRedisValue, RedisResult};
use replica::NodeId;
use replica_runtime::net::certificates::{self, Authority};
use std::collections::BTreeMap;
use std::fs::File;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::common::cluster::{ProcessCluster, Setup};
use crate::common::running::{all_nodes_agree, up_nodes_agree};
use crate::relay::Relay;
use crate::world::{output, run};

pub(crate) use crate::common::running::{PATIENCE, until};

/// How long a client waits for a connection: packets to a node that is cut off are lost.
const CONNECT_PATIENCE: Duration = Duration::from_secs(1);

/// How long a client of a round waits for a node: longer than the node takes to give up a request.
const ANSWER_PATIENCE: Duration = Duration::from_millis(2_500);

/// How long a request may take, unless the plan says otherwise.
pub(crate) const REQUEST_MS: u64 = 1_500;

/// The name of every cluster, which is the default.
const CLUSTER_NAME: &str = "replicad";

/// The smallest log, so that rounds of seconds include checkpoints.
pub(crate) const STORAGE: &str = "reserve_bytes = 0\nwaiting_bytes = 1048576";

/// What a cluster is made of.
#[derive(Debug, Clone)]
pub(crate) struct Plan {
    /// How many nodes.
    pub(crate) nodes: u32,
    /// How many of them hold each key; all if it is not said.
    pub(crate) owners: Option<u32>,
    /// The section `[store]` of their files, without that.
    pub(crate) store: String,
    /// The section `[storage]`.
    pub(crate) storage: String,
    /// The section `[limits]`.
    pub(crate) limits: String,
    /// The section `[timeouts]`.
    pub(crate) timeouts: String,
    /// Whether they speak TLS with each other.
    pub(crate) has_tls: bool,
    /// Whether their clocks can be set.
    pub(crate) has_clocks: bool,
    /// Whether they reach each other through relays. Then no packet tells who has sent it, and only relays can lose anything.
    pub(crate) has_relays: bool,
    /// Size of a file system of its own for each node, in MiB.
    pub(crate) disk_mib: Option<u32>,
}

impl Plan {
    /// Nodes with small disks of their own.
    pub(crate) fn with_disks() -> Self {
        Self {
            storage: format!("reserve_bytes = {}\nwaiting_bytes = {}", 16 << 20, 1 << 20),
            disk_mib: Some(64),
            ..Self::default()
        }
    }

    /// Nodes that give up late: where every request has to succeed, however slow the machine is.
    pub(crate) fn patient() -> Self {
        Self {
            timeouts: "request_ms = 40000\ndead_ms = 30000".into(),
            ..Self::default()
        }
    }
}

impl Default for Plan {
    fn default() -> Self {
        Self {
            nodes: 3,
            owners: None,
            store: String::new(),
            storage: STORAGE.into(),
            limits: String::new(),
            timeouts: format!("request_ms = {REQUEST_MS}"),
            has_tls: false,
            has_clocks: false,
            has_relays: false,
            disk_mib: None,
        }
    }
}

pub(crate) type Cluster = ProcessCluster<Namespaces>;

/// Nodes that each have a network namespace and a configuration file.
pub(crate) struct Namespaces {
    plan: Plan,
    relays: BTreeMap<u32, Arc<Relay>>,
    /// The library that sets clocks.
    faketime: Option<String>,
}

/// The address of a node.
pub(crate) fn ip(node: u32) -> String {
    format!("10.77.0.{}", 10 + node)
}

/// Connects to a node as a client.
pub(crate) fn connect(node: u32) -> RedisResult<Connection> {
    connect_for(node, PATIENCE)
}

/// Connects as a client that soon asks another node.
pub(crate) fn connect_briefly(node: u32) -> RedisResult<Connection> {
    connect_for(node, ANSWER_PATIENCE)
}

fn connect_for(node: u32, patience: Duration) -> RedisResult<Connection> {
    let client = redis::Client::open(format!("redis://{}:7001/", ip(node)))?;
    let connection = client.get_connection_with_timeout(patience.min(CONNECT_PATIENCE))?;
    connection.set_read_timeout(Some(patience))?;
    connection.set_write_timeout(Some(patience))?;
    Ok(connection)
}

/// The library that sets clocks; `None` if it is not installed.
pub(crate) fn faketime() -> Option<String> {
    let mut command = Command::new("faketime");
    let told = command
        .args(["-f", "+0s", "printenv", "LD_PRELOAD"])
        .output();
    let told = told.ok().filter(|output| output.status.success())?;
    Some(String::from_utf8_lossy(&told.stdout).trim().to_owned())
}

impl Cluster {
    /// Nodes that have not started, connected with each other.
    pub(crate) fn new(plan: Plan) -> Self {
        let faketime = plan
            .has_clocks
            .then(|| faketime().expect("faketime is installed"));
        let relayed = (1..=plan.nodes).filter(|_| plan.has_relays);
        let relay = |node| (node, Relay::to(format!("{}:7101", ip(node))));
        let cluster = Self::with_setup(Namespaces {
            relays: relayed.map(relay).collect(),
            plan,
            faketime,
        });
        if cluster.setup.plan.has_tls {
            cluster.certify();
        }
        for node in cluster.nodes() {
            cluster.wire(node);
            std::fs::write(cluster.file(node, "toml"), cluster.settings(node)).expect("a file");
            std::fs::create_dir(cluster.disk(node)).expect("a directory");
            if let Some(mib) = cluster.setup.plan.disk_mib {
                let disk = cluster.disk(node);
                run(&format!(
                    "mount -t tmpfs -o size={mib}m tmpfs {}",
                    disk.display()
                ));
            }
            cluster.set_clock(node, 0);
        }
        cluster
    }

    /// A new cluster that serves.
    pub(crate) fn begun(plan: Plan) -> Self {
        let mut cluster = Self::new(plan);
        for node in cluster.nodes() {
            cluster.start(node);
        }
        let mut word = redis::cmd("REPLICAD");
        word.arg("BOOTSTRAP");
        until("the cluster begins", || {
            cluster.ask::<String>(1, &word).is_ok() || cluster.up_at(1) > 0
        });
        cluster.until_up();
        cluster
    }

    /// Makes an authority, and a certificate of each node.
    fn certify(&self) {
        let certificates = self.certificates();
        certificates::make_authority(&certificates, CLUSTER_NAME, 1).expect("an authority");
        let authority = Authority::load(&certificates).expect("it was just made");
        for node in self.nodes() {
            let hosts = [ip(node)];
            authority
                .make_node(&certificates, CLUSTER_NAME, NodeId(node), &hosts, 1)
                .expect("a certificate");
        }
    }

    fn certificates(&self) -> PathBuf {
        self.path("certificates")
    }

    fn tls_settings(&self, node: u32) -> String {
        if !self.setup.plan.has_tls {
            return String::new();
        }
        let file = |name: String| self.certificates().join(name);
        format!(
            "[tls.peers]\nca = {:?}\ncert = {:?}\nkey = {:?}\n",
            file("ca.pem".into()),
            file(format!("node-{node}.pem")),
            file(format!("node-{node}-key.pem")),
        )
    }

    fn settings(&self, node: u32) -> String {
        let entry = |id: u32| {
            let ip = ip(id);
            let relay = self
                .setup
                .relays
                .get(&id)
                .map(|relay| relay.address.to_string());
            let address = relay.unwrap_or_else(|| format!("{ip}:7101"));
            format!(r#"{{ id = {id}, address = "{address}", client = "{ip}:7001" }}"#)
        };
        let nodes: Vec<String> = self.nodes().map(entry).collect();
        let owners = self.setup.plan.owners.unwrap_or(self.setup.plan.nodes);
        format!(
            "[node]\nid = {node}\ndata_dir = {:?}\n[cluster]\nnodes = [{}]\n\
             [listen]\nclients = \"{ip}:7001\"\npeers = \"{ip}:7101\"\ninsecure = true\n\
             [store]\nreplication_factor = {owners}\n{}\n[storage]\n{}\n[limits]\n{}\n[timeouts]\n{}\n{}\
             [metrics]\nlisten = \"0.0.0.0:7201\"\n",
            self.data(node),
            nodes.join(", "),
            self.setup.plan.store,
            self.setup.plan.storage,
            self.setup.plan.limits,
            self.setup.plan.timeouts,
            self.tls_settings(node),
            ip = ip(node),
        )
    }

    /// The numbers of the nodes.
    pub(crate) fn nodes(&self) -> std::ops::RangeInclusive<u32> {
        1..=self.setup.plan.nodes
    }

    /// The file system of a node.
    pub(crate) fn disk(&self, node: u32) -> PathBuf {
        self.path(&format!("disk-{node}"))
    }

    /// The data directory of a node.
    pub(crate) fn data(&self, node: u32) -> PathBuf {
        self.disk(node).join("data")
    }

    fn file(&self, node: u32, extension: &str) -> PathBuf {
        self.path(&format!("node-{node}.{extension}"))
    }

    /// Sets the clock of a node this many seconds before or behind the machine's, also while it runs.
    pub(crate) fn set_clock(&self, node: u32, seconds: i64) {
        std::fs::write(self.file(node, "clock"), format!("{seconds:+}s\n")).expect("a file");
    }

    /// Whether a node's process is there.
    pub(crate) fn is_running(&mut self, node: u32) -> bool {
        self.started().contains(&node) && self.exit_status(node).is_none()
    }

    /// The memory of a node, in KiB.
    pub(crate) fn resident_kib(&self, node: u32) -> u64 {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.pid(node)));
        let status = status.expect("the node runs");
        let line = status.lines().find(|line| line.starts_with("VmRSS:"));
        let number = line.and_then(|line| line.split_whitespace().nth(1));
        number
            .and_then(|number| number.parse().ok())
            .expect("a number")
    }

    /// Asks a node over a connection of its own.
    pub(crate) fn ask<T: FromRedisValue>(&self, node: u32, command: &Cmd) -> RedisResult<T> {
        command.query(&mut connect(node)?)
    }

    /// Waits until all nodes know and show the same.
    pub(crate) fn until_equal(&self) {
        let mut last = None;
        let start = Instant::now();
        while !self.is_equal(&mut last) {
            assert!(
                start.elapsed() < PATIENCE,
                "the nodes are not equal within {PATIENCE:?}: {last:#?}"
            );
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    /// Waits until the nodes that run know and show the same.
    pub(crate) fn until_those_up_are_equal(&self) {
        let started = self.started();
        let Some(asked) = started.first() else {
            return;
        };
        until("the nodes that are up are equal", || {
            let status = self.status(*asked);
            status.is_some_and(|status| up_nodes_agree(&status, started.len()))
        });
    }

    /// Whether all nodes know and show the same; `last` is what they have said.
    pub(crate) fn is_equal(&self, last: &mut Option<serde_json::Value>) -> bool {
        if self.setup.plan.owners.is_some() {
            return self.owners_are_equal(last);
        }
        *last = self.status(1);
        let count = self.setup.plan.nodes as usize;
        last.as_ref().is_some_and(|it| all_nodes_agree(it, count))
    }

    /// Whether the owners of each partition show the same, where nodes hold different keys.
    fn owners_are_equal(&self, last: &mut Option<serde_json::Value>) -> bool {
        let mut command = redis::cmd("REPLICAD");
        let text: RedisResult<String> = self.ask(1, command.arg("VERIFY"));
        let verdict = text.map(|text| serde_json::from_str(&text).expect("JSON"));
        *last = verdict.ok().map(|verdict: serde_json::Value| {
            serde_json::json!({ "outcome": verdict["outcome"], "unequal": verdict["unequal"] })
        });
        last.as_ref().is_some_and(|last| last["outcome"] == "equal")
    }

    /// Checks that no node has ended by itself or panicked.
    pub(crate) fn check_health(&mut self) {
        for node in self.started() {
            let log = std::fs::read_to_string(self.log(node)).expect("a log");
            // By the log, or by the standard library before there is one. A corrupt page can make
            // redb panic, which the node handles by quarantining the store.
            let is_panic = |line: &str| line.contains("panicked") && !line.contains("quarantined");
            assert!(!log.lines().any(is_panic), "node {node}: {log}");
            assert!(self.is_running(node), "node {node} has ended: {log}");
        }
    }

    /// Whether a node's process stands still.
    pub(crate) fn is_paused(&self, node: u32) -> bool {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.pid(node)));
        let status = status.unwrap_or_default();
        let state = status.lines().find(|line| line.starts_with("State:"));
        state.is_some_and(|state| state.contains("T (stopped)"))
    }
}

/// A command line in the network of a node.
fn inside(node: u32, line: &str) -> String {
    format!("nsenter --net=/run/netns/n{node} {line}")
}

impl Setup for Namespaces {
    type Node = u32;

    fn start_command(cluster: &Cluster, node: u32) -> Command {
        let log = File::options()
            .create(true)
            .append(true)
            .open(cluster.log(node));
        let log = log.expect("a file");
        let mut command = Command::new("nsenter");
        command
            .arg(format!("--net=/run/netns/n{node}"))
            .arg(env!("CARGO_BIN_EXE_replicad"))
            .args(["start", "--config"])
            .arg(cluster.file(node, "toml"))
            .stdin(Stdio::null())
            .stdout(log.try_clone().expect("a file"))
            .stderr(log);
        if let Some(relay) = cluster.setup.relays.get(&node) {
            // Otherwise the peers would fall back to the node's listening address.
            command.args(["--advertise", &relay.address.to_string()]);
        }
        if let Some(library) = &cluster.setup.faketime {
            command
                .env("LD_PRELOAD", library)
                .env("FAKETIME_TIMESTAMP_FILE", cluster.file(node, "clock"))
                .env("FAKETIME_NO_CACHE", "1")
                .env("FAKETIME_DONT_FAKE_MONOTONIC", "1")
                .env("DONT_FAKE_MONOTONIC", "1");
        }
        command
    }

    fn status(cluster: &Cluster, node: u32) -> Option<serde_json::Value> {
        let mut command = redis::cmd("REPLICAD");
        let text: String = cluster.ask(node, command.arg("STATUS")).ok()?;
        Some(serde_json::from_str(&text).expect("JSON"))
    }

    fn clean_up(cluster: &Cluster) {
        if std::thread::panicking() {
            for node in cluster.nodes() {
                let log = std::fs::read_to_string(cluster.log(node)).unwrap_or_default();
                let from = log.len().saturating_sub(2_000);
                eprintln!("-- node {node}: {}", log.get(from..).unwrap_or(&log));
            }
        }
        for node in cluster.nodes() {
            if cluster.setup.plan.disk_mib.is_some() {
                let _unmounted = output(&format!("umount {}", cluster.disk(node).display()));
            }
            // The next cluster of this world has the same names.
            let _gone = output(&format!("ip link del v{node}"));
            let _gone = output(&format!("ip netns del n{node}"));
        }
    }
}
