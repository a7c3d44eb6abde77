//! Directed schedules for the compare-and-set on which the layout key relies.
//!
//! Each comment names the shortcut that the schedule refutes. See
//! `docs/internals/design/layouts.md`.

use replica::api::RequestId;
use replica::policies::register::{Expiry, Register, RegisterWrite};
use replica::protocol::{Message, MessageOf, Node};
use replica::{ClockKind, Command, Config, Level, NodeId, Request, RequestError};

use crate::layouts::world::{EVERYONE, KEY, REQUESTS, SYNC, World, to_abd, to_ade, value_of};
use crate::sample;

fn put_if_absent(world: &mut World, name: char, value: &'static str) -> RequestId {
    let write = RegisterWrite::put_if_absent(value, Expiry::Never);
    world.submit(name, Request::new(write.into_command(KEY), Level::Quorum))
}

fn was_applied(world: &World, request: RequestId) -> bool {
    let outcome = world.answer(request).expect("a reply").as_ref();
    outcome.expect("a result").results().expect("results")[0].applied
}

// fences_stay_behind
#[test]
fn newcomers_confirm_no_write_below_a_ballot_of_the_old_epoch() {
    let mut world = World::new(3);
    world.prepare(EVERYONE, &to_ade());
    let write = world.put('A', "below the ballot", Level::Linearizable);
    world.hop("AB", REQUESTS);
    world.run_ahead('C');
    let condition = put_if_absent(&mut world, 'C', "at the ballot");
    world.hop("BC", REQUESTS);
    world.switch("AB");
    world.sync("ABDE");
    world.talk("ADE");
    // The write succeeds only through a higher ballot, which stops the old one.
    assert!(matches!(world.answer(write), Some(Ok(_))));
    world.heal(&[condition]);
    assert_eq!(world.answer(condition), Some(&Err(RequestError::Preempted)));
    world.assert_holds(Some("below the ballot"));
}

#[test]
fn compare_and_set_in_flight_completes_in_the_new_epoch() {
    for coordinator in ['A', 'C'] {
        let mut world = World::new(3);
        world.prepare(EVERYONE, &to_abd());
        let condition = put_if_absent(&mut world, coordinator, "value");
        world.hop("AC", REQUESTS);
        world.switch("ABC");
        world.heal(&[condition]);
        assert!(was_applied(&world, condition), "through {coordinator}");
        world.assert_holds(Some("value"));
    }
}

#[test]
fn ballot_that_completed_in_the_old_epoch_does_not_reserve_its_key_in_the_new_one() {
    let mut world = World::new(3);
    world.prepare(EVERYONE, &to_abd());
    let first = put_if_absent(&mut world, 'A', "first");
    // B promises the ballot, and misses its event.
    world.deliver(&[("A", "BC", REQUESTS)]);
    world.pass(0, "AC", REQUESTS);
    assert!(was_applied(&world, first));
    world.switch("ABC");
    world.sync("ABCD");
    let second = put_if_absent(&mut world, 'B', "second");
    world.talk("BD");
    assert!(!was_applied(&world, second));
}

// plain_ignores_fence
#[test]
fn plain_write_between_a_test_and_its_write_is_not_overwritten_unseen() {
    let mut world = World::new(3);
    world.run_ahead('B');
    let condition = put_if_absent(&mut world, 'B', "conditional");
    world.hop("BC", REQUESTS);
    let write = world.put('A', "plain", Level::Quorum);
    world.talk("AC");
    world.heal(&[condition, write]);
    assert!(matches!(world.answer(write), Some(Ok(_))));
    world.assert_holds(Some("plain"));
}

// false_is_not_stored
#[test]
fn value_that_made_a_condition_fail_is_seen_by_later_reads() {
    let mut world = World::new(3);
    world.put('A', "only at A", Level::One);
    world.hop("", REQUESTS);
    let condition = put_if_absent(&mut world, 'A', "conditional");
    world.talk("AB");
    assert!(!was_applied(&world, condition));
    let read = world.complete("BC", Request::new(Command::get(KEY.into()), Level::Quorum));
    assert_eq!(value_of(&read).as_deref(), Some(&b"only at A"[..]));
}

// promise_passes_ballot
#[test]
fn open_ballot_holds_back_the_tombstones_above_it() {
    let mut world = World::new(3);
    let condition = put_if_absent(&mut world, 'C', "conditional");
    world.run_ahead('A');
    let delete = Command::write(KEY.into(), RegisterWrite::delete());
    world
        .complete("AB", Request::new(delete, Level::Quorum))
        .expect("A and B serve");
    world.pass(2_000, "ABC", SYNC);
    assert_eq!(['A', 'B', 'C'].map(|name| world.tombstones(name)), [1; 3]);
    world.heal(&[condition]);
    assert!(was_applied(&world, condition));
    world.assert_holds(Some("conditional"));
}

#[test]
fn leaver_gets_a_turn_while_the_new_replicas_keep_the_key_busy() {
    let drift_bound_ms = 1_000;
    let clocks = [ClockKind::Lamport, ClockKind::Hybrid { drift_bound_ms }];
    for (clock, names) in clocks
        .into_iter()
        .flat_map(|it| ["A", "AB", "BD", "ABD"].map(|names| (it, names)))
        .step_by(sample(7, 1))
    {
        let mut world = World::with(Config {
            clock,
            ..Config::new(NodeId(1), 3)
        });
        world.prepare(EVERYONE, &to_abd());
        let waiting = put_if_absent(&mut world, 'C', "leaver");
        world.switch("ABCD");
        world.sync("ABD");
        let start = |name| (name, put_if_absent(&mut world, name, "v"));
        let mut busy: Vec<_> = names.chars().map(start).collect();
        let mut refused_at = None;
        for ms in 0..20_000 {
            world.now.elapsed_ms += 1;
            world.now.unix_ms += 1;
            "ABCD"
                .chars()
                .for_each(|name| world.input(name, Node::handle_timeout));
            world.deliver(&[("ABCD", "ABCD", REQUESTS)]);
            for (name, request) in &mut busy {
                if world.answer(*request).is_some() {
                    *request = put_if_absent(&mut world, *name, "v");
                }
            }
            let is_refusal = |it: &MessageOf<Register>| {
                it.envelope()
                    .is_some_and(|(_, it)| matches!(it.message, Message::Refused { .. }))
            };
            if ms > 100 && world.in_flight().any(is_refusal) {
                refused_at.get_or_insert(ms);
            }
            if world.answer(waiting).is_some() || refused_at.is_some_and(|at| ms > at + 300) {
                break;
            }
        }
        assert!(refused_at.is_some(), "the leaver has met no contention");
        assert!(
            matches!(world.answer(waiting), Some(Ok(_))),
            "{clock:?}, {names}"
        );
    }
}
