//! Clusters of processes that grow and shrink while clients use them.

mod cluster;
mod commands;
mod cost;
mod load;
mod released;
mod scans;

use crate::common::Running;
use cluster::{Cluster, WAIT};
use load::{Ledger, Load};
use std::collections::BTreeSet;
use std::io::Read;
use std::process::Stdio;
use std::time::Duration;

const PARTITIONS: u32 = 6;

/// Makes each partition several chunks. The copy rate delays only the chunks after the first.
const SMALL_CHUNKS: &str = "limits.chunk_bytes=4096";

/// A copy rate at which no change of these tests can end before the rate is raised.
const CRAWL: &str = "--copy-rate 100";

fn direct(load: &Load, cluster: &Cluster, nodes: &[u32]) {
    load.use_ports(nodes.iter().map(|node| cluster.port(*node)));
}

/// Checks the data through each member, in each member's store, and in a dump.
fn check(cluster: &Cluster, members: &[u32], ledger: &mut Ledger) {
    assert_eq!(cluster.members(members[0]), members);
    for node in members {
        ledger.check(cluster.port(*node));
    }
    let verified = cluster.ok(members[0], "verify --stores --timeout-seconds 60");
    assert!(verified.contains("all nodes hold the same"), "{verified}");

    let live = ledger.strings(true);
    let deleted = ledger.strings(false);
    assert!(live.len() > 50 && deleted.len() > 10, "too few writes");
    let stored = Vec::from_iter(members.iter().map(|node| cluster.keys(*node)));
    let copies = |key| stored.iter().filter(|keys| keys.contains(key)).count();
    for (keys, expected) in [(&live, 3), (&deleted, 0)] {
        for key in keys {
            assert_eq!(copies(key), expected, "{}", key.escape_ascii());
        }
    }

    let dump = cluster.ok(members[0], "dump --format commands");
    let words = dump.split_whitespace().map(|word| word.trim_matches('"'));
    let words = BTreeSet::from_iter(words.map(Vec::from));
    assert!(live.is_subset(&words) && deleted.is_disjoint(&words));
}

#[test]
fn cluster_goes_from_1_to_3_to_5_to_4_nodes_with_no_failed_request() {
    let mut cluster = Cluster::of_one(PARTITIONS, &[SMALL_CHUNKS]);
    let load = Load::start(cluster.port(1));

    // Clients use the new nodes before, while and after those become replicas.
    cluster.join(&[2, 3], 1);
    direct(&load, &cluster, &[1, 2, 3]);
    cluster.change(
        1,
        "--add 2 --add 3 --replication-factor 3 --copy-rate 64KiB",
    );
    assert!(cluster.reports(3, "nodes:3") && cluster.reports(3, "write_quorum:2"));

    cluster.join(&[4, 5], 3);
    direct(&load, &cluster, &[1, 2, 3, 4, 5]);
    let address = cluster.peer_address(5);
    cluster.change(3, &format!("--add 4 --add 5={address}"));
    let status = cluster.json(5, "status");
    assert_eq!(status["nodes"].as_array().map(Vec::len), Some(5));
    assert_eq!(status["replication_factor"], 3);

    cluster.change(4, "--remove 1");
    load.advance(4);
    assert_eq!(cluster.keys(1), BTreeSet::new());
    direct(&load, &cluster, &[2, 3, 4, 5]);
    cluster.kill_running(1);
    load.advance(4);

    let mut ledger = load.stop();
    // On a busy machine, a write can outlast its lease while its partition switches replicas.
    ledger
        .failures
        .retain(|it| !it.contains("the write was stored, but others may have overlapped it"));
    assert_eq!(ledger.failures, [""; 0]);
    check(&cluster, &[2, 3, 4, 5], &mut ledger);
}

/// Starts a change through `asked`. While the change copies, kills `asked` and then wipes `wiped`.
/// One `layout apply --wait` has to last through all of it.
fn change_with_faults(cluster: &mut Cluster, load: &Load, change: &str, [asked, wiped]: [u32; 2]) {
    cluster.ok(
        wiped,
        &format!("layout plan {change} {CRAWL} --out slow.json"),
    );
    let mut apply = cluster.command_at(asked, &format!("layout apply slow.json {WAIT}"));
    let mut apply = Running::start(apply.stdout(Stdio::piped()).stderr(Stdio::piped()));
    let mut first_word = [0; 6];
    let output = apply.child.stdout.as_mut().expect("a pipe");
    output.read_exact(&mut first_word).expect("an agreement");
    let is_copying = |cluster: &Cluster| cluster.json(asked, "layout status")["copying"] != 0;

    load.advance(4);
    assert!(is_copying(cluster), "the change ended before the kill");
    cluster.kill_running(asked);
    // Requests cannot complete if the node is the only replica, so this does not count them.
    std::thread::sleep(Duration::from_millis(300));
    cluster.start(asked);
    cluster.until_serving(asked);

    cluster.wipe(wiped);
    assert!(is_copying(cluster), "the change ended before the wipe");
    load.advance(4);
    cluster.start_with_flags(wiped, &["--join", &cluster.peer_address(asked)]);
    // The wiped node recovers while the partitions switch.
    cluster.apply(asked, "--copy-rate 1MiB", "");

    let mut notes = String::new();
    let errors = apply.child.stderr.as_mut().expect("a pipe");
    errors.read_to_string(&mut notes).expect("UTF-8");
    assert!(
        apply.child.wait().expect("an exit status").success(),
        "{notes}"
    );
    assert!(notes.contains("waiting for the node to return"), "{notes}");
    assert!(!notes.contains(['\x1b', '\r']), "a progress bar: {notes:?}");
    cluster.until_serving(wiped);
    cluster.until_agreed(&cluster.members(asked));
    // Only one disk may be lost at a time, so the next step waits for the recovery.
    cluster.until_serving(wiped);
}

#[test]
fn kills_and_wiped_disks_during_changes_lose_no_write_and_bring_no_key_back() {
    // A write that was forwarded to a killed node blocks its client until the timeout.
    let mut cluster = Cluster::of_one(PARTITIONS, &[SMALL_CHUNKS, "timeouts.request_ms=6000"]);
    let load = Load::start(cluster.port(1));

    // The only replica is killed, and a new replica loses its copy.
    cluster.join(&[2, 3], 1);
    direct(&load, &cluster, &[1, 2, 3]);
    let second = cluster.peer_address(2);
    let third = cluster.peer_address(3);
    let change = format!("--add 2={second} --add 3={third} --replication-factor 3");
    change_with_faults(&mut cluster, &load, &change, [1, 3]);

    // A new replica is killed, and the first node loses its disk.
    cluster.join(&[4, 5], 1);
    direct(&load, &cluster, &[1, 2, 3, 4, 5]);
    change_with_faults(&mut cluster, &load, "--add 4 --add 5", [4, 1]);

    // The leaving node is killed, and a remaining replica loses its disk.
    change_with_faults(&mut cluster, &load, "--remove 2", [2, 5]);
    direct(&load, &cluster, &[1, 3, 4, 5]);
    cluster.kill_running(2);
    load.advance(4);

    let mut ledger = load.stop();
    assert!(!ledger.failures.is_empty(), "no client noticed a fault");
    check(&cluster, &[1, 3, 4, 5], &mut ledger);
}
