//! Starts, watches and ends the processes of every test cluster.

use serde_json::Value as Json;
use std::process::{Child, Command};
use std::time::{Duration, Instant};

/// How long any step may take. It is far more than a step needs.
pub(crate) const PATIENCE: Duration = Duration::from_secs(90);

/// A process that is killed when this value is dropped. A struct must declare it before the
/// temporary directory that the process uses.
#[derive(Debug)]
pub(crate) struct Running(pub(crate) Child);

impl Running {
    pub(crate) fn start(command: &mut Command) -> Self {
        Self(command.spawn().expect("the program starts"))
    }

    pub(crate) fn id(&self) -> u32 {
        self.0.id()
    }

    /// Sends the signal with this name, such as `HUP`.
    pub(crate) fn signal(&self, name: &str) {
        let arguments = [format!("-{name}"), self.id().to_string()];
        let sent = Command::new("kill").args(arguments).status();
        assert!(sent.expect("kill runs").success());
    }

    /// Sends SIGTERM, and checks that the process exits successfully.
    pub(crate) fn stop(mut self) {
        self.signal("TERM");
        assert!(self.0.wait().expect("the process ends").success());
    }

    /// Kills the process as `kill -9` does.
    pub(crate) fn kill(mut self) {
        self.0.kill().expect("the process is killed");
        self.0.wait().expect("the process ends");
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // The process may have ended already.
        let _ended = self.0.kill();
        let _ended = self.0.wait();
    }
}

/// Waits until the condition that `what` describes is true.
pub(crate) fn until(what: &str, is_true: impl FnMut() -> bool) {
    within(PATIENCE, what, is_true);
}

/// Waits like [`until`], but fails after `limit`.
pub(crate) fn within(limit: Duration, what: &str, mut is_true: impl FnMut() -> bool) {
    let start = Instant::now();
    while !is_true() {
        assert!(start.elapsed() < limit, "not within {limit:?}: {what}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// Returns the nodes that are up in a reply to `REPLICAD STATUS`.
pub(crate) fn nodes_up(status: &Json) -> Vec<&Json> {
    let nodes = status["nodes"].as_array().expect("nodes");
    nodes.iter().filter(|node| node["state"] == "up").collect()
}

/// Returns whether exactly `count` nodes are up, with equal checksums and no missing writes.
pub(crate) fn up_nodes_agree(status: &Json, count: usize) -> bool {
    let up = nodes_up(status);
    let agrees = |node: &&Json| {
        node["checksum"] == up[0]["checksum"] && node["lacks"].as_array().is_some_and(Vec::is_empty)
    };
    up.len() == count && up.iter().all(agrees)
}

/// Returns whether the cluster has `count` nodes, which are all up and agree.
pub(crate) fn all_nodes_agree(status: &Json, count: usize) -> bool {
    status["nodes"].as_array().map(Vec::len) == Some(count) && up_nodes_agree(status, count)
}
