//! Chooses the clients of a run, and plays its recorded or random steps.

use rand::RngExt as _;

use super::feature::Feature;
use super::layouts;
use super::oracle::Simulated;
use super::player::Player;
use super::report::Report;
use super::schedule::{Schedule, Step};
use super::swarm::{Faults, act, bring_back, pick};
use super::system::System;
use super::workload::{
    Atomic, Clients, EXTENSION, ExpiringRegisters, ExpiringSets, Gossips, LEASE, LEASE_MS,
    LargeSets, Linearizable, Majority, Sessions, Siblings, Tables, Timestamped, Workload,
};
use replica_proto::api::NodeId;

/// The source of a run's steps.
pub(super) enum Steps {
    /// The steps of the schedule.
    Recorded,
    /// This many random actions, with these faults.
    Random(Faults, usize),
}

/// Runs the clients of the schedule's feature, or those of its store if it has no feature.
///
/// This function and its callers are `#[inline]`, so that the protocol is compiled for the
/// features' policies only in programs that run them.
#[inline]
pub(super) fn run(schedule: Schedule, steps: Steps) -> (Report, Schedule) {
    let Some(feature) = schedule.feature else {
        return run_store(schedule, steps);
    };
    let seed = schedule.seed;
    match feature {
        Feature::Atomic => play(schedule, steps, Clients::new(Atomic::new(seed))),
        Feature::Expiry if has_registers(seed) => {
            play(schedule, steps, Clients::new(ExpiringRegisters::new(seed)))
        }
        Feature::Expiry => play(schedule, steps, Clients::new(ExpiringSets::new(seed))),
        Feature::Deltas => play(schedule, steps, Clients::new(LargeSets::default())),
        Feature::Tables => play(schedule, steps, Clients::new(Tables::default())),
        Feature::Siblings => play(schedule, steps, Siblings::default()),
        #[cfg(feature = "documents")]
        Feature::Documents => {
            use super::workload::{Documents, PlainText};
            play(schedule, steps, Documents::new(PlainText))
        }
    }
}

/// Runs the clients of the schedule's store.
pub(super) fn run_store(schedule: Schedule, steps: Steps) -> (Report, Schedule) {
    match schedule.system {
        System::Majority => play(schedule, steps, Majority::default()),
        System::Timestamped => play(schedule, steps, Timestamped::default()),
        System::Causal => play(schedule, steps, Sessions::default()),
        System::Siblings => play(schedule, steps, Siblings::default()),
        System::Gossip => play(schedule, steps, Gossips::default()),
        System::Linearizable => play(schedule, steps, Linearizable::default()),
    }
}

/// Returns whether the run of [`Feature::Expiry`] uses registers instead of sets or counters.
pub(super) const fn has_registers(seed: u64) -> bool {
    seed.is_multiple_of(2)
}

pub(super) fn play<P: Simulated>(
    mut schedule: Schedule,
    steps: Steps,
    workload: impl Workload<P> + 'static,
) -> (Report, Schedule) {
    let recorded = std::mem::take(&mut schedule.steps);
    let setting = schedule.setting();
    let player = Player::new(schedule, Box::new(workload));
    match steps {
        Steps::Recorded => player.play(&setting, |player| {
            for (random, step) in recorded {
                player.simulation.rng().set_word_pos(random.into());
                player.take(step);
            }
        }),
        Steps::Random(faults, actions) => {
            player.play(&format!("{setting}, {faults:?}"), |player| {
                if player.schedule.feature.is_some() || player.schedule.layouts {
                    act_with_pauses(player, &faults, actions);
                } else {
                    for action in 0..actions {
                        act(player, &faults, action);
                    }
                }
                player.take(Step::Calm);
                while let Some(node) = player.down().first() {
                    bring_back(player, &faults, *node);
                }
            })
        }
    }
}

/// Takes random actions in a run of a feature or of layout changes.
fn act_with_pauses<P: Simulated>(player: &mut Player<P>, faults: &Faults, actions: usize) {
    let schedule = &player.schedule;
    let interval_ms = schedule.node.sync_interval_ms;
    let has_leases = schedule.feature == Some(Feature::Expiry) && faults.partitions;
    let has_layouts = schedule.layouts;
    let rng = player.simulation.rng();
    // Bursts provoke races. Pauses order the operations, so that the history proves more.
    let pauses = pick(rng, &[0.0, 0.1, 0.4]);
    if has_layouts {
        layouts::fill(player);
    }
    for action in 0..actions {
        if has_layouts {
            layouts::operate(player, faults);
        }
        let rng = player.simulation.rng();
        let ms = rng.random_range(1..interval_ms);
        let waits = rng.random_bool(pauses);
        if waits {
            player.take(Step::Run { ms });
        }
        if has_leases && player.simulation.rng().random_bool(0.02) {
            isolate_lease(player, action);
        }
        act(player, faults, action);
    }
}

/// Isolates a node while the others extend or delete a value, until its deadline has long passed.
/// Single random steps almost never add up to this.
fn isolate_lease<P: Simulated>(player: &mut Player<P>, action: usize) {
    let mut other: Vec<NodeId> = player.simulation.node_ids().collect();
    if other.len() < 2 {
        return;
    }
    let ms = LEASE_MS + 4 * player.simulation.config().sync_interval_ms;
    let rng = player.simulation.rng();
    let one = vec![other.remove(rng.random_range(0..other.len()))];
    let node = pick(rng, &other);
    let isolated = one[0];
    let deletes = rng.random_bool(0.4);
    let write = |node, value: Option<&'static [u8]>| Step::Write {
        node,
        key: format!("lease {action}").into(),
        value: value.map(Into::into),
    };
    // Clients notice replies only between steps.
    let wait = Step::Run { ms: LEASE_MS / 3 };
    let part = Step::Part { one, other };
    let mut steps = vec![Step::Heal, write(isolated, Some(LEASE)), wait.clone(), part];
    if deletes {
        steps.extend([write(node, None), write(isolated, Some(b"any"))]);
    } else {
        steps.push(write(node, Some(EXTENSION)));
    }
    steps.extend([wait, Step::Run { ms }, Step::Heal]);
    for step in steps {
        player.take(step);
    }
}
