//! `replicad layout`: plans, applies and watches changes of the nodes, replicas and quorums.

mod change;
mod file;
mod progress;
mod show;
#[cfg(test)]
mod tests;

use clap::{Args, Subcommand};
use replica::NodeId;
use replica::layout::{Change, Layout, Plan};
use serde_json::json;
use std::path::{Path, PathBuf};

use super::status::cluster_status;
use super::table::escaped;
use super::target::Connection;
use super::{CliError, Query, Target, ask_json, info, limit, print_json, say};
use crate::backend::NodeState;
use crate::client::{Client, ClientError, Value};
use change::{ChangeArgs, node_id};
use progress::WaitArgs;

#[derive(Debug, Args)]
pub(super) struct LayoutOptions {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Check a change and show which copies it would move. Changes nothing.
    ///
    /// Options that name a node may be repeated. Without any option, the plan only evens out the
    /// partitions.
    ///
    /// JSON fields: planned_from (a layout version), copies (the total afterwards), moves (each
    /// with partition, from and to; null if a copy is only created or deleted), minimum_moves and
    /// warnings.
    Plan {
        #[command(flatten)]
        change: ChangeArgs,
        /// Save the plan for `replicad layout apply`.
        #[arg(long, value_name = "FILE")]
        out: Option<PathBuf>,
        /// Print the result as JSON.
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        connection: Connection,
    },
    /// Start a planned change. The nodes carry it out while they serve.
    ///
    /// Refuses a plan that is stale, was made for another cluster, or was edited. JSON fields, as
    /// for dead and cancel: version, plan, and with --wait the final status.
    Apply {
        /// A file that `replicad layout plan --out` wrote.
        file: PathBuf,
        #[command(flatten)]
        wait: WaitArgs,
    },
    /// Show the progress of the running change, and the nodes that it waits for.
    ///
    /// JSON fields: version, is_changing, the partition counts settled, copying and switched,
    /// percent, and waits (each with partition, node and reason). Partition 4294967295 stores the
    /// layout.
    Status(WaitArgs),
    /// List the nodes with their addresses, zones, weights and numbers of partitions.
    ///
    /// JSON fields: version, is_changing, quorums, copy_bytes_per_second, nodes (each with node,
    /// address, zone, weight, partitions and state), removed, and partitions (each with partition,
    /// replicas, quorums and stage).
    Show(Query),
    /// Remove a node that is gone for good, even while a change is running.
    ///
    /// Writes that only this node holds are lost: those below level QUORUM, and unacknowledged
    /// ones. The ID cannot be used again.
    Dead {
        /// ID of the node.
        #[arg(value_name = "ID", value_parser = node_id)]
        node: NodeId,
        /// Continue even if too few replicas remain to have every acknowledged write.
        #[arg(long)]
        accept_loss: bool,
        #[command(flatten)]
        wait: WaitArgs,
    },
    /// Stop the running change for the partitions that are still copying.
    ///
    /// Switched partitions keep their new replicas, and added nodes stay members. A later plan
    /// without options rebalances the cluster.
    Cancel(WaitArgs),
}

pub(super) async fn layout(options: &LayoutOptions) -> Result<(), CliError> {
    match &options.action {
        Action::Plan {
            change,
            out,
            json,
            connection,
        } => {
            let target = Target {
                address: change.client_address()?,
                connection: connection.clone(),
            };
            plan(
                change,
                out.as_deref(),
                &Query {
                    json: *json,
                    target,
                },
            )
            .await
        }
        Action::Apply { file, wait } => {
            let saved = file::read(file)?;
            let mut client = wait.query.target.connect().await?;
            let plan = saved.plan_for(&cluster_id(&mut client).await?)?;
            apply(client, &plan, wait).await
        }
        Action::Status(wait) => status(wait).await,
        Action::Show(query) => {
            let layout = current(&mut query.target.connect().await?).await?;
            query.print(&show::json(&layout), show::text(&layout).trim_end())
        }
        Action::Dead {
            node,
            accept_loss,
            wait,
        } => {
            let mut client = wait.query.target.connect().await?;
            check_gone(&mut client, &[*node]).await?;
            let mut change = Change::new().dead(*node);
            if *accept_loss {
                change = change.accept_loss();
            }
            amend(client, &change, wait).await
        }
        Action::Cancel(wait) => {
            let client = wait.query.target.connect().await?;
            amend(client, &Change::cancel(), wait).await
        }
    }
}

/// Returns the latest layout that the node knows.
pub(super) async fn current(client: &mut Client) -> Result<Layout, CliError> {
    ask(client, &[b"SHOW"]).await
}

async fn plan(change: &ChangeArgs, out: Option<&Path>, query: &Query) -> Result<(), CliError> {
    let mut client = query.target.connect().await?;
    check_gone(&mut client, &change.dead).await?;
    let plan = ask_plan(&mut client, &change.change()).await?;
    if let Some(path) = out {
        file::write(path, &cluster_id(&mut client).await?, &plan)?;
    }
    if query.json {
        return print_json(&summary(&plan));
    }
    describe(&plan)?;
    match out.map(|path| escaped(&path.display().to_string())) {
        Some(path) => say(format_args!(
            "nothing has changed yet; to start, run: replicad layout apply {path}"
        )),
        None => say("nothing has changed; save the plan with --out FILE to apply it"),
    }
}

