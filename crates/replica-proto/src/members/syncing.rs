//! Finds out when a node has first caught up with its cluster, or has *synced*.
//!
//! The node asks suitable peers which events they have, and waits until it has all events of one
//! peer. Waiting for equal digests instead could take for ever under constant writes.

use crdt::causal::CausalContext;
use litemap::LiteMap;

use super::list::{Record, State};
use super::{Events, Link, Members, Message, REPEAT_MS, take_due};
use crate::api::NodeId;

/// How long a node looks for a member that has synced, before it concludes that the cluster is new.
const FOUNDING_MS: u64 = 5_000;

/// The state that a node needs only until it has synced.
#[derive(Debug, Default)]
pub(super) struct Syncing {
    /// The first reply of each asked peer. One peer is not enough, because it may have the only
    /// copy of an event and a disk that has failed.
    pub(super) targets: LiteMap<NodeId, Option<CausalContext>>,
    due_ms: u64,
    /// The latest sign that another node may have data. `None` until any seed or peer has replied,
    /// because a node that reaches nobody learns nothing by waiting.
    pub(super) latest_sign_ms: Option<u64>,
    pub(super) is_own_seed: bool,
}

/// Where a node that has not synced yet finds the cluster's data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Source {
    Unknown,
    /// Any of these peers.
    Members(Vec<NodeId>),
    /// The node is the only member of a new cluster.
    Nobody,
}

impl Members {
    pub const fn has_synced(&self) -> bool {
        self.record.has_synced
    }

    /// Returns whether all seeds have been asked, and have named this node and no other.
    pub fn is_only_seed(&self) -> bool {
        self.syncing.is_own_seed && self.contacts.is_empty() && self.has_asked_all_seeds()
    }

    /// Asks the next peer for its events, and publishes that the node has synced once it has.
    pub(super) fn advance_syncing(&mut self, events: Events<'_>) {
        // If the last synced member leaves, it may only be restarting, so the wait begins anew.
        if self.has_synced_member() {
            self.syncing.latest_sign_ms = Some(self.now_ms);
        }
        match self.source() {
            Source::Nobody => return self.set_synced(),
            Source::Members(mut peers) => {
                let targets = &self.syncing.targets;
                peers.retain(|peer| targets.get(peer).is_none_or(Option::is_none));
                if !peers.is_empty() && take_due(&mut self.syncing.due_ms, REPEAT_MS, self.now_ms) {
                    let peer = peers[self.random() as usize % peers.len()];
                    self.syncing.targets.insert(peer, None);
                    self.messages.push((peer, Message::AskEvents));
                }
            }
            Source::Unknown => {}
        }
        let own = events();
        if self
            .syncing
            .targets
            .values()
            .flatten()
            .any(|it| own.includes(it))
        {
            self.set_synced();
        }
    }

    /// Replies with this node's events, unless the peer would mistake them for the cluster's data.
    /// A peer without a reply asks again.
    pub(super) fn tell_events(&mut self, to: NodeId, events: Events<'_>) {
        if self.has_synced() || !self.may_know_of_data() {
            self.messages.push((to, Message::Events(events())));
        }
    }

    pub(super) fn note_events(&mut self, from: NodeId, events: CausalContext) {
        if let Some(target) = self.syncing.targets.get_mut(&from) {
            target.get_or_insert(events);
        }
    }

    /// Ends the wait for the cluster's data. A driver calls this if it knows that there is none.
    pub fn set_synced(&mut self) {
        self.syncing = Syncing::default();
        self.record.has_synced = true;
        self.raise_above(self.record.version);
    }

    /// Returns where the cluster's data is.
    ///
    /// A peer that has not synced may be as empty as this node. It serves only if no member has
    /// synced, as in a new cluster or after all nodes have restarted.
    pub(super) fn source(&self) -> Source {
        let has_synced = |id: &NodeId| self.list.get(*id).is_some_and(|it| it.has_synced);
        let synced: Vec<NodeId> = self.linked_members().filter(has_synced).collect();
        if !synced.is_empty() {
            return Source::Members(synced);
        }
        let end_ms = |sign_ms| sign_ms + FOUNDING_MS + self.opening_ms();
        let has_waited = (self.syncing.latest_sign_ms).is_some_and(|ms| self.now_ms >= end_ms(ms));
        let may_return = |it: &Record| it.has_synced && it.state != State::Left;
        if !has_waited || self.may_know_of_data() {
            Source::Unknown
        } else if !self.links.is_empty() {
            Source::Members(self.linked_members().collect())
        } else if self.syncing.is_own_seed && !self.list.records().any(may_return) {
            Source::Nobody
        } else {
            Source::Unknown
        }
    }

    /// Returns whether a member has synced, or a linked node has yet to send its record. The latter
    /// may be loading the cluster's data.
    fn may_know_of_data(&self) -> bool {
        self.links.values().any(|it| *it == Link::New) || self.has_synced_member()
    }

    fn has_synced_member(&self) -> bool {
        self.list.members().any(|(_, it)| it.has_synced)
    }
}
