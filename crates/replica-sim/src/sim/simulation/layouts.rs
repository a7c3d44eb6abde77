//! Clusters whose layout changes: the agreed layouts, and machines that come and go.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::Simulation;
use super::machine::SimNode;
use crate::sim::oracle::Simulated;
use crate::sim::report::LayoutChanges;
use replica_proto::api::{Config, NodeId, PartitionId, RequestError, RequestId};
use replica_proto::layout::{ApplyError, Layout, Plan, Stage};
use replica_proto::protocol::{Start, State};

/// What the simulator knows of the layouts, which is more than any node knows.
#[derive(Debug)]
pub(super) struct Layouts {
    /// Every layout that any node has adopted, by version.
    adopted: BTreeMap<u32, Arc<Layout>>,
    latest: Arc<Layout>,
    /// The plans that have no result yet, each with the node that was asked.
    open: BTreeMap<RequestId, NodeId>,
    results: Vec<(RequestId, Result<u32, ApplyError>)>,
    /// Whether a node has lost its disk or a part of it, or was declared dead.
    pub(super) has_lost_data: bool,
    /// The errors of all client requests.
    pub(super) errors: Vec<(NodeId, RequestError)>,
    counts: LayoutChanges,
}

impl Layouts {
    pub(super) fn new(config: &Config) -> Self {
        let latest = Arc::new(Layout::first(config));
        Self {
            adopted: BTreeMap::from([(0, Arc::clone(&latest))]),
            latest,
            open: BTreeMap::new(),
            results: Vec::new(),
            has_lost_data: false,
            errors: Vec::new(),
            counts: LayoutChanges::default(),
        }
    }

    /// Ends the plans that a crashed node was applying.
    pub(super) fn note_crash(&mut self, node: NodeId) {
        for (id, _) in self.open.iter().filter(|(_, asked)| **asked == node) {
            let unknown = ApplyError::OutcomeUnknown { timeout_ms: 0 };
            self.results.push((*id, Err(unknown)));
        }
        self.open.retain(|_, asked| *asked != node);
    }

    /// Makes `next` the latest layout. `busy` holds the partitions with requests in flight.
    fn advance(&mut self, next: &Arc<Layout>, busy: &BTreeSet<PartitionId>, has_faults: bool) {
        let counts = &mut self.counts;
        for ((partition, old), (_, new)) in self.latest.assignments().zip(next.assignments()) {
            let switches = new.epoch > old.epoch;
            let is_of_keys = partition != PartitionId::LAYOUT;
            counts.switches += u64::from(switches && is_of_keys);
            counts.layout_partition_switches += u64::from(switches && !is_of_keys);
            counts.switches_with_requests += u64::from(switches && busy.contains(&partition));
            counts.switches_with_faults += u64::from(switches && has_faults);
            counts.quorum_changes +=
                u64::from(is_of_keys && old.set.quorums() != new.set.quorums());
            let has_stopped = old.stage() == Stage::Copying && new.is_settled() && !switches;
            counts.copies_cancelled += u64::from(has_stopped);
            counts.settled_without_dead += u64::from(new.session_epoch > old.session_epoch);
        }
        counts.nodes_removed = next.removed().count() as u64;
        self.latest = Arc::clone(next);
    }
}

impl<P: Simulated> Simulation<P> {
    /// Returns the latest layout that any node has adopted, or `None` if the layout is fixed.
    pub(in crate::sim) fn layout(&self) -> Option<&Arc<Layout>> {
        self.layouts.as_ref().map(|layouts| &layouts.latest)
    }

    /// Returns the layout with this version, if any node has adopted it.
    pub(in crate::sim) fn layout_at(&self, version: u32) -> Option<&Arc<Layout>> {
        self.layouts.as_ref()?.adopted.get(&version)
    }

    /// Returns whether `node` is running and has the latest layout, or a fixed one.
    pub(in crate::sim) fn is_current(&self, node: NodeId) -> bool {
        let version = |layout: Option<&Arc<Layout>>| layout.map(|layout| layout.version());
        self.node(node)
            .is_some_and(|node| version(node.layout()) == version(self.layout()))
    }

