//! Drives a gossip node's [`Members`], and connects that state machine to the transport, the
//! replication protocol and the node's handles.

use crdt::causal::CausalContext;
use replica::NodeId;
use replica::api::MAX_NODES;
use replica_proto::members::{Members, Message, TICK_MS};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

use super::seeds::Asking;
use super::sharing::Sharing;
use super::{Outbox, Profiles};
use crate::cluster::Seed;
use crate::host::{Control, Host, Signal};
use crate::net::tcp::SeedError;
use crate::node::identity::Mismatch;
use crate::node::members::{MemberEvent, Roster};
use crate::system::{milliseconds, random, unix_ms};

/// The interval of [`Gossip::tick`].
pub(super) const TICK: Duration = Duration::from_millis(TICK_MS);

/// The number of ticks after which the transport gets the list of peers again, even if it is
/// unchanged. The transport then frees the peers whose connections have closed.
const RELIST_TICKS: u64 = 50;

/// The ticks between two comparisons of the collections with a peer's.
const PROBE_TICKS: u64 = 5;

/// The number of ticks for which a node waits for another seed to accept it after one has refused
/// it.
const REFUSAL_TICKS: u64 = 30;

/// The number of ticks within which a link must open to a seed that replies.
const LINK_TICKS: u64 = 150;

/// The node's data, and what it knows about its peers' settings.
pub(in crate::node) trait Local: Send + Sync {
    /// Returns the part of the node's causal context that is common to all keys.
    fn events(&self) -> CausalContext;
    fn mismatch(&self, peer: NodeId) -> Option<Mismatch>;
    /// Forgets the mismatches of the peers that are not `is_kept`.
    fn retain_mismatches(&self, is_kept: &dyn Fn(NodeId) -> bool);
}

/// The state of a gossip node that its handles can read, apart from the members.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(in crate::node) struct Standing {
    /// The ID that the node has taken instead of one that was in use.
    pub(in crate::node) new_id: Option<NodeId>,
    /// The linked peers that the configuration does not list.
    pub(in crate::node) learned_peers: Vec<NodeId>,
    /// The members to which the node wants a link.
    pub(in crate::node) watched: Vec<NodeId>,
    pub(in crate::node) has_synced: bool,
    /// Whether the node has synced, and has the profiles of all members.
    pub(in crate::node) knows_members: bool,
    /// Whether every seed has replied, and is this node.
    pub(in crate::node) is_only_seed: bool,
    /// Why the node cannot replicate with its latest seed, while it has no other peer.
    pub(in crate::node) mismatch: Option<(NodeId, Mismatch)>,
    /// A seed that refuses the node, and its reason, while the node has no peer.
    pub(in crate::node) refusal: Option<(String, String)>,
    /// A seed that keeps replying, and why no link to it opens, while the node has no peer.
    pub(in crate::node) obstacle: Option<(NodeId, String)>,
}

/// The channels through which the handles learn the node's state, the members and their profiles.
type Shown = (
    watch::Sender<Standing>,
    watch::Sender<Arc<Roster>>,
    watch::Sender<Profiles>,
);

/// The refusals of seeds since another node last accepted this one.
struct Refusal {
    seed: String,
    cause: String,
    first_tick: u64,
    latest_tick: u64,
}

pub(super) struct Gossip {
    members: Members,
    local: Box<dyn Local>,
    control: Control,
    pub(super) sharing: Sharing,
    /// The requests to the seeds, and the means to take another ID. A numbered node has neither.
    seeds: Option<Asking>,
    latest_seed: Option<NodeId>,
    refusal: Option<Refusal>,
    /// The latest other seed that has replied since the node last had a link, with the ticks of
    /// the first and the latest reply.
    replies: Option<(NodeId, u64, u64)>,
    /// The ID that this node had before it found another process with the same ID.
    given_up: Option<NodeId>,
    /// The peers that the transport was last told to dial. The next two fields are the revisions
    /// that were last published to the handles.
    dialled: Vec<(NodeId, Option<String>)>,
    revision: Option<u64>,
    profile_revision: Option<u64>,
    profiles: watch::Sender<Profiles>,
    standing: watch::Sender<Standing>,
    roster: watch::Sender<Arc<Roster>>,
    started: Instant,
    ticks: u64,
}

