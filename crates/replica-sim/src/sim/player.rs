//! Plays the steps of a run, and judges it when they are done.

mod catching_up;
mod crashes;
mod damages;
mod layouts;
mod liveness;
mod rest;
mod rollbacks;
mod stand_ins;
mod verdict;

use bytes::Bytes;
use crdt::ReplicaId;
use crdt::causal::{Dot, Knows as _};
use std::collections::{BTreeMap, BTreeSet};

use self::layouts::Operators;
use super::network::Network;
use super::oracle::Simulated;
use super::report::{Course, DiskFaults, Report};
use super::schedule::{Schedule, Step};
use super::simulation::{Disk, SimConfig, Simulation};
use super::workload::{Kind, Operation, Task, Workload};
use replica_proto::api::{NodeId, PartitionId};
use replica_proto::protocol::{Partition, State};

/// The keys that clients use.
const KEYS: [&str; 4] = ["a", "b", "c", "d"];

/// The most nodes of a small run. A larger run uses more keys.
pub(super) const SMALL: u32 = 30;

/// The highest replication factor at which every step is checked.
const CHECKED_OWNERS: u32 = 30;

/// Keys of a large run.
const MANY_KEYS: usize = 64;

/// Returns the keys that clients use in a cluster of this size.
pub(super) fn keys(nodes: u32) -> Vec<Bytes> {
    if nodes <= SMALL {
        KEYS.map(|key| Bytes::from_static(key.as_bytes())).to_vec()
    } else {
        (0..MANY_KEYS).map(|n| format!("k{n}").into()).collect()
    }
}

/// A node that is down.
#[derive(Debug, Clone, Copy)]
struct Down {
    node: NodeId,
    /// Whether the node had all its data when it crashed.
    was_up: bool,
    /// Whether the node must restart with its disk.
    keeps_disk: bool,
}

/// A run in progress: the cluster, its clients and its faults.
pub(super) struct Player<P: Simulated> {
    pub(super) simulation: Simulation<P>,
    workload: Box<dyn Workload<P>>,
    /// The settings of the run, and the steps so far.
    pub(super) schedule: Schedule,
    down: Vec<Down>,
    images: BTreeMap<NodeId, Disk>,
    /// The replicas that were rolled back in an active cluster, and must not serve under these IDs.
    rolled_back: Vec<(NodeId, PartitionId, ReplicaId)>,
    /// The pairs of a node and a peer about which it has had a reachability hint.
    misled: BTreeSet<(NodeId, NodeId)>,
    /// How many names were given to writes. They are numbered from one.
    pub(super) names: u32,
    disk_faults: DiskFaults,
    /// How many audits have failed while a disk was damaged.
    audits_of_damages: u64,
    course: Course,
    /// The nodes that have restarted and do not serve yet.
    returning: BTreeSet<NodeId>,
    /// The nodes whose clocks are frozen.
    frozen: BTreeSet<NodeId>,
    /// The highest horizon of a node.
    pub(super) horizon: u64,
    /// The nodes whose next failed commit may be torn.
    tearing: BTreeSet<NodeId>,
    operators: Operators,
    violations: Vec<String>,
}

impl<P: Simulated> Player<P> {
    /// Starts the cluster. `schedule` must have no steps.
    pub(super) fn new(schedule: Schedule, mut workload: Box<dyn Workload<P>>) -> Self {
        workload.set_up(&schedule);
        let mut config = SimConfig::new(schedule.node.clone(), schedule.seed);
        config.checks_every_step = schedule.node.replication_factor <= CHECKED_OWNERS;
        let mut simulation = if schedule.shipped {
            Simulation::shipped(config)
        } else {
            Simulation::create(config, schedule.layouts)
        };
        simulation.network = schedule.network.clone();
        simulation.capacity = schedule.capacity;
        // The modulus 11 is independent of the smaller ones by which workloads choose their
        // variants.
        if schedule.shipped && schedule.seed % 11 < 4 {
            simulation.replace_least_room(Some(256));
        }
        Self {
            simulation,
            workload,
            schedule,
            down: Vec::new(),
            images: BTreeMap::new(),
            rolled_back: Vec::new(),
            misled: BTreeSet::new(),
            names: 0,
            disk_faults: DiskFaults::default(),
            audits_of_damages: 0,
            course: Course::default(),
            returning: BTreeSet::new(),
            frozen: BTreeSet::new(),
            horizon: 0,
            tearing: BTreeSet::new(),
            operators: Operators::default(),
            violations: Vec::new(),
        }
    }

