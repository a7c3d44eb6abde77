//! Giving each node its number of seats, with few moves.
//!
//! Greedy passes place nearly all seats. A search for augmenting paths then places the rest, where
//! a node with too many seats can reach a node with too few only through other nodes.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use twox_hash::XxHash3_64;

use super::shares::{Candidate, Supply, goals, zone_limit};
use crate::api::NodeId;
use crate::layout::Member;

/// The current replicas of a partition, and the number of replicas that it should have.
pub(super) struct Row {
    pub(super) nodes: Vec<NodeId>,
    pub(super) size: usize,
}

/// A placement in progress. Nodes and partitions are indices.
pub(super) struct Table {
    ids: Vec<NodeId>,
    nodes: Vec<Candidate>,
    /// The most seats of one partition in one zone.
    zone_limit: usize,
    /// For each partition, the number of replicas that it should have.
    sizes: Vec<usize>,
    /// For each partition, the nodes that need no new copy.
    before: Vec<Vec<usize>>,
    /// For each partition, the chosen nodes.
    rows: Vec<Vec<usize>>,
    /// For each node, its chosen partitions.
    held: Vec<BTreeSet<usize>>,
    /// For each node, its seats minus its goal.
    surplus: Vec<isize>,
    /// The [`Table::need`] of every node, so the node that lacks the most seats is first.
    by_need: BTreeSet<(isize, u64, usize)>,
}

/// A seat that passes from one node to another.
#[derive(Clone, Copy)]
struct Handover {
    partition: usize,
    from: usize,
    to: usize,
}

impl Table {
    /// Creates a table in which only `members` have seats. No row may be larger than their number.
    pub(super) fn new<'a>(
        members: impl Iterator<Item = (NodeId, &'a Member)>,
        rebalanced: &BTreeSet<NodeId>,
        rows: impl Iterator<Item = Row>,
    ) -> Self {
        let mut ids = Vec::new();
        let mut nodes = Vec::new();
        let mut zones = BTreeMap::new();
        for (index, (id, member)) in members.enumerate() {
            let zone = member.zone.as_ref();
            ids.push(id);
            nodes.push(Candidate {
                zone: zone.map_or(index, |zone| *zones.entry(zone).or_insert(index)),
                weight: member.weight,
                is_rebalanced: rebalanced.contains(&id),
                load: 0,
            });
        }
        let mut sizes = Vec::new();
        let mut before = Vec::new();
        let mut held = vec![BTreeSet::new(); nodes.len()];
        for (partition, row) in rows.enumerate() {
            let kept = row.nodes.iter().filter_map(|id| ids.binary_search(id).ok());
            let kept: Vec<usize> = kept.collect();
            for node in &kept {
                nodes[*node].load += 1;
                held[*node].insert(partition);
            }
            sizes.push(row.size);
            before.push(kept);
        }
        let zone_limit = zone_limit(&nodes, sizes.iter().copied().max().unwrap_or(0));
        let supply = Supply {
            seats: sizes.iter().sum(),
            most_per_node: sizes.len(),
            most_per_zone: sizes.len() * zone_limit,
        };
        let loads = nodes.iter().zip(goals(&nodes, &supply));
        let surplus = loads.map(|(node, goal)| node.load as isize - goal as isize);
        let mut table = Self {
            surplus: surplus.collect(),
            rows: before.clone(),
            by_need: BTreeSet::new(),
            ids,
            nodes,
            zone_limit,
            sizes,
            before,
            held,
        };
        table.by_need = (0..table.ids.len()).map(|node| table.need(node)).collect();
        table
    }

    /// Returns the replicas of each partition, and the number of seats that had to be filled. With
    /// `evicts`, nodes lose the seats that exceed the limit of their zone.
    pub(super) fn place(mut self, evicts: bool) -> (Vec<Vec<NodeId>>, usize) {
        let partitions = 0..self.rows.len();
        for partition in partitions.clone() {
            self.trim(partition, evicts);
        }
        let mut vacancies = 0;
        for partition in partitions.clone() {
            vacancies += self.fill(partition);
        }
        self.augment(false);
        // One seat per partition and round, so that few partitions change several replicas.
        let mut has_moved = true;
        while has_moved {
            has_moved = false;
            for partition in partitions.clone() {
                has_moved |= self.hand_over(partition);
            }
        }
        self.augment(true);
        let ids = |row: &Vec<usize>| row.iter().map(|node| self.ids[*node]).collect();
        (self.rows.iter().map(ids).collect(), vacancies)
    }

    /// Returns the sort key of `node`. The hash breaks ties, so that the same nodes do not always
    /// share their partitions.
    fn need(&self, node: usize) -> (isize, u64, usize) {
        let surplus = self.surplus[node];
        let hash = XxHash3_64::oneshot_with_seed(node as u64, &(surplus as i64).to_le_bytes());
        (surplus, hash, node)
    }

    /// Returns how many seats of `partition` are in the zone of `node`.
    fn in_zone(&self, partition: usize, node: usize) -> usize {
        let zone = self.nodes[node].zone;
        let row = self.rows[partition].iter();
        row.filter(|other| self.nodes[**other].zone == zone).count()
    }

