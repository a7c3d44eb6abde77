//! Seeded runs of the membership protocol. `MEMBER_SEEDS=FROM..TO` selects the seeds.
#![expect(
    clippy::disallowed_methods,
    clippy::disallowed_macros,
    reason = "a test's settings and figures"
)]

mod world;

use rand::RngExt as _;
use rand::seq::IndexedRandom as _;

use super::list::MOST_LOST;
use super::syncing::Source;
use super::{Collection, Events, Members, Message, Profile};
use crate::api::NodeId;
use world::{World, ordered};

const EMPTY: Events<'_> = &|| world::events(false);

fn seeds(default: &str) -> std::ops::Range<u64> {
    let seeds = std::env::var("MEMBER_SEEDS").unwrap_or_else(|_| default.into());
    let (first, end) = seeds.split_once("..").expect("MEMBER_SEEDS is FROM..TO");
    first.parse().expect("a number")..end.parse().expect("a number")
}

/// Takes a cluster through its life, under 10 % loss. `allowance` multiplies the time limits.
fn live(seed: u64, size: usize, allowance: u64, partition_ms: u64) {
    println!("MEMBER_SEEDS={seed}..{} with {size} nodes", seed + 1);
    let mut world = World::new(seed, size + 1);
    world.loss = 0.1;
    world.settle("forming", 15_000 * allowance);
    world.write();
    world.run(5_000);
    let degrees = world.degrees();
    assert!(degrees.iter().all(|links| *links <= 8), "{degrees:?}");

    let newcomer = world.start();
    world.settle("a join", 3_000 * allowance + 5_000);
    world.run(2_000);
    world.loss = 0.0;
    world.shut_down(newcomer);
    world.settle("a shutdown", 3_000 * allowance);
    world.loss = 0.1;
    world.processes[0].is_running = false;
    world.settle("the crash of the only seed", 15_000 * allowance);

    for _ in 0..3 {
        let paused = choose(&mut world);
        world.processes[paused].paused_until_ms = world.now_ms + 3_000;
        world.run(4_000);
    }
    world.run(10_000);
    world.settle("pauses", 0);

    for index in world.running() {
        world.processes[index].side = index as u8 % 2;
    }
    world.settle("a partition", 30_000 * allowance);
    world.run(partition_ms);
    world.processes.iter_mut().for_each(|it| it.side = 0);
    world.settle("healing", 60_000 * allowance);

    world.seeds = world.running()[..1].to_vec();
    for index in world.running().into_iter().skip(1).step_by(3) {
        world.processes[index].is_running = false;
        let id = world.id(index);
        if world.rng.random() {
            world.start_as(id);
        } else {
            world.start();
        }
    }
    world.run(1_000);
    world.settle("replacing a third", 30_000 * allowance);
}

fn choose(world: &mut World) -> usize {
    *world.running().choose(&mut world.rng).expect("a node runs")
}

#[test]
fn members_agree_through_joins_crashes_pauses_and_partitions() {
    for seed in seeds("0..2") {
        for size in [2, 3, 10, 24] {
            live(seed, size, 1, 20_000);
        }
    }
}

#[test]
#[ignore = "takes minutes without optimisation"]
fn large_clusters_agree_and_heal_after_an_hour() {
    for seed in seeds("0..1") {
        live(seed, 100, 1, 3_600_000);
        live(seed, 1_000, 2, 3_600_000);
    }
}

#[test]
fn distant_members_are_not_reported_down() {
    for seed in seeds("0..2") {
        for (size, round_trip_ms) in [(2, 500), (12, 500), (30, 500), (12, 1_000)] {
            println!("MEMBER_SEEDS={seed}..{}, {size} nodes", seed + 1);
            let mut world = World::new(seed, size);
            world.round_trip_ms = round_trip_ms;
            world.settle("forming", 120_000);
            world.write();
            for _ in 0..4 {
                world.start();
                world.settle("a join", 60_000);
                let paused = choose(&mut world);
                world.processes[paused].paused_until_ms = world.now_ms + 3_000;
                world.run(30_000);
            }
            world.run(30_000);
            let degrees = world.degrees();
            assert!(degrees.iter().all(|links| *links <= 8), "{degrees:?}");
            world.processes[1].is_running = false;
            world.settle("a crash", 15_000 + 20 * round_trip_ms);
        }
    }
}

#[test]
fn node_that_was_cut_off_alone_returns_and_has_nobody_declared_down() {
    for seed in seeds("0..2") {
        let mut world = World::new(seed, 40);
        world.settle("forming", 15_000);
        world.seeds.clear();
        world.processes[7].side = 1;
        world.settle("losing all others", 30_000);
        world.processes[7].side = 0;
        world.settle("the return", 60_000);
        world.run(10_000);
        world.settle("the time after", 0);
    }
}

