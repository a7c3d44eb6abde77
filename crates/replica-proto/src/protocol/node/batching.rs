//! Sending the writes and acknowledgements that are pending together as batches.

use smallvec::SmallVec;

use super::{Node, NodeMessage, NodeOutput};
use crate::api::{Config, NodeId, Policy};
use crate::protocol::Envelope;
use crate::protocol::message::{BatchKind, batch_kind, extend_batch};

/// The time between two messages of pushes from a gossip node with many peers to one of them.
const PUSH_PAUSE_MS: u64 = 100;

impl<P: Policy> Node<P> {
    /// Turns the batching of replicated writes on or off. It is off by default.
    ///
    /// With batching, the small writes of one partition that are pending when the driver takes the
    /// outputs become one [`Message::Writes`](crate::protocol::Message::Writes) per peer. Their
    /// acknowledgements become one message too. No write waits for a batch to fill, so a driver
    /// gains only if it passes in several inputs before it takes the outputs.
    ///
    /// A batch can serve several requests, so
    /// [`requester_of_question`](Self::requester_of_question) cannot trace it to a single one.
    pub const fn batch_writes(&mut self, is_batching: bool) {
        self.is_batching = is_batching;
    }

    /// Lets the writes at level `One` travel in batches too, for which they may wait until the next
    /// [`deadline`](Self::deadline). Only for `replica-runtime` and `replicad`.
    #[doc(hidden)]
    pub const fn collect_pushes(&mut self, is_collecting: bool) {
        self.outbox.is_collecting = is_collecting;
    }

    /// Returns the least time between two messages of pushes to one peer.
    ///
    /// If a gossip node has more peers than its fanout, some nodes get each write only through
    /// anti-entropy, which takes longer than this pause. Without the pause, a message for each write
    /// and peer is most of a busy cluster's work.
    pub(super) fn push_pause_ms(&self) -> u64 {
        let gossip = self
            .config
            .gossip
            .as_ref()
            .zip(self.partitions.values().next());
        match gossip {
            Some((gossip, partition)) if partition.peer_ids().len() > gossip.fanout as usize => {
                PUSH_PAUSE_MS.min(self.config.sync_interval_ms / 5)
            }
            _ => 0,
        }
    }
}

/// The positions of one partition's unfinished batches among the outputs.
#[derive(Debug, Default)]
pub(super) struct OpenBatches(SmallVec<[(NodeId, BatchKind, usize); 4]>);

impl OpenBatches {
    /// Adds `next` to a batch in `outputs` and returns `true`, if that is possible. Otherwise the
    /// caller must append the envelope to `outputs`, where it may start a new batch.
    pub(super) fn absorb<P: Policy>(
        &mut self,
        outputs: &mut [NodeOutput<P>],
        to: NodeId,
        next: &Envelope<P::Cell>,
        config: &Config,
    ) -> bool {
        let Some(kind) = batch_kind::<P>(&next.message) else {
            return false;
        };
        let mut open = self.0.iter_mut();
        let Some((.., at)) = open.find(|open| (open.0, open.1) == (to, kind)) else {
            self.0.push((to, kind, outputs.len()));
            return false;
        };
        if let NodeOutput::Send { message, .. } = &mut outputs[*at]
            && let NodeMessage::Partition { envelope, .. }
            | NodeMessage::Replication { envelope, .. } = message
            && extend_batch(envelope, next, config)
        {
            return true;
        }
        *at = outputs.len();
        false
    }
}
