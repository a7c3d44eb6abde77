//! Refusals, cancellation, dead nodes and address changes through `replicad layout`.

use super::cluster::{Cluster, WAIT};
use super::{CRAWL, SMALL_CHUNKS};
use crate::common::{Running, complaint, until};
use crate::process::text;
use std::io::Read;
use std::process::Stdio;

const KEYS: usize = 40;

fn value(key: usize) -> String {
    format!("{key:04000}")
}

/// Starts three nodes that each store all keys.
fn three_nodes() -> Cluster {
    let mut cluster = Cluster::of_one(4, &[SMALL_CHUNKS]);
    for key in 0..KEYS {
        let set = cluster.ask(1, &format!("SET key{key} {}", value(key)));
        assert_eq!(set, Some(text("OK")));
    }
    cluster.join(&[2, 3], 1);
    cluster.change(1, "--add 2 --add 3 --replication-factor 3");
    cluster
}

fn check_keys(cluster: &Cluster, node: u32) {
    for key in 0..KEYS {
        let found = cluster.ask(node, &format!("GET key{key}"));
        assert!(found == Some(text(&value(key))), "key{key}: {found:.99?}");
    }
}

/// Checks that a command fails with `reason`, and leaves the layout as it was.
fn refuses(cluster: &Cluster, line: &str, reason: &str) {
    let before = cluster.json(1, "layout show");
    let output = cluster.run_at(1, line);
    let error = complaint(&output);
    assert_eq!(output.status.code(), Some(1), "{line}: {error}");
    assert!(error.contains(reason), "{line}: {error}");
    assert!(output.stdout.is_empty(), "{line} printed a result");
    let after = cluster.json(1, "layout show");
    assert_eq!(after["nodes"], before["nodes"], "{line}");
    if before["is_changing"] == false {
        assert_eq!(after, before, "{line}");
    }
}

#[test]
fn impossible_unsafe_and_stale_plans_are_refused_and_change_nothing() {
    let cluster = three_nodes();
    for (change, reason) in [
        ("--remove 9", "node 9 is not a member"),
        ("--remove 3", "replication factor"),
        ("--replication-factor 4", "replication factor"),
        ("--write-quorum 4", "write_quorum is 4"),
        ("--add 2", "node 2"),
        ("--add 4", "the address of node 4 is unknown"),
        ("--dead 3 --replication-factor 2", "node 3 is up"),
    ] {
        let line = format!("layout plan {change} --out refused.json");
        refuses(&cluster, &line, reason);
        assert!(!cluster.path("refused.json").exists());
    }
    refuses(&cluster, "layout dead 2", "node 2 is up");
    refuses(&cluster, "layout cancel", "cancel");
    refuses(&cluster, "layout apply absent.json", "cannot read the plan");

    cluster.ok(1, "layout plan --zone 1=old --out stale.json");
    cluster.change(2, "--zone 1=a --zone 2=b --zone 3=c");
    refuses(&cluster, "layout apply stale.json", "plan again");
    assert_eq!(cluster.json(3, "layout show")["nodes"][0]["zone"], "a");

    let other = Cluster::of_one(4, &[]);
    other.ok(1, "layout plan --zone 1=other --out plan.json");
    std::fs::copy(other.path("plan.json"), cluster.path("other.json")).expect("copied");
    refuses(&cluster, "layout apply other.json", "made for cluster");
}

