//! Checking and applying the entries of a change that name nodes.

use std::collections::{BTreeMap, BTreeSet};

use super::MAX_TEXT_BYTES;
use crate::api::{MAX_NODES, NodeId};
use crate::layout::{Change, Layout, Member, PlanError};

impl Layout {
    /// Adds the new members, marks the leaving ones, and sets addresses, zones and weights.
    pub(super) fn change_members(&mut self, change: &Change) -> Result<(), PlanError> {
        change.check_contradictions()?;
        for node in change.departing() {
            self.member(node).ok_or(PlanError::UnknownNode(node))?;
        }
        // A copying partition may count on the node, and a plan cannot redirect its copies. A
        // switched partition cannot be cancelled, so it must be able to give up on any node.
        let unplanned = change.dead.iter().find(|node| !self.is_leaving(**node));
        if let Some(node) = unplanned.filter(|_| self.is_copying()) {
            return Err(PlanError::NotLeaving(*node));
        }
        for node in &change.added {
            self.admit(*node, Member::default())?;
        }
        for (old, new) in &change.replaced {
            let member = Member {
                address: None,
                ..self.members[old].clone()
            };
            self.admit(*new, member)?;
        }
        self.leaving.extend(change.departing());
        self.dead.extend(&change.dead);
        for (node, address) in &change.addresses {
            self.member_mut(*node)?.address = Some(checked_text(*node, "address", address)?);
        }
        for (node, zone) in &change.zones {
            self.member_mut(*node)?.zone = Some(checked_text(*node, "zone", zone)?);
        }
        for (node, weight) in &change.weights {
            if *weight == 0 {
                return Err(PlanError::ZeroWeight(*node));
            }
            self.member_mut(*node)?.weight = *weight;
        }
        Ok(())
    }

    pub(super) fn check_addresses(&self) -> Result<(), PlanError> {
        let mut users = BTreeMap::new();
        for (second, member) in self.members() {
            if let Some(address) = &member.address
                && let Some(first) = users.insert(address, second)
            {
                return Err(PlanError::DuplicateAddress {
                    address: address.clone(),
                    first,
                    second,
                });
            }
        }
        Ok(())
    }

    fn admit(&mut self, node: NodeId, member: Member) -> Result<(), PlanError> {
        if !(1..=MAX_NODES).contains(&node.0) {
            return Err(PlanError::IdOutOfRange(node));
        }
        if self.removed.contains(&node) {
            return Err(PlanError::RemovedId(node));
        }
        match self.members.insert(node, member) {
            Some(_) => Err(PlanError::AlreadyMember(node)),
            None => Ok(()),
        }
    }

    fn member_mut(&mut self, node: NodeId) -> Result<&mut Member, PlanError> {
        let member = self.members.get_mut(&node);
        member.ok_or(PlanError::UnknownNode(node))
    }
}

impl Change {
    /// Iterates over the nodes that are removed, replaced or dead.
    fn departing(&self) -> impl Iterator<Item = NodeId> + '_ {
        let named = self.removed.iter().chain(&self.dead).copied();
        named.chain(nodes(&self.replaced))
    }

    fn check_contradictions(&self) -> Result<(), PlanError> {
        let replacements = self.replaced.iter().map(|(_, new)| *new);
        let joining = self.added.iter().copied().chain(replacements);
        let removed = self.removed.iter().copied().chain(nodes(&self.replaced));
        let departing: BTreeSet<NodeId> = self.departing().collect();
        let departs = |node: &NodeId| departing.contains(node);
        let mut placed = nodes(&self.zones).chain(nodes(&self.weights));
        let conflicts = [
            (joining.clone().find(departs), "both adds and removes"),
            (repeated(joining), "has two entries that add"),
            (repeated(removed), "has two entries that remove"),
            (
                placed.find(departs),
                "both removes and sets the zone or weight of",
            ),
            (repeated(nodes(&self.addresses)), "has two addresses for"),
            (repeated(nodes(&self.zones)), "has two zones for"),
            (repeated(nodes(&self.weights)), "has two weights for"),
        ];
        for (node, conflict) in conflicts {
            if let Some(node) = node {
                return Err(PlanError::Contradiction { node, conflict });
            }
        }
        Ok(())
    }
}

fn nodes<T>(entries: &[(NodeId, T)]) -> impl Iterator<Item = NodeId> + '_ {
    entries.iter().map(|(node, _)| *node)
}

fn repeated(mut nodes: impl Iterator<Item = NodeId>) -> Option<NodeId> {
    let mut seen = BTreeSet::new();
    nodes.find(|node| !seen.insert(*node))
}

fn checked_text(node: NodeId, name: &'static str, text: &str) -> Result<String, PlanError> {
    let bytes = text.len();
    if (1..=MAX_TEXT_BYTES).contains(&bytes) && !text.contains(char::is_control) {
        Ok(text.to_owned())
    } else {
        Err(PlanError::Text { node, name, bytes })
    }
}
