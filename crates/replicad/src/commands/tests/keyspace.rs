//! KEYS, FLUSHDB and SCAN.

use super::*;
use crate::commands::keyspace::MAX_LISTED_KEYS;
use crate::model::store::ConflictPolicy;

const EACH_TYPE: &str = "SET t v => OK; INCR n => 1; SADD s a => 1; HSET h f v => 1";

#[test]
fn keys_and_scan_list_every_type() {
    let mut c = Real::replica();
    c.script(EACH_TYPE);
    c.script(
        "KEYS * => ['h' 'n' 's' 't']; KEYS [nt] => ['n' 't']; KEYS x* => []
         SCAN 0 TYPE hash => ['0' ['h']]; SCAN 0 => ['0' ['h' 'n' 's' 't']]",
    );
}

#[test]
fn keys_over_the_limit_fail_and_recommend_scan() {
    let limits = Limits {
        max_reply_bytes: 5 * 1_500,
        ..Limits::default()
    };
    let mut c = Connection::with(limits);
    for key in 0..1_501 {
        c.put(format!("k{key:04}"), "v");
    }
    c.script("KEYS k?499 => ['k0499' 'k1499']");
    let error = c.error("KEYS *");
    let limit = format!("{MAX_LISTED_KEYS} keys and 7500 bytes");
    assert!(
        error.contains(&limit) && error.ends_with("use SCAN"),
        "{error}"
    );
}

#[test]
fn flush_deletes_every_type_on_every_page() {
    for line in ["FLUSHDB", "FLUSHDB async", "FLUSHALL SYNC"] {
        let mut c = Connection::new();
        c.script(EACH_TYPE);
        for key in 0..1_100 {
            c.put(format!("k{key:04}"), "v");
        }
        c.script(&format!("{line} => OK; DBSIZE => 0"));
    }
}

#[test]
fn flush_is_refused_where_it_is_forbidden_or_would_be_incomplete() {
    let limits = Limits {
        allow_flush: false,
        ..Limits::default()
    };
    let mut c = Real::replica_with(limits);
    c.script("FLUSHALL => -ERR FLUSHALL is not allowed, because limits.allow_flush is false");
    let mut c = Connection::new();
    c.script("SET k v => OK; FLUSHDB x => -ERR syntax error; FLUSHDB SYNC SYNC => -ERR syntax");
    c.node.state().conflict = ConflictPolicy::Caller;
    c.script("FLUSHDB => -ERR FLUSHDB cannot delete strings");
    c.node.state().conflict = ConflictPolicy::Hybrid;
    c.node.state().forwards = true;
    c.script(
        "KEYS * => ['k']; SCAN 0 => ['0' ['k']]; SCAN 0 LOCAL => ['0' ['k']]; GET k => 'v'
         SELECT 1 => -ERR; FLUSHDB => -ERR this connection selected a database",
    );
}

#[test]
fn a_read_decides_on_the_keys_on_which_the_replicas_disagree() {
    let mut c = Connection::new();
    c.script(EACH_TYPE);
    c.node.state().disputed = ["deleted", "s"].map(Bytes::from).into();
    c.script("KEYS * => ['h' 'n' 's' 't']; SCAN 0 TYPE set => ['0' ['s']]");
}
