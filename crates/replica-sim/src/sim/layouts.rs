//! Random runs in which operators change the layout.
//!
//! Chunks hold as little as one key, and plans limit copying to as little as 300 bytes per second.
//! Some runs keep requests in flight until a switch, and then crash, wipe or isolate a replica.
//!
//! After each step, one version must mean the same layout on all nodes, and no running node may
//! have returned to an earlier version. Unless data was lost or a node was declared dead, every
//! replica must see every write in the end. Without faults, a request may fail only with
//! `Preempted` or for a timestamp below the horizon, which a forwarded sloppy write may report as
//! an unknown outcome.
//!
//! After the faults, destroyed members are declared dead. The incarnations of former replicas must
//! then be sealed, and tombstones purged. Each accepted plan must equal the adopted layout of its
//! version, and a refused plan must never take effect.

use rand::rngs::ChaCha8Rng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use super::campaign::Campaign;
use super::feature::Feature;
use super::network::Network;
use super::oracle::Simulated;
use super::player::Player;
use super::report::Report;
use super::run::{Steps, run};
use super::schedule::{Edit, Schedule, Step};
use super::swarm::{Faults, draw, pick, request};
use super::system::System;
use replica_proto::api::NodeId;
use replica_proto::layout::{Layout, Quorums};

/// The most machines that run at once, and the highest node ID. Each machine costs time.
const MAX_MACHINES: usize = 7;
const MAX_ID: u32 = 12;

/// How many changes an operator considers until one is possible.
const ATTEMPTS: usize = 6;

/// The most requests that clients make while they wait for the next layout.
const BURST: usize = 12;

/// Runs the simulation that `seed` determines while operators change the
/// [layout](replica_proto::layout), and returns its report and its schedule.
///
/// `feature` selects the clients and the guarantees to check. If it is `None`, [`Campaign::system`]
/// selects them. The cluster starts with one to five nodes. Operators add, remove and replace
/// nodes, change quorums, zones and weights, cancel changes, and declare nodes dead. The run also
/// injects the same kinds of fault as [`run_seed`](super::run_seed).
///
/// Once the faults have ended, every layout change must end, all nodes must have the same layout,
/// and only a partition's replicas may hold its data.
///
/// In a run without faults, no write may be lost. In such a run, a request may fail only because an
/// atomic operation preempted it, or because its timestamp is not above the garbage-collection
/// watermark. A forwarded write at level `Sloppy` may report the watermark error as an unknown
/// outcome.
///
/// ```
/// use replica::sim::{Campaign, record_layout_seed};
///
/// let (report, _schedule) = record_layout_seed(7, &Campaign::default(), None);
/// assert!(report.violations.is_empty(), "{report}");
/// ```
///
/// # Panics
/// Panics for [`System::Gossip`] without a feature, because a gossip store has no layout.
#[inline]
pub fn record_layout_seed(
    seed: u64,
    campaign: &Campaign,
    feature: Option<Feature>,
) -> (Report, Schedule) {
    let (schedule, faults) = draw_run(seed, campaign, feature);
    run(schedule, Steps::Random(faults, campaign.actions))
}

/// Draws the cluster and the faults of a run whose layout changes.
pub(super) fn draw_run(
    seed: u64,
    campaign: &Campaign,
    feature: Option<Feature>,
) -> (Schedule, Faults) {
    let drawn = match feature {
        Some(feature) => feature.draw(seed, campaign),
        None => draw(seed, campaign),
    };
    let (schedule, faults) = with_layouts(drawn, campaign);
    let gossips = schedule.system == System::Gossip;
    assert!(!gossips, "a gossip store has no layout");
    (schedule, faults)
}

