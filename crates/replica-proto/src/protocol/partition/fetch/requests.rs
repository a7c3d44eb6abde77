//! Sending a partition's requests for entries, and recording their replies.

use bytes::Bytes;
use crdt::store::{Cut, Knowledge};

use super::in_flight::Ask;
use super::transfer::Transfer;
use super::{
    LARGE_BYTES, MAX_SUSPENDED_INTERVALS, MIN_ENTRY_BYTES, Progress, Received, Timeout,
    request_interval_ms,
};
use crate::api::{NodeId, Policy};
use crate::protocol::message::{Extent, Message};
use crate::protocol::partition::backoff::Backoff;
use crate::protocol::partition::context::Context;

/// The partial replies in a row after which a source lets the waiting sources go first. Under
/// constant writes, it might never send a complete one.
const PARTS_PER_TURN: u32 = 16;

/// The largest expected reply that a gossip node requests out of turn.
const OUT_OF_TURN_BYTES: u64 = 512;

impl<P: Policy> Context<P> {
    /// Step 1: asks `node` for the entries that are missing here, after the earlier requests.
    /// [`send_sync_request`](Self::send_sync_request) sends the message in its turn.
    pub(crate) fn request_entries(&mut self, node: NodeId) {
        self.fetcher.enqueue(node);
        self.send_next_request();
    }

    /// Stops waiting for a reply that is probably lost, now that a gossip peer has the same events.
    ///
    /// After losses, the next request would otherwise wait for seconds. An empty node proves
    /// nothing by being equal to another, and a large reply may be on its way.
    pub(crate) fn abandon_lost_request(&mut self) {
        let fetcher = &mut self.fetcher;
        let may_be_arriving = fetcher.is_busy(self.now.elapsed_ms)
            || fetcher.is_fetching_parts()
            || fetcher.is_transferring()
            || self.local.knowledge().base().is_empty();
        if fetcher.in_flight.timeout().has_backed_off() && !may_be_arriving {
            fetcher.in_flight.abandon();
            fetcher.in_flight.reset_backoff();
            self.send_next_request();
        }
    }

    /// Requests entries from `node`, unless it was asked a moment ago or its reply is awaited.
    ///
    /// Otherwise two nodes that both lack entries would ask each other faster and faster.
    pub(crate) fn request_entries_unless_pending(&mut self, node: NodeId) {
        if !self.was_just_asked(node) && !self.fetcher.awaits(node) {
            self.request_entries(node);
        }
    }

    /// Requests entries from `node` after an absence, when every partition may lack many.
    pub(crate) fn request_many_entries(&mut self, node: NodeId) {
        match self.fetcher.bulk_source() {
            None => self.fetcher.unfinished = Some(node),
            Some(_) => self.fetcher.enqueue(node),
        }
        self.send_next_request();
    }

    /// Requests entries from `node`, whose causal context `remote` has events missing here.
    ///
    /// A gossip node that lacks only a few bytes asks out of turn. Otherwise each lost message
    /// would delay the spread of a write by a timeout.
    pub(crate) fn request_entries_of(&mut self, node: NodeId, remote: &Knowledge<Bytes>) {
        let now_ms = self.now.elapsed_ms;
        let lacks_little = || {
            let events = self.local.replica().lacking(remote.base()).event_count();
            let bytes = events.saturating_mul(self.fetcher.entry_bytes.max(MIN_ENTRY_BYTES) as u64);
            bytes <= OUT_OF_TURN_BYTES && remote.exception_count() == 0
        };
        if !self.is_gossip() || self.fetcher.is_busy(now_ms) || !lacks_little() {
            self.request_entries_if_idle(node);
        } else if !self.was_just_asked(node) && !self.is_connecting(node) {
            self.fetcher
                .asked
                .entry(node)
                .or_default()
                .note_request(now_ms);
            self.send_sync_request(node, Some(self.periodic_room()));
        }
    }

