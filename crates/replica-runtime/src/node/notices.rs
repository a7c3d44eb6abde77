//! The messages between nodes that are no part of replication, and the task that handles them.

mod clocks;
mod feeds;
mod gossip;
mod polls;
mod seeds;
mod sharing;

use replica::{ClockKind, Config, NodeId};
use replica_proto::members::{self, is_address};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{self, MissedTickBehavior};

use super::changes::{Changes, Cursor, Page};
use super::collections::Collections;
use super::identity::Stamp;
use super::members::{Roster, Rosters};
use super::service::NOTICE;
use crate::cluster::Seed;
use crate::host::{Control, Host};
use crate::net::Frame;
use crate::net::tcp::SeedError;
use crate::system::{lock, unix_ms};
use clocks::PeerClocks;
use feeds::Feeds;
use gossip::Gossip;
pub(super) use gossip::{Local, Standing, random_id};
use polls::Polls;
use seeds::Asking;
pub(super) use seeds::Seeds;
use sharing::Sharing;

/// The interval of heartbeats and retransmissions.
const TICK: Duration = Duration::from_millis(250);

/// The interval at which a node sends its time to its peers, if callers take timestamps from it.
const CLOCK_INTERVAL: Duration = Duration::from_secs(5);

/// The most queued events. Further events are dropped, and their senders repeat them.
const MAX_EVENTS: usize = 1 << 12;

/// How long a node that shuts down waits for the notice task to announce the departure.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Notice {
    /// Asks for the changes after a cursor, or only for a cursor.
    AskChanges(Option<Cursor>),
    Changes(Option<Cursor>, Page),
    /// Asks for the address of a node. The receiver replies only if it reaches that node.
    AskAddress(NodeId),
    Address(NodeId, String),
    Members(members::Message),
    /// The sender's wall clock, in Unix milliseconds, and whether it asks for the receiver's.
    Clock(u64, bool),
    Shared(sharing::Shared),
    /// The presence of devices in the named document.
    #[cfg(feature = "documents")]
    Presence(String, crdt::document::cluster::internal::Announcement),
}

pub(super) enum Event {
    Received(NodeId, Notice),
    Connected(NodeId),
    Locate(NodeId, oneshot::Sender<String>),
    /// A seed's reply, and the milliseconds that it took.
    Seed(Seed, u64),
    /// The request to the seed at this index has ended. The error is set if none of the seed's
    /// addresses has replied.
    SeedEnd(usize, Option<SeedError>),
    /// The seed with this name has refused the node for this reason.
    Refusal(String, String),
    /// The node is about to shut down, and must find a peer that keeps running and can take its
    /// data.
    SeekStayer,
    /// The node's collections or member states have changed. The task drops the sender once the
    /// node's handles can read the change.
    Publish(oneshot::Sender<()>),
    /// The node is shutting down. The task drops the sender once it has announced the departure.
    Leave(oneshot::Sender<()>),
}

/// The profile of each current member, which lists its collections and member states.
pub(crate) type Profiles = Arc<BTreeMap<NodeId, Arc<members::Profile>>>;

/// A handle to the task. It queues events until the task starts.
pub(super) struct Notices {
    events: mpsc::Sender<Event>,
    /// The inputs of the task, or `None` once the task has started or will never start.
    unstarted: Mutex<Option<Unstarted>>,
    pub(super) rosters: Rosters,
    pub(super) clocks: Arc<PeerClocks>,
    pub(super) standing: watch::Receiver<Standing>,
    pub(super) profiles: watch::Receiver<Profiles>,
    pub(super) started: time::Instant,
}

/// The task's ends of the channels, and the seeds.
struct Unstarted {
    inbox: mpsc::Receiver<Event>,
    roster: watch::Sender<Arc<Roster>>,
    standing: watch::Sender<Standing>,
    profiles: watch::Sender<Profiles>,
    seeds: Option<Seeds>,
}

impl Notices {
    pub(super) fn new() -> Self {
        let (events, inbox) = mpsc::channel(MAX_EVENTS);
        let (roster, rosters) = watch::channel(Arc::default());
        let (standing, standings) = watch::channel(Standing::default());
        let (profiles, shown_profiles) = watch::channel(Profiles::default());
        Self {
            events,
            unstarted: Mutex::new(Some(Unstarted {
                inbox,
                roster,
                standing,
                profiles,
                seeds: None,
            })),
            rosters,
            clocks: Arc::new(PeerClocks::new()),
            standing: standings,
            profiles: shown_profiles,
            started: time::Instant::now(),
        }
    }

    pub(super) fn set_seeds(&self, seeds: Seeds) {
        if let Some(unstarted) = &mut *lock(&self.unstarted) {
            unstarted.seeds = Some(seeds);
        }
    }

