//! Disk storage: the store with all data of a node, and the data directory that contains it.
//!
//! [`Store`] is one database file and its write-ahead log. It commits one batch of changes, across all partitions of both keyspaces,
//! in one transaction (group commit). [`SyncPolicy`] determines how much a crash can lose.
//! [`PartitionStore`] exposes one partition as a [`replica::Storage`], from which a node can be
//! restored.
//!
//! # Start-up state
//!
//! The store records which node it belongs to and how that node last stopped, in the same
//! transactions as the data. From this record, [`Store::standing`] tells three cases apart:
//!
//! - The data is complete. The node keeps its incarnation, and so its replica ID, unless it uses
//!   gossip or the store may be a copy.
//! - The data may lack writes. The node starts a new incarnation, and uses the data only to shorten
//!   its recovery.
//! - The store has no data.
//!
//! The second case covers a restored snapshot, and a shutdown that may have lost acknowledged
//! writes. The store detects both from its record, regardless of the current configuration.
//!
//! # Corruption
//!
//! The store checks every page when it is opened, and every entry when it is read. An entry's
//! checksum covers its key and value, and a scan also checks the number and order of entries.
//! Corruption is reported as a distinct error. [`StoreFile`] then quarantines the file and builds a
//! new store from the intact partitions. The other partitions recover as they do after any data
//! loss.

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

pub use create::{create_directory, create_file, sync_directory};
pub use error::{DAMAGED_STORES, StoreError};
pub use metrics::{Histogram, StoreMetrics};
pub use node_dir::{NodeDir, NodeDirError};
pub use options::{StoreOptions, StoreOwner, StoreSettings, SyncPolicy};
pub(crate) use panics::caught;
pub use panics::is_panic_caught;
pub use partition_store::PartitionStore;
pub use reader::StoreReader;
pub use reserve::Room;
pub use restore::{RestoreError, restore_snapshot};
pub use snapshot::{SnapshotManifest, SnapshotReport, read_snapshot_manifest};
pub use space::Space;
pub use state::{HeadStart, Standing};
pub use store::Store;
pub use store_file::{OpenedStore, PutAside, StoreFile};
