//! Tests of the commands.
//!
//! A test that needs only replies runs on the real protocol, through [`Real`]. A test that
//! inspects requests, holds answers back, or injects state or failures runs on [`Fake`].

mod access;
mod collections;
mod conditions;
mod expiry;
mod extensions;
mod keyspace;
mod order;
mod rejections;
mod retries;
mod script;
mod transactions;
mod type_changes;
mod types;

use super::*;
use crate::backend::BoxFuture;
use crate::backend::fake::Fake;
use crate::backpressure::share::{Allowance, Unread};
use crate::limits::Limits;
use crate::model::password::{Password, Queue};
use crate::model::store::{Operation, StoreRequest};
use crate::resp::reply::Protocol;
use crdt::causal::Dot;
use crdt::{ReplicaId, Timestamp};
use replica::api::{Floor, PartitionId};
use replica::{Level, NodeId, RequestError};
use script::{Real, START_MS, real_and_fake};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::task::{Context, Waker};

struct Connection<B: ?Sized = Fake> {
    node: Arc<B>,
    session: Session,
}

impl Connection {
    fn new() -> Self {
        Self::with(Limits::default())
    }

    fn with(limits: Limits) -> Self {
        Self::guarded(limits, None)
    }

    fn guarded(limits: Limits, password: Option<Password>) -> Self {
        let fake = Fake::new(limits);
        fake.state().unix_ms = START_MS;
        Self::to(fake, password)
    }

    fn filled(keys: usize) -> Self {
        let connection = Self::new();
        for key in 0..keys {
            connection.put(format!("k{key:04}"), "v");
        }
        connection
    }

    fn put(&self, key: impl Into<Bytes>, value: impl Into<Bytes>) {
        self.node.state().values.insert(key.into(), value.into());
    }
}

impl<B: Backend> Connection<B> {
    fn to(node: B, password: Option<Password>) -> Self {
        let node = Arc::new(node);
        let shared = Shared::new(Arc::clone(&node) as Arc<dyn Backend>, password);
        let session = Session::new(Arc::new(shared), Queue::default());
        Self { node, session }
    }
}

impl<B: ?Sized> Connection<B> {
    fn start(&mut self, line: &str) -> Started {
        let words: Vec<_> = line
            .split(' ')
            .map(|word| Bytes::copy_from_slice(word.as_bytes()))
            .collect();
        start(&mut self.session, &words)
    }

    /// The reply to a command that the node answers at once.
    fn run(&mut self, line: &str) -> Reply {
        let mut started = self.start(line);
        loop {
            match started {
                Started::Ready(reply) | Started::Last(reply) => return reply,
                Started::Waiting(mut reply) => return ready(&mut reply),
                Started::Held(mut rest) => started = ready(&mut rest),
                Started::Resumed(mut rest) => started = ready(&mut rest)(&mut self.session),
            }
        }
    }

    fn error(&mut self, line: &str) -> String {
        match self.run(line) {
            Reply::Error(message) => message,
            other => panic!("{line} is not refused: {other:?}"),
        }
    }

    fn expect(&mut self, line: &str, reply: &Reply) {
        assert_eq!(&self.run(line), reply, "{line}");
    }
}

fn poll<T>(future: &mut BoxFuture<T>) -> Option<T> {
    match future
        .as_mut()
        .poll(&mut Context::from_waker(Waker::noop()))
    {
        std::task::Poll::Ready(value) => Some(value),
        std::task::Poll::Pending => None,
    }
}

fn ready<T>(future: &mut BoxFuture<T>) -> T {
    // Matching a pattern pauses for other tasks.
    let output = (0..10_000).find_map(|_| poll(future));
    output.expect("the node answers at once")
}

#[test]
fn values_are_written_read_and_deleted() {
    for mut c in real_and_fake() {
        c.expect("GET a", &Reply::Null);
        c.expect("set a 1", &Reply::OK);
        c.expect("GET a", &Reply::text("1"));
        c.expect("MSET b 2 c 3", &Reply::OK);
        c.expect(
            "MGET c x a c",
            &Reply::Array(vec![
                Reply::text("3"),
                Reply::Null,
                Reply::text("1"),
                Reply::text("3"),
            ]),
        );
        c.expect("EXISTS a a x b", &Reply::Integer(3));
        c.expect("DEL a a x", &Reply::Integer(1));
        c.expect("EXISTS a", &Reply::Integer(0));
    }
}

