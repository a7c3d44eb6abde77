//! The operators of a cluster whose layout changes, and the faults that such a cluster tolerates.
//!
//! A data loss or a plan is skipped unless every current, next and former replica set keeps one
//! replica of each write quorum, and the sources of a recovery. During a change, each set must also
//! keep `max(W, K - W + 1)` replicas. In a shipped run, a majority can stand in for `W` if the
//! other replicas are destroyed, and the change declares them dead. The layout's own partition and
//! undecided plans count too.
//!
//! Only members are replaced by another machine. At layout 0, a failed commit of the layout also
//! fails the other batches of that input.

mod ending;

use std::collections::{BTreeMap, BTreeSet};

use super::Player;
use crate::sim::oracle::Simulated;
use crate::sim::schedule::{Edit, Step};
use replica_proto::api::{NodeId, PartitionId, RequestId};
use replica_proto::layout::{ApplyError, Plan, Quorums};
use replica_proto::protocol::State;

/// The plans of a run, and the replicas that lack data.
#[derive(Debug, Default)]
pub(super) struct Operators {
    plans: BTreeMap<u32, Proposal>,
    applied: BTreeMap<RequestId, Applied>,
    /// The seats whose node has lost data, and has not served since.
    lost: BTreeSet<(NodeId, PartitionId)>,
}

#[derive(Debug, Clone)]
struct Proposal {
    plan: Plan,
    dead: Vec<NodeId>,
}

#[derive(Debug)]
struct Applied {
    proposal: Proposal,
    result: Option<Result<u32, ApplyError>>,
    /// The highest version that the plan can become.
    last_version: u32,
}

impl<P: Simulated> Player<P> {
    pub(super) fn operate(&mut self, step: &Step) {
        match step {
            Step::Boot(node) => self.simulation.boot(*node),
            Step::Destroy(node) if self.may_destroy(*node) => self.destroy(*node),
            Step::Plan { node, edits, name } => {
                if let Some(proposal) = self.propose(*node, edits) {
                    self.operators.plans.insert(*name, proposal);
                }
            }
            Step::Apply { node, name } => {
                if let Some(proposal) = self.operators.plans.get(name).cloned()
                    && self.tolerates(Some(&proposal), None)
                {
                    self.submit(*node, proposal);
                }
            }
            Step::FailAdoption { node, committed } if self.simulation.config().durable => {
                self.simulation.fail_next_adoption(*node, *committed);
            }
            Step::AwaitLayout { ms } => self.simulation.await_layout(*ms),
            _ => {}
        }
    }

    /// Returns the number of plans so far. They are numbered from one.
    pub(in crate::sim) fn plans(&self) -> u32 {
        self.operators.plans.keys().last().copied().unwrap_or(0)
    }

    /// Returns whether `node` can plan these edits, and the cluster would tolerate the plan.
    pub(in crate::sim) fn may_plan(&self, node: NodeId, edits: &[Edit]) -> bool {
        let proposal = self.propose(node, edits);
        proposal.is_some_and(|proposal| self.tolerates(Some(&proposal), None))
    }

    fn propose(&self, node: NodeId, edits: &[Edit]) -> Option<Proposal> {
        let layout = self.simulation.node(node)?.layout()?;
        Some(Proposal {
            plan: layout.plan(&Edit::change(edits)).ok()?,
            dead: edits.iter().filter_map(Edit::dead).collect(),
        })
    }

    fn submit(&mut self, node: NodeId, proposal: Proposal) {
        let Some(id) = self.simulation.apply_plan(node, proposal.plan.clone()) else {
            return;
        };
        if !proposal.dead.is_empty() {
            self.simulation.note_loss();
        }
        let last_version = if proposal.plan.change().is_amendment() {
            u32::MAX
        } else {
            proposal.plan.layout().version()
        };
        let applied = Applied {
            proposal,
            result: None,
            last_version,
        };
        self.operators.applied.insert(id, applied);
    }

    /// Returns whether `node` is no member, or the cluster can remove it after its death.
    fn may_destroy(&self, node: NodeId) -> bool {
        let Some(layout) = self.simulation.layout() else {
            return false;
        };
        let is_known = layout.member(node).is_some() || layout.removed().any(|n| n == node);
        let mut others = self.simulation.node_ids().filter(|other| *other != node);
        let has_heir = others.any(|other| self.simulation.is_current(other));
        // Only a restart ends an endless wait for a dead peer, and without a disk it loses the data.
        let config = self.simulation.config();
        let is_rejoining = |other| {
            self.simulation
                .states_of(other, layout)
                .contains(&Some(State::Returning))
        };
        let strands_a_node = !config.durable
            && config.restart_patience_ms == u64::MAX
            && self.simulation.node_ids().any(is_rejoining);
        is_known && has_heir && !strands_a_node && self.tolerates(None, Some((node, Loss::Machine)))
    }

    /// Returns whether the cluster tolerates that `node` loses its data.
    pub(super) fn tolerates_loss(&self, node: NodeId) -> bool {
        self.tolerates(None, Some((node, Loss::Data)))
    }

    fn destroy(&mut self, node: NodeId) {
        if self
            .simulation
            .layout()
            .is_some_and(|l| l.member(node).is_some())
        {
            self.simulation.note_loss();
            self.course.layouts.members_destroyed += 1;
        }
        self.down.retain(|down| down.node != node);
        self.images.remove(&node);
        self.rolled_back.retain(|(older, ..)| *older != node);
        self.simulation.destroy(node);
    }

