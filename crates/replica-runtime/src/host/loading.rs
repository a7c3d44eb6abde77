//! Builds a state machine from a node's stored data.

use replica::api::PartitionId;
use replica::layout::Layout;
use replica::protocol::{Node, Now, Start};
use replica::storage::{Storage, StorageError};
use replica::{Config, Policy};
use std::collections::BTreeMap;
use std::fmt;
use std::time::Instant;

use super::{Batches, Disk, Flush, Machine};
use crate::disk::{HeadStart, PutAside, Space, Standing, Store, StoreError, StoreFile};
use crate::system::{now, random};

/// The most lost partitions that one log line names. A node can have thousands.
const MAX_NAMED: usize = 64;

/// Where the initial state of a node comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    /// The cluster has never held data, so the node starts empty.
    Bootstrap,
    /// The node resumes from its own store, which has every write that the node acknowledged.
    Store,
    /// The node recovers from the other nodes. Its stored data shortens the recovery.
    Others,
}

/// The stored data of a node that is starting.
pub struct Source<'a> {
    origin: Origin,
    /// Whether the node's own store is the original or may be a copy.
    from_store: Start,
    now: Now,
    /// Whether the node is the only member, and corruption may have destroyed acknowledged writes.
    needs_operator: bool,
    stored: &'a dyn Fn(Space, PartitionId) -> Option<Box<dyn Storage>>,
}

/// A callback that builds a node's state machine from its stored data ([`Source`]), and returns the
/// changes that must be committed before the node runs. The callback is called again if the store
/// turns out to be corrupt.
pub type Build<'a> = dyn FnMut(&Source<'_>) -> Result<Batches, StorageError> + 'a;

/// The reason why a node could not start from its store file.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The file cannot be used.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The file holds data that does not fit the configuration, or cannot be written.
    #[error(transparent)]
    Restore(#[from] StorageError),
}

impl<'a> Source<'a> {
    /// Creates a source that reads each partition from the storage that `stored` returns.
    pub fn new(
        origin: Origin,
        stored: &'a dyn Fn(Space, PartitionId) -> Option<Box<dyn Storage>>,
    ) -> Self {
        Self {
            origin,
            from_store: Start::Restore,
            now: now(Instant::now()),
            needs_operator: false,
            stored,
        }
    }

    /// Returns whether the node starts a new cluster.
    ///
    /// Only for `replicad`. Any release may remove it.
    #[doc(hidden)]
    pub const fn is_bootstrap(&self) -> bool {
        matches!(self.origin, Origin::Bootstrap)
    }

    /// Sets whether the stored data is the original, is a copy, or may be either.
    pub(crate) const fn starting(mut self, from_store: Start) -> Self {
        self.from_store = from_store;
        self
    }

    /// Creates the [`replica::protocol::Node`] of the keyspace `space` from the stored data. Use
    /// this for a node's first or only keyspace, which manages the cluster's layout. For a second
    /// keyspace, use [`follower`](Self::follower).
    ///
    /// # Errors
    /// Fails if the configuration is invalid, or the stored data is unreadable or does not fit it.
    pub fn node<P: Policy>(&self, space: Space, config: &Config) -> Result<Node<P>, StorageError> {
        let stores = self.stores(space, config);
        let stored = |id| stores.get(&id).map(|store| &**store);
        let start = self.start(config);
        let mut config = config.clone();
        if self.needs_operator {
            config.restart_patience_ms = u64::MAX;
        }
        Node::open(config, start, stored, random(), self.now)
    }

    /// Creates the [`replica::protocol::Node`] of a second keyspace from the stored data. It uses
    /// the layout of `leader`, the first keyspace.
    ///
    /// # Errors
    /// Fails if the configuration is invalid, or the stored data is unreadable or does not fit it.
    pub fn follower<P: Policy, Q: Policy>(
        &self,
        leader: &Node<Q>,
        space: Space,
        config: &Config,
    ) -> Result<Node<P>, StorageError> {
        let stores = self.stores(space, config);
        let stored = |id| stores.get(&id).map(|store| &**store);
        Node::open_following(
            leader,
            config.clone(),
            self.start(config),
            stored,
            random(),
            self.now,
        )
    }

    fn stores(&self, space: Space, config: &Config) -> BTreeMap<PartitionId, Box<dyn Storage>> {
        let all = config.placement().partitions().chain([PartitionId::LAYOUT]);
        all.filter_map(|id| Some((id, (self.stored)(space, id)?)))
            .collect()
    }

    const fn start(&self, config: &Config) -> Start {
        match self.origin {
            Origin::Bootstrap => Start::Bootstrap,
            // No peer checks the data of a gossip node.
            Origin::Store if config.gossip.is_some() => Start::Copied,
            Origin::Store => self.from_store,
            Origin::Others => Start::Recover,
        }
    }
}

impl fmt::Debug for Source<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Source")
            .field("origin", &self.origin)
            .finish_non_exhaustive()
    }
}

