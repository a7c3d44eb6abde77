//! Deciding how many seats each node should have.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// A node that may get seats.
pub(super) struct Candidate {
    /// The number of the node's zone, which is below the number of candidates.
    pub(super) zone: usize,
    pub(super) weight: u32,
    /// Whether the node gets exactly its share. Any other node stays close to its current load.
    pub(super) is_rebalanced: bool,
    /// The number of seats that the node has.
    pub(super) load: usize,
}

/// The seats to divide among the nodes.
pub(super) struct Supply {
    pub(super) seats: usize,
    pub(super) most_per_node: usize,
    pub(super) most_per_zone: usize,
}

/// Returns the number of seats that each node should have.
pub(super) fn goals(nodes: &[Candidate], supply: &Supply) -> Vec<usize> {
    let shares = apportion(nodes, supply, |_, _| 0);
    apportion(nodes, supply, |node, seats| {
        if nodes[node].is_rebalanced {
            if seats < shares[node] { 0 } else { 3 }
        } else if seats < nodes[node].load {
            1
        } else {
            2
        }
    })
}

/// Returns the lowest limit on the seats of one zone under which a partition finds `size` nodes.
pub(super) fn zone_limit(nodes: &[Candidate], size: usize) -> usize {
    let mut zones = vec![0; nodes.len()];
    nodes.iter().for_each(|node| zones[node.zone] += 1);
    let suffices = |limit: &usize| zones.iter().map(|n| limit.min(n)).sum::<usize>() >= size;
    (1..size).find(suffices).unwrap_or(size)
}

/// Hands out the seats one by one, by the Sainte-Laguë method.
///
/// `rank` takes a node and the seats that it has so far. A lower rank is served first. Of two equal
/// claims, the one that needs no move is served first.
fn apportion(
    nodes: &[Candidate],
    supply: &Supply,
    rank: impl Fn(usize, usize) -> u8,
) -> Vec<usize> {
    let claim = |node: usize, seats: usize| {
        let Candidate { weight, load, .. } = nodes[node];
        // With 64 fractional bits, different quotients of 32-bit weights stay different.
        let fullness = ((2 * seats as u128 + 1) << 64) / u128::from(weight.max(1));
        Reverse((rank(node, seats), fullness, seats >= load, node))
    };
    let mut claims: BinaryHeap<_> = (0..nodes.len()).map(|node| claim(node, 0)).collect();
    let mut seats = vec![0; nodes.len()];
    let mut in_zone = vec![0; nodes.len()];
    let mut left = supply.seats;
    while left > 0
        && let Some(Reverse((.., node))) = claims.pop()
    {
        let zone = nodes[node].zone;
        if seats[node] < supply.most_per_node && in_zone[zone] < supply.most_per_zone {
            seats[node] += 1;
            in_zone[zone] += 1;
            left -= 1;
            claims.push(claim(node, seats[node]));
        }
    }
    seats
}
