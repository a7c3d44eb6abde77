//! The traits through which the data types support law checks, views and undo.
//!
//! The modules `laws`, `view` and `undo` export them, together with the tools that use them.

pub(crate) mod sample;
#[cfg(feature = "json")]
pub(crate) mod undo;
#[cfg(feature = "documents")]
mod unit;
#[cfg(feature = "json")]
pub(crate) mod view;

pub use sample::{Choices, Generate, Sample, SampleEdit};
#[cfg(feature = "documents")]
pub use unit::Unit;
