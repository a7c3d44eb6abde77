//! One forwarded request, and when it moves on to another replica.

use std::collections::BTreeMap;

use super::Next;
use super::avoided::Avoided;
use crate::api::{Level, NodeId, PartitionId, Policy, Request, RequestError, RequestId};
use crate::protocol::node::flow::{Charge, Flow, Peers, Size};
use crate::protocol::resending::{Delivery, Resending};
use crate::protocol::{NodeMessage, Now};

pub(super) struct Pending<P: Policy> {
    pub(super) request: RequestId,
    pub(super) partition: PartitionId,
    pub(super) forwarded: Request<P::Write>,
    pub(super) owners: Vec<NodeId>,
    /// Which of the owners was asked last.
    pub(super) asked: usize,
    /// The room that the request has taken there.
    pub(super) charge: Charge,
    /// The epoch of that replica. It executes the write only in this epoch.
    pub(super) epoch: Option<u64>,
    /// How many owners have refused one after the other, without a silent one between them.
    pub(super) refusals: usize,
    /// Whether the write may have been executed by another replica, or in an earlier epoch.
    pub(super) is_doubtful: bool,
    /// Whether the partition may have other replicas than those that were asked.
    pub(super) has_moved: bool,
    /// Whether the message may be lost, because it was dropped or its connection has changed.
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
    pub(super) fn take_due(&mut self, flow: &mut Flow, now_ms: u64) -> bool {
        if now_ms >= self.resending.due_ms {
            self.resending
                .postpone(self.charge.since_ms + 2 * flow.usual_ms(self.charge));
        }
        self.resending.take_due(now_ms)
    }

    /// Returns the position of the next owner, one that makes progress if there is one.
    fn next(&self, avoided: &Avoided, flow: &Flow, now_ms: u64) -> usize {
        let count = self.owners.len();
        let others: Peers = (1..count)
            .map(|step| self.owners[(self.asked + step) % count])
            .collect();
        (self.asked + 1 + avoided.choose(&others, self.charge.size, flow, now_ms)) % count
    }

    /// Returns whether another copy of the request would only add to a queue.
    pub(super) fn is_copy_useless(
        &self,
        delivery: Delivery,
        avoided: &Avoided,
        flow: &Flow,
        now_ms: u64,
    ) -> bool {
        let replica = self.owners[self.asked];
        if self.is_cut || delivery == Delivery::Lagging || avoided.contains(replica) {
            false
        } else if self.forwarded.command.is_write() {
            delivery == Delivery::InFlight || flow.links.is_busy(replica, now_ms)
        } else {
            let next = self.owners[self.next(avoided, flow, now_ms)];
            flow.links.is_busy(next, now_ms)
        }
    }

    /// Returns whether a request that a busy replica has refused stands a chance at the next one.
    pub(super) fn has_alternative(&self, avoided: &Avoided, flow: &Flow, now_ms: u64) -> bool {
        let next = self.owners[self.next(avoided, flow, now_ms)];
        now_ms + flow.links.rule.resend_ms < self.deadline_ms
            && !avoided.contains(next)
            && !flow.links.is_busy(next, now_ms)
    }

    /// Frees the request's room at its replica.
    pub(super) fn end_stay(&self, is_success: bool, flow: &mut Flow, now_ms: u64) {
        flow.end_stay(self.charge, is_success, now_ms);
    }

    /// Turns to the [next](Self::next) owner.
    pub(super) fn ask_next(
        &mut self,
        epochs: &BTreeMap<NodeId, u64>,
        avoided: &Avoided,
        flow: &mut Flow,
        now_ms: u64,
    ) {
        self.end_stay(false, flow, now_ms);
        self.asked = self.next(avoided, flow, now_ms);
        self.charge.node = self.owners[self.asked];
        self.epoch = epochs.get(&self.charge.node).copied();
        self.resending.sent_ms = now_ms;
        flow.windows.take(&mut self.charge, now_ms);
    }

    /// Returns whether a large value waits for the replica's epoch. It would otherwise cross the link twice.
    pub(super) fn asks_for_epoch(&self) -> bool {
        self.epoch.is_none() && self.charge.size == Size::Large && self.forwarded.command.is_write()
    }

    /// Builds the message to the current replica, with the remaining time as its timeout.
    pub(super) fn send(&self, number: u64, boot_id: u64, now: Now) -> Next<P> {
        let to = self.owners[self.asked];
        if self.asks_for_epoch() {
            let asker = boot_id;
            let message = NodeMessage::AskLife { number, asker };
            return Next::Send { to, message };
        }
        let mut request = self.forwarded.clone();
        let left_ms = self.deadline_ms.saturating_sub(now.elapsed_ms);
        request.timeout_ms = Some(left_ms);
        Next::Send {
            to,
            message: NodeMessage::Forward {
                number,
                asker: boot_id,
                life: self.epoch,
                request,
            },
        }
    }
}