    /// Returns whether `to` may take the seat of `from`, or a vacant seat.
    fn fits(&self, partition: usize, from: Option<usize>, to: usize) -> bool {
        let stays_in_zone = from.is_some_and(|from| self.nodes[from].zone == self.nodes[to].zone);
        (stays_in_zone || self.in_zone(partition, to) < self.zone_limit)
            && !self.rows[partition].contains(&to)
    }

    fn seat(&mut self, partition: usize, node: usize) {
        self.rows[partition].push(node);
        self.held[node].insert(partition);
        self.count(node, 1);
    }

    fn unseat(&mut self, partition: usize, node: usize) {
        self.rows[partition].retain(|other| *other != node);
        self.held[node].remove(&partition);
        self.count(node, -1);
    }

    fn count(&mut self, node: usize, seats: isize) {
        self.by_need.remove(&self.need(node));
        self.surplus[node] += seats;
        self.by_need.insert(self.need(node));
    }

    fn apply(&mut self, step: Handover) {
        self.unseat(step.partition, step.from);
        self.seat(step.partition, step.to);
    }

    /// Takes the seats that `partition` cannot keep from the fullest nodes.
    fn trim(&mut self, partition: usize, evicts: bool) {
        loop {
            let row = self.rows[partition].iter().copied();
            let is_crowded = |node: &usize| self.in_zone(partition, *node) > self.zone_limit;
            let crowded = row.clone().filter(|node| evicts && is_crowded(node));
            let is_too_large = row.len() > self.sizes[partition];
            let fullest = crowded.max_by_key(|node| self.need(*node)).or_else(|| {
                let row = row.filter(|_| is_too_large);
                row.max_by_key(|node| self.need(*node))
            });
            let Some(node) = fullest else { return };
            self.unseat(partition, node);
        }
    }

    /// Gives the vacant seats of `partition` to the emptiest nodes, and returns their number.
    fn fill(&mut self, partition: usize) -> usize {
        let vacancies = self.sizes[partition] - self.rows[partition].len();
        for _ in 0..vacancies {
            let mut nodes = self.by_need.iter().map(|(.., node)| *node);
            let node = nodes.find(|node| self.fits(partition, None, *node));
            self.seat(partition, node.expect("the zone limit admits a full row"));
        }
        vacancies
    }

    /// Moves one seat of `partition` from a node above its goal to a node below, if possible.
    fn hand_over(&mut self, partition: usize) -> bool {
        let mut givers = self.rows[partition].clone();
        givers.retain(|node| self.surplus[*node] > 0);
        givers.sort_by_key(|node| self.need(*node));
        for from in givers.into_iter().rev() {
            let needy = self.by_need.iter().take_while(|(surplus, ..)| *surplus < 0);
            let to = needy.map(|(.., node)| *node).find(|to| {
                (self.nodes[from].is_rebalanced || self.nodes[*to].is_rebalanced)
                    && self.fits(partition, Some(from), *to)
            });
            if let Some(to) = to {
                self.apply(Handover {
                    partition,
                    from,
                    to,
                });
                return true;
            }
        }
        false
    }

    /// Passes seats along paths from nodes above their goal to nodes below, while there are any.
    fn augment(&mut self, may_add_moves: bool) {
        while let Some(path) = self.find_path(may_add_moves) {
            path.into_iter().for_each(|step| self.apply(step));
        }
    }

    /// Searches breadth first for a path from a node above its goal to a node below.
    ///
    /// A handover adds no move if the giver has no copy yet, or if the taker still has one. Any
    /// other handover needs `may_add_moves`, and must involve a rebalanced node.
    fn find_path(&self, may_add_moves: bool) -> Option<Vec<Handover>> {
        let (mut queue, mut unseen): (VecDeque<usize>, VecDeque<usize>) =
            (0..self.ids.len()).partition(|node| self.surplus[*node] > 0);
        let mut reached_by: Vec<Option<Handover>> = vec![None; self.ids.len()];
        let is_payer = |node: usize| may_add_moves && self.nodes[node].is_rebalanced;
        while let Some(from) = queue.pop_front() {
            let path: Vec<Handover> =
                std::iter::successors(reached_by[from], |step| reached_by[step.from]).collect();
            unseen.retain(|node| reached_by[*node].is_none());
            let mut anyone: Vec<usize> = unseen.iter().copied().collect();
            let payers: Vec<usize> = unseen.iter().copied().filter(|n| is_payer(*n)).collect();
            for &partition in &self.held[from] {
                let before = &self.before[partition];
                let others = if is_payer(from) || !before.contains(&from) {
                    &anyone
                } else {
                    &payers
                };
                // Two handovers in one partition could both take the last seat of a zone.
                let is_reused = path.iter().any(|step| step.partition == partition);
                let reached = queue.len();
                for &to in before.iter().chain(others) {
                    if self.surplus[to] > 0
                        || reached_by[to].is_some()
                        || (is_reused && self.nodes[from].zone != self.nodes[to].zone)
                        || !self.fits(partition, Some(from), to)
                    {
                        continue;
                    }
                    let step = Handover {
                        partition,
                        from,
                        to,
                    };
                    if self.surplus[to] < 0 {
                        return Some([step].into_iter().chain(path).collect());
                    }
                    reached_by[to] = Some(step);
                    queue.push_back(to);
                }
                if queue.len() > reached {
                    anyone.retain(|node| reached_by[*node].is_none());
                }
            }
        }
        None
    }
}
