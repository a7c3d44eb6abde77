//! Opening partitions in format 6, which predates layouts.

use replica::api::PartitionId;
use replica::policies::register::Register;
use replica::protocol::{Node, Start};
use replica::storage::{MemoryStorage, Storage, Table, WriteBatch};
use replica::{Command, Config, Level, NodeId, Request};

use crate::layouts::world::{ALL, EVERYONE, KEY, World, id, put, to_abd, value_of};

const PARTITIONS: u32 = 3;

fn state_of(disk: &MemoryStorage) -> Vec<u8> {
    let mut state = Vec::new();
    let scanned = disk.scan(Table::Meta, &mut |name, bytes| {
        if name == b"state" {
            state = bytes.to_vec();
        }
        Ok(())
    });
    scanned.expect("memory can be read");
    state
}

/// Returns a stopped cluster with one value, whose disks have format 6 and no layout.
fn stopped_in_format_6() -> World {
    let mut world = World::with(Config {
        partitions: PARTITIONS,
        ..Config::new(NodeId(1), 3)
    });
    let written = world.complete(EVERYONE, Request::new(put("value"), Level::All));
    assert!(written.is_ok(), "{written:?}");
    EVERYONE.chars().for_each(|name| world.kill(name));
    world.disks.retain(|(_, id), _| *id != PartitionId::LAYOUT);
    for disk in world.disks.values_mut() {
        // Format 7 adds the highest ballot, which is the one byte of a zero here.
        let state = state_of(disk);
        let [7, fields @ .., 0] = &state[..] else {
            panic!("an unexpected state: {state:?}");
        };
        let changes = vec![(
            Table::Meta,
            b"state".to_vec(),
            Some([&[6], fields].concat()),
        )];
        disk.commit(&WriteBatch { changes })
            .expect("memory can be written");
    }
    world
}

/// Opens a node, and kills it after it has committed its first `batches`.
fn open_and_kill(world: &mut World, name: char, batches: usize) {
    let config = Config {
        node: id(name),
        ..world.config.clone()
    };
    let disk = |p| world.disks.get(&(name, p)).map(|it| it as &dyn Storage);
    let node = Node::<Register>::open(config, Start::Restore, disk, 1, world.now);
    let persist = node.expect("the node starts").take_ready().persist;
    assert_eq!(persist.len(), PARTITIONS as usize + 1);
    for (partition, batch) in persist.iter().take(batches) {
        let disk = world.disks.entry((name, *partition)).or_default();
        disk.commit(batch).expect("memory can be written");
    }
}

/// C stays down at first. A and B could not recover a lost replica of the layout key without it.
#[test]
fn cluster_in_format_6_changes_its_layout_after_a_kill_at_any_point_of_the_migration() {
    let starts = [Start::Restore, Start::Copied];
    let kills =
        (0..=PARTITIONS as usize + 1).flat_map(|batches| starts.map(|start| (batches, start)));
    for (batches, start) in kills {
        let mut world = stopped_in_format_6();
        for name in ['A', 'B'] {
            open_and_kill(&mut world, name, batches);
        }
        for name in ['A', 'B', 'D'] {
            world.start(name, start);
        }
        world.pass(10_000, "ABD", ALL);
        let plan = world.propose('A', &to_abd());
        world.pass(1_000, "ABD", ALL);
        assert_eq!(world.applied(plan), Some(&Ok(1)), "after {batches} batches");

        for name in ['C', 'E'] {
            world.start(name, Start::Restore);
        }
        world.heal(&[]);
        assert!(world.serves('D'));
        let read = world.complete(EVERYONE, Request::new(Command::get(KEY.into()), Level::All));
        assert_eq!(value_of(&read), Some("value".into()));
    }
}

#[test]
fn nodes_in_format_7_without_a_layout_wait_for_the_third_replica_of_the_layout() {
    let mut world = World::new(3);
    EVERYONE.chars().for_each(|name| world.kill(name));
    world.disks.retain(|(_, id), _| *id != PartitionId::LAYOUT);
    for name in ['A', 'B', 'D'] {
        world.start(name, Start::Restore);
    }
    world.pass(10_000, "ABD", ALL);
    let plan = world.propose('A', &to_abd());
    world.pass(1_000, "ABD", ALL);
    assert_eq!(world.applied(plan), None);
}

/// Otherwise a node that loses only its layout would take the empty replica for a whole one.
#[test]
fn opening_rewrites_every_partition_of_format_6() {
    let mut world = stopped_in_format_6();
    world.start('A', Start::Restore);
    for partition in (0..PARTITIONS).map(PartitionId) {
        assert_eq!(state_of(&world.disks[&('A', partition)])[0], 7);
    }
}
