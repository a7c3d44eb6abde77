//! The members of a gossip cluster, and the links between them, as a sans-IO state machine.
//!
//! 1. The list of members is a CRDT. A changed record is passed on over all links,
//!    and digests repair the losses.
//! 2. A node keeps links to its successors in a few rings, and suspects those that it cannot
//!    reach. A suspected member refutes that with a higher version of its record.
//! 3. Each node decides for itself that a member is down, once the suspicion has lasted.
//! 4. A node keeps dialling former members, so that a partition heals without any seed.
//! 5. A node asks its seeds for a first member, and has synced once it has the events of
//!    one that has.
//! 6. Each member publishes a [`Profile`]. The members that share a collection have rings of their own.
//!
//! Only for `replica-runtime`. Any release may change it.
//! `docs/internals/design/gossip.md` gives the reasons.

mod links;
mod list;
mod profiles;
mod rings;
mod seeds;
mod syncing;
#[cfg(test)]
mod tests;

use crdt::causal::CausalContext;
use litemap::LiteMap;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;

use crate::api::NodeId;
use links::Link;
pub use list::is_address;
use list::{Buckets, List, Merge, Record, State};
use profiles::Profiles;
pub use profiles::{Collection, Edition, Profile};
use rings::mix;
use seeds::Seed;
pub use seeds::SeedRequest;
use syncing::Syncing;

/// The interval of [`Members::handle_tick`].
pub const TICK_MS: u64 = 100;

/// The most members that a leaving node dials at a time if all its neighbours are leaving too.
const MOST_SOUGHT: usize = 64;

/// How long a link may be down before its peer is suspected. The transport's own timeout comes
/// before this time.
const SUSPECT_MS: u64 = 2_000;

/// The longest pause between two suspicions of a member that others can reach.
const LONGEST_DOUBT_MS: u64 = 64_000;

/// The intervals between attempts to reach a former member, and between digests or requests.
const RETRY_MS: u64 = 5_000;
const REPEAT_MS: u64 = 500;

/// The interval at which a node adapts its links to the list of members. Each new link costs four
/// connections.
const RELINK_MS: u64 = 300;

/// The most time that counts between two ticks, so that a node does not suspect its peers because
/// of its own pause.
const LONGEST_STEP_MS: u64 = 500;

/// The most links outside the rings on which a node sends changed records. Some transports link all
/// nodes.
const MOST_FURTHER_LINKS: usize = 12;

/// The most records in a message.
const MOST_RECORDS: usize = 128;

/// How often another process may overwrite this node's record before it counts as a *twin*: a
/// running process with the same ID. The node's previous process may have left a few higher
/// versions behind.
const MOST_RIVALRIES: u32 = 3;

/// A message between two linked members.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Message {
    /// A hash of the sender's list. A receiver with another list replies with `Buckets`.
    Digest(u32),
    /// Hashes of the parts of the sender's list. The receiver sends the parts that differ, and its
    /// own hashes if the sender `wants_reply`.
    Buckets {
        hashes: Box<Buckets>,
        wants_reply: bool,
    },
    Records(Vec<(NodeId, Record)>),
    /// Shows that the sender has loaded its data and takes part.
    Ping(Option<u64>),
    /// Repeats the time in a `Ping`, and adds the longest round trip of the sender's links.
    Pong(Option<u64>, u64),
    /// Asks which events the receiver has for all keys.
    AskEvents,
    Events(CausalContext),
    /// Asks for a member's profile, in the given edition or a later one.
    AskProfile(NodeId, Edition),
    /// Carries a member's profile. Only this message can be large, and it must not delay the
    /// others.
    Profile(NodeId, Edition, Arc<Profile>),
}

/// Returns the events that the node has for all keys.
pub type Events<'a> = &'a dyn Fn() -> CausalContext;

