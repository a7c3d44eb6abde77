//! `replicad status`: what every node holds and lacks.

use replica::NodeId;
use std::collections::BTreeSet;
use std::fmt::Write;

use super::table::columns;
use super::{CliError, Query, ask_json, layout, listed, print_json, say};
use crate::backend::{
    ClusterStatus, Impairment, Lack, NodeState, NodeStatus, partitions_without_quorum,
};
use crate::client::Client;

/// The output of `--json`.
#[derive(serde::Serialize)]
struct Report {
    #[serde(flatten)]
    status: ClusterStatus,
    partitions_without_quorum: Option<usize>,
}

pub(super) async fn status(options: &Query) -> Result<(), CliError> {
    let mut client = options.target.connect().await?;
    let status = cluster_status(&mut client).await?;
    // A node without a cluster has no layout to report.
    let layout = layout::current(&mut client).await.ok();
    let up = status.nodes.iter().filter(|it| it.state == NodeState::Up);
    let up: Vec<NodeId> = up.map(|it| it.node).collect();
    let lacking = layout.as_ref().map(|it| partitions_without_quorum(it, &up));
    if options.json {
        return print_json(&Report {
            status,
            partitions_without_quorum: lacking,
        });
    }
    say(table(&status).trim_end())?;
    if let Some(lacking @ 1..) = lacking {
        say(format_args!(
            "{lacking} of {} partitions LACK A QUORUM: too few of their replicas are up",
            status.partitions
        ))?;
    }
    match layout {
        Some(layout) if layout.is_changing() => say(
            "a layout change is running, so the nodes can hold different keys; `replicad layout \
             status` shows its progress",
        ),
        _ => Ok(()),
    }
}

/// Asks a node for the status of the cluster.
pub(super) async fn cluster_status(client: &mut Client) -> Result<ClusterStatus, CliError> {
    ask_json(client, "REPLICAD STATUS", &[]).await
}

/// Returns the client address of `node`. A node that responds reports its own address. The address
/// of any other node is known only if `cluster.nodes` lists it.
pub(super) fn client_address(status: &ClusterStatus, node: NodeId) -> Result<String, CliError> {
    match status.nodes.iter().find(|entry| entry.node == node) {
        Some(entry) if !entry.address.is_empty() => Ok(entry.address.clone()),
        _ => Err(format!(
            "no client address is known because {node} did not respond; start that node or check \
             its connection to the cluster, and try again"
        )
        .into()),
    }
}

pub(super) const HEAD: [&str; 9] = [
    "NODE",
    "ADDRESS",
    "STATE",
    "INC",
    "KEYS",
    "TOMBSTONES",
    "CONTEXT",
    "LACKS",
    "CHECKSUM",
];

/// The status as a person reads it.
pub(super) fn table(status: &ClusterStatus) -> String {
    let mut text = columns(HEAD, status.nodes.iter().map(row));
    let ClusterStatus {
        write_quorum,
        read_quorum,
        data_dir,
        version,
        ..
    } = status;
    let _ = writeln!(
        text,
        "writes are held by {write_quorum} nodes, reads join {read_quorum}; data in {data_dir}; \
         version {version}"
    );
    let _ = writeln!(text, "{}", verdict(status));
    let states = status.nodes.iter().map(|node| node.state);
    let recovering = states
        .filter(|state| *state == NodeState::Recovering)
        .count();
    for node in &status.nodes {
        if let Some(trouble) = &node.trouble {
            let _ = writeln!(text, "no connection to {}: {trouble}", node.node);
        }
    }
    // One alone has all others to recover from.
    if recovering > 1 && recovering + write_quorum > status.replication_factor as usize {
        text.push_str(
            "the recovering nodes may be waiting for each other: if their key counts stop \
             growing, run `replicad node recover N --accept-loss` against each such node N; \
             writes that only lost nodes held are then lost\n",
        );
    }
    text
}

fn row(node: &NodeStatus) -> [String; HEAD.len()] {
    let failed = !matches!(node.state, NodeState::Up | NodeState::Recovering);
    let shown = |cell: String| if failed { "-".to_owned() } else { cell };
    let or_dash = |cell: &str| if cell.is_empty() { "-" } else { cell }.to_owned();
    let state = match &node.impairments[..] {
        [] => node.state.as_str().to_owned(),
        impairments => format!("{},{}", node.state.as_str(), Impairment::list(impairments)),
    };
    [
        node.node.0.to_string(),
        or_dash(&node.address),
        state,
        or_dash(&node.incarnation),
        shown(node.keys.to_string()),
        shown(node.tombstones.to_string()),
        shown(node.context.clone()),
        shown(if node.lacks.is_empty() {
            "nothing".into()
        } else {
            listed(node.lacks.iter().map(lack))
        }),
        node.checksum.clone().unwrap_or_else(|| "-".into()),
    ]
}

/// Describes the events that a node lacks. A peer that has closed an incarnation reports all of its
/// 2^64 possible events, so such a count says nothing about the real number.
fn lack(lack: &Lack) -> String {
    if lack.events > u64::MAX / 2 {
        format!("some of {}", lack.from)
    } else {
        format!("{} of {}", lack.events, lack.from)
    }
}

/// Whether the nodes that are up hold the same, and which ones are not up.
fn verdict(status: &ClusterStatus) -> String {
    let nodes = &status.nodes;
    let owners = status.replication_factor as usize;
    let up: Vec<_> = nodes
        .iter()
        .filter(|node| node.state == NodeState::Up)
        .collect();
    let checksums: BTreeSet<_> = up.iter().map(|node| &node.checksum).collect();
    let mut text = match (up.len(), checksums.len()) {
        (0, _) => "no node is up".to_owned(),
        (1, _) => "one node is up; there is nothing to compare".to_owned(),
        (count, _) if owners < nodes.len() => format!(
            "{count} nodes are up; each key is on {owners} of {}, and `replicad verify` compares those",
            nodes.len()
        ),
        (count, 1) => format!("the checksums of the {count} nodes that are up are equal"),
        (count, _) => format!("the checksums of the {count} nodes that are up DIFFER"),
    };
    for node in nodes.iter().filter(|node| !node.disagreeing.is_empty()) {
        let _ = write!(
            text,
            "; {} knows the same as {} and holds something else: DAMAGED",
            node.node,
            listed(&node.disagreeing)
        );
    }
    for node in nodes {
        for impairment in &node.impairments {
            let _ = write!(text, "; {} REJECTS WRITES: {impairment}", node.node);
        }
    }
    for node in nodes.iter().filter(|node| node.state != NodeState::Up) {
        let state = match node.state {
            NodeState::Failed => "has failed",
            NodeState::Waiting => "waits for a cluster",
            NodeState::Unreachable => "cannot be reached",
            NodeState::Up | NodeState::Recovering => "is recovering",
        };
        let _ = write!(text, "; {} {state}", node.node);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_events_of_a_closed_incarnation_are_not_counted_as_missing() {
        let from = NodeId(2);
        let events = u64::MAX - 7;
        assert_eq!(lack(&Lack { from, events }), "some of node 2");
        assert_eq!(lack(&Lack { from, events: 7 }), "7 of node 2");
    }
}