impl Gossip {
    pub(super) fn new(
        host: &Host,
        (local, control, sharing): (Box<dyn Local>, Control, Sharing),
        seeds: Option<Asking>,
        (standing, roster, profiles): Shown,
    ) -> Self {
        let own = host.node();
        let mut members = Members::new(own, host.address_of(own), unix_ms(), random());
        let names = seeds.as_ref().map_or(0, |it| it.seeds.names.len());
        members.set_seeds(names);
        if host.peers().is_empty() && names == 0 {
            members.handle_contact(own, None, 0);
        }
        if seeds.as_ref().is_some_and(|it| it.seeds.is_founder) {
            members.set_synced();
        }
        let mut gossip = Self {
            sharing,
            profiles,
            profile_revision: None,
            members,
            local,
            control,
            seeds,
            latest_seed: None,
            refusal: None,
            replies: None,
            given_up: None,
            dialled: Vec::new(),
            revision: None,
            standing,
            roster,
            started: Instant::now(),
            ticks: 0,
        };
        gossip.publish(host);
        gossip
    }

    pub(super) fn tick(&mut self, host: &Host, outbox: &Outbox) {
        self.ticks += 1;
        self.follow_address(host);
        self.follow_links(host, outbox);
        let is_probing = self.ticks.is_multiple_of(PROBE_TICKS);
        if is_probing {
            self.sharing.probe(outbox);
        }
        self.share(is_probing, outbox);
        self.members
            .handle_tick(milliseconds(self.started.elapsed()), &|| {
                self.local.events()
            });
        if self.members.has_twin() {
            self.rename();
        }
        if let Some(asking) = &mut self.seeds {
            for request in self.members.take_seed_requests() {
                asking.start(request);
            }
        }
        outbox.flush(&mut self.members, true);
        self.dial(host);
        self.publish(host);
    }

    /// Updates the collections' peers and this node's profile, and publishes the members' profiles.
    pub(super) fn share(&mut self, may_repeat: bool, outbox: &Outbox) {
        self.sharing.follow(&self.members, may_repeat, outbox);
        self.members.set_profile(self.sharing.collections.profile());
        self.publish_profiles();
    }

    /// Publishes the members and then their profiles. Readers wait only for a change of the
    /// profiles, so the members must come first.
    fn publish_profiles(&mut self) {
        self.publish_roster();
        if self
            .profile_revision
            .replace(self.members.profile_revision())
            != self.profile_revision
        {
            let profiles = self.members.profiles().map(|(id, it)| (id, Arc::clone(it)));
            self.profiles.send_replace(Arc::new(profiles.collect()));
        }
    }

    /// Starts afresh with a peer that has just connected, and may have restarted.
    pub(super) fn handle_connected(&mut self, host: &Host, peer: NodeId, outbox: &Outbox) {
        if host.is_reachable(peer) && self.local.mismatch(peer).is_none() {
            self.follow_address(host);
            if !self.members.linked().any(|it| it == peer) {
                self.tell_protocol(host, peer, true);
            }
            self.members.handle_opened(peer);
            self.sharing.follow(&self.members, false, outbox);
            outbox.flush(&mut self.members, true);
        }
    }

