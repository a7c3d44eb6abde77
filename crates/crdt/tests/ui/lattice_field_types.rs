use crdt::{AddWinsSet, Lattice, Max};

#[derive(Debug, Clone, Default, PartialEq, Eq, Lattice)]
struct Stats {
    count: u64,
    tags: AddWinsSet<String>,
    correct: Max<u64>,
}

// Uses of the struct cause no further errors.
fn merge(a: Stats, b: &Stats) -> Stats {
    a.joined(b)
}

fn main() {}