/// Replaces the cluster that was drawn with layout 0 of a cluster that changes.
fn with_layouts(
    (mut schedule, mut faults): (Schedule, Faults),
    campaign: &Campaign,
) -> (Schedule, Faults) {
    let rng = &mut ChaCha8Rng::seed_from_u64(!schedule.seed);
    let config = &mut schedule.node;
    config.nodes = campaign
        .nodes
        .unwrap_or(pick(rng, &[1, 2, 3, 3, 3, 4, 4, 5, 5]));
    let replicas = pick(rng, &[1, 2, 3, 3, 3, 3, 3, 4, 5]).min(config.nodes);
    *config = config.clone().with_owners(replicas);
    if rng.random_bool(0.25) {
        (config.write_quorum, config.read_quorum) = quorums(rng, replicas, schedule.system);
    }
    config.partitions = pick(rng, &[1, 2, 2, 3, 4]);
    config.chunk_keys = pick(rng, &[1, 1, 2, 100]);
    if config.chunk_keys == 2 {
        // With such small chunks, a reply takes several messages.
        config.chunk_bytes = 32;
    }
    // A change needs several sync intervals, and several changes must fit into a run.
    config.sync_interval_ms = config.sync_interval_ms.min(300);
    if schedule.seed.is_multiple_of(11) && campaign.loss.is_none() {
        config.request_timeout_ms = 2_000;
        schedule.network = Network::default();
        faults = Faults::default();
    }
    schedule.layouts = true;
    (schedule, faults)
}

/// Draws quorums that intersect. Only the callers' timestamps allow writes to a minority.
fn quorums(rng: &mut ChaCha8Rng, replicas: u32, system: System) -> (u32, u32) {
    let least = match system {
        System::Timestamped => 1,
        _ => Quorums::majority(replicas).write,
    };
    let write = rng.random_range(least..=replicas);
    (write, rng.random_range(replicas - write + 1..=replicas))
}

/// Writes and deletes keys that no other client uses, so that a copy takes several messages.
pub(super) fn fill<P: Simulated>(player: &mut Player<P>) {
    for number in 0..pick(player.simulation.rng(), &[0, 4, 12]) {
        let nodes = player.simulation.config().nodes;
        let node = NodeId(player.simulation.rng().random_range(1..=nodes));
        let value = (number % 4 != 3).then(|| "filler".into());
        let key = format!("f{}", number - usize::from(value.is_none())).into();
        player.take(Step::Write { node, key, value });
        player.take(Step::Run { ms: 10 });
    }
}

/// Sometimes takes the steps of an operator, or a fault that only a changing cluster has.
pub(super) fn operate<P: Simulated>(player: &mut Player<P>, faults: &Faults) {
    let Some(layout) = player.simulation.layout().cloned() else {
        return;
    };
    let machines: Vec<_> = player.simulation.node_ids().collect();
    let plans = player.plans();
    let interval_ms = player.simulation.config().sync_interval_ms;
    let rng = player.simulation.rng();
    let node = pick(rng, &machines);
    let is_changing = layout.is_changing();
    let is_member = layout.member(node).is_some();
    match rng.random_range(0..400) {
        0..32 if !is_changing => {
            if let Some(name) = plan(player, faults, node) {
                let node = pick(player.simulation.rng(), &machines);
                player.take(Step::Apply { node, name });
            }
        }
        32..35 if !is_changing => race(player, faults, &machines),
        0..40 if is_changing => player.take(Step::AwaitLayout {
            ms: 2 * interval_ms,
        }),
        40..64 if is_changing => ambush(player, faults, &layout, &machines),
        80..84 if is_changing => apply(player, node, vec![Edit::Cancel]),
        84..86 => {
            let rate = pick(rng, &[300, 1 << 20]);
            apply(player, node, vec![Edit::CopyRate(rate)]);
        }
        86..90 if plans > 0 => {
            let name = rng.random_range(1..=plans);
            player.take(Step::Apply { node, name });
        }
        90..98 if faults.disks => {
            let committed = rng.random();
            player.take(Step::FailAdoption { node, committed });
        }
        98..101 if faults.partitions && is_member => exile(player, node, machines),
        101..104 if faults.crashes && is_member => player.take(Step::Destroy(node)),
        104..130 if faults.crashes && !is_member => player.take(Step::Destroy(node)),
        130..160 => bury(player, &layout, node),
        160..220 => {
            let is_new = |n: &NodeId| !machines.contains(n) && !player.simulation.is_destroyed(*n);
            if let Some(late) = layout.member_ids().find(is_new) {
                player.take(Step::Boot(late));
            }
        }
        _ => {}
    }
}

