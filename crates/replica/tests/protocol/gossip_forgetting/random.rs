//! Random histories with long outages, wrong clocks, old disks and short logs.
//! `FORGETTING_SEEDS=FROM..TO` selects the seeds.
//!
//! The oracle knows only what the clients saw and did, in real time.
#![expect(
    clippy::disallowed_methods,
    clippy::disallowed_macros,
    reason = "a test's settings and seeds"
)]

use bytes::Bytes;
use rand::RngExt as _;
use rand::seq::IndexedRandom as _;
use replica::policies::expiring::ExpiringValue;
use replica::policies::register::{Register, RegisterWrite};
use replica::storage::MemoryStorage;
use replica::{ClockKind, Policy};
use std::collections::{BTreeMap, BTreeSet};

use super::mesh::{HOUR_MS, Mesh, config};
use super::{Hit, clear, extend, hit, total};

const GRACE_MS: u64 = 8_000;

/// A deadline that passes during the test, and one that only a wrong clock passes.
const SHORT_MS: u64 = 1_000;
const LONG_MS: u64 = HOUR_MS / 2;

/// The node whose clock is wrong in some seeds. No client uses it.
const SKEWED: u32 = 1;

fn seeds() -> std::ops::Range<u64> {
    let seeds = std::env::var("FORGETTING_SEEDS").unwrap_or_else(|_| "0..12".into());
    let (first, end) = seeds
        .split_once("..")
        .expect("FORGETTING_SEEDS is FROM..TO");
    first.parse().expect("a number")..end.parse().expect("a number")
}

/// Runs `act` on random nodes and keys under faults, and lets the nodes forget. Odd seeds have outages
/// beyond the grace period.
fn play<P: Policy>(seed: u64, mut act: impl FnMut(&mut Mesh<P>, u32, Bytes)) -> Mesh<P> {
    println!("FORGETTING_SEEDS={seed}..{}", seed + 1);
    let mut config = config(GRACE_MS);
    config.durable = true;
    config.sync_interval_ms = 100;
    config.resend_ms = 100;
    config.max_log_events = [3, 1 << 20][seed as usize / 2 % 2];
    config.chunk_keys = [2, 1 << 10][seed as usize / 4 % 2];
    if seed % 3 == 2 && !P::BY_TIME {
        config.clock = ClockKind::Lamport;
    }
    let mut mesh = Mesh::<P>::new(seed, 5, config);
    mesh.loss = 0.05;
    let mut old_disks = Vec::new();
    for _ in 0..4 {
        let skew_ms = *[0, 1, -1].choose(&mut mesh.rng).expect("a choice") * HOUR_MS.cast_signed();
        mesh.machines.get_mut(&SKEWED).expect("it runs").skew_ms = skew_ms;
        let isolated: Vec<u32> = mesh
            .ids()
            .into_iter()
            .filter(|_| mesh.rng.random_bool(0.3))
            .collect();
        mesh.isolate(isolated);
        let outage_ms = if seed % 2 == 1 {
            2 * GRACE_MS
        } else {
            GRACE_MS / 4
        };
        for _ in 0..8 {
            let node = mesh.rng.random_range(2..=5);
            let key = format!("key {}", mesh.rng.random_range(0..4));
            act(&mut mesh, node, key.into());
            let pause_ms = mesh.rng.random_range(100..outage_ms / 4);
            mesh.run(pause_ms);
        }
        mesh.isolate([]);
        restart_or_copy(&mut mesh, &mut old_disks);
        for _ in 0..4 {
            let node = mesh.rng.random_range(2..=5);
            let key = format!("key {}", mesh.rng.random_range(0..4));
            act(&mut mesh, node, key.into());
            mesh.run(700);
        }
    }
    for (id, disk) in (6..).zip(old_disks) {
        mesh.start(id, disk, 0);
    }
    mesh.run(2 * SHORT_MS);
    mesh.machines.get_mut(&SKEWED).expect("it runs").skew_ms = 0;
    mesh.run(2 * SHORT_MS);
    mesh.settle(10 * GRACE_MS, |it| it.unswept_count() == 0);
    mesh
}

