//! Connects a gossip node's collections to the members that have them too.

use crdt::causal::CausalContext;
use replica::NodeId;
use replica_proto::members::Members;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use super::{Notice, Outbox};
use crate::host::Signal;
use crate::node::collections::{Collection, Collections};
use crate::node::identity::Stamp;
use crate::system::random;

/// How long a node that finds no other member with a collection waits for one. A member may have
/// opened it a moment ago.
const FOUNDING_TIME: Duration = Duration::from_secs(1);

/// A notice about the collections that two nodes share.
#[derive(Debug, Serialize, Deserialize)]
pub(in crate::node) enum Shared {
    /// One digest of all shared collections. A receiver whose digest differs replies with
    /// `Digests`.
    Digest(u64),
    Digests(Vec<(Stamp, u64)>),
    /// A request for the part of a collection's causal context that is common to all keys.
    AskEvents(Stamp),
    Events(Stamp, CausalContext),
}

pub(super) struct Sharing {
    pub(super) collections: Arc<Collections>,
    groups: BTreeMap<Stamp, Group>,
    /// The inputs from which `groups` was last computed: the revision of the profiles, the linked
    /// peers and the number of collections.
    followed: Option<(u64, Vec<NodeId>, usize)>,
}

/// The other members that have one collection.
#[derive(Default)]
struct Group {
    peers: BTreeSet<NodeId>,
    /// The peers that can supply the collection's data. `None` if no member has any.
    sources: Option<Vec<NodeId>>,
    /// The causal context that each queried source first replied with, until the collection has
    /// synced.
    targets: BTreeMap<NodeId, Option<CausalContext>>,
    /// When the node first found no member with the collection.
    alone_since: Option<Instant>,
}

impl Sharing {
    pub(super) const fn new(collections: Arc<Collections>) -> Self {
        Self {
            collections,
            groups: BTreeMap::new(),
            followed: None,
        }
    }

    /// Tells each collection its peers, and lets it catch up with them. `may_repeat` allows
    /// resending requests that have had no reply.
    pub(super) fn follow(&mut self, members: &Members, may_repeat: bool, outbox: &Outbox) {
        let all = self.collections.all();
        if all.is_empty() {
            return;
        }
        let state = Some((
            members.profile_revision(),
            members.linked().collect(),
            all.len(),
        ));
        let has_changed = state != self.followed;
        self.followed = state;
        for collection in all.iter() {
            let group = self.groups.entry(collection.stamp).or_default();
            if has_changed {
                group.follow(collection, members);
            }
            if !collection.has_synced.load(Relaxed)
                && members.has_synced()
                && members.knows_all_profiles()
            {
                group.catch_up(collection, members, may_repeat, outbox);
            }
        }
    }

    /// Compares the collections with those of a random peer.
    pub(super) fn probe(&self, outbox: &Outbox) {
        let peers: BTreeSet<NodeId> = self
            .groups
            .values()
            .flat_map(|it| &it.peers)
            .copied()
            .collect();
        if let Some(&peer) = peers.iter().nth(random() as usize % peers.len().max(1)) {
            outbox.send(
                peer,
                &Notice::Shared(Shared::Digest(combine(&self.digests(peer)))),
            );
        }
    }

    pub(super) fn receive(&mut self, from: NodeId, notice: Shared, outbox: &Outbox) {
        let reply = |notice| outbox.send(from, &Notice::Shared(notice));
        match notice {
            Shared::Digest(theirs) => {
                let digests = self.digests(from);
                if combine(&digests) != theirs {
                    reply(Shared::Digests(digests));
                }
            }
            Shared::Digests(digests) => {
                for (stamp, theirs) in digests {
                    let collection = self.collections.with_stamp(&stamp);
                    let differing = collection.filter(|it| it.probes.digest() != theirs);
                    differing.inspect(|it| it.probes.wake());
                }
            }
            Shared::AskEvents(stamp) => {
                if let Some(collection) = self.collections.with_stamp(&stamp) {
                    reply(Shared::Events(stamp, collection.events()));
                }
            }
            Shared::Events(stamp, events) => {
                if let Some(target) = self
                    .groups
                    .get_mut(&stamp)
                    .and_then(|it| it.targets.get_mut(&from))
                {
                    target.get_or_insert(events);
                }
            }
        }
    }

