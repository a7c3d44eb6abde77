//! Changing the nodes, the replication factor and the quorums of the cluster.
//!
//! The cluster keeps one layout for all its nodes, so they need not agree on it. The background
//! thread collects their progress and takes the steps of a change.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use super::engine::{Engine, Work};
use super::machine::Machine;
use super::shard::{Shard, lock};
use super::topology::Topology;
use super::{Cluster, WaitTimeout};
use crate::driver::threading::Ordering;
use replica_proto::api::{NodeId, PartitionId, Policy};
use replica_proto::internal::{
    Assignment, Known, Reports, Seat, SeatReport, SeatReports, SeatState,
};
use replica_proto::layout::{ApplyError, Change, Layout, LayoutStatus, Plan, PlanError, Stage};
use replica_proto::protocol::{Partition, State};

impl<P: Policy> Cluster<P> {
    /// Returns the current nodes, and the replicas and quorums of each partition.
    pub fn layout(&self) -> Arc<Layout> {
        self.inner.engine.layout()
    }

    /// Checks `change` against the current layout, and returns its costs and risks. Changes
    /// nothing. See [`Layout::plan`].
    ///
    /// # Errors
    /// Fails if the change is impossible or unsafe.
    pub fn plan(&self, change: &Change) -> Result<Plan, PlanError> {
        self.layout().plan(change)
    }

    /// Starts the change that `plan` describes, and returns the version of the new layout.
    ///
    /// The nodes that the plan adds start at once, and forward requests until they have their data.
    /// The change continues in the background while the cluster serves.
    ///
    /// ```
    /// use replica::layout::Change;
    /// use replica::{Cluster, Command, Level, NodeId, Request};
    /// use std::time::Duration;
    ///
    /// let cluster = Cluster::new(1)?;
    /// let put = Command::put("k".into(), "v".into());
    /// cluster.node(NodeId(1)).execute(Request::new(put, Level::Quorum))?;
    ///
    /// let plan = cluster.plan(&Change::new().add(2).add(3).replication_factor(3))?;
    /// cluster.apply(&plan)?;
    /// cluster.wait_for_layout(Duration::from_secs(30))?;
    ///
    /// cluster.fail(NodeId(1));
    /// let get = Request::new(Command::get("k".into()), Level::Quorum);
    /// assert_eq!(cluster.node(NodeId(3)).execute(get)?.value(), Some(&"v".into()));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// All nodes learn a new layout at once, whatever the network faults. Network faults do delay
    /// the copying of data and the switch to the new replicas.
    ///
    /// # Errors
    /// Fails if the layout has changed since the plan was made, if the plan was made for another
    /// cluster, or if the cluster is in gossip mode. Nothing is changed then.
    #[doc(alias = "add node", alias = "remove node", alias = "resize")]
    pub fn apply(&self, plan: &Plan) -> Result<u32, ApplyError> {
        self.inner.engine.apply(plan)
    }

    /// Returns the progress of the running layout change, and the nodes that the change waits for.
    pub fn layout_status(&self) -> LayoutStatus {
        let engine = &self.inner.engine;
        let topology = lock(&engine.topology);
        let layout = engine.layout();
        layout.status(&engine.reports(&topology, &layout))
    }

    /// Blocks until no layout change is running. Unlike
    /// [`wait_until_settled`](Self::wait_until_settled), this does not wait for writes to stop.
    ///
    /// # Errors
    /// Fails if a change is still running after `timeout`. The change continues, and
    /// [`layout_status`](Self::layout_status) names the nodes that it waits for.
    pub fn wait_for_layout(&self, timeout: Duration) -> Result<(), WaitTimeout> {
        self.wait_until("settled", timeout, |engine| !engine.layout().is_changing())
    }
}

/// The reports of each node that is up, and for how many milliseconds each other node has been down.
struct Collected(BTreeMap<NodeId, Result<SeatReports, u64>>);

impl Reports for Collected {
    fn of(&self, node: NodeId) -> Result<&SeatReports, u64> {
        let reports = self.0.get(&node).ok_or(0_u64)?;
        reports.as_ref().map_err(|down_ms| *down_ms)
    }
}

impl<P: Policy> Engine<P> {
    /// Returns the latest layout that all nodes follow.
    pub(super) fn layout(&self) -> Arc<Layout> {
        let layout = self.layout.read();
        Arc::clone(&layout.unwrap_or_else(PoisonError::into_inner))
    }

    /// Returns whether a plan was ever applied.
    pub(super) fn has_changed(&self) -> bool {
        self.has_changed.load(Ordering::Acquire)
    }

    fn apply(&self, plan: &Plan) -> Result<u32, ApplyError> {
        if self.config.gossip.is_some() {
            return Err(ApplyError::Fixed);
        }
        let mut topology = lock(&self.topology);
        let layout = self.layout();
        let planned_from = plan.planned_from();
        let current = layout.version();
        let is_current = planned_from == current;
        if !is_current && !plan.change().is_amendment() {
            return Err(ApplyError::Stale {
                planned_from,
                current,
            });
        }
        let checked = layout.plan(plan.change())?;
        if is_current && checked != *plan {
            return Err(ApplyError::Mismatch);
        }
        self.has_changed.store(true, Ordering::Release);
        self.adopt(&mut topology, checked.layout().clone());
        Ok(checked.layout().version())
    }