#[test]
fn answers_without_room_are_asked_for_again_at_their_turn_and_never_go_back_in_time() {
    let mut c = Connection::new();
    c.session.allowance = Allowance::of(2_000, &Unread::new(usize::MAX).of_connection());
    let old = "1".repeat(2_000);
    let new = "2".repeat(2_000);
    c.put("k", old.clone());
    c.node.state().holding = true;
    let mut reads = ["GET k"; 3].map(|get| match c.start(get) {
        Started::Waiting(reply) => reply,
        _ => panic!("it is asked for"),
    });
    assert!(c.node.release() && c.node.release());
    assert_eq!(ready(&mut reads[0]), Reply::text(old));
    assert!(c.node.release(), "there is room for this one");
    c.node.state().holding = false;
    c.put("k", new.clone());
    for read in &mut reads[1..] {
        assert_eq!(ready(read), Reply::text(new.clone()));
    }
    assert_eq!(c.request_count(), 5);
    c.expect("GET k", &Reply::text(new));
    assert_eq!(c.request_count(), 6, "answers wait again");
}

#[test]
fn answers_are_asked_for_again_where_all_is_known_that_they_had_seen() {
    let mut c = Connection::new();
    c.session.allowance = Allowance::of(1, &Unread::new(usize::MAX).of_connection());
    let value = "v".repeat(2_000);
    c.put("k", value.clone());
    let seen = Floor {
        context: [Dot::new(ReplicaId(1), 5)].into_iter().collect(),
        time: Timestamp(7),
    };
    c.node.state().seen = seen.clone();
    let levels = [
        ("ONE", Level::One),
        ("QUORUM", Level::One),
        ("ALL", Level::One),
        ("LINEARIZABLE", Level::Linearizable),
    ];
    for (asked, again) in levels {
        c.expect(&format!("R.LEVEL {asked}"), &Reply::OK);
        c.node.state().holding = true;
        let first = c.start("GET k");
        let second = c.start("GET k");
        assert!(c.node.release() && c.node.release());
        c.node.state().holding = false;
        for started in [first, second] {
            let Started::Waiting(mut reply) = started else {
                panic!("it is asked for")
            };
            assert_eq!(ready(&mut reply), Reply::text(value.clone()));
        }
        let expected = StoreRequest::new("k".into(), Operation::Get);
        let expected = expected.at(again).after(seen.clone());
        assert_eq!(c.node.state().submitted.last(), Some(&expected), "{asked}");
    }
}

#[test]
fn absent_keys_are_deleted_too() {
    let operations = [Operation::Get, Operation::delete()];
    let mut c = Connection::new();
    c.expect("DEL a a", &Reply::Integer(0));
    let key = Bytes::from("a");
    let expected = operations
        .into_iter()
        .map(|operation| StoreRequest::new(key.clone(), operation));
    assert_eq!(c.node.state().submitted, expected.collect::<Vec<_>>());
    assert!(c.node.state().submitted_steps.is_empty());

    c.expect("DEL b", &Reply::Integer(0));
    assert_eq!(c.node.state().written_keys, ["a", "b"]);
}

#[test]
fn deletions_are_submitted_once_every_read_is_answered() {
    let reads = 2;
    let mut c = Connection::new();
    c.put("a", "1");
    c.node.state().holding = true;
    let Started::Waiting(mut reply) = c.start("DEL a b") else {
        panic!("DEL holds the pipeline")
    };
    assert!(poll(&mut reply).is_none());
    for _ in 1..reads {
        assert!(c.node.release());
        assert!(poll(&mut reply).is_none());
        assert_eq!(c.request_count(), reads);
    }
    assert!(c.node.release());
    assert!(poll(&mut reply).is_none());
    assert_eq!(c.request_count(), reads + 2);
    while c.node.release() {}
    assert_eq!(ready(&mut reply), Reply::Integer(1));
}

#[test]
fn a_failed_read_deletes_nothing() {
    let mut c = Connection::new();
    c.put("a", "1");
    c.node
        .state()
        .failures
        .insert(b'b', RequestError::NodeFailed(NodeId(1)));
    let error = c.error("DEL a b");
    assert!(error.starts_with("NODEFAILED "), "{error}");
    c.expect("GET a", &Reply::text("1"));
}

