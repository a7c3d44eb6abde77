//! Large values: deltas between replicas and on disk, and the fallback to the whole value.

use crdt::{AddWinsSet, Edit};
use replica::storage::{Storage as _, Table};
use replica::{CausalValue, CausalWrite, Command, Level, Policy, Request, RequestError};
use serde::{Deserialize, Serialize};
use std::ops::Range;

use crate::schedules::{A, B, C};
use crate::support::{Bench, Flight};

thread_local! {
    /// The number of members in all sets that this thread has weighed.
    static WEIGHED: std::cell::Cell<usize> = const { std::cell::Cell::new(0) };
}

/// A change of a set. Removing absent members does nothing.
///
/// The schedules share this type, because each `CausalWrite` compiles the protocol again.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) enum Change {
    Add(Range<u32>),
    Remove(Range<u32>),
}

impl CausalWrite for Change {
    type Store = AddWinsSet<u32>;

    fn apply(&self, set: &mut Edit<'_, Self::Store>) -> bool {
        match self.clone() {
            Self::Add(members) => set.extend(members),
            Self::Remove(members) if !members.clone().any(|it| set.contains(&it)) => return false,
            Self::Remove(members) => members.for_each(|member| set.remove(&member)),
        }
        true
    }

    fn size(&self) -> usize {
        let (Self::Add(members) | Self::Remove(members)) = self;
        members.len()
    }

    fn weight(set: &Self::Store) -> usize {
        WEIGHED.set(WEIGHED.get() + set.len());
        set.len() * 16
    }
}

type Sets = Bench<CausalValue<Change>>;
type SetFlight = Flight<<CausalValue<Change> as Policy>::Cell>;

fn write(bench: &mut Sets, node: u32, change: Change) -> u64 {
    let command = Command::write("k".into(), change);
    bench.ask(node, Request::new(command, Level::Quorum))
}

fn add(bench: &mut Sets, node: u32, member: u32) -> u64 {
    write(bench, node, Change::Add(member..member + 1))
}

fn filled(members: u32) -> Sets {
    let mut bench: Sets = Bench::durable(3, |_| ());
    write(&mut bench, A, Change::Add(0..members));
    bench.run(|_| true);
    bench
}

fn len(bench: &Sets, node: u32) -> usize {
    let set = bench.node(node).replica().map().get(&b"k"[..]);
    set.map_or(0, AddWinsSet::len)
}

/// Delivers the matching messages and their replies, and returns their total size.
fn run_bytes(bench: &mut Sets, matches: impl Fn(&SetFlight) -> bool) -> usize {
    let bytes = std::cell::Cell::new(0);
    bench.run(|flight| {
        let encoded = postcard::to_stdvec(&flight.envelope).expect("it encodes");
        let is_delivered = matches(flight);
        bytes.set(bytes.get() + usize::from(is_delivered) * encoded.len());
        is_delivered
    });
    bytes.get()
}

#[test]
fn concurrent_writes_cost_the_same_bytes_in_a_small_and_a_large_set() {
    let [small, large] = [100, 5_000].map(|members| {
        let mut bench = filled(members);
        let before = bench.committed_bytes;
        let mut sent = 0;
        for round in 0..10 {
            for node in [A, B, C] {
                add(&mut bench, node, 10_000 + 3 * round + node);
            }
            write(&mut bench, B, Change::Remove(round..round + 1));
            bench.get_at(C, "k", Level::Quorum);
            sent += run_bytes(&mut bench, |_| true);
        }
        assert_eq!(
            [A, B, C].map(|n| len(&bench, n)),
            [members as usize + 20; 3]
        );
        [sent, bench.committed_bytes - before]
    });
    assert!(
        large[0] < 2 * small[0] && large[1] < 2 * small[1],
        "{small:?} {large:?}"
    );
}

#[test]
fn replica_that_lacks_a_predecessor_shows_nothing_of_a_delta_and_gets_both() {
    let mut bench = filled(5_000);
    write(&mut bench, A, Change::Remove(0..3));
    bench.run(|f| f.among(&[A, B]));
    bench.lose_all();
    let second = add(&mut bench, B, 9_000);
    bench.deliver(|f| f.goes(B, C));
    assert_eq!(len(&bench, C), 5_000);
    assert!(run_bytes(&mut bench, |f| f.among(&[B, C])) < 500);
    assert!(bench.is_written(second));
    assert_eq!(len(&bench, C), 4_998);
}

#[test]
fn anti_entropy_sends_the_missing_changes_only() {
    let mut bench = filled(5_000);
    add(&mut bench, A, 9_000);
    write(&mut bench, A, Change::Remove(7..9));
    bench.lose_all();
    bench.hint(C, A, false);
    bench.hint(C, A, true);
    assert!(run_bytes(&mut bench, |_| true) < 1_000);
    assert_eq!(len(&bench, C), 4_999);
    assert_eq!(
        bench.node(C).replica().knowledge(),
        bench.node(A).replica().knowledge()
    );
}

