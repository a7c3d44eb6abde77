//! What gossip nodes forget, and what that and a large counter cost.

mod clocks;
mod mesh;
mod random;

use bytes::Bytes;
use replica::crdt::{Edit, TotalWinsCounter, causal::DotFun, counter::Count};
use replica::policies::expiring::{self, Condition, Expiring, ExpiringValue, KeyStep, Operation};
use replica::policies::register::{Expiry, Register, RegisterWrite, Step};
use replica::storage::MemoryStorage;
use replica::{CausalWrite, ClockKind, Command, Lww, Policy};

use crate::sample;
use mesh::{HOUR_MS, Mesh, STEP_MS, config};

const GRACE_MS: u64 = 20_000;

#[derive(Debug, Clone, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
struct Hit;

impl CausalWrite for Hit {
    type Store = TotalWinsCounter;

    fn apply(&self, hits: &mut Edit<'_, TotalWinsCounter>) -> bool {
        hits.add(1);
        true
    }

    fn size(&self) -> usize {
        0
    }
}

/// A write to a counter whose reset leaves remains.
#[derive(Debug, Clone, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
struct Vote;

impl CausalWrite for Vote {
    type Store = DotFun<Count>;

    fn apply(&self, votes: &mut Edit<'_, DotFun<Count>>) -> bool {
        Count::add_restarting(votes, 1);
        true
    }

    fn size(&self) -> usize {
        0
    }
}

fn hit(key: Bytes, ttl_ms: u64) -> Command<Operation<Hit>> {
    let window = KeyStep::Expire(expiring::Expiry::AfterMs(ttl_ms), Condition::IfUnset);
    Operation::from_iter([expiring::Step::Apply(Hit), expiring::Step::Key(window)])
        .into_command(key)
}

fn clear<W: CausalWrite>(key: Bytes) -> Command<Operation<W>> {
    Operation::from(expiring::Step::Key(KeyStep::Delete)).into_command(key)
}

fn total(cell: &Expiring<TotalWinsCounter>) -> i128 {
    cell.store.value()
}

fn extend(ttl_ms: u64) -> RegisterWrite {
    RegisterWrite::Steps(vec![Step::expire(Expiry::After(ttl_ms))])
}

fn session(key: Bytes, ttl_ms: u64) -> Command<RegisterWrite> {
    RegisterWrite::put_with_ttl("session", ttl_ms).into_command(key)
}

fn key(number: u32) -> Bytes {
    format!("{number:016}").into()
}

fn assert_keys_leave_nothing<P: Policy>(
    clock: ClockKind,
    life: fn(Bytes) -> Vec<Command<P::Write>>,
) {
    for (nodes, keys) in [(1, 10), (3, 1), (3, sample(2_500, 30_000))] {
        let mut config = config(GRACE_MS);
        config.clock = clock;
        config.durable = true;
        let mut mesh = Mesh::<P>::new(0, nodes, config);
        mesh.run(1_000);
        for number in 0..keys {
            for command in life(key(number)) {
                mesh.request(1 + number % nodes, command)
                    .expect("the node serves");
            }
            if number % 20 == 0 {
                mesh.run(STEP_MS);
            }
        }
        mesh.run(GRACE_MS / 2);
        assert_eq!(
            mesh.partition(1).unswept_count(),
            keys as usize,
            "the grace period has not ended"
        );
        mesh.settle(120_000, |it| {
            it.status().entries == 0 && it.status().log_events <= 4_096
        });
        for id in mesh.ids() {
            let disk = mesh.machines[&id].disk.clone();
            mesh.start(id, disk, 0);
            assert_eq!(
                mesh.partition(id).status().entries,
                0,
                "the disk has forgotten too"
            );
        }
    }
}

/// G1.
#[test]
fn deleted_and_expired_keys_leave_nothing() {
    let hybrid = config(0).clock;
    assert_keys_leave_nothing::<Lww>(ClockKind::Lamport, |key| {
        vec![Command::put(key.clone(), "v".into()), Command::delete(key)]
    });
    assert_keys_leave_nothing::<Register>(hybrid, |key| {
        vec![
            session(key.clone(), HOUR_MS),
            RegisterWrite::delete().into_command(key),
        ]
    });
    assert_keys_leave_nothing::<Register>(hybrid, |key| vec![session(key, 500)]);
}

