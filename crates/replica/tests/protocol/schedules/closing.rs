//! Closing of dead incarnations: what is lost for good is said, nothing else is lost by it, and nothing
//! waits for ever.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use crdt::ReplicaId;
use crdt::causal::{CausalContext, Dot};
use crdt::store::{Budget, Closed, Cut};
use replica::api::{Floor, SiblingWrite, incarnation};
use replica::protocol::{Extent, Message};
use replica::{Command, Level, MultiValue, NodeId, Policy, Request, RequestError};

use crate::schedules::{A, B, C, D, E};
use crate::support::{Bench, put};

fn get<W>(floor: &Floor) -> Request<W> {
    let get = Command::get(Bytes::from_static(b"k"));
    Request::new(get, Level::One).after(floor.clone())
}

/// Whether a node has closed the writer.
fn has_closed<P: Policy>(bench: &Bench<P>, node: u32, writer: ReplicaId) -> bool {
    bench.node(node).replica().closed().contains(writer)
}

#[test]
fn a_session_that_has_seen_a_lost_event_is_told_so() {
    let mut bench = Bench::new(3, |_| ());
    let first = bench.put(C, "k", "kept");
    bench.run(|_| true);
    let kept = bench.seen(first);
    let second = bench.ask(C, Request::new(put("k", "lost"), Level::One));
    let lost = bench.seen(second);
    let event = bench.live(C, "k").expect("C has it");
    bench.lose_all();
    bench.lose_data(C);
    // Until all have said that they know what is left, the event might still be somewhere.
    let early = bench.ask(A, get(&lost).within(10));
    bench.run(|f| f.among(&[A, B]));
    bench.lose_all();
    bench.pass(A, 10);
    bench.lose_all();
    assert!(matches!(
        bench.failure(early),
        RequestError::SessionUnmet { missing: 1, .. }
    ));
    let patient = bench.ask(B, get(&lost));
    bench.settle();
    for node in [A, B, C] {
        assert!(has_closed(&bench, node, event.replica), "at {node}");
        let read = bench.ask(node, get(&lost));
        assert_eq!(
            bench.failure(read),
            &RequestError::SessionLost {
                partition: replica::api::PartitionId(0),
                lost: Box::new([event].into_iter().collect()),
            },
            "at once, at {node}"
        );
        let read = bench.ask(node, get(&kept));
        assert_eq!(bench.read(read), Some("kept"), "at {node}");
    }
    assert!(
        matches!(bench.failure(patient), RequestError::SessionLost { .. }),
        "what waited is told too"
    );
    // What a read has seen now asks for nothing that is lost.
    let read = bench.ask(A, get(&kept));
    let seen = bench.seen(read);
    let read = bench.ask(B, get(&seen));
    assert_eq!(bench.read(read), Some("kept"));
}

/// A write of siblings names what its author knew. So A has an exception: an event of C's that A knows of
/// one key, and that is lost with C.
#[test]
fn exceptions_of_the_dead_are_settled() {
    let mut bench = Bench::<MultiValue>::with_policy(3, |_| ());
    let write = |key: &'static [u8]| {
        let value = SiblingWrite::Put(Bytes::from_static(b"v"));
        Request::new(Command::write(Bytes::from_static(key), value), Level::One)
    };
    bench.ask(C, write(b"other"));
    bench.lose_all();
    let second = bench.ask(C, write(b"k"));
    let seen = bench.seen(second);
    bench.run(|f| f.goes(C, A));
    bench.lose_all();
    assert_eq!(bench.node(A).replica().knowledge().exception_count(), 1);
    bench.lose_data(C);
    bench.settle();
    for node in [A, B, C] {
        let knowledge = bench.node(node).replica().knowledge();
        assert_eq!(knowledge.exception_count(), 0, "at {node}");
        let cell = bench.node(node).replica().map().get(&b"k"[..]);
        assert_eq!(cell.map(|cell| cell.values().count()), Some(1));
        // The session has seen the first write too, for all that anyone knows.
        let read = bench.ask(node, get(&seen));
        assert!(matches!(
            bench.failure(read),
            RequestError::SessionLost { lost, .. } if lost.event_count() == 1
        ));
    }
}

