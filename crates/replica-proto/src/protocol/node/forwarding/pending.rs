//! One forwarded request, and when it moves on to another replica.

use super::Next;
use super::avoided::Avoided;
use crate::api::{Level, NodeId, PartitionId, Policy, Request, RequestError, RequestId};
use crate::protocol::node::flow::{Charge, Flow, Peers, Size};
use crate::protocol::resending::{Delivery, Resending, Unacknowledged};
use crate::protocol::{NodeMessage, Now};
use litemap::LiteMap;

pub(super) struct Pending<P: Policy> {
    pub(super) request: RequestId,
    pub(super) partition: PartitionId,
    pub(super) forwarded: Request<P::Write>,
    pub(super) owners: Vec<NodeId>,
    /// Which of the owners was asked last.
    pub(super) asked: usize,
    /// The room that the request has taken at its current replica.
    pub(super) charge: Charge,
    /// The epoch of that replica. It executes the write only in this epoch.
    pub(super) epoch: Option<u64>,
    /// How many owners have refused one after the other, without a silent one between them.
    pub(super) refusals: usize,
    /// Whether the write may have been executed by another replica, or in an earlier epoch.
    pub(super) is_doubtful: bool,
    /// Whether the partition may have other replicas than those that were asked.
    pub(super) has_moved: bool,
    /// Whether the connection to the current replica has changed, which may have lost a message.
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

    /// Returns whether a retransmission is due. None is due while the replica's other replies take
    /// as long as this request has waited.
    pub(super) fn take_due(&mut self, flow: &mut Flow, now_ms: u64) -> bool {
        if now_ms >= self.resending.due_ms {
            self.resending
                .postpone(self.charge.since_ms + 2 * flow.usual_ms(self.charge));
        }
        self.resending.take_due(now_ms)
    }

    /// Returns the position of the next replica, preferably one that makes progress.
    fn next(&self, avoided: &Avoided, flow: &Flow, now_ms: u64) -> usize {
        let count = self.owners.len();
        let others: Peers = (1..count)
            .map(|step| self.owners[(self.asked + step) % count])
            .collect();
        (self.asked + 1 + avoided.choose(&others, self.charge.size, flow, now_ms)) % count
    }

    /// Returns whether the request should be sent again. A read, or a write that is safe to retry, then
    /// turns to the next replica.
    pub(super) fn prepare_copy(
        &mut self,
        unacknowledged: &Unacknowledged,
        (epochs, avoided): (&LiteMap<NodeId, u64>, &Avoided),
        flow: &mut Flow,
        now_ms: u64,
    ) -> bool {
        let replica = self.owners[self.asked];
        let sent_ms = self.resending.sent_ms;
        let delivery = unacknowledged.delivery(replica, sent_ms);
        let is_unsent =
            self.asks_for_epoch() || flow.links.has_dropped(replica, self.charge.size, sent_ms);
        let is_write = self.forwarded.command.is_write();
        if !is_unsent && self.is_copy_useless(delivery, avoided, flow, now_ms) {
            return false;
        } else if !is_write || self.become_retry() {
            self.is_doubtful |= is_write && !self.asks_for_epoch();
            self.refusals = 0;
            self.ask_next(epochs, avoided, flow, now_ms);
        } else if !is_unsent && delivery != Delivery::Unknown {
            return false;
        }
        self.is_cut = false;
        self.resending.sent_ms = now_ms;
        true
    }

    /// Returns whether another copy of the request would only add to a queue.
    fn is_copy_useless(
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
        epochs: &LiteMap<NodeId, u64>,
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
    fn asks_for_epoch(&self) -> bool {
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
