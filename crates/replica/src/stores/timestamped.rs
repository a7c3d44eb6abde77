//! The timestamped store: the caller's timestamps decide, each key on `K` of the nodes.

use crdt::Timestamp;

use super::bytes_of;
use crate::driver::{Cluster, ClusterError, NodeHandle};
use replica_proto::api::{
    ClockKind, Command, ConfigError, Level, NodeId, Outcome, Request, RequestError,
};

/// The read and write quorum sizes of a [`TimestampedStore`], where each key has `K` replicas.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum ReadMode {
    /// Sloppy quorums ([`Level::Sloppy`]). A write waits for `W = K / 2 + 1` nodes, and other nodes
    /// stand in for replicas that are down. A read returns the newest value among the reachable
    /// nodes. With the default `K`, every call works while a majority of all nodes is up.
    ///
    /// For strict quorums, send a [`Request`] at [`Level::Quorum`] through
    /// [`TimestampedStore::cluster`]. Such a read needs `R = K - W + 1` replicas.
    #[default]
    Quorum,
    /// Read one, write all. A read needs one replica, and sends no messages if the node that
    /// receives it stores the key. A write waits for all `K` replicas, so it fails while any of
    /// them is down.
    ReadOptimised,
}

/// An in-process store of strings in which the caller supplies the timestamp of each write.
///
/// The write with the highest timestamp wins, regardless of arrival order. On equal timestamps, a
/// value wins over a delete, and a smaller value wins over a larger one.
///
/// Tombstones are kept forever by default, because a delete must also win over an older write that
/// arrives years later. To let the store remove tombstones, set a garbage-collection watermark with
/// [`raise_horizon`](Self::raise_horizon).
///
/// The store wraps a [`Cluster`] that uses [`ClockKind::Caller`]. Use [`cluster`](Self::cluster) to
/// inject faults.
///
/// ```
/// use replica::TimestampedStore;
///
/// let store = TimestampedStore::new(5, None)?;
/// assert!(store.node(1).put("k", "new", 20));
/// assert!(store.node(2).put("k", "old", 10), "ignored, but something newer is held");
/// assert_eq!(store.node(3).get("k")?.as_deref(), Some("new"));
/// assert!(store.node(4).delete("k", 20));
/// assert_eq!(store.node(5).get("k")?.as_deref(), Some("new"), "a tie does not delete");
/// assert!(store.node(4).delete("k", 21));
/// assert_eq!(store.node(5).get("k")?, None);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug, Clone)]
pub struct TimestampedStore {
    cluster: Cluster,
    mode: ReadMode,
}

/// A client handle to one node of a [`TimestampedStore`].
#[derive(Debug, Clone)]
pub struct TimestampedNode {
    node: NodeHandle,
    mode: ReadMode,
}

impl TimestampedStore {
    /// Starts a store of `nodes` nodes in [`ReadMode::Quorum`].
    ///
    /// `owners` is the replication factor. It defaults to `(nodes + 1) / 2`.
    ///
    /// # Errors
    /// Fails if `nodes` is 0 or above [`MAX_NODES`](crate::api::MAX_NODES), or if `owners` is 0 or
    /// greater than `nodes`.
    pub fn new(nodes: u32, owners: Option<u32>) -> Result<Self, ClusterError> {
        Self::with_mode(nodes, owners, ReadMode::Quorum)
    }

    /// Starts a store of `nodes` nodes with the given [`ReadMode`].
    ///
    /// `owners` is the replication factor. See [`new`](Self::new) for its default.
    ///
    /// # Errors
    /// Fails if `nodes` is 0 or above [`MAX_NODES`](crate::api::MAX_NODES), or if `owners` is 0 or
    /// greater than `nodes`.
    pub fn with_mode(
        nodes: u32,
        owners: Option<u32>,
        mode: ReadMode,
    ) -> Result<Self, ClusterError> {
        let owners = owners.unwrap_or(nodes.div_ceil(2));
        let builder = Cluster::builder(nodes).configure(|config| {
            config.clock = ClockKind::Caller;
            config.replication_factor = owners;
            config.partitions = nodes.saturating_mul(16);
            config.write_quorum = match mode {
                ReadMode::Quorum => owners / 2 + 1,
                ReadMode::ReadOptimised => owners,
            };
            config.read_quorum = owners - config.write_quorum + 1;
        });
        let cluster = builder.build()?;
        Ok(Self { cluster, mode })
    }

    /// Returns a client handle to the given node.
    ///
    /// This succeeds even if the node has failed. Operations on the handle then fail.
    ///
    /// # Panics
    /// Panics if the store has no such node. Nodes are numbered from 1.
    pub fn node(&self, node: u32) -> TimestampedNode {
        TimestampedNode {
            node: self.cluster.node(NodeId(node)),
            mode: self.mode,
        }
    }

    /// Returns the underlying cluster, for fault injection, recovery and status.
    pub const fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// Raises the garbage-collection watermark (the *horizon*) on every node.
    ///
    /// The nodes then reject writes with a timestamp at or below `horizon`, which lets them remove
    /// tombstones up to that timestamp. The horizon never decreases.
    #[doc(alias = "watermark", alias = "gc")]
    pub fn raise_horizon(&self, horizon: u64) {
        self.cluster.raise_horizon(Timestamp(horizon));
    }
}

