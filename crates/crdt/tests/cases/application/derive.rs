//! Tests of `#[derive(Crdt)]` and `#[derive(Lattice)]`.

mod declarations;
mod evolution;
mod lattices;
mod semantics;

use crdt::causal::DotStore;
use crdt::{
    AddWinsSet, Causal, CausalReplica, Crdt, Edit, ObjectId, OrMap, Register, ReplicaId,
    TotalWinsCounter,
};

#[derive(Crdt)]
struct Card {
    title: Register<String>,
    tags: AddWinsSet<String>,
    votes: TotalWinsCounter,
}

#[derive(Crdt)]
struct Board {
    name: Register<String>,
    cards: OrMap<u8, Card>,
}

#[derive(Crdt)]
struct Tree<K, V> {
    value: Register<V>,
    children: OrMap<K, Self>,
}

fn replica<S: DotStore>(id: u64) -> CausalReplica<S> {
    CausalReplica::new(ObjectId(1), ReplicaId(id))
}

/// Returns the state after one change by replica 1.
fn changed<S: DotStore>(change: impl FnOnce(&mut Edit<'_, S>)) -> Causal<S> {
    replica::<S>(1).change(change)
}

/// Evaluates to whether the type implements the trait.
macro_rules! implements {
    ($type:ty: $trait:path) => {{
        struct Probe<T>(Option<T>);
        trait Fallback {
            fn holds(&self) -> bool;
        }
        impl<T: $trait> Fallback for Probe<T> {
            fn holds(&self) -> bool {
                true
            }
        }
        impl<T> Fallback for &Probe<T> {
            fn holds(&self) -> bool {
                self.0.is_some()
            }
        }
        let probe = &Probe::<$type>(None);
        probe.holds()
    }};
}
use implements;

/// After a deliberate change of a message, run this test with `TRYBUILD=overwrite`.
#[test]
#[ignore = "compiles the dependencies again, and the messages depend on the compiler version"]
fn each_wrong_declaration_gets_one_error_that_says_what_to_use() {
    trybuild::TestCases::new().compile_fail("tests/ui/*.rs");
}
