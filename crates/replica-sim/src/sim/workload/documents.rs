//! Devices and server code edit one document through the caches of the nodes.
//!
//! Devices and caches act only in client operations and in `Step::Run`. They stand still while the
//! player waits for the cluster, so no device can repair a loss before the final check has seen it.
//!
//! One to five devices run the real state machines and wire format. They go offline, close the
//! document, fail to save, crash, restart from older disks, and vanish once an edit is stored. A
//! cache stalls, dies with its process, and loses notifications. The cluster can go back to a backup.
//! No reader may see the edit of a read-only device, even once that may write. After the faults, the
//! cluster must get the edits of closed copies too. Then all writers must be stored and equal,
//! presence must list exactly the open handles, and at most 96 chunks may remain.
//!
//! A device has one document, and stays below the size limit. A cluster that
//! starts with `K = 1` and at least three nodes has no restart timeout, because a wiped node that
//! is cut off would otherwise serve alone.

mod application;
mod disk;
mod driver;
mod host;
mod ledger;
pub(in crate::sim) mod program;
mod socket;
mod user;

use bytes::Bytes;
use crdt::document::cluster::internal::{self as cluster, Request};
use rand::RngExt as _;
use std::collections::BTreeMap;
use std::mem;

use self::application::Application;
pub(in crate::sim) use self::application::{Log, Own, PlainText};
use self::host::{Host, Mail};
use self::ledger::Ledger;
use self::user::User;
use super::{Kind, Open, Operation, Task, Workload};
use crate::sim::{Course, Schedule, Simulation};
use replica_proto::api::{Command, Level, Mode, NodeId};
use replica_proto::policies::chunks::Chunks;

type Cluster = Simulation<Chunks>;

/// The name and the key of the document. The player's faults also choose this key.
const NAME: &str = "a";

/// The time between two turns of the devices and caches.
const SLICE_MS: u64 = 4;

/// The interval of heartbeats and of the ticks of caches.
const TICK_MS: u64 = 1_000;

/// The clocks of devices run this much faster, so that their timeouts and pauses fit into a run.
const DEVICE_SPEED: u64 = 10;

/// The number of chunks at which every coordinator compacts.
const MAX_CHUNKS: usize = 96;

pub(in crate::sim) struct Documents<A: Application> {
    users: Vec<User<A>>,
    hosts: BTreeMap<NodeId, Host>,
    mail: Mail,
    ledger: Ledger<A>,
    /// The requests that bypass the caches, and whether each deletes the document.
    direct: Open<bool>,
    seed: u64,
}

impl<A: Application> Workload<Chunks> for Documents<A> {
    fn set_up(&mut self, schedule: &Schedule) {
        self.seed = schedule.seed;
        // With few devices, a lost edit has no other copy.
        let launch = self.ledger.application.launch();
        let user = |index| User::new(&launch, index, self.seed << 8 | index);
        self.users = (1..=1 + self.seed / 2 % 5).map(user).collect();
        self.ledger.paste_bytes = [1, 1_500, 1_500, 9_000][(self.seed / 3 % 4) as usize];
    }