/// Loads a node's state machine ([`Machine`]) from its store.
///
/// `open` opens the store, and `build` creates the state machine from the stored data. The initial
/// state is durable when this function returns.
///
/// # Errors
/// The error of `open`.
///
/// # Panics
/// Panics if `open` succeeds without calling the [`Build`] callback that it receives.
pub fn load<M: Machine, E>(
    open: impl FnOnce(&mut Build<'_>) -> Result<Box<dyn Disk>, E>,
    build: impl Fn(&Source<'_>) -> Result<M, StorageError>,
) -> Result<(M, Box<dyn Disk>), E> {
    let mut machine = None;
    let disk = open(&mut |source| {
        let mut changes = Vec::new();
        machine
            .insert(build(source)?)
            .take_batches(Flush::All, &mut changes);
        Ok(changes)
    })?;
    Ok((machine.expect("opening a store builds the machine"), disk))
}

/// Opens a store file for [`load`]. `keyspaces` lists the configuration of each keyspace in it.
///
/// A corrupt file is quarantined, even if the corruption only shows while it is read. The node then
/// starts from the intact partitions and recovers the others from its peers.
///
/// # Errors
/// Fails if the file cannot be used, or its data does not fit the configuration.
pub fn open_file(
    file: &StoreFile,
    keyspaces: &[(Space, Config)],
    origin: &dyn Fn(Standing) -> Origin,
    build: &mut Build<'_>,
) -> Result<Box<dyn Disk>, OpenError> {
    let node = keyspaces.first().map_or(0, |(_, config)| config.node.0);
    let mut lost = 0;
    let mut aside = None;
    loop {
        let opened = file.open()?;
        let mut store = opened.store;
        let is_alone = |(_, config): &(Space, Config)| {
            store
                .layout(config)
                .is_ok_and(|it| it.members().count() == 1)
        };
        let needs_operator = file.is_incomplete() && keyspaces.first().is_some_and(is_alone);
        let standing = match store.standing() {
            Standing::Intact if needs_operator => Standing::HeadStart(HeadStart::UncleanStop),
            standing => standing,
        };
        for aside in aside.take().iter().chain(&opened.put_aside) {
            lost += report_lost(node, keyspaces, &store, aside);
        }
        let origin = origin(standing);
        tracing::info!(node, ?origin, "the node begins");
        if let Standing::HeadStart(why) = standing {
            tracing::warn!(
                node,
                ?why,
                "the store may be missing writes that this node acknowledged, so the node will \
                 serve only after catching up with enough other nodes. If those nodes are \
                 waiting too, run `replicad node recover N --accept-loss` or call \
                 `Node::accept_data_loss`"
            );
        }
        let from_store = file.start();
        let has_quorums = keyspaces.iter().any(|(_, config)| config.gossip.is_none());
        if matches!(origin, Origin::Store) && from_store == Start::KnownCopy && has_quorums {
            tracing::warn!(
                node,
                "the store is a copy, so the node will serve only after enough other nodes have \
                 confirmed its data. If they are gone, run `replicad node recover N \
                 --accept-loss` or call `Node::accept_data_loss`"
            );
        }
        let stored = |space, id| Some(Box::new(store.partition(space, id)) as Box<dyn Storage>);
        let source = Source {
            needs_operator,
            ..Source::new(origin, &stored).starting(from_store)
        };
        let started = build(&source).and_then(|changes| match origin {
            Origin::Store | Origin::Others => store.start(&changes),
            Origin::Bootstrap => store.start_empty(&changes),
        });
        if let Err(error) = started {
            let cause = store.damage().map(str::to_owned).ok_or(error)?;
            drop(store);
            aside = Some(file.put_aside(&cause)?);
            continue;
        }
        file.mark_original();
        store.reader().count_lost(lost);
        return Ok(Box::new(store));
    }
}

/// Logs the partitions that a corrupt store has lost, and returns their number.
fn report_lost(node: u32, keyspaces: &[(Space, Config)], store: &Store, aside: &PutAside) -> u64 {
    let owned = keyspaces.iter().flat_map(|(space, config)| {
        let layout = store
            .layout(config)
            .unwrap_or_else(|_| Layout::first(config));
        let partitions = layout.partitions();
        let is_owned = move |id: &PartitionId| {
            config.gossip.is_some() || layout.owners(*id).contains(&config.node)
        };
        partitions.filter(is_owned).map(|id| (*space, id))
    });
    let lost: Vec<_> = owned.filter(|place| !aside.saved.contains(place)).collect();
    let named = lost.iter().take(MAX_NAMED);
    let mut names: Vec<String> = named
        .map(|(space, id)| format!("{space}/{}", id.0))
        .collect();
    if lost.len() > MAX_NAMED {
        names.push(format!("{} more", lost.len() - MAX_NAMED));
    }
    tracing::error!(
        node,
        aside = %aside.path.display(),
        cause = aside.cause,
        lost = names.join(", "),
        saved = aside.saved.len(),
        "the store is corrupt and was quarantined; fetching the lost partitions from the other \
         nodes"
    );
    lost.len() as u64
}
