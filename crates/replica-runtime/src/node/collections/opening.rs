//! Opens a collection: checks its type, loads it and starts its event loop.

use replica::api::PartitionId;
use replica::protocol::{self, Start};
use replica::storage::{Storage, StorageError, Table, WriteBatch};
use replica::{Config, Policy};
use serde::{Deserialize, Serialize};
use std::any::Any;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::time::{self, Instant};

use super::{
    Collection, CollectionError, Collections, MAX_COLLECTIONS, Probes, find_other_type,
    partition_of,
};
use crate::host::{Disk as _, Flush, Host, Machine as _, SharedDisk};
use crate::node::defaults::Defaults;
use crate::node::engine::FIRST_PAUSE;
use crate::node::identity::{Identity, without_paths};
use crate::node::machine::{SPACE, Single};
use crate::node::mismatches::Mismatches;
use crate::node::notices::Notices;
use crate::node::service::NodeService;
use crate::node::writers::Writers;
use crate::node::{Builder, Engine, Error, Node, Value};
use crate::system::{Clock, lock, now, random};

/// The key in [`Table::Meta`] of a collection's [`Label`], which is stored as JSON.
const LABEL_KEY: &[u8] = b"collection";

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::node) struct Label {
    name: String,
    value_type: String,
}

impl Label {
    fn check(&self, value_type: &str) -> Result<(), CollectionError> {
        if self.value_type == value_type {
            return Ok(());
        }
        Err(self.mismatch(value_type))
    }

    fn mismatch(&self, theirs: &str) -> CollectionError {
        CollectionError::ValueType {
            name: self.name.clone(),
            ours: self.value_type.clone(),
            theirs: theirs.to_owned(),
        }
    }
}

/// The parts of a node that its collections share.
pub(in crate::node) struct Parent {
    pub(in crate::node) host: Arc<Host>,
    pub(in crate::node) collections: Arc<Collections>,
    pub(in crate::node) notices: Arc<Notices>,
    pub(in crate::node) mismatches: Arc<Mismatches>,
    pub(in crate::node) clock: Clock,
    pub(in crate::node) defaults: Defaults,
}

impl<V: Value> Node<V> {
    /// Opens a named keyspace of this gossip node, with a value type of its own, and returns its handle.
    ///
    /// The handle has all calls of `W`, and its own keys and subscriptions. It shares the node's port,
    /// members, settings and data directory, and [`shutdown`](Self::shutdown) stops the whole node.
    ///
    /// ```
    /// use replica_runtime::{LastWriterWins, testing::Cluster};
    /// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let cluster = Cluster::<LastWriterWins<bool>>::gossip(2).await;
    /// let names = cluster.node(1).collection::<LastWriterWins<String>>("names").await?;
    /// names.put("7", &"Ada".to_owned()).await?;
    ///
    /// let names = cluster.node(2).collection::<LastWriterWins<String>>("names").await?;
    /// assert_eq!(names.get("7").await?.as_deref(), Some("Ada"));
    /// # Ok(()) }
    /// ```
    ///
    /// Only the members that have opened a collection replicate it, so a rolling deploy can add one. A
    /// node that no longer opens a collection keeps its stored data.
    ///
    /// The call waits until the node has the other members' data, but no longer than the request timeout.
    /// A node that has just started may first wait as long for its members. [`synced`](Self::synced) waits
    /// without a limit.
    ///
    /// # Errors
    /// Fails if this node, its stored data or the other members have the name with another type, if the
    /// name is empty or has over 128 bytes, or if 64 collections are open. Also fails without gossip.
    #[doc(alias = "keyspace", alias = "namespace")]
    pub async fn collection<W: Value>(&self, name: &str) -> Result<Node<W>, CollectionError> {
        self.collection_as(name, &without_paths(W::name())).await
    }

    /// Opens a [collection](Self::collection) whose type is stored and compared under `value_name`
    /// instead of its Rust name, like [`Builder::value_name`].
    ///
    /// # Errors
    /// The same as for `collection`.
    pub async fn collection_as<W: Value>(
        &self,
        name: &str,
        value_name: &str,
    ) -> Result<Node<W>, CollectionError> {
        let engine = &self.engine;
        let collections = &engine.collections;
        collections.check_name(name)?;
        collections.check_name(value_name)?;
        let config = Builder::collection_config::<W>(&collections.config)
            .ok_or_else(|| CollectionError::UnfitType(W::name()))?;
        let label = Label {
            name: name.to_owned(),
            value_type: format!("{} {value_name}", W::KIND),
        };
        let deadline = engine.meet_members().await?;
        let collection = engine
            .open::<W::Policy>(label.clone(), config.clone())
            .await?;
        let node = Node::new(
            engine
                .of_collection(&collection, config)
                .ok_or_else(|| label.mismatch(&collection.value_type))?,
        );
        // A node that has begun to leave may already have handed its data over.
        if engine.stopper.is_requested() {
            return Err(Error::Stopped.into());
        }
        engine.service.notices.publish().await;
        while !collection.has_synced.load(Relaxed) && Instant::now() < deadline {
            engine.mailbox()?;
            time::sleep(FIRST_PAUSE).await;
        }
        Ok(node)
    }
}

impl<P: Policy> Engine<P> {
    /// Waits until the node knows its members' profiles, unless it has run for a request timeout. Returns
    /// until when the caller may wait for their data.
    pub(in crate::node) async fn meet_members(&self) -> Result<Instant, Error> {
        let timeout = Duration::from_millis(self.config.request_timeout_ms);
        let notices = &self.service.notices;
        loop {
            self.mailbox()?;
            if notices.standing.borrow().knows_members {
                return Ok(Instant::now() + timeout);
            } else if notices.started.elapsed() >= timeout {
                let has_link = notices.rosters.borrow().addresses.len() > 1;
                return Ok(Instant::now() + if has_link { timeout } else { Duration::ZERO });
            }
            time::sleep(FIRST_PAUSE).await;
        }
    }

