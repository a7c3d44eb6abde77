//! Completes a write under the locks of all replicas, without a pending request or acknowledgements.
//!
//! This is the usual case of a quorum write, in which all replicas have seen the same writes. A write
//! that wins at the coordinator then wins everywhere, so every reply is known in advance. The write
//! runs at level `One`, and the other replicas join it before any lock is released. Any other write
//! becomes a request at its own level.

use smallvec::SmallVec;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use super::engine::{Engine, Work};
use super::shard::{Guard, Shard, ShardState};
use super::waiting::Answer;
use replica_proto::api::{Command, Level, Outcome, Policy, Request, RequestError, RequestId};
use replica_proto::protocol::{Output, Partition};

/// The other replicas of a partition, each with its write lock.
pub(super) type Peers<'a, P> = SmallVec<[(&'a Shard<P>, Guard<'a, P>); 4]>;

impl<P: Policy> Engine<P> {
    /// Locks the peers of `own`, and returns whether `request` may take the shortcut. It never waits
    /// for a lock. Either way, the caller must [release](Self::release) the `peers`.
    pub(super) fn lock_equal_peers<'a>(
        &'a self,
        own: &Partition<P>,
        request: &Request<P::Write>,
        peers: &mut Peers<'a, P>,
    ) -> bool {
        // Atomic operations and expiry let a replica object to a write, whatever it has seen.
        let is_plain = P::IS_TRUSTED
            && P::BY_TIME
            && !P::OFFERS_ATOMIC
            && !P::EXPIRES
            && matches!(request.command, Command::Write { context: None, .. })
            && request.operation.is_none();
        let replicas = own.replicas_for_read(request.command.key(), request.level);
        if !is_plain
            || request.level == Level::One
            || replicas.is_none()
            || !self.delivers_at_once()
        {
            return false;
        }
        own.peer_ids().iter().all(|peer| {
            let shard = self.shard(*peer, own.config().partition);
            let Some((shard, state)) = shard.and_then(|it| Some((it, it.enter_if_free()?))) else {
                return false;
            };
            let is_equal = (state.partition.as_ref())
                .is_some_and(|it| it.would_reply_to(own) && has_same_writes(it, own));
            peers.push((shard, state));
            is_equal
        })
    }

    /// Makes the write at `shard` and at its equal `peers`. The messages and replies of other requests
    /// go to `work`.
    pub(super) fn write_to_all(
        &self,
        shard: &Shard<P>,
        state: &mut ShardState<P>,
        peers: &mut Peers<'_, P>,
        id: RequestId,
        mut request: Request<P::Write>,
        work: &mut Work<P::Cell>,
    ) -> Answer<P::Cell> {
        let own = state
            .partition
            .as_mut()
            .expect("the caller has compared it");
        let outputs = &mut state.outputs;
        let now = self.now();
        let level = std::mem::replace(&mut request.level, Level::One);
        let written = catch_unwind(AssertUnwindSafe(|| own.handle_request(id, request, now)));
        if let Err(panic) = written {
            // A lock that is held while a panic unwinds makes its node fail.
            peers.clear();
            resume_unwind(panic);
        }

        let mut answer = None;
        own.take_outputs(outputs);
        for output in outputs.drain(..) {
            let peer = match &output {
                Output::Send { to, .. } => peers.iter_mut().find(|(it, _)| it.node == *to),
                _ => None,
            };
            match (output, peer.and_then(|(_, it)| it.partition.as_mut())) {
                (Output::Send { envelope, .. }, Some(peer)) => {
                    peer.handle_message_in(own.epoch(), shard.node, envelope, now);
                }
                (Output::Reply { request, result }, _) if request == id => answer = Some(result),
                (other, _) => self.queue_outputs(shard, own.epoch(), [other], work),
            }
        }

        let mut answer = answer.expect("a write at level `One` is answered at once");
        let partitions = peers.iter().filter_map(|(_, it)| it.partition.as_ref());
        let stored = 1 + partitions.filter(|it| has_same_writes(it, own)).count();
        if let Ok(Outcome::Written {
            acknowledged, met, ..
        }) = &mut answer
        {
            let needed = match level {
                Level::All => peers.len() + 1,
                _ => own.config().write_quorum as usize,
            };
            // A request would wait in vain for the other peers, and end with the same error.
            if stored < needed {
                return Err(RequestError::Deadline {
                    answered: stored,
                    needed,
                    may_take_effect: true,
                });
            }
            *acknowledged = needed;
            met.level = level;
        }
        answer
    }
}

/// Replicas that have seen the same writes have the same value of every key (I5).
pub(super) fn has_same_writes<P: Policy>(one: &Partition<P>, other: &Partition<P>) -> bool {
    one.replica().knowledge() == other.replica().knowledge()
}
