//! What is measured: our nodes, and the servers beside them, each on free ports and in a directory of its own.
//!
//! Our nodes have `storage.reserve_bytes = 0`, so their write-ahead log cannot grow as it does by
//! default.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use tempfile::TempDir;

use super::control::until;
use super::process::Process;
use super::wire::Wire;
use crate::row::Side;

/// How long servers may take to start.
const PATIENCE: Duration = Duration::from_secs(120);

/// How the peers are installed on Debian.
const INSTALL: &str = "sudo apt-get install redis-server etcd-server";

/// The replication factor of a cluster with at least this many nodes.
pub const MAX_REPLICAS: usize = 3;

/// The number of partitions that `replicad config` recommends for a sharded cluster.
const PARTITIONS_PER_NODE: usize = 20;

/// Processes that are one system.
#[derive(Debug)]
pub struct System {
    pub side: Side,
    pub wire: Wire,
    /// Where clients connect.
    pub addresses: Vec<SocketAddr>,
    pub processes: Vec<Process>,
    directory: TempDir,
    program: PathBuf,
}

/// The settings of a `replicad` cluster that differ between benchmarks.
#[derive(Debug, Clone, Copy)]
pub struct Setup {
    pub nodes: usize,
    /// The value of `storage.sync`.
    pub sync: &'static str,
    /// The value of `node.threads`; 0 selects the server's default.
    pub threads: usize,
}

impl Setup {
    /// Three nodes that acknowledge a write before they fsync it.
    pub const IN_MEMORY: Self = Self {
        nodes: 3,
        sync: "interval",
        threads: 0,
    };

    /// Three nodes that fsync a write before they acknowledge it.
    pub const ON_DISK: Self = Self {
        sync: "always",
        ..Self::IN_MEMORY
    };

    /// Returns the configuration file of the node with index `i`.
    fn config(self, i: usize, data: &Path, clients: &[SocketAddr], peers: &[SocketAddr]) -> String {
        let Self {
            nodes,
            sync,
            threads,
        } = self;
        let member = |i: usize| {
            let id = i + 1;
            let peer = peers[i];
            let client = clients[i];
            format!("{{ id = {id}, address = \"{peer}\", client = \"{client}\" }}")
        };
        let members = (0..nodes).map(member).collect::<Vec<_>>().join(", ");
        let sharding = if nodes > MAX_REPLICAS {
            format!(
                "[store]\nreplication_factor = {MAX_REPLICAS}\npartitions = {}\n",
                PARTITIONS_PER_NODE * nodes
            )
        } else {
            String::new()
        };
        let id = i + 1;
        let peer = peers[i];
        let client = clients[i];
        format!(
            "[node]\nid = {id}\ndata_dir = {data:?}\nthreads = {threads}\n\
             [cluster]\nnodes = [{members}]\n{sharding}\
             [listen]\nclients = \"{client}\"\npeers = \"{peer}\"\n\
             [storage]\nsync = \"{sync}\"\nreserve_bytes = 0\n[log]\nlevel = \"error\"\n"
        )
    }
}

/// Builds our program and says where it is. `REPLICAD_PROGRAM` names another one, which is not built.
///
/// # Errors
/// If it cannot be built.
pub fn program() -> Result<PathBuf, String> {
    if let Some(program) = std::env::var_os("REPLICAD_PROGRAM") {
        return Ok(program.into());
    }
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let mut build = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    build
        .current_dir(&root)
        .args(["build", "--release", "--quiet", "-p", "replicad"]);
    let built = build
        .status()
        .map_err(|error| format!("cargo does not run: {error}"))?;
    if !built.success() {
        return Err("replicad cannot be built".into());
    }
    let target = std::env::var_os("CARGO_TARGET_DIR").map(PathBuf::from);
    let program = target
        .unwrap_or_else(|| root.join("target"))
        .join("release/replicad");
    program
        .canonicalize()
        .map_err(|error| format!("{}: {error}", program.display()))
}

