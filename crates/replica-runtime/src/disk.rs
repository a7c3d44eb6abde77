//! The data directory of a node: its settings, its errors, and restoring it from a snapshot.
//!
//! [`SyncPolicy`] determines how much a crash can lose. [`restore_snapshot`] creates a data
//! directory from a [snapshot](crate::Node::snapshot).

mod backend;
mod changes;
mod check;
mod create;
mod database;
mod dense;
mod engine;
mod entry;
mod error;
mod hold;
mod journal;
mod log;
mod long_values;
mod medium;
mod metrics;
mod node_dir;
mod options;
mod original;
mod page_cache;
mod pages;
mod panics;
mod partition_store;
mod reader;
mod record;
mod reserve;
mod restore;
mod salvage;
mod snapshot;
mod space;
mod state;
mod store;
mod store_file;
mod tables;

pub use error::StoreError;
pub use node_dir::NodeDirError;
pub use options::{StoreOwner, StoreSettings, SyncPolicy};
pub(crate) use panics::caught;
pub use restore::{RestoreError, restore_snapshot};
pub use snapshot::{SnapshotManifest, SnapshotReport};

// For `replicad`, the benchmarks and the tests. Any release may change these.
#[doc(hidden)]
pub use {
    create::{create_directory, create_file, sync_directory},
    error::DAMAGED_STORES,
    medium::Backend,
    metrics::{Histogram, StoreMetrics},
    node_dir::NodeDir,
    options::StoreOptions,
    panics::is_panic_caught,
    partition_store::PartitionStore,
    reader::StoreReader,
    reserve::Room,
    snapshot::read_snapshot_manifest,
    space::Space,
    state::{HeadStart, Standing},
    store::Store,
    store_file::{OpenedStore, PutAside, StoreFile},
};
