//! Nodes that have reached a limit: what they report, and which commands still work.

use super::{Cluster, append, text, until};
use crate::common::{free_ports, run};
use replicad::client::Value;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;

/// Starts a cluster, and returns it with the metrics port of its first node.
fn cluster_with_metrics() -> (Cluster, u16) {
    let cluster = Cluster::new();
    let port = free_ports();
    let setting = format!("[metrics]\nlisten = \"127.0.0.1:{port}\"\n");
    append(&cluster.config(0), &setting);
    (cluster.begin(), port)
}

fn restart_all(cluster: &mut Cluster, setting: &str) {
    (0..3).for_each(|i| cluster.restart_with(i, setting));
    cluster.until_up();
}

fn ask(cluster: &Cluster, line: &str) -> Value {
    let words: Vec<_> = line.split(' ').map(str::as_bytes).collect();
    cluster.ask(0, &words).expect("a reply")
}

pub(super) fn assert_contains(shown: impl std::fmt::Debug, expected: &str) {
    let shown = format!("{shown:?}");
    assert!(shown.contains(expected), "no {expected} in {shown}");
}

pub(super) fn http_get(port: u16, path: &str) -> String {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).expect("the node listens");
    write!(stream, "GET {path} HTTP/1.1\r\nhost: node\r\n\r\n").expect("sent");
    let mut response = String::new();
    stream.read_to_string(&mut response).expect("text");
    response
}

/// Returns a setting under which the disk of the cluster counts as nearly full.
fn nearly_full(cluster: &Cluster) -> String {
    let free = fs4::available_space(cluster.data(0)).expect("a file system");
    format!("storage.reserve_bytes={}", 2 * free)
}

#[test]
fn a_node_with_a_full_disk_reports_it_and_its_peers_show_it() {
    let (mut cluster, metrics) = cluster_with_metrics();
    cluster.restart_with(0, &nearly_full(&cluster));
    cluster.until_up();
    until(|| http_get(metrics, "/ready").contains("its disk is nearly full"));
    assert_contains(http_get(metrics, "/ready"), "503");
    assert_contains(http_get(metrics, "/health"), "200");
    assert_contains(ask(&cluster, "INFO"), "rejects_writes:disk_full");
    let status = run(&["status", "--port", &cluster.port(1).to_string()]);
    let status = String::from_utf8_lossy(&status.stdout);
    assert_contains(&status, "up,disk_full");
    assert_contains(&status, "node 1 REJECTS WRITES: its disk is nearly full");
}

#[test]
fn keys_of_every_type_can_be_deleted_while_all_disks_are_nearly_full() {
    let mut cluster = Cluster::begun();
    for line in ["SET v 1", "INCR n", "SADD s a b"] {
        ask(&cluster, line);
    }
    let setting = nearly_full(&cluster);
    restart_all(&mut cluster, &setting);
    assert_contains(ask(&cluster, "SET w 1"), "NOROOM");
    assert_eq!(ask(&cluster, "GET v"), text("1"));
    assert_eq!(ask(&cluster, "SREM s a"), Value::Integer(1));
    assert_eq!(ask(&cluster, "DEL v n s"), Value::Integer(3));
    assert_eq!(ask(&cluster, "EXISTS v n s"), Value::Integer(0));
}

#[test]
fn conditional_deletes_deadlines_and_expiry_work_while_disks_or_memory_are_full() {
    for is_memory in [false, true] {
        let mut cluster = Cluster::begun();
        let large = format!("SADD large {}", "m".repeat(5_000));
        for line in ["MSET lock a v 1", "INCR n", "HSET h f v", &large] {
            ask(&cluster, line);
        }
        let setting = if is_memory {
            "limits.max_memory_bytes=1000".to_owned()
        } else {
            nearly_full(&cluster)
        };
        restart_all(&mut cluster, &setting);
        assert_eq!(ask(&cluster, "DELEX lock IFEQ b"), Value::Integer(0));
        assert_eq!(ask(&cluster, "DELEX lock IFEQ a"), Value::Integer(1));
        assert_eq!(ask(&cluster, "GETEX v EX 5000"), text("1"));
        for key in ["v", "n", "h", "large"] {
            for line in ["EXPIRE _ 9000", "PERSIST _", "PEXPIRE _ 200"] {
                let line = line.replace('_', key);
                assert_eq!(ask(&cluster, &line), Value::Integer(1), "{line}");
            }
        }
        until(|| (0..3).all(|i| cluster.ask(i, &[b"DBSIZE"]) == Some(Value::Integer(0))));
    }
}

