//! The same random scenarios on the in-process `Cluster` and on `Node`s.
//!
//! `Cluster` has its own code for routing and for layout changes, which the simulator never runs.
//! Both drivers must give each request the same result, and end with the same replicas. A plain map
//! says what a successful read returns.

use rand::rngs::ChaCha8Rng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use replica::layout::{Change, Layout};
use replica::policies::register::{Register, RegisterWrite};
use replica::protocol::Start;
use replica::{Bytes, Cluster, Command, Config, Level, NodeId, Request};
use std::collections::BTreeMap;
use std::time::Duration;

use super::world::{ALL, Answer, EVERYONE, World, id, value_of};
use crate::sample;

/// No wait of the in-process cluster takes this long unless it hangs.
const HANG: Duration = Duration::from_secs(120);

/// A fault, of which a scenario has one at a time.
#[derive(Debug, Clone)]
enum Fault {
    Stop(char),
    LoseData(char),
    /// These nodes reach only each other.
    Isolate(String),
}

trait Driver {
    fn execute(&mut self, node: char, request: Request<RegisterWrite>) -> Answer;
    fn begin(&mut self, fault: &Fault);
    /// Ends the fault, and waits until all nodes serve.
    fn end(&mut self, fault: &Fault);
    /// Applies a change through the member `node`, and waits until the change has ended.
    fn change(&mut self, node: char, change: &Change);
    fn layout_at(&self, node: char) -> Layout;
}

impl Driver for Cluster<Register> {
    fn execute(&mut self, node: char, request: Request<RegisterWrite>) -> Answer {
        self.node(id(node)).execute(request)
    }

    fn begin(&mut self, fault: &Fault) {
        match fault {
            Fault::Stop(node) => self.stop(id(*node)),
            Fault::LoseData(node) => self.fail(id(*node)),
            Fault::Isolate(side) => {
                let isolated: Vec<_> = side.chars().map(id).collect();
                let members = self.nodes().map(|node| node.id());
                let others: Vec<_> = members.filter(|it| !isolated.contains(it)).collect();
                self.partition(&isolated, &others);
            }
        }
    }

    fn end(&mut self, fault: &Fault) {
        match fault {
            Fault::Stop(node) | Fault::LoseData(node) => self.recover(id(*node)).unwrap(),
            Fault::Isolate(_) => self.heal(),
        }
        self.wait_until_settled(HANG).unwrap();
    }

    fn change(&mut self, _: char, change: &Change) {
        self.apply(&self.plan(change).unwrap()).unwrap();
        self.wait_until_settled(HANG).unwrap();
    }

    fn layout_at(&self, _: char) -> Layout {
        Layout::clone(&self.layout())
    }
}

/// Nodes in virtual time, and the two sides of their network.
struct Nodes {
    world: World,
    sides: [String; 2],
}

impl Nodes {
    /// Separates `side` from the other nodes, and tells all that run except `down`.
    fn separate(&mut self, side: &str, down: Option<char>) {
        self.sides = [side.into(), EVERYONE.replace(|it| side.contains(it), "")];
        for name in EVERYONE.chars().filter(|name| Some(*name) != down) {
            for peer in EVERYONE.chars().filter(|peer| *peer != name) {
                let is_reachable = side.contains(name) == side.contains(peer);
                self.world.input(name, |node, now| {
                    node.handle_reachable(id(peer), is_reachable, now);
                });
            }
        }
    }
}

impl Driver for Nodes {
    fn execute(&mut self, node: char, request: Request<RegisterWrite>) -> Answer {
        let request = self.world.submit(node, request.within(2_000));
        let rules = self.sides.each_ref().map(|it| (&it[..], &it[..], ALL));
        let has_reply = |world: &World| world.answer(request).is_some();
        self.world.run_until(&rules, has_reply);
        self.world.answer(request).unwrap().clone()
    }

    fn begin(&mut self, fault: &Fault) {
        match fault {
            Fault::Stop(node) | Fault::LoseData(node) => {
                self.world.kill(*node);
                self.separate(&node.to_string(), Some(*node));
            }
            Fault::Isolate(side) => self.separate(side, None),
        }
    }

    fn end(&mut self, fault: &Fault) {
        match fault {
            Fault::Stop(node) => self.world.start(*node, Start::Restore),
            Fault::LoseData(node) => self.world.wipe(*node),
            Fault::Isolate(_) => {}
        }
        self.separate("", None);
        self.world.heal(&[]);
    }

    fn change(&mut self, node: char, change: &Change) {
        let plan = self.world.propose(node, change);
        let has_result = |world: &World| world.applied(plan).is_some();
        self.world
            .run_until(&[(EVERYONE, EVERYONE, ALL)], has_result);
        self.world.applied(plan).unwrap().as_ref().unwrap();
        self.world.heal(&[]);
    }

    fn layout_at(&self, node: char) -> Layout {
        self.world.layout(node).clone()
    }
}

