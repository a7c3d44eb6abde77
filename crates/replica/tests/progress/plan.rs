//! What a run simulates, and how a seed chooses that.

use rand::rngs::ChaCha8Rng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use replica::api::Gossip;
use replica::{ClockKind, Config, Level, NodeId};

/// The default request timeout.
pub(crate) const TIMEOUT_MS: u64 = 5_000;

/// The bytes per millisecond of 1 Mbit/s.
pub(crate) const MBIT: u64 = 125;

/// An allowance for the key, the dot, the timestamp and the headers that travel with a value.
const OVERHEAD_BYTES: u64 = 128;

/// An allowance for one writer in a causal context.
const WRITER_BYTES: u64 = 16;

/// A seed accepts a plan that costs more than this only with a proportionally lower chance.
const USUAL_COST: f64 = 10_000.0;

/// The bytes of a value that cost as much to simulate as one message.
const MESSAGE_COST_BYTES: f64 = 50_000.0;

/// So many values in a timeout are too few for random times to even out.
const FEW_VALUES: f64 = 16.0;

/// The size of a chunk.
pub(crate) const CHUNK_BYTES: u64 = 1 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Store {
    Majority,
    Timestamped,
    Causal,
    Sibling,
    Gossip,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Values {
    Lww,
    Register,
    MultiValue,
    Causal,
    Expiring,
    Table,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Trouble {
    /// All nodes take five times the writes that the links carry, for so many seconds.
    Writes(u64),
    /// All nodes take five times the reads that the links carry, of keys that they lack.
    Reads(u64),
    /// One node takes so many milliseconds for a commit.
    SlowDisk(u64),
    /// One node receives 1 Mbit/s.
    SlowLink,
    /// One node stops, and its connections time out.
    Pause,
    /// One node loses its data, and catches up under writes.
    Wipe,
    /// One node misses writes, and catches up under further ones.
    Absence,
    /// One node returns to a long backlog, empty or not, while writes take 40 % of its link.
    Backlog { is_wiped: bool },
    /// One client keeps many requests in flight, while the other nodes stall for half a timeout.
    Pipeline,
    /// Clients keep writing one key, through a node that is slow and through others.
    OneKey(Contest),
    /// So many clients of one node await their writes. Another reads what it has just written.
    Crowd(usize),
    /// So many clients await their writes, until the links narrow fiftyfold.
    Narrowing(usize),
    /// One node takes twice the writes that the links carry, beside a few small requests.
    MixedSizes,
    /// Some nodes of an overloaded cluster shut down, within so many milliseconds.
    Departures(u64),
}

/// The clients that write one key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Contest {
    /// The client of the slow node, that node's further latency, and the time of its commits.
    pub(crate) slow: Writer,
    pub(crate) distance_ms: u64,
    pub(crate) commit_ms: u64,
    /// The clients of two fast nodes, and their pause between calls.
    pub(crate) fast: [Option<Writer>; 2],
    pub(crate) pause_ms: u64,
}

/// How a client writes a contended key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Writer {
    Plain,
    /// It reads the key first, and needs a ballot only beside other ballots.
    AfterRead,
    Atomic,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Plan {
    pub(crate) seed: u64,
    pub(crate) store: Store,
    pub(crate) values: Values,
    pub(crate) level: Level,
    pub(crate) nodes: u32,
    pub(crate) mbit: u64,
    pub(crate) latency_ms: u64,
    pub(crate) commit_ms: u64,
    pub(crate) value_bytes: usize,
    pub(crate) trouble: Trouble,
    /// Whether requests may fail beside a slow node if they also fail without one.
    pub(crate) excuses_bursts: bool,
}

impl Store {
    pub(crate) const ALL: [Self; 5] = [
        Self::Majority,
        Self::Timestamped,
        Self::Causal,
        Self::Sibling,
        Self::Gossip,
    ];
}

impl Plan {
    /// Returns a plan for five nodes of `store` with its defaults, on a local network.
    pub(crate) const fn new(store: Store, mbit: u64, value_bytes: usize, trouble: Trouble) -> Self {
        Self {
            seed: 0,
            store,
            values: match store {
                Store::Sibling => Values::MultiValue,
                _ => Values::Lww,
            },
            level: match store {
                Store::Majority => Level::Quorum,
                Store::Timestamped => Level::Sloppy,
                _ => Level::One,
            },
            nodes: 5,
            mbit,
            latency_ms: 1,
            commit_ms: 0,
            value_bytes,
            trouble,
            excuses_bursts: false,
        }
    }

    pub(crate) fn draw(store: Store, seed: u64) -> Self {
        let rng = &mut ChaCha8Rng::seed_from_u64(seed);
        rng.set_stream(store as u64);
        loop {
            let plan = Self {
                seed,
                ..Self::draw_any(store, rng)
            };
            let chance = (USUAL_COST / plan.cost()).min(1.0);
            if plan.is_feasible() && rng.random_bool(chance) {
                return plan;
            }
        }
    }

    /// Draws a plan whose nodes, links or clients differ from each other, or change over time.
    pub(crate) fn draw_uneven(store: Store, seed: u64) -> Self {
        let rng = &mut ChaCha8Rng::seed_from_u64(!seed);
        rng.set_stream(store as u64);
        loop {
            let mut plan = Self {
                seed,
                mbit: pick(rng, &[2, 8, 200]),
                latency_ms: pick(rng, &[1, 1, 10, 75]),
                value_bytes: pick(rng, &[64, 16_000, 50_000, 1 << 20]),
                ..Self::draw_any(store, rng)
            };
            // The crowd's writes take a link up to 45 % of a timeout.
            let share = rng.random_range(0.1..0.45);
            let clients = (share * plan.values_per_timeout()) as usize;
            plan.trouble = match rng.random_range(0..4) {
                0 => Trouble::OneKey(Contest::draw(plan.values, rng)),
                1 => Trouble::Crowd(clients),
                2 => Trouble::Narrowing(clients.min(400)),
                _ => Trouble::MixedSizes,
            };
            if plan.is_feasible() && rng.random_bool((USUAL_COST / plan.cost()).min(1.0)) {
                return plan;
            }
        }
    }

    fn draw_any(store: Store, rng: &mut ChaCha8Rng) -> Self {
        let seconds = pick(rng, &[1, 5, 15, 30]);
        let commit_ms = pick(rng, &[1_000, 3_000, 100_000]);
        let troubles = [
            Trouble::Writes(seconds),
            Trouble::Writes(20),
            Trouble::Reads(seconds),
            Trouble::SlowDisk(commit_ms),
            Trouble::SlowLink,
            Trouble::Pause,
            Trouble::Wipe,
            Trouble::Absence,
            Trouble::Pipeline,
        ];
        let mbit = pick(rng, &[2, 8, 20, 50, 1_000]);
        let value_bytes = pick(rng, &[64, 1_000, 16_000, 100_000, 1 << 20]);
        let mut plan = Self::new(store, mbit, value_bytes, pick(rng, &troubles));
        plan.nodes = rng.random_range(3..=9);
        // The fastest links are those of a local network.
        plan.latency_ms = if mbit < 1_000 {
            pick(rng, &[1, 1, 10, 40])
        } else {
            1
        };
        plan.commit_ms = pick(rng, &[0, 2, 20]);
        let concurrent = [
            Values::MultiValue,
            Values::Causal,
            Values::Expiring,
            Values::Table,
        ];
        match store {
            Store::Majority | Store::Causal => {
                plan.values = pick(rng, &[Values::Lww, Values::Register]);
                plan.level = pick(
                    rng,
                    &[plan.level, plan.level, Level::Quorum, Level::Linearizable],
                );
            }
            Store::Timestamped => {}
            Store::Sibling => {
                plan.values = pick(rng, &concurrent);
                plan.level = pick(rng, &[Level::One, Level::Quorum]);
            }
            Store::Gossip => {
                plan.values = pick(rng, &[Values::Lww, Values::MultiValue, Values::Causal]);
            }
        }
        plan
    }

    /// Returns the settings that the runtime gives the store.
    pub(crate) fn config(&self) -> Config {
        let mut config = Config::new(NodeId(1), self.nodes);
        config.max_value_bytes = 2 << 20;
        let hybrid = ClockKind::Hybrid {
            drift_bound_ms: 60_000,
        };
        match self.store {
            Store::Majority => config.partitions = 16,
            Store::Timestamped => {
                config = config.with_owners(self.nodes.div_ceil(2));
                config.partitions = 4 * self.nodes;
                config.clock = ClockKind::Caller;
                config.read_quorum = config.read_quorum.max(2);
            }
            Store::Causal => {
                config = config.with_owners(3);
                config.partitions = 4 * self.nodes;
                config.clock = hybrid;
            }
            Store::Sibling => config.clock = hybrid,
            Store::Gossip => {
                config.gossip = Some(Gossip {
                    fanout: 5,
                    peers: Vec::new(),
                });
            }
        }
        config
    }

    /// Returns the bytes of one value on a link, with the query and its reply if a write needs one.
    pub(crate) fn wire_bytes(&self) -> u64 {
        let is_ordered = matches!(self.values, Values::Lww | Values::Register);
        let is_linearizable = self.level == Level::Linearizable;
        let queries = is_linearizable || (self.values == Values::Table && self.level != Level::One);
        let context = if is_ordered && !queries {
            0
        } else {
            WRITER_BYTES * u64::from(self.nodes)
        };
        let messages = if queries { 3 } else { 1 };
        self.value_bytes as u64 + messages * (OVERHEAD_BYTES + context)
    }

    /// Returns the values that one link carries in a second.
    pub(crate) fn values_per_second(&self) -> f64 {
        (self.mbit * MBIT * 1_000) as f64 / self.wire_bytes() as f64
    }

    pub(crate) fn values_per_timeout(&self) -> f64 {
        self.values_per_second() * TIMEOUT_MS as f64 / 1_000.0
    }

    pub(crate) fn has_few_values(&self) -> bool {
        self.values_per_timeout() <= FEW_VALUES
    }

    /// Returns whether each write needs both of its replicas, of which the slow one can only just take
    /// the load. Its peers cannot tell it from a replica that is busy for a moment.
    pub(crate) fn needs_a_nearly_full_replica(&self) -> bool {
        let is_nearly_full = match self.trouble {
            Trouble::SlowLink => self.mbit == 2,
            Trouble::SlowDisk(commit_ms) => commit_ms <= 1_000 && self.has_few_values(),
            _ => false,
        };
        self.excuses_bursts && is_nearly_full && self.config().replication_factor == 2
    }

    /// Returns whether a read through any node sees each confirmed write while all nodes are up.
    pub(crate) fn reads_see_writes(&self) -> bool {
        self.level != Level::One
    }

    /// Returns the share of the keys that `node` replicates.
    pub(crate) fn share_of(&self, node: NodeId) -> f64 {
        let placement = self.config().placement();
        let partitions = placement.partitions();
        let own = partitions.filter(|partition| placement.owners(*partition).contains(&node));
        own.count() as f64 / placement.partitions().count() as f64
    }

    /// Returns the writes per second, through random nodes, that fill the busiest node's link. A
    /// replica receives each value that its own clients have not written.
    pub(crate) fn write_capacity(&self) -> f64 {
        let shares = (1..=self.nodes).map(|node| self.share_of(NodeId(node)));
        let from_others = 1.0 - 1.0 / f64::from(self.nodes);
        self.values_per_second() / (shares.fold(0.0, f64::max) * from_others)
    }

    /// Returns whether a link carries one value from each peer in a third of the timeout.
    pub(crate) fn has_small_values(&self) -> bool {
        let bytes = u64::from(self.nodes - 1) * self.wire_bytes();
        bytes <= self.mbit * MBIT * TIMEOUT_MS / 3
    }

    /// Returns whether some cluster could pass the checks.
    fn is_feasible(&self) -> bool {
        let config = self.config();
        // A forwarded value crosses two links.
        let fits = 2 * self.wire_bytes() < self.mbit * MBIT * TIMEOUT_MS / 2;
        match self.trouble {
            Trouble::Writes(_) => fits,
            Trouble::Reads(_) => fits && config.replication_factor < self.nodes,
            Trouble::OneKey(_) => {
                let is_ordered = matches!(self.store, Store::Majority | Store::Causal);
                is_ordered && self.level != Level::One && self.value_bytes == 64 && self.mbit > 2
            }
            // A write that needs no second replica completes at once, however full the links are.
            Trouble::Crowd(clients) => clients > 0 && self.level != Level::One,
            Trouble::Narrowing(_) => {
                self.level != Level::One && self.mbit == 200 && self.value_bytes > 64
            }
            Trouble::MixedSizes => fits && self.value_bytes > 64,
            _ => fits && self.has_small_values(),
        }
    }

    /// Estimates the cost of the simulation, in small messages.
    fn cost(&self) -> f64 {
        let seconds_of_capacity = match self.trouble {
            Trouble::Writes(seconds) => 5 * seconds,
            Trouble::Reads(seconds) => 5 * seconds * u64::from(self.nodes),
            Trouble::OneKey(_) => return USUAL_COST,
            Trouble::Narrowing(_) => 2,
            Trouble::Crowd(_) | Trouble::MixedSizes => 20,
            _ => 10,
        };
        let messages = f64::from(self.config().replication_factor);
        let size = 1.0 + self.value_bytes as f64 / MESSAGE_COST_BYTES;
        self.write_capacity() * seconds_of_capacity as f64 * messages * size
    }
}

impl Contest {
    fn draw(values: Values, rng: &mut ChaCha8Rng) -> Self {
        let writers: &[_] = match values {
            Values::Register => &[Writer::Plain, Writer::AfterRead, Writer::Atomic],
            _ => &[Writer::Plain],
        };
        let (distance_ms, commit_ms) = pick(rng, &[(0, 10), (0, 100), (40, 1), (100, 1)]);
        Self {
            slow: pick(rng, writers),
            distance_ms,
            commit_ms,
            fast: [true, rng.random()].map(|writes| writes.then(|| pick(rng, writers))),
            pause_ms: pick(rng, &[0, 0, 20]),
        }
    }
}

fn pick<T: Copy>(rng: &mut ChaCha8Rng, choices: &[T]) -> T {
    *choices.choose(rng).expect("there are choices")
}
