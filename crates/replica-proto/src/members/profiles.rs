//! What each member says about itself besides its record: its collections and its state.
//!
//! A record has only the number of the member's *profile*, so a large profile delays no suspicion. A
//! node asks the peer that has sent the record for the profile. That peer replies once it has the
//! profile itself, so profiles follow their records, and each crosses to a node once.

use bytes::Bytes;
use litemap::LiteMap;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{Members, Message};
use crate::api::NodeId;

/// How long a node waits for a profile before it asks another peer.
const PATIENCE_MS: u64 = 2_000;

/// The collections and the state of one member. Only that member changes them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Profile {
    pub collections: BTreeMap<String, Collection>,
    pub states: BTreeMap<String, Bytes>,
}

/// A collection that a member has opened.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Collection {
    pub value_type: String,
    /// Whether the member has once caught up with the others in this collection.
    pub has_synced: bool,
}

/// Identifies a profile of a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Edition {
    pub(super) boot_id: u32,
    /// Zero stands for the empty profile.
    pub(super) number: u32,
}

/// The profiles of the members, and the requests for them.
#[derive(Debug, Default)]
pub(super) struct Profiles {
    held: LiteMap<NodeId, (Edition, Arc<Profile>)>,
    /// When each awaited profile is asked for again.
    awaited: LiteMap<NodeId, u64>,
    /// The peers that wait for a later profile of each member.
    owed: LiteMap<NodeId, BTreeSet<NodeId>>,
    /// Counts the changes of `held`, and those among them that concern collections.
    revision: u64,
    pub(super) openings: u64,
}

impl Profile {
    /// Returns whether the member has opened the collection `name` with this value type.
    pub fn has(&self, name: &str, value_type: &str) -> bool {
        self.collections
            .get(name)
            .is_some_and(|it| it.value_type == value_type)
    }
}

impl Edition {
    const fn includes(self, other: Self) -> bool {
        self.boot_id == other.boot_id && self.number >= other.number
    }
}

impl Profiles {
    fn put(&mut self, id: NodeId, edition: Edition, profile: Arc<Profile>) {
        let before = self.held.get(&id).map(|(_, it)| &it.collections);
        self.openings += u64::from(before != Some(&profile.collections));
        self.revision += 1;
        self.held.insert(id, (edition, profile));
    }
}

impl Members {
    /// Returns a number that changes whenever [`profiles`](Self::profiles) may have.
    pub const fn profile_revision(&self) -> u64 {
        self.profiles.revision + self.list.revision()
    }

    /// Iterates over the members with a known profile, including this node.
    pub fn profiles(&self) -> impl Iterator<Item = (NodeId, &Arc<Profile>)> {
        let held = self.profiles.held.iter();
        held.filter_map(|(id, (edition, profile))| {
            let current = self.list.member(*id)?.edition();
            (current.boot_id == edition.boot_id).then_some((*id, profile))
        })
    }

    /// Returns whether this node has some profile of each member that has published one.
    pub fn knows_all_profiles(&self) -> bool {
        let published = self.list.members().filter(|(_, it)| it.profile > 0);
        published.count() <= self.profiles().count()
    }

    /// Publishes this node's profile, unless it is unchanged.
    pub fn set_profile(&mut self, profile: Profile) {
        let held = self.profiles.held.get(&self.own);
        if held.map_or(profile == Profile::default(), |(_, it)| **it == profile) {
            return;
        }
        self.record.profile = self.record.profile.saturating_add(1);
        self.profiles
            .put(self.own, self.record.edition(), Arc::new(profile));
        self.raise_above(self.record.version);
    }

    /// Moves this node's profile from its `former` ID to the current one.
    pub(super) fn rename_profile(&mut self, former: NodeId) {
        if let Some((edition, profile)) = self.profiles.held.remove(&former) {
            self.profiles.put(self.own, edition, profile);
        }
    }

    /// Asks `peer` for the profile of the member `id`, if that is missing and not awaited.
    pub(super) fn fetch_profile(&mut self, id: NodeId, peer: NodeId) {
        let Some(wanted) = self.list.member(id).map(super::Record::edition) else {
            return;
        };
        let held = self.profiles.held.get(&id);
        if held.is_some_and(|(it, _)| it.boot_id != wanted.boot_id) {
            self.profiles.held.remove(&id);
            self.profiles.awaited.remove(&id);
            self.profiles.revision += 1;
            self.profiles.openings += 1;
        } else if held.is_some_and(|(it, _)| it.includes(wanted)) {
            return;
        }
        if wanted.number > 0
            && self
                .profiles
                .awaited
                .get(&id)
                .is_none_or(|ms| self.now_ms >= *ms)
        {
            let due_ms = self.now_ms + PATIENCE_MS + self.opening_ms();
            self.profiles.awaited.insert(id, due_ms);
            self.messages.push((peer, Message::AskProfile(id, wanted)));
        }
    }

    /// Forgets the profiles of former members, and repeats the overdue requests.
    pub(super) fn review_profiles(&mut self) {
        let Profiles {
            held,
            awaited,
            owed,
            ..
        } = &mut self.profiles;
        held.retain(|id, _| self.list.member(*id).is_some());
        awaited.retain(|id, _| self.list.member(*id).is_some());
        owed.retain(|id, _| awaited.contains_key(id));
        let overdue = awaited.iter().filter(|(_, ms)| self.now_ms >= **ms);
        let overdue: Vec<NodeId> = overdue.map(|(id, _)| *id).collect();
        for id in overdue {
            let choice = self.random() as usize % self.links.len().max(1);
            let owner = self.linked_members().find(|peer| *peer == id);
            if let Some(peer) = owner.or_else(|| self.linked_members().nth(choice)) {
                self.fetch_profile(id, peer);
            }
        }
    }

    pub(super) fn tell_profile(&mut self, to: NodeId, id: NodeId, wanted: Edition) {
        match self.profiles.held.get(&id) {
            Some((edition, profile)) if edition.includes(wanted) => {
                self.messages
                    .push((to, Message::Profile(id, *edition, Arc::clone(profile))));
            }
            _ => drop(self.profiles.owed.entry(id).or_default().insert(to)),
        }
    }

    pub(super) fn note_profile(
        &mut self,
        from: NodeId,
        id: NodeId,
        edition: Edition,
        profile: &Arc<Profile>,
    ) {
        let is_current = self
            .list
            .member(id)
            .is_some_and(|it| it.boot_id == edition.boot_id);
        let is_known = self
            .profiles
            .held
            .get(&id)
            .is_some_and(|(it, _)| it.includes(edition));
        if id == self.own || !is_current || is_known {
            return;
        }
        self.profiles.put(id, edition, Arc::clone(profile));
        for peer in self.profiles.owed.remove(&id).into_iter().flatten() {
            self.messages
                .push((peer, Message::Profile(id, edition, Arc::clone(profile))));
        }
        self.profiles.awaited.remove(&id);
        self.fetch_profile(id, from);
    }

    /// Returns, for each collection of this node, the other members that have opened it. Equal groups
    /// appear once.
    pub(super) fn groups(&self) -> BTreeSet<Vec<NodeId>> {
        let own = self.profiles.held.get(&self.own);
        let collections = own.into_iter().flat_map(|(_, it)| &it.collections);
        let group = |(name, opened): (&String, &Collection)| {
            let holders = self
                .profiles()
                .filter(|(id, it)| *id != self.own && it.has(name, &opened.value_type));
            holders.map(|(id, _)| id).collect()
        };
        collections.map(group).collect()
    }
}