/// Keeps requests in flight until the layout changes, and then injects a fault at a node whose
/// seat is changing. Single random steps rarely meet the few milliseconds of a switch.
fn ambush<P: Simulated>(
    player: &mut Player<P>,
    faults: &Faults,
    layout: &Layout,
    machines: &[NodeId],
) {
    let seated: Vec<NodeId> = layout
        .unsettled()
        .flat_map(|(_, a)| a.seats())
        .map(|s| s.node)
        .collect();
    let ms = 3 * player.simulation.network.max_latency_ms;
    // A replica that was cut off until the switch lacks writes, and has writes that no other has.
    let isolates = faults.partitions && player.schedule.seed.is_multiple_of(3);
    if isolates {
        let straggler = pick(player.simulation.rng(), &seated);
        let (one, other) = machines.iter().partition(|node| **node == straggler);
        player.take(Step::Heal);
        player.take(Step::Part { one, other });
    }
    for number in 0..BURST {
        request(player, faults, machines, number);
        player.take(Step::AwaitLayout { ms });
        if player
            .simulation
            .layout()
            .is_some_and(|now| now.version() > layout.version())
        {
            break;
        }
    }
    if isolates {
        player.take(Step::Heal);
    }
    let rng = player.simulation.rng();
    let victim = pick(rng, &seated);
    let ms = rng.random_range(0..ms);
    let (one, other) = machines
        .iter()
        .partition(|node| **node == victim || rng.random_bool(0.2));
    let fault = match rng.random_range(0..6) {
        0..2 if faults.partitions => vec![Step::Part { one, other }],
        2 if faults.crashes => vec![Step::Fail(victim), Step::Restart(victim)],
        3..5 if faults.crashes => vec![Step::Fail(victim), Step::Recover(victim)],
        _ => Vec::new(),
    };
    player.take(Step::Run { ms });
    for step in fault {
        player.take(step);
    }
    for number in 0..3 {
        request(player, faults, machines, number);
        player.take(Step::Run { ms });
    }
}

/// Lets two operators plan from the same layout, and apply their plans at about the same time.
fn race<P: Simulated>(player: &mut Player<P>, faults: &Faults, at: &[NodeId]) {
    let nodes = [(); 2].map(|()| pick(player.simulation.rng(), at));
    for (node, name) in nodes.map(|node| (node, plan(player, faults, node))) {
        if let Some(name) = name {
            player.take(Step::Apply { node, name });
            let ms = pick(player.simulation.rng(), &[0, 0, 3, 8]);
            player.take(Step::Run { ms });
        }
    }
}

/// Plans a random change, usually starts its new nodes, and returns the name of the plan.
fn plan<P: Simulated>(player: &mut Player<P>, faults: &Faults, node: NodeId) -> Option<u32> {
    let layout = player.simulation.node(node)?.layout()?.clone();
    let edits = (0..ATTEMPTS).find_map(|_| {
        let edits = draw_edits(player, &layout);
        player.may_plan(node, &edits).then_some(edits)
    })?;
    for edit in &edits {
        if let Edit::Add(new) | Edit::Replace(_, new) = edit
            && (!faults.crashes || player.simulation.rng().random_bool(0.8))
        {
            player.take(Step::Boot(*new));
        }
    }
    let name = player.plans() + 1;
    player.take(Step::Plan { node, edits, name });
    Some(name)
}

