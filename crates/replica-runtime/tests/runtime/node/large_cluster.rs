//! Clusters of up to 100 causal nodes with default settings, each node in its own process.
//!
//! The test program runs itself as the nodes. It counts the packets of the whole network namespace,
//! so it needs an otherwise idle machine. `.ci/full links` runs it.

#![cfg(target_os = "linux")]

use replica_runtime::Node;
use replica_runtime::stores::Causal;
use rustix::process::{Pid, Signal, kill_process};
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::time::{Duration, Instant};
use std::{env, fs, io, thread};
use tokio::runtime::Runtime;
use tokio::task::JoinSet;

/// The variable that makes the test run as the node with this ID.
const NODE_ID: &str = "LARGE_CLUSTER_NODE";

/// Separates a node's replies from the output of the test harness.
const REPLY: &str = "reply: ";

const READY_LIMIT: Duration = Duration::from_secs(60);
const LIMIT: Duration = Duration::from_secs(150);
const IDLE_TIME: Duration = Duration::from_secs(13);
const CLIENTS_PER_NODE: u32 = 10;
const WRITES_PER_CLIENT: u32 = 20;

/// Runs a node, and executes the commands on standard input.
fn run_node(id: u32) {
    let mut lines = io::stdin().lines().map_while(Result::ok);
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    println!("{REPLY}{}", listener.local_addr().expect("an address"));
    let addresses = lines.next().expect("the addresses of all nodes");
    let builder = Node::builder(id)
        .in_memory()
        .listener(listener)
        .peers((1..).zip(addresses.split(' ')));
    let runtime = Runtime::new().expect("a runtime");
    let node = runtime.block_on(builder.start::<Causal>());
    let node = node.expect("the node starts");
    for command in lines {
        match command.as_str() {
            "ready" => runtime.block_on(node.ready()).expect("the node is ready"),
            "clients" => runtime.block_on(run_clients(&node)),
            _ => assert_eq!(command, "status"),
        }
        let peers = node.status().peers;
        let avoided = peers
            .iter()
            .filter(|peer| !peer.is_reachable || peer.is_suspected);
        println!("{REPLY}{}", avoided.count());
    }
}

/// Runs concurrent clients, which each write keys all over the cluster and read them back.
async fn run_clients(node: &Node<Causal>) {
    let mut clients = JoinSet::new();
    for client in 0..CLIENTS_PER_NODE {
        let node = node.clone();
        clients.spawn(async move {
            let mut session = node.session();
            for write in 0..WRITES_PER_CLIENT {
                let key = format!("{}/{client}/{}", node.id(), write / 2);
                let value = write.to_string();
                let put = node.put(&key, value.clone()).session(&mut session);
                put.await.expect("a write");
                let read = node.get(&key).session(&mut session).await;
                assert_eq!(read.expect("a read"), Some(value.into()));
            }
        });
    }
    clients.join_all().await;
}

/// The process of one node. Dropping it kills the process.
struct Process {
    child: Child,
    replies: Receiver<String>,
}

impl Process {
    fn spawn(id: u32) -> Self {
        let mut child = Command::new(env::current_exe().expect("a path"))
            .args(["--ignored", "--nocapture", "large_cluster::"])
            .env(NODE_ID, id.to_string())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("a process");
        let output = BufReader::new(child.stdout.take().expect("a pipe"));
        let (sender, replies) = mpsc::channel();
        thread::spawn(move || {
            for line in output.lines().map_while(Result::ok) {
                if let Some((_, reply)) = line.split_once(REPLY) {
                    let _test_ended = sender.send(reply.to_owned());
                }
            }
        });
        Self { child, replies }
    }

    fn send(&self, line: &str) {
        let mut input = self.child.stdin.as_ref().expect("a pipe");
        writeln!(input, "{line}").expect("the node runs");
    }

    fn reply(&self) -> String {
        let reply = self.replies.recv_timeout(LIMIT);
        reply.expect("the node replies")
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ended = self.child.kill().and_then(|()| self.child.wait());
    }
}

/// Runs a command on all nodes at once. Returns how many peers each node then considers
/// unreachable or suspects.
fn run_on_all(nodes: &[Process], command: &str) -> Vec<usize> {
    for node in nodes {
        node.send(command);
    }
    let count = |node: &Process| node.reply().parse().expect("a number");
    nodes.iter().map(count).collect()
}

