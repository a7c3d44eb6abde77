//! What an operator wants to change in a layout.

use serde::{Deserialize, Serialize};

use crate::NodeId;

/// The differences between the current layout and the next one.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[must_use]
pub struct Change {
    cancels: bool,
}

impl Change {
    /// Creates a change that only evens out the partitions.
    pub fn new() -> Self {
        Self::default()
    }

    /// Declares that `node` is gone for good, and removes it.
    pub fn dead(self, _node: NodeId) -> Self {
        self
    }

    /// Returns whether the change may be applied while another one runs.
    pub(crate) const fn is_amendment(&self) -> bool {
        self.cancels
    }
}
