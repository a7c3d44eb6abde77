//! Computes a node's checksums for `replicad verify`.

use crdt::causal::CausalContext;
use replica::NodeId;
use replica::layout::Layout;
use replica::protocol::Status;
use replica_runtime::disk::StoreReader;
use std::sync::Arc;
use twox_hash::XxHash3_128;

use super::inbox::Inbox;
use super::view::{PartitionView, Remains};
use crate::backend::NodeState;
use crate::backend::verification::{
    ClusterVerification, NodeVerification, PartitionSum, StoreVerdict,
};
use crate::model::store::Space;

/// Returns the checksums of a node in this process, and reads every entry of `store`. `inbox` is the
/// node's state if it is not running.
pub(super) async fn verification(
    node: NodeId,
    inbox: Result<Arc<dyn Inbox>, NodeState>,
    store: Option<StoreReader>,
) -> NodeVerification {
    let unchecked = |state| unsaid(node, state, StoreVerdict::Unchecked);
    let inbox = match inbox {
        Ok(inbox) => inbox,
        Err(state) => return unchecked(state),
    };
    let read = inbox.inspect(|view| (view.summary(), view.partitions()));
    let Some((summary, partitions)) = read.await else {
        return unchecked(inbox.state());
    };
    let work = move || {
        let partitions = summary.partitions().zip(partitions).map(sum).collect();
        let verdict = store.map(|store| match store.verify() {
            Ok(()) => StoreVerdict::Sound,
            Err(error) => StoreVerdict::Damaged(error.to_string()),
        });
        (partitions, verdict.unwrap_or(StoreVerdict::Unchecked))
    };
    let Ok((partitions, store)) = tokio::task::spawn_blocking(work).await else {
        return unchecked(inbox.state());
    };
    if let StoreVerdict::Damaged(cause) = &store {
        tracing::error!(%node, cause, "the store is corrupt; it will be quarantined when the node is restarted");
    }
    NodeVerification {
        node,
        state: inbox.state(),
        partitions,
        store,
    }
}

/// Returns the entry of a node that has reported no checksums.
pub(super) const fn unsaid(
    node: NodeId,
    state: NodeState,
    store: StoreVerdict,
) -> NodeVerification {
    NodeVerification {
        node,
        state,
        partitions: Vec::new(),
        store,
    }
}

/// Compares the checksums of each partition's replicas.
pub(super) fn compare(mut nodes: Vec<NodeVerification>, layout: &Layout) -> ClusterVerification {
    nodes.sort_by_key(|held| held.node);
    let owners = Space::ALL.into_iter().flat_map(|space| {
        let all = layout.partitions();
        all.map(move |id| (space, id.0, layout.owners(id)))
    });
    ClusterVerification::compare(nodes, owners)
}

fn sum((status, partition): (&Status, PartitionView)) -> PartitionSum {
    PartitionSum {
        space: partition.space,
        partition: partition.id.0,
        known: known(&status.context),
        exceptions: status.exceptions,
        checksum: format!("{:032x}", (partition.checksum)(Remains::Included)),
    }
}

fn known(context: &CausalContext) -> String {
    let bytes = postcard::to_stdvec(context).expect("a context serialises into memory");
    format!("{:032x}", XxHash3_128::oneshot(&bytes))
}
