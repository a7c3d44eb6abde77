//! MULTI, EXEC and DISCARD.

use proptest::prelude::*;
use proptest::sample::select;

use super::script::{on_both_kinds_of_node, text};
use super::*;
use crate::model::store::Space;

/// Returns the keyspace of each list of steps that may have written.
fn writes(c: &Connection) -> Vec<Space> {
    let state = c.node.state();
    let writes = state
        .submitted_steps
        .iter()
        .filter(|it| it.steps.is_write());
    writes.map(|it| it.steps.space()).collect()
}

#[test]
fn commands_are_queued_and_run_in_order_with_errors_inside_the_reply() {
    on_both_kinds_of_node(
        "MULTI => OK; EXEC => []; EXEC => -ERR EXEC without MULTI
         MULTI => OK; SET k v => QUEUED; DISCARD => OK; GET k => nil
         MULTI => OK; SET k v => QUEUED; RESET => RESET; GET k => nil
         MULTI => OK; MULTI => -ERR MULTI calls can not be nested; MSET a 1 b 2 => QUEUED
         PING => QUEUED; SET a 1 NX XX => QUEUED; INCR a => QUEUED; SADD s m => QUEUED
         MGET a s b c => QUEUED; EXISTS a a c => QUEUED; DEL b b c => QUEUED; TYPE s => QUEUED
         STRLEN a => QUEUED; EXEC => [OK PONG -ERR syntax error 2 1 ['2' nil '2' nil] 2 1 set 1]",
    );
}

#[test]
fn a_command_that_cannot_be_queued_aborts_the_transaction() {
    for line in ["FOO", "GET", "WATCH k", "LPUSH k v"] {
        let mut c = Connection::new();
        c.script(&format!(
            "MULTI => OK; SET a 1 => QUEUED; {line} => -ERR; SET b 2 => QUEUED
             EXEC => -EXECABORT Transaction discarded because of previous errors."
        ));
        assert_eq!(c.request_count(), 0);
    }
}

#[test]
fn a_refused_watch_aborts_the_transaction_that_it_would_have_guarded() {
    let mut c = Real::replica();
    c.script("watch w => -ERR WATCH is not supported; GET w => nil; MULTI => OK");
    c.run("SET w 1");
    c.script("EXEC => -EXECABORT WATCH is not supported; GET w => nil");
    for ended in [
        "",
        "WATCH w => -ERR; UNWATCH => -ERR",
        "WATCH w => -ERR; RESET => RESET",
        "WATCH w => -ERR; MULTI => OK; DISCARD => OK",
        "MULTI => OK; WATCH w => -ERR; EXEC => -EXECABORT",
    ] {
        c.script(ended);
        assert_eq!(text(&c.transaction(&["SET w 1"])), "[OK]", "{ended}");
    }
}

#[test]
fn a_transaction_is_bounded_in_commands_and_bytes() {
    let large = format!("SET k {}", "v".repeat(70_000));
    let limits = Limits::default;
    #[rustfmt::skip]
    let cases = [
        (Limits { max_arguments: 1, ..limits() }, "PING", "-ERR the transaction is over the limit"),
        (Limits { max_frame_bytes: 100_000, ..limits() }, &large, "-ERR the transaction is over"),
        (Limits { max_unfinished_bytes: 100_000, ..limits() }, &large, "-TRYAGAIN"),
    ];
    for (limits, line, error) in cases {
        let mut c = Real::replica_with(limits);
        let script =
            format!("MULTI => OK; {line} => QUEUED; {line} => {error}; EXEC => -EXECABORT");
        c.script(&script);
        // The first transaction has released its memory.
        c.script(&script);
    }
}

#[test]
fn the_reply_of_a_transaction_is_bounded() {
    let limits = Limits {
        max_reply_bytes: 5,
        ..Limits::default()
    };
    let mut c = Real::replica_with(limits);
    c.script("MSET a 123 b 456 => OK");
    let reply = text(&c.transaction(&["GET a", "GET b"]));
    assert!(
        reply.starts_with("['123' -ERR the values are over"),
        "{reply}"
    );
}

