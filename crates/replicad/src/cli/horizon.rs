//! `replicad horizon`: from which timestamp on callers may write.

use clap::Args;
use replica::NodeId;
use std::process::ExitCode;

use super::{CliError, Query, ask_json, listed};
use crate::backend::HorizonReport;

#[derive(Debug, Args)]
pub(super) struct HorizonOptions {
    /// The new horizon: nodes will reject writes with a timestamp at or below this value. The
    /// horizon cannot be lowered.
    timestamp: u64,
    #[command(flatten)]
    query: Query,
}

/// Raises the horizon of all nodes. The exit status is 0 if all have it, and 4 if some did not answer.
pub(super) async fn horizon(options: &HorizonOptions) -> Result<ExitCode, CliError> {
    let mut client = options.query.target.connect().await?;
    let timestamp = options.timestamp.to_string();
    let report: HorizonReport =
        ask_json(&mut client, "REPLICAD HORIZON", &[timestamp.as_bytes()]).await?;
    options.query.print(&report, &sentence(&report))?;
    Ok(if report.silent.is_empty() {
        ExitCode::SUCCESS
    } else {
        ExitCode::from(4)
    })
}

fn sentence(report: &HorizonReport) -> String {
    let time = report.horizon.0;
    let list = |nodes: &[NodeId]| listed(nodes.iter().map(|node| node.0));
    match &report.silent[..] {
        [] => format!(
            "writes at or below {time} are refused, and a higher horizon stays; what was deleted up to it is forgotten once all \
             nodes have heard of each other's"
        ),
        silent => format!(
            "did not answer: {}. Writes at or below {time} are refused at {}, and nothing is forgotten \
             until this was said to the others too",
            list(silent),
            list(&report.raised)
        ),
    }
}
