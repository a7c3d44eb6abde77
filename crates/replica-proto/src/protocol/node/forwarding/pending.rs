//! One forwarded request, and when it moves on to another replica.

use std::collections::BTreeMap;

use super::Next;
use super::replicas::{Replicas, Stay};
use crate::api::{Config, Level, NodeId, PartitionId, Policy, Request, RequestError, RequestId};
use crate::protocol::resending::{Delivery, Resending};
use crate::protocol::{NodeMessage, Now};

pub(super) struct Pending<P: Policy> {
    pub(super) request: RequestId,
    pub(super) partition: PartitionId,
    pub(super) forwarded: Request<P::Write>,
    pub(super) owners: Vec<NodeId>,
    /// Which of the owners was asked last.
    pub(super) asked: usize,
    pub(super) stay: Stay,
    /// The epoch of that replica. It executes the write only in this epoch.
    pub(super) epoch: Option<u64>,
    /// How many owners have refused one after the other, without a silent one between them.
    pub(super) refusals: usize,
    /// Whether the write may have been executed by another replica, or in an earlier epoch.
    pub(super) is_doubtful: bool,
    /// Whether the partition may have other replicas than those that were asked.
    pub(super) has_moved: bool,
    /// Whether the connection to the asked owner has changed, which may have lost a message.
    pub(super) is_cut: bool,
    pub(super) deadline_ms: u64,
    pub(super) resending: Resending,
}

impl<P: Policy> Pending<P> {
    /// Marks a write as a retry, which any replica may handle. Returns `false` unless the write has
    /// an idempotency key or is idempotent, as a sloppy write is.
    pub(super) const fn become_retry(&mut self) -> bool {
        match &mut self.forwarded.operation {
            Some(operation) => {
                operation.is_retry = true;
                true
            }
            None => matches!(self.forwarded.level, Level::Sloppy),
        }
    }

    /// Returns the error for the client. One replica's refusal does not rule out that an earlier
    /// attempt was executed.
    pub(super) fn as_far_as_known(&self, error: RequestError) -> RequestError {
        if self.is_doubtful && !error.may_take_effect() {
            RequestError::OutcomeUnknown {
                denied: 0,
                owners: self.owners.len(),
            }
        } else {
            error
        }
    }

    pub(super) fn due_ms(&self) -> u64 {
        self.deadline_ms.min(self.resending.due_ms)
    }

    /// Returns whether a retransmission is due. It is not while the replica takes this long for
    /// other requests too.
    pub(super) fn take_due(&mut self, replicas: &Replicas, now_ms: u64) -> bool {
        if now_ms >= self.resending.due_ms {
            let window = self.stay.charge.window;
            let usual_ms = replicas.latest_delay_ms(window.node, window.size);
            self.resending.postpone(self.stay.since_ms + 2 * usual_ms);
        }
        self.resending.take_due(now_ms)
    }

    /// Returns the position of the next owner, one that makes progress if there is one.
    fn next(&self, replicas: &Replicas, config: &Config, now_ms: u64) -> usize {
        let count = self.owners.len();
        let others = (1..count).map(|step| self.owners[(self.asked + step) % count]);
        let position = replicas.choose(others, self.stay.charge.window.size, config, now_ms);
        (self.asked + 1 + position.unwrap_or(0)) % count
    }

    /// Returns whether another copy of the request would only add to a queue.
    pub(super) fn is_copy_useless(
        &self,
        delivery: Delivery,
        replicas: &Replicas,
        config: &Config,
        now_ms: u64,
    ) -> bool {
        let replica = self.owners[self.asked];
        let next = self.owners[self.next(replicas, config, now_ms)];
        if self.is_cut || delivery == Delivery::Lagging || replicas.is_avoided(replica) {
            false
        } else if self.forwarded.command.is_write() {
            // Only a sloppy write can complete elsewhere without a reply from this replica.
            let may_leave = self.forwarded.level == Level::Sloppy
                && replicas.outruns(next, &self.stay, config, now_ms);
            !may_leave && (delivery == Delivery::InFlight || replicas.is_congested(replica, now_ms))
        } else {
            replicas.is_congested(next, now_ms)
        }
    }

    /// Returns whether a request that a busy replica has refused stands a chance at the next one.
    pub(super) fn has_alternative(
        &self,
        replicas: &Replicas,
        config: &Config,
        now_ms: u64,
    ) -> bool {
        let next = self.owners[self.next(replicas, config, now_ms)];
        now_ms + config.resend_ms < self.deadline_ms
            && !replicas.is_avoided(next)
            && !replicas.is_congested(next, now_ms)
    }

    /// Turns to the [next](Self::next) owner.
    pub(super) fn ask_next(
        &mut self,
        epochs: &BTreeMap<NodeId, u64>,
        replicas: &mut Replicas,
        config: &Config,
        now: Now,
    ) {
        let now_ms = now.elapsed_ms;
        replicas.end(self.stay, false, config, now_ms);
        self.asked = self.next(replicas, config, now_ms);
        let replica = self.owners[self.asked];
        self.epoch = epochs.get(&replica).copied();
        self.stay.charge.window.node = replica;
        self.stay.since_ms = now_ms;
        self.resending.sent_ms = now_ms;
        replicas.begin(&mut self.stay);
    }

    /// Builds the message to the current replica, with the remaining time as its timeout.
    pub(super) fn send(&self, number: u64, boot_id: u64, now: Now) -> Next<P> {
        let mut request = self.forwarded.clone();
        let left_ms = self.deadline_ms.saturating_sub(now.elapsed_ms);
        request.timeout_ms = Some(left_ms);
        Next::Send {
            to: self.owners[self.asked],
            message: NodeMessage::Forward {
                number,
                asker: boot_id,
                life: self.epoch,
                request,
            },
        }
    }
}
