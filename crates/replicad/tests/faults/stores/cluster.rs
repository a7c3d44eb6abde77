//! The processes of one store, and the requests to them.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::mpsc::{self, Receiver};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Instant;

use super::history::{History, Record};
use super::messages::{Action, Command, Consistency, Disk, Id, Reply, Request, Settings};
use super::network::Network;
use super::process::Process;
use super::shape::Shape;
use crate::cluster::{PATIENCE, ip};
use crate::world::lock;

/// A node logs one of these if it cannot read a peer's message, or has found a bug.
const ALARMS: [&str; 5] = [
    "not a valid message",
    "cannot decode",
    "cannot replicate",
    "corrupt",
    "panic",
];

/// A write's timestamp can be below those of this many earlier requests.
const TIMESTAMP_DISORDER: u64 = 61;

pub(super) struct Cluster {
    pub(super) shape: Shape,
    processes: Mutex<BTreeMap<u32, Process>>,
    pub(super) network: Network,
    /// In memory, so that other users of the machine's disk cause no stalls.
    directory: PathBuf,
    /// The nodes that have a disk of adjustable speed instead of a data directory.
    adjustable: Vec<u32>,
    history: Arc<Mutex<History>>,
    next_id: AtomicUsize,
}

/// A request that was sent.
pub(super) struct Pending {
    pub(super) id: Id,
    pub(super) reply: Receiver<Reply>,
}

/// Returns the node program of this tree, which `tests/faults` builds.
pub(super) fn current_program() -> PathBuf {
    let test = std::env::current_exe().expect("the path of this test");
    let program = test.with_file_name("../store-node");
    assert!(program.exists(), "run this test with tests/faults");
    program
}

impl Cluster {
    /// Starts all nodes on unlimited links, and waits until they serve.
    pub(super) fn start(shape: Shape, adjustable: &[u32]) -> Self {
        Self::start_with(shape, adjustable, &current_program())
    }

    pub(super) fn start_with(shape: Shape, adjustable: &[u32], program: &Path) -> Self {
        let network = Network::new(shape.nodes);
        let directory = Path::new("/run").join(network.bridge());
        fs::create_dir(&directory).expect("a directory");
        let cluster = Self {
            shape,
            processes: Mutex::default(),
            network,
            directory,
            adjustable: adjustable.to_vec(),
            history: Arc::default(),
            next_id: AtomicUsize::new(1),
        };
        for node in shape.ids() {
            cluster.launch(node, program);
        }
        for node in shape.ids() {
            cluster.await_ready(node);
        }
        cluster
    }

    pub(super) fn launch(&self, node: u32, program: &Path) {
        let disk = if self.adjustable.contains(&node) {
            Disk::Adjustable
        } else {
            Disk::Directory(self.data(node))
        };
        let address = |id| (id, format!("{}:7101", ip(id)));
        let settings = Settings {
            store: self.shape.store,
            node,
            peers: self.shape.ids().map(address).collect(),
            disk,
        };
        let log = File::options()
            .create(true)
            .append(true)
            .open(self.log(node));
        let mut command = std::process::Command::new("nsenter");
        command.arg(self.network.entrance(node)).arg(program);
        command.arg(serde_json::to_string(&settings).expect("plain data"));
        let process = Process::spawn(command.stderr(log.expect("a log file")));
        lock(&self.processes).insert(node, process);
    }

    pub(super) fn await_ready(&self, node: u32) {
        let reply = self.ask(node, Command::AwaitReady);
        assert!(
            matches!(reply, Reply::Done { .. }),
            "node {node}: {reply:?}"
        );
    }

    pub(super) fn kill(&self, node: u32) {
        drop(self.take(node));
    }

    /// Sends a node no further requests, and stops it once it has replied to all.
    pub(super) fn shut_down(&self, node: u32) {
        self.take(node).shut_down();
    }

    pub(super) fn signal(&self, node: u32, signal: &str) {
        lock(&self.processes)[&node].signal(signal);
    }

