//! Boolean flags, which differ in whether a concurrent enable or disable wins.

mod disable_wins;
mod enable_wins;

pub use disable_wins::DisableWinsFlag;
pub use enable_wins::EnableWinsFlag;
