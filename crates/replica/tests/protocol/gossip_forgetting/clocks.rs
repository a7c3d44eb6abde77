//! Gossip nodes whose wall clocks are wrong.

use replica::RequestError;
use replica::policies::expiring::ExpiringValue;
use replica::policies::register::{Register, RegisterWrite};
use replica::storage::MemoryStorage;

use super::mesh::{HOUR_MS, Mesh, STEP_MS, config};
use super::{GRACE_MS, Hit, hit, key, session, total};

const DAY_MS: i64 = 24 * HOUR_MS.cast_signed();

/// G2. The node with the wrong clock has the lowest ID, and so would sweep first.
#[test]
fn node_with_a_wrong_clock_removes_no_session_and_reports_its_clock() {
    for (peers, hours) in [(1, 1), (3, 1), (3, 24 * 365), (3, -1)] {
        let mut mesh = Mesh::<Register>::new(0, peers + 1, config(GRACE_MS));
        mesh.stop(1);
        for number in 0..100 {
            mesh.request(2, session(key(number), HOUR_MS / 2))
                .expect("the node serves");
        }
        mesh.start(1, MemoryStorage::default(), hours * HOUR_MS.cast_signed());
        mesh.run(5 * GRACE_MS);
        mesh.settle(5_000, |it| it.status().entries == 100);
        assert!(mesh.read(2, &key(7)).is_ok_and(|it| it.value().is_some()));
        let refusal = mesh.request(1, session(key(100), 1_000)).err();
        match (peers, hours) {
            // Of two nodes, neither can tell which clock is wrong.
            (1, _) => assert_eq!(refusal, None),
            (_, 1..) => assert!(
                matches!(refusal, Some(RequestError::ClockAhead { .. })),
                "{refusal:?}"
            ),
            _ => assert!(
                matches!(refusal, Some(RequestError::ClockBehind { .. })),
                "{refusal:?}"
            ),
        }
    }
}

/// G2.
#[test]
fn skew_within_the_drift_bound_hides_nothing_from_the_other_nodes() {
    let mut mesh = Mesh::<Register>::new(0, 3, config(HOUR_MS));
    mesh.start(1, MemoryStorage::default(), 59_000);
    for number in 0..20 {
        mesh.request(2, session(key(number), 20_000))
            .expect("the node serves");
        mesh.run(3_000);
        assert!(
            mesh.read(3, &key(number))
                .is_ok_and(|it| it.value().is_some())
        );
    }
}

#[test]
fn node_that_is_ahead_clears_no_counter_by_writing_it() {
    for (peers, window_ms) in [(1, 20_000), (1, HOUR_MS), (2, HOUR_MS), (3, 20_000)] {
        let mut mesh = Mesh::<ExpiringValue<Hit>>::new(0, peers, config(HOUR_MS));
        for _ in 0..5 {
            mesh.request(1, hit(key(0), window_ms)).expect("it serves");
        }
        mesh.start(9, MemoryStorage::default(), DAY_MS);
        while mesh.partition(9).status().entries == 0 {
            mesh.run(STEP_MS);
        }
        let refusal = mesh.request(9, hit(key(0), HOUR_MS)).err();
        assert!(
            matches!(refusal, Some(RequestError::ClockAhead { .. })),
            "{refusal:?}"
        );
        mesh.run(2_000);
        assert_eq!(total(&mesh.read(1, &key(0)).expect("it serves")), 5);
    }
}

#[test]
fn node_that_most_peers_found_ahead_rejects_writes_when_it_is_cut_off() {
    for peers in [2, 5] {
        let mut mesh = Mesh::<ExpiringValue<Hit>>::new(0, peers, config(GRACE_MS));
        for _ in 0..5 {
            mesh.request(1, hit(key(0), HOUR_MS)).expect("it serves");
        }
        mesh.start(9, MemoryStorage::default(), DAY_MS);
        mesh.run(3_000);
        mesh.isolate([9]);
        mesh.run(3 * GRACE_MS);
        let refusal = mesh.request(9, hit(key(0), HOUR_MS)).err();
        assert!(
            matches!(refusal, Some(RequestError::ClockAhead { .. })),
            "{refusal:?}"
        );
        mesh.machines.get_mut(&9).expect("it runs").skew_ms = 0;
        assert_eq!(mesh.request(9, hit(key(0), HOUR_MS)).err(), None);
        mesh.isolate([]);
        mesh.run(3_000);
        assert_eq!(total(&mesh.read(1, &key(0)).expect("it serves")), 6);
    }
}

