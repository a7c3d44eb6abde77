//! Forwarding requests to a replica. [`serving`](super::serving) is the replica's side.

mod avoided;
mod pending;

use litemap::LiteMap;
use std::collections::{BTreeMap, BTreeSet};

use super::flow::{Charge, Flow, HEADER_BYTES, Size};
use super::{Answer, MessageOf};
use crate::api::panics::caught;
use crate::api::{Config, NodeId, Outcome, PartitionId, Policy, Request, RequestError, RequestId};
use crate::layout::Layout;
use crate::protocol::Now;
use crate::protocol::resending::{Resending, Unacknowledged};
use avoided::Avoided;
use pending::Pending;

/// The weight of the latest reply in the average size of a reply is one part in this many.
const REPLY_SAMPLES: usize = 4;

/// The requests that this node has forwarded.
pub(super) struct Forwards<P: Policy> {
    pending: BTreeMap<u64, Pending<P>>,
    /// No timer fires before this time. It may be earlier than the first timer.
    due_ms: Option<u64>,
    next: u64,
    /// A random number that identifies this start of the node.
    boot_id: u64,
    /// The forwarding epoch that each replica has reported.
    epochs: LiteMap<NodeId, u64>,
    pub(super) avoided: Avoided,
    /// The client requests that only one replica may execute, until their replies.
    pub(super) pins: BTreeMap<RequestId, NodeId>,
    /// The nodes that are shutting down and have not been sent a farewell yet.
    farewells: BTreeSet<NodeId>,
    /// The moving average of the bytes in a reply to a read.
    reply_bytes: usize,
    /// How often a request was sent again.
    sent_again: u64,
}

/// What comes next for a forwarded request.
pub(super) enum Next<P: Policy> {
    Send {
        to: NodeId,
        message: MessageOf<P>,
    },
    Reply {
        request: RequestId,
        result: Answer<P>,
    },
    /// No replica has executed the request, and the partition has moved.
    StartAgain {
        request: RequestId,
        forwarded: Request<P::Write>,
    },
}

impl<P: Policy> Forwards<P> {
    /// Request numbers start at random, so that a reply from before a restart matches no new
    /// request. They start in the lower half of the range, so they do not wrap.
    pub(super) fn new(random: u64) -> Self {
        Self {
            pending: BTreeMap::new(),
            due_ms: None,
            next: random >> 1,
            boot_id: random.rotate_left(32) ^ 0x5851_f42d_4c95_7f2d,
            epochs: LiteMap::new(),
            avoided: Avoided::default(),
            pins: BTreeMap::new(),
            farewells: BTreeSet::new(),
            reply_bytes: 0,
            sent_again: 0,
        }
    }

    /// Returns the random number that identifies this start of the node.
    pub(super) const fn boot_id(&self) -> u64 {
        self.boot_id
    }

    pub(super) fn set_reachable(&mut self, node: NodeId, reachable: bool) {
        for pending in self.pending.values_mut() {
            pending.is_cut |= pending.owners[pending.asked] == node;
        }
        if reachable {
            self.avoided.unreachable.remove(&node);
        } else {
            self.avoided.unreachable.insert(node);
            self.avoided.leaving.remove(&node);
            self.forget_epoch(node);
        }
    }

    pub(super) fn forget_replicas(&mut self) {
        self.avoided = Avoided::default();
    }

    pub(super) const fn unreachable(&self) -> &BTreeSet<NodeId> {
        &self.avoided.unreachable
    }

    /// Returns whether a forwarded request for `key` has no reply yet.
    pub(super) fn has_key(&self, key: &[u8]) -> bool {
        let mut pending = self.pending.values();
        pending.any(|pending| pending.forwarded.command.key() == key)
    }

    /// Lets each request go on to the replicas in `layout` after the node that has it now.
    pub(super) fn follow(&mut self, own: NodeId, layout: &Layout) {
        for pending in self.pending.values_mut() {
            let mut owners = layout.owners(pending.partition);
            if owners != pending.owners && !self.pins.contains_key(&pending.request) {
                let asked = pending.owners[pending.asked];
                owners.retain(|owner| *owner != own && *owner != asked);
                owners.insert(0, asked);
                pending.owners = owners;
                pending.asked = 0;
                pending.refusals = 0;
                pending.has_moved = true;
            }
        }
    }

    pub(super) fn set_suspected(&mut self, node: NodeId, suspected: bool, flow: &mut Flow) {
        if suspected {
            self.avoided.suspected.insert(node);
            self.forget_epoch(node);
        } else if self.avoided.suspected.remove(&node) {
            flow.forget_delays(node);
        }
    }