    /// Records that `node` may have lost data in any partition.
    pub(super) fn note_loss(&mut self, node: NodeId) {
        if let Some(layout) = self.simulation.layout() {
            for (partition, _) in layout.assignments() {
                self.operators.lost.insert((node, partition));
            }
            self.course.layouts.losses_during_changes += u64::from(layout.is_changing());
        }
        self.simulation.note_loss();
    }

    /// Returns whether `node` lacks data in any partition.
    pub(super) fn has_lost_data(&self, node: NodeId) -> bool {
        self.operators.lost.iter().any(|(lost, _)| *lost == node)
    }

    /// Takes the results of plans, and updates which replicas lack data.
    pub(super) fn follow_layout(&mut self) {
        let Some(layout) = self.simulation.layout().cloned() else {
            return;
        };
        for (id, result) in self.simulation.take_applied() {
            let Some(applied) = self.operators.applied.get_mut(&id) else {
                continue;
            };
            let counts = &mut self.course.layouts;
            let (count, last_version) = match result {
                Ok(version) => (&mut counts.plans_agreed, version),
                Err(ApplyError::OutcomeUnknown { .. }) => {
                    (&mut counts.plans_unknown, layout.version() + 1)
                }
                Err(_) => (&mut counts.plans_refused, 0),
            };
            *count += 1;
            applied.last_version = applied.last_version.min(last_version);
            applied.result = Some(result);
        }
        for node in self.simulation.node_ids() {
            let is_current = self.simulation.is_current(node);
            for (partition, assignment) in layout.assignments() {
                let state = self.simulation.state_of(node, partition);
                if state == Some(State::Recovering) {
                    self.operators.lost.insert((node, partition));
                } else if is_current
                    && (state == Some(State::Up) || assignment.seat_of(node).is_none())
                {
                    self.operators.lost.remove(&(node, partition));
                }
            }
        }
    }

    /// Iterates over the plans that may still take effect.
    fn pending(&self) -> impl Iterator<Item = &Proposal> {
        let latest = self.simulation.layout().map_or(0, |l| l.version());
        let pending = self.operators.applied.values();
        let pending = pending.filter(move |applied| applied.last_version > latest);
        pending.map(|applied| &applied.proposal)
    }

    /// Returns whether no change runs, and no plan may still start one.
    pub(super) fn is_layout_at_rest(&self) -> bool {
        self.simulation.is_layout_settled() && self.pending().next().is_none()
    }

    /// Returns whether every replica set keeps enough replicas with data after one more plan or
    /// one more loss. The sets are the current, former and next ones of all partitions, including
    /// the layout's own, and those of the plans that may still take effect.
    fn tolerates(&self, plan: Option<&Proposal>, loss: Option<(NodeId, Loss)>) -> bool {
        let Some(latest) = self.simulation.layout() else {
            return false;
        };
        let may_take_effect = |proposal: &&Proposal| {
            let plan = &proposal.plan;
            plan.change().is_amendment() || plan.planned_from() >= latest.version()
        };
        let pending: Vec<_> = self.pending().chain(plan.filter(may_take_effect)).collect();
        let is_gone =
            |node| self.simulation.is_destroyed(node) || loss == Some((node, Loss::Machine));
        let is_dead = |node| {
            is_gone(node)
                || latest.is_dead(node)
                || pending.iter().any(|proposal| proposal.dead.contains(&node))
        };
        let is_lost = |node, partition| {
            is_dead(node)
                || loss == Some((node, Loss::Data))
                || self.operators.lost.contains(&(node, partition))
                || self.simulation.is_about_to_tear(node)
        };
        let will_change = !pending.is_empty() || latest.member_ids().any(is_dead);
        let planned = pending.iter().map(|proposal| proposal.plan.layout());
        let layouts = planned.chain([&**latest]);
        let is_changing = will_change || latest.is_changing();
        let mut assignments = layouts.flat_map(|it| it.assignments().map(move |a| (it, a)));
        assignments.all(|(layout, (partition, a))| {
            a.other_set().into_iter().chain([&a.set]).all(|set| {
                let lost = || set.nodes().filter(|node| is_lost(*node, partition));
                let is_written_off = |node| {
                    let is_replaced = layout.is_dead(node) && !a.target().contains(node);
                    is_gone(node) && (a.is_settled() || is_replaced)
                };
                let live = set.seats.len() - lost().count();
                let can_seal = live
                    >= set
                        .quorums()
                        .sealing_among(live)
                        .max(set.seats.len() / 2 + 1);
                lost().count() <= tolerated(set.quorums(), is_changing)
                    || (self.schedule.shipped && can_seal && lost().all(is_written_off))
            })
        })
    }
}

/// What a node loses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Loss {
    /// The node loses its data, and recovers it from other replicas.
    Data,
    /// The node is gone for good.
    Machine,
}

/// Returns how many replicas may lack their data at once.
///
/// A write quorum must keep one copy, and a recovery needs its sources. A change also needs the
/// replicas that seal the old epoch, and those that serve the new one.
fn tolerated(quorums: Quorums, is_changing: bool) -> usize {
    let needed = if is_changing {
        quorums.sealing().max(quorums.settling())
    } else {
        quorums.config().sources_needed()
    };
    (quorums.replication_factor as usize - needed).min(quorums.write as usize - 1)
}