    /// Returns whether no plan is open, no change runs, and all running nodes know that.
    pub(in crate::sim) fn is_layout_settled(&self) -> bool {
        let Some(layouts) = &self.layouts else {
            return true;
        };
        let mut running = self.node_ids().filter(|node| self.node(*node).is_some());
        let replicas = layouts.latest.owners(PartitionId::LAYOUT).into_iter();
        let mut states = replicas.map(|node| self.state_of(node, PartitionId::LAYOUT));
        layouts.open.is_empty()
            && !layouts.latest.is_changing()
            && running.all(|node| self.is_current(node))
            && states.all(|state| state == Some(State::Up))
    }

    /// Returns the state of any partition at `node`, including the one that stores the layout.
    pub(in crate::sim) fn state_of(&self, node: NodeId, partition: PartitionId) -> Option<State> {
        let node = self.node(node)?;
        match partition {
            PartitionId::LAYOUT => Some(node.layout_partition()?.state()),
            _ => Some(super::held_by(node, partition)?.state()),
        }
    }

    /// Returns the state of each partition of `layout` at `node`, including the layout's own.
    pub(in crate::sim) fn states_of(&self, node: NodeId, layout: &Layout) -> Vec<Option<State>> {
        layout
            .assignments()
            .map(|(id, _)| self.state_of(node, id))
            .collect()
    }

    /// Returns whether any replica may have lost a write that it had stored.
    pub(in crate::sim) fn has_lost_data(&self) -> bool {
        match &self.layouts {
            Some(layouts) => layouts.has_lost_data,
            None => self.counters().incarnations > 0,
        }
    }

    pub(in crate::sim) const fn note_loss(&mut self) {
        if let Some(layouts) = &mut self.layouts {
            layouts.has_lost_data = true;
        }
    }

    /// Returns the errors of all client requests, if the layout can change.
    pub(in crate::sim) fn errors(&self) -> &[(NodeId, RequestError)] {
        self.layouts.as_ref().map_or(&[], |layouts| &layouts.errors)
    }

    pub(in crate::sim) fn layout_changes(&self) -> LayoutChanges {
        self.layouts.as_ref().map(|l| l.counts).unwrap_or_default()
    }

    /// Lowers [`Config::restart_patience_ms`] for the nodes that start from now on.
    pub(in crate::sim) fn limit_patience(&mut self, ms: u64) {
        let patience_ms = &mut self.config.node.restart_patience_ms;
        *patience_ms = ms.min(*patience_ms);
    }

    /// Returns an ID that no machine has had.
    pub(in crate::sim) fn unused_id(&self) -> NodeId {
        NodeId(self.nodes.keys().last().map_or(1, |node| node.0 + 1))
    }

    /// Starts a new machine without data, unless a machine has had this ID.
    pub(in crate::sim) fn boot(&mut self, node: NodeId) {
        if self.layouts.is_none() || self.nodes.contains_key(&node) {
            return;
        }
        let started = self.open_empty(node, Start::Recover);
        self.nodes.insert(node, SimNode::new());
        self.run_on(node, started);
        self.tell_others(node, true);
    }

    /// Stops a machine for good.
    pub(in crate::sim) fn destroy(&mut self, node: NodeId) {
        self.fail(node);
        self.nodes.entry(node).and_modify(|n| n.is_destroyed = true);
        self.tell_others(node, false);
    }

    pub(in crate::sim) fn is_destroyed(&self, node: NodeId) -> bool {
        self.nodes.get(&node).is_some_and(|n| n.is_destroyed)
    }

    /// Tells `node` which machines exist, as a driver does when its connections come up.
    pub(in crate::sim) fn connect(&mut self, node: NodeId) {
        if self.layouts.is_none() {
            return;
        }
        let others = self.nodes.iter().filter(|(other, _)| **other != node);
        let others: Vec<_> = others.map(|(id, n)| (*id, !n.is_destroyed)).collect();
        self.input(node, |node, now| {
            for (other, is_reachable) in others {
                node.handle_reachable(other, is_reachable, now);
            }
        });
    }

