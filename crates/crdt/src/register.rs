//! Last-writer-wins and multi-value registers.
//!
//! | You need | Use | Notes |
//! |---|---|---|
//! | a field where the last write wins | [`Causal`] of [`Register`] | needs no clock; can be removed with its record |
//! | a value that loses no concurrent write | [`Causal`] of [`MvCell`] | keeps concurrent values until a write that has observed them replaces them |
//! | a standalone value where the last write wins | [`LwwRegister`] | fixed tie-breaking order; keeps no history |
//! | a multi-value register without a shared causal context | [`MvRegister`] | each version has its own vector clock |
//! | the versions of one key in a Dynamo-style store | [`Causal`] of [`Siblings`] | a client writes with the context of its read; blind writes become siblings |
//!
//! "[`Causal`] of" marks a type that needs a causal context. Wrap it in `Causal` to use it alone,
//! or nest it in a struct, list or map, where it shares the context of the enclosing object.
//!
//! [`Causal`]: crate::Causal

mod lww;
pub(crate) mod lww_order;
pub(crate) mod multi_value;
mod mv_cell;
mod nestable;
mod siblings;

pub use lww::LwwRegister;
pub use multi_value::{MvRegister, Version};
pub use mv_cell::MvCell;
pub use nestable::{IntoValue, Register};
pub use siblings::{PutError, Siblings, TooManySiblings};
