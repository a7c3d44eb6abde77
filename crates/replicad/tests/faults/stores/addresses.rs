//! Gossip nodes behind a firewall or NAT, and on a host with a container bridge.

use super::fleet::{Fleet, wait};
use crate::cluster::ip;
use crate::world::lock;

/// The addresses of a bridge and of a container on it. Only their own machine reaches them.
const BRIDGE: &str = "10.77.1.1";
const CONTAINER: &str = "10.77.1.2";

pub(crate) fn node_behind_a_firewall_learns_why_it_cannot_sync() {
    let mut fleet = Fleet::new(2);
    let seed = format!("{}:7001", ip(1));
    fleet.network.iptables(2, "-A INPUT -p tcp --syn -j DROP");
    fleet.start(1, &seed);
    fleet.start(2, &seed);

    let node = &fleet.copies[&2];
    wait("the error", 40, || lock(&node.view).error.is_some());
    let error = lock(&node.view).error.take().unwrap_or_default();
    for part in ["firewall", &seed, &node.address] {
        assert!(error.contains(part), "{error}");
    }
}

pub(crate) fn seed_behind_nat_is_reached_where_it_has_replied() {
    let mut fleet = Fleet::new(3);
    fleet.network.add_local_address(1, CONTAINER);
    let target = format!("--to-destination {CONTAINER}:7001");
    let rule = format!("-t nat -A PREROUTING -p tcp --dport 8000 -j DNAT {target}");
    fleet.network.iptables(1, &rule);
    let published = format!("{}:8000", ip(1));
    fleet.start_on(CONTAINER, 1, &format!("{CONTAINER}:7001"));
    fleet.start(2, &published);
    fleet.start(3, &published);

    fleet.write_everywhere();
    fleet.await_keys(&[1, 2, 3], 30);
}

pub(crate) fn host_with_a_bridge_publishes_the_address_that_remote_nodes_reach() {
    let mut fleet = Fleet::new(3);
    for address in [BRIDGE, CONTAINER] {
        fleet.network.add_local_address(1, address);
    }
    let bridge = format!("{BRIDGE}:7001");
    fleet.start(1, &bridge);
    fleet.write(1);
    let host = fleet.copies.remove(&1).expect("the node runs");
    fleet.start_on(CONTAINER, 1, &bridge);
    fleet.await_keys(&[1], 15);
    fleet.shut_down([1]);
    fleet.copies.insert(1, host);

    fleet.start(2, &format!("{}:7001", ip(1)));
    fleet.start(3, &fleet.copies[&2].address.clone());
    fleet.write_everywhere();
    fleet.await_keys(&[1, 2, 3], 30);
    let host = &fleet.copies[&1].address;
    wait("publishing", 30, || {
        let mut copies = fleet.copies.values();
        copies.all(|it| lock(&it.view).members.contains(host))
    });
}
