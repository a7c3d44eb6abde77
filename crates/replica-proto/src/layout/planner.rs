//! Turning a change into the next layout.
//!
//! Planning is deterministic, so a node checks a plan by planning its change again.

mod members;
mod shares;
mod table;

use std::collections::{BTreeMap, BTreeSet};
use twox_hash::XxHash3_64;

use super::{
    Assignment, Change, Layout, MAX_LAYOUT_REPLICAS, MAX_VERSION, Member, Move, Phase, Plan,
    PlanError, Quorums, ReplicaSet, Seat, Warning,
};
use crate::api::{NodeId, PartitionId};
use table::{Row, Table};

/// The longest zone or address. A DNS name with a port has at most 259 bytes.
pub(super) const MAX_TEXT_BYTES: usize = 300;

impl Layout {
    /// Checks `change` and chooses the replicas of each partition. Changes nothing.
    ///
    /// If the change adds a node, or changes a node's weight or zone, that node gets a share of the
    /// partition copies in proportion to its weight. The other nodes give copies to that node or
    /// take copies from it, but do not exchange copies among themselves. An [empty
    /// change](Change::new) gives every node its share.
    ///
    /// No zone gets more than `ceil(K / zones)` replicas of a partition, unless the other zones
    /// have too few nodes. This rule takes precedence over the weights.
    ///
    /// # Errors
    /// Fails if the change is impossible or unsafe.
    pub fn plan(&self, change: &Change) -> Result<Plan, PlanError> {
        let mut next = self.successor(change)?;
        let is_running = next.is_changing();
        next.change_members(change)?;
        let mut moves = Vec::new();
        let mut minimum_moves = 0;
        if !is_running {
            next.affected = 0;
            next.accepts_loss = false;
        }
        if !is_running && (!change.is_amendment() || !change.dead.is_empty()) {
            if next.version > MAX_VERSION {
                let version = self.version;
                return Err(PlanError::VersionsExhausted { version });
            }
            next.quorums = self.quorums_after(change, next.staying().count())?;
            let vacancies = next.place_keys(change, &self.rebalanced(&next, change))?;
            next.place_own(change);
            next.affected = next.unsettled().count() as u32;
            moves = next.moves();
            minimum_moves = net_moves(&moves).max(vacancies);
        }
        let mut warnings = next.check_survivors(change)?;
        next.remove_vacated();
        next.check_addresses()?;
        if next.is_same_as(self) {
            return Err(PlanError::NothingToDo);
        }
        if !change.is_amendment() || !moves.is_empty() {
            warnings.extend(next.warnings(next.staying().count() > self.staying().count()));
        }
        Ok(Plan {
            change: change.clone(),
            moves,
            minimum_moves,
            warnings,
            next,
        })
    }

    /// Iterates over the members that are not leaving.
    pub(super) fn staying(&self) -> impl Iterator<Item = (NodeId, &Member)> {
        self.members().filter(|(node, _)| !self.is_leaving(*node))
    }

    fn is_copying(&self) -> bool {
        self.assignments().any(|(_, a)| a.next().is_some())
    }

    /// Starts the next version, with the parts of `change` that name no node and move no data.
    fn successor(&self, change: &Change) -> Result<Self, PlanError> {
        let version = self.version;
        if !self.is_valid() {
            return Err(PlanError::InvalidLayout);
        }
        if version == u32::MAX - 1 {
            return Err(PlanError::VersionsExhausted { version });
        }
        if self.is_changing() && !change.is_amendment() {
            return Err(PlanError::Running { version });
        }
        let identity = postcard::to_stdvec(&(version, change)).expect("a change has an encoding");
        let mut next = Self {
            version: version + 1,
            plan: XxHash3_64::oneshot(&identity),
            plan_version: self.version + 1,
            ..self.clone()
        };
        match change.copy_bytes_per_second {
            Some(0) => return Err(PlanError::Zero("copy_bytes_per_second")),
            Some(rate) => next.copy_bytes_per_second = rate,
            None => {}
        }
        if change.cancels {
            next.cancel()?;
        }
        Ok(next)
    }

    fn cancel(&mut self) -> Result<(), PlanError> {
        if !self.is_copying() {
            return Err(PlanError::NothingToCancel);
        }
        let mut cancelled = 0;
        let mut seated = BTreeSet::new();
        for (_, assignment) in self.assignments_mut() {
            if assignment.next().is_some() {
                assignment.phase = Phase::Settled;
                cancelled += 1;
            }
            seated.extend(assignment.set.nodes());
        }
        self.affected = self.affected.saturating_sub(cancelled);
        self.leaving.retain(|node| !seated.contains(node));
        self.dead.retain(|node| !seated.contains(node));
        // Otherwise the next plan would resume a change of quorums that never took effect.
        let quorums = self.partitions[0].set.quorums();
        if self.partitions.iter().all(|a| a.set.quorums() == quorums) {
            self.quorums = quorums;
        }
        Ok(())
    }