    /// Starts the task, which ends with the actor.
    pub(super) fn start(
        &self,
        host: &Arc<Host>,
        (local, control): (Box<dyn Local>, Control),
        stamp: Stamp,
        config: &Config,
        (changes, collections): (Arc<Changes>, Option<Arc<Collections>>),
    ) {
        let Some(ends) = lock(&self.unstarted).take() else {
            return;
        };
        let gossip = collections.map(|collections| {
            let start = |seeds| Asking::new(seeds, self.events.clone());
            let shown = (ends.standing, ends.roster.clone(), ends.profiles);
            let parts = (local, control.clone(), Sharing::new(collections));
            Gossip::new(host, parts, ends.seeds.map(start), shown)
        });
        let task = Task {
            outbox: Outbox {
                host: Arc::downgrade(host),
                stamp,
            },
            feeds: Feeds::new(config.node, Arc::clone(&changes.cluster)),
            polls: Polls::new(Arc::clone(&changes), config.placement()),
            roster: gossip.is_none().then_some(ends.roster),
            gossip,
            lookups: Vec::new(),
            clocks: (config.clock == ClockKind::Caller).then(|| Arc::clone(&self.clocks)),
        };
        task.publish_layout(host);
        tokio::spawn(task.run(ends.inbox, control, changes));
    }

    /// Tells the other members of a gossip cluster that this node shuts down.
    pub(super) async fn leave(&self) {
        if lock(&self.unstarted).take().is_none() {
            let (done, announced) = oneshot::channel();
            let leave = async {
                let _ended = self.events.send(Event::Leave(done)).await;
                let _dropped = announced.await;
            };
            let _late = time::timeout(LEAVE_TIMEOUT, leave).await;
        }
    }

    /// Passes the node's collections and member states on to the members, and waits until the
    /// node's own handles can read them.
    pub(super) async fn publish(&self) {
        let (done, published) = oneshot::channel();
        let _ended = self.events.send(Event::Publish(done)).await;
        let _dropped = published.await;
    }

    pub(super) fn push(&self, event: Event) {
        let _full = self.events.try_send(event);
    }

    /// Asks the members for the address of `node`, and waits briefly. A late reply serves a later call.
    pub(super) async fn locate(&self, node: NodeId) -> Option<String> {
        let (found, address) = oneshot::channel();
        self.push(Event::Locate(node, found));
        tokio::select! {
            Ok(address) = address => Some(address),
            () = time::sleep(TICK) => None,
        }
    }
}

/// Returns the frame of a notice.
pub(super) fn encode(stamp: Stamp, notice: &Notice) -> Frame {
    let frame = postcard::to_stdvec(&(NOTICE, stamp, notice));
    frame.expect("plain data serialises").into()
}

struct Outbox {
    host: Weak<Host>,
    stamp: Stamp,
}

impl Outbox {
    fn send(&self, to: NodeId, notice: &Notice) {
        if let Some(host) = self.host.upgrade() {
            host.send(to, encode(self.stamp, notice));
        }
    }

    /// Sends the pending messages of `members`. Control frames overtake the data, but
    /// a transport that stops does not wait for them.
    fn flush(&self, members: &mut members::Members, is_control: bool) {
        for (to, message) in members.take_messages() {
            let is_small = !matches!(message, members::Message::Profile(..));
            let mut frame = encode(self.stamp, &Notice::Members(message));
            frame.is_control = is_control && is_small;
            if let Some(host) = self.host.upgrade() {
                host.send(to, frame);
            }
        }
    }
}

struct Task {
    outbox: Outbox,
    feeds: Feeds,
    polls: Polls,
    gossip: Option<Gossip>,
    /// The channel that publishes the members, or `None` if `gossip` publishes them.
    roster: Option<watch::Sender<Arc<Roster>>>,
    lookups: Vec<(NodeId, oneshot::Sender<String>)>,
    /// The peers' clocks, or `None` unless callers take timestamps from the nodes.
    clocks: Option<Arc<PeerClocks>>,
}

impl Task {
    async fn run(
        mut self,
        mut inbox: mpsc::Receiver<Event>,
        control: Control,
        changes: Arc<Changes>,
    ) {
        // A gossip node has no layout, and so no feeds whose timing depends on the tick.
        let mut ticks = time::interval(self.gossip.as_ref().map_or(TICK, |_| gossip::TICK));
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut told_time = time::Instant::now();
        loop {
            let (event, is_tick) = tokio::select! {
                () = control.ended() => return,
                Some(event) = inbox.recv() => (Some(event), false),
                _ = ticks.tick() => (None, true),
                () = changes.cluster.opened.notified() => (None, false),
                () = changes.logged.notified(), if !self.polls.is_empty() => (None, false),
            };
            let Some(host) = self.outbox.host.upgrade() else {
                return;
            };
            self.feeds.follow(host.layout(), &self.outbox);
            match event {
                Some(event) => self.handle(&host, event),
                None => self.polls.reply_to_all(is_tick, &self.outbox),
            }
            if is_tick {
                self.feeds.tick(&self.outbox);
                self.lookups.retain(|(_, found)| !found.is_closed());
                self.publish_layout(&host);
                if let Some(clocks) = &self.clocks
                    && told_time.elapsed() >= CLOCK_INTERVAL
                {
                    clocks.expire(clocks::MAX_AGE);
                    told_time = time::Instant::now();
                    self.tell_time(host.reachable_nodes(), false);
                }
                if let Some(gossip) = &mut self.gossip {
                    gossip.tick(&host, &self.outbox);
                }
            }
        }
    }

