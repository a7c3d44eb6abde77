//! Node processes with a sync server, a memory limit and the usual limit on open files.

use crdt::{OrJson, RichText, Text};
use replica_runtime::net::listen;
use replica_runtime::sync::{Access, AccessRequest};
use replica_runtime::{Documents, Node};
use rustix::process::{Resource, Rlimit, setrlimit};
use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::process::{Child, ChildStdout, Command, Stdio};
use tempfile::TempDir;

use crate::TestResult;

/// Makes this program run the node with this ID instead of the tests.
pub(crate) const RUN_NODE: &str = "RUN_SYNC_NODE";

pub(crate) const MEMORY_BYTES: u64 = 1_000_000_000;
pub(crate) const DESCRIPTORS: usize = 1_024;

/// Dropping it kills the process.
pub(crate) struct Process {
    /// The address of the sync server.
    pub(crate) address: SocketAddr,
    child: Child,
    output: BufReader<ChildStdout>,
    directory: TempDir,
}

/// Starts a cluster, and waits until it serves devices.
pub(crate) fn start(count: u32) -> TestResult<Vec<Process>> {
    let mut nodes = (1..=count)
        .map(Process::spawn)
        .collect::<TestResult<Vec<_>>>()?;
    let peers = nodes.iter_mut().map(Process::line);
    let peers = peers.collect::<TestResult<Vec<_>>>()?.join(" ");
    for node in &mut nodes {
        node.tell(&peers)?;
    }
    for node in &mut nodes {
        node.address = node.line()?.parse()?;
    }
    Ok(nodes)
}

impl Process {
    pub(crate) fn url(&self) -> String {
        format!("ws://{}", self.address)
    }

    pub(crate) fn log(&self) -> TestResult<String> {
        Ok(fs::read_to_string(self.directory.path().join("log"))?)
    }

    /// Returns the `sync` part of the node's status. Fails if the node has stopped.
    pub(crate) fn status(&mut self) -> TestResult<String> {
        self.tell("")?;
        self.line()
    }

    pub(crate) fn count_descriptors(&self) -> TestResult<usize> {
        Ok(fs::read_dir(format!("/proc/{}/fd", self.child.id()))?.count())
    }

    pub(crate) fn peak_resident_bytes(&self) -> TestResult<u64> {
        let status = fs::read_to_string(format!("/proc/{}/status", self.child.id()))?;
        let peak = status.lines().find_map(|it| it.strip_prefix("VmHWM:"));
        let kibibytes = peak.ok_or("the peak is unknown")?.trim_end_matches("kB");
        Ok(kibibytes.trim().parse::<u64>()? << 10)
    }

    fn spawn(id: u32) -> TestResult<Self> {
        let directory = tempfile::tempdir()?;
        let mut child = Command::new(std::env::current_exe()?)
            .env(RUN_NODE, id.to_string())
            .current_dir(&directory)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(File::create(directory.path().join("log"))?)
            .spawn()?;
        Ok(Self {
            address: (Ipv4Addr::LOCALHOST, 0).into(),
            output: BufReader::new(child.stdout.take().ok_or("there is no pipe")?),
            child,
            directory,
        })
    }

    fn tell(&mut self, line: &str) -> TestResult {
        let input = self.child.stdin.as_mut().ok_or("there is no pipe")?;
        // If the node has stopped, reading its reply fails with its log.
        let _stopped = writeln!(input, "{line}");
        Ok(())
    }

    fn line(&mut self) -> TestResult<String> {
        let mut line = String::new();
        if self.output.read_line(&mut line)? == 0 {
            return Err(format!("a node has stopped:\n{}", self.log()?).into());
        }
        Ok(line.trim_end().into())
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ended = self.child.kill().and_then(|()| self.child.wait());
    }
}

/// Prints its address for peers, reads those of all nodes, and prints its address for devices.
/// Then prints its status for each line of input, until the input ends.
pub(crate) async fn run_node() -> TestResult {
    for (resource, limit) in [
        (Resource::Data, MEMORY_BYTES),
        (Resource::Nofile, DESCRIPTORS as u64),
    ] {
        let limit = Rlimit {
            current: Some(limit),
            maximum: Some(limit),
        };
        setrlimit(resource, limit)?;
    }
    tracing_subscriber::fmt().with_writer(io::stderr).init();
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    println!("{}", listener.local_addr()?);
    let mut lines = io::stdin().lines();
    let peers = lines.next().ok_or("there are no peers")??;
    let builder = Node::builder(std::env::var(RUN_NODE)?.parse()?).listener(listener);
    let builder = builder.peers((1..).zip(peers.split(' '))).data_dir("data");
    let node = builder.start::<Documents>().await?;
    node.ready().await?;
    let authorise = async |request: AccessRequest| match request.token.as_str() {
        "write" => Access::Write,
        "read" => Access::Read,
        _ => Access::Denied,
    };
    let server = node.sync_server(authorise).documents::<Text>("text/");
    let server = server.documents::<OrJson>("json/");
    let listener = listen((Ipv4Addr::LOCALHOST, 0)).await?;
    println!("{}", listener.local_addr()?);
    tokio::spawn(server.documents::<RichText>("rich/").serve(listener));
    for _ in lines {
        println!("{}", serde_json::to_string(&node.status().sync)?);
    }
    Ok(())
}