    /// Returns the collection with this label, which it loads unless it is open.
    async fn open<Q: Policy>(
        &self,
        label: Label,
        config: Config,
    ) -> Result<Arc<Collection>, CollectionError> {
        let turn = Arc::clone(&self.collections.turn).lock_owned().await;
        let all = self.collections.all();
        if let Some(open) = all.iter().find(|it| it.name == label.name) {
            return label.check(&open.value_type).map(|()| Arc::clone(open));
        } else if all.len() >= MAX_COLLECTIONS {
            return Err(CollectionError::TooMany);
        } else if self.stopper.is_requested() {
            return Err(Error::Stopped.into());
        }
        let profiles = Arc::clone(&self.service.notices.profiles.borrow());
        if let Some((_, theirs)) =
            find_other_type(&profiles, self.id(), (&label.name, &label.value_type))
        {
            return Err(label.mismatch(theirs));
        }
        let parent = self
            .service
            .parent(Arc::clone(&self.host), Arc::clone(&self.collections));
        // The thread keeps the turn even if this future is dropped.
        let load = self.runtime.spawn_blocking(move || {
            let collection = Arc::new(parent.load::<Q>(label, &config)?);
            *lock(&parent.collections.open) = all.iter().chain([&collection]).cloned().collect();
            drop(turn);
            Ok(collection)
        });
        load.await
            .map_err(|error| Error::Failed(error.to_string()))?
    }

    /// Returns the engine of the collection's handles, or `None` if the collection has another policy.
    fn of_collection<Q: Policy>(
        &self,
        collection: &Collection,
        config: Config,
    ) -> Option<Arc<Engine<Q>>> {
        let keys: Arc<dyn Any + Send + Sync> = collection.keys.clone();
        let writers = Arc::clone(&collection.writers);
        Some(Arc::new(self.with_service(
            keys.downcast().ok()?,
            config,
            writers,
        )))
    }
}

impl Parent {
    /// Loads a collection, and starts its event loop. This may block.
    #[inline(never)] // See `compiling`.
    pub(in crate::node) fn load<Q: Policy>(
        &self,
        label: Label,
        config: &Config,
    ) -> Result<Collection, CollectionError> {
        let (home, cluster) = self
            .host
            .home()
            .zip(self.host.cluster())
            .ok_or(Error::Stopped)?;
        let disk = self
            .collections
            .disk
            .get()
            .and_then(|it| it.share(partition_of(&label.name)));
        let mut disk = disk.ok_or(Error::Stopped)?;
        let root = &self.collections.identity;
        let identity = Identity {
            value_type: format!(
                "{:?} of {}, beside {}",
                label.name, label.value_type, root.value_type
            ),
            terms: root.terms,
        };
        let stamp = identity.stamp(cluster);
        let writers = Arc::new(Writers::new(config.placement()));
        let service = Arc::new(NodeService::<Q>::for_collection(
            self,
            config.clone(),
            identity,
        ));
        let machine = restore(&mut disk, &label, config.clone(), &service)?;
        let probes = Arc::new(Probes::new(Duration::from_millis(config.sync_interval_ms)));
        let running = service.run(
            &self.host,
            stamp,
            (machine, Box::new(disk)),
            Some(Arc::clone(&probes)),
        );
        let control = running
            .map_err(|error| StorageError::new("starting a thread", error))?
            .control()
            .clone();
        self.host.attach(&control, home);
        Ok(Collection {
            name: label.name,
            value_type: label.value_type,
            stamp,
            control,
            probes,
            keys: service,
            has_synced: AtomicBool::new(false),
            writers,
        })
    }
}

/// Builds a collection's state machine from its stored data, and commits its initial state and its label.
fn restore<P: Policy>(
    disk: &mut SharedDisk,
    label: &Label,
    config: Config,
    service: &NodeService<P>,
) -> Result<Single<P>, CollectionError> {
    let is_durable = config.durable;
    let stored = disk.read()?;
    if let Some(found) = stored.as_deref().map(read_label).transpose()?.flatten() {
        if found.name != label.name {
            let cause = format!(
                "its place holds the collection {:?}; choose another name",
                found.name
            );
            return Err(StorageError::new("reading the store", cause).into());
        }
        label.check(&found.value_type)?;
    }
    let start = now(std::time::Instant::now());
    let node = protocol::Node::open(
        config,
        Start::Copied,
        |_| stored.as_deref(),
        random(),
        start,
    )?;
    let mut machine = Single::new(node, Arc::clone(&service.changes));
    if is_durable {
        let row = serde_json::to_vec(label).expect("plain data serialises");
        let changes = vec![(Table::Meta, LABEL_KEY.into(), Some(row))];
        let mut batches = vec![(SPACE, PartitionId(0), WriteBatch { changes })];
        machine.take_batches(Flush::All, &mut batches);
        disk.commit(batches)?;
    }
    Ok(machine)
}

fn read_label(storage: &dyn Storage) -> Result<Option<Label>, StorageError> {
    let mut label = None;
    storage.scan(Table::Meta, &mut |key, value| {
        if key == LABEL_KEY {
            let read = serde_json::from_slice(value);
            label = Some(
                read.map_err(|error| StorageError::new("reading the collection's label", error))?,
            );
        }
        Ok(())
    })?;
    Ok(label)
}
