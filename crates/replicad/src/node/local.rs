//! A whole cluster in this process. Each node has its own thread, and messages go straight to inboxes.

mod admin;

use replica::policies::register::Register;
use replica::storage::StorageError;
use replica::{ClockKind, Config, ConfigError, NodeId};
use replica_runtime::disk::{
    Standing, StoreError, StoreFile, StoreOptions, StoreOwner, StoreReader, StoreSettings,
};
use replica_runtime::host::{self, Actor, InboxLimits, Mailbox, OpenError, Origin, Signal};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError, RwLock};
use std::thread::JoinHandle;
use std::time::Instant;
use tokio::sync::Semaphore;

use super::backend::NodeBackend;
use super::data_dir::{DataDir, DataDirError};
use super::layouts::Owned;
use super::options::{NetworkOptions, SpaceConfigs};
use super::spaces::{Spaces, Traced};
use crate::backend::Backend;
use crate::limits::{Limits, MAX_STORED_KEY_BYTES, REQUEST_TIMEOUT_MS};
use crate::locks::Locks;
use crate::model::lock;
use crate::model::store::ConflictPolicy;
use crate::telemetry::metrics::RequestMetrics;
use crate::telemetry::page::Page;

/// How far a timestamp may be ahead of a node's physical clock. The bound tolerates normal drift,
/// but not a wrong date.
const DRIFT_BOUND_MS: u64 = 60_000;

/// The default of `timeouts.audit_interval_ms`.
const AUDIT_INTERVAL_MS: u64 = 600_000;

/// Why a cluster could not be started. Nothing that was stored is lost.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// The data directory cannot be used.
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    /// The store of a node cannot be used.
    #[error("{node}: {error}")]
    Store {
        /// The node.
        node: NodeId,
        /// What is wrong with its store.
        error: StoreError,
    },
    /// A node cannot be started from its store.
    #[error("{node}: {error}")]
    Restore {
        /// The node.
        node: NodeId,
        /// The reason why the stored state cannot be loaded.
        error: StorageError,
    },
    /// The number of nodes or a limit is invalid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// No node has any data left.
    #[error(
        "no node has a store under {data_dir}, so the cluster's data is lost; move the \
         directory aside to start a new cluster"
    )]
    AllLost {
        /// The data directory.
        data_dir: String,
    },
    /// The thread of a node cannot be created.
    #[error("cannot start the thread of {node}: {error}")]
    Thread {
        /// The node.
        node: NodeId,
        /// The operating system's error.
        error: std::io::Error,
    },
}

/// A cluster whose nodes all run in this process and share one data directory.
///
/// An empty data directory gets a new cluster. Otherwise, each node restarts from its store. A node
/// whose store is missing recovers from the others, and a node that was taken down stays down.
pub struct LocalCluster {
    shared: Arc<Shared>,
    was_new: bool,
}

struct Shared {
    dir: DataDir,
    limits: Limits,
    nodes: u32,
    first_port: u16,
    started: Instant,
    /// The request metrics of each node.
    metrics: BTreeMap<NodeId, Arc<RequestMetrics>>,
    inboxes: Arc<Inboxes>,
    locks: Locks,
    /// Locked for as long as a node is being stopped or started.
    threads: Mutex<Threads>,
    readers: Mutex<BTreeMap<NodeId, StoreReader>>,
    /// Allow one verification and one snapshot at a time, because each reads everything.
    verifying: Semaphore,
    snapshotting: Arc<Semaphore>,
}

type Threads = BTreeMap<NodeId, JoinHandle<()>>;

type NodeMailbox = Mailbox<Spaces<Register>>;

/// A node whose initial state is durable, and whose thread has not started.
type Prepared = (Actor<Spaces<Register>>, NodeMailbox);

/// The mailboxes of the running nodes.
#[derive(Default)]
struct Inboxes(RwLock<BTreeMap<NodeId, Arc<NodeMailbox>>>);

