//! Tests the updates of the index against its definition.

use super::*;
use crate::causal::{Causal, CausalReplica, ObjectId, ReplicaId};
use crate::register::Register;
use crate::sequence::Tree;
use crate::traits::{Choices, Generate as _};

type Nodes = Tree<Register<u8>>;

fn shape(index: &Index) -> impl PartialEq + core::fmt::Debug {
    let children = index.children.iter();
    let children = children.map(|(parent, it)| (parent, Vec::from_iter(it.iter())));
    let children = Vec::from_iter(children);
    (&index.nodes, children, &index.times, &index.displaced)
}

#[test]
fn index_that_follows_joins_equals_a_new_one() {
    let mut kept_indices = 0;
    for seed in 0..100 {
        let choices = &mut Choices::new(seed);
        let new = |id| CausalReplica::<Nodes>::new(ObjectId(1), ReplicaId(id));
        let mut replicas = [1, 2, 3].map(new);
        let mut inboxes: [Vec<Causal<Nodes>>; 3] = Default::default();
        for _ in 0..200 {
            let author = choices.pick(3);
            let replica = &mut replicas[author];
            let inbox = &mut inboxes[author];
            if choices.pick(4) > 0 && !inbox.is_empty() {
                // A few deltas overtake others.
                let overtakes = choices.pick(20) == 0;
                let index = if overtakes {
                    choices.pick(inbox.len())
                } else {
                    0
                };
                replica.join(&inbox.remove(index)).unwrap();
                kept_indices += usize::from(replica.state().index.get().is_some());
            } else {
                let delta = replica.change(|tree| Nodes::generate(tree, choices));
                inboxes[(author + 1) % 3].push(delta.clone());
                inboxes[(author + 2) % 3].push(delta);
            }
            let tree: &Nodes = replica;
            let built = Index::build(&tree.store.0, &mut tree.present());
            assert_eq!(shape(tree.index()), shape(&built), "seed {seed}");
        }
    }
    assert!(kept_indices > 4_000, "{kept_indices} joins kept the index");
}
