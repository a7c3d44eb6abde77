//! Writing back a result before it is returned, so that no later read can miss it.
//!
//! The result is that of a linearizable read, or the event of a round of atomic operations.

use bytes::Bytes;
use crdt::causal::DotStore as _;
use crdt::store::Listing;
use crdt::{ReplicaId, Timestamp};
use smallvec::SmallVec;
use std::sync::Arc;

use super::Context;
use super::jobs::Jobs;
use super::pending_reads::{PendingReads, Purpose, Reader};
use crate::api::{NodeId, Outcome, Policy, RequestError, RequestId, node_of};
use crate::protocol::message::{Message, StoreListing};
use crate::protocol::partition::membership::Membership;

type ReadResult<P> = (
    Reader<<P as Policy>::Write>,
    Result<Outcome<<P as Policy>::Cell>, RequestError>,
);

/// A result, and the replicas that hold it.
#[derive(Debug)]
pub(super) struct WriteBack<P: Policy> {
    pub(super) request: RequestId,
    /// The linearizable read and its result, or `None` for a round of atomic operations.
    pub(super) read: Option<ReadResult<P>>,
    /// The key's state when the write-back started. Anything that this node has learnt since may be
    /// at no other replica, so a later read could miss it.
    listing: Arc<StoreListing<P::Cell>>,
    /// The other replicas that have confirmed. One that loses its data afterwards no longer counts.
    confirmed: SmallVec<[ReplicaId; 4]>,
}

impl<P: Policy> WriteBack<P> {
    pub(super) fn new(request: RequestId, listing: Arc<StoreListing<P::Cell>>) -> Self {
        Self {
            request,
            read: None,
            listing,
            confirmed: SmallVec::new(),
        }
    }

    /// Returns the number of replicas that hold the result, including this node.
    pub(super) fn holders(&self) -> usize {
        self.confirmed.len() + 1
    }

    /// Sends the result to the replicas that have not confirmed.
    pub(super) fn send(&self, cx: &mut Context<P>, read: u64, key: &Bytes) {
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

    pub(super) fn confirm(&mut self, from: ReplicaId) {
        if !self.confirmed.contains(&from) {
            self.confirmed.push(from);
        }
    }

    /// Discards all confirmations, and returns whether this node still confirms the result.
    pub(super) fn start_again(&mut self, cx: &Context<P>) -> bool {
        self.confirmed.clear();
        confirms(cx, &self.listing)
    }

    /// Discards the confirmations of fenced incarnations, and returns their number.
    pub(super) fn forget_fenced(&mut self, members: &Membership) -> u64 {
        let before = self.confirmed.len();
        self.confirmed.retain(|id| !members.is_fenced(*id));
        (before - self.confirmed.len()) as u64
    }
}

impl<P: Policy> PendingReads<P> {
    /// Fixes the result of a linearizable read, and returns whether this node confirms it.
    pub(super) fn start_write_back(
        &mut self,
        cx: &Context<P>,
        read: u64,
        jobs: &Jobs<P>,
    ) -> Option<bool> {
        let pending = self.get_mut(read)?;
        let Some(Purpose::Linearize(reader)) = pending.purpose.take() else {
            return None;
        };
        let outcome = reader.outcome(cx, &pending.key, pending.replies.len() + 1, pending.met);
        // The causal context lets the listing say that the key is absent.
        let listing = Arc::new(cx.local.replica().list_known(pending.key.clone()));
        // This write-back must not overtake that of a round, because it would end the reservations.
        let round = jobs.round(&pending.key);
        let is_confirmed = confirms(cx, &listing) && round.is_none_or(|r| r.results.is_empty());
        let mut back = WriteBack::new(reader.request, listing);
        back.read = Some((reader, outcome));
        pending.purpose = Some(Purpose::WriteBack(Box::new(back)));
        pending.needed = cx.config.write_quorum as usize;
        Some(is_confirmed)
    }
}

/// Confirms a write-back that this replica has joined, unless a fence forbids that.
pub(crate) fn answer_write_back<P: Policy>(
    cx: &mut Context<P>,
    from: NodeId,
    read: u64,
    listing: &StoreListing<P::Cell>,
) {
    // Another node's write-back of the event does not spare its coordinator this confirmation.
    if let Listing::Key(written) = listing
        && let Some(fence) = cx.fences.of_key(written.key())
        && node_of(fence.owner) == from
        && let Some(time) = P::time_of(written.cell())
    {
        cx.fences.release(written.key(), time, fence.owner);
    }
    let answer = match listing {
        Listing::Key(written) if !confirms(cx, listing) => {
            cx.counters.fenced_writes += 1;
            let fence = cx.fences.bound(written.key());
            Message::Refused { read, fence }
        }
        _ => Message::WrittenBack { read },
    };
    cx.send(from, answer);
}

/// Returns whether this replica may confirm the entry in a listing that it has joined.
pub(super) fn confirms<P: Policy>(cx: &Context<P>, listing: &StoreListing<P::Cell>) -> bool {
    match listing {
        Listing::Key(listing) => confirms_cell(cx, listing.key(), listing.cell()),
        Listing::Interval(_) => true,
    }
}

/// Returns whether this replica may confirm `cell` as the state of `key`.
pub(super) fn confirms_cell<P: Policy>(cx: &Context<P>, key: &Bytes, cell: &P::Cell) -> bool {
    if cx.fences.highest() == Timestamp::default() {
        return true;
    }
    let writer = cell.dots().next().map(|dot| dot.replica);
    let is_live = cx.local.live_digest(key) == crdt::causal::live_digest(cell);
    let time = P::time_of(cell).unwrap_or_default();
    cx.fences.confirms(key, (time, writer), is_live)
}