#[test]
fn one_way_links_cause_no_down_and_little_traffic() {
    for seed in seeds("0..2") {
        let mut world = World::new(seed, 20);
        world.settle("forming", 15_000);
        while world.one_way.len() < 20 {
            let pair = ordered(choose(&mut world), choose(&mut world));
            world.one_way.insert(pair);
        }
        world.run(70_000);
        let early = std::mem::take(&mut world.records_sent);
        world.run(70_000);
        world.settle("one-way links", 0);
        assert!(world.records_sent < early / 2, "suspicions do not back off");
    }
}

#[test]
fn one_of_two_nodes_with_the_same_id_takes_another() {
    for seed in seeds("0..2") {
        let mut world = World::new(seed, 30);
        world.settle("forming", 15_000);
        world.run(5_000);
        // The transport admits only one twin, so the seed must have no link to the first.
        let seed_id = world.id(0);
        let is_far = |index: &usize| !world.processes[*index].members.links.contains_key(&seed_id);
        let first = (1..30).find(is_far).expect("the seed has 8 links");
        world.start_as(world.id(first));
        world.run(20_000);
        world.false_downs.clear();
        world.settle("a collision", 10_000);
    }
}

/// Opens a link and delivers messages until both ends are quiet.
fn connect(one: &mut Members, other: &mut Members) {
    one.handle_opened(other.own());
    other.handle_opened(one.own());
    exchange(one, other);
}

fn exchange(one: &mut Members, other: &mut Members) {
    while !(one.messages.is_empty() && other.messages.is_empty()) {
        deliver(one, other);
        deliver(other, one);
    }
}

fn deliver(from: &mut Members, to: &mut Members) {
    for (receiver, message) in from.take_messages() {
        if receiver == to.own() {
            to.handle_message(from.own(), message, EMPTY);
        }
    }
}

fn node(id: u32) -> Members {
    Members::new(NodeId(id), None, 1_000, id.into())
}

fn run_for(members: &mut Members, ms: u64) {
    for _ in 0..ms / 500 {
        members.handle_tick(members.ticked_ms + 500, EMPTY);
    }
}

fn ids(members: &Members) -> Vec<u32> {
    members.members().map(|(id, _)| id.0).collect()
}

#[test]
fn list_stays_bounded_under_churn_and_forgets_in_the_end() {
    let mut survivor = node(1);
    for id in 2..2_500 {
        let mut passing = node(id);
        connect(&mut survivor, &mut passing);
        if id % 2 == 0 {
            passing.leave();
            exchange(&mut survivor, &mut passing);
        }
        survivor.handle_closed(NodeId(id));
        run_for(&mut survivor, 500);
    }
    run_for(&mut survivor, 60_000);
    assert_eq!(ids(&survivor), [1]);
    assert_eq!(survivor.list.len(), 1 + 2 * MOST_LOST);
    survivor.list.expire(0, 25 * 3_600_000);
    assert_eq!(survivor.list.len(), 1);
}

#[test]
fn new_node_takes_no_other_new_node_for_the_cluster() {
    let (mut old, mut near, mut far) = (node(1), node(2), node(3));
    old.set_synced();
    connect(&mut old, &mut near);
    connect(&mut near, &mut far);
    run_for(&mut far, 6_000);
    assert_eq!(near.source(), Source::Members(vec![NodeId(1)]));
    assert_eq!(far.source(), Source::Unknown);
    near.set_synced();
    connect(&mut near, &mut far);
    assert_eq!(far.source(), Source::Members(vec![NodeId(2)]));
}

#[test]
fn node_founds_a_cluster_only_after_it_has_reached_a_seed_and_waited() {
    let mut first = node(1);
    run_for(&mut first, 60_000);
    assert_eq!(first.source(), Source::Unknown);
    first.handle_contact(NodeId(1), None, 0);
    assert_eq!(first.source(), Source::Unknown);
    run_for(&mut first, 5_000);
    assert!(first.has_synced());
}

#[test]
fn some_member_asks_each_seed_before_that_could_found_a_cluster() {
    for (size, seeds) in [(2, 1), (4, 3), (12, 5)] {
        let mut members: Vec<Members> = (1..=size).map(node).collect();
        for _ in 0..2 {
            let (first, others) = members.split_first_mut().expect("some members");
            others.iter_mut().for_each(|other| connect(first, other));
        }
        members.iter_mut().for_each(|it| it.set_seeds(seeds));
        let mut asked_ms = vec![0; seeds];
        for now_ms in (500..120_000).step_by(500) {
            for member in &mut members {
                // Only the time passes, so that no member fails.
                member.now_ms = now_ms;
                for request in member.take_seed_requests() {
                    asked_ms[request.seed] = now_ms;
                    member.handle_seed_end(request.seed);
                }
            }
            let is_recent = |ms: &u64| now_ms - ms <= 3_000;
            assert!(asked_ms.iter().all(is_recent), "{asked_ms:?} at {now_ms}");
        }
    }
}

