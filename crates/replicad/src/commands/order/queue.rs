//! The writes of one connection that have started and have not taken effect yet.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Poll;
use tokio::sync::Notify;

/// Lets writes reach the node in the order in which they joined.
#[derive(Debug, Clone, Default)]
pub(super) struct WriteQueue(Arc<Mutex<Writes>>);

#[derive(Debug, Default)]
struct Writes {
    next: u64,
    /// The writes that are not submitted yet, by their numbers.
    waiting: BTreeMap<u64, Arc<Notify>>,
    /// The number of submitted writes for which the coordinator reads the key first.
    reading: usize,
}

/// The position of a write in its queue. Dropping it leaves the queue.
pub(super) struct Ticket {
    queue: WriteQueue,
    number: u64,
    woken: Arc<Notify>,
    /// Whether the write counts in [`Writes::reading`].
    is_reading: bool,
}

impl WriteQueue {
    pub(super) fn is_empty(&self) -> bool {
        let writes = self.lock();
        writes.waiting.is_empty() && writes.reading == 0
    }

    pub(super) fn join(&self) -> Ticket {
        let (mut writes, woken) = (self.lock(), Arc::default());
        let number = writes.next;
        writes.next += 1;
        writes.waiting.insert(number, Arc::clone(&woken));
        Ticket {
            queue: self.clone(),
            number,
            woken,
            is_reading: false,
        }
    }

    fn lock(&self) -> MutexGuard<'_, Writes> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Ticket {
    /// Waits until the earlier writes are submitted. A write that takes effect immediately also
    /// waits until they have taken effect.
    pub(super) async fn turn(&self, is_immediate: bool) {
        let is_due = || {
            let writes = self.queue.lock();
            let is_first = writes.waiting.keys().next() == Some(&self.number);
            // A write of several rounds waits only before the first.
            !writes.waiting.contains_key(&self.number)
                || is_first && !(is_immediate && writes.reading > 0)
        };
        while !is_due() {
            self.woken.notified().await;
        }
    }

    /// Runs `write` at its turn. The first poll of `write` must submit its request.
    pub(super) async fn submit<T>(
        &mut self,
        is_immediate: bool,
        write: impl Future<Output = T>,
    ) -> T {
        self.turn(is_immediate).await;
        let mut write = pin!(write);
        let first = poll_fn(|context| Poll::Ready(write.as_mut().poll(context))).await;
        self.leave(!is_immediate);
        match first {
            Poll::Ready(output) => output,
            Poll::Pending => write.await,
        }
    }

    /// Stops waiting, and wakes the next write.
    fn leave(&mut self, is_reading: bool) {
        let mut writes = self.queue.lock();
        writes.waiting.remove(&self.number);
        writes.reading += usize::from(is_reading);
        writes.reading -= usize::from(std::mem::replace(&mut self.is_reading, is_reading));
        if let Some(next) = writes.waiting.values().next() {
            next.notify_one();
        }
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.leave(false);
    }
}
