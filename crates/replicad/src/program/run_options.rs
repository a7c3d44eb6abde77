//! The options of a cluster that runs in one process.

use clap::{Args, value_parser};
use std::path::PathBuf;

use crate::limits::Limits;

/// The first port of a cluster, and the one that subcommands ask.
pub(crate) const DEFAULT_PORT: u16 = 7001;

/// What a cluster on this machine looks like.
#[derive(Debug, Clone, PartialEq, Eq, Args)]
pub struct RunOptions {
    /// Directory for the data of all nodes. Created if missing.
    #[arg(long, default_value = "./replicad-data")]
    pub data_dir: PathBuf,
    /// Client port of node 1. The other nodes use the following ports, in order.
    #[arg(long, default_value_t = DEFAULT_PORT, value_parser = value_parser!(u16).range(1..))]
    pub port: u16,
    /// Number of nodes.
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u32).range(1..=100))]
    pub nodes: u32,
    /// Maximum size of a value, in bytes.
    #[arg(
        long,
        default_value_t = Limits::default().max_value_bytes as u64,
        value_parser = value_parser!(u64).range(1..=MAX_LIMIT_BYTES)
    )]
    pub max_value_bytes: u64,
    /// Maximum size of a key, in bytes.
    #[arg(
        long,
        default_value_t = Limits::default().max_key_bytes as u64,
        value_parser = value_parser!(u64).range(1..=MAX_LIMIT_BYTES)
    )]
    pub max_key_bytes: u64,
}

/// The preferred port of the status page.
pub(super) const STATUS_PORT: u16 = 7080;

/// Where a cluster in one process serves its status page.
#[derive(Debug, Clone, Copy, Args)]
pub(crate) struct PageOptions {
    /// Port of the status page [default: 7080, or any free port if that one is in use].
    #[arg(long, value_name = "PORT")]
    pub(crate) status_port: Option<u16>,
    /// Serve no status page.
    #[arg(long, conflicts_with = "status_port")]
    pub(crate) no_status_page: bool,
}

/// Largest limit that can be chosen for a key or value: half of a command that is buffered.
const MAX_LIMIT_BYTES: u64 = 32 * 1024 * 1024;

impl RunOptions {
    /// Returns each node's limits on client connections and commands.
    pub fn limits(&self) -> Limits {
        let defaults = Limits::default();
        Limits {
            max_key_bytes: usize::try_from(self.max_key_bytes).unwrap_or(defaults.max_key_bytes),
            max_value_bytes: usize::try_from(self.max_value_bytes)
                .unwrap_or(defaults.max_value_bytes),
            ..defaults
        }
    }
}
