//! Floats.

/// A float.
#[derive(Debug)]
pub struct Float;