/// One node's part in the membership protocol.
///
/// The driver calls [`handle_tick`](Self::handle_tick) every [`TICK_MS`], and then starts the
/// [requests to seeds](Self::take_seed_requests). After any input, it sends the
/// [messages](Self::take_messages), ahead of any data.
#[derive(Debug)]
pub struct Members {
    own: NodeId,
    record: Record,
    list: List,
    links: LiteMap<NodeId, Link>,
    /// The members that this node dials and watches.
    watched: LiteMap<NodeId, Watch>,
    /// The other nodes that it dials, with their addresses, and until when.
    contacts: LiteMap<NodeId, (Option<String>, u64)>,
    /// Whether the node is about to leave, and all its neighbours are too.
    seeks_stayer: bool,
    /// The changed records that have yet to be passed on, each with the peer that has sent it.
    news: LiteMap<NodeId, NodeId>,
    messages: Vec<(NodeId, Message)>,
    /// The time for which this node has run, and the driver's time at the latest tick.
    now_ms: u64,
    ticked_ms: u64,
    due: Due,
    /// The inputs from which `watched` was computed: the revision of the list and its collections,
    /// and the number of failing links.
    linked_for: Option<(u64, usize)>,
    /// The round trip to the most distant recent peer.
    round_trip_ms: u64,
    seeds: Vec<Seed>,
    syncing: Syncing,
    profiles: Profiles,
    /// The members that this node has suspected because they have its own address.
    predecessors: BTreeSet<NodeId>,
    rivalries: u32,
    random: u64,
}

#[derive(Debug, Default)]
struct Due {
    relink_ms: u64,
    digest_ms: u64,
    retry_ms: u64,
}

#[derive(Debug, Clone, Copy)]
struct Watch {
    /// When the link was last up, or first wanted.
    seen_ms: u64,
    /// The time without a link after which the member is suspected next.
    patience_ms: u64,
}

impl Members {
    /// Creates a list with only this node. `unix_ms` is the first version of its record, so a wrong
    /// time merely costs a round trip to refute an older record.
    pub fn new(own: NodeId, address: Option<String>, unix_ms: u64, random: u64) -> Self {
        let record = Record {
            version: unix_ms,
            state: State::Alive,
            boot_id: mix(random) as u32,
            has_synced: false,
            address,
            profile: 0,
        };
        let mut members = Self {
            own,
            record,
            list: List::default(),
            links: LiteMap::new(),
            watched: LiteMap::new(),
            contacts: LiteMap::new(),
            seeks_stayer: false,
            news: LiteMap::new(),
            messages: Vec::new(),
            now_ms: 0,
            ticked_ms: 0,
            due: Due::default(),
            linked_for: None,
            round_trip_ms: 0,
            seeds: Vec::new(),
            syncing: Syncing::default(),
            profiles: Profiles::default(),
            predecessors: BTreeSet::new(),
            rivalries: 0,
            random,
        };
        members.publish();
        members
    }

    pub const fn own(&self) -> NodeId {
        self.own
    }

    pub fn address(&self) -> Option<&str> {
        self.record.address.as_deref()
    }

    /// Returns a number that changes whenever [`members`](Self::members) does.
    pub const fn revision(&self) -> u64 {
        self.list.revision()
    }

    /// Iterates over the members that are not down, including this node, with their addresses.
    pub fn members(&self) -> impl Iterator<Item = (NodeId, Option<&str>)> {
        let members = self.list.members();
        members.map(|(id, record)| (id, record.address.as_deref()))
    }

    /// Iterates over the former members that have announced their departure.
    pub fn departed(&self) -> impl Iterator<Item = NodeId> {
        self.list.departed()
    }

    /// Iterates over the members to which this node keeps a link, open or not.
    pub fn watched(&self) -> impl Iterator<Item = NodeId> {
        self.watched.keys().copied()
    }

    /// Returns the nodes that the transport must dial, with their addresses.
    pub fn dialled(&self) -> Vec<(NodeId, Option<String>)> {
        let address = |id| self.list.get(id).and_then(|it| it.address.clone());
        let mut watched: BTreeSet<NodeId> = self.watched.keys().copied().collect();
        if self.seeks_stayer {
            let others = || {
                self.list
                    .members()
                    .map(|(id, _)| id)
                    .filter(|id| *id != self.own)
            };
            let following = others().filter(|id| *id > self.own).chain(others());
            watched.extend(following.take(MOST_SOUGHT));
        }
        let watched = watched.iter().filter(|id| !self.contacts.contains_key(id));
        let contacts = self.contacts.iter();
        watched
            .map(|id| (*id, address(*id)))
            .chain(contacts.map(|(id, (address, _))| (*id, address.clone())))
            .collect()
    }

    /// Dials further members, so that a node which shuts down finds one that stays to take its data.
    pub const fn seek_stayer(&mut self) {
        self.seeks_stayer = true;
    }

    /// Returns whether another running process has this node's ID.
    pub const fn has_twin(&self) -> bool {
        self.rivalries >= MOST_RIVALRIES
    }

    pub fn take_messages(&mut self) -> Vec<(NodeId, Message)> {
        std::mem::take(&mut self.messages)
    }

