//! Collects the data of the status page.
//!
//! Unlike [`status`](super::status), a report hashes no entries, so the page can poll it. A report
//! contains no keys or values.

use replica::NodeId;
use replica::layout::{Layout, LayoutStatus};
use replica_runtime::disk::StoreReader;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::time;

use super::inbox::Inbox;
use super::network::Network;
use super::summary::Summary;
use crate::backend::{
    Backend, Membership, NodeState, partitions_by_node, partitions_without_quorum,
};
use crate::backpressure::memory::resident_bytes;
use crate::telemetry::metrics::{DURATION_BOUNDS, RequestMetrics, Totals};

/// How long a node's event loop may take to report. Its peers wait twice as long.
const TIMEOUT: Duration = Duration::from_secs(1);

/// What one node reports about itself. It travels as JSON, which the page reads too.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Report {
    state: String,
    is_disk_stalled: bool,
    version: String,
    uptime_ms: u64,
    /// The reasons why the node is unhealthy.
    problems: Vec<String>,
    /// The members to which the node has no connection.
    unreachable: Vec<NodeId>,
    keys: usize,
    /// The most writes that any one peer has reported and the node has not received.
    lag: Option<u64>,
    memory_bytes: u64,
    disk_bytes: Option<u64>,
    free_bytes: Option<u64>,
    commands: Totals,
}

/// A node's row on the page.
pub(super) struct Row {
    pub(super) node: NodeId,
    pub(super) address: String,
    /// The report, or the state and the reason why there is no report.
    pub(super) report: Result<Report, (&'static str, String)>,
}

/// Returns the report of a node in this process. `inbox` is the node's state if it is not running.
pub(super) async fn report(
    inbox: Result<Arc<dyn Inbox>, NodeState>,
    store: Option<StoreReader>,
    metrics: &RequestMetrics,
    started: Instant,
) -> Report {
    let state = inbox.as_ref().map_or_else(|state| *state, |it| it.state());
    let problem = match state {
        NodeState::Up => None,
        NodeState::Recovering => Some("it is catching up with other replicas, or waits for them"),
        NodeState::Waiting => Some("it is loading its store, or waits for `replicad bootstrap`"),
        _ => Some("it has failed, and serves nothing until it is restarted or recovered"),
    };
    let mut report = Report {
        state: state.as_str().into(),
        version: env!("CARGO_PKG_VERSION").into(),
        uptime_ms: started.elapsed().as_millis() as u64,
        problems: Vec::from_iter(problem.map(String::from)),
        memory_bytes: resident_bytes(),
        disk_bytes: store.as_ref().and_then(|store| store.file_bytes().ok()),
        free_bytes: store.and_then(|store| store.free_bytes()),
        commands: metrics.totals(),
        ..Report::default()
    };
    let limit = u64::try_from(metrics.memory_limit.get()).unwrap_or_default();
    if limit > 0 && report.memory_bytes > limit {
        report.add_problem("its memory is above limits.max_memory_bytes");
    }
    let Ok(inbox) = inbox else { return report };
    report.is_disk_stalled = inbox.control().disk_stall().is_some();
    report.keys = inbox.control().key_count();
    if let Some(error) = inbox.control().storage_failure() {
        report.add_problem(error.to_string());
    }
    for impairment in inbox.impairments() {
        report.add_problem(format!("it rejects writes: {impairment}"));
    }
    match time::timeout(TIMEOUT, inbox.inspect(|view| view.summary())).await {
        Ok(Some(summary)) => report.add_replication(&summary),
        Ok(None) => report.lag = Some(0),
        Err(_) => report.add_problem("it is overloaded, or its disk is slow"),
    }
    report
}

impl Row {
    fn is_serving(&self) -> bool {
        let report = self.report.as_ref();
        report.is_ok_and(|report| report.state == NodeState::Up.as_str() && !report.is_disk_stalled)
    }
}

impl Report {
    fn add_problem(&mut self, problem: impl Into<String>) {
        self.problems.push(problem.into());
    }

