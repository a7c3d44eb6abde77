//! The reads in flight at a coordinator: their purposes and the replies so far.

use bytes::Bytes;
use crdt::Timestamp;
use crdt::causal::CausalContext;
use litemap::LiteMap;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::hedging::{Hedge, Hedging};
use super::requests::{NewWrite, Reader};
use super::retry::Retry;
use super::timer::Timer;
use super::write_back::WriteBack;
use crate::api::{Floor, Level, Met, NodeId, OperationId, Policy, RequestId};
use crate::protocol::message::Message;
use crate::protocol::partition::context::Context;
use crate::protocol::partition::membership::Membership;

/// The reads that this node coordinates, by number.
///
/// A completed read stays until every queried and reachable replica has replied or the deadline has
/// passed, so that late replicas are repaired too. Replicas may be silent for long, so at most
/// [`max_pending`](crate::api::Config::max_pending) completed reads stay.
#[derive(Debug)]
pub(crate) struct PendingReads<P: Policy> {
    reads: BTreeMap<u64, PendingRead<P>>,
    /// Number of reads that are not completed.
    incomplete: usize,
    next: u64,
    pub(crate) hedging: Hedging,
    /// No timer of a read fires before this time. It may be earlier than the first timer.
    pub(crate) due_ms: Option<u64>,
}

#[derive(Debug)]
pub(crate) struct PendingRead<P: Policy> {
    /// `None` once the read is completed.
    pub(crate) purpose: Option<Purpose<P>>,
    pub(crate) key: Bytes,
    /// Number of replicas whose state must be merged, including this node.
    pub(crate) needed: usize,
    /// The session's dependencies, which must have arrived before the read completes.
    pub(crate) floor: Floor,
    /// The guarantees to report to the client.
    pub(crate) met: Met,
    /// The digest of the key's live events when the query was sent. A replica with the same digest
    /// replies without its state, and that reply counts as this digest.
    pub(crate) queried_digest: u128,
    /// Whether replicas must send their state and causal context even if their digest is the same.
    pub(crate) with_knowledge: bool,
    /// For a large value, the key's causal context when the query was sent. Replicas may then reply
    /// with deltas, which do not show whether the replica needs a repair.
    pub(crate) known: Option<Arc<CausalContext>>,
    /// The replicas that have refused the ballot or the write-back.
    pub(crate) refusals: BTreeSet<NodeId>,
    /// The digest of the live events at each replica that has replied. A reply is merged at once,
    /// so it still counts if its sender loses its data later.
    pub(crate) replies: LiteMap<NodeId, u128>,
    pub(crate) sloppy: SloppyRead,
    /// `None` once all replicas have been queried.
    pub(crate) hedge: Option<Hedge>,
    pub(crate) timer: Timer,
}

/// The replies to a sloppy read that carry no replica's state.
#[derive(Debug, Default)]
pub(crate) struct SloppyRead {
    pub(crate) stand_ins: BTreeSet<NodeId>,
    /// The replicas that have reported that they do not serve.
    pub(crate) not_serving: BTreeSet<NodeId>,
}

/// What happens once enough replicas have replied to a read.
#[derive(Debug)]
pub(crate) enum Purpose<P: Policy> {
    /// Reply to the client.
    Reply(Reader<P::Write>),
    /// Write the result back, and then reply to the client.
    Linearize(Reader<P::Write>),
    /// Execute the operations in the key's queue. The first request identifies them in logs.
    Round(RequestId),
    /// Execute such a round atomically, at this ballot.
    Ballot(RequestId, Timestamp),
    /// The result is being written back. Reply once a write quorum holds it.
    WriteBack(Box<WriteBack<P>>),
    /// Issue a write.
    Write(Box<NewWrite<P::Write>>),
    /// Find out whether a write was executed, and complete or execute it.
    Retry(Box<Retry<P::Write>>),
}

impl<P: Policy> Purpose<P> {
    /// Returns whether the requests wait in the key's queue, and not in this read.
    pub(crate) fn is_round(&self) -> bool {
        match self {
            Self::WriteBack(back) => back.read.is_none(),
            _ => matches!(self, Self::Round(_) | Self::Ballot(..)),
        }
    }