#[test]
fn a_transaction_that_reads_many_small_members_stays_within_the_reply_limit() {
    const LIMIT: usize = 1 << 20;
    let members = Vec::from_iter((0..500).map(|n| n.to_string())).join(" ");
    for (keys, before) in [(1, "PING"), (10, "SADD # new"), (10, "DBSIZE")] {
        let limits = Limits {
            max_reply_bytes: LIMIT,
            ..Limits::default()
        };
        let mut c = Real::replica_with(limits);
        let mut lines = Vec::new();
        for key in 0..keys {
            c.run(&format!("SADD {key} {members}"));
            lines.push(before.replace('#', &key.to_string()));
            lines.extend(vec![format!("SMEMBERS {key}"); 400 / keys]);
        }
        let lines = Vec::from_iter(lines.iter().map(String::as_str));
        let mut reply = Reply::Null;
        let heap = allocation_counter::measure(|| reply = c.transaction(&lines));
        assert!(heap.bytes_max < 2 * LIMIT as u64, "{before}: {heap:?}");
        let Reply::Array(replies) = reply else {
            panic!("{reply:?}")
        };
        assert!(matches!(replies[1], Reply::Set(_)));
        let last = text(&replies[replies.len() - 1]);
        assert!(
            last.contains(&format!("over the limit of {LIMIT} bytes")),
            "{last}"
        );
    }
}

#[test]
fn the_keys_of_a_transaction_count_with_their_memory_only_under_a_memory_limit() {
    let limits = Limits {
        max_frame_bytes: 100_000,
        ..Limits::default()
    };
    for (max_memory_bytes, reply) in [(0, "QUEUED"), (1 << 40, "-ERR the transaction is over")] {
        let limits = Limits {
            max_memory_bytes,
            ..limits.clone()
        };
        let script = format!("MULTI => OK; EXISTS{} => {reply}", " k".repeat(1_000));
        Real::replica_with(limits).script(&script);
    }
}

#[test]
fn a_setting_refuses_transactions_that_span_keys() {
    let limits = Limits {
        allow_multi_key_transactions: false,
        ..Limits::default()
    };
    let mut c = Real::replica_with(limits);
    for line in ["GET b", "MSET a 1 b 2", "FLUSHDB"] {
        c.script(&format!(
            "MULTI => OK; INCR a => QUEUED; {line} => -ERR a transaction may use only one key
             EXEC => -EXECABORT"
        ));
    }
    assert_eq!(
        text(&c.transaction(&["INCR a", "PING", "EXPIRE a 9"])),
        "[1 PONG 1]"
    );
}

#[test]
fn a_barrier_runs_in_order_and_may_not_separate_the_commands_on_a_key() {
    let mut c = Real::replica();
    let lines = [
        "SET a 1",
        "FLUSHDB",
        "SET b 2",
        "KEYS *",
        "R.PUT c 3",
        "DBSIZE",
    ];
    assert_eq!(text(&c.transaction(&lines)), "[OK OK OK ['b'] 1 2]");
    for barrier in ["DBSIZE => QUEUED; GET b", "R.GET b"] {
        c.script(&format!(
            "MULTI => OK; DEL b => QUEUED; {barrier} => -ERR the commands on this key cannot
             EXEC => -EXECABORT"
        ));
    }
    let reply = text(&c.transaction(&["SELECT 1", "DEL b"]));
    assert!(reply.contains("-ERR this connection selected"), "{reply}");
    c.script("SELECT 0 => OK; GET b => '2'");
}

