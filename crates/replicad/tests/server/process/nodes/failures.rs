//! Nodes that are down or have failed, as an operator and a supervisor see them.

use super::limits::{assert_contains, http_get};
use super::{Cluster, append, until};
use crate::common::{free_ports, run};

#[test]
fn status_and_page_count_the_partitions_without_a_quorum() {
    let cluster = Cluster::of(4, "[store]\nreplication_factor = 3\npartitions = 16\n");
    let (port, metrics) = (cluster.clients[0].to_string(), free_ports());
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