#[test]
fn several_keys_are_submitted_before_the_first_answer() {
    for (line, submitted) in [("MGET a b c", 3), ("EXISTS a a", 2), ("MSET a 1 b 2", 2)] {
        let mut c = Connection::new();
        c.node.state().holding = true;
        let Started::Waiting(mut reply) = c.start(line) else {
            panic!("{line} holds up the next command");
        };
        assert_eq!(poll(&mut reply), None);
        assert_eq!(c.request_count(), submitted, "{line}");
    }
}

/// Of a key that is asked for something, and of all before it.
const MANY: usize = 3 * ask::KEYS_AT_A_TIME;

/// A command with very many keys, whose answers are held back.
fn with_many_keys(name: &str) -> (Connection, Started) {
    let mut c = Connection::new();
    c.node.state().holding = true;
    let more = match name {
        "MSET" => " v",
        _ => "",
    };
    let keys: String = (0..MANY).map(|key| format!(" k{key:05}{more}")).collect();
    let started = c.start(&format!("{name}{keys}"));
    (c, started)
}

#[test]
fn a_command_with_very_many_keys_asks_for_some_at_a_time() {
    for (name, reply) in [
        ("MGET", Reply::Array(vec![Reply::Null; MANY])),
        ("EXISTS", Reply::Integer(0)),
        ("MSET", Reply::OK),
        ("DEL", Reply::Integer(0)),
    ] {
        let (mut c, mut started) = with_many_keys(name);
        let is_held = |it: &Started| matches!(it, Started::Held(_) | Started::Resumed(_));
        assert!(
            is_held(&started) || is_held(&c.start("GET k00000")),
            "{name} is overtaken"
        );
        let most = ask::KEYS_AT_A_TIME + 1;
        let answered = loop {
            assert!(c.node.state().held.len() <= most, "{name}");
            let polled = match &mut started {
                Started::Ready(reply) => break reply.clone(),
                Started::Waiting(reply) => poll(reply).map(Started::Ready),
                Started::Held(rest) => poll(rest),
                _ => panic!("{name} does not change the connection"),
            };
            match polled {
                Some(next) => started = next,
                None => assert!(c.node.release(), "{name} waits for nothing"),
            }
        };
        assert_eq!(answered, reply, "{name}");
    }
}

#[test]
fn command_behind_a_write_of_very_many_keys_waits_for_the_last_key() {
    let (c, started) = with_many_keys("MSET");
    let Started::Held(mut rest) = started else {
        panic!("a read behind it would not see the last keys")
    };
    c.node
        .state()
        .failures
        .insert(b'k', RequestError::NodeFailed(NodeId(1)));
    while poll(&mut rest).is_none() && c.node.release() {}
    let tried = c.request_count();
    assert!(tried < MANY, "the last keys are tried after a failure");
}

#[test]
fn mset_says_how_many_keys_were_written() {
    let mut c = Connection::new();
    let error = RequestError::NoMajority {
        acknowledged: 1,
        needed: 2,
        may_take_effect: true,
    };
    c.node.state().failures.insert(b'x', error);
    assert_eq!(
        c.error("MSET a 1 x 2 b 3"),
        "UNCERTAIN no majority: 1 of the 2 needed nodes answered; the write may still take effect \
         (2 of 3 keys written)"
    );
}