#[test]
fn replica_beyond_the_history_gets_the_whole_value_once() {
    let mut bench = filled(200);
    add(&mut bench, A, 9_000);
    bench.run(|f| f.among(&[A, B]));
    bench.restart_with(A, bench.disk(A));
    bench.run(|f| f.among(&[A, B]));
    bench.lose_all();
    let writes = [1, 2, 3].map(|n| add(&mut bench, A, 9_000 + n));
    bench.deliver(|f| f.goes(A, C));
    bench.deliver(|f| f.goes(C, A));
    let to_c = bench.bag.iter().filter(|f| f.goes(A, C));
    assert_eq!(to_c.map(Flight::kind).collect::<Vec<_>>(), ["write"]);
    bench.run(|f| f.among(&[A, C]));
    assert!(writes.iter().all(|write| bench.is_written(*write)));
    assert_eq!(len(&bench, C), 204);
}

#[test]
fn every_state_is_restored_from_stored_deltas() {
    let mut bench = filled(100);
    for step in 0..40 {
        let change = match step % 3 {
            0 => Change::Remove(5 * step..5 * step + 15),
            _ => Change::Add(100 + step..102 + step),
        };
        write(&mut bench, [A, B][step as usize % 2], change);
        bench.run(|_| true);
        if step % 7 == 6 {
            let before = bench.node(B).replica().snapshot();
            bench.restart_with(B, bench.disk(B));
            assert_eq!(bench.node(B).replica().map(), &before);
            bench.run(|_| true);
        }
    }
    write(&mut bench, A, Change::Remove(0..200));
    bench.settle();
    bench.restart_with(B, bench.disk(B));
    assert_eq!(bench.node(B).replica().map().entry_count(), 0);
}

#[test]
fn write_beyond_the_size_limit_changes_nothing_in_place() {
    let mut bench: Sets = Bench::durable(3, |config| {
        config.max_value_bytes = 1_000;
        config.max_cell_bytes = 3_200;
    });
    write(&mut bench, A, Change::Add(0..199));
    let refused = write(&mut bench, A, Change::Add(199..201));
    assert!(matches!(
        bench.failure(refused),
        RequestError::CellTooLarge { .. }
    ));
    add(&mut bench, A, 199);
    bench.settle();
    assert_eq!(len(&bench, C), 200);
}

#[test]
fn range_of_events_is_restored_from_one_row_and_removed_with_it() {
    let log_rows = |bench: &Sets| {
        let mut rows = 0;
        for table in [Table::Log, Table::Meta] {
            let scanned = bench.disk(B).scan(table, &mut |key, _| {
                rows += usize::from(table == Table::Log || key.starts_with(b"events "));
                Ok(())
            });
            scanned.expect("it is in memory");
        }
        (rows, bench.node(B).replica().log().len())
    };
    let mut bench: Sets = Bench::durable(3, |_| ());
    write(&mut bench, A, Change::Add(0..2_000));
    bench.run(|f| f.among(&[A, B]));
    bench.lose_all();
    bench.restart_with(B, bench.disk(B));
    assert_eq!(log_rows(&bench), (1, 2_000));
    bench.settle();
    bench.talk(&[A, B, C]);
    assert_eq!(log_rows(&bench), (0, 0));
}

#[test]
fn value_above_half_of_the_limit_is_rarely_weighed() {
    let mut bench: Sets = Bench::durable(3, |config| {
        config.max_value_bytes = 2_000;
        config.max_cell_bytes = 40_000;
    });
    write(&mut bench, A, Change::Add(0..2_000));
    bench.run(|_| true);
    WEIGHED.set(0);
    for member in 2_000..2_150 {
        add(&mut bench, A, member);
        bench.run(|_| true);
    }
    assert_eq!(len(&bench, B), 2_150);
    assert!(WEIGHED.get() < 20 * 2_000, "{}", WEIGHED.get());
}

#[test]
fn events_of_several_keys_in_one_batch_are_restored_with_their_keys() {
    use replica::api::RequestId;
    use replica::protocol::{Now, Partition};
    use replica::storage::MemoryStorage;
    use replica::{Command, Config, Request};
    let config = Config {
        durable: true,
        ..Config::new(replica::NodeId(A), 3)
    };
    let now = Now {
        elapsed_ms: 0,
        unix_ms: 1,
    };
    let mut node: Partition = Partition::bootstrap(config.clone(), 1, now).expect("valid");
    for id in 0..1_000 {
        let put = Command::put(format!("key {}", id / 2 % 300).into(), "v".into());
        node.handle_request(RequestId(id), Request::new(put, Level::One), now);
    }
    let batch = node.take_batch().expect("changes");
    let mut disk = MemoryStorage::default();
    assert!(batch.changes.len() < 310, "{}", batch.changes.len());
    disk.commit(&batch).expect("it is in memory");
    let restored: Partition = Partition::restore(config, &disk, 2, now)
        .expect("intact")
        .expect("stored");
    assert_eq!(node.replica().log().len(), 1_000);
    assert!(
        restored
            .replica()
            .log()
            .iter()
            .eq(node.replica().log().iter())
    );
}