    pub(crate) fn request(&self) -> RequestId {
        match self {
            Self::Reply(reader) | Self::Linearize(reader) => reader.request,
            Self::Round(first) | Self::Ballot(first, _) => *first,
            Self::WriteBack(back) => back.request,
            Self::Write(write) => write.request,
            Self::Retry(retry) => retry.write.request,
        }
    }
}

impl<P: Policy> PendingReads<P> {
    /// Creates an empty table whose numbers start at `random`, so that a reply to a read from
    /// before a restart matches no new read.
    pub(crate) fn new(random: u64) -> Self {
        Self {
            reads: BTreeMap::new(),
            incomplete: 0,
            next: random,
            hedging: Hedging::default(),
            due_ms: None,
        }
    }

    /// Returns the number of reads that are not completed.
    pub(crate) const fn len(&self) -> usize {
        self.incomplete
    }

    /// Returns the number of completed reads that are kept for read repair.
    pub(crate) fn completed(&self) -> usize {
        self.reads.len() - self.incomplete
    }

    pub(crate) fn get(&self, read: u64) -> Option<&PendingRead<P>> {
        self.reads.get(&read)
    }

    pub(crate) fn purpose(&self, read: u64) -> Option<&Purpose<P>> {
        self.get(read)?.purpose.as_ref()
    }

    /// Returns the request that a read belongs to, unless the read is completed.
    pub(crate) fn request_of(&self, read: u64) -> Option<RequestId> {
        self.purpose(read).map(Purpose::request)
    }

    /// Returns the numbers of the reads that match `predicate`.
    pub(crate) fn select(&self, predicate: impl Fn(&PendingRead<P>) -> bool) -> Vec<u64> {
        let selected = self.reads.iter().filter(|(_, read)| predicate(read));
        selected.map(|(number, _)| *number).collect()
    }

    pub(crate) fn get_mut(&mut self, read: u64) -> Option<&mut PendingRead<P>> {
        self.reads.get_mut(&read)
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = (u64, &mut PendingRead<P>)> {
        self.reads.iter_mut().map(|(number, read)| (*number, read))
    }

    /// Adds a read, and returns its number and the query to send.
    pub(crate) fn insert(&mut self, pending: PendingRead<P>) -> (u64, Message<P::Cell>) {
        let read = self.next;
        self.next = read.wrapping_add(1);
        self.incomplete += 1;
        pending.schedule(&mut self.due_ms);
        let query = pending.query(read);
        self.reads.insert(read, pending);
        (read, query)
    }

    /// Marks a read as completed, and returns its purpose unless it was completed before.
    ///
    /// The read stays if `awaits_replies` and fewer than `limit` other completed reads are kept.
    pub(crate) fn complete(
        &mut self,
        read: u64,
        awaits_replies: bool,
        limit: usize,
    ) -> Option<Purpose<P>> {
        if !awaits_replies || self.completed() >= limit {
            return self.remove(read)?.purpose;
        }
        let purpose = self.get_mut(read)?.purpose.take()?;
        self.incomplete -= 1;
        Some(purpose)
    }

    pub(crate) fn remove(&mut self, read: u64) -> Option<PendingRead<P>> {
        let pending = self.reads.remove(&read)?;
        self.incomplete -= usize::from(pending.purpose.is_some());
        Some(pending)
    }

    /// Removes all reads, and returns the requests that wait in them.
    pub(crate) fn drain(&mut self) -> impl Iterator<Item = RequestId> + use<P> {
        self.incomplete = 0;
        let all = std::mem::take(&mut self.reads).into_values();
        let own = all.filter_map(|read| read.purpose.filter(|purpose| !purpose.is_round()));
        own.map(|purpose| purpose.request())
    }

    /// Discards the write-back confirmations of fenced incarnations, and returns their number.
    ///
    /// Retries start collecting reports again, and ballots collect promises again.
    pub(crate) fn forget_fenced(&mut self, members: &Membership) -> u64 {
        let mut dropped = 0;
        for read in self.reads.values_mut() {
            match &mut read.purpose {
                Some(Purpose::Retry(retry)) => retry.forget_reports(),
                Some(Purpose::Ballot(..)) => read.replies.clear(),
                Some(Purpose::WriteBack(back)) => dropped += back.forget_fenced(members),
                _ => {}
            }
        }
        dropped
    }
}

impl<P: Policy> PendingRead<P> {
    /// Creates a read without replies that needs no session dependencies.
    pub(crate) fn new(purpose: Purpose<P>, key: Bytes, needed: usize, timer: Timer) -> Self {
        Self {
            purpose: Some(purpose),
            key,
            needed,
            floor: Floor::default(),
            met: Met::default(),
            queried_digest: 0,
            with_knowledge: false,
            known: None,
            refusals: BTreeSet::new(),
            replies: LiteMap::new(),
            sloppy: SloppyRead::default(),
            hedge: None,
            timer,
        }
    }