/// G1.
#[test]
fn deleted_and_expired_counters_leave_nothing() {
    let hybrid = config(0).clock;
    assert_keys_leave_nothing::<ExpiringValue<Hit>>(hybrid, |key| vec![hit(key, 500)]);
    assert_keys_leave_nothing::<ExpiringValue<Vote>>(hybrid, |key| {
        let vote = Operation::from(expiring::Step::Apply(Vote));
        vec![vote.into_command(key.clone()), clear(key)]
    });
}

/// G3.
#[test]
fn extension_survives_an_outage_of_any_length() {
    for outage_ms in [12_000, 5 * GRACE_MS] {
        for cut_off in 1..=3 {
            let mut mesh = Mesh::<Register>::new(0, 3, config(GRACE_MS));
            mesh.request(1, session(key(0), 6_000))
                .expect("the node serves");
            mesh.run(2_000);
            mesh.isolate([cut_off]);
            mesh.request(2, extend(HOUR_MS).into_command(key(0)))
                .expect("the node serves");
            mesh.run(outage_ms);
            mesh.isolate([]);
            mesh.settle(10_000, |it| it.status().entries == 1);
            assert!(
                mesh.read(cut_off, &key(0))
                    .is_ok_and(|it| it.value().is_some())
            );
        }
    }
}

#[test]
fn node_that_was_away_for_many_grace_periods_brings_back_no_deleted_value() {
    for max_log_events in [0, 1 << 20] {
        let mut config = config(GRACE_MS);
        config.max_log_events = max_log_events;
        let mut mesh = Mesh::<Register>::new(0, 3, config);
        mesh.request(3, RegisterWrite::put("old").into_command(key(0)))
            .expect("the node serves");
        mesh.settle(5_000, |it| it.status().entries == 1);
        mesh.isolate([3]);
        mesh.request(2, RegisterWrite::delete().into_command(key(0)))
            .expect("the node serves");
        mesh.run(5 * GRACE_MS);
        assert_eq!(mesh.partition(1).status().entries, 0);
        mesh.isolate([]);
        mesh.settle(10_000, |it| it.status().entries == 0);
    }
}

/// G5.
#[test]
fn overwritten_writes_leave_the_log() {
    for keys in [1, 100] {
        let mut mesh = Mesh::<Lww>::new(0, 2, config(HOUR_MS));
        for number in 0..sample(6_000, 100_000) {
            mesh.request(1, Command::put(key(number % keys), key(number)))
                .expect("the node serves");
            if number % 50 == 0 {
                mesh.run(STEP_MS);
            }
        }
        mesh.settle(70_000, |it| {
            it.status().log_events <= 4_096 + 2 * keys as usize
        });
        mesh.start(3, MemoryStorage::default(), 0);
        mesh.settle(3_000, |it| it.status().entries == keys as usize);
    }
}

/// A transfer leaves its events out of the log, so the next node to ask for them may want one too.
#[test]
fn node_that_joins_after_a_trim_starts_no_chain_of_transfers() {
    let nodes = 40;
    let mut mesh = Mesh::<Lww>::new(0, nodes, config(HOUR_MS));
    let write_for = |mesh: &mut Mesh<Lww>, ms: u64| {
        for number in 0..(ms / STEP_MS * 5) as u32 {
            let write = Command::put(key(number % 100), key(number));
            mesh.request(1 + number % nodes, write)
                .expect("the node serves");
            if number % 5 == 4 {
                mesh.run(STEP_MS);
            }
        }
        let counts = mesh
            .ids()
            .into_iter()
            .map(|id| mesh.partition(id).status().counters);
        counts.map(|it| it.transfer_chunks).sum::<u64>()
    };
    assert_eq!(write_for(&mut mesh, 62_000), 0);
    for id in 1..=5 {
        mesh.start(nodes + id, MemoryStorage::default(), 0);
        write_for(&mut mesh, 1_000);
    }
    let joined = write_for(&mut mesh, 5_000);
    assert!(joined >= 5, "the new nodes have needed transfers");
    assert_eq!(write_for(&mut mesh, 5_000), joined);
}

