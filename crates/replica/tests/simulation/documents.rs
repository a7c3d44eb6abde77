//! Documents in a cluster: directed scenarios, and random runs with devices.

mod server;

use crdt::document::cluster::SyncError;
use crdt::document::cluster::internal::{Operation, Request, ToDevice, object_id};
use crdt::{Document, Text};
use rand::RngExt as _;
use replica::policies::chunks::Chunks;
use replica::sim::{Campaign, Edit, Feature, Probes, Schedule, Shipped, SimConfig, Step, System};
use replica::{Config, NodeId};

use server::{Cluster, MAX_BYTES, NAME, Server};

use crate::{is_full, sample};

/// Anti-entropy is so rare that it repairs nothing before a test waits for it.
const SYNC_INTERVAL_MS: u64 = 60_000;

/// Returns three nodes that store a text of this size.
fn cluster_with(bytes: usize) -> Cluster {
    let mut config = Config::new(NodeId(1), 3);
    config.sync_interval_ms = SYNC_INTERVAL_MS;
    let mut cluster = Cluster::shipped(SimConfig::new(config, 1));
    let text = noise(&mut cluster, bytes);
    let mut server = Server::open(&mut cluster, 2);
    server.append(&text).assert_stores(&mut cluster);
    cluster.run_for(100);
    cluster
}

fn noise(cluster: &mut Cluster, bytes: usize) -> String {
    let rng = cluster.rng();
    (0..bytes).map(|_| rng.random_range('!'..='~')).collect()
}

/// Returns the copy of a device that has typed `text`. All such copies use the same dots.
fn typed(text: &str) -> Document<Text> {
    let mut copy = Document::<Text>::new_with_random(object_id(NAME), 7);
    copy.change(|edit| edit.push_str(text));
    copy
}

fn settle(cluster: &mut Cluster) {
    assert!(cluster.settle(20 * SYNC_INTERVAL_MS));
}

fn chunk_counts(cluster: &Cluster) -> Vec<usize> {
    let held = cluster.held(&NAME.into());
    held.iter().map(|(_, (chunks, _))| chunks.len()).collect()
}

/// Isolates node 1, and leaves a chunk with `copy` on it.
fn append_to_node_1_only(cluster: &mut Cluster, copy: &Document<Text>) {
    let mut server = Server::open(cluster, 1);
    cluster
        .network
        .partition(&[NodeId(1)], &[NodeId(2), NodeId(3)]);
    server.upload(copy).assert_fails(cluster);
    assert_eq!(chunk_counts(cluster), [2, 1, 1]);
}

fn wipe_node_1(cluster: &mut Cluster) {
    cluster.fail(NodeId(1));
    cluster.network.heal();
    cluster.recover(NodeId(1));
    settle(cluster);
}

#[test]
fn retry_of_a_timed_out_append_survives_the_loss_of_its_coordinator() {
    let cluster = &mut cluster_with(4_000);
    let copy = typed("buy milk");
    append_to_node_1_only(cluster, &copy);
    cluster.network.heal();
    let mut retry = Server::open(cluster, 1);
    retry.upload(&copy).assert_stores(cluster);
    assert!(retry.writes[0].changes.is_none(), "the retry has news");
    wipe_node_1(cluster);
    assert!(Server::open(cluster, 2).text().contains("buy milk"));
}

/// The cache outlives node 1, as the cache of a node that forwards its requests does.
#[test]
fn cache_with_a_lost_chunk_fails_until_the_device_resends() {
    // After the longer wait, the replicas have closed the replica ID of the lost chunk.
    for (wait_ms, fetches) in [
        (0, false),
        (20 * SYNC_INTERVAL_MS, false),
        (20 * SYNC_INTERVAL_MS, true),
    ] {
        let cluster = &mut cluster_with(4_000);
        let copy = typed("buy milk");
        let mut stale = Server::open(cluster, 1);
        append_to_node_1_only(cluster, &copy);
        stale.cache.handle_key_changed();
        stale.finish(cluster);
        assert!(stale.text().contains("buy milk"));
        wipe_node_1(cluster);
        cluster.run_for(wait_ms);

        stale.node = NodeId(2);
        if fetches {
            stale.cache.handle_key_changed();
            stale.start(cluster);
        }
        stale.upload(&copy).assert_fails(cluster);
        let mut fresh = Server::open(cluster, 2);
        assert!(!fresh.text().contains("buy milk"));
        fresh.upload(&copy).assert_stores(cluster);
        assert!(Server::open(cluster, 3).text().contains("buy milk"));
    }
}

