//! Fetching missing entries at the receiver's pace.
//!
//! Gossip, anti-entropy, recovery and layout changes decide which sources to ask. This module
//! decides when. A partition waits for **one reply with entries at a time**, and builds each
//! request from what it has by then. No two sources therefore send it the same entry, unless a
//! request times out, the tail of a reply is on its way, or a gossip node lacks only a few bytes.
//!
//! This is step 1 of [`catch_up`](super::catch_up). It never decides whether a reply is joined, or
//! what it proves.

mod in_flight;
mod timeout;
mod transfer;

use bytes::Bytes;
use crdt::store::{Cut, Knowledge};
use std::collections::{BTreeMap, VecDeque};

use super::backoff::Backoff;
use super::context::Context;
use crate::api::{Config, NodeId, Policy};
use crate::protocol::message::{Extent, Message};
pub(crate) use in_flight::Progress;
use in_flight::{Ask, InFlight};
pub(crate) use timeout::{Ending, LARGE_BYTES, Timeout};
use transfer::Transfer;

/// The partial replies in a row after which a source lets the waiting sources go first. Under
/// constant writes, it might never send a complete one.
const PARTS_PER_TURN: u32 = 16;

/// The most sync intervals for which busy or unopened links suspend the periodic requests.
const MAX_SUSPENDED_INTERVALS: u64 = 20;

/// The largest expected reply that a gossip node requests out of turn.
const OUT_OF_TURN_BYTES: u64 = 512;

/// The expected size of an entry, unless recent ones were larger. No entry takes less room.
pub(super) const MIN_ENTRY_BYTES: usize = 128;

/// The size of the entries in a reply, by whether this node had them.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Received {
    new_bytes: usize,
    duplicate_bytes: usize,
    largest_entry_bytes: usize,
    room_bytes: usize,
    /// Whether the reply has added to the causal context.
    pub(super) has_grown: bool,
}

impl Received {
    pub(super) const fn bytes(self) -> usize {
        self.new_bytes + self.duplicate_bytes
    }

    const fn and(self, later: Self) -> Self {
        Self {
            new_bytes: self.new_bytes + later.new_bytes,
            duplicate_bytes: self.duplicate_bytes + later.duplicate_bytes,
            has_grown: self.has_grown || later.has_grown,
            ..later
        }
    }

    pub(super) fn add(&mut self, bytes: usize, is_new: bool) {
        self.largest_entry_bytes = self.largest_entry_bytes.max(bytes);
        self.room_bytes += bytes.max(MIN_ENTRY_BYTES);
        if is_new {
            self.new_bytes += bytes;
        } else {
            self.duplicate_bytes += bytes;
        }
    }
}

/// The requests for entries that are in flight or wait for their turn.
#[derive(Debug, Default)]
pub(crate) struct Fetcher {
    in_flight: InFlight,
    transfer: Transfer,
    /// The source that has sent a partial reply, or that this node has been away from.
    unfinished: Option<NodeId>,
    parts: u32,
    /// The other sources to ask, each once.
    waiting: VecDeque<NodeId>,
    /// The sources that were asked recently or have not replied.
    asked: BTreeMap<NodeId, Backoff>,
    last_request_ms: u64,
    /// Until when a new gossip node expects its unreachable peers to connect.
    connecting_until_ms: u64,
    /// Until when large messages count as arriving at this node.
    busy_until_ms: u64,
    expects_large_reply: bool,
    /// The size of the largest recent entry. Each reply with smaller ones takes off an eighth.
    entry_bytes: usize,
    /// Whether the latest reply left entries out, or no peer has been compared with yet.
    is_behind: bool,
    /// The earlier parts of the reply that is arriving.
    earlier_parts: Received,
    /// The bytes that have arrived since the node last counted them.
    uncounted_bytes: usize,
    /// The room for the reply to a periodic request, if the partition belongs to a
    /// [`Node`](crate::protocol::Node). That node then admits the bulk requests.
    pub(crate) room: Option<usize>,
}

impl Fetcher {
    pub(super) fn due_ms(&self) -> Option<u64> {
        self.in_flight.due_ms()
    }

