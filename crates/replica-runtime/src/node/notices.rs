//! The messages between nodes that are no part of replication, and the task that handles them.
//!
//! A notice is framed like a packet whose stamp has all bits inverted. Version 0.1.1 takes that for a
//! packet of another cluster, and replies with a hello. A node sends a peer only [`Notice::Probe`]
//! until it has received a notice from that peer. This needs no help from the transport.

mod feeds;
mod gossip;
mod polls;
mod seeds;
mod syncing;

use crdt::causal::CausalContext;
use replica::{Config, NodeId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{self, MissedTickBehavior};

use super::changes::{Changes, Cursor, Page};
use super::identity::Stamp;
use super::members::{Roster, Rosters};
use super::service::PACKET;
use crate::cluster::{Seed, is_address, members};
use crate::host::{Control, Host};
use crate::net::Frame;
use crate::system::lock;
use feeds::Feeds;
use gossip::Gossip;
pub(super) use gossip::{Local, Standing, random_id};
use polls::Polls;
pub(super) use seeds::Seeds;

/// The interval of heartbeats and retransmissions.
const TICK: Duration = Duration::from_millis(250);

/// The most queued events. Further events are dropped, and their senders repeat them.
const MAX_EVENTS: usize = 1 << 12;

/// How long a node that shuts down waits for the task to announce that.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Notice {
    /// Asks whether the receiver understands notices.
    Probe,
    Understood,
    /// Asks for the changes after a cursor, or only for a cursor.
    AskChanges(Option<Cursor>),
    Changes(Option<Cursor>, Page),
    /// Asks for some of the nodes that the receiver reaches, with their addresses. It is how gossip
    /// nodes up to version 0.1.4 find each other.
    AskPeers,
    Peers(Vec<(NodeId, Option<String>)>),
    /// Asks for the address of a node. The receiver replies only if it reaches that node. See also
    /// [`gossip::OFFER`].
    AskAddress(NodeId),
    Address(NodeId, String),
    /// The presence of devices in the named document.
    #[cfg(feature = "documents")]
    Presence(String, crdt::document::cluster::internal::Announcement),
    /// Keeps the indexes of the later variants, which go only to a peer that has made or taken the
    /// [offer](gossip::OFFER).
    #[cfg(not(feature = "documents"))]
    Presence,
    Members(members::Message),
    /// Asks which events the receiver has for all keys.
    AskEvents,
    Events(CausalContext),
}

pub(super) enum Event {
    Received(NodeId, Notice),
    /// The peer has connected, and may run another version than before.
    Connected(NodeId),
    /// The peer has sent a hello, so it has restarted or has not understood a notice.
    Greeted(NodeId),
    Locate(NodeId, oneshot::Sender<String>),
    Seed(Seed),
    /// The seed with this name has refused the node for this reason.
    Refusal(String, String),
    /// The node shuts down. The sender is dropped once that is announced.
    Leave(oneshot::Sender<()>),
}

/// A handle to the task. It queues events until the task starts.
pub(super) struct Notices {
    events: mpsc::Sender<Event>,
    /// `None` once the task has started, or will never start.
    unstarted: Mutex<Option<Unstarted>>,
    pub(super) rosters: Rosters,
    pub(super) standing: watch::Receiver<Standing>,
}

/// The task's ends of the channels, and the seeds.
struct Unstarted {
    inbox: mpsc::Receiver<Event>,
    roster: watch::Sender<Arc<Roster>>,
    standing: watch::Sender<Standing>,
    seeds: Option<Seeds>,
}

