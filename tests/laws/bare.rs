//! Options that check nothing. `mutate` puts them in the place of the models and invariants.

use crdt::laws::{Event, Harness, History};

pub trait Bare<T, Op>: Sized {
    fn no_specification<V>(self, _: impl Fn(&T) -> V, _: impl Fn(&History<'_, Op>) -> V) -> Self {
        self
    }

    fn no_some_order<V>(self, _: impl Fn(&T) -> V, _: impl Fn(&mut V, &Event<Op>)) -> Self {
        self
    }

    fn no_invariant(self, _: &str, _: impl Fn(&T) -> bool) -> Self {
        self
    }
}

impl<T, Op> Bare<T, Op> for Harness<T, Op> {}