    fn add_replication(&mut self, summary: &Summary) {
        // A peer reports all 2^64 events of a closed incarnation, which hides the real number.
        let lag = summary.lacks().into_values().max().unwrap_or_default();
        self.lag = Some(lag).filter(|lag| *lag <= u64::MAX / 2);
        for peer in summary.disagreeing() {
            self.add_problem(format!(
                "its data differs from that of {peer}: run `replicad verify`"
            ));
        }
    }
}

impl Network {
    pub(super) async fn own_report(&self) -> Report {
        let mut report = report(
            self.own_inbox(),
            self.host.store(),
            &self.metrics,
            self.started,
        )
        .await;
        if self.state() == NodeState::Up && !self.host.reaches_quorum() {
            report.add_problem("it reaches too few nodes for a quorum");
        }
        if self.is_draining.load(std::sync::atomic::Ordering::Relaxed) {
            report.add_problem("it is stopping");
        }
        let unreachable = self.peers().filter(|peer| !self.host.is_reachable(*peer));
        report.unreachable = unreachable.collect();
        report
    }

    /// Collects the reports of this node and of all other members.
    pub(super) async fn rows(&self) -> Vec<Row> {
        let Some(transport) = self.transport.get() else {
            return Vec::new();
        };
        let deadline = time::Instant::now() + 2 * TIMEOUT;
        let ask = |peer| {
            if !transport.is_reachable(peer) {
                let cause = transport.trouble(peer);
                Err((
                    "unreachable",
                    cause.unwrap_or_else(|| "not connected yet".into()),
                ))
            } else {
                Ok(self.ask_report(peer))
            }
        };
        let asked = self.ask_peers(ask);
        let row = |node, report| Row {
            address: self.host.address_of(node).unwrap_or_default(),
            node,
            report,
        };
        let mut rows = vec![row(self.host.node(), Ok(self.own_report().await))];
        for (peer, asked) in asked {
            let silent = || ("unresponsive", "it is connected, but does not reply".into());
            let report = match asked {
                Ok(reply) => match time::timeout_at(deadline, reply).await {
                    Ok(Some(report)) => Ok(report),
                    _ => Err(silent()),
                },
                Err(reason) => Err(reason),
            };
            rows.push(row(peer, report));
        }
        rows.sort_by_key(|row| row.node);
        rows
    }
}

/// Returns the JSON that the page shows. `backend` is the node whose layout is shown.
pub(super) async fn overview(backend: &dyn Backend, rows: Vec<Row>, is_local: bool) -> String {
    let layout = backend.layout().ok();
    let status = time::timeout(TIMEOUT, backend.layout_status()).await;
    let status = status.ok().and_then(Result::ok);
    let serving = rows.iter().filter(|row| row.is_serving());
    let serving: Vec<NodeId> = serving.map(|row| row.node).collect();
    let held = layout
        .as_deref()
        .map(partitions_by_node)
        .unwrap_or_default();
    let nodes = rows.into_iter().map(|row| {
        let node = row.node;
        let member = layout.as_ref().and_then(|layout| layout.member(node));
        let membership = layout.as_ref().map(|layout| Membership::of(node, layout));
        let (state, problems) = match &row.report {
            Ok(report) => (report.state.clone(), report.problems.clone()),
            Err((state, cause)) => (state.to_string(), vec![cause.clone()]),
        };
        json!({
            "id": node,
            "address": row.address,
            "zone": member.and_then(|member| member.zone.as_ref()),
            "partitions": held.get(&node).unwrap_or(&0),
            "membership": membership.and_then(Membership::note),
            "state": state,
            "problems": problems,
            "report": row.report.ok(),
        })
    });
    let overview = json!({
        "cluster": backend.cluster().map(|cluster| cluster.to_string()),
        "seen_by": (!is_local).then(|| backend.info().node),
        "latency_bounds": DURATION_BOUNDS,
        "nodes": Vec::from_iter(nodes),
        "layout": layout.as_ref().map(|layout| describe(layout, status.as_ref(), &serving)),
    });
    overview.to_string()
}

fn describe(layout: &Layout, status: Option<&LayoutStatus>, serving: &[NodeId]) -> Value {
    let change = status.filter(|status| status.is_changing).map(|status| {
        let mut waits = BTreeMap::<String, usize>::new();
        for wait in &status.waits {
            let cause = format!("{} ({})", wait.node, wait.reason);
            *waits.entry(cause).or_default() += 1;
        }
        json!({
            "percent": status.percent,
            "settled": status.settled,
            "copying": status.copying,
            "switched": status.switched,
            "waits": waits,
        })
    });
    let quorums = layout.quorums();
    json!({
        "version": layout.version(),
        "partitions": layout.partitions().count(),
        "partitions_without_quorum": partitions_without_quorum(layout, serving),
        "replication_factor": quorums.replication_factor,
        "write_quorum": quorums.write,
        "read_quorum": quorums.read,
        "change": change,
    })
}
