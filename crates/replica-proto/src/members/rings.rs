//! Which members a node links to.
//!
//! Each ring orders the members by another hash of their IDs, and a node dials its successor in
//! each. Every node thus has the same number of links, however long it has run, and the paths
//! between nodes are as short as in a random graph. See Law and Siu, *Distributed Construction of
//! Random Expander Networks*, 2003.
//!
//! Each join or departure replaces about eight links. Up to nine nodes all link to each other.

use std::collections::BTreeSet;

use crate::api::NodeId;

/// A node has two links for each ring.
const RINGS: u64 = 4;

/// The most successors in one ring.
const MOST_SUCCESSORS: usize = 32;

/// Returns the members among `others` that `own` dials.
///
/// A successor that `is_failing` stays, and adds the next two. The search past a run of failed
/// members thus doubles with each timeout.
pub(super) fn successors(
    own: NodeId,
    others: &[NodeId],
    is_failing: impl Fn(NodeId) -> bool,
) -> BTreeSet<NodeId> {
    if others.len() <= 2 * RINGS as usize {
        return others.iter().copied().collect();
    }
    let mut chosen = BTreeSet::new();
    for ring in 0..RINGS {
        let place = |id: NodeId| mix(ring << 32 | u64::from(id.0));
        let start = place(own);
        let distance = |id: &NodeId| (place(*id).wrapping_sub(start), *id);
        let mut nearest: Vec<_> = others.iter().map(distance).collect();
        if nearest.len() > MOST_SUCCESSORS {
            nearest.select_nth_unstable(MOST_SUCCESSORS);
            nearest.truncate(MOST_SUCCESSORS);
        }
        nearest.sort_unstable();

        let mut wanted = 1;
        for (taken, (_, id)) in nearest.into_iter().enumerate() {
            if taken == wanted {
                break;
            }
            chosen.insert(id);
            wanted += 2 * usize::from(is_failing(id));
        }
    }
    chosen
}

/// Hashes a number like splitmix64. The rings and the digests of all nodes must agree on it.
pub(super) const fn mix(number: u64) -> u64 {
    let mut z = number.wrapping_add(0x9e37_79b9_7f4a_7c15);
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}