    fn tell_others(&mut self, node: NodeId, is_reachable: bool) {
        for other in self.node_ids() {
            if other != node && !self.is_paused(other) {
                self.hint(other, node, is_reachable);
            }
        }
    }

    /// Submits a plan to `node`. Returns `None` if the node is down or paused.
    pub(in crate::sim) fn apply_plan(&mut self, node: NodeId, plan: Plan) -> Option<RequestId> {
        self.node(node).filter(|_| !self.is_paused(node))?;
        self.next_request += 1;
        let id = RequestId(self.next_request);
        self.layouts.as_mut()?.open.insert(id, node);
        self.input(node, |node, now| node.handle_plan(id, plan, now));
        Some(id)
    }

    pub(in crate::sim) fn take_applied(&mut self) -> Vec<(RequestId, Result<u32, ApplyError>)> {
        let results = self.layouts.as_mut().map(|layouts| &mut layouts.results);
        results.map(std::mem::take).unwrap_or_default()
    }

    /// Makes `node` commit only some batches when it next adopts a layout.
    pub(in crate::sim) fn fail_next_adoption(&mut self, node: NodeId, committed: u8) {
        if let Some(machine) = self.nodes.get_mut(&node) {
            machine.next_adoption = Some(committed);
        }
    }

    /// Runs until the first node has adopted a new layout, or for at most `ms`.
    pub(in crate::sim) fn await_layout(&mut self, ms: u64) {
        let version = |simulation: &Self| simulation.layout().map(|layout| layout.version());
        let end_ms = self.now_ms + ms;
        let before = version(self);
        while version(self) == before {
            if !self.step(end_ms) {
                self.now_ms = end_ms;
                return;
            }
        }
    }

    /// Records the layout of a node after an input, and checks that it is the only one with its
    /// version. A layout counts even if the commit failed, unless that commit was the agreement.
    pub(super) fn note_layout(&mut self, id: NodeId, is_durable: bool) {
        let (Some(layouts), Some(machine)) = (&mut self.layouts, self.nodes.get_mut(&id)) else {
            return;
        };
        let is_new = machine.has_new_layout();
        let Some(node) = &mut machine.node else {
            return;
        };
        for (request, result) in node.take_applied().into_iter().filter(|_| is_durable) {
            match layouts.open.remove(&request) {
                Some(_) => layouts.results.push((request, result)),
                None => self.violations.push(format!("{request} has two results")),
            }
        }
        let Some(layout) = node.layout().filter(|_| is_new).cloned() else {
            return;
        };
        let version = layout.version();
        let before = machine.layout.replace(Arc::clone(&layout));
        let skips = before.as_ref().is_some_and(|l| version > l.version() + 1);
        layouts.counts.versions_skipped += u64::from(skips);
        let before = before.map_or(0, |before| before.version());
        if !is_durable && layouts.latest.owners(PartitionId::LAYOUT) == [id] {
            return;
        }
        let first = layouts
            .adopted
            .entry(version)
            .or_insert(Arc::clone(&layout));
        if **first != *layout || version < before || !layout.is_valid() {
            self.violations.push(format!(
                "at {} ms: {id} goes from layout {before} to {layout:?}; others have {first:?}",
                self.now_ms
            ));
        }
        if version > layouts.latest.version() {
            let placement = self.config.node.placement();
            let keys = self.asked.values().map(|asked| &asked.key);
            let busy = keys.map(|key| placement.partition_of(key)).collect();
            let is_down = |n: &SimNode<P>| n.node.is_none() && !n.is_destroyed;
            let has_faults = !self.network.cut.is_empty() || self.nodes.values().any(is_down);
            layouts.advance(&layout, &busy, has_faults);
            self.owners = layout.partitions().map(|p| (p, layout.owners(p))).collect();
        }
    }
}