    /// Returns the quorums of a change that leaves `nodes` members.
    fn quorums_after(&self, change: &Change, nodes: usize) -> Result<Quorums, PlanError> {
        // A factor that equals the number of nodes was probably limited by that number, so it rises
        // with the nodes. Quorums that the change states are meant for the present factor.
        let has_quorum = change.write_quorum.or(change.read_quorum).is_some();
        let before = self.quorums.replication_factor;
        let follows_nodes = !has_quorum && before as usize == self.staying().count();
        let raised = follows_nodes.then(|| before.max(nodes.min(3) as u32));
        let mut quorums = match change.replication_factor.or(raised) {
            Some(factor) if factor != self.quorums.replication_factor => Quorums::majority(factor),
            _ => self.quorums,
        };
        quorums.write = change.write_quorum.unwrap_or(quorums.write);
        quorums.read = change.read_quorum.unwrap_or(quorums.read);
        let replication_factor = quorums.replication_factor;
        if replication_factor == 0 {
            return Err(PlanError::Zero("replication_factor"));
        }
        for (name, quorum) in [
            ("write_quorum", quorums.write),
            ("read_quorum", quorums.read),
        ] {
            if !(1..=replication_factor).contains(&quorum) {
                return Err(PlanError::Quorum {
                    name,
                    quorum,
                    replication_factor,
                });
            }
        }
        Ok(quorums)
    }

    /// Returns the nodes that get exactly their share of the copies in `next`.
    fn rebalanced(&self, next: &Self, change: &Change) -> BTreeSet<NodeId> {
        let is_rebalanced = |(node, member): &(NodeId, &Member)| {
            let replaced = change.replaced.iter().find(|(_, new)| new == node);
            let before = self.member(replaced.map_or(*node, |(old, _)| *old));
            change.evens_out()
                || before.is_none_or(|m| m.weight != member.weight || m.zone != member.zone)
        };
        let nodes = next.staying().filter(is_rebalanced);
        nodes.map(|(node, _)| node).collect()
    }

    /// Chooses the replicas of the partitions that hold keys. Returns the number of seats that were
    /// vacant before any balancing.
    fn place_keys(
        &mut self,
        change: &Change,
        rebalanced: &BTreeSet<NodeId>,
    ) -> Result<usize, PlanError> {
        // A cancelled change can leave partitions with other quorums. An amendment keeps those.
        let quorums_of = |assignment: &Assignment| {
            if change.is_amendment() {
                assignment.set.quorums()
            } else {
                self.quorums
            }
        };
        let quorums: Vec<Quorums> = self.partitions.iter().map(quorums_of).collect();
        let nodes = self.staying().count() as u32;
        let mut factors = quorums.iter().map(|quorums| quorums.replication_factor);
        if let Some(replication_factor) = factors.find(|factor| *factor > nodes) {
            return Err(PlanError::TooFewNodes {
                nodes,
                replication_factor,
            });
        }
        let rows = self.partitions.iter().zip(&quorums);
        let rows = rows.map(|(assignment, quorums)| assignment.row(change, *quorums));
        let table = Table::new(self.staying(), rebalanced, rows);
        let (placed, vacancies) = table.place(!change.is_amendment());
        for ((assignment, nodes), quorums) in self.partitions.iter_mut().zip(placed).zip(quorums) {
            assignment.aim_for(change, &nodes, quorums, self.version);
        }
        Ok(vacancies)
    }

    /// Chooses the replicas of the partition that stores the layout.
    fn place_own(&mut self, change: &Change) {
        let limit = if change.is_amendment() {
            self.own.set.seats.len()
        } else {
            MAX_LAYOUT_REPLICAS
        };
        let quorums = Quorums::majority(self.staying().count().min(limit) as u32);
        let rows = [self.own.row(change, quorums)].into_iter();
        let table = Table::new(self.staying(), &BTreeSet::new(), rows);
        let (placed, _) = table.place(!change.is_amendment());
        self.own.aim_for(change, &placed[0], quorums, self.version);
    }

    fn moves(&self) -> Vec<Move> {
        let mut moves = Vec::new();
        for (partition, assignment) in self.partitions().zip(&self.partitions) {
            let old = &assignment.set;
            let new = assignment.target();
            let mut leavers = old.nodes().filter(|node| !new.contains(*node));
            let mut newcomers = new.nodes().filter(|node| !old.contains(*node));
            let pairs = std::iter::repeat_with(|| (leavers.next(), newcomers.next()));
            let pairs = pairs.take_while(|pair| *pair != (None, None));
            moves.extend(pairs.map(|(from, to)| Move {
                partition,
                from,
                to,
            }));
        }
        moves
    }

