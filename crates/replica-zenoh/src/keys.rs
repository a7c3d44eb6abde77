//! The key expressions of a cluster. The README lists them.

use replica_runtime::NodeId;
use replica_runtime::replica::api::MAX_NODES;
use std::fmt::Display;

/// The maximum length of a cluster name, which every frame carries.
pub(crate) const MAX_NAME_BYTES: usize = 64;

/// Builds the key expressions of one cluster.
#[derive(Debug, Clone)]
pub(crate) struct Keys {
    name: String,
}

impl Keys {
    /// Returns `None` if the name could be read as a wildcard or as several chunks.
    pub(crate) fn new(name: &str) -> Option<Self> {
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
        let is_valid = (1..=MAX_NAME_BYTES).contains(&name.len()) && name.chars().all(is_plain);
        is_valid.then(|| Self { name: name.into() })
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    pub(crate) fn frame(&self, to: NodeId, from: impl Display) -> String {
        format!("replica/{}/frame/{}/{from}", self.name, to.0)
    }

    pub(crate) fn token(&self, node: NodeId, session: impl Display) -> String {
        format!("replica/{}/node/{}/{session}", self.name, node.0)
    }

    pub(crate) fn tokens(&self) -> String {
        format!("replica/{}/node/*/*", self.name)
    }

    pub(crate) fn join(&self, node: impl Display) -> String {
        format!("replica/{}/join/{node}", self.name)
    }
}

/// Returns the node in the last chunk of a key: the sender of a frame, or the node that joins.
pub(crate) fn last_node(key: &str) -> Option<NodeId> {
    let id = key.rsplit('/').next()?.parse().ok()?;
    (1..=MAX_NODES).contains(&id).then_some(NodeId(id))
}

pub(crate) fn node_of_token(key: &str) -> Option<NodeId> {
    last_node(key.rsplit_once('/')?.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_that_would_change_a_key_expression_are_refused() {
        for name in ["", "a/b", "*", "$*", "a?b", "@a", "a b", &"a".repeat(65)] {
            assert!(Keys::new(name).is_none(), "{name}");
        }
    }

    #[test]
    fn only_valid_node_ids_are_read_from_keys() {
        let keys = Keys::new("Fleet-1.a_b").expect("a valid name");
        assert_eq!(last_node(&keys.frame(NodeId(1), 7)), Some(NodeId(7)));
        assert_eq!(node_of_token(&keys.token(NodeId(7), 9)), Some(NodeId(7)));
        for from in ["*", "0", "1024", "-1", "x"] {
            assert_eq!(last_node(&keys.frame(NodeId(1), from)), None, "{from}");
        }
    }
}
