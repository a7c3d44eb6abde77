//! Memory budgets for commands in flight, and for replies that wait to be sent.

use std::fmt;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::Aside;

/// A memory permit: bytes reserved from a budget until the last clone is dropped. The default value
/// reserves nothing.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Share(Aside<Option<Arc<Part>>>);

#[derive(Debug)]
struct Part {
    permit: OwnedSemaphorePermit,
    /// The same bytes, if they are an answer's.
    _unread: Option<Counted>,
}

impl Share {
    /// Reserves `bytes`, or the whole budget if that is smaller. Callers wait in order of arrival.
    /// Returns an empty permit if the budget is closed.
    pub(crate) async fn take(bytes: usize, of: &Bound) -> Self {
        let permit = Arc::clone(&of.room)
            .acquire_many_owned(of.part(bytes))
            .await;
        permit.map_or_else(|_| Self::default(), |permit| Self::of(permit, None))
    }

    /// Reserves bytes like [`take`](Self::take) if that needs no waiting.
    pub(crate) fn try_take(bytes: usize, of: &Bound) -> Option<Self> {
        let permit = Arc::clone(&of.room).try_acquire_many_owned(of.part(bytes));
        Some(Self::of(permit.ok()?, None))
    }

    fn of(permit: OwnedSemaphorePermit, unread: Option<Counted>) -> Self {
        Self(Aside(Some(Arc::new(Part {
            permit,
            _unread: unread,
        }))))
    }

    /// Whether it is nothing.
    pub(crate) const fn is_empty(&self) -> bool {
        self.0.0.is_none()
    }

    /// Returns a reference that does not keep the bytes reserved.
    pub(crate) fn weak(&self) -> WeakShare {
        WeakShare(self.0.0.as_ref().map(Arc::downgrade))
    }
}

/// A part that somebody else may hold.
#[derive(Debug, Clone, Default)]
pub(crate) struct WeakShare(Option<Weak<Part>>);

impl WeakShare {
    /// The part, if it is still held; nothing otherwise.
    pub(crate) fn upgrade(&self) -> Share {
        Share(Aside(self.0.as_ref().and_then(Weak::upgrade)))
    }
}

impl fmt::Debug for Share {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let bytes = self
            .0
            .0
            .as_ref()
            .map_or(0, |part| part.permit.num_permits());
        f.debug_tuple("Share").field(&bytes).finish()
    }
}

/// One connection's memory budget for read replies that wait to be sent to the client. The default
/// value is unlimited.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Allowance(Aside<Option<Arc<Allowed>>>);

#[derive(Debug)]
struct Allowed {
    room: Arc<Semaphore>,
    unread: Arc<Unread>,
    /// Each [`Refusal`] has a copy.
    refusals: Arc<()>,
}

/// A token for a read whose reply was dropped because it did not fit into the connection's memory
/// budget ([`Allowance`]). The read must be repeated.
///
/// Hold the token until the read has been repeated. While any clone exists, the allowance also
/// refuses the replies to later reads. Otherwise a later read could return older data than the
/// repeated read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refusal(Aside<Arc<()>>);

impl Allowance {
    /// So many bytes, as long as they are not [in the way](Unread::is_in_the_way).
    pub(crate) fn of(bytes: usize, unread: &Arc<Unread>) -> Self {
        let allowed = Allowed {
            room: Bound::new(bytes).room,
            unread: Arc::clone(unread),
            refusals: Arc::default(),
        };
        Self(Aside(Some(Arc::new(allowed))))
    }

    /// Returns a number that identifies the connection while it is open.
    pub(crate) fn connection(&self) -> Option<usize> {
        self.0.0.as_ref().map(|it| Arc::as_ptr(it).addr())
    }

    /// A share for so many bytes, as long as anything is left. The last one may go beyond the bound: an answer that is
    /// longer than that would be refused each time.
    pub(crate) fn share(&self, bytes: usize) -> Result<Share, Refusal> {
        let Some(allowed) = &self.0.0 else {
            return Ok(Share::default());
        };
        let refusal = || Refusal(Aside(Arc::clone(&allowed.refusals)));
        if Arc::strong_count(&allowed.refusals) > 1 {
            return Err(refusal());
        }
        if bytes == 0 {
            return Ok(Share::default());
        }
        if allowed.unread.is_in_the_way() {
            return Err(refusal());
        }
        let part = bytes.min(allowed.room.available_permits());
        let part = u32::try_from(part).unwrap_or(u32::MAX);
        match Arc::clone(&allowed.room).try_acquire_many_owned(part) {
            Ok(permit) if part > 0 => Ok(Share::of(permit, Some(allowed.unread.count(bytes)))),
            _ => Err(refusal()),
        }
    }
}

