//! The majority store: a replicated map of strings with majority reads and writes.

use std::time::Duration;

use super::bytes_of;
use crate::driver::{Cluster, ClusterError, NodeHandle, RecoverError, WaitTimeout};
use replica_proto::api::{Command, Level, NodeId, Outcome, Request, RequestError};

/// A highly available, in-process store of strings with majority reads and writes.
///
/// Each of the `N` nodes stores every key. A write succeeds once a majority (`N / 2 + 1` nodes) has
/// stored it, and a read merges the replies of a majority. Reads and writes therefore stay
/// available while at most `(N - 1) / 2` nodes are down. Clients may use any node that is up, from
/// any number of threads.
///
/// Among concurrent writes to a key, the write with the highest Lamport timestamp wins. On a tie,
/// the smaller value wins. A write or delete that starts after another was acknowledged always wins
/// over the earlier one.
///
/// ```
/// use replica::MajorityStore;
/// use std::time::Duration;
///
/// let store = MajorityStore::new(3)?;
/// let a = store.node(1);
/// let b = store.node(2);
/// let c = store.node(3);
/// std::thread::scope(|threads| {
///     threads.spawn(|| a.insert("key1", "value1"));
///     threads.spawn(|| b.insert("key1", "value2"));
/// });
/// // One of the two writes has won, and every node returns that value.
/// let winner = a.get("key1")?;
/// assert!(matches!(winner.as_deref(), Some("value1" | "value2")));
/// assert_eq!((b.get("key1")?, c.get("key1")?), (winner.clone(), winner.clone()));
///
/// store.fail(3);
/// a.insert("key2", "value3")?;
/// assert!(c.get("key2").is_err(), "a failed node is never served from");
///
/// store.recover(3)?;
/// store.wait_until_up(3, Duration::from_secs(10))?;
/// assert_eq!((c.get("key1")?, c.get("key2")?), (winner, Some("value3".into())));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[doc(alias = "quorum store")]
#[derive(Debug, Clone)]
pub struct MajorityStore {
    cluster: Cluster,
}

/// A client handle to one node of a [`MajorityStore`].
#[derive(Debug, Clone)]
pub struct MajorityNode {
    node: NodeHandle,
}

/// An error from a [`MajorityNode`] operation.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum MajorityError {
    /// A majority of the nodes was unreachable or did not reply before the timeout.
    #[error(
        "no majority: {acknowledged} of the {needed} needed nodes answered{}",
        if *.may_take_effect { "; the write may still take effect" } else { "" }
    )]
    Replication {
        /// The number of nodes that replied, including the node that received the request.
        acknowledged: usize,
        /// The number of replies required.
        needed: usize,
        /// Whether the request was a write that at least one node has stored. Such a write may
        /// still take effect.
        may_take_effect: bool,
    },
    /// The node that received the request is down. Nothing was changed.
    #[error("{0} has failed and serves nothing until it is recovered")]
    NodeFailed(NodeId),
    /// The node that received a write or delete failed before replying. The operation may still
    /// take effect.
    #[error("{0} has failed before replying; the write may still take effect")]
    NodeFailedUnderWrite(NodeId),
    /// The node that received the request is still catching up after a failure. Nothing was
    /// changed.
    #[error("{0} is recovering and cannot serve requests yet; use another node")]
    NodeRecovering(NodeId),
    /// The stored value is not valid UTF-8. It was written through another interface, such as the
    /// underlying [`Cluster`].
    #[error("the value is not valid UTF-8")]
    NotUtf8,
    /// The request was rejected, for example because the key or value is over a size limit.
    #[error(transparent)]
    Refused(RequestError),
}

impl MajorityError {
    /// Returns `true` if a write that failed with this error may still take effect.
    pub const fn may_take_effect(&self) -> bool {
        match self {
            Self::Replication {
                may_take_effect, ..
            } => *may_take_effect,
            Self::NodeFailedUnderWrite(_) => true,
            Self::Refused(error) => error.may_take_effect(),
            Self::NodeFailed(_) | Self::NodeRecovering(_) | Self::NotUtf8 => false,
        }
    }
}

impl MajorityStore {
    /// Starts a store of `nodes` nodes, all up and empty.
    ///
    /// # Errors
    /// Fails if `nodes` is 0 or above [`MAX_NODES`](crate::api::MAX_NODES), or if the background
    /// thread cannot be started.
    pub fn new(nodes: u32) -> Result<Self, ClusterError> {
        Cluster::new(nodes).map(Self::from)
    }

