//! A node's entry in `REPLICAD STATUS`, and the administrative messages between nodes.

use crdt::Timestamp;
use replica::NodeId;
use replica::protocol::Status;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

use super::inbox::Inbox;
use super::summary::Summary;
use super::view::{PartitionView, Remains};
use crate::backend::verification::NodeVerification;
use crate::backend::{Impairment, Lack, Membership, NodeState, NodeStatus};
use crate::model::store::Space;

/// An administrative query from one node to another, or its reply.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum StatusMessage {
    /// Requests the receiver's status.
    Ask {
        /// The ID of the query, which the reply repeats.
        number: u64,
    },
    /// The reply to [`Ask`](Self::Ask).
    Answer {
        /// The ID of the query.
        number: u64,
        /// The sender's status.
        status: Box<NodeStatus>,
    },
    /// Requests the checksums of the receiver's partitions.
    Verify {
        /// The ID of the query, which the reply repeats.
        number: u64,
        /// Whether the receiver also reads its whole store to check for corruption.
        store: bool,
    },
    /// The reply to [`Verify`](Self::Verify).
    Verified {
        /// The ID of the query.
        number: u64,
        /// The sender's checksums.
        verification: Box<NodeVerification>,
    },
    /// Asks the receiver to reject all writes at or below a timestamp.
    RaiseHorizon {
        /// The ID of the query, which the reply repeats.
        number: u64,
        /// The highest timestamp to reject.
        horizon: Timestamp,
    },
    /// Confirms a [`RaiseHorizon`](Self::RaiseHorizon).
    HorizonRaised {
        /// The ID of the query.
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
    let read = inbox.inspect(|view| (view.summary(), view.partitions()));
    let Some((summary, partitions)) = read.await else {
        return with_notes(NodeStatus {
            impairments: inbox.impairments(),
            ..failed
        });
    };
    let layout = inbox.control().layout();
    let membership = layout.map(|it| Membership::of(node, &it));
    let empty = failed.clone();
    let work = move || with_data(empty, &summary, checksum(partitions));
    match tokio::task::spawn_blocking(work).await {
        Ok(status) => with_notes(NodeStatus {
            state: inbox.state(),
            membership,
            impairments: inbox.impairments(),
            ..status
        }),
        Err(_) => failed,
    }
}

/// Appends the notes for operators to the `context` of a status.
fn with_notes(mut status: NodeStatus) -> NodeStatus {
    if let Some(note) = status.membership.and_then(Membership::note) {
        status.context += "; ";
        status.context += note;
    }
    if !status.impairments.is_empty() {
        status.context += "; rejects writes: ";
        status.context += &Impairment::list(&status.impairments);
    }
    status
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
        membership: None,
        impairments: Vec::new(),
        trouble: None,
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

/// Hashes the entries of the partitions, except for the metadata of deleted keys. Nodes remove that
/// in the background, which must not make the checksums of an idle cluster differ.
fn checksum(partitions: Vec<PartitionView>) -> u128 {
    let sums = partitions.into_iter().map(|partition| {
        // The salt makes equal entries in different partitions or keyspaces contribute differently.
        let salt = u128::from(partition.id.0) << 1 | u128::from(partition.space as u8);
        (partition.checksum)(Remains::Excluded).wrapping_mul(salt << 1 | 1)
    });
    sums.fold(0, u128::wrapping_add)
}

/// Formats the causal contexts of one partition per keyspace, or counts those of many.
fn contexts(known: &[&crdt::causal::CausalContext], strings: usize) -> String {
    match known {
        [strings, types] if types.is_empty() => readable(strings),
        [strings, types] => format!("{} types {}", readable(strings), readable(types)),
        _ => {
            // The range of a sealed incarnation also covers events that were never issued.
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
fn readable(context: &crdt::causal::CausalContext) -> String {
    context.to_string().replace(&u64::MAX.to_string(), "all")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crdt::ReplicaId;
    use crdt::causal::{CausalContext, Dot};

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