impl LocalCluster {
    /// Opens the data directory and starts every node.
    ///
    /// # Errors
    /// If the directory or a store cannot be used.
    pub fn start(
        data_dir: &Path,
        nodes: u32,
        first_port: u16,
        limits: Limits,
    ) -> Result<Self, StartError> {
        let (dir, was_new) = DataDir::open(data_dir, nodes)?;
        let shared = Arc::new(Shared {
            dir,
            limits,
            nodes,
            first_port,
            started: Instant::now(),
            metrics: (1..=nodes).map(|id| (NodeId(id), Arc::default())).collect(),
            inboxes: Arc::default(),
            locks: Locks::in_one_process(),
            threads: Mutex::default(),
            readers: Mutex::default(),
            verifying: Semaphore::new(1),
            snapshotting: Arc::new(Semaphore::new(1)),
        });
        shared.config(NodeId(1)).validate()?;
        shared.start_nodes(was_new)?;
        Ok(Self { shared, was_new })
    }

    /// Returns whether [`start`](Self::start) created the cluster instead of reopening it.
    pub const fn was_new(&self) -> bool {
        self.was_new
    }

    /// Returns the backend through which clients use one node.
    pub fn node(&self, node: NodeId) -> Arc<dyn Backend> {
        self.shared.backend(node)
    }

    /// Returns the status page of the cluster.
    pub(crate) fn page(&self) -> Page {
        let shared = Arc::clone(&self.shared);
        Page::new(move || Box::pin(Arc::clone(&shared).overview()))
    }

    /// Stops every node. All acknowledged writes are on disk.
    pub fn stop(self) {
        let mut threads = lock(&self.shared.threads);
        for node in self.shared.ids() {
            self.shared.stop_actor(&mut threads, node);
        }
    }
}

impl Shared {
    /// Starts every node that was not taken down. No thread starts until all stores are open.
    fn start_nodes(&self, is_new: bool) -> Result<(), StartError> {
        let is_up = |node: &NodeId| is_new || !self.dir.is_failed(*node);
        let (up, down): (Vec<_>, Vec<_>) = self.ids().partition(is_up);
        if !is_new && !up.iter().any(|node| self.dir.has_store(*node)) {
            let data_dir = self.dir.path().display().to_string();
            return Err(StartError::AllLost { data_dir });
        }
        let mut prepared = Vec::new();
        for node in up {
            let origin = if is_new {
                // A store left by an interrupted first start holds no acknowledged write.
                self.dir.remove_store(node)?;
                Origin::Bootstrap
            } else {
                Origin::Store
            };
            prepared.push((node, self.prepare(node, origin)?));
        }
        if is_new {
            self.dir.establish(self.nodes)?;
        }
        let mut threads = lock(&self.threads);
        for (node, prepared) in prepared {
            self.launch(&mut threads, node, prepared)?;
        }
        for node in down {
            self.announce(node, false);
        }
        Ok(())
    }

    fn backend(self: &Arc<Self>, node: NodeId) -> Arc<dyn Backend> {
        Arc::new(NodeBackend {
            cluster: Arc::<Self>::clone(self),
            options: Arc::new(self.options(node)),
            owned: Arc::new(Owned::new(&self.config(node))),
            locks: self.locks.of(node),
            started: self.started,
            metrics: self.metrics.get(&node).cloned().unwrap_or_default(),
            snapshotting: Arc::clone(&self.snapshotting),
            max_new_key_bytes: Some(self.limits.max_key_bytes),
        })
    }

    fn ids(&self) -> impl Iterator<Item = NodeId> + use<> {
        (1..=self.nodes).map(NodeId)
    }

    fn config(&self, node: NodeId) -> Config {
        Config {
            clock: ClockKind::Hybrid {
                drift_bound_ms: DRIFT_BOUND_MS,
            },
            durable: true,
            request_timeout_ms: REQUEST_TIMEOUT_MS,
            // All stores are in one directory, and their nodes start and stop together.
            restart_patience_ms: 0,
            audit_interval_ms: AUDIT_INTERVAL_MS,
            max_key_bytes: self.limits.max_key_bytes.max(MAX_STORED_KEY_BYTES),
            max_value_bytes: self.limits.max_value_bytes,
            ..Config::new(node, self.nodes)
        }
    }

    fn configs(&self, node: NodeId) -> SpaceConfigs {
        let strings = self.config(node);
        let types = Config {
            clock: ClockKind::Lamport,
            ..strings.clone()
        };
        SpaceConfigs {
            strings,
            types,
            inbox: InboxLimits::default(),
        }
    }

