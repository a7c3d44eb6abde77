//! Deciding from the nodes' reports when a partition switches and when it settles.
//!
//! Safety never depends on when a partition switches: a replica serves a new epoch only after it
//! has entered it. The conditions for a switch only keep the pause short. Settling is what allows
//! the leavers to delete their data, so it waits until their writes have arrived.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

use super::{Assignment, Layout, LayoutStatus, Phase, ReplicaSet, Seat, Stage, Wait, WaitReason};
use crate::api::{NodeId, PartitionId};

/// The share of a partition's change that its copy makes up, in percent.
const COPY_PERCENT: u64 = 90;

/// What a node reports about its seat in a partition that is changing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SeatReport {
    pub(crate) epoch: u32,
    pub(crate) position: u32,
    /// The node's state in the partition.
    pub state: SeatState,
    /// The number of keys at the node, from which the progress of a copy is estimated.
    pub(crate) entries: u64,
}

/// What a node does at its seat.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum SeatState {
    /// The replica is absent, or has not caught up.
    NotServing,
    /// The replica serves requests.
    Serving,
    /// The node fetches the data.
    Copying {
        /// The ID of the copy in each keyspace.
        copies: Vec<u64>,
        /// Whether the node has caught up at least once.
        is_complete: bool,
    },
    /// The node keeps its data until the new replicas have its writes.
    Leaving {
        /// The replicas that have all writes of this leaver.
        handed_to: Vec<NodeId>,
    },
    /// The node is a leaver that has nothing to hand over.
    Empty,
}

/// The reports of one node, by partition.
pub type SeatReports = BTreeMap<PartitionId, SeatReport>;

/// The nodes' latest reports.
pub trait Reports {
    /// Returns the recent reports of `node`, or for how many milliseconds it has been silent.
    fn of(&self, node: NodeId) -> Result<&SeatReports, u64>;
}

/// The next assignment of a partition, or the nodes that it waits for.
type Step = Result<Assignment, Vec<(NodeId, WaitReason)>>;

impl SeatReport {
    /// Creates the report of a node that has a seat in `assignment`, but runs no replica.
    pub fn without_replica(assignment: &Assignment, seat: &Seat) -> Self {
        let is_leaver =
            assignment.stage() == Stage::Switched && !assignment.set.contains(seat.node);
        Self {
            epoch: assignment.epoch,
            position: seat.position(),
            state: if is_leaver {
                SeatState::Empty
            } else {
                SeatState::NotServing
            },
            entries: 0,
        }
    }

    /// Includes the report of a second keyspace. The seat is as far as the slower of the two.
    pub(crate) fn include(&mut self, other: Option<&Self>) {
        use SeatState::{Copying, Empty, Leaving, NotServing, Serving};
        let other = other.filter(|o| (o.epoch, o.position) == (self.epoch, self.position));
        let Some(other) = other else {
            self.state = NotServing;
            return;
        };
        self.entries += other.entries;
        match (&mut self.state, &other.state) {
            (Serving, Serving) | (Leaving { .. } | Empty, Empty) => {}
            (Empty, Leaving { .. }) => self.state = other.state.clone(),
            (Leaving { handed_to }, Leaving { handed_to: theirs }) => {
                handed_to.retain(|node| theirs.contains(node));
            }
            (
                Copying {
                    copies,
                    is_complete,
                },
                Copying {
                    copies: theirs,
                    is_complete: is_theirs_complete,
                },
            ) => {
                copies.extend(theirs);
                *is_complete &= is_theirs_complete;
            }
            _ => self.state = NotServing,
        }
    }
}

/// One changing partition, and what its nodes report about it.
struct Progress<'a, R> {
    layout: &'a Layout,
    partition: PartitionId,
    assignment: &'a Assignment,
    reports: &'a R,
}

impl Layout {
    /// Returns the layout after every step that the reports allow, or `None` if they allow none.
    #[doc(hidden)]
    pub fn step(&self, reports: &impl Reports) -> Option<Self> {
        let steps = self.progress(reports);
        let steps = steps.filter_map(|progress| Some((progress.partition, progress.step().ok()?)));
        let mut steps: BTreeMap<PartitionId, Assignment> = steps.collect();
        if steps.is_empty() {
            return None;
        }
        let mut next = self.clone();
        next.version += 1;
        for (partition, assignment) in next.assignments_mut() {
            if let Some(step) = steps.remove(&partition) {
                *assignment = step;
            }
        }
        next.remove_vacated();
        Some(next)
    }

    /// Summarises the reports for an operator.
    #[doc(hidden)]
    pub fn status(&self, reports: &impl Reports) -> LayoutStatus {
        let count = |stage| {
            self.partitions
                .iter()
                .filter(|a| a.stage() == stage)
                .count() as u32
        };
        let mut waits = Vec::new();
        let mut changing = 0;
        let mut missing = 0;
        for progress in self.progress(reports) {
            let partition = progress.partition;
            let awaited = progress.step().err().into_iter().flatten();
            waits.extend(awaited.map(|(node, reason)| Wait {
                partition,
                node,
                reason,
            }));
            changing += 1;
            missing += 100 - progress.percent();
        }
        let affected = u64::from(self.affected).max(changing).max(1);
        LayoutStatus {
            version: self.version,
            is_changing: changing > 0,
            settled: count(Stage::Settled),
            copying: count(Stage::Copying),
            switched: count(Stage::Switched),
            percent: 100 - missing.div_ceil(affected) as u8,
            waits,
        }
    }

