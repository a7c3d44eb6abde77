//! The metrics of client commands and connections.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::sync::OnceLock;
use std::time::Instant;

use super::{DURATION_BOUNDS, Figures, Labels, durations};
use crate::resp::reply::Reply;

/// Longest code of an error that is a label of its own; codes come from this program and are few.
const MAX_CODE_BYTES: usize = 24;

/// The number of commands that can be counted separately.
const MAX_COMMANDS: usize = 256;

/// The counts and latencies of a node's client commands and connections.
///
/// An update takes a few atomic operations. Clients cannot make the memory grow without bound.
pub struct RequestMetrics {
    requests: Family<Labels, Counter>,
    durations: Family<Labels, Histogram, fn() -> Histogram>,
    /// By the number of the command, made when it is first sent.
    commands: Vec<OnceLock<CommandMetrics>>,
    /// Commands that were completed, with any outcome.
    pub(crate) completed: Counter,
    /// Commands that were completed with an error.
    failed: Counter,
    /// The commands in each bucket of [`DURATION_BOUNDS`]. The last bucket has no upper bound.
    latencies: [Counter; DURATION_BOUNDS.len()],
    /// Connections open now.
    pub(crate) connections: Gauge,
    /// Connections that were taken.
    pub(crate) accepted: Counter,
    /// Connections that were over a limit.
    pub(crate) refused: Counter,
    /// Bytes read, without what TLS adds.
    pub(crate) bytes_received: Counter,
    /// Bytes written, without what TLS adds.
    pub(crate) bytes_sent: Counter,
    /// The memory above which clients cannot add data, or 0.
    pub(crate) memory_limit: Gauge,
}

/// The counts of all commands together, for the status page.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Totals {
    requests: u64,
    errors: u64,
    latencies: [u64; DURATION_BOUNDS.len()],
}

struct CommandMetrics {
    succeeded: Counter,
    duration: Histogram,
}

/// A command that was read and not answered yet.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Watch {
    command: usize,
    name: &'static str,
    started: Instant,
}

impl Watch {
    /// Starts timing a command. Each `name` must have its own small number, `command`.
    pub(crate) fn begin(command: usize, name: &'static str) -> Self {
        debug_assert!(command < MAX_COMMANDS, "{name} has no slot for its metrics");
        Self {
            command,
            name,
            started: Instant::now(),
        }
    }
}

impl RequestMetrics {
    /// Counts the reply to a command.
    pub(crate) fn answered(&self, watch: Watch, reply: &Reply) {
        self.completed.inc();
        let Some(slot) = self.commands.get(watch.command) else {
            return;
        };
        let name = || watch.name.to_lowercase();
        let command = slot.get_or_init(|| CommandMetrics {
            succeeded: self.requests(name(), "ok"),
            duration: self
                .durations
                .get_or_create(&vec![("command", name())])
                .clone(),
        });
        match reply {
            Reply::Error(error) => {
                self.failed.inc();
                self.requests(name(), &code(error)).inc();
            }
            _ => {
                command.succeeded.inc();
            }
        }
        let seconds = watch.started.elapsed().as_secs_f64();
        command.duration.observe(seconds);
        let bucket = DURATION_BOUNDS.partition_point(|bound| *bound < seconds);
        self.latencies[bucket.min(DURATION_BOUNDS.len() - 1)].inc();
    }

    pub(crate) fn totals(&self) -> Totals {
        Totals {
            requests: self.completed.get(),
            errors: self.failed.get(),
            latencies: self.latencies.each_ref().map(Counter::get),
        }
    }

    fn requests(&self, command: String, outcome: &str) -> Counter {
        let labels = vec![("command", command), ("outcome", outcome.to_owned())];
        self.requests.get_or_create(&labels).clone()
    }

    /// Adds what was counted.
    pub(crate) fn show(&self, figures: &mut Figures) {
        let registry = figures.registry();
        registry.register(
            "requests",
            "Client commands completed; the outcome is ok, or the error code in lower case",
            self.requests.clone(),
        );
        registry.register(
            "request_duration_seconds",
            "Time from reading a command until its reply was ready to send",
            self.durations.clone(),
        );
        registry.register(
            "client_connections",
            "Open client connections",
            self.connections.clone(),
        );
        registry.register(
            "client_connections_accepted",
            "Client connections accepted",
            self.accepted.clone(),
        );
        registry.register(
            "client_connections_refused",
            "Client connections refused because a connection limit was reached",
            self.refused.clone(),
        );
        registry.register(
            "client_received_bytes",
            "Bytes read from clients",
            self.bytes_received.clone(),
        );
        registry.register(
            "client_sent_bytes",
            "Bytes written to clients",
            self.bytes_sent.clone(),
        );
        registry.register(
            "memory_limit_bytes",
            "Resident memory above which commands that add data are rejected; 0 for no limit",
            self.memory_limit.clone(),
        );
    }
}

/// The code of an error, in lower case.
fn code(error: &str) -> String {
    let code = error.split(' ').next().unwrap_or_default();
    let is_code = (1..=MAX_CODE_BYTES).contains(&code.len())
        && code.bytes().all(|byte| byte.is_ascii_uppercase());
    if is_code {
        code.to_ascii_lowercase()
    } else {
        "err".to_owned()
    }
}

impl Default for RequestMetrics {
    fn default() -> Self {
        let mut commands = Vec::new();
        commands.resize_with(MAX_COMMANDS, OnceLock::new);
        Self {
            requests: Family::default(),
            durations: Family::new_with_constructor(durations),
            commands,
            completed: Counter::default(),
            failed: Counter::default(),
            latencies: Default::default(),
            connections: Gauge::default(),
            accepted: Counter::default(),
            refused: Counter::default(),
            bytes_received: Counter::default(),
            bytes_sent: Counter::default(),
            memory_limit: Gauge::default(),
        }
    }
}

impl fmt::Debug for RequestMetrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RequestMetrics").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::watch;

    #[test]
    fn replies_are_counted_by_command_and_outcome() {
        let metrics = RequestMetrics::default();
        let get = watch(b"get");
        metrics.answered(get, &Reply::Null);
        metrics.answered(get, &Reply::Null);
        metrics.answered(get, &Reply::Error("NOREPLICAS too few".into()));
        metrics.answered(watch(b"no such thing"), &Reply::error("what?"));
        let mut figures = Figures::new();
        metrics.show(&mut figures);
        let text = figures.encode();
        for line in [
            r#"replicad_requests_total{command="get",outcome="ok"} 2"#,
            r#"replicad_requests_total{command="get",outcome="noreplicas"} 1"#,
            r#"replicad_requests_total{command="unknown",outcome="err"} 1"#,
            r#"replicad_request_duration_seconds_count{command="get"} 3"#,
        ] {
            assert!(text.lines().any(|found| found == line), "{line} in\n{text}");
        }
    }

    #[test]
    fn error_without_a_valid_code_gets_the_label_err() {
        assert_eq!(code("WRONGTYPE it is a set"), "wrongtype");
        assert_eq!(code("Something \"else\""), "err");
        assert_eq!(code(""), "err");
        assert_eq!(code(&"A".repeat(100)), "err");
    }
}
