//! The gossip store: many nodes that each hold a full copy and synchronise with random peers.

use bytes::Bytes;
use std::str::Utf8Error;

use super::bytes_of;
use crate::driver::{Cluster, ClusterError, NodeHandle};
use replica_proto::api::{
    Command, ConfigError, Gossip, Level, Lww, MultiValue, NodeId, Policy, Request, RequestError,
    SiblingWrite,
};

/// An in-process, eventually consistent store whose nodes replicate by gossip.
///
/// Every node has a full copy of the data and serves requests from that copy. A write completes as
/// soon as the node that received it has stored it. The write reaches the other nodes within a few
/// rounds of gossip with random peers.
///
/// A read returns the value with the highest Lamport timestamp that has reached the node. On a tie,
/// the smaller value wins. `GossipStore<MultiValue>` keeps all concurrent values instead.
///
/// The store wraps a [`Cluster`] in gossip mode, and requests run on the calling thread. Use
/// [`cluster`](Self::cluster) to inject faults.
///
/// ```
/// use replica::GossipStore;
/// use std::time::Duration;
///
/// let store = GossipStore::new(20, 5)?.with_loss(0.1)?;
/// store.node(1).put("k", "v")?;
/// store.cluster().wait_until_settled(Duration::from_secs(20))?;
/// assert_eq!(store.node(20).get_string("k")?.as_deref(), Some("v"));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[doc(alias = "eventual consistency", alias = "epidemic")]
#[derive(Debug)]
pub struct GossipStore<P: Policy = Lww> {
    cluster: Cluster<P>,
}

/// A client handle to one node of a [`GossipStore`].
#[derive(Debug, Clone)]
pub struct GossipNode<P: Policy = Lww> {
    node: NodeHandle<P>,
}