    /// Plays the steps and judges the run. A panic ends the run and counts as a violation.
    pub(super) fn play(
        mut self,
        setting: &str,
        steps: impl FnOnce(&mut Self),
    ) -> (Report, Schedule) {
        let report = Report::of_run(self.schedule.seed, self.schedule.system, setting, || {
            steps(&mut self);
            self.finish(setting)
        });
        (report, self.schedule)
    }

    /// Records a step and then applies it, so that the schedule includes a step that panics.
    pub(super) fn take(&mut self, step: Step) {
        let random = self.simulation.rng().get_word_pos() as u64;
        let taken = step.clone();
        self.schedule.steps.push((random, step));
        self.apply(&taken);
    }

    /// The nodes that are down.
    pub(super) fn down(&self) -> Vec<NodeId> {
        self.down.iter().map(|down| down.node).collect()
    }

    /// The nodes of whose disk there is an image.
    pub(super) fn imaged(&self) -> Vec<NodeId> {
        self.images.keys().copied().collect()
    }

    /// The nodes that are paused.
    pub(super) fn paused(&self) -> Vec<NodeId> {
        let nodes = self.simulation.node_ids();
        nodes.filter(|n| self.simulation.is_paused(*n)).collect()
    }

    /// The nodes whose clocks stand still.
    pub(super) fn frozen(&self) -> Vec<NodeId> {
        self.frozen.iter().copied().collect()
    }

    /// The names of writes that clients still wait for.
    pub(super) fn open_names(&mut self) -> Vec<u32> {
        let names = self.workload.names();
        names.map_or_else(Vec::new, |names| names.open())
    }

    fn apply(&mut self, step: &Step) {
        self.carry_out(step);
        self.stop_failed();
        self.follow_layout();
        self.note_returns();
        self.check_rolled_back();
        self.workload.poll(&mut self.simulation);
        if !self.simulation.checks_every_step() {
            let nodes = u64::from(self.schedule.node.nodes);
            let any = self.simulation.rng().get_word_pos() as u64 % nodes;
            self.simulation.check(NodeId(1 + any as u32));
        }
    }

    fn carry_out(&mut self, step: &Step) {
        let simulation = &mut self.simulation;
        let workload = &mut self.workload;
        match step {
            Step::Write { node, key, value } => self.write(*node, key, value, Kind::Plain),
            Step::WriteOne { node, key, value } => self.write(*node, key, value, Kind::One),
            Step::WriteNamed {
                node,
                key,
                value,
                name,
            } => self.write(*node, key, value, Kind::Named(*name)),
            Step::Retry { node, name } => self.retry(*node, *name),
            Step::Read { node, key } => {
                let read = Task::new(*node, key.clone(), Operation::Get, Kind::Plain);
                workload.start(simulation, read);
            }
            Step::Cut { from, to } => simulation.network.cut(*from, *to),
            Step::Part { one, other } => simulation.network.partition(one, other),
            Step::Heal => simulation.network.heal(),
            Step::Calm => {
                simulation.network = Network::default();
                simulation.heal_disks();
                simulation.heal_clocks();
                self.frozen.clear();
            }
            Step::Fail(node) => self.fail(*node),
            Step::Restart(node) => self.bring_back(*node, true),
            Step::Recover(node) => self.bring_back(*node, false),
            Step::LoseTail(node) => self.lose_tail(*node),
            Step::FailCommit { node, fault } => self.fail_commit(*node, *fault),
            Step::Image(node) => {
                // The disk of a node that is down may hold a torn commit.
                let is_whole = simulation.config().durable && simulation.node(*node).is_some();
                if let Some(disk) = simulation.disk(*node).filter(|_| is_whole) {
                    self.images.insert(*node, disk);
                }
            }
            Step::RollBack(node) => self.roll_back(*node),
            Step::Damage { node, key } => self.damage(*node, key),
            Step::StandIn { node, ms } => self.stand_in(*node, *ms),
            Step::Skew { node, ms } => simulation.set_skew(*node, *ms),
            Step::Pause(node) if !simulation.is_paused(*node) => {
                simulation.pause(*node);
                self.course.pauses += u64::from(simulation.is_paused(*node));
            }
            Step::Resume(node) => simulation.resume(*node),
            Step::FreezeClock(node) => {
                simulation.freeze_clock(*node);
                self.course.frozen_clocks += u64::from(self.frozen.insert(*node));
            }
            Step::ThawClock(node) => {
                simulation.thaw_clock(*node);
                self.frozen.remove(node);
            }
            Step::RaiseHorizon { node, time } if !simulation.is_paused(*node) => {
                self.course.horizons_raised += 1;
                self.horizon = self.horizon.max(*time);
                workload.raise_horizon(simulation, *node, *time);
            }
            Step::Hint {
                node,
                other,
                reachable,
            } if !simulation.is_paused(*node) => {
                self.misled.insert((*node, *other));
                simulation.hint(*node, *other, *reachable);
            }
            // A node that is paused hears nothing.
            Step::Hint { .. } | Step::RaiseHorizon { .. } | Step::Pause(_) => {}
            Step::Run { ms } => workload.run_for(simulation, *ms),
            Step::Boot(_)
            | Step::Destroy(_)
            | Step::Plan { .. }
            | Step::Apply { .. }
            | Step::FailAdoption { .. }
            | Step::AwaitLayout { .. } => self.operate(step),
        }
    }