fn restart_or_copy<P: Policy>(mesh: &mut Mesh<P>, old_disks: &mut Vec<MemoryStorage>) {
    let id = mesh.rng.random_range(1..=5);
    let machine = &mesh.machines[&id];
    let disk = machine.disk.clone();
    let skew_ms = machine.skew_ms;
    if mesh.rng.random() {
        mesh.start(id, disk, skew_ms);
    } else {
        old_disks.push(disk);
    }
}

/// What the clients of the registers have done.
#[derive(Default)]
struct Registers {
    count: u64,
    /// The latest put or delete of each key.
    latest: BTreeMap<Bytes, Option<Bytes>>,
    short_lived: BTreeSet<Bytes>,
    extended: BTreeSet<Bytes>,
    /// The values that a client has read and then replaced or deleted.
    replaced: BTreeSet<Bytes>,
}

impl Registers {
    fn act(&mut self, mesh: &mut Mesh<Register>, node: u32, key: Bytes) {
        self.count += 1;
        // A value of 128 bytes can be left out of a reply.
        let value = Bytes::from(format!("{:130}", self.count));
        let Ok(read) = mesh.read(node, &key) else {
            return;
        };
        let read = read.value().cloned();
        let choice = mesh.rng.random_range(0..6);
        let write = match choice {
            0 => RegisterWrite::put(value.clone()),
            1 => RegisterWrite::put_with_ttl(value.clone(), LONG_MS),
            2 => RegisterWrite::put_with_ttl(value.clone(), SHORT_MS),
            3 => extend(LONG_MS),
            _ => RegisterWrite::delete(),
        };
        if mesh.request(node, write.into_command(key.clone())).is_err() {
            return;
        } else if choice == 3 {
            return self.extended.extend(read);
        }
        self.replaced.extend(read);
        self.short_lived
            .extend((choice == 2).then(|| value.clone()));
        self.latest.insert(key, (choice < 3).then_some(value));
    }
}

#[test]
fn registers_forget_and_neither_lose_the_latest_write_nor_bring_back_a_replaced_one() {
    for seed in seeds() {
        let mut model = Registers::default();
        let mut mesh = play(seed, |mesh, node, key| model.act(mesh, node, key));
        let mut live = 0;
        for (key, latest) in &model.latest {
            let found = mesh
                .read(2, key)
                .expect("the clocks agree")
                .value()
                .cloned();
            let lives = |it: &Bytes| !model.short_lived.contains(it) || model.extended.contains(it);
            let expected = latest.clone().filter(lives);
            if expected.is_some() || seed % 2 == 0 {
                assert_eq!(found, expected, "{key:?}");
            }
            // An extension that was cut off for the grace period survives a concurrent delete.
            let has_returned =
                |it: &Bytes| model.replaced.contains(it) && !model.extended.contains(it);
            assert!(
                !found
                    .as_ref()
                    .is_some_and(|it| has_returned(it) || !lives(it)),
                "{key:?} has {found:?}"
            );
            live += usize::from(found.is_some());
        }
        assert_eq!(mesh.partition(2).status().entries, live);
    }
}

#[test]
fn counters_forget_and_keep_every_hit_of_a_key_that_never_ends() {
    for seed in seeds() {
        let mut kept = 0;
        let mut mesh = play::<ExpiringValue<Hit>>(seed, |mesh, node, key| {
            kept += i128::from(mesh.request(node, hit("kept".into(), LONG_MS)).is_ok());
            let command = if mesh.rng.random_bool(0.7) {
                hit(key, SHORT_MS)
            } else {
                clear(key)
            };
            let _refused = mesh.request(node, command);
        });
        assert_eq!(
            total(&mesh.read(2, &"kept".into()).expect("the clocks agree")),
            kept
        );
        let map = mesh.partition(2).replica().map();
        // A hit that is concurrent with a delete or an expiry survives, without the old deadline.
        assert!(map.entries().all(|(_, cell)| total(cell) > 0), "{map:?}");
    }
}
