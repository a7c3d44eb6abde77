//! A node that belongs to the cluster and says what it likes. It can make others pause, and nothing that it says
//! takes them out for good.

use bytes::Bytes;
use crdt::causal::{CausalContext, Dot};
use crdt::store::{Claim, Closed, Interval, IntervalListing, KeyListing, Listing, OwnerView};
use crdt::{ReplicaId, Timestamp};
use replica::api::{StoredCell, incarnation, incarnation_number};
use replica::protocol::{Envelope, Extent, Message, State, SyncAnswer};
use replica::{ClockKind, NodeId};
use std::collections::BTreeMap;
use std::sync::Arc;

use crate::schedules::{A, B, C};
use crate::support::{Bench, Flight};

/// A cluster that holds something, whose nodes wait 5 s for others when they come back.
fn begun() -> Bench {
    let mut bench = Bench::new(3, |config| {
        config.durable = true;
        config.restart_patience_ms = 5_000;
    });
    let write = bench.put(A, "k", "v");
    bench.run(|_| true);
    assert!(bench.is_written(write));
    bench.settle();
    bench
}

fn identity(bench: &Bench, node: u32) -> ReplicaId {
    bench.node(node).incarnation().expect("it has one")
}

/// C says this to a node.
fn say(bench: &mut Bench, to: u32, view: OwnerView, message: Message) {
    say_as(bench, C, to, view, message);
}

fn say_as(bench: &mut Bench, from: u32, to: u32, view: OwnerView, message: Message) {
    let envelope = Envelope {
        from: Some(identity(bench, from)),
        view: Arc::new(view),
        clock: Timestamp::default(),
        message,
    };
    bench.arrive(Flight { from, to, envelope });
}

/// C says to a node that this incarnation has been somewhere.
fn say_lived(bench: &mut Bench, to: u32, position: u32, id: ReplicaId) {
    let mut view = bench.node(C).view().clone();
    view.record(position, id);
    say(bench, to, view, Message::WrittenBack { read: 0 });
}

/// C shows a node an event that another is said to have minted.
fn say_minted(bench: &mut Bench, to: u32, dot: Dot) {
    let key = Bytes::from_static(b"forged");
    let value = Bytes::from_static(b"lie");
    let cell = StoredCell::entry(dot, Timestamp(1), Some(value));
    let listing = KeyListing::new(key, cell, Claim::Itself, [dot]).expect("a valid one");
    let listing = Arc::new(Listing::Key(listing));
    let view = bench.node(C).view().clone();
    say(bench, to, view, Message::Repair { listing });
}

/// The incarnation that would follow.
fn successor(bench: &Bench, node: u32) -> ReplicaId {
    let number = incarnation_number(identity(bench, node)) + 1;
    incarnation(NodeId(node), number, 7)
}

#[test]
fn lies_about_all_others_leave_them_their_data_and_their_places() {
    for way in ["later lives", "events", "events, told to the other"] {
        let mut bench = begun();
        for (node, other) in [(A, B), (B, A)] {
            let next = Dot::new(identity(&bench, node), 1_000);
            match way {
                "later lives" => {
                    let id = successor(&bench, node);
                    say_lived(&mut bench, node, node, id);
                    say_lived(&mut bench, other, node, id);
                }
                "events" => say_minted(&mut bench, node, next),
                _ => say_minted(&mut bench, other, next),
            }
        }
        // The liar answers nobody.
        let honest = |f: &Flight| f.among(&[A, B]);
        bench.run(honest);
        for _ in 0..12 {
            [A, B].into_iter().for_each(|node| bench.tick(node));
            bench.run(honest);
        }
        bench.lose_all();
        for node in [A, B] {
            assert_eq!(bench.node(node).counters().names_given_up, 1, "{way}");
            assert!(bench.is_up(node), "node {node} after {way}");
        }
        let read = bench.get(A, "k");
        let write = bench.put(B, "j", "w");
        bench.run(honest);
        assert_eq!(bench.read(read), Some("v"));
        assert!(bench.is_written(write));
        // An honest node in its place: all agree.
        assert_eq!(bench.settled("j"), Some("w"), "after {way}");
        assert_eq!(bench.settled("k"), Some("v"), "after {way}");
    }
}

