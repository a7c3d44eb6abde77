//! Graceful shutdown. Peers first turn to other replicas, so that no forwarded write is left with
//! an unknown outcome. They also get the writes that still wait for room on their links, and a replica that
//! stays [takes over](super::departure) the node's data.

use super::{Node, NodeMessage, NodeOutput};
use crate::api::{NodeId, Policy};

impl<P: Policy> Node<P> {
    /// Begins a graceful shutdown by asking peers to forward their requests to other replicas.
    ///
    /// Each peer confirms when it is no longer waiting for a reply from this node. The node completes
    /// the requests that have started and serves reads, but neither takes nor confirms further writes.
    /// Messages may be lost, so call this repeatedly while [`is_awaited`](Self::is_awaited) returns `true`.
    /// Keep the node running until its [`departure`](Self::departure) has ended too.
    #[doc(alias = "graceful shutdown")]
    pub fn handle_leave(&mut self) {
        // The node may end before its next deadline.
        self.collect_pushes(false);
        self.leaver.get_or_insert_default();
        self.advance_departure();
        let node = self.config.node;
        let nodes = self.config.nodes;
        let others: Vec<NodeId> = match self.layout().filter(|layout| layout.version() > 0) {
            Some(layout) => layout.members().map(|(member, _)| member).collect(),
            None if self.config.replication_factor < nodes => (1..=nodes).map(NodeId).collect(),
            None => Vec::new(),
        };
        let unreachable = self.forwards.unreachable();
        let may_await = |other: &NodeId| *other != node && !unreachable.contains(other);
        let awaited_by = self
            .awaited_by
            .get_or_insert_with(|| others.into_iter().filter(may_await).collect());
        let said = awaited_by.iter().map(|to| NodeOutput::Send {
            to: *to,
            message: NodeMessage::Leaving,
        });
        self.outputs.extend(said);
    }

    /// Returns `true` if a [graceful shutdown](Self::handle_leave) has begun and a reachable peer
    /// may still be waiting for a reply from this node, or for writes that are queued here.
    pub fn is_awaited(&self) -> bool {
        self.awaited_by.as_ref().is_some_and(|by| {
            !by.is_empty()
                || self
                    .outbox
                    .has_unsent(&self.flow.links, self.now.elapsed_ms)
        })
    }

    /// Records that `from` waits for no further reply, or has become unreachable.
    pub(super) fn note_farewell(&mut self, from: NodeId) {
        if let Some(awaited_by) = &mut self.awaited_by {
            awaited_by.remove(&from);
        }
    }
}