    /// Checks that every partition can complete its change without the dead nodes.
    fn check_survivors(&mut self, change: &Change) -> Result<Vec<Warning>, PlanError> {
        if self.dead.is_empty() || (change.is_amendment() && change.dead.is_empty()) {
            return Ok(Vec::new());
        }
        let dead = self.dead.clone();
        let live = |set: &ReplicaSet| set.nodes().filter(|n| !dead.contains(n)).count() as u32;
        let replicas = self.own.set.seats.len() as u32;
        if 2 * live(&self.own.set) <= replicas {
            let live = live(&self.own.set);
            return Err(PlanError::NoLayoutMajority { live, replicas });
        }
        let mut at_risk = BTreeSet::<PartitionId>::new();
        let mut remaining = BTreeSet::new();
        let mut dead_can_serve = false;
        let mut sealing = |set: &ReplicaSet, usual: u32| {
            let seals = set.quorums().sealing_among(live(set) as usize) as u32;
            dead_can_serve |= seals < usual;
            seals.min(usual)
        };
        for (partition, assignment) in self.assignments_mut() {
            remaining.extend(assignment.target().nodes().filter(|n| dead.contains(n)));
            let serving = live(&assignment.set);
            let quorums = assignment.set.quorums();
            if let Phase::Switched { former, seals } = &mut assignment.phase {
                *seals = sealing(former, *seals);
            }
            let (live, needed) = match &mut assignment.phase {
                Phase::Settled => continue,
                Phase::Copying { .. } => {
                    (serving, sealing(&assignment.set, quorums.sealing() as u32))
                }
                Phase::Switched { former, seals } if live(former) < *seals => {
                    (live(former), std::mem::replace(seals, live(former)))
                }
                Phase::Switched { .. } => (serving, quorums.settling() as u32),
            };
            if live < needed {
                if !change.accepts_loss {
                    return Err(PlanError::WouldLoseWrites {
                        partition,
                        live,
                        needed,
                    });
                }
                at_risk.insert(partition);
            }
        }
        self.accepts_loss |= change.accepts_loss;
        let mut warnings: Vec<Warning> = dead.into_iter().map(Warning::DeadNode).collect();
        warnings.extend(remaining.into_iter().map(Warning::DeadNodeRemains));
        if dead_can_serve {
            warnings.push(Warning::DeadNodesMustStayDown);
        }
        if !at_risk.is_empty() {
            let partitions = at_risk.len() as u32;
            warnings.push(Warning::AcknowledgedWritesAtRisk { partitions });
        }
        Ok(warnings)
    }

    /// Returns whether two layouts differ only in their version and in records of past plans.
    fn is_same_as(&self, other: &Self) -> bool {
        self.members == other.members
            && self.dead == other.dead
            && self.quorums == other.quorums
            && self.copy_bytes_per_second == other.copy_bytes_per_second
            && (self.accepts_loss == other.accepts_loss || !self.is_changing())
            && self.assignments().eq(other.assignments())
    }
}

impl Assignment {
    /// Returns the replicas that the partition has once its change is complete.
    pub fn target(&self) -> &ReplicaSet {
        self.next().unwrap_or(&self.set)
    }

    const fn next(&self) -> Option<&ReplicaSet> {
        match &self.phase {
            Phase::Copying { next } => Some(next),
            Phase::Settled | Phase::Switched { .. } => None,
        }
    }

    /// Returns the current replicas, with each replaced node exchanged for its replacement.
    fn heirs(&self, change: &Change) -> Vec<NodeId> {
        let heir = |node| {
            let replaced = change.replaced.iter().find(|(old, _)| *old == node);
            replaced.map_or(node, |(_, new)| *new)
        };
        self.set.nodes().map(heir).collect()
    }

    fn row(&self, change: &Change, quorums: Quorums) -> Row {
        Row {
            nodes: self.heirs(change),
            size: quorums.replication_factor as usize,
        }
    }

    /// Starts the change to `nodes` and `quorums`, if they differ from the current ones. A newcomer
    /// takes a leaver's place in the order of preference.
    fn aim_for(&mut self, change: &Change, nodes: &[NodeId], quorums: Quorums, version: u32) {
        let heirs = self.heirs(change);
        let mut newcomers = nodes.iter().filter(|node| !heirs.contains(node));
        let places = heirs.iter().filter_map(|node| {
            if nodes.contains(node) {
                Some(node)
            } else {
                newcomers.next()
            }
        });
        let mut order: Vec<NodeId> = places.copied().collect();
        order.extend(newcomers);
        let seat = |node| {
            let kept = self.set.seat_of(node).cloned();
            kept.unwrap_or_else(|| Seat::new(node, version))
        };
        let next = ReplicaSet {
            seats: order.into_iter().map(seat).collect(),
            write_quorum: quorums.write,
            read_quorum: quorums.read,
        };
        if next != self.set {
            self.phase = Phase::Copying { next };
        }
    }
}

/// Returns the sum of the nodes' net gains or of their net losses, whichever is larger.
fn net_moves(moves: &[Move]) -> usize {
    let mut net = BTreeMap::<NodeId, isize>::new();
    for step in moves {
        for (node, change) in [(step.to, 1), (step.from, -1)] {
            if let Some(node) = node {
                *net.entry(node).or_default() += change;
            }
        }
    }
    let sum = |sign: isize| net.values().map(|n| (sign * n).max(0) as usize).sum();
    usize::max(sum(1), sum(-1))
}

#[cfg(test)]
mod property_tests;
#[cfg(test)]
mod tests;