    fn handle(&mut self, host: &Host, event: Event) {
        match event {
            Event::Received(from, notice) => self.receive(host, from, notice),
            Event::Connected(peer) => {
                if let Some(gossip) = &mut self.gossip {
                    gossip.handle_connected(host, peer, &self.outbox);
                }
                self.feeds.ask(peer, &self.outbox);
                // The peer's own greeting may have come before this node ran.
                self.tell_time([peer], true);
            }
            Event::Seed(seed, elapsed_ms) => {
                if let Some(gossip) = &mut self.gossip {
                    gossip.handle_seed(host, seed, elapsed_ms);
                }
            }
            Event::SeedEnd(seed, trouble) => {
                if let Some(gossip) = &mut self.gossip {
                    gossip.handle_seed_end(seed, trouble);
                }
            }
            Event::Refusal(seed, cause) => {
                if let Some(gossip) = &mut self.gossip {
                    gossip.handle_refusal(seed, cause);
                }
            }
            Event::SeekStayer => {
                if let Some(gossip) = &mut self.gossip {
                    gossip.seek_stayer(host);
                }
            }
            Event::Publish(_done) => {
                if let Some(gossip) = &mut self.gossip {
                    gossip.share(false, &self.outbox);
                }
            }
            Event::Leave(_done) => {
                if let Some(gossip) = &mut self.gossip {
                    gossip.leave(&self.outbox);
                }
            }
            Event::Locate(node, found) => {
                self.lookups.push((node, found));
                for member in host.current_peers().iter() {
                    self.outbox.send(*member, &Notice::AskAddress(node));
                }
            }
        }
    }

    fn receive(&mut self, host: &Host, from: NodeId, notice: Notice) {
        let outbox = &self.outbox;
        match (notice, &mut self.gossip) {
            (Notice::AskChanges(after), _) => self.polls.add(from, after, outbox),
            (Notice::Changes(after, page), _) => self.feeds.receive(from, after, page, outbox),
            (Notice::AskAddress(node), _) if host.is_reachable(node) => {
                if let Some(address) = host.address_of(node) {
                    outbox.send(from, &Notice::Address(node, address));
                }
            }
            (Notice::Address(node, address), _) if is_address(&address) => {
                for (_, found) in self.lookups.extract_if(.., |(wanted, _)| *wanted == node) {
                    let _cancelled = found.send(address.clone());
                }
            }
            (Notice::Members(message), Some(gossip)) => gossip.receive(from, message, outbox),
            (Notice::Shared(notice), Some(gossip)) => gossip.sharing.receive(from, notice, outbox),
            (Notice::Clock(unix_ms, asks), _) => {
                if let Some(clocks) = &self.clocks {
                    clocks.record(from, unix_ms);
                }
                self.tell_time(asks.then_some(from), false);
            }
            _ => {}
        }
    }

    /// Sends this node's time to `peers`. It uses control frames, because a time that waited behind
    /// data would make the clock seem slow.
    fn tell_time(&self, peers: impl IntoIterator<Item = NodeId>, asks: bool) {
        if self.clocks.is_some()
            && let Some(host) = self.outbox.host.upgrade()
        {
            for peer in peers {
                let mut frame = encode(self.outbox.stamp, &Notice::Clock(unix_ms(), asks));
                frame.is_control = true;
                host.send(peer, frame);
            }
        }
    }

    /// Publishes the members of the layout, or the founding nodes until there is a layout.
    fn publish_layout(&self, host: &Host) {
        let Some(sender) = &self.roster else {
            return;
        };
        let ids: Vec<NodeId> = match host.layout() {
            Some(layout) => layout.members().map(|(id, _)| id).collect(),
            None => [&[host.node()], host.peers()].concat(),
        };
        let roster = Roster {
            addresses: ids
                .into_iter()
                .map(|id| (id, host.address_of(id)))
                .collect(),
            departed: None,
        };
        if **sender.borrow() != roster {
            sender.send_replace(Arc::new(roster));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notices_keep_their_bytes() {
        let node = NodeId(7);
        let next = Cursor {
            boot_id: 8,
            time_ns: 9,
        };
        let keys = Some(vec!["k".into()]);
        let notices: [(_, &[u8]); 6] = [
            (Notice::AskChanges(Some(next)), b"\0\x01\x08\x09"),
            (
                Notice::Changes(None, Page { keys, next }),
                b"\x01\0\x01\x01\x01k\x08\x09",
            ),
            (Notice::AskAddress(node), b"\x02\x07"),
            (Notice::Address(node, "h".into()), b"\x03\x07\x01h"),
            (Notice::Members(members::Message::Digest(5)), b"\x04\0\x05"),
            (Notice::Clock(9, true), b"\x05\x09\x01"),
        ];
        for (notice, bytes) in notices {
            assert_eq!(postcard::to_stdvec(&notice).as_deref(), Ok(bytes));
        }
    }
}