/// A scenario in progress on both drivers.
struct Scenario {
    seed: u64,
    rng: ChaCha8Rng,
    drivers: [Box<dyn Driver>; 2],
    members: Vec<char>,
    /// The nodes that have never been members.
    spare: Vec<char>,
    values: BTreeMap<Bytes, Bytes>,
    failures: usize,
}

impl Scenario {
    fn new(seed: u64) -> Self {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let nodes = rng.random_range(3..=5);
        let mut config = Config::new(NodeId(1), nodes).with_owners(3);
        config.partitions = rng.random_range(1..=4);
        config.sync_interval_ms = 20;
        config.request_timeout_ms = 60_000;
        let builder = Cluster::builder(nodes).configure(|it| it.clone_from(&config));
        let cluster = builder.build_for::<Register>().unwrap();
        let world = World::with(config);
        let sides = [String::new(), EVERYONE.into()];
        let (members, spare) = EVERYONE.split_at(nodes as usize);
        Self {
            seed,
            rng,
            drivers: [Box::new(cluster), Box::new(Nodes { world, sides })],
            members: members.chars().collect(),
            spare: spare.chars().collect(),
            values: BTreeMap::new(),
            failures: 0,
        }
    }

    fn member(&mut self) -> char {
        *self.members.choose(&mut self.rng).unwrap()
    }

    /// Sends random requests through the members that run.
    fn request(&mut self, fault: Option<&Fault>) {
        let node = self.member();
        if matches!(fault, Some(Fault::Stop(down) | Fault::LoseData(down)) if *down == node) {
            return;
        }
        let key = Bytes::from(format!("key {}", self.rng.random_range(0..6)));
        let value = Bytes::from(self.rng.random::<u32>().to_string());
        let (command, written) = match self.rng.random_range(0..5) {
            0 => (RegisterWrite::delete().into_command(key.clone()), None),
            1 | 2 => (
                RegisterWrite::put(value.clone()).into_command(key.clone()),
                Some(value),
            ),
            _ => (Command::get(key.clone()), None),
        };
        let levels = [
            Level::Quorum,
            Level::Quorum,
            Level::Linearizable,
            Level::All,
        ];
        let request = Request::new(command, *levels.choose(&mut self.rng).unwrap());
        let answers = self
            .drivers
            .each_mut()
            .map(|it| it.execute(node, request.clone()));

        let context = format!(
            "seed {}: {request:?} at {node} under {fault:?}: {answers:?}",
            self.seed
        );
        assert_eq!(answers[0].is_ok(), answers[1].is_ok(), "{context}");
        if let Err(error) = &answers[0] {
            // The nodes are told of each fault, so they fail before a write has any effect.
            assert!(!error.may_take_effect(), "{context}");
            assert!(fault.is_some(), "{context}");
            self.failures += 1;
        } else if !request.command.is_write() {
            let expected = self.values.get(&key).cloned();
            assert_eq!(
                answers.each_ref().map(value_of),
                [expected.clone(), expected],
                "{context}"
            );
        } else if let Some(value) = written {
            self.values.insert(key, value);
        } else {
            self.values.remove(&key);
        }
    }

    fn requests_under_a_fault(&mut self) {
        let node = self.member();
        let fault = match self.rng.random_range(0..3) {
            0 => Fault::Stop(node),
            1 => Fault::LoseData(node),
            _ => Fault::Isolate([node, self.member()].into_iter().collect()),
        };
        for driver in &mut self.drivers {
            driver.begin(&fault);
        }
        for _ in 0..8 {
            self.request(Some(&fault));
        }
        for driver in &mut self.drivers {
            driver.end(&fault);
        }
    }

    /// Adds, removes or replaces a node, as far as at least three remain.
    fn change_layout(&mut self) {
        let operator = self.member();
        let mut change = Change::new();
        if !self.spare.is_empty() && self.rng.random_bool(0.7) {
            let node = self.spare.remove(0);
            self.members.push(node);
            change = change.add(id(node));
        }
        if self.members.len() > 3 && (change == Change::new() || self.rng.random_bool(0.5)) {
            let oldest = self.rng.random_range(0..3);
            change = change.remove(id(self.members.remove(oldest)));
        }
        if change == Change::new() {
            return;
        }
        for driver in &mut self.drivers {
            driver.change(operator, &change);
        }
        let [of_cluster, of_nodes] = self.drivers.each_ref().map(|driver| {
            let layout = driver.layout_at(self.members[0]);
            let owners = layout.partitions().map(|id| layout.owners(id));
            owners.collect::<Vec<_>>()
        });
        assert_eq!(of_cluster, of_nodes, "seed {}: {change:?}", self.seed);
    }
}

#[test]
fn cluster_and_nodes_give_the_same_results_under_faults_and_layout_changes() {
    let mut failures = 0;
    for seed in 0..sample(3, 100) {
        let mut scenario = Scenario::new(seed);
        for _ in 0..3 {
            scenario.requests_under_a_fault();
            scenario.change_layout();
            for _ in 0..8 {
                scenario.request(None);
            }
        }
        failures += scenario.failures;
    }
    assert!(failures > 0, "no fault has affected a request");
}
