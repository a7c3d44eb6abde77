//! Receiving: the listener, and one task for each connection that a peer has opened.

use bytes::BytesMut;
use replica::NodeId;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::{self, Instant};

use super::control::Outgoing;
use super::error::{LinkError, Refusal};
use super::handshake::{self, Answer, Hello, Purpose, Welcome};
use super::joining;
use super::peer::Peer;
use super::protocol::Lane;
use super::receiving::Receiving;
use super::seeds;
use super::shared::{Shared, stopped};
use super::stream::{Stream, read_frame, unless_dead, write_frame};
use crate::cluster::ClusterId;
use crate::net::descriptors;
use crate::net::tls::Identity;
use crate::system::lock;

/// The pause after a failed `accept`, which usually means that the system lacks resources.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The current connection of each lane of each peer. Dropping the sender closes it, and a newer
/// connection replaces an older one.
type Current = Arc<Mutex<BTreeMap<(NodeId, Lane), oneshot::Sender<()>>>>;

/// An incoming connection that has completed its handshake.
struct Incoming {
    stream: Stream,
    lane: IncomingLane,
    /// The ID that this node had when it accepted the connection.
    node: NodeId,
    cluster: Option<ClusterId>,
    identity: Option<Identity>,
    receiving: Receiving,
    control: Outgoing,
    /// How long the peer may be silent, including the delay of an idle lane's heartbeats.
    max_silence: Duration,
    /// When this node last sent a heartbeat reply.
    replied: Instant,
}

/// A lane that a peer has connected.
struct IncomingLane {
    shared: Arc<Shared>,
    from: NodeId,
    peer: Arc<Peer>,
    lane: Lane,
    is_wanted: bool,
}

impl IncomingLane {
    fn new(shared: &Arc<Shared>, peer: Arc<Peer>, hello: &Hello) -> Self {
        let is_wanted = hello.purpose != Purpose::Return;
        let changed = |reachable| shared.tell_reachable(hello.node, reachable);
        let may_rest = shared.may_rest(hello.lane, (hello.node, hello.to), hello.idle_delay_ms);
        peer.lane_came(hello.lane, (is_wanted, may_rest), changed);
        Self {
            shared: Arc::clone(shared),
            from: hello.node,
            peer,
            lane: hello.lane,
            is_wanted,
        }
    }
}

impl Drop for IncomingLane {
    fn drop(&mut self) {
        let changed = |reachable| self.shared.tell_reachable(self.from, reachable);
        self.peer.lane_went(self.lane, self.is_wanted, changed);
    }
}

/// Accepts connections until the transport stops.
pub(super) async fn run(listener: TcpListener, shared: Arc<Shared>) {
    let mut stop = shared.stopped.clone();
    let mut handshakes = Handshakes::default();
    let current = Current::default();
    let mut connections = JoinSet::new();
    loop {
        let accepted = tokio::select! {
            biased;
            () = stopped(&mut stop) => break,
            Some(_) = connections.join_next() => continue,
            accepted = listener.accept() => accepted,
        };
        let (tcp, address) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                let error = descriptors::explain(&error);
                tracing::warn!(%error, "cannot accept a connection of a peer");
                time::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        shared.counters.accepted.fetch_add(1, Relaxed);
        // All peers may connect both lanes at the same time.
        let listed = shared.peers.listed.load(Relaxed);
        let places = (2 * listed).max(shared.options.limits.max_handshakes);
        let place = handshakes.enter(address.ip(), places);
        let shared = Arc::clone(&shared);
        let current = Arc::clone(&current);
        connections.spawn(async move {
            let Some(incoming) = welcome(tcp, &shared, place, address).await else {
                return;
            };
            let node = incoming.lane.from.0;
            let lane = incoming.lane.lane;
            let error = receive(incoming, &shared, &current).await;
            tracing::debug!(node, ?lane, %error, "a peer's connection has ended");
        });
    }
    drop(listener);
    drop(handshakes);
    while connections.join_next().await.is_some() {}
}

/// Connections that have not finished their handshake, the oldest first. Dropping a sender closes
/// one.
#[derive(Debug, Default)]
pub(super) struct Handshakes(Vec<(IpAddr, oneshot::Sender<()>)>);

impl Handshakes {
    /// Reserves a handshake slot. The connection holds it until the receiver is dropped or
    /// completes.
    ///
    /// If all `limit` slots are taken, this evicts the oldest connection of the address that has
    /// the most. One address therefore cannot lock out the others.
    pub(super) fn enter(&mut self, address: IpAddr, limit: usize) -> oneshot::Receiver<()> {
        let Self(places) = self;
        places.retain(|(_, place)| !place.is_closed());
        if places.len() >= limit {
            let taken = |at: &usize| places.iter().filter(|(by, _)| *by == places[*at].0).count();
            if let Some(first) = (0..places.len()).min_by_key(|at| Reverse(taken(at))) {
                places.remove(first);
            }
        }
        let (keep, place) = oneshot::channel();
        places.push((address, keep));
        place
    }
}