impl System {
    /// Starts and bootstraps a `replicad` cluster, and waits until every node serves.
    ///
    /// # Errors
    /// If a node does not start serving.
    pub fn ours(program: &Path, setup: Setup) -> Result<Self, String> {
        let directory = directory()?;
        let ports = ports(2 * setup.nodes)?;
        let (clients, peers) = ports.split_at(setup.nodes);
        for i in 0..setup.nodes {
            let data = directory.path().join(format!("data-{i}"));
            let text = setup.config(i, &data, clients, peers);
            let file = directory.path().join(format!("node-{i}.toml"));
            std::fs::write(file, text).map_err(|error| error.to_string())?;
        }
        let mut system = Self {
            side: Side::Ours,
            wire: Wire::Resp,
            addresses: clients.to_vec(),
            processes: Vec::new(),
            directory,
            program: program.to_owned(),
        };
        for (i, client) in clients.iter().enumerate() {
            let process = system.node(i)?;
            system.processes.push(process);
            until(*client, &["PING"], "PONG", PATIENCE)?;
        }
        let port = clients[0].port().to_string();
        let word = Command::new(program)
            .args(["bootstrap", "--port", &port])
            .output();
        let word = word.map_err(|error| error.to_string())?;
        if !word.status.success() {
            return Err(format!(
                "bootstrap: {}",
                String::from_utf8_lossy(&word.stderr)
            ));
        }
        for i in 0..setup.nodes {
            system.until_up(i)?;
        }
        Ok(system)
    }

    /// Returns the path of the configuration file of the node with index `i`.
    pub fn config_file(&self, i: usize) -> PathBuf {
        self.directory.path().join(format!("node-{i}.toml"))
    }

    /// Starts one node of ours.
    fn node(&self, i: usize) -> Result<Process, String> {
        let mut start = Command::new(&self.program);
        start.arg("start").arg("--config").arg(self.config_file(i));
        Process::start(&mut start).map_err(|error| error.to_string())
    }

    /// Starts a node of ours again.
    ///
    /// # Errors
    /// If the system refuses.
    pub fn restart(&mut self, i: usize) -> Result<(), String> {
        self.processes[i] = self.node(i)?;
        Ok(())
    }

    /// Waits until a node of ours answers a read that needs a quorum, and gives the time that took.
    ///
    /// # Errors
    /// If it does not.
    pub fn until_up(&self, i: usize) -> Result<Duration, String> {
        let address = self.addresses[i];
        let up = until(address, &["INFO"], "state:up", PATIENCE)?;
        Ok(up + until(address, &["GET", "nothing"], "$-1", PATIENCE)?)
    }

    /// Removes what a node of ours has stored.
    ///
    /// # Errors
    /// If it cannot be removed.
    pub fn lose_data(&self, i: usize) -> Result<(), String> {
        let data = self.directory.path().join(format!("data-{i}"));
        std::fs::remove_dir_all(data).map_err(|error| error.to_string())
    }

    /// Starts one redis-server that keeps its data in memory; `None` if it is not installed.
    pub fn redis() -> Option<Self> {
        let part = "alone, in memory";
        or_message(part, Self::redis_servers(part, 1, false))
    }

    /// Starts a redis-server with two replicas. Its clients wait for one replica after each batch.
    pub fn redis_replicated(syncs: bool) -> Option<Self> {
        let part = if syncs {
            "3 processes, WAIT 1, appendfsync always"
        } else {
            "3 processes, WAIT 1, in memory"
        };
        or_message(part, Self::redis_servers(part, 3, syncs))
    }

