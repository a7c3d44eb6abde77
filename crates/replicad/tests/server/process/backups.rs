//! What operators do with the stores of nodes that do not run.

use crate::common::{Process, complaint, run, until};
use crate::process::dumps::on;
use crate::process::nodes::Cluster;
use crate::process::{temporary, utf8};
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Output;

pub(crate) fn done(output: Output) -> Vec<u8> {
    assert!(output.status.success(), "{}", complaint(&output));
    output.stdout
}

fn refused(output: &Output, why: &str) {
    assert!(!output.status.success());
    assert!(complaint(output).contains(why), "{}", complaint(output));
}

/// The first node has missed all writes, and the last has no snapshot: of some keys one copy is left.
#[test]
fn nodes_that_own_a_part_of_the_keys_are_restored_from_their_own_snapshots_only() {
    let mut cluster = Cluster::of(4, "[store]\nreplication_factor = 3\n").begin();
    let directory = tempfile::tempdir().expect("a directory");
    let file = |name: &str| utf8(&directory.path().join(name)).to_owned();
    let keys = file("keys.txt");
    let snapshots = ["1", "2", "3"].map(file);
    let lines: String = (0..200).map(|n| format!("k{n}\n")).collect();
    fs::write(&keys, lines).expect("written");
    done(on(&cluster, 0, &["snapshot", &snapshots[0]]));
    cluster.stop(0);
    done(on(&cluster, 1, &["load", &keys]));
    let held = done(on(&cluster, 1, &["dump"]));
    for i in [1, 2] {
        done(on(&cluster, i, &["snapshot", &snapshots[i]]));
    }
    (1..4).for_each(|i| cluster.kill(i));
    (0..4).for_each(|i| fs::remove_dir_all(cluster.data(i)).expect("removed"));

    let restore = |of: usize, i: usize| {
        let data = cluster.data(i);
        let node = (i + 1).to_string();
        run(&[
            "restore",
            &snapshots[of],
            "--data-dir",
            utf8(&data),
            "--node",
            &node,
        ])
    };
    refused(&restore(1, 3), "only the keys of node 2");
    refused(&restore(1, 4), "has nodes 1 to 4");
    (0..3).for_each(|i| drop(done(restore(i, i))));
    let config = cluster.config(0);
    let otherwise = [
        "start",
        "--config",
        utf8(&config),
        "--set",
        "store.partitions=8",
    ];
    refused(&run(&otherwise), "store.partitions is 8 here");

    (0..4).for_each(|i| cluster.start(i));
    until(|| {
        String::from_utf8_lossy(&on(&cluster, 0, &["status"]).stdout)
            .matches("is recovering")
            .count()
            == 4
    });
    // Also at one that is up by then.
    for i in [2, 1, 0, 3, 3] {
        done(on(
            &cluster,
            i,
            &["node", "recover", &(i + 1).to_string(), "--accept-loss"],
        ));
    }
    done(on(&cluster, 0, &["verify", "--timeout-seconds", "60"]));
    assert!(done(on(&cluster, 3, &["dump"])) == held);
}

#[test]
fn only_the_store_of_a_stopped_node_is_compacted() {
    let mut cluster = Cluster::begun();
    let config = cluster.config(0);
    let compact = || run(&["compact", "--config", utf8(&config)]);
    refused(&compact(), "in use by another process");
    cluster.stop(0);
    done(compact());
    cluster.start(0);
    cluster.until_up();
}

/// Asserts that only the owner can access `path` and everything in it.
fn assert_private(path: &Path) {
    let mode = fs::metadata(path).expect("it exists").permissions().mode() & 0o777;
    let expected = if path.is_dir() { 0o700 } else { 0o600 };
    assert_eq!(mode, expected, "{} has mode {mode:o}", path.display());
    for entry in fs::read_dir(path).into_iter().flatten() {
        assert_private(&entry.expect("an entry").path());
    }
}

#[test]
fn data_directories_and_snapshots_are_accessible_only_to_their_owner() {
    let directory = temporary();
    let [data, snapshot, restored] =
        ["a/data", "a/data/snapshots/b", "c"].map(|name| directory.path().join(name));
    let process = Process::start(&data);
    let port = process.port.to_string();
    process.ask(1, &[b"SET", b"k", b"v"]);
    done(run(&["snapshot", utf8(&snapshot), "--port", &port]));
    done(run(&["node", "fail", "3", "--port", &port]));
    process.stop();
    done(run(&[
        "restore",
        utf8(&snapshot),
        "--data-dir",
        utf8(&restored),
    ]));
    for name in ["a", "c"] {
        assert_private(&directory.path().join(name));
    }
}

#[test]
fn client_cannot_place_a_snapshot_outside_the_default_directory() {
    let directory = temporary();
    let [data, outside] = ["data", "outside"].map(|name| directory.path().join(name));
    let process = Process::start(&data);
    let port = process.port.to_string();
    let refused = run(&["snapshot", utf8(&outside), "--port", &port]);
    assert!(!refused.status.success() && !outside.exists());
    done(run(&["snapshot", "monday", "--port", &port]));
    assert!(data.join("snapshots/monday/snapshot.json").exists());
    process.stop();
    Process::start(&data).stop();
}
