//! The writes of one connection that have started and have not taken effect yet.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::Poll;
use tokio::sync::Notify;

use crate::model::lock;
use crate::resp::reply::Reply;

const ENDED: &str = "the connection has ended";

/// Lets writes reach the node in the order in which they joined.
#[derive(Debug, Clone, Default)]
pub(super) struct WriteQueue(Arc<Mutex<Writes>>);

#[derive(Debug, Default)]
struct Writes {
    next: u64,
    /// Whether the connection has ended.
    is_closed: bool,
    /// The writes that are not submitted yet, by their numbers.
    waiting: BTreeMap<u64, Arc<Notify>>,
    /// The submitted writes for which the coordinator reads the key first.
    reading: BTreeMap<u64, Arc<Notify>>,
}

/// The position of a write in its queue. Dropping it leaves the queue.
pub(super) struct Ticket {
    queue: WriteQueue,
    number: u64,
    woken: Arc<Notify>,
}

/// Fails the writes that are not submitted yet when it is dropped. They could otherwise overwrite
/// what the client writes after it reconnects.
pub(crate) struct WriteGuard(pub(super) WriteQueue);

impl Drop for WriteGuard {
    fn drop(&mut self) {
        let mut writes = self.0.lock();
        writes.is_closed = true;
        writes.waiting.values().for_each(|write| write.notify_one());
    }
}

impl WriteQueue {
    pub(super) fn is_empty(&self) -> bool {
        let writes = self.lock();
        writes.waiting.is_empty() && writes.reading.is_empty()
    }

    /// Fails if the connection has ended.
    pub(super) fn check_open(&self) -> Result<(), Reply> {
        if self.lock().is_closed {
            Err(Reply::error(ENDED))
        } else {
            Ok(())
        }
    }

    pub(super) fn join(&self) -> Ticket {
        let mut writes = self.lock();
        let woken = Arc::default();
        let number = writes.next;
        writes.next += 1;
        writes.waiting.insert(number, Arc::clone(&woken));
        Ticket {
            queue: self.clone(),
            number,
            woken,
        }
    }

    fn lock(&self) -> MutexGuard<'_, Writes> {
        lock(&self.0)
    }
}

impl Ticket {
    /// Returns whether [`turn`](Self::turn) would not wait.
    pub(super) fn is_due(&self, is_immediate: bool) -> bool {
        let writes = self.queue.lock();
        let is_first_of = |writes: &BTreeMap<u64, _>| writes.range(..self.number).next().is_none();
        let may_overlap = !is_immediate && writes.waiting.contains_key(&self.number);
        is_first_of(&writes.waiting) && (may_overlap || is_first_of(&writes.reading))
    }

    /// Waits until the earlier writes are submitted. A write that takes effect immediately also
    /// waits until they have taken effect, and so does every round of a write after its first.
    pub(super) async fn turn(&self, is_immediate: bool) -> Result<(), Reply> {
        self.while_open(async {
            while !self.is_due(is_immediate) {
                self.woken.notified().await;
            }
        })
        .await
    }

    /// Awaits `future`, but fails if the connection ends before this write is submitted.
    pub(super) async fn while_open<T>(&self, future: impl Future<Output = T>) -> Result<T, Reply> {
        let is_cancelled = || {
            let writes = self.queue.lock();
            writes.is_closed && writes.waiting.contains_key(&self.number)
        };
        let mut future = pin!(future);
        poll_fn(|context| {
            if is_cancelled() {
                Poll::Ready(Err(Reply::error(ENDED)))
            } else {
                future.as_mut().poll(context).map(Ok)
            }
        })
        .await
    }

    /// Runs `write` at its turn. The first poll of `write` must submit its request.
    pub(super) async fn submit<T>(
        &self,
        is_immediate: bool,
        write: impl Future<Output = Result<T, Reply>>,
    ) -> Result<T, Reply> {
        self.turn(is_immediate).await?;
        let mut write = pin!(write);
        let first = poll_fn(|context| Poll::Ready(write.as_mut().poll(context))).await;
        self.leave(!is_immediate);
        match first {
            Poll::Ready(output) => output,
            Poll::Pending => write.await,
        }
    }

    /// Stops waiting, and wakes the next write.
    fn leave(&self, is_reading: bool) {
        let mut writes = self.queue.lock();
        writes.waiting.remove(&self.number);
        if is_reading {
            writes.reading.insert(self.number, Arc::clone(&self.woken));
        } else {
            writes.reading.remove(&self.number);
        }
        for next in writes
            .waiting
            .values()
            .take(1)
            .chain(writes.reading.values().take(1))
        {
            next.notify_one();
        }
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.leave(false);
    }
}
