//! Random rounds: each draws a cluster, a load and a mix of faults from its seed.

use rand::rngs::ChaCha8Rng;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rand::{RngExt as _, SeedableRng as _};
use std::fmt;
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use super::checks::{converge, time_to_recover};
use super::cluster::{Cluster, current_program};
use super::history::{DiskLoss, Partition};
use super::load::{Writes, lasting, under_load};
use super::messages::Store;
use super::shape::{KIB, MIB, Shape, TIMEOUT, bytes_per_second};
use super::slowness::Slowness;
use super::{FIVE_STORES, name_of, report, run_cases};
use crate::rounds::rounds_and_seed;

const VALUE_BYTES: [usize; 5] = [64, KIB, 16 * KIB, 128 * KIB, MIB];
const LINK_MBIT: [Option<u32>; 6] = [Some(2), Some(4), Some(8), Some(20), Some(50), None];

/// The load on unlimited links is that of links with this rate.
const NOMINAL_MBIT: u32 = 20;

/// A burst uses larger values than the round, if it would otherwise exceed this many requests per
/// second. The links are then the limit, and not the CPU.
const MAX_BURST_RATE: f64 = 150.0;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    /// All nodes take writes at five times the capacity.
    Burst,
    Slow(Slowness),
    Kill,
    /// The node is killed, and restarts without its data.
    DiskLoss,
    /// Node 1 and all nodes below the given ID are cut off from the others.
    Partition,
}

/// A fault, with its times in milliseconds.
#[derive(Debug)]
struct Episode {
    fault: Fault,
    node: u32,
    start: u64,
    length: u64,
}

struct Round {
    shape: Shape,
    mbit: Option<u32>,
    value_bytes: usize,
    episodes: Vec<Episode>,
    /// A distant node, and its round trip in milliseconds.
    distant: Option<(u32, u64)>,
}

/// The seed of a round, which prints as the command that replays it.
struct Seed(Store, u64);

impl fmt::Debug for Seed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let store = name_of(self.0);
        let seed = self.1;
        write!(
            f,
            "[tests/faults stores --store {store} --rounds 1 --seed {seed}]"
        )
    }
}

/// Every store keeps its guarantees under a mix of faults, and serves again within two timeouts.
pub(crate) fn stores() {
    let (rounds, first) = rounds_and_seed("stores", 3);
    let seeds = (0..rounds).map(|round| first.wrapping_add(round));
    let cases = seeds.flat_map(|seed| FIVE_STORES.map(|store| (store, Seed(store, seed))));
    run_cases(cases, |store, Seed(_, seed)| {
        Round::draw(store, seed).play(seed);
    });
}

impl Round {
    fn draw(store: Store, seed: u64) -> Self {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        rng.set_stream(u64::MAX - store as u64);
        let nodes = rng.random_range(3..=9);
        let shape = Shape { store, nodes };
        let (mbit, value_bytes) = loop {
            let mbit = *LINK_MBIT.choose(&mut rng).expect("a rate");
            let bytes = *VALUE_BYTES.choose(&mut rng).expect("a size");
            // A read can bring a copy from each peer through one link.
            let read = f64::from(nodes - 1) * bytes as f64;
            if mbit.is_none_or(|mbit| read / bytes_per_second(mbit) < TIMEOUT.as_secs_f64() / 2.0) {
                break (mbit, bytes);
            }
        };

        let slowness = *[Slowness::Disk, Slowness::Link]
            .choose(&mut rng)
            .expect("a fault");
        let mut faults = vec![
            Fault::Slow(slowness),
            Fault::Slow(Slowness::Pause),
            Fault::Kill,
            Fault::DiskLoss,
            Fault::Partition,
        ];
        faults.shuffle(&mut rng);
        faults.truncate(rng.random_range(1..=3));
        let mut victims: Vec<u32> = shape.ids().collect();
        victims.shuffle(&mut rng);
        let mut targets: Vec<(Fault, u32)> = faults.into_iter().zip(victims).collect();
        if rng.random_bool(0.6) {
            targets.push((Fault::Burst, 0));
        }
        let episode = |(fault, node)| Episode {
            fault,
            node,
            start: rng.random_range(500..3_000),
            length: match fault {
                // Such a store accepts the whole burst, and needs five times as long to spread it.
                Fault::Burst if shape.needs_one_replica() => rng.random_range(500..1_500),
                _ => rng.random_range(1_000..6_000),
            },
        };
        let episodes = targets.into_iter().map(episode).collect();
        let distant = (rng.random_range(1..=nodes), rng.random_range(20..=150));
        Self {
            shape,
            mbit,
            value_bytes,
            episodes,
            distant: rng.random_bool(0.4).then_some(distant),
        }
    }

