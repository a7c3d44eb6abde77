//! A learner's copy of the data: one full state transfer, and then the replicas' event logs.
//!
//! The learner counts in no quorum and shows its copy to nobody. The node decides when each chunk
//! is requested, because one rate limit covers all its partitions.
//!
//! The logs are followed without a limit, so that the learner can catch up with the clients. A
//! restart begins the transfer again. At the switch, the learner discards a copy with a fenced
//! writer's event that the replicas lack, because they may have purged a tombstone above it.

use crate::api::{NodeId, Policy};
use crate::protocol::partition::context::Context;

/// The progress of a learner.
#[derive(Debug, Default)]
pub(crate) struct Copying {
    /// Whether the first chunk of the first full state transfer is still to be requested.
    starts_with_transfer: bool,
    /// The replica that sent the latest chunk. Chunks of one replica leave the fewest gaps.
    source: Option<NodeId>,
    /// Whether a serving replica has sent all that the copy lacked, at some time since the
    /// transfer.
    is_complete: bool,
    /// The size of the chunks that the node has not counted against its rate limit yet.
    received_bytes: Option<usize>,
}

impl Copying {
    /// Starts with a transfer, unless an earlier one has finished.
    pub(super) fn new<P: Policy>(cx: &Context<P>) -> Self {
        Self {
            starts_with_transfer: cx.local.knowledge().base().is_empty(),
            ..Self::default()
        }
    }

    pub(crate) const fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// Fetches the writes since the transfer, and trims the event log.
    pub(crate) fn tick<P: Policy>(&self, cx: &mut Context<P>) {
        if !self.needs_chunks(cx)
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
        let mut sources: Vec<NodeId> = cx.peers().reachable().collect();
        if sources.is_empty() || !self.needs_chunks(cx) || cx.fetcher.is_transferring() {
            return false;
        }
        let last = sources.iter().position(|node| Some(*node) == self.source);
        let first = last.unwrap_or_else(|| (cx.random_number() % sources.len() as u64) as usize);
        sources.rotate_left(first);
        self.starts_with_transfer = false;
        cx.transfer_from(&sources);
        true
    }

    /// Records the requested chunk, which counts as `bytes` bytes. The transfer pauses until the
    /// rate limit allows the next one.
    pub(crate) fn note_chunk<P: Policy>(
        &mut self,
        cx: &mut Context<P>,
        source: NodeId,
        bytes: usize,
    ) {
        cx.fetcher.pause_transfer();
        self.source = Some(source);
        *self.received_bytes.get_or_insert(0) += bytes;
    }

    pub(crate) const fn take_received_bytes(&mut self) -> Option<usize> {
        self.received_bytes.take()
    }

    /// Records that a serving replica has sent all that the copy lacked.
    pub(crate) fn note_complete<P: Policy>(&mut self, cx: &mut Context<P>) {
        self.starts_with_transfer = false;
        cx.fetcher.end_transfer();
        self.is_complete = true;
    }

    /// Starts another transfer, because the replicas' logs no longer reach back to the copy.
    pub(crate) fn note_truncated<P: Policy>(&mut self, cx: &mut Context<P>) {
        cx.fetcher.start_transfer();
        self.is_complete = false;
    }

    const fn needs_chunks<P: Policy>(&self, cx: &Context<P>) -> bool {
        self.starts_with_transfer || cx.fetcher.has_transfer()
    }
}
