//! A network that behaves like the TCP transport on machines whose incoming rate is limited.
//!
//! Each sender has two connections to a receiver, for small and for large messages. Control messages
//! travel backwards on the receiver's own connection, which is a third queue. The busy connections
//! of a receiver share its link equally.

use replica::NodeId;
use std::collections::{BTreeMap, VecDeque};

/// The size from which a message uses the second connection.
const LARGE_BYTES: u64 = 16 << 10;

/// The largest control message that may overtake the others.
const CONTROL_BYTES: u64 = 4 << 10;

/// A connection drops further messages while it holds this many bytes.
const QUEUE_BYTES: u64 = 64 << 20;

/// The bytes that a connection has handed to the kernel, which can no longer expire.
pub(crate) const KERNEL_BYTES: u64 = 384 << 10;

/// When a receiver first hears that a message is arriving, and how often it does afterwards.
const FIRST_REPORT_MS: u64 = 20;
const REPORT_INTERVAL_MS: u64 = 50;

/// What the network hands to a receiver.
pub(crate) enum Arrival<M> {
    Message(NodeId, M),
    /// Bytes of an incomplete message.
    Bytes(NodeId),
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Lane {
    Small,
    Large,
    Control,
}

/// The link into one machine.
pub(crate) struct Link<M> {
    pub(crate) bytes_per_ms: u64,
    /// The bytes that the link has carried.
    pub(crate) carried: u64,
    latency_ms: u64,
    /// The further latency of the messages from each distant sender.
    pub(crate) distances_ms: BTreeMap<NodeId, u64>,
    /// The connections that have messages, by sender.
    connections: BTreeMap<(NodeId, Lane), Connection<M>>,
    /// What has passed the link, with its time of arrival.
    travelling: VecDeque<(u64, Arrival<M>)>,
}

/// A message, and what its sender tells the transport about it.
pub(crate) struct Frame<M> {
    pub(crate) message: M,
    /// The bytes that have yet to pass.
    pub(crate) bytes: u64,
    pub(crate) follows_large: bool,
    pub(crate) is_control: bool,
    pub(crate) expires_ms: Option<u64>,
}

struct Connection<M> {
    queue: VecDeque<Frame<M>>,
    bytes: u64,
    /// How many of the first frames are in the kernel, and their bytes.
    in_kernel: usize,
    kernel_bytes: u64,
    report_ms: u64,
}

impl<M> Link<M> {
    pub(crate) const fn new(bytes_per_ms: u64, latency_ms: u64) -> Self {
        Self {
            bytes_per_ms,
            carried: 0,
            latency_ms,
            distances_ms: BTreeMap::new(),
            connections: BTreeMap::new(),
            travelling: VecDeque::new(),
        }
    }

    pub(crate) fn send(&mut self, from: NodeId, frame: Frame<M>) {
        let lane = match frame.bytes {
            ..=CONTROL_BYTES if frame.is_control => Lane::Control,
            ..LARGE_BYTES if !frame.follows_large => Lane::Small,
            _ => Lane::Large,
        };
        let connection = self
            .connections
            .entry((from, lane))
            .or_insert_with(|| Connection {
                queue: VecDeque::new(),
                bytes: 0,
                in_kernel: 0,
                kernel_bytes: 0,
                report_ms: 0,
            });
        if connection.bytes < QUEUE_BYTES {
            connection.bytes += frame.bytes;
            connection.queue.push_back(frame);
        }
    }

    /// Closes the connections of the senders that `is_closed` selects, and loses their messages.
    pub(crate) fn close(&mut self, is_closed: impl Fn(NodeId) -> bool) {
        self.connections.retain(|(from, _), _| !is_closed(*from));
    }

    /// Carries the bytes of one millisecond, and appends what has arrived by now to `inbox`.
    pub(crate) fn tick(&mut self, now_ms: u64, inbox: &mut Vec<Arrival<M>>) {
        let mut budget = self.bytes_per_ms;
        while !self.connections.is_empty() && budget >= self.connections.len() as u64 {
            let share = budget / self.connections.len() as u64;
            for (&(from, _), connection) in &mut self.connections {
                let distance_ms = self.distances_ms.get(&from).copied().unwrap_or(0);
                let arrival_ms = now_ms + self.latency_ms + distance_ms;
                let arrive = |arrival| {
                    let position = self.travelling.partition_point(|it| it.0 <= arrival_ms);
                    self.travelling.insert(position, (arrival_ms, arrival));
                };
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
    /// Hands frames to the kernel while it has room, and drops those that have expired.
    fn fill_kernel(&mut self, now_ms: u64) {
        while self.kernel_bytes < KERNEL_BYTES
            && let Some(frame) = self.queue.get(self.in_kernel)
        {
            if frame.expires_ms.is_some_and(|ms| ms <= now_ms) {
                self.bytes -= frame.bytes;
                self.queue.remove(self.in_kernel);
            } else {
                self.kernel_bytes += frame.bytes;
                self.in_kernel += 1;
            }
        }
    }

    /// Carries up to `share` bytes, and returns how many there were.
    fn carry(
        &mut self,
        from: NodeId,
        share: u64,
        now_ms: u64,
        mut arrive: impl FnMut(Arrival<M>),
    ) -> u64 {
        self.fill_kernel(now_ms);
        let carried = share.min(self.kernel_bytes);
        self.bytes -= carried;
        self.kernel_bytes -= carried;
        let mut left = carried;
        while let Some(mut frame) = self.queue.pop_front() {
            if frame.bytes > left {
                frame.bytes -= left;
                self.queue.push_front(frame);
                break;
            }
            left -= frame.bytes;
            self.in_kernel -= 1;
            self.report_ms = 0;
            arrive(Arrival::Message(from, frame.message));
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
