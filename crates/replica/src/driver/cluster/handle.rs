//! The operations of a client at one node: requests, local reads and subscriptions.

use bytes::Bytes;
use crdt::causal::DotStore as _;
use crdt::store::{CausalMap, Cut, Interval};
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use super::Inner;
use super::subscription::Subscription;
use replica_proto::api::{
    Command, Level, Lww, NodeId, Outcome, PartitionId, Policy, Request, RequestError, Session,
    StoredCell, Token,
};
use replica_proto::internal::Committed;
use replica_proto::protocol::{Explanation, Partition};

/// A client handle to one node of a [`Cluster`](super::Cluster).
pub struct NodeHandle<P: Policy = Lww> {
    pub(super) inner: Arc<Inner<P>>,
    pub(super) node: NodeId,
}

impl<P: Policy> NodeHandle<P> {
    /// Returns the ID of this node.
    pub const fn id(&self) -> NodeId {
        self.node
    }

    /// Executes a request through this node and returns its outcome.
    ///
    /// Blocks until the request meets its consistency level, fails or times out. If this node does
    /// not store the key, it forwards the request to a replica of the key.
    ///
    /// # Errors
    /// See [`RequestError`]. Use [`RequestError::may_take_effect`] to check whether a failed write
    /// may still take effect.
    pub fn execute(&self, request: Request<P::Write>) -> Result<Outcome<P::Cell>, RequestError> {
        self.inner.engine.execute(self.node, request)
    }

    /// Returns this node's local CRDT state for `key` without contacting other nodes, like a read
    /// at level `One`.
    ///
    /// Returns `None` if the node has no state for the key, including when it is not a replica of
    /// the key and when the value has expired.
    ///
    /// # Errors
    /// Fails if the node is down or recovering.
    pub fn cell_local(&self, key: &[u8]) -> Result<Option<P::Cell>, RequestError> {
        let cell = self.see_local(key, |p| Ok(p.cell_local(key)?.cloned()))?;
        Ok(match cell {
            Some(cell) if P::EXPIRES => {
                let cell = as_of::<P>(&cell, self.inner.engine.now().unix_ms);
                (!cell.is_bottom()).then(|| cell.into_owned())
            }
            cell => cell,
        })
    }

    /// Returns the keys with the given prefix that hold a value on this node, in ascending order.
    ///
    /// The node does not contact other nodes. The list has no deleted or expired keys.
    ///
    /// # Errors
    /// Fails if the node is down or recovering.
    pub fn local_keys(&self, prefix: impl AsRef<[u8]>) -> Result<Vec<Bytes>, RequestError> {
        let prefix = Bytes::copy_from_slice(prefix.as_ref());
        let rest = Interval::new(Cut::Before(prefix.clone()), Cut::AboveAll);
        let mut keys = Vec::new();
        let unix_ms = self.inner.engine.now().unix_ms;
        for map in self.snapshot()? {
            let entries = rest.iter().flat_map(|rest| map.within(rest));
            let entries = entries.take_while(|(key, _)| key.starts_with(&prefix));
            let live = entries.filter(|(_, cell)| !P::is_deleted(&as_of::<P>(cell, unix_ms)));
            keys.extend(live.map(|(key, _)| key.clone()));
        }
        keys.sort_unstable();
        Ok(keys)
    }

    /// Returns whether the quorums may differ from those of the configuration.
    pub(crate) fn has_layout_changed(&self) -> bool {
        self.inner.engine.has_changed()
    }

    /// Looks at the partition of a key at this node; nothing is there if the node does not own it.
    fn see_local<T>(
        &self,
        key: &[u8],
        see: impl Fn(&Partition<P>) -> Result<Option<T>, RequestError>,
    ) -> Result<Option<T>, RequestError> {
        let engine = &self.inner.engine;
        let partition = engine.placement().partition_of(key);
        let Some(shard) = engine.shard(self.node, partition) else {
            return engine.check_up(self.node).map(|()| None);
        };
        engine.across_switch(None, |_| shard.see_owner(&see)?.unwrap_or(Ok(None)))
    }

    /// Subscribes to changes on this node to keys that start with `prefix`. An empty prefix matches
    /// all keys.
    ///
    /// The subscription buffers up to [`Subscription::DEFAULT_LIMIT`] changed keys. If the node is
    /// down, the subscription first returns
    /// [`SubscriptionError::NodeFailed`](super::SubscriptionError::NodeFailed).
    #[doc(alias = "watch")]
    pub fn subscribe(&self, prefix: impl Into<Bytes>) -> Subscription {
        self.subscribe_within(prefix, Subscription::DEFAULT_LIMIT)
    }

    /// Subscribes to changes like [`subscribe`](Self::subscribe), but buffers up to `limit` changed
    /// keys. A `limit` of 0 is treated as 1.
    pub fn subscribe_within(&self, prefix: impl Into<Bytes>, limit: usize) -> Subscription {
        let engine = &self.inner.engine;
        Subscription::new(engine.subscribe(self.node, prefix.into(), limit))
    }