    /// Returns how many replicas have the local state with the digest `live`, including this node.
    pub(crate) fn holders_of(&self, live: u128) -> usize {
        self.replies.values().filter(|it| **it == live).count() + 1
    }

    /// Returns whether the purpose has been carried out, so that only repairs remain.
    pub(crate) const fn is_completed(&self) -> bool {
        self.purpose.is_none()
    }

    /// Returns the number of replicas whose states have been merged, including this node.
    pub(crate) fn merged(&self) -> usize {
        self.replies.len() + 1
    }

    /// Returns whether the read has queried `peer`.
    pub(crate) fn has_queried(&self, peer: NodeId) -> bool {
        let hedge = self.hedge.as_ref();
        hedge.is_none_or(|hedge| hedge.queried.contains(&peer))
    }

    /// Lowers `due_ms` to the next time at which a timer of this read fires.
    pub(crate) fn schedule(&self, due_ms: &mut Option<u64>) {
        self.timer.schedule(due_ms);
        if let Some(hedge) = self.hedge.as_ref().filter(|_| self.purpose.is_some()) {
            *due_ms = due_ms.map(|due_ms| due_ms.min(hedge.due_ms));
        }
    }

    /// Returns the operation that a retry asks about.
    pub(crate) fn operation(&self) -> Option<OperationId> {
        match &self.purpose {
            Some(Purpose::Retry(retry)) => retry.write.operation_id(),
            _ => None,
        }
    }

    /// Returns how many replicas have replied in the current phase, including this node.
    pub(crate) fn answered(&self) -> usize {
        match &self.purpose {
            Some(Purpose::WriteBack(back)) => back.holders(),
            _ => self.merged(),
        }
    }

    pub(crate) fn query(&self, read: u64) -> Message<P::Cell> {
        let key = self.key.clone();
        let held = self.queried_digest;
        let with_knowledge = self.with_knowledge;
        match (&self.purpose, self.known.clone()) {
            (Some(Purpose::Ballot(_, ballot)), _) => Message::Prepare {
                read,
                key,
                held,
                with_knowledge,
                ballot: *ballot,
                is_withdrawn: false,
            },
            (_, Some(known)) => Message::ReadSince {
                read,
                key,
                held,
                with_knowledge,
                known,
            },
            (_, None) => Message::Read {
                read,
                key,
                held,
                with_knowledge,
                operation: self.operation(),
            },
        }
    }

    /// Returns whether any quorum of replies completes the read. A session may need events that
    /// only one replica has, and the other purposes involve all replicas anyway.
    pub(crate) fn may_hedge(&self, cx: &Context<P>) -> bool {
        matches!(self.purpose, Some(Purpose::Reply(_) | Purpose::Write(_)))
            && (2..=cx.peers().ids().len()).contains(&self.needed)
            && self.met.level != Level::Sloppy
            && self.floor.context.is_empty()
    }

    /// Returns whether this is a sloppy read that is not completed.
    pub(crate) fn is_sloppy(&self) -> bool {
        self.met.level == Level::Sloppy && self.purpose.is_some()
    }
}
