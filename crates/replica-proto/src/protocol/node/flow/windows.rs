//! The requests that wait for other nodes.

use std::collections::BTreeMap;

use super::room::{Room, Rule, Size};
use crate::api::{Config, Level, NodeId};

/// Waiting requests start in groups that take this part of a window, which saves CPU time.
const GROUPS_PER_WINDOW: usize = 64;

/// Names the requests that share a room. Each level has its own, because a slow replica stops the
/// requests at `All` and must not stop the others.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct WindowId {
    /// The node that coordinates the requests, or that has forwarded them if they are plain reads.
    pub(crate) node: NodeId,
    pub(crate) size: Size,
    level: u8,
}

/// The room that one request has taken.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Charge {
    pub(crate) window: WindowId,
    pub(crate) bytes: usize,
    /// The generation of the window in which the room was taken.
    generation: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Windows {
    windows: BTreeMap<WindowId, Window>,
}

#[derive(Debug, Default)]
struct Window {
    room: Room,
    /// When a request last started or ended.
    active_ms: u64,
    /// The bytes that were freed since the latest group.
    freed: usize,
    /// The requests of earlier generations take no room.
    generation: u64,
}

impl WindowId {
    /// Returns the window of `node` for the same level and size.
    pub(crate) const fn of(self, node: NodeId) -> Self {
        Self { node, ..self }
    }
}

impl Charge {
    pub(crate) const fn new(node: NodeId, level: Level, bytes: usize) -> Self {
        let window = WindowId {
            node,
            size: Size::of(bytes),
            level: level as u8,
        };
        Self {
            window,
            bytes,
            generation: 0,
        }
    }
}

impl Windows {
    pub(crate) fn has_room(&mut self, id: WindowId, rule: Rule, now_ms: u64) -> bool {
        self.windows
            .get_mut(&id)
            .is_none_or(|window| window.room.is_open(0, rule, now_ms))
    }

    pub(crate) fn in_flight(&self, id: WindowId) -> usize {
        self.windows.get(&id).map_or(0, |it| it.room.in_flight())
    }

    /// Returns whether enough requests have ended, since this last returned `true`, to look for
    /// waiting ones that may start.
    pub(crate) fn take_freed_group(&mut self, id: WindowId) -> bool {
        let Some(window) = self.windows.get_mut(&id) else {
            return true;
        };
        let is_group = window.freed.saturating_mul(GROUPS_PER_WINDOW) >= window.room.in_flight();
        if is_group {
            window.freed = 0;
        }
        is_group
    }

    /// Empties a window in which no request has started or ended for a span.
    ///
    /// Its requests wait for something other than bandwidth, such as the replicas of one partition
    /// or a session's writes. They must not hold up the others until they time out.
    pub(crate) fn empty_if_stuck(&mut self, id: WindowId, rule: Rule, now_ms: u64) {
        if let Some(window) = self.windows.get_mut(&id)
            && now_ms > window.active_ms + rule.span_ms
        {
            window.room = Room::default();
            window.generation += 1;
        }
    }

    pub(crate) fn take(&mut self, charge: &mut Charge, now_ms: u64) {
        let window = self.windows.entry(charge.window).or_default();
        window.room.take(charge.bytes);
        window.active_ms = now_ms;
        charge.generation = window.generation;
    }

    /// Frees the room of a request that has ended. Only a success enlarges the room.
    pub(crate) fn free(&mut self, charge: Charge, is_success: bool, config: &Config, now_ms: u64) {
        let window = self.windows.entry(charge.window).or_default();
        let has_room = charge.generation == window.generation;
        if has_room || is_success {
            window.active_ms = now_ms;
        }
        if !has_room {
            return;
        }
        window.freed = window.freed.saturating_add(charge.bytes);
        if is_success {
            // The next request may go to more distant replicas.
            let longest = Rule::new(config).at_distance(u64::MAX);
            window.room.acknowledge(charge.bytes, longest, now_ms);
        } else {
            window.room.free(charge.bytes);
        }
    }
}
