//! A cluster whose nodes are processes, as an operator and a client see it.

mod failures;
mod limits;
mod overload;
mod slow_links;

use crate::common::cluster::{ProcessCluster, Setup, local_status};
use crate::common::running::{PATIENCE, all_nodes_agree};
use crate::common::{ask, complaint, free_ports, replicad, run, runtime, sample, until};
use crate::process::text;
use replicad::client::{Client, Value};
use std::collections::BTreeMap;
use std::fs::OpenOptions;
use std::io::Write as _;
use std::net::{Ipv4Addr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

pub(crate) type Cluster = ProcessCluster<ConfigFiles>;

/// Nodes on local ports, each with a configuration file that lists all nodes.
pub(crate) struct ConfigFiles {
    client_ports: Vec<u16>,
}

impl Setup for ConfigFiles {
    /// The node's ID minus 1.
    type Node = usize;

    fn start_command(cluster: &Cluster, i: usize) -> Command {
        let mut command = replicad(&["start", "--config"]);
        command.arg(cluster.config(i)).stdout(Stdio::null());
        command.env("REPLICAD_STORAGE__SNAPSHOT_DIR", std::env::temp_dir());
        command
    }

    fn status(cluster: &Cluster, i: usize) -> Option<serde_json::Value> {
        local_status(cluster.port(i))
    }
}

impl Cluster {
    /// Configures three nodes, and starts none.
    pub(crate) fn new() -> Self {
        Self::of(3, "")
    }

    /// So many nodes, with more settings.
    pub(crate) fn of(count: usize, more: &str) -> Self {
        let ports: Vec<u16> = (0..2 * count).map(|_| free_ports()).collect();
        let cluster = Self::with_setup(ConfigFiles {
            client_ports: ports[..count].to_vec(),
        });
        let nodes: Vec<String> = (0..count)
            .map(|i| {
                let id = i + 1;
                let peer = ports[count + i];
                let client = ports[i];
                format!(
                    r#"{{ id = {id}, address = "127.0.0.1:{peer}", client = "127.0.0.1:{client}" }}"#
                )
            })
            .collect();
        // Unoptimised nodes on a busy machine need longer than the default.
        let timeouts = if more.contains("[timeouts]") {
            ""
        } else {
            "[timeouts]\nrequest_ms = 12000\n"
        };
        for i in 0..count {
            let text = format!(
                "[node]\nid = {}\ndata_dir = {:?}\n[cluster]\nnodes = [{}]\n\
                 [listen]\nclients = \"127.0.0.1:{}\"\npeers = \"127.0.0.1:{}\"\n\
                 {timeouts}[storage]\nreserve_bytes = 0\n{more}",
                i + 1,
                cluster.data(i),
                nodes.join(", "),
                ports[i],
                ports[count + i],
            );
            std::fs::write(cluster.config(i), text).expect("a file");
        }
        cluster
    }

    /// A new cluster that serves.
    pub(crate) fn begun() -> Self {
        Self::new().begin()
    }

    /// The cluster, once it serves.
    pub(crate) fn begin(mut self) -> Self {
        for i in 0..self.ports().len() {
            self.start(i);
            until(|| self.ask(i, &[b"PING"]).is_some());
        }
        let port = self.port(1 % self.ports().len()).to_string();
        let word = run(&["bootstrap", "--port", &port]);
        assert!(word.status.success(), "{}", complaint(&word));
        self.until_up();
        self
    }

    /// Returns the client ports of all nodes.
    pub(crate) fn ports(&self) -> &[u16] {
        &self.setup.client_ports
    }

    pub(crate) fn port(&self, i: usize) -> u16 {
        self.ports()[i]
    }

    pub(crate) fn data(&self, i: usize) -> PathBuf {
        self.path(&format!("data-{i}"))
    }

    pub(crate) fn config(&self, i: usize) -> PathBuf {
        self.path(&format!("node-{i}.toml"))
    }

    /// Starts a node that writes its log there.
    pub(crate) fn start_with(&mut self, i: usize, log: Stdio) {
        let mut command = ConfigFiles::start_command(self, i);
        self.launch(i, command.stderr(log));
    }

    /// Stops a node and starts it again with one setting changed.
    pub(crate) fn restart_with(&mut self, i: usize, setting: &str) {
        self.stop(i);
        let mut command = ConfigFiles::start_command(self, i);
        self.launch(i, command.args(["--set", setting]));
    }

    /// Starts a node with a low hard limit on open files, and an even lower soft limit.
    fn start_with_few_descriptors(&mut self, i: usize) {
        let limited = "ulimit -Sn 200 && ulimit -Hn 400 && exec \"$0\" start --config \"$1\"";
        self.start_in_shell(i, limited);
    }

    /// Starts a node with a script, in which `$0` is the program and `$1` the configuration file.
    fn start_in_shell(&mut self, i: usize, script: &str) {
        let program = env!("CARGO_BIN_EXE_replicad");
        let mut command = Command::new("sh");
        command.args(["-c", script, program]).arg(self.config(i));
        self.launch(i, command.stdout(Stdio::null()).stderr(Stdio::piped()));
    }

    pub(crate) fn ask(&self, i: usize, words: &[&[u8]]) -> Option<Value> {
        ask(self.port(i), words)
    }

    /// Waits until all nodes show the same.
    pub(crate) fn until_equal(&self) {
        until(|| {
            let status = run(&["status", "--json", "--port", &self.port(0).to_string()]);
            serde_json::from_slice(&status.stdout).is_ok_and(|status| all_nodes_agree(&status, 3))
        });
    }
}

/// Adds to a file.
pub(crate) fn append(path: &Path, text: &str) {
    let mut file = OpenOptions::new().append(true).open(path).expect("a file");
    file.write_all(text.as_bytes()).expect("written");
}

/// What a client that writes has seen.
#[derive(Debug, Default)]
struct Written {
    /// The last value of each key that was acknowledged.
    acknowledged: BTreeMap<u64, u64>,
    /// How often a node refused, and what is no reason to try another.
    refusals: Vec<String>,
}

/// Writes until it is told to stop, each key once more than before, through the first node that answers:
/// a connection that is lost or refused, or a node that says that it is the wrong one to ask, is a reason to
/// ask the next; anything else is a refusal.
fn writer(ports: &[u16], stop: &AtomicBool) -> Written {
    let mut written = Written::default();
    runtime().block_on(async {
        let mut client = None::<Client>;
        let mut at = 0;
        let mut round = 0;
        while !stop.load(Ordering::Relaxed) {
            round += 1;
            let key = round % 50;
            let value = round;
            let started = Instant::now();
            loop {
                assert!(started.elapsed() < PATIENCE, "no node takes a write");
                let connected = match client.take() {
                    Some(client) => Ok(client),
                    None => Client::connect(ports[at % ports.len()]).await,
                };
                let Ok(mut connected) = connected else {
                    at += 1;
                    tokio::time::sleep(Duration::from_millis(5)).await;
                    continue;
                };
                let k = format!("k{key}");
                let v = value.to_string();
                connected.queue(&[b"SET", k.as_bytes(), v.as_bytes()]);
                match connected.receive().await {
                    Ok(Value::Error(refusal)) if is_elsewhere(&refusal) => at += 1,
                    Ok(Value::Error(refusal)) => {
                        written.refusals.push(refusal);
                        client = Some(connected);
                        break;
                    }
                    Ok(_) => {
                        written.acknowledged.insert(key, value);
                        client = Some(connected);
                        break;
                    }
                    Err(_) => at += 1,
                }
            }
        }
    });
    written
}

/// Whether a refusal means that another node is to be asked.
pub(crate) fn is_elsewhere(refusal: &str) -> bool {
    ["LOADING", "NODEFAILED"]
        .iter()
        .any(|code| refusal.starts_with(code))
        || refusal.starts_with("UNCERTAIN") && refusal.contains("before replying")
}

pub(crate) fn value_of(value: &Value) -> u64 {
    match value {
        Value::Bytes(bytes) => String::from_utf8_lossy(bytes).parse().expect("a number"),
        other => panic!("not a value: {other:?}"),
    }
}

/// Checks that every acknowledged write, or a later one, shows at every node.
fn check(cluster: &Cluster, written: &Written) {
    assert!(
        written.acknowledged.len() > 10,
        "hardly anything was written"
    );
    for (key, value) in &written.acknowledged {
        let key = format!("k{key}");
        let shown = [0, 1, 2].map(|i| {
            let read = cluster.ask(i, &[b"GET", key.as_bytes()]);
            value_of(&read.expect("the node answers"))
        });
        assert!(
            shown.iter().all(|shown| shown >= value),
            "{key}: {shown:?} of {value}"
        );
    }
}

#[test]
fn a_word_begins_the_cluster_and_what_is_written_through_one_is_read_through_another() {
    let mut cluster = Cluster::new();
    for i in 0..2 {
        cluster.start(i);
        until(|| cluster.ask(i, &[b"PING"]).is_some());
    }
    let refused = cluster.ask(0, &[b"SET", b"k", b"v"]).expect("an answer");
    assert!(
        format!("{refused:?}").contains(
            "LOADING node 1 does not belong to a cluster yet; to create a new cluster, start \
             all nodes and run `replicad bootstrap`"
        ),
        "{refused:?}"
    );
    cluster.start(2);
    let word = run(&["bootstrap", "--port", &cluster.port(0).to_string()]);
    assert!(word.status.success(), "{}", complaint(&word));
    let again = run(&["bootstrap", "--port", &cluster.port(2).to_string()]);
    assert!(!again.status.success(), "once");
    cluster.until_up();
    assert_eq!(cluster.ask(0, &[b"SET", b"k", b"v"]), Some(text("OK")));
    assert_eq!(cluster.ask(1, &[b"GET", b"k"]), Some(text("v")));
    assert_eq!(cluster.ask(2, &[b"DEL", b"k"]), Some(Value::Integer(1)));
    assert_eq!(cluster.ask(0, &[b"GET", b"k"]), Some(Value::Null));
    cluster.until_equal();
}

#[test]
fn a_node_that_is_killed_under_load_comes_back_and_nothing_acknowledged_is_lost() {
    let mut cluster = Cluster::begun();
    let stop = Arc::new(AtomicBool::new(false));
    let writers: Vec<_> = (0..2)
        .map(|i| {
            let mut ports = cluster.ports().to_vec();
            let stop = Arc::clone(&stop);
            ports.rotate_left(i);
            std::thread::spawn(move || writer(&ports, &stop))
        })
        .collect();
    for victim in [0, 1, 2, 0] {
        std::thread::sleep(Duration::from_millis(300));
        cluster.kill(victim);
        std::thread::sleep(Duration::from_millis(300));
        cluster.start(victim);
        cluster.until_up();
    }
    stop.store(true, Ordering::Relaxed);
    let mut latest = Written::default();
    for writer in writers {
        let written = writer.join().expect("no panic");
        // Of two writers of a key either may be the last.
        for (key, value) in written.acknowledged {
            let held = latest.acknowledged.entry(key).or_insert(value);
            *held = value.min(*held);
        }
    }
    check(&cluster, &latest);
    cluster.until_equal();
}

#[test]
fn a_crowd_of_clients_leaves_descriptors_for_peers() {
    let mut cluster = Cluster::begun();
    cluster.stop(0);
    cluster.start_with_few_descriptors(0);
    cluster.until_up();
    let address = (Ipv4Addr::LOCALHOST, cluster.port(0));
    let connect = |_| TcpStream::connect(address).expect("it listens");
    let crowd: Vec<TcpStream> = (0..400).map(connect).collect();
    cluster.kill(1);
    cluster.start(1);
    until(|| cluster.up_at(1) == 3);
    drop(crowd);
    until(|| cluster.ask(0, &[b"PING"]).is_some());
}

#[test]
fn a_hangup_ends_no_node() {
    let mut cluster = Cluster::new();
    cluster.start(0);
    until(|| cluster.ask(0, &[b"PING"]).is_some());
    cluster.signal(0, "HUP");
    assert!(cluster.ask(0, &[b"PING"]).is_some());
    cluster.stop(0);
}

#[test]
fn a_node_that_has_lost_its_data_recovers_from_the_others() {
    let keys: usize = sample(40, 200);
    let mut cluster = Cluster::begun();
    for n in 0..keys {
        let key = format!("k{n}");
        let value = n.to_string();
        let set = cluster.ask(n % 3, &[b"SET", key.as_bytes(), value.as_bytes()]);
        assert_eq!(set, Some(text("OK")));
    }
    for (victim, what) in [(1, "store"), (2, "")] {
        cluster.stop(victim);
        let lost = cluster.data(victim).join(what);
        remove(&lost);
        cluster.start(victim);
        cluster.until_up();
        assert_eq!(
            cluster.ask(victim, &[b"DBSIZE"]),
            Some(Value::Integer(keys as i64))
        );
    }
    cluster.until_equal();
}

#[test]
fn a_node_with_other_settings_of_the_store_is_refused_by_its_data_and_by_its_peers() {
    let mut cluster = Cluster::begun();
    assert_eq!(cluster.ask(0, &[b"SET", b"k", b"v"]), Some(text("OK")));
    cluster.until_equal();
    cluster.stop(2);
    append(&cluster.config(2), "[store]\npartitions = 3\n");
    let config = cluster.config(2);
    let refused = run(&["start", "--config", config.to_str().expect("UTF-8")]);
    assert!(!refused.status.success());
    let reason = complaint(&refused);
    assert!(reason.contains("store.partitions is 3 here"), "{reason}");
    // Without data it starts, and nobody talks to it.
    remove(&cluster.data(2));
    let log = std::fs::File::create(cluster.log(2)).expect("a file");
    cluster.start_with(2, log.into());
    let says = |what: &str| {
        let log = std::fs::read_to_string(cluster.log(2)).expect("a log");
        log.contains(what)
    };
    until(|| says("must have the same store settings, but store.partitions is"));
    assert_eq!(cluster.up_at(0), 2);
    assert_eq!(cluster.ask(1, &[b"GET", b"k"]), Some(text("v")));
}

#[test]
fn increments_and_members_through_three_processes_are_all_there() {
    let each: i64 = sample(40, 300);
    // Everything is sent at once, which takes an unoptimised node seconds.
    let cluster = Cluster::of(3, "[timeouts]\nrequest_ms = 60000\ndead_ms = 60000\n").begin();
    let clients: Vec<_> = cluster
        .ports()
        .iter()
        .enumerate()
        .map(|(i, port)| {
            let i = i as i64;
            let port = *port;
            std::thread::spawn(move || {
                runtime().block_on(async {
                    let mut client = Client::connect(port).await.expect("connected");
                    for n in 0..each {
                        let by = (n + i).to_string();
                        let member = format!("{i}-{n}");
                        client.queue(&[b"INCRBY", b"visits", by.as_bytes()]);
                        client.queue(&[b"SADD", b"visitors", member.as_bytes()]);
                        client.queue(&[b"SET", format!("k{n}").as_bytes(), b"between"]);
                    }
                    for _ in 0..each {
                        let counted = client.receive().await.expect("a reply");
                        assert!(matches!(counted, Value::Integer(_)), "{counted:?}");
                        assert_eq!(client.receive().await.expect("a reply"), Value::Integer(1));
                        assert_eq!(client.receive().await.expect("a reply"), text("OK"));
                    }
                });
            })
        })
        .collect();
    for client in clients {
        client.join().expect("no panic");
    }
    let sum: i64 = (0..3).map(|i| (0..each).map(|n| n + i).sum::<i64>()).sum();
    for i in 0..3 {
        assert_eq!(
            cluster.ask(i, &[b"GET", b"visits"]),
            Some(text(&sum.to_string()))
        );
        let size = cluster.ask(i, &[b"SCARD", b"visitors"]);
        assert_eq!(size, Some(Value::Integer(3 * each)));
    }
    assert_eq!(
        cluster.ask(0, &[b"SREM", b"visitors", b"1-7", b"9-9"]),
        Some(Value::Integer(1))
    );
    let is_member = cluster.ask(2, &[b"SISMEMBER", b"visitors", b"1-7"]);
    assert_eq!(is_member, Some(Value::Integer(0)));
    cluster.until_equal();
}

fn remove(path: &Path) {
    let removed = if path.is_dir() {
        std::fs::remove_dir_all(path)
    } else {
        std::fs::remove_file(path)
    };
    removed.expect("it was there");
}
