//! Commands compete for locks in virtual time, while messages are lost and nodes stall and restart.

use rand::rngs::ChaCha8Rng;
use rand::{RngExt as _, SeedableRng as _};
use std::pin::Pin;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering::Relaxed};
use std::task::{Context, Poll, Waker};

use super::*;

const NODES: u32 = 6;
const KEYS: [&[u8]; 2] = [b"a", b"b"];
const FAULTS_END_MS: u64 = 12_000;

/// The replicas of the only partition in each epoch.
const REPLICAS: [&[u32]; 3] = [&[1, 2, 3], &[4, 5, 6], &[1, 2, 3, 4, 5]];

/// What a node knows, which outlasts a restart.
#[derive(Default)]
struct Knowledge {
    epoch: AtomicU32,
    starts: AtomicU64,
}

struct Simulated {
    node: NodeId,
    now_ms: Arc<AtomicU64>,
    known: Arc<Knowledge>,
}

impl Environment for Simulated {
    fn now_ms(&self) -> u64 {
        self.now_ms.load(Relaxed)
    }

    fn seats(&self) -> Result<Seats, RequestError> {
        let epoch = self.known.epoch.load(Relaxed);
        let replicas: Arc<[NodeId]> = (REPLICAS[epoch as usize].iter())
            .map(|id| NodeId(*id))
            .collect();
        let has_entered = replicas.contains(&self.node);
        let seat = Seat {
            epoch,
            needed: replicas.len() / 2 + 1,
            reachable: replicas.len(),
            forwards_to: (!has_entered).then_some(replicas[0]),
            has_entered,
            replicas,
        };
        Ok(Seats {
            placement: Placement::new(1, 1, 1),
            partitions: vec![seat],
            is_first_start: self.known.starts.load(Relaxed) == 1,
            running: Vec::new(),
            timeout_ms: 2_000,
        })
    }

    fn wake(&self) {}
}

/// A command on one or both keys.
struct Command {
    keys: Vec<usize>,
    claims: Vec<Claim>,
    sharing: Vec<Sharing>,
    started_ms: u64,
    /// The step of the simulation at which the command last got all its locks.
    held_at: u64,
    stage: Stage,
}

enum Stage {
    Waiting,
    Reading { until_ms: u64 },
    Writing { until_ms: u64 },
    Ending(u64, Pin<Box<dyn Future<Output = bool>>>),
}

/// The steps between which a command has relied on a lock that it was told it had kept.
#[derive(Debug)]
struct Tenure {
    key: usize,
    sharing: Sharing,
    steps: (u64, u64),
}

struct Member {
    locks: Locks,
    known: Arc<Knowledge>,
    commands: Vec<Command>,
    stalled_until_ms: u64,
    /// Until when the node's messages are lost or very late.
    cut_until_ms: u64,
}

#[derive(Default)]
struct Results {
    tenures: Vec<Tenure>,
    /// When the commands started that have failed.
    failed_ms: Vec<u64>,
}

struct World {
    rng: ChaCha8Rng,
    now_ms: Arc<AtomicU64>,
    step: u64,
    members: Vec<Member>,
    in_flight: Vec<(u64, NodeId, NodeId, Batch)>,
    results: Results,
}

fn start(node: NodeId, now_ms: &Arc<AtomicU64>, known: &Arc<Knowledge>) -> Locks {
    let starts = known.starts.fetch_add(1, Relaxed);
    let environment = Simulated {
        node,
        now_ms: Arc::clone(now_ms),
        known: Arc::clone(known),
    };
    Locks::new(node, starts << 32, Box::new(environment))
}

impl Command {
    fn new(locks: &Locks, rng: &mut ChaCha8Rng, now_ms: u64) -> Self {
        let keys = [vec![0], vec![0], vec![1], vec![0, 1], vec![1, 0]];
        let keys = keys[rng.random_range(0..keys.len())].clone();
        let priority = locks.next_priority();
        let claim = |key: &usize| {
            let sharing = |coordinator| match rng.random_range(0..4) {
                0 => Sharing::Alone,
                1 => Sharing::Strings,
                _ => Sharing::Coordinator(coordinator),
            };
            (locks.claim(KEYS[*key], priority, sharing)).expect("all replicas seem reachable")
        };
        let claims: Vec<_> = keys.iter().map(claim).collect();
        Self {
            sharing: claims.iter().map(Claim::sharing).collect(),
            keys,
            claims,
            started_ms: now_ms,
            held_at: 0,
            stage: Stage::Waiting,
        }
    }

