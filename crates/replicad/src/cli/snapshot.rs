//! `replicad snapshot` and `replicad restore`: copies of the store of a node.

use clap::Args;
use replica::NodeId;
use std::path::PathBuf;

use super::{CliError, Query, ask_json, print_json, say};
use replica_runtime::cluster::ClusterId;
use replica_runtime::disk::{SnapshotReport, StoreOwner, read_snapshot_manifest, restore_snapshot};

#[derive(Debug, Args)]
pub(super) struct SnapshotOptions {
    /// The name of the snapshot. The node creates it in its storage.snapshot_dir, which is
    /// `snapshots` in the data directory by default.
    directory: PathBuf,
    #[command(flatten)]
    query: Query,
}

#[derive(Debug, Args)]
pub(super) struct RestoreOptions {
    /// The snapshot directory to restore from.
    snapshot: PathBuf,
    /// The data directory to create. Must not exist, or must be empty.
    #[arg(long)]
    data_dir: PathBuf,
    /// ID of the node to restore, if it is not the node that the snapshot was taken from. Allowed
    /// only if every node replicates every key.
    #[arg(long)]
    node: Option<u32>,
    /// Restore into a new cluster with this ID (32 hexadecimal digits). Use the same ID for all
    /// nodes. The new cluster rejects nodes of the old cluster.
    #[arg(long, value_name = "ID")]
    as_new_cluster: Option<ClusterId>,
    /// Print the result as JSON.
    #[arg(long)]
    json: bool,
}

pub(super) async fn snapshot(options: &SnapshotOptions) -> Result<(), CliError> {
    let mut client = options.query.target.connect().await?;
    let directory = options
        .directory
        .to_str()
        .ok_or("the snapshot path must be valid UTF-8")?;
    let report: SnapshotReport =
        ask_json(&mut client, "REPLICAD SNAPSHOT", &[directory.as_bytes()]).await?;
    let text = format!(
        "a snapshot of {}: {} entries, {} bytes, in {}",
        report.manifest.owner.node,
        report.manifest.entries,
        report.manifest.bytes,
        report.path.display()
    );
    options.query.print(&report, &text)
}

pub(super) fn restore(options: &RestoreOptions) -> Result<(), CliError> {
    let made_of = read_snapshot_manifest(&options.snapshot)?;
    let owner = StoreOwner {
        cluster: options.as_new_cluster.unwrap_or(made_of.owner.cluster),
        node: options.node.map_or(made_of.owner.node, NodeId),
    };
    let manifest = restore_snapshot(&options.snapshot, &options.data_dir, Some(owner))?;
    if options.json {
        let report = serde_json::json!({
            "data_dir": options.data_dir,
            "node": owner.node,
            "cluster": owner.cluster,
            "snapshot": manifest,
        });
        return print_json(&report);
    }
    say(format_args!(
        "{} is the data directory of {} of cluster {}; it catches up with the others when it is started",
        options.data_dir.display(),
        owner.node,
        owner.cluster
    ))
}