/// What a connection may leave unread whatever the others do.
const GRANTED_BYTES: usize = 64 * 1024;

/// Counts the unread bytes of large replies, for one connection and for all together.
///
/// The total may exceed the limit, because no client waits for another. A connection with many
/// unread bytes then buffers no more results, and is closed soon if its client does not read.
#[derive(Debug)]
pub(crate) struct Unread {
    own: AtomicUsize,
    all: Arc<AtomicUsize>,
    limit: usize,
}

impl Unread {
    /// None yet.
    pub(crate) fn new(limit: usize) -> Self {
        Self {
            own: AtomicUsize::new(0),
            all: Arc::default(),
            limit,
        }
    }

    /// Those of another connection under the same limit.
    pub(crate) fn of_connection(&self) -> Arc<Self> {
        Arc::new(Self {
            own: AtomicUsize::new(0),
            all: Arc::clone(&self.all),
            limit: self.limit,
        })
    }

    /// Whether all are more than the limit, and this connection has a part in that.
    pub(crate) fn is_in_the_way(&self) -> bool {
        self.own.load(Ordering::Relaxed) >= GRANTED_BYTES
            && self.all.load(Ordering::Relaxed) > self.limit
    }

    /// Counts so many more, until what is returned is dropped.
    pub(crate) fn count(self: &Arc<Self>, bytes: usize) -> Counted {
        self.own.fetch_add(bytes, Ordering::Relaxed);
        self.all.fetch_add(bytes, Ordering::Relaxed);
        Counted {
            of: Arc::clone(self),
            bytes,
        }
    }
}

/// A part of the bytes that wait to be read.
#[derive(Debug)]
pub(crate) struct Counted {
    of: Arc<Unread>,
    bytes: usize,
}

impl Counted {
    /// Changes how many they are.
    pub(crate) fn set(&mut self, bytes: usize) {
        if bytes != self.bytes {
            *self = self.of.count(bytes);
        }
    }

    /// [`Unread::is_in_the_way`] of their connection.
    pub(crate) fn is_in_the_way(&self) -> bool {
        self.of.is_in_the_way()
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.of.own.fetch_sub(self.bytes, Ordering::Relaxed);
        self.of.all.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

/// Bytes that may be in progress together.
#[derive(Debug)]
pub(crate) struct Bound {
    room: Arc<Semaphore>,
    bytes: usize,
}

impl Bound {
    /// So many bytes, as far as they can be counted.
    pub(crate) fn new(bytes: usize) -> Self {
        let bytes = bytes
            .clamp(1, u32::MAX as usize)
            .min(Semaphore::MAX_PERMITS);
        Self {
            room: Arc::new(Semaphore::new(bytes)),
            bytes,
        }
    }

    fn part(&self, bytes: usize) -> u32 {
        u32::try_from(bytes.min(self.bytes)).unwrap_or(u32::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unread_limit_holds_back_only_connections_with_many_unread_bytes() {
        let node = Unread::new(4 * GRANTED_BYTES);
        let deaf = node.of_connection();
        let reader = node.of_connection();
        let [of_deaf, of_reader] = [&deaf, &reader].map(|unread| Allowance::of(1 << 20, unread));
        let buffer = deaf.count(0);
        let queued = of_deaf.share(5 * GRANTED_BYTES);
        assert!(buffer.is_in_the_way(), "by what waits behind it");
        assert!(of_deaf.share(4_096).is_err());
        let taken: Vec<Share> = std::iter::from_fn(|| of_reader.share(4_096).ok()).collect();
        assert_eq!(taken.len() * 4_096, GRANTED_BYTES);
        drop(queued);
        assert!(!buffer.is_in_the_way() && of_reader.share(4_096).is_ok());
    }

    #[tokio::test]
    async fn a_share_is_given_back_with_its_last_copy() {
        let bound = Bound::new(100);
        let first = Share::take(60, &bound).await;
        let copy = first.clone();
        let mut second = std::pin::pin!(Share::take(1_000, &bound));
        for held in [Some(first), Some(copy), None] {
            let is_held = held.is_some();
            let waits = tokio::select! {
                biased;
                share = &mut second => Err(share),
                () = tokio::task::yield_now() => Ok(()),
            };
            match waits {
                Ok(()) => assert!(is_held, "there is room for it"),
                Err(share) => {
                    assert!(!is_held, "there is no room for it");
                    assert_eq!(bound.room.available_permits(), 0, "it takes all there is");
                    drop(share);
                }
            }
            drop(held);
        }
        assert_eq!(bound.room.available_permits(), 100);
    }
}
