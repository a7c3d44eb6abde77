//! `replicad verify`: whether the nodes hold the same.

use clap::Args;
use std::collections::BTreeMap;
use std::fmt::Write;
use std::process::ExitCode;
use std::time::{Duration, Instant};
use tokio::time;

use super::{CliError, Query, ask_json};
use crate::backend::NodeState;
use crate::backend::verification::{ClusterVerification, StoreVerdict, Verdict};

/// How often nodes that are behind are asked again.
const INTERVAL: Duration = Duration::from_millis(500);

#[derive(Debug, Args)]
pub(super) struct VerifyOptions {
    /// Also make each node read and check every entry in its database file.
    #[arg(long)]
    stores: bool,
    /// How long to wait for lagging replicas to catch up.
    #[arg(long, default_value_t = 10)]
    timeout_seconds: u64,
    #[command(flatten)]
    query: Query,
}

/// Compares the nodes. The exit status is 0 if all hold the same, 3 if something is damaged, and 4 if nodes are
/// behind or did not answer.
pub(super) async fn verify(options: &VerifyOptions) -> Result<ExitCode, CliError> {
    let mut client = options.query.target.connect().await?;
    let arguments: &[&[u8]] = if options.stores { &[b"STORES"] } else { &[] };
    let begun = Instant::now();
    let patience = Duration::from_secs(options.timeout_seconds);
    let verification: ClusterVerification = loop {
        let found: ClusterVerification =
            ask_json(&mut client, "REPLICAD VERIFY", arguments).await?;
        if found.outcome != Verdict::Behind || begun.elapsed() >= patience {
            break found;
        }
        time::sleep(INTERVAL).await;
    };
    options
        .query
        .print(&verification, &sentences(&verification))?;
    Ok(match verification.outcome {
        Verdict::Equal => ExitCode::SUCCESS,
        Verdict::Damaged => ExitCode::from(3),
        Verdict::Behind | Verdict::Incomplete => ExitCode::from(4),
    })
}

/// The outcome as a person reads it.
fn sentences(verification: &ClusterVerification) -> String {
    let mut text = String::new();
    for node in &verification.nodes {
        let _ = match &node.store {
            // A node that is up may be a replica of no partition.
            _ if node.partitions.is_empty() && node.state != NodeState::Up => {
                writeln!(
                    text,
                    "{} did not answer: {}",
                    node.node,
                    node.state.as_str()
                )
            }
            StoreVerdict::Unchecked => Ok(()),
            StoreVerdict::Sound => writeln!(text, "{}: the store is sound", node.node),
            StoreVerdict::Busy => writeln!(text, "{}: another check is going on", node.node),
            StoreVerdict::Damaged(cause) => writeln!(
                text,
                "{}: THE STORE IS DAMAGED: {cause}; restart the node to quarantine the store",
                node.node
            ),
        };
    }
    let mut alike = BTreeMap::<_, Vec<String>>::new();
    for partition in &verification.unequal {
        let numbers = alike.entry((partition.space, partition.verdict));
        numbers.or_default().push(partition.partition.to_string());
    }
    for ((space, verdict), numbers) in alike {
        let what = match verdict {
            Verdict::Damaged => "owners know the same and show something else: DAMAGED",
            Verdict::Incomplete => "not all owners answered",
            _ => "some owners are still to hear of writes",
        };
        let _ = writeln!(text, "{space}, partitions {}: {what}", numbers.join(", "));
    }
    text + match verification.outcome {
        Verdict::Equal => "all nodes hold the same",
        Verdict::Behind => "nothing is damaged as far as can be seen, and some nodes are behind",
        Verdict::Incomplete => "nothing is damaged as far as can be seen, and not all answered",
        Verdict::Damaged => "something is DAMAGED",
    }
}