#[test]
fn each_key_gets_its_value_and_its_deadline_in_one_write() {
    let mut c = Connection::new();
    let reply = c.transaction(&["MSET a 1 b 2", "EXPIRE a 9", "EXPIRE b 9"]);
    assert_eq!(text(&reply), "[OK 1 1]");
    assert_eq!(writes(&c), [Space::Strings; 2]);
    for lines in [
        &["INCR n", "EXPIRE n 9"][..],
        &["INCR n", "EXPIRE n 9 NX", "TTL n"],
        &["DEL h", "HSET h f v", "EXPIRE h 9"],
        &["HDEL h f", "HSET h g v", "EXPIRE h 9"],
        &["SET r 0 NX EX 9", "INCR r"],
        &["GET r", "DEL r"],
    ] {
        c.forget_requests();
        c.transaction(lines);
        assert_eq!(writes(&c).len(), 1, "{lines:?}");
    }
    assert!(c.node.state().submitted.is_empty());
}

#[test]
fn a_change_of_type_writes_the_string_first() {
    let mut c = Connection::new();
    c.script("SET k v => OK");
    assert_eq!(text(&c.transaction(&["DEL k", "HSET k f v"])), "[1 1]");
    // The first and the last write are those of the notice for readers.
    let spaces = [Space::Types, Space::Strings, Space::Types, Space::Types];
    assert_eq!(writes(&c), spaces);
    c.forget_requests();
    assert_eq!(text(&c.transaction(&["HSET k g v", "SET k v"])), "[1 OK]");
    assert_eq!(writes(&c), [Space::Strings, Space::Types]);
    assert!(c.node.state().hashes.is_empty());
}

#[test]
fn a_failed_key_fails_only_its_own_commands() {
    let mut c = Connection::new();
    c.node
        .state()
        .failures
        .insert(b'b', RequestError::Preempted);
    let reply = without_messages(c.transaction(&["SET a 1", "SET b 1", "MSET b 2 c 2"]));
    assert_eq!(text(&reply), "[OK -UNCERTAIN -UNCERTAIN]");
}

/// Keeps only the codes of errors.
fn without_messages(reply: Reply) -> Reply {
    match reply {
        Reply::Error(error) => Reply::Error(error.split(' ').take(1).collect()),
        Reply::Array(items) => Reply::Array(items.into_iter().map(without_messages).collect()),
        other => other,
    }
}

#[rustfmt::skip]
const LINES: &[&str] = &[
    "GET k", "SET k 1", "SET k x EX 9", "SET k 2 NX", "SET k 3 XX", "SET k 1 KEEPTTL", "GETSET k 2",
    "SET k 4 IFEQ 1 KEEPTTL", "SET k 5 IFNE 1", "SET k 1 PXAT 1", "SET k 2 NX GET", "GETDEL k",
    "GETEX k EX 7", "GETEX k PERSIST", "DELEX k IFEQ 1", "DELEX k IFNE 2", "DEL k", "INCR k",
    "DECR k", "SADD k a", "SREM k a", "SCARD k", "HSET k f 1", "HDEL k f", "HINCRBY k f 1",
    "HGETALL k", "EXPIRE k 5", "EXPIRE k 8 GT", "EXPIRE k 0", "EXPIRE k 0 XX", "PERSIST k", "TTL k",
    "TYPE k", "EXISTS k",
];

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn a_transaction_has_the_effect_of_its_commands_in_sequence(
        before in proptest::collection::vec(select(LINES), 0..3),
        lines in proptest::collection::vec(select(LINES), 1..7),
        forwards: bool,
    ) {
        let outcome = |is_transaction| {
            let mut c = if forwards { Real::forwarder() } else { Real::replica() };
            for line in &before {
                c.run(line);
            }
            let mut replies = vec![if is_transaction {
                c.transaction(&lines)
            } else {
                Reply::Array(lines.iter().map(|line| c.run(line)).collect())
            }];
            replies.extend(["GET k", "PTTL k", "SMEMBERS k", "HGETALL k"].map(|it| c.run(it)));
            // A hidden record would count as a second key. R.GET and R.DEL see only the string.
            let (strings, ..) = extensions::fields(&mut c, "R.GET k");
            c.run("R.DEL k");
            let keys = strings.len() + usize::from(c.run("EXISTS k") == Reply::Integer(1));
            (text(&without_messages(Reply::Array(replies))), keys)
        };
        prop_assert_eq!(outcome(true), outcome(false));
    }
}
