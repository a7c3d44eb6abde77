//! Further named keyspaces of a gossip node, each with its own value type.
//!
//! Each collection has an event loop and a protocol state of its own, and one partition of the
//! node's store. Its frames carry a stamp of its name and type, by which the node routes them.

mod opening;
mod probes;

use bytes::Bytes;
use crdt::causal::CausalContext;
use crdt::store::Knowledge;
use replica::api::PartitionId;
use replica::storage::StorageError;
use replica::{Config, NodeId};
use replica_proto::members;
use std::any::Any;
use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, OnceLock};
use twox_hash::XxHash3_64;

pub(super) use opening::Parent;
pub(super) use probes::Probes;

use super::Error;
use super::identity::{Identity, Stamp};
use super::status::CollectionStatus;
use super::writers::Writers;
use crate::host::wire::InvalidMessage;
use crate::host::{Control, DiskShares, Host};
use crate::system::lock;

/// The most collections that a node has open.
const MAX_COLLECTIONS: usize = 64;

/// The longest name of a collection or a member state, in bytes.
const MAX_NAME_BYTES: usize = 128;

/// The highest set bit in the ID of each store partition that belongs to a collection.
const PARTITION_BIT: u32 = 1 << 28;

/// The reason why a node could not open a collection or a member state. Nothing was changed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CollectionError {
    /// The node has quorums.
    #[error("only a gossip node has collections and member state; start it with `Node::gossip`")]
    NeedsGossip,
    /// The value type needs settings that a collection cannot have.
    #[error("{0} cannot be a collection, because it needs its own nodes; pass it to `start`")]
    UnfitType(&'static str),
    /// The name is empty or too long.
    #[error("the name has {0} bytes, but it must have 1 to {MAX_NAME_BYTES}")]
    Name(usize),
    /// The node has too many collections.
    #[error("a node can have at most {MAX_COLLECTIONS} collections open")]
    TooMany,
    /// This node, its stored data or another member has the collection with another value type.
    #[error(
        "the collection {name:?} has the value type {theirs:?}, not {ours:?}; choose another name, or \
         pass the old name of a renamed type to `Node::collection_as`"
    )]
    ValueType {
        /// The collection's name.
        name: String,
        /// The kind and name of the type that was asked for.
        ours: String,
        /// The kind and name of the type that the collection has.
        theirs: String,
    },
    /// The collection's stored data cannot be used.
    #[error("the collection cannot be loaded: {0}")]
    Storage(#[from] StorageError),
    /// The node is not running.
    #[error(transparent)]
    Node(#[from] Error),
}

/// The operations of a collection that do not depend on its value type.
pub(super) trait Keys: Any + Send + Sync {
    fn receive(&self, host: &Host, from: NodeId, frame: Bytes) -> Result<(), InvalidMessage>;
    fn knowledge(&self) -> Knowledge<Bytes>;
    fn is_clock_behind(&self) -> bool;
    fn describe(&self, collection: &Collection) -> CollectionStatus;
    /// Ends the subscriptions.
    fn close(&self);
}

/// An open collection.
pub(super) struct Collection {
    pub(super) name: String,
    pub(super) value_type: String,
    pub(super) stamp: Stamp,
    pub(super) control: Control,
    pub(super) probes: Arc<Probes>,
    pub(super) keys: Arc<dyn Keys>,
    pub(super) has_synced: AtomicBool,
    writers: Arc<Writers>,
}

/// The collections and the member state, which all handles of a node share.
pub(crate) struct Collections {
    /// The settings and the identity of the node's unnamed collection.
    config: Config,
    pub(super) identity: Identity,
    pub(super) disk: OnceLock<DiskShares>,
    open: Mutex<Arc<[Arc<Collection>]>>,
    /// The lock that lets only one collection open at a time.
    turn: Arc<tokio::sync::Mutex<()>>,
    pub(super) states: Mutex<BTreeMap<String, Bytes>>,
}

impl Collection {
    /// Returns the part of the collection's causal context that is common to all keys.
    pub(super) fn events(&self) -> CausalContext {
        self.keys.knowledge().base().clone()
    }
}

impl Collections {
    pub(super) fn new(config: Config, identity: Identity) -> Self {
        Self {
            config,
            identity,
            disk: OnceLock::new(),
            open: Mutex::default(),
            turn: Arc::default(),
            states: Mutex::default(),
        }
    }

    /// Returns the open collections, in the order in which they were opened.
    pub(super) fn all(&self) -> Arc<[Arc<Collection>]> {
        Arc::clone(&lock(&self.open))
    }

    /// Returns the collection whose stamp `bytes` start with.
    pub(super) fn with_stamp(&self, bytes: &[u8]) -> Option<Arc<Collection>> {
        let open = lock(&self.open);
        open.iter().find(|it| bytes.starts_with(&it.stamp)).cloned()
    }

    /// Returns this node's *profile*: the collections and member states that it reports to the
    /// other members.
    pub(super) fn profile(&self) -> members::Profile {
        let describe = |it: &Arc<Collection>| {
            let opened = members::Collection {
                value_type: it.value_type.clone(),
                has_synced: it.has_synced.load(Relaxed),
            };
            (it.name.clone(), opened)
        };
        members::Profile {
            collections: self.all().iter().map(describe).collect(),
            states: lock(&self.states).clone(),
        }
    }

    pub(super) fn check_name(&self, name: &str) -> Result<(), CollectionError> {
        if self.config.gossip.is_none() {
            Err(CollectionError::NeedsGossip)
        } else if (1..=MAX_NAME_BYTES).contains(&name.len()) {
            Ok(())
        } else {
            Err(CollectionError::Name(name.len()))
        }
    }
}

/// Returns a member that has the collection `name` with another type than `value_type`, and that
/// type. Returns `None` if any member but `own` has the collection with `value_type`.
pub(super) fn find_other_type<'p>(
    profiles: &'p BTreeMap<NodeId, Arc<members::Profile>>,
    own: NodeId,
    (name, value_type): (&str, &str),
) -> Option<(NodeId, &'p str)> {
    let others = profiles.iter().filter(|(id, _)| **id != own);
    let mut types =
        others.filter_map(|(id, it)| Some((*id, it.collections.get(name)?.value_type.as_str())));
    let is_shared = types.clone().any(|(_, theirs)| theirs == value_type);
    types.next().filter(|_| !is_shared)
}

/// Returns the partition of the store that holds the collection `name`. It must never change.
fn partition_of(name: &str) -> PartitionId {
    PartitionId(PARTITION_BIT | (XxHash3_64::oneshot(name.as_bytes()) as u32 % PARTITION_BIT))
}

pub(super) const fn is_of_collection(partition: PartitionId) -> bool {
    partition.0 / PARTITION_BIT == 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn collections_keep_their_partitions() {
        assert_eq!(partition_of("sessions"), PartitionId(401_155_329));
        assert!(is_of_collection(partition_of("sessions")));
        assert!(!is_of_collection(PartitionId(0)) && !is_of_collection(PartitionId::LAYOUT));
    }
}
