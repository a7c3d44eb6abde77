//! Decides how the operations on one key share its [lock](crate::locks) with other commands.

use bytes::Bytes;
use replica::api::Mode;
use replica::policies::register::{RegisterWrite, Step};
use replica::{Level, NodeId};
use std::hash::{Hash as _, Hasher as _};
use std::mem::discriminant;
use std::task::{Context, Poll, Waker};
use twox_hash::XxHash3_64;

use super::route::{Round, may_have_passed};
use super::{Op, OpResult};
use crate::commands::ask::Asker;
use crate::commands::errors::{lock_lost, request_error};
use crate::locks::{Claim, Locks, Priority, Sharing};
use crate::model::policies::RecordStep;
use crate::model::store::Space;
use crate::resp::reply::Reply;

/// The lock that a run holds from its read of the key to the end of its last write.
pub(super) struct KeyLock {
    locks: Locks,
    key: Bytes,
    priority: Priority,
    /// Returns how the lock is shared, given the replica that executes this node's writes.
    sharing: fn(NodeId) -> Sharing,
    claim: Option<Claim>,
    has_begun: bool,
    /// Whether the run's transaction keeps other locks, so that the run must not wait for one.
    is_one_of_many: bool,
    /// Whether an earlier claim of the run has lost the lock.
    was_lost: bool,
}

impl KeyLock {
    /// Chooses how `ops` can probably share the lock. Does not request the lock yet.
    pub(super) fn new(asker: &Asker, key: &Bytes, ops: &[Op]) -> Self {
        let backend = &asker.shared.backend;
        // Increments of a string are atomic, so those of all nodes can run at the same time.
        let writes_string = |op: &Op| match op.step() {
            Some(Step::Increment { .. }) => {
                asker.level == Level::Linearizable || backend.peek(Space::Strings, key)
            }
            step => matches!(step, Some(Step::Put { .. })),
        };
        let sharing: fn(NodeId) -> Sharing = if !ops.iter().any(writes_string) {
            Sharing::Coordinator
        } else if ops.iter().all(|op| op.step().is_some()) && !backend.peek(Space::Types, key) {
            |_| Sharing::Strings
        } else {
            |_| Sharing::Alone
        };
        let locks = backend.locks().clone();
        Self {
            priority: locks.next_priority(),
            locks,
            key: key.clone(),
            sharing,
            claim: None,
            has_begun: false,
            is_one_of_many: false,
            was_lost: false,
        }
    }

    /// Takes over a lock that the run's transaction holds and can no longer lose to preemption.
    pub(super) fn begun(asker: &Asker, key: &Bytes, priority: Priority, claim: Claim) -> Self {
        Self {
            locks: asker.shared.backend.locks().clone(),
            key: key.clone(),
            priority,
            sharing: |_| Sharing::Alone,
            claim: Some(claim),
            has_begun: true,
            is_one_of_many: true,
            was_lost: false,
        }
    }

    /// Returns the sharing for one of several keys that a transaction writes.
    ///
    /// Additions with the same kinds of step and the same deadline commute, so two transactions may
    /// apply them to two keys in different orders.
    pub(super) fn sharing_in_transaction(
        ops: &[Op],
        level: Level,
    ) -> impl FnOnce(NodeId) -> Sharing + Send + use<> {
        let mut shape = XxHash3_64::new();
        let adds = |op: &Op| match op {
            Op::String(Step::Increment { .. })
            | Op::Collection(RecordStep::SetAdd(_) | RecordStep::HashAdd { .. }) => {
                op.step().map(discriminant).hash(&mut shape);
                matches!(op, Op::Collection(RecordStep::SetAdd(_))).hash(&mut shape);
                true
            }
            Op::Key(Step::SetDeadline { expiry, condition }) => {
                (expiry, condition).hash(&mut shape);
                !may_have_passed(*expiry)
            }
            _ => op.is_read(),
        };
        let commute = level != Level::Linearizable
            && ops.iter().any(Op::is_for_record)
            && ops.iter().all(adds);
        let shape = commute.then(|| shape.finish());
        move |node| shape.map_or(Sharing::Alone, |shape| Sharing::Additions(node, shape))
    }

