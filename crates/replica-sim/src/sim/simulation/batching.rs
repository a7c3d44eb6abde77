//! Batched writes and hedged reads in a simulation.
//!
//! The simulation takes a node's outputs after every input, so that it can check every step. A node
//! then rarely has two writes to batch. The simulated network therefore adds each write or
//! acknowledgement to the previous one on its link, if that one is still in flight.
//!
//! Outside the shipped mode, runs batch and hedge from seed 1,000,000 on.

use super::{Queued, Simulated, Simulation};
use replica_proto::api::NodeId;
use replica_proto::internal::{batch_kind, extend_batch};
use replica_proto::protocol::{Message, MessageOf, NodeMessage};

/// The lowest seed at which nodes batch writes and hedge reads outside the shipped mode.
/// Both change the timing of messages, on which the recorded seeds on either side depend.
const FIRST_SEED: u64 = 1_000_000;

impl<P: Simulated> Simulation<P> {
    pub(super) const fn batches_and_hedges(&self) -> bool {
        self.is_shipped || self.config.seed >= FIRST_SEED
    }

    /// Adds `next` to a message in flight on the same link, and returns whether that was possible.
    pub(super) fn join_batch(&mut self, link: (NodeId, NodeId), next: &MessageOf<P>) -> bool {
        let Some((partition, envelope)) = next.envelope().filter(|_| self.batches_and_hedges())
        else {
            return false;
        };
        let sender = self.node(link.0).and_then(|node| node.partition(partition));
        let kind = batch_kind::<P>(&envelope.message);
        if kind.is_none() || sender.is_none() {
            return false;
        }
        let header = |message: &MessageOf<P>| match message {
            NodeMessage::Replication { header, .. } => Some(*header),
            _ => None,
        };
        let is_joined = self.queued.values_mut().rev().any(|queued| {
            let Queued::Deliver { from, to, message } = queued else {
                return false;
            };
            let is_alike = (*from, *to) == link && header(message) == header(next);
            let (NodeMessage::Partition {
                partition: id,
                envelope: batch,
            }
            | NodeMessage::Replication {
                partition: id,
                envelope: batch,
                ..
            }) = &mut **message
            else {
                return false;
            };
            let is_batch = matches!(
                batch.message,
                Message::Writes { .. } | Message::Acknowledgements { .. }
            );
            is_alike
                && *id == partition
                && (is_batch || batch_kind::<P>(&batch.message) == kind)
                && extend_batch(batch, envelope, &self.config.node)
        });
        self.batched += u64::from(is_joined);
        is_joined
    }
}
