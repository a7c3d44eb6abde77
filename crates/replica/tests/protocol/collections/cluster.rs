//! Tables and expiring values in an in-process cluster.

use bytes::Bytes;
use crdt::counter::Count;
use replica::policies::expiring::{self, Condition, Expiry, KeyStep};
use replica::policies::table::{KeyRange, Operation, Reply, Scan, Step, Table};
use replica::{Cluster, Command, Level, NodeId, Outcome, Policy, Request};

use crate::collections::RecordWrite::{Add, Increment};
use crate::collections::Records;
use crate::collections::table::put;
use crate::support::in_process::{cluster, eventually, is_empty};

const SOON: KeyStep = KeyStep::Expire(Expiry::AfterMs(20), Condition::Always);

fn send<P: Policy>(
    cluster: &Cluster<P>,
    node: u32,
    command: Command<P::Write>,
) -> Outcome<P::Cell> {
    let request = Request::new(command, Level::Quorum);
    let outcome = cluster.node(NodeId(node)).execute(request);
    outcome.expect("a quorum is reachable")
}

fn run(cluster: &Cluster<Table>, node: u32, steps: impl IntoIterator<Item = Step>) -> Vec<Reply> {
    let command = Operation::from_iter(steps).into_command("k");
    Reply::from_outcome(&send(cluster, node, command)).expect("a reply of a table")
}

#[test]
fn put_and_delete_replace_acknowledged_puts_that_their_coordinator_missed() {
    let cluster = cluster::<Table>();
    cluster.partition(&[NodeId(1), NodeId(2)], &[NodeId(3)]);
    for _ in 0..5 {
        run(&cluster, 1, [put("a", "old"), put("b", "old")]);
    }
    cluster.heal();
    let replies = run(&cluster, 3, [put("a", "new"), Step::Delete("b".into())]);
    assert_eq!(replies, [Reply::Count(0), Reply::Count(1)]);
    let replies = run(&cluster, 2, [Step::Get("a".into()), Step::Count]);
    assert_eq!(replies, [Reply::Value(Some("new".into())), Reply::Count(1)]);
}

#[test]
fn large_table_is_written_and_paged_through_different_nodes() {
    let cluster = cluster::<Table>();
    let key = |n: u32| Bytes::from(format!("{n:04}"));
    for batch in 0..10 {
        let puts = (0..100).map(|n| Step::Put(key(batch * 100 + n), key(n)));
        run(&cluster, batch % 3 + 1, puts);
    }
    let range = KeyRange::new(key(100)..key(850));
    assert_eq!(
        run(&cluster, 2, [Step::DeleteRange(range)]),
        [Reply::Count(750)]
    );
    let mut scan = Some(Scan::new(KeyRange::new(..)).limit(64));
    let mut keys = Vec::new();
    for node in [1, 2, 3, 1] {
        let this = scan.take().expect("250 entries take four pages");
        let Some(Reply::Page(page)) = run(&cluster, node, [Step::Scan(this.clone())]).pop() else {
            panic!("a scan replies with a page");
        };
        keys.extend(page.entries.into_iter().map(|(key, _)| key));
        scan = page.next.map(|next| this.resume(next));
    }
    assert_eq!(scan, None);
    assert_eq!(keys, (0..100).chain(850..1000).map(key).collect::<Vec<_>>());
}

#[test]
fn concurrent_batches_are_atomic_and_lose_no_increment() {
    let cluster = &cluster::<Table>();
    std::thread::scope(|scope| {
        for (node, value) in [(1, "x"), (2, "y"), (3, "z")] {
            scope.spawn(move || {
                for _ in 0..20 {
                    let increment = Step::Increment("n".into(), 1);
                    run(cluster, node, [put("a", value), increment, put("b", value)]);
                    let read = run(cluster, node, ["a", "b"].map(|k| Step::Get(k.into())));
                    assert_eq!(read[0], read[1]);
                }
            });
        }
    });
    let total = run(cluster, 1, [Step::Get("n".into())]);
    assert_eq!(total, [Reply::Value(Some("60".into()))]);
}

#[test]
fn expired_table_leaves_no_entry_on_any_node() {
    let cluster = cluster::<Table>();
    run(&cluster, 1, [put("a", "1"), Step::Key(SOON)]);
    assert!(eventually(|| is_empty(&cluster)));
    assert_eq!(run(&cluster, 2, [Step::Count]), [Reply::Count(0)]);
}

#[test]
fn deleted_and_expired_counters_are_forgotten_and_count_again_from_zero() {
    let cluster = cluster::<Records>();
    let apply = |node, key: &'static str, step| {
        send(
            &cluster,
            node,
            expiring::Operation::from(step).into_command(key),
        )
    };
    let keys = [("deleted", KeyStep::Delete), ("expired", SOON)];
    for (key, removal) in keys {
        for (node, write) in [(1, Increment(10)), (2, Increment(20)), (3, Add(1))] {
            apply(node, key, expiring::Step::Apply(write));
        }
        let replies = expiring::Reply::from_outcome(&apply(3, key, expiring::Step::Key(removal)));
        assert_eq!(replies, Ok(vec![expiring::Reply::Changed(true)]));
    }
    assert!(eventually(|| is_empty(&cluster)));
    for (key, _) in keys {
        apply(1, key, expiring::Step::Apply(Increment(1)));
        let Outcome::Read { cell, .. } = send(&cluster, 2, Command::get(key.into())) else {
            panic!("a read returns a cell");
        };
        assert_eq!(
            (Count::total(&cell.store.0), cell.deadline()),
            (Some(1), None)
        );
    }
}