#[test]
fn every_failure_has_a_code_of_its_own() {
    let node = NodeId(2);
    for (error, code) in [
        (
            RequestError::Deadline {
                answered: 1,
                needed: 2,
                may_take_effect: false,
            },
            "DEADLINE the deadline has passed: 1 of the 2 needed nodes answered",
        ),
        (
            RequestError::NodeFailed(node),
            "NODEFAILED node 2 has failed",
        ),
        (
            RequestError::Recovering {
                node,
                reconciled: 0,
                needed: 2,
            },
            "LOADING node 2 is",
        ),
        (
            RequestError::Overloaded {
                pending: 5,
                limit: 5,
            },
            "TRYAGAIN 5 requests",
        ),
        (
            RequestError::TooMuchWaiting {
                waiting: 9,
                limit: 5,
            },
            "TRYAGAIN 9 bytes of values",
        ),
        (
            RequestError::KeyTooLarge { size: 5, limit: 4 },
            "ERR key of 5",
        ),
        (
            RequestError::SessionLost {
                partition: PartitionId(3),
                lost: Box::default(),
            },
            "SESSIONLOST the session has seen",
        ),
        (
            RequestError::ClockExhausted {
                may_take_effect: false,
            },
            "CLOCKAHEAD no timestamp is left",
        ),
        (
            RequestError::TimestampAhead {
                ahead_ms: 70_000,
                bound_ms: 60_000,
                may_take_effect: false,
            },
            "CLOCKAHEAD the write needs a timestamp 70000 ms ahead",
        ),
        (
            RequestError::ClockAhead {
                node: NodeId(3),
                ahead_ms: 70_000,
                bound_ms: 60_000,
            },
            "CLOCKAHEAD node 3 has rejected the request",
        ),
    ] {
        let word = code.split(' ').next().unwrap_or(code);
        assert!(
            DOCS.contains(&format!("| `{word}` |")),
            "the documentation lacks {word}"
        );
        let mut c = Connection::new();
        c.node.state().failures.insert(b'k', error);
        for line in [
            "GET k", "SET k v", "DEL k", "MGET k", "EXISTS k", "MSET k v",
        ] {
            let message = c.error(line);
            assert!(message.starts_with(code), "{line}: {message}");
        }
    }
}

#[test]
fn lost_session_error_advises_commands_that_a_client_can_send() {
    let mut c = Connection::new();
    let partition = PartitionId(3);
    let lost = Box::default();
    let error = RequestError::SessionLost { partition, lost };
    let text = error.to_string();
    let (cause, _advice) = text.split_once(';').expect("a cause and advice");
    c.node.state().failures.insert(b'k', error);
    let expected = format!("SESSIONLOST {cause}; start a new session with R.SESSION ON");
    for line in ["GET k", "SET k v NX"] {
        let message = c.error(line);
        assert!(message.starts_with(&expected), "{line}: {message}");
    }
}

#[test]
fn a_node_without_a_cluster_says_how_one_begins() {
    let mut c = Connection::new();
    c.node.state().waits = true;
    for line in ["GET k", "SET k v", "SCAN 0", "DBSIZE", "R.EXPLAIN k"] {
        let expected = "LOADING node 1 does not belong to a cluster yet; to create a new \
                        cluster, start all nodes and run `replicad bootstrap`";
        let error = c.error(line);
        assert!(error.starts_with(expected), "{line}: {error}");
    }
    assert_eq!(c.request_count(), 0);
    c.expect("PING", &Reply::Simple("PONG"));
}

#[test]
fn a_node_that_stops_is_reported() {
    let mut c = Connection::new();
    c.node.state().holding = true;
    let Started::Waiting(mut reply) = c.start("GET a") else {
        panic!("a read waits")
    };
    c.node.state().held.clear();
    let Reply::Error(message) = ready(&mut reply) else {
        panic!("the read fails")
    };
    assert!(
        message.starts_with("NODEFAILED the node stopped"),
        "{message}"
    );
}

