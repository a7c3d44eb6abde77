//! Whole changes: growing and shrinking under load, restarts, and the copy rate.

use replica::api::{PartitionId, RequestId};
use replica::layout::{Change, Stage};
use replica::policies::register::RegisterWrite;
use replica::protocol::Start;
use replica::{Command, Config, Level, NodeId, Request};

use crate::layouts::world::{
    ALL, DATA, EVERYONE, NEWS, REPORTS, REQUESTS, World, id, put, to_abd, value_of,
};
use crate::sample;

const NETWORK: [(&str, &str, u8); 1] = [(EVERYONE, EVERYONE, ALL)];

fn with_partitions(nodes: u32, partitions: u32) -> World {
    World::with(Config {
        partitions,
        chunk_keys: 16,
        ..Config::new(NodeId(1), nodes)
    })
}

fn write_key(world: &mut World, name: char, number: usize) -> RequestId {
    let write = RegisterWrite::put(number.to_string());
    let command = Command::write(format!("key {number}").into(), write);
    world.submit(name, Request::new(command, Level::Quorum))
}

#[test]
fn cluster_goes_from_one_to_three_to_five_to_four_nodes_without_a_failed_request() {
    let mut world = with_partitions(1, 4);
    let mut writes = Vec::new();
    for change in [
        Change::new().add(2).add(3).replication_factor(3),
        Change::new().add(4).add(5),
        Change::new().remove(1),
    ] {
        let plan = world.propose('F', &change);
        // Each message takes one step, so requests are in flight at every switch.
        while world.applied(plan).is_none() || !world.is_at_rest(EVERYONE) {
            assert!(
                writes.len() < 5_000,
                "{:?}",
                world.node('B').layout_status(world.now)
            );
            for name in EVERYONE.chars() {
                writes.push(write_key(&mut world, name, writes.len()));
            }
            world.deliver(&NETWORK);
            world.advance();
        }
    }
    world.heal(&writes);
    for (number, write) in writes.into_iter().enumerate() {
        assert!(
            matches!(world.answer(write), Some(Ok(_))),
            "{:?}",
            world.answer(write)
        );
        let key = format!("key {number}");
        let holds = |name: &char| {
            let partition = world.node(*name).partition_for(key.as_bytes());
            partition.is_some_and(|p| p.cell_local(key.as_bytes()).is_ok_and(|c| c.is_some()))
        };
        assert_eq!(EVERYONE.chars().filter(holds).count(), 3, "{key}");
    }
    assert_eq!(world.layout('A').removed().collect::<Vec<_>>(), [id('A')]);
    assert!((0..4).all(|partition| world.rows('A', PartitionId(partition)) == 0));
}

#[test]
fn change_ends_if_all_nodes_restart_at_any_stage() {
    for steps in (0..30).step_by(sample(5, 1)) {
        let mut world = World::new(3);
        world
            .complete("AB", Request::new(put("value"), Level::Quorum))
            .expect("A and B serve");
        let plan = world.propose('A', &to_abd());
        world.pass(0, EVERYONE, ALL & !REPORTS);
        assert_eq!(world.applied(plan), Some(&Ok(1)));
        for _ in 0..steps {
            world.deliver(&NETWORK);
            world.advance();
        }
        EVERYONE
            .chars()
            .for_each(|name| world.start(name, Start::Restore));
        world.heal(&[]);
        assert!(world.serves('D'), "after {steps} steps");
        world.assert_holds(Some("value"));
    }
}

#[test]
fn founder_of_a_grown_cluster_does_not_serve_layout_0_after_losing_its_disk() {
    let mut world = World::new(1);
    world
        .complete("A", Request::new(put("value"), Level::Quorum))
        .expect("A serves");
    world.prepare(EVERYONE, &Change::new().add(2).add(3).replication_factor(3));
    world.heal(&[]);
    world.wipe('A');
    world.wipe('F');
    world.pass(10_000, "AF", ALL);
    assert!(!world.serves('A'));
    world.heal(&[]);
    world.assert_holds(Some("value"));
}

#[test]
fn pipelined_writes_keep_their_order_while_their_coordinator_leaves() {
    let mut world = World::new(3);
    world.prepare(EVERYONE, &to_abd());
    // The first write loses at A and B, and is reissued.
    world.run_ahead('A');
    world
        .complete("AB", Request::new(put("earlier"), Level::Quorum))
        .expect("A and B serve");
    let first = world.put('C', "first", Level::Quorum);
    world.switch("ABC");
    let later = ["second", "third"].map(|value| world.put('C', value, Level::Quorum));
    assert!(
        world
            .in_flight()
            .all(|m| !matches!(m, replica::protocol::NodeMessage::Forward { .. }))
    );
    world.heal(&[first, later[0], later[1]]);
    world.assert_holds(Some("third"));
}

#[test]
fn copy_takes_as_long_as_its_rate_allows_and_can_be_cancelled() {
    let mut world = with_partitions(3, 1);
    for number in 0..160 {
        write_key(&mut world, 'A', number);
    }
    world.pass(500, EVERYONE, ALL);
    // Ten chunks of more than 2,000 bytes each.
    world.propose('A', &to_abd().copy_bytes_per_second(2_000));
    world.pass(5_000, EVERYONE, ALL);
    let status = world.node('B').layout_status(world.now).expect("a layout");
    assert_eq!(status.copying, 1);
    assert!((50..90).contains(&status.percent), "{status}");
    assert!(world.rows('D', DATA) > 0);

    world.prepare(EVERYONE, &Change::cancel());
    world.heal(&[]);
    assert_eq!(world.layout('D').stage(DATA), Some(Stage::Settled));
    assert!(world.serves('C'));
    assert_eq!(world.rows('D', DATA), 0);
}

#[test]
fn node_with_an_old_layout_forwards_to_the_new_replicas() {
    let mut world = World::new(1);
    world
        .complete("A", Request::new(put("value"), Level::Quorum))
        .expect("A serves");
    world.prepare("AB", &Change::new().replace(1, 2));
    world.finish("AB");
    assert_eq!(world.layout('F').version(), 0);
    let read = world.get('F');
    world.pass(100, EVERYONE, REQUESTS | NEWS);
    assert_eq!(
        world.answer(read).and_then(value_of).as_deref(),
        Some(&b"value"[..])
    );
}
