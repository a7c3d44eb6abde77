//! Nodes in virtual time, over links that open and close as TCP connections do.

use crdt::ReplicaId;
use crdt::causal::{CausalContext, Dot};
use rand::rngs::ChaCha8Rng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use std::collections::{BTreeMap, BTreeSet};

use crate::api::NodeId;
use crate::members::{Members, Message};

pub(super) const STEP_MS: u64 = 100;

/// How long the transport takes to open a link between neighbours, and to close one whose peer is silent.
const OPENING_MS: u64 = 200;
const DEAD_MS: u64 = 2_500;

pub(super) struct Process {
    pub(super) members: Members,
    pub(super) is_running: bool,
    /// Whether the process has the one write that exists.
    has_data: bool,
    /// When its request to a seed ends, and the seed if it could be reached.
    asking: Option<(u64, Option<usize>)>,
    pub(super) paused_until_ms: u64,
    /// Processes on different sides cannot reach each other.
    pub(super) side: u8,
    /// The speed of the monotonic clock, in percent.
    speed: u64,
    started_ms: u64,
    dialled: Vec<(NodeId, Option<String>)>,
    /// The members at the end of the previous step, and the revision that they belong to.
    pub(super) listed: BTreeSet<NodeId>,
    revision: u64,
}

#[derive(Default)]
struct Pair {
    /// The number of ends that dial the other.
    diallers: u8,
    is_up: bool,
    /// For how long the link has been in the wrong state.
    wrong_ms: u64,
}

pub(super) struct World {
    pub(super) rng: ChaCha8Rng,
    pub(super) now_ms: u64,
    /// The address of a process is its index.
    pub(super) processes: Vec<Process>,
    pub(super) seeds: Vec<usize>,
    pub(super) loss: f64,
    /// The round trip between processes whose indexes are not both even or both odd.
    pub(super) round_trip_ms: u64,
    has_data: bool,
    /// The pairs of which one cannot dial the other. A link needs both directions.
    pub(super) one_way: BTreeSet<(usize, usize)>,
    /// Who has taken whom off its list, although that one runs and can be reached.
    pub(super) false_downs: Vec<(usize, NodeId)>,
    pub(super) records_sent: usize,
    pairs: BTreeMap<(usize, usize), Pair>,
    flights: Vec<(u64, usize, usize, Message)>,
    by_id: BTreeMap<NodeId, usize>,
}

impl World {
    /// Starts `size` nodes, whose seed is the first.
    pub(super) fn new(seed: u64, size: usize) -> Self {
        let mut world = Self {
            rng: ChaCha8Rng::seed_from_u64(seed),
            now_ms: 0,
            processes: Vec::new(),
            seeds: vec![0],
            loss: 0.0,
            round_trip_ms: 0,
            has_data: false,
            one_way: BTreeSet::new(),
            false_downs: Vec::new(),
            records_sent: 0,
            pairs: BTreeMap::new(),
            flights: Vec::new(),
            by_id: BTreeMap::new(),
        };
        for _ in 0..size {
            world.start();
        }
        world
    }

    pub(super) fn start(&mut self) -> usize {
        let id = NodeId(self.rng.random());
        self.start_as(id)
    }

    /// Starts a process that advertises the address of the process `index`.
    pub(super) fn start_at(&mut self, index: usize) -> usize {
        let started = self.start();
        self.processes[started]
            .members
            .set_address(index.to_string());
        started
    }

    /// Starts a process whose wall clock is wrong by up to a year.
    pub(super) fn start_as(&mut self, id: NodeId) -> usize {
        let index = self.processes.len();
        let unix_ms = self.rng.random_range(1_770_000_000_000..1_830_000_000_000);
        let mut members = Members::new(id, Some(index.to_string()), unix_ms, self.rng.random());
        members.set_seeds(1);
        self.processes.push(Process {
            members,
            has_data: false,
            asking: None,
            is_running: true,
            paused_until_ms: 0,
            side: 0,
            speed: self.rng.random_range(95..=105),
            started_ms: self.now_ms,
            dialled: Vec::new(),
            listed: BTreeSet::new(),
            revision: 0,
        });
        // The transport has one link for each ID, so a restart closes the links of the old process.
        if let Some(old) = self.by_id.insert(id, index)
            && !self.processes[old].is_running
        {
            self.close_links_of(old);
        }
        index
    }

    pub(super) fn id(&self, index: usize) -> NodeId {
        self.processes[index].members.own()
    }

    pub(super) fn running(&self) -> Vec<usize> {
        let all = 0..self.processes.len();
        all.filter(|it| self.processes[*it].is_running).collect()
    }