#[test]
fn a_node_that_is_lied_to_without_end_takes_few_names() {
    let mut bench = begun();
    for _ in 0..1_000 {
        if bench.node(A).incarnation().is_some() {
            let id = successor(&bench, A);
            say_lived(&mut bench, A, A, id);
        }
        bench.pass(A, 10);
        bench.lose_all();
    }
    let lives = bench.node(A).view().incarnations();
    let lives = lives.filter(|(position, _)| *position == A).count();
    assert!(lives <= 10, "{lives} lives in ten seconds");
    assert_eq!(bench.settled("k"), Some("v"));
}

/// Of each message nothing is believed, and what comes after it is heard.
#[test]
fn a_view_that_cannot_be_true_is_refused() {
    let mut bench = begun();
    let stranger = incarnation(NodeId(9), 1, 1);
    let last = incarnation(NodeId(B), 0xffff, 0xffff);
    for (position, id) in [(9, stranger), (B, stranger), (A, last), (B, last)] {
        let before = (bench.node(A).view().clone(), bench.node(A).counters());
        say_lived(&mut bench, A, position, id);
        assert_eq!(bench.node(A).view(), &before.0, "{id} at {position}");
        let refused = bench.node(A).counters().fenced_messages - before.1.fenced_messages;
        assert_eq!(refused, 1, "{id} at {position}");
    }
    let mut crowd = bench.node(C).view().clone();
    for random in 0..4_000 {
        crowd.record(C, incarnation(NodeId(C), 0, random));
    }
    let before = bench.node(A).view().clone();
    say(&mut bench, A, crowd, Message::WrittenBack { read: 0 });
    assert_eq!(bench.node(A).view(), &before);
    assert_eq!(bench.node(A).state(), State::Up);
    assert_eq!(bench.settled("k"), Some("v"));
}

/// Each of them would also take the value away.
#[test]
fn a_context_with_a_writer_that_is_no_owner_is_refused() {
    let mut bench = begun();
    let known = bench.node(A).replica().knowledge().clone();
    let stranger = Dot::new(incarnation(NodeId(9), 0, 1), 1);
    let own = Dot::new(identity(&bench, C), 1);
    let mut context = known.base().clone();
    context.insert(stranger);
    let context = Arc::new(context);
    let of_key = |cell, claim, covered: &[Dot]| {
        let listing = KeyListing::new("k".into(), cell, claim, covered.iter().copied());
        Listing::Key(listing.expect("a valid one"))
    };
    let deleted = |dot| StoredCell::entry(dot, Timestamp(u64::MAX), None);
    let of_all = IntervalListing::new(Interval::all(), Vec::new(), Arc::clone(&context));
    for listing in [
        of_key(deleted(stranger), Claim::Itself, &[]),
        of_key(deleted(own), Claim::Itself, &[stranger]),
        of_key(StoredCell::default(), Claim::Context(context), &[]),
        Listing::Interval(of_all.expect("a valid one")),
    ] {
        let view = bench.node(C).view().clone();
        let listing = Arc::new(listing);
        say(&mut bench, A, view, Message::Repair { listing });
        assert_eq!(bench.node(A).replica().knowledge(), &known);
    }
    assert_eq!(bench.node(A).counters().fenced_messages, 4);
    assert_eq!(bench.settled("k"), Some("v"));
}

/// Why a context that may be true has to be believed. In one world C has deleted a key and forgotten the tombstone, in the other
/// it has not and lies. It says the same in both: who keeps the value in the second brings it back in the first.
#[test]
fn a_wrong_context_of_owners_is_what_a_deletion_looks_like() {
    let mut honest = begun();
    honest.write_one(C, "k", None);
    honest.settle();
    let replica = honest.node(C).replica();
    assert_eq!(replica.map().entry_count(), 0, "the tombstone is gone");
    let truth = replica.list_key("k".into());

    let mut lying = begun();
    let mut context: CausalContext = lying.node(C).replica().knowledge().base().clone();
    context.insert(Dot::new(identity(&lying, C), 1));
    let claim = Claim::Context(Arc::new(context));
    let lie = KeyListing::new("k".into(), StoredCell::default(), claim, []);
    let listing = Arc::new(Listing::Key(lie.expect("a valid one")));
    assert_eq!(*listing, truth);
    let view = lying.node(C).view().clone();
    say(&mut lying, A, view, Message::Repair { listing });
    assert_eq!(lying.node(A).replica().map().entry_count(), 0);
}