    fn write(&mut self, node: NodeId, key: &Bytes, value: &Option<Bytes>, kind: Kind) {
        let operation = value.clone().map_or(Operation::Delete, Operation::Put);
        let task = Task::new(node, key.clone(), operation, kind);
        self.workload.start(&mut self.simulation, task);
    }

    fn retry(&mut self, node: NodeId, name: u32) {
        if let Some(names) = self.workload.names() {
            names.retry(&mut self.simulation, node, name);
        }
    }

    /// Counts the nodes that resume serving while a link is blocked.
    fn note_returns(&mut self) {
        let is_cut = !self.simulation.network.cut.is_empty();
        for node in self.simulation.node_ids() {
            if self.simulation.node(node).is_none() {
                self.returning.remove(&node);
            } else if !self.is_up(node) {
                self.returning.insert(node);
            } else if self.returning.remove(&node) && is_cut {
                self.course.recoveries_while_cut += 1;
            }
        }
    }

    /// Whether a node serves, in every partition that it owns.
    fn is_up(&self, node: NodeId) -> bool {
        let of_layout = self.simulation.state_of(node, PartitionId::LAYOUT);
        self.simulation.is_current(node)
            && of_layout.is_none_or(|state| state == State::Up)
            && self
                .simulation
                .partitions_of(node)
                .all(|(_, p)| p.state() == State::Up)
    }

    fn partition(&self, node: NodeId, partition: PartitionId) -> Option<&Partition<P>> {
        self.simulation.node(node)?.partition(partition)
    }

    /// Iterates over the other replicas of a node's partitions.
    fn others(&self, node: NodeId) -> impl Iterator<Item = (PartitionId, &Partition<P>)> + '_ {
        let others = self.simulation.node_ids().filter(move |n| *n != node);
        let all = others.flat_map(|other| self.simulation.partitions_of(other));
        all.filter(move |(partition, _)| self.partition(node, *partition).is_some())
    }

    /// Returns how many replicas of `partition`, apart from `node`, have seen `event`.
    fn witnesses(&self, node: NodeId, partition: PartitionId, event: Dot) -> usize {
        self.others(node)
            .filter(|(id, p)| *id == partition && p.replica().knowledge().base().knows(event))
            .count()
    }

    fn violation(&mut self, what: &str) {
        let now_ms = self.simulation.now_ms();
        self.violations.push(format!("at {now_ms} ms: {what}"));
    }

    /// Runs until `is_so` holds. Returns `false` if that takes longer than `limit_ms`.
    fn run_until(&mut self, limit_ms: u64, is_so: impl Fn(&Self) -> bool) -> bool {
        let end_ms = self.simulation.now_ms() + limit_ms;
        while !is_so(self) {
            if self.simulation.now_ms() >= end_ms {
                return false;
            }
            self.simulation.run_for(10);
            self.workload.poll(&mut self.simulation);
        }
        true
    }
}