impl Notices {
    pub(super) fn new() -> Self {
        let (events, inbox) = mpsc::channel(MAX_EVENTS);
        let (roster, rosters) = watch::channel(Arc::default());
        let (standing, standings) = watch::channel(Standing::default());
        Self {
            events,
            unstarted: Mutex::new(Some(Unstarted {
                inbox,
                roster,
                standing,
                seeds: None,
            })),
            rosters,
            standing: standings,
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
        changes: Arc<Changes>,
    ) {
        let Some(ends) = lock(&self.unstarted).take() else {
            return;
        };
        let gossip = config.gossip.is_some().then(|| {
            let start = |seeds: Seeds| {
                (
                    seeds.finder.clone(),
                    seeds.start(&self.rosters, &self.events),
                )
            };
            let shown = (ends.standing, ends.roster.clone());
            Gossip::new(host, (local, control.clone()), ends.seeds.map(start), shown)
        });
        let task = Task {
            outbox: Outbox {
                host: Arc::downgrade(host),
                stamp,
                understanding: BTreeSet::new(),
            },
            feeds: Feeds::new(config.node, Arc::clone(&changes.cluster)),
            polls: Polls::new(Arc::clone(&changes), config.placement()),
            roster: gossip.is_none().then_some(ends.roster),
            gossip,
            lookups: Vec::new(),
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

/// Returns the stamp of notices, given that of packets.
pub(super) fn inverted(stamp: Stamp) -> Stamp {
    stamp.map(|byte| !byte)
}

/// Returns the frame of a notice, given the stamp of packets.
pub(super) fn encode(stamp: Stamp, notice: &Notice) -> Frame {
    let frame = postcard::to_stdvec(&(PACKET, inverted(stamp), notice));
    frame.expect("plain data serialises").into()
}

struct Outbox {
    host: Weak<Host>,
    stamp: Stamp,
    /// The peers that are known to understand notices.
    understanding: BTreeSet<NodeId>,
}

impl Outbox {
    /// Sends a notice, or a probe in its place.
    fn send(&self, to: NodeId, notice: Notice) {
        let notice = if self.understanding.contains(&to) {
            notice
        } else {
            Notice::Probe
        };
        self.send_understood(to, &notice);
    }

    /// Sends a notice that the peer is known to understand.
    fn send_understood(&self, to: NodeId, notice: &Notice) {
        if let Some(host) = self.host.upgrade() {
            host.send(to, encode(self.stamp, notice));
        }
    }
}

struct Task {
    outbox: Outbox,
    feeds: Feeds,
    polls: Polls,
    gossip: Option<Gossip>,
    /// The members, unless `gossip` publishes them.
    roster: Option<watch::Sender<Arc<Roster>>>,
    lookups: Vec<(NodeId, oneshot::Sender<String>)>,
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
                if let Some(gossip) = &mut self.gossip {
                    gossip.tick(&host, &mut self.outbox);
                }
            }
        }
    }

    fn handle(&mut self, host: &Host, event: Event) {
        match event {
            Event::Received(from, notice) => self.receive(host, from, notice),
            Event::Connected(peer) => {
                self.outbox.understanding.remove(&peer);
                if let Some(gossip) = &mut self.gossip {
                    gossip.handle_connected(host, peer);
                }
                self.ask(peer);
            }
            Event::Seed(seed) => {
                if let Some(gossip) = &mut self.gossip {
                    gossip.handle_seed(host, seed);
                }
            }
            Event::Refusal(seed, cause) => {
                if let Some(gossip) = &mut self.gossip {
                    gossip.handle_refusal(seed, cause);
                }
            }
            Event::Leave(_done) => {
                if let Some(gossip) = &mut self.gossip {
                    gossip.leave(&self.outbox);
                }
            }
            Event::Greeted(peer) => {
                if let Some(gossip) = &mut self.gossip {
                    gossip.handle_heard(peer);
                }
                self.outbox.understanding.remove(&peer);
            }
            Event::Locate(node, found) => {
                self.lookups.push((node, found));
                for member in host.current_peers().iter() {
                    self.outbox.send(*member, Notice::AskAddress(node));
                }
            }
        }
    }

    fn receive(&mut self, host: &Host, from: NodeId, notice: Notice) {
        self.outbox.understanding.insert(from);
        if let Some(gossip) = &mut self.gossip {
            gossip.handle_heard(from);
        }
        let outbox = &self.outbox;
        match (notice, &mut self.gossip) {
            (Notice::Probe, _) => outbox.send(from, Notice::Understood),
            (Notice::Understood, _) => self.ask(from),
            (Notice::AskChanges(after), _) => self.polls.add(from, after, outbox),
            (Notice::Changes(after, page), _) => self.feeds.receive(from, after, page, outbox),
            (Notice::AskAddress(node), _) if host.is_reachable(node) => {
                if let Some(address) = host.address_of(node) {
                    outbox.send(from, Notice::Address(node, address));
                }
            }
            (Notice::Address(node, address), _) if is_address(&address) => {
                for (_, found) in self.lookups.extract_if(.., |(wanted, _)| *wanted == node) {
                    let _cancelled = found.send(address.clone());
                }
            }
            (notice, Some(gossip)) => gossip.receive(host, from, notice, outbox),
            (_, None) => {}
        }
    }

    /// Sends a peer the requests that would otherwise wait for a tick.
    fn ask(&self, peer: NodeId) {
        self.feeds.ask(peer, &self.outbox);
        if self.gossip.is_some() {
            self.outbox.send(peer, Notice::AskAddress(gossip::OFFER));
        }
    }

    /// Shows the members of the layout, or the founding nodes until there is one.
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
        let notices: [(_, &[u8]); 11] = [
            (Notice::Probe, b"\0"),
            (Notice::Understood, b"\x01"),
            (Notice::AskChanges(Some(next)), b"\x02\x01\x08\x09"),
            (
                Notice::Changes(None, Page { keys, next }),
                b"\x03\0\x01\x01\x01k\x08\x09",
            ),
            (Notice::AskPeers, b"\x04"),
            (Notice::Peers(vec![(node, None)]), b"\x05\x01\x07\0"),
            (Notice::AskAddress(node), b"\x06\x07"),
            (Notice::Address(node, "h".into()), b"\x07\x07\x01h"),
            (Notice::Members(members::Message::Digest(5)), b"\x09\0\x05"),
            (Notice::AskEvents, b"\x0a"),
            (Notice::Events(CausalContext::default()), b"\x0b\0"),
        ];
        for (notice, bytes) in notices {
            assert_eq!(postcard::to_stdvec(&notice).as_deref(), Ok(bytes));
        }
    }
}
