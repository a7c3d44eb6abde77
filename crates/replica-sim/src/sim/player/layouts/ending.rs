//! The end of a run with layout changes: the changes finish, and leave nothing behind.

use bytes::Bytes;
use crdt::causal::{Cell as _, Knows as _};
use std::collections::BTreeSet;

use super::Player;
use crate::sim::Feature;
use crate::sim::oracle::Simulated;
use crate::sim::schedule::{Edit, Step};
use replica_proto::api::{NodeId, PartitionId, RequestError};
use replica_proto::internal::position_of;
use replica_proto::layout::{ApplyError, COPY_BYTES_PER_SECOND, Layout};
use replica_proto::protocol::{Partition, State};
use replica_proto::storage::{Storage as _, Table};

/// How long a restarted node waits for confirmation once the operator has given up on a peer.
const PATIENCE_MS: u64 = 1_000;

/// The sync intervals within which the replicas find a layout that its proposer did not announce.
const LATE_INTERVALS: u64 = 8;

impl<P: Simulated> Player<P> {
    /// Acts as an operator after the faults: starts the machines that plans have added, declares
    /// the destroyed members dead, speeds up a slow copy, and waits until all nodes have one settled layout.
    pub(in crate::sim::player) fn finish_changes(&mut self) -> bool {
        let end_ms = self.simulation.now_ms() + self.schedule.settle_ms;
        let impatient_ms = self.simulation.now_ms() + 10 * PATIENCE_MS;
        let pause_ms = self.simulation.config().sync_interval_ms;
        while let Some(layout) = self.simulation.layout().cloned() {
            for node in layout.member_ids() {
                self.simulation.boot(node);
            }
            let gone: Vec<_> = layout
                .member_ids()
                .filter(|n| self.simulation.is_destroyed(*n) || layout.is_dead(*n))
                .collect();
            if gone.is_empty() && self.simulation.is_layout_settled() && !self.changes_late() {
                break;
            }
            if self.simulation.now_ms() >= end_ms {
                self.report_stalled(&layout);
                return false;
            }
            let is_open = self.operators.applied.values().any(|a| a.result.is_none());
            // A node that died after a switch keeps its new seats until another plan moves them.
            let needs_plan = |node: &NodeId| !layout.is_dead(*node) || !layout.is_changing();
            if !is_open && gone.iter().any(needs_plan) {
                self.declare_dead(&layout, &gone);
            } else if !is_open && self.simulation.now_ms() >= impatient_ms {
                self.submit_any(&layout, &[vec![Edit::CopyRate(COPY_BYTES_PER_SECOND)]]);
            }
            self.simulation.run_for(pause_ms);
            if !gone.is_empty() && self.simulation.now_ms() >= impatient_ms {
                self.stop_waiting_for_the_dead(&layout);
            }
            self.follow_layout();
            self.workload.poll(&mut self.simulation);
        }
        true
    }

    /// Waits for the plans of unknown outcome, and returns whether one has taken effect after all.
    fn changes_late(&mut self) -> bool {
        self.follow_layout();
        let config = &self.schedule.node;
        let before = self.simulation.layout().cloned();
        let in_flight_ms = self.schedule.network.longest_ms() + config.request_timeout_ms;
        let limit_ms = in_flight_ms + LATE_INTERVALS * config.sync_interval_ms;
        let has_changed = |player: &Self| player.simulation.layout() != before.as_ref();
        self.pending().next().is_some() && self.run_until(limit_ms, has_changed)
    }

    /// Declares nodes dead. Adds new nodes if too few are left, and cancels a change that would
    /// wait for a node that was declared dead.
    fn declare_dead(&mut self, layout: &Layout, gone: &[NodeId]) {
        let dead: Vec<Edit> = gone.iter().map(|node| Edit::Dead(*node)).collect();
        let new = (self.simulation.unused_id().0..).map(|id| Edit::Add(NodeId(id)));
        let replaced = dead.iter().copied().chain(new.take(gone.len())).collect();
        self.submit_any(layout, &[dead, replaced, vec![Edit::Cancel]]);
    }

