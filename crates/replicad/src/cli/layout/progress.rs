//! The progress of a layout change, and waiting for its end.

use clap::Args;
use indicatif::ProgressBar;
use replica::NodeId;
use replica::api::PartitionId;
use replica::layout::{Layout, LayoutStatus, WaitReason};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};
use std::time::{Duration, Instant};
use tokio::time;

use super::{ask, current};
use crate::cli::table::escaped;
use crate::cli::{CliError, Query, Target, styled};
use crate::client::Client;

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// How long one poll may take. A machine that loses power does not close its connections.
const POLL_TIMEOUT: Duration = Duration::from_secs(30);

/// How long the node may be unavailable. Enough to reboot a machine and load a large store.
const MAX_OUTAGE: Duration = Duration::from_secs(600);

/// The most partitions that one line lists.
const LISTED_PARTITIONS: usize = 8;

const DEADLOCK_ADVICE: &str = "if the key counts stop growing and these nodes still do not serve, \
    too many replicas have lost their data: run `replicad node recover N --accept-loss` against \
    each node N, first those that have kept their disks; writes that only lost disks held are then lost";

#[derive(Debug, Args)]
pub(super) struct WaitArgs {
    /// Wait until the change is complete. Shows a progress bar on a terminal, and reconnects for up
    /// to ten minutes if the node restarts. Exits with status 1 if the change is cancelled.
    /// Interrupting the command does not stop the change.
    #[arg(long)]
    pub(super) wait: bool,
    /// Stop waiting after this time and exit with status 1. The change continues.
    #[arg(long, value_name = "SECONDS", requires = "wait")]
    timeout_seconds: Option<u64>,
    #[command(flatten)]
    pub(super) query: Query,
}

pub(super) async fn status(client: &mut Client) -> Result<LayoutStatus, CliError> {
    ask(client, &[b"STATUS"]).await
}

/// Describes a status: a summary, and one line for each node and reason that delays the change.
pub(super) fn text(status: &LayoutStatus) -> String {
    let lines = [status.to_string()].into_iter();
    let lines = lines.chain(waits(status).into_iter().map(|(_, _, line)| line));
    let advice = may_be_deadlocked(status).then(|| DEADLOCK_ADVICE.to_owned());
    Vec::from_iter(lines.chain(advice)).join("\n")
}

/// Returns whether all nodes run, and a partition waits for replicas that do not serve.
fn may_be_deadlocked(status: &LayoutStatus) -> bool {
    let mut reasons = status.waits.iter().map(|wait| wait.reason);
    reasons.clone().any(|it| it == WaitReason::NotServing)
        && !reasons.any(|it| matches!(it, WaitReason::Silent { .. }))
}

/// Waits until the node knows at least layout `version` and no change is running.
pub(super) async fn wait(
    version: u32,
    arguments: &WaitArgs,
) -> Result<(LayoutStatus, Layout), CliError> {
    let watched = watch(&arguments.query.target, version);
    let Some(seconds) = arguments.timeout_seconds else {
        return watched.await;
    };
    let result = time::timeout(Duration::from_secs(seconds), watched).await;
    result.unwrap_or_else(|_| {
        Err(format!(
            "the change is not complete after {seconds} s; it continues, and `replicad layout \
             status` shows its progress"
        )
        .into())
    })
}