    pub(super) fn shut_down(&mut self, index: usize) {
        self.processes[index].members.leave();
        self.send(index);
        self.processes[index].is_running = false;
    }

    /// Gives all processes a write. From now on, none may report that it has synced without that.
    pub(super) fn write(&mut self) {
        self.has_data = true;
        self.processes.iter_mut().for_each(|it| it.has_data = true);
    }

    /// Returns the number of links of each process.
    pub(super) fn degrees(&self) -> Vec<usize> {
        let mut degrees = vec![0; self.processes.len()];
        for ((one, other), _) in self.pairs.iter().filter(|(_, pair)| pair.is_up) {
            degrees[*one] += 1;
            degrees[*other] += 1;
        }
        degrees
    }

    pub(super) fn run(&mut self, ms: u64) {
        for _ in 0..ms / STEP_MS {
            self.step();
        }
    }

    /// Runs until each node has synced, and lists exactly the running nodes on its side. Panics after
    /// `limit_ms`, or if a healthy member was reported down.
    pub(super) fn settle(&mut self, what: &str, limit_ms: u64) {
        let start_ms = self.now_ms;
        while !self.is_settled() {
            assert!(self.now_ms < start_ms + limit_ms, "{what} takes too long");
            self.step();
        }
        assert_eq!(self.false_downs, [], "during {what}");
        println!("{what}: {} ms", self.now_ms - start_ms);
    }

    fn is_settled(&self) -> bool {
        let running = self.running();
        let mut sides = BTreeMap::<u8, BTreeSet<NodeId>>::new();
        for &index in &running {
            let side = sides.entry(self.processes[index].side).or_default();
            if !side.insert(self.id(index)) {
                return false;
            }
        }
        let mut processes = running.iter().map(|index| &self.processes[*index]);
        processes.all(|it| it.members.has_synced() && it.listed == sides[&it.side])
    }

    fn step(&mut self) {
        self.now_ms += STEP_MS;
        let arrived = self.flights.extract_if(.., |it| it.0 <= self.now_ms);
        for (_, from, to, message) in arrived.collect::<Vec<_>>() {
            if self.is_awake(to) && !self.rng.random_bool(self.loss) {
                let from = self.id(from);
                let Process {
                    members, has_data, ..
                } = &mut self.processes[to];
                members.handle_message(from, message, &|| events(*has_data));
            }
        }
        self.update_links();
        for index in 0..self.processes.len() {
            if self.is_awake(index) {
                self.ask_seed(index);
                self.tick(index);
            }
        }
    }

    fn tick(&mut self, index: usize) {
        let process = &mut self.processes[index];
        let elapsed_ms = (self.now_ms - process.started_ms) * process.speed / 100;
        process
            .members
            .handle_tick(elapsed_ms, &|| events(process.has_data));
        assert!(
            process.has_data == self.has_data || !process.members.has_synced(),
            "process {index} has synced without the data"
        );
        if process.members.has_twin() {
            let id = NodeId(self.rng.random());
            self.close_links_of(index);
            self.processes[index].members.rename(id);
            self.by_id.insert(id, index);
        }
        self.send(index);
        self.dial(index);
        self.note_downs(index);
    }

    fn ask_seed(&mut self, index: usize) {
        if let Some((_, seed)) = self.processes[index]
            .asking
            .take_if(|it| it.0 <= self.now_ms)
        {
            let contact = seed.map(|seed| (seed, self.id(seed), self.round_trip_ms(index, seed)));
            let members = &mut self.processes[index].members;
            if let Some((seed, id, round_trip_ms)) = contact {
                members.handle_contact(id, Some(seed.to_string()), 4 * round_trip_ms);
            }
            members.handle_seed_end(0);
        }
        for _ in self.processes[index].members.take_seed_requests() {
            let seed = self.seeds.choose(&mut self.rng).copied();
            let seed = seed.filter(|seed| self.can_link(index, *seed));
            let wait_ms = seed.map_or(DEAD_MS, |seed| 4 * self.round_trip_ms(index, seed));
            self.processes[index].asking = Some((self.now_ms + wait_ms, seed));
        }
    }

    const fn round_trip_ms(&self, one: usize, other: usize) -> u64 {
        self.round_trip_ms * ((one + other) % 2) as u64
    }

