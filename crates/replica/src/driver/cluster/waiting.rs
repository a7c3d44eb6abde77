//! Handing a reply to the thread that waits for it, if another thread has produced the reply.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::shard::lock;
use crate::driver::threading::{Condvar, Moment, Mutex, tries, yield_now};
use replica_proto::api::{Outcome, RequestError, RequestId};

/// The reply to a request.
pub(super) type Answer<C> = Result<Outcome<C>, RequestError>;

/// How often a waiting thread yields before it sleeps. The thread that will produce the reply is
/// usually running on another core.
const YIELDS: usize = tries(32);

/// The requests to one shard that another thread completes.
///
/// Most requests complete on their caller's thread, and never get an entry. For the others, either
/// the caller or the reply may arrive here first.
#[derive(Debug)]
pub(super) struct Waiting<C> {
    entries: Mutex<BTreeMap<RequestId, Entry<C>>>,
}

#[derive(Debug)]
enum Entry<C> {
    /// A thread waits for the answer.
    Asked(Arc<Slot<C>>),
    /// The answer came first.
    Answered(Answer<C>),
    /// The caller has timed out, so the reply is dropped.
    Abandoned,
}

/// Where an answer is put.
#[derive(Debug)]
struct Slot<C> {
    answer: Mutex<Option<Answer<C>>>,
    filled: Condvar,
}

/// A thread's place among those that wait.
#[derive(Debug)]
pub(super) enum Place<C> {
    /// The answer is there.
    Answered(Answer<C>),
    /// It has to be waited for.
    Waits(WaitingPlace<C>),
}

/// A place where an answer is waited for.
#[derive(Debug)]
pub(super) struct WaitingPlace<C> {
    request: RequestId,
    slot: Arc<Slot<C>>,
}

impl<C> Default for Waiting<C> {
    fn default() -> Self {
        Self {
            entries: Mutex::default(),
        }
    }
}

impl<C> Slot<C> {
    fn fill(&self, answer: Answer<C>) {
        *lock(&self.answer) = Some(answer);
        self.filled.notify_one();
    }
}

impl<C: Clone> Waiting<C> {
    /// Registers the asking thread.
    pub(super) fn register(&self, request: RequestId) -> Place<C> {
        let mut entries = lock(&self.entries);
        if let Some(Entry::Answered(answer)) = entries.remove(&request) {
            return Place::Answered(answer);
        }
        let slot = Arc::new(Slot {
            answer: Mutex::default(),
            filled: Condvar::new(),
        });
        entries.insert(request, Entry::Asked(Arc::clone(&slot)));
        Place::Waits(WaitingPlace { request, slot })
    }

    /// Waits for the answer; `None` if it has not come within `timeout`.
    pub(super) fn wait(&self, place: &WaitingPlace<C>, timeout: Duration) -> Option<Answer<C>> {
        for _ in 0..YIELDS {
            yield_now();
            if let Some(answer) = lock(&place.slot.answer).take() {
                return Some(answer);
            }
        }
        let start = Moment::now();
        let mut answer = lock(&place.slot.answer);
        while answer.is_none() {
            let left = timeout.saturating_sub(start.elapsed());
            if left.is_zero() {
                drop(answer);
                return self.abandon(place);
            }
            let woken = place.slot.filled.wait_timeout(answer, left);
            answer = woken.unwrap_or_else(|e| e.into_inner()).0;
        }
        answer.take()
    }

    /// Hands a reply to its caller, which may not be waiting yet.
    pub(super) fn answer(&self, request: RequestId, answer: Answer<C>) {
        let mut entries = lock(&self.entries);
        match entries.remove(&request) {
            Some(Entry::Asked(slot)) => {
                // The entries stay locked. Otherwise a caller that times out now would find neither
                // its entry nor its reply.
                slot.fill(answer);
            }
            None => {
                entries.insert(request, Entry::Answered(answer));
            }
            // The caller has timed out. A request never gets a second reply.
            Some(Entry::Abandoned | Entry::Answered(_)) => {}
        }
    }

    /// Hands the same reply to all waiting callers, because their node has failed.
    pub(super) fn answer_all(&self, answer: &Answer<C>) {
        lock(&self.entries).retain(|_, entry| {
            let Entry::Asked(slot) = entry else {
                return true;
            };
            slot.fill(answer.clone());
            false
        });
    }

    /// Hands a reply to a waiting caller, unless that caller already has a reply.
    pub(super) fn answer_if_asked(&self, request: RequestId, answer: Answer<C>) {
        let mut entries = lock(&self.entries);
        if let Some(Entry::Asked(slot)) = entries.get(&request) {
            slot.fill(answer);
            entries.remove(&request);
        }
    }

    /// Stops waiting after a timeout. Returns the reply if it has just arrived.
    fn abandon(&self, place: &WaitingPlace<C>) -> Option<Answer<C>> {
        let mut entries = lock(&self.entries);
        if let Some(entry @ Entry::Asked(_)) = entries.get_mut(&place.request) {
            *entry = Entry::Abandoned;
            return None;
        }
        drop(entries);
        lock(&place.slot.answer).take()
    }
}
