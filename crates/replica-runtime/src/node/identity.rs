//! What a node must have in common with its peers and with its stored data.

use serde::{Deserialize, Serialize};
use twox_hash::XxHash3_64;

use crate::cluster::{
    ClusterId, Invitation, StoreTerms, TermsDifference, WIRE_VERSION, WireMismatch,
};

/// A difference between this node and a peer, or between this node and its stored data.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Mismatch {
    /// The value types differ. See [`Builder::value_name`](super::Builder::value_name).
    #[error(
        "the value type is {ours:?} here and {theirs:?} there; if the type was only renamed, pass \
         its old name to `Builder::value_name`"
    )]
    ValueType {
        /// The kind and name of this node's value type.
        ours: String,
        /// The kind and name of the other value type.
        theirs: String,
    },
    /// The other members have a [collection](super::Node::collection) with another value type.
    #[error("the collection {name:?} has the value type {ours:?} here and {theirs:?} there")]
    Collection {
        /// The collection's name.
        name: String,
        /// The kind and name of this node's value type.
        ours: String,
        /// The kind and name of the other value type.
        theirs: String,
    },
    /// A cluster-wide setting differs.
    #[error(transparent)]
    Setting(#[from] TermsDifference),
    /// The peer runs a release with another wire version.
    #[error(transparent)]
    WireVersion(#[from] WireMismatch),
    /// The nodes belong to different clusters.
    #[error("the cluster is {ours} here and {theirs} there")]
    Cluster {
        /// This node's cluster.
        ours: ClusterId,
        /// The other cluster.
        theirs: ClusterId,
    },
}

/// The value type and the cluster-wide settings of a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Identity {
    pub(super) value_type: String,
    pub(super) terms: StoreTerms,
}

/// A hash of the wire version, an identity and a cluster ID. Every protocol message carries it.
pub(super) type Stamp = [u8; 8];

impl Identity {
    pub(super) fn with_terms(&self, terms: StoreTerms) -> Self {
        let value_type = self.value_type.clone();
        Self { value_type, terms }
    }

    pub(super) fn check_peer(&self, theirs: &Self) -> Result<(), Mismatch> {
        self.check_value_type(theirs)?;
        Ok(self.terms.check_peer(&theirs.terms)?)
    }

    /// Checks the identity under which the data was written. The quorums may change, unless reads would
    /// then miss acknowledged writes.
    pub(super) fn check_stored(&self, stored: &Self) -> Result<(), Mismatch> {
        if self.terms.misses_writes_under(&stored.terms) {
            return self.check_peer(stored);
        }
        self.check_value_type(stored)?;
        Ok(self.terms.check_stored(&stored.terms)?)
    }

    pub(super) fn check_invitation(&self, invitation: &Invitation) -> Result<(), Mismatch> {
        let value_type = invitation.value_type.as_deref().unwrap_or("Redis data");
        self.check_peer(&Self {
            value_type: value_type.to_owned(),
            terms: invitation.terms,
        })
    }

    pub(super) fn stamp(&self, cluster: ClusterId) -> Stamp {
        let bytes =
            postcard::to_stdvec(&(WIRE_VERSION, self, cluster)).expect("plain data serialises");
        XxHash3_64::oneshot(&bytes).to_le_bytes()
    }

    fn check_value_type(&self, theirs: &Self) -> Result<(), Mismatch> {
        if self.value_type == theirs.value_type {
            return Ok(());
        }
        Err(Mismatch::ValueType {
            ours: self.value_type.clone(),
            theirs: theirs.value_type.clone(),
        })
    }
}

/// The types of `crdt` whose stored names differ from their names in Rust.
const STORED_NAMES: [(&str, &str); 3] = [
    ("OrJson", "Json"),
    ("OrList", "List"),
    ("TotalWinsCounter", "Counter"),
];

/// Removes the module paths from a type name, so that moving a type does not change its name.
pub(super) fn without_paths(name: &str) -> String {
    let is_in_path = |c: char| c.is_alphanumeric() || "_:{}".contains(c);
    let parts = name.split_inclusive(|c| !is_in_path(c));
    let stored = |part: &str| {
        let last = part.rsplit("::").next().unwrap_or(part);
        let name = last.trim_end_matches(|c| !is_in_path(c));
        let mut renamed = STORED_NAMES.iter().filter(|_| part.starts_with("crdt::"));
        match renamed.find(|(current, _)| *current == name) {
            Some((_, stored)) => last.replacen(name, stored, 1),
            None => last.to_owned(),
        }
    };
    parts.map(stored).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn type_name_keeps_its_parameters_and_loses_its_paths() {
        let name = "a::b::Map<alloc::string::String, (u8, app::main::{{closure}}::Cart)>";
        assert_eq!(without_paths(name), "Map<String, (u8, Cart)>");
    }

    #[test]
    fn renamed_types_keep_the_names_that_0_1_has_stored() {
        use crdt::{OrJson, OrList, TotalWinsCounter};
        let name = std::any::type_name::<(OrList<TotalWinsCounter>, OrJson)>();
        assert_eq!(without_paths(name), "(List<Counter>, Json)");
        assert_eq!(without_paths("app::OrList<u8>"), "OrList<u8>");
    }
}