/// Performs the handshake, or sends the reason for rejecting the connection.
async fn welcome(
    tcp: TcpStream,
    shared: &Arc<Shared>,
    mut place: oneshot::Receiver<()>,
    address: SocketAddr,
) -> Option<Incoming> {
    let limit = shared.options.timeouts.handshake;
    let greeted = tokio::select! {
        greeted = time::timeout(limit, greet(tcp, address, shared)) => greeted,
        _ = &mut place => {
            shared.counters.crowded.fetch_add(1, Relaxed);
            return None;
        }
    };
    match greeted.unwrap_or(Err(LinkError::HandshakeTimeout(limit))) {
        Ok(incoming) => incoming,
        Err(error) => {
            shared.counters.refused.fetch_add(1, Relaxed);
            // Gossip nodes keep dialling former members, whose addresses others have taken over.
            let is_usual =
                shared.is_gossip && matches!(error, LinkError::Refused(Refusal::WrongNode { .. }));
            // Non-members must not be able to flood the log.
            if !is_usual && shared.may_warn() {
                tracing::warn!(%address, %error, "a connection from a peer is not accepted");
            } else {
                tracing::debug!(%address, %error, "a connection from a peer is not accepted");
            }
            None
        }
    }
}

/// Performs the handshake. Returns `None` for a request to join, which ends with its reply.
async fn greet(
    tcp: TcpStream,
    address: SocketAddr,
    shared: &Arc<Shared>,
) -> Result<Option<Incoming>, LinkError> {
    tcp.set_nodelay(true)?;
    let local = tcp.local_addr()?.ip();
    let options = &shared.options;
    let (mut stream, identity) = accept_tls(tcp, shared).await?;
    let mut buffer = BytesMut::new();
    let frame = read_frame(&mut stream, &mut buffer, handshake::MAX_BYTES).await?;
    let checked = Hello::decode(&frame).and_then(|hello| {
        admit(shared, &hello, identity.as_ref(), address.ip())?;
        Ok(hello)
    });
    let hello = match checked {
        Ok(hello) => hello,
        Err(error) => {
            if let LinkError::Refused(refusal) = &error {
                let answer = handshake::encode(&Answer::refused(refusal));
                write_frame(&mut stream, &answer).await?;
                stream.shutdown().await?;
            }
            return Err(error);
        }
    };
    lock(&shared.local_ips).note(local, address.ip(), true);
    if hello.to == joining::ANY_MEMBER {
        let reply = match hello.purpose {
            Purpose::Seed => seeds::reply(shared, &hello, (address.ip(), local)),
            _ => joining::reply(shared, &hello),
        };
        write_frame(&mut stream, &reply).await?;
        stream.shutdown().await?;
        return Ok(None);
    }
    let peer = shared.peer_or_new(hello.node);
    let peer = peer.ok_or(Refusal::UnknownNode(hello.node))?;
    if let Some(other) = peer.greeted_by(hello.process, address) {
        tracing::warn!(peer = %hello.node, %address, %other, "two processes use the same node id and keep replacing each other's connection");
    }
    // Register the lane before replying, because the peer then closes the connection that this one
    // replaces.
    let lane = IncomingLane::new(shared, peer, &hello);
    let ours = *shared.cluster.borrow();
    let answer = Answer::Welcome(Welcome {
        node: hello.to,
        cluster: ours,
        nonce: hello.nonce,
    });
    write_frame(&mut stream, &handshake::encode(&answer)).await?;
    if let (None, Some(theirs)) = (ours, hello.cluster) {
        shared.handler.cluster(hello.node, theirs);
    }
    tracing::debug!(node = hello.node.0, lane = ?hello.lane, process = hello.process, "accepted");
    let (_, dead) = options.timeouts.of_lane(hello.lane);
    Ok(Some(Incoming {
        stream,
        control: lane.peer.way_back.open(hello.lane),
        lane,
        node: hello.to,
        cluster: hello.cluster,
        identity,
        receiving: Receiving::new(buffer, hello.lane, options.limits.max_frame_bytes),
        max_silence: dead.saturating_add(Duration::from_millis(hello.idle_delay_ms.into())),
        replied: Instant::now(),
    }))
}

/// Performs the TLS handshake if this node uses TLS. Returns the stream and the peer's certificate.
async fn accept_tls(
    tcp: TcpStream,
    shared: &Shared,
) -> Result<(Stream, Option<Identity>), LinkError> {
    let Some(tls) = &shared.options.tls else {
        return Ok((Box::new(tcp), None));
    };
    let (stream, identity) = tls.accept(tcp).await.map_err(LinkError::Tls)?;
    Ok((Box::new(stream), Some(identity)))
}

