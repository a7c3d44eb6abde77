//! A bridge with one network namespace for each node. Several such networks can exist at once.

use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Stdio};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use super::shape::bytes_per_second;
use crate::cluster::ip;
use crate::world::{lock, output, run};

/// A link queues 100 ms of traffic, and at least this many bytes.
const MIN_QUEUE_BYTES: f64 = 65_536.0;

pub(super) struct Network {
    bridge: String,
    nodes: u32,
    /// The name and the process of each line that delays a node's frames.
    lines: Mutex<Vec<(String, Child)>>,
}

impl Network {
    pub(super) fn new(nodes: u32) -> Self {
        static NETWORKS: AtomicU32 = AtomicU32::new(0);
        let bridge = format!("s{}", NETWORKS.fetch_add(1, Relaxed));
        run(&format!("ip link add {bridge} up type bridge"));
        let network = Self {
            bridge,
            nodes,
            lines: Mutex::default(),
        };
        for node in 1..=nodes {
            let name = network.name(node);
            run(&format!("ip netns add {name}"));
            run(&format!(
                "ip link add {name} up master {} type veth peer name eth0 netns {name}",
                network.bridge
            ));
            run(&format!("ip -n {name} addr add {}/24 dev eth0", ip(node)));
            run(&format!("ip -n {name} link set eth0 up"));
            // The results must not depend on the machine's default. BBR loses up to a quarter of
            // its packets in a short queue.
            run(&format!(
                "ip -n {name} route replace 10.77.0.0/24 dev eth0 congctl cubic"
            ));
        }
        network
    }

    pub(super) fn bridge(&self) -> &str {
        &self.bridge
    }

    /// Returns the name of a node's namespace, and of its port on the bridge.
    fn name(&self, node: u32) -> String {
        format!("{}n{node}", self.bridge)
    }

    /// Returns the argument with which `nsenter` enters a node's namespace.
    pub(super) fn entrance(&self, node: u32) -> String {
        format!("--net=/run/netns/{}", self.name(node))
    }

    /// Limits the rate at which a node receives, or lifts the limit.
    pub(super) fn limit(&self, node: u32, mbit: Option<u32>) {
        let port = self.name(node);
        let Some(mbit) = mbit else {
            return run(&format!(
                "tc qdisc replace dev {port} root pfifo limit 10000"
            ));
        };
        let queue = (bytes_per_second(mbit) / 10.0).max(MIN_QUEUE_BYTES);
        // A bucket of 10 ms keeps the rate when the kernel's timer is late.
        let bucket = (bytes_per_second(mbit) / 100.0).max(4_096.0);
        run(&format!(
            "tc qdisc replace dev {port} root tbf rate {mbit}mbit burst {bucket:.0} limit {queue:.0}"
        ));
    }

    /// Adds `round_trip_ms` between a node and all others, for good.
    pub(super) fn move_away(&self, node: u32, round_trip_ms: u64) {
        let port = self.name(node);
        let [near, far, site] = ["near", "far", "site"].map(|part| format!("{port}{part}"));
        let mut line = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/delay"))
            .args([&near, &far, &(round_trip_ms / 2).to_string()])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("Python is installed");
        let mut said = BufReader::new(line.stdout.take().expect("a pipe")).lines();
        assert!(said.next().is_some(), "cannot create a TAP device");
        run(&format!("ip link add {site} up type bridge"));
        for (device, master) in [(&near, &self.bridge), (&far, &site), (&port, &site)] {
            run(&format!(
                "ip link set {device} up txqueuelen 10000 master {master}"
            ));
        }
        lock(&self.lines).push((site, line));
    }

    pub(super) fn limit_all(&self, mbit: Option<u32>) {
        for node in 1..=self.nodes {
            self.limit(node, mbit);
        }
    }

    /// Returns the bytes that have passed a node's limit, with all headers.
    pub(super) fn received_bytes(&self, node: u32) -> u64 {
        let shown = output(&format!("tc -s -j qdisc show dev {}", self.name(node)));
        let shown: serde_json::Value = serde_json::from_slice(&shown.stdout).expect("JSON");
        shown[0]["bytes"].as_u64().expect("a byte count")
    }

    pub(super) fn total_bytes(&self) -> u64 {
        (1..=self.nodes).map(|node| self.received_bytes(node)).sum()
    }

    /// Drops all packets between the nodes in `side` and the others.
    pub(super) fn partition(&self, side: &[u32]) {
        for node in 1..=self.nodes {
            let is_across = |other: &u32| side.contains(other) != side.contains(&node);
            let across: Vec<String> = (1..=self.nodes).filter(is_across).map(ip).collect();
            self.iptables(node, &format!("-A INPUT -s {} -j DROP", across.join(",")));
        }
    }

    pub(super) fn heal(&self) {
        for node in 1..=self.nodes {
            self.iptables(node, "-F INPUT");
        }
    }

    /// Gives a node a further address, to which the others have no route.
    pub(super) fn add_local_address(&self, node: u32, address: &str) {
        let name = self.name(node);
        run(&format!("ip -n {name} link set lo up"));
        run(&format!("ip -n {name} addr add {address}/32 dev lo"));
    }

    pub(super) fn iptables(&self, node: u32, rule: &str) {
        run(&format!(
            "nsenter {} iptables -w {rule}",
            self.entrance(node)
        ));
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        for (site, mut line) in lock(&self.lines).drain(..) {
            // Waiting closes the standard input.
            let _ended = line.wait();
            let _gone = output(&format!("ip link del {site}"));
        }
        for node in 1..=self.nodes {
            let _gone = output(&format!("ip netns del {}", self.name(node)));
        }
        let _gone = output(&format!("ip link del {}", self.bridge));
    }
}
