use crdt::Value;

#[derive(Value)]
struct Price {
    amount: f64,
}

#[derive(Value)]
enum Status {
    #[serde(alias = "Done")]
    Resolved,
}

fn main() {}