fn draw_edits<P: Simulated>(player: &mut Player<P>, layout: &Layout) -> Vec<Edit> {
    let members: Vec<NodeId> = layout.member_ids().collect();
    let mut new = new_nodes(player, layout).into_iter();
    let system = player.schedule.system;
    let mut replicas = layout.quorums().replication_factor;
    let rng = player.simulation.rng();
    let mut edits = Vec::new();
    for _ in 0..pick(rng, &[1, 1, 1, 2, 2, 3, 4]) {
        let member = pick(rng, &members);
        match rng.random_range(0..20) {
            0..5 => edits.extend(new.next().map(Edit::Add)),
            5..9 => edits.push(Edit::Remove(member)),
            9..13 => edits.extend(new.next().map(|new| Edit::Replace(member, new))),
            13..16 => {
                replicas = pick(rng, &[1, 2, 3, 3, 3, 3, 4, 5, 5]);
                edits.retain(|edit| !matches!(edit, Edit::Quorums(..)));
                edits.push(Edit::ReplicationFactor(replicas));
                let missing = (replicas as usize).saturating_sub(members.len());
                edits.extend(new.by_ref().take(missing).map(Edit::Add));
            }
            16 => {
                let (write, read) = quorums(rng, replicas, system);
                edits.push(Edit::Quorums(write, read));
            }
            17 => edits.extend(
                members
                    .iter()
                    .map(|n| Edit::Zone(*n, pick(rng, &['a', 'b', 'c']))),
            ),
            _ => edits.push(Edit::Weight(member, pick(rng, &[10, 100, 400]))),
        }
    }
    if rng.random_bool(0.4) {
        edits.push(Edit::CopyRate(pick(rng, &[300, 2_000, 1 << 20])));
    }
    edits
}

/// Returns the IDs that a plan may add: first the running machines that wait to be added.
fn new_nodes<P: Simulated>(player: &Player<P>, layout: &Layout) -> Vec<NodeId> {
    let simulation = &player.simulation;
    let is_unused = |node: &NodeId| {
        layout.member(*node).is_none()
            && layout.removed().all(|removed| removed != *node)
            && !simulation.is_destroyed(*node)
    };
    let room = MAX_MACHINES.saturating_sub(layout.members().count());
    (1..=MAX_ID)
        .map(NodeId)
        .filter(is_unused)
        .take(room)
        .collect()
}

fn apply<P: Simulated>(player: &mut Player<P>, node: NodeId, edits: Vec<Edit>) {
    if player.may_plan(node, &edits) {
        let name = player.plans() + 1;
        player.take(Step::Plan { node, edits, name });
        player.take(Step::Apply { node, name });
    }
}

/// Cuts a member off and declares it dead. It keeps running, and returns when the network heals.
fn exile<P: Simulated>(player: &mut Player<P>, victim: NodeId, mut other: Vec<NodeId>) {
    other.retain(|node| *node != victim);
    if let Some(node) = other.choose(player.simulation.rng()).copied() {
        let one = vec![victim];
        player.take(Step::Part { one, other });
        declare_dead(player, node, victim);
    }
}

/// Declares a destroyed member dead, or sometimes a member that is only down.
fn bury<P: Simulated>(player: &mut Player<P>, layout: &Layout, node: NodeId) {
    let is_hasty = player.simulation.rng().random_bool(0.1);
    let down = player.down();
    let is_gone = |n: &NodeId| player.simulation.is_destroyed(*n) || (is_hasty && down.contains(n));
    if let Some(victim) = layout
        .member_ids()
        .find(|member| is_gone(member) && !layout.is_dead(*member))
    {
        declare_dead(player, node, victim);
    }
}

/// Declares `victim` dead, and replaces it if the cluster needs that or the seed decides so.
fn declare_dead<P: Simulated>(player: &mut Player<P>, node: NodeId, victim: NodeId) {
    let mut edits = vec![Edit::Dead(victim)];
    let layout = player.simulation.layout().cloned();
    let new = layout.and_then(|layout| new_nodes(player, &layout).first().copied());
    if let Some(new) = new
        && (!player.may_plan(node, &edits) || player.simulation.rng().random_bool(0.3))
    {
        edits.push(Edit::Replace(victim, new));
    }
    apply(player, node, edits);
}