#[test]
fn change_that_waits_for_an_absent_node_names_it_and_can_be_cancelled() {
    let cluster = three_nodes();
    let before = cluster.json(1, "layout show");
    let add = format!("--add 4={}", cluster.peer_address(4));
    cluster.ok(1, &format!("layout plan {add} --out add.json"));
    let mut apply = cluster.command_at(2, &format!("layout apply add.json {WAIT}"));
    let mut apply = Running::start(apply.stdout(Stdio::null()).stderr(Stdio::piped()));
    until(|| {
        cluster
            .ok(1, "layout status")
            .contains("waiting for node 4 (silent")
    });

    refuses(&cluster, "layout plan --weight 1=50", "running");
    let line = "layout status --wait --timeout-seconds 0";
    refuses(&cluster, line, "not complete after 0 s");
    cluster.ok(3, &format!("layout cancel {WAIT}"));

    let mut error = String::new();
    let errors = apply.child.stderr.as_mut().expect("a pipe");
    errors.read_to_string(&mut error).expect("UTF-8");
    assert_eq!(apply.child.wait().expect("an exit status").code(), Some(1));
    assert!(error.contains("the change was cancelled"), "{error}");
    let after = cluster.json(3, "layout show");
    assert_eq!(after["partitions"], before["partitions"]);

    // The node stays a member without partitions until it is declared dead.
    cluster.ok(3, &format!("layout dead 4 {WAIT}"));
    assert_eq!(cluster.members(3), [1, 2, 3]);
    check_keys(&cluster, 3);
}

#[test]
fn node_that_dies_while_it_is_replaced_is_declared_dead_and_the_change_completes() {
    let mut cluster = three_nodes();
    cluster.join(&[4], 1);
    cluster.apply(1, &format!("--replace 3=4 {CRAWL}"), "");
    cluster.wipe(3);
    assert_ne!(cluster.json(1, "layout status")["copying"], 0);
    cluster.apply(1, "--copy-rate 1MiB", "");
    until(|| {
        cluster
            .ok(1, "layout status")
            .contains("replicad layout dead 3")
    });

    let output = cluster.ok(2, &format!("layout dead 3 {WAIT}"));
    assert!(output.contains("node 3 was removed"), "{output}");
    cluster.until_agreed(&[1, 2, 4]);
    assert_eq!(cluster.members(4), [1, 2, 4]);
    assert_eq!(cluster.keys(4).len(), KEYS);
    refuses(
        &cluster,
        &format!("layout plan --add 3={}", cluster.peer_address(3)),
        "node 3",
    );
    cluster.kill_running(1);
    check_keys(&cluster, 4);
}

#[test]
fn node_moves_to_another_address_while_the_others_keep_running() {
    let mut cluster = three_nodes();
    cluster.kill_running(3);
    cluster.relocate(3);
    let address = cluster.peer_address(3);
    cluster.apply(1, &format!("--address 3={address}"), WAIT);
    cluster.start(3);
    cluster.until_serving(3);
    cluster.until_agreed(&[1, 2, 3]);
    assert!(cluster.ok(3, "layout show").contains(&address));
    cluster.kill_running(1);
    until(|| cluster.ask(2, "SET moved yes") == Some(text("OK")));
    check_keys(&cluster, 3);
}

#[test]
fn wiped_founder_that_bootstraps_again_stops_serving_and_the_nodes_with_data_start() {
    let mut cluster = three_nodes();
    cluster.kill_running(2);
    cluster.kill_running(3);
    cluster.wipe(1);
    cluster.start(1);
    cluster.until_serving(1);
    cluster.start(2);
    cluster.until_failed(1);
    cluster.kill_running(2);
    cluster.start(1);
    cluster.until_failed(1);

    std::fs::rename(cluster.data(1), cluster.path("aside")).expect("it is moved");
    cluster.start(2);
    cluster.start(3);
    cluster.until_serving(2);
    cluster.join(&[1], 2);
    check_keys(&cluster, 1);
}

#[test]
fn node_with_data_refuses_to_join_through_a_member_of_an_unrelated_cluster() {
    let mut cluster = Cluster::of_one(4, &[]);
    let other = Cluster::of_one(4, &[]);
    cluster.join(&[2], 1);
    cluster.kill_running(2);
    cluster.start_with_flags(2, &["--join", &other.peer_address(1)]);
    cluster.until_failed(2);
}