/// An event of D's is at E alone, which has not heard that D is dead. Nobody may count it as known
/// before E has told of it.
#[test]
fn an_event_of_the_dead_that_one_owner_has_is_not_closed_away() {
    let mut bench = Bench::new(5, |_| ());
    bench.write_one(D, "other", Some("heard of"));
    bench.run(|_| true);
    bench.write_one(D, "k", Some("v"));
    let event = bench.live(D, "k").expect("D has it");
    bench.run(|f| f.goes(D, E));
    bench.lose_all();
    bench.lose_data(D);
    bench.talk(&[A, B, C, D]);
    assert!(bench.is_up(D), "A, B and C suffice");
    for node in [A, B, C, D] {
        assert!(!has_closed(&bench, node, event.replica), "at {node}");
    }
    assert_eq!(bench.settled("k"), Some("v"));
    for node in [A, B, C, D, E] {
        assert_eq!(bench.live(node, "k"), Some(event), "at {node}");
        assert!(has_closed(&bench, node, event.replica), "at {node}");
    }
}

/// E has said that it has retired the dead, and loses its own data: what it said no longer counts.
#[test]
fn retirement_by_a_replica_that_then_lost_its_data_does_not_count() {
    let mut bench = Bench::new(3, |_| ());
    let first = bench.put(C, "k", "v");
    bench.run(|_| true);
    assert!(bench.is_written(first));
    let event = bench.live(A, "k").expect("A has it");
    bench.lose_data(C);
    // B retires the old C, and A hears of it; A itself gets no entries, and has retired nobody.
    for _ in 0..12 {
        for node in [A, B, C] {
            bench.tick(node);
        }
        bench.run(|f| f.to != A || f.kind() != "sync answer");
        bench.lose_all();
    }
    assert!(bench.node(B).counters().incarnations_retired > 0);
    assert_eq!(bench.node(A).counters().incarnations_retired, 0);
    bench.lose_data(B);
    bench.talk(&[A, C]);
    for node in [A, C] {
        let node = bench.node(node);
        assert!(
            !node.replica().closed().contains(event.replica)
                || node.replica().knowledge().base().contains(event),
        );
    }
    assert_eq!(bench.settled("k"), Some("v"));
    for node in [A, B, C] {
        assert!(has_closed(&bench, node, event.replica), "at {node}");
    }
}

/// A node that comes back learns that a writer is closed together with the entries that it has left,
/// never before them.
#[test]
fn recovering_node_learns_of_a_closed_writer_only_with_its_entries() {
    let mut bench = Bench::new(3, |config| config.chunk_keys = 1);
    let keys = ["a", "b", "c", "d"];
    for key in keys {
        let write = bench.put(C, key, "left by the dead");
        bench.run(|_| true);
        assert!(bench.is_written(write));
    }
    let dead = bench.node(C).incarnation().expect("it has one");
    bench.lose_data(C);
    bench.settle();
    assert!(has_closed(&bench, A, dead));
    bench.lose_data(B);
    let mut partly = false;
    for _ in 0..100 {
        if bench.is_up(B) {
            break;
        }
        bench.tick(B);
        while let Some(at) = bench.bag.iter().position(|f| f.from == B || f.to == B) {
            let flight = bench.bag.remove(at);
            bench.arrive(flight);
            let held: BTreeSet<&str> = keys
                .into_iter()
                .filter(|k| bench.shows(B, k).is_some())
                .collect();
            let base = bench.node(B).replica().knowledge().base();
            partly |= !held.is_empty() && held.len() < keys.len();
            assert!(
                held.len() == keys.len() || !base.contains(Dot::new(dead, u64::MAX)),
                "closed with {held:?} alone"
            );
        }
        bench.lose_all();
    }
    assert!(partly && bench.is_up(B), "the entries came one by one");
    bench.settle();
    for key in keys {
        assert_eq!(bench.shows(B, key), Some("left by the dead"));
    }
}

#[test]
fn empty_node_fetches_one_copy_although_only_its_second_source_has_closed_a_writer() {
    let mut bench = Bench::new(3, |_| ());
    bench.put(C, "k", "v");
    bench.run(|_| true);
    let writer = bench.node(C).incarnation().expect("it has one");
    bench.lose_data(C);
    bench.run(|_| true);
    for node in [A, C, B] {
        bench.collect_promises(node);
    }
    assert!(has_closed(&bench, B, writer) && !has_closed(&bench, A, writer));

    bench.lose_data(C);
    bench.run(|f| f.kind().starts_with("hello"));
    bench.run(|f| f.among(&[A, C]));
    bench.run(|f| f.among(&[B, C]));
    assert!(bench.is_up(C));
    assert_eq!(bench.shows(C, "k"), Some("v"));
    assert_eq!(bench.node(C).counters().fetched_duplicate_bytes, 0);
}

