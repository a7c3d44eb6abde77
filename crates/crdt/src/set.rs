//! Sets, which differ in how they resolve a concurrent add and remove.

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
/// This is an alias of [`SetUnion`](crate::SetUnion), which documents the methods and their costs.
#[doc(alias = "G-Set")]
#[doc(alias = "grow-only set")]
pub type GSet<T> = crate::lattice::SetUnion<T>;
