//! Conditional writes and increments, on strings and on keys of other types.

use super::script::on_both_kinds_of_node;
use super::*;
use crate::backend::Backend as _;
use crate::locks::Sharing;
use crate::model::store::Kinds;
use crate::model::store::{ConflictPolicy, Steps};
use replica::api::Mode;
use replica::policies::register::RegisterWrite;

#[test]
fn a_conditional_write_applies_only_if_its_condition_holds() {
    on_both_kinds_of_node(
        "SET k a XX => nil; SET k a IFEQ a => nil; GETDEL k => nil; DELEX k IFNE a => 0
         SET k a NX NX => OK; SET k b NX => nil; SETNX k b => 0; SET k b NX GET => 'a'
         SET k b XX GET => 'a'; SET k c IFEQ a => nil; SET k c IFEQ a GET => 'b'
         SET k c IFEQ b EX 5 => OK; SET k d IFNE c => nil; TTL k => 5; SET k d IFNE b => OK
         DELEX k IFEQ c => 0; DELEX k IFNE d => 0; DELEX k IFEQ d => 1
         SET k e IFNE x => OK; GETDEL k => 'e'; SETNX k f => 1; DELEX k => 1; DELEX k => 0
         GETSET k g => nil; GET k => 'g'
         SET k v NX XX => -ERR syntax error; SET k v NX IFEQ a => -ERR syntax error
         SET k v IFEQ => -ERR syntax error; DELEX k FOO a => -ERR syntax error
         DELEX k IFEQ => -ERR wrong number of arguments",
    );
}

#[test]
fn a_counter_is_a_string_to_conditional_writes() {
    for (script, stays_a_counter) in [
        (
            "SET n v NX => nil; SETNX n v => 0; SET n v NX GET => '5'",
            true,
        ),
        (
            "SET n v IFEQ 4 => nil; SET n v IFNE 5 => nil; DELEX n IFEQ 4 => 0",
            true,
        ),
        ("SET n v IFEQ 5 => OK; GET n => 'v'; TTL n => -1", false),
        ("SET n v XX KEEPTTL => OK; TTL n => 9", false),
        ("SET n v GET => '5'; GET n => 'v'", false),
        ("GETSET n 0 => '5'; INCR n => 1", false),
        ("GETDEL n => '5'; EXISTS n => 0", false),
        ("DELEX n IFEQ 5 => 1; EXISTS n => 0", false),
    ] {
        let mut c = Real::replica();
        c.script("INCRBY n 5 => 5; EXPIRE n 9 => 1");
        c.script(script);
        let kinds = c.node.kinds(&"n".into());
        assert_eq!(kinds.has_record(), stays_a_counter, "{script}");
        assert!(!kinds.string || !stays_a_counter, "{script}");
    }
}

#[test]
fn a_collection_exists_for_conditions_but_has_no_value_to_compare() {
    for creation in ["SADD k a", "HSET k f v"] {
        on_both_kinds_of_node(&format!(
            "{creation} => 1; EXPIRE k 9 => 1; SET k v NX => nil; SETNX k v => 0
             SET k v GET => -WRONGTYPE; SET k v NX GET => -WRONGTYPE; SET k v IFNE a => -WRONGTYPE
             GETSET k v => -WRONGTYPE; GETDEL k => -WRONGTYPE; DELEX k IFNE a => -WRONGTYPE
             GET k => -WRONGTYPE; STRLEN k => -WRONGTYPE; MGET k => [nil]; INCR k => -WRONGTYPE
             SET k v XX KEEPTTL => OK; GET k => 'v'; TTL k => 9; R.DEL k => 1; EXISTS k => 0
             {creation} => 1; SET k v => OK; R.DEL k => 1; EXISTS k => 0
             {creation} => 1; DELEX k => 1; EXISTS k => 0"
        ));
    }
}

#[test]
fn an_integer_string_is_incremented_in_place() {
    on_both_kinds_of_node(
        "SET n 5 => OK; INCR n => 6; DECRBY n 10 => -4; INCRBY n 0 => -4; DECR n => -5
         R.DEL n => 1; EXISTS n => 0
         SET n 01 => OK; INCR n => -ERR value is not an integer or out of range
         SET n 9223372036854775807 => OK; INCR n => -ERR increment or decrement would overflow
         INCRBY m 9223372036854775807 => 9223372036854775807; INCR m => -ERR increment or decrement
         INCRBY m x => -ERR value is not; DECRBY m -9223372036854775808 => -ERR decrement would",
    );
}

#[test]
fn increment_shares_the_lock_of_conditional_writes_only_for_a_string() {
    for (creation, is_shared) in [("SET n 1 => OK", true), ("INCR n => 1", false)] {
        let mut c = Connection::new();
        c.script(creation);
        let locks = c.node.locks().clone();
        let other = locks.claim(b"n", locks.next_priority(), |_| Sharing::Strings);
        let Started::Waiting(mut reply) = c.start("INCR n") else {
            panic!("a write waits")
        };

        let early = (0..100).find_map(|_| poll(&mut reply));
        assert_eq!(early.is_some(), is_shared, "{creation}");
        drop(other.expect("the node serves"));
        let reply = early.unwrap_or_else(|| ready(&mut reply));
        assert_eq!(reply, Reply::Integer(2));
    }
}

