//! Renders the Prometheus metrics of a node.

mod protocol;

use replica::layout::LayoutStatus;
use replica::protocol::Status;
use replica_runtime::disk::StoreMetrics;
use std::path::Path;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::time;

use super::network::Network;
use super::summary::{SpaceSummary, Summary};
use crate::backend::NodeState;
use crate::telemetry::metrics::{Figures, Labels};
use protocol::PROTOCOL;
use replica_runtime::disk::{DAMAGED_STORES, Room};
use replica_runtime::net::tcp::{LaneCounters, PeerCounters, TcpTransport as Transport};

/// How long the event loop may take to report. After that, its metrics are left out.
const PATIENCE: Duration = Duration::from_secs(2);

/// Returns all metrics of a node as OpenMetrics text.
pub(super) async fn scrape(network: &Network) -> String {
    let mut figures = Figures::new();
    let state = network.state();
    let states = [
        NodeState::Up,
        NodeState::Recovering,
        NodeState::Failed,
        NodeState::Waiting,
    ];
    figures.gauges(
        "node_state",
        "1 for the node's current state, 0 for the other states",
        states.map(|of| (label("state", &of.as_str()), u64::from(of == state))),
    );
    figures.gauge(
        "uptime_seconds",
        "Seconds since the process was started",
        network.started.elapsed().as_secs(),
    );
    figures.gauge(
        "memory_resident_bytes",
        "Resident memory of the process",
        crate::backpressure::memory::resident_bytes(),
    );
    figures.counter(
        "invalid_messages",
        "Frames from peers that could not be decoded as messages",
        network.host.invalid_messages(),
    );
    figures.counter(
        "log_lines_dropped",
        "Log lines dropped because the log buffer was full or the write failed",
        crate::telemetry::logs::dropped_lines(),
    );
    let expiries = network.expiries.borrow().clone().into_iter();
    figures.gauges(
        "certificate_expiry_seconds",
        "Expiry time of a certificate or CA certificate of this node, in Unix seconds",
        expiries.map(|(setting, end)| (label("setting", &setting), end)),
    );
    network.metrics.show(&mut figures);
    if let Ok(inbox) = network.own_inbox() {
        figures.gauge(
            "storage_stalled",
            "1 while requests time out because the disk does not respond",
            inbox.control().disk_stall().is_some().into(),
        );
        let summary = time::timeout(PATIENCE, inbox.inspect(|view| view.summary())).await;
        if let Ok(Some(summary)) = summary {
            show_summary(&mut figures, &summary);
            let status = time::timeout(PATIENCE, inbox.control().layout_status()).await;
            if let (Ok(Ok(status)), Some(layout)) = (status, network.host.layout()) {
                let is_member = layout.member(network.host.node()).is_some();
                show_layout(&mut figures, &status, is_member);
            }
        }
    }
    if let Some(transport) = network.transport.get() {
        show_transport(&mut figures, transport);
        figures.gauges(
            "peer_suspected",
            "1 if the peer is connected but unresponsive, so requests are routed to other nodes",
            network.peers().map(|peer| {
                let suspected = u64::from(network.host.is_suspected(peer));
                (label("peer", &peer.0), suspected)
            }),
        );
    }
    show_store(&mut figures, network);
    figures.encode()
}

fn label(name: &'static str, value: &impl ToString) -> Labels {
    vec![(name, value.to_string())]
}

/// Returns one labelled value for each keyspace.
fn per_space(summary: &Summary, value: impl Fn(&SpaceSummary) -> u64) -> [(Labels, u64); 2] {
    let spaces = summary.spaces.each_ref();
    spaces.map(|it| (label("space", &it.space), value(it)))
}