    /// Returns `Some` once the command is over, with whether it has kept its locks.
    fn advance(&mut self, step: u64, now_ms: u64, work_ms: u64) -> Option<bool> {
        let mut context = Context::from_waker(Waker::noop());
        let until_ms = now_ms + work_ms;
        match &mut self.stage {
            Stage::Waiting => {
                let polls = self.claims.iter_mut().map(|it| it.poll(&context));
                let polls: Vec<_> = polls.collect();
                if polls.iter().any(|it| matches!(it, Poll::Ready(Err(_)))) {
                    return Some(false);
                }
                if polls.iter().all(Poll::is_ready) {
                    self.held_at = step;
                    self.stage = Stage::Reading { until_ms };
                }
            }
            Stage::Reading { until_ms: due_ms } if *due_ms <= now_ms => {
                self.stage = if Claim::begin(&self.claims) {
                    Stage::Writing { until_ms }
                } else {
                    Stage::Waiting
                };
            }
            Stage::Writing { until_ms } if *until_ms <= now_ms => {
                let ends: Vec<_> = self.claims.drain(..).map(Claim::end).collect();
                let all = async {
                    let mut were_kept = true;
                    for end in ends {
                        were_kept &= end.await;
                    }
                    were_kept
                };
                self.stage = Stage::Ending(step, Box::pin(all));
            }
            Stage::Ending(_, all) => {
                if let Poll::Ready(were_kept) = all.as_mut().poll(&mut context) {
                    return Some(were_kept);
                }
            }
            Stage::Reading { .. } | Stage::Writing { .. } => {}
        }
        None
    }

    fn tenures(&self) -> impl Iterator<Item = Tenure> {
        let Stage::Ending(written_at, _) = self.stage else {
            panic!("the command has not written");
        };
        let locks = self.keys.iter().zip(&self.sharing);
        locks.map(move |(key, sharing)| Tenure {
            key: *key,
            sharing: *sharing,
            steps: (self.held_at, written_at),
        })
    }
}

impl World {
    fn new(seed: u64) -> Self {
        let now_ms = Arc::default();
        let members = (1..=NODES).map(|id| {
            let known = Arc::default();
            Member {
                locks: start(NodeId(id), &now_ms, &known),
                known,
                commands: Vec::new(),
                stalled_until_ms: 0,
                cut_until_ms: 0,
            }
        });
        Self {
            members: members.collect(),
            rng: ChaCha8Rng::seed_from_u64(seed),
            now_ms,
            step: 0,
            in_flight: Vec::new(),
            results: Results::default(),
        }
    }

    fn strike(&mut self, now_ms: u64) {
        let at = self.rng.random_range(0..NODES);
        let until_ms = now_ms + self.rng.random_range(100..2_000);
        let latest = self.members.iter().map(|it| it.known.epoch.load(Relaxed));
        let latest = latest.max().unwrap_or(0);
        let member = &mut self.members[at as usize];
        match self.rng.random_range(0..1_000) {
            0..4 => member.stalled_until_ms = until_ms,
            4..10 => member.cut_until_ms = until_ms,
            10..16 => {
                member.commands.clear();
                member.locks = start(NodeId(at + 1), &self.now_ms, &member.known);
            }
            16..100 => member.known.epoch.store(latest, Relaxed),
            100 if latest < 2 => {
                // A majority of the replicas leaves an epoch before anybody enters the next.
                for id in &REPLICAS[latest as usize][1..] {
                    let known = &self.members[*id as usize - 1].known;
                    known.epoch.store(latest + 1, Relaxed);
                }
            }
            _ => {}
        }
    }

    /// Runs 5 ms. Each node has up to `clients` commands.
    fn run(&mut self, has_faults: bool, clients: usize) {
        let now_ms = self.now_ms.fetch_add(5, Relaxed) + 5;
        if has_faults {
            self.strike(now_ms);
        }
        for (id, member) in (1..).map(NodeId).zip(&mut self.members) {
            if now_ms < member.stalled_until_ms {
                continue;
            }
            let is_due = |it: &mut (u64, NodeId, NodeId, Batch)| it.0 <= now_ms && it.2 == id;
            for (_, from, _, batch) in self.in_flight.extract_if(.., is_due) {
                member.locks.receive(from, batch);
            }
            if now_ms.is_multiple_of(TICK_MS) {
                member.locks.tick();
            }
            if member.commands.len() < clients {
                (member.commands).push(Command::new(&member.locks, &mut self.rng, now_ms));
            }
            member.commands.retain_mut(|command| {
                self.step += 1;
                let is_slow = has_faults && self.rng.random_ratio(1, 20);
                let work_ms = self.rng.random_range(0..if is_slow { 1_500 } else { 10 });
                let end = command.advance(self.step, now_ms, work_ms);
                match end {
                    Some(true) => self.results.tenures.extend(command.tenures()),
                    Some(false) => self.results.failed_ms.push(command.started_ms),
                    None => {}
                }
                end.is_none()
            });
        }
        self.send(now_ms);
    }

