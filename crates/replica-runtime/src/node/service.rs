//! The wire format of a node with one value type, and the start of its actor.
//!
//! A frame is a [`Hello`], a [`Packet`] or a [notice](super::notices) in postcard format. Its first byte
//! tells which. A node checks its peers with these frames, so the checks work over any transport.

use bytes::Bytes;
use crdt::causal::CausalContext;
use crdt::store::Knowledge;
use replica::api::Placement;
use replica::protocol::{Message, MessageOf, map_values, visit_values};
use replica::{Config, NodeId, Policy};
use serde::{Deserialize, Serialize};
use std::io;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use super::changes::Changes;
use super::collections::{Collection, Collections, Keys, Parent, Probes};
use super::defaults::Defaults;
use super::identity::{Identity, Mismatch, Stamp};
use super::machine::{SPACE, Single};
use super::mismatches::Mismatches;
use super::notices::{Event, Local, Notices};
use super::outdated::Outdated;
use super::status::CollectionStatus;
use crate::cluster::{ClusterId, ClusterStanding, StoreTerms, WIRE_VERSION, WireMismatch};
use crate::disk::{StoreReader, caught};
use crate::host::wire::{self, InvalidMessage, LastFrame, WireFormat};
use crate::host::{
    self, Actor, BeginError, Control, Disk, Home, Host, InboxLimits, Mailbox, Service, SharedDisk,
    Source,
};
use crate::net::Frame;
use crate::system::Clock;

/// The first bytes of the kinds of frame. No frame of the Redis server starts with them.
const PACKET: u8 = 0x71;
const HELLO: u8 = 0x72;
pub(super) const NOTICE: u8 = 0x73;

/// The first byte of a hello up to wire version 7, which does not name its version.
const HELLO_WITHOUT_VERSION: u8 = 0x70;

/// Introduces a node to a peer.
#[derive(Serialize, Deserialize)]
struct Hello {
    kind: u8,
    /// Every wire version starts its hello with these two fields.
    version: u16,
    identity: Identity,
    standing: ClusterStanding,
}

/// A protocol message between two nodes with the same stamp.
#[derive(Serialize, Deserialize)]
#[serde(bound = "")]
struct Packet<P: Policy> {
    kind: u8,
    stamp: Stamp,
    message: MessageOf<P>,
}

/// What the task for notices reads of a running node.
struct Running<P: Policy> {
    mailbox: Mailbox<Single<P>>,
    mismatches: Arc<Mismatches>,
}

/// The [`Service`] of a node, and the same for each of its collections.
pub(crate) struct NodeService<P: Policy> {
    config: Config,
    identity: Identity,
    pub(super) outdated: Outdated,
    defaults: Defaults,
    /// Overrides the terms in `config` and `identity`. Until it is set, the `defaults` yield to the
    /// first member that the node hears from.
    terms: OnceLock<StoreTerms>,
    running: OnceLock<(Stamp, Mailbox<Single<P>>)>,
    pub(super) mismatches: Arc<Mismatches>,
    pub(super) changes: Arc<Changes>,
    pub(super) notices: Arc<Notices>,
    pub(super) clock: Clock,
    /// `None` in the service of a collection.
    collections: Option<Arc<Collections>>,
    #[cfg(feature = "documents")]
    pub(super) documents: super::documents::Registry,
}

impl<P: Policy> NodeService<P> {
    pub(super) fn new(config: Config, identity: Identity, defaults: Defaults) -> Self {
        Self {
            changes: Arc::new(Changes::new(config.node)),
            notices: Arc::new(Notices::new()),
            clock: Clock::default(),
            collections: None,
            #[cfg(feature = "documents")]
            documents: super::documents::Registry::default(),
            outdated: Outdated::new(&config),
            config,
            identity,
            defaults,
            terms: OnceLock::new(),
            running: OnceLock::new(),
            mismatches: Arc::default(),
        }
    }

    pub(super) fn with(self, clock: Clock, collections: Arc<Collections>) -> Self {
        let collections = Some(collections);
        Self {
            clock,
            collections,
            ..self
        }
    }

    /// Returns the parts of this node that its collections share.
    pub(super) fn parent(&self, host: Arc<Host>, collections: Arc<Collections>) -> Parent {
        Parent {
            host,
            collections,
            notices: Arc::clone(&self.notices),
            mismatches: Arc::clone(&self.mismatches),
            clock: self.clock.clone(),
            defaults: self.defaults,
        }
    }

