//! Error codes that client libraries retry are sent only if the command changed nothing.

use super::*;

/// The replies after which a stock client resends a command.
///
/// go-redis retries all of them (`shouldRetry`). redis-py retries `LOADING` and the connection
/// limit. Cluster clients also retry `TRYAGAIN` and `CLUSTERDOWN`, and follow `MOVED` and `ASK`.
const RETRIED: [&str; 9] = [
    "LOADING",
    "TRYAGAIN",
    "NOREPLICAS",
    "READONLY",
    "MASTERDOWN",
    "CLUSTERDOWN",
    "MOVED",
    "ASK",
    "ERR max number of clients reached",
];

/// The basic write commands, with a key that does not exist yet or, for `SREM` and `DEL`, a set.
const WRITES: [&str; 13] = [
    "SET k v",
    "MSET k v l v",
    "DEL s k",
    "UNLINK s",
    "INCR k",
    "DECR k",
    "INCRBY k 2",
    "DECRBY k 2",
    "SADD k a",
    "SREM s a",
    "R.PUT s v",
    "R.SET k v CONTEXT",
    "R.DEL k",
];

/// Further writes, most of which run as steps. `t` is a string, `n` a counter and `h` a hash.
const STEP_WRITES: [&str; 24] = [
    "SET t v NX GET",
    "SET s v EX 10",
    "SET n v XX",
    "SETEX k 10 v",
    "PSETEX h 10 v",
    "SETNX k v",
    "GETSET n v",
    "GETEX t EX 10",
    "GETDEL t",
    "DELEX t IFEQ 1",
    "INCR t",
    "INCR n",
    "EXPIRE t 10",
    "PEXPIRE s 10",
    "EXPIREAT h 1",
    "PEXPIREAT n 1",
    "PERSIST t",
    "HSET k f v",
    "HMSET h f v",
    "HSETNX h g v",
    "HDEL h f",
    "HINCRBY h g 1",
    "FLUSHDB",
    "FLUSHALL",
];

/// Every error of a node, with its code for a command that changed nothing.
#[rustfmt::skip]
fn node_errors(may_take_effect: bool) -> Vec<(RequestError, &'static str)> {
    use RequestError as E;
    let node = NodeId(1);
    let partition = PartitionId(0);
    let size = 2;
    let limit = 1;
    let ahead_ms = 2;
    let bound_ms = 1;
    let needed = 2;
    vec![
        (E::NoMajority { acknowledged: 1, needed, may_take_effect }, "NOREPLICAS"),
        (E::Unreachable { partition, may_take_effect }, "NOREPLICAS"),
        (E::Deadline { answered: 1, needed, may_take_effect }, "DEADLINE"),
        (E::TimestampAhead { ahead_ms, bound_ms, may_take_effect }, "CLOCKAHEAD"),
        (E::ClockExhausted { may_take_effect }, "CLOCKAHEAD"),
        (E::ClockAhead { node, ahead_ms, bound_ms }, "CLOCKAHEAD"),
        (E::OutcomeUnknown { denied: 1, owners: 3 }, "ERR"),
        (E::NodeFailed(node), "NODEFAILED"),
        (E::NodeFailedUnderWrite(node), "NODEFAILED"),
        (E::StorageFailed { node, cause: "EIO".into() }, "STORAGEFAILED"),
        (E::Recovering { node, reconciled: 0, needed }, "LOADING"),
        (E::NoRoom { node, free: 1, reserve: 2 }, "NOROOM"),
        (E::Moving { partition }, "TRYAGAIN"),
        (E::Overloaded { pending: 1, limit }, "TRYAGAIN"),
        (E::TooMuchWaiting { waiting: 2, limit }, "TRYAGAIN"),
        (E::SessionUnmet { partition, missing: 1, first: "1.1".into(), answered: 1 }, "TRYAGAIN"),
        (E::SessionLost { partition, lost: Box::default() }, "SESSIONLOST"),
        (E::CellTooLarge { size, limit }, "SIBLINGS"),
        (E::KeyTooLarge { size, limit }, "ERR"),
        (E::ValueTooLarge { size, limit }, "ERR"),
        (E::Preempted, "TRYAGAIN"),
        (E::AtomicNotOffered, "ERR"),
        (E::OperationsForgotten, "ERR"),
        (E::TimestampNeeded, "ERR"),
        (E::TimestampNotTaken, "ERR"),
        (E::TimestampBelowHorizon { timestamp: Timestamp(1), horizon: Timestamp(2) }, "ERR"),
        (E::TokenAhead { lead: 2, limit: 1 }, "ERR"),
        (E::WritesHaveNoOrder, "ERR"),
        (E::TimestampsAreNotMoments, "ERR"),
        (E::LevelNotOffered { k: 3, w: 1, r: 1 }, "ERR"),
        (E::GossipsOnly { level: Level::All }, "ERR"),
    ]
}