    pub fn handle_message(&mut self, from: NodeId, message: Message, events: Events<'_>) {
        self.note_running(from);
        match message {
            Message::Digest(digest) if digest == self.list.digest() => {}
            Message::Digest(_) => self.send_buckets(from, true),
            Message::Buckets {
                hashes,
                wants_reply,
            } => {
                self.send_records(from, &self.list.differing(&hashes));
                if wants_reply {
                    self.send_buckets(from, false);
                }
            }
            Message::Records(records) => self.merge_all(from, records),
            Message::Ping(sent_ms) => self.pong(from, sent_ms),
            Message::Pong(sent_ms, longest_ms) => self.note_pong(from, sent_ms, longest_ms),
            Message::AskEvents => self.tell_events(from, events),
            Message::Events(theirs) => self.note_events(from, theirs),
            Message::AskProfile(id, edition) => self.tell_profile(from, id, edition),
            Message::Profile(id, edition, profile) => {
                self.note_profile(from, id, edition, &profile);
            }
        }
    }

    /// Runs the timers. `elapsed_ms` is the time since [`new`](Self::new).
    pub fn handle_tick(&mut self, elapsed_ms: u64, events: Events<'_>) {
        let step_ms = (elapsed_ms - self.ticked_ms).min(LONGEST_STEP_MS);
        self.now_ms += step_ms;
        self.ticked_ms = elapsed_ms;
        let now_ms = self.now_ms;
        self.follow_distance(step_ms);
        self.list.expire(self.opening_ms(), now_ms);
        if !self.has_synced() {
            self.advance_syncing(events);
        }
        // The link to a seed stays until a ring's link is open. If the members are distant, the
        // node would otherwise be cut off meanwhile.
        let is_in_rings = (self.linked_members()).any(|peer| self.watched.contains_key(&peer));
        let is_needed = |id: &NodeId| {
            self.links
                .get(id)
                .is_some_and(|it| *it == Link::New || !is_in_rings)
        };
        self.contacts
            .retain(|id, (_, until_ms)| now_ms < *until_ms || is_needed(id));
        self.suspect_silent();
        self.suspect_predecessors();
        if take_due(&mut self.due.relink_ms, RELINK_MS, now_ms) {
            self.relink();
        }
        self.pass_on_news();
        if take_due(&mut self.due.digest_ms, REPEAT_MS, now_ms) {
            let choice = self.random() as usize % self.links.len().max(1);
            let peer = self.linked_members().nth(choice);
            peer.into_iter().for_each(|peer| self.send_digest(peer));
            self.ping(false);
            self.review_profiles();
        }
        if take_due(&mut self.due.retry_ms, RETRY_MS, now_ms) {
            self.ping(true);
            let random = self.random();
            if let Some((node, record)) = self.list.choose_lost(random) {
                let contact = (record.address.clone(), self.contact_end_ms());
                self.contacts.entry(node).or_insert(contact);
            }
        }
    }

    pub fn set_address(&mut self, address: String) {
        self.record.address = Some(address);
        self.raise_above(self.record.version);
    }

    /// Continues under another ID, and leaves the previous one to the [twin](Self::has_twin).
    pub fn rename(&mut self, own: NodeId) {
        self.list.remove(self.own);
        let former = std::mem::replace(&mut self.own, own);
        self.rename_profile(former);
        self.rivalries = 0;
        // The seed's reply has only revealed the duplicate ID, so it does not count as a sign that
        // the cluster has data.
        self.syncing.latest_sign_ms = None;
        self.publish();
    }

    /// Announces this node's departure.
    pub fn leave(&mut self) {
        self.record.state = State::Left;
        self.raise_above(self.record.version);
        self.pass_on_news();
    }

    /// Merges a peer's records, and corrects those that are out of date.
    fn merge_all(&mut self, from: NodeId, records: Vec<(NodeId, Record)>) {
        let mut corrections = Vec::new();
        for (id, record) in records {
            if id == self.own && record > self.record {
                self.refute(&record);
            } else if record.is_valid() {
                match self.list.merge(id, record, self.now_ms) {
                    Merge::Changed => {
                        self.news.insert(id, from);
                        self.fetch_profile(id, from);
                    }
                    Merge::Outdated(newer) => corrections.push((id, newer)),
                    Merge::Unchanged => {}
                }
            }
        }
        self.send_records(from, &corrections);
    }

    /// Overrides a suspicion of this node, or the record of its previous process.
    fn refute(&mut self, record: &Record) {
        let is_rival = record.state == State::Alive && record.boot_id != self.record.boot_id;
        self.rivalries = self.rivalries.saturating_add(is_rival.into());
        // Two processes with one ID would raise each other's versions for ever.
        if !(is_rival && self.has_twin()) && self.record.state == State::Alive {
            self.raise_above(record.version);
        }
    }