    fn progress<'a, R>(&'a self, reports: &'a R) -> impl Iterator<Item = Progress<'a, R>> {
        self.unsettled()
            .map(move |(partition, assignment)| Progress {
                layout: self,
                partition,
                assignment,
                reports,
            })
    }
}

impl<R: Reports> Progress<'_, R> {
    fn step(&self) -> Step {
        match &self.assignment.phase {
            Phase::Settled => Err(Vec::new()),
            Phase::Copying { next } => self.switch(next),
            Phase::Switched { .. } => self.settle(),
        }
    }

    /// Switches once every newcomer has its copy, and enough nodes of both replica sets report.
    fn switch(&self, next: &ReplicaSet) -> Step {
        let current = &self.assignment.set;
        let mut set = next.clone();
        let seals = current.quorums().sealing_among(self.live(current));
        let seals = self.attainable(current, seals);
        let mut waits = Vec::new();
        let mut ready = 0;
        for seat in &mut set.seats {
            match self.state(seat) {
                _ if current.contains(seat.node) => ready += usize::from(self.is_serving(seat)),
                // Without a live replica, nothing can complete the copy.
                Some(SeatState::Copying {
                    copies,
                    is_complete,
                }) if *is_complete || seals == 0 => {
                    seat.copies.clone_from(copies);
                    ready += 1;
                }
                _ => waits.extend(self.wait_for(seat, WaitReason::Copying)),
            }
        }
        let serving = current.seats.iter().filter(|s| self.is_serving(s)).count();
        let has_quorums =
            serving >= seals && ready >= self.attainable(next, next.quorums().settling());
        if serving < seals || (waits.is_empty() && !has_quorums) {
            waits.extend(self.not_serving());
        }
        if !has_quorums || !waits.is_empty() {
            return Err(waits);
        }
        Ok(Assignment {
            epoch: self.layout.version + 1,
            set,
            phase: Phase::Switched {
                former: current.clone(),
                seals: seals as u32,
            },
            session_epoch: self.assignment.session_epoch,
        })
    }

    /// Settles once a write quorum and a majority serve, and have the writes of every live leaver.
    fn settle(&self) -> Step {
        let set = &self.assignment.set;
        let needed = self.attainable(set, set.quorums().settling());
        let serving = set.seats.iter().filter(|seat| self.is_serving(seat));
        let serving: Vec<NodeId> = serving.map(|seat| seat.node).collect();
        let mut settled = Assignment {
            phase: Phase::Settled,
            ..self.assignment.clone()
        };
        let mut waits = Vec::new();
        if serving.len() < needed {
            waits.extend(self.not_serving());
        }
        for leaver in self.assignment.other_seats() {
            let holders = |nodes: &[NodeId]| serving.iter().filter(|n| nodes.contains(n)).count();
            match self.state(leaver) {
                Some(SeatState::Empty) => {}
                Some(SeatState::Leaving { handed_to }) if holders(handed_to) >= needed => {}
                _ if self.layout.is_dead(leaver.node) => settled.session_epoch = settled.epoch,
                _ => waits.extend(self.wait_for(leaver, WaitReason::HandingOver)),
            }
        }
        if waits.is_empty() && serving.len() >= needed {
            Ok(settled)
        } else {
            Err(waits)
        }
    }

    /// Estimates how much of this partition's change is done, from 0 to 99.
    fn percent(&self) -> u64 {
        if self.assignment.stage() != Stage::Copying {
            return COPY_PERCENT;
        }
        let entries = |seat| self.report(seat).map_or(0, |report| report.entries);
        let total = self.assignment.set.seats.iter().map(entries).max();
        let total = total.unwrap_or(0).max(1);
        let copied = self.assignment.other_seats().map(entries).min();
        copied.unwrap_or(0).min(total).saturating_mul(COPY_PERCENT) / total
    }

    /// Returns `needed`, or the number of live nodes in `set` if the operator has accepted loss.
    fn attainable(&self, set: &ReplicaSet, needed: usize) -> usize {
        if self.layout.accepts_loss {
            return needed.min(self.live(set));
        }
        needed
    }

    fn live(&self, set: &ReplicaSet) -> usize {
        let live = set.nodes().filter(|node| !self.layout.is_dead(*node));
        live.count()
    }

    /// Returns the report about `seat`, unless it is about another epoch or an earlier seat.
    fn report(&self, seat: &Seat) -> Option<&SeatReport> {
        let report = self.reports.of(seat.node).ok()?.get(&self.partition)?;
        let is_current =
            report.epoch == self.assignment.epoch && report.position == seat.position();
        is_current.then_some(report)
    }

    fn state(&self, seat: &Seat) -> Option<&SeatState> {
        self.report(seat).map(|report| &report.state)
    }

    fn is_serving(&self, seat: &Seat) -> bool {
        self.state(seat) == Some(&SeatState::Serving)
    }

    fn not_serving(&self) -> impl Iterator<Item = (NodeId, WaitReason)> {
        let seats = self.assignment.set.seats.iter();
        let idle = seats.filter(|seat| !self.is_serving(seat));
        idle.filter_map(|seat| self.wait_for(seat, WaitReason::NotServing))
    }

    /// Returns why the partition waits for `seat`. Nothing waits for a dead node.
    fn wait_for(&self, seat: &Seat, reason: WaitReason) -> Option<(NodeId, WaitReason)> {
        let silence = self.reports.of(seat.node).err();
        let reason = silence.map_or(reason, |for_ms| WaitReason::Silent { for_ms });
        (!self.layout.is_dead(seat.node)).then_some((seat.node, reason))
    }
}
