//! The order of one connection's steps and plain requests.

use super::*;
use crate::model::store::{Kinds, Space};

/// Starts `first` with its replies held back, and returns whether `second` starts beside it.
fn overlaps(first: &str, second: &str, forwards: bool) -> bool {
    let mut c = Connection::new();
    c.script("HSET h f v => 1; SADD s a => 1; SET t 1 => OK");
    c.node.state().forwards = forwards;
    c.node.state().holding = true;
    let Started::Waiting(mut earlier) = c.start(first) else {
        panic!("{first} does not hold the connection");
    };
    let requests = c.request_count();
    let Started::Resumed(mut later) = c.start(second) else {
        return true;
    };
    assert!(poll(&mut later).is_none() && c.request_count() == requests);
    c.node.state().holding = false;
    while c.node.release() {}
    ready(&mut earlier);
    assert!(poll(&mut later).is_some(), "{second} continues");
    false
}

#[test]
fn steps_on_one_keyspace_and_commands_on_other_keys_overlap() {
    for (first, second) in [
        ("HSET h a 1", "HSET h b 2"),
        ("HSET new a 1", "HSET new a 2"),
        ("SADD s b", "SREM s b"),
        ("SET t 1 EX 9", "SET t 2 EX 9"),
        ("TTL t", "GET t"),
        ("SET t 2 NX", "SET u 2 NX"),
    ] {
        assert!(overlaps(first, second, false), "{first}, {second}");
    }
    assert!(overlaps("HSET h a 1", "SADD s b", true));
}

#[test]
fn a_write_waits_until_an_earlier_write_to_another_key_has_taken_effect() {
    // The rounds that `first` needs before a write can follow it.
    for (first, rounds) in [("SREM s a", 1), ("INCR n", 1), ("SET t v NX", 2)] {
        assert!(overlaps(first, "GET u", false), "{first}");
        let mut c = Connection::new();
        c.node.state().holding = true;
        let mut replies = [first, "SET u 1"].map(|line| match c.start(line) {
            Started::Waiting(reply) => reply,
            _ => panic!("{line} holds the connection"),
        });
        c.script("R.LEVEL ONE => OK");
        for round in 0..=rounds {
            replies.iter_mut().for_each(|reply| drop(poll(reply)));
            assert_eq!(c.node.state().submitted.len(), usize::from(round == rounds));
            while c.node.release() {}
        }
        assert_eq!(c.node.state().submitted[0].level, Level::Quorum);
    }
}

#[test]
fn a_command_waits_for_an_earlier_one_that_it_could_overtake() {
    for (first, second) in [
        ("SET t 2 NX", "GET t"),
        ("SET t 2 EX 9", "SET t 3"),
        ("SET t 2", "EXPIRE t 9"),
        ("SET t 2", "TTL t"),
        ("HGET h f", "HDEL h f"),
        ("HSET h a 1", "DEL h"),
        ("HSET h a 1", "EXPIRE h 9"),
        ("HSET h a 1", "HGET h a"),
        ("HSET new a 1", "SCAN 0"),
        ("SET h v EX 9", "HSET h a 1"),
    ] {
        for forwards in [false, true] {
            assert!(!overlaps(first, second, forwards), "{first}, {second}");
        }
    }
    assert!(!overlaps("HSET h a 1", "HSET h a 2", true));
    assert!(!overlaps("HGET h f", "HGET h f", true));
}

#[test]
fn steps_and_probes_carry_and_extend_the_session() {
    let mut c = Connection::new();
    let seen = Floor {
        context: [Dot::new(ReplicaId(1), 5)].into_iter().collect(),
        time: Timestamp(7),
    };
    for (first, second, space) in [
        ("SET k v EX 9", "TTL k", Space::Strings),
        ("HSET h f v", "HGET h f", Space::Types),
        ("GET absent", "HGET h f", Space::Types),
    ] {
        c.node.state().seen = seen.clone();
        c.script("R.SESSION ON => OK");
        c.run(first);
        c.forget_requests();
        c.run(second);
        let requests = std::mem::take(&mut c.node.state().submitted_steps);
        let request = requests.iter().find(|it| it.steps.space() == space);
        let request = request.expect("a request in the keyspace");
        assert_eq!(request.floor.context, seen.context, "{first}");
    }
}

#[tokio::test]
async fn a_write_follows_its_read_without_waiting_for_earlier_replies() {
    let mut c = Connection::new();
    let _unpolled = [c.start("INCR a"), c.start("INCR b")];
    c.session.under_way.idle().await;
    assert_eq!(c.node.state().records.len(), 2);
}

#[test]
fn increments_that_repeat_because_their_string_is_gone_keep_their_order() {
    let mut c = Connection::new();
    c.put("k", "0");
    // Without a local string, an increment reads the key first.
    c.node.state().stale_kinds = Some(Kinds::default());
    let [mut first, mut second] = ["INCRBY k 1", "INCRBY k 10"].map(|line| match c.start(line) {
        Started::Waiting(reply) => reply,
        _ => panic!("{line} holds the connection"),
    });
    c.node.state().values.clear();
    c.node.state().holding = true;
    assert!(poll(&mut first).is_none());
    c.node.state().holding = false;
    assert!(poll(&mut second).is_none());
    while c.node.release() {}
    assert_eq!(
        [ready(&mut first), ready(&mut second)],
        [1, 11].map(Reply::Integer)
    );
}

#[test]
fn writes_to_a_string_that_only_the_local_replica_still_has_find_the_true_type_in_order() {
    let mut c = Connection::new();
    c.script("HSET h f v => 1");
    c.node.state().stale_kinds = Some(Kinds {
        string: true,
        ..Kinds::default()
    });
    c.script("SETNX h v => 0; SETNX s v => 1; SETNX s w => 0");
    let [mut first, mut second] = ["INCRBY k 1", "INCRBY k 10"].map(|line| match c.start(line) {
        Started::Waiting(reply) => reply,
        _ => panic!("{line} holds the connection"),
    });
    assert!(poll(&mut second).is_none());
    assert_eq!(
        [ready(&mut first), ready(&mut second)],
        [1, 11].map(Reply::Integer)
    );
    let state = c.node.state();
    assert!(state.values.keys().eq(["s"]) && state.records.keys().eq(["k"]));
}
