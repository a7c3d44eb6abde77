//! Dynamo's shopping cart. A client keeps no state but the context of its read, and may put the
//! cart at any node.
//!
//! Run with `cargo run -p crdt --example dynamo_cart`.

use crdt::{CausalReplica, ObjectId, ReplicaId, causal::ReadContext, register::Siblings};
use std::collections::BTreeSet;

type Cart = BTreeSet<&'static str>;
type Node = CausalReplica<Siblings<Cart>>;

/// Returns the union of the concurrent carts with one more item, and the context of this read.
fn read_and_add(node: &Node, item: &'static str) -> (Cart, ReadContext<Siblings<Cart>>) {
    let items = node.values().flatten().copied();
    (items.chain([item]).collect(), node.read_context())
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let [mut a, mut b] = [1, 2].map(|id| Node::new(ObjectId(1), ReplicaId(id)));
    let (cart, context) = read_and_add(&a, "milk");
    let _delayed = a.put(&context, cart, 100)?;

    // Two clients read at `a`, and put at `b`, which has heard of nothing yet.
    for (cart, context) in ["tea", "rice"].map(|item| read_and_add(&a, item)) {
        a.join(&b.put(&context, cart, 100)?)?;
    }
    assert_eq!(
        a.len(),
        2,
        "each put has replaced only the cart that it read"
    );
    let (cart, _) = read_and_add(&a, "salt");
    assert_eq!(cart, ["milk", "rice", "salt", "tea"].into());
    Ok(())
}