#[test]
fn sweeping_costs_no_more_than_the_deletes() {
    let nodes = sample(8, 30);
    let keys = sample(300, 1_000);
    let mut mesh = Mesh::<Register>::new(0, nodes, config(3 * GRACE_MS));
    let mut cost_of = |write: Option<RegisterWrite>| {
        let cost =
            |mesh: &Mesh<Register>| (mesh.partition(1).status().context.event_count(), mesh.bytes);
        let (events, bytes) = cost(&mesh);
        for number in 0..keys {
            if let Some(write) = write.clone() {
                mesh.request(1 + number % nodes, write.into_command(key(number)))
                    .expect("the node serves");
            }
            mesh.run(STEP_MS);
        }
        mesh.run(3 * GRACE_MS - u64::from(keys) * STEP_MS);
        let after = cost(&mesh);
        (after.0 - events, after.1 - bytes)
    };
    cost_of(Some(RegisterWrite::put("session")));
    let deletes = cost_of(Some(RegisterWrite::delete()));
    let sweeps = cost_of(None);
    assert_eq!(mesh.partition(1).status().entries, 0);
    assert!(
        2 * sweeps.0 <= 3 * deletes.0 && 2 * sweeps.1 <= 3 * deletes.1,
        "{sweeps:?} after {deletes:?}"
    );
}

/// G4.
#[test]
fn hit_of_a_counter_costs_the_same_however_many_nodes_have_written_it() {
    let [fresh, old] = [0, sample(100, 500)].map(|writers| {
        let mut mesh = Mesh::<ExpiringValue<Hit>>::new(0, 5, config(HOUR_MS));
        for id in 10..10 + writers {
            mesh.start(id, MemoryStorage::default(), 0);
            mesh.request(id, hit(key(0), HOUR_MS))
                .expect("the node serves");
            mesh.settle(10_000, |_| true);
            mesh.stop(id);
        }
        let mut hit_for = |ms| {
            let before = mesh.bytes;
            for number in 0..ms / STEP_MS {
                mesh.request(1 + number as u32 % 5, hit(key(0), HOUR_MS))
                    .expect("the node serves");
                mesh.run(STEP_MS);
            }
            mesh.bytes - before
        };
        hit_for(12_000);
        let bytes = hit_for(6_000);
        mesh.settle(10_000, |_| true);
        let hits = total(&mesh.read(1, &key(0)).expect("the node serves"));
        assert_eq!(hits, i128::from(writers) + 360);
        bytes
    });
    assert!(2 * old <= 3 * fresh, "{old} bytes against {fresh}");
}

/// A reply names a write that has lost. Only the winner in it shows that the removal must be repeated.
#[test]
fn reply_that_arrives_after_a_sweep_hides_no_difference() {
    let mut config = config(GRACE_MS);
    config.durable = true;
    let mut mesh = Mesh::<Register>::new(0, 3, config);
    mesh.run(1_000);
    mesh.isolate([3]);
    // A value of 128 bytes is large enough to be left out.
    for (id, value) in [(3, "loser".to_owned()), (1, "w".repeat(200))] {
        mesh.request(id, RegisterWrite::put(value).into_command(key(0)))
            .expect("the node serves");
        mesh.run(2_000);
    }
    let with_loser = mesh.machines[&3].disk.clone();

    // Node 2 drops the loser, of which node 1 has not heard.
    mesh.isolate([1]);
    mesh.run(2_000);
    mesh.stop(3);

    // Node 1 asks while it has the winner, and sweeps the key before the reply arrives.
    mesh.isolate([]);
    let mut late = Vec::new();
    for _ in 0..60 {
        mesh.run(STEP_MS);
        late.extend(mesh.intercept(2, 1));
    }
    assert!(!late.is_empty());
    mesh.stop(2);
    mesh.request(1, RegisterWrite::delete().into_command(key(0)))
        .expect("the node serves");
    mesh.settle(3 * GRACE_MS, |it| it.status().entries == 0);
    let swept = mesh.machines[&1].disk.clone();
    let events = |mesh: &Mesh<Register>| mesh.partition(1).status().context.event_count();
    let before = events(&mesh);
    mesh.deliver(2, 1, late);
    assert!(events(&mesh) > before, "the reply has named the loser");

    // The loser survives a sweep from a node that has not seen it.
    mesh.isolate([1]);
    mesh.start(3, with_loser, 0);
    mesh.start(4, swept, 0);
    mesh.run(3_000);
    for id in [3, 4] {
        assert_eq!(mesh.partition(id).status().entries, 1);
    }

    mesh.isolate([]);
    mesh.settle(10_000, |it| it.status().entries == 0);
}