    fn levels(&self) -> &'static [Level] {
        &[Level::Quorum]
    }

    fn start(&mut self, cluster: &mut Cluster, task: Task) {
        let Task {
            node,
            key,
            operation,
            kind,
        } = task;
        if let Kind::Trial { .. } = kind {
            let kind = match operation {
                Operation::Get => Request::Read,
                _ => Request::Write,
            };
            let request = Chunks::request(key, kind, cluster::Operation::default());
            return self.direct.push(cluster.ask(node, request), false);
        }
        self.follow_processes(cluster);
        let rng = cluster.rng();
        let ledger = &mut self.ledger;
        let index = rng.random_range(0..self.users.len());
        match operation {
            // Writes to other keys leave gaps between the dots of the document's chunks.
            Operation::Put(_) if key >= "d" => self.write(cluster, node, key, Some("other".into())),
            Operation::Put(_) if rng.random_bool(0.7) => self.users[index].edit(rng, ledger),
            Operation::Put(_) | Operation::Get => {
                if let Some(host) = self.hosts.get_mut(&node) {
                    host.visit(matches!(operation, Operation::Put(_)), ledger);
                }
            }
            Operation::Delete if A::IS_DISPOSABLE && self.seed % 13 < 3 && rng.random_bool(0.1) => {
                ledger.may_be_deleted = true;
                let key = ledger.key();
                self.write(cluster, node, key, None);
            }
            Operation::Delete if A::IS_DISPOSABLE && self.seed % 5 < 2 && rng.random_bool(0.1) => {
                self.restore();
            }
            Operation::Delete if rng.random_bool(0.1) => {
                let duration_ms = rng.random_range(0..TICK_MS);
                if let Some(host) = self.hosts.get_mut(&node) {
                    host.stalled_until_ms = cluster.now_ms() + duration_ms;
                    ledger
                        .application
                        .note(&format!("node {}", node.0), "stalls");
                    ledger.count("stalled sync servers");
                }
            }
            Operation::Delete => self.users[index].disturb(cluster, ledger),
        }
        self.take_turns(cluster);
        // The player's own pauses are too short for the number of chunks that starts a compaction.
        if cluster.rng().random_bool(0.3) {
            self.run_for(cluster, TICK_MS / 10);
        }
    }

    fn run_for(&mut self, cluster: &mut Cluster, ms: u64) {
        for start_ms in (0..ms).step_by(SLICE_MS as usize) {
            let rng = cluster.rng();
            if rng.random_bool(0.08) {
                let index = rng.random_range(0..self.users.len());
                self.users[index].edit(rng, &mut self.ledger);
            }
            cluster.run_for(SLICE_MS.min(ms - start_ms));
            self.take_turns(cluster);
        }
    }

    fn poll(&mut self, cluster: &mut Cluster) {
        for (deletes, answer) in self.direct.take(cluster) {
            if deletes && answer.is_ok() {
                self.ledger.note_deleted();
            }
        }
    }

    fn failures(&self) -> Vec<String> {
        self.ledger.failures.clone()
    }

    fn check(&mut self, cluster: &mut Cluster, _: &[Bytes]) -> Vec<String> {
        self.ledger.is_final = true;
        self.read_without_devices(cluster);
        if self.seed.is_multiple_of(3) {
            for user in &mut self.users {
                user.restart_promoted(cluster.rng().random());
            }
            self.run_quietly(cluster, TICK_MS);
        }
        self.check_uploads(cluster);
        for user in &mut self.users {
            user.open(cluster.rng().random());
            user.promote(&mut self.ledger);
        }
        // Silent connections time out, and the presence of their devices expires.
        self.run_quietly(cluster, 5 * TICK_MS);
        self.wait_until(cluster, "the devices agree", |it| {
            let mut users = it.users.iter();
            users.all(|user| user.is_settled(&it.users, &it.ledger))
        });
        for user in mem::take(&mut self.users) {
            user.check_finally(&mut self.ledger);
        }
        self.wait_until(cluster, "all caches are freed", Self::is_idle);
        self.read_without_devices(cluster);
        assert!(cluster.settle(60 * TICK_MS), "the replicas stay different");
        for (node, (chunks, marker)) in cluster.held(&self.ledger.key()) {
            if chunks.len() > if marker.is_empty() { MAX_CHUNKS } else { 0 } {
                let found = format!("{node} keeps {} chunks beside {marker:?}", chunks.len());
                self.ledger.violations.push(found);
            }
        }
        mem::take(&mut self.ledger.violations)
    }

    fn tally(&self, _: &Cluster) -> (usize, usize) {
        let succeeded = self.ledger.succeeded;
        (succeeded, succeeded + self.ledger.failures.len())
    }

    fn count_paths(&self, course: &mut Course) {
        course.documents = self.ledger.paths;
    }
}

impl<A: Application> Documents<A> {
    pub(in crate::sim) fn new(application: A) -> Self {
        Self {
            users: Vec::new(),
            hosts: BTreeMap::new(),
            mail: Mail::new(),
            ledger: Ledger::new(application),
            direct: Open::default(),
            seed: 0,
        }
    }

