//! The test cluster in which each node is a server process.

use super::running::{Running, nodes_up, until};
use super::{ask, complaint, replicad};
use replicad::client::Value;
use serde_json::Value as Json;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::path::PathBuf;
use std::process::{Command, ExitStatus, Output};

/// One way to deploy a cluster: how its nodes are configured, started and reached.
pub(crate) trait Setup: Sized {
    /// The ID or index by which tests refer to a node.
    type Node: Copy + Ord + Display;

    /// Returns the command that starts a node.
    fn start_command(cluster: &ProcessCluster<Self>, node: Self::Node) -> Command;

    /// Requests the status of the cluster from a node. Returns `None` if that fails.
    fn status(cluster: &ProcessCluster<Self>, node: Self::Node) -> Option<Json>;

    /// Runs after the last process has ended, and before the directory is removed. By default, it
    /// prints the log files of a failed test.
    fn clean_up(cluster: &ProcessCluster<Self>) {
        if std::thread::panicking() {
            cluster.print_log_files();
        }
    }
}

/// Server processes and their temporary directory. Dropping the cluster kills the processes.
pub(crate) struct ProcessCluster<S: Setup> {
    children: BTreeMap<S::Node, Running>,
    directory: tempfile::TempDir,
    pub(crate) setup: S,
}

impl<S: Setup> ProcessCluster<S> {
    /// Creates the directory, and starts no node.
    pub(crate) fn with_setup(setup: S) -> Self {
        Self {
            children: BTreeMap::new(),
            directory: tempfile::tempdir().expect("a temporary directory"),
            setup,
        }
    }

    /// Returns a path in the cluster's directory.
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Returns the path to which a test or a setup may direct a node's log.
    pub(crate) fn log(&self, node: S::Node) -> PathBuf {
        self.path(&format!("log-{node}"))
    }

    /// Returns the nodes that were started, and not stopped or killed since.
    pub(crate) fn started(&self) -> Vec<S::Node> {
        self.children.keys().copied().collect()
    }

    pub(crate) fn pid(&self, node: S::Node) -> u32 {
        self.children[&node].id()
    }

    /// Sends the signal with this name, such as `HUP`.
    pub(crate) fn signal(&self, node: S::Node, name: &str) {
        self.children[&node].signal(name);
    }

    /// Returns the status of the cluster as a node reports it, or `None` if the request fails.
    pub(crate) fn status(&self, node: S::Node) -> Option<Json> {
        S::status(self, node)
    }

    /// Returns the number of nodes that `node` reports as up.
    pub(crate) fn up_at(&self, node: S::Node) -> usize {
        self.status(node).map_or(0, |it| nodes_up(&it).len())
    }

    /// Waits until every started node serves and reaches the others.
    pub(crate) fn until_up(&self) {
        let count = self.children.len();
        for node in self.started() {
            let what = format!("node {node} sees {count} nodes up");
            until(&what, || self.up_at(node) >= count);
        }
    }

    /// Returns a subcommand of `replicad` that runs in the cluster's directory.
    pub(crate) fn command(&self, line: &str) -> Command {
        let mut command = replicad(&Vec::from_iter(line.split_whitespace()));
        command.current_dir(self.directory.path());
        command
    }

    /// Runs a subcommand to its end.
    pub(crate) fn run(&self, line: &str) -> Output {
        self.command(line).output().expect("the program runs")
    }

    /// Runs a subcommand that must succeed, and returns its output.
    pub(crate) fn done(&self, line: &str) -> String {
        let output = self.run(line);
        assert!(output.status.success(), "{line}: {}", complaint(&output));
        String::from_utf8(output.stdout).expect("UTF-8")
    }

    /// Starts a node with the setup's command.
    pub(crate) fn start(&mut self, node: S::Node) {
        let mut command = S::start_command(self, node);
        self.launch(node, &mut command);
    }

    /// Starts a node with the given command.
    pub(crate) fn launch(&mut self, node: S::Node, command: &mut Command) {
        let previous = self.children.insert(node, Running::start_server(command));
        assert!(previous.is_none(), "node {node} was started twice");
    }

    /// Sends SIGTERM to a node, and checks that the node exits successfully.
    pub(crate) fn stop(&mut self, node: S::Node) {
        self.remove(node).stop();
    }

    /// Kills a node as `kill -9` does.
    pub(crate) fn kill(&mut self, node: S::Node) {
        self.remove(node).kill();
    }

    /// Returns the exit status of a started node, or `None` while the node runs.
    pub(crate) fn exit_status(&mut self, node: S::Node) -> Option<ExitStatus> {
        let server = self.children.get_mut(&node).expect("the node was started");
        server.child.try_wait().expect("the process can be queried")
    }

    /// Waits until a node has ended by itself with status 1.
    pub(crate) fn until_failed(&mut self, node: S::Node) {
        let what = format!("node {node} ends");
        until(&what, || self.exit_status(node).is_some());
        let status = self
            .remove(node)
            .child
            .wait()
            .expect("the process has ended");
        assert_eq!(status.code(), Some(1));
    }

    fn print_log_files(&self) {
        let Ok(entries) = std::fs::read_dir(self.directory.path()) else {
            return;
        };
        for entry in entries.flatten() {
            if entry.file_name().to_string_lossy().starts_with("log-") {
                let log = std::fs::read_to_string(entry.path()).unwrap_or_default();
                eprintln!("-- {}:\n{log}", entry.path().display());
            }
        }
    }

    fn remove(&mut self, node: S::Node) -> Running {
        self.children.remove(&node).expect("the node was started")
    }
}

impl<S: Setup> Drop for ProcessCluster<S> {
    fn drop(&mut self) {
        self.children.clear();
        S::clean_up(self);
    }
}

/// Sends `REPLICAD STATUS` to a local port. Returns `None` if the request fails.
pub(crate) fn local_status(port: u16) -> Option<Json> {
    let Value::Bytes(status) = ask(port, &[b"REPLICAD", b"STATUS"])? else {
        return None;
    };
    Some(serde_json::from_slice(&status).expect("JSON"))
}