    /// Applies the first of `choices` that the planner accepts.
    fn submit_any(&mut self, layout: &Layout, choices: &[Vec<Edit>]) {
        let Some(node) = layout
            .member_ids()
            .find(|node| self.simulation.is_current(*node))
        else {
            return;
        };
        if let Some(proposal) = choices.iter().find_map(|edits| self.propose(node, edits)) {
            self.submit(node, proposal);
        }
    }

    /// Restarts the rejoining nodes with a finite patience. They would wait for a dead peer for ever.
    fn stop_waiting_for_the_dead(&mut self, layout: &Layout) {
        self.simulation.limit_patience(PATIENCE_MS);
        for node in self.simulation.node_ids() {
            let states = self.simulation.states_of(node, layout);
            let patience_ms = self
                .simulation
                .node(node)
                .map(|n| n.config().restart_patience_ms);
            if states.contains(&Some(State::Returning)) && patience_ms > Some(PATIENCE_MS) {
                self.simulation.fail(node);
                self.simulation.restart(node);
            }
        }
    }

    fn report_stalled(&mut self, layout: &Layout) {
        let mut text = format!("the layout change never ends: {layout:?}");
        for id in self.simulation.node_ids() {
            let now = self.simulation.now_of(id);
            let status = self.simulation.node(id).and_then(|n| n.layout_status(now));
            let states = self.simulation.states_of(id, layout);
            text += &format!("\n    {id}: {states:?}, {status:?}");
        }
        self.violation(&text);
    }

    /// Checks a converged cluster for writes that changes have lost and state that they have left.
    pub(in crate::sim::player) fn check_changes(&mut self) {
        let Some(layout) = self.simulation.layout().cloned() else {
            return;
        };
        self.run_until(self.schedule.settle_ms, |p| p.leftover(&layout).is_none());
        self.follow_layout();
        let mut found = Vec::from_iter(self.leftover(&layout));
        if !self.simulation.has_lost_data() {
            // Expiry issues writes of its own, and one of them may be in flight.
            self.run_until(self.schedule.settle_ms, |p| p.lost_write(&layout).is_none());
            found.extend(self.lost_write(&layout));
        }
        found.extend(self.wrong_results());
        found.iter().for_each(|what| self.violation(what));
    }

    /// Describes the requests that have failed, for a run without faults.
    pub(in crate::sim::player) fn failures(&self) -> Vec<String> {
        let is_atomic = matches!(
            self.schedule.feature,
            Some(Feature::Atomic | Feature::Expiry)
        );
        let errors = self.simulation.errors().iter();
        let errors = errors.filter(|(_, error)| match error {
            RequestError::Preempted => !is_atomic,
            RequestError::TimestampBelowHorizon { .. } => false,
            // A node that has sent a sloppy write to two replicas reports that rejection in this way.
            RequestError::OutcomeUnknown { denied: 0, .. } => self.horizon == 0,
            _ => true,
        });
        errors
            .map(|(node, error)| format!("{node} fails a request without faults: {error}"))
            .collect()
    }

    /// Returns the keys that were written only to make copies longer.
    pub(in crate::sim::player) fn filler_keys(&self) -> BTreeSet<Bytes> {
        let keys = self
            .schedule
            .steps
            .iter()
            .filter_map(|(_, step)| match step {
                Step::Write { key, .. } if key.starts_with(b"f") => Some(key.clone()),
                _ => None,
            });
        keys.collect()
    }