/// Appends so many chunks through node 3 that every other cache is asked to compact.
fn fragment(cluster: &mut Cluster) -> Server {
    let mut third = Server::open(cluster, 3);
    third.compacts = false;
    third.edit(|text| text.remove(10..20).unwrap()).unwrap();
    for _ in 0..100 {
        third.append("x").assert_stores(cluster);
    }
    third
}

#[test]
fn caches_of_one_coordinator_compact_once_and_only_when_they_write() {
    let cluster = &mut cluster_with(4_000);
    let text = fragment(cluster).text();
    let mut servers = [3; 3].map(|node| Server::open(cluster, node));
    for server in &mut servers {
        server.finish(cluster);
        assert_eq!(server.writes, []);
    }
    for server in &mut servers {
        server.touch().assert_stores(cluster);
        assert_eq!(server.compactions(), 1);
    }
    settle(cluster);
    assert!(chunk_counts(cluster).iter().all(|count| *count <= 2));
    assert_eq!(Server::open(cluster, 1).text(), text);
}

#[test]
fn chunk_of_another_type_is_not_added() {
    let cluster = &mut cluster_with(4_000);
    let append = Operation {
        changes: Some("\0type and delta".into()),
        ..Operation::default()
    };
    let request = Chunks::request(NAME.into(), Request::Write, append);
    let ticket = cluster.ask(NodeId(1), request);
    cluster.wait(ticket).unwrap();
    assert_eq!(chunk_counts(cluster), [1, 1, 1]);
}

#[test]
fn two_compactions_during_appends_lose_nothing() {
    let cluster = &mut cluster_with(4_000);
    let mut third = fragment(cluster);
    let mut compactors = [1, 2].map(|node| Server::open(cluster, node));
    third.append("after their reads").assert_stores(cluster);
    cluster.run_for(100);
    compactors
        .iter_mut()
        .for_each(|it| it.touch().start(cluster));
    third.append("during their writes").assert_stores(cluster);
    for server in &mut compactors {
        server.finish(cluster);
        assert_eq!(server.compactions(), 1);
    }
    settle(cluster);
    assert!(chunk_counts(cluster).iter().all(|count| *count <= 5));
    assert_eq!(Server::open(cluster, 1).text(), third.text());
}

#[test]
fn deletion_wins_over_an_append_and_chunks_beside_the_marker_are_removed() {
    let cluster = &mut cluster_with(4_000);
    let copy = typed("buy milk");
    let mut unaware = Server::open(cluster, 3);
    append_to_node_1_only(cluster, &copy);
    let deletion = Operation {
        deletes: true,
        ..Operation::default()
    };
    let ticket = cluster.ask(
        NodeId(2),
        Chunks::request(NAME.into(), Request::Write, deletion),
    );
    cluster.wait(ticket).unwrap();
    settle(cluster);
    assert_eq!(chunk_counts(cluster), [1, 1, 1]);

    let deleted = Some(ToDevice::Closed(SyncError::Deleted));
    assert_eq!(Server::open(cluster, 1).finish(cluster), deleted);
    settle(cluster);
    assert_eq!(chunk_counts(cluster), [0, 0, 0]);

    wipe_node_1(cluster);
    cluster.run_for(100 * SYNC_INTERVAL_MS);
    assert_eq!(unaware.upload(&copy).finish(cluster), deleted);
    assert_eq!(Server::open(cluster, 1).finish(cluster), deleted);
    assert_eq!(chunk_counts(cluster), [0, 0, 0]);
}

