//! Directed schedules for agreeing on a layout, sealing an epoch and entering the next.
//!
//! Each comment names the shortcut that the schedule refutes. See
//! `docs/internals/design/layouts.md`.

use replica::api::OperationId;
use replica::layout::{ApplyError, Change, Stage};
use replica::{Level, Outcome, Request, RequestError};

use crate::layouts::world::{
    AGREEMENT, ALL, Answer, DATA, EVERYONE, NEWS, REQUESTS, SYNC, World, id, put, to_abd, to_ade,
    value_of,
};

fn five_to_abc() -> Change {
    Change::new().remove(4).remove(5).replication_factor(3)
}

fn event_of(answer: Option<&Answer>) -> Option<crdt::causal::Dot> {
    match answer {
        Some(Ok(Outcome::Written { event, .. })) => *event,
        other => panic!("not the result of a write: {other:?}"),
    }
}

/// Asserts that a read through the first node of `group` waits, and later finds `value`.
fn assert_read_waits_for(world: &mut World, group: &str, value: &str) {
    let read = world.get(group.chars().next().expect("a coordinator"));
    world.talk(group);
    assert_eq!(world.answer(read), None, "the group cannot know the value");
    world.heal(&[read]);
    let found = world.answer(read).and_then(value_of);
    assert_eq!(found.as_deref(), Some(value.as_bytes()));
}

// layout_adopted_early
#[test]
fn only_one_of_two_concurrent_plans_becomes_the_next_layout() {
    let mut world = World::new(3);
    let first = world.propose('A', &to_abd());
    world.hop("AB", AGREEMENT);
    assert_eq!(world.layout('A').version(), 0, "only A holds its plan");
    world.input('B', |node, now| node.handle_reachable(id('A'), false, now));
    let second = world.propose('C', &Change::new().replace(2, 5));
    world.run_until(&[("BC", "BC", AGREEMENT)], |w| w.applied(second).is_some());
    assert_eq!(world.applied(second), Some(&Ok(1)));
    world.input('B', |node, now| node.handle_reachable(id('A'), true, now));
    world.heal(&[]);
    assert!(matches!(
        world.applied(first),
        Some(Err(ApplyError::Stale { .. }))
    ));
    assert!(world.layout('A').member(id('D')).is_none());
}

// proposer_alone_announces
#[test]
fn layout_spreads_if_its_proposer_dies_before_announcing_it() {
    let mut world = World::new(3);
    let plan = world.propose('C', &to_abd());
    world.pass(0, "AC", AGREEMENT);
    assert_eq!(world.applied(plan), Some(&Ok(1)));
    world.kill('C');
    assert_eq!(world.layout('A').version(), 0);
    world.run_until(&[(EVERYONE, EVERYONE, ALL)], |w| w.serves('D'));
}

// no_seal
#[test]
fn replica_that_has_switched_acknowledges_no_write_of_the_old_epoch() {
    let mut world = World::new(3);
    world.prepare(EVERYONE, &to_abd());
    world.switch("AB");
    world.sync("AB");
    world.sync("AD");
    let write = world.put('C', "late", Level::Quorum);
    world.talk("BC");
    assert_eq!(world.answer(write), None);
    world.heal(&[write]);
    assert!(event_of(world.answer(write)).is_some());
    world.assert_holds(Some("late"));
}

// sources_not_sealed
#[test]
fn replica_that_still_serves_the_old_epoch_is_no_source() {
    let mut world = World::new(3);
    world.prepare(EVERYONE, &to_abd());
    world.switch("AD");
    world.pass(2_000, "ABD", SYNC);
    world
        .complete("BC", Request::new(put("old epoch"), Level::Quorum))
        .expect("B and C serve");
    assert_read_waits_for(&mut world, "AD", "old epoch");
}

// one_source
#[test]
fn newcomers_do_not_serve_with_the_data_of_one_former_replica() {
    let mut world = World::new(3);
    world.prepare(EVERYONE, &to_ade());
    world
        .complete("BC", Request::new(put("at B and C"), Level::Quorum))
        .expect("B and C serve");
    world.switch("A");
    world.sync("ADE");
    assert_read_waits_for(&mut world, "DE", "at B and C");
}

// small_seal
#[test]
fn two_sealed_replicas_of_four_do_not_end_the_old_epoch() {
    let mut world = World::new(4);
    let change = Change::new().replace(2, 5).replace(3, 6).remove(4);
    world.prepare(EVERYONE, &change.replication_factor(3));
    world.switch("AB");
    world.sync("ABEF");
    world.wipe('B');
    world.pass(2_000, "BCD", SYNC);
    assert!(world.serves('B'), "B has forgotten the switch");
    world
        .complete("CBD", Request::new(put("old epoch"), Level::Quorum))
        .expect("three serve");
    assert_read_waits_for(&mut world, "EF", "old epoch");
}