fn show_summary(figures: &mut Figures, summary: &Summary) {
    figures.gauge(
        "keys",
        "Keys on this node, including expired keys that are not removed yet; a key that holds both \
         a string and another type counts twice",
        summary.keys as u64,
    );
    figures.gauge(
        "removed_counters",
        "Deleted counters, sets and hashes whose metadata is stored until every replica has seen \
         the deletion",
        summary.removed_records as u64,
    );
    let total = |count: fn(&Status) -> usize| {
        per_space(summary, |space| {
            space.partitions.iter().map(count).sum::<usize>() as u64
        })
    };
    figures.gauges(
        "entries",
        "Stored keys, including tombstones",
        total(|it| it.entries),
    );
    figures.gauges(
        "tombstones",
        "Deleted keys that are still stored as tombstones",
        total(|it| it.tombstones),
    );
    figures.gauges(
        "keys_expiring",
        "Stored keys that have a deadline",
        per_space(summary, |it| it.expiring as u64),
    );
    figures.gauges(
        "log_events",
        "Write events indexed in the replication logs for incremental synchronisation",
        total(|it| it.log_events),
    );
    figures.gauges(
        "exceptions",
        "Key ranges that have causal context in addition to the context common to all keys",
        total(|it| it.exceptions),
    );
    figures.gauges(
        "requests_pending",
        "Requests in flight on this node",
        total(|it| it.pending),
    );
    figures.gauge(
        "catching_up",
        "1 while the node is fetching data that it lacks",
        summary
            .all_partitions()
            .any(|status| status.is_catching_up)
            .into(),
    );
    let lacks = summary.lacks().into_iter();
    figures.gauges(
        "lacks_events",
        "Write events that the peer has reported and this node has not received",
        lacks.map(|(peer, events)| (label("peer", &peer.0), events)),
    );
    for (name, help, of) in PROTOCOL {
        figures.counters(name, help, per_space(summary, |it| of(&it.counters)));
    }
    figures.counters(
        "protocol_forwards_sent_again",
        "Forwarded requests that were resent because no reply arrived in time",
        per_space(summary, |it| it.forwards_sent_again),
    );
}

fn show_layout(figures: &mut Figures, status: &LayoutStatus, is_member: bool) {
    figures.gauge(
        "layout_version",
        "Version of the latest layout that this node knows",
        status.version.into(),
    );
    figures.gauge(
        "layout_member",
        "1 if this node is in the layout; 0 before it is added and after it is removed",
        is_member.into(),
    );
    let stages = [
        ("settled", status.settled),
        ("copying", status.copying),
        ("switched", status.switched),
    ];
    figures.gauges(
        "layout_partitions",
        "Partitions of the cluster at each stage of a layout change",
        stages.map(|(stage, count)| (label("stage", &stage), count.into())),
    );
    figures.gauge(
        "layout_progress_percent",
        "Estimated progress of the running layout change; 100 if none is running",
        status.percent.into(),
    );
}

fn show_transport(figures: &mut Figures, transport: &Transport) {
    let all = transport.counters();
    figures.counter(
        "peer_connections_accepted",
        "Incoming connections on the peer port",
        all.accepted.load(Relaxed),
    );
    figures.counter(
        "peer_connections_crowded",
        "Incoming peer connections closed because too many handshakes were in progress",
        all.crowded.load(Relaxed),
    );
    figures.counter(
        "peer_connections_refused",
        "Incoming peer connections that were rejected during the handshake or did not \
         complete it",
        all.refused.load(Relaxed),
    );
    figures.counter(
        "peer_dropped_unknown",
        "Messages dropped because the destination is not a known peer",
        all.dropped_unknown.load(Relaxed),
    );
    figures.gauges(
        "peer_reachable",
        "1 if connections to and from the peer are both established",
        transport.peers().map(|(peer, _)| {
            let reachable = u64::from(transport.is_reachable(peer));
            (label("peer", &peer.0), reachable)
        }),
    );
    let per_peer = |value: fn(&PeerCounters) -> u64| {
        let peers = transport.peers();
        peers.map(move |(peer, counters)| (label("peer", &peer.0), value(counters)))
    };
    figures.counters(
        "peer_received_frames",
        "Frames received from the peer",
        per_peer(|it| it.frames_received.load(Relaxed)),
    );
    figures.counters(
        "peer_received_bytes",
        "Bytes of frames received from the peer",
        per_peer(|it| it.bytes_received.load(Relaxed)),
    );
    figures.counters(
        "peer_dropped_length",
        "Messages to the peer dropped because they were empty or exceeded \
         limits.peer_frame_bytes",
        per_peer(|it| it.dropped_length.load(Relaxed)),
    );
    show_lanes(figures, transport);
}

