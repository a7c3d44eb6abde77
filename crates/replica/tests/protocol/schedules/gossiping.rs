//! Nodes that gossip, message by message: whom they tell, and what an answer costs.

use replica::NodeId;
use replica::api::{Gossip, incarnation};
use replica::protocol::{Envelope, Message};

use crate::schedules::{A, B, C};
use crate::support::{Bench, Flight};

const K: &str = "k";

/// Six nodes, each of which tells two others.
fn bench() -> Bench {
    Bench::new(6, |config| {
        let fanout = 2;
        let peers = Vec::new();
        config.gossip = Some(Gossip { fanout, peers });
    })
}

fn probes(bench: &mut Bench, node: u32) -> Vec<Flight> {
    bench.tick(node);
    bench.take(|f| matches!(f.envelope.message, Message::Probe { .. }))
}

#[test]
fn probed_node_asks_to_sync_only_if_its_context_differs() {
    let mut bench = bench();
    let told = probes(&mut bench, A);
    assert_eq!(told.len(), 2);
    assert!(bench.bag.is_empty(), "a digest is all that is sent");
    let same = told[0].to;
    told.into_iter().for_each(|f| bench.arrive(f));
    assert!(bench.bag.is_empty());
    assert_eq!(bench.node(same).counters().probes_differed, 0);
    bench.write_one(A, K, Some("v"));
    assert_eq!(bench.bag.len(), 2, "new writes go out at once, as far");
    bench.lose_all();
    for probe in probes(&mut bench, A) {
        let node = probe.to;
        bench.arrive(probe);
        assert_eq!(bench.node(node).counters().probes_differed, 1);
        bench.run(|f| f.among(&[A, node]));
        assert_eq!(bench.shows(node, K), Some("v"));
    }
    let lacks = bench.node(A).status().lacks;
    assert!(
        lacks.is_empty(),
        "nobody keeps what so many know: {lacks:?}"
    );
}

#[test]
fn logs_are_trimmed_by_their_size() {
    let mut bench = Bench::new(3, |config| {
        let fanout = 1;
        let peers = Vec::new();
        config.gossip = Some(Gossip { fanout, peers });
        config.max_log_events = 1;
    });
    for key in ["a", "b", "c"] {
        bench.write_one(A, key, Some("v"));
    }
    bench.tick(A);
    assert_eq!(bench.node(A).status().log_events, 1);
}

#[test]
fn nobody_speaks_for_another() {
    let mut bench = bench();
    bench.write_one(B, K, Some("v"));
    let flight = bench.bag.remove(0);
    bench.lose_all();
    let to = flight.to;
    let stranger = incarnation(NodeId(60), 1, 1);
    for from in [Some(stranger), None] {
        let envelope = Envelope {
            from,
            ..flight.envelope.clone()
        };
        let fenced = bench.node(to).counters().fenced_messages;
        bench.arrive(Flight {
            envelope,
            ..flight.clone()
        });
        assert_eq!(bench.node(to).counters().fenced_messages, fenced + 1);
        assert_eq!(bench.shows(to, K), None);
    }
    bench.arrive(flight);
    assert_eq!(bench.shows(to, K), Some("v"));
}

/// A cloned disk: the first node hears of events in its name that it has not made. There is nobody whom it could ask
/// to confirm it.
#[test]
fn a_node_that_has_to_give_up_its_name_takes_another() {
    let mut bench = Bench::new(3, |config| {
        let fanout = 2;
        let peers = Vec::new();
        config.gossip = Some(Gossip { fanout, peers });
        config.durable = true;
        config.restart_patience_ms = 5_000;
    });
    bench.write_one(A, "a", Some("v"));
    bench.run(|_| true);
    let disk = bench.disk(A);
    let first = bench.start_twin(A, disk);
    bench.write_one(A, "b", Some("twin"));
    bench.run(|f| f.goes(A, B));
    bench.lose_all();
    let name = first.0.incarnation();
    bench.swap(A, first);
    for _ in 0..5 {
        [A, B].into_iter().for_each(|node| bench.tick(node));
        bench.run(|_| true);
    }
    let now = bench.node(A).incarnation();
    assert!(now.is_some() && now != name, "{now:?}");
    assert_eq!(bench.shows(A, "b"), Some("twin"));
    bench.write_one(A, "c", Some("v"));
    bench.run(|_| true);
    assert_eq!(bench.shows(B, "c"), Some("v"));
}

