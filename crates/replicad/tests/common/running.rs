//! Starts, watches and ends the processes of every test cluster.

use serde_json::Value as Json;
use std::io::Read as _;
use std::process::{Child, Command};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

/// How long any step may take. It is far more than a step needs.
pub(crate) const PATIENCE: Duration = Duration::from_secs(90);

/// A process that is killed when this value is dropped. A struct must declare it before the
/// temporary directory that the process uses.
#[derive(Debug)]
pub(crate) struct Running {
    pub(crate) child: Child,
    /// Reads a server's standard error until the process ends.
    log: Option<JoinHandle<Vec<u8>>>,
}

impl Running {
    pub(crate) fn start(command: &mut Command) -> Self {
        let child = command.spawn().expect("the program starts");
        Self { child, log: None }
    }

    /// Starts a server. If its standard error is a new pipe, only a failed test shows the log.
    pub(crate) fn start_server(command: &mut Command) -> Self {
        let mut server = Self::start(command);
        if let Some(mut pipe) = server.child.stderr.take() {
            server.log = Some(thread::spawn(move || {
                let mut log = Vec::new();
                pipe.read_to_end(&mut log).expect("the pipe is readable");
                log
            }));
        }
        server
    }

    pub(crate) fn id(&self) -> u32 {
        self.child.id()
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
        assert!(self.child.wait().expect("the process ends").success());
    }

    /// Kills the process as `kill -9` does.
    pub(crate) fn kill(mut self) {
        self.child.kill().expect("the process is killed");
        self.child.wait().expect("the process ends");
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // The process may have ended already.
        let _ended = self.child.kill();
        let _ended = self.child.wait();
        let Some(Ok(log)) = self.log.take().map(JoinHandle::join) else {
            return;
        };
        // A test can still fail after it has stopped a server. libtest holds the output back until
        // then, but the other test programs use libtest-mimic, which captures nothing.
        let is_captured = env!("CARGO_CRATE_NAME") == "server";
        if is_captured || thread::panicking() {
            let log = String::from_utf8_lossy(&log);
            eprintln!("-- log of process {}:\n{log}", self.id());
        }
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
        thread::sleep(Duration::from_millis(20));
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
