//! Keeps a whole node in one [`Storage`], or nowhere.
//!
//! The key of each entry starts with its partition ID, as four big-endian bytes. One more entry in
//! [`Table::Meta`] holds the node's [`Record`] as JSON.

use replica::NodeId;
use replica::api::PartitionId;
use replica::protocol::Start;
use replica::storage::{MemoryStorage, Storage, StorageError, Table, WriteBatch};
use serde::{Deserialize, Serialize};
use std::cell::RefCell;
use std::collections::BTreeMap;

use super::StartError;
use super::collections::is_of_collection;
use super::identity::Identity;
use crate::cluster::{ClusterId, Invitation, Offer, StoreTerms};
use crate::host::{Batches, BeginError, Build, Disk, Home, Origin, Source};

/// The key of the record. No partition has these bytes as its ID.
const RECORD_KEY: &[u8] = b"node";

/// The node's membership, and the identity under which its data was written.
#[derive(Debug, Serialize, Deserialize)]
struct Record {
    node: NodeId,
    identity: Identity,
    offer: Option<Offer>,
    cluster: Option<ClusterId>,
    /// Whether the storage holds the node's state.
    started: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    invitation: Option<Invitation>,
}

/// A [`Storage`], and the record that it holds unless it is empty.
pub(super) struct Stored {
    storage: Option<Box<dyn Storage>>,
    record: Option<Record>,
}

/// A [`Home`] in a [`Storage`].
pub(super) struct StorageHome {
    /// `None` for a node in memory, and after the actor has taken the storage.
    storage: Option<Box<dyn Storage>>,
    record: Record,
}

impl Stored {
    /// Reads the record of `node`. Without a storage, the node keeps its data in memory.
    pub(super) fn read(
        storage: Option<Box<dyn Storage>>,
        node: NodeId,
    ) -> Result<Self, BeginError> {
        let record = storage.as_deref().map(read_record).transpose()?.flatten();
        match record {
            Some(Record { node: owner, .. }) if owner != node => {
                Err(unusable(format!("it belongs to {owner}, not to {node}")).into())
            }
            record => Ok(Self { storage, record }),
        }
    }

    pub(super) fn owner(storage: &dyn Storage) -> Result<Option<NodeId>, BeginError> {
        Ok(read_record(storage)?.map(|record| record.node))
    }

    pub(super) fn cluster(&self) -> Option<ClusterId> {
        self.record.as_ref()?.cluster
    }

    pub(super) fn invitation(&self) -> Option<&Invitation> {
        self.record.as_ref()?.invitation.as_ref()
    }

    pub(super) fn terms(&self) -> Option<StoreTerms> {
        let record = self.record.as_ref()?;
        record.cluster.map(|_| record.identity.terms)
    }

    /// Checks the stored identity, and records the invitation durably.
    pub(super) fn into_home(
        self,
        node: NodeId,
        identity: Identity,
        invitation: Option<Invitation>,
    ) -> Result<StorageHome, StartError> {
        let invited_to = invitation.as_ref().map(|it| it.cluster);
        let record = match self.record {
            Some(stored) if stored.cluster.is_some() => {
                identity.check_stored(&stored.identity)?;
                Record {
                    identity,
                    invitation,
                    ..stored
                }
            }
            stored => Record {
                node,
                identity,
                offer: stored.and_then(|stored| stored.offer),
                cluster: None,
                started: false,
                invitation,
            },
        };
        let mut home = StorageHome {
            storage: self.storage,
            record,
        };
        if let Some(cluster) = invited_to {
            home.join(cluster)?;
        }
        Ok(home)
    }
}

impl StorageHome {
    /// Commits `batch` together with the record.
    fn commit(&mut self, mut batch: WriteBatch) -> Result<(), BeginError> {
        let record = serde_json::to_vec(&self.record).expect("plain data serialises");
        batch
            .changes
            .push((Table::Meta, RECORD_KEY.into(), Some(record)));
        if let Some(storage) = &mut self.storage {
            storage.commit(&batch)?;
        }
        Ok(())
    }
}

impl Home for StorageHome {
    fn cluster(&self) -> Option<ClusterId> {
        self.record.cluster
    }

    fn offer(&self) -> Option<Offer> {
        self.record.offer
    }

    fn terms(&self) -> Option<StoreTerms> {
        Some(self.record.identity.terms)
    }

    fn value_type(&self) -> Option<&str> {
        Some(&self.record.identity.value_type)
    }

    fn invitation(&self) -> Option<&Invitation> {
        self.record.invitation.as_ref()
    }

