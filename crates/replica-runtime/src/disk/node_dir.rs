//! The data directory of one node.
//!
//! ```text
//! data/
//!   node.json         the manifest, which identifies the node and its cluster
//!   offer.json        the bootstrap proposal that the node accepted before it had a cluster
//!   lock              locked by the process that uses the directory
//!   store             the store
//!   store.partial     the store of a snapshot, while it is being restored
//!   store.log         the commits that are not in the store yet; removed by a clean shutdown
//!   store.original    tells the store from a copy of it
//!   store.reserve     preallocated space for when the disk is full
//!   store.damaged-1   a quarantined corrupt store, whose intact partitions are in `store`
//! ```
//!
//! A node that has joined through a member also keeps the cluster's settings and that member's
//! address list in `node.json`. It uses the list until its own layout is at least as new.

mod error;

use replica::NodeId;
use serde::{Deserialize, Serialize};
use std::fs::{self, File, TryLockError};
use std::io::{self, Read as _, Write as _};
use std::path::{Path, PathBuf};

use super::create::{create_directory, create_file, holds_only, private_file, rename, with_suffix};
use super::options::{StoreOptions, StoreOwner};
use super::store::Store;
use super::store_file::{OpenedStore, StoreFile};
use crate::cluster::{ClusterId, Invitation, Offer, StoreTerms};
pub use error::NodeDirError;

/// The version of the directory layout. Other versions are rejected.
const FORMAT: u32 = 1;

/// The name of the manifest.
pub(super) const MANIFEST: &str = "node.json";

/// The name of the offer.
const OFFER: &str = "offer.json";

/// The name of the file that is locked.
pub(super) const LOCK: &str = "lock";

/// The name of the store.
pub(super) const STORE: &str = "store";

/// The maximum size of a manifest, in bytes. Its invitation can list 1,023 addresses.
const MAX_MANIFEST_BYTES: u64 = 1 << 20;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Manifest {
    format: u32,
    #[serde(flatten)]
    owner: StoreOwner,
    started: bool,
    /// Whether the directory was restored and the node has not started since.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    restored: bool,
    /// The terms under which the data was written. Until its first start, a restored node has the
    /// terms of its snapshot, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    terms: Option<StoreTerms>,
    /// The value type of a [`Node`](crate::Node). The Redis server has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    value_type: Option<String>,
    /// The latest invitation, if the node has ever joined with one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    invitation: Option<Invitation>,
}

/// The data directory of one node. It stays locked until this value is dropped.
#[derive(Debug)]
pub struct NodeDir {
    path: PathBuf,
    node: NodeId,
    manifest: Option<Manifest>,
    /// The terms that the node is configured with.
    pub(crate) terms: Option<StoreTerms>,
    /// The value type that [`keep_terms`](Self::keep_terms) checks and [`join`](Self::join) records.
    pub(crate) value_type: Option<String>,
    offer: Option<Offer>,
    _lock: Lock,
}

impl NodeDir {
    /// Opens and locks the data directory of a node, and creates the directory if it is missing.
    ///
    /// # Errors
    /// Fails if the directory is in use or belongs to another node, or if an I/O operation fails.
    /// Also fails if the directory holds files but no valid manifest, the file that records its
    /// cluster and node.
    pub fn open(path: &Path, node: NodeId) -> Result<Self, NodeDirError> {
        create_directory(path).map_err(|e| io_error(path, e))?;
        match read_manifest(path)? {
            Some(manifest) if manifest.owner.node != node => {
                return Err(NodeDirError::Node {
                    path: path.join(MANIFEST),
                    found: manifest.owner.node,
                    expected: node,
                });
            }
            None if !holds_nothing(path)? => {
                return Err(NodeDirError::Foreign {
                    path: path.to_owned(),
                });
            }
            _ => {}
        }
        let lock = lock(path)?;
        Ok(Self {
            path: path.to_owned(),
            node,
            // The previous holder of the lock may have written the manifest.
            manifest: read_manifest(path)?,
            terms: None,
            value_type: None,
            offer: read_json(&path.join(OFFER))?,
            _lock: lock,
        })
    }

