//! Sending: one task for each lane of each peer, which connects, writes and reconnects.

use backon::{BackoffBuilder as _, ExponentialBuilder};
use bytes::BytesMut;
use replica::NodeId;
use std::convert::Infallible;
use std::future::pending;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::{self, Instant};

use super::batch::Batch;
use super::control::Replies;
use super::error::LinkError;
use super::handshake::{self, Answer, Hello, Purpose};
use super::heartbeats::{self, Heartbeats};
use super::peer::Peer;
use super::protocol::Lane;
use super::shared::{Shared, stopped};
use super::stream::{Stream, connect_to_one, read_frame, write_frame};
use super::writer::Writer;
use crate::cluster::ClusterId;
use crate::net::tls::Identity;
use crate::system::lock;

/// The maximum number of unsent bytes in the kernel. Further frames stay in the queue, where they
/// can expire.
#[cfg(target_os = "linux")]
const UNSENT_BYTES: u32 = 128 * 1024;

/// A lane [may close its connection](Shared::may_rest) after this many peer timeouts without data.
const QUIET_TIMEOUTS: u32 = 8;

/// Why a healthy connection is closed.
enum End {
    /// The transport is stopping, and all queued frames have been written.
    Stopped,
    /// The peer needs a new [`Hello`], whose fields may have changed.
    HelloChanged(Replies),
    /// The lane has had no data for long. It counts as up, and connects again when it is needed.
    Resting,
}

/// One lane to one peer.
struct Dialler {
    shared: Arc<Shared>,
    to: NodeId,
    peer: Arc<Peer>,
    lane: Lane,
    node: watch::Receiver<NodeId>,
    cluster: watch::Receiver<Option<ClusterId>>,
    /// The name and the address of the last connection that completed its handshake.
    last_good: Option<(String, SocketAddr)>,
    /// The certificate of the latest TLS connection.
    identity: Option<Identity>,
    /// The idle delay and the purpose that this node named in the latest handshake.
    requested: (u32, Purpose),
    /// The bytes that followed the reply to that handshake.
    unread: BytesMut,
}

/// Keeps a lane connected until the transport stops or the peer is retired.
pub(super) async fn run(shared: Arc<Shared>, (to, peer): (NodeId, Arc<Peer>), lane: Lane) {
    let mut stop = shared.stopped.clone();
    let times = shared.options.timeouts.clone();
    // The jitter can double a delay. It keeps peers that disconnected together from redialling
    // together.
    let backoff = ExponentialBuilder::new()
        .with_min_delay(times.reconnect_min)
        .with_max_delay(times.reconnect_min.max(times.reconnect_max / 2))
        .with_jitter()
        .without_max_times();
    let mut delays = backoff.build();
    let mut dialler = Dialler {
        node: shared.node.subscribe(),
        cluster: shared.cluster.subscribe(),
        shared,
        to,
        peer,
        lane,
        last_good: None,
        identity: None,
        requested: (0, Purpose::Own),
        unread: BytesMut::new(),
    };
    let mut before = None;
    let mut is_up = false;
    while !dialler.peer.is_retired() {
        let has_rested = is_up && before.is_none();
        let has_frames = !dialler.peer.queue(lane).is_empty();
        let mut roused = dialler.peer.rouse.subscribe();
        let ends = (Arc::clone(&dialler.shared), Arc::clone(&dialler.peer));
        let connected = tokio::select! {
            biased;
            () = stopped(&mut stop), if !has_frames => break,
            never = keep_reading(before.take(), to, ends) => match never {},
            connected = dialler.connect_when_wanted(!is_up) => connected,
        };
        if has_rested && lane == Lane::Small && connected.is_err() {
            // Close the peer's lane too, or the peer would keep assuming that this lane is closed
            // only because it is unused.
            dialler.peer.way_back.close();
        }
        let ended = match connected {
            Ok(mut stream) => {
                let since = Instant::now();
                dialler.is_up();
                let mut identity = dialler.identity.take();
                let ended = tokio::select! {
                    biased;
                    cause = Identity::rejected(&mut identity) => Err(LinkError::Tls(cause)),
                    ended = dialler.drive(&mut stream, &mut stop, &roused) => ended,
                };
                if since.elapsed() > times.reconnect_max {
                    delays = backoff.build();
                }
                ended.map(|end| (end, stream))
            }
            Err(error) => Err(error),
        };
        is_up = ended.is_ok();
        match ended {
            Ok((End::Stopped, _)) => break,
            Ok((End::HelloChanged(replies), stream)) => {
                before = Some((stream, replies));
                continue;
            }
            Ok((End::Resting, stream)) => {
                drop(stream);
                tokio::select! {
                    biased;
                    // The failure detector must watch a peer that does not accept the connection.
                    () = dialler.peer.queue(lane).used() => dialler.set_busy(),
                    () = stopped(&mut stop) => break,
                    _ = roused.changed() => {}
                }
                continue;
            }
            Err(error) => dialler.is_down(&error),
        }
        let wait = async {
            let long = time::sleep(delays.next().unwrap_or(times.reconnect_max));
            time::sleep(times.reconnect_min).await;
            tokio::select! {
                () = dialler.peer.heard_of(lane) => {}
                () = long => {}
            }
        };
        tokio::select! {
            biased;
            () = stopped(&mut stop) => break,
            () = wait => {}
        }
    }
}