    /// Forgets the epoch of a replica that may restart.
    ///
    /// A write without an epoch is never executed, so this node can safely resend it. A write with
    /// an expired epoch may have been executed in it, and so fails unless it is safe to retry.
    fn forget_epoch(&mut self, node: NodeId) {
        self.epochs.remove(&node);
    }

    /// Avoids a replica that is shutting down. It gets a farewell once it has replied to all
    /// requests.
    pub(super) fn note_leaving(&mut self, node: NodeId) {
        self.avoided.leaving.insert(node);
        self.forget_epoch(node);
        self.farewells.insert(node);
    }

    /// Takes the nodes that are shutting down and owe this node no reply.
    pub(super) fn take_farewells(&mut self) -> BTreeSet<NodeId> {
        if self.farewells.is_empty() {
            return BTreeSet::new();
        }
        let asked = self.pending.values().map(|p| p.owners[p.asked]);
        let awaited: BTreeSet<NodeId> = asked.collect();
        let free = &self.farewells - &awaited;
        self.farewells = &self.farewells & &awaited;
        free
    }

    /// Returns a time before which no timer fires.
    pub(super) const fn next_due(&self) -> Option<u64> {
        self.due_ms
    }

    /// Returns the client request that was forwarded with this number.
    pub(super) fn request_of(&self, number: u64) -> Option<RequestId> {
        self.pending.get(&number).map(|pending| pending.request)
    }

    /// Forwards a request to the [chosen](Avoided::choose) replica.
    pub(super) fn start(
        &mut self,
        (request, forwarded): (RequestId, Request<P::Write>),
        partition: PartitionId,
        owners: Vec<NodeId>,
        config: &Config,
        flow: &mut Flow,
        now: Now,
    ) -> Option<Next<P>> {
        let limit = config.max_pending;
        if self.pending.len() >= limit {
            let result = Err(RequestError::Overloaded {
                pending: self.pending.len(),
                limit,
            });
            return Some(Next::Reply { request, result });
        }
        // The replica reports a write whose size cannot be measured.
        let size = || forwarded.command.written().map_or(0, P::size);
        let bytes = caught::<P, _>(size).unwrap_or(0);
        let charged_bytes = HEADER_BYTES + forwarded.command.key().len() + bytes;
        let limit_ms = config.request_timeout_ms;
        let timeout_ms = forwarded.timeout_ms.map_or(limit_ms, |ms| ms.min(limit_ms));
        let asked = self
            .avoided
            .choose(&owners, Size::of(charged_bytes), flow, now.elapsed_ms);
        let number = self.next;
        self.next = self.next.wrapping_add(1);
        let epoch = self.epochs.get(&owners[asked]).copied();
        let resending = Resending::new(now.elapsed_ms, timeout_ms, config.resend_ms);
        let mut charge = Charge::new(owners[asked], forwarded.level, charged_bytes);
        if !forwarded.command.is_write() {
            // Reads that are sent faster than their replies can return only time out at the replica.
            charge.bytes += self.reply_bytes;
        }
        flow.windows.take(&mut charge, now.elapsed_ms);
        let pending = Pending {
            charge,
            request,
            epoch,
            partition,
            forwarded,
            owners,
            asked,
            refusals: 0,
            is_doubtful: false,
            has_moved: false,
            is_cut: false,
            deadline_ms: now.elapsed_ms + timeout_ms,
            resending: resending.with_size(bytes),
        };
        let next = pending.send(number, self.boot_id, now);
        let due_ms = pending.due_ms();
        self.due_ms = Some(self.due_ms.map_or(due_ms, |held| held.min(due_ms)));
        self.pending.insert(number, pending);
        Some(next)
    }

    /// Passes a reply on to the client. After a refusal that changed nothing, tries the next
    /// replica instead, if one remains.
    pub(super) fn note_answer(
        &mut self,
        from: NodeId,
        number: u64,
        result: Answer<P>,
        flow: &mut Flow,
        now: Now,
    ) -> Option<Next<P>> {
        if let Ok(Outcome::Read { cell, .. }) = &result {
            let bytes = caught::<P, _>(|| P::weight(cell)).unwrap_or(0);
            self.reply_bytes = ((REPLY_SAMPLES - 1) * self.reply_bytes + bytes) / REPLY_SAMPLES;
        }
        let pending = self.pending.get_mut(&number)?;
        let mut is_refusal = result.as_ref().is_err_and(RequestError::is_of_one_owner);
        if let Err(RequestError::Deadline {
            may_take_effect: false,
            ..
        }) = result
        {
            flow.links.note_busy(from, now.elapsed_ms);
            is_refusal = pending.owners[pending.asked] != from
                || (!pending.forwarded.command.is_write()
                    && pending.has_alternative(&self.avoided, flow, now.elapsed_ms));
        }
        if let Err(RequestError::Recovering { .. }) = result {
            // Each further value would take room on the link over which the replica catches up.
            flow.links.note_slowness(from, u64::MAX, now.elapsed_ms);
        }
        if is_refusal && pending.owners.get(pending.asked) != Some(&from) {
            // The request has already moved on to another replica.
            return None;
        }
        pending.has_moved |= matches!(result, Err(RequestError::Moving { .. }));
        if is_refusal && pending.refusals + 1 < pending.owners.len() {
            pending.refusals += 1;
            pending.ask_next(&self.epochs, &self.avoided, flow, now.elapsed_ms);
            return Some(pending.send(number, self.boot_id, now));
        }
        let mut pending = self.pending.remove(&number)?;
        pending.end_stay(result.is_ok(), flow, now.elapsed_ms);
        if is_refusal && pending.has_moved && !pending.is_doubtful {
            let left_ms = pending.deadline_ms.saturating_sub(now.elapsed_ms);
            pending.forwarded.timeout_ms = Some(left_ms);
            return Some(Next::StartAgain {
                request: pending.request,
                forwarded: pending.forwarded,
            });
        }
        let result = result.map_err(|error| pending.as_far_as_known(error));
        Some(Next::Reply {
            request: pending.request,
            result,
        })
    }