    /// Returns the node that the directory belongs to, or `None` if the directory is missing or its
    /// node has not joined a cluster yet. Does not lock the directory.
    ///
    /// # Errors
    /// Fails if the manifest cannot be read or is invalid.
    pub fn node_at(path: &Path) -> Result<Option<NodeId>, NodeDirError> {
        Ok(read_manifest(path)?.map(|manifest| manifest.owner.node))
    }

    /// Checks that the stored data is compatible with the cluster-wide settings `terms`, and
    /// records them durably.
    ///
    /// # Errors
    /// Fails if the data was written under incompatible terms, or if the manifest cannot be
    /// written.
    pub fn keep_terms(&mut self, terms: StoreTerms) -> Result<(), NodeDirError> {
        self.terms = Some(terms);
        let Some(manifest) = &self.manifest else {
            return Ok(());
        };
        self.check_value_type(manifest.value_type.as_deref())?;
        if let Some(kept) = &manifest.terms {
            let checked = terms.check_stored(kept);
            checked.map_err(|difference| NodeDirError::Terms {
                path: self.path.join(MANIFEST),
                difference,
            })?;
            // Restored data only shortens recovery, so its old quorums guarantee nothing.
            if terms.misses_writes_under(kept) && !manifest.restored {
                return Err(NodeDirError::Quorums {
                    path: self.path.join(MANIFEST),
                    write_quorum: kept.write_quorum,
                    read_quorum: kept.read_quorum,
                });
            }
        }
        if manifest.terms == Some(terms) && !manifest.restored {
            return Ok(());
        }
        self.write(Manifest {
            restored: false,
            ..manifest.clone()
        })
    }

    /// Returns the node's cluster, or `None` for a new directory.
    pub fn cluster(&self) -> Option<ClusterId> {
        self.manifest
            .as_ref()
            .map(|manifest| manifest.owner.cluster)
    }

    /// Returns the invitation with which the node has joined its cluster, or `None` for a founding
    /// member.
    pub fn invitation(&self) -> Option<&Invitation> {
        self.manifest.as_ref()?.invitation.as_ref()
    }

    /// Durably records the cluster, the terms and the members of an invitation, so that the node
    /// can restart without asking a member for a new invitation.
    ///
    /// # Errors
    /// Fails if the directory belongs to another cluster, if the cluster has another value type, or
    /// if the manifest cannot be written.
    pub fn accept(&mut self, invitation: &Invitation) -> Result<(), NodeDirError> {
        self.check_value_type(invitation.value_type.as_deref())?;
        if self.invitation() == Some(invitation) {
            return Ok(());
        }
        let manifest = self.manifest_in(invitation.cluster)?;
        self.write(Manifest {
            terms: manifest.terms.or(Some(invitation.terms)),
            invitation: Some(invitation.clone()),
            ..manifest
        })
    }

    /// Returns the terms under which the data was written.
    pub(crate) fn stored_terms(&self) -> Option<StoreTerms> {
        self.manifest.as_ref()?.terms
    }

    /// Returns whether the node has ever started in its cluster.
    ///
    /// If such a node has an empty store, it has lost its data. It must then recover from its
    /// peers, and must not be bootstrapped as if the cluster were new.
    pub fn has_started(&self) -> bool {
        self.manifest
            .as_ref()
            .is_some_and(|manifest| manifest.started)
    }

    /// Returns the bootstrap proposal that the node has accepted.
    pub const fn offer(&self) -> Option<Offer> {
        self.offer
    }

    /// Durably records the bootstrap proposal that the node accepts, replacing any earlier one.
    ///
    /// # Errors
    /// Fails if the file cannot be written.
    pub fn keep_offer(&mut self, offer: Offer) -> Result<(), NodeDirError> {
        write_json(&self.path.join(OFFER), &offer)?;
        self.offer = Some(offer);
        Ok(())
    }

    /// Returns whether the node may start empty as a founding member of its cluster.
    ///
    /// This is the case if the node accepted the proposal to create the cluster (its [`Offer`])
    /// while it had no data, and has not started since. It has then never held any of the cluster's
    /// data.
    pub fn may_bootstrap(&self) -> bool {
        let agreed = self.offer.map(|offer| offer.cluster);
        agreed.is_some() && agreed == self.cluster() && !self.has_started()
    }

