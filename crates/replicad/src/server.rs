//! Accepts and serves the Redis client connections of one node.

pub(crate) mod connection;
mod tls;

use socket2::{SockRef, TcpKeepalive};
use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::{JoinError, JoinSet};
use tokio::time;

use crate::backend::Backend;
use crate::commands::Shared;
use crate::model::lock;
use crate::model::password::{Password, Queue};
use crate::resp::reply::{Protocol, Reply};
use replica_runtime::net::listen;
pub(crate) use tls::ClientTls;

/// How long a shutdown waits for clients to read the replies to what they sent.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(5);
/// How long to wait after the system refused a connection, which it does when it lacks resources.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Closes the connection of a client whose machine has disappeared, with the timing of Redis.
const KEEPALIVE: TcpKeepalive = TcpKeepalive::new()
    .with_time(Duration::from_secs(300))
    .with_interval(Duration::from_secs(100))
    .with_retries(3);

/// A port could not be opened.
#[derive(Debug, thiserror::Error)]
#[error(
    "cannot listen on 127.0.0.1:{port}: {cause}; if another program uses the port, choose others \
     with --port"
)]
pub struct BindError {
    /// The port.
    pub port: u16,
    /// The error from the operating system.
    #[source]
    pub cause: io::Error,
}

/// The encryption and authentication that clients must use. The default requires neither.
#[derive(Clone, Default)]
pub(crate) struct Access {
    /// If set, the port accepts only TLS connections, with the latest configuration in the channel.
    pub(crate) tls: Option<watch::Receiver<ClientTls>>,
    /// If set, a client must first send this password with `AUTH` or `HELLO`.
    pub(crate) password: Option<Password>,
}

/// Listens on a port of 127.0.0.1. Connections wait until the listener is passed to `serve`.
///
/// # Errors
///
/// Fails if the port is in use, or if the process may not open it.
pub async fn bind(port: u16) -> Result<TcpListener, BindError> {
    listen((Ipv4Addr::LOCALHOST, port))
        .await
        .map_err(|cause| BindError { port, cause })
}

/// Serves the clients of one node until `shutdown` holds `true` or its sender is dropped.
///
/// At shutdown, the server starts no more commands, sends the outstanding replies and closes the
/// connections. Clients have five seconds to read those replies.
pub(crate) async fn serve(
    listener: TcpListener,
    backend: Arc<dyn Backend>,
    access: Access,
    mut shutdown: watch::Receiver<bool>,
) {
    let server = Arc::new(Server {
        shared: Arc::new(Shared::new(backend, access.password)),
        tls: access.tls,
        addresses: Mutex::default(),
    });
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            biased;
            () = stopped(&mut shutdown) => break,
            Some(ended) = connections.join_next() => report(ended),
            accepted = listener.accept() => match accepted {
                Ok((stream, peer)) => {
                    accept(stream, peer.ip(), &server, &shutdown, &mut connections);
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a connection");
                    time::sleep(ACCEPT_PAUSE).await;
                }
            },
        }
    }
    drop(listener);
    let drained = time::timeout(SHUTDOWN_GRACE, async {
        while let Some(ended) = connections.join_next().await {
            report(ended);
        }
    });
    if drained.await.is_err() {
        tracing::warn!(connections = connections.len(), "clients are cut off");
        connections.shutdown().await;
    }
}

/// Completes when the server is to stop.
pub(crate) async fn stopped(shutdown: &mut watch::Receiver<bool>) {
    let _ = shutdown.wait_for(|&stop| stop).await;
}

/// What the connections of one port share.
struct Server {
    shared: Arc<Shared>,
    tls: Option<watch::Receiver<ClientTls>>,
    /// Only addresses that have connections are listed.
    addresses: Mutex<BTreeMap<IpAddr, Address>>,
}

/// An address that clients come from.
struct Address {
    connections: usize,
    /// The queue for the password checks of this address.
    auth_queue: Queue,
}