    /// Appends a chunk without a cache, or deletes the key.
    fn write(&mut self, cluster: &mut Cluster, node: NodeId, key: Bytes, chunk: Option<Bytes>) {
        let deletes = chunk.is_none();
        let operation = cluster::Operation {
            deletes,
            changes: chunk,
            ..cluster::Operation::default()
        };
        let command = Command::execute(key, operation, Mode::AfterRead);
        let request = replica_proto::api::Request::new(command, Level::Quorum);
        self.direct.push(cluster.ask(node, request), deletes);
    }

    /// Takes the cluster back to a backup, once in a run. The devices then reconnect.
    fn restore(&mut self) {
        if self.ledger.is_restored || self.ledger.may_be_deleted {
            return;
        }
        self.ledger.is_restored = true;
        self.ledger.stored.clear();
        self.hosts.clear();
        self.users.iter_mut().for_each(User::reconnect);
    }

    /// Checks that the cluster gets each writer's edits, even if its document stays closed.
    fn check_uploads(&mut self, cluster: &mut Cluster) {
        self.wait_until(cluster, "the devices have uploaded their edits", |it| {
            let mut users = it.users.iter();
            users.all(|user| user.uploaded(&it.ledger).is_some())
        });
        for user in &self.users {
            let edits = user.uploaded(&self.ledger);
            self.ledger.stored.extend(edits.into_iter().flatten());
        }
        self.read_without_devices(cluster);
    }

    /// Drops the hosts of the processes that have ended, and starts those of new processes.
    fn follow_processes(&mut self, cluster: &Cluster) {
        let hosts = &mut self.hosts;
        hosts.retain(|node, host| cluster.process(*node) == Some(host.process));
        for node in cluster.node_ids() {
            if let Some(process) = cluster.process(node) {
                let start = || Host::new::<A>(node, process);
                hosts.entry(node).or_insert_with(start);
            }
        }
    }

    fn take_turns(&mut self, cluster: &mut Cluster) {
        self.follow_processes(cluster);
        for user in &mut self.users {
            user.take_turn(cluster, &mut self.hosts, &mut self.ledger);
        }
        for (node, host) in &mut self.hosts {
            if !cluster.is_paused(*node) && cluster.now_ms() >= host.stalled_until_ms {
                host.take_turn(cluster, &mut self.mail, &mut self.ledger);
            }
        }
    }

    /// Reads the document through a new cache on every node, while the devices stand still.
    fn read_without_devices(&mut self, cluster: &mut Cluster) {
        let users = mem::take(&mut self.users);
        let hosts = mem::take(&mut self.hosts);
        let failures = self.ledger.failures.len();
        self.follow_processes(cluster);
        for host in self.hosts.values_mut() {
            host.visit(false, &self.ledger);
        }
        self.wait_until(cluster, "new clients are served", Self::is_idle);
        let failed = &self.ledger.failures[failures..];
        let reads = failed.iter().filter(|it| it.starts_with("Read"));
        self.ledger.violations.extend(reads.cloned());
        self.users = users;
        self.hosts = hosts;
    }

    fn is_idle(&self) -> bool {
        self.hosts.values().all(Host::is_idle)
    }

    /// Lets time pass without new edits.
    fn run_quietly(&mut self, cluster: &mut Cluster, ms: u64) {
        for _ in 0..ms / SLICE_MS {
            cluster.run_for(SLICE_MS);
            self.take_turns(cluster);
        }
    }

    fn wait_until(&mut self, cluster: &mut Cluster, what: &str, holds: impl Fn(&Self) -> bool) {
        let end_ms = cluster.now_ms() + 60 * TICK_MS;
        while !holds(self) {
            if cluster.now_ms() >= end_ms {
                let users: Vec<_> = self.users.iter().map(User::status).collect();
                let found = format!("not live: waited in vain until {what}: {users:?}");
                return self.ledger.violations.push(found);
            }
            self.run_quietly(cluster, TICK_MS / 10);
        }
    }
}