    /// Requests entries from `node` as periodic work, unless this node is too busy or
    /// [waits for the connection](Self::is_connecting).
    ///
    /// On a busy link, the missing entries are mostly writes that are already on their way.
    pub(crate) fn request_entries_if_idle(&mut self, node: NodeId) {
        let fetcher = &self.fetcher;
        let now_ms = self.now.elapsed_ms;
        let gossip = self.config.gossip.as_ref();

        // Each replica must be heard from, even one whose turn always falls on a busy moment.
        let last_ms = match gossip {
            Some(_) => fetcher.last_request_ms,
            None => fetcher
                .asked
                .get(&node)
                .and_then(Backoff::last_ms)
                .unwrap_or(0),
        };
        let overdue_ms = last_ms + MAX_SUSPENDED_INTERVALS * self.config.sync_interval_ms;
        let is_full = gossip.is_some_and(|gossip| fetcher.waiting.len() >= gossip.fanout as usize);
        if is_full || self.is_connecting(node) || (fetcher.is_busy(now_ms) && now_ms < overdue_ms) {
            return;
        }
        // All partitions become overdue together, and their replies would fill the link for seconds.
        if !fetcher.is_busy(now_ms) || fetcher.room.is_none() {
            self.request_entries_unless_pending(node);
        } else if fetcher.bulk_source().is_none() && !fetcher.awaits(node) {
            self.request_many_entries(node);
        }
    }

    /// Starts a full state transfer from one of `sources`, or resumes one that pauses.
    ///
    /// The transfer stays with the first responsive source, because the chunks of one source leave
    /// the fewest gaps in the causal context.
    pub(crate) fn transfer_from(&mut self, sources: &[NodeId]) {
        if self.fetcher.is_transferring() {
            return;
        }
        let doubts = |node: &NodeId| {
            let asked = self.fetcher.asked.get(node);
            asked.map_or(0, Backoff::unanswered) + u32::from(self.peers().is_unreachable(*node))
        };
        let source = sources.iter().copied().min_by_key(doubts);
        self.fetcher.transfer.continue_with(source);
        self.fetcher.unfinished = None;
        self.send_next_request();
    }

    /// Records a joined reply, and queues a request for its next part. Returns whether there is
    /// one.
    pub(crate) fn queue_next_part(
        &mut self,
        source: NodeId,
        extent: Extent,
        received: Received,
    ) -> bool {
        let received = self.count(source, received);
        let is_repeated = extent == Extent::Part && received.duplicate_bytes > received.new_bytes;
        self.note_reply(
            &Ask {
                source,
                chunk: None,
            },
            received,
            is_repeated,
        );

        let fetcher = &mut self.fetcher;
        fetcher.is_behind = match extent {
            Extent::Part => fetcher.is_behind || received.has_grown,
            _ => extent == Extent::Truncated,
        };
        fetcher.is_joining &= fetcher.is_behind;
        fetcher.expects_large_reply &= fetcher.is_behind;

        // A partial reply with nothing new is a duplicate, or was overtaken. If each copy caused
        // another request, the copies would multiply with every part.
        if extent != Extent::Part || !received.has_grown {
            return false;
        }
        fetcher.parts = (fetcher.parts + 1) % PARTS_PER_TURN;
        if fetcher.parts == 0 && !fetcher.waiting.is_empty() {
            fetcher.enqueue(source);
        } else if let Some(other) = fetcher.unfinished.replace(source) {
            fetcher.enqueue(other);
        }
        true
    }

    /// Records a joined part of a reply that goes on.
    pub(crate) fn note_part(&mut self, source: NodeId, received: Received) {
        let received = self.count(source, received);
        let fetcher = &mut self.fetcher;
        if fetcher.awaits(source) {
            fetcher.earlier_parts = received;
        }
        fetcher.note_progress(&self.config, source, Progress::Part, self.now.elapsed_ms);
    }

    /// Records a joined chunk that spans the keys `from` to `next`. Returns whether the transfer
    /// has advanced, which a duplicate does not cause.
    pub(crate) fn note_chunk(
        &mut self,
        source: NodeId,
        (from, next): (&Cut<Bytes>, Option<Cut<Bytes>>),
        ends: Option<Cut<Bytes>>,
        received: Received,
    ) -> bool {
        if ends.is_some() {
            let received = self.count(source, received);
            self.note_reply(
                &Ask {
                    source,
                    chunk: ends,
                },
                received,
                false,
            );
        } else {
            self.note_part(source, received);
        }

        let fetcher = &mut self.fetcher;
        let is_next = fetcher.transfer.next() == Some(from);
        if is_next {
            fetcher.transfer = match next {
                Some(next) => Transfer::Running { next, source },
                None => Transfer::None,
            };
        }
        is_next
    }