    pub(super) fn erase_disk(&self, node: u32) {
        fs::remove_dir_all(self.data(node)).expect("a data directory");
    }

    pub(super) fn history(&self) -> MutexGuard<'_, History> {
        lock(&self.history)
    }

    /// Returns a request without a session, with a unique timestamp that is slightly out of order.
    pub(super) fn request(&self, key: String, action: Action) -> Request {
        let number = self.next_id.fetch_add(1, Relaxed) as u64;
        Request {
            key,
            action,
            consistency: Consistency::Default,
            timestamp: (number + number * number % TIMESTAMP_DISORDER) << 32 | number,
        }
    }

    /// Sends and records a request. Returns `None` if the node is down.
    pub(super) fn submit(&self, node: u32, request: Request) -> Option<Pending> {
        let processes = lock(&self.processes);
        let process = processes.get(&node)?;
        let id = self.next_id.fetch_add(1, Relaxed);
        let record = Record {
            id,
            node,
            request: request.clone(),
            session: None,
            invoked: Instant::now(),
            reply: None,
        };
        self.history().records.insert(id, record);

        let history = Arc::clone(&self.history);
        let (sender, reply) = mpsc::channel();
        let on_reply = move |reply: Reply| {
            let timed = (Instant::now(), reply.clone());
            lock(&history).records.get_mut(&id).expect("a record").reply = Some(timed);
            let _nobody_waits = sender.send(reply);
        };
        process.send(id, Command::Request(request), Box::new(on_reply));
        Some(Pending { id, reply })
    }

    /// Waits until the requests have their replies or their nodes have ended.
    pub(super) fn collect(&self, pending: impl IntoIterator<Item = Pending>) -> Vec<Record> {
        let deadline = Instant::now() + PATIENCE;
        let record = |Pending { id, reply }| {
            let _recorded = reply.recv_timeout(deadline.saturating_duration_since(Instant::now()));
            self.history().records[&id].clone()
        };
        pending.into_iter().map(record).collect()
    }

    /// Executes a command that is not a request.
    pub(super) fn ask(&self, node: u32, command: Command) -> Reply {
        let description = format!("{command:?}");
        let id = self.next_id.fetch_add(1, Relaxed);
        let (sender, reply) = mpsc::channel();
        let on_reply = move |reply| drop(sender.send(reply));
        lock(&self.processes)[&node].send(id, command, Box::new(on_reply));
        let reply = reply.recv_timeout(PATIENCE);
        reply.unwrap_or_else(|error| panic!("node {node} ignores {description}: {error}"))
    }

    /// Checks that all nodes run, and that none has logged an alarm.
    pub(super) fn check_health(&self) {
        for node in self.shape.ids() {
            let status = lock(&self.processes)
                .get_mut(&node)
                .map(Process::exit_status);
            assert_eq!(status, Some(None), "node {node} has ended");
            let log = fs::read_to_string(self.log(node)).expect("a log file");
            let is_alarm = |line: &&str| ALARMS.iter().any(|alarm| line.contains(alarm));
            assert_eq!(log.lines().find(is_alarm), None, "the log of node {node}");
        }
    }

    pub(super) fn has_logged(&self, node: u32, text: &str) -> bool {
        let log = fs::read_to_string(self.log(node)).expect("a log file");
        log.contains(text)
    }

    fn take(&self, node: u32) -> Process {
        lock(&self.processes).remove(&node).expect("the node runs")
    }

    fn data(&self, node: u32) -> PathBuf {
        self.directory.join(format!("data-{node}"))
    }

    fn log(&self, node: u32) -> PathBuf {
        self.directory.join(format!("log-{node}"))
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if std::thread::panicking() {
            for node in self.shape.ids() {
                let log = fs::read_to_string(self.log(node)).unwrap_or_default();
                let lines: Vec<&str> = log.lines().collect();
                let last = &lines[lines.len().saturating_sub(3)..];
                eprintln!("-- node {node}:\n{}", last.join("\n"));
            }
        }
        lock(&self.processes).clear();
        let _gone = fs::remove_dir_all(&self.directory);
    }
}
