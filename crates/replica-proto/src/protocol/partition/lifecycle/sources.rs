//! The replicas that a node catches up with, and the requests for their data.
//!
//! A state transfer stays with one source, because only the events that all chunks share count for
//! every key. The other sources send the rest from their logs. One whose log is too short costs
//! another transfer.

use bytes::Bytes;
use crdt::ReplicaId;
use crdt::store::Knowledge;
use litemap::LiteMap;
use std::sync::Arc;

use crate::api::{NodeId, Policy};
use crate::protocol::message::Extent;
use crate::protocol::partition::context::Context;

/// What each source has reported.
#[derive(Debug, Default)]
pub(crate) struct Sources {
    /// The incarnation of each source, and its causal context in its first reply.
    pub(super) targets: LiteMap<NodeId, (ReplicaId, Arc<Knowledge<Bytes>>)>,
    /// Whether the first source is asked for a full state transfer, instead of its event log.
    pub(super) starts_with_transfer: bool,
}

impl Sources {
    /// Returns whether a full state transfer has yet to start or to finish.
    pub(crate) const fn needs_chunks<P: Policy>(&self, cx: &Context<P>) -> bool {
        self.starts_with_transfer || cx.fetcher.has_transfer()
    }

    /// Returns the sources whose reported events this node has.
    pub(super) fn covered<P: Policy>(&self, cx: &Context<P>) -> Vec<NodeId> {
        let own = cx.local.knowledge();
        let targets = self.targets.iter();
        let covered = targets.filter(|(_, (_, target))| own.includes(target));
        covered.map(|(node, _)| *node).collect()
    }

    /// Sends the request that follows an anti-entropy reply, unless a transfer is running.
    pub(super) fn follow_up<P: Policy>(
        &self,
        cx: &mut Context<P>,
        from: NodeId,
        extent: Extent,
        may_transfer: bool,
    ) {
        if self.needs_chunks(cx) {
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
            (Extent::KnowledgeOnly, Some(_)) => {
                cx.fetcher.note_lag();
                return cx.request_many_entries(from);
            }
            _ => false,
        };
        if needs_transfer && may_transfer {
            cx.transfer_from(&[from]);
        }
    }

    /// Requests the next chunk, or else the missing entries of each source that is not being asked.
    pub(crate) fn request_data<P: Policy>(&mut self, cx: &mut Context<P>) {
        if self.needs_chunks(cx) {
            return self.continue_transfer(cx);
        }
        for source in self.uncovered(cx) {
            cx.request_entries_unless_pending(source);
        }
    }

    /// Requests the missing entries of each source.
    pub(crate) fn request_entries<P: Policy>(&self, cx: &mut Context<P>) {
        for source in self.uncovered(cx) {
            cx.request_entries(source);
        }
    }

    /// Gives the full state transfer a source, if it needs one.
    ///
    /// Prefers a source that knows something that this node lacks. All sources may have the same
    /// entries while only one of them has closed a writer.
    pub(super) fn continue_transfer<P: Policy>(&mut self, cx: &mut Context<P>) {
        if !self.needs_chunks(cx) {
            return;
        }
        let mut sources = self.uncovered(cx);
        if sources.is_empty() {
            sources.extend(self.targets.keys());
        }
        self.starts_with_transfer = false;
        cx.transfer_from(&sources);
    }

    /// Returns the sources that have reported an event which this node lacks.
    fn uncovered<P: Policy>(&self, cx: &Context<P>) -> Vec<NodeId> {
        let covered = self.covered(cx);
        let sources = self.targets.keys().copied();
        sources.filter(|source| !covered.contains(source)).collect()
    }
}