    fn awaits(&self, node: NodeId) -> bool {
        self.in_flight.source() == Some(node)
    }

    pub(super) const fn is_behind(&self) -> bool {
        self.is_behind || self.is_transferring()
    }

    /// Returns whether the rest of a partial reply, or the writes during an absence, are awaited.
    pub(super) fn is_fetching_parts(&self) -> bool {
        self.unfinished.is_some() || self.taken_room().is_some()
    }

    /// Returns whether a full state transfer is unfinished, even if it pauses.
    pub(super) const fn has_transfer(&self) -> bool {
        self.transfer.next().is_some()
    }

    pub(super) const fn is_transferring(&self) -> bool {
        self.transfer.source().is_some()
    }

    /// Returns whether large messages are arriving at this node.
    pub(super) const fn is_busy(&self, now_ms: u64) -> bool {
        now_ms < self.busy_until_ms
    }

    pub(super) fn note_busy(&mut self, until_ms: u64) {
        self.busy_until_ms = self.busy_until_ms.max(until_ms);
    }

    /// Returns the room that the awaited request has taken, if it is a bulk request.
    pub(crate) fn taken_room(&self) -> Option<usize> {
        self.in_flight.taken_room()
    }

    pub(crate) fn take_arrived_bytes(&mut self) -> usize {
        std::mem::take(&mut self.uncounted_bytes)
    }

    /// Returns the time of the previous request and the next source, if a bulk request is ready.
    pub(crate) fn waiting_bulk(&self) -> Option<(u64, NodeId)> {
        let source = self
            .bulk_source()
            .filter(|_| self.in_flight.source().is_none())?;
        Some((self.last_request_ms, source))
    }

    pub(crate) const fn take_ending(&mut self) -> Option<(NodeId, Ending)> {
        self.in_flight.ending.take()
    }

    /// Forgets all requests, because the replica has entered another phase.
    pub(super) fn reset(&mut self) {
        let ending = self.take_ending();
        *self = Self {
            room: self.room,
            ..Self::default()
        };
        self.in_flight.ending = ending;
    }

    /// Records that this node has joined a gossip store, and so may lack much.
    pub(super) const fn note_joined(&mut self, config: &Config, now_ms: u64) {
        self.is_behind = true;
        self.expects_large_reply = true;
        self.connecting_until_ms = now_ms + MAX_SUSPENDED_INTERVALS * config.sync_interval_ms;
    }

    /// Records that a gossip peer has the same events as this node.
    pub(super) const fn note_caught_up(&mut self) {
        self.is_behind = false;
        self.expects_large_reply = false;
    }

    /// Records that a source has reported events that are missing here, which may be few.
    pub(super) const fn note_lag(&mut self) {
        self.is_behind = true;
    }

    /// Starts a full state transfer that has no source yet, unless one is unfinished.
    pub(super) fn start_transfer(&mut self) {
        if !self.has_transfer() {
            self.transfer.continue_with(None);
        }
    }

    pub(super) fn pause_transfer(&mut self) {
        self.transfer.pause();
    }

    pub(super) fn end_transfer(&mut self) {
        self.transfer = Transfer::None;
    }

    /// Stops waiting for any reply, because the messages in flight no longer count.
    pub(super) fn abandon(&mut self) {
        self.in_flight.abandon();
        self.pause_transfer();
    }

    /// Records that the connection to `node` has opened or closed. Either may lose a request.
    pub(super) fn note_connection(&mut self, node: NodeId) {
        self.in_flight.reset_backoff();
        self.asked.remove(&node);
        self.in_flight.forget(node);
        self.leave(node);
    }

    pub(crate) fn note_progress(
        &mut self,
        config: &Config,
        source: NodeId,
        progress: Progress,
        now_ms: u64,
    ) {
        self.note_busy(now_ms + Timeout::shortest_ms(config));
        self.in_flight
            .note_progress(config, source, progress, now_ms);
    }