#[test]
fn unsupported_commands_are_refused_with_a_reason() {
    let mut c = Connection::new();
    for (line, expected) in [
        (
            "FOO a b",
            "ERR unknown command 'FOO', with args beginning with: 'a' 'b'",
        ),
        (
            "SET a 1 FOO",
            "ERR syntax error: SET does not support the option FOO",
        ),
        (
            "rename a b",
            "ERR RENAME is not supported: it changes two keys atomically, but each key is \
             replicated independently",
        ),
        ("get", "ERR wrong number of arguments for 'get' command"),
        ("GET a b", "ERR wrong number of arguments for 'get' command"),
        (
            "MSET a 1 b",
            "ERR wrong number of arguments for 'mset' command",
        ),
        (
            "PING a b",
            "ERR wrong number of arguments for 'ping' command",
        ),
        ("HELLO 4", "NOPROTO unsupported protocol version"),
        (
            "HELLO x",
            "ERR Protocol version is not an integer or out of range",
        ),
        (
            "HELLO 3 SETNAME",
            "ERR syntax error in HELLO option 'SETNAME'",
        ),
        (
            "CLIENT FOO 1",
            "ERR unknown or unsupported subcommand 'FOO' of CLIENT",
        ),
        (
            "CLIENT ID x",
            "ERR wrong number of arguments for 'client|id' command",
        ),
        ("CLIENT SETINFO x y", "ERR unrecognized option 'x'"),
        (
            "CONFIG SET a b",
            "ERR CONFIG SET is not supported: nodes are administered from the command line on \
             their own machine, not by clients",
        ),
        (
            "COMMAND GETKEYS a",
            "ERR Invalid command specified, or a wrong number of its arguments",
        ),
        (
            "COMMAND GETKEYS PING",
            "ERR The command has no key arguments",
        ),
        (
            "COMMAND FOO",
            "ERR unknown or unsupported subcommand 'FOO' of COMMAND",
        ),
        (
            "REPLICAD FOO",
            "ERR unknown or unsupported subcommand 'FOO' of REPLICAD",
        ),
        ("REPLICAD FAIL x", "ERR 'x' is not a valid node number"),
        (
            "REPLICAD HORIZON x",
            "ERR TIMESTAMP must be an unsigned 64-bit integer",
        ),
        (
            "REPLICAD HORIZON 5",
            "ERR a horizon can only be set in a store that uses client-supplied timestamps \
             (store.conflict = caller)",
        ),
        ("REPLICAD RECOVER 1 x", "ERR unknown option 'x' of RECOVER"),
        ("SCAN x", "ERR invalid cursor"),
        (
            "SCAN 0 COUNT x",
            "ERR value is not an integer or out of range",
        ),
        ("SCAN 0 COUNT 0", "ERR syntax error"),
        ("SCAN 0 MATCH", "ERR syntax error"),
        ("SCAN 0 FOO x", "ERR SCAN option is not supported: FOO"),
    ] {
        assert_eq!(c.error(line), expected, "{line}");
    }
    c.expect("PING", &Reply::Simple("PONG"));
    assert_eq!(c.session.protocol, Protocol::Resp2);
}

#[test]
fn keys_and_values_over_their_limits_are_told_apart() {
    let mut c = Connection::with(Limits {
        max_key_bytes: 3,
        max_value_bytes: 5,
        ..Limits::default()
    });
    assert_eq!(
        c.error("GET long"),
        "ERR key of 4 bytes is over the limit of 3"
    );
    assert_eq!(
        c.error("MSET abc 12345 long 1"),
        "ERR key of 4 bytes is over the limit of 3"
    );
    assert_eq!(
        c.error("SET a 123456"),
        "ERR value of 6 bytes is over the limit of 5"
    );
    c.expect("SET abc 12345", &Reply::OK);
    let mut refusal = |name: &str, index| {
        let name = Bytes::copy_from_slice(name.as_bytes());
        not_admitted(
            &mut c.session,
            &Refusal::Argument {
                name,
                index,
                size: 9,
            },
        )
    };
    assert_eq!(
        refusal("set", 1),
        Reply::error("key of 9 bytes is over the limit of 3")
    );
    assert_eq!(
        refusal("set", 2),
        Reply::error("value of 9 bytes is over the limit of 5")
    );
    assert_eq!(
        refusal("", 0),
        Reply::error("unknown command with a name of 9 bytes")
    );
    assert_eq!(
        not_admitted(&mut c.session, &Refusal::Frame),
        Reply::error("command is over the limit of 67108864 bytes and 100000 arguments")
    );
}

#[test]
fn a_reply_over_its_limit_is_refused() {
    let mut c = Connection::with(Limits {
        max_reply_bytes: 5,
        ..Limits::default()
    });
    c.put("a", "123");
    c.expect("MGET a", &Reply::Array(vec![Reply::text("123")]));
    assert_eq!(
        c.error("MGET a a"),
        "ERR the values are over the limit of 5 bytes for one reply; ask for fewer keys"
    );
}