/// Keeps a lane's old connection until a new one replaces it, so that the peer sees no outage.
async fn keep_reading(
    mut old: Option<(Stream, Replies)>,
    to: NodeId,
    (shared, peer): (Arc<Shared>, Arc<Peer>),
) -> Infallible {
    while let Some((stream, replies)) = &mut old
        && replies.read(stream).await.is_ok()
        && replies
            .deliver(to, &*shared.handler, &peer.counters)
            .is_ok()
    {}
    pending().await
}

impl Dialler {
    /// Returns the idle delay and the purpose that suit the current list of peers.
    fn request(&self) -> (u32, Purpose) {
        let shared = &self.shared;
        let mut peers = shared.peers.listed.load(Relaxed);
        let mut purpose = Purpose::Own;
        if shared.is_gossip {
            peers = peers.max(heartbeats::GOSSIP_PEERS);
            if !self.peer.is_listed() {
                purpose = Purpose::Return;
            }
        }
        let delay_ms = heartbeats::idle_delay_ms(&shared.options.timeouts, self.lane, peers);
        (delay_ms, purpose)
    }

    fn is_up(&self) {
        let peer = &self.peer;
        peer.counters.lane(self.lane).connects.fetch_add(1, Relaxed);
        let changed = |reachable| self.shared.tell_reachable(self.to, reachable);
        peer.lane_is_up(self.lane, changed);
    }

    fn set_busy(&self) {
        let changed = |is_idle| self.shared.handler.idle(self.to, is_idle);
        self.peer.set_idle(self.lane, false, changed);
    }

    fn may_rest(&self) -> bool {
        let (idle_delay_ms, _) = self.requested;
        (self.shared).may_rest(self.lane, (self.shared.node(), self.to), idle_delay_ms)
    }

    fn is_down(&self, error: &LinkError) {
        let Self { to, lane, .. } = *self;
        let peer = &self.peer;
        peer.counters.lane(lane).failures.fetch_add(1, Relaxed);
        let changed = |reachable| self.shared.tell_reachable(to, reachable);
        let is_new = peer.lane_is_down(
            (lane, lane == Lane::Small && !self.may_rest()),
            error.to_string(),
            changed,
        );
        if self.shared.is_gossip {
            // Clear the peer's idle state in the handler, because the peer may never come back.
            self.set_busy();
        }
        // For a learned member, a gossip node warns only once the member is declared down.
        let is_learned = self.shared.is_gossip && !self.shared.peers.configured.contains_key(&to);
        if is_new && peer.is_listed() && !is_learned {
            tracing::warn!(node = to.0, %error, "not connected");
        } else {
            tracing::debug!(node = to.0, ?lane, %error, "not connected");
        }
    }