/// What an owner lacks of a closed writer it still gets: all that is left counts, though all that could
/// have been written counts as known.
#[test]
fn an_owner_with_an_older_disk_still_gets_what_the_closed_have_left() {
    let mut bench = Bench::new(3, |config| config.durable = true);
    let before = bench.disk(B);
    let write = bench.put(C, "k", "v");
    bench.run(|f| f.among(&[A, C]));
    assert!(bench.is_written(write));
    let dead = bench.node(C).incarnation().expect("it has one");
    bench.lose_data(C);
    bench.settle();
    bench.restart_with(B, before);
    assert_eq!(bench.shows(B, "k"), None);
    assert_eq!(bench.settled("k"), Some("v"));
    assert!(has_closed(&bench, B, dead));
}

/// Closing survives a restart. Who the dead one was need not have been heard of by anyone: its place says
/// enough, once all have been asked again.
#[test]
fn a_restarted_node_still_knows_what_is_lost() {
    for is_heard_of in [true, false] {
        let mut bench = Bench::new(3, |config| config.durable = true);
        if is_heard_of {
            bench.put(C, "k", "kept");
            bench.run(|_| true);
        }
        let write = bench.ask(C, Request::new(put("k", "lost"), Level::One));
        let lost = bench.seen(write);
        bench.lose_all();
        bench.lose_data(C);
        bench.settle();
        let disk = bench.disk(A);
        bench.restart_with(A, disk);
        if !is_heard_of {
            bench.settle();
        }
        let read = bench.ask(A, get(&lost));
        assert!(matches!(
            bench.failure(read),
            RequestError::SessionLost { .. }
        ));
        bench.settle();
    }
}

/// What an answer leaves out may be an event of the dead.
#[test]
fn nobody_is_retired_for_answers_that_are_not_complete() {
    for extent in [Extent::Part, Extent::KnowledgeOnly] {
        let mut bench = Bench::new(3, |_| ());
        let write = bench.put(C, "k", "v");
        bench.run(|_| true);
        assert!(bench.is_written(write));
        bench.lose_data(C);
        for _ in 0..12 {
            [A, B, C].into_iter().for_each(|node| bench.tick(node));
            while !bench.bag.is_empty() {
                let mut flight = bench.bag.remove(0);
                if let (A, Message::SyncAnswer(answer)) = (flight.to, &mut flight.envelope.message)
                {
                    answer.extent = extent;
                }
                bench.arrive(flight);
            }
        }
        let retired = |node| bench.node(node).counters().incarnations_retired;
        assert_eq!((retired(A), retired(B)), (0, 1), "{extent:?}");
        bench.settle();
    }
}

/// It has all that the dead have left: that it has more than another says is no sign of an old disk.
#[test]
fn node_that_retired_a_writer_keeps_events_that_a_peer_reports_as_lost() {
    let mut bench = Bench::new(3, |_| ());
    let write = bench.put(C, "k", "v");
    bench.run(|_| true);
    assert!(bench.is_written(write));
    let dead = bench.node(C).incarnation().expect("it has one");
    bench.lose_data(C);
    bench.run(|_| true);
    bench.tick(A);
    let mut rounds = 0..100;
    while !has_closed(&bench, A, dead) {
        assert!(rounds.next().is_some(), "it is never closed");
        [B, C].into_iter().for_each(|node| bench.tick(node));
        bench.run(|_| true);
        bench.tick(A);
    }
    bench.lose_all();
    assert!(!has_closed(&bench, B, dead), "but retired");
    bench.hint(B, A, false);
    bench.hint(B, A, true);
    bench.run(|f| f.goes(B, A));
    let mut answer = bench.take(|f| f.goes(A, B) && f.kind() == "sync answer");
    let mut answer = answer.remove(0);
    let Message::SyncAnswer(told) = &mut answer.envelope.message else {
        unreachable!("of that kind");
    };
    let mut closed = Closed::default();
    closed.record(dead, &CausalContext::default());
    told.closed = Arc::new(closed);
    bench.arrive(answer);
    assert!(has_closed(&bench, B, dead));
    assert_eq!(bench.node(B).counters().old_disks_given_up, 0);
    assert_eq!(bench.shows(B, "k"), Some("v"));
}