#[test]
fn increment_whose_string_is_gone_waits_for_the_whole_lock() {
    let mut c = Connection::new();
    c.script("SET n 5 PX 1 => OK");
    let locks = c.node.locks().clone();
    let other = locks.claim(b"n", locks.next_priority(), |_| Sharing::Strings);
    // The local replica reports a string, which has expired when the increment runs.
    let kinds = c.node.kinds(&"n".into());
    c.node.state().stale_kinds = Some(kinds);
    c.advance(1);
    let Started::Waiting(mut reply) = c.start("INCR n") else {
        panic!("a write waits")
    };

    assert_eq!((0..100).find_map(|_| poll(&mut reply)), None);
    assert!(c.node.state().records.is_empty());
    drop(other.expect("the node serves"));
    assert_eq!(ready(&mut reply), Reply::Integer(1));
}

#[test]
fn conditional_writes_are_atomic_steps_at_level_one() {
    let lines = [
        "SET k 1 NX",
        "GETSET k 2",
        "SET k 1 KEEPTTL",
        "INCR k",
        "GETDEL k",
        "GETDEL k",
    ];
    let mut c = Connection::new();
    c.script("R.LEVEL ONE => OK");
    for line in lines {
        c.forget_requests();
        c.run(line);
        let last = c.node.state().submitted_steps.pop();
        let Some(Steps::String(steps)) = last.map(|it| it.steps) else {
            panic!("{line} ends with steps on the string");
        };
        assert_eq!(RegisterWrite::Steps(steps).mode(), Mode::Atomic, "{line}");
    }
}

#[test]
fn a_record_is_written_only_after_a_read_unless_the_level_is_one() {
    for line in ["INCR k", "SADD k a", "HSET k f v"] {
        for (level, first) in [("QUORUM", 2), ("ONE", 1)] {
            let mut c = Connection::new();
            c.script(&format!("R.LEVEL {level} => OK; {line} => 1"));
            assert_eq!(c.request_count(), first, "{line} at {level}");
            c.run(line);
            let reads = 2 * usize::from(level == "QUORUM");
            assert_eq!(c.request_count(), first + reads + 1, "{line} at {level}");
        }
    }
}

#[test]
fn an_increment_whose_string_expires_after_the_read_creates_a_counter() {
    let mut c = Connection::new();
    c.script("SET n 5 PX 1 => OK");
    // Without a local string, an increment reads the key first.
    c.node.state().stale_kinds = Some(Kinds::default());
    let Started::Waiting(mut reply) = c.start("INCR n") else {
        panic!("a write waits")
    };
    c.advance(1);
    assert_eq!(ready(&mut reply), Reply::Integer(1));
    let state = c.node.state();
    assert!(state.values.is_empty() && state.records.len() == 1);
}

#[test]
fn linearizable_increments_create_strings_and_refuse_counters() {
    let mut c = Real::replica();
    c.script(
        "INCR c => 1; HSET h f v => 1; R.LEVEL LINEARIZABLE => OK; INCR n => 1; INCR n => 2
         INCR c => -ERR level Linearizable; GETDEL c => -ERR level Linearizable
         HGET h f => -ERR level Linearizable; SADD s a => -ERR level Linearizable
         INCR h => -WRONGTYPE; SET c v NX => nil; EXPIRE h 9 => 1; TTL h => 9; DEL c => 1",
    );
    assert!(c.node.kinds(&"n".into()).string);
    c.script("GET n => '2'");
}

#[test]
fn stores_without_node_timestamps_explain_what_their_strings_lack() {
    for conflict in [ConflictPolicy::Caller, ConflictPolicy::Siblings] {
        let mut c = Connection::new();
        c.node.state().conflict = conflict;
        c.put("k", "1");
        for line in [
            "SET x v NX",
            "SETEX x 9 v",
            "GETDEL k",
            "EXPIRE k 9",
            "INCR k",
        ] {
            let error = c.error(line);
            assert!(error.ends_with(conflict.as_str()), "{line}: {error}");
        }
        c.script(
            "GET k => '1'; TTL k => -1; EXPIRE x 9 => 0; HSET k f v => -WRONGTYPE
             HSET h f v => 1; EXPIRE h 9 => 1; TTL h => 9; INCR n => 1",
        );
        let reply = script::text(&c.transaction(&["SET k 2", "GET k", "DEL k"]));
        match conflict {
            ConflictPolicy::Siblings => assert_eq!(reply, "[OK '2' 1]"),
            _ => assert!(
                reply.contains("R.PUT") && reply.contains("R.DEL"),
                "{reply}"
            ),
        }
    }
}

#[test]
fn a_miss_and_a_plain_write_take_one_request() {
    for forwards in [false, true] {
        for line in ["GET k", "EXISTS k", "SET k v"] {
            let mut c = Connection::new();
            c.node.state().forwards = forwards;
            c.run(line);
            assert_eq!(c.request_count(), 1, "{line}");
        }
    }
}

#[test]
fn a_local_read_at_level_one_finds_a_hash() {
    let mut c = Connection::new();
    c.node.state().reads_here = true;
    c.script("R.LEVEL ONE => OK; HSET h f v => 1; GET h => -WRONGTYPE");
    assert_eq!(c.request_count(), 1);
}