    pub(super) fn handle_seed(&mut self, host: &Host, seed: Seed, elapsed_ms: u64) {
        if seed.twin == Some(self.members.own()) {
            self.rename();
        } else if seed.twin.is_none() {
            self.latest_seed = Some(seed.node).filter(|it| *it != self.members.own());
            if self.latest_seed.is_some() {
                self.refusal = None;
                let first_tick = self.replies.map_or(self.ticks, |(_, first, _)| first);
                self.replies = Some((seed.node, first_tick, self.ticks));
            }
            self.members
                .handle_contact(seed.node, Some(seed.address), elapsed_ms);
            self.dial(host);
        }
    }

    pub(super) fn handle_seed_end(&mut self, seed: usize, trouble: Option<SeedError>) {
        self.members.handle_seed_end(seed);
        if let Some(asking) = &mut self.seeds {
            asking.log(seed, trouble, self.members.is_alone());
        }
    }

    pub(super) fn handle_refusal(&mut self, seed: String, cause: String) {
        self.refusal = Some(Refusal {
            seed,
            cause,
            first_tick: self.refusal.as_ref().map_or(self.ticks, |it| it.first_tick),
            latest_tick: self.ticks,
        });
    }

    pub(super) fn receive(&mut self, from: NodeId, message: Message, outbox: &Outbox) {
        self.members
            .handle_message(from, message, &|| self.local.events());
        outbox.flush(&mut self.members, true);
    }

    pub(super) fn seek_stayer(&mut self, host: &Host) {
        self.members.seek_stayer();
        self.dial(host);
    }

    /// Announces the node's departure.
    pub(super) fn leave(&mut self, outbox: &Outbox) {
        self.members.leave();
        outbox.flush(&mut self.members, false);
    }

    /// Publishes the node's address once the transport knows it. A node on `0.0.0.0` learns it from
    /// its connections, and may find a better one later.
    fn follow_address(&mut self, host: &Host) {
        if let Some(address) = host.address_of(self.members.own())
            && Some(&*address) != self.members.address()
        {
            self.members.set_address(address);
        }
    }

    /// Brings the links up to date with the transport.
    fn follow_links(&mut self, host: &Host, outbox: &Outbox) {
        let mut reachable = host.reachable_nodes();
        reachable.retain(|peer| self.local.mismatch(*peer).is_none());
        let linked: Vec<_> = self.members.linked().collect();
        for &peer in linked.iter().filter(|it| !reachable.contains(it)) {
            self.members.handle_closed(peer);
            self.tell_protocol(host, peer, false);
        }
        for peer in reachable.into_iter().filter(|it| !linked.contains(it)) {
            self.handle_connected(host, peer, outbox);
        }
    }

    /// Tells the replication protocol to start or stop gossiping with `peer`. The protocol always
    /// gossips with the configured peers.
    fn tell_protocol(&self, host: &Host, peer: NodeId, is_linked: bool) {
        if !host.peers().contains(&peer) {
            self.control.send(Signal::GossipPeer(peer, is_linked));
        }
    }

    /// Takes another ID, because another process has this node's. A numbered node keeps its number.
    fn rename(&mut self) {
        if let Some(asking) = &self.seeds {
            let (old, new) = (self.members.own(), random_id());
            tracing::warn!(
                old = old.0,
                new = new.0,
                "another node has this node's ID; taking a new one"
            );
            asking.seeds.finder.rename(new);
            self.members.rename(new);
            self.given_up = Some(old);
        }
    }

    fn dial(&mut self, host: &Host) {
        let dialled = self.members.dialled();
        if dialled != self.dialled || self.ticks.is_multiple_of(RELIST_TICKS) {
            host.set_learned_peers(&dialled);
            self.dialled = dialled;
            self.local.retain_mismatches(&|peer| {
                host.is_reachable(peer)
                    || host.peers().contains(&peer)
                    || self.latest_seed == Some(peer)
            });
        }
    }

    /// Returns whether the recorded refusal has not been repeated recently. A node without a peer
    /// asks each seed every second, so a refusal that still held would have been repeated.
    fn refusal_has_ended(&self) -> bool {
        (self.refusal.as_ref()).is_some_and(|it| self.ticks >= it.latest_tick + REFUSAL_TICKS)
    }

