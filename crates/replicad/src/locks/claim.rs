//! A command's handle to the lock of one key.

use replica::{NodeId, RequestError};
use std::future::poll_fn;
use std::task::{Context, Poll};
use twox_hash::XxHash3_64;

use super::claims::Phase;
use super::message::{Name, Sharing};
use super::{Locks, Priority};

/// A request for a lock, and then the lock itself. Dropping it releases the lock.
///
/// A command awaits [`held`](Self::held), reads the key, calls [`begin`](Self::begin), writes the
/// key and awaits [`end`](Self::end).
pub(crate) struct Claim {
    locks: Locks,
    number: u64,
    sharing: Sharing,
    /// The attempt in which the command last learned that it holds the lock.
    seen_attempt: Option<u32>,
}

impl Locks {
    /// Requests the lock of `key`. `sharing` is called with the replica that executes this node's
    /// writes.
    ///
    /// Fails if too few of the key's replicas are reachable.
    pub(crate) fn claim(
        &self,
        key: &[u8],
        priority: Priority,
        sharing: impl FnOnce(NodeId) -> Sharing,
    ) -> Result<Claim, RequestError> {
        let hash = XxHash3_64::oneshot(key);
        let (number, sharing) = self.update(|state, now_ms| {
            if let Ok(seats) = &state.seats
                && (seats
                    .of(seats.placement.partition_of(key))
                    .check_reachable())
                .is_err()
            {
                // A replica may have connected since.
                state.read_seats(&*self.shared.environment, now_ms);
            }
            let seats = state.seats.as_ref().map_err(Clone::clone)?;
            let partition = seats.placement.partition_of(key);
            let seat = seats.of(partition);
            seat.check_reachable()?;
            let name = Name {
                hash,
                partition,
                epoch: seat.epoch,
            };
            let sharing = sharing(seat.forwards_to.unwrap_or(self.node));
            let request = (name, priority, sharing);
            let number = (state.claims).open(request, seats, now_ms, &mut state.outbox);
            Ok::<_, RequestError>((number, sharing))
        })?;
        Ok(Claim {
            locks: self.clone(),
            number,
            sharing,
            seen_attempt: None,
        })
    }
}

impl Claim {
    pub(crate) const fn sharing(&self) -> Sharing {
        self.sharing
    }

    /// Returns the other node that must execute the command's writes, if there is one.
    pub(crate) fn coordinator(&self) -> Option<NodeId> {
        match self.sharing {
            Sharing::Coordinator(node) | Sharing::Additions(node, _) => {
                (node != self.locks.node).then_some(node)
            }
            _ => None,
        }
    }

    /// Completes when the command holds the lock. Fails after a request timeout.
    pub(crate) async fn held(&mut self) -> Result<(), RequestError> {
        poll_fn(|context| self.poll(context)).await
    }

    /// Polls [`held`](Self::held), or [`end`](Self::end) once that has been called.
    pub(crate) fn poll(&mut self, context: &Context<'_>) -> Poll<Result<(), RequestError>> {
        let mut state = self.locks.state();
        let pending = state.claims.get(self.number);
        match &pending.phase {
            Phase::Waiting | Phase::Ending => {
                pending.waker = Some(context.waker().clone());
                Poll::Pending
            }
            Phase::Held | Phase::Begun | Phase::Ended => {
                self.seen_attempt = Some(pending.attempt());
                Poll::Ready(Ok(()))
            }
            Phase::Failed(error) => Poll::Ready(Err((**error).clone())),
        }
    }

    /// Protects all the locks from preemption, if none was preempted since it was
    /// [`held`](Self::held). Otherwise returns `false`, and the command's reads may be outdated.
    ///
    /// The claims must come from the same [`Locks`].
    pub(crate) fn begin(claims: &[Self]) -> bool {
        let Some(first) = claims.first() else {
            return true;
        };
        let all = &mut first.locks.state().claims;
        let are_held = claims.iter().all(|claim| {
            let pending = all.get(claim.number);
            matches!(pending.phase, Phase::Held | Phase::Begun)
                && claim.seen_attempt == Some(pending.attempt())
        });
        for claim in claims.iter().filter(|_| are_held) {
            all.get(claim.number).phase = Phase::Begun;
        }
        are_held
    }

    /// Releases the lock after the write of a command that has [begun](Self::begin). The future
    /// returns whether the command has held the lock all the time.
    pub(crate) fn end(mut self) -> impl Future<Output = bool> + use<> {
        self.locks.update(|state, now_ms| {
            let pending = state.claims.get(self.number);
            pending.end(now_ms, &mut state.outbox);
        });
        async move { self.held().await.is_ok() }
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        (self.locks).update(|state, _| state.claims.close(self.number, &mut state.outbox));
    }
}
