//! Notifications of changed keys.

use bytes::Bytes;
use futures_core::Stream;
use replica::NodeId;
use replica::driver::SubscriptionError;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::ops::Bound;
use std::pin::Pin;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, Mutex, Weak};
use std::task::{Context, Poll};
use tokio::sync::Notify;
use tokio::sync::mpsc::{self, error::TrySendError};
use tokio::time::Instant;

use crate::system::lock;

/// The number of notifications that a subscription buffers.
const CAPACITY: usize = 4_096;

type Item = Result<Bytes, SubscriptionError>;

/// A [`Stream`] of the keys that change, whichever node they were written through.
///
/// A notification has only the key. If this node is a replica of the key, a later read through this
/// node returns the reported change or a newer one. If this node is not a replica of the key, the
/// stream reports the change once for each replica that receives it.
///
/// A key may be reported although its value is unchanged. A node that recovers or gains a partition
/// reports the keys that it fetched. A key that expires is reported shortly after its deadline.
///
/// For a cluster-wide subscription, the node polls every member for changes to the keys that it
/// does not replicate, whatever the prefix. Read such a key at `Quorum`, because a read at `One`
/// can reach a replica that lacks the change. Each node keeps its latest 2 MiB of changed keys in
/// memory, so the stream misses nothing in a short outage.
///
/// Writers never wait for a subscriber. Whenever the stream may have missed changes, it yields an
/// error and then continues. It ends when the node stops.
///
/// | Error | Cause | Remedy |
/// |---|---|---|
/// | [`Lagged`](SubscriptionError::Lagged) | The subscriber is 4,096 notifications behind. | Read the keys again. |
/// | [`Missed`](SubscriptionError::Missed) | For some keys, no replica could report all changes: each has restarted, has already discarded changes that this node had not fetched, or does not reply. Or this node has stopped being a replica of a partition. | Read the keys again. |
/// | [`Unreachable`](SubscriptionError::Unreachable) | No replica of some keys has reported for 3 seconds. The error repeats every 3 seconds until one does. | Start the node that the error names. |
#[derive(Debug)]
pub struct Subscription {
    node: NodeId,
    keys: mpsc::Receiver<Item>,
    missed: Arc<AtomicU64>,
    subscribers: Weak<Subscribers>,
    prefix: Bytes,
    id: u64,
}

impl Subscription {
    /// Waits for the next item of the stream. This method is cancel-safe.
    pub async fn recv(&mut self) -> Option<Result<Bytes, SubscriptionError>> {
        poll_fn(|context| Pin::new(&mut *self).poll_next(context)).await
    }

    /// Takes the items that are queued.
    pub(super) fn take_queued(&mut self) -> impl Iterator<Item = Item> {
        (0..self.keys.len()).map_while(|_| self.keys.try_recv().ok())
    }

    /// Drops the queued items, and returns whether there were any.
    #[cfg(feature = "documents")]
    pub(crate) fn skip_queued(&mut self) -> bool {
        let queued = self.keys.len();
        for _ in 0..queued {
            let _skipped = self.keys.try_recv();
        }
        queued > 0
    }
}

impl Stream for Subscription {
    type Item = Result<Bytes, SubscriptionError>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let mut missed = self.missed.swap(0, SeqCst);
        if missed == 0 {
            return self.keys.poll_recv(context);
        }
        for _ in 0..self.keys.len() {
            missed += u64::from(self.keys.try_recv().is_ok());
        }
        Poll::Ready(Some(Err(SubscriptionError::Lagged {
            node: self.node,
            limit: CAPACITY,
            missed,
        })))
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        if let Some(subscribers) = self.subscribers.upgrade() {
            subscribers.remove(&self.prefix, self.id);
        }
    }
}

/// A set of subscriptions on one node.
#[derive(Debug)]
pub(super) struct Subscribers {
    node: NodeId,
    all: Mutex<All>,
    /// Notified when the first subscription opens.
    pub(super) opened: Notify,
}

#[derive(Debug, Default)]
struct All {
    by_prefix: BTreeMap<Bytes, BTreeMap<u64, Subscriber>>,
    last_id: u64,
    /// When `by_prefix` last stopped being empty.
    since: Option<Instant>,
    is_closed: bool,
}

#[derive(Debug)]
struct Subscriber {
    keys: mpsc::Sender<Item>,
    /// Whether only the prefix itself matches.
    is_exact: bool,
    missed: Arc<AtomicU64>,
}

impl Subscribers {
    pub(super) fn new(node: NodeId) -> Self {
        Self {
            node,
            all: Mutex::default(),
            opened: Notify::new(),
        }
    }

