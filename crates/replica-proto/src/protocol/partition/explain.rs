//! Diagnostic reports on one key and on its tombstone.

use crdt::causal::{CausalContext, Dot};
use crdt::store::HeldBack;
use crdt::{ReplicaId, Timestamp};
use std::fmt;

#[cfg(doc)]
use super::Partition;
use super::State;
use crate::api::{NodeId, PartitionId, node_of};

/// A diagnostic report on the state of one key at one replica, returned by [`Partition::explain`].
///
/// The `Display` implementation prints a human-readable summary of a few lines.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Explanation<C> {
    /// The node that produced this report.
    pub node: NodeId,
    /// The state of the node. The node serves reads only in [`State::Up`].
    pub state: State,
    /// The partition that contains the key.
    pub partition: PartitionId,
    /// The CRDT state stored under the key, or the empty state if the key has no entry.
    pub cell: C,
    /// Whether a read of the key at this node returns a value.
    pub is_visible: bool,
    /// The dots of the writes that are stored under the key, including tombstones. Every other
    /// write to the key that this node has seen is obsolete.
    pub live: Vec<Dot>,
    /// The timestamp of the stored write. Set only in a last-writer-wins store.
    pub time: Option<Timestamp>,
    /// The causal context of the key: the dots that this node counts as seen for the key. It also
    /// contains dots of writes to the partition's other keys. A write to this key is obsolete if
    /// its dot is in `known` but not in `live`.
    pub known: CausalContext,
    /// The dots in `known` that this node counts as seen only for a key range that contains this
    /// key, and not yet for the whole partition. Such dots come from deltas that cover only one key
    /// or key range.
    pub beyond_base: CausalContext,
    /// The reasons why the key's tombstone has not been purged, or `None` if the key has no
    /// tombstone.
    pub tombstone: Option<TombstoneReport>,
}

/// The reasons why a node has not yet garbage-collected a tombstone.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct TombstoneReport {
    /// The timestamp of the tombstone.
    pub time: Timestamp,
    /// The incarnations that block the purge, each with the reason. Such an incarnation may still
    /// issue a write with a lower timestamp, or has issued writes that this node has not received.
    pub held_back_by: Vec<(ReplicaId, HeldBack)>,
    /// The nodes that block the purge because this node does not know all of their incarnations
    /// (replica IDs), in ascending order. This node either has not heard of the listed node's first
    /// incarnation in a new cluster, or has missed one of its previous incarnations. A replica that
    /// is leaving the partition is listed too, because it sends no low watermark.
    pub unheard_of: Vec<NodeId>,
    /// This node's clock value, if the clock blocks the purge because it has not yet passed the
    /// tombstone's timestamp. In a store whose clients supply the timestamps, the value is the
    /// node's garbage-collection watermark.
    pub own_clock: Option<Timestamp>,
    /// Whether clients supply the timestamps and this node has no garbage-collection watermark. The
    /// node keeps all tombstones until [`Partition::handle_horizon`] sets one.
    pub no_horizon: bool,
    /// Whether the node is recovering or its storage has failed. A node purges tombstones only
    /// while it serves requests.
    pub is_not_serving: bool,
    /// Whether the store uses gossip. It then removes the tombstone after a grace period, unless callers
    /// supply the timestamps.
    pub is_gossip: bool,
}

impl TombstoneReport {
    /// Returns `true` if nothing blocks the purge, so the node will remove the tombstone in the
    /// next sync interval.
    pub const fn is_free(&self) -> bool {
        self.held_back_by.is_empty()
            && self.unheard_of.is_empty()
            && self.own_clock.is_none()
            && !self.no_horizon
            && !self.is_not_serving
            && !self.is_gossip
    }
}

impl<C> fmt::Display for Explanation<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shows = match (self.is_visible, self.live.is_empty()) {
            (true, _) => "shows a value",
            (false, false) => "shows nothing: the last write was a deletion",
            (false, true) => "shows nothing, and holds nothing",
        };
        writeln!(f, "{} ({}) {shows}", self.node, self.partition)?;
        if self.state != State::Up {
            writeln!(f, "it answers no reads: {:?}", self.state)?;
        }
        for dot in &self.live {
            write!(f, "live: {dot}, written at {}", node_of(dot.replica))?;
            match self.time {
                Some(time) => writeln!(f, " with timestamp {}", time.0)?,
                None => writeln!(f)?,
            }
        }
        writeln!(
            f,
            "known: {}; any other of these events is obsolete",
            self.known
        )?;
        if !self.beyond_base.is_empty() {
            writeln!(
                f,
                "known for this key and not for all: {}",
                self.beyond_base
            )?;
        }
        match &self.tombstone {
            Some(tombstone) => write!(f, "{tombstone}"),
            None => Ok(()),
        }
    }
}

impl fmt::Display for TombstoneReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "tombstone of {}:", self.time)?;
        if self.is_gossip {
            return writeln!(
                f,
                "  kept for the grace period, or for good if its timestamp is the caller's"
            );
        }
        for (replica, reason) in &self.held_back_by {
            let node = node_of(*replica);
            writeln!(f, "  held back by {node} as {replica}: {reason}")?;
        }
        for node in &self.unheard_of {
            writeln!(
                f,
                "  held back by {node}: it is leaving, or not all of its incarnations are known here"
            )?;
        }
        if self.no_horizon {
            writeln!(
                f,
                "  no horizon is set here: until one is, every tombstone stays"
            )?;
        }
        if self.is_not_serving {
            writeln!(
                f,
                "  this node does not serve, and forgets nothing before it does"
            )?;
        }
        if let Some(clock) = self.own_clock {
            writeln!(f, "  held back by the own clock, which is at {clock}")?;
        }
        if self.is_free() {
            writeln!(f, "  nothing holds it back: it goes in the next interval")?;
        }
        Ok(())
    }
}
