//! A learner's copy of the data: one full state transfer, and then the replicas' event logs.
//!
//! The learner counts in no quorum and shows its copy to nobody. The node decides when each chunk
//! is requested, because one rate limit covers all its partitions.

use bytes::Bytes;
use crdt::store::Cut;

use crate::api::{NodeId, Policy};
use crate::protocol::message::Message;
use crate::protocol::partition::backoff::Backoff;
use crate::protocol::partition::context::Context;

/// The progress of a learner.
#[derive(Debug, Default)]
pub(crate) struct Copying {
    /// Where the next chunk starts. `None` if no transfer is running.
    transfer: Option<Cut<Bytes>>,
    /// The replica that sent the latest chunk. Chunks of one replica leave the fewest gaps.
    source: Option<NodeId>,
    requests: Backoff,
    /// Whether a serving replica has sent all that the copy lacked, at some time since the
    /// transfer.
    is_complete: bool,
    /// The size of the chunks that the node has not counted against its rate limit yet.
    received_bytes: Option<usize>,
}

impl Copying {
    /// Starts with a transfer, unless an earlier one has finished.
    pub(super) fn new<P: Policy>(cx: &Context<P>) -> Self {
        let is_empty = cx.local.knowledge().base().is_empty();
        Self {
            transfer: is_empty.then_some(Cut::BelowAll),
            ..Self::default()
        }
    }

    pub(crate) const fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// Fetches the writes since the transfer, and trims the event log.
    pub(crate) fn tick<P: Policy>(&self, cx: &mut Context<P>) {
        if self.transfer.is_none()
            && let Some(peer) = cx.members.peers.next_round_robin()
        {
            cx.request_entries_unless_pending(peer);
        }
        let known_to_all = cx.peers().known_to_all(cx.local.knowledge().base());
        cx.local.trim_log(&known_to_all);
        cx.local.limit_log(cx.config.max_log_events);
    }

    /// Requests the next chunk if one is missing and none is in flight. Returns whether it did.
    pub(crate) fn request_chunk<P: Policy>(&mut self, cx: &mut Context<P>) -> bool {
        let now_ms = cx.now.elapsed_ms;
        let timeout_ms = 2 * cx.config.sync_interval_ms;
        let Some(from) = self.transfer.clone() else {
            return false;
        };
        let reachable: Vec<NodeId> = cx.peers().reachable().collect();
        if reachable.is_empty() || self.requests.is_pending(now_ms, timeout_ms) {
            return false;
        }
        let last = self.source.take().filter(|node| reachable.contains(node));
        let any = || reachable[(cx.random_number() % reachable.len() as u64) as usize];
        let source = last.unwrap_or_else(any);
        self.requests.note_request(now_ms);
        cx.send(source, Message::TransferRequest { from });
        true
    }

    /// Records a chunk of about `bytes` bytes. A duplicate has no effect. Returns whether the
    /// transfer has just ended.
    pub(crate) fn note_chunk(
        &mut self,
        source: NodeId,
        (from, next): (&Cut<Bytes>, Option<Cut<Bytes>>),
        bytes: usize,
    ) -> bool {
        let is_requested = self.transfer.as_ref() == Some(from);
        if is_requested {
            self.transfer = next;
            self.source = Some(source);
            self.requests = Backoff::default();
            *self.received_bytes.get_or_insert(0) += bytes;
        }
        is_requested && self.transfer.is_none()
    }

    pub(crate) const fn take_received_bytes(&mut self) -> Option<usize> {
        self.received_bytes.take()
    }

    /// Records that a serving replica has sent all that the copy lacked.
    pub(crate) fn note_complete(&mut self) {
        self.transfer = None;
        self.is_complete = true;
    }

    /// Starts another transfer, because the replicas' logs no longer reach back to the copy.
    pub(crate) fn note_truncated(&mut self) {
        self.transfer.get_or_insert(Cut::BelowAll);
        self.is_complete = false;
    }
}