/// Waits until each node avoids exactly `peers` of its peers.
fn until_all_avoid(nodes: &[Process], peers: usize) {
    let started = Instant::now();
    while run_on_all(nodes, "status") != vec![peers; nodes.len()] {
        assert!(
            started.elapsed() < LIMIT,
            "not all nodes avoid {peers} peers"
        );
        thread::sleep(Duration::from_millis(100));
    }
}

/// Starts a cluster, and waits until all nodes are ready and connected.
fn start(count: u32) -> Vec<Process> {
    let started = Instant::now();
    let nodes: Vec<Process> = (1..=count).map(Process::spawn).collect();
    let addresses: Vec<String> = nodes.iter().map(Process::reply).collect();
    for node in &nodes {
        node.send(&addresses.join(" "));
    }
    run_on_all(&nodes, "ready");
    until_all_avoid(&nodes, 0);
    let elapsed = started.elapsed();
    println!("{count} nodes: ready after {elapsed:.1?}");
    assert!(elapsed < READY_LIMIT);
    nodes
}

/// Returns a TCP counter of the network namespace.
fn tcp_counter(name: &str) -> u64 {
    let table = fs::read_to_string("/proc/net/snmp").expect("the kernel's counters");
    let mut rows = table.lines().filter(|line| line.starts_with("Tcp:"));
    let names = rows.next().expect("the names").split(' ');
    let values = rows.next().expect("the values").split(' ');
    let counter = names.zip(values).find(|(found, _)| *found == name);
    counter.expect("the counter").1.parse().expect("a number")
}

/// Returns the packets that an idle node sends per second, including TCP's acknowledgements.
fn idle_packets(nodes: &[Process]) -> u64 {
    // Unused lanes close within this time.
    thread::sleep(Duration::from_secs(40));
    let packets_before = tcp_counter("OutSegs");
    let dialled_before = tcp_counter("ActiveOpens");
    thread::sleep(IDLE_TIME);
    let packets = tcp_counter("OutSegs") - packets_before;
    let rate = packets / IDLE_TIME.as_secs() / nodes.len() as u64;
    println!("{} nodes: {rate} packets a second each", nodes.len());
    assert_eq!(
        tcp_counter("ActiveOpens"),
        dialled_before,
        "a node redialled"
    );
    assert_eq!(run_on_all(nodes, "status"), vec![0; nodes.len()]);
    rate
}

/// Returns the most file descriptors that any node has.
fn most_descriptors(nodes: &[Process]) -> usize {
    let count = |node: &Process| {
        let entries = fs::read_dir(format!("/proc/{}/fd", node.child.id()));
        entries.expect("the node runs").count()
    };
    let most = nodes.iter().map(count).max().expect("a node");
    println!("{} nodes: up to {most} descriptors each", nodes.len());
    most
}

/// Pauses one node of an idle cluster, and waits until all others have noticed that and its return.
fn pause_and_resume(nodes: &[Process]) {
    let (paused, others) = nodes.split_last().expect("a node");
    let pid = Pid::from_child(&paused.child);
    for (signal, avoided, event) in [(Signal::STOP, 1, "pause"), (Signal::CONT, 0, "return")] {
        let started = Instant::now();
        kill_process(pid, signal).expect("the node runs");
        until_all_avoid(others, avoided);
        println!(
            "a node's {event}: known to all after {:.1?}",
            started.elapsed()
        );
    }
}

/// C1, C5, C6.
#[test]
#[ignore = "needs an optimised build and an idle machine: run `.ci/full links`"]
fn hundred_nodes_serve_a_thousand_clients_and_their_idle_traffic_levels_off() {
    if let Ok(id) = env::var(NODE_ID) {
        return run_node(id.parse().expect("a node ID"));
    }
    let among_10 = idle_packets(&start(10));
    let among_30 = idle_packets(&start(30));
    let nodes = start(100);
    let started = Instant::now();
    run_on_all(&nodes, "clients");
    println!("1,000 clients: served after {:.1?}", started.elapsed());
    let among_100 = idle_packets(&nodes);
    assert!(among_10.max(among_30).max(among_100) <= 350);
    assert!(among_100 <= among_30 * 3 / 2);
    assert!(most_descriptors(&nodes) <= 150);
    pause_and_resume(&nodes);
}