    /// Durably and permanently records the cluster that the node belongs to.
    ///
    /// # Errors
    /// Fails if the node belongs to another cluster, or if the manifest cannot be written.
    pub fn join(&mut self, cluster: ClusterId) -> Result<(), NodeDirError> {
        let manifest = self.manifest_in(cluster)?;
        match self.manifest {
            Some(_) => Ok(()),
            None => self.write(manifest),
        }
    }

    /// Durably records that the node has started. Call this once the store holds its initial state.
    ///
    /// # Errors
    /// Fails if the node has no cluster yet, or if the manifest cannot be written.
    pub fn note_started(&mut self) -> Result<(), NodeDirError> {
        let mut manifest = self.known()?.clone();
        if manifest.started {
            return Ok(());
        }
        manifest.started = true;
        self.write(manifest)
    }

    /// Returns a [`StoreFile`], which holds the path and options of the node's store, without
    /// opening the store. `configure` receives the default options and can change them.
    ///
    /// # Errors
    /// Fails if the node has no cluster yet.
    pub fn store_file(
        &self,
        configure: impl FnOnce(StoreOptions) -> StoreOptions,
    ) -> Result<StoreFile, NodeDirError> {
        let options = configure(StoreOptions {
            terms: self.terms,
            ..StoreOptions::new(self.known()?.owner)
        });
        Ok(StoreFile::new(&self.path.join(STORE), options))
    }

    /// Opens or creates the node's store with [`StoreFile::open`].
    ///
    /// # Errors
    /// Fails if the node has no cluster yet, or if the store cannot be opened.
    pub fn open_store(
        &self,
        configure: impl FnOnce(StoreOptions) -> StoreOptions,
    ) -> Result<OpenedStore, NodeDirError> {
        Ok(self.store_file(configure)?.open()?)
    }

    /// [Compacts](Store::compact) the store, and returns its size in bytes before and after.
    ///
    /// # Errors
    /// Fails if there is no store, or if the store cannot be opened or compacted.
    pub fn compact_store(&self) -> Result<(u64, u64), NodeDirError> {
        let path = self.path.join(STORE);
        let owner = self.known()?.owner;
        let bytes = || {
            fs::metadata(&path)
                .map(|found| found.len())
                .map_err(|e| io_error(&path, e))
        };
        let before = bytes()?;
        Store::compact(&path, StoreOptions::new(owner))?;
        Ok((before, bytes()?))
    }

    /// Returns the path of the directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    fn check_value_type(&self, stored: Option<&str>) -> Result<(), NodeDirError> {
        let given = self.value_type.as_deref();
        if stored == given {
            return Ok(());
        }
        let [stored, given] = [stored, given].map(|name| name.unwrap_or("Redis data").to_owned());
        Err(NodeDirError::ValueType {
            path: self.path.join(MANIFEST),
            stored,
            given,
        })
    }

    /// Returns the manifest if it belongs to `cluster`, or a new one if there is none.
    fn manifest_in(&self, cluster: ClusterId) -> Result<Manifest, NodeDirError> {
        match &self.manifest {
            Some(manifest) if manifest.owner.cluster == cluster => Ok(manifest.clone()),
            Some(manifest) => Err(NodeDirError::Cluster {
                path: self.path.join(MANIFEST),
                found: manifest.owner.cluster,
                expected: cluster,
            }),
            None => Ok(Manifest {
                format: FORMAT,
                owner: StoreOwner {
                    cluster,
                    node: self.node,
                },
                started: false,
                restored: false,
                terms: None,
                value_type: self.value_type.clone(),
                invitation: None,
            }),
        }
    }

    fn known(&self) -> Result<&Manifest, NodeDirError> {
        self.manifest
            .as_ref()
            .ok_or_else(|| NodeDirError::NoCluster {
                path: self.path.clone(),
            })
    }

    fn write(&mut self, mut manifest: Manifest) -> Result<(), NodeDirError> {
        manifest.terms = self.terms.or(manifest.terms);
        write_json(&self.path.join(MANIFEST), &manifest)?;
        self.manifest = Some(manifest);
        Ok(())
    }
}

