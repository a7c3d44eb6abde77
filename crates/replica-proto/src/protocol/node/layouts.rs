//! Starting, changing and dropping partitions as the layout says.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::copy_pace::CopyPace;
use super::starting::of_partition;
use super::{Node, NodeMessage, NodeOutput};
use crate::api::{NodeId, PartitionId, Policy, RequestId};
use crate::layout::steps::{SeatReport, SeatReports};
use crate::layout::{ApplyError, Layout, LayoutStatus, Plan, Quorums};
use crate::protocol::layout_agent::{Known, LayoutAgent};
use crate::protocol::{Now, Output, Partition, State};
use crate::storage::WriteBatch;

/// The state of a node whose layout can change.
#[derive(Debug)]
pub(super) struct Layouts {
    /// The layout that the partitions follow.
    pub(super) known: Known,
    /// `None` in a second keyspace, which gets the layout from its leader.
    pub(super) agent: Option<LayoutAgent>,
    /// The changes that remove the rows of the partitions that the node has given up.
    pub(super) removals: BTreeMap<PartitionId, WriteBatch>,
    /// The partitions whose storage has failed. The node takes no new seat in them.
    pub(super) failed: BTreeSet<PartitionId>,
    pub(super) pace: CopyPace,
    /// Whether a second keyspace has to be heard before this node reports.
    is_leading: bool,
    has_skipped_report: bool,
    random: u64,
}

impl Layouts {
    pub(super) fn new(known: Known, agent: Option<LayoutAgent>, random: u64) -> Self {
        Self {
            known,
            agent,
            removals: BTreeMap::new(),
            failed: BTreeSet::new(),
            pace: CopyPace::default(),
            is_leading: false,
            has_skipped_report: false,
            random,
        }
    }
}

impl<P: Policy> Node<P> {
    /// Passes this node's layout to `follower`, another `Node` on the same machine that stores a
    /// separate set of keys and was started with [`open_following`](Self::open_following).
    ///
    /// During a layout change, the progress that this node reports to the other nodes then includes
    /// the progress of `follower`. Takes constant time if no layout change is running.
    pub fn lead<Q: Policy>(&mut self, follower: &mut Node<Q>, now: Now) {
        if self.is_report_due(now) {
            let mut seats = self.seat_reports();
            let theirs = follower.seat_reports();
            for (partition, seat) in &mut seats {
                seat.include(theirs.get(partition));
            }
            self.with_agent(now, |agent| agent.report(seats, now));
        }
        let (Some(own), Some(theirs)) = (&mut self.layouts, &mut follower.layouts) else {
            return;
        };
        own.is_leading = true;
        if theirs.known.is_same(&own.known) {
            own.pace.share(&mut theirs.pace);
        } else {
            theirs.known = own.known.clone();
            follower.follow_layout(false, now);
        }
    }

    /// Returns the latest layout that this node knows, or `None` if its layout cannot change. That
    /// is the case in gossip mode, and for a node that was started with neither
    /// [`open`](Self::open) nor [`open_following`](Self::open_following).
    pub fn layout(&self) -> Option<&Arc<Layout>> {
        self.layouts.as_ref().map(|layouts| &layouts.known.layout)
    }

    /// Returns the progress of the running layout change, or `None` if this node does not manage
    /// the layout. Only a node that was started with [`open`](Self::open), and is not in gossip
    /// mode, manages it.
    pub fn layout_status(&self, now: Now) -> Option<LayoutStatus> {
        self.agent().map(|agent| agent.status(now))
    }

    /// Returns the current replicas of `partition`, most preferred first.
    pub fn owners(&self, partition: PartitionId) -> Vec<NodeId> {
        let Some(layout) = self.layout() else {
            return self.placement.owners(partition);
        };
        // After a crash, a partition may know a later assignment than the node's layout has.
        let own = self.partitions.get(&partition);
        let assigned = own.and_then(Partition::assigned_owners);
        assigned.unwrap_or_else(|| layout.owners(partition))
    }

