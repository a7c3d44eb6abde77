//! The state of a rolling upgrade from version 0.1.0.

use replica::NodeId;
use std::fmt;

/// The error for a feature that needs every node to run a version later than 0.1.0. It lists the
/// nodes that still run 0.1.0 or whose version is unknown.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct NotUpgraded {
    /// The connected nodes that run version 0.1.0.
    pub old: Vec<NodeId>,
    /// The nodes whose version is unknown because they are not connected.
    pub unseen: Vec<NodeId>,
}

impl fmt::Display for NotUpgraded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("this command needs every node to run a version later than 0.1.0")?;
        for node in &self.old {
            write!(f, "; {node} must be upgraded")?;
        }
        for node in &self.unseen {
            write!(f, "; {node} must connect, because its version is unknown")?;
        }
        Ok(())
    }
}

impl std::error::Error for NotUpgraded {}