    /// Returns the digest of each collection that this node shares with `peer`.
    fn digests(&self, peer: NodeId) -> Vec<(Stamp, u64)> {
        let is_shared = |it: &&Arc<Collection>| {
            self.groups
                .get(&it.stamp)
                .is_some_and(|it| it.peers.contains(&peer))
        };
        let all = self.collections.all();
        all.iter()
            .filter(is_shared)
            .map(|it| (it.stamp, it.probes.digest()))
            .collect()
    }
}

impl Group {
    fn follow(&mut self, collection: &Collection, members: &Members) {
        let Collection {
            name,
            value_type,
            control,
            ..
        } = collection;
        let holders = members
            .profiles()
            .filter(|(id, it)| *id != members.own() && it.has(name, value_type));
        let holders: BTreeMap<NodeId, bool> = holders
            .map(|(id, it)| (id, it.collections[name].has_synced))
            .collect();
        let peers: BTreeSet<NodeId> = members
            .linked()
            .filter(|it| holders.contains_key(it))
            .collect();
        for &peer in self.peers.difference(&peers) {
            control.send(Signal::GossipPeer(peer, false));
        }
        for &peer in peers.difference(&self.peers) {
            control.send(Signal::GossipPeer(peer, true));
            // Toggle the peer's reachability, because the protocol fetches at once from a peer that
            // becomes reachable.
            control.send(Signal::Reachable(peer, false));
            control.send(Signal::Reachable(peer, true));
            collection.probes.wake();
        }
        control.send(Signal::SweepRank(
            holders.range(..members.own()).count() as u32
        ));

        // A member that has not synced may be as empty as this node.
        let has_synced_holder = holders.values().any(|it| *it);
        let sources = peers.iter().filter(|it| holders[it] || !has_synced_holder);
        self.sources = (!holders.is_empty()).then(|| sources.copied().collect());
        self.targets
            .retain(|peer, _| self.sources.iter().flatten().any(|it| it == peer));
        self.peers = peers;
    }

    /// Asks a source for its causal context, and marks the collection as synced once this node's
    /// context includes that of any source.
    fn catch_up(
        &mut self,
        collection: &Collection,
        members: &Members,
        may_repeat: bool,
        outbox: &Outbox,
    ) {
        let Some(sources) = &self.sources else {
            // Any other member that has the name has it with another type.
            let is_taken = members.profiles().any(|(id, it)| {
                id != members.own() && it.collections.contains_key(&collection.name)
            });
            let waited = self.alone_since.get_or_insert_with(Instant::now).elapsed();
            let is_first = !is_taken && (members.is_alone() || waited >= FOUNDING_TIME);
            return collection.has_synced.store(is_first, Relaxed);
        };
        let silent = sources
            .iter()
            .filter(|it| self.targets.get(it).is_none_or(Option::is_none));
        let silent: Vec<NodeId> = silent.copied().collect();
        if !silent.is_empty() && (may_repeat || self.targets.is_empty()) {
            let peer = silent[random() as usize % silent.len()];
            self.targets.insert(peer, None);
            outbox.send(peer, &Notice::Shared(Shared::AskEvents(collection.stamp)));
        }
        let own = collection.events();
        if self.targets.values().flatten().any(|it| own.includes(it)) {
            self.targets.clear();
            collection.has_synced.store(true, Relaxed);
        }
    }
}

/// Returns a digest that does not depend on the order of the collections.
fn combine(digests: &[(Stamp, u64)]) -> u64 {
    let hash =
        |(stamp, digest): &(Stamp, u64)| twox_hash::XxHash3_64::oneshot_with_seed(*digest, stamp);
    digests.iter().map(hash).fold(0, u64::wrapping_add)
}