    pub(super) fn for_collection(parent: &Parent, config: Config, identity: Identity) -> Self {
        Self {
            notices: Arc::clone(&parent.notices),
            mismatches: Arc::clone(&parent.mismatches),
            clock: parent.clock.clone(),
            ..Self::new(config, identity, parent.defaults)
        }
    }

    /// Starts the event loop, whose frames carry `stamp`. A collection passes its probes through `probes`.
    pub(super) fn run(
        &self,
        host: &Arc<Host>,
        stamp: Stamp,
        (machine, disk): (Single<P>, Box<dyn Disk>),
        probes: Option<Arc<Probes>>,
    ) -> io::Result<&Mailbox<Single<P>>> {
        // A strong reference would keep the mailbox open, and the actor would never end by itself.
        let weak = Arc::downgrade(host);
        let mut last = LastFrame::default();
        let timeout = Duration::from_millis(self.config.request_timeout_ms);
        let router = move |to, message: MessageOf<P>| {
            if let Some((probes, (_, envelope))) = probes.as_ref().zip(message.envelope())
                && let Message::Probe { digest } = envelope.message
                && !probes.admit(digest)
            {
                return;
            }
            if let Some(host) = weak.upgrade() {
                let expiry = message.expires().then_some(timeout);
                let packet = Packet::<P> {
                    kind: PACKET,
                    stamp,
                    message,
                };
                let is_same = |a: &Packet<P>, b: &Packet<P>| wire::is_same(&a.message, &b.message);
                // The application's `Serialize` runs here.
                let send = || host.send(to, last.encode(packet, is_same).expiring_after(expiry));
                if let Err(panic) = caught(send) {
                    tracing::error!(peer = to.0, panic, "dropped a message after a panic");
                }
            }
        };
        let (actor, mailbox) = Actor::new(machine, disk, Box::new(router), InboxLimits::default());
        actor.with_clock(self.clock.clone()).spawn()?;
        Ok(&self.running.get_or_init(|| (stamp, mailbox)).1)
    }

    pub(super) fn identity(&self) -> Identity {
        self.identity.with_terms(self.terms())
    }

    pub(super) fn placement(&self) -> Placement {
        let terms = self.terms();
        Placement::new(terms.nodes, terms.replication_factor, terms.partitions)
    }

    /// Makes the current terms final, and returns them.
    pub(super) fn fix_terms(&self) -> StoreTerms {
        *self.terms.get_or_init(|| self.identity.terms)
    }

    fn terms(&self) -> StoreTerms {
        *self.terms.get().unwrap_or(&self.identity.terms)
    }

    pub(super) fn mailbox(&self) -> Option<&Mailbox<Single<P>>> {
        self.running.get().map(|(_, mailbox)| mailbox)
    }

    #[cfg(feature = "documents")]
    pub(super) fn encode_notice(&self, notice: &super::notices::Notice) -> Option<Frame> {
        Some(super::notices::encode(self.running.get()?.0, notice))
    }

    /// Compares a peer's identity with this node's, whose defaults yield to a member's settings.
    fn check_identity(&self, host: &Host, hello: &Hello) -> Result<(), Mismatch> {
        let theirs = &hello.identity;
        let is_valid = (1..=replica::api::MAX_PARTITIONS).contains(&theirs.terms.partitions);
        if is_valid && matches!(hello.standing, ClusterStanding::Member(_)) {
            let terms = self.defaults.yield_to(self.identity.terms, &theirs.terms);
            if *theirs == self.identity.with_terms(terms) {
                self.terms.get_or_init(|| terms);
            }
        } else if is_valid {
            // The peer will take the cluster's settings, or report that it cannot.
            let joined = theirs.with_terms(Defaults::ALL.yield_to(theirs.terms, &self.terms()));
            if *theirs == self.identity || (host.cluster().is_some() && joined == self.identity()) {
                return Ok(());
            }
        }
        self.identity().check_peer(theirs)
    }

