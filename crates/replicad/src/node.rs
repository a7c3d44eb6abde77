//! Starts and stops nodes.
//!
//! A [`ProcessNode`] is one node that reaches its peers over TCP. A [`LocalCluster`] runs all nodes
//! in this process. Each node runs two keyspaces on [`replica_runtime::host`]: one for strings, and
//! one for counters, sets and hashes.

mod backend;
mod data_dir;
mod inbox;
mod layouts;
mod lines;
mod local;
mod locking;
mod network;
mod network_admin;
mod options;
mod overview;
mod probes;
mod process_node;
mod questions;
mod requests;
mod scans;
mod scrape;
mod snapshots;
mod spaces;
mod status;
#[cfg(feature = "fuzzing")]
pub(crate) mod stepped;
mod summary;
#[cfg(test)]
mod tests;
mod trails;
mod verifying;
mod view;
pub mod wire;

pub use data_dir::DataDirError;
pub use local::{LocalCluster, StartError};
pub use options::{NetworkOptions, SpaceConfigs};
pub use process_node::{ProcessNode, ProcessStartError};
pub use replica_runtime::cluster::{ClusterStanding, Offer};
pub use replica_runtime::disk::StoreSettings;
pub use replica_runtime::host::{BeginError, InboxLimits};
pub use status::StatusMessage;
