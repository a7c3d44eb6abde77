//! Bounding the bytes that all partitions of a node fetch at a time.

use super::Node;
use super::flow::{LEAST_BYTES, Room, Rule};
use crate::api::{NodeId, Policy};
use crate::protocol::partition::catch_up::MOST_PARTS;
use crate::protocol::partition::fetch::{Ending, LARGE_BYTES, Progress, Timeout};
use crate::protocol::{Now, State};

/// The least room that a request takes. The smallest window holds two such requests.
const LEAST_REQUEST_BYTES: usize = 2 * LEAST_BYTES;

/// A request takes room for one further chunk for each period of this length in its round trip. A
/// near source needs no further chunk, which would only delay the clients of both nodes.
const MS_PER_CHUNK: u64 = 5;

/// The room for *bulk requests*: those for chunks, for the rest of a partial reply, and for the writes
/// during an absence. The entries that arrive widen it.
#[derive(Debug, Default)]
pub(super) struct FetchWindow {
    room: Room,
    /// Spares each partition the repeated requests that it would need to measure the link itself.
    timeout: Timeout,
}

impl<P: Policy> Node<P> {
    /// Reports that bytes of a still incomplete message have just arrived from the peer `from`.
    ///
    /// The node then waits for a large reply instead of requesting it again, and slows down its
    /// periodic anti-entropy. A driver should call this once a message has been arriving for 20 ms,
    /// and then about every 50 ms while more of it arrives.
    ///
    /// The report is a hint, and cannot violate safety. Without it, a node on a slow link repeats
    /// its first requests until it has measured how long a reply takes.
    pub fn handle_receiving(&mut self, from: NodeId, now: Now) {
        self.now = now;
        self.note_progress(from, Progress::Bytes);
        self.forwards.note_receiving(from, &self.config, now);
    }

    /// Lets the partitions that have waited longest send their bulk requests, as far as the window
    /// has room.
    pub(super) fn admit_bulk_requests(&mut self) {
        let now_ms = self.now.elapsed_ms;
        let rule = Rule {
            least_bytes: 2 * LEAST_REQUEST_BYTES,
            ..self.flow.links.rule
        };
        let periodic = self.window.room.limit(rule, now_ms) / 2;
        let mut requests = 0;
        let mut taken = 0;
        let mut endings = Vec::new();
        let mut waiting = Vec::new();
        for (id, partition) in &mut self.partitions {
            let fetcher = partition.fetcher();
            fetcher.room = Some(periodic);
            if let bytes @ 1.. = fetcher.take_arrived_bytes() {
                self.window.room.widen(bytes, rule, now_ms);
            }
            if let Some(bytes) = fetcher.taken_room() {
                requests += 1;
                taken += bytes;
            }
            endings.extend(fetcher.take_ending());
            waiting.extend(fetcher.waiting_bulk().map(|(since_ms, _)| (since_ms, *id)));
        }
        for (source, ending) in endings {
            self.share_ending(source, ending, rule);
        }
        if waiting.is_empty() {
            return;
        }

        let limit = self.window.room.limit(rule, now_ms);
        let share = (limit / MOST_PARTS.min(requests + waiting.len())).max(LEAST_REQUEST_BYTES);
        // Only bytes that have arrived count here. The minimum room would let a slow link with
        // small chunks ask for several.
        let arrived = self.window.room.acknowledged(rule, now_ms);
        let share = share.min(arrived.max(self.config.chunk_bytes));
        // Each request and each reply waits for a commit. A gossip node has no second partition that
        // would keep the link busy meanwhile.
        let wait_ms = if self.config.gossip.is_some() {
            self.window.timeout.silent_ms()
        } else {
            0
        };
        waiting.sort_unstable();
        for (_, id) in waiting {
            // A second request keeps the link busy while a reply is joined, or its source is silent.
            let has_room = requests < 2 || taken < limit && requests < MOST_PARTS;
            // Clients wait for a partition that enters an epoch.
            if let Some(partition) = self.partitions.get_mut(&id)
                && let Some((_, source)) = partition.fetcher().waiting_bulk()
                && (has_room || partition.state() == State::Entering)
            {
                // The rate limit of a learner counts single chunks.
                let further = match partition.state() {
                    State::Copying => 0,
                    _ => wait_ms.max(self.flow.links.round_trip_ms(source)) / MS_PER_CHUNK,
                };
                let room = share.min(self.config.chunk_bytes.saturating_mul(1 + further as usize));
                partition.send_bulk_request(room, self.window.timeout, self.now);
                requests += 1;
                taken += room;
            }
        }
    }

    /// Lets all partitions learn from the end of one partition's request to `source`.
    fn share_ending(&mut self, source: NodeId, ending: Ending, rule: Rule) {
        let now_ms = self.now.elapsed_ms;
        self.window.timeout.record(&self.config, ending);
        match ending {
            // Other replies of that source may have been queued behind this one.
            Ending::Replied {
                bytes: LARGE_BYTES..,
                total_ms,
                ..
            } => {
                self.flow.links.note_fetch(source, total_ms, now_ms);
                let progress = Progress::Reply {
                    sent_ms: now_ms.saturating_sub(total_ms),
                    timeout_ms: self.window.timeout.after_progress_ms(&self.config),
                };
                self.note_progress(source, progress);
            }
            // Even a small reply widens the room, or many small partitions would fetch only two at
            // a time.
            Ending::Replied { .. } => self.window.room.widen(LEAST_REQUEST_BYTES, rule, now_ms),
            // Otherwise each partition would occupy the window for a timeout of its own.
            Ending::TimedOut => {
                for partition in self.partitions.values_mut() {
                    partition.avoid_source(source, self.now);
                }
            }
        }
    }

    fn note_progress(&mut self, source: NodeId, progress: Progress) {
        for partition in self.partitions.values_mut() {
            let fetcher = partition.fetcher();
            fetcher.note_progress(&self.config, source, progress, self.now.elapsed_ms);
        }
    }
}
