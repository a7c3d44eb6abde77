//! Sends a digest in bytes that follow its difference from the receiver's digest.
//!
//! A digest is two sets of dots. An *edge* is a counter after which one of those sets begins or
//! ends a range, so the edges determine the digest, and a change of one range changes at most four.
//! A sketch is an invertible Bloom lookup table of the edges. The receiver takes its own edges out
//! of the table, and reads off those that only one side has. The bytes of a sketch are frozen.
//!
//! Source: Eppstein, Goodrich, Uyeda and Varghese, *What's the Difference? Efficient Set
//! Reconciliation without Prior Context*, 2011.

#![cfg_attr(
    not(feature = "cluster"),
    expect(unreachable_pub, reason = "only the cluster exports the types")
)]

use alloc::vec;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use twox_hash::XxHash3_128;

use crate::causal::context::sort_ranges;
use crate::causal::{CausalContext, Digest, DotRange, ReplicaId};
use crate::lattice::Lattice as _;

/// The table has this many equal parts, and each edge is in one cell of each.
const PARTS: usize = 4;

/// The cells of level 0, which hold a difference of about 55 edges.
const FIRST_CELLS: usize = 96;

/// Each level has this many times the cells of the previous one. A cell takes the bytes of up to
/// five ranges, so a digest with at most this many ranges per cell is sent as it is.
const GROWTH: usize = 8;

/// A summary of a digest, from which the holder of a similar digest can compute it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sketch {
    /// The XOR of the hashes of all edges. It verifies the result.
    hash: [u8; 16],
    cells: Vec<Cell>,
}

/// One edge, or the XOR of several.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Cell {
    replica: u64,
    counter: u64,
    /// The lowest bit is set for an edge of the live dots. The other bits are from its hash.
    check: [u8; 2],
}

#[derive(Clone, Copy)]
struct Edge {
    cell: Cell,
    hash: u128,
}

/// The dots that are in exactly one of two digests.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Difference {
    live: CausalContext,
    context: CausalContext,
}

impl Sketch {
    /// Returns whether a sketch of this level is much smaller than a digest with so many ranges.
    pub(super) const fn pays(level: u32, ranges: usize) -> bool {
        cell_count(level).saturating_mul(GROWTH) < ranges
    }

    /// Returns the sketch of `digest`, if it [pays](Self::pays).
    pub(crate) fn new(digest: &Digest, level: u32) -> Option<Self> {
        if !Self::pays(level, digest.range_count()) {
            return None;
        }
        let mut sketch = Self {
            hash: [0; 16],
            cells: vec![Cell::default(); cell_count(level)],
        };
        sketch.toggle_all(digest);
        Some(sketch)
    }

    pub(super) fn level(&self) -> u32 {
        (self.cells.len() / FIRST_CELLS).max(1).ilog(GROWTH)
    }

    /// Returns the difference between the sketched digest and `own`, unless it is too large for the
    /// sketch.
    pub(crate) fn difference(&self, own: &Digest) -> Option<Difference> {
        if self.cells.len() < PARTS {
            return None;
        }
        let mut rest = self.clone();
        rest.toggle_all(own);
        let count = rest.cells.len();
        let mut pending = Vec::from_iter(0..count);
        let mut found = [Vec::new(), Vec::new()];
        while let Some(index) = pending.pop() {
            let cell = rest.cells[index];
            let edge = Edge::new(cell.check[0] & 1 == 1, cell.replica, cell.counter);
            let is_alone = cell == edge.cell && edge.indices(count).contains(&index);
            if !is_alone || cell == Cell::default() {
                continue;
            }
            // Each edge of a valid sketch empties a cell for good.
            if found[0].len() + found[1].len() == count {
                return None;
            }
            rest.toggle(edge);
            pending.extend(edge.indices(count));
            found[usize::from(cell.check[0] & 1)].push(DotRange {
                replica: ReplicaId(cell.replica),
                first: cell.counter,
                last: cell.counter,
            });
        }
        let [context, live] = found.map(between);
        let difference = Difference {
            live: live?,
            context: context?,
        };
        (rest.hash == [0; 16]).then_some(difference)
    }

    fn toggle_all(&mut self, digest: &Digest) {
        for (is_live, dots) in [(true, digest.live()), (false, digest.context())] {
            for range in dots.ranges() {
                self.toggle(Edge::new(is_live, range.replica.0, range.first - 1));
                self.toggle(Edge::new(is_live, range.replica.0, range.last));
            }
        }
    }

    fn toggle(&mut self, edge: Edge) {
        self.hash = (u128::from_le_bytes(self.hash) ^ edge.hash).to_le_bytes();
        for index in edge.indices(self.cells.len()) {
            let cell = &mut self.cells[index];
            cell.replica ^= edge.cell.replica;
            cell.counter ^= edge.cell.counter;
            cell.check[0] ^= edge.cell.check[0];
            cell.check[1] ^= edge.cell.check[1];
        }
    }
}