/// Checks the sender of `hello`, and records the address that it announces.
fn admit(
    shared: &Arc<Shared>,
    hello: &Hello,
    identity: Option<&Identity>,
    source: IpAddr,
) -> Result<(), Refusal> {
    let name = &shared.options.cluster_name;
    if identity.is_some_and(|identity| !identity.is(hello.node, name)) {
        return Err(Refusal::Certificate(hello.node));
    }
    if hello.to == joining::ANY_MEMBER {
        return hello.check_name(name);
    }
    let ours = *shared.cluster.borrow();
    if let Err(Refusal::Cluster { theirs, .. }) = handshake::same_cluster(ours, hello.cluster)
        && hello.to == shared.node()
        && hello.cluster_name == *name
        && hello.terms.is_some()
        && hello.terms == shared.options.terms
    {
        shared.handler.other_cluster(hello.node, theirs);
    }
    check(shared, hello)?;
    match hello.address_from(source) {
        Some(address) if shared.own_address.is_some() => shared.learn(hello, address),
        _ => Ok(()),
    }
}

/// Checks everything except the version and the certificate.
fn check(shared: &Shared, hello: &Hello) -> Result<(), Refusal> {
    let options = &shared.options;
    let node = shared.node();
    if hello.node == node {
        return Err(Refusal::OwnId(hello.node));
    }
    shared.check_listed(hello)?;
    if hello.to != node {
        return Err(Refusal::WrongNode {
            is: node,
            wanted: hello.to,
        });
    }
    hello.check_name(&options.cluster_name)?;
    if let (Some(ours), Some(theirs)) = (&options.terms, &hello.terms) {
        ours.check_peer(theirs)?;
    }
    handshake::same_cluster(*shared.cluster.borrow(), hello.cluster)
}

/// Delivers the peer's frames and replies to heartbeats. Returns the error that ended the
/// connection.
async fn receive(mut incoming: Incoming, shared: &Shared, current: &Current) -> LinkError {
    let (keep, mut replaced) = oneshot::channel();
    let IncomingLane { from, lane, .. } = incoming.lane;
    {
        let mut current = lock(current);
        current.retain(|_, keep| !keep.is_closed());
        current.insert((from, lane), keep);
    }
    incoming.lane.peer.was_heard_of();
    let accepted_as = incoming.node;
    let mut node = shared.node.subscribe();
    let mut cluster = shared.cluster.subscribe();
    let theirs = incoming.cluster;
    let mut identity = incoming.identity.take();
    let mut stop = shared.stopped.clone();
    loop {
        tokio::select! {
            biased;
            () = stopped(&mut stop) => break,
            _ = &mut replaced => return LinkError::Replaced,
            Ok(_) = node.wait_for(|node| *node != accepted_as) => return LinkError::Renamed,
            another = cluster.wait_for(|ours| handshake::same_cluster(*ours, theirs).is_err()) => {
                return match another.map(|ours| handshake::same_cluster(*ours, theirs)) {
                    Ok(Err(refusal)) => refusal.into(),
                    _ => LinkError::Closed,
                };
            }
            cause = Identity::rejected(&mut identity) => return LinkError::Tls(cause),
            read = incoming.read_some() => if let Err(error) = read {
                return error;
            },
        }
    }
    let finish = incoming
        .control
        .finish(&mut incoming.stream, &incoming.lane.peer.counters);
    let finished = unless_dead(shared.options.timeouts.dead, finish).await;
    finished.err().unwrap_or(LinkError::Closed)
}

impl Incoming {
    /// Writes control frames until bytes arrive, and delivers the complete frames. Cancelling it
    /// while it waits for bytes loses nothing.
    async fn read_some(&mut self) -> Result<(), LinkError> {
        let shared = &self.lane.shared;
        let from = self.lane.from;
        let (_, dead) = shared.options.timeouts.of_lane(self.lane.lane);
        let deadline = time::sleep(self.max_silence).deadline();
        let bytes = loop {
            let read = time::timeout_at(deadline, self.stream.read_buf(self.receiving.room()));
            // Neither direction may starve the other, so the order is random.
            tokio::select! {
                read = read => break read.map_err(|_| LinkError::Dead(self.max_silence))??,
                is_open = self.control.filled() => {
                    if !is_open {
                        return Err(LinkError::Replaced);
                    }
                    let write = self.control.write(&mut self.stream, &self.lane.peer.counters);
                    unless_dead(dead, write).await?;
                }
            }
        };
        if bytes == 0 {
            return Err(LinkError::Closed);
        }
        if !shared.wants(&self.lane.peer) {
            return Err(LinkError::Unlisted);
        }
        shared.handler.heard(from);
        let mut frames = 0;
        let mut is_asked = false;
        while let Some(frame) = self.receiving.next()? {
            if frame.is_empty() {
                is_asked = true;
            } else {
                frames += 1;
                shared.handler.message(from, frame);
            }
        }
        let counters = &self.lane.peer.counters;
        counters.frames_received.fetch_add(frames, Relaxed);
        counters.bytes_received.fetch_add(bytes as u64, Relaxed);

        let now = Instant::now();
        if self.receiving.end_read(now) {
            shared.handler.receiving(from);
        }

        // On a slow link, the peer's heartbeats wait behind its data. So data gets replies too.
        if is_asked || now - self.replied >= shared.options.timeouts.heartbeat {
            self.replied = now;
            // One reply covers any number of heartbeats. A peer that does not accept it is
            // disconnected.
            unless_dead(dead, self.control.write_heartbeat(&mut self.stream)).await?;
        }
        self.lane.lane.give_way().await;
        Ok(())
    }
}