fn show_lanes(figures: &mut Figures, transport: &Transport) {
    let per_lane = |value: fn(&LaneCounters) -> u64| {
        transport.peers().flat_map(move |(peer, counters)| {
            let of = move |lane: &str| vec![("peer", peer.0.to_string()), ("lane", lane.into())];
            [
                (of("small"), value(&counters.small)),
                (of("large"), value(&counters.large)),
            ]
        })
    };
    figures.counters(
        "peer_sent_frames",
        "Frames for the peer passed to the operating system",
        per_lane(|it| it.frames_sent.load(Relaxed)),
    );
    figures.counters(
        "peer_sent_bytes",
        "Bytes of frames for the peer passed to the operating system",
        per_lane(|it| it.bytes_sent.load(Relaxed)),
    );
    figures.counters(
        "peer_dropped_full",
        "Frames dropped because the send queue was full, or held them for a request timeout",
        per_lane(|it| it.dropped_full.load(Relaxed)),
    );
    figures.counters(
        "peer_dropped_down",
        "Frames dropped because there was no connection or the connection broke",
        per_lane(|it| it.dropped_down.load(Relaxed)),
    );
    figures.counters(
        "peer_connects",
        "Connections established to the peer",
        per_lane(|it| it.connects.load(Relaxed)),
    );
    figures.counters(
        "peer_connect_failures",
        "Failed connection attempts and broken connections to the peer",
        per_lane(|it| it.failures.load(Relaxed)),
    );
    figures.gauges(
        "peer_queued_frames",
        "Frames for the peer that are queued or being written",
        per_lane(|it| it.queued_frames.load(Relaxed) as u64),
    );
    figures.gauges(
        "peer_queued_bytes",
        "Bytes of frames for the peer that are queued or being written",
        per_lane(|it| it.queued_bytes.load(Relaxed) as u64),
    );
}

fn show_store(figures: &mut Figures, network: &Network) {
    figures.gauge(
        "storage_quarantined_stores",
        "Corrupt store files quarantined in the data directory",
        quarantined(&network.options.data_dir),
    );
    let Some(store) = network.host.store() else {
        return;
    };
    show_commits(figures, store.metrics());
    if let Some(free) = store.free_bytes() {
        figures.gauge(
            "storage_free_bytes",
            "Free bytes on the file system that holds the store",
            free,
        );
    }
    if let Ok(bytes) = store.file_bytes() {
        figures.gauge(
            "storage_file_bytes",
            "Size of the store file in bytes, without its write-ahead log",
            bytes,
        );
    }
    figures.gauge(
        "storage_writes_refused",
        "1 while writes are refused because the disk is nearly full",
        u64::from(matches!(store.has_room(), Room::Low { .. })),
    );
}

fn show_commits(figures: &mut Figures, metrics: StoreMetrics) {
    figures.histogram(
        "storage_commit_duration_seconds",
        "Duration of a commit, including its fsync if it had one",
        metrics.commit_seconds,
    );
    figures.histogram(
        "storage_commit_changes",
        "Entries written or removed by a commit",
        metrics.commit_changes,
    );
    figures.counter(
        "storage_commits_failed",
        "Commits that failed; the node then stops serving",
        metrics.commits_failed,
    );
    figures.counter(
        "storage_syncs",
        "Commits that were synced to disk before they completed",
        metrics.syncs,
    );
    figures.counter(
        "storage_partitions_lost",
        "Partitions lost from a corrupt store and fetched again from other nodes",
        metrics.partitions_lost,
    );
}

fn quarantined(data_dir: &Path) -> u64 {
    let aside = (1..=DAMAGED_STORES).map(|n| data_dir.join(format!("store.damaged-{n}")));
    aside.filter(|path| path.exists()).count() as u64
}
