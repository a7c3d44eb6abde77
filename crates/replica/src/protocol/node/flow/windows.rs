//! The requests that wait for other nodes.

use std::collections::BTreeMap;

use super::room::{Room, Rule, Size};
use crate::api::{Config, Level, NodeId};

/// Names the requests that share a room. Each level has its own, because a slow replica stops the
/// requests at `All` and must not stop the others.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct WindowId {
    /// The node that coordinates the requests.
    pub(crate) coordinator: NodeId,
    pub(crate) size: Size,
    level: u8,
}

/// The room that one request has taken.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Charge {
    pub(crate) window: WindowId,
    pub(crate) bytes: usize,
}

#[derive(Debug, Default)]
pub(crate) struct Windows {
    rooms: BTreeMap<WindowId, Room>,
}

impl Charge {
    pub(crate) const fn new(coordinator: NodeId, level: Level, bytes: usize) -> Self {
        let window = WindowId {
            coordinator,
            size: Size::of(bytes),
            level: level as u8,
        };
        Self { window, bytes }
    }
}

impl Windows {
    pub(crate) fn has_room(&mut self, window: WindowId, rule: Rule, now_ms: u64) -> bool {
        self.rooms
            .get_mut(&window)
            .is_none_or(|room| room.is_open(0, rule, now_ms))
    }

    pub(crate) fn take(&mut self, charge: Charge) {
        self.rooms
            .entry(charge.window)
            .or_default()
            .take(charge.bytes);
    }

    /// Frees the room of a request that has ended. Only a success enlarges the room.
    pub(crate) fn free(&mut self, charge: Charge, is_success: bool, config: &Config, now_ms: u64) {
        let room = self.rooms.entry(charge.window).or_default();
        if is_success {
            // The next request may go to more distant replicas.
            let longest = Rule::new(config).at_distance(u64::MAX);
            room.acknowledge(charge.bytes, longest, now_ms);
        } else {
            room.free(charge.bytes);
        }
    }
}
