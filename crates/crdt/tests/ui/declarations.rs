use crdt::{Counter, Crdt, Lattice};

#[derive(Crdt)]
struct Tuple(Counter, Counter);

#[derive(Lattice)]
enum Level {
    Low,
}

#[derive(Crdt)]
struct Reserved {
    parts: Counter,
}

#[derive(Crdt)]
struct SameStoredName {
    votes: Counter,
    #[crdt(rename = "votes")]
    likes: Counter,
}

#[derive(Crdt)]
struct InvalidStoredName {
    #[crdt(rename = "a:b")]
    votes: Counter,
}

#[derive(Crdt)]
struct UnknownOption {
    #[crdt(skip)]
    votes: Counter,
}

#[derive(Crdt)]
#[crdt(rename = "A", rename = "B")]
struct RepeatedOption {}

fn main() {}