/// Gives the `CONTEXT` option of a command its value.
fn with_context(line: &str) -> String {
    let context = context_text(b"k", &Floor::default());
    line.replace("CONTEXT", &format!("CONTEXT {context}"))
}

/// Runs a command whose request number `failing` fails. Returns the reply, and whether each request
/// is a write.
fn run_failing(
    line: &str,
    forwards: bool,
    (failing, error): (usize, &RequestError),
) -> (Reply, Vec<bool>) {
    let mut c = Connection::new();
    c.run("SADD s a");
    c.forget_requests();
    let mut state = c.node.state();
    state.forwards = forwards;
    state.failing = Some((failing, error.clone()));
    drop(state);
    let reply = c.run(&with_context(line));
    let requests = c.node.state().are_writes.clone();
    (reply, requests)
}

#[test]
fn a_failed_command_replies_uncertain_exactly_if_it_may_have_changed_data() {
    let writes = table::all().filter(|spec| spec.is_write());
    let tested = WRITES.iter().chain(&STEP_WRITES);
    let tested = tested.map(|line| line.split(' ').next().expect("a name"));
    let writes: BTreeSet<_> = writes.map(|spec| spec.name).collect();
    assert_eq!(writes, tested.collect());
    let mut errors = node_errors(false);
    let sent = node_errors(true).into_iter();
    errors.extend(sent.filter(|(error, _)| error.may_take_effect()));
    for (error, code) in errors {
        assert!(DOCS.contains(&format!("| `{code}` |")), "{code}");
        for (line, forwards) in WRITES.iter().flat_map(|line| [(line, false), (line, true)]) {
            for failing in 0.. {
                let (reply, requests) = run_failing(line, forwards, (failing, &error));
                if failing >= requests.len() {
                    assert!(failing > 0, "{line} makes no request: {reply:?}");
                    break;
                }
                let may_have_changed = requests.iter().enumerate().any(|(number, is_write)| {
                    *is_write && (number != failing || error.may_take_effect())
                });
                let expected = if may_have_changed { "UNCERTAIN" } else { code };
                // Steps report a set that is too large as `ERR`, because sets have no siblings.
                let is_large_set =
                    matches!(&reply, Reply::Error(e) if e.starts_with("ERR the set or hash"));
                let expected = if expected == "SIBLINGS" && is_large_set {
                    "ERR"
                } else {
                    expected
                };
                assert!(
                    matches!(&reply, Reply::Error(e) if e.starts_with(&format!("{expected} "))),
                    "{line}, request {failing}, {error:?}: {reply:?}"
                );
                let is_retried = RETRIED.iter().any(|word| expected.starts_with(word));
                assert!(!(may_have_changed && is_retried));
            }
        }
    }
}

/// Returns a connection to a node with a key of each type.
fn with_each_type() -> Connection {
    let mut c = Connection::new();
    c.script("SADD s a => 1; SET t 1 EX 100 => OK; INCR n => 1; HSET h f v => 1");
    c.forget_requests();
    c
}

