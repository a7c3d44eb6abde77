//! A gossip cluster of identical processes, through its whole life.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex};
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use super::cluster::current_program;
use super::network::Network;
use super::report;
use crate::cluster::ip;
use crate::world::{lock, run};

const NODES: u32 = 30;

/// One process of `member-node`.
struct Instance {
    child: Child,
    address: String,
    view: Arc<Mutex<View>>,
}

/// What a process has printed.
#[derive(Default)]
struct View {
    members: BTreeSet<String>,
    failed: BTreeSet<String>,
    keys: BTreeSet<String>,
    /// The keys that it had when it had synced.
    synced: Option<BTreeSet<String>>,
}

struct Fleet {
    /// The running process of each machine.
    copies: BTreeMap<u32, Instance>,
    network: Network,
    next_port: u16,
    keys: BTreeSet<String>,
}

/// Copies form a cluster from one seed, and agree on its members in time. A pause takes no member
/// off the list. No value is lost in a partition without any seed, or while every node is replaced.
pub(crate) fn gossip_cluster_forms_heals_and_outlasts_all_its_nodes() {
    let mut fleet = Fleet {
        copies: BTreeMap::new(),
        network: Network::new(NODES),
        next_port: 7_000,
        keys: BTreeSet::new(),
    };
    let seed = format!("{}:{}", ip(1), 7_000 + NODES);
    for machine in (1..=NODES).rev() {
        fleet.start(machine, &seed);
    }
    fleet.await_agreement("forming", 10);
    fleet.check_idle_costs();
    fleet.write_everywhere();

    for machine in [3, 4, 17] {
        fleet.signal(machine, "STOP");
        sleep(Duration::from_secs(3));
        fleet.signal(machine, "CONT");
    }
    sleep(Duration::from_secs(12));
    fleet.shut_down(1);
    fleet.await_agreement("the seed's shutdown", 3);
    assert_eq!(fleet.take_failures(), BTreeSet::new());

    let crashed = fleet.kill(2);
    fleet.await_agreement("a crash", 15);
    let failures = fleet.take_failures();
    assert!(failures.iter().all(|(_, address)| *address == crashed));

    fleet.partition();
    fleet.start(1, &fleet.copies[&3].address.clone());
    fleet.await_agreement("a join", 3);
    fleet.replace_every_node();
}

impl Fleet {
    fn start(&mut self, machine: u32, seed: &str) {
        self.next_port += 1;
        let mut command = Command::new("nsenter");
        command.arg(self.network.entrance(machine));
        command.arg(current_program().with_file_name("member-node"));
        command.args([&format!("0.0.0.0:{}", self.next_port), seed]);
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let child = command.stderr(Stdio::null()).spawn();
        let mut child = child.expect("the node program starts");

        let view = Arc::<Mutex<View>>::default();
        let output = BufReader::new(child.stdout.take().expect("a pipe"));
        let shown = Arc::clone(&view);
        thread::spawn(move || {
            for line in output.lines().map_while(Result::ok) {
                lock(&shown).note(&line);
            }
        });
        let address = format!("{}:{}", ip(machine), self.next_port);
        let copy = Instance {
            child,
            address,
            view,
        };
        self.copies.insert(machine, copy);
    }

    fn signal(&self, machine: u32, signal: &str) {
        let process = self.copies[&machine].child.id();
        run(&format!("kill -{signal} {process}"));
    }

    /// Kills a process, and returns its address.
    fn kill(&mut self, machine: u32) -> String {
        let copy = self.copies.remove(&machine).expect("the node runs");
        copy.address.clone()
    }

    fn shut_down(&mut self, machine: u32) {
        let mut copy = self.copies.remove(&machine).expect("the node runs");
        // Waiting closes the input.
        assert!(copy.child.wait().expect("a process").success());
    }

    fn write(&mut self, machine: u32) {
        let key = format!("key {}", self.keys.len());
        let copy = self.copies.get_mut(&machine).expect("the node runs");
        writeln!(copy.child.stdin.as_mut().expect("a pipe"), "{key}").expect("the node reads");
        self.keys.insert(key);
    }

    fn write_everywhere(&mut self) {
        let machines: Vec<u32> = self.copies.keys().copied().collect();
        machines.into_iter().for_each(|it| self.write(it));
    }

    /// Waits until every node lists exactly the running ones, and has every key.
    fn await_agreement(&self, what: &str, seconds: u64) {
        let all: BTreeSet<_> = self.copies.values().map(|it| it.address.clone()).collect();
        let taken = wait(what, seconds, || {
            let mut views = self.copies.values().map(|copy| lock(&copy.view));
            views.all(|view| view.members == all && view.keys == self.keys)
        });
        report(&format!("{what}: {taken:.1?}"));
    }

