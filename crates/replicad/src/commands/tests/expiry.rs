//! Deadlines on keys of every type.

use super::script::on_both_kinds_of_node;
use super::*;

const CREATIONS: [&str; 4] = ["SET k 1", "INCR k", "SADD k a", "HSET k f v"];

#[test]
fn every_type_expires_at_its_deadline_unless_it_is_persisted() {
    for (creation, mut c) in CREATIONS
        .iter()
        .flat_map(|it| Real::both_kinds().map(|c| (it, c)))
    {
        c.script("TTL k => -2; PEXPIRETIME k => -2; EXPIRE k 10 => 0; PERSIST k => 0");
        c.run(creation);
        c.script(
            "TTL k => -1; EXPIRETIME k => -1; PERSIST k => 0
             EXPIRE k 10 => 1; TTL k => 10; PTTL k => 10000; EXPIRETIME k => 1700000010
             PERSIST k => 1; PTTL k => -1
             EXPIREAT k 1700001000 => 1; PEXPIRETIME k => 1700001000000
             PEXPIREAT k 1700000001499 => 1; TTL k => 1; PEXPIRE k 1500 => 1; TTL k => 2",
        );
        c.advance(1_499);
        c.script("EXISTS k => 1; PTTL k => 1");
        c.advance(1);
        c.script("EXISTS k => 0; TTL k => -2; TYPE k => none");
    }
}

#[test]
fn a_deadline_in_the_past_deletes_every_type() {
    for creation in CREATIONS {
        for line in [
            "EXPIRE k 0",
            "PEXPIRE k -5",
            "EXPIREAT k 1",
            "PEXPIREAT k -1",
        ] {
            let mut c = Real::replica();
            c.run(creation);
            c.script(&format!("{line} => 1; EXISTS k => 0"));
        }
    }
}

#[test]
fn conditions_of_expire_treat_no_deadline_as_the_latest() {
    for creation in CREATIONS {
        let mut c = Real::replica();
        c.run(creation);
        c.script(
            "EXPIRE k 10 XX => 0; EXPIRE k 10 GT => 0; EXPIRE k 10 XX LT => 0; EXPIRE k 50 lt => 1
             EXPIRE k 10 NX => 0; EXPIRE k 50 GT => 0; EXPIRE k 60 GT XX => 1; EXPIRE k -1 GT => 0
             EXPIRE k 70 LT => 0; EXPIRE k 20 XX LT => 1; TTL k => 20
             PERSIST k => 1; EXPIRE k 5 NX => 1; EXPIRE k 6 XX => 1",
        );
    }
}

#[test]
fn invalid_times_and_options_get_the_errors_of_redis_and_make_no_request() {
    let mut c = Connection::new();
    c.script(
        "EXPIRE k x => -ERR value is not an integer or out of range
         EXPIRE k x FOO => -ERR Unsupported option FOO
         EXPIRE k 1 NX XX => -ERR NX and XX, GT or LT options at the same time are not compatible
         EXPIRE k 1 GT LT => -ERR GT and LT options at the same time are not compatible
         EXPIRE k -9223372036854775807 => -ERR invalid expire time in 'expire' command
         PEXPIRE k 9223372036854775807 => -ERR invalid expire time in 'pexpire' command
         EXPIREAT k 9223372036854775807 => -ERR invalid expire time in 'expireat' command
         SET k v EX 0 => -ERR invalid expire time in 'set' command
         SET k v PX 9223372036854775807 => -ERR invalid expire time in 'set' command
         SET k v EX 01 => -ERR value is not an integer
         SET k v EX => -ERR syntax error; SET k v EX 1 PX 1 => -ERR syntax error
         SET k v KEEPTTL EX 1 => -ERR syntax error; SET k v EX x FOO => -ERR syntax error
         SETEX k 0 v => -ERR invalid expire time in 'setex' command
         PSETEX k -1 v => -ERR invalid expire time in 'psetex' command
         GETEX k EXAT 0 => -ERR invalid expire time in 'getex' command
         GETEX k PERSIST EX 1 => -ERR syntax error; GETEX k KEEPTTL => -ERR syntax error",
    );
    assert_eq!(c.request_count(), 0);
}

