use crdt::{Crdt, GSet, Text};

#[derive(Crdt)]
struct Party {
    notes: Text,
    guests: GSet<u8>,
}

fn main() {}