    /// Returns who has reported whom as failed since the previous call.
    fn take_failures(&self) -> BTreeSet<(u32, String)> {
        let of_copy = |(machine, copy): (&u32, &Instance)| {
            let (machine, failed) = (*machine, std::mem::take(&mut lock(&copy.view).failed));
            failed.into_iter().map(move |address| (machine, address))
        };
        self.copies.iter().flat_map(of_copy).collect()
    }

    /// Checks that the seed costs at most twice as much as the median node.
    fn check_idle_costs(&self) {
        sleep(Duration::from_secs(10));
        let received = || (1..=NODES).map(|machine| self.network.received_bytes(machine));
        self.network.limit_all(None);
        let before: Vec<u64> = received().collect();
        sleep(Duration::from_secs(10));
        let bytes = received()
            .zip(before)
            .map(|(now, before)| (now - before) / 10);
        let descriptors = self.copies.values().map(|copy| {
            let open = std::fs::read_dir(format!("/proc/{}/fd", copy.child.id()));
            open.expect("a process").count() as u64
        });
        let costs: [(_, Vec<u64>); 2] = [
            ("idle bytes per second", bytes.collect()),
            ("descriptors", descriptors.collect()),
        ];
        for (name, mut costs) in costs {
            let seed = costs[0];
            costs.sort_unstable();
            let median = costs[costs.len() / 2];
            report(&format!(
                "{name}: {seed} at the seed, {median} in the median"
            ));
            assert!(seed <= 2 * median);
        }
    }

    fn partition(&mut self) {
        let even: Vec<u32> = (2..=NODES).step_by(2).collect();
        self.network.partition(&even);
        self.write_everywhere();
        sleep(Duration::from_secs(20));
        self.network.heal();
        self.await_agreement("healing", 60);
        sleep(Duration::from_secs(10));

        let failures = self.take_failures();
        assert!(!failures.is_empty(), "the partition had no effect");
        for (machine, address) in failures {
            let mut copies = self.copies.iter();
            let (failed, _) = copies
                .find(|(_, it)| it.address == address)
                .expect("a node");
            assert_ne!(machine % 2, failed % 2, "{address} was on the same side");
        }
    }

    /// Replaces three nodes at a time, as soon as their predecessors' replacements have synced.
    fn replace_every_node(&mut self) {
        let machines: Vec<u32> = self.copies.keys().copied().collect();
        for group in machines.chunks(3) {
            let survivor = machines.iter().find(|it| !group.contains(it));
            let survivor = *survivor.expect("another node");
            self.write(survivor);
            let has_all = || lock(&self.copies[&survivor].view).keys == self.keys;
            wait("a write", 10, has_all);
            let seed = self.copies[&survivor].address.clone();
            let mut older = self.keys.clone();
            older.remove(&format!("key {}", self.keys.len() - 1));

            for &machine in group {
                match machine % 2 {
                    0 => drop(self.kill(machine)),
                    _ => self.shut_down(machine),
                }
                self.start(machine, &seed);
            }
            for machine in group {
                let view = &self.copies[machine].view;
                wait("syncing", 10, || lock(view).synced.is_some());
                assert!(
                    lock(view)
                        .synced
                        .as_ref()
                        .is_some_and(|it| it.is_superset(&older))
                );
            }
            let is_spread = || {
                self.copies
                    .values()
                    .all(|it| lock(&it.view).keys == self.keys)
            };
            wait("spreading", 10, is_spread);
        }
        self.await_agreement("the last replacement", 15);
    }
}

impl View {
    fn note(&mut self, line: &str) {
        let (kind, subject) = line.split_once(' ').unwrap_or_default();
        match kind {
            "joined" => drop(self.members.insert(subject.into())),
            "left" => drop(self.members.remove(subject)),
            "failed" => {
                self.members.remove(subject);
                self.failed.insert(subject.into());
            }
            "has" => drop(self.keys.insert(subject.into())),
            "synced" => self.synced = Some(self.keys.clone()),
            // A kill can cut the last line short.
            _ => {}
        }
    }
}

impl Drop for Instance {
    fn drop(&mut self) {
        let _has_ended = self.child.kill();
        let _status = self.child.wait();
    }
}

/// Waits for up to `seconds` until `is_done`, and returns the time taken.
fn wait(what: &str, seconds: u64, is_done: impl Fn() -> bool) -> Duration {
    let start = Instant::now();
    while !is_done() {
        let limit = Duration::from_secs(seconds);
        assert!(start.elapsed() < limit, "{what} takes over {limit:?}");
        sleep(Duration::from_millis(20));
    }
    start.elapsed()
}