#[test]
fn returning_node_gets_an_often_overwritten_value_about_once() {
    for (keys, bytes, rounds) in [(1, 1 << 20, 200), (2, 300_000, 100), (30, 20_000, 60)] {
        let mut mesh = Mesh::<Register>::new(0, 2, config(HOUR_MS));
        mesh.run(1_000);
        mesh.isolate([2]);
        let value = Bytes::from(vec![7; bytes]);
        for number in (0..rounds).flat_map(|_| 0..keys) {
            let write = RegisterWrite::put(value.clone());
            mesh.request(1, write.into_command(key(number)))
                .expect("the node serves");
        }
        mesh.run(1_000);
        let before = mesh.bytes;
        mesh.isolate([]);
        let events = mesh.partition(1).status().context.event_count();
        mesh.settle(60_000, |it| it.status().context.event_count() == events);
        let copies = (mesh.bytes - before) / (keys as usize * bytes);
        assert!(copies < 3, "{copies} copies of {keys} keys");
    }
}

/// A key has more overwrites than one reply names for a value of its size.
#[test]
fn returning_node_gets_the_last_of_many_overwrites_and_no_deleted_value() {
    for (bytes, rounds, chunk_keys) in [
        (100, 50, 4),
        (1_100, 17, 2),
        (2_000, 300, 4),
        (9_000, 500, 64),
    ] {
        let mut config = config(GRACE_MS);
        config.chunk_keys = chunk_keys;
        let mut mesh = Mesh::<Register>::new(0, 2, config);
        let value = |round: u32| Bytes::from(format!("{round:bytes$}"));
        let put = |mesh: &mut Mesh<Register>, id, number, round| {
            let write = RegisterWrite::put(value(round)).into_command(key(number));
            mesh.request(id, write).expect("the node serves");
        };
        (0..6).for_each(|number| put(&mut mesh, 2, number, 0));
        mesh.run(1_000);
        mesh.isolate([2]);
        for round in 1..=rounds {
            (0..6).for_each(|number| put(&mut mesh, 1, number, round));
        }
        mesh.request(1, RegisterWrite::delete().into_command(key(5)))
            .expect("the node serves");
        mesh.run(1_000);
        mesh.isolate([]);
        let events = mesh.partition(1).status().context.event_count();
        mesh.settle(10 * GRACE_MS, |it| {
            it.status().context.event_count() > events && it.unswept_count() == 0
        });
        for number in 0..6 {
            let cell = mesh.read(2, &key(number)).expect("the node serves");
            assert_eq!(cell.value(), (number < 5).then(|| value(rounds)).as_ref());
        }
        let [one, other] = [1, 2].map(|id| mesh.partition(id).replica().knowledge());
        assert_eq!(one, other, "{bytes} bytes");
    }
}

#[test]
fn returning_node_gets_no_copy_of_a_small_value_for_each_overwrite() {
    for (bytes, rounds) in [(200, 100), (900, 40), (900, 400)] {
        let mut config = config(HOUR_MS);
        config.chunk_keys = 1;
        let mut mesh = Mesh::<Register>::new(0, 2, config);
        mesh.run(1_000);
        mesh.isolate([2]);
        for number in (0..rounds).flat_map(|_| 0..3) {
            let write = RegisterWrite::put(vec![7; bytes]).into_command(key(number));
            mesh.request(1, write).expect("the node serves");
        }
        mesh.run(1_000);
        let before = mesh.bytes;
        mesh.isolate([]);
        let events = mesh.partition(1).status().context.event_count();
        mesh.settle(600_000, |it| it.status().context.event_count() == events);
        let copies = (mesh.bytes - before) / (3 * bytes);
        assert!(copies < rounds / 3, "{copies} copies of {bytes} bytes");
    }
}
