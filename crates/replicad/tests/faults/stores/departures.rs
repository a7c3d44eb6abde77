//! Gossip nodes without disks shut down at once, right after their writes.

use super::fleet::Fleet;
use super::shape::KIB;
use crate::cluster::ip;

pub(crate) fn writes_survive_the_shutdown_of_all_but_a_few_nodes() {
    for (nodes, stayers) in [(2, 1), (5, 1), (20, 2)] {
        let mut fleet = formed(nodes);
        fleet.write_everywhere();
        fleet.shut_down(1..=nodes - stayers);
        fleet.await_agreement(&format!("from {nodes} nodes to {stayers}"), 15);
    }
}

pub(crate) fn writes_survive_a_shutdown_behind_a_slow_link() {
    let mut fleet = formed(4);
    fleet.network.limit_all(Some(8));
    let value = "v".repeat(16 * KIB);
    for _ in 0..300 {
        fleet.write_value(1, &value);
    }
    fleet.shut_down([1]);
    fleet.await_agreement("spreading", 60);
}

fn formed(nodes: u32) -> Fleet {
    let mut fleet = Fleet::new(nodes);
    for machine in 1..=nodes {
        fleet.start(machine, &format!("{}:7001", ip(1)));
    }
    fleet.await_agreement("forming", 30);
    fleet
}