#[test]
fn the_connection_remembers_what_it_negotiated() {
    let mut c = Connection::new();
    c.expect("ECHO hi", &Reply::text("hi"));
    c.expect("PING hi", &Reply::text("hi"));
    c.expect("CLIENT GETNAME", &Reply::Null);
    c.expect("CLIENT SETINFO LIB-NAME redis-py", &Reply::OK);
    c.expect("CLIENT SETINFO lib-ver 5.0", &Reply::OK);
    let Reply::Map(greeting) = c.run("HELLO 3 SETNAME me") else {
        panic!("HELLO greets")
    };
    assert!(greeting.contains(&(Reply::text("proto"), Reply::Integer(3))));
    assert_eq!(c.session.protocol, Protocol::Resp3);
    c.expect("CLIENT GETNAME", &Reply::text("me"));
    let info = "id=1 name=me db=0 user=default resp=3\n";
    c.expect("CLIENT INFO", &Reply::text(info));
    c.expect("SELECT 0", &Reply::OK);
    c.expect("CLIENT ID", &Reply::Integer(1));
    let other = Session::new(Arc::clone(&c.session.shared), Queue::default());
    assert_eq!(other.id, 2);
    c.expect("RESET", &Reply::Simple("RESET"));
    assert_eq!(c.session.protocol, Protocol::Resp2);
    c.expect("CLIENT GETNAME", &Reply::Null);
    assert!(matches!(
        c.start("QUIT"),
        Started::Last(Reply::Simple("OK"))
    ));
}

/// Scans to the end; a key per entry, as often as it was returned.
fn scan_all(c: &mut Connection, options: &str) -> Vec<String> {
    let mut cursor = "0".to_owned();
    let mut keys = Vec::new();
    loop {
        let Reply::Array(mut page) = c.run(&format!("SCAN {cursor}{options}")) else {
            panic!("SCAN answers a page")
        };
        let (Some(Reply::Array(items)), Some(Reply::Bulk(next))) = (page.pop(), page.pop()) else {
            panic!("a page is a cursor and keys")
        };
        keys.extend(items.into_iter().map(|item| match item {
            Reply::Bulk(key) => String::from_utf8_lossy(&key).into_owned(),
            other => panic!("not a key: {other:?}"),
        }));
        cursor = String::from_utf8_lossy(&next).into_owned();
        if cursor == "0" {
            return keys;
        }
    }
}

#[test]
fn a_scan_returns_every_key_once_in_order() {
    for count in [1, 7, 10, 25, 100] {
        let mut c = Connection::filled(100);
        let expected: Vec<_> = (0..100).map(|key| format!("k{key:04}")).collect();
        assert_eq!(scan_all(&mut c, &format!(" COUNT {count}")), expected);
        c.expect("DBSIZE", &Reply::Integer(100));
    }
}

#[test]
fn keys_there_for_the_whole_scan_are_returned_once_whatever_else_changes() {
    let mut c = Connection::filled(200);
    let mut seen = Vec::new();
    let mut cursor = "0".to_owned();
    for round in 0.. {
        let Reply::Array(page) = c.run(&format!("SCAN {cursor} COUNT 9")) else {
            panic!("SCAN answers a page")
        };
        let [Reply::Bulk(next), Reply::Array(items)] = &page[..] else {
            panic!("a page")
        };
        seen.extend(items.clone());
        cursor = String::from_utf8_lossy(next).into_owned();
        if cursor == "0" {
            break;
        }
        // Also the very key at which the scan stands.
        if let Some(Reply::Bulk(last)) = items.last() {
            c.node.state().values.remove(last);
        }
        c.put(format!("a{round}"), "new");
        c.put(format!("z{round:04}"), "new");
    }
    let unique: BTreeSet<_> = seen.iter().map(|key| format!("{key:?}")).collect();
    assert_eq!(unique.len(), seen.len());
    for key in 0..200 {
        assert!(
            seen.contains(&Reply::text(format!("k{key:04}"))),
            "k{key:04}"
        );
    }
}

#[test]
fn a_scan_filters_by_pattern_and_type() {
    let mut c = Connection::filled(100);
    assert_eq!(scan_all(&mut c, " MATCH k000[12]"), ["k0001", "k0002"]);
    assert_eq!(scan_all(&mut c, " TYPE string").len(), 100);
    assert!(scan_all(&mut c, " TYPE hash").is_empty());
}

