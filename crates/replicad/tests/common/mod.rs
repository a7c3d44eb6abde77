//! The `replicad` processes of a test: started on free ports, killed at the end.

pub(crate) mod cluster;
mod ports;
pub(crate) mod running;

pub(crate) use ports::free_ports;
pub(crate) use running::Running;

use replicad::client::{Client, Value};
use std::panic::Location;
use std::path::Path;
use std::process::{Command, Output, Stdio};
use std::time::Duration;

/// How long each node may take to start.
const START_PATIENCE: Duration = Duration::from_secs(60);

/// One process that runs a cluster of three nodes.
pub(crate) struct Process {
    server: Running,
    pub(crate) port: u16,
}

/// Returns a command that runs the program. `REPLICAD_TEST_PROGRAM` names another build of it.
pub(crate) fn replicad(arguments: &[&str]) -> Command {
    let program = std::env::var_os("REPLICAD_TEST_PROGRAM");
    let mut command =
        Command::new(program.unwrap_or_else(|| env!("CARGO_BIN_EXE_replicad").into()));
    command.args(arguments).stdin(Stdio::null());
    // An inherited standard error would bypass the capture of the test harness.
    command.stderr(Stdio::piped());
    command
}

/// Runs the program to its end.
pub(crate) fn run(arguments: &[&str]) -> Output {
    replicad(arguments).output().expect("the program runs")
}

/// What a run printed to standard error.
pub(crate) fn complaint(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

impl Process {
    /// Starts a cluster in `data_dir` and waits until every node serves.
    pub(crate) fn start(data_dir: &Path) -> Self {
        Self::start_on(data_dir, free_ports())
    }

    pub(crate) fn start_on(data_dir: &Path, port: u16) -> Self {
        Self::start_with(data_dir, port, Stdio::null())
    }

    /// Starts a cluster with this standard output. If that is a pipe, its reading end is closed.
    pub(crate) fn start_with(data_dir: &Path, port: u16, output: Stdio) -> Self {
        let directory = data_dir.to_str().expect("a path in UTF-8");
        let mut command = replicad(&["--data-dir", directory, "--port", &port.to_string()]);
        let mut server = Running::start_server(command.stdout(output));
        drop(server.child.stdout.take());
        let process = Self { server, port };
        for node in 1..=3 {
            running::within(START_PATIENCE, "the node is up", || process.is_up(node));
        }
        process
    }

    /// Asks a node and returns its answer, a refusal included.
    pub(crate) fn ask(&self, node: u16, words: &[&[u8]]) -> Value {
        self.try_ask(node, words).expect("the node answers")
    }

    fn try_ask(&self, node: u16, words: &[&[u8]]) -> Option<Value> {
        ask(self.port + node - 1, words)
    }

    /// Whether a node serves.
    pub(crate) fn is_up(&self, node: u16) -> bool {
        matches!(self.try_ask(node, &[b"DBSIZE"]), Some(Value::Integer(_)))
    }

    /// Kills the process as `kill -9` does.
    pub(crate) fn kill(self) {
        self.server.kill();
    }

    /// Asks the process to stop and waits until it has.
    pub(crate) fn stop(self) {
        self.server.stop();
    }
}

/// Sends a command over a new connection. Returns `None` if the node does not reply.
pub(crate) fn ask(port: u16, words: &[&[u8]]) -> Option<Value> {
    runtime().block_on(async {
        let mut client = Client::connect(port).await.ok()?;
        client.queue(words);
        client.receive().await.ok()
    })
}

/// Waits until a condition is true. A timeout reports the caller's location.
#[track_caller]
pub(crate) fn until(is_true: impl FnMut() -> bool) {
    running::until(&Location::caller().to_string(), is_true);
}

pub(crate) fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .expect("a runtime")
}

/// Returns `full` if `FULL_TESTS` is set, as under `tests/full`, and otherwise `usual`.
pub(crate) fn sample<T>(usual: T, full: T) -> T {
    std::env::var_os("FULL_TESTS").map_or(usual, |_| full)
}
