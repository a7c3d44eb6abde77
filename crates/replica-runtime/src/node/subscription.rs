//! Notifications of changed keys.

use bytes::Bytes;
use futures_core::Stream;
use replica::{NodeId, SubscriptionError};
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use tokio::sync::mpsc::{self, error::TrySendError};

use crate::lock;

/// The number of notifications that a subscription buffers.
const CAPACITY: usize = 4_096;

/// A [`Stream`] of the keys that change on one node, whichever node they were written through.
///
/// A notification has only the key. A later read through the same node returns that change or a newer
/// one. A key may be reported although its value is unchanged. A recovering node reports the keys that
/// it fetched once it serves again. A key that expires is reported when its value is removed, shortly
/// after its deadline.
///
/// Writers never wait for a subscriber. A subscriber that falls 4,096 notifications behind gets
/// [`SubscriptionError::Lagged`], and must [list the keys](super::Node::local_keys) again. The stream
/// continues after that error, and ends when the node stops.
#[derive(Debug)]
pub struct Subscription {
    node: NodeId,
    keys: mpsc::Receiver<Bytes>,
    missed: Arc<AtomicU64>,
}

impl Subscription {
    /// Waits for the next item of the stream. This method is cancel-safe.
    pub async fn recv(&mut self) -> Option<Result<Bytes, SubscriptionError>> {
        poll_fn(|context| Pin::new(&mut *self).poll_next(context)).await
    }
}

impl Stream for Subscription {
    type Item = Result<Bytes, SubscriptionError>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let mut missed = self.missed.swap(0, SeqCst);
        if missed == 0 {
            return self.keys.poll_recv(context).map(|key| key.map(Ok));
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

/// The subscriptions of one node.
#[derive(Debug)]
pub(crate) struct Subscribers {
    node: NodeId,
    /// `None` once the node has stopped.
    all: Mutex<Option<Vec<Subscriber>>>,
}

#[derive(Debug)]
struct Subscriber {
    prefix: Bytes,
    keys: mpsc::Sender<Bytes>,
    missed: Arc<AtomicU64>,
}

impl Subscribers {
    pub(crate) const fn new(node: NodeId) -> Self {
        Self {
            node,
            all: Mutex::new(Some(Vec::new())),
        }
    }

    pub(super) fn add(&self, prefix: Bytes) -> Subscription {
        let ((sender, keys), missed) = (mpsc::channel(CAPACITY), Arc::default());
        if let Some(all) = &mut *lock(&self.all) {
            all.retain(|subscriber| !subscriber.keys.is_closed());
            all.push(Subscriber {
                prefix,
                keys: sender,
                missed: Arc::clone(&missed),
            });
        }
        Subscription {
            node: self.node,
            keys,
            missed,
        }
    }

    pub(super) fn notify(&self, changed: &[Bytes]) {
        if changed.is_empty() {
            return;
        }
        for subscriber in lock(&self.all).iter().flatten() {
            for key in changed
                .iter()
                .filter(|key| key.starts_with(&subscriber.prefix))
            {
                if let Err(TrySendError::Full(key)) = subscriber.keys.try_send(key.clone()) {
                    subscriber.missed.fetch_add(1, SeqCst);
                    // Wakes a subscriber that has emptied the buffer in the meantime.
                    let _still_full = subscriber.keys.try_send(key);
                }
            }
        }
    }

    pub(super) fn close(&self) {
        *lock(&self.all) = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn slow_subscriber_is_told_once_and_then_gets_later_changes() {
        let (node, limit) = (NodeId(1), CAPACITY);
        let subscribers = Subscribers::new(node);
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