#[test]
fn a_pattern_has_a_limit_and_long_keys_end_a_page_early() {
    let mut c = Connection::new();
    let long = "a".repeat(1025);
    for command in ["SCAN 0 MATCH", "CONFIG GET"] {
        let error = c.error(&format!("{command} {long}"));
        assert_eq!(
            error,
            "ERR a pattern of 1025 bytes is over the limit of 1024"
        );
    }
    let keys = ["a", "b", "c"].map(|first| first.repeat(60_000));
    for key in &keys {
        c.put(key.clone(), "v");
    }
    let pattern = format!("*{}", "?".repeat(1000));
    let Reply::Array(page) = c.run(&format!("SCAN 0 MATCH {pattern}")) else {
        panic!("SCAN answers a page")
    };
    assert_eq!(page[1], Reply::Array(vec![Reply::text(keys[0].clone())]));
    assert_eq!(scan_all(&mut c, &format!(" MATCH {pattern}")), keys);
}

#[test]
fn an_unknown_cursor_is_refused() {
    let mut c = Connection::filled(10);
    let error = c.error("SCAN 12345");
    assert!(error.starts_with("ERR invalid cursor") && error.contains("start again from 0"));
}

#[test]
fn clients_find_the_settings_they_ask_for() {
    let mut c = Connection::new();
    c.expect(
        "CONFIG GET save",
        &Reply::Map(vec![(Reply::text("save"), Reply::text(""))]),
    );
    let appendonly = Reply::Map(vec![(Reply::text("appendonly"), Reply::text("yes"))]);
    c.expect("CONFIG GET APPENDONLY", &appendonly);
    c.expect("CONFIG GET nonsense", &Reply::Map(vec![]));
    let Reply::Map(all) = c.run("CONFIG GET *") else {
        panic!("a map")
    };
    assert!(all.len() > 5);
}

#[test]
fn the_commands_are_described() {
    let mut c = Connection::new();
    let total = table::all().count();
    c.expect("COMMAND COUNT", &Reply::count(total));
    let Reply::Array(all) = c.run("COMMAND") else {
        panic!("a list")
    };
    assert_eq!(all.len(), total);
    let Reply::Array(some) = c.run("COMMAND INFO MSET nonsense") else {
        panic!("a list")
    };
    assert_eq!(some[1], Reply::Null);
    let Reply::Array(mset) = &some[0] else {
        panic!("a description")
    };
    assert_eq!(mset.len(), 10);
    let keys = [Reply::Integer(1), Reply::Integer(-1), Reply::Integer(2)];
    assert_eq!((&mset[0], &mset[3..6]), (&Reply::text("mset"), &keys[..]));
    let keys = Reply::Array(vec![Reply::text("a"), Reply::text("b")]);
    c.expect("COMMAND GETKEYS MSET a 1 b 2", &keys);
    let Reply::Array(names) = c.run("COMMAND LIST") else {
        panic!("a list")
    };
    assert!(names.len() == total && names.contains(&Reply::text("r.put")));
    for family in ["COMMAND", "CLIENT", "CONFIG", "REPLICAD"] {
        let help = c.run(&format!("{family} HELP"));
        assert!(matches!(help, Reply::Array(_)), "{family}: {help:?}");
    }
    let Reply::Map(docs) = c.run("COMMAND DOCS get") else {
        panic!("a map")
    };
    assert_eq!(docs.len(), 1);
}

#[test]
fn the_clock_is_told_as_redis_does() {
    let Reply::Array(parts) = Connection::new().run("TIME") else {
        panic!("a list")
    };
    let parts = parts.into_iter().map(|part| match part {
        Reply::Bulk(text) => number(&text).expect("a number"),
        other => panic!("{other:?}"),
    });
    let parts: Vec<u64> = parts.collect();
    assert!(parts.len() == 2 && parts[0] > 1_700_000_000 && parts[1] < 1_000_000);
}

#[test]
fn info_has_sections() {
    let mut c = Connection::new();
    let Reply::Bulk(text) = c.run("INFO") else {
        panic!("a text")
    };
    let text = String::from_utf8_lossy(&text).into_owned();
    assert!(text.contains("# Server\r\n") && text.contains("\r\n\r\n# Node\r\nnode:1\r\nstate:up"));
    c.expect(
        "INFO keyspace",
        &Reply::text("# Keyspace\r\ndb0:keys=0,expires=0,avg_ttl=0\r\n"),
    );
    c.expect("INFO nonsense", &Reply::text(""));
}