#[test]
fn writes_of_strings_set_keep_or_clear_the_deadline() {
    on_both_kinds_of_node(
        "SET k 1 EX 1 EX 10 => OK; TTL k => 10; SET k 2 KEEPTTL => OK; INCR k => 3; TTL k => 10
         SET k v => OK; TTL k => -1; SET k v PX 50 => OK; PTTL k => 50
         GETSET k w => 'v'; TTL k => -1
         SET k v EXAT 1700001000 => OK; TTL k => 1000
         SET k v PXAT 1700000000001 => OK; PTTL k => 1
         SET k v PXAT 9223372036854775807 => OK; EXPIRETIME k => 9223372036854776
         SETEX k 7 a => OK; TTL k => 7; PSETEX k 7 b => OK; GETEX k => 'b'; PTTL k => 7
         GETEX k EX 9 => 'b'; TTL k => 9; GETEX k PERSIST => 'b'; TTL k => -1
         GETEX k PXAT 1 => 'b'; GETEX k EX 9 => nil; SET k v EXAT 1 => OK; EXISTS k => 0",
    );
}

#[test]
fn changes_to_a_record_keep_its_deadline_and_an_emptied_record_loses_it() {
    on_both_kinds_of_node(
        "HSET h f v => 1; EXPIRE h 9 => 1; HSET h g v => 1; TTL h => 9
         HDEL h f g => 2; HSET h f v => 1; TTL h => -1
         INCR n => 1; GETEX n EX 9 => '1'; INCR n => 2; TTL n => 9
         GETEX h EX 5 => -WRONGTYPE; TTL h => -1",
    );
}

/// The hash could expire between two reads, so that the key would be absent and then a hash.
#[test]
fn string_commands_on_a_hash_take_all_their_results_from_one_read() {
    let mut c = Connection::new();
    c.script("HSET k f v => 1");
    let [without_get, with_get] = ["GETSET k v", "GETDEL k"].map(|line| {
        c.forget_requests();
        c.script(&format!("{line} => -WRONGTYPE"));
        c.request_count()
    });
    assert_eq!(with_get, without_get);
}

#[test]
fn refused_write_through_a_lagging_clock_keeps_the_record_that_followed_the_string() {
    let mut c = Connection::new();
    c.script("SET k v PX 5 => OK");
    c.advance(5);
    c.script("HSET k f v => 1");
    c.node.state().unix_ms -= 1;
    c.script("SET k w NX => nil");
    c.advance(1);
    c.script("HGET k f => 'v'");
}

#[test]
fn a_hidden_record_does_not_reappear_when_its_string_expires_or_is_deleted() {
    let lines = [
        "EXPIRE k 1",
        "GETEX k EX 1",
        "SET k w EX 1",
        "SET k w XX EX 1",
        "GETDEL k",
        "DELEX k IFEQ v",
        "DEL k",
    ];
    for (line, forwards) in lines.iter().flat_map(|it| [(it, false), (it, true)]) {
        let mut c = Connection::new();
        c.script("HSET k f v => 1");
        c.put("k", "v");
        c.node.state().forwards = forwards;
        c.script("TYPE k => string; HGET k f => -WRONGTYPE");
        c.run(line);
        c.advance(1_000);
        c.script("TYPE k => none");
    }
}

#[test]
fn a_string_with_a_deadline_reads_the_record_unless_the_level_is_one() {
    for (level, requests) in [("QUORUM", 2), ("ONE", 1)] {
        let mut c = Connection::new();
        c.script(&format!("R.LEVEL {level} => OK"));
        c.node.state().holding = true;
        let _reply = c.start("SET k v EX 10");
        assert_eq!(c.request_count(), requests, "both are in the same round");
    }
}