    fn options(&self, node: NodeId) -> NetworkOptions {
        NetworkOptions {
            conflict: ConflictPolicy::Hybrid,
            configs: self.configs(node),
            clients: self.ids().map(|node| (node, self.address(node))).collect(),
            limits: self.limits.clone(),
            port: self.port(node),
            data_dir: self.dir.path().to_owned(),
            snapshot_dir: None,
            liveness: None,
            store: StoreSettings::DEFAULT,
            expiries: Vec::new(),
        }
    }

    fn prepare(&self, node: NodeId, origin: Origin) -> Result<Prepared, StartError> {
        let owner = StoreOwner {
            cluster: self.dir.cluster(),
            node,
        };
        let file = StoreFile::new(&self.dir.store(node)?, StoreOptions::new(owner));
        let origin = |standing| match (origin, standing) {
            // The store is a restored snapshot, or is missing.
            (Origin::Store, Standing::HeadStart(_) | Standing::Empty) => Origin::Others,
            (origin, _) => origin,
        };
        let configs = self.configs(node);
        let loaded = host::load(
            |build| host::open_file(&file, &configs.keyspaces(), &origin, build),
            |source| Spaces::load(source, &configs),
        );
        let (spaces, disk) = loaded.map_err(|error| match error {
            OpenError::Store(error) => StartError::Store { node, error },
            OpenError::Restore(error) => StartError::Restore { node, error },
        })?;
        self.dir.settle(node)?;
        lock(&self.readers).extend(disk.reader().map(|reader| (node, reader)));
        let inboxes = Arc::clone(&self.inboxes);
        let router = move |to, message: Traced<Register>| {
            if let Some(mailbox) = inboxes.get(to) {
                let bytes = message.0.memory_bytes();
                mailbox.deliver(node, message, bytes);
            }
        };
        Ok(Actor::new(spaces, disk, Box::new(router), configs.inbox))
    }

    /// Starts an actor's thread.
    fn launch(
        &self,
        threads: &mut Threads,
        node: NodeId,
        (actor, mailbox): Prepared,
    ) -> Result<(), StartError> {
        self.inboxes.set(node, Some(mailbox));
        let thread = actor
            .spawn_thread()
            .map_err(|error| StartError::Thread { node, error })?;
        threads.insert(node, thread);
        Ok(())
    }

    /// Stops an actor, and waits until it has closed its store.
    fn stop_actor(&self, threads: &mut Threads, node: NodeId) {
        lock(&self.readers).remove(&node);
        if let Some(mailbox) = self.inboxes.set(node, None) {
            mailbox.control().send(Signal::Stop);
        }
        if let Some(thread) = threads.remove(&node)
            && thread.join().is_err()
        {
            tracing::error!(%node, "the node's thread had ended with a panic");
        }
    }

    /// Tells the other nodes whether a node can be reached.
    fn announce(&self, node: NodeId, reachable: bool) {
        for other in self.ids().filter(|other| *other != node) {
            if let Some(mailbox) = self.inboxes.get(other) {
                mailbox.control().send(Signal::Reachable(node, reachable));
            }
        }
    }

    fn address(&self, node: NodeId) -> String {
        format!("127.0.0.1:{}", self.port(node))
    }

    fn port(&self, node: NodeId) -> u16 {
        let offset = u16::try_from(node.0.saturating_sub(1)).unwrap_or(u16::MAX);
        self.first_port.saturating_add(offset)
    }
}

impl Inboxes {
    fn get(&self, node: NodeId) -> Option<Arc<NodeMailbox>> {
        let mailboxes = self.0.read().unwrap_or_else(PoisonError::into_inner);
        mailboxes.get(&node).cloned()
    }

    /// Replaces a node's mailbox, and returns the previous one.
    fn set(&self, node: NodeId, mailbox: Option<NodeMailbox>) -> Option<Arc<NodeMailbox>> {
        let mut mailboxes = self.0.write().unwrap_or_else(PoisonError::into_inner);
        match mailbox {
            Some(mailbox) => mailboxes.insert(node, Arc::new(mailbox)),
            None => mailboxes.remove(&node),
        }
    }
}

impl std::fmt::Debug for LocalCluster {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LocalCluster")
            .field("data_dir", &self.shared.dir.path())
            .finish_non_exhaustive()
    }
}
