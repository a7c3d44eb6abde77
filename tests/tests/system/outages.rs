//! In-process nodes that go down together, with and without their data.

use replica::layout::Change;
use replica::stores::siblings;
use replica::{CausalStore, MajorityStore, NodeId, TimestampedStore};
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(60);

/// B5, B10.
#[test]
fn two_of_five_timestamped_nodes_stop_and_return_with_their_data() {
    let store = TimestampedStore::new(5, None).expect("a valid store");
    let cluster = store.cluster();
    let put_all = |prefix| (0..50).all(|n| store.node(1).put(&format!("{prefix}{n}"), prefix, 1));
    assert!(put_all("old"));
    let stopped = [4, 5].map(NodeId);
    stopped.into_iter().for_each(|node| cluster.stop(node));
    assert!(store.node(4).get("old0").is_err());
    assert!(put_all("new"));

    for node in stopped {
        cluster.recover(node).expect("it needs no source");
    }
    cluster.wait_until_settled(PATIENCE).expect("it settles");
    for prefix in ["old", "new"] {
        let keys = cluster
            .nodes()
            .map(|node| node.local_keys(prefix).expect("up").len());
        assert_eq!(keys.sum::<usize>(), 3 * 50);
    }
}

/// C4.
#[test]
fn write_that_only_stopped_causal_replicas_have_survives() {
    let store = CausalStore::new(5, 3).expect("a valid store");
    let cluster = store.cluster();
    let placement = cluster.placement();
    let replicas = placement.owners(placement.partition_of(b"k"));
    cluster.partition(&replicas[..2], &replicas[2..]);
    let mut session = store.session();
    session
        .put(&cluster.node(replicas[0]), "k", "v")
        .expect("written");
    replicas[..2].iter().for_each(|node| cluster.stop(*node));
    cluster.heal();
    let third = cluster.node(replicas[2]);
    assert_eq!(third.read_local(b"k"), Ok(None));

    for node in &replicas[..2] {
        cluster.recover(*node).expect("it needs no source");
    }
    assert_eq!(session.get(&third, "k").expect("read"), Some("v".into()));
}

#[test]
fn refused_recovery_names_the_calls_that_work() {
    let store = TimestampedStore::new(5, None).expect("a valid store");
    let cluster = store.cluster();
    let failed = [4, 5].map(NodeId);
    // A failure also erases a stopped node, and a stop does not undo a failure.
    cluster.stop(failed[0]);
    failed.into_iter().for_each(|node| cluster.fail(node));
    cluster.stop(failed[1]);

    for node in failed {
        let error = cluster
            .recover(node)
            .expect_err("too few sources")
            .to_string();
        assert!(
            error.contains("`Cluster::recover_accepting_loss`"),
            "{error}"
        );
        assert!(
            error.contains("`Cluster::stop`") && !error.contains("again later"),
            "{error}"
        );
    }
    for node in failed {
        cluster.recover_accepting_loss(node).expect("it has failed");
    }
    cluster.wait_until_settled(PATIENCE).expect("it settles");
}

#[test]
fn stopped_node_follows_the_layout_change_that_it_missed() {
    let store = MajorityStore::new(3).expect("a valid store");
    let cluster = store.cluster();
    store.node(1).insert("k", "old").expect("written");
    cluster.stop(NodeId(3));
    let plan = cluster
        .plan(&Change::new().replace(1, 4))
        .expect("a valid change");
    cluster.apply(&plan).expect("a current plan");
    cluster.wait_until_settled(PATIENCE).expect("it settles");
    store.node(4).insert("k", "new").expect("written");

    store.recover(3).expect("it has stopped");
    cluster.wait_until_settled(PATIENCE).expect("it settles");
    assert_eq!(
        cluster.node(NodeId(3)).read_local(b"k"),
        Ok(Some("new".into()))
    );
}

/// D5.
#[test]
fn sibling_nodes_exchange_their_last_versions_after_a_long_disconnection() {
    let nodes = siblings::connected(3).expect("a valid count");
    nodes[2].disconnect();
    for number in 0..5_000 {
        for node in &nodes[1..] {
            node.put(format!("k{}", number % 500), format!("{number}").into())
                .expect("written");
        }
    }
    nodes[2].reconnect();
    for key in 0..500 {
        let last = format!("{}", 4_500 + key).into_bytes();
        for node in &nodes {
            let versions = node.get(&format!("k{key}"));
            assert!(versions.iter().map(|(value, _)| value).eq([&last, &last]));
        }
    }
}
