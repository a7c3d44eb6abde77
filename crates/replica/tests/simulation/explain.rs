//! What a replica reports about one key.

use bytes::Bytes;
use crdt::store::HeldBack;
use replica::sim::{SimConfig, Simulation};
use replica::{Command, Config, Level, NodeId, Request};

#[test]
fn report_names_the_node_that_holds_a_tombstone_back_until_the_purge() {
    let node = Config::new(NodeId(1), 3);
    let mut simulation = Simulation::<replica::Lww>::new(SimConfig::new(node, 1));
    let key = Bytes::from_static(b"k");
    // Every node sends a promise before node 3 fails.
    simulation.run_for(5_000);
    simulation.fail(NodeId(3));
    for command in [Command::put(key.clone(), "v".into()), Command::delete(key)] {
        let ticket = simulation.ask(NodeId(1), Request::new(command, Level::Quorum));
        assert!(simulation.wait(ticket).is_ok());
    }
    simulation.run_for(5_000);
    let explain = |simulation: &Simulation| {
        let node = simulation.partition(NodeId(1)).expect("up");
        node.explain(&Bytes::from_static(b"k"))
    };
    let explained = explain(&simulation);
    assert!(!explained.is_visible && explained.live.len() == 1);
    let tombstone = explained.tombstone.clone().expect("there is one");
    let of_node_3 =
        |(replica, _): &&(crdt::ReplicaId, HeldBack)| replica::api::node_of(*replica) == NodeId(3);
    assert_eq!(tombstone.held_back_by.iter().filter(of_node_3).count(), 1);
    assert!(
        explained.to_string().contains("held back by node 3"),
        "{explained}"
    );
    simulation.recover(NodeId(3));
    assert!(simulation.settle(60_000));
    simulation.run_for(10_000);
    let left = explain(&simulation);
    assert_eq!(
        left.tombstone, None,
        "the dead incarnation is retired, and the tombstone gone: {left}"
    );
}

#[test]
fn explanation_of_a_value_names_its_event() {
    let node = Config::new(NodeId(1), 3);
    let mut simulation = Simulation::<replica::Lww>::new(SimConfig::new(node, 2));
    let put = Command::put(Bytes::from_static(b"k"), "v".into());
    let ticket = simulation.ask(NodeId(2), Request::new(put, Level::Quorum));
    assert!(simulation.wait(ticket).is_ok());
    assert!(simulation.settle(60_000));
    let node = simulation.partition(NodeId(1)).expect("up");
    let explained = node.explain(&Bytes::from_static(b"k"));
    assert!(explained.is_visible && explained.tombstone.is_none());
    assert!(
        explained
            .to_string()
            .contains("written at node 2 with timestamp "),
        "{explained}"
    );
    let absent = node.explain(&Bytes::from_static(b"absent"));
    assert!(absent.to_string().contains("holds nothing"), "{absent}");
}