#[test]
fn next_member_asks_the_seeds_soon_after_the_first_has_crashed() {
    let [mut first, mut second, mut third] = [1, 2, 3].map(node);
    connect(&mut first, &mut second);
    connect(&mut second, &mut third);
    second.set_seeds(5);
    for request in second.take_seed_requests() {
        second.handle_seed_end(request.seed);
    }
    second.handle_closed(first.own());
    run_for(&mut second, 3_500);
    assert_eq!(second.take_seed_requests().len(), 5);
}

#[test]
fn node_founds_no_cluster_while_another_seed_replies_or_if_it_is_no_seed_itself() {
    for is_own_seed in [false, true] {
        let mut new = node(1);
        if is_own_seed {
            new.handle_contact(NodeId(1), None, 0);
        }
        for _ in 0..20 {
            new.handle_contact(NodeId(2), None, 0);
            run_for(&mut new, 1_000);
            assert_eq!(new.source(), Source::Unknown);
        }
        run_for(&mut new, 5_000);
        assert_eq!(new.has_synced(), is_own_seed);
    }
}

#[test]
fn new_nodes_stay_linked_to_a_seed_that_loads_its_data() {
    let (mut new, mut other) = (node(1), node(2));
    connect(&mut new, &mut other);
    new.handle_contact(NodeId(3), None, 0);
    new.handle_opened(NodeId(3));
    run_for(&mut new, 30_000);
    assert!(new.dialled().contains(&(NodeId(3), None)));
    assert_eq!(new.source(), Source::Unknown);
}

#[test]
fn first_node_founds_the_cluster_after_a_short_visit() {
    for has_synced in [false, true] {
        let (mut first, mut visitor) = (node(1), node(2));
        if has_synced {
            visitor.set_synced();
        }
        first.handle_contact(NodeId(1), None, 0);
        connect(&mut first, &mut visitor);
        visitor.leave();
        exchange(&mut first, &mut visitor);
        first.handle_closed(NodeId(2));
        run_for(&mut first, 5_000);
        assert!(first.has_synced());
    }
}

#[test]
fn messages_keep_their_bytes() {
    let mut members = Members::new(NodeId(7), Some("h:1".into()), 300, 0);
    members.send_digest(NodeId(8));
    let (hashes, wants_reply) = (Box::default(), false);
    members.handle_message(
        NodeId(8),
        Message::Buckets {
            hashes,
            wants_reply,
        },
        EMPTY,
    );
    let encode = |(_, message)| postcard::to_stdvec(&message).expect("plain data");
    let encoded: Vec<_> = members.take_messages().into_iter().map(encode).collect();
    let digest = b"\0\xfd\xc9\xaf\xc2\x02";
    let records = b"\x02\x01\x07\xac\x02\0\xaf\x9b\xf7\xd8\x07\0\x01\x03h:1\0";
    assert_eq!(encoded, [&digest[..], records]);
}

/// G6.
#[test]
fn process_at_the_address_of_a_killed_one_replaces_it() {
    for seed in seeds("0..3") {
        let mut world = World::new(seed, 6);
        world.settle("forming", 15_000);
        let mut previous = 5;
        for pause_ms in [0, 0, 3_000, 0, 0] {
            world.processes[previous].is_running = false;
            world.run(pause_ms);
            previous = world.start_at(5);
            world.settle("a restart", 3_000);
        }
    }
}

#[test]
fn profiles_reach_all_members_and_the_holders_of_a_collection_link_up() {
    for seed in seeds("0..2") {
        let mut world = World::new(seed, 30);
        world.loss = 0.1;
        world.settle("forming", 15_000);
        let holders = [3, 11, 29];
        for edition in 0..3_u8 {
            for index in holders {
                let opened = Collection {
                    value_type: "type".into(),
                    has_synced: true,
                };
                world.processes[index].members.set_profile(Profile {
                    collections: [("name".into(), opened)].into(),
                    states: [("state".into(), vec![edition].into())].into(),
                });
            }
            world.run(300);
        }
        world.processes[29].is_running = false;
        world.settle("a crash", 15_000);
        world.run(10_000);
        for index in world.running() {
            let profiles = world.processes[index].members.profiles();
            let states: Vec<_> = profiles.map(|(_, it)| it.states["state"][0]).collect();
            assert_eq!(states, [2, 2], "seed {seed}, process {index}");
        }
        assert!(
            world.processes[3]
                .members
                .linked()
                .any(|it| it == world.id(11))
        );
    }
}
