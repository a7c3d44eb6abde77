//! What a node says of itself to an operator, and how nodes ask each other.

use crdt::Timestamp;
use replica::{NodeId, Status};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

use super::inbox::Inbox;
use super::summary::Summary;
use super::view::{PartitionView, Remains};
use crate::backend::verification::NodeVerification;
use crate::backend::{Lack, Membership, NodeState, NodeStatus};
use crate::model::store::Space;

/// A question of one node to another, or the answer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum StatusMessage {
    /// How is the receiver?
    Ask {
        /// The asker's number for the question.
        number: u64,
    },
    /// The answer.
    Answer {
        /// The asker's number for the question.
        number: u64,
        /// How the sender is.
        status: Box<NodeStatus>,
    },
    /// What does the receiver hold?
    Verify {
        /// The asker's number for the question.
        number: u64,
        /// Whether every entry of the store is to be read too.
        store: bool,
    },
    /// The answer.
    Verified {
        /// The asker's number for the question.
        number: u64,
        /// What the sender holds.
        verification: Box<NodeVerification>,
    },
    /// Has the receiver refuse writes at or below a horizon.
    RaiseHorizon {
        /// The asker's number for the question.
        number: u64,
        /// The horizon.
        horizon: Timestamp,
    },
    /// The sender does so.
    HorizonRaised {
        /// The asker's number for the question.
        number: u64,
    },
}

/// Returns the status of a node in this process. `inbox` is the node's state if it is not running.
pub(super) async fn status(
    node: NodeId,
    address: String,
    inbox: Result<Arc<dyn Inbox>, NodeState>,
) -> NodeStatus {
    let inbox = match inbox {
        Ok(inbox) => inbox,
        Err(state) => return without_data(node, address, state),
    };
    let failed = without_data(node, address, NodeState::Failed);
    let read = inbox.inspect(|view| (view.summary(), view.partitions(), view.is_upgraded));
    let Some((summary, partitions, is_upgraded)) = read.await else {
        return failed.with_impairments(&inbox.impairments());
    };
    let layout = inbox.control().layout();
    let membership = layout.map_or(Membership::Member, |it| Membership::of(node, &it));
    // Upgraded nodes remove remains in the background, which must not make an idle cluster's
    // checksums differ. Version 0.1.0 includes them.
    let remains = match is_upgraded {
        true => Remains::Excluded,
        false => Remains::Included,
    };
    let empty = failed.clone();
    let work = move || with_data(empty, &summary, checksum(partitions, remains));
    match tokio::task::spawn_blocking(work).await {
        Ok(status) => NodeStatus {
            state: inbox.state(),
            ..status
        }
        .with_membership(membership)
        .with_upgrade(is_upgraded)
        .with_impairments(&inbox.impairments()),
        Err(_) => failed,
    }
}

/// The status of a node that holds nothing, or cannot be asked.
pub(super) fn without_data(node: NodeId, address: String, state: NodeState) -> NodeStatus {
    NodeStatus {
        node,
        address,
        state,
        incarnation: String::new(),
        keys: 0,
        tombstones: 0,
        context: String::new(),
        exceptions: 0,
        log_entries: 0,
        lacks: Vec::new(),
        disagreeing: Vec::new(),
        checksum: None,
    }
}

/// Fills in the parts of `status` that describe the node's data.
fn with_data(status: NodeStatus, summary: &Summary, checksum: u128) -> NodeStatus {
    let total = |count: fn(&Status) -> usize| summary.partitions().map(count).sum();
    let incarnation = summary.partitions().next().and_then(|it| it.incarnation);
    let lacks = summary.lacks().into_iter().filter(|(_, count)| *count > 0);
    let known: Vec<_> = summary.partitions().map(|status| &status.context).collect();
    let strings = &summary.spaces[Space::Strings as usize];
    NodeStatus {
        incarnation: incarnation.map(|id| id.to_string()).unwrap_or_default(),
        keys: summary.keys,
        tombstones: total(|status| status.tombstones),
        context: contexts(&known, strings.partitions.len()),
        exceptions: total(|status| status.exceptions),
        log_entries: total(|status| status.log_events),
        disagreeing: summary.disagreeing().into_iter().collect(),
        lacks: lacks.map(|(from, events)| Lack { from, events }).collect(),
        checksum: Some(format!("{checksum:032x}")),
        ..status
    }
}

/// Hashes every entry of the partitions.
fn checksum(partitions: Vec<PartitionView>, remains: Remains) -> u128 {
    let sums = partitions.into_iter().map(|partition| {
        // The salt makes equal entries in different partitions or keyspaces contribute differently.
        let salt = u128::from(partition.id.0) << 1 | u128::from(partition.space as u8);
        (partition.checksum)(remains).wrapping_mul(salt << 1 | 1)
    });
    sums.fold(0, u128::wrapping_add)
}

/// Formats the causal contexts of one partition per keyspace, or counts those of many.
fn contexts(known: &[&crdt::CausalContext], strings: usize) -> String {
    match known {
        [strings, types] if types.is_empty() => readable(strings),
        [strings, types] => format!("{} types {}", readable(strings), readable(types)),
        _ => {
            // Of an incarnation that is closed every event counts as known, also those that never were.
            let ranges = known.iter().flat_map(|context| context.ranges());
            let minted = ranges.filter(|range| range.last < u64::MAX);
            let events = minted.fold(0u64, |sum, range| {
                sum.saturating_add(range.last - range.first + 1)
            });
            format!("{events} events in {strings} partitions of each space")
        }
    }
}

/// Formats a causal context, with `all` for the events of a closed incarnation.
fn readable(context: &crdt::CausalContext) -> String {
    context.to_string().replace(&u64::MAX.to_string(), "all")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crdt::{CausalContext, Dot, ReplicaId};

    #[test]
    fn a_closed_incarnation_is_not_shown_as_an_event_number() {
        let closed: CausalContext = [Dot::new(ReplicaId(1), u64::MAX)].into_iter().collect();
        let empty = CausalContext::default();
        let mut parts = [&empty; 2];
        for space in 0..2 {
            parts[space] = &closed;
            let shown = contexts(&parts, 1);
            assert_eq!(shown.matches("all").count(), space + 1, "{shown}");
        }
    }
}
