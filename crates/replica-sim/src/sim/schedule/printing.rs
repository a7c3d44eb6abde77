//! A schedule as Rust text.

use bytes::Bytes;
use std::fmt;

use super::{Schedule, Step};
use crate::sim::capacity::Capacity;
use crate::sim::network::Network;
use replica_proto::api::{ClockKind, Config, Gossip, NodeId};

/// The configuration where it differs from the default, as statements: every field, as a seed may draw any.
fn config_lines(config: &Config) -> Vec<String> {
    let Config {
        node: _,
        nodes,
        replication_factor,
        write_quorum,
        read_quorum,
        partitions,
        partition: _,
        gossip,
        clock,
        durable,
        max_key_bytes,
        max_value_bytes,
        max_cell_bytes,
        max_token_lead,
        max_pending,
        request_timeout_ms,
        resend_ms,
        sync_interval_ms,
        audit_interval_ms,
        restart_patience_ms,
        operation_memory,
        max_kept_answers,
        chunk_keys,
        chunk_bytes,
        max_log_events,
        tombstone_grace_ms,
        max_exceptions,
        max_exception_bytes,
    } = config;
    let usual = Config::new(NodeId(1), *nodes);
    let mut lines = Vec::new();
    macro_rules! numbers {
        ($($name:ident),*) => {
            $(if *$name != usual.$name {
                lines.push(format!("node.{} = {};", stringify!($name), $name));
            })*
        };
    }
    numbers!(replication_factor, write_quorum, read_quorum, partitions);
    numbers!(request_timeout_ms, resend_ms, sync_interval_ms);
    numbers!(audit_interval_ms, restart_patience_ms, operation_memory);
    numbers!(max_key_bytes, max_value_bytes, max_token_lead, max_pending);
    numbers!(max_cell_bytes, max_kept_answers, chunk_keys, chunk_bytes);
    numbers!(max_log_events, max_exceptions, max_exception_bytes, durable);
    numbers!(tombstone_grace_ms);
    if *clock != ClockKind::Lamport {
        lines.push(format!("node.clock = ClockKind::{clock:?};"));
    }
    if let Some(Gossip { fanout, peers }) = gossip {
        lines.push(format!(
            "node.gossip = Some(Gossip {{ fanout: {fanout}, peers: vec!{peers:?} }});"
        ));
    }
    lines
}

/// The network where it differs from the default.
fn network_lines(network: &Network) -> Vec<String> {
    let usual = Network::default();
    let mut lines = Vec::new();
    macro_rules! numbers {
        ($($name:ident),*) => {
            $(if network.$name != usual.$name {
                lines.push(format!("schedule.network.{} = {:?};", stringify!($name), network.$name));
            })*
        };
    }
    numbers!(loss, duplication, straggler, min_latency_ms, max_latency_ms);
    lines
}

/// Returns a statement for each option of the schedule that differs from the default.
fn option_lines(schedule: &Schedule) -> Vec<String> {
    let mut lines = Vec::new();
    if schedule.settle_ms != 120_000 {
        lines.push(format!("schedule.settle_ms = {};", schedule.settle_ms));
    }
    if let Some(feature) = schedule.feature {
        let path = "replica::sim::Feature";
        lines.push(format!("schedule.feature = Some({path}::{feature:?});"));
    }
    if let Some(Capacity {
        link_bytes_per_second,
        node_bytes_per_second,
        queue_bytes,
        reports_progress,
    }) = schedule.capacity
    {
        lines.extend([
            format!("let mut capacity = replica::sim::Capacity::new({link_bytes_per_second});"),
            format!("capacity.node_bytes_per_second = {node_bytes_per_second};"),
            format!("capacity.queue_bytes = {queue_bytes};"),
            format!("capacity.reports_progress = {reports_progress};"),
            "schedule.capacity = Some(capacity);".into(),
        ]);
    }
    lines.extend(schedule.layouts.then(|| "schedule.layouts = true;".into()));
    lines.extend(schedule.shipped.then(|| "schedule.shipped = true;".into()));
    lines.extend(schedule.mixes.then(|| "schedule.mixes = true;".into()));
    lines
}

