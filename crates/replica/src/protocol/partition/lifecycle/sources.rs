//! The replicas that a node catches up with, and the requests for their data.

use bytes::Bytes;
use crdt::ReplicaId;
use crdt::store::{Cut, Knowledge};
use std::collections::BTreeMap;
use std::sync::Arc;

use crate::api::{NodeId, Policy};
use crate::protocol::message::{Extent, Message};
use crate::protocol::partition::backoff::Backoff;
use crate::protocol::partition::context::Context;

/// What each source has reported, and the progress of the full state transfer.
#[derive(Debug, Default)]
pub(crate) struct Sources {
    /// The incarnation of each source, and its causal context in its first reply.
    pub(super) targets: BTreeMap<NodeId, (ReplicaId, Arc<Knowledge<Bytes>>)>,
    /// Where the next chunk of the full state transfer starts. `None` if no transfer is running.
    transfer: Option<Cut<Bytes>>,
    chunk_requests: Backoff,
    /// The source whose reply has made the transfer necessary, until a request to it times out. Its
    /// causal context applies to all keys only once it has sent every chunk.
    transfer_source: Option<NodeId>,
}

impl Sources {
    pub(crate) const fn is_transferring(&self) -> bool {
        self.transfer.is_some()
    }

    /// Returns the sources whose reported events this node has.
    pub(super) fn covered<P: Policy>(&self, cx: &Context<P>) -> Vec<NodeId> {
        let own = cx.local.knowledge();
        let targets = self.targets.iter();
        let covered = targets.filter(|(_, (_, target))| own.includes(target));
        covered.map(|(node, _)| *node).collect()
    }

    /// Starts with a full state transfer.
    pub(super) fn start_transfer(&mut self) {
        self.transfer = Some(Cut::BelowAll);
    }

    /// Relies on the peers' event logs instead of a full state transfer, unless they fall short.
    pub(super) fn skip_transfer(&mut self) {
        self.transfer = None;
    }

    /// Allows the next chunk to be requested at once, because the last request may have been lost.
    pub(crate) fn reset_backoff(&mut self) {
        self.chunk_requests = Backoff::default();
    }

    /// Records a chunk of the full state transfer, and returns whether it is the requested one.
    #[must_use]
    pub(crate) fn note_chunk(&mut self, from: &Cut<Bytes>, next: Option<Cut<Bytes>>) -> bool {
        let is_requested = self.transfer.as_ref() == Some(from);
        if is_requested {
            self.transfer = next;
            self.reset_backoff();
        }
        is_requested
    }

    /// Sends the request that follows an anti-entropy reply, unless a transfer is running.
    pub(super) fn follow_up<P: Policy>(
        &mut self,
        cx: &mut Context<P>,
        from: NodeId,
        extent: Extent,
        may_transfer: bool,
    ) {
        if self.is_transferring() {
            return;
        }
        let target = self.targets.get(&from).map(|(_, target)| target);
        let unmet = target.filter(|target| !cx.local.knowledge().includes(target));
        let needs_transfer = match (extent, unmet) {
            // The source's log does not reach back to the local data.
            (Extent::Truncated, _) => true,
            // No event is missing, yet the target is not met. The source has closed a writer, and
            // only a transfer conveys that.
            (Extent::Complete, Some(target)) => {
                cx.local.replica().lacking(target.base()).is_empty()
            }
            (Extent::KnowledgeOnly, Some(_)) => return cx.request_entries(from),
            _ => false,
        };
        if needs_transfer && may_transfer {
            self.start_transfer();
            self.transfer_source = Some(from);
            self.reset_backoff();
            self.request_chunk(cx, &[from]);
        }
    }

    /// Requests the next chunk from one of `sources`, or else the entries that are missing.
    pub(super) fn request_data<P: Policy>(&mut self, cx: &mut Context<P>, sources: &[NodeId]) {
        if self.is_transferring() {
            return self.request_chunk(cx, sources);
        }
        for (node, (_, target)) in &self.targets {
            if !cx.local.knowledge().includes(target) {
                cx.request_entries_unless_pending(*node);
            }
        }
    }

    /// Requests the next chunk of the full state transfer, unless one is in flight.
    ///
    /// Prefers a source that knows something that this node lacks. All sources may have the same
    /// entries while only one of them has closed a writer.
    pub(super) fn request_chunk<P: Policy>(&mut self, cx: &mut Context<P>, sources: &[NodeId]) {
        let now_ms = cx.now.elapsed_ms;
        let timeout_ms = 2 * cx.config.sync_interval_ms;
        let Some(cut) = self.transfer.clone() else {
            return;
        };
        if self.chunk_requests.is_pending(now_ms, timeout_ms) || sources.is_empty() {
            return;
        }
        if self.chunk_requests.lacks_reply() {
            self.transfer_source = None;
        }
        self.chunk_requests.note_request(now_ms);
        let knows_more = |peer: &NodeId| {
            let target = self.targets.get(peer);
            target.is_none_or(|(_, target)| !cx.local.knowledge().includes(target))
        };
        let helpful: Vec<NodeId> = sources.iter().copied().filter(knows_more).collect();
        let sources = if helpful.is_empty() {
            sources
        } else {
            &helpful
        };
        let next = cx.members.peers.next_round_robin();
        let mut choices = self.transfer_source.into_iter().chain(next);
        let source = choices.find(|n| sources.contains(n)).unwrap_or(sources[0]);
        cx.send(source, Message::TransferRequest { from: cut });
    }
}