/// Writes the manifest of a directory whose store is a restored snapshot.
pub(super) fn write_restored(
    path: &Path,
    owner: StoreOwner,
    terms: Option<StoreTerms>,
    value_type: Option<String>,
) -> Result<(), NodeDirError> {
    // A node that was added later finds the members in the layout that its store holds.
    let added_later =
        terms.filter(|terms| (terms.nodes + 1..=replica::api::MAX_NODES).contains(&owner.node.0));
    let invitation = added_later.map(|terms| Invitation {
        cluster: owner.cluster,
        terms,
        value_type: value_type.clone(),
        layout_version: 0,
        members: Vec::new(),
    });
    let manifest = Manifest {
        format: FORMAT,
        owner,
        started: true,
        restored: true,
        terms,
        value_type,
        invitation,
    };
    write_json(&path.join(MANIFEST), &manifest)
}

/// Writes a small JSON file atomically and durably.
fn write_json(path: &Path, contents: &impl Serialize) -> Result<(), NodeDirError> {
    let partial = with_suffix(path, "new");
    let write = || {
        let mut file = create_file(&partial)?;
        serde_json::to_writer_pretty(&mut file, contents)?;
        file.write_all(b"\n")?;
        file.sync_all()?;
        rename(&partial, path)
    };
    write().map_err(|e| io_error(path, e))
}

fn read_json<T: for<'de> Deserialize<'de>>(path: &Path) -> Result<Option<T>, NodeDirError> {
    let read = |file: File| io::read_to_string(file.take(MAX_MANIFEST_BYTES));
    let text = match File::open(path).and_then(read) {
        Ok(text) => text,
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(e) => return Err(io_error(path, e)),
    };
    serde_json::from_str(&text)
        .map(Some)
        .map_err(|e| NodeDirError::Manifest {
            path: path.to_owned(),
            cause: e.to_string(),
        })
}

fn read_manifest(directory: &Path) -> Result<Option<Manifest>, NodeDirError> {
    let path = directory.join(MANIFEST);
    let Some(value) = read_json::<serde_json::Value>(&path)? else {
        return Ok(None);
    };
    // Check the version first, because a later layout may have different fields.
    if let Some(found) = value.get("format").and_then(serde_json::Value::as_u64)
        && found != u64::from(FORMAT)
    {
        let found = u32::try_from(found).unwrap_or(u32::MAX);
        return Err(NodeDirError::Format { path, found });
    }
    serde_json::from_value(value)
        .map(Some)
        .map_err(|e| NodeDirError::Manifest {
            path,
            cause: e.to_string(),
        })
}

/// Returns whether a directory is empty, apart from files left by an interrupted first start.
fn holds_nothing(path: &Path) -> Result<bool, NodeDirError> {
    let passing = [LOCK, OFFER, "offer.json.new", "node.json.new", "lost+found"];
    holds_only(path, &passing).map_err(|e| io_error(path, e))
}

/// The lock on a data directory.
#[derive(Debug)]
pub(super) struct Lock(File);

impl Drop for Lock {
    /// Closing the file may not release the lock, because a child process that another thread is
    /// starting shares the file descriptor.
    fn drop(&mut self) {
        let _closed_anyway = self.0.unlock();
    }
}

pub(super) fn lock(directory: &Path) -> Result<Lock, NodeDirError> {
    let path = directory.join(LOCK);
    let file = private_file()
        .create(true)
        .truncate(false)
        .open(&path)
        .map_err(|e| io_error(&path, e))?;
    match file.try_lock() {
        Ok(()) => Ok(Lock(file)),
        Err(TryLockError::WouldBlock) => Err(NodeDirError::InUse {
            path: directory.to_owned(),
        }),
        Err(TryLockError::Error(e)) => Err(io_error(&path, e)),
    }
}

fn io_error(path: &Path, cause: io::Error) -> NodeDirError {
    NodeDirError::Io {
        path: path.to_owned(),
        cause,
    }
}

#[cfg(test)]
#[path = "node_dir_tests.rs"]
mod tests;
