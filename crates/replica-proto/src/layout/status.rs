//! The progress of a layout change, for operators.

use serde::{Deserialize, Serialize};
use std::fmt;

use crate::api::{NodeId, PartitionId};

/// The progress of the running layout change, according to the reports that one node has received.
///
/// The counts `settled`, `copying` and `switched` cover the partitions that hold clients' keys. The
/// cluster stores the layout itself in one more, internal partition, which appears only in `waits`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct LayoutStatus {
    /// The version of the node's layout.
    pub version: u32,
    /// Whether a change is running.
    pub is_changing: bool,
    /// The number of partitions in which no change is running.
    pub settled: u32,
    /// The number of partitions whose new replicas are fetching data.
    pub copying: u32,
    /// The number of partitions whose previous replicas have yet to leave.
    pub switched: u32,
    /// An estimate of how much of the change is done. It is 100 only if no change is running.
    pub percent: u8,
    /// The nodes that the partitions wait for.
    pub waits: Vec<Wait>,
}

/// A node that delays the next step of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Wait {
    /// The partition. [`PartitionId::LAYOUT`] is the one that stores the layout.
    pub partition: PartitionId,
    /// The node.
    pub node: NodeId,
    /// What the node has yet to do.
    pub reason: WaitReason,
}

/// Why a partition waits for a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum WaitReason {
    /// The node has stopped reporting its progress. Start the node, cancel the change, or [declare
    /// it dead](super::Change::dead).
    Silent {
        /// The time since the node's last report, or since the change began, in milliseconds.
        for_ms: u64,
    },
    /// The node is fetching the data.
    Copying,
    /// The node does not serve the partition yet: it is recovering, or has yet to switch.
    NotServing,
    /// The node is leaving, and has yet to hand over its last writes.
    HandingOver,
}

impl fmt::Display for LayoutStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "layout {}: {} partitions settled",
            self.version, self.settled
        )?;
        if self.is_changing {
            write!(
                f,
                ", {} copying, {} switched ({} % done)",
                self.copying, self.switched, self.percent
            )?;
        }
        Ok(())
    }
}

impl fmt::Display for Wait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} waits for {} ({})",
            self.partition, self.node, self.reason
        )
    }
}

impl fmt::Display for WaitReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Silent { for_ms } => write!(f, "silent for {} s", for_ms / 1000),
            Self::Copying => f.write_str("copying"),
            Self::NotServing => f.write_str("not serving yet"),
            Self::HandingOver => f.write_str("handing over its last writes"),
        }
    }
}
