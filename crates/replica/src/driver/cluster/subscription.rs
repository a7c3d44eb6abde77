//! Subscriptions to the keys that change on a node.

use bytes::Bytes;
use std::collections::{BTreeSet, VecDeque};
use std::sync::{Arc, PoisonError, Weak};
use std::time::Duration;

use super::shard::lock;
use crate::driver::threading::{Condvar, Moment, Mutex};
use replica_proto::api::NodeId;

/// A stream of the keys that change on one node of a cluster.
///
/// A notification contains only the key. It is sent after the change is applied, so a subsequent
/// read through the same node returns that change or a later one.
///
/// - Multiple changes to a key are coalesced into one notification until the subscriber receives
///   the key.
/// - A write made through another node is reported when it reaches this node.
/// - A key that expires is reported when its value is removed, shortly after its deadline.
/// - Notifications can be spurious: a key may be reported although its value is unchanged.
/// - A recovering node sends no notifications. Once it serves again, it reports all keys that it
///   received during recovery.
/// - A node reports only the keys of which it is a replica. When a [layout change](crate::layout)
///   gives it a partition, it reports all keys of that partition.
///
/// Writers never wait for a subscriber. A subscriber that falls too far behind gets
/// [`SubscriptionError::Lagged`] and must rescan all keys.
///
/// Dropping the subscription unsubscribes. A subscription does not keep the cluster alive.
///
/// ```
/// use replica::{Cluster, Command, Level, NodeId, Request};
/// use std::time::Duration;
///
/// let cluster = Cluster::new(3)?;
/// let far = cluster.node(NodeId(3));
/// let mut users = far.subscribe("user:");
/// let put = |key: &'static str| Request::new(Command::put(key.into(), "v".into()), Level::All);
/// cluster.node(NodeId(1)).execute(put("user:ada"))?;
/// cluster.node(NodeId(1)).execute(put("page:1"))?;
/// let changed = users.next(Duration::from_secs(10))?;
/// assert_eq!(changed, Some("user:ada".into()));
/// assert_eq!(far.read_local(b"user:ada")?, Some("v".into()));
/// assert_eq!(users.try_next()?, None, "the page has another prefix");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[doc(alias = "watch", alias = "change feed")]
#[derive(Debug)]
pub struct Subscription {
    queue: Arc<Queue>,
}

/// An interruption of a [`Subscription`]. The subscription remains usable after every error except
/// [`Closed`](Self::Closed).
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SubscriptionError {
    /// The subscription's buffer overflowed, and the buffered notifications were discarded. The
    /// subscriber must rescan all keys. Later changes are reported as usual.
    #[error(
        "the subscription to {node} overflowed its buffer of {limit} keys and discarded {missed} \
         notifications; rescan all keys"
    )]
    Lagged {
        /// The node that the subscription watches.
        node: NodeId,
        /// The capacity of the buffer, in keys.
        limit: usize,
        /// The number of notifications that were discarded.
        missed: u64,
    },
    /// The node has failed or stopped. This error is reported at least once. After the node has
    /// recovered, the subscription reports all of the node's matching keys. It may omit keys that
    /// were deleted meanwhile, so discard any copy of the data.
    #[error("{0} has failed; notifications resume after it has recovered")]
    NodeFailed(NodeId),
    /// The cluster has been dropped, so no more notifications will arrive.
    #[error("the subscription is closed because the cluster was dropped")]
    Closed,
    /// Some keys are not being watched, because each of their replicas is unreachable. The error
    /// names one of those replicas.
    ///
    /// The error repeats until a replica of those keys responds. The subscription then reports the
    /// changes that were made in the meantime, or returns [`Missed`](Self::Missed).
    #[error("the subscription does not cover the keys of {0}, which is unreachable")]
    Unreachable(NodeId),
    /// Changes on the node that the error names may not have been reported. The subscriber must
    /// read its keys again.
    #[error("the subscription may have missed changes on {0}; read the keys again")]
    Missed(NodeId),
}

/// What waits for a subscriber.
#[derive(Debug)]
pub(super) struct Queue {
    node: NodeId,
    prefix: Bytes,
    limit: usize,
    waiting: Mutex<Waiting>,
    filled: Condvar,
}

#[derive(Debug, Default)]
struct Waiting {
    keys: VecDeque<Bytes>,
    /// The same keys, to find them.
    index: BTreeSet<Bytes>,
    missed: u64,
    has_failed: bool,
    is_closed: bool,
}

impl Waiting {
    fn forget(&mut self) {
        self.keys.clear();
        self.index.clear();
    }