    /// Returns the underlying cluster.
    pub const fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// Returns a client handle to the given node. Nodes are numbered from 1.
    ///
    /// # Panics
    /// Panics if the store has no such node.
    pub fn node(&self, node: u32) -> MajorityNode {
        let node = self.cluster.node(NodeId(node));
        MajorityNode { node }
    }

    /// Crashes a node. The node loses its data, and every operation through it fails until it is
    /// recovered.
    ///
    /// # Panics
    /// Panics if the store has no such node.
    pub fn fail(&self, node: u32) {
        self.cluster.fail(NodeId(node));
    }

    /// Restarts a failed node with no data. The node serves requests once it has caught up with the
    /// other nodes. A node that has only [stopped](Cluster::stop) keeps its data.
    ///
    /// # Errors
    /// Fails if the node has not failed, or if too few other nodes are up to guarantee that it
    /// recovers every acknowledged write.
    ///
    /// # Panics
    /// Panics if the store has no such node.
    pub fn recover(&self, node: u32) -> Result<(), RecoverError> {
        self.cluster.recover(NodeId(node))
    }

    /// Blocks until the node serves requests.
    ///
    /// # Errors
    /// Fails if the node is not serving within `timeout`.
    ///
    /// # Panics
    /// Panics if the store has no such node.
    pub fn wait_until_up(&self, node: u32, timeout: Duration) -> Result<(), WaitTimeout> {
        self.cluster.wait_until_up(NodeId(node), timeout)
    }

    /// Creates a network partition between the nodes in `one` and the nodes in `other`.
    ///
    /// # Panics
    /// Panics if a listed node does not exist.
    pub fn partition(&self, one: &[u32], other: &[u32]) {
        let ids = |nodes: &[u32]| nodes.iter().copied().map(NodeId).collect::<Vec<_>>();
        self.cluster.partition(&ids(one), &ids(other));
    }

    /// Removes all network partitions.
    pub fn heal(&self) {
        self.cluster.heal();
    }
}

impl From<Cluster> for MajorityStore {
    /// Wraps an existing cluster, for example one with a custom configuration.
    fn from(cluster: Cluster) -> Self {
        Self { cluster }
    }
}

impl MajorityNode {
    /// Returns the ID of this node.
    pub const fn id(&self) -> NodeId {
        self.node.id()
    }

    /// Writes `value` to `key`, and blocks until a majority has stored the write.
    ///
    /// # Errors
    /// Fails if no majority replies, this node is not serving, or the key or value is too large.
    /// The [`MajorityError`] reports whether the write may still take effect.
    pub fn insert(&self, key: &str, value: &str) -> Result<(), MajorityError> {
        self.execute(Command::put(bytes_of(key), bytes_of(value)))
            .map(|_| ())
    }

    /// Deletes `key`, and blocks until a majority has stored the delete. The key need not exist.
    ///
    /// # Errors
    /// Fails if no majority replies, this node is not serving, or the key is too large. The
    /// [`MajorityError`] reports whether the delete may still take effect.
    pub fn delete(&self, key: &str) -> Result<(), MajorityError> {
        self.execute(Command::delete(bytes_of(key))).map(|_| ())
    }

    /// Reads `key` from a majority of the nodes. Returns `None` if the key is absent or deleted.
    ///
    /// # Errors
    /// Fails if no majority replies, this node is not serving, or the value is not valid UTF-8.
    pub fn get(&self, key: &str) -> Result<Option<String>, MajorityError> {
        let text = |value: &[u8]| String::from_utf8(value.to_vec());
        let text = self.node.get(key.as_bytes(), Level::Quorum, text)?;
        text.transpose().map_err(|_| MajorityError::NotUtf8)
    }

    fn execute(&self, command: Command) -> Result<Outcome, MajorityError> {
        Ok(self.node.execute(Request::new(command, Level::Quorum))?)
    }
}

impl From<RequestError> for MajorityError {
    fn from(error: RequestError) -> Self {
        match error {
            RequestError::NoMajority {
                acknowledged,
                needed,
                may_take_effect,
            }
            | RequestError::Deadline {
                answered: acknowledged,
                needed,
                may_take_effect,
            } => Self::Replication {
                acknowledged,
                needed,
                may_take_effect,
            },
            RequestError::NodeFailed(node) => Self::NodeFailed(node),
            RequestError::NodeFailedUnderWrite(node) => Self::NodeFailedUnderWrite(node),
            RequestError::Recovering { node, .. } => Self::NodeRecovering(node),
            other => Self::Refused(other),
        }
    }
}
