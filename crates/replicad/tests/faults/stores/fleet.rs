//! Identical processes of a gossip node, and what each has printed.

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

/// One process of `member-node`.
pub(super) struct Instance {
    pub(super) child: Child,
    pub(super) address: String,
    pub(super) view: Arc<Mutex<View>>,
}

/// What a process has printed.
#[derive(Default)]
pub(super) struct View {
    pub(super) members: BTreeSet<String>,
    failed: BTreeSet<String>,
    pub(super) keys: BTreeSet<String>,
    /// The keys that it had when it had synced.
    pub(super) synced: Option<BTreeSet<String>>,
    pub(super) error: Option<String>,
}

pub(super) struct Fleet {
    /// The running process of each machine.
    pub(super) copies: BTreeMap<u32, Instance>,
    pub(super) network: Network,
    next_port: u16,
    pub(super) keys: BTreeSet<String>,
}

impl Fleet {
    /// Connects `machines` that run nothing yet. The first process gets port 7001, the next 7002.
    pub(super) fn new(machines: u32) -> Self {
        Self {
            copies: BTreeMap::new(),
            network: Network::new(machines),
            next_port: 7_000,
            keys: BTreeSet::new(),
        }
    }

    pub(super) fn start(&mut self, machine: u32, seed: &str) {
        self.start_on("0.0.0.0", machine, seed);
    }

    /// Starts a process that listens on `host`.
    pub(super) fn start_on(&mut self, host: &str, machine: u32, seed: &str) {
        self.next_port += 1;
        let mut command = Command::new("nsenter");
        command.arg(self.network.entrance(machine));
        command.arg(current_program().with_file_name("member-node"));
        command.args([&format!("{host}:{}", self.next_port), seed]);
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

    pub(super) fn signal(&self, machine: u32, signal: &str) {
        let process = self.copies[&machine].child.id();
        run(&format!("kill -{signal} {process}"));
    }

    /// Kills a process, and returns its address.
    pub(super) fn kill(&mut self, machine: u32) -> String {
        let copy = self.copies.remove(&machine).expect("the node runs");
        copy.address.clone()
    }

    /// Shuts the processes of `machines` down at once, each after its writes have completed.
    pub(super) fn shut_down(&mut self, machines: impl IntoIterator<Item = u32>) {
        let close_input = |machine| {
            let mut copy = self.copies.remove(&machine).expect("the node runs");
            copy.child.stdin = None;
            copy
        };
        for mut copy in Vec::from_iter(machines.into_iter().map(close_input)) {
            let status = copy.child.wait().expect("a process");
            assert!(status.success(), "{:?}", lock(&copy.view).error);
        }
    }

    pub(super) fn write(&mut self, machine: u32) {
        self.write_value(machine, "value");
    }

    pub(super) fn write_value(&mut self, machine: u32, value: &str) {
        let key = format!("key {}", self.keys.len());
        let copy = self.copies.get_mut(&machine).expect("the node runs");
        let input = copy.child.stdin.as_mut().expect("a pipe");
        writeln!(input, "{key}={value}").expect("the node reads");
        self.keys.insert(key);
    }

    pub(super) fn write_everywhere(&mut self) {
        let machines: Vec<u32> = self.copies.keys().copied().collect();
        machines.into_iter().for_each(|it| self.write(it));
    }

    /// Waits until every node lists exactly the running ones, and has every key.
    pub(super) fn await_agreement(&self, what: &str, seconds: u64) {
        let all: BTreeSet<_> = self.copies.values().map(|it| it.address.clone()).collect();
        let taken = wait(what, seconds, || {
            let mut views = self.copies.values().map(|copy| lock(&copy.view));
            views.all(|view| view.members == all && view.keys == self.keys)
        });
        report(&format!("{what}: {taken:.1?}"));
    }

    /// Waits until the nodes on `machines` have every key.
    pub(super) fn await_keys(&self, machines: &[u32], seconds: u64) {
        let has_all = |machine| lock(&self.copies[machine].view).keys == self.keys;
        wait("the keys", seconds, || machines.iter().all(has_all));
    }

    /// Returns who has reported whom as failed since the previous call.
    pub(super) fn take_failures(&self) -> BTreeSet<(u32, String)> {
        let of_copy = |(machine, copy): (&u32, &Instance)| {
            let machine = *machine;
            let failed = std::mem::take(&mut lock(&copy.view).failed);
            failed.into_iter().map(move |address| (machine, address))
        };
        self.copies.iter().flat_map(of_copy).collect()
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
            "error" => self.error = Some(subject.into()),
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
pub(super) fn wait(what: &str, seconds: u64, is_done: impl Fn() -> bool) -> Duration {
    let start = Instant::now();
    while !is_done() {
        let limit = Duration::from_secs(seconds);
        assert!(start.elapsed() < limit, "{what} takes over {limit:?}");
        sleep(Duration::from_millis(20));
    }
    start.elapsed()
}
