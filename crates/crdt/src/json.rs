//! JSON.

/// JSON.
#[derive(Debug)]
pub struct Json;