impl fmt::Display for Schedule {
    /// Writes the Rust source of a test that runs this schedule. The test needs only this crate.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = format!("{:?}_{}", self.system, self.seed).to_lowercase();
        let config = config_lines(&self.node);
        let steps = || self.steps.iter().map(|(_, step)| step);
        let has_edits = steps().any(|s| matches!(s, Step::Plan { edits, .. } if !edits.is_empty()));
        let is_used = |name: &str| config.iter().any(|line| line.contains(name));
        let clock = if is_used("ClockKind") {
            "ClockKind, "
        } else {
            ""
        };
        let gossip = if is_used("Gossip") { "Gossip, " } else { "" };
        let edit = if has_edits { "Edit, " } else { "" };
        writeln!(f, "use replica::sim::{{{edit}Schedule, Step, System}};")?;
        if steps().any(|s| matches!(s, Step::FailCommit { .. })) {
            writeln!(f, "use replica::storage::CommitFault;")?;
        }
        writeln!(f, "use replica::{{{clock}Config, {gossip}NodeId}};\n")?;
        writeln!(f, "fn {name}() -> Schedule {{")?;
        let mutable = if config.is_empty() { "" } else { "mut " };
        writeln!(
            f,
            "    let {mutable}node = Config::new(NodeId(1), {});",
            self.node.nodes
        )?;
        for line in config {
            writeln!(f, "    {line}")?;
        }
        let Self { system, seed, .. } = self;
        writeln!(
            f,
            "    let mut schedule = Schedule::new(System::{system:?}, {seed}, node);"
        )?;
        for line in network_lines(&self.network)
            .into_iter()
            .chain(option_lines(self))
        {
            writeln!(f, "    {line}")?;
        }
        writeln!(f, "    schedule.steps = vec![")?;
        for (random, step) in &self.steps {
            writeln!(f, "        ({random}, Step::{}),", Printed(step))?;
        }
        writeln!(f, "    ];\n    schedule\n}}\n")?;
        writeln!(f, "#[test]\nfn {name}_breaks_no_promise() {{")?;
        writeln!(f, "    let report = {name}().run();")?;
        writeln!(
            f,
            "    assert!(report.violations.is_empty(), \"{{report}}\");\n}}"
        )
    }
}

/// A step as Rust text: as `Debug` shows it, but for bytes and lists.
struct Printed<'a>(&'a Step);

impl fmt::Display for Printed<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let fields = |node: &NodeId, key: &Bytes, value: &Option<Bytes>| {
            let key = literal(key);
            let value = value.as_ref().map(literal);
            let value = value.map_or("None".into(), |value| format!("Some({value})"));
            format!("node: {node:?}, key: {key}, value: {value}")
        };
        match self.0 {
            Step::Write { node, key, value } => {
                write!(f, "Write {{ {} }}", fields(node, key, value))
            }
            Step::WriteOne { node, key, value } => {
                write!(f, "WriteOne {{ {} }}", fields(node, key, value))
            }
            Step::WriteNamed {
                node,
                key,
                value,
                name,
            } => {
                write!(
                    f,
                    "WriteNamed {{ {}, name: {name} }}",
                    fields(node, key, value)
                )
            }
            Step::Read { node, key } => {
                write!(f, "Read {{ node: {node:?}, key: {} }}", literal(key))
            }
            Step::Damage { node, key } => {
                write!(f, "Damage {{ node: {node:?}, key: {} }}", literal(key))
            }
            Step::Part { one, other } => {
                write!(f, "Part {{ one: vec!{one:?}, other: vec!{other:?} }}")
            }
            Step::FailCommit { node, fault } => {
                write!(
                    f,
                    "FailCommit {{ node: {node:?}, fault: CommitFault::{fault:?} }}"
                )
            }
            Step::Plan { node, edits, name } => {
                let edits: Vec<_> = edits.iter().map(|edit| format!("Edit::{edit:?}")).collect();
                let edits = edits.join(", ");
                write!(
                    f,
                    "Plan {{ node: {node:?}, edits: vec![{edits}], name: {name} }}"
                )
            }
            other => write!(f, "{other:?}"),
        }
    }
}

/// Bytes as an expression.
fn literal(bytes: &Bytes) -> String {
    match std::str::from_utf8(bytes) {
        Ok(text) => format!("{text:?}.into()"),
        Err(_) => format!("vec!{:?}.into()", &bytes[..]),
    }
}
