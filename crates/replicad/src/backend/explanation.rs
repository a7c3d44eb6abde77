//! The replication metadata of one key, which `replicad explain` prints.

use bytes::Bytes;
use replica::NodeId;
use replica::api::node_of;
use replica::protocol::{Explanation, Node, State};
use serde::{Deserialize, Serialize};

use crate::model::policies::{StorePolicy, kinds_at};
use crate::model::store::Space;

/// One node's diagnostic report on a key: where the key is stored, and which writes determine its
/// value.
///
/// The report covers one keyspace and never contains the value. The node builds it without
/// contacting other nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyExplanation {
    /// The keyspace: either strings, or counters, sets and hashes.
    pub space: Space,
    /// The partition of the key.
    pub partition: u32,
    /// The replicas of the key.
    pub owners: Vec<NodeId>,
    /// The key's state on the reporting node, or `None` if that node is not a replica of the key.
    pub held: Option<HeldKey>,
    /// The whole report as human-readable lines. The format may change between versions.
    pub text: String,
}

/// The state of a key on one of its replicas.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeldKey {
    /// Whether the replica serves reads of the key.
    pub serves: bool,
    /// Whether the key has a value that is neither deleted nor expired.
    pub visible: bool,
    /// The timestamp of the winning write or delete, in a last-writer-wins store. It is a decimal
    /// string, because some JSON parsers round 64-bit integers.
    pub timestamp: Option<String>,
    /// The writes and deletes that no later write has replaced.
    pub live: Vec<LiveEvent>,
    /// The key's causal context, such as `<1:500, 2:20>`: all writes that the replica has seen. A
    /// write to the key that is included here but not in `live` has been replaced.
    pub known: String,
    /// The nodes that prevent the key's tombstone from being purged, or `None` if the key has no
    /// tombstone.
    pub tombstone_held_back_by: Option<Vec<NodeId>>,
}

/// Identifies a write or delete that no later write has replaced.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LiveEvent {
    /// The node that issued the write.
    pub node: NodeId,
    /// The replica ID under which the node issued the write, formatted as `replicad status` prints
    /// it.
    pub incarnation: String,
    /// The sequence number of the write, counted per incarnation and partition.
    pub counter: u64,
}

impl KeyExplanation {
    pub(crate) fn of<P: StorePolicy>(node: &Node<P>, key: &Bytes, unix_ms: u64) -> Self {
        let space = P::SPACE;
        let partition = node.placement().partition_of(key);
        let owners = node.owners(partition);
        let explained = node.partition(partition).map(|held| held.explain(key));
        // The protocol takes the counts of a removed counter for a value.
        let is_removed = |e: &Explanation<P::Cell>| e.is_visible && P::kinds(&e.cell).is_empty();
        let is_removed = explained.as_ref().is_some_and(is_removed);
        let explained = explained.map(|mut explained| {
            explained.is_visible &= !kinds_at::<P>(&explained.cell, unix_ms).is_empty();
            explained
        });
        let text = match &explained {
            Some(explained) if is_removed => {
                format!("{space}: {explained}the counts of the deleted counter stay\n")
            }
            Some(explained) => {
                format!(
                    "{space}: {explained}{}",
                    details::<P>(&explained.cell, unix_ms)
                )
            }
            None => {
                let owners: Vec<u32> = owners.iter().map(|owner| owner.0).collect();
                format!("{space}: this node does not own the key; the nodes {owners:?} do\n")
            }
        };
        Self {
            space,
            partition: partition.0,
            owners,
            held: explained.map(HeldKey::of),
            text,
        }
    }
}

/// Returns the lines for a hash and for a deadline, or nothing if the cell has neither.
fn details<P: StorePolicy>(cell: &P::Cell, unix_ms: u64) -> String {
    let hash = if P::kinds(cell).hash {
        "the key holds a hash\n"
    } else {
        ""
    };
    let deadline = P::deadline(cell).map(|at| match at.checked_sub(unix_ms) {
        Some(left @ 1..) => format!("expires at {at} (Unix time in ms), in {left} ms\n"),
        _ => format!("expired at {at} (Unix time in ms); the value is not removed yet\n"),
    });
    format!("{hash}{}", deadline.unwrap_or_default())
}

impl HeldKey {
    fn of<C>(explained: Explanation<C>) -> Self {
        let live = explained.live.iter().map(|dot| LiveEvent {
            node: node_of(dot.replica),
            incarnation: dot.replica.to_string(),
            counter: dot.counter,
        });
        let holders = explained.tombstone.map(|tombstone| {
            let is_own =
                tombstone.own_clock.is_some() || tombstone.no_horizon || tombstone.is_not_serving;
            let nodes = tombstone.held_back_by.iter().map(|(id, _)| node_of(*id));
            let nodes = nodes
                .chain(tombstone.unheard_of)
                .chain(is_own.then_some(explained.node));
            let mut nodes: Vec<NodeId> = nodes.collect();
            nodes.sort_unstable();
            nodes.dedup();
            nodes
        });
        Self {
            serves: explained.state == State::Up,
            visible: explained.is_visible,
            timestamp: explained.time.map(|time| time.0.to_string()),
            live: live.collect(),
            known: explained.known.to_string(),
            tombstone_held_back_by: holders,
        }
    }
}