impl Server {
    /// Serves one connection, in TLS or plain.
    async fn converse(
        &self,
        mut stream: TcpStream,
        auth_queue: Queue,
        mut shutdown: watch::Receiver<bool>,
    ) -> io::Result<()> {
        stream.set_nodelay(true)?;
        SockRef::from(&stream).set_tcp_keepalive(&KEEPALIVE)?;
        let shared = Arc::clone(&self.shared);
        let Some(mut later) = self.tls.clone() else {
            let (reader, writer) = stream.split();
            return connection::run(reader, writer, shared, auth_queue, shutdown).await;
        };
        let acceptor = later.borrow_and_update().acceptor.clone();
        let patience = shared.backend.limits().handshake_timeout;
        let accepted = tokio::select! {
            biased;
            () = stopped(&mut shutdown) => return Ok(()),
            accepted = time::timeout(patience, acceptor.accept(stream)) => accepted,
        };
        let stream = accepted.map_err(|_| io::ErrorKind::TimedOut)??;
        let chain = stream.get_ref().1.peer_certificates();
        let rejected = tls::rejected(later, chain.unwrap_or_default().to_vec());
        let (reader, writer) = tokio::io::split(stream);
        tokio::select! {
            biased;
            cause = rejected => Err(cause),
            ended = connection::run(reader, writer, shared, auth_queue, shutdown) => ended,
        }
    }
}

fn accept(
    stream: TcpStream,
    address: IpAddr,
    server: &Arc<Server>,
    shutdown: &watch::Receiver<bool>,
    connections: &mut JoinSet<io::Result<()>>,
) {
    let slot = match Slot::take(server, address) {
        Ok(slot) => slot,
        Err(refused) => {
            server.shared.metrics.refused.inc();
            tracing::debug!(%address, %refused, "rejected a client connection");
            if server.tls.is_none() {
                refuse(&stream);
            }
            return;
        }
    };
    server.shared.metrics.accepted.inc();
    let shutdown = shutdown.clone();
    connections.spawn(async move {
        let auth_queue = slot.auth_queue.clone();
        let result = slot.server.converse(stream, auth_queue, shutdown).await;
        drop(slot);
        result
    });
}

/// Sends an error to a client that exceeds a connection limit, if the socket is ready.
fn refuse(stream: &TcpStream) {
    let mut bytes = bytes::BytesMut::new();
    // Client libraries compare the whole text.
    let reply = Reply::error("max number of clients reached");
    if reply.encode(Protocol::default(), &mut bytes).is_ok() {
        let _ = stream.try_write(&bytes);
    }
}

fn report(ended: Result<io::Result<()>, JoinError>) {
    match ended {
        Ok(Ok(())) => {}
        Ok(Err(error)) => tracing::debug!(%error, "connection lost"),
        Err(error) => tracing::error!(%error, "connection task failed"),
    }
}

/// A connection over a limit.
#[derive(Debug, thiserror::Error)]
enum TooMany {
    #[error("limits.max_connections ({0}) is reached")]
    InAll(usize),
    #[error("limits.max_connections_per_address ({0}) is reached")]
    OfTheAddress(usize),
}

/// One of the bounded number of connections, given back when dropped.
struct Slot {
    server: Arc<Server>,
    address: IpAddr,
    auth_queue: Queue,
}

impl Slot {
    fn take(server: &Arc<Server>, address: IpAddr) -> Result<Self, TooMany> {
        let limits = server.shared.backend.limits();
        let in_all = server.shared.connections.fetch_add(1, Ordering::Relaxed);
        server.shared.metrics.connections.inc();
        let (of_the_address, auth_queue) = {
            let mut addresses = lock(&server.addresses);
            let held = addresses.entry(address).or_insert_with(|| Address {
                connections: 0,
                auth_queue: Queue::new(limits.max_guesses_per_address),
            });
            held.connections += 1;
            (held.connections, held.auth_queue.clone())
        };
        // Dropped again, and so given back, if it is over a limit.
        let slot = Self {
            server: Arc::clone(server),
            address,
            auth_queue,
        };
        if in_all >= limits.max_connections {
            Err(TooMany::InAll(limits.max_connections))
        } else if of_the_address > limits.max_connections_per_address {
            Err(TooMany::OfTheAddress(limits.max_connections_per_address))
        } else {
            Ok(slot)
        }
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let shared = &self.server.shared;
        shared.connections.fetch_sub(1, Ordering::Relaxed);
        shared.metrics.connections.dec();
        let mut addresses = lock(&self.server.addresses);
        if let Some(held) = addresses.get_mut(&self.address) {
            held.connections -= 1;
            if held.connections == 0 {
                addresses.remove(&self.address);
            }
        }
    }
}

#[cfg(test)]
mod tests;
