//! The server processes: our nodes, or one hocuspocus.

use crdt::Text;
use pico_args::Arguments;
use replica_runtime::sync::Access;
use replica_runtime::{Documents, Node};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;
use tempfile::TempDir;
use tokio::net::{TcpListener, TcpStream};

use crate::Fallible;
use crate::server::process::Process;
use crate::server::systems::ports;

/// The peer with its default settings.
const HOCUSPOCUS: &str = "\
import { Server } from '@hocuspocus/server';
import { SQLite } from '@hocuspocus/extension-sqlite';
const [, database, port] = process.argv;
new Server({ address: '127.0.0.1', port: Number(port), extensions: [new SQLite({ database })] }).listen();";

#[derive(Clone, Copy, PartialEq)]
pub enum System {
    Ours,
    Hocuspocus,
}

pub struct Servers {
    system: System,
    processes: Vec<Process>,
    clients: Vec<SocketAddr>,
    peers: Vec<SocketAddr>,
    directory: TempDir,
}

impl Servers {
    /// Starts a cluster of `nodes` of ours, or one server of the peer.
    pub async fn start(system: System, nodes: usize) -> Fallible<Self> {
        let count = if system == System::Ours { nodes } else { 1 };
        let mut clients = ports(2 * count)?;
        let mut servers = Self {
            system,
            processes: Vec::new(),
            peers: clients.split_off(count),
            clients,
            directory: tempfile::tempdir()?,
        };
        servers.restart().await?;
        Ok(servers)
    }

    pub async fn restart(&mut self) -> Fallible<()> {
        for index in 0..self.clients.len() {
            self.processes
                .push(Process::start(&mut self.command(index)?)?);
        }
        for address in &self.clients {
            while TcpStream::connect(address).await.is_err() {
                if !self.processes.iter().all(Process::is_running) {
                    return Err("a server did not start; hocuspocus needs Node.js 22 and \
                                `npm ci --prefix crates/bench/hocuspocus`"
                        .into());
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
        Ok(())
    }

    pub fn kill(&mut self) {
        self.processes.clear();
    }

    /// Spreads clients over the servers.
    pub fn url(&self, client: usize) -> String {
        format!("ws://{}", self.clients[client % self.clients.len()])
    }

    pub fn cpu(&self) -> Duration {
        self.processes.iter().map(Process::cpu).sum()
    }

    /// Returns the resident memory of the first server.
    pub fn resident_bytes(&self) -> u64 {
        self.processes[0].resident_bytes()
    }

    /// Returns the bytes that all servers have made the kernel write to disk.
    pub fn disk_bytes(&self) -> Fallible<u64> {
        let of_process =
            |it: &Process| sum_of("\nwrite_bytes:", &std::fs::read_to_string(it.file("io"))?);
        self.processes.iter().map(of_process).sum()
    }

    /// Returns the TCP payload that the nodes have sent each other.
    pub fn peer_bytes(&self) -> Fallible<u64> {
        let of_node = |address: &SocketAddr| {
            let filter = format!("src {address} or dst {address}");
            let sockets = Command::new("ss").args(["-Htin", &filter]).output();
            let sockets = sockets.map_err(|error| format!("cannot run ss of iproute2: {error}"))?;
            sum_of("bytes_sent:", &String::from_utf8(sockets.stdout)?)
        };
        self.peers.iter().map(of_node).sum()
    }

    fn command(&self, index: usize) -> Fallible<Command> {
        let data = self.directory.path().join(index.to_string());
        let address = self.clients[index];
        if self.system == System::Hocuspocus {
            let mut node = Command::new("node");
            node.current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/hocuspocus"));
            node.args(["--input-type=module", "--eval", HOCUSPOCUS]);
            node.arg(data).arg(address.port().to_string());
            return Ok(node);
        }
        let mut node = Command::new(std::env::current_exe()?);
        node.args(["sync-node", &(index + 1).to_string()]).arg(data);
        node.args([address].iter().chain(&self.peers).map(ToString::to_string));
        Ok(node)
    }
}

/// Adds up the numbers that follow `label` in `text`.
fn sum_of(label: &str, text: &str) -> Fallible<u64> {
    let number = |rest: &str| rest.split_whitespace().next().unwrap_or("").parse::<u64>();
    Ok(text
        .split(label)
        .skip(1)
        .map(number)
        .sum::<Result<_, _>>()?)
}

/// Runs one node with the default settings, except that a client may type at any rate.
#[tokio::main]
pub async fn run_node(mut arguments: Arguments) -> Fallible<()> {
    let id: u32 = arguments.free_from_str()?;
    let data: PathBuf = arguments.free_from_str()?;
    let address: SocketAddr = arguments.free_from_str()?;
    let peers = arguments.finish();
    let builder = Node::builder(id).peers((1..).zip(peers.iter().map(|it| it.display())));
    let node = builder.data_dir(data).start::<Documents>().await?;
    node.ready().await?;
    let server = node
        .sync_server(async |_| Access::Write)
        .documents::<Text>("");
    let server = server.limits(|limits| limits.messages_per_second = u32::MAX);
    Ok(server.serve(TcpListener::bind(address).await?).await?)
}
