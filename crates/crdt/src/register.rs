//! Last-writer-wins and multi-value registers.

mod lww;
pub(crate) mod lww_order;
mod multi_value;
mod mv_cell;
mod nestable;
mod siblings;

pub use lww::LwwRegister;
pub use multi_value::{MvRegister, Version};
pub use mv_cell::MvCell;
pub use nestable::{IntoValue, Register};
pub use siblings::{PutError, Siblings, TooManySiblings};