    fn handle_hello(&self, host: &Host, from: NodeId, hello: &Hello) {
        let fits = self.check_identity(host, hello);
        let fits = fits.and_then(|()| match (host.cluster(), hello.standing) {
            (Some(ours), ClusterStanding::Member(theirs)) if ours != theirs => {
                host.handle_other_cluster(from, theirs);
                Err(Mismatch::Cluster { ours, theirs })
            }
            _ => Ok(()),
        });
        let Err(cause) = fits else {
            self.mismatches.remove(from);
            return host.handle_standing(from, hello.standing);
        };
        self.note_mismatch(host, from, &cause);
        // A member learns of the mismatch when its next packet is rejected.
        if !matches!(hello.standing, ClusterStanding::Member(_)) {
            host.announce_cluster(from);
        }
    }

    fn note_mismatch(&self, host: &Host, peer: NodeId, cause: &Mismatch) {
        if self.mismatches.insert(peer, cause.clone()).as_ref() != Some(cause) {
            tracing::error!(node = host.node().0, peer = peer.0, %cause, "cannot replicate with a peer");
            // A peer that is alone in its cluster sends no packets, so it would never find out.
            host.announce_cluster(peer);
        }
    }
}

impl<P: Policy> Service for NodeService<P> {
    fn start(
        &self,
        host: &Arc<Host>,
        cluster: ClusterId,
        home: &mut dyn Home,
    ) -> Result<(Control, Option<StoreReader>), BeginError> {
        let mut config = self.config.clone();
        self.terms().configure(&mut config);
        let build = |source: &Source<'_>| {
            let node = source.node(SPACE, &config)?;
            Ok(Single::new(node, Arc::clone(&self.changes)))
        };
        let (machine, mut disk) = host::load(|build| home.open(build), build)?;
        if let Some(risk) = super::status::quorum_risk(&machine.node) {
            tracing::warn!(node = config.node.0, "{risk}");
        }
        let store = disk.reader();
        let stamp = self.identity().stamp(cluster);
        let collections = self
            .collections
            .as_ref()
            .filter(|_| config.gossip.is_some());
        if let Some(collections) = collections {
            let (first, shares) = SharedDisk::new(disk, config.durable);
            collections.disk.get_or_init(|| shares);
            disk = Box::new(first);
        }
        let running = self.run(host, stamp, (machine, disk), None);
        let mailbox = running.map_err(|error| BeginError::Interrupted(error.to_string()))?;
        let control = mailbox.control().clone();
        let running = Running {
            mailbox: mailbox.clone(),
            mismatches: Arc::clone(&self.mismatches),
        };
        self.notices.start(
            host,
            (Box::new(running), control.clone()),
            stamp,
            &config,
            (Arc::clone(&self.changes), collections.cloned()),
        );
        Ok((control, store))
    }

    fn receive(&self, host: &Host, from: NodeId, frame: Bytes) -> Result<(), InvalidMessage> {
        match (frame.split_first(), self.running.get()) {
            (Some((&HELLO, rest)), _) => match postcard::from_bytes(rest) {
                Ok(version) if version != WIRE_VERSION => {
                    self.note_mismatch(host, from, &WireMismatch::new(version).into());
                }
                _ => self.handle_hello(host, from, &wire::decode_copied(&frame)?),
            },
            (Some((&HELLO_WITHOUT_VERSION, _)), _) => {
                self.note_mismatch(host, from, &WireMismatch::new(7).into());
            }
            (Some((&PACKET, rest)), Some((stamp, mailbox))) if rest.starts_with(stamp) => {
                let decoded = caught(|| wire::decode::<Packet<P>>(&frame));
                let decoded = decoded.map_err(InvalidMessage::Malformed)?;
                if decoded.is_err() {
                    self.outdated.note_message(from);
                }
                let packet = decoded?;
                self.mismatches.remove(from);
                let bytes = wire::memory_bytes::<P>(&packet.message);
                mailbox.deliver(from, packet.message, bytes);
            }
            (Some((&NOTICE, rest)), Some((stamp, _))) if rest.starts_with(stamp) => {
                match wire::decode_copied(&rest[stamp.len()..])? {
                    #[cfg(feature = "documents")]
                    super::notices::Notice::Presence(name, presence) => {
                        self.documents.deliver(&name, &presence);
                    }
                    notice => self.notices.push(Event::Received(from, notice)),
                }
            }
            (Some((&(PACKET | NOTICE), rest)), _) => {
                match self.collections.as_ref().and_then(|it| it.with_stamp(rest)) {
                    Some(collection) => collection.keys.receive(host, from, frame)?,
                    None => host.announce_cluster(from),
                }
            }
            _ => {
                return Err(InvalidMessage::Malformed(
                    "it is not from a `Node` of this version".into(),
                ));
            }
        }
        Ok(())
    }

    fn connected(&self, peer: NodeId) {
        self.notices.push(Event::Connected(peer));
    }

    fn before_joining(&self, home: &mut dyn Home) {
        home.set_terms(self.fix_terms());
    }

    fn encode_standing(&self, standing: ClusterStanding) -> Frame {
        let hello = Hello {
            kind: HELLO,
            version: WIRE_VERSION,
            identity: self.identity(),
            standing,
        };
        postcard::to_stdvec(&hello)
            .expect("plain data serialises")
            .into()
    }
}

