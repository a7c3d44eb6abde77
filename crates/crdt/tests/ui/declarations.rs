use crdt::{TotalWinsCounter, Crdt, Lattice};

#[derive(Crdt)]
struct Tuple(TotalWinsCounter, TotalWinsCounter);

#[derive(Lattice)]
enum Level {
    Low,
}

#[derive(Crdt)]
struct Reserved {
    parts: TotalWinsCounter,
}

#[derive(Crdt)]
struct SameStoredName {
    votes: TotalWinsCounter,
    #[crdt(rename = "votes")]
    likes: TotalWinsCounter,
}

#[derive(Crdt)]
struct InvalidStoredName {
    #[crdt(rename = "a:b")]
    votes: TotalWinsCounter,
}

#[derive(Crdt)]
struct UnknownOption {
    #[crdt(skip)]
    votes: TotalWinsCounter,
}

#[derive(Crdt)]
#[crdt(rename = "A", rename = "B")]
struct RepeatedOption {}

fn main() {}
