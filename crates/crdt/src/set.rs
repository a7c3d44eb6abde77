//! Sets, which differ in how they resolve a concurrent add and remove.
//!
//! | You need | Use | Notes |
//! |---|---|---|
//! | a set where an add wins over a concurrent remove | [`Causal`] of [`AddWinsSet`] | OR-Set; no tombstones; constant-time lookups |
//! | a set where a remove wins over a concurrent add | [`Causal`] of [`RemoveWinsSet`] | suits permissions: a concurrent grant cannot undo a revocation |
//! | a set that only grows | [`GSet`] | no metadata |
//! | a set where removal is permanent | [`TwoPhaseSet`] | simple, but a removed element cannot be added again |
//! | a set where the latest add or remove wins | [`LwwSet`] | compares timestamps |
//!
//! "[`Causal`] of" marks a type that needs a causal context. Wrap it in `Causal` to use it alone,
//! or nest it in a struct, list or map, where it shares the context of the enclosing object.
//!
//! [`Causal`]: crate::Causal

pub(crate) mod add_wins;
mod lookup;
pub(crate) mod lww;
pub(crate) mod remove_wins;
mod two_phase;

pub use add_wins::AddWinsSet;
pub use lww::LwwSet;
pub use remove_wins::RemoveWinsSet;
pub use two_phase::TwoPhaseSet;

/// A grow-only set (G-Set): elements can be added but never removed, and the join is set union.
///
/// This is an alias of [`SetUnion`](crate::lattice::SetUnion), which documents the methods and
/// their costs.
#[doc(alias("G-Set", "grow-only set"))]
pub type GSet<T> = crate::lattice::SetUnion<T>;