    /// Leaves a source that has been silent for too long, and returns whether there was one.
    pub(super) fn expire(&mut self, config: &Config, now_ms: u64) -> bool {
        // A gossip node has too many peers to remember them.
        if config.gossip.is_some() {
            self.asked
                .retain(|_, asked| asked.is_pending(now_ms, request_interval_ms(config)));
        }
        let Some(source) = self.in_flight.expire(config, now_ms) else {
            return false;
        };
        self.leave(source);
        true
    }

    /// Leaves `node` if a bulk request to it waits for the window. Returns whether one did.
    pub(super) fn avoid(&mut self, node: NodeId, now_ms: u64) -> bool {
        let is_waiting = self
            .waiting_bulk()
            .is_some_and(|(_, source)| source == node);
        if is_waiting {
            self.asked.entry(node).or_default().note_request(now_ms);
            self.leave(node);
        }
        is_waiting
    }

    fn leave(&mut self, node: NodeId) {
        if self.transfer.source() == Some(node) {
            self.transfer.pause();
        }
        if self.unfinished == Some(node) {
            // The next source may have as much to send.
            self.waiting.retain(|source| *source != node);
            self.unfinished = self.waiting.pop_front();
        }
    }

    /// Returns the source of the next request, if its reply may fill a whole message.
    fn bulk_source(&self) -> Option<NodeId> {
        self.transfer.source().or(self.unfinished)
    }

    fn enqueue(&mut self, node: NodeId) {
        if !self.waiting.contains(&node) {
            self.waiting.push_back(node);
        }
    }
}

impl<P: Policy> Context<P> {
    /// Step 1: asks `node` for the entries that are missing here, after the earlier requests.
    /// [`send_sync_request`](Self::send_sync_request) sends the message in its turn.
    pub(super) fn request_entries(&mut self, node: NodeId) {
        self.fetcher.enqueue(node);
        self.send_next_request();
    }

    /// Stops waiting for a reply that is probably lost, now that a gossip peer has the same events.
    ///
    /// After losses, the next request would otherwise wait for seconds. An empty node proves
    /// nothing by being equal to another, and a large reply may be on its way.
    pub(super) fn abandon_lost_request(&mut self) {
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
    pub(super) fn request_entries_unless_pending(&mut self, node: NodeId) {
        if !self.was_just_asked(node) && !self.fetcher.awaits(node) {
            self.request_entries(node);
        }
    }

    /// Requests entries from `node` after an absence, when every partition may lack many.
    pub(super) fn request_many_entries(&mut self, node: NodeId) {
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
    pub(super) fn request_entries_of(&mut self, node: NodeId, remote: &Knowledge<Bytes>) {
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
    pub(super) fn request_entries_if_idle(&mut self, node: NodeId) {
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
    pub(super) fn transfer_from(&mut self, sources: &[NodeId]) {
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
    pub(super) fn queue_next_part(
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
    pub(super) fn note_part(&mut self, source: NodeId, received: Received) {
        let received = self.count(source, received);
        let fetcher = &mut self.fetcher;
        if fetcher.awaits(source) {
            fetcher.earlier_parts = received;
        }
        fetcher.note_progress(&self.config, source, Progress::Part, self.now.elapsed_ms);
    }

    /// Records a joined chunk that spans the keys `from` to `next`. Returns whether the transfer
    /// has advanced, which a duplicate does not cause.
    pub(super) fn note_chunk(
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
    pub(super) fn send_next_request(&mut self) {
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
    pub(super) fn send_bulk_request(&mut self, room: usize, of_node: Timeout) {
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

    pub(super) fn awaits_reachable_source(&self) -> bool {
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

    pub(super) fn was_just_asked(&self, node: NodeId) -> bool {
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

/// Returns the shortest time between two periodic requests to one source.
fn request_interval_ms(config: &Config) -> u64 {
    config.sync_interval_ms.min(config.resend_ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn silent_source_that_also_waits_for_its_turn_does_not_succeed_itself() {
        let [silent, other] = [1, 2].map(NodeId);
        let mut fetcher = Fetcher {
            unfinished: Some(silent),
            waiting: [silent, other].into(),
            ..Fetcher::default()
        };
        assert!(fetcher.avoid(silent, 0));
        assert_eq!(fetcher.bulk_source(), Some(other));
    }
}