    /// Lets the nodes copy, and takes the steps that their progress allows. Returns whether a
    /// change is running.
    pub(super) fn advance_layout(&self) -> bool {
        if !self.has_changed() || !self.layout().is_changing() {
            return false;
        }
        let mut topology = lock(&self.topology);
        let layout = self.layout();
        for machine in self.machines() {
            self.copy(&mut topology, machine, &layout);
        }
        if let Some(next) = layout.step(&self.reports(&topology, &layout)) {
            self.adopt(&mut topology, next);
        }
        true
    }

    /// Starts the new members, and makes all nodes follow `layout`.
    fn adopt(&self, topology: &mut Topology, layout: Layout) {
        let known = Known::new(Arc::new(layout), false);
        for (node, _) in known.layout.members() {
            self.start_machine(node, &BTreeMap::new());
        }
        topology.paces.retain(|_, _| known.is_changing);
        for machine in self.machines().filter(|machine| machine.is_up()) {
            self.follow(machine, &known);
        }
        *self.layout.write().unwrap_or_else(PoisonError::into_inner) = known.layout;
    }

    /// Starts, changes and drops the partitions of a node. The caller must have locked the topology.
    pub(super) fn follow(&self, machine: &Machine<P>, known: &Known) {
        let others = self.machines().map(|other| other.id);
        let unreachable = others.filter(|other| !self.reaches(machine.id, *other));
        let unreachable = unreachable.collect();
        for (id, assignment) in known.layout.assignments() {
            if id != PartitionId::LAYOUT && assignment.seat_of(machine.id).is_some() {
                machine.ensure_shard(id);
            }
        }
        for shard in machine.shards() {
            self.follow_in(shard, known, &unreachable);
        }
        if let Some(stand_in) = &mut *lock(&machine.stand_in) {
            stand_in.follow(&known.layout);
        }
    }

    fn follow_in(&self, shard: &Shard<P>, known: &Known, unreachable: &BTreeSet<NodeId>) {
        let Some(placing) = known.placing(shard.config.partition, unreachable) else {
            return;
        };
        let mut state = shard.enter();
        let mut work = Work::default();
        let now = self.now();
        if let Some(partition) = &mut state.partition
            && !partition.follow(placing, now)
            && let Some(former) = state.partition.take()
        {
            self.queue_outputs(shard, 0, former.give_up_seat().outputs, &mut work);
        }
        if state.partition.is_none() && !state.has_failed {
            let config = shard.config.clone();
            let random = self.random();
            if let Some(partition) = Partition::take_seat(config, placing, false, random, now) {
                state.start(partition);
            }
        }
        self.release(shard, state, &mut work);
        self.run(&mut work);
    }

    /// Requests the next chunk for a node's new partitions, if the rate limit allows it.
    fn copy(&self, topology: &mut Topology, machine: &Machine<P>, layout: &Layout) {
        let mut shards = machine.shards();
        shards.retain(|shard| shard.see(Partition::state) == Some(State::Copying));
        let now = self.now();
        let pace = topology.paces.entry(machine.id).or_default();
        pace.follow(!shards.is_empty(), layout.copy_bytes_per_second(), now);
        for shard in &shards {
            if let Some(Some(bytes)) = self.input(shard, |p, _| p.take_copied_bytes()) {
                pace.note_chunk(bytes, now);
            }
        }
        if pace.due_ms().is_some_and(|due_ms| due_ms <= now.elapsed_ms) {
            let request =
                |shard: &&Shard<P>| self.input(shard, Partition::request_chunk) == Some(true);
            pace.note_check(shards.iter().any(request), &self.config, now);
        }
    }

    fn reports(&self, topology: &Topology, layout: &Layout) -> Collected {
        let now_ms = self.now().elapsed_ms;
        let start = |machine: &Machine<P>| match topology.failed_at_ms.get(&machine.id) {
            Some(at_ms) => (machine.id, Err(now_ms.saturating_sub(*at_ms))),
            None => (machine.id, Ok(SeatReports::new())),
        };
        let mut nodes: BTreeMap<_, _> = self.machines().map(start).collect();
        for (id, assignment) in layout.unsettled() {
            for seat in assignment.seats() {
                if let Some(Ok(reports)) = nodes.get_mut(&seat.node) {
                    reports.insert(id, self.report(id, assignment, seat));
                }
            }
        }
        Collected(nodes)
    }

    fn report(&self, id: PartitionId, assignment: &Assignment, seat: &Seat) -> SeatReport {
        let mut report = SeatReport::without_replica(assignment, seat);
        if id != PartitionId::LAYOUT {
            let shard = self.shard(seat.node, id);
            let running = shard.and_then(|shard| shard.see(Partition::seat_report));
            return running.unwrap_or(report);
        }
        // No node stores the layout, so its partition has nothing to copy or to hand over.
        if assignment.set.contains(seat.node) {
            report.state = SeatState::Serving;
        } else if assignment.stage() == Stage::Copying {
            report.state = SeatState::Copying {
                copies: Vec::new(),
                is_complete: true,
            };
        }
        report
    }
}
