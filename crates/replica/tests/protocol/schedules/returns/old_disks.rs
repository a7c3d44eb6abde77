//! A write is at C alone when C is taken for lost, and replaced. Then it turns up again.

use crdt::store::Cut;
use replica::protocol::Message;

use super::patient;
use crate::schedules::{A, B, C, D, E};
use crate::support::{Bench, Twin};

/// How it turns up.
#[derive(Debug, Clone, Copy)]
enum Way {
    /// The node is started with its old disk, as if that were the latest.
    Restarted,
    /// It is told that the disk is an old one.
    Restored,
    /// The same, and it is restarted before it has heard of anybody.
    RestoredAndRestarted,
    /// The machine has only hung.
    WokenUp,
}

const WAYS: [Way; 4] = [
    Way::Restarted,
    Way::Restored,
    Way::RestoredAndRestarted,
    Way::WokenUp,
];

impl Way {
    fn bring_back(self, bench: &mut Bench, (machine, disk): Twin<replica::Lww>) {
        bench.lose_all();
        match self {
            Self::Restarted => bench.restart_with(C, disk),
            Self::Restored => bench.come_back_with(C, disk),
            Self::RestoredAndRestarted => {
                bench.come_back_with(C, disk);
                bench.restart_with(C, bench.disk(C));
            }
            Self::WokenUp => drop(bench.swap(C, (machine, disk))),
        }
    }
}

/// C writes what nobody hears of, and an empty machine takes its place. Returns the first.
fn write_and_replace(bench: &mut Bench, value: Option<&'static str>) -> Twin<replica::Lww> {
    bench.write_one(C, "k", value);
    let old = bench.start_twin(C, bench.disk(C));
    bench.lose_all();
    bench.lose_data(C);
    bench.run(|_| true);
    old
}

fn delete_later(bench: &mut Bench) {
    bench.nudge(A, 50);
    let deleted = bench.delete(A, "k");
    bench.run(|_| true);
    assert!(bench.is_written(deleted));
}

/// C takes a name and tells it, and a node asks it for all it has. Nobody has answered C yet, or has had time to close a writer.
fn let_fetch(bench: &mut Bench, node: u32) {
    bench.nudge(C, 0);
    bench.tick(C);
    bench.run(|f| f.from == C || f.kind().starts_with("hello"));
    assert_eq!(
        bench.node(node).view().current(C),
        bench.node(C).incarnation()
    );
    bench.hint(node, C, false);
    bench.hint(node, C, true);
    bench.run(|f| f.from == C || f.kind() == "sync request");
}

#[test]
fn write_declared_lost_does_not_return_with_an_old_disk() {
    for way in WAYS {
        for value in [Some("lost"), None] {
            let mut bench = patient(3, |_| ());
            let first = bench.put(C, "k", "v");
            bench.run(|_| true);
            assert!(bench.is_written(first));
            let dead = bench.node(C).incarnation().expect("it has written");
            let old = write_and_replace(&mut bench, value);
            bench.settle();
            assert!(bench.node(A).replica().closed().contains(dead));
            way.bring_back(&mut bench, old);
            assert_eq!(bench.settled("k"), Some("v"), "{way:?}, {value:?}");
            assert_eq!(bench.node(C).counters().old_disks_given_up, 1, "{way:?}");
        }
    }
}

/// Before all have said that they know what is left.
#[test]
fn key_deleted_meanwhile_does_not_return_with_an_old_disk() {
    for way in WAYS {
        let mut bench = patient(3, |_| ());
        let old = write_and_replace(&mut bench, Some("lost"));
        delete_later(&mut bench);
        bench.collect_promises(A);
        bench.collect_promises(B);
        assert_eq!(bench.node(A).replica().tombstone_count(), 1);
        way.bring_back(&mut bench, old);
        assert_eq!(bench.settled("k"), None, "{way:?}");
    }
}

/// Nobody can close a writer whose name nobody knows, and yet tombstones do not wait for it.
#[test]
fn the_disk_of_a_life_that_nobody_has_heard_of_brings_nothing_back() {
    for way in WAYS {
        let mut bench = Bench::new(3, |config| {
            config.durable = true;
            config.restart_patience_ms = u64::MAX;
        });
        let old = write_and_replace(&mut bench, Some("lost"));
        delete_later(&mut bench);
        bench.settle();
        assert_eq!(bench.node(A).replica().tombstone_count(), 0);
        way.bring_back(&mut bench, old);
        let_fetch(&mut bench, A);
        assert_eq!(bench.settled("k"), None, "{way:?}");
    }
}

