//! Derives the reachability of nodes from zenoh's liveliness tokens.

use replica_runtime::NodeId;
use std::collections::{BTreeMap, BTreeSet};

/// The live tokens of each node.
///
/// A restarted node has two tokens until the lease of its previous session expires. It must stay
/// reachable when the old token goes.
#[derive(Debug, Default)]
pub(crate) struct Presence(BTreeMap<NodeId, BTreeSet<String>>);

impl Presence {
    /// Records that a token has appeared or gone. Returns whether the node's reachability changed.
    pub(crate) fn update(&mut self, node: NodeId, token: &str, is_live: bool) -> bool {
        let before = self.contains(node);
        let tokens = self.0.entry(node).or_default();
        if is_live {
            tokens.insert(token.to_owned());
        } else {
            tokens.remove(token);
        }
        self.contains(node) != before
    }

    pub(crate) fn contains(&self, node: NodeId) -> bool {
        self.0.get(&node).is_some_and(|tokens| !tokens.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restarted_node_stays_reachable_when_its_old_token_expires() {
        let mut presence = Presence::default();
        let events = [("old", true), ("new", true), ("old", false), ("new", false)];
        let changes = events.map(|(token, is_live)| presence.update(NodeId(2), token, is_live));
        assert_eq!(changes, [true, false, false, true]);
    }
}
