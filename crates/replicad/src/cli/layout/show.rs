//! The output of `replicad layout show`.

use replica::NodeId;
use replica::layout::{Layout, Member};
use serde_json::json;
use std::fmt::Write;

use super::change::UNITS;
use crate::backend::partitions_by_node;
use crate::cli::table::columns;

pub(super) fn text(layout: &Layout) -> String {
    let held = partitions_by_node(layout);
    let row = |(node, member): (NodeId, &Member)| {
        let or_dash = |text: &Option<String>| text.clone().unwrap_or_else(|| "-".into());
        [
            node.0.to_string(),
            or_dash(&member.address),
            or_dash(&member.zone),
            member.weight.to_string(),
            held.get(&node).unwrap_or(&0).to_string(),
            state(layout, node).into(),
        ]
    };
    let head = ["NODE", "ADDRESS", "ZONE", "WEIGHT", "PARTITIONS", "STATE"];
    let mut text = columns(head, layout.members().map(row));
    let quorums = layout.quorums();
    let _ = writeln!(
        text,
        "layout {}: {} partitions, replication factor {}, write quorum {}, read quorum {}, copy \
         rate {}/s",
        layout.version(),
        layout.partitions().count(),
        quorums.replication_factor,
        quorums.write,
        quorums.read,
        amount(layout.copy_bytes_per_second()),
    );
    let differs = |partition: &_| layout.quorums_of(*partition) != Some(quorums);
    match layout.partitions().filter(differs).count() {
        0 => {}
        count => text += &format!("{count} partitions have another replication factor or quorum\n"),
    }
    if layout.is_changing() {
        text += "a change is running; `replicad layout status` shows its progress\n";
    }
    for node in layout.removed() {
        let _ = writeln!(text, "{}", removal(node));
    }
    text
}

/// Describes a layout in fields that do not depend on how the nodes store it.
pub(super) fn json(layout: &Layout) -> serde_json::Value {
    let held = partitions_by_node(layout);
    let nodes = layout.members().map(|(node, member)| {
        json!({
            "node": node,
            "address": member.address,
            "zone": member.zone,
            "weight": member.weight,
            "partitions": held.get(&node).unwrap_or(&0),
            "state": state(layout, node),
        })
    });
    let partitions = layout.partitions().map(|partition| {
        json!({
            "partition": partition,
            "replicas": layout.owners(partition),
            "quorums": layout.quorums_of(partition),
            "stage": layout.stage(partition),
        })
    });
    json!({
        "version": layout.version(),
        "is_changing": layout.is_changing(),
        "quorums": layout.quorums(),
        "copy_bytes_per_second": layout.copy_bytes_per_second(),
        "nodes": Vec::from_iter(nodes),
        "removed": Vec::from_iter(layout.removed()),
        "partitions": Vec::from_iter(partitions),
    })
}

pub(super) fn removal(node: NodeId) -> String {
    format!("{node} was removed and may be switched off")
}

fn state(layout: &Layout, node: NodeId) -> &'static str {
    match (layout.is_dead(node), layout.is_leaving(node)) {
        (true, _) => "dead",
        (false, true) => "leaving",
        (false, false) => "member",
    }
}

fn amount(bytes: u64) -> String {
    match UNITS.iter().find(|(_, unit)| bytes.is_multiple_of(*unit)) {
        Some((name, unit)) => format!("{} {name}", bytes / unit),
        None => format!("{bytes} B"),
    }
}
