//! Stateless clients read a cart at one node and put it at another, while deltas are delayed.

use crdt::causal::ReadContext;
use crdt::register::Siblings;
use crdt::{CausalReplica, ObjectId, ReplicaId};
use proptest::prelude::*;
use std::collections::BTreeSet;

type Cart = BTreeSet<usize>;
type Node = CausalReplica<Siblings<Cart>>;

fn read(node: &Node) -> (Cart, ReadContext<Siblings<Cart>>) {
    let cart = node.values().flatten().copied().collect();
    (cart, node.read_context())
}

proptest! {
    #![proptest_config(crate::law_config())]

    #[test]
    fn put_replaces_exactly_what_its_client_read(
        steps in prop::collection::vec((0..3, 0..4_usize, 0..3_usize, any::<usize>()), 0..80),
    ) {
        let mut nodes = [1, 2, 3].map(|id| Node::new(ObjectId(1), ReplicaId(id)));
        let mut clients = [(); 4].map(|()| (read(&nodes[0]), Vec::new()));
        let mut deltas = Vec::new();
        // Each put has an item of its own, so its cart identifies it.
        let mut written = BTreeSet::new();
        let mut replaced = BTreeSet::new();
        for (item, (action, client, node, choice)) in steps.into_iter().enumerate() {
            let node = &mut nodes[node];
            match action {
                0 => clients[client] = (read(node), node.values().cloned().collect()),
                1 => {
                    let ((cart, context), seen) = &clients[client];
                    let cart: Cart = cart.iter().copied().chain([item]).collect();
                    deltas.push(node.put(context, cart.clone(), usize::MAX)?);
                    written.insert(cart);
                    replaced.extend(seen.iter().cloned());
                }
                _ if deltas.is_empty() => {}
                _ => _ = node.join(&deltas[choice % deltas.len()])?,
            }
        }

        for node in &mut nodes {
            for delta in &deltas {
                node.join(delta)?;
            }
            let carts: BTreeSet<Cart> = node.values().cloned().collect();
            prop_assert_eq!(carts, &written - &replaced);
            prop_assert!(node.read_context().context().range_count() <= 3);
        }
    }
}
