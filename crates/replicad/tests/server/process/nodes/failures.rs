//! Nodes that are down or have failed, as an operator and a supervisor see them.

use super::limits::{assert_contains, http_get};
use super::{Cluster, append, until};
use crate::common::{free_ports, run};
use replicad::client::Value;

#[test]
fn status_and_page_count_the_partitions_without_a_quorum() {
    let cluster = Cluster::of(4, "[store]\nreplication_factor = 3\npartitions = 16\n");
    let port = cluster.port(0).to_string();
    let metrics = free_ports();
    append(
        &cluster.config(0),
        &format!("[metrics]\nlisten = \"127.0.0.1:{metrics}\"\n"),
    );
    let mut cluster = cluster.begin();
    let mut config = replica::Config::new(replica::NodeId(1), 4).with_owners(3);
    config.partitions = 16;
    let placement = config.placement();
    let on_both = |id: &_| placement.owners(*id).iter().filter(|it| it.0 > 2).count() == 2;
    let shared = placement.partitions().filter(on_both).count();
    assert!((1..16).contains(&shared));
    for (killed, lacking) in [(3, 0), (2, shared)] {
        cluster.kill(killed);
        let json = run(&["status", "--json", "--port", &port]).stdout;
        let json: serde_json::Value = serde_json::from_slice(&json).expect("JSON");
        assert_eq!(json["partitions_without_quorum"], lacking);
        let field = format!("\"partitions_without_quorum\":{lacking},");
        until(|| http_get(metrics, "/overview.json").contains(&field));
    }
    let text = run(&["status", "--port", &port]).stdout;
    let expected = format!("{shared} of 16 partitions LACK A QUORUM");
    assert_contains(String::from_utf8_lossy(&text), &expected);
}

#[test]
fn node_whose_storage_fails_exits_with_status_1_if_asked_to() {
    let mut cluster = Cluster::of(1, "");
    let limited = "trap '' XFSZ; ulimit -f 8192; \
        exec \"$0\" start --bootstrap --exit-on-failure --config \"$1\"";
    cluster.start_in_shell(0, limited);
    cluster.until_up();
    until(|| cluster.ask(0, &[b"SET", b"k", &vec![7; 500_000]]).is_none());
    cluster.until_failed(0);
}

#[test]
fn sole_node_with_a_corrupt_log_record_serves_the_earlier_keys_once_loss_is_accepted() {
    let settings = "[timeouts]\nrequest_ms = 6000\nrestart_patience_ms = 1\n";
    let mut cluster = Cluster::of(1, settings).begin();
    for key in ["first", "second", "corrupt"] {
        cluster.ask(0, &[b"SET", key.as_bytes(), b"v"]);
    }
    cluster.kill(0);
    let path = cluster.data(0).join("store.log");
    let mut log = std::fs::read(&path).expect("it is read");
    let at = log.windows(7).position(|it| it == b"corrupt");
    log[at.expect("the log has the key")] ^= 1;
    std::fs::write(path, log).expect("written");
    cluster.start(0);
    until(|| format!("{:?}", cluster.ask(0, &[b"INFO"])).contains("state:recovering"));
    assert_contains(cluster.ask(0, &[b"GET", b"first"]), "LOADING");
    cluster.kill(0);
    cluster.start(0);
    until(|| format!("{:?}", cluster.ask(0, &[b"INFO"])).contains("state:recovering"));
    assert_contains(cluster.ask(0, &[b"GET", b"first"]), "LOADING");
    cluster.ask(0, &[b"REPLICAD", b"RECOVER", b"1", b"ACCEPT-LOSS"]);
    cluster.until_up();
    assert_eq!(cluster.ask(0, &[b"DBSIZE"]), Some(Value::Integer(2)));
    cluster.ask(0, &[b"SET", b"later", b"v"]);
    cluster.kill(0);
    cluster.start(0);
    cluster.until_up();
}