#[test]
fn document_that_two_nodes_took_past_its_limit_opens_compacts_and_shrinks() {
    let cluster = &mut cluster_with(400_000);
    let mut servers = [1, 3].map(|node| Server::open(cluster, node));
    for server in &mut servers {
        server.append(&noise(cluster, 400_000)).start(cluster);
    }
    servers.iter_mut().for_each(|it| it.assert_stores(cluster));

    let mut server = Server::open(cluster, 1);
    assert_eq!(server.text().len(), 1_200_000);
    let refused = server.edit(|text| text.push_str("more"));
    assert!(matches!(refused, Err(SyncError::TooLarge { .. })));
    for range in [5..6, 0..599_999] {
        server.edit(|text| text.remove(range).unwrap()).unwrap();
        server.assert_stores(cluster);
    }
    let writes = servers.iter().chain([&server]).flat_map(|it| &it.writes);
    let largest = writes
        .flat_map(|it| &it.compaction)
        .map(|it| it.1.len())
        .max();
    assert!(largest > Some(MAX_BYTES), "no node compacted");
    server.append("more").assert_stores(cluster);
    assert_eq!(Server::open(cluster, 2).text().len(), 600_004);
}

#[test]
fn dot_with_two_values_is_reported_and_a_repeated_dot_is_not() {
    for (second, conflicts) in [("milk", 0), ("eggs", 1)] {
        let cluster = &mut cluster_with(4_000);
        let [mut one, mut other] = [1, 2].map(|node| Server::open(cluster, node));
        one.upload(&typed("milk")).assert_stores(cluster);
        cluster.run_for(100);
        other.upload(&typed(second)).assert_stores(cluster);
        let mut later = Server::open(cluster, 3);
        later.finish(cluster);
        assert_eq!(
            [other.conflicts.len(), later.conflicts.len()],
            [conflicts; 2]
        );
    }
}

#[test]
fn keystroke_into_500_kb_sends_at_most_twice_the_bytes_of_one_into_1_kb() {
    const KEYSTROKES: u64 = 100;
    let [small, large] = [1_000, 500_000].map(|size| {
        let cluster = &mut cluster_with(size);
        let mut server = Server::open(cluster, 1);
        cluster.run_for(100);
        let before = cluster.bytes();
        for _ in 0..KEYSTROKES {
            server.append("x").assert_stores(cluster);
        }
        settle(cluster);
        assert!(server.compactions() >= 2);
        (cluster.bytes() - before) / KEYSTROKES
    });
    assert!(large <= 2 * small, "{large} bytes against {small}");
}

/// The founder starts from the initial layout, in which it is the only replica.
#[test]
fn wiped_and_isolated_founder_serves_no_empty_document() {
    for patience_ms in [1_000, u64::MAX] {
        let node = NodeId(1);
        let name = 1;
        let mut config = Config::new(node, 4).with_owners(1);
        config.partitions = 4;
        config.restart_patience_ms = patience_ms;
        config.durable = true;
        let mut schedule = Schedule::new(System::Siblings, 0, config);
        schedule.feature = Some(Feature::Documents);
        schedule.layouts = true;
        schedule.shipped = true;
        let edits = vec![Edit::ReplicationFactor(3)];
        let key = "a".into();
        let one = vec![node];
        let other = (2..=4).map(NodeId).collect();
        // No device edits during this wait.
        let wait = Step::AwaitLayout { ms: 3_000 };
        let mut steps = vec![
            Step::Run { ms: 300 },
            Step::Plan { node, edits, name },
            Step::Apply { node, name },
        ];
        steps.extend(vec![wait.clone(); 16]);
        steps.extend([
            Step::Part { one, other },
            Step::Fail(node),
            Step::Recover(node),
            // A restart must not end the wait.
            Step::Fail(node),
            Step::Restart(node),
            wait,
            Step::Read { node, key },
            Step::Run { ms: 100 },
        ]);
        schedule.steps = (0..).step_by(1_000).zip(steps).collect();
        let report = schedule.run();
        assert!(report.violations.is_empty(), "{report}");
    }
}

#[test]
fn random_runs_store_edits_through_fail_overs_and_compactions() {
    let mut shipped = Shipped::new(Campaign::default());
    let mut probes = Probes::default();
    shipped.feature = Some(Feature::Documents);
    for (report, _) in sample(5..6, 5..9).map(|seed| shipped.record_seed(seed)) {
        assert!(report.violations.is_empty(), "{report}");
        probes.note(&report);
    }
    if !is_full() {
        return;
    }
    let counts = std::collections::BTreeMap::from_iter(probes.all());
    for (path, least) in [
        ("stored edits of devices", 100),
        ("devices gone once stored", 5),
        ("fail-overs of devices", 5),
        ("failed caches", 5),
        ("compactions", 2),
    ] {
        assert!(counts[path] >= least, "{path}: {}", counts[path]);
    }
}