    fn send(&mut self, now_ms: u64) {
        for (from, member) in (1..).map(NodeId).zip(&self.members) {
            for (to, batch) in member.locks.take_batches() {
                let cut_until_ms = self.members[to.0 as usize - 1].cut_until_ms;
                let cut_until_ms = cut_until_ms.max(member.cut_until_ms);
                if cut_until_ms <= now_ms || self.rng.random() {
                    let due_ms = now_ms.max(cut_until_ms) + self.rng.random_range(0..10);
                    self.in_flight.push((due_ms, from, to, batch));
                }
            }
        }
    }

    fn run_until(&mut self, end_ms: u64, has_faults: bool, clients: usize) {
        while self.now_ms.load(Relaxed) < end_ms {
            self.run(has_faults, clients);
        }
    }
}

fn assert_exclusion(tenures: &mut [Tenure], seed: u64) {
    tenures.sort_by_key(|it| (it.key, it.steps));
    for (at, first) in tenures.iter().enumerate() {
        let overlaps = |it: &&Tenure| it.key == first.key && it.steps.0 < first.steps.1;
        for second in tenures[at + 1..].iter().take_while(overlaps) {
            let may_share = first.sharing == second.sharing && first.sharing != Sharing::Alone;
            assert!(may_share, "seed {seed}: {first:?} overlaps {second:?}");
        }
    }
}

#[test]
fn commands_exclude_each_other_under_faults_and_all_succeed_afterwards() {
    let seeds = std::env::var("LOCK_SEEDS").map_or(30, |it| it.parse().expect("a number"));
    for seed in 0..seeds {
        let mut world = World::new(seed);
        world.run_until(FAULTS_END_MS, true, 2);
        for member in &world.members {
            member.known.epoch.store(2, Relaxed);
        }
        // A node that jumps to the last epoch stands for a change that has ended.
        let calm_ms = FAULTS_END_MS + 6_000;
        world.run_until(calm_ms, false, 2);
        let before = world.results.tenures.len();
        world.run_until(calm_ms + 3_000, false, 2);

        let Results { tenures, failed_ms } = &mut world.results;
        assert!(tenures.len() > before + 50, "seed {seed}: little progress");
        assert!(failed_ms.iter().all(|ms| *ms < calm_ms), "seed {seed}");
        assert_exclusion(tenures, seed);
    }
}

#[test]
fn without_faults_no_command_fails_and_no_lock_remains() {
    for (seed, clients) in (0..).zip([1, 2, 5]) {
        let mut world = World::new(seed);
        world.run_until(4_000, false, clients);
        world.run_until(7_000, false, 0);

        assert_eq!(world.results.failed_ms, [0_u64; 0], "{clients} clients");
        assert!(world.results.tenures.len() > 100, "{clients} clients");
        assert_exclusion(&mut world.results.tenures, seed);
        assert!(
            world
                .members
                .iter()
                .all(|it| it.locks.state().table.is_empty())
        );
    }
}

#[test]
fn write_after_a_slow_read_keeps_its_lock_through_a_stall_and_a_switch_of_replicas() {
    for read_ms in [TICK_MS, LEASE_MS, 4 * LEASE_MS] {
        let now_ms = Arc::default();
        let known: [Arc<Knowledge>; 3] = Default::default();
        let nodes = [0, 1, 2].map(|at| start(NodeId(at as u32 + 1), &now_ms, &known[at]));
        let exchange = || {
            for from in nodes.iter().chain(&nodes) {
                for (to, batch) in from.take_batches() {
                    nodes[to.0 as usize - 1].receive(from.node(), batch);
                }
            }
        };
        let mut context = Context::from_waker(Waker::noop());
        let claim = nodes[0].claim(KEYS[0], nodes[0].next_priority(), |_| Sharing::Alone);
        let mut claim = claim.expect("all replicas seem reachable");
        exchange();
        assert!(matches!(claim.poll(&context), Poll::Ready(Ok(_))));
        for _ in 0..read_ms / TICK_MS {
            now_ms.fetch_add(TICK_MS, Relaxed);
            nodes.iter().for_each(Locks::tick);
            exchange();
        }
        assert!(Claim::begin(std::slice::from_ref(&claim)));

        known.iter().for_each(|it| it.epoch.store(1, Relaxed));
        now_ms.fetch_add(300, Relaxed);
        let end = std::pin::pin!(claim.end()).poll(&mut context);
        assert_eq!(end, Poll::Ready(true), "after a read of {read_ms} ms");
    }
}