#[test]
fn nodes_are_failed_and_recovered() {
    let mut c = Connection::new();
    c.expect("REPLICAD FAIL 3", &Reply::OK);
    assert_eq!(c.error("REPLICAD FAIL 3"), "ERR node 3 has already failed");
    assert_eq!(
        c.error("REPLICAD FAIL 9"),
        "ERR there is no node 9; the nodes are 1 to 3"
    );
    assert_eq!(c.error("REPLICAD RECOVER 1"), "ERR node 1 has not failed");
    c.expect("REPLICAD FAIL 2", &Reply::OK);
    let error = c.error("REPLICAD RECOVER 3");
    assert!(
        error.contains("`replicad node recover 3 --accept-loss`"),
        "{error}"
    );
    c.expect("REPLICAD RECOVER 3 ACCEPT-LOSS", &Reply::OK);
    let Reply::Bulk(json) = c.run("REPLICAD STATUS") else {
        panic!("a text")
    };
    let status: crate::backend::ClusterStatus = serde_json::from_slice(&json).expect("JSON");
    assert_eq!(status.nodes.len(), 3);
    assert_eq!(status.nodes[1].state.as_str(), "failed");
    assert!(String::from_utf8_lossy(&json).contains("\"state\":\"failed\""));
    assert_eq!(c.run("REPLICAD HELP"), c.run("replicad help"));
}

#[test]
fn the_table_is_consistent() {
    let names: BTreeSet<_> = table::all().map(|spec| spec.name).collect();
    assert_eq!(names.len(), table::all().count());
    for spec in table::all() {
        assert_eq!(spec.name, spec.name.to_uppercase());
        let found = table::find(spec.name.to_lowercase().as_bytes());
        assert_eq!(found.map(|found| found.name), Some(spec.name));
        assert!(table::find(format!("\0{}", spec.name).as_bytes()).is_none());
        assert!(
            refused::command(spec.name.as_bytes()).is_none(),
            "{} is refused",
            spec.name
        );
        assert!(spec.arity != 0 && !spec.summary.is_empty());
        assert_eq!(spec.keys.first == 0, spec.keys.step == 0);
    }
}

/// The page that describes the commands.
const DOCS: &str = include_str!("../../../../docs/server/commands.md");

#[test]
fn every_command_is_documented() {
    for spec in table::all() {
        let written = format!("`{}`", spec.syntax.replace('|', "\\|"));
        assert!(DOCS.contains(&written), "the documentation lacks {written}");
    }
}

#[test]
fn every_refusal_has_a_reason() {
    for refused in refused::REFUSED {
        let names = refused.names;
        assert!(!refused.reason.is_empty(), "{names:?} have no reason");
    }
}

#[test]
fn each_refused_command_is_listed_once() {
    let names: Vec<_> = refused::REFUSED.iter().flat_map(|r| r.names).collect();
    let distinct: BTreeSet<_> = names.iter().collect();
    assert_eq!(names.len(), distinct.len());
    for name in names {
        assert_eq!(*name, &name.to_uppercase());
        let mut c = Connection::new();
        let line = match *name {
            // An option follows the words that the command has to have.
            option if option.starts_with("SET ") => option.replacen("SET ", "SET k v ", 1),
            option if option.starts_with("DELEX ") => option.replacen(' ', " k ", 1) + " x",
            other => format!("{other} x"),
        };
        let error = c.error(&line);
        assert!(
            error.starts_with(&format!("ERR {name} is not supported: ")),
            "{error}"
        );
    }
}

#[test]
fn new_and_reset_connections_use_the_configured_default_level() {
    let arguments = crate::config::ConfigArgs {
        set: vec!["listen.default_level=all".into()],
        ..Default::default()
    };
    let settings = arguments.load().expect("valid settings");
    let mut c = Connection::with(settings.front_end());
    c.expect("SET k v", &Reply::OK);
    assert_eq!(c.node.state().submitted[0].level, Level::All);
    c.expect("R.LEVEL ONE", &Reply::OK);
    c.run("RESET");
    c.expect("R.LEVEL", &Reply::Simple("ALL"));
}

#[test]
fn settings_accept_a_choice_in_any_case() {
    let arguments = crate::config::ConfigArgs {
        set: vec![
            "listen.default_level=ALL".into(),
            "storage.sync=Always".into(),
        ],
        ..Default::default()
    };
    let settings = arguments.load().expect("valid settings");
    assert_eq!(settings.listen.default_level, Level::All);
}
