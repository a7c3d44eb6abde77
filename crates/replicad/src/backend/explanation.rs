//! What a node knows of a key, for people and for programs.

use bytes::Bytes;
use replica::{Explanation, Node, NodeId, State, node_of};
use serde::{Deserialize, Serialize};

use crate::model::policies::{StorePolicy, kinds_at};
use crate::model::store::Space;

/// What a node knows of a key in one space, without asking others. It holds no values.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyExplanation {
    /// The space.
    pub space: Space,
    /// The partition of the key.
    pub partition: u32,
    /// The nodes that hold it.
    pub owners: Vec<NodeId>,
    /// What the node asked holds; `None` if it is no owner.
    pub held: Option<HeldKey>,
    /// All of it in lines for people, whose form may change.
    pub text: String,
}

/// What an owner holds of a key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeldKey {
    /// Whether it answers reads of the key.
    pub serves: bool,
    /// Whether a reader is shown anything.
    pub visible: bool,
    /// When that was written or deleted, in a store by time. In decimal digits: not all readers of JSON have 64 bits.
    pub timestamp: Option<String>,
    /// The events that are live, a deletion among them.
    pub live: Vec<LiveEvent>,
    /// The events that are known for the key, as `replicad status` writes a context. Those that are not live are obsolete.
    pub known: String,
    /// If a deletion is kept: the nodes that keep it from being forgotten.
    pub tombstone_held_back_by: Option<Vec<NodeId>>,
}

/// An event that has its effect.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LiveEvent {
    /// Where it was written.
    pub node: NodeId,
    /// The incarnation of that node, as `replicad status` writes it.
    pub incarnation: String,
    /// Its number among the events of that incarnation in the partition.
    pub counter: u64,
}

impl KeyExplanation {
    pub(crate) fn of<P: StorePolicy>(node: &Node<P>, key: &Bytes, unix_ms: u64) -> Self {
        let (space, partition) = (P::SPACE, node.placement().partition_of(key));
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
    let hash = match P::kinds(cell).hash {
        true => "the key holds a hash\n",
        false => "",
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