/// An error from reading strings through a [`GossipNode`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum GossipError {
    /// The read failed, for example because the node is down.
    #[error(transparent)]
    Request(#[from] RequestError),
    /// A stored value is not valid UTF-8.
    #[error("the value is not valid UTF-8; read its bytes with `get`")]
    NotUtf8(#[source] Utf8Error),
}

impl GossipError {
    /// Returns `true` if a write that failed with this error may still take effect.
    pub const fn may_take_effect(&self) -> bool {
        match self {
            Self::Request(error) => error.may_take_effect(),
            Self::NotUtf8(_) => false,
        }
    }
}

/// How often a node gossips unless the cluster is built by hand, in milliseconds.
const ROUND_MS: u64 = 50;

impl GossipStore {
    /// Starts a last-writer-wins store of `nodes` nodes. Every 50 ms, each node gossips with
    /// `fanout` random peers.
    ///
    /// # Errors
    /// Fails if `nodes` is 0 or above [`MAX_NODES`](crate::api::MAX_NODES), or if `fanout` is 0.
    pub fn new(nodes: u32, fanout: u32) -> Result<Self, ClusterError> {
        Self::with_policy(nodes, fanout)
    }
}

impl<P: Policy> GossipStore<P> {
    /// Starts a store of `nodes` nodes that resolves conflicts with the policy `P`. Every 50 ms,
    /// each node gossips with `fanout` random peers.
    ///
    /// # Errors
    /// Fails if `nodes` is 0 or above [`MAX_NODES`](crate::api::MAX_NODES), or if `fanout` is 0.
    pub fn with_policy(nodes: u32, fanout: u32) -> Result<Self, ClusterError> {
        let builder = Cluster::builder(nodes).configure(|config| {
            config.gossip = Some(Gossip {
                fanout,
                peers: Vec::new(),
            });
            config.sync_interval_ms = ROUND_MS;
        });
        Ok(Self::try_from(builder.build_for()?)?)
    }

    /// Makes the network drop each message between nodes with probability `rate`.
    ///
    /// The nodes still converge at any rate below 1, because later rounds repair the losses. Use
    /// [`Cluster::set_loss`] to change the rate later.
    ///
    /// # Errors
    /// [`ClusterError::Loss`] if `rate` is not a number from 0 to 1.
    pub fn with_loss(self, rate: f64) -> Result<Self, ClusterError> {
        self.cluster.set_loss(rate)?;
        Ok(self)
    }

    /// Returns a client handle to the given node.
    ///
    /// # Panics
    /// Panics if the store has no such node. Nodes are numbered from 1.
    pub fn node(&self, node: u32) -> GossipNode<P> {
        let node = self.cluster.node(NodeId(node));
        GossipNode { node }
    }

    /// Returns the underlying cluster, for fault injection, recovery and status.
    pub const fn cluster(&self) -> &Cluster<P> {
        &self.cluster
    }
}

impl<P: Policy> TryFrom<Cluster<P>> for GossipStore<P> {
    type Error = ConfigError;

    /// Wraps an existing cluster, for example one with custom latencies, limits or peer lists.
    ///
    /// ```
    /// use replica::api::Gossip;
    /// use replica::{Cluster, GossipStore, NodeId};
    /// use std::time::Duration;
    ///
    /// // Every node starts with three seed peers, which learn of the other nodes when contacted.
    /// let peers = vec![NodeId(1), NodeId(2), NodeId(3)];
    /// let builder = Cluster::builder(20).configure(|config| {
    ///     config.gossip = Some(Gossip { fanout: 2, peers });
    ///     config.sync_interval_ms = 50;
    ///     config.max_value_bytes = 100;
    /// });
    /// let store = GossipStore::try_from(builder.build()?)?;
    /// assert!(store.node(9).put("k", vec![0; 101]).is_err());
    /// store.node(9).put("k", "v")?;
    /// store.cluster().wait_until_settled(Duration::from_secs(20))?;
    /// assert_eq!(store.node(20).get("k")?.as_deref(), Some(&b"v"[..]));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    /// [`ConfigError::GossipMissing`] if the cluster is not configured for gossip.
    fn try_from(cluster: Cluster<P>) -> Result<Self, ConfigError> {
        match cluster.config().gossip {
            Some(_) => Ok(Self { cluster }),
            None => Err(ConfigError::GossipMissing),
        }
    }
}

impl<P: Policy> Clone for GossipStore<P> {
    fn clone(&self) -> Self {
        let cluster = self.cluster.clone();
        Self { cluster }
    }
}

impl<P: Policy> GossipNode<P> {
    fn write(&self, command: Command<P::Write>) -> Result<(), RequestError> {
        self.node.execute(Request::new(command, Level::One))?;
        Ok(())
    }
}

impl GossipNode {
    /// Writes `value` to `key` on this node, without waiting for other nodes.
    ///
    /// # Errors
    /// Fails if the node has failed, or the value is too large.
    pub fn put(&self, key: &str, value: impl Into<Bytes>) -> Result<(), RequestError> {
        self.write(Command::put(bytes_of(key), value.into()))
    }

    /// Deletes `key` on this node, without waiting for other nodes.
    ///
    /// # Errors
    /// Fails if the node has failed.
    pub fn delete(&self, key: &str) -> Result<(), RequestError> {
        self.write(Command::delete(bytes_of(key)))
    }

    /// Returns the latest value of `key` that has reached this node.
    ///
    /// # Errors
    /// Fails if the node has failed.
    pub fn get(&self, key: &str) -> Result<Option<Bytes>, RequestError> {
        self.node.read_local(key.as_bytes())
    }

    /// Returns the latest value of `key` that has reached this node, as a string.
    ///
    /// # Errors
    /// Fails if the node has failed, or the value is not valid UTF-8.
    pub fn get_string(&self, key: &str) -> Result<Option<String>, GossipError> {
        self.get(key)?.as_ref().map(string_of).transpose()
    }
}

impl GossipNode<MultiValue> {
    /// Writes `value` to `key` on this node, replacing all values that this node has for the key.
    ///
    /// # Errors
    /// Fails if the node has failed, or the value is too large.
    pub fn put(&self, key: &str, value: impl Into<Bytes>) -> Result<(), RequestError> {
        let put = SiblingWrite::Put(value.into());
        self.write(Command::write(bytes_of(key), put))
    }

    /// Returns all concurrent values of `key` that have reached this node. The result is empty if
    /// the key is absent.
    ///
    /// # Errors
    /// Fails if the node has failed.
    pub fn get(&self, key: &str) -> Result<Vec<Bytes>, RequestError> {
        let cell = self.node.cell_local(key.as_bytes())?.unwrap_or_default();
        Ok(cell.values().cloned().collect())
    }

    /// Returns all concurrent values of `key` that have reached this node, as strings.
    ///
    /// # Errors
    /// Fails if the node has failed, or one of the values is not valid UTF-8.
    pub fn get_strings(&self, key: &str) -> Result<Vec<String>, GossipError> {
        self.get(key)?.iter().map(string_of).collect()
    }
}

fn string_of(value: &Bytes) -> Result<String, GossipError> {
    let text = std::str::from_utf8(value).map_err(GossipError::NotUtf8)?;
    Ok(text.to_owned())
}
