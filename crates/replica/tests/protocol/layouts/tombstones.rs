//! Directed schedules in which a layout change could bring back deleted data or break a session.
//!
//! Each comment names the shortcut that the schedule refutes. See
//! `docs/internals/design/layouts.md`.

use replica::layout::Change;
use replica::policies::register::RegisterWrite;
use replica::protocol::Counters;
use replica::{Command, Guarantees, Level, Request, Session};

use crate::layouts::world::{
    ALL, DATA, EVERYONE, KEY, REPORTS, SYNC, World, id, put, to_abd, value_of,
};

/// Leaves C alone with a value from before a deletion that A and B have acknowledged.
fn strand_a_value_at_c(world: &mut World) {
    world.put('C', "deleted", Level::One);
    world.run_ahead('A');
    let delete = Command::write(KEY.into(), RegisterWrite::delete());
    world
        .complete("AB", Request::new(delete, Level::Quorum))
        .expect("A and B serve");
}

fn strike_off_c(world: &mut World) {
    world.switch("AB");
    world.sync("ABD");
    world.prepare("ABD", &Change::new().dead(3));
    world.finish("ABD");
}

// purge_skips_leavers
#[test]
fn silent_leaver_holds_back_tombstones() {
    let mut world = World::new(3);
    world.prepare(EVERYONE, &to_abd());
    strand_a_value_at_c(&mut world);
    world.switch("AB");
    world.pass(3_000, "ABD", ALL);
    assert_eq!(['A', 'B', 'D'].map(|name| world.tombstones(name)), [1; 3]);
    world.heal(&[]);
    world.assert_holds(None);
    assert_eq!(['A', 'B', 'D'].map(|name| world.tombstones(name)), [0; 3]);
}

// removed_are_heard
#[test]
fn node_that_was_declared_dead_cannot_bring_back_a_deleted_value() {
    let mut world = World::new(3);
    world.prepare(EVERYONE, &to_abd());
    strand_a_value_at_c(&mut world);
    // C seals the old epoch, so its messages belong to the current one.
    world.switch("ABC");
    world.sync("ABD");
    world.prepare("ABD", &Change::new().dead(3));
    world.finish("ABD");
    world.run_until(&[("ABD", "ABD", ALL)], |w| w.tombstones('A') == 0);
    world.start('C', replica::protocol::Start::Restore);
    world.pass(2_000, EVERYONE, SYNC);
    world.assert_holds(None);
    world.heal(&[]);
    world.assert_holds(None);
    assert_eq!(world.rows('C', DATA), 0);
}

/// Leaves the learner D with a deleted value that all replicas have lost, and purges its tombstone.
fn strand_a_lost_value_at_d(world: &mut World) {
    strand_a_value_at_c(world);
    world.pass(2_000, "CD", SYNC);
    world.wipe('C');
    world.run_until(&[("ABC", "ABC", ALL & !REPORTS)], |w| {
        w.tombstones('A') == 0
    });
}

fn counters_of_d(world: &World) -> Counters {
    let mut partitions = world.node('D').all_partitions();
    let (_, partition) = partitions.next().expect("D has a copy");
    partition.counters()
}

// copy_is_trusted
#[test]
fn copy_with_a_lost_value_is_discarded() {
    let mut world = World::new(3);
    world.prepare(EVERYONE, &to_abd());
    strand_a_lost_value_at_d(&mut world);
    world.switch("AB");
    world.heal(&[]);
    world.assert_holds(None);
    assert_eq!(counters_of_d(&world).old_disks_given_up, 1);
}

#[test]
fn learner_that_discards_its_copy_ignores_the_replies_that_build_on_it() {
    let mut world = World::new(3);
    world.prepare(EVERYONE, &to_abd());
    world.put('A', "early", Level::One);
    world.step_until(&[("D", "A", SYNC)], |world| {
        format!("{:?}", world.syncs_to('D')).contains("early")
    });
    let late = world.syncs_to('D');

    strand_a_lost_value_at_d(&mut world);
    world.step_until(&[("AD", "AD", SYNC)], |world| {
        counters_of_d(world).old_disks_given_up == 1
    });
    let before = counters_of_d(&world);
    for (from, to, message) in late {
        world.input(to, |node, now| node.handle_message(id(from), message, now));
    }
    assert_eq!(counters_of_d(&world), before, "no entry was joined");
    world.heal(&[]);
    world.assert_holds(None);
}

// token_without_epoch
#[test]
fn node_that_was_declared_dead_does_not_answer_a_session_of_the_new_epoch() {
    let mut world = World::new(3);
    world.prepare(EVERYONE, &to_abd());
    strike_off_c(&mut world);
    let mut session = Session::new(world.node('A').placement(), Guarantees::default());
    let get = |session: &Session| session.request(Command::get(KEY.into()), Level::One);
    let written = world.complete("AB", session.request(put("value"), Level::Quorum));
    session
        .note(KEY.as_bytes(), &written.expect("a write"))
        .expect("a small token");
    world.sync("ABD");
    let read = world.complete("A", get(&session)).expect("a read");
    assert!(!read.stable().is_empty(), "the token drops the write");
    session.note(KEY.as_bytes(), &read).expect("a small token");

    assert!(world.serves('C'), "C has not heard of the switch");
    let stale = world.submit('C', get(&session).within(1_000));
    world.talk("C");
    assert!(
        matches!(world.answer(stale), Some(Err(_))),
        "{:?}",
        world.answer(stale)
    );
    world.heal(&[]);
    let forwarded = world.complete("CABD", get(&session));
    assert_eq!(value_of(&forwarded).as_deref(), Some(&b"value"[..]));
}
