//! A replica of the old epoch loses its disk after the switch, before any replica has entered.

use replica::layout::Change;
use replica::{Config, Level, NodeId, Request};

use crate::layouts::world::{EVERYONE, NEWS, REQUESTS, SYNC, World, put, to_abd};

/// Prepares `change`, and then completes a write that only `holders` have.
fn written(members: u32, change: &Change, holders: &str) -> World {
    let mut world = World::new(members);
    world.prepare(EVERYONE, change);
    let write = Request::new(put("value"), Level::Quorum);
    world.complete(holders, write).expect("the holders serve");
    world
}

fn to_abc() -> Change {
    Change::new().add(3).replication_factor(3)
}

// only_whole_replicas_seal
#[test]
fn change_from_two_replicas_completes_after_one_has_lost_its_disk() {
    for change in [
        to_abc(),
        Change::new().replace(1, 3),
        Change::new().replace(2, 3),
    ] {
        let mut world = written(2, &change, "AB");
        world.switch("A");
        world.wipe('B');
        world.heal(&[]);
        world.assert_holds(Some("value"));
    }
}

// empty_replica_is_a_source
#[test]
fn empty_replica_does_not_stand_in_for_the_other_holder_of_a_write() {
    let mut world = written(3, &to_abd(), "BC");
    world.switch("A");
    world.wipe('B');
    world.sync("ABD");
    assert!(!world.serves('A') && !world.serves('D'));
    world.heal(&[]);
    world.assert_holds(Some("value"));
}

// empty_seal_outlives_recovery
#[test]
fn empty_replica_that_has_since_recovered_in_the_old_epoch_has_not_sealed_it() {
    let change = Change::new().replace(2, 5).replace(3, 6).remove(4);
    let mut world = written(4, &change.replication_factor(3), "ABC");
    world.switch("A");
    world.wipe('B');
    world.sync("AB");
    world.wipe('B');
    world.pass(2_000, "BCD", SYNC);
    assert!(world.serves('B'), "B has forgotten the switch");
    world.pass(20_000, "AC", SYNC | NEWS);
    assert!(!world.serves('A'), "B and D still answer reads");
    world.heal(&[]);
    world.assert_holds(Some("value"));
}

#[test]
fn change_from_one_replica_that_has_lost_its_disk_keeps_the_copies_once_loss_is_accepted() {
    let mut world = World::new(1);
    world.put('A', "value", Level::Quorum);
    world.prepare(EVERYONE, &to_abc().add(2));
    world.switch("ABC");
    world.wipe('A');
    world.sync("ABC");
    assert!(!"ABC".chars().any(|name| world.serves(name)));
    for name in "BCA".chars() {
        world.input(name, replica::protocol::Node::handle_accept_loss);
        world.sync("ABC");
    }
    world.heal(&[]);
    world.assert_holds(Some("value"));
}

#[test]
fn empty_replicas_that_can_recover_from_each_other_do_not_seal_an_epoch() {
    let mut world = World::with(Config {
        write_quorum: 5,
        read_quorum: 1,
        ..Config::new(NodeId(1), 5)
    });
    world.prepare(EVERYONE, &Change::new().replace(5, 6));
    world.switch("A");
    for name in "BCDE".chars() {
        world.wipe(name);
        world.pass(20_000, &format!("A{name}"), SYNC | NEWS);
        world.wipe(name);
        world.pass(2_000, "BCDE", SYNC);
        assert!(world.serves(name), "{name} has forgotten the switch");
    }
    assert!(!world.serves('A'), "the old epoch still answers reads");
}

/// Completes a write on all three replicas, and starts to replace B, which is declared dead.
fn write_all_without_b() -> World {
    let mut world = World::with(Config {
        write_quorum: 3,
        read_quorum: 1,
        ..Config::new(NodeId(1), 3)
    });
    let write = Request::new(put("value"), Level::Quorum);
    world.complete("ABC", write).expect("all replicas serve");
    world.prepare("ACD", &Change::new().replace(2, 4).dead(2));
    world
}

#[test]
fn dead_replica_of_a_write_all_partition_is_replaced_without_accepted_loss() {
    let mut world = write_all_without_b();
    world.kill('B');
    world.finish("ACD");
    world.assert_holds(Some("value"));
    let write = Request::new(put("next"), Level::Quorum);
    world
        .complete("DAC", write)
        .expect("the new replicas serve");
    world.assert_holds(Some("next"));
}

#[test]
fn isolated_replica_that_was_declared_dead_cannot_revive_a_write_all_epoch() {
    let mut world = write_all_without_b();
    world.finish("ACD");
    world.wipe('A');
    world.wipe('C');
    let write = world.put('B', "old epoch", Level::Quorum);
    world.pass(10_000, "ABC", SYNC | REQUESTS);
    assert!(!world.serves('A') && !world.serves('C'));
    assert!(!matches!(world.answer(write), Some(Ok(_))));
}