/// The clock is wrong from the node's start, or jumps while the node is cut off.
#[test]
fn node_that_is_ahead_and_cut_off_clears_no_counter_of_another_node() {
    for (peers, first_skew_ms) in [(1, DAY_MS), (1, 0), (2, 0), (5, 0)] {
        let mut mesh = Mesh::<ExpiringValue<Hit>>::new(0, peers, config(GRACE_MS));
        for _ in 0..5 {
            mesh.request(1, hit(key(0), HOUR_MS)).expect("it serves");
        }
        mesh.start(9, MemoryStorage::default(), first_skew_ms);
        mesh.run(3_000);
        mesh.isolate([9]);
        mesh.machines.get_mut(&9).expect("it runs").skew_ms = DAY_MS;
        mesh.run(3 * GRACE_MS);
        let refusal = mesh.request(9, hit(key(0), HOUR_MS)).err();
        assert!(
            matches!(refusal, Some(RequestError::ClockAhead { .. })),
            "{peers} peers: {refusal:?}"
        );
        mesh.isolate([]);
        mesh.run(3_000);
        assert_eq!(total(&mesh.read(1, &key(0)).expect("it serves")), 5);
    }
}

/// The monotonic clock of a suspended machine stands still, so its wall clock seems to jump.
#[test]
fn last_node_starts_new_counters_after_its_clock_has_jumped() {
    const WINDOW_MS: u64 = 10_000;
    let mut mesh = Mesh::<ExpiringValue<Hit>>::new(0, 3, config(HOUR_MS));
    mesh.request(1, hit(key(1), WINDOW_MS)).expect("it serves");
    mesh.request(2, hit(key(2), WINDOW_MS)).expect("it serves");
    mesh.run(3_000);
    mesh.crash(2);
    mesh.crash(3);
    mesh.machines.get_mut(&1).expect("it runs").skew_ms = DAY_MS;
    assert_eq!(mesh.request(1, hit(key(1), WINDOW_MS)).err(), None);
    for _ in 0..2 {
        mesh.run(WINDOW_MS);
        for key in [key(1), key(2)] {
            assert_eq!(mesh.request(1, hit(key.clone(), WINDOW_MS)).err(), None);
            assert_eq!(total(&mesh.read(1, &key).expect("it serves")), 1);
        }
    }
}

#[test]
fn last_node_that_slow_clocks_have_outvoted_serves_after_a_restart_or_with_a_new_peer() {
    for is_restarted in [true, false] {
        let mut mesh = Mesh::<Register>::new(0, 1, config(HOUR_MS));
        for id in [2, 3] {
            mesh.start(id, MemoryStorage::default(), -DAY_MS);
        }
        mesh.run(5_000);
        mesh.crash(2);
        mesh.crash(3);
        assert!(mesh.request(1, session(key(0), HOUR_MS)).is_err());
        let disk = mesh.machines[&1].disk.clone();
        if is_restarted {
            mesh.start(1, disk, 0);
        } else {
            mesh.start(4, MemoryStorage::default(), 0);
        }
        mesh.run(3_000);
        assert_eq!(mesh.request(1, session(key(0), HOUR_MS)).err(), None);
    }
}

#[test]
fn outvoted_nodes_that_agree_serve_once_the_slow_clocks_have_gone() {
    let mut mesh = Mesh::<Register>::new(0, 2, config(HOUR_MS));
    (3..=5).for_each(|id| mesh.start(id, MemoryStorage::default(), -DAY_MS));
    mesh.run(5_000);
    assert!(mesh.request(1, session(key(0), HOUR_MS)).is_err());
    (3..=5).for_each(|id| mesh.crash(id));
    mesh.run(10_000);
    mesh.isolate([1]);
    for id in [1, 2] {
        assert_eq!(mesh.request(id, session(key(0), HOUR_MS)).err(), None);
    }
}