/// A seed that lists nobody, and nodes that list the seed alone.
#[test]
fn a_node_that_is_in_no_list_is_asked_for_what_its_log_names_no_more() {
    let mut bench = Bench::new(3, |config| {
        let fanout = 1;
        let peers = vec![NodeId(A)];
        config.gossip = Some(Gossip { fanout, peers });
        config.max_log_events = 1;
    });
    for key in ["a", "b", "c"] {
        bench.write_one(B, key, Some("v"));
    }
    bench.lose_all();
    for _ in 0..5 {
        for node in [A, B] {
            bench.tick(node);
            bench.run(|_| true);
        }
    }
    assert_eq!(
        ["a", "b", "c"].map(|key| bench.shows(A, key)),
        [Some("v"); 3]
    );
}

#[test]
fn empty_node_whose_own_peers_are_down_fetches_from_a_node_that_probes_it() {
    const D: u32 = 4;
    let mut bench = Bench::new(4, |config| {
        let fanout = 3;
        let peers = [A, B, C].map(NodeId).into();
        config.gossip = Some(Gossip { fanout, peers });
    });
    bench.write_one(D, K, Some("v"));
    bench.lose_all();
    bench.lose_data(C);

    for _ in 0..20 {
        for node in [C, D] {
            bench.tick(node);
            bench.run(|flight| flight.among(&[C, D]));
            bench.lose_all();
        }
    }
    assert_eq!(bench.shows(C, K), Some("v"));
}

/// Too many keys for a request out of turn.
const MANY_KEYS: &[&str] = &["a", "b", "c", "d", "e", K];

/// Three nodes, of which C has just lost the `keys` and is told that the others are unreachable.
fn bench_with_unconnected_empty_node(keys: &[&'static str]) -> Bench {
    let mut bench = Bench::new(3, |config| {
        let fanout = 2;
        let peers = Vec::new();
        config.gossip = Some(Gossip { fanout, peers });
    });
    for key in keys {
        bench.write_one(A, key, Some("v"));
    }
    bench.settle();
    bench.lose_data(C);
    for peer in [A, B] {
        bench.hint(C, peer, false);
    }
    bench
}

/// The TCP transport may carry messages before it reports their receiver as reachable.
#[test]
fn empty_node_fetches_one_copy_while_its_connections_open() {
    for (first_to_tick, keys) in [(A, MANY_KEYS), (C, MANY_KEYS), (C, &[K])] {
        let mut bench = bench_with_unconnected_empty_node(keys);
        bench.tick(first_to_tick);
        bench.run(|flight| flight.kind() != "sync answer");
        for peer in [A, B] {
            bench.hint(C, peer, true);
        }
        bench.run(|_| true);

        assert_eq!(bench.shows(C, K), Some("v"));
        assert_eq!(bench.node(C).counters().fetched_duplicate_bytes, 0);
    }
}

#[test]
fn empty_node_fetches_although_its_live_and_its_dead_peer_are_both_reported_wrongly() {
    let mut bench = bench_with_unconnected_empty_node(MANY_KEYS);
    bench.hint(C, B, true);
    for _ in 0..40 {
        for node in [A, C] {
            bench.tick(node);
            bench.run(|flight| flight.among(&[A, C]));
            bench.lose_all();
        }
    }
    assert_eq!(bench.shows(C, K), Some("v"));
}