/// Plans and applies a change in one step.
async fn amend(mut client: Client, change: &Change, wait: &WaitArgs) -> Result<(), CliError> {
    let plan = ask_plan(&mut client, change).await?;
    if !wait.query.json {
        describe(&plan)?;
    }
    apply(client, &plan, wait).await
}

async fn apply(mut client: Client, plan: &Plan, wait: &WaitArgs) -> Result<(), CliError> {
    let version = send(&mut client, plan).await?;
    if !wait.query.json {
        say(format_args!(
            "layout {version} is agreed; the change continues without this command"
        ))?;
    }
    let mut result = json!({ "version": version, "plan": summary(plan) });
    if wait.wait {
        let (status, layout) = progress::wait(version, wait).await?;
        check_carried_out(plan, &layout)?;
        if !wait.query.json {
            say(&status)?;
            let removed = layout.removed();
            for node in removed.filter(|node| plan.layout().member(*node).is_some()) {
                say(show::removal(node))?;
            }
        }
        result["status"] = json!(status);
    }
    if wait.query.json {
        print_json(&result)
    } else {
        Ok(())
    }
}

async fn status(wait: &WaitArgs) -> Result<(), CliError> {
    let mut status = progress::status(&mut wait.query.target.connect().await?).await?;
    if wait.wait {
        (status, _) = progress::wait(status.version, wait).await?;
    }
    wait.query.print(&status, &progress::text(&status))
}

/// Sends a plan, and returns the version that the nodes have agreed on.
async fn send(client: &mut Client, plan: &Plan) -> Result<u32, CliError> {
    let text = serde_json::to_vec(plan)?;
    let key_bytes = limit(client, "max_key_bytes").await?;
    let value_bytes = limit(client, "max_value_bytes").await?;
    let mut words: Vec<&[u8]> = vec![b"REPLICAD", b"LAYOUT", b"APPLY"];
    words.extend(text.chunks(key_bytes.max(value_bytes).max(1)));
    match client.call(&words).await {
        Ok(Value::Integer(version)) => Ok(u32::try_from(version)?),
        Ok(other) => Err(other.unexpected("REPLICAD LAYOUT APPLY").into()),
        Err(error @ ClientError::Lost { .. }) => Err(format!(
            "{error}; the plan may still take effect, so check `replicad layout status`"
        )
        .into()),
        Err(error) => Err(error.into()),
    }
}

/// Refuses to declare a node dead that still replies, because that is most likely a typing error.
async fn check_gone(client: &mut Client, dead: &[NodeId]) -> Result<(), CliError> {
    if dead.is_empty() {
        return Ok(());
    }
    let mut nodes = cluster_status(client).await?.nodes.into_iter();
    match nodes.find(|it| it.state == NodeState::Up && dead.contains(&it.node)) {
        Some(alive) => Err(format!(
            "{} is up, so it was not declared dead; remove it with `replicad layout plan --remove \
             {}`, or stop it first",
            alive.node, alive.node.0
        )
        .into()),
        None => Ok(()),
    }
}

/// Checks that a change has ended as planned, and not by a cancellation.
fn check_carried_out(plan: &Plan, layout: &Layout) -> Result<(), CliError> {
    let holds = |partition, node| layout.owners(partition).contains(&node);
    let is_done = plan.moves().iter().all(|it| {
        it.to.is_none_or(|node| holds(it.partition, node))
            && it.from.is_none_or(|node| !holds(it.partition, node))
    });
    if is_done {
        Ok(())
    } else {
        Err(format!(
            "the change was cancelled or amended, and ended at layout {} with other replicas than \
             planned; see `replicad layout show`",
            layout.version()
        )
        .into())
    }
}

fn describe(plan: &Plan) -> Result<(), CliError> {
    plan.to_string().lines().map(escaped).try_for_each(say)
}

fn summary(plan: &Plan) -> serde_json::Value {
    let warnings = plan.warnings();
    json!({
        "planned_from": plan.planned_from(),
        "copies": plan.copies(),
        "minimum_moves": plan.minimum_moves(),
        "moves": plan.moves(),
        "warnings": Vec::from_iter(warnings.iter().map(ToString::to_string)),
    })
}

async fn ask_plan(client: &mut Client, change: &Change) -> Result<Plan, CliError> {
    let change = serde_json::to_vec(change)?;
    ask(client, &[b"PLAN", &change]).await
}

async fn cluster_id(client: &mut Client) -> Result<String, CliError> {
    // The refusal of this command explains why a node has no layout.
    progress::status(client).await?;
    info(client, "cluster_id").await
}

/// Sends a subcommand of `REPLICAD LAYOUT` whose reply is JSON.
async fn ask<T: serde::de::DeserializeOwned>(
    client: &mut Client,
    arguments: &[&[u8]],
) -> Result<T, CliError> {
    ask_json(client, "REPLICAD LAYOUT", arguments).await
}
