//! Application state.

mod nesting;
mod path;

pub use nesting::Crdt;
pub use path::{Path, Paths, Segment};

/// A document.
#[cfg(feature = "postcard")]
#[derive(Debug)]
pub struct Document<T>(core::marker::PhantomData<T>);
