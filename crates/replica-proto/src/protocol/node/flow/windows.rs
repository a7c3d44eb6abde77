//! Windows, which limit the requests that wait for other nodes.
//!
//! A window bounds what the links cannot see: later phases, large replies, and the queue at the
//! replica of a forwarded request.

use std::collections::BTreeMap;

use super::queue::Ticket;
use super::room::{Room, Rule, STEPS, Size};
use crate::api::{Config, Level, NodeId};

/// The coordinator, the size and the level of the requests that share a room. Each level has its own,
/// because a slow replica stops the requests at `All` and must not stop the others.
type WindowId = (NodeId, Size, u8);

/// The room that one request takes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Charge {
    /// The node that coordinates the request.
    pub(crate) node: NodeId,
    pub(crate) size: Size,
    pub(crate) bytes: usize,
    level: Level,
    /// When the room was taken, and in which generation of the window.
    pub(crate) since_ms: u64,
    generation: u64,
}

#[derive(Debug)]
pub(crate) struct Windows {
    windows: BTreeMap<WindowId, Window>,
    rule: Rule,
}

#[derive(Debug, Default)]
struct Window {
    room: Room,
    /// The number of requests, and when one last ended or was the first to start.
    requests: usize,
    progress_ms: u64,
    /// When a request last started or ended.
    active_ms: u64,
    /// The shortest time in which a request has succeeded.
    shortest_ms: Option<u64>,
    /// The bytes that were freed since the latest step.
    freed: usize,
    /// The requests of earlier generations take no room.
    generation: u64,
}

impl Charge {
    pub(crate) const fn new(node: NodeId, level: Level, bytes: usize) -> Self {
        Self {
            node,
            size: Size::of(bytes),
            bytes,
            level,
            since_ms: 0,
            generation: 0,
        }
    }

    const fn window(self) -> WindowId {
        (self.node, self.size, self.level as u8)
    }
}

impl Windows {
    pub(super) fn new(config: &Config) -> Self {
        Self {
            windows: BTreeMap::new(),
            // The next request may go to more distant replicas.
            rule: Rule::new(config).at_distance(u64::MAX),
        }
    }

    /// Returns whether a request may start whose most distant peer has a span of `span_ms`.
    pub(super) fn has_room(
        &mut self,
        charge: Charge,
        ticket: &Ticket,
        span_ms: u64,
        now_ms: u64,
    ) -> bool {
        let Some(window) = self.windows.get_mut(&charge.window()) else {
            return true;
        };
        // No request has started or ended for a span. Those in the window then wait for something
        // other than bandwidth, such as the replicas of one partition or a session's writes. They
        // must not hold up the others until they time out.
        if now_ms > window.active_ms + span_ms {
            window.room = Room::default();
            window.generation += 1;
        }
        let rule = Rule {
            span_ms,
            ..self.rule
        };
        // One large request can fill a window, and a burst would then run one request at a time.
        window.room.is_open(0, rule, now_ms) || window.requests == 1 && ticket.is_urgent(now_ms)
    }

    /// Returns for how long `node` has ended none of the requests in one of its windows.
    pub(super) fn silence_ms(&self, node: NodeId, now_ms: u64) -> u64 {
        let windows = (self.windows).range((node, Size::Small, 0)..=(node, Size::Large, u8::MAX));
        let waiting = windows.filter(|(_, window)| window.requests > 0);
        let silences = waiting.map(|(_, window)| now_ms.saturating_sub(window.progress_ms));
        silences.fold(0, u64::max)
    }

    pub(crate) fn take(&mut self, charge: &mut Charge, now_ms: u64) {
        let window = self.windows.entry(charge.window()).or_default();
        if window.requests == 0 {
            window.progress_ms = now_ms;
        }
        window.requests += 1;
        window.room.take(charge.bytes);
        window.active_ms = now_ms;
        charge.since_ms = now_ms;
        charge.generation = window.generation;
    }

    /// Frees the room of a request that has ended. Only a success widens the room.
    ///
    /// Returns whether enough was freed, since this last returned `true`, to start waiting requests.
    /// Starting them in steps saves CPU time.
    pub(crate) fn free(&mut self, charge: Charge, is_success: bool, now_ms: u64) -> bool {
        let window = self.windows.entry(charge.window()).or_default();
        window.requests -= 1;
        window.progress_ms = now_ms;
        if charge.generation == window.generation {
            window.active_ms = now_ms;
            window.freed += charge.bytes;
            window.room.free(charge.bytes);
            if is_success {
                let ms = now_ms.saturating_sub(charge.since_ms);
                let shortest_ms = window.shortest_ms.get_or_insert(ms);
                *shortest_ms = ms.min(*shortest_ms);
                // A request takes several round trips, so doubling alone would take too long. One
                // that has met no queue widens the room twice as much.
                let was_quick = 2 * ms <= 3 * *shortest_ms && ms < self.rule.span_ms / 2;
                window
                    .room
                    .widen(charge.bytes << u8::from(was_quick), self.rule, now_ms);
            }
        }
        let is_step = window.freed >= window.room.in_flight() / STEPS;
        if is_step {
            window.freed = 0;
        }
        is_step
    }
}
