//! `replicad compact`: returns the unused space in a stopped node's store to the file system.

use clap::Args;

use super::{CliError, print_json, say};
use crate::config::ConfigArgs;
use replica_runtime::disk::NodeDir;

#[derive(Debug, Args)]
pub(super) struct CompactOptions {
    #[command(flatten)]
    settings: ConfigArgs,
    /// Print the result as JSON.
    #[arg(long)]
    json: bool,
}

pub(super) fn compact(options: &CompactOptions) -> Result<(), CliError> {
    let mut settings = options.settings.load_as_client()?;
    // A node that was started with --ordinal has its ID only in its directory.
    if settings.node.id.is_none() {
        let stored = NodeDir::node_at(&settings.node.data_dir)?;
        settings.node.id = stored.map(|node| node.0);
    }
    settings.check_joining()?;
    let path = &settings.node.data_dir;
    if !path.is_dir() {
        return Err(format!(
            "the data directory {} does not exist or is not a directory",
            path.display()
        )
        .into());
    }
    let dir = NodeDir::open(path, settings.strings().node)?;
    let (before, after) = dir.compact_store()?;
    if options.json {
        print_json(&serde_json::json!({ "bytes_before": before, "bytes": after }))
    } else {
        say(format_args!(
            "the store has {after} bytes, and had {before}"
        ))
    }
}