    fn set_terms(&mut self, terms: StoreTerms) {
        self.record.identity.terms = terms;
    }

    fn keep_offer(&mut self, offer: Offer) -> Result<(), BeginError> {
        self.record.offer = Some(offer);
        self.commit(WriteBatch::default())
    }

    fn join(&mut self, cluster: ClusterId) -> Result<(), BeginError> {
        if let Some(found) = self.record.cluster.filter(|found| *found != cluster) {
            return Err(
                unusable(format!("it belongs to cluster {found}, not to {cluster}")).into(),
            );
        }
        self.record.cluster = Some(cluster);
        self.commit(WriteBatch::default())
    }

    fn open(&mut self, build: &mut Build<'_>) -> Result<Box<dyn Disk>, BeginError> {
        let Record { offer, cluster, .. } = self.record;
        let origin = if self.record.started {
            Origin::Store
        } else if offer.is_some_and(|offer| Some(offer.cluster) == cluster) {
            Origin::Bootstrap
        } else {
            Origin::Others
        };
        let partitions = RefCell::new(
            self.storage
                .as_deref()
                .map(|it| split(it, |id| !is_of_collection(id)))
                .transpose()?
                .unwrap_or_default(),
        );
        let stored =
            |_, id| Some(Box::new(partitions.borrow_mut().remove(&id)?) as Box<dyn Storage>);
        // Nothing tells a `Storage` from a backup of it.
        let changes = build(&Source::new(origin, &stored).starting(Start::Copied))?;
        self.record.started = true;
        self.commit(merge(changes))?;
        Ok(Box::new(StorageDisk(self.storage.take())))
    }
}

struct StorageDisk(Option<Box<dyn Storage>>);

impl Disk for StorageDisk {
    fn commit(&mut self, batches: Batches) -> Result<(), StorageError> {
        let Some(storage) = &mut self.0 else {
            return Ok(());
        };
        crate::disk::caught(|| storage.commit(&merge(batches)))
            .map_err(|panic| StorageError::new("the commit panicked", panic))?
    }

    fn waits(&self) -> bool {
        self.0.is_some()
    }

    fn read_partition(
        &self,
        partition: PartitionId,
    ) -> Result<Option<Box<dyn Storage>>, StorageError> {
        let read = self
            .0
            .as_deref()
            .map(|it| split(it, |id| id == partition))
            .transpose()?;
        let stored = read.and_then(|mut it| it.remove(&partition));
        Ok(stored.map(|it| Box::new(it) as Box<dyn Storage>))
    }
}

/// Returns the record, or `None` if the storage is empty.
fn read_record(storage: &dyn Storage) -> Result<Option<Record>, StorageError> {
    let mut record = None::<Record>;
    let mut is_empty = true;
    storage.scan(Table::Meta, &mut |key, value| {
        is_empty = false;
        if key == RECORD_KEY {
            record = Some(serde_json::from_slice(value).map_err(unusable)?);
        }
        Ok(())
    })?;
    match record {
        None if !is_empty => Err(unusable("it holds data that no `Node` has written")),
        record => Ok(record),
    }
}

/// Reads the storage once, and returns a copy of each partition that `is_wanted`.
fn split(
    storage: &dyn Storage,
    is_wanted: impl Fn(PartitionId) -> bool,
) -> Result<BTreeMap<PartitionId, MemoryStorage>, StorageError> {
    let mut partitions = BTreeMap::<_, MemoryStorage>::new();
    for table in Table::ALL {
        storage.scan(table, &mut |key, value| {
            if key == RECORD_KEY {
                return Ok(());
            }
            let (id, key) = key
                .split_first_chunk()
                .ok_or_else(|| unusable("a key has no partition ID"))?;
            let id = PartitionId(u32::from_be_bytes(*id));
            if !is_wanted(id) {
                return Ok(());
            }
            let changes = vec![(table, key.to_vec(), Some(value.to_vec()))];
            partitions
                .entry(id)
                .or_default()
                .commit(&WriteBatch { changes })
        })?;
    }
    Ok(partitions)
}

fn merge(batches: Batches) -> WriteBatch {
    let changes = batches.into_iter().flat_map(|(_, id, batch)| {
        let prefixed = move |(table, key, value): (_, Vec<u8>, _)| {
            (table, [&id.0.to_be_bytes()[..], &key].concat(), value)
        };
        batch.changes.into_iter().map(prefixed)
    });
    WriteBatch {
        changes: changes.collect(),
    }
}

fn unusable(cause: impl std::fmt::Display) -> StorageError {
    StorageError::new("reading the storage", cause)
}
