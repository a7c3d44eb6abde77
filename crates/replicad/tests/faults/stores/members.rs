//! A gossip cluster of identical processes, through its whole life.

use std::collections::BTreeSet;
use std::thread::sleep;
use std::time::Duration;

use super::fleet::{Fleet, wait};
use super::report;
use crate::cluster::ip;
use crate::world::lock;

const NODES: u32 = 30;

/// Copies form a cluster from one seed, and agree on its members in time. A pause takes no member
/// off the list. No value is lost in a partition without any seed, or while every node is replaced.
pub(crate) fn gossip_cluster_forms_heals_and_outlasts_all_its_nodes() {
    let mut fleet = Fleet::new(NODES);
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
    fleet.shut_down([1]);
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
            self.await_keys(&[survivor], 10);
            let seed = self.copies[&survivor].address.clone();
            let mut older = self.keys.clone();
            older.remove(&format!("key {}", self.keys.len() - 1));

            for &machine in group {
                match machine % 2 {
                    0 => drop(self.kill(machine)),
                    _ => self.shut_down([machine]),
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
            self.await_keys(&machines, 10);
        }
        self.await_agreement("the last replacement", 15);
    }
}
