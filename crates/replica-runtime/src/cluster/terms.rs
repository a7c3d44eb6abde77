//! The settings that all nodes of a cluster must share, and that a data directory records.

use replica::Config;
use serde::{Deserialize, Serialize};
use std::fmt;

/// How a store resolves concurrent writes to one key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ConflictPolicy {
    /// The last writer wins, by hybrid logical time.
    #[default]
    Hybrid,
    /// The last writer wins, by Lamport time.
    Lamport,
    /// The highest timestamp wins, and the caller supplies the timestamp of each write.
    Caller,
    /// All concurrent values are kept, until a write that has seen them replaces them.
    Siblings,
}

impl ConflictPolicy {
    /// Returns the policy's name in configuration files.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Hybrid => "hybrid",
            Self::Lamport => "lamport",
            Self::Caller => "caller",
            Self::Siblings => "siblings",
        }
    }
}

/// The cluster-wide settings (*terms*) that determine the meaning of stored data and the guarantees
/// of the cluster.
///
/// Nodes exchange their terms in the handshake, and reject a peer whose terms differ. A node that
/// placed keys differently or waited for fewer replicas would silently break the guarantees of the
/// others. A data directory also records its terms, and a node refuses to start with incompatible
/// ones.
///
/// The terms describe the cluster as it was created. A [layout change](replica::layout) does not
/// change them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoreTerms {
    /// How concurrent writes to a string are resolved.
    pub conflict: ConflictPolicy,
    /// The number of nodes in the cluster.
    pub nodes: u32,
    /// The number of replicas of each key.
    pub replication_factor: u32,
    /// The number of partitions of the key space.
    pub partitions: u32,
    /// The number of replicas that must store a write.
    pub write_quorum: u32,
    /// The number of replicas whose replies a read merges.
    pub read_quorum: u32,
}

/// A setting that differs between two [`StoreTerms`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{name} is {ours} here and {theirs} there")]
pub struct TermsDifference {
    /// The setting's name in the configuration.
    pub name: &'static str,
    /// The value on this node.
    pub ours: String,
    /// The value on the peer or in the stored data.
    pub theirs: String,
}

impl StoreTerms {
    /// Returns the terms of a node with this conflict policy and configuration.
    pub const fn new(conflict: ConflictPolicy, config: &Config) -> Self {
        Self {
            conflict,
            nodes: config.nodes,
            replication_factor: config.replication_factor,
            partitions: config.partitions,
            write_quorum: config.write_quorum,
            read_quorum: config.read_quorum,
        }
    }

    /// Makes `config` describe the layout 0 of these terms.
    pub(crate) const fn configure(&self, config: &mut Config) {
        config.nodes = self.nodes;
        config.replication_factor = self.replication_factor;
        config.partitions = self.partitions;
        config.write_quorum = self.write_quorum;
        config.read_quorum = self.read_quorum;
    }

    /// Checks that a peer has the same terms as this node.
    ///
    /// # Errors
    /// Returns the first setting that differs.
    pub fn check_peer(&self, theirs: &Self) -> Result<(), TermsDifference> {
        self.check_stored(theirs)?;
        same("store.write_quorum", self.write_quorum, theirs.write_quorum)?;
        same("store.read_quorum", self.read_quorum, theirs.read_quorum)
    }

    /// Checks that this node can use data that was written under the terms `theirs`.
    ///
    /// The quorums are not compared, because an operator may change them while all nodes are
    /// stopped. [`misses_writes_under`](Self::misses_writes_under) detects a change after which
    /// reads could miss existing writes.
    ///
    /// # Errors
    /// Returns the first setting that differs.
    pub fn check_stored(&self, theirs: &Self) -> Result<(), TermsDifference> {
        same(
            "store.conflict",
            self.conflict.as_str(),
            theirs.conflict.as_str(),
        )?;
        same("the number of cluster.nodes", self.nodes, theirs.nodes)?;
        same(
            "store.replication_factor",
            self.replication_factor,
            theirs.replication_factor,
        )?;
        same("store.partitions", self.partitions, theirs.partitions)
    }

    /// Returns whether reads could miss a write that was acknowledged under the `earlier` terms.
    ///
    /// This is the case if the read quorum `R` has shrunk so far that `R + W > K` holds when `W` is
    /// the current write quorum, but not when `W` is the earlier write quorum. A read quorum then
    /// need not overlap the replicas that acknowledged an earlier write. `K` is the replication
    /// factor.
    pub const fn misses_writes_under(&self, earlier: &Self) -> bool {
        let unasked = self.replication_factor.saturating_sub(self.read_quorum);
        self.read_quorum < earlier.read_quorum
            && unasked < self.write_quorum
            && unasked >= earlier.write_quorum
    }
}

fn same<T: Copy + PartialEq + fmt::Display>(
    name: &'static str,
    ours: T,
    theirs: T,
) -> Result<(), TermsDifference> {
    if ours == theirs {
        return Ok(());
    }
    Err(TermsDifference {
        name,
        ours: ours.to_string(),
        theirs: theirs.to_string(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use replica::NodeId;

    #[test]
    fn each_difference_is_named() {
        let ours = StoreTerms::new(ConflictPolicy::Hybrid, &Config::new(NodeId(1), 3));
        assert_eq!(ours.check_peer(&ours), Ok(()));
        type Change = fn(&mut StoreTerms);
        let changes: [(&str, Change); 6] = [
            ("store.conflict", |t| t.conflict = ConflictPolicy::Siblings),
            ("the number of cluster.nodes", |t| t.nodes = 5),
            ("store.replication_factor", |t| t.replication_factor = 1),
            ("store.partitions", |t| t.partitions = 99),
            ("store.write_quorum", |t| t.write_quorum = 3),
            ("store.read_quorum", |t| t.read_quorum = 3),
        ];
        for (name, change) in changes {
            let mut theirs = ours;
            change(&mut theirs);
            let difference = ours.check_peer(&theirs).expect_err(name);
            assert_eq!(difference.name, name);
            assert_ne!(difference.ours, difference.theirs);
            let stored = ours.check_stored(&theirs);
            assert_eq!(stored.is_ok(), name.ends_with("quorum"), "{name}");
        }
    }
}