    fn redis_servers(part: &'static str, count: usize, syncs: bool) -> Result<Self, String> {
        let directory = directory()?;
        let addresses = ports(count)?;
        let mut processes = Vec::new();
        for (i, address) in addresses.iter().enumerate() {
            let data = directory.path().join(i.to_string());
            std::fs::create_dir(&data).map_err(|error| error.to_string())?;
            let mut start = Command::new("redis-server");
            start.args(["--port", &address.port().to_string(), "--bind", "127.0.0.1"]);
            start
                .args(["--save", "", "--maxclients", "2000", "--dir"])
                .arg(&data);
            start.args(["--repl-diskless-sync-delay", "0"]);
            if syncs {
                start.args(["--appendonly", "yes", "--appendfsync", "always"])
            } else {
                start.args(["--appendonly", "no"])
            };
            if i > 0 {
                start.args(["--replicaof", "127.0.0.1", &addresses[0].port().to_string()]);
            }
            processes.push(Process::start(&mut start).map_err(|error| error.to_string())?);
            until(*address, &["PING"], "PONG", PATIENCE)?;
        }
        for address in &addresses[1..] {
            until(
                *address,
                &["INFO", "replication"],
                "master_link_status:up",
                PATIENCE,
            )?;
        }
        let version = version("redis-server", "v=")?;
        Ok(Self {
            side: Side::System(format!("redis-server {version}, {part}")),
            wire: if count > 1 {
                Wire::RespWait
            } else {
                Wire::Resp
            },
            addresses: addresses[..1].to_vec(),
            processes,
            directory,
            program: PathBuf::new(),
        })
    }

    /// Three nodes of etcd; none if it is not installed.
    pub fn etcd() -> Option<Self> {
        or_message("etcd", Self::etcd_nodes())
    }

    fn etcd_nodes() -> Result<Self, String> {
        let directory = directory()?;
        let ports = ports(6)?;
        let (clients, peers) = ports.split_at(3);
        let all: Vec<String> = (0..3)
            .map(|i| format!("n{i}=http://{}", peers[i]))
            .collect();
        let mut processes = Vec::new();
        for i in 0..3 {
            let client = format!("http://{}", clients[i]);
            let peer = format!("http://{}", peers[i]);
            let mut start = Command::new("etcd");
            start.args([
                "--name",
                &format!("n{i}"),
                "--initial-cluster",
                &all.join(","),
            ]);
            start.args([
                "--listen-client-urls",
                &client,
                "--advertise-client-urls",
                &client,
            ]);
            start.args([
                "--listen-peer-urls",
                &peer,
                "--initial-advertise-peer-urls",
                &peer,
            ]);
            start
                .arg("--data-dir")
                .arg(directory.path().join(i.to_string()));
            processes.push(Process::start(&mut start).map_err(|error| error.to_string())?);
        }
        let version = version("etcd", "etcd Version: ")?;
        let system = Self {
            side: Side::System(format!("etcd {version}, 3 nodes, JSON gateway")),
            wire: Wire::EtcdJson,
            addresses: clients.to_vec(),
            processes,
            directory,
            program: PathBuf::new(),
        };
        super::throughput::until_it_writes(&system, PATIENCE)?;
        Ok(system)
    }

    /// Processor time of all processes so far.
    pub fn cpu(&self) -> Duration {
        self.processes.iter().map(Process::cpu).sum()
    }

    /// Returns the mean resident memory of the processes, in bytes.
    pub fn resident_bytes(&self) -> f64 {
        let total: u64 = self.processes.iter().map(Process::resident_bytes).sum();
        total as f64 / self.processes.len() as f64
    }
}

/// Leaves out what cannot be started, and says so.
fn or_message(what: &str, started: Result<System, String>) -> Option<System> {
    started
        .map_err(|error| eprintln!("left out: {what}: {error}; to install it: {INSTALL}"))
        .ok()
}

fn directory() -> Result<TempDir, String> {
    tempfile::tempdir().map_err(|error| error.to_string())
}

/// Free addresses on loopback. All are held until all are known, so that they differ.
pub fn ports(count: usize) -> Result<Vec<SocketAddr>, String> {
    let bind = |_| TcpListener::bind((Ipv4Addr::LOCALHOST, 0));
    let listeners: Result<Vec<TcpListener>, _> = (0..count).map(bind).collect();
    let addresses: Result<Vec<SocketAddr>, _> =
        listeners.and_then(|all| all.iter().map(TcpListener::local_addr).collect());
    addresses.map_err(|error| error.to_string())
}

/// The version that a program says it has.
fn version(program: &str, before: &str) -> Result<String, String> {
    let said = Command::new(program).arg("--version").output();
    let said = said.map_err(|error| error.to_string())?;
    let text = String::from_utf8_lossy(&said.stdout).into_owned();
    let rest = text.split(before).nth(1).unwrap_or("?");
    Ok(rest.split_whitespace().next().unwrap_or("?").to_owned())
}