    /// Returns the current replication factor and quorums of `partition`.
    pub fn quorums(&self, partition: PartitionId) -> Quorums {
        let assigned = self.layout().and_then(|l| l.quorums_of(partition));
        assigned.unwrap_or_else(|| Quorums::of(&self.config))
    }

    /// Replaces [`Config::max_cell_bytes`](crate::api::Config::max_cell_bytes) in all partitions.
    ///
    /// One message must be able to carry a key's merged state, which can reach `bytes` times the
    /// replication factor. If the driver's messages have a fixed size limit, the driver must
    /// therefore lower `bytes` when the replication factor grows.
    pub fn set_max_cell_bytes(&mut self, bytes: usize) {
        self.config.max_cell_bytes = bytes;
        for partition in self.partitions.values_mut() {
            partition.set_max_cell_bytes(bytes);
        }
    }

    /// Asks the cluster to agree on `plan`. [`take_applied`](Self::take_applied) returns the result
    /// with the same `id`, within the request timeout.
    pub fn handle_plan(&mut self, id: RequestId, plan: Plan, now: Now) {
        match self.agent() {
            Some(_) => self.with_agent(now, |agent| agent.handle_plan(id, plan, now)),
            None => self.unmanaged_plans.push(id),
        }
    }

    /// Takes the results of [`handle_plan`](Self::handle_plan): the layout version that the nodes
    /// have agreed on, or the reason why they have not agreed.
    ///
    /// Agreement only starts the layout change, which is still running when the result arrives.
    ///
    /// A driver reports a result once the changes from [`take_batches`](Self::take_batches) are
    /// durable.
    pub fn take_applied(&mut self) -> Vec<(RequestId, Result<u32, ApplyError>)> {
        let refused = self.unmanaged_plans.drain(..);
        let mut results: Vec<_> = refused.map(|id| (id, Err(ApplyError::Fixed))).collect();
        if let Some(agent) = self.agent_mut() {
            results.extend(agent.take_applied());
        }
        results
    }

    /// Iterates over the [partitions](Self::partitions) that this node replicates, and those that
    /// it copies or leaves in a layout change.
    pub fn all_partitions(&self) -> impl Iterator<Item = (PartitionId, &Partition<P>)> {
        self.partitions.iter().map(|(id, held)| (*id, held))
    }

    /// Returns this node's replica of the layout key.
    #[cfg(feature = "sim")]
    #[doc(hidden)]
    pub fn layout_partition(&self) -> Option<&Partition<impl Policy>> {
        self.agent()?.partition()
    }

    pub(super) fn agent(&self) -> Option<&LayoutAgent> {
        self.layouts.as_ref()?.agent.as_ref()
    }

    pub(super) fn agent_mut(&mut self) -> Option<&mut LayoutAgent> {
        self.layouts.as_mut()?.agent.as_mut()
    }

    /// Passes an input to the agent, and follows the layout that the agent knows afterwards.
    pub(super) fn with_agent(&mut self, now: Now, input: impl FnOnce(&mut LayoutAgent)) {
        let Some(layouts) = self.layouts.as_deref_mut() else {
            return;
        };
        let Some(agent) = &mut layouts.agent else {
            return;
        };
        input(agent);
        let sent = agent.take_outputs().into_iter();
        self.outputs
            .extend(sent.map(|(to, message)| NodeOutput::Send {
                to,
                message: NodeMessage::Layout(Box::new(message)),
            }));
        if !layouts.known.is_same(agent.known()) {
            layouts.known = agent.known().clone();
            self.follow_layout(false, now);
        }
    }

