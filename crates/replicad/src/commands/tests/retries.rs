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

/// Every write command, with a key that does not exist yet or, for `SREM` and `DEL`, a set.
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

/// Every error of a node, with its code for a command that changed nothing.
#[rustfmt::skip]
fn node_errors(may_take_effect: bool) -> Vec<(RequestError, &'static str)> {
    use RequestError as E;
    let (node, partition, size, limit) = (NodeId(1), PartitionId(0), 2, 1);
    let (ahead_ms, bound_ms, needed) = (2, 1, 2);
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
        (E::Overloaded { pending: 1, limit }, "TRYAGAIN"),
        (E::TooMuchWaiting { waiting: 2, limit }, "TRYAGAIN"),
        (E::SessionUnmet { partition, missing: 1, first: "1.1".into(), answered: 1 }, "TRYAGAIN"),
        (E::SessionLost { partition, lost: Box::default() }, "SESSIONLOST"),
        (E::CellTooLarge { size, limit }, "SIBLINGS"),
        (E::KeyTooLarge { size, limit }, "ERR"),
        (E::ValueTooLarge { size, limit }, "ERR"),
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

/// Runs a command whose request number `failing` fails. Returns the reply and the requests.
fn run_failing(
    line: &str,
    forwards: bool,
    (failing, error): (usize, &RequestError),
) -> (Reply, Vec<StoreRequest>) {
    let mut c = Connection::new();
    c.run("SADD s a");
    let mut state = c.fake.state();
    state.submitted.clear();
    state.forwards = forwards;
    state.failing = Some((failing, error.clone()));
    drop(state);
    let context = context_text(b"k", &Floor::default());
    let reply = c.run(&line.replace("CONTEXT", &format!("CONTEXT {context}")));
    let requests = c.fake.state().submitted.clone();
    (reply, requests)
}

#[test]
fn a_failed_command_replies_uncertain_exactly_if_it_may_have_changed_data() {
    let writes = table::all().filter(|spec| spec.is_write());
    let tested = WRITES.map(|line| line.split(' ').next().expect("a name"));
    let writes: BTreeSet<_> = writes.map(|spec| spec.name).collect();
    assert_eq!(writes, BTreeSet::from(tested));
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
                let may_have_changed = requests.iter().enumerate().any(|(number, request)| {
                    request.operation.is_write() && (number != failing || error.may_take_effect())
                });
                let expected = if may_have_changed { "UNCERTAIN" } else { code };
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

#[test]
fn an_unknown_outcome_of_a_later_key_makes_the_whole_command_uncertain() {
    let mut c = Connection::new();
    let (pending, limit) = (1, 1);
    c.fake.state().failures.extend([
        (b'a', RequestError::Overloaded { pending, limit }),
        (b'b', RequestError::NodeFailedUnderWrite(NodeId(2))),
    ]);
    assert!(c.error("MSET a 1 b 2").starts_with("UNCERTAIN "));
}

#[test]
fn a_write_is_uncertain_if_the_node_stops_before_replying() {
    let mut c = Connection::new();
    c.fake.state().holding = true;
    let Started::Waiting(mut reply) = c.start("INCR n") else {
        panic!("a write waits")
    };
    c.fake.state().held.clear();
    assert!(matches!(ready(&mut reply), Reply::Error(e) if e.starts_with("UNCERTAIN ")));
}

#[test]
fn a_write_to_a_node_whose_storage_had_already_failed_is_not_uncertain() {
    let mut c = Connection::new();
    let (node, cause) = (NodeId(1), "EIO".into());
    let error = RequestError::StorageFailed { node, cause };
    c.fake.state().failures.insert(b'k', error);
    c.fake.state().failed.push(node);
    assert!(c.error("SET k v").starts_with("STORAGEFAILED "));
}