#[test]
fn a_failed_command_with_steps_replies_uncertain_if_it_may_have_changed_data() {
    let pending = 1;
    let limit = 1;
    let contents = |c: &Connection| {
        let state = c.node.state();
        let records = (state.records.clone(), state.hashes.clone());
        (state.values.clone(), records, state.deadlines.clone())
    };
    let lines = WRITES.iter().chain(&STEP_WRITES);
    for (line, forwards) in lines.flat_map(|line| [(line, false), (line, true)]) {
        let mut uncertain_outcomes = 0;
        for error in [
            RequestError::Overloaded { pending, limit },
            RequestError::Preempted,
        ] {
            for failing in 0.. {
                let mut c = with_each_type();
                let before = contents(&c);
                c.node.state().forwards = forwards;
                c.node.state().failing = Some((failing, error.clone()));
                let reply = c.run(&with_context(line));
                let is_error = matches!(reply, Reply::Error(_));
                let reply = script::text(&reply);
                if c.node.state().failing.is_some() {
                    assert!(failing > 0 && !is_error, "{line}: {reply}");
                    break;
                }
                let is_uncertain = reply.starts_with("-UNCERTAIN ");
                let is_harmless = reply.starts_with("-TRYAGAIN ") && contents(&c) == before;
                assert!(is_uncertain || is_harmless, "{line}, {failing}: {reply}");
                uncertain_outcomes += usize::from(is_uncertain && error.may_take_effect());
            }
        }
        assert!(uncertain_outcomes > 0, "{line} hides an unknown outcome");
    }
}

#[test]
fn an_unknown_outcome_of_a_later_key_makes_the_whole_command_uncertain() {
    let mut c = Connection::new();
    let pending = 1;
    let limit = 1;
    c.node.state().failures.extend([
        (b'a', RequestError::Overloaded { pending, limit }),
        (b'b', RequestError::NodeFailedUnderWrite(NodeId(2))),
    ]);
    assert!(c.error("MSET a 1 b 2").starts_with("UNCERTAIN "));
}

#[test]
fn a_write_is_uncertain_if_the_node_stops_before_replying() {
    let mut c = Connection::new();
    // At level `One`, the first request is the write.
    c.run("R.LEVEL ONE");
    c.node.state().holding = true;
    let Started::Waiting(mut reply) = c.start("INCR n") else {
        panic!("a write waits")
    };
    c.node.state().held.clear();
    assert!(matches!(ready(&mut reply), Reply::Error(e) if e.starts_with("UNCERTAIN ")));
}

#[test]
fn a_write_to_a_node_whose_storage_had_already_failed_is_not_uncertain() {
    let mut c = Connection::new();
    let node = NodeId(1);
    let cause = "EIO".into();
    let error = RequestError::StorageFailed { node, cause };
    c.node.state().failures.insert(b'k', error);
    c.node.state().failed.push(node);
    assert!(c.error("SET k v").starts_with("STORAGEFAILED "));
}

/// A client resends a command that has no reply after its socket timeout.
#[tokio::test]
async fn command_whose_steps_never_end_still_gets_a_reply() {
    let start = |line| {
        let mut c = Connection::new();
        c.node.state().holding = true;
        let Started::Waiting(reply) = c.start(line) else {
            panic!("{line} does not wait for the node");
        };
        let reply = tokio::time::timeout(std::time::Duration::from_secs(60), reply);
        (c, tokio::spawn(reply))
    };
    for (_connection, reply) in ["INCR k", "HINCRBY k f 1", "SET k v NX"].map(start) {
        let reply = reply.await.expect("no panic");
        assert!(
            matches!(&reply, Ok(Reply::Error(error)) if error.starts_with("UNCERTAIN")),
            "{reply:?}"
        );
    }
}