    /// Returns diagnostics for `key` on this node: why the key has its current value, and what
    /// prevents the removal of its tombstone.
    ///
    /// Returns `None` if the node has failed or is not a replica of the key.
    pub fn explain(&self, key: &Bytes) -> Option<Explanation<P::Cell>> {
        let engine = &self.inner.engine;
        let shard = engine.shard(self.node, engine.placement().partition_of(key))?;
        shard.see_owner(|p| p.explain(key)).ok()?
    }

    /// Shrinks a session token by removing the writes that all replicas already have.
    ///
    /// For each partition in the token, this removes the [`Partition::stable`] writes reported by
    /// the replicas that are up. A session does the same automatically, but only for the partition
    /// from which it has just received a reply. This method also covers partitions that the session
    /// has not used recently.
    pub fn prune(&self, token: &mut Token) {
        let engine = &self.inner.engine;
        let layout = engine.layout();
        let named: BTreeSet<PartitionId> = token.partitions().collect();
        for partition in layout.partitions().filter(|p| named.contains(p)) {
            for owner in layout.owners(partition) {
                if let Some(shard) = engine.shard(owner, partition)
                    && let Some(stable) = shard.see(|p| Arc::clone(p.stable()))
                {
                    token.prune(partition, &stable);
                }
            }
        }
    }

    /// Returns a snapshot of this node's local data for scanning, as one map per partition.
    ///
    /// Taking the snapshot costs constant time per partition. The maps are copy-on-write: while you
    /// hold a snapshot, a write copies the parts of the map that it changes.
    ///
    /// The maps are the stored state, with tombstones and with expired values that await removal.
    /// [`local_keys`](Self::local_keys) and [`cell_local`](Self::cell_local) hide expired values.
    ///
    /// # Errors
    /// Fails if the node is down or recovering.
    pub fn snapshot(&self) -> Result<Vec<CausalMap<Bytes, P::Cell>>, RequestError> {
        let engine = &self.inner.engine;
        let snapshot = |p: &Partition<P>| p.cell_local(b"").map(|_| p.replica().snapshot());
        engine.across_switch(None, |_| {
            let maps = engine.look_at_owners(self.node, snapshot)?;
            maps.into_iter().collect()
        })
    }
}

impl NodeHandle {
    /// Returns this node's local value of `key` in a last-writer-wins cluster, without contacting
    /// other nodes. See [`cell_local`](Self::cell_local).
    ///
    /// # Errors
    /// Fails if the node is down or recovering.
    pub fn read_local(&self, key: &[u8]) -> Result<Option<Bytes>, RequestError> {
        self.see_local(key, |p| p.read_local(key))
    }

    /// Reads the value of `key` at `level`, and converts it with `convert`.
    pub(crate) fn get<T>(
        &self,
        key: &[u8],
        level: Level,
        convert: impl Fn(&[u8]) -> T,
    ) -> Result<Option<T>, RequestError> {
        let convert = |value: Option<&Bytes>| value.map(|value| convert(value));
        let agreed = self.see_agreed(key, level, |own| {
            Some(convert(
                own.replica().map().get(key).and_then(StoredCell::value),
            ))
        });
        if let Some(value) = agreed {
            return Ok(value);
        }
        let get = Command::get(Bytes::copy_from_slice(key));
        Ok(convert(self.execute(Request::new(get, level))?.value()))
    }

    /// Returns the value of `key` and records it in `session`, if this node needs no request for a
    /// read at level `One`.
    pub(crate) fn get_in_session(&self, key: &[u8], session: &mut Session) -> Option<Bytes> {
        self.see_agreed(key, Level::One, |own| {
            let cell = own.read_in_session(key, session, Committed::All)?;
            cell.value().cloned()
        })
    }

    fn see_agreed<T>(
        &self,
        key: &[u8],
        level: Level,
        see: impl FnOnce(&Partition) -> Option<T>,
    ) -> Option<T> {
        let engine = &self.inner.engine;
        let shard = engine.shard(self.node, engine.placement().partition_of(key))?;
        engine.see_agreed(shard, key, level, |own, _| see(own))
    }
}

impl<P: Policy> Clone for NodeHandle<P> {
    fn clone(&self) -> Self {
        Self {
            inner: Arc::clone(&self.inner),
            node: self.node,
        }
    }
}

impl<P: Policy> fmt::Debug for NodeHandle<P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "NodeHandle({})", self.node)
    }
}

/// Returns what a read finds in `cell` at the time `unix_ms`.
fn as_of<P: Policy>(cell: &P::Cell, unix_ms: u64) -> Cow<'_, P::Cell> {
    match P::deadline(cell) {
        Some(deadline) if deadline <= unix_ms => Cow::Owned(P::as_of(cell, unix_ms)),
        _ => Cow::Borrowed(cell),
    }
}
