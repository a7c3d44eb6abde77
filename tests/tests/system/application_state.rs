//! Derived structs, lists and text as the values of a replicated store.

use bytes::Bytes;
use crdt::{Causal, Crdt, Edit, OrList, Register, Text, TotalWinsCounter};
use rand::RngExt as _;
use replica::sim::{SimConfig, Simulation};
use replica::{CausalValue, CausalWrite, Command, Config, Level, NodeId, Outcome, Request};
use replica_runtime::testing::Cluster;
use serde::{Deserialize, Serialize};
use std::error::Error;

const KEY: Bytes = Bytes::from_static(b"board");

#[derive(Crdt)]
struct Board {
    cards: OrList<Register<char>>,
    notes: Text,
    votes: TotalWinsCounter,
}

/// Records a unique mark in every field, and changes earlier data too.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
struct Mark(char);

impl CausalWrite for Mark {
    type Store = Board;

    fn apply(&self, board: &mut Edit<'_, Board>) -> bool {
        board.cards().push(|card| card.set(self.0));
        let last = board.cards.len() - 1;
        board.cards().move_item(0, last).expect("valid indices");
        // Replaces the full stop that an earlier write has left at the start.
        let stop = usize::from(board.notes.chars().next() == Some('.'));
        let marked = format!(".{}", self.0);
        board
            .notes()
            .splice(..stop, &marked)
            .expect("a valid range");
        board.votes().add(1);
        true
    }

    fn size(&self) -> usize {
        size_of::<char>()
    }
}

/// Returns the marks in ascending order, after checking that all fields agree on them.
fn marks(board: &Board) -> Vec<char> {
    let cards = board.cards.iter().filter_map(Register::get);
    let mut cards: Vec<char> = cards.copied().collect();
    let mut notes: Vec<char> = board.notes.chars().filter(|c| *c != '.').collect();
    cards.sort_unstable();
    notes.sort_unstable();
    assert_eq!(cards, notes);
    assert_eq!(board.votes.value(), cards.len() as i128);
    cards
}

fn simulate(seed: u64) {
    let config = Config {
        durable: true,
        resend_ms: 20,
        request_timeout_ms: 300,
        ..Config::new(NodeId(1), 3)
    };
    let mut simulation = Simulation::<CausalValue<Mark>>::shipped(SimConfig {
        checks_every_step: false,
        ..SimConfig::new(config, seed)
    });
    simulation.network.loss = 0.3;
    simulation.network.straggler = 0.2;
    let mut acknowledged = Vec::new();
    for mark in 'A'..='z' {
        let rng = simulation.rng();
        let [node, other] = [(); 2].map(|()| NodeId(rng.random_range(1..=3)));
        match rng.random_range(0..10) {
            0..6 => {
                let write = Request::new(Command::write(KEY, Mark(mark)), Level::One);
                let ticket = simulation.ask(node, write);
                acknowledged.extend(simulation.wait(ticket).map(|_| mark));
            }
            6 => simulation.network.cut(node, other),
            7 => simulation.network.heal(),
            8 => simulation.restart(node),
            _ => simulation.run_for(100),
        }
    }
    assert!(simulation.settle(60_000), "the cluster does not converge");
    simulation.check_final();
    assert_eq!(simulation.violations(), [""; 0]);
    let ticket = simulation.ask(NodeId(1), Request::new(Command::get(KEY), Level::All));
    let Ok(Outcome::Read { cell, .. }) = simulation.wait(ticket) else {
        panic!("all nodes are up");
    };
    assert!(!acknowledged.is_empty());
    assert_eq!(marks(&cell), acknowledged);
}

#[test]
fn every_write_counts_once_despite_losses_partitions_and_restarts() {
    let seeds =
        std::env::var("APPLICATION_SEEDS").map_or(Ok(super::sample(2, 8)), |seeds| seeds.parse());
    for seed in 0..seeds.expect("a number") {
        println!("seed {seed}");
        simulate(seed);
    }
}

#[tokio::test]
async fn concurrent_edits_through_networked_nodes_all_apply() -> Result<(), Box<dyn Error>> {
    let cluster = Cluster::<Causal<Board>>::start_with(3, |_, builder| {
        builder.configure(|config| config.request_timeout_ms = 60_000)
    })
    .await;
    let edit = |node, mark| {
        let call = cluster
            .node(node)
            .edit(KEY, move |board| Mark(mark).apply(board));
        call.into_future()
    };
    edit(1, 'a').await?;
    tokio::try_join!(edit(1, 'b'), edit(2, 'c'), edit(3, 'd'))?;
    let board = cluster.node(2).get(KEY).await?.ok_or("the key is absent")?;
    assert_eq!(marks(&board), ['a', 'b', 'c', 'd']);
    Ok(())
}
