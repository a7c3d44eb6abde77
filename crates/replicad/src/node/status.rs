//! What a node says of itself to an operator, and how nodes ask each other.

use crdt::Timestamp;
use replica::{NodeId, Status};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::inbox::Inbox;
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
    let Some((keys, partitions, is_upgraded)) = inbox
        .inspect(|view| (view.key_count(), view.partitions(), view.is_upgraded))
        .await
    else {
        return failed.with_impairments(&inbox.impairments());
    };
    let status = NodeStatus {
        keys,
        ..failed.clone()
    };
    let layout = inbox.control().layout();
    let membership = layout.map_or(Membership::Member, |it| Membership::of(node, &it));
    // Upgraded nodes remove remains in the background, which must not make an idle cluster's
    // checksums differ. Version 0.1.0 includes them.
    let remains = match is_upgraded {
        true => Remains::Excluded,
        false => Remains::Included,
    };
    match tokio::task::spawn_blocking(move || summarize(status, partitions, remains)).await {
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

/// Fills in the parts of `status` that are sums over the partitions. Hashes every entry.
fn summarize(status: NodeStatus, partitions: Vec<PartitionView>, remains: Remains) -> NodeStatus {
    let strings = partitions
        .iter()
        .filter(|partition| partition.space == Space::Strings)
        .count();
    let (mut parts, mut checksum) = (Vec::new(), 0u128);
    for partition in partitions {
        // The salt makes equal entries in different partitions or keyspaces contribute differently.
        let salt = u128::from(partition.id.0) << 1 | u128::from(partition.space as u8);
        let sum = (partition.checksum)(remains);
        checksum = checksum.wrapping_add(sum.wrapping_mul(salt << 1 | 1));
        parts.push(partition.status);
    }
    let total = |count: fn(&Status) -> usize| parts.iter().map(count).sum();
    let incarnation = parts.first().and_then(|status| status.incarnation);
    let disagreeing = parts.iter().flat_map(|status| &status.disagreeing);
    let disagreeing: BTreeSet<NodeId> = disagreeing.copied().collect();
    let lacks = lacks(&parts).into_iter().filter(|(_, events)| *events > 0);
    let known: Vec<_> = parts.iter().map(|status| &status.context).collect();
    NodeStatus {
        incarnation: incarnation.map(|id| id.to_string()).unwrap_or_default(),
        tombstones: total(|status| status.tombstones),
        context: contexts(&known, strings),
        exceptions: total(|status| status.exceptions),
        log_entries: total(|status| status.log_events),
        disagreeing: disagreeing.into_iter().collect(),
        lacks: lacks.map(|(from, events)| Lack { from, events }).collect(),
        checksum: Some(format!("{checksum:032x}")),
        ..status
    }
}

/// Returns, for each peer, the number of its writes that these partitions have not received.
pub(super) fn lacks(parts: &[Status]) -> BTreeMap<NodeId, u64> {
    let mut lacks = BTreeMap::<NodeId, u64>::new();
    for (node, events) in parts.iter().flat_map(|status| &status.lacks) {
        let sum = lacks.entry(*node).or_default();
        *sum = sum.saturating_add(*events);
    }
    lacks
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