async fn watch(target: &Target, version: u32) -> Result<(LayoutStatus, Layout), CliError> {
    let mut report = Report::new();
    let mut client = None;
    let mut outage = None::<Instant>;
    loop {
        let polled = time::timeout(POLL_TIMEOUT, poll(target, &mut client)).await;
        match polled.unwrap_or_else(|_| Err("the node does not reply".into())) {
            // A node that has lost its disk starts again from layout 0.
            Ok((status, _)) if status.version < version => outage = None,
            Ok((status, Some(layout))) => return Ok((status, layout)),
            Ok((status, None)) => {
                outage = None;
                report.show(&status);
            }
            Err(error) if outage.is_some_and(|since| since.elapsed() > MAX_OUTAGE) => {
                return Err(format!(
                    "{error}; stopped waiting after {} s; the change continues, so run `replicad \
                     layout status --wait` against another node",
                    MAX_OUTAGE.as_secs()
                )
                .into());
            }
            Err(_) if outage.is_some() => {}
            Err(error) => {
                outage = Some(Instant::now());
                report.note(&format!("{error}; waiting for the node to return"));
            }
        }
        time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns the status, and the layout if no change is running. Drops the connection on an error.
async fn poll(
    target: &Target,
    kept: &mut Option<Client>,
) -> Result<(LayoutStatus, Option<Layout>), CliError> {
    let mut client = match kept.take() {
        Some(client) => client,
        None => target.connect().await?,
    };
    let status = status(&mut client).await?;
    let layout = if status.is_changing {
        None
    } else {
        Some(current(&mut client).await?)
    };
    *kept = Some(client);
    Ok((status, layout))
}

/// Returns a line for each node and reason that delays the change, and whether the node is silent.
fn waits(status: &LayoutStatus) -> Vec<(NodeId, bool, String)> {
    let mut groups = BTreeMap::<_, Vec<PartitionId>>::new();
    for wait in &status.waits {
        let is_silent = matches!(wait.reason, WaitReason::Silent { .. });
        let group = groups.entry((wait.node, is_silent, wait.reason.to_string()));
        group.or_default().push(wait.partition);
    }
    let line = |((node, is_silent, reason), partitions): ((NodeId, bool, String), Vec<_>)| {
        let mut line = format!("waiting for {node} ({reason}): {}", list(&partitions));
        if is_silent {
            line += &format!("; if it is gone for good: replicad layout dead {}", node.0);
        }
        (node, is_silent, line)
    };
    groups.into_iter().map(line).collect()
}

fn list(partitions: &[PartitionId]) -> String {
    let of_keys = partitions.iter().filter(|it| **it != PartitionId::LAYOUT);
    let numbers: Vec<String> = of_keys.map(|it| it.0.to_string()).collect();
    match numbers.len() {
        0 => "the partition that stores the layout".into(),
        1 => format!("partition {}", numbers[0]),
        2..=LISTED_PARTITIONS => format!("partitions {}", numbers.join(", ")),
        count => format!("{count} partitions"),
    }
}

/// Reports progress on standard error: a bar on a terminal, and notes about problems everywhere.
struct Report {
    bar: ProgressBar,
    /// The nodes whose current silence was reported.
    silent: BTreeSet<NodeId>,
}

impl Report {
    fn new() -> Self {
        Self {
            bar: styled(
                ProgressBar::new(100),
                "{wide_bar} {pos:>3} % {elapsed}, {msg}",
            ),
            silent: BTreeSet::new(),
        }
    }

    fn show(&mut self, status: &LayoutStatus) {
        let message = format!(
            "{} partitions copying, {} switched",
            status.copying, status.switched
        );
        self.bar.set_message(message);
        self.bar.set_position(status.percent.into());
        let before = std::mem::take(&mut self.silent);
        for (node, is_silent, line) in waits(status) {
            if is_silent && self.silent.insert(node) && !before.contains(&node) {
                self.note(&line);
            }
        }
    }

    fn note(&self, text: &str) {
        // Waiting continues even if nobody reads standard error.
        let _ = self
            .bar
            .suspend(|| writeln!(io::stderr(), "{}", escaped(text)));
    }
}

impl Drop for Report {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    #[test]
    fn status_advises_accepting_loss_only_while_no_node_is_silent() {
        let silent = json!({ "silent": { "for_ms": 9000 } });
        for (reason, is_advised) in [(json!("not_serving"), true), (silent, false)] {
            let status = serde_json::from_value(json!({
                "version": 2, "is_changing": true, "settled": 0, "copying": 0, "switched": 1,
                "percent": 90,
                "waits": [
                    { "partition": 0, "node": 1, "reason": "not_serving" },
                    { "partition": 0, "node": 2, "reason": reason },
                ],
            }));
            let text = super::text(&status.expect("a status"));
            assert_eq!(text.contains("--accept-loss"), is_advised, "{text}");
        }
    }
}