    fn raise_above(&mut self, version: u64) {
        self.record.version = version.saturating_add(1);
        self.publish();
    }

    fn publish(&mut self) {
        self.list.set(self.own, self.record.clone(), self.now_ms);
        self.news.insert(self.own, self.own);
    }

    fn suspect_silent(&mut self) {
        let opening_ms = self.opening_ms();
        for (id, watch) in &mut self.watched {
            if self.links.contains_key(id) {
                *watch = Watch::new(self.now_ms);
            } else if self.now_ms >= watch.seen_ms + watch.patience_ms + opening_ms {
                watch.patience_ms += watch.patience_ms.min(LONGEST_DOUBT_MS);
                if self.list.suspect(*id, self.now_ms) {
                    self.news.insert(*id, self.own);
                }
            }
        }
    }

    /// Suspects each other member at this node's address once. It was probably this address's previous
    /// process. A running node that only advertises the same address refutes that.
    fn suspect_predecessors(&mut self) {
        let sharing = self
            .record
            .address
            .iter()
            .flat_map(|it| self.list.alive_at(it));
        let others = sharing.filter(|id| *id != self.own && !self.links.contains_key(id));
        for id in others.collect::<Vec<_>>() {
            if self.predecessors.insert(id) && self.list.suspect(id, self.now_ms) {
                self.news.insert(id, self.own);
            }
        }
    }

    /// Chooses the members to watch: the successors in the rings.
    fn relink(&mut self) {
        let is_failing = |id: NodeId| {
            let watch = self.watched.get(&id);
            watch.is_some_and(|it| self.now_ms >= it.seen_ms + SUSPECT_MS + self.opening_ms())
        };
        let failing = self.watched.keys().filter(|id| is_failing(**id)).count();
        let state = Some((self.list.revision() + self.profiles.openings, failing));
        if state == self.linked_for {
            return;
        }

        let members = self.list.members().map(|(id, _)| id);
        let others: Vec<NodeId> = members.filter(|id| *id != self.own).collect();
        let mut ids = rings::successors(self.own, &others, is_failing);
        for group in self.groups().into_iter().filter(|group| *group != others) {
            ids.extend(rings::successors(self.own, &group, is_failing));
        }
        let watch = |id| self.watched.get(&id).copied();
        let watched = ids
            .into_iter()
            .map(|id| (id, watch(id).unwrap_or(Watch::new(self.now_ms))));
        self.watched = watched.collect();
        self.linked_for = state;
    }

    fn pass_on_news(&mut self) {
        if self.news.is_empty() {
            return;
        }
        let news = std::mem::take(&mut self.news);
        let (mut peers, further): (Vec<_>, Vec<_>) = self
            .linked_members()
            .partition(|peer| self.watched.contains_key(peer));
        peers.extend(further.into_iter().take(MOST_FURTHER_LINKS));
        for peer in peers {
            let unknown = news.iter().filter(|(_, source)| **source != peer);
            let records: Vec<_> = unknown
                .filter_map(|(id, _)| Some((*id, self.list.get(*id)?)))
                .map(|(id, record)| (id, record.clone()))
                .collect();
            self.send_records(peer, &records);
        }
    }

    fn send_digest(&mut self, to: NodeId) {
        let digest = Message::Digest(self.list.digest());
        self.messages.push((to, digest));
    }

    fn send_buckets(&mut self, to: NodeId, wants_reply: bool) {
        let hashes = Box::new(*self.list.buckets());
        self.messages.push((
            to,
            Message::Buckets {
                hashes,
                wants_reply,
            },
        ));
    }

    fn send_records(&mut self, to: NodeId, records: &[(NodeId, Record)]) {
        for part in records.chunks(MOST_RECORDS) {
            self.messages.push((to, Message::Records(part.to_vec())));
        }
    }

    const fn random(&mut self) -> u64 {
        self.random = self.random.wrapping_add(1);
        mix(self.random)
    }
}

impl Watch {
    const fn new(now_ms: u64) -> Self {
        Self {
            seen_ms: now_ms,
            patience_ms: SUSPECT_MS,
        }
    }
}

/// Returns whether a periodic timer has run out, and restarts it if so.
const fn take_due(due_ms: &mut u64, interval_ms: u64, now_ms: u64) -> bool {
    let is_due = now_ms >= *due_ms;
    if is_due {
        *due_ms = now_ms + interval_ms;
    }
    is_due
}