#[test]
fn a_node_over_its_memory_limit_rejects_new_data_and_still_reads_deletes_and_replicates() {
    let (mut cluster, metrics) = cluster_with_metrics();
    cluster.restart_with(0, "limits.max_memory_bytes=1000");
    cluster.until_up();
    for line in ["SET k v", "MSET k v", "INCR n", "SADD s a", "R.PUT k v"] {
        let reply = ask(&cluster, line);
        assert_contains(&reply, "OOM command not allowed");
        assert_contains(&reply, "limits.max_memory_bytes is 1000");
    }
    let replicated = cluster.ask(1, &[b"R.PUT", b"k", b"v", b"LEVEL", b"ALL"]);
    assert_eq!(replicated, Some(Value::Integer(1)));
    assert_eq!(ask(&cluster, "GET k"), text("v"));
    assert_eq!(ask(&cluster, "DEL k"), Value::Integer(1));
    assert_eq!(ask(&cluster, "SREM s a"), Value::Integer(0));
    assert_contains(ask(&cluster, "INFO memory"), "maxmemory:1000");
    let figure = |name| crate::process::operations::figure(metrics, name);
    assert_eq!(figure("replicad_memory_limit_bytes"), Some(1000.0));
    assert!(figure("replicad_memory_resident_bytes") > Some(1e6));
}

#[test]
fn keys_over_a_lowered_limit_can_be_read_and_deleted_but_not_written() {
    let mut cluster = Cluster::of(3, "[limits]\nmax_value_bytes = 20\n").begin();
    let key = "k".repeat(30);
    let set = "s".repeat(30);
    assert_eq!(ask(&cluster, &format!("SET {key} v")), text("OK"));
    ask(&cluster, &format!("SADD {set} a b"));
    restart_all(&mut cluster, "limits.max_key_bytes=10");
    let over = "key of 30 bytes is over the limit of 10";
    assert_contains(ask(&cluster, &format!("SET {key} w")), over);
    assert_eq!(ask(&cluster, &format!("GET {key}")), text("v"));
    assert_eq!(ask(&cluster, &format!("SREM {set} a")), Value::Integer(1));
    assert_eq!(
        ask(&cluster, &format!("DEL {key} {set}")),
        Value::Integer(2)
    );
    assert_contains(ask(&cluster, &format!("DEL {key}")), over);
}

#[test]
fn a_set_grows_beyond_1_mib_up_to_a_limit_that_its_refusal_names() {
    let settings = "[limits]\npeer_frame_bytes = 4500000\nmax_value_bytes = 100000\n\
        chunk_bytes = 65536\nmax_exception_bytes = 65536\n";
    let cluster = Cluster::of(3, settings).begin();
    let change = |name: &str, n: i64| ask(&cluster, &format!("{name} s {n:0>60000}"));
    let is_refused = |n: &i64| change("SADD", *n) != Value::Integer(1);
    let fitting = (0..100).find(is_refused).expect("there is a limit");
    assert_eq!(fitting, 23);
    assert_contains(change("SADD", fitting), "1412618");
    assert_eq!(
        cluster.ask(2, &[b"SCARD", b"s"]),
        Some(Value::Integer(fitting))
    );
    assert_eq!(change("SREM", 0), Value::Integer(1));
    assert_eq!(change("SADD", fitting), Value::Integer(1));
}
