use crdt::store::LwwCell;
use crdt::{CausalReplica, TotalWinsCounter, Crdt, OrList, LwwRegister, OrMap, PnCounter};

struct NotDerived;

#[derive(Crdt)]
struct Card {
    title: String,
    count: u64,
    weight: f64,
    items: Vec<String>,
    owner: LwwRegister<String>,
    state: LwwCell<String>,
    votes: PnCounter,
    scores: OrMap<String, u64>,
    inner: NotDerived,
    names: OrList<String>,
    correct: TotalWinsCounter,
}

// Uses of the struct cause no further errors.
#[derive(Crdt)]
struct Board {
    cards: OrMap<String, Card>,
}

fn vote(board: &mut CausalReplica<Board>) {
    let _delta = board.change(|board| board.cards().update("a".into(), |card| card.correct().add(1)));
}

fn main() {}