    /// Sends the next request, unless a reply is awaited or the node's window must admit it.
    pub(crate) fn send_next_request(&mut self) {
        if self.fetcher.bulk_source().is_some() {
            if self.fetcher.room.is_none() {
                self.send_bulk_request(self.config.chunk_bytes, Timeout::default());
            }
            return;
        }

        // A source that is reported as unreachable is still asked, but holds up no other.
        while !self.awaits_reachable_source()
            && let Some(source) = self.fetcher.waiting.pop_front()
        {
            self.send_request(
                Ask {
                    source,
                    chunk: None,
                },
                None,
            );
        }
    }

    /// Sends the bulk request that is ready, if any. It waits at least as long as `of_node` says.
    pub(crate) fn send_bulk_request(&mut self, room: usize, of_node: Timeout) {
        let fetcher = &mut self.fetcher;
        if fetcher.in_flight.source().is_none()
            && let Some(source) = fetcher.bulk_source()
        {
            let chunk = fetcher
                .transfer
                .next()
                .filter(|_| fetcher.is_transferring())
                .cloned();
            fetcher.unfinished = None;
            self.send_request(Ask { source, chunk }, Some((room, of_node)));
        }
    }

    /// Sends a request. A bulk request comes with its room, and with the timeout of the node.
    fn send_request(&mut self, ask: Ask, bulk: Option<(usize, Timeout)>) {
        let (taken_room, of_node) = bulk.unzip();
        let room = taken_room.unwrap_or_else(|| self.periodic_room());
        match ask.chunk.clone() {
            Some(from) => self.send(ask.source, Message::TransferRequest { from, room }),
            None => self.send_sync_request(ask.source, Some(room)),
        }

        let now_ms = self.now.elapsed_ms;
        let fetcher = &mut self.fetcher;
        let is_large =
            ask.chunk.is_some() || fetcher.expects_large_reply || fetcher.is_busy(now_ms);
        let wait_ms = |timeout: Timeout| timeout.after_request_ms(&self.config, is_large);
        let timeout_ms = wait_ms(fetcher.in_flight.timeout()).max(of_node.map_or(0, wait_ms));
        fetcher.earlier_parts = Received::default();
        fetcher.last_request_ms = now_ms;
        fetcher
            .asked
            .entry(ask.source)
            .or_default()
            .note_request(now_ms);
        fetcher
            .in_flight
            .start(&self.config, ask, taken_room, now_ms, timeout_ms);
    }

    pub(crate) fn awaits_reachable_source(&self) -> bool {
        let source = self.fetcher.in_flight.source();
        source.is_some_and(|source| !self.peers().is_unreachable(source))
    }

    /// Returns whether a new gossip node puts off asking `node` until that becomes reachable.
    ///
    /// An earlier request may get through while the connections open, and would be answered too.
    fn is_connecting(&self, node: NodeId) -> bool {
        self.now.elapsed_ms < self.fetcher.connecting_until_ms
            && self.fetcher.is_behind()
            && self.peers().is_unreachable(node)
    }

    pub(crate) fn was_just_asked(&self, node: NodeId) -> bool {
        let interval_ms = request_interval_ms(&self.config);
        let asked = self.fetcher.asked.get(&node);
        asked.is_some_and(|asked| asked.is_pending(self.now.elapsed_ms, interval_ms))
    }

    fn periodic_room(&self) -> usize {
        let most = self.config.chunk_bytes;
        self.fetcher.room.map_or(most, |room| room.min(most))
    }

    /// Counts a message of a reply, and returns it together with the reply's earlier parts.
    fn count(&mut self, source: NodeId, received: Received) -> Received {
        self.counters.fetched_new_bytes += received.new_bytes as u64;
        self.counters.fetched_duplicate_bytes += received.duplicate_bytes as u64;
        let fetcher = &mut self.fetcher;
        fetcher.uncounted_bytes = fetcher.uncounted_bytes.saturating_add(received.room_bytes);
        if fetcher.awaits(source) {
            std::mem::take(&mut fetcher.earlier_parts).and(received)
        } else {
            received
        }
    }

    fn note_reply(&mut self, ask: &Ask, received: Received, is_repeated: bool) {
        let fetcher = &mut self.fetcher;
        let bytes = received.bytes();
        fetcher.expects_large_reply = bytes >= LARGE_BYTES;
        if bytes > 0 {
            fetcher.entry_bytes = received
                .largest_entry_bytes
                .max(fetcher.entry_bytes / 8 * 7);
        }
        fetcher
            .in_flight
            .note_reply(&self.config, ask, bytes, is_repeated, self.now.elapsed_ms);
        if let Some(asked) = fetcher.asked.get_mut(&ask.source) {
            asked.note_reply();
        }
    }
}