impl Edge {
    fn new(is_live: bool, replica: u64, counter: u64) -> Self {
        let mut bytes = [u8::from(is_live); 17];
        bytes[..8].copy_from_slice(&replica.to_le_bytes());
        bytes[8..16].copy_from_slice(&counter.to_le_bytes());
        let hash = XxHash3_128::oneshot(&bytes);
        let check = (hash as u16) & !1 | u16::from(is_live);
        let cell = Cell {
            replica,
            counter,
            check: check.to_le_bytes(),
        };
        Self { cell, hash }
    }

    /// Returns the edge's cells. Each takes 28 bits of the hash, above the 16 of the check.
    fn indices(self, cells: usize) -> [usize; PARTS] {
        let size = cells / PARTS;
        core::array::from_fn(|part| {
            let bits = (self.hash >> (16 + 28 * part)) as u32 & ((1 << 28) - 1);
            part * size + bits as usize % size
        })
    }
}

impl Difference {
    /// Returns the other digest, unless the difference cannot belong to `own`.
    pub(crate) fn apply(&self, own: &Digest) -> Option<Digest> {
        let toggled = |a: &CausalContext, b| a.difference(b).joined(&b.difference(a));
        let live = toggled(own.live(), &self.live);
        let context = toggled(own.context(), &self.context);
        context.includes(&live).then(|| Digest::new(live, context))
    }
}

const fn cell_count(level: u32) -> usize {
    FIRST_CELLS.saturating_mul(GROWTH.saturating_pow(level))
}

/// Returns the dots between the first and the second edge, the third and the fourth, and so on.
fn between(mut edges: Vec<DotRange>) -> Option<CausalContext> {
    sort_ranges(&mut edges);
    let mut dots = CausalContext::default();
    for pair in edges.chunks(2) {
        let &[start, end] = pair else {
            return None;
        };
        if start.replica != end.replica || start.first == end.first {
            return None;
        }
        let first = start.first + 1;
        dots.insert_range(DotRange { first, ..end });
    }
    Some(dots)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::causal::Dot;
    use crate::traits::Choices;

    /// Returns a digest in which every third dot of three writers is obsolete, and `removed` too.
    fn digest(removed: &[Dot]) -> Digest {
        let writer = |id| (1..=7_000).map(move |counter| Dot::new(ReplicaId(id), counter));
        let all = || [0, 7, u64::MAX].into_iter().flat_map(writer);
        let live: CausalContext = all().filter(|dot| dot.counter % 3 > 0).collect();
        let live = live.difference(&removed.iter().copied().collect());
        Digest::new(live, all().collect())
    }

    fn dots(count: usize, choices: &mut Choices) -> Vec<Dot> {
        let replica = ReplicaId([0, 7, u64::MAX][choices.pick(3)]);
        let dot = |_| Dot::new(replica, 1 + choices.pick(7_000) as u64);
        (0..count).map(dot).collect()
    }

    #[test]
    fn sketch_gives_the_exact_digest_or_nothing() {
        let choices = &mut Choices::new(1);
        for (level, removals, fits) in [(0, 0, true), (0, 9, true), (0, 90, false), (1, 90, true)] {
            let [ours, theirs] = [(); 2].map(|()| digest(&dots(removals, choices)));
            let sketch = Sketch::new(&theirs, level).unwrap();
            assert_eq!(sketch.level(), level);
            let decoded = sketch.difference(&ours).and_then(|it| it.apply(&ours));
            assert!(decoded == fits.then_some(theirs), "{level} {removals}");
        }
        assert_eq!(Sketch::new(&digest(&[]), 2), None);
        assert_eq!(Sketch::new(&digest(&[]), u32::MAX), None);
    }

    #[test]
    fn damaged_sketch_gives_nothing() {
        let own = digest(&[]);
        let valid = Sketch::new(&digest(&dots(5, &mut Choices::new(2))), 0).unwrap();
        let damages: [fn(&mut Sketch); 4] = [
            |it| it.cells.truncate(3),
            |it| it.cells.truncate(95),
            |it| it.hash[0] ^= 1,
            // An edge that is in one of its cells only would be found again and again.
            |it| {
                let edge = Edge::new(true, 9, 9);
                let index = edge.indices(FIRST_CELLS)[0];
                let others = it.cells.clone();
                it.toggle(edge);
                let cell = it.cells[index];
                it.cells = others;
                it.cells[index] = cell;
            },
        ];
        for damage in damages {
            let mut sketch = valid.clone();
            damage(&mut sketch);
            assert_eq!(sketch.difference(&own), None);
        }
    }
}
