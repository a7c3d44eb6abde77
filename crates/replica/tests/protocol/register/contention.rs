//! Many clients on one key of a healthy cluster, in virtual time.

use bytes::Bytes;
use replica::api::Floor;
use replica::policies::register::{Register, RegisterWrite, Step};
use replica::sim::{SimConfig, Simulation};
use replica::{ClockKind, Config, Level, NodeId, Request};

use crate::sample;

const KEY: Bytes = Bytes::from_static(b"k");
const CLOCKS: [ClockKind; 2] = [
    ClockKind::Lamport,
    ClockKind::Hybrid {
        drift_bound_ms: 1_000,
    },
];

/// A client that repeats its requests. Each request depends on what the previous one has seen.
#[derive(Clone)]
struct Client {
    node: NodeId,
    requests: Vec<RegisterWrite>,
}

/// Reads and then increments, as the server does.
fn incrementing(node: u32) -> Client {
    let requests = vec![Step::Exists.into(), Step::increment(1).into()];
    Client {
        node: NodeId(node),
        requests,
    }
}

fn putting(node: u32) -> Client {
    Client {
        node: NodeId(node),
        requests: vec![RegisterWrite::put("0")],
    }
}

/// Runs the clients for a second, and returns how often each has completed its requests.
fn run(nodes: u32, clock: ClockKind, clients: &[Client]) -> Vec<usize> {
    let config = Config {
        clock,
        ..Config::new(NodeId(1), nodes)
    };
    let mut simulation = Simulation::<Register>::shipped(SimConfig {
        checks_every_step: false,
        ..SimConfig::new(config, 1)
    });
    simulation.network.min_latency_ms = 2;
    simulation.network.max_latency_ms = 3;
    let ask = |simulation: &mut Simulation<Register>, client: &Client, done: usize, floor| {
        let write = client.requests[done % client.requests.len()].clone();
        let request = Request::new(write.into_command(KEY), Level::Quorum);
        simulation.ask(client.node, request.after(floor))
    };
    let first = |client| (client, ask(&mut simulation, client, 0, Floor::default()), 0);
    let mut running: Vec<_> = clients.iter().map(first).collect();
    for _ in 0..1_000 {
        simulation.run_for(1);
        for (client, ticket, done) in &mut running {
            if let Some(reply) = simulation.take_reply(*ticket) {
                let seen = reply.expect("no request fails").seen().clone();
                *done += 1;
                *ticket = ask(&mut simulation, client, *done, seen);
            }
        }
    }
    assert_eq!(simulation.violations(), [""; 0]);
    running
        .iter()
        .map(|(client, _, done)| done / client.requests.len())
        .collect()
}

#[test]
fn contending_coordinators_take_equal_turns_and_their_clients_share_rounds() {
    for (nodes, clock) in [3, 5]
        .into_iter()
        .flat_map(|nodes| CLOCKS.map(|clock| (nodes, clock)))
        .take(sample(1, 4))
    {
        let alone = run(nodes, clock, &[incrementing(1)])[0];
        let clients: Vec<_> = (0..8 * nodes)
            .map(|it| incrementing(1 + it % nodes))
            .collect();
        let done = run(nodes, clock, &clients);
        let total: usize = done.iter().sum();
        assert!(total >= 8 * alone, "{alone}, {done:?}");
        assert!(
            done.iter().all(|it| 4 * it * done.len() >= 3 * total),
            "{done:?}"
        );
    }
}

#[test]
fn plain_writes_and_increments_of_one_key_both_make_progress() {
    for clock in CLOCKS.into_iter().skip(sample(1, 0)) {
        let mut clients: Vec<_> = (0..12).map(|it| putting(1 + it % 3)).collect();
        for node in 1..=3 {
            clients.push(incrementing(node));
            let done = run(3, clock, &clients);
            assert!(done.iter().all(|it| *it >= 4), "{clock:?}: {done:?}");
        }
    }
}