    fn take(&mut self, queue: &Queue) -> Option<Result<Bytes, SubscriptionError>> {
        if std::mem::take(&mut self.has_failed) {
            return Some(Err(SubscriptionError::NodeFailed(queue.node)));
        }
        let missed = std::mem::take(&mut self.missed);
        if missed > 0 {
            return Some(Err(SubscriptionError::Lagged {
                node: queue.node,
                limit: queue.limit,
                missed,
            }));
        }
        if let Some(key) = self.keys.pop_front() {
            self.index.remove(&key);
            return Some(Ok(key));
        }
        self.is_closed.then_some(Err(SubscriptionError::Closed))
    }
}

impl Queue {
    pub(super) fn new(node: NodeId, prefix: Bytes, limit: usize) -> Self {
        Self {
            node,
            prefix,
            limit: limit.max(1),
            waiting: Mutex::default(),
            filled: Condvar::new(),
        }
    }

    /// Tells of changed keys. Takes the queue's lock for a moment, and waits for nobody.
    fn push(&self, changed: &BTreeSet<Bytes>) {
        // The keys with the prefix stand together.
        let keys = changed.range::<Bytes, _>(&self.prefix..);
        let keys = keys.take_while(|key| key.starts_with(&self.prefix));
        let mut waiting = lock(&self.waiting);
        for key in keys {
            if waiting.missed > 0 {
                waiting.missed += 1;
            } else if waiting.index.contains(key) {
                // It has not been looked at since.
            } else if waiting.keys.len() >= self.limit {
                waiting.missed = waiting.keys.len() as u64 + 1;
                waiting.forget();
            } else {
                waiting.keys.push_back(key.clone());
                waiting.index.insert(key.clone());
            }
        }
        drop(waiting);
        self.filled.notify_one();
    }

    pub(super) fn fail(&self) {
        let mut waiting = lock(&self.waiting);
        waiting.forget();
        waiting.missed = 0;
        waiting.has_failed = true;
        drop(waiting);
        self.filled.notify_one();
    }

    fn close(&self) {
        lock(&self.waiting).is_closed = true;
        self.filled.notify_one();
    }
}

impl Subscription {
    /// The default number of changed keys that a subscription buffers.
    pub const DEFAULT_LIMIT: usize = 4_096;

    pub(super) const fn new(queue: Arc<Queue>) -> Self {
        Self { queue }
    }

    /// Returns the ID of the node that this subscription watches.
    pub fn node(&self) -> NodeId {
        self.queue.node
    }

    /// Returns the next changed key without blocking, or `None` if no notification is pending.
    ///
    /// # Errors
    /// Fails if the subscriber has fallen behind, the node has failed, or the cluster has been
    /// dropped. See [`SubscriptionError`].
    pub fn try_next(&mut self) -> Result<Option<Bytes>, SubscriptionError> {
        lock(&self.queue.waiting).take(&self.queue).transpose()
    }

    /// Waits for the next changed key. Returns `None` if no key changes within `timeout`.
    ///
    /// # Errors
    /// Fails if the subscriber has fallen behind, the node has failed, or the cluster has been
    /// dropped. See [`SubscriptionError`].
    pub fn next(&mut self, timeout: Duration) -> Result<Option<Bytes>, SubscriptionError> {
        let start = Moment::now();
        let mut waiting = lock(&self.queue.waiting);
        loop {
            let taken = waiting.take(&self.queue);
            let left = timeout.saturating_sub(start.elapsed());
            if taken.is_some() || left.is_zero() {
                return taken.transpose();
            }
            let woken = self.queue.filled.wait_timeout(waiting, left);
            waiting = woken.unwrap_or_else(PoisonError::into_inner).0;
        }
    }
}

/// The subscribers of a node.
#[derive(Debug, Default)]
pub(super) struct Subscribers(Vec<Weak<Queue>>);

impl Subscribers {
    pub(super) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns a list of the same subscribers. Dropping either list closes their subscriptions.
    pub(super) fn copy(&self) -> Self {
        Self(self.0.clone())
    }

    pub(super) fn add(&mut self, queue: &Arc<Queue>) {
        // A sweep leaves space for as many additions as it has kept subscribers.
        if self.0.len() == self.0.capacity() {
            self.0.retain(|queue| queue.strong_count() > 0);
            self.0.reserve(self.0.len());
        }
        self.0.push(Arc::downgrade(queue));
    }

    pub(super) fn tell(&mut self, changed: &BTreeSet<Bytes>) {
        self.each(|queue| queue.push(changed));
    }

    pub(super) fn tell_of_failure(&mut self) {
        self.each(Queue::fail);
    }

    fn each(&mut self, tell: impl Fn(&Queue)) {
        self.0.retain(|queue| match queue.upgrade() {
            Some(queue) => {
                tell(&queue);
                true
            }
            None => false,
        });
    }
}

impl Drop for Subscribers {
    fn drop(&mut self) {
        self.each(Queue::close);
    }
}
