//! The one request for entries that a partition waits for, and matching replies to requests.

use bytes::Bytes;
use crdt::store::Cut;

use super::timeout::{Ending, LARGE_BYTES, Timeout};
use crate::api::{Config, NodeId};

/// The most requests that are remembered after their timeouts.
const MAX_OVERDUE: usize = 8;

/// What a node asks a source for. Messages carry no request number, so a reply belongs to some
/// request with an equal `Ask`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Ask {
    pub(super) source: NodeId,
    /// The start of a chunk of a full state transfer, or `None` for the missing events.
    pub(super) chunk: Option<Cut<Bytes>>,
}

#[derive(Debug)]
struct Request {
    ask: Ask,
    /// The room that a bulk request has taken in the node's window.
    taken_room: Option<usize>,
    sent_ms: u64,
    /// The time of the request, or of the latest sign of progress.
    progress_ms: u64,
    /// The longest time between two such moments.
    silent_ms: u64,
    due_ms: u64,
    /// The time beyond which arriving bytes do not postpone `due_ms`.
    limit_ms: u64,
}

impl Request {
    fn note_progress(&mut self, now_ms: u64) {
        self.silent_ms = self.silent_ms.max(now_ms.saturating_sub(self.progress_ms));
        self.progress_ms = now_ms;
    }
}

/// A sign that a source is slow, and not dead.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Progress {
    /// Bytes of an incomplete message have arrived.
    Bytes,
    /// A part of a reply has arrived, and the next follows it at once.
    Part,
    /// A large reply to a request of `sent_ms` has arrived. The next one may take `timeout_ms`.
    Reply { sent_ms: u64, timeout_ms: u64 },
}

/// The awaited request, and the recent ones that have timed out.
#[derive(Debug, Default)]
pub(super) struct InFlight {
    awaited: Option<Request>,
    /// Oldest first. A late reply to one of them shows how long the timeout should have been.
    overdue: Vec<Request>,
    timeout: Timeout,
    /// The latest end of a bulk request or arrival of a large reply, until the node takes it.
    pub(super) ending: Option<(NodeId, Ending)>,
}

impl InFlight {
    pub(super) fn source(&self) -> Option<NodeId> {
        self.awaited.as_ref().map(|request| request.ask.source)
    }

    pub(super) fn due_ms(&self) -> Option<u64> {
        self.awaited.as_ref().map(|request| request.due_ms)
    }

    pub(super) fn taken_room(&self) -> Option<usize> {
        self.awaited.as_ref()?.taken_room
    }

    pub(super) const fn timeout(&self) -> Timeout {
        self.timeout
    }

    pub(super) const fn reset_backoff(&mut self) {
        self.timeout.reset_backoff();
    }

    /// Starts to wait for the reply to `ask`.
    pub(super) fn start(
        &mut self,
        config: &Config,
        ask: Ask,
        taken_room: Option<usize>,
        now_ms: u64,
        timeout_ms: u64,
    ) {
        self.awaited = Some(Request {
            ask,
            taken_room,
            sent_ms: now_ms,
            progress_ms: now_ms,
            silent_ms: 0,
            due_ms: now_ms + timeout_ms,
            limit_ms: now_ms + self.timeout.longest_ms(config),
        });
    }

    /// Stops waiting for a reply that cannot be expected any more.
    pub(super) fn abandon(&mut self) {
        self.awaited = None;
    }

    /// Forgets all requests to `source`. Otherwise a new reply could be taken for a late one, and
    /// the awaited request would never end while other bytes arrive from that source.
    pub(super) fn forget(&mut self, source: NodeId) {
        self.awaited.take_if(|request| request.ask.source == source);
        self.overdue.retain(|request| request.ask.source != source);
    }

    /// Stops waiting if the request has timed out, and then returns its source.
    pub(super) fn expire(&mut self, config: &Config, now_ms: u64) -> Option<NodeId> {
        let request = self.awaited.take_if(|request| request.due_ms <= now_ms)?;
        let source = request.ask.source;
        // A silent replica is probably down, and must not delay the requests to the others. But a
        // gossip peer or the source of a bulk request was heard just before, and may be slow.
        if request.taken_room.is_some()
            || config.gossip.is_some()
            || request.progress_ms > request.sent_ms
        {
            self.timeout.record(config, Ending::TimedOut);
        }
        if request.taken_room.is_some() {
            self.ending = Some((source, Ending::TimedOut));
        }

        if self.overdue.len() == MAX_OVERDUE {
            self.overdue.remove(0);
        }
        self.overdue.push(request);
        Some(source)
    }

    /// Postpones the timeout of a request to `source`, whose reply may be arriving or queued.
    pub(super) fn note_progress(
        &mut self,
        config: &Config,
        source: NodeId,
        progress: Progress,
        now_ms: u64,
    ) {
        let Some(request) = self
            .awaited
            .as_mut()
            .filter(|request| request.ask.source == source)
        else {
            return;
        };
        let mut wait_ms = match progress {
            Progress::Part => self.timeout.after_request_ms(config, true),
            _ => self.timeout.after_progress_ms(config),
        };
        if let Progress::Reply {
            sent_ms,
            timeout_ms,
        } = progress
        {
            // A source replies in order, so a request that a much later one overtakes is lost.
            if request.sent_ms + Timeout::shortest_ms(config) < sent_ms {
                request.limit_ms = request.due_ms;
                return;
            }
            wait_ms = wait_ms.max(timeout_ms);
            request.limit_ms = now_ms + wait_ms.max(self.timeout.longest_ms(config));
        }
        request.note_progress(now_ms);
        request.due_ms = request.due_ms.max(request.limit_ms.min(now_ms + wait_ms));
    }

    /// Ends the request that a reply of `bytes` bytes belongs to.
    ///
    /// Of equal requests, the latest is taken, so that a lost one does not inflate the timeout. But
    /// a reply that `is_repeated` is taken for a late one, because the awaited reply follows it.
    pub(super) fn note_reply(
        &mut self,
        config: &Config,
        ask: &Ask,
        bytes: usize,
        is_repeated: bool,
        now_ms: u64,
    ) {
        let is_awaited = self
            .awaited
            .as_ref()
            .is_some_and(|request| request.ask == *ask);
        let late = self.overdue.iter().rposition(|request| request.ask == *ask);
        let request = match late {
            Some(index) if is_repeated || !is_awaited => Some(self.overdue.remove(index)),
            _ => self.awaited.take_if(|_| is_awaited),
        };
        let Some(mut request) = request else {
            return;
        };

        // Two replies in a row were in time, so the overdue ones are lost.
        if self.awaited.is_none() && !self.timeout.has_backed_off() {
            self.overdue.clear();
        }

        request.note_progress(now_ms);
        let ending = Ending::Replied {
            bytes,
            total_ms: now_ms.saturating_sub(request.sent_ms),
            silent_ms: request.silent_ms,
        };
        self.timeout.record(config, ending);
        if request.taken_room.is_some() || bytes >= LARGE_BYTES {
            self.ending = Some((ask.source, ending));
        }
    }
}