    /// Asks for the lock, and returns whether the run holds it already.
    pub(super) fn request(&mut self) -> bool {
        let context = Context::from_waker(Waker::noop());
        (self.claim()).is_ok_and(|claim| claim.poll(&context) == Poll::Ready(Ok(())))
    }

    pub(super) async fn held(&mut self) -> Result<(), Reply> {
        let held = self.claim()?.held().await;
        held.map_err(|error| request_error(&error))
    }

    fn claim(&mut self) -> Result<&mut Claim, Reply> {
        let claim = self.claim.take().map_or_else(
            || self.locks.claim(&self.key, self.priority, self.sharing),
            Ok,
        );
        let claim = claim.map_err(|error| request_error(&error))?;
        Ok(self.claim.insert(claim))
    }

    /// Returns the other node that must execute the writes, if there is one.
    pub(super) fn coordinator(&self) -> Option<NodeId> {
        self.claim.as_ref()?.coordinator()
    }

    /// Returns whether the other holders of the lock cannot disturb `round`, which has `ops`.
    pub(super) fn covers(&self, round: &Round, ops: &[Op], level: Level) -> bool {
        match self.claim.as_ref().map(Claim::sharing) {
            None | Some(Sharing::Connection(..)) => false,
            Some(Sharing::Alone) => true,
            Some(Sharing::Strings) => {
                let mode = RegisterWrite::Steps(round.strings.clone()).mode();
                let is_atomic = matches!(mode, Mode::Read | Mode::Atomic);
                RecordStep::mode_of(&round.records) == Mode::Read
                    && (is_atomic || level == Level::Linearizable)
            }
            Some(Sharing::Coordinator(_)) if mixes_types(round, ops) => false,
            Some(Sharing::Coordinator(_) | Sharing::Additions(..)) => {
                let creates = |step: &Step| {
                    matches!(
                        step,
                        Step::Put { .. } | Step::Increment { creates: true, .. }
                    )
                };
                !round.strings.iter().any(creates) && !round.replaces_string()
            }
        }
    }

    /// Releases the lock, so that the next request is for this run alone. Returns `false` if the run
    /// cannot make another request.
    pub(super) async fn stop_sharing(&mut self) -> bool {
        if !self.is_one_of_many {
            self.release().await;
            self.sharing = |_| Sharing::Alone;
        }
        !self.is_one_of_many
    }

    /// Protects the lock from preemption. Returns `false` if the lock was preempted since it was
    /// [`held`](Self::held).
    pub(super) fn begin(&mut self) -> bool {
        self.has_begun = Claim::begin(self.claim.as_slice());
        self.has_begun
    }

    /// Releases the lock. If the run lost the lock before its last write completed, replaces the
    /// `results` with errors.
    pub(super) async fn end(mut self, results: &mut [OpResult], has_changed: bool) {
        self.release().await;
        for result in results.iter_mut().filter(|it| self.was_lost && it.is_ok()) {
            *result = Err(lock_lost(has_changed));
        }
    }

    async fn release(&mut self) {
        let has_begun = std::mem::take(&mut self.has_begun);
        if let Some(claim) = self.claim.take().filter(|_| has_begun) {
            self.was_lost |= !claim.end().await;
        }
    }
}

/// Returns whether one of several `ops` is not for the type that `round` writes. That operation's
/// result then comes from the earlier read of the key, and another holder could write between the
/// read and the round.
fn mixes_types(round: &Round, ops: &[Op]) -> bool {
    let is_for_other_type = |op: &Op| match op {
        Op::String(Step::Increment { .. }) => false,
        Op::String(_) => round.strings.is_empty() || !round.records.is_empty(),
        Op::Collection(_) => !round.strings.is_empty(),
        _ => false,
    };
    ops.len() > 1 && ops.iter().any(is_for_other_type)
}