    /// Returns since when there have been subscriptions, or `None` if there are none.
    pub(super) fn since(&self) -> Option<Instant> {
        let all = lock(&self.all);
        all.since.filter(|_| !all.by_prefix.is_empty())
    }

    pub(super) fn add(self: &Arc<Self>, prefix: Bytes) -> Subscription {
        self.add_matching(prefix, false)
    }

    pub(super) fn add_matching(self: &Arc<Self>, prefix: Bytes, is_exact: bool) -> Subscription {
        let (sender, keys) = mpsc::channel(CAPACITY);
        let missed = Arc::default();
        let subscriber = Subscriber {
            keys: sender,
            is_exact,
            missed: Arc::clone(&missed),
        };
        let all = &mut *lock(&self.all);
        all.last_id += 1;
        if all.by_prefix.is_empty() {
            all.since = Some(Instant::now());
            self.opened.notify_one();
        }
        if !all.is_closed {
            let group = all.by_prefix.entry(prefix.clone()).or_default();
            group.insert(all.last_id, subscriber);
        }
        Subscription {
            node: self.node,
            keys,
            missed,
            subscribers: Arc::downgrade(self),
            prefix,
            id: all.last_id,
        }
    }

    pub(super) fn notify(&self, changed: &[Bytes]) {
        let all = lock(&self.all);
        for key in changed {
            all.visit_matching(key, |subscriber| subscriber.send(Ok(key.clone())));
        }
    }

    pub(super) fn report(&self, error: SubscriptionError) {
        let all = lock(&self.all);
        for subscriber in all.by_prefix.values().flat_map(BTreeMap::values) {
            subscriber.send(Err(error));
        }
    }

    pub(super) fn close(&self) {
        let mut all = lock(&self.all);
        all.is_closed = true;
        all.by_prefix.clear();
    }

    fn remove(&self, prefix: &Bytes, id: u64) {
        let mut all = lock(&self.all);
        if let Some(group) = all.by_prefix.get_mut(prefix) {
            group.remove(&id);
            if group.is_empty() {
                all.by_prefix.remove(prefix);
            }
        }
    }
}

impl All {
    /// Visits the subscribers to the prefixes of `key`, without a scan of the other prefixes.
    fn visit_matching(&self, key: &[u8], visit: impl Fn(&Subscriber)) {
        let below = |end| self.by_prefix.range::<[u8], _>((Bound::Unbounded, end));
        let mut end = Bound::Included(key);
        while let Some((prefix, group)) = below(end).next_back() {
            let common = prefix.iter().zip(key).take_while(|(a, b)| a == b).count();
            if common == prefix.len() {
                let matches = |it: &&Subscriber| !it.is_exact || common == key.len();
                group.values().filter(matches).for_each(&visit);
                end = Bound::Excluded(&key[..common]);
            } else {
                end = Bound::Included(&key[..common]);
            }
        }
    }
}

impl Subscriber {
    fn send(&self, item: Item) {
        if let Err(TrySendError::Full(item)) = self.keys.try_send(item) {
            self.missed.fetch_add(1, SeqCst);
            // Wakes a subscriber that has emptied the buffer in the meantime.
            let _still_full = self.keys.try_send(item);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_reaches_exactly_its_prefixes_and_a_dropped_subscription_leaves_nothing() {
        let subscribers = Arc::new(Subscribers::new(NodeId(1)));
        let prefixes = ["", "a", "a", "aa", "ab", "aba", "abc", "abcd", "b"];
        let mut all = prefixes.map(|prefix| subscribers.add(prefix.into()));
        for key in ["", "0", "a", "abb", "abc", "abcc", "ac", "c"] {
            subscribers.notify(&[key.into()]);
            let reached = all.each_mut().map(|it| it.keys.try_recv().is_ok());
            assert_eq!(reached, prefixes.map(|it| key.starts_with(it)), "{key}");
        }
        drop(all);
        assert!(lock(&subscribers.all).by_prefix.is_empty());
    }

    #[tokio::test]
    async fn slow_subscriber_is_told_once_and_then_gets_later_changes() {
        let node = NodeId(1);
        let limit = CAPACITY;
        let subscribers = Arc::new(Subscribers::new(node));
        let mut subscription = subscribers.add("a".into());
        subscribers.notify(&vec!["a1".into(); CAPACITY + 2]);
        let missed = CAPACITY as u64 + 2;
        assert_eq!(
            subscription.recv().await,
            Some(Err(SubscriptionError::Lagged {
                node,
                limit,
                missed
            }))
        );
        subscribers.notify(&["b".into(), "a2".into()]);
        subscribers.close();
        assert_eq!(subscription.recv().await, Some(Ok("a2".into())));
        assert_eq!(subscription.recv().await, None);
    }
}
