//! States of a connection or a node in which commands are rejected.

use super::*;
use crate::backend::Impairment;

#[test]
fn after_a_refused_watch_no_command_of_a_transaction_runs_however_the_transaction_ends() {
    for end in ["EXEC", "DISCARD", "RESET"] {
        let mut c = Connection::new();
        c.error("WATCH k");
        c.expect("MULTI", &Reply::OK);
        for line in ["DECRBY n 10", "SET k v", "GET k", "R.LEVEL ONE", "MULTI"] {
            let error = c.error(line);
            assert!(error.starts_with("ERR WATCH is not supported"), "{error}");
        }
        match c.run(end) {
            Reply::Error(error) => assert!(end == "EXEC" && error.starts_with("EXECABORT ")),
            reply => assert_ne!(end, "EXEC", "{reply:?}"),
        }
        assert_eq!(c.request_count(), 0, "{end}");
        c.expect("R.LEVEL", &Reply::Simple("QUORUM"));
        c.expect("SET k v", &Reply::OK);
        assert_eq!(c.error("EXEC"), "ERR EXEC without MULTI");
        assert_eq!(c.error("DISCARD"), "ERR DISCARD without MULTI");
    }
}

#[test]
fn data_commands_are_rejected_after_a_failed_select_until_database_0_is_selected() {
    for (select, remedy) in [("SELECT 1", "SELECT 0"), ("SELECT x", "RESET")] {
        let mut c = Connection::new();
        assert_eq!(c.error(select), "ERR only database 0 exists");
        for line in ["SET k v", "GET k", "DEL k", "R.PUT k v", "SCAN 0", "DBSIZE"] {
            assert!(c.error(line).contains("SELECT 0"), "{line}");
        }
        assert_eq!(c.request_count(), 0);
        c.expect("PING", &Reply::Simple("PONG"));
        c.run(remedy);
        c.expect("SET k v", &Reply::OK);
    }
}

#[test]
fn a_node_that_forwards_deletes_a_key_over_the_limit_only_if_the_key_exists() {
    let mut c = Connection::with(Limits {
        max_key_bytes: 3,
        ..Limits::default()
    });
    c.node.state().forwards = true;
    c.put("stored", "v");
    c.expect("GET stored", &Reply::text("v"));
    c.expect("DEL stored absent", &Reply::Integer(1));
    assert!(c.error("R.DEL absent").contains("over the limit"));
    let state = c.node.state();
    let writes = state.submitted.iter().filter(|r| r.operation.is_write());
    assert_eq!(writes.map(|r| &r.key).collect::<Vec<_>>(), ["stored"]);
}

#[test]
fn ping_fails_on_a_node_that_has_failed_or_rejects_writes() {
    let mut c = Connection::new();
    for (impairment, code) in [
        (Impairment::DiskFull, "NOROOM "),
        (Impairment::ClockAhead, "CLOCKAHEAD "),
    ] {
        c.node.state().impairments = vec![impairment];
        assert!(c.error("PING").starts_with(code), "{impairment:?}");
    }
    c.node.state().failed.push(NodeId(1));
    assert!(c.error("PING").starts_with("NODEFAILED "));
    c.expect("ECHO alive", &Reply::text("alive"));
}
