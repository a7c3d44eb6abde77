//! A checked change, with its costs and its risks.

mod errors;
mod warnings;

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

use super::{Change, Layout};
use crate::api::{NodeId, PartitionId};

pub use errors::{ApplyError, PlanError};
pub use warnings::Warning;

/// A checked change, and the layout that it leads to. Making a plan changes nothing.
///
/// `Display` prints a summary of several lines for an operator, including the warnings.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[must_use = "a plan changes nothing until it is applied"]
pub struct Plan {
    pub(super) change: Change,
    pub(super) moves: Vec<Move>,
    pub(super) minimum_moves: usize,
    pub(super) warnings: Vec<Warning>,
    pub(super) next: Layout,
}

/// One copy of a partition that a plan creates or removes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Move {
    /// The partition.
    pub partition: PartitionId,
    /// The node that gives up its copy. `None` if the partition gains a replica.
    pub from: Option<NodeId>,
    /// The node that receives a copy. `None` if the partition loses a replica.
    pub to: Option<NodeId>,
}

impl Plan {
    /// Returns the version of the layout that the plan was made from.
    pub const fn planned_from(&self) -> u32 {
        self.next.version.saturating_sub(1)
    }

    /// Returns the change that the plan was made for.
    pub const fn change(&self) -> &Change {
        &self.change
    }

    /// Returns the layout that the nodes adopt when the plan is applied. Its
    /// [owners](Layout::owners) are still the current replicas, because the new ones must first
    /// copy the data.
    pub const fn layout(&self) -> &Layout {
        &self.next
    }

    /// Returns the partition replicas that this plan moves, creates or removes, in order of
    /// partition. The list omits the internal partition that stores the layout itself.
    pub fn moves(&self) -> &[Move] {
        &self.moves
    }

    /// Returns the number of replicas, summed over all partitions that hold keys, once the change
    /// is complete.
    pub fn copies(&self) -> usize {
        let sets = self.next.partitions.iter().map(|a| a.target());
        sets.map(|set| set.seats.len()).sum()
    }

    /// Returns a lower bound on the number of [moves](Self::moves) of any plan that respects the
    /// zones and leaves each node with as many copies as this plan does.
    pub const fn minimum_moves(&self) -> usize {
        self.minimum_moves
    }

    /// Returns the risks that an operator should know before applying the plan.
    pub fn warnings(&self) -> &[Warning] {
        &self.warnings
    }

    /// Writes a line for each node that gains or loses copies.
    fn fmt_nodes(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut nodes = BTreeMap::<NodeId, (usize, usize)>::new();
        for step in &self.moves {
            if let Some(node) = step.to {
                nodes.entry(node).or_default().0 += 1;
            }
            if let Some(node) = step.from {
                nodes.entry(node).or_default().1 += 1;
            }
        }
        for (node, counts) in nodes {
            match counts {
                (gains, 0) => write!(f, "\n{node} receives {gains}")?,
                (0, losses) => write!(f, "\n{node} gives up {losses}")?,
                (gains, losses) => write!(f, "\n{node} receives {gains} and gives up {losses}")?,
            }
            if self.next.is_leaving(node) {
                f.write_str(" and leaves")?;
            }
        }
        Ok(())
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let copied = self.moves.iter().filter(|step| step.to.is_some()).count();
        let from = self.planned_from();
        let copies = self.copies();
        write!(f, "from layout {from}: {copied} of {copies} copies move")?;
        if copied < self.moves.len() {
            write!(f, ", and {} are deleted", self.moves.len() - copied)?;
        }
        if self.change.cancels {
            f.write_str("\nthe partitions that are still copying keep their replicas")?;
        }
        self.fmt_nodes(f)?;
        let quorums = self.next.quorums;
        write!(
            f,
            "\nreplication factor {}, write quorum {}, read quorum {}",
            quorums.replication_factor, quorums.write, quorums.read
        )?;
        let mut warnings = self.warnings.iter();
        warnings.try_for_each(|warning| write!(f, "\nwarning: {warning}"))
    }
}
