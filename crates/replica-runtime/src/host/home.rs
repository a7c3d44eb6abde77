//! Where a node keeps its cluster membership and its data.

use replica::Config;
use replica::storage::StorageError;
use std::path::PathBuf;

use super::Disk;
use super::loading::{Build, OpenError, Origin, open_file};
use crate::cluster::{ClusterId, Invitation, Offer, StoreTerms};
use crate::disk::{
    NodeDir, NodeDirError, Space, Standing, StoreSettings, create_file, sync_directory,
};

/// The empty file that keeps the node of a second cluster from starting.
const SECOND_CLUSTER: &str = "second-cluster";

/// The reason why a node could not join its cluster or load its data. The stored data is unchanged.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BeginError {
    /// The data directory cannot be used.
    #[error(transparent)]
    NodeDir(#[from] NodeDirError),
    /// The store holds data that does not fit the configuration, or cannot be written.
    #[error("the node cannot start from its store: {0}")]
    Store(#[from] StorageError),
    /// The node was stopped while it was starting, or a thread failed.
    #[error("startup was interrupted: {0}")]
    Interrupted(String),
    /// The node has founded a new cluster, but a peer lists it as a member of an existing one. This
    /// can happen when the only founding node of a cluster restarts without its data.
    #[error(
        "this node has created a second cluster, and a node of the first still lists it as a \
         member; to return to the first, move the data directory aside and join one of its nodes; \
         to keep the second, stop those nodes and remove the empty file {marker}"
    )]
    SecondCluster {
        /// The file that records the conflict.
        marker: PathBuf,
    },
}

/// The durable state of a node: its cluster membership and its store. Every method may block.
pub trait Home: Send {
    /// Returns the cluster that the node has joined.
    fn cluster(&self) -> Option<ClusterId>;

    /// Returns the bootstrap proposal that the node has accepted.
    fn offer(&self) -> Option<Offer>;

    /// Returns the cluster-wide settings. If this returns `None`, the node issues no
    /// [`Invitation`], so no other node can join through it.
    fn terms(&self) -> Option<StoreTerms> {
        None
    }

    /// Returns the name of the value type, if the node is a [`Node`](crate::Node).
    fn value_type(&self) -> Option<&str> {
        None
    }

    /// Returns the invitation with which the node has joined, unless it is a founding member.
    fn invitation(&self) -> Option<&Invitation> {
        None
    }

    /// Changes the cluster-wide settings of a node that has no cluster yet. The default does
    /// nothing.
    fn set_terms(&mut self, terms: StoreTerms) {
        let _ = terms;
    }

    /// Durably records that the node accepts a bootstrap proposal, instead of any earlier one.
    ///
    /// # Errors
    /// Fails if the record may not be durable.
    fn keep_offer(&mut self, offer: Offer) -> Result<(), BeginError>;

    /// Durably records the node's cluster.
    ///
    /// # Errors
    /// Fails if the record may not be durable, or the node belongs to another cluster.
    fn join(&mut self, cluster: ClusterId) -> Result<(), BeginError>;

    /// Durably records that the node has created a [second cluster](BeginError::SecondCluster), so
    /// that [`open`](Self::open) fails from now on. The default records nothing.
    ///
    /// # Errors
    /// Fails if the record may not be durable.
    fn note_second_cluster(&mut self) -> std::io::Result<()> {
        Ok(())
    }

    /// Opens the store, calls `build` on its data, and commits the changes that `build` returns.
    ///
    /// The [`Source`](super::Source) that is passed to `build` may have the origin
    /// [`Origin::Bootstrap`], which starts the node empty, only if the node accepted the proposal
    /// for its cluster and has never opened its store since.
    ///
    /// # Errors
    /// Fails if the store cannot be used.
    fn open(&mut self, build: &mut Build<'_>) -> Result<Box<dyn Disk>, BeginError>;
}

/// A [`Home`] in a data directory.
#[derive(Debug)]
pub struct Directory {
    dir: NodeDir,
    settings: StoreSettings,
    keyspaces: Vec<(Space, Config)>,
}

impl Directory {
    /// Creates a [`Home`] that keeps the given keyspaces of a node in a data directory.
    pub const fn new(
        dir: NodeDir,
        settings: StoreSettings,
        keyspaces: Vec<(Space, Config)>,
    ) -> Self {
        Self {
            dir,
            settings,
            keyspaces,
        }
    }
}

impl Home for Directory {
    fn cluster(&self) -> Option<ClusterId> {
        self.dir.cluster()
    }

    fn offer(&self) -> Option<Offer> {
        self.dir.offer()
    }

    fn terms(&self) -> Option<StoreTerms> {
        self.dir.terms
    }

    fn value_type(&self) -> Option<&str> {
        self.dir.value_type.as_deref()
    }

    fn invitation(&self) -> Option<&Invitation> {
        self.dir.invitation()
    }

    fn set_terms(&mut self, terms: StoreTerms) {
        self.dir.terms = Some(terms);
        for (_, config) in &mut self.keyspaces {
            terms.configure(config);
        }
    }

    fn keep_offer(&mut self, offer: Offer) -> Result<(), BeginError> {
        Ok(self.dir.keep_offer(offer)?)
    }

    fn join(&mut self, cluster: ClusterId) -> Result<(), BeginError> {
        Ok(self.dir.join(cluster)?)
    }

    fn note_second_cluster(&mut self) -> std::io::Result<()> {
        create_file(&self.dir.path().join(SECOND_CLUSTER))?;
        sync_directory(self.dir.path())
    }

    fn open(&mut self, build: &mut Build<'_>) -> Result<Box<dyn Disk>, BeginError> {
        let marker = self.dir.path().join(SECOND_CLUSTER);
        if marker.exists() {
            return Err(BeginError::SecondCluster { marker });
        }
        let file = self
            .dir
            .store_file(|options| self.settings.apply(options))?;
        let origin = |standing| match standing {
            Standing::Intact => Origin::Store,
            Standing::Empty if self.dir.may_bootstrap() => Origin::Bootstrap,
            Standing::Empty | Standing::HeadStart(_) => Origin::Others,
        };
        let disk =
            open_file(&file, &self.keyspaces, &origin, build).map_err(|error| match error {
                OpenError::Store(error) => NodeDirError::from(error).into(),
                OpenError::Restore(error) => BeginError::Store(error),
            })?;
        self.dir.note_started()?;
        Ok(disk)
    }
}
