use crdt::{GSet, Lattice, Max};

#[derive(Lattice)]
struct Stats {
    tags: GSet<String>,
    highest: Max<u64>,
}

fn main() {}