impl<P: Policy> Keys for NodeService<P> {
    fn receive(&self, host: &Host, from: NodeId, frame: Bytes) -> Result<(), InvalidMessage> {
        Service::receive(self, host, from, frame)
    }

    fn knowledge(&self) -> Knowledge<Bytes> {
        let machine = self.mailbox().map(Mailbox::read);
        let partition = machine.as_ref().and_then(|it| it.node.partitions().next());
        partition
            .map(|(_, it)| it.replica().knowledge().clone())
            .unwrap_or_default()
    }

    fn is_clock_behind(&self) -> bool {
        let machine = self.mailbox().map(Mailbox::read);
        machine.is_some_and(|it| host::Keyspace::clock_behind_ms(&it.node).is_some())
    }

    fn describe(&self, collection: &Collection) -> CollectionStatus {
        CollectionStatus::of(self, collection)
    }

    fn close(&self) {
        self.changes.close();
    }
}

impl<P: Policy> Local for Running<P> {
    fn events(&self) -> CausalContext {
        // A gossip node has one partition.
        let machine = self.mailbox.read();
        let partition = machine.node.partitions().next();
        let events = partition.map(|(_, it)| it.replica().knowledge().base().clone());
        events.unwrap_or_default()
    }

    fn mismatch(&self, peer: NodeId) -> Option<Mismatch> {
        self.mismatches.get(peer)
    }

    fn retain_mismatches(&self, is_kept: &dyn Fn(NodeId) -> bool) {
        // `is_kept` takes another lock.
        let peers = self.mismatches.peers();
        for peer in peers.into_iter().filter(|peer| !is_kept(*peer)) {
            self.mismatches.remove(peer);
        }
    }
}

impl<P: Policy> WireFormat for Packet<P> {
    fn weight(&self) -> usize {
        wire::weight::<P>(&self.message)
    }

    fn follows_large_messages(&self) -> bool {
        self.message.follows_large_messages()
    }

    fn is_control(&self) -> bool {
        self.message.is_control()
    }

    fn visit_values(&self, min_bytes: usize, visit: &mut dyn FnMut(&Bytes)) {
        visit_values::<P>(&self.message, min_bytes, visit);
    }

    fn map_values(&mut self, map: &mut dyn FnMut(Bytes) -> Bytes) -> bool {
        map_values::<P>(&mut self.message, map).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::{ConflictPolicy, StoreTerms};
    use replica::Lww;
    use replica::protocol::NodeMessage;

    #[test]
    fn frames_keep_their_bytes() {
        let config = Config::new(NodeId(1), 3);
        let terms = StoreTerms::new(ConflictPolicy::Hybrid, &config);
        let identity = Identity {
            value_type: "lattice Cart".into(),
            terms,
        };
        let stamp = identity.stamp(ClusterId(7));
        let hello = NodeService::<Lww>::new(config, identity, Defaults::ALL)
            .encode_standing(ClusterStanding::Member(ClusterId(7)));
        assert_eq!(
            hello.into_bytes(),
            &b"\x72\x08\x0clattice Cart\x00\x03\x03\x01\x02\x02\x02\x07"[..]
        );
        let packet = Packet::<Lww> {
            kind: PACKET,
            stamp,
            message: NodeMessage::Leaving,
        };
        assert_eq!(
            wire::encode(&packet).into_bytes()[..],
            [0x71, 22, 71, 144, 163, 78, 179, 132, 35, 4]
        );
    }
}
