#![doc = include_str!("../README.md")]

mod keys;
mod lane;
mod parts;
mod presence;
mod transport;
mod watch;

use replica_runtime::cluster::Invitation;
use replica_runtime::net::Handler;
use replica_runtime::{Builder, JoinError, Node, NodeId};
use std::collections::BTreeSet;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use zenoh::Session;
use zenoh::query::{ConsolidationMode, QueryTarget};

use keys::Keys;
pub use transport::ZenohTransport;
use watch::Watch;

/// An error from setting up a cluster on zenoh.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The cluster name cannot be part of a key expression.
    #[error(
        "the cluster name {0:?} is invalid: use 1 to {max} ASCII letters, digits, '-', '_' and '.'",
        max = keys::MAX_NAME_BYTES
    )]
    Name(String),
    /// zenoh has refused an operation, for example because the session is closed.
    #[error("zenoh: {0}")]
    Zenoh(#[from] zenoh::Error),
    /// No member has invited the node.
    #[error(transparent)]
    Join(#[from] JoinError),
}

/// A handle for running the nodes of one named cluster over a zenoh network. Clusters with
/// different names can share a zenoh session.
///
/// Create one `Network` for each session and name, and keep or clone it to restart or add nodes. A
/// `Network` subscribes to the peers' liveliness once, on first use. In rare cases zenoh tells a new
/// subscriber that a stopped peer is running, if the session already knew that peer.
#[derive(Debug, Clone)]
pub struct Network {
    session: Session,
    keys: Keys,
    watch: Arc<Watch>,
    is_secure: bool,
}

impl Network {
    /// Uses `session` for the cluster `name`. Stopping a node does not close the session.
    ///
    /// # Errors
    /// Fails if the name is invalid.
    pub fn new(session: Session, name: &str) -> Result<Self, Error> {
        let keys = Keys::new(name).ok_or_else(|| Error::Name(name.to_owned()))?;
        Ok(Self {
            session,
            keys,
            watch: Arc::default(),
            is_secure: false,
        })
    }

    /// Declares that zenoh is configured to let only the cluster's nodes publish and subscribe below
    /// `replica/NAME`. Without this, a node starts only with [`Builder::insecure`].
    #[must_use]
    pub const fn secured(mut self) -> Self {
        self.is_secure = true;
        self
    }

    /// Returns a builder for the node `id` that uses this zenoh network as its transport. `peers`
    /// holds the IDs of the other nodes, as in [`Builder::transport`].
    pub fn node(&self, id: u32, peers: impl IntoIterator<Item = u32>) -> Builder {
        let network = self.clone();
        let start = move |handler| network.transport(NodeId(id), handler);
        let builder = Node::builder(id).cluster_name(self.keys.name());
        builder.transport(peers, start)
    }

    /// Starts the zenoh transport for the node with the ID `node`. A builder from [`Network::node`]
    /// calls this when it starts its node.
    ///
    /// `handler` hears of the known peers before this method returns. It must not use the network or
    /// drop another of its transports during those calls.
    ///
    /// # Errors
    /// Fails if the session is closed, or the operating system cannot start a thread.
    pub fn transport(&self, node: NodeId, handler: Arc<dyn Handler>) -> io::Result<ZenohTransport> {
        ZenohTransport::start(self, node, handler).map_err(io::Error::other)
    }

    /// Returns the IDs of the running nodes that the session can reach now.
    ///
    /// # Errors
    /// Fails if the session is closed.
    pub async fn discover(&self) -> Result<BTreeSet<u32>, Error> {
        self.watch.subscribe_once(&self.session, &self.keys)?;
        // The session replies before `get` returns, so a bounded channel could block it for ever.
        let (sender, mut replies) = tokio::sync::mpsc::unbounded_channel();
        let enqueue = move |reply| drop(sender.send(reply));
        let query = self.session.liveliness().get(self.keys.tokens());
        query.callback(enqueue).await?;
        let mut tokens = Vec::new();
        while let Some(reply) = replies.recv().await {
            tokens.extend(reply.result().map(|token| token.key_expr().to_string()));
        }
        // zenoh can end the query before it has delivered the tokens that the session knows.
        tokens.extend(self.watch.live_tokens());
        let nodes = tokens.iter().filter_map(|token| keys::node_of_token(token));
        Ok(nodes.map(|node| node.0).collect())
    }

    /// Asks the running members of the cluster to invite the node `id`. A gossip cluster issues no
    /// invitations. Changes nothing.
    ///
    /// Pass the result to [`Builder::invitation`]. The node stores the invitation with its data, so
    /// it does not need a new one to restart.
    ///
    /// # Errors
    /// Fails if no member replies, or if a member reports that the ID is in use or was removed.
    pub async fn invitation(&self, id: u32) -> Result<Invitation, Error> {
        let key = self.keys.join(id);
        let query = self.session.get(&key).target(QueryTarget::All);
        let replies = query.consolidation(ConsolidationMode::None).await?;
        let mut result = Err(JoinError::Unreachable {
            seed: key.clone(),
            cause: "no node replied over zenoh".into(),
        });
        while let Ok(reply) = replies.recv_async().await {
            let json = reply.result().map(|sample| sample.payload().to_bytes());
            let reply = json.map(|json| serde_json::from_slice(&json));
            match reply {
                Ok(Ok(Err(error @ (JoinError::InUse(_) | JoinError::Removed(_))))) => {
                    return Err(error.into());
                }
                Ok(Ok(reply)) if result.is_err() => result = reply,
                _ => {}
            }
        }
        Ok(result?)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