    /// Tries each of the peer's addresses, and returns the first address's error if all fail. If no
    /// link to the peer is wanted, this waits for that to change if `may_wait` is set, and fails
    /// otherwise.
    async fn connect_when_wanted(&mut self, may_wait: bool) -> Result<Stream, LinkError> {
        while !self.shared.wants(&self.peer) {
            if !may_wait || self.peer.is_retired() {
                return Err(LinkError::Unlisted);
            }
            self.peer.heard_of(self.lane).await;
        }
        let names = self.peer.addresses().candidates();
        let mut failed = None;
        for name in names {
            match self.connect(&name).await {
                Ok(greeted) => {
                    self.peer.addresses().working = Some(name);
                    return Ok(greeted);
                }
                Err(error) => failed = failed.or(Some(error)),
            }
        }
        Err(failed.unwrap_or(LinkError::NoAddress))
    }

    /// Looks up the peer and connects to it. If DNS fails, tries the last good address: the
    /// handshake detects if another process has that address by now.
    async fn connect(&mut self, name: &str) -> Result<Stream, LinkError> {
        let dns = match self.shared.resolver.resolve(name).await {
            Ok(found) => return self.connect_to(name, name, found).await,
            Err(dns) => dns,
        };
        let Some((_, address)) = self.last_good.clone().filter(|(of, _)| of == name) else {
            return Err(dns);
        };
        match self
            .connect_to(name, &address.to_string(), vec![address])
            .await
        {
            Ok(greeted) => {
                tracing::warn!(
                    node = self.to.0,
                    lane = ?self.lane,
                    %address,
                    error = %dns,
                    "DNS failed; using the peer's last good address"
                );
                Ok(greeted)
            }
            Err(cause) => Err(LinkError::Fallback {
                dns: Box::new(dns),
                cause: Box::new(cause),
            }),
        }
    }

    /// Connects to one of the `addresses` of `name` and performs the handshake. Errors name the
    /// target as `shown`.
    async fn connect_to(
        &mut self,
        name: &str,
        shown: &str,
        addresses: Vec<SocketAddr>,
    ) -> Result<Stream, LinkError> {
        let times = self.shared.options.timeouts.clone();
        let tcp = connect_to_one(shown, times.connect, addresses).await?;
        let address = tcp.peer_addr()?;
        let local = tcp.local_addr()?.ip();
        let greeted = time::timeout(times.handshake, self.greet(tcp)).await;
        let greeted = greeted.unwrap_or(Err(LinkError::HandshakeTimeout(times.handshake)))?;
        lock(&self.shared.local_ips).note(local, address.ip(), false);
        self.last_good = Some((name.to_owned(), address));
        Ok(greeted)
    }

