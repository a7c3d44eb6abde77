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
mod requests;
mod timeout;
mod transfer;

use litemap::LiteMap;
use std::collections::VecDeque;

use super::backoff::Backoff;
use crate::api::{Config, NodeId};
use in_flight::InFlight;
pub(crate) use in_flight::Progress;
pub(crate) use timeout::{Ending, LARGE_BYTES, Timeout};
use transfer::Transfer;

/// The most sync intervals for which busy or unopened links suspend the periodic requests.
const MAX_SUSPENDED_INTERVALS: u64 = 20;

/// The expected size of an entry, unless recent ones were larger. No entry takes less room.
pub(super) const MIN_ENTRY_BYTES: usize = 128;

/// The size of the entries in a reply, by whether this node had them.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Received {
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
    asked: LiteMap<NodeId, Backoff>,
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
    /// Whether this node has joined a gossip store, and has not caught up since.
    is_joining: bool,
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

    pub(super) const fn is_joining(&self) -> bool {
        self.is_joining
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
        self.is_joining = true;
        self.expects_large_reply = true;
        self.connecting_until_ms = now_ms + MAX_SUSPENDED_INTERVALS * config.sync_interval_ms;
    }

    /// Records that a gossip peer has the same events as this node.
    pub(super) const fn note_caught_up(&mut self) {
        self.is_behind = false;
        self.is_joining = false;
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
