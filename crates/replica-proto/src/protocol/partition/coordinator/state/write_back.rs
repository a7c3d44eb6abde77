//! Writing back a result before it is returned, so that no later read can miss it.
//!
//! The result is that of a linearizable read, or the event of a round of atomic operations.

use bytes::Bytes;
use crdt::ReplicaId;
use smallvec::SmallVec;
use std::sync::Arc;

use super::requests::Reader;
use crate::api::{Outcome, Policy, RequestError, RequestId, node_of};
use crate::protocol::message::{Message, StoreListing};
use crate::protocol::partition::context::Context;
use crate::protocol::partition::membership::Membership;

type ReadResult<P> = (
    Reader<<P as Policy>::Write>,
    Result<Outcome<<P as Policy>::Cell>, RequestError>,
);

/// A result, and the replicas that hold it.
#[derive(Debug)]
pub(crate) struct WriteBack<P: Policy> {
    pub(crate) request: RequestId,
    /// The linearizable read and its result, or `None` for a round of atomic operations.
    pub(crate) read: Option<ReadResult<P>>,
    /// The key's state when the write-back started. Anything that this node has learnt since may be
    /// at no other replica, so a later read could miss it.
    listing: Arc<StoreListing<P::Cell>>,
    /// The other replicas that have confirmed. One that loses its data afterwards no longer counts.
    confirmed: SmallVec<[ReplicaId; 4]>,
}

impl<P: Policy> WriteBack<P> {
    pub(crate) fn new(request: RequestId, listing: Arc<StoreListing<P::Cell>>) -> Self {
        Self {
            request,
            read: None,
            listing,
            confirmed: SmallVec::new(),
        }
    }

    /// Returns the number of replicas that hold the result, including this node.
    pub(crate) fn holders(&self) -> usize {
        self.confirmed.len() + 1
    }

    /// Sends the result to the replicas that have not confirmed.
    pub(crate) fn send(&self, cx: &mut Context<P>, read: u64, key: &Bytes) {
        // A fence must judge the result itself. Without fences, any later state confirms it too.
        let listing = if P::OFFERS_ATOMIC {
            Arc::clone(&self.listing)
        } else {
            Arc::new(cx.local.replica().list_known(key.clone()))
        };
        for peer in cx.peers().all() {
            if !self.confirmed.iter().any(|id| node_of(*id) == peer) {
                let listing = Arc::clone(&listing);
                cx.send(peer, Message::WriteBack { read, listing });
            }
        }
    }

    pub(crate) fn confirm(&mut self, from: ReplicaId) {
        if !self.confirmed.contains(&from) {
            self.confirmed.push(from);
        }
    }

    /// Discards all confirmations, and returns the result that the replicas must confirm again.
    pub(crate) fn start_again(&mut self) -> &StoreListing<P::Cell> {
        self.confirmed.clear();
        &self.listing
    }

    /// Discards the confirmations of fenced incarnations, and returns their number.
    pub(crate) fn forget_fenced(&mut self, members: &Membership) -> u64 {
        let before = self.confirmed.len();
        self.confirmed.retain(|id| !members.is_fenced(*id));
        (before - self.confirmed.len()) as u64
    }
}