    fn send(&mut self, from: usize) {
        for (to, message) in self.processes[from].members.take_messages() {
            if let Message::Records(records) = &message {
                self.records_sent += records.len();
            }
            let twins = (0..self.processes.len()).filter(|it| self.id(*it) == to);
            let mut candidates = self.by_id.get(&to).copied().into_iter().chain(twins);
            let is_linked = |to: &usize| {
                let pair = self.pairs.get(&ordered(from, *to));
                pair.is_some_and(|it| it.is_up) && self.can_link(from, *to)
            };
            if let Some(to) = candidates.find(is_linked) {
                let arrival_ms = self.now_ms + self.round_trip_ms(from, to) / 2;
                self.flights.push((arrival_ms, from, to, message));
            }
        }
    }

    fn dial(&mut self, index: usize) {
        let dialled = self.processes[index].members.dialled();
        if dialled == self.processes[index].dialled {
            return;
        }
        let before = std::mem::replace(&mut self.processes[index].dialled, dialled.clone());
        for (nodes, change) in [(before, -1), (dialled, 1)] {
            for (_, address) in nodes {
                let other = address.and_then(|it| it.parse().ok()).expect("an index");
                let pair = self.pairs.entry(ordered(index, other)).or_default();
                pair.diallers = pair.diallers.saturating_add_signed(change);
            }
        }
    }

    fn update_links(&mut self) {
        let mut pairs = std::mem::take(&mut self.pairs);
        pairs.retain(|&(one, other), pair| {
            // The transport refuses a node with its own ID.
            let works = self.can_link(one, other) && self.id(one) != self.id(other);
            // It also refuses a second process with the ID of a connected one.
            let is_taken = [(one, other), (other, one)].iter().any(|(at, peer)| {
                !pair.is_up
                    && self.processes[*at]
                        .members
                        .links
                        .contains_key(&self.id(*peer))
            });
            let should_be_up = pair.diallers > 0 && works && !is_taken;
            pair.wrong_ms = if should_be_up == pair.is_up {
                0
            } else {
                pair.wrong_ms + STEP_MS
            };
            // TCP, TLS and the handshake take four round trips, and the other end then dials back.
            let handshakes_ms = 8 * self.round_trip_ms(one, other) * u64::from(should_be_up);
            if pair.is_up && works && self.rng.random_ratio(1, 10) {
                let has_data = self.processes[one].has_data || self.processes[other].has_data;
                for end in [one, other] {
                    self.processes[end].has_data = has_data;
                }
            }
            if pair.wrong_ms
                >= if works {
                    OPENING_MS + handshakes_ms
                } else {
                    DEAD_MS
                }
            {
                pair.is_up = should_be_up;
                self.tell_ends(one, other, should_be_up);
            }
            pair.diallers > 0 || pair.is_up
        });
        self.pairs = pairs;
    }

    fn close_links_of(&mut self, index: usize) {
        let mut pairs = std::mem::take(&mut self.pairs);
        for (&(one, other), pair) in &mut pairs {
            if (one == index || other == index) && std::mem::take(&mut pair.is_up) {
                self.tell_ends(one, other, false);
            }
        }
        self.pairs = pairs;
    }

    fn tell_ends(&mut self, one: usize, other: usize, is_up: bool) {
        for (at, peer) in [(one, other), (other, one)] {
            let peer = self.id(peer);
            let members = &mut self.processes[at].members;
            if is_up {
                members.handle_opened(peer);
            } else {
                members.handle_closed(peer);
            }
        }
    }

    fn note_downs(&mut self, index: usize) {
        let process = &mut self.processes[index];
        if process.revision == process.members.revision() {
            return;
        }
        process.revision = process.members.revision();
        let listed = process.members.members().map(|(id, _)| id).collect();
        let before = std::mem::replace(&mut process.listed, listed);
        let process = &self.processes[index];
        for id in before.difference(&process.listed) {
            let other = &self.processes[self.by_id[id]];
            if other.is_running && other.side == process.side && other.members.own() == *id {
                self.false_downs.push((index, *id));
            }
        }
    }

    fn is_awake(&self, index: usize) -> bool {
        let process = &self.processes[index];
        process.is_running && self.now_ms >= process.paused_until_ms
    }

    fn can_link(&self, one: usize, other: usize) -> bool {
        self.is_awake(one)
            && self.is_awake(other)
            && self.processes[one].side == self.processes[other].side
            && !self.one_way.contains(&ordered(one, other))
    }
}

pub(super) fn ordered(one: usize, other: usize) -> (usize, usize) {
    (one.min(other), one.max(other))
}

pub(super) fn events(has_data: bool) -> CausalContext {
    has_data
        .then(|| Dot::new(ReplicaId(1), 1))
        .into_iter()
        .collect()
}
