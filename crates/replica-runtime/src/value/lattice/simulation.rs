//! Runs lattice updates and deletes in the simulator, and checks the invariant on replica IDs.

use bytes::Bytes;
use crdt::ReplicaId;
use crdt::counter::GCounter;
use rand::RngExt as _;
use replica::sim::{SimConfig, Simulation};
use replica::{Command, Config, Level, NodeId, Outcome, Request};
use std::collections::BTreeMap;

use super::LatticePolicy;
use super::state::{Plan, Read, value};

const KEY: Bytes = Bytes::from_static(b"k");

/// The number of seeds, unless `LATTICE_SEEDS` sets another.
const SEEDS: u64 = 10;

struct World {
    simulation: Simulation<LatticePolicy>,
    /// The highest count that was ever stored under each replica ID.
    counts: BTreeMap<ReplicaId, u64>,
    reuses: usize,
}

impl World {
    fn new(seed: u64) -> Self {
        let config = Config {
            durable: true,
            resend_ms: 20,
            request_timeout_ms: 300,
            ..Config::new(NodeId(1), 3)
        };
        let simulation = Simulation::shipped(SimConfig {
            checks_every_step: false,
            ..SimConfig::new(config, seed)
        });
        Self {
            simulation,
            counts: BTreeMap::new(),
            reuses: 0,
        }
    }

    fn read(&mut self, node: NodeId, level: Level) -> Option<Read> {
        let ticket = self
            .simulation
            .ask(node, Request::new(Command::get(KEY), level));
        let Ok(Outcome::Read { cell, seen, .. }) = self.simulation.wait(ticket) else {
            return None;
        };
        let epoch = self.simulation.partition(node)?.incarnation()?.0;
        Some(Read {
            max_value_bytes: usize::MAX,
            drops_unknown_fields: false,
            key: KEY,
            cell,
            seen,
            epoch,
            write: None,
        })
    }

    /// Returns whether the write may have taken effect.
    fn write(&mut self, node: NodeId, level: Level, plan: Plan) -> bool {
        let ticket = self
            .simulation
            .ask(node, Request::new(plan.command, level).after(plan.floor));
        self.simulation
            .wait(ticket)
            .map_or_else(|error| error.may_take_effect(), |_| true)
    }

    fn increment(&mut self, node: NodeId, level: Level) {
        let Some(mut read) = self.read(node, level) else {
            return;
        };
        let increment = |counter: &mut GCounter, id| {
            let before = counter.count_of(id);
            counter.increment(id, 1).expect("no overflow");
            Ok((id, before))
        };
        let (id, before) = read
            .update_as(|_, _| false, increment)
            .expect("a valid update");
        assert_eq!(
            before,
            self.counts.get(&id).copied().unwrap_or(0),
            "{node} reuses {id} without all its changes"
        );
        self.reuses += usize::from(before > 0);
        if self.write(node, level, read.into_plan()) {
            self.counts.insert(id, before + 1);
        }
    }

    fn delete(&mut self, node: NodeId, level: Level) {
        if let Some(mut read) = self.read(node, level) {
            read.delete();
            self.write(node, level, read.into_plan());
        }
    }

    fn settled_value(&mut self) -> Option<u128> {
        assert!(
            self.simulation.settle(60_000),
            "the cluster does not converge"
        );
        self.simulation.check_final();
        assert_eq!(self.simulation.violations(), [""; 0]);
        let read = self.read(NodeId(1), Level::All).expect("all nodes are up");
        value::<GCounter>(&read.cell)
            .expect("a counter")
            .map(|counter| counter.value())
    }
}

/// With a fixed ID per node, the result would be 5: node 1's old count would hide its new increment.
#[test]
fn increment_after_a_delete_counts_when_a_concurrent_update_brings_back_the_old_value() {
    let [one, two, three] = [1, 2, 3].map(NodeId);
    let mut world = World::new(1);
    (0..4).for_each(|_| world.increment(one, Level::All));
    world.simulation.network.partition(&[one, two], &[three]);
    world.increment(three, Level::One);
    world.delete(two, Level::Quorum);
    world.increment(one, Level::Quorum);
    assert_eq!(world.settled_value(), Some(6));
}

#[test]
fn replica_id_is_reused_only_with_all_its_changes() {
    let seeds =
        std::env::var("LATTICE_SEEDS").map_or(SEEDS, |seeds| seeds.parse().expect("a number"));
    let mut reuses = 0;
    for seed in 0..seeds {
        println!("seed {seed}");
        let mut world = World::new(seed);
        world.simulation.network.loss = 0.3;
        world.simulation.network.straggler = 0.2;
        for _ in 0..60 {
            let rng = world.simulation.rng();
            let [node, other] = [(); 2].map(|()| NodeId(rng.random_range(1..=3)));
            let level = if rng.random_bool(0.7) {
                Level::One
            } else {
                Level::Quorum
            };
            match rng.random_range(0..20) {
                0..10 => world.increment(node, level),
                10..13 => world.delete(node, level),
                13..15 => world.simulation.network.cut(node, other),
                15 => world.simulation.network.heal(),
                16 => world.simulation.restart(node),
                // Only one node loses its disk, so that the others can always restore it.
                17 if node == NodeId(3) => world.simulation.recover(node),
                _ => world.simulation.run_for(100),
            }
        }
        world.settled_value();
        reuses += world.reuses;
    }
    assert!(reuses > 0, "no replica ID was ever reused");
}
