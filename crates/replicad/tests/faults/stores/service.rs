//! The example service as processes, against a plain model of what its clients were told.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use super::cluster::current_program;
use super::network::Network;
use super::report;
use crate::cluster::{faketime, ip};

const MACHINES: u32 = 30;
const GRACE: Duration = Duration::from_secs(10);

/// No change takes this long to reach all copies unless it never does.
const LIMIT: Duration = Duration::from_secs(120);

/// One process of `shop`.
struct Process {
    child: Child,
    replies: BufReader<ChildStdout>,
}

struct Service {
    copies: BTreeMap<u32, Process>,
    network: Network,
    /// The reply that each query must get from every copy.
    model: BTreeMap<String, String>,
    /// The sessions that have not ended, oldest first.
    tokens: Vec<String>,
    writes: usize,
}

pub(crate) fn service_keeps_its_state_through_deploys_kills_partitions_and_a_wrong_clock() {
    let mut service = Service {
        copies: BTreeMap::new(),
        network: Network::new(MACHINES),
        model: BTreeMap::new(),
        tokens: Vec::new(),
        writes: 0,
    };
    service.grow_to(5);
    service.serve();
    service.check("the first requests");

    for machine in 1..=5 {
        service.write(machine);
        service.shut_down([machine]);
        service.start(machine, None);
        service.ask(machine, "endpoints");
    }
    service.check("a rolling deploy");

    for _ in 0..3 {
        service.copies.remove(&4);
        service.start(4, None);
        service.write(4);
        service.check("a kill");
    }

    service.network.partition(&[4, 5]);
    service.serve();
    sleep(4 * GRACE);
    service.network.heal();
    service.check("a partition beyond the grace period");

    service.start(6, Some("+2h"));
    service.ask(6, "endpoints");
    sleep(4 * GRACE);
    let refusal = service.ask(6, "login late mallory");
    assert!(refusal.contains("ahead of most other nodes"), "{refusal}");
    service.shut_down([6]);
    service.check("a wrong clock");

    service.grow_to(MACHINES);
    service.serve();
    service.shut_down(3..=MACHINES);
    service.check("scaling to 2");
    service.grow_to(MACHINES);
    service.model.insert("unswept".into(), "0".into());
    service.check("sweeping");
}

impl Service {
    fn start(&mut self, machine: u32, skew: Option<&str>) {
        let seed = self.copies.keys().next().copied().unwrap_or(machine);
        let mut command = Command::new("nsenter");
        command.arg(self.network.entrance(machine));
        let shop = current_program().with_file_name("../full/shop");
        assert!(shop.exists(), "use tests/faults, which builds the shop");
        command.arg(shop);
        command.args([
            endpoint(machine),
            endpoint(seed),
            GRACE.as_secs().to_string(),
        ]);
        command.env("SHOP_SECRET", "0123456789abcdef".repeat(4));
        if let Some(skew) = skew {
            command.env("LD_PRELOAD", faketime().expect("faketime is installed"));
            command.envs([
                ("FAKETIME", skew),
                ("FAKETIME_DONT_FAKE_MONOTONIC", "1"),
                ("DONT_FAKE_MONOTONIC", "1"),
            ]);
        }
        if self.copies.is_empty() {
            // The first copy is its own seed.
            self.network.add_local_address(machine, "127.0.0.2");
        }
        let child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let mut child = child.expect("the service starts");
        let replies = BufReader::new(child.stdout.take().expect("a pipe"));
        self.copies.insert(machine, Process { child, replies });
    }

    fn grow_to(&mut self, machines: u32) {
        for machine in self.copies.len() as u32 + 1..=machines {
            self.start(machine, None);
            // A copy replies once it has synced.
            self.ask(machine, "endpoints");
        }
        self.check(&format!("growing to {machines}"));
    }

    fn shut_down(&mut self, machines: impl IntoIterator<Item = u32>) {
        let close_input = |machine| {
            let mut copy = self.copies.remove(&machine).expect("the copy runs");
            copy.child.stdin = None;
            copy
        };
        for mut copy in Vec::from_iter(machines.into_iter().map(close_input)) {
            assert!(copy.child.wait().expect("a process").success());
        }
    }

    fn ask(&mut self, machine: u32, line: &str) -> String {
        let copy = self.copies.get_mut(&machine).expect("the copy runs");
        writeln!(copy.child.stdin.as_mut().expect("a pipe"), "{line}").expect("the copy reads");
        let mut reply = String::new();
        assert!(
            copy.replies
                .read_line(&mut reply)
                .is_ok_and(|bytes| bytes > 0),
            "copy {machine} has ended"
        );
        reply.trim_end().to_owned()
    }

    fn serve(&mut self) {
        for machine in Vec::from_iter(self.copies.keys().copied()) {
            self.write(machine);
        }
    }

    /// Sets a flag, starts two sessions, ends an old one and counts a request through one copy.
    fn write(&mut self, machine: u32) {
        self.writes += 1;
        let number = self.writes;
        let mut changes = vec![(
            format!("on flag-{number}"),
            format!("flag flag-{number}"),
            "true",
        )];
        for token in [format!("a{number}"), format!("b{number}")] {
            changes.push((format!("login {token} ada"), format!("user {token}"), "ada"));
            self.tokens.push(token);
        }
        let token = self.tokens.remove(0);
        changes.push((format!("logout {token}"), format!("user {token}"), "nobody"));
        for (command, query, reply) in changes {
            assert_eq!(self.ask(machine, &command), "ok");
            self.model.insert(query, reply.into());
        }
        assert!(!self.ask(machine, "request ada").starts_with("error"));
        self.model.insert("hits ada".into(), number.to_string());
    }

    /// Waits until every copy agrees with the model, and lists exactly the running copies.
    fn check(&mut self, what: &str) {
        let started = Instant::now();
        while let Some(difference) = self.difference() {
            assert!(started.elapsed() < LIMIT, "after {what}: {difference}");
            sleep(Duration::from_millis(200));
        }
        report(&format!("{what}: {:.1?}", started.elapsed()));
    }

    fn difference(&mut self) -> Option<String> {
        let machines = Vec::from_iter(self.copies.keys().copied());
        let running: BTreeSet<String> = machines.iter().copied().map(endpoint).collect();
        for machine in machines {
            let listed = self.ask(machine, "endpoints");
            let mut endpoints: Vec<&str> = listed.split(' ').collect();
            endpoints.sort_unstable();
            if !endpoints.iter().eq(&running) {
                return Some(format!("copy {machine} lists {listed}"));
            }
            for (query, expected) in self.model.clone() {
                let reply = self.ask(machine, &query);
                if reply != expected {
                    return Some(format!(
                        "copy {machine} replies {reply} to `{query}`, not {expected}"
                    ));
                }
            }
        }
        None
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _has_ended = self.child.kill();
        let _status = self.child.wait();
    }
}

fn endpoint(machine: u32) -> String {
    format!("{}:7946", ip(machine))
}
