//! `replicad node`: takes a node down, and brings it back.

use clap::{Args, Subcommand};
use replica::NodeId;
use std::time::{Duration, Instant};
use tokio::time;

use super::status::{client_address, cluster_status};
use super::{CliError, Query, Target, info};
use crate::backend::NodeState;

/// How often a recovering node is asked whether it is up.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Debug, Args)]
pub(super) struct NodeOptions {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Simulate the failure of a node (single-process clusters only).
    ///
    /// The node loses its data and rejects every data command until it is recovered, even across
    /// restarts.
    Fail {
        /// ID of the node.
        node: u32,
        #[command(flatten)]
        query: Query,
    },
    /// Recover a node and wait until it has caught up.
    ///
    /// In a single-process cluster, this restarts a failed node without data. In a multi-process
    /// cluster, send the command with --accept-loss to a node that is waiting for lost replicas.
    Recover {
        /// ID of the node.
        node: u32,
        /// Finish recovery even if too few up-to-date replicas remain. Writes that only the lost
        /// nodes had acknowledged are lost.
        #[arg(long)]
        accept_loss: bool,
        /// How long to wait for the node to catch up. Recovery continues after the timeout.
        #[arg(long, default_value_t = 60)]
        timeout_seconds: u64,
        #[command(flatten)]
        query: Query,
    },
}

pub(super) async fn node(options: &NodeOptions) -> Result<(), CliError> {
    match &options.action {
        Action::Fail { node, query } => {
            let mut client = query.target.connect().await?;
            client
                .call(&[b"REPLICAD", b"FAIL", node.to_string().as_bytes()])
                .await?;
            let text = format!(
                "node {node} has failed; bring it back with `replicad node recover {node}`"
            );
            query.print(
                &serde_json::json!({ "node": node, "state": "failed" }),
                &text,
            )
        }
        Action::Recover {
            node,
            accept_loss,
            timeout_seconds,
            query,
        } => {
            let timeout = Duration::from_secs(*timeout_seconds);
            let waited = recover(&query.target, *node, *accept_loss, timeout).await?;
            let seconds = waited.as_secs_f64();
            let done = serde_json::json!({ "node": node, "state": "up", "seconds": seconds });
            query.print(
                &done,
                &format!("node {node} is up again after {seconds:.2} s"),
            )
        }
    }
}

/// Starts a recovery and waits for its end. Returns the time it took.
pub(super) async fn recover(
    target: &Target,
    node: u32,
    accept_loss: bool,
    timeout: Duration,
) -> Result<Duration, CliError> {
    let mut client = target.connect().await?;
    let started = Instant::now();
    let number = node.to_string();
    let mut words: Vec<&[u8]> = vec![b"REPLICAD", b"RECOVER", number.as_bytes()];
    if accept_loss {
        words.push(b"ACCEPT-LOSS");
    }
    client.call(&words).await?;
    let address = client_address(&cluster_status(&mut client).await?, NodeId(node))?;
    let there = target.at(NodeId(node), address);
    let up = time::timeout(timeout, until_up(&there)).await;
    up.map_err(|_| {
        format!(
            "node {node} is still recovering after {} s; recovery continues in the background, \
             and `replicad status` shows its progress",
            timeout.as_secs()
        )
    })??;
    Ok(started.elapsed())
}

/// Asks the node itself, which costs it less than the status of the whole cluster.
async fn until_up(target: &Target) -> Result<(), CliError> {
    let mut client = target.connect().await?;
    while info(&mut client, "state").await? != NodeState::Up.as_str() {
        time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}
