//! The messages between nodes that are no part of replication, and the task that handles them.
//!
//! A notice is framed like a packet whose stamp has all bits inverted. Version 0.1.1 takes that for a
//! packet of another cluster, and replies with a hello. A node sends a peer only [`Notice::Probe`]
//! until it has received a notice from that peer. This needs no help from the transport.

mod discovery;
mod feeds;
mod polls;

use replica::{Config, NodeId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{self, MissedTickBehavior};

use super::changes::{Changes, Cursor, Page};
use super::identity::Stamp;
use super::service::PACKET;
use crate::host::{Control, Host};
use crate::net::Frame;
use crate::system::lock;
use discovery::Discovery;
use feeds::Feeds;
use polls::Polls;

/// The interval of heartbeats and retransmissions.
const TICK: Duration = Duration::from_millis(250);

/// The most queued events. Further events are dropped, and their senders repeat them.
const MAX_EVENTS: usize = 1 << 12;

/// The longest `host:port` address.
const MAX_ADDRESS_BYTES: usize = 260;

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Notice {
    /// Asks whether the receiver understands notices.
    Probe,
    Understood,
    /// Asks for the changes after a cursor, or only for a cursor.
    AskChanges(Option<Cursor>),
    Changes(Option<Cursor>, Page),
    /// Asks for some of the nodes that the receiver reaches, with their addresses.
    AskPeers,
    Peers(Vec<(NodeId, Option<String>)>),
    /// Asks for the address of a node. The receiver replies only if it reaches that node.
    AskAddress(NodeId),
    Address(NodeId, String),
    /// The presence of devices in the named document. A later variant must not change its index
    /// with the feature.
    #[cfg(feature = "documents")]
    Presence(String, crdt::document::cluster::internal::Announcement),
}

pub(super) enum Event {
    Received(NodeId, Notice),
    /// The peer has connected, and may run another version than before.
    Connected(NodeId),
    /// The peer has sent a hello, so it has restarted or has not understood a notice.
    Greeted(NodeId),
    Locate(NodeId, oneshot::Sender<String>),
}

/// A handle to the task. It queues events until the task starts.
pub(super) struct Notices {
    events: mpsc::Sender<Event>,
    inbox: Mutex<Option<mpsc::Receiver<Event>>>,
    learned_peers: Arc<Mutex<Vec<NodeId>>>,
}

impl Notices {
    pub(super) fn new() -> Self {
        let (events, inbox) = mpsc::channel(MAX_EVENTS);
        Self {
            events,
            inbox: Mutex::new(Some(inbox)),
            learned_peers: Arc::default(),
        }
    }

    /// Starts the task, which ends with the actor.
    pub(super) fn start(
        &self,
        host: Weak<Host>,
        control: Control,
        stamp: Stamp,
        config: &Config,
        changes: Arc<Changes>,
    ) {
        let discovery = Discovery::new(control.clone(), Arc::clone(&self.learned_peers));
        let task = Task {
            outbox: Outbox {
                host,
                stamp,
                understanding: BTreeSet::new(),
            },
            feeds: Feeds::new(config.node, Arc::clone(&changes.cluster)),
            polls: Polls::new(Arc::clone(&changes), config.placement()),
            discovery: config.gossip.is_some().then_some(discovery),
            lookups: Vec::new(),
        };
        if let Some(inbox) = lock(&self.inbox).take() {
            tokio::spawn(task.run(inbox, control, changes));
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

    pub(super) fn learned_peers(&self) -> Vec<NodeId> {
        lock(&self.learned_peers).clone()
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

fn is_address(text: &str) -> bool {
    text.len() <= MAX_ADDRESS_BYTES && !text.contains(char::is_control)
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
        if let Some(host) = self.host.upgrade() {
            host.send(to, encode(self.stamp, &notice));
        }
    }
}

struct Task {
    outbox: Outbox,
    feeds: Feeds,
    polls: Polls,
    discovery: Option<Discovery>,
    lookups: Vec<(NodeId, oneshot::Sender<String>)>,
}

impl Task {
    async fn run(
        mut self,
        mut inbox: mpsc::Receiver<Event>,
        control: Control,
        changes: Arc<Changes>,
    ) {
        let mut ticks = time::interval(TICK);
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
                if let Some(discovery) = &mut self.discovery {
                    discovery.tick(&host, &self.outbox);
                }
            }
        }
    }

    fn handle(&mut self, host: &Host, event: Event) {
        match event {
            Event::Received(from, notice) => self.receive(host, from, notice),
            Event::Connected(peer) => {
                self.outbox.understanding.remove(&peer);
                self.ask(host, peer);
            }
            Event::Greeted(peer) => {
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
        let outbox = &self.outbox;
        match (notice, &mut self.discovery) {
            (Notice::Probe, _) => outbox.send(from, Notice::Understood),
            (Notice::Understood, _) => self.ask(host, from),
            (Notice::AskChanges(after), _) => self.polls.add(from, after, outbox),
            (Notice::Changes(after, page), _) => self.feeds.receive(from, after, page, outbox),
            (Notice::AskPeers, Some(discovery)) => discovery.reply(host, from, outbox),
            (Notice::Peers(peers), Some(discovery)) => discovery.learn(host, peers),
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
            _ => {}
        }
    }

    /// Sends a peer the requests that would otherwise wait for a tick.
    fn ask(&self, host: &Host, peer: NodeId) {
        self.feeds.ask(peer, &self.outbox);
        if self
            .discovery
            .as_ref()
            .is_some_and(|it| it.knows(host, peer))
        {
            self.outbox.send(peer, Notice::AskPeers);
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
        let notices: [(_, &[u8]); 8] = [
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
        ];
        for (notice, bytes) in notices {
            assert_eq!(postcard::to_stdvec(&notice).as_deref(), Ok(bytes));
        }
    }
}