    fn publish(&mut self, host: &Host) {
        let own = self.members.own();
        let has_link = self.members.linked().next().is_some();
        let seed = self.latest_seed.filter(|_| !has_link);
        if has_link || self.refusal_has_ended() {
            self.refusal = None;
        }
        let is_lasting = |refusal: &&Refusal| self.ticks >= refusal.first_tick + REFUSAL_TICKS;
        let refusal = self.refusal.as_ref().filter(is_lasting);
        let has_ended = |(.., latest): &mut (_, _, u64)| self.ticks >= *latest + LINK_TICKS;
        self.replies.take_if(|it| has_link || has_ended(it));
        let obstacle = (self.replies)
            .filter(|(_, first, latest)| *latest >= first + LINK_TICKS)
            .map(|(seed, ..)| (seed, describe_obstacle(host, own, seed)));
        if let Some((seed, cause)) = &obstacle
            && self.standing.borrow().obstacle.is_none()
        {
            tracing::error!(
                seed = seed.0,
                cause,
                "a seed replies, but no link to it opens"
            );
        }
        let standing = Standing {
            obstacle,
            refusal: refusal.map(|it| (it.seed.clone(), it.cause.clone())),
            new_id: Some(own).filter(|own| *own != host.node()),
            learned_peers: self
                .members
                .linked()
                .filter(|it| !host.peers().contains(it))
                .collect(),
            watched: self.members.watched().collect(),
            has_synced: self.members.has_synced(),
            knows_members: self.members.has_synced() && self.members.knows_all_profiles(),
            is_only_seed: self.members.is_only_seed()
                && !self.seeds.as_ref().is_some_and(Asking::has_trouble),
            mismatch: seed.and_then(|seed| Some((seed, self.local.mismatch(seed)?))),
        };
        self.publish_profiles();
        if *self.standing.borrow() != standing {
            self.standing.send_replace(standing);
        }
    }

    fn publish_roster(&mut self) {
        if self.revision.replace(self.members.revision()) == self.revision {
            return;
        }
        let members = self.members.members();
        // This node's previous ID counts as a member that has left, not as one that has failed.
        let roster = Arc::new(Roster {
            addresses: members.map(|(id, it)| (id, it.map(Into::into))).collect(),
            departed: Some(self.members.departed().chain(self.given_up).collect()),
        });
        let rank = roster.addresses.range(..self.members.own()).count();
        self.control.send(Signal::SweepRank(rank as u32));
        let before = self.roster.send_replace(Arc::clone(&roster));
        roster.events_since(&before).for_each(|event| log(&event));
    }
}

/// Names the addresses that a link between this node and `seed` needs, and any connection error.
fn describe_obstacle(host: &Host, own: NodeId, seed: NodeId) -> String {
    let at = |node| (host.address_of(node)).map_or_else(String::new, |it| format!(" at {it}"));
    let trouble = host.trouble(seed);
    let trouble = trouble.map_or_else(String::new, |it| format!(" ({it})"));
    format!(
        "this node must reach the seed{}, and the seed must reach this node{}{trouble}",
        at(seed),
        at(own)
    )
}

/// Returns a random ID above the range of numbered nodes.
pub(in crate::node) fn random_id() -> NodeId {
    NodeId(MAX_NODES + 1 + (random() % u64::from(u32::MAX - MAX_NODES)) as u32)
}

fn log(event: &MemberEvent) {
    match event {
        MemberEvent::Joined(it) => tracing::info!(
            member = it.id.0,
            address = it.address,
            "a member has joined"
        ),
        MemberEvent::Left(it) => {
            tracing::info!(member = it.id.0, address = it.address, "a member has left");
        }
        MemberEvent::Failed(it) => {
            tracing::warn!(member = it.id.0, address = it.address, "a member is down");
        }
    }
}