/// Of five nodes only A has closed a writer. The others have lost their data since and know of one key that the writer
/// had written another, which nobody has.
#[test]
fn node_that_heard_of_a_lost_event_and_never_held_it_keeps_its_data() {
    let mut bench = Bench::<MultiValue>::with_policy(5, |_| ());
    bench.settle();
    let write = |key: &'static [u8], level| {
        let value = SiblingWrite::Put(Bytes::from_static(b"v"));
        Request::new(Command::write(Bytes::from_static(key), value), level)
    };
    bench.ask(E, write(b"unheard", Level::One));
    bench.lose_all();
    bench.ask(E, write(b"k", Level::One));
    bench.run(|_| true);
    let dead = bench.node(E).incarnation().expect("it has written");
    bench.lose_data(E);
    bench.run(|_| true);
    for node in [B, C, D, E, A] {
        bench.collect_promises(node);
    }
    bench.lose_all();
    assert!(has_closed(&bench, A, dead) && !has_closed(&bench, B, dead));
    for node in [C, D, B] {
        bench.lose_data(node);
        bench.talk(&[B, C, D, E]);
        assert!(bench.is_up(node));
    }
    let written = bench.ask(B, write(b"f", Level::Quorum));
    bench.run(|f| f.among(&[B, C, D]));
    assert!(bench.is_written(written));
    bench.lose_all();
    for node in [B, C, D] {
        bench.hint(node, A, false);
        bench.hint(node, A, true);
        bench.deliver(|f| f.goes(node, A));
        bench.deliver(|f| f.goes(A, node) && f.kind() == "sync answer");
        bench.lose_all();
        assert!(has_closed(&bench, node, dead), "{node} has heard of it");
        assert_eq!(bench.node(node).counters().old_disks_given_up, 0);
    }
}

/// What a read has brought to one owner is not lost with its writer, at no moment on the way to its closing.
#[test]
fn event_that_a_read_has_copied_is_never_reported_as_lost() {
    let mut bench = Bench::<MultiValue>::with_policy(3, |_| ());
    let key = Bytes::from_static(b"k");
    let write = Command::write(key, SiblingWrite::Put(Bytes::from_static(b"v")));
    bench.ask(C, Request::new(write, Level::One));
    bench.lose_all();
    let read = bench.get_at(B, "k", Level::Quorum);
    bench.run(|f| f.among(&[B, C]) && f.kind().starts_with("read"));
    let seen = bench.seen(read);
    bench.lose_all();
    let dead = bench.node(C).incarnation().expect("it serves");
    bench.lose_data(C);
    let mut answered = 0;
    for _ in 0..12 {
        for node in [A, B, C] {
            bench.tick(node);
            bench.deliver(|_| true);
            for asked in [A, B] {
                let read = bench.ask(asked, get(&seen));
                match bench.reply(read) {
                    Some(Ok(_)) => answered += 1,
                    None => {}
                    Some(Err(error)) => panic!("at {asked}: {error}"),
                }
            }
        }
    }
    assert!(answered > 3 && has_closed(&bench, B, dead), "{answered}");
}

/// B has an event of C by the first chunk of a transfer, and so for some keys only, when C loses its data.
#[test]
fn transferred_event_of_a_previous_incarnation_enters_the_base_before_any_reply() {
    for (is_recovering, is_transferring) in [(false, false), (true, false), (true, true)] {
        let mut bench = Bench::new(3, |config| {
            config.durable = true;
            config.restart_patience_ms = 5_000;
        });
        bench.settle();
        if is_transferring {
            bench.lose_data(B);
            bench.run(|f| f.kind().starts_with("hello"));
        } else if is_recovering {
            bench.restart_with(B, bench.disk(B));
        }
        bench.write_one(C, "k", Some("v"));
        bench.write_one(C, "l", Some("w"));
        let event = bench.live(C, "k").expect("it was written");
        let mut chunk = bench.take(|f| f.goes(C, B)).remove(0);
        bench.lose_all();
        let budget = Budget {
            events: 1,
            bytes: 1_000,
        };
        let first = bench
            .node(C)
            .replica()
            .transfer_chunk(&Cut::BelowAll, budget, |_, _| 1);
        chunk.envelope.message = Message::TransferAnswer {
            from: Cut::BelowAll,
            listings: first.listings,
            next: first.next,
            ends: Some(Cut::BelowAll),
            closed: Arc::default(),
        };
        bench.arrive(chunk);
        let is_based = |bench: &Bench| bench.node(B).replica().knowledge().base().contains(event);
        assert!(bench.shows(B, "k").is_some() && !is_based(&bench));
        bench.hint(A, B, false);
        bench.hint(A, B, true);
        let mut question = bench
            .take(|f| f.goes(A, B) && f.kind() == "sync request")
            .remove(0);
        Arc::make_mut(&mut question.envelope.view).record(C, incarnation(NodeId(C), 1, 7));
        bench.arrive(question);
        assert_eq!(
            is_based(&bench),
            !is_transferring,
            "or the end of the transfer brings it"
        );
    }
}