    /// Handles a replica's rejection of a write that lacked its current `epoch`.
    ///
    /// The write is resent if it had no epoch or is safe to retry. Otherwise its outcome is
    /// unknown.
    pub(super) fn note_epoch(
        &mut self,
        from: NodeId,
        number: u64,
        epoch: u64,
        flow: &mut Flow,
        now: Now,
    ) -> Option<Next<P>> {
        // Without a pending request, the message may predate a restart of this node.
        let pending = self.pending.get_mut(&number)?;
        self.epochs.insert(from, epoch);
        if pending.owners.get(pending.asked) != Some(&from) || pending.epoch == Some(epoch) {
            return None;
        }
        let is_new = pending.epoch.is_none();
        if is_new || pending.become_retry() {
            pending.is_doubtful |= !is_new;
            pending.epoch = Some(epoch);
            pending.resending.sent_ms = now.elapsed_ms;
            return Some(pending.send(number, self.boot_id, now));
        }
        let pending = self.pending.remove(&number)?;
        pending.end_stay(false, flow, now.elapsed_ms);
        let request = pending.request;
        let result = Err(RequestError::Unreachable {
            partition: pending.partition,
            may_take_effect: true,
        });
        Some(Next::Reply { request, result })
    }

    /// Fails the requests that are past their deadline, and retransmits the others if that is due
    /// and useful. A read, or a write that is safe to retry, goes to the next replica.
    pub(super) fn expire(
        &mut self,
        unacknowledged: &Unacknowledged,
        flow: &mut Flow,
        now: Now,
    ) -> Vec<Next<P>> {
        let mut next = Vec::new();
        let now_ms = now.elapsed_ms;
        if !now.has_reached(self.due_ms) {
            return next;
        }
        let expired = self.pending.iter();
        let expired = expired.filter(|(_, p)| now_ms >= p.deadline_ms);
        let expired: Vec<u64> = expired.map(|(number, _)| *number).collect();
        for pending in expired.into_iter().filter_map(|n| self.pending.remove(&n)) {
            pending.end_stay(false, flow, now_ms);
            let may_take_effect = pending.forwarded.command.is_write();
            let is_cut_off = |owner: &NodeId| self.avoided.unreachable.contains(owner);
            let result = Err(if pending.owners.iter().all(is_cut_off) {
                RequestError::Unreachable {
                    partition: pending.partition,
                    may_take_effect,
                }
            } else {
                RequestError::Deadline {
                    answered: 0,
                    needed: 1,
                    may_take_effect,
                }
            });
            next.push(Next::Reply {
                request: pending.request,
                result,
            });
        }
        for (number, pending) in &mut self.pending {
            if pending.take_due(flow, now_ms)
                && pending.prepare_copy(unacknowledged, (&self.epochs, &self.avoided), flow, now_ms)
            {
                self.sent_again += 1;
                next.push(pending.send(*number, self.boot_id, now));
            }
        }
        self.due_ms = self.pending.values().map(Pending::due_ms).min();
        next
    }

    /// Lets the reads that went to `from` wait, because a large message is arriving from there.
    pub(super) fn note_receiving(&mut self, from: NodeId, config: &Config, now: Now) {
        for pending in self.pending.values_mut() {
            if pending.owners.get(pending.asked) == Some(&from)
                && !pending.forwarded.command.is_write()
            {
                pending.resending.await_reply(config, now.elapsed_ms);
            }
        }
    }

    /// Returns the number of retransmissions.
    pub(super) const fn sent_again(&self) -> u64 {
        self.sent_again
    }
}

#[cfg(test)]
mod tests;