    /// Runs the timers of the agent and of the copies.
    pub(super) fn handle_layout_timeout(&mut self, now: Now) {
        if now.has_reached(self.agent().and_then(LayoutAgent::deadline)) {
            self.with_agent(now, |agent| agent.handle_timeout(now));
        }
        let is_report_due = self.is_report_due(now);
        let Some(layouts) = &mut self.layouts else {
            return;
        };
        // The driver has had a chance to call `lead` once the first report has been skipped.
        let reports = is_report_due
            && std::mem::replace(&mut layouts.has_skipped_report, true)
            && !layouts.is_leading;
        if now.has_reached(layouts.pace.due_ms()) {
            // Partitions are copied one after the other, so that each can switch early.
            let is_requested = self.partitions.values_mut().any(|p| p.request_chunk(now));
            layouts.pace.note_check(is_requested, &self.config, now);
        }
        if reports {
            let seats = self.seat_reports();
            self.with_agent(now, |agent| agent.report(seats, now));
        }
    }

    /// Makes every partition follow the layout. `is_new` says that the cluster has never held data.
    pub(super) fn follow_layout(&mut self, is_new: bool, now: Now) {
        // The pending messages belong to the epochs in which they were produced.
        let mut outputs = Vec::new();
        self.take_full_outputs(&mut outputs);
        self.outputs = outputs;
        let Some(known) = self.layouts.as_ref().map(|layouts| layouts.known.clone()) else {
            return;
        };
        for id in self.placement.partitions() {
            let was_owner = self.partition(id).is_some();
            self.follow_in(id, &known, is_new, now);
            if self.partition(id).is_some() != was_owner && known.layout.version() > 0 {
                self.waiting.note_new_role(id, &self.config, now);
            }
        }
        let is_copying = self
            .partitions
            .values()
            .any(|p| p.state() == State::Copying);
        if let Some(layouts) = &mut self.layouts {
            layouts
                .pace
                .follow(is_copying, known.layout.copy_bytes_per_second(), now);
        }
        if known.layout.version() > 0 {
            self.stand_in.follow(&known.layout);
            self.forwards.follow(self.config.node, &known.layout);
        }
        self.release_waiting(now);
    }

    fn follow_in(&mut self, id: PartitionId, known: &Known, is_new: bool, now: Now) {
        let placing = known.placing(id, self.forwards.unreachable());
        let (Some(layouts), Some(placing)) = (&mut self.layouts, placing) else {
            return;
        };
        if self
            .partitions
            .get_mut(&id)
            .is_some_and(|p| p.follow(placing, now))
        {
            return;
        }
        let given_up = self.partitions.remove(&id).map(Partition::give_up_seat);
        let mut replies = Vec::new();
        if let Some(ready) = given_up {
            let removal = WriteBatch::chain(layouts.removals.remove(&id), ready.persist);
            layouts.removals.extend(removal.map(|batch| (id, batch)));
            replies = ready.outputs;
        }
        if placing.assignment.seat_of(self.config.node).is_some() && !layouts.failed.contains(&id) {
            let random = layouts.random ^ u64::from(placing.version).rotate_left(32);
            let (config, random) = of_partition(&self.config, id, random);
            if let Some(mut partition) = Partition::take_seat(config, placing, is_new, random, now)
            {
                partition.watch_changes(self.is_watched);
                partition.hedge_reads(self.is_hedging);
                if self.is_encoded {
                    partition.require_encoding();
                }
                self.partitions.insert(id, partition);
            }
        }
        for reply in replies {
            if let Output::Reply { request, result } = reply
                && let Some(origin) = self.end_request(request, result.is_ok())
            {
                self.reply_to(origin, result);
            }
        }
    }

    fn is_report_due(&self, now: Now) -> bool {
        now.has_reached(self.agent().and_then(LayoutAgent::report_due_ms))
    }

    /// Returns the state of this node's seats in the partitions that are changing.
    fn seat_reports(&self) -> SeatReports {
        let assignments = self.layout().into_iter().flat_map(|l| l.assignments());
        let changing = assignments.filter(|(id, a)| *id != PartitionId::LAYOUT && !a.is_settled());
        let reports = changing.filter_map(|(id, assignment)| {
            let seat = assignment.seat_of(self.config.node)?;
            let report = self.partitions.get(&id).map(Partition::seat_report);
            Some((
                id,
                report.unwrap_or_else(|| SeatReport::without_replica(assignment, seat)),
            ))
        });
        reports.collect()
    }
}