/// A writer that is closed has nothing to say any more, so nobody may be told so of one that lives.
#[test]
fn nobody_closes_a_writer_that_lives() {
    let mut bench = begun();
    let lives = identity(&bench, A);
    let mut closed = Closed::default();
    closed.record(lives, &CausalContext::default());
    let answer = SyncAnswer {
        to: identity(&bench, B),
        life: bench.life(B),
        reconciled: true,
        returning: false,
        knowledge: Arc::new(bench.node(C).replica().knowledge().clone()),
        listings: Vec::new(),
        extent: Extent::Complete,
        is_continued: false,
        promises: None,
        retired: BTreeMap::new(),
        closed: Arc::new(closed),
        operations: Vec::new(),
        unix_ms: 0,
        wall_clock_ms: 0,
        fence: Timestamp(0),
    };
    let view = bench.node(C).view().clone();
    say(&mut bench, B, view, Message::SyncAnswer(answer));
    assert!(!bench.node(B).replica().closed().contains(lives));
    assert_eq!(bench.settled("k"), Some("v"));
}

/// It has all that it had acknowledged: others have confirmed that.
#[test]
fn a_lie_costs_who_was_confirmed_after_a_restart_its_name_and_nothing_else() {
    let mut bench = begun();
    let disk = bench.disk(A);
    bench.restart_with(A, disk);
    bench.settle();
    assert_eq!(bench.node(A).counters().returns_confirmed, 1);
    assert!(!bench.node(A).stable().is_empty());
    let next = Dot::new(identity(&bench, A), 1_000);
    say_minted(&mut bench, A, next);
    assert_eq!(bench.node(A).state(), State::Returning);
    assert_eq!(bench.node(A).counters().names_given_up, 1);
    assert!(
        bench.node(A).stable().is_empty(),
        "until all have shown what they know"
    );
    assert_eq!(bench.settled("k"), Some("v"));
}

/// The clock of A is an hour ahead, and C is told that another has taken its place. Others may have forgotten tombstones on
/// the strength of what the other promised.
#[test]
fn node_with_a_new_replica_id_writes_above_the_clocks_of_its_peers() {
    [false, true].into_iter().for_each(check_new_name);
}

/// `is_restarted`: before anybody has answered it.
fn check_new_name(is_restarted: bool) {
    let mut bench = Bench::new(3, |config| {
        config.durable = true;
        config.restart_patience_ms = 5_000;
        config.clock = ClockKind::Hybrid { drift_bound_ms: 50 };
    });
    // Before the others have told it the time.
    bench.set_clock(A, 3_600_000);
    bench.write_one(A, "k", Some("v"));
    bench.set_clock(A, 0);
    let clock = |bench: &Bench, node| {
        let sent = bench.bag.iter().filter(|f| f.from == node);
        sent.map(|f| f.envelope.clock)
            .max()
            .expect("it says something")
    };
    let ahead = clock(&bench, A);
    bench.settle();
    bench.put(C, "j", "w");
    assert!(clock(&bench, C) < ahead, "beyond the bound");
    bench.run(|_| true);
    let mut view = bench.node(B).view().clone();
    view.record(C, successor(&bench, C));
    say_as(&mut bench, B, C, view, Message::WrittenBack { read: 0 });
    assert_eq!(bench.node(C).counters().names_given_up, 1);
    if is_restarted {
        bench.lose_all();
        let disk = bench.disk(C);
        bench.restart_with(C, disk);
    }
    bench.talk(&[A, B, C]);
    assert!(bench.is_up(C));
    bench.put(C, "j", "x");
    assert!(clock(&bench, C) > ahead);
}