#[test]
fn cut_off_node_whose_slow_clock_was_corrected_starts_new_counters() {
    let mut mesh = Mesh::<ExpiringValue<Hit>>::new(0, 3, config(HOUR_MS));
    mesh.request(1, hit(key(0), 10_000)).expect("it serves");
    mesh.start(9, MemoryStorage::default(), -DAY_MS);
    mesh.run(3_000);
    mesh.isolate([9]);
    mesh.machines.get_mut(&9).expect("it runs").skew_ms = 0;
    mesh.run(10_000);
    assert_eq!(mesh.request(9, hit(key(0), 10_000)).err(), None);
    assert_eq!(total(&mesh.read(9, &key(0)).expect("it serves")), 1);
}

/// After a suspension, a node's readings of its peers' clocks are all behind its own.
#[test]
fn node_serves_if_it_is_cut_off_after_one_peer_has_confirmed_the_jump_of_its_clock() {
    let mut mesh = Mesh::<Register>::new(0, 6, config(HOUR_MS));
    mesh.run(3_000);
    // The other peers still count as reachable.
    mesh.machines.retain(|id, _| *id <= 2);
    mesh.machines
        .values_mut()
        .for_each(|it| it.skew_ms = DAY_MS);
    mesh.run(10_000);
    (2..=6).for_each(|id| mesh.crash(id));
    assert_eq!(mesh.request(1, session(key(0), HOUR_MS)).err(), None);
}

#[test]
fn new_node_serves_after_all_wall_clocks_were_set_back() {
    let mut mesh = Mesh::<Register>::new(0, 0, config(HOUR_MS));
    for id in 1..=3 {
        mesh.start(id, MemoryStorage::default(), DAY_MS);
        mesh.request(id, session(key(id), HOUR_MS))
            .expect("it serves");
    }
    mesh.run(2_000);
    mesh.machines.values_mut().for_each(|it| it.skew_ms = 0);
    mesh.start(4, MemoryStorage::default(), 0);
    mesh.run(10_000);
    assert_eq!(mesh.request(4, session(key(4), HOUR_MS)).err(), None);
}

#[test]
fn clocks_of_unreachable_peers_do_not_count() {
    let mut mesh = Mesh::<Register>::new(0, 1, config(HOUR_MS));
    for id in [2, 3] {
        mesh.start(id, MemoryStorage::default(), DAY_MS);
    }
    mesh.run(5_000);
    assert!(mesh.request(1, session(key(0), HOUR_MS)).is_err());
    for id in [2, 3] {
        mesh.crash(id);
    }
    assert_eq!(mesh.request(1, session(key(0), HOUR_MS)).err(), None);
}

/// A node that had forgotten the tombstone would accept a write that loses to it at the other nodes.
#[test]
fn tombstone_from_the_future_stays_until_its_time() {
    for peers in [1, 3] {
        let mut mesh = Mesh::<Register>::new(0, peers + 1, config(GRACE_MS));
        mesh.start(1, MemoryStorage::default(), DAY_MS);
        for write in [RegisterWrite::put("value"), RegisterWrite::delete()] {
            mesh.request(1, write.into_command(key(0)))
                .expect("it has read no clock");
        }
        mesh.run(5 * GRACE_MS);
        mesh.settle(5_000, |it| it.status().entries == 1);
    }
}

#[test]
fn node_that_is_ahead_shortens_no_grace_period() {
    let mut mesh = Mesh::<Register>::new(0, 4, config(10 * GRACE_MS));
    mesh.start(1, MemoryStorage::default(), DAY_MS);
    mesh.run(GRACE_MS);
    mesh.isolate([4]);
    let writes = [
        (4, RegisterWrite::put("earlier")),
        (2, RegisterWrite::delete()),
    ];
    for (id, write) in writes {
        mesh.request(id, write.into_command(key(0)))
            .expect("it serves");
        mesh.run(2_000);
    }
    mesh.run(5 * GRACE_MS);
    mesh.isolate([]);
    mesh.settle(5_000, |it| it.status().tombstones == 1);
}