    fn play(&self, seed: u64) {
        let start = Instant::now();
        report(&self.to_string());
        let cluster = Cluster::start(
            self.shape,
            self.victim(Fault::Slow(Slowness::Disk)).as_slice(),
        );
        let emptied = self.victim(Fault::DiskLoss);
        if emptied.is_some() {
            self.preload(&cluster);
        }
        cluster.network.limit_all(self.mbit);
        if let Some((node, round_trip_ms)) = self.distant {
            cluster.network.move_away(node, round_trip_ms);
        }

        let settled = Instant::now();
        let steady = (self.capacity(self.value_bytes) / 6.0).min(10.0);
        let recovery = under_load(&cluster, seed, (self.value_bytes, steady), || {
            thread::scope(|scope| {
                for episode in &self.episodes {
                    scope.spawn(|| self.inject(&cluster, episode, settled));
                }
            });
            // The time that an empty node needs depends on the amount of data.
            let with_data = self.shape.ids().filter(|node| Some(*node) != emptied);
            let recovery = time_to_recover(&cluster, &with_data.collect::<Vec<_>>());
            if let Some(node) = emptied {
                cluster.await_ready(node);
                time_to_recover(&cluster, &[node]);
            }
            recovery
        });
        converge(&cluster);

        let history = cluster.history();
        let requests = history.records.len();
        let succeeded = history
            .records
            .values()
            .filter_map(|it| it.succeeded())
            .count();
        drop(history);
        report(&format!(
            "{succeeded} of {requests} requests succeeded; recovered in {recovery:.1?}; took {:.1?}",
            start.elapsed()
        ));
        assert!(recovery <= 2 * TIMEOUT, "recovery took {recovery:.1?}");
    }

    fn victim(&self, fault: Fault) -> Option<u32> {
        let episode = self.episodes.iter().find(|episode| episode.fault == fault);
        episode.map(|episode| episode.node)
    }

    fn capacity(&self, value_bytes: usize) -> f64 {
        self.shape
            .capacity(self.mbit.unwrap_or(NOMINAL_MBIT), value_bytes)
    }

    /// Returns the size of values of which five times the capacity is at most [`MAX_BURST_RATE`].
    fn bulk_bytes(&self) -> usize {
        let smallest = 5.0 * self.capacity(1) / MAX_BURST_RATE;
        self.value_bytes.max(smallest as usize)
    }

    /// Stores as much data as the links carry in two seconds, so that catching up takes a while.
    fn preload(&self, cluster: &Cluster) {
        let bytes = self.bulk_bytes();
        let count = (2.0 * self.capacity(bytes)) as usize;
        Writes::through_all(cluster, "old", bytes).pipeline(cluster, 4, |sent| sent < count);
        converge(cluster);
    }

    /// Waits for the start of an episode, injects its fault, and ends the fault.
    fn inject(&self, cluster: &Cluster, episode: &Episode, settled: Instant) {
        let node = episode.node;
        let length = Duration::from_millis(episode.length);
        sleep(Duration::from_millis(episode.start));
        match episode.fault {
            Fault::Burst => {
                let bytes = self.bulk_bytes();
                let burst = Writes::through_all(cluster, "burst", bytes);
                burst.at_rate(cluster, 5.0 * self.capacity(bytes), lasting(length));
            }
            Fault::Slow(slowness) => slowness.during(cluster, node, self.mbit, || sleep(length)),
            Fault::Kill => {
                cluster.kill(node);
                cluster.history().has_restart = true;
                sleep(length);
                cluster.launch(node, &current_program());
            }
            Fault::DiskLoss => {
                cluster.kill(node);
                let unreplicated = settled..Instant::now();
                cluster.history().disk_loss = Some(DiskLoss { node, unreplicated });
                cluster.erase_disk(node);
                sleep(length);
                cluster.launch(node, &current_program());
            }
            Fault::Partition => {
                let side: Vec<u32> = (1..node.max(2)).collect();
                cluster.network.partition(&side);
                let start = Instant::now();
                sleep(length);
                let during = start..Instant::now();
                cluster.network.heal();
                cluster.history().partition = Some(Partition { side, during });
            }
        }
    }
}

impl fmt::Display for Round {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            mbit, value_bytes, ..
        } = self;
        write!(
            f,
            "{} nodes, {mbit:?} Mbit/s, {value_bytes} B",
            self.shape.nodes
        )?;
        if let Some((node, round_trip_ms)) = self.distant {
            write!(f, ", node {node} is {round_trip_ms} ms away")?;
        }
        for Episode {
            fault,
            node,
            start,
            length,
        } in &self.episodes
        {
            write!(f, ", {fault:?}({node}) {start}..{} ms", start + length)?;
        }
        Ok(())
    }
}