    /// Describes data without a seat, an open writer of an ended seat, or a tombstone.
    fn leftover(&self, layout: &Layout) -> Option<String> {
        let nodes = || self.simulation.node_ids();
        layout.assignments().find_map(|(partition, assignment)| {
            let mut unseated = nodes().filter(|node| !assignment.set.contains(*node));
            if let Some(node) = unseated.find(|node| self.has_rows(*node, partition)) {
                return Some(format!(
                    "{node} has no seat in {partition}, but has its data"
                ));
            }
            let replicas: Vec<_> = nodes()
                .filter_map(|n| self.partition(n, partition))
                .collect();
            let is_seated = |id| assignment.seats().any(|s| s.position() == position_of(id));
            replicas.iter().find_map(|own| {
                let node = own.config().node;
                let replica = own.replica();
                let mut writers = replica.knowledge().base().ranges().map(|r| r.replica);
                if let Some(id) =
                    writers.find(|id| !is_seated(*id) && !replica.closed().contains(*id))
                {
                    return Some(format!("{node} has not closed {id} in {partition}"));
                }
                let key = purgeable(own, &replicas)?;
                Some(format!("{node} keeps a tombstone: {:?}", own.explain(key)))
            })
        })
    }

    fn has_rows(&self, node: NodeId, partition: PartitionId) -> bool {
        // Every node stores its copy of the layout under the ID of the layout's partition.
        let is_checked = |table: &Table| partition != PartitionId::LAYOUT || *table != Table::Meta;
        let mut rows = 0;
        if let Some(storage) = self.simulation.storage(node, partition) {
            for table in Table::ALL.into_iter().filter(is_checked) {
                let counted = storage.scan(table, &mut |_, _| {
                    rows += 1;
                    Ok(())
                });
                counted.expect("memory is readable");
            }
        }
        rows > 0 || self.simulation.state_of(node, partition).is_some()
    }

    /// Describes a write, at any level and acknowledged or not, that a replica has not seen.
    fn lost_write(&self, layout: &Layout) -> Option<String> {
        self.simulation.mints.all().find_map(|(partition, dot)| {
            let lacks = |node: &NodeId| {
                let replica = self.partition(*node, partition).map(Partition::replica);
                replica.is_none_or(|replica| {
                    let lost = replica.closed().lost_of(&std::iter::once(dot).collect());
                    !replica.knowledge().base().knows(dot) || !lost.is_empty()
                })
            };
            let node = layout.owners(partition).into_iter().find(lacks)?;
            Some(format!(
                "{node} lacks {dot} of {partition}, but no data was lost"
            ))
        })
    }

    /// Describes the plans whose result contradicts the layouts that the nodes have adopted.
    fn wrong_results(&self) -> Vec<String> {
        let all = || self.operators.applied.values();
        let wrong = all().filter(|applied| {
            let plan = &applied.proposal.plan;
            let dead = &applied.proposal.dead;
            let is_adopted = |version| {
                let adopted = self.simulation.layout_at(version);
                adopted.is_some_and(|adopted| **adopted == *plan.layout())
            };
            match &applied.result {
                Some(Ok(version)) if plan.change().is_amendment() => {
                    let adopted = self.simulation.layout_at(*version);
                    let is_gone = |l: &Layout, node| l.is_dead(node) || l.member(node).is_none();
                    adopted.is_none_or(|l| !dead.iter().all(|node| is_gone(l, *node)))
                }
                Some(Ok(version)) => !is_adopted(*version),
                Some(Err(ApplyError::OutcomeUnknown { .. })) => false,
                Some(Err(_)) => {
                    let mut twins = all().filter(|other| other.proposal.plan == *plan);
                    is_adopted(plan.layout().version()) && twins.all(|twin| twin.last_version == 0)
                }
                None => true,
            }
        });
        let describe = |a: &super::Applied| format!("{:?} is wrong for {:?}", a.result, a.proposal);
        wrong.map(describe).collect()
    }
}

/// Returns the key of a tombstone that the clocks of all `replicas` have passed.
fn purgeable<'a, P: Simulated>(
    own: &'a Partition<P>,
    replicas: &[&Partition<P>],
) -> Option<&'a Bytes> {
    let mut entries = own.replica().map().entries();
    let found = entries.find(|(key, cell)| {
        let has_passed = |replica: &&Partition<P>| {
            let report = replica.explain(key).tombstone;
            report.is_none_or(|report| report.own_clock.is_none() && !report.no_horizon)
        };
        cell.tombstone().is_some() && replicas.iter().all(has_passed)
    });
    found.map(|(key, _)| key)
}
