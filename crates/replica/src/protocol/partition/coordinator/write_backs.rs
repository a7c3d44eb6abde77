//! Writing back the result of a linearizable read, so that no later read can miss it.

use crdt::ReplicaId;
use smallvec::SmallVec;
use std::sync::Arc;

use super::pending_reads::Purpose;
use super::{Context, Coordinator};
use crate::protocol::message::Message;
use crate::protocol::partition::membership::Membership;
use crate::{Outcome, Policy, RequestId};

/// The result of a linearizable read, and the replicas that hold it.
#[derive(Debug)]
pub(super) struct WriteBack<C> {
    pub(super) request: RequestId,
    /// The local state when the write-back started. Anything that this node has learnt since may be
    /// at no other replica, so a later read could miss it.
    outcome: Outcome<C>,
    /// The other replicas that have confirmed. One that loses its data afterwards no longer counts.
    confirmed: SmallVec<[ReplicaId; 4]>,
}

impl<C> WriteBack<C> {
    /// Returns the number of replicas that hold the result, including this node.
    pub(super) fn holders(&self) -> usize {
        self.confirmed.len() + 1
    }

    /// Discards the confirmations of fenced incarnations, and returns their number.
    pub(super) fn forget_fenced(&mut self, members: &Membership) -> u64 {
        let before = self.confirmed.len();
        self.confirmed.retain(|id| !members.is_fenced(*id));
        (before - self.confirmed.len()) as u64
    }
}

impl<P: Policy> Coordinator<P> {
    /// Fixes the result of a linearizable read, and writes it back.
    pub(super) fn start_write_back(
        &mut self,
        cx: &mut Context<P>,
        read: u64,
        request: RequestId,
        outcome: Outcome<P::Cell>,
    ) {
        let back = WriteBack {
            request,
            outcome,
            confirmed: SmallVec::new(),
        };
        if let Some(pending) = self.reads.get_mut(read) {
            pending.purpose = Some(Purpose::WriteBack(Box::new(back)));
        }
        self.send_write_back(cx, read);
    }

    /// Sends the key's current state to the replicas that have not confirmed.
    ///
    /// That state includes the result of the read, even if the result is that the key is absent.
    pub(super) fn send_write_back(&mut self, cx: &mut Context<P>, read: u64) {
        let Some(pending) = self.reads.get(read) else {
            return;
        };
        let Some(Purpose::WriteBack(back)) = &pending.purpose else {
            return;
        };
        let listing = Arc::new(cx.local.replica().list_known(pending.key.clone()));
        for peer in cx.peers().all() {
            if !back.confirmed.iter().any(|id| crate::node_of(*id) == peer) {
                let listing = Arc::clone(&listing);
                cx.send(peer, Message::WriteBack { read, listing });
            }
        }
        self.finish_write_back(cx, read);
    }

    pub(crate) fn handle_written_back(&mut self, cx: &mut Context<P>, from: ReplicaId, read: u64) {
        let pending = self.reads.get_mut(read);
        if let Some(Purpose::WriteBack(back)) = pending.and_then(|p| p.purpose.as_mut()) {
            if !back.confirmed.contains(&from) {
                back.confirmed.push(from);
            }
            self.finish_write_back(cx, read);
        }
    }

    fn finish_write_back(&mut self, cx: &mut Context<P>, read: u64) {
        if let Some(Purpose::WriteBack(back)) = self.reads.purpose(read)
            && back.holders() >= cx.config.write_quorum as usize
            && let Some(pending) = self.reads.remove(read)
            && let Some(Purpose::WriteBack(back)) = pending.purpose
        {
            cx.counters.write_backs += 1;
            cx.reply(back.request, Ok(back.outcome));
        }
    }
}