    async fn greet(&mut self, tcp: TcpStream) -> Result<Stream, LinkError> {
        tcp.set_nodelay(true)?;
        // Without this option, which some sandboxes lack, a link only takes longer to recover.
        #[cfg(target_os = "linux")]
        let _unsupported = socket2::SockRef::from(&tcp).set_tcp_notsent_lowat(UNSENT_BYTES);
        let options = &self.shared.options;
        let mut stream: Stream = match &options.tls {
            Some(tls) => {
                let connected = tls.connect(tcp, self.to, &options.cluster_name).await;
                let (stream, identity) = connected.map_err(LinkError::Tls)?;
                self.identity = Some(identity);
                Box::new(stream)
            }
            None => Box::new(tcp),
        };
        let (idle_delay_ms, purpose) = self.request();
        let hello = Hello {
            node: *self.node.borrow_and_update(),
            to: self.to,
            lane: self.lane,
            cluster_name: options.cluster_name.clone(),
            cluster: *self.cluster.borrow_and_update(),
            nonce: getrandom::u64().map_err(io::Error::other)?,
            process: self.shared.process,
            terms: options.terms,
            address: self.shared.own_address.clone(),
            idle_delay_ms,
            purpose,
        };
        write_frame(&mut stream, &handshake::encode(&hello)).await?;
        let mut buffer = BytesMut::new();
        let answer = read_frame(&mut stream, &mut buffer, handshake::MAX_BYTES).await?;
        let welcome = Answer::decode(&answer)?;
        welcome.check(self.to, &hello)?;
        self.unread = buffer;
        if let (None, Some(theirs)) = (hello.cluster, welcome.cluster) {
            self.shared.handler.cluster(self.to, theirs);
        }
        self.requested = (idle_delay_ms, purpose);
        Ok(stream)
    }

    /// Writes queued frames and heartbeats until the connection ends.
    async fn drive(
        &mut self,
        stream: &mut Stream,
        stop: &mut watch::Receiver<bool>,
        roused: &watch::Receiver<()>,
    ) -> Result<End, LinkError> {
        let shared = Arc::clone(&self.shared);
        let peer = &*Arc::clone(&self.peer);
        let timeouts = &shared.options.timeouts;
        let now = Instant::now();
        let (idle_delay_ms, _) = self.requested;
        let mut writer = Writer {
            shared: &shared,
            to: self.to,
            peer,
            lane: self.lane,
            heartbeats: Heartbeats::new(timeouts, self.lane, idle_delay_ms, now),
            reported_idle: None,
            batch: Batch::default(),
            frames: Vec::new(),
            replies: Replies::new(std::mem::take(&mut self.unread)),
        };
        writer.handle_replies()?;
        let mut used = now;
        let mut timer = pin!(time::sleep_until(now));
        loop {
            writer.report_idle();
            // The timer is never postponed, so its checks run even if data carries every heartbeat.
            let due = writer.heartbeats.due();
            if due < timer.deadline() {
                timer.as_mut().reset(due);
            }
            tokio::select! {
                biased;
                read = writer.replies.read(stream) => {
                    read?;
                    writer.handle_replies()?;
                }
                () = stopped(stop) => {
                    while writer.write_some(stream).await? {}
                    writer.close(stream).await?;
                    return Ok(End::Stopped);
                }
                _ = self.node.changed() => return Err(LinkError::Renamed),
                _ = self.cluster.changed() => return Ok(End::HelloChanged(writer.replies)),
                () = &mut timer => {
                    if writer.heartbeats.is_dead(Instant::now()) {
                        return Err(LinkError::Dead(writer.heartbeats.dead));
                    }
                    if !shared.wants(peer) {
                        return Err(LinkError::Unlisted);
                    }
                    if self.request() != self.requested {
                        return Ok(End::HelloChanged(writer.replies));
                    }
                    let is_quiet = writer.heartbeats.is_postponing()
                        && used.elapsed() / QUIET_TIMEOUTS >= timeouts.dead;
                    if is_quiet && self.may_rest() && peer.is_reachable() {
                        // The peer no longer knows that this connection may rest.
                        if roused.has_changed().unwrap_or(true) {
                            return Ok(End::HelloChanged(writer.replies));
                        }
                        let closed = time::timeout(timeouts.dead, writer.close(stream)).await;
                        closed.unwrap_or(Err(LinkError::Dead(timeouts.dead)))?;
                        return Ok(End::Resting);
                    }
                    writer.write_batch(stream).await?;
                    timer.as_mut().reset(writer.heartbeats.due());
                }
                () = peer.queue(self.lane).filled() => {
                    writer.write_some(stream).await?;
                    used = Instant::now();
                }
            }
        }
    }
}
