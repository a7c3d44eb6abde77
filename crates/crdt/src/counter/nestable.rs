//! A counter.

/// A counter.
#[derive(Debug)]
pub struct Counter;