impl TryFrom<Cluster> for TimestampedStore {
    type Error = ConfigError;

    /// Wraps an existing cluster, for example one with custom latencies, timeouts or limits.
    ///
    /// A read quorum of 1 selects [`ReadMode::ReadOptimised`].
    ///
    /// ```
    /// use replica::{ClockKind, Cluster, TimestampedStore};
    /// use std::time::Duration;
    ///
    /// let builder = Cluster::builder(5).configure(|config| {
    ///     config.clock = ClockKind::Caller;
    ///     config.replication_factor = 3;
    ///     config.write_quorum = 2;
    ///     config.read_quorum = 2;
    ///     config.request_timeout_ms = 2_000;
    /// });
    /// let latency = Duration::from_millis(1)..=Duration::from_millis(3);
    /// let store = TimestampedStore::try_from(builder.latency(latency, 7).build()?)?;
    /// assert!(store.node(1).put("k", "v", 20));
    /// # Ok::<(), replica::ClusterError>(())
    /// ```
    ///
    /// # Errors
    /// [`ConfigError::TimestampsNotTaken`] if the cluster does not use [`ClockKind::Caller`].
    fn try_from(cluster: Cluster) -> Result<Self, ConfigError> {
        let config = cluster.config();
        if config.clock != ClockKind::Caller {
            return Err(ConfigError::TimestampsNotTaken);
        }
        let mode = match config.read_quorum {
            1 => ReadMode::ReadOptimised,
            _ => ReadMode::Quorum,
        };
        Ok(Self { cluster, mode })
    }
}

impl TimestampedNode {
    /// Writes `value` to `key` with the given timestamp.
    ///
    /// Returns `true` once a write quorum has stored this write or a newer
    /// one. Returns `false` if the write was rejected or no quorum was reached. A write that
    /// reached no quorum may still take effect. Use [`try_put`](Self::try_put) to get the error.
    #[must_use = "a write that is not acknowledged may be lost"]
    pub fn put(&self, key: &str, value: &str, timestamp: u64) -> bool {
        self.try_put(key, value, timestamp).is_ok()
    }

    /// Reads the value of `key` that has the highest timestamp.
    ///
    /// Returns `None` if the key is absent or deleted. If a value written through another interface
    /// is not valid UTF-8, its invalid bytes are returned as replacement characters.
    ///
    /// # Errors
    /// Fails if the read was rejected, if none of the key's replicas is reachable, or if too many
    /// reachable nodes do not reply in time.
    pub fn get(&self, key: &str) -> Result<Option<String>, RequestError> {
        let level = match self.mode {
            ReadMode::Quorum => Level::Sloppy,
            // A plan may have lowered the write quorum, so that one replica is not enough.
            ReadMode::ReadOptimised if self.node.has_layout_changed() => Level::Quorum,
            ReadMode::ReadOptimised => Level::One,
        };
        // The lossy conversion alone would check the bytes one at a time.
        self.node
            .get(key.as_bytes(), level, |value| match str::from_utf8(value) {
                Ok(text) => text.to_owned(),
                Err(_) => String::from_utf8_lossy(value).into_owned(),
            })
    }

    /// Deletes `key` at the given timestamp, hiding every value with a lower timestamp.
    ///
    /// The return value has the same meaning as that of [`put`](Self::put).
    #[must_use = "a deletion that is not acknowledged may be lost"]
    pub fn delete(&self, key: &str, timestamp: u64) -> bool {
        self.try_delete(key, timestamp).is_ok()
    }

    /// Writes a value like [`put`](Self::put), and returns the full [`Outcome`]: whether the write
    /// changed the key, and how many replicas acknowledged it.
    ///
    /// # Errors
    /// Fails if the write was rejected or did not reach a write quorum.
    pub fn try_put(&self, key: &str, value: &str, timestamp: u64) -> Result<Outcome, RequestError> {
        let put = Command::put(bytes_of(key), bytes_of(value));
        self.write(put.at(Timestamp(timestamp)))
    }

    /// Deletes a key like [`delete`](Self::delete), and returns the full [`Outcome`].
    ///
    /// # Errors
    /// Fails if the delete was rejected or did not reach a write quorum.
    pub fn try_delete(&self, key: &str, timestamp: u64) -> Result<Outcome, RequestError> {
        self.write(Command::delete(bytes_of(key)).at(Timestamp(timestamp)))
    }

    /// Reads a key exactly as [`get`](Self::get) does.
    ///
    /// # Errors
    /// Fails in the same cases as `get`.
    pub fn try_get(&self, key: &str) -> Result<Option<String>, RequestError> {
        self.get(key)
    }

    fn write(&self, command: Command) -> Result<Outcome, RequestError> {
        let level = match self.mode {
            ReadMode::Quorum => Level::Sloppy,
            // A read asks one replica, so a stand-in cannot take a replica's place.
            ReadMode::ReadOptimised => Level::Quorum,
        };
        self.node.execute(Request::new(command, level))
    }
}
