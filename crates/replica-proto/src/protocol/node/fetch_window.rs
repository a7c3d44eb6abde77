//! Bounding the bytes that all partitions of a node fetch at a time.

use super::Node;
use crate::api::{Config, NodeId, Policy};
use crate::protocol::partition::fetch::{Ending, LARGE_BYTES, Progress, Timeout};
use crate::protocol::{Now, State};

/// The fewest and the most bulk requests in flight. Two keep a link busy while a reply is joined.
const MIN_REQUESTS: usize = 2;
const MAX_REQUESTS: usize = 16;

/// The number of *bulk requests* that a node may have in flight: requests for a chunk, for the
/// rest of a partial reply, or for the writes during an absence.
///
/// The window grows while replies are quick. On a slow link, more requests would only lengthen the
/// queue in which the clients' messages wait.
#[derive(Debug)]
pub(super) struct FetchWindow {
    requests: usize,
    /// Spares each partition the repeated requests that it would need to measure the link itself.
    timeout: Timeout,
}

impl Default for FetchWindow {
    fn default() -> Self {
        Self {
            requests: MIN_REQUESTS,
            timeout: Timeout::default(),
        }
    }
}

impl FetchWindow {
    fn record(&mut self, config: &Config, ending: Ending) {
        self.timeout.record(config, ending);
        if let Ending::Replied { total_ms, .. } = ending {
            let is_quick = total_ms < Timeout::shortest_large_ms(config);
            let requests = if is_quick {
                self.requests + 1
            } else {
                self.requests / 2
            };
            self.requests = requests.clamp(MIN_REQUESTS, MAX_REQUESTS);
        }
    }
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
        let mut in_flight = 0;
        let mut endings = Vec::new();
        let mut waiting = Vec::new();
        for (id, partition) in &mut self.partitions {
            let fetcher = partition.fetcher_in_window();
            in_flight += usize::from(fetcher.has_bulk_in_flight());
            endings.extend(fetcher.take_ending());
            waiting.extend(
                fetcher
                    .bulk_waits_since_ms()
                    .map(|since_ms| (since_ms, *id)),
            );
        }

        for (source, ending) in endings {
            self.share_ending(source, ending);
        }

        waiting.sort_unstable();
        for (_, id) in waiting {
            // Clients wait for a partition that enters an epoch.
            if let Some(partition) = self.partitions.get_mut(&id)
                && partition
                    .fetcher_in_window()
                    .bulk_waits_since_ms()
                    .is_some()
                && (in_flight < self.window.requests || partition.state() == State::Entering)
            {
                partition.send_bulk_request(self.window.timeout, self.now);
                in_flight += 1;
            }
        }
    }

    /// Lets all partitions learn from the end of one partition's request to `source`.
    fn share_ending(&mut self, source: NodeId, ending: Ending) {
        self.window.record(&self.config, ending);
        match ending {
            // Other replies of that source may have been queued behind this one.
            Ending::Replied {
                bytes: LARGE_BYTES..,
                total_ms,
                ..
            } => {
                let progress = Progress::Reply {
                    sent_ms: self.now.elapsed_ms.saturating_sub(total_ms),
                    timeout_ms: self.window.timeout.after_progress_ms(&self.config),
                };
                self.note_progress(source, progress);
            }
            Ending::Replied { .. } => {}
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
            let fetcher = partition.fetcher_in_window();
            fetcher.note_progress(&self.config, source, progress, self.now.elapsed_ms);
        }
    }
}
