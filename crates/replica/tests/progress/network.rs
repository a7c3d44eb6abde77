//! A network that behaves like the TCP transport on machines whose incoming rate is limited.
//!
//! Each sender has two connections to a receiver, for small and for large messages. The busy
//! connections of a receiver share its link equally.

use replica::NodeId;
use std::collections::{BTreeMap, VecDeque};

/// The size from which a message uses the second connection.
const LARGE_BYTES: u64 = 64 << 10;

/// A connection drops further messages while it holds this many bytes.
const QUEUE_BYTES: u64 = 64 << 20;

/// When a receiver first hears that a message is arriving, and how often it does afterwards.
const FIRST_REPORT_MS: u64 = 20;
const REPORT_INTERVAL_MS: u64 = 50;

/// What the network hands to a receiver.
pub(crate) enum Arrival<M> {
    Message(NodeId, M),
    /// Bytes of an incomplete message.
    Bytes(NodeId),
}

/// The link into one machine.
pub(crate) struct Link<M> {
    pub(crate) bytes_per_ms: u64,
    /// The bytes that the link has carried.
    pub(crate) carried: u64,
    latency_ms: u64,
    /// The connections that have messages, by sender and by whether they are for large ones.
    connections: BTreeMap<(NodeId, bool), Connection<M>>,
    /// What has passed the link, with its time of arrival.
    travelling: VecDeque<(u64, Arrival<M>)>,
}

struct Connection<M> {
    /// Each message with the number of its bytes that have yet to pass.
    queue: VecDeque<(u64, M)>,
    bytes: u64,
    report_ms: u64,
}

impl<M> Link<M> {
    pub(crate) const fn new(bytes_per_ms: u64, latency_ms: u64) -> Self {
        Self {
            bytes_per_ms,
            carried: 0,
            latency_ms,
            connections: BTreeMap::new(),
            travelling: VecDeque::new(),
        }
    }

    /// Queues a message. It uses the second connection if it is large or `follows_large`.
    pub(crate) fn send(&mut self, from: NodeId, (bytes, message): (u64, M), follows_large: bool) {
        let is_large = follows_large || bytes >= LARGE_BYTES;
        let connection = self
            .connections
            .entry((from, is_large))
            .or_insert_with(|| Connection {
                queue: VecDeque::new(),
                bytes: 0,
                report_ms: 0,
            });
        if connection.bytes < QUEUE_BYTES {
            connection.bytes += bytes;
            connection.queue.push_back((bytes, message));
        }
    }

    /// Closes the connections of the senders that `is_closed` selects, and loses their messages.
    pub(crate) fn close(&mut self, is_closed: impl Fn(NodeId) -> bool) {
        self.connections.retain(|(from, _), _| !is_closed(*from));
    }

    /// Carries the bytes of one millisecond, and appends what has arrived by now to `inbox`.
    pub(crate) fn tick(&mut self, now_ms: u64, inbox: &mut Vec<Arrival<M>>) {
        let arrival_ms = now_ms + self.latency_ms;
        let mut budget = self.bytes_per_ms;
        while !self.connections.is_empty() && budget >= self.connections.len() as u64 {
            let share = budget / self.connections.len() as u64;
            for (&(from, _), connection) in &mut self.connections {
                let arrive = |arrival| self.travelling.push_back((arrival_ms, arrival));
                let bytes = connection.carry(from, share, now_ms, arrive);
                budget -= bytes;
                self.carried += bytes;
            }
            self.connections
                .retain(|_, connection| !connection.queue.is_empty());
        }
        let count = self
            .travelling
            .partition_point(|(at_ms, _)| *at_ms <= now_ms);
        inbox.extend(self.travelling.drain(..count).map(|(_, arrival)| arrival));
    }
}

impl<M> Connection<M> {
    /// Carries up to `share` bytes, and returns how many there were.
    fn carry(
        &mut self,
        from: NodeId,
        share: u64,
        now_ms: u64,
        mut arrive: impl FnMut(Arrival<M>),
    ) -> u64 {
        let carried = share.min(self.bytes);
        self.bytes -= carried;
        let mut left = carried;
        while let Some((bytes, message)) = self.queue.pop_front() {
            if bytes > left {
                self.queue.push_front((bytes - left, message));
                break;
            }
            left -= bytes;
            self.report_ms = 0;
            arrive(Arrival::Message(from, message));
        }
        if self.report_ms == 0 {
            self.report_ms = now_ms + FIRST_REPORT_MS;
        } else if now_ms >= self.report_ms {
            self.report_ms = now_ms + REPORT_INTERVAL_MS;
            arrive(Arrival::Bytes(from));
        }
        carried
    }
}