/// Some have closed the writer, and others would still take its events.
#[test]
fn at_any_moment_of_a_closing_all_take_what_an_old_disk_brings_or_nobody() {
    for way in WAYS {
        for turns in 0..6 {
            let mut bench = patient(3, |_| ());
            let old = write_and_replace(&mut bench, Some("found"));
            for node in [C, A, B].into_iter().cycle().take(turns) {
                bench.collect_promises(node);
            }
            let is_retired = bench.node(A).counters().incarnations_retired > 0;
            way.bring_back(&mut bench, old);
            let_fetch(&mut bench, A);
            let expected = (!is_retired).then_some("found");
            assert_eq!(bench.settled("k"), expected, "{way:?}, {turns}");
        }
    }
}

/// The lives before it are retired, and it is not.
#[test]
fn the_disk_of_the_last_life_is_no_old_one() {
    let mut bench = patient(3, |_| ());
    bench.lose_data(C);
    bench.settle();
    bench.write_one(C, "k", Some("kept"));
    bench.lose_all();
    bench.come_back_with(C, bench.disk(C));
    assert_eq!(bench.settled("k"), Some("kept"));
}

#[test]
fn no_transfer_is_made_of_an_old_disk_before_its_sources_have_answered() {
    let mut bench = patient(3, |_| ());
    let old = write_and_replace(&mut bench, Some("lost"));
    bench.write_one(A, "to catch up on", Some("v"));
    Way::Restored.bring_back(&mut bench, old);
    bench.run(|f| f.kind().starts_with("hello"));
    for (source, transfers) in [(A, 0), (B, 1)] {
        bench.deliver(|f| f.goes(C, source));
        let mut request = bench.bag.last().cloned().expect("an answer");
        bench.deliver(|f| f.goes(source, C));
        let from = Cut::BelowAll;
        request.envelope.message = Message::TransferRequest {
            from,
            room: 1 << 20,
        };
        bench.arrive(request);
        let answers = bench.take(|f| f.kind() == "transfer answer");
        assert_eq!(answers.len(), transfers, "after {source}");
    }
    assert_eq!(bench.settled("k"), Some("lost"), "nobody had given it up");
}

/// D alone of five has retired the writer, and is away while the others take its write from the old disk.
fn found_behind_the_back_of_d() -> Bench {
    let mut bench = patient(5, |config| config.chunk_keys = 1);
    let old = write_and_replace(&mut bench, Some("found"));
    bench.collect_promises(D);
    assert_eq!(bench.node(D).counters().incarnations_retired, 1);
    Way::Restored.bring_back(&mut bench, old);
    for key in ["a", "b", "c", "d", "e", "f"] {
        let write = bench.put(A, key, "v");
        bench.run(|f| f.among(&[A, B, E]));
        assert!(bench.is_written(write));
    }
    bench.talk(&[A, B, C, E]);
    assert_eq!(bench.shows(A, "k"), Some("found"));
    bench
}

#[test]
fn node_that_retired_a_writer_before_its_disk_was_found_closes_it_only_after_catching_up() {
    let mut bench = found_behind_the_back_of_d();
    for node in [A, B, C, E] {
        bench.hint(node, D, false);
        bench.hint(node, D, true);
        bench.collect_promises(node);
        assert_eq!(bench.node(node).counters().incarnations_retired, 1);
        bench.lose_all();
        // A part of what D lacks, which says who is retired.
        bench.hint(D, node, false);
        bench.hint(D, node, true);
        bench.deliver(|f| f.goes(D, node));
        bench.deliver(|f| f.goes(node, D));
        bench.lose_all();
    }
    bench.tick(D);
    assert_eq!(bench.shows(D, "k"), None);
    assert!(bench.node(D).replica().closed().is_empty());
    assert_eq!(bench.settled("k"), Some("found"));
}

/// All who hold what was acknowledged stop uncleanly.
#[test]
fn where_loss_is_accepted_nothing_is_given_up_for_what_one_owner_has_retired() {
    let mut bench = found_behind_the_back_of_d();
    for node in [A, B, C, E] {
        bench.come_back_with(node, bench.disk(node));
        bench.accept_loss(node);
    }
    assert_eq!(bench.settled("a"), Some("v"));
}