// stayers_count_at_once
#[test]
fn replicas_that_stay_must_enter_the_new_epoch_too() {
    let mut world = World::new(5);
    world.prepare(EVERYONE, &five_to_abc());
    world
        .complete("CDE", Request::new(put("not at A or B"), Level::Quorum))
        .expect("three serve");
    world.switch("AB");
    world.sync("AB");
    assert_read_waits_for(&mut world, "AB", "not at A or B");
}

// answers_outlive_epoch
#[test]
fn acknowledgement_of_a_leaver_does_not_count_in_the_new_epoch() {
    let mut world = World::new(5);
    world.prepare(EVERYONE, &five_to_abc());
    let write = world.put('A', "value", Level::Quorum);
    world.hop("AD", REQUESTS);
    world.switch("BCE");
    world.sync("BCE");
    world.sync("AB");
    assert!(world.serves('A'));
    assert_eq!(
        world.answer(write),
        None,
        "only A and the leaver D have acknowledged"
    );
    world.talk("AB");
    assert!(event_of(world.answer(write)).is_some());
}

// newcomer_just_recovers
#[test]
fn partition_switches_and_serves_while_one_replica_is_down() {
    let mut world = World::new(3);
    world.kill('B');
    world.prepare(EVERYONE, &to_abd());
    let write = world.put('A', "value", Level::Quorum);
    world.switch("AC");
    world.sync("ACD");
    world.talk("AD");
    assert!(event_of(world.answer(write)).is_some());
}

// empty_disk_enters
#[test]
fn newcomer_that_lost_its_disk_does_not_enter_from_sealed_replicas() {
    let mut world = World::new(3);
    world.prepare(EVERYONE, &to_abd());
    world.switch("ABC");
    world.sync("ACD");
    world
        .complete("AD", Request::new(put("at A and D"), Level::Quorum))
        .expect("A and D serve");
    world.wipe('D');
    world.sync("BCD");
    assert!(world.serves('B') && !world.serves('D'));
    assert_read_waits_for(&mut world, "BD", "at A and D");
}

// latecomer_needs_quorum
#[test]
fn late_replica_enters_from_one_replica_and_lets_another_recover() {
    let mut world = World::new(3);
    world.prepare("ACD", &to_abd());
    world.finish("ACD");
    world
        .complete("AD", Request::new(put("value"), Level::Quorum))
        .expect("A and D serve");
    world.wipe('A');
    world.heal(&[]);
    world.assert_holds(Some("value"));
}

// leaver_not_drained
#[test]
fn partition_settles_only_after_the_leaver_has_handed_over_its_writes() {
    let mut world = World::new(3);
    world.prepare(EVERYONE, &to_abd());
    world.put('C', "only at C", Level::One);
    world.switch("AB");
    let without_data = ALL & !(SYNC | REQUESTS);
    world.run(
        3_000,
        &[("ABD", "ABD", ALL), (EVERYONE, EVERYONE, without_data)],
    );
    assert_eq!(world.layout('A').stage(DATA), Some(Stage::Switched));
    world.heal(&[]);
    world.assert_holds(Some("only at C"));
    assert_eq!(world.rows('C', DATA), 0);
}

// names_stay_behind
#[test]
fn retry_in_the_new_epoch_finds_a_write_that_the_old_one_acknowledged() {
    let mut world = World::new(3);
    let key = OperationId::new(7);
    world.prepare(EVERYONE, &to_abd());
    let request = Request::new(put("once"), Level::Quorum);
    let first = world.complete("AC", request.clone().named(key));
    world.switch("AB");
    world.sync("ABD");
    let retry = world.complete("BD", request.retry_of(key));
    assert_eq!(event_of(Some(&retry)), event_of(Some(&first)));
}

// vouching_goes_on
#[test]
fn new_epoch_does_not_report_a_write_of_a_dead_leaver_as_not_executed() {
    let mut world = World::new(3);
    let key = OperationId::new(7);
    world.prepare(EVERYONE, &to_abd());
    let request = Request::new(put("once"), Level::Quorum);
    world.submit('C', request.clone().named(key));
    world.hop("BC", REQUESTS);
    // Anti-entropy passes the event on without its idempotency key.
    world.pass(500, "AC", SYNC);
    world.kill('C');
    world.switch("AB");
    world.sync("ABD");
    world.assert_holds(Some("once"));
    let retry = world.submit('A', request.retry_of(key).within(2_000));
    world.pass(2_100, "ABD", REQUESTS | NEWS);
    assert!(matches!(
        world.answer(retry),
        Some(Err(RequestError::OutcomeUnknown { .. }))
    ));
}
